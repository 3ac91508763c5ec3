//! Which topics have changed in the brokers. One request tells that of all, so that thousands of Topics at rest cost no
//! more than one does.

use std::time::Duration;

use crds::Topic;

use super::plan::recorded_id;
use crate::kafka::{Admin, ChangedTopics};
use crate::now::Now;

/// After so long all topics are looked at whatever brokers say: a history that was begun anew has other versions.
const FULL_RESYNC_PERIOD: Duration = Duration::from_secs(600);

/// What the brokers of one Cluster have said last. Until they have, any topic may have changed.
#[derive(Default)]
pub(crate) struct TopicChanges {
    reported: Option<ChangedTopics>,
    next_full_resync: Duration,
}

impl TopicChanges {
    /// Asks what has changed since the last time. `admin` is the way to the brokers, if there is one.
    pub(crate) async fn refresh(&mut self, admin: Option<&dyn Admin>, now: Now) {
        if now.tick >= self.next_full_resync {
            (self.reported, self.next_full_resync) = (None, now.tick + FULL_RESYNC_PERIOD);
        }
        let since = self.reported.as_ref().map_or(0, |it| it.version);
        self.reported = match admin {
            Some(admin) => admin.changed_topics(since).await.ok(),
            None => None,
        };
    }

    /// The names of changed topics and the ids of deleted ones, or `None` if any topic may have changed.
    pub(crate) fn subjects(&self) -> Option<impl Iterator<Item = &String>> {
        let reported = self.reported.as_ref()?;
        Some(reported.names.as_ref()?.iter().chain(&reported.deleted))
    }

    /// The entries of [`Self::subjects`] that would concern this resource.
    pub(crate) fn subjects_of(topic: &Topic) -> Vec<String> {
        [topic.topic_name()].into_iter().chain(recorded_id(topic).map(str::to_owned)).collect()
    }

    /// Whether the topic of this resource may be among what has.
    pub(crate) fn may_affect(&self, topic: &Topic) -> bool {
        let Some(ChangedTopics { names: Some(names), deleted, .. }) = &self.reported else {
            return true;
        };
        names.contains(&topic.topic_name())
            || recorded_id(topic).is_some_and(|id| deleted.contains(id))
    }
}
