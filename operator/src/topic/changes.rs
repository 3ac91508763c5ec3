//! Tracks which topics have changed on the brokers. One request covers all topics, so idle Topics
//! add no requests.

use std::time::Duration;

use client::Admin;
use client::admin::ChangedTopics;
use crds::Topic;

use super::plan::recorded_id;
use crate::now::Now;

/// How often all topics are reconciled regardless of the reported changes. A change could be
/// missed, because metadata versions start over when the quorum is recreated or recovered.
const FULL_RESYNC_PERIOD: Duration = Duration::from_secs(600);

/// The changes that one Cluster's brokers last reported. Until the first report, any topic may have
/// changed.
#[derive(Default)]
pub(crate) struct TopicChanges {
    reported: Option<ChangedTopics>,
    next_full_resync: Duration,
}

impl TopicChanges {
    /// Fetches the changes since the last call. `admin` is the client for the brokers, if they are
    /// reachable.
    pub(crate) async fn refresh(&mut self, admin: Option<&Admin>, now: Now) {
        if now.tick >= self.next_full_resync {
            (self.reported, self.next_full_resync) = (None, now.tick + FULL_RESYNC_PERIOD);
        }
        let since = self.reported.as_ref().map_or(0, |it| it.version);
        self.reported = match admin {
            Some(admin) => admin.changed_topics(since).await.ok(),
            None => None,
        };
    }

    /// Returns the names of changed topics and the IDs of deleted ones, or `None` if any topic may
    /// have changed.
    pub(crate) fn changed_keys(&self) -> Option<impl Iterator<Item = &String>> {
        let reported = self.reported.as_ref()?;
        Some(reported.names.as_ref()?.iter().chain(&reported.deleted))
    }

    /// Returns the entries of [`Self::changed_keys`] that would affect this resource.
    pub(crate) fn keys_of(topic: &Topic) -> Vec<String> {
        [topic.topic_name()].into_iter().chain(recorded_id(topic).map(str::to_owned)).collect()
    }

    /// Whether this resource's topic may have changed.
    pub(crate) fn may_affect(&self, topic: &Topic) -> bool {
        let Some(ChangedTopics { names: Some(names), deleted, .. }) = &self.reported else {
            return true;
        };
        names.contains(&topic.topic_name())
            || recorded_id(topic).is_some_and(|id| deleted.contains(id))
    }
}
