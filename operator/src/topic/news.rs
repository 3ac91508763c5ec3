//! Which topics have changed in the brokers. One request tells that of all, so that thousands of Topics at rest cost no
//! more than one does.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::kafka::Admin;
use crate::now::Now;

/// After so long all topics are looked at whatever brokers say: a history that was begun anew has other versions.
const TRUSTED_FOR: Duration = Duration::from_secs(600);

/// What the brokers of one Cluster have said last. Until they have, any topic may have changed.
#[derive(Default)]
pub(crate) struct News {
    /// Up to which version of the metadata they have told; 0 for none.
    version: i64,
    trusted_until: Duration,
    /// `None` is all.
    topics: Option<BTreeSet<String>>,
}

impl News {
    /// Asks what has changed since the last time. `admin` is the way to the brokers, if there is one.
    pub(crate) async fn hear(&mut self, admin: Option<&dyn Admin>, now: Now) {
        if now.tick >= self.trusted_until {
            (self.version, self.trusted_until) = (0, now.tick + TRUSTED_FOR);
        }
        let told = match admin {
            Some(admin) => admin.changed_topics(self.version).await.ok(),
            None => None,
        };
        (self.version, self.topics) = told.map_or((0, None), |it| (it.version, it.names));
    }

    /// Whether this topic may be among what has.
    pub(crate) fn is_about(&self, topic: &str) -> bool {
        self.topics.as_ref().is_none_or(|topics| topics.contains(topic))
    }
}
