//! The web console and the HTTP API for records (ADR 0036).
//!
//! It is a Kafka client without rights of its own: every request to the brokers uses the connections
//! of the user who is logged in.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `server`, `routes` | Connections, limits, the checks of Host and Origin, and the table of routes |
//! | `sessions`, `login`, `oidc` | Who the user is, and their connections to the brokers |
//! | `pages` | The HTML pages and their actions |
//! | `api` | The HTTP API |
//! | `scan`, `cursor`, `live` | Bounded and resumable reads, for both |
//! | `sample` | The cluster's state and recent history, as one user sees them |

mod api;
mod context;
mod cursor;
mod http;
mod live;
mod login;
mod oidc;
mod pages;
mod problem;
mod routes;
mod sample;
mod scan;
mod server;
mod sessions;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use client::ClientSecurity;
use crds::Resource;

pub use self::oidc::OidcOptions;
pub use self::server::serve;

/// The settings that do not change while the console runs.
#[derive(Clone)]
pub struct Options {
    /// The URL at which users reach the console, without a trailing slash, if it is not the listener's.
    pub public_url: Option<String>,
    /// Host names that requests may have, besides `localhost`, IP addresses and that of the public URL.
    pub allowed_hosts: Vec<String>,
    /// Whether all changes are refused.
    pub is_read_only: bool,
    /// How long a login lasts.
    pub session_lifetime: Duration,
    /// The identity provider, for single sign-on.
    pub oidc: Option<OidcOptions>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            public_url: None,
            allowed_hosts: Vec::new(),
            is_read_only: false,
            session_lifetime: Duration::from_secs(8 * 3600),
            oidc: None,
        }
    }
}

/// The cluster that the console shows.
#[derive(Clone, Debug, Default)]
pub struct Target {
    /// The bootstrap servers. Empty while they are not known.
    pub bootstrap: Vec<String>,
    /// The TLS settings. With a login or a client certificate, every visitor acts as that user.
    pub security: ClientSecurity,
    /// Whether `security` identifies a user.
    pub has_identity: bool,
}

/// What the console's host can change while it runs, from any thread.
#[derive(Clone, Default)]
pub struct Environment {
    target: Arc<Mutex<Arc<Target>>>,
    resources: Arc<Mutex<Arc<Vec<Resource>>>>,
}

impl Environment {
    /// Replaces the cluster. This ends all sessions.
    pub fn set_target(&self, target: Target) {
        *self.target.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(target);
    }

    /// Replaces the declared resources.
    pub fn set_resources(&self, resources: Vec<Resource>) {
        *self.resources.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(resources);
    }

    fn target(&self) -> Arc<Target> {
        Arc::clone(&self.target.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn resources(&self) -> Arc<Vec<Resource>> {
        Arc::clone(&self.resources.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
