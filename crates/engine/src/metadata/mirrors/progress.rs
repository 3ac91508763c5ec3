//! Stores a mirror's progress and ACLs, and promotes its topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use wire::acl::Acl;
use wire::mirror::{MirrorState, StopReason};

use super::{link_record, mirror_record};
use crate::ids::TopicId;
use crate::metadata::controller::{Controller, Decision};
use crate::metadata::image::{Mirror, MirrorLink, Promotion, Topic};
use crate::metadata::record::{Record, Resource};
use crate::security::SecurityRecord;

const ACLS_MAX: usize = 10_000;
/// The shortest interval at which a compacted topic's progress is stored.
const PROGRESS_INTERVAL_MIN_MS: i64 = 10_000;

/// What the leaders have reported about a topic.
#[derive(Clone, Debug, Default)]
pub struct TopicProgress {
    /// The partitions that their leaders have stopped.
    pub stopped: BTreeMap<i32, StopReason>,
    /// The topic has everything that the source had at this time.
    pub complete_as_of_ms: Option<i64>,
}

impl Controller<'_> {
    /// Stores the progress that must survive a restart.
    pub fn record_mirror_progress(
        &self,
        progress: &BTreeMap<TopicId, TopicProgress>,
    ) -> Decision<()> {
        let records = progress.iter().filter_map(|(id, progress)| {
            let topic = self.image.topic_by_id(*id)?;
            let link = topic.active_link()?;
            let complete =
                progress.complete_as_of_ms.filter(|it| self.is_progress_due(topic, link, *it));
            if complete.is_none() && progress.stopped.keys().all(|it| link.stopped.contains_key(it))
            {
                return None;
            }
            let mut link = MirrorLink::clone(link);
            link.stopped.extend(&progress.stopped);
            link.complete_as_of_ms = complete.or(link.complete_as_of_ms);
            Some(link_record(topic, link))
        });
        Decision { records: records.collect(), reply: () }
    }

    fn is_progress_due(&self, topic: &Topic, link: &MirrorLink, complete_as_of_ms: i64) -> bool {
        let Some(stored) = link.complete_as_of_ms else { return true };
        let (age, overrides) =
            (complete_as_of_ms - stored, Resource::Topic(Arc::clone(&topic.name)));
        let overrides = self.image.config(&overrides);
        let value =
            |key| self.settings.topic_value(config::rows::topic::find(key).ok()?, &overrides);
        age >= PROGRESS_INTERVAL_MIN_MS
            && value("cleanup.policy").is_some_and(|it| it.contains("compact"))
            && value("delete.retention.ms")
                .and_then(|it| it.parse::<i64>().ok())
                .is_none_or(|it| age >= it / 8)
    }

    /// Creates the source's ACLs, and deletes those that the mirror created and the source no longer has.
    pub fn sync_mirror_acls(
        &self,
        name: &Arc<str>,
        source: &BTreeSet<Acl>,
    ) -> Decision<Result<(), String>> {
        let Some(mirror) = self.image.mirror(name).filter(|it| it.state.is_copying()) else {
            return Decision::reply_only(Ok(()));
        };
        if source.len() > ACLS_MAX {
            return Decision::reply_only(Err(format!("a mirror copies at most {ACLS_MAX} ACLs")));
        }
        let Decision { mut records, reply } =
            self.create_acls(source.iter().cloned().map(Some).collect());
        let (mut copied_acls, revoked): (BTreeSet<_>, BTreeSet<_>) =
            mirror.copied_acls.iter().cloned().partition(|it| source.contains(&**it));
        copied_acls.extend(records.iter().filter_map(|record| match record {
            Record::Security(SecurityRecord::Acl(acl, _)) => Some(Arc::clone(acl)),
            _ => None,
        }));
        records
            .extend(revoked.into_iter().map(|it| Record::Security(SecurityRecord::Acl(it, false))));
        if copied_acls != mirror.copied_acls {
            records.push(mirror_record(name, Mirror { copied_acls, ..(**mirror).clone() }));
        }
        let error = reply.into_iter().find_map(Result::err);
        Decision { records, reply: error.map_or(Ok(()), |it| Err(it.to_string())) }
    }

    /// Makes all topics of a mirror writable at once. Does nothing unless the mirror is still as
    /// `observed`, and a cut-over has seen every partition.
    pub fn promote_mirror(
        &self,
        name: &Arc<str>,
        observed: &Mirror,
        promotions: &BTreeMap<TopicId, Promotion>,
        now_ms: i64,
    ) -> Decision<()> {
        let unchanged = Decision::reply_only(());
        let Some(mirror) = self.image.mirror(name).filter(|it| {
            (it.state, it.state_since_ms, &it.spec)
                == (observed.state, observed.state_since_ms, &observed.spec)
        }) else {
            return unchanged;
        };
        let state = match mirror.state {
            MirrorState::CuttingOver => MirrorState::CutOver,
            MirrorState::FailingOver => MirrorState::FailedOver,
            _ => return unchanged,
        };
        let mut records = Vec::new();
        for (topic, link) in self.image.mirrored_topics(name) {
            let promotion = promotions.get(&topic.id).cloned().unwrap_or_default();
            if state == MirrorState::CutOver
                && (promotion.ends.len() != topic.partitions.len() || !link.stopped.is_empty())
            {
                return unchanged;
            }
            records.push(link_record(
                topic,
                MirrorLink { promotion: Some(promotion), ..(**link).clone() },
            ));
        }
        records.push(mirror_record(
            name,
            Mirror { state, state_since_ms: now_ms, ..(**mirror).clone() },
        ));
        Decision { records, reply: () }
    }
}
