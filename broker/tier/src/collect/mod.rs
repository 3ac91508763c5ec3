//! Deletes garbage from the bucket: a partition's `orphans`, and the objects of `deleted_topics`.
//! Both find out how an object is used, and [`judge_object`] decides.

pub(super) mod deleted_topics;
pub(super) mod orphans;

use std::sync::Arc;
use std::time::Duration;

use engine::tier::ObjectName;
use engine::tier::deletion::{ObjectUse, ObjectVerdict, judge_object};

use super::owner::BucketOwner;
use super::read::RemoteReader;
use super::requests::BucketClient;

/// The garbage collector.
pub struct Collector {
    pub(super) requests: Arc<BucketClient>,
    pub(super) reader: Arc<RemoteReader>,
    pub(super) owner: Arc<BucketOwner>,
    /// How long an unreferenced object is kept. It must exceed the duration of a read, of metadata
    /// propagation, and of a commit with an unknown outcome.
    pub(super) grace: Duration,
}

impl Collector {
    /// Decides about an object that may have had this use since it was written.
    fn judge(&self, usage: ObjectUse, name: &ObjectName) -> ObjectVerdict {
        let age_ms = self.requests.clock.wall_ms().saturating_sub(name.id.created_ms());
        judge_object(usage, age_ms, self.grace)
    }
}
