//! Mirrors: copies of another cluster's topics with the same offsets (ADR 0035).
//!
//! | Where | Work | Module |
//! | --- | --- | --- |
//! | Each partition's leader | Fetches from the source and appends | `leaders`, `copier`, `epochs` |
//! | The active controller | Topics, settings, groups, ACLs, schemas, lag and promotions | `supervisor` |

mod copier;
mod epochs;
mod leaders;
mod source;
mod status;
mod supervisor;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use engine::replication::throttle::Throttle;
use world::sync::lock;

pub use self::leaders::MirrorLeaders;
use self::status::Status;
pub use self::supervisor::supervise;

/// The state of the mirrors that a node's shards share.
#[derive(Default)]
pub struct Mirrors {
    traffic: Mutex<BTreeMap<Arc<str>, Traffic>>,
    /// Each fetcher whose last response was full holds a clone.
    busy_fetchers: Arc<()>,
    /// The login of each mirror, so that its connections share a token.
    logins: Mutex<BTreeMap<Arc<str>, source::CachedLogin>>,
    /// Empty unless this node is the active controller.
    statuses: Mutex<BTreeMap<Arc<str>, Arc<Mutex<Status>>>>,
}

/// What this broker has read from one source.
#[derive(Default)]
struct Traffic {
    throttle: Throttle,
    bytes: u64,
}

impl Mirrors {
    /// The bytes that this broker has read for each mirror.
    pub fn copied_bytes(&self) -> Vec<(Arc<str>, u64)> {
        lock(&self.traffic).iter().map(|(name, it)| (Arc::clone(name), it.bytes)).collect()
    }
}
