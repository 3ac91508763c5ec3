//! Unclean recovery (KIP-966, ADR 0026): when no live replica is in the ISR or ELR, the controller
//! compares the replicas' logs and elects the most up-to-date one.
//!
//! | State of a partition without a leader | Election | Can lose records |
//! | --- | --- | --- |
//! | It has `fsync` durability, and the live replicas have all committed records between them | Automatic | No |
//! | No set of replicas is known to have them, and every ISR and ELR member has restarted after an unclean shutdown | Automatic | Yes |
//! | Any other | Requested by an administrator | Yes |

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use super::super::decision::Decision;
use super::super::image::{Image, Partition, Topic};
use super::super::record::Record;
use super::super::topic_settings::TopicSettings;
use super::change::{PartitionChangeBuilder, is_live};
use super::elections::{ElectLeaderError, all_partitions};
use crate::ids::{BrokerId, LeaderEpoch, Offset, TopicId, TopicPartition};
use crate::log::Epochs;
use config::Settings;

/// The offset range and leader epochs of one replica's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogSummary {
    pub start: Offset,
    pub end: Offset,
    /// The leader epochs of its most recent records.
    pub epochs: Epochs,
}

impl LogSummary {
    fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.epoch_of(self.end - 1)
    }

    /// Whether this log is known to equal or extend `other`. A later leader epoch alone does not
    /// show that: the records of that epoch may be uncommitted, at offsets where `other` has
    /// committed records.
    fn continues(&self, other: &Self) -> bool {
        self.end >= other.end
            && (other.end <= self.start.max(other.start)
                || self.epochs.epoch_of(other.end - 1) == other.last_epoch())
    }
}

/// A replica's report of its log to the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogReport {
    /// The replica's broker.
    pub broker: BrokerId,
    /// The broker epoch. The report becomes invalid once the broker registers again.
    pub broker_epoch: i64,
    /// The leader epoch known to the replica. If that is stale, the replica may still have been
    /// fetching.
    pub leader_epoch: LeaderEpoch,
    /// The log's summary, or `None` if the log cannot be opened.
    pub log: Option<LogSummary>,
}

/// The reports of each partition's replicas.
pub type LogReports = BTreeMap<(TopicId, i32), Vec<LogReport>>;

/// The result of an unclean recovery, which is logged and shown to the administrator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryOutcome {
    /// The elected replica.
    pub leader: BrokerId,
    /// Committed records from this offset on may be lost. `None` if the log is known to be complete.
    pub truncated_at: Option<Offset>,
    /// Every replica's end offset, or `None` if it is offline or unreadable.
    pub end_offsets: Vec<(BrokerId, Option<Offset>)>,
}

impl fmt::Display for RecoveryOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.truncated_at {
            Some(end) => write!(
                f,
                "broker {} has the best log; any records from offset {end} on are lost",
                self.leader
            )?,
            None => write!(f, "broker {} has all committed records", self.leader)?,
        }
        let ends = self.end_offsets.iter().map(|(id, end)| match end {
            Some(end) => format!("broker {id} ends at {end}"),
            None => format!("broker {id} is unavailable"),
        });
        write!(f, " ({})", ends.collect::<Vec<_>>().join(", "))
    }
}

/// One result per partition.
pub type UncleanElectionReply = Vec<((String, i32), Result<RecoveryOutcome, ElectLeaderError>)>;

/// Elects leaders by comparing the replicas' logs.
///
/// Invariant: it never replaces a leader, and elects only a live replica.
#[derive(Clone, Copy, Debug)]
pub struct UncleanRecovery<'a> {
    image: &'a Image,
    topic_settings: TopicSettings<'a>,
}

impl<'a> UncleanRecovery<'a> {
    pub(in crate::metadata) fn new(image: &'a Image, settings: &'a Settings) -> Self {
        Self { image, topic_settings: TopicSettings::new(image, settings) }
    }

    /// Returns the replicas to query for their logs: the live ones, if the partition has no leader.
    pub fn replicas_to_compare(&self, partition: &Partition) -> Vec<BrokerId> {
        if partition.leader.is_some() {
            return Vec::new();
        }
        partition.replicas.iter().copied().filter(|id| is_live(self.image, *id)).collect()
    }

    /// Whether [`Self::recover`] can elect a leader once the replicas have reported their logs.
    pub fn is_recoverable(&self, topic: &Topic, partition: &Partition) -> bool {
        partition.leader.is_none()
            && self.has_required_logs(topic, partition, |id| is_live(self.image, id))
    }

    /// Runs the automatic elections. An election waits for each replica for which `is_expected` is
    /// true and that has not reported, unless enough logs have been reported to rule out data loss.
    pub fn recover(
        &self,
        reports: &LogReports,
        is_expected: impl Fn((TopicId, i32), BrokerId) -> bool,
    ) -> Decision<Vec<(TopicPartition, RecoveryOutcome)>> {
        let mut decision = Decision::reply_only(Vec::new());
        for (&(topic_id, index), reports) in reports {
            let Some(topic) = self.image.topic_by_id(topic_id) else { continue };
            let Some(partition) = topic.partition(index).filter(|it| it.leader.is_none()) else {
                continue;
            };
            let current = self.current_reports(partition, reports);
            let has_log = |id| current.get(&id).is_some_and(Option::is_some);
            // Even if fewer logs are enough, wait for reports from `min.insync.replicas` replicas.
            // They guard against a damaged disk, and writes need that many replicas anyway.
            let has_enough_reports = self.has_committed_records(topic, partition, has_log)
                && current.values().flatten().count()
                    >= partition.effective_min_isr(self.topic_settings.min_isr(topic));
            let is_awaited =
                |id: &BrokerId| !current.contains_key(id) && is_expected((topic_id, index), *id);
            if self.has_required_logs(topic, partition, has_log)
                && (has_enough_reports || !partition.replicas.iter().any(is_awaited))
                && let Some((partition, outcome)) = self.elect_best(topic, index, &current)
            {
                decision.records.push(Record::Partition { topic_id, index, partition });
                decision.reply.push((TopicPartition::new(topic.name.clone(), index), outcome));
            }
        }
        decision
    }

    /// Elects the most up-to-date live replica of the given partitions, or of all leaderless
    /// partitions if `None`.
    pub fn elect_unclean(
        &self,
        partitions: Option<Vec<(String, i32)>>,
        reports: &LogReports,
        validate_only: bool,
    ) -> Decision<UncleanElectionReply> {
        let is_all = partitions.is_none();
        let mut requested = partitions.unwrap_or_else(|| all_partitions(self.image));
        requested.sort();
        requested.dedup();
        let mut decision = Decision::reply_only(Vec::new());
        for (name, index) in requested {
            let topic =
                self.image.topic_or_deleted(&name).ok_or(ElectLeaderError::UnknownPartition);
            let result = topic.and_then(|topic| {
                let reports = reports.get(&(topic.id, index)).map_or(&[][..], Vec::as_slice);
                let (partition, outcome) = self.elect_on_request(topic, index, reports)?;
                decision.records.push(Record::Partition { topic_id: topic.id, index, partition });
                Ok(outcome)
            });
            if !(is_all && result == Err(ElectLeaderError::NotNeeded)) {
                decision.reply.push(((name, index), result));
            }
        }
        decision.unless_validate_only(validate_only)
    }

    fn elect_on_request(
        &self,
        topic: &Topic,
        index: i32,
        reports: &[LogReport],
    ) -> Result<(Partition, RecoveryOutcome), ElectLeaderError> {
        let partition = topic.partition(index).ok_or(ElectLeaderError::UnknownPartition)?;
        let mut live = partition.replicas.iter().copied().filter(|id| is_live(self.image, *id));
        if partition.leader.is_some() {
            return Err(ElectLeaderError::NotNeeded);
        }
        let current = self.current_reports(partition, reports);
        if let Some(id) = live.find(|id| !current.contains_key(id)) {
            return Err(ElectLeaderError::LogNotReported { id });
        }
        self.elect_best(topic, index, &current).ok_or(ElectLeaderError::NoneAvailable)
    }

    fn elect_best(
        &self,
        topic: &Topic,
        index: i32,
        logs: &ReportedLogs<'_>,
    ) -> Option<(Partition, RecoveryOutcome)> {
        let partition = topic.partition(index)?;
        assert!(partition.leader.is_none(), "a recovery replaces no leader");
        let is_lossless = self.has_committed_records(topic, partition, |id| {
            logs.get(&id).is_some_and(Option::is_some)
        });
        // An old copy of a disk may end in uncommitted records of a later epoch, which would rank first.
        let mut candidates = logs.clone();
        candidates.retain(|id, _| !is_lossless || !partition.disks.distrusted.contains(id));
        let (leader, log) = best_log(partition, &candidates)?;
        // A log that missed an earlier unclean election has other records from that offset on.
        let diverged_at = log.last_epoch().and_then(|epoch| partition.truncated_since(Some(epoch)));
        let end = diverged_at.map_or(log.end, |offset| offset.min(log.end));
        // A leader whose local log is behind remote storage continues at the remote end offset.
        let end = topic.manifest_pointers.get(&index).map_or(end, |pointer| pointer.end.max(end));
        let truncated_at = (!is_lossless).then_some(end);
        let change =
            PartitionChangeBuilder::new(self.image, partition, self.topic_settings.min_isr(topic));
        let next = change.elect_recovered(leader, truncated_at).build()?;
        let end_of = |id: &BrokerId| (*id, logs.get(id).copied().flatten().map(|log| log.end));
        let end_offsets = partition.replicas.iter().map(end_of).collect();
        Some((next, RecoveryOutcome { leader, truncated_at, end_offsets }))
    }

    /// Whether the best log of the available replicas is known to have every committed record.
    fn has_committed_records(
        &self,
        topic: &Topic,
        partition: &Partition,
        is_available: impl Fn(BrokerId) -> bool,
    ) -> bool {
        partition.has_committed_records_on(self.image, is_available)
            && self.topic_settings.is_fsync(topic, partition)
    }

    /// Whether the replicas that an automatic election needs are available. If some replicas have all committed
    /// records, it waits for those. If none do and the ISR is empty, it waits for the last member of the last known
    /// ELR, which restarted last and so had the most time to flush.
    fn has_required_logs(
        &self,
        topic: &Topic,
        partition: &Partition,
        is_available: impl Fn(BrokerId) -> bool,
    ) -> bool {
        if self.has_committed_records(topic, partition, |_| true) {
            return partition.has_committed_records_on(self.image, is_available);
        }
        partition.isr.is_empty()
            && partition.last_known_elr.last().is_some_and(|id| is_available(*id))
    }

    /// Returns the reports from unfenced replicas whose broker epoch and leader epoch are current.
    fn current_reports<'r>(
        &self,
        partition: &Partition,
        reports: &'r [LogReport],
    ) -> ReportedLogs<'r> {
        let is_current = |report: &&LogReport| {
            report.leader_epoch == partition.leader_epoch
                && partition.replicas.contains(&report.broker)
                && self
                    .image
                    .registered_broker(report.broker, report.broker_epoch)
                    .is_ok_and(|it| !it.fenced)
        };
        reports.iter().filter(is_current).map(|it| (it.broker, it.log.as_ref())).collect()
    }
}

/// The reported log of each replica of one partition, or `None` if that log cannot be opened.
type ReportedLogs<'a> = BTreeMap<BrokerId, Option<&'a LogSummary>>;

/// Returns the replica with the latest leader epoch and then the highest log end offset. If members
/// of the last known ELR have reported, the chosen log must equal or extend the best of their logs.
/// Ties go to such a member, and then to the preferred replica.
fn best_log<'a>(
    partition: &Partition,
    logs: &ReportedLogs<'a>,
) -> Option<(BrokerId, &'a LogSummary)> {
    let candidates = partition.replicas.iter().filter_map(|id| Some((*id, (*logs.get(id)?)?)));
    // A log that retention has emptied has no leader epoch, but still ranks above the logs that end
    // before its start offset.
    let deleted_below = candidates.clone().map(|(_, log)| log.start).max()?;
    let is_member = |id: &BrokerId| partition.last_known_elr.contains(id);
    let rank = |(id, log): &(BrokerId, &LogSummary)| {
        Reverse((log.end >= deleted_below, log.last_epoch(), log.end, is_member(id)))
    };
    let base = candidates.clone().filter(|(id, _)| is_member(id)).min_by_key(rank);
    candidates.filter(|(_, log)| base.is_none_or(|(_, base)| log.continues(base))).min_by_key(rank)
}

#[cfg(test)]
#[path = "recovery_test.rs"]
mod tests;
