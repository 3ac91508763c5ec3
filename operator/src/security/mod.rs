//! A Cluster's certificates, and its migration between plaintext and mutual TLS (ADR 0018).
//!
//! All state is in Secrets: one per CA, one that the brokers mount, and one for `revocations`. A transition is one
//! conditional write to one of them, so the operator can stop at any point. A transition that could break connections waits until every broker
//! reports that it has loaded the previous one.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use crds::{Cluster, Key, User};
use error_report::hinted;

use crate::kafka::AdminError;
use crate::platform_error::{PlatformError, PlatformFuture};

pub(crate) mod authority;
mod broker_tls;
pub(crate) mod certificate;
pub(crate) mod ledger;
pub(crate) mod principal;
mod reconcile;
mod report;
pub(crate) mod revocations;
pub(crate) mod secret;
mod service_accounts;
pub mod settings;
mod status;
pub(crate) mod template;
#[cfg(test)]
mod tests;

pub use broker_tls::BrokerTls;
pub(crate) use reconcile::{Outcome, reconcile};
pub use report::{BrokerReport, ReportError};
pub use secret::{Owner, Secret};
pub use service_accounts::TokenIssuer;
pub(crate) use status::update_status;

/// Each broker's name, with its report.
pub type Reports = Vec<(String, Result<BrokerReport, ReportError>)>;

/// The platform operations that security reconciliation needs.
pub trait SecurityPlatform {
    /// Reads a Secret, possibly from a cache.
    fn read_secret<'a>(
        &'a self,
        namespace: &'a str,
        name: &'a str,
    ) -> PlatformFuture<'a, Option<Rc<Secret>>>;

    /// Drops a Secret from the cache.
    fn forget_secret(&self, _namespace: &str, _name: &str) {}

    /// Writes a Secret, unless the stored one differs from `previous`.
    fn write_secret<'a>(
        &'a self,
        secret: Secret,
        previous: Option<&'a Secret>,
    ) -> PlatformFuture<'a, ()>;

    /// Returns the directory with a Secret's files, if they need no mount.
    fn secret_directory(&self, _namespace: &str, _name: &str) -> Option<String> {
        None
    }

    /// Returns the `HOST:PORT` at which applications reach the Cluster's schema registry.
    fn registry_address(&self, cluster: &Key) -> String {
        let Key { name, namespace, .. } = cluster;
        format!("{name}-bootstrap.{namespace}.svc:{}", crds::registry::REGISTRY_PORT)
    }

    /// Returns who signs the tokens of ServiceAccounts, possibly from a cache.
    fn token_issuer(&self) -> PlatformFuture<'_, TokenIssuer> {
        Box::pin(std::future::ready(Err(no_service_accounts())))
    }

    /// Writes the ConfigMap with the client settings of a ServiceAccount's User.
    fn write_client_settings<'a>(
        &'a self,
        _: &'a User,
        _name: &'a str,
        _files: BTreeMap<String, String>,
    ) -> PlatformFuture<'a, ()> {
        Box::pin(std::future::ready(Err(no_service_accounts())))
    }

    /// Serializes Users' updates of the certificate ledger, which would otherwise conflict.
    fn ledger_lock(&self) -> &tokio::sync::Mutex<()>;

    /// Describes how the brokers are deployed.
    fn deployment(&self, cluster: &Cluster) -> Deployment;

    /// Fetches each broker's report of the certificates that it has loaded.
    fn reports<'a>(&'a self, cluster: &'a Cluster) -> PlatformFuture<'a, Reports>;

    /// Sets the security configuration that brokers are rendered with, and that the operator
    /// connects with.
    fn activate(&self, cluster: &Cluster, active: ActiveSecurity);

    /// Makes this version of the brokers' Secret visible to running brokers without delay.
    fn refresh_mounts<'a>(
        &'a self,
        cluster: &'a Cluster,
        version: &'a str,
    ) -> PlatformFuture<'a, ()>;

    /// Returns a client with super user permissions.
    ///
    /// # Errors
    /// If no broker has an address.
    fn admin_client(&self, cluster: &Key) -> Result<client::Admin, AdminError>;
}

fn no_service_accounts() -> PlatformError {
    PlatformError::Invalid(hinted(
        "the type ServiceAccount needs Kubernetes",
        "use SCRAM on this platform",
    ))
}

/// How a Cluster's brokers are deployed.
#[derive(Clone, Debug, Default)]
pub struct Deployment {
    /// Whether to use internal TLS if the spec leaves it open; `None` keeps the current protocol.
    pub default_tls: Option<bool>,
    /// Whether brokers are configured with internal TLS.
    pub has_internal_tls: bool,
    /// Whether all brokers will start with the next configuration, so that no migration is needed.
    pub starts_together: bool,
    /// A name in the internal certificate, which the operator verifies.
    pub server_name: String,
    /// The names by which brokers reach each other.
    pub internal_names: BTreeSet<String>,
    /// The names by which clients reach brokers.
    pub listener_names: BTreeSet<String>,
}

/// The security configuration that is in effect.
#[derive(Clone, Debug, Default)]
pub struct ActiveSecurity {
    /// The content of the brokers' Secret; `None` if the Cluster uses none.
    pub tls: Option<Rc<BrokerTls>>,
    /// The reason why brokers must not be created or reconfigured now.
    pub blocked: Option<String>,
}

/// Returns the name of the Secret that a Cluster's brokers mount.
pub fn broker_secret_name(cluster: &str) -> String {
    format!("{cluster}-broker-tls")
}

pub(crate) fn client_ca_secret_name(cluster: &str) -> String {
    format!("{cluster}-client-ca")
}

pub(crate) fn cluster_ca_secret_name(cluster: &str) -> String {
    format!("{cluster}-cluster-ca")
}
