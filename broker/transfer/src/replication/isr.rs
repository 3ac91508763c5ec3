//! Proposes ISR changes to the controller, for the partitions that this shard leads.
//!
//! [`engine::replication::leader`] decides what to propose. The controller applies it with a
//! compare-and-set, and every broker, including this one, learns the result from the metadata log.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_cluster::controller_client::ControllerChannel;
use broker_replicas::partition::PartitionRef;
use broker_replicas::replica_manager::ReplicaManager;
use bytes::Bytes;
use engine::metadata::Image;
use engine::replication::leader::IsrProposal;
use engine::{BrokerId, TopicPartition};
use wire::alter_partition::request::{BrokerState, PartitionData, TopicData};
use wire::{AlterPartitionRequest, AlterPartitionResponse, ErrorCode, Tag, TaggedFields};
use world::tasks::PeriodicYield;

/// How often the partitions are checked.
const INTERVAL: Duration = Duration::from_millis(50);
/// The interval is at least this many times the duration of a check, up to the maximum. This limits
/// the CPU time spent on thousands of partitions.
const INTERVAL_FACTOR: u32 = 50;
/// The maximum interval. A check can appear to take minutes if the process was suspended during it.
const INTERVAL_MAX: Duration = Duration::from_millis(500);
/// The timeout of a request to the controller.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of partitions in one request. The controller decides them all at once, which
/// must not take longer than its lease.
const PARTITIONS_MAX: usize = 10_000;
/// How many partitions are checked before yielding.
const PARTITIONS_PER_YIELD: usize = 64;

/// The ISR changes to propose.
type Proposals = Vec<(PartitionId, IsrProposal)>;

/// Checks the partitions and proposes ISR changes. Runs forever.
pub async fn run_isr_updates(replicas: Rc<ReplicaManager>, channel: ControllerChannel) {
    // The channel is dedicated to this task, because responses arrive in order and a forwarded
    // client request may be slow.
    let clock = Arc::clone(&replicas.node.world.clock);
    let mut delay = INTERVAL;
    loop {
        clock.sleep(delay).await;
        let (request, elapsed) = collect_proposals(&replicas).await;
        delay = delay_after(elapsed);
        let Some(request) = request else { continue };
        let proposed = partition_ids(&request);
        if proposed.len() >= PARTITIONS_MAX {
            // More proposals are already waiting.
            delay = Duration::ZERO;
        }
        let before = replicas.node.state();
        match channel.send(request, REQUEST_TIMEOUT).await {
            Ok(response) => {
                log_changes(&before.image, &response);
                handle_response(&replicas, &proposed, &response);
            }
            Err(error) => {
                // The metadata log will show the outcome. Until then, the members of both the old
                // and the new ISR count.
                tracing::debug!(%error, "ISR update failed");
                for id in proposed {
                    with_partition(
                        &replicas,
                        id,
                        broker_replicas::partition::Partition::on_proposal_outcome_unknown,
                    );
                }
            }
        }
    }
}

fn delay_after(elapsed: Duration) -> Duration {
    elapsed.saturating_mul(INTERVAL_FACTOR).clamp(INTERVAL, INTERVAL_MAX)
}

/// Returns the request with the due proposals, if any, and the time spent collecting them.
async fn collect_proposals(
    replicas: &Rc<ReplicaManager>,
) -> (Option<AlterPartitionRequest>, Duration) {
    let clock = &replicas.node.world.clock;
    // Read the epoch first, so that the controller rejects these proposals if the broker registers
    // again meanwhile.
    let broker_epoch = replicas.membership.epoch();
    let (mut proposals, mut elapsed) = (Proposals::new(), Duration::ZERO);
    let mut yielder = PeriodicYield::every(1);
    for partitions in replicas.open_partitions().chunks(PARTITIONS_PER_YIELD) {
        let started_at = clock.tick();
        check_partitions(replicas, partitions, &mut proposals);
        // Exclude the time that other tasks run while this one yields.
        elapsed += clock.tick().saturating_sub(started_at);
        yielder.step().await;
    }
    let request = (!proposals.is_empty()).then(|| AlterPartitionRequest {
        broker_id: replicas.node.id.0,
        broker_epoch,
        topics: by_topic(proposals),
        ..Default::default()
    });
    (request, elapsed)
}

/// Adds the proposals of these partitions. A partition that was removed since it was listed
/// proposes nothing.
fn check_partitions(
    replicas: &Rc<ReplicaManager>,
    partitions: &[PartitionRef],
    proposals: &mut Proposals,
) {
    let now = replicas.now();
    let state = replicas.node.state();
    let lag_max = Duration::from_millis(
        u64::try_from(state.settings.broker.replica_lag_time_max_ms).unwrap_or(0),
    );
    let due = partitions.iter().filter_map(|partition| {
        let mut partition = partition.borrow_mut();
        let proposal = partition.isr_proposal(now, lag_max, &state.image)?;
        Some((partition.id(), proposal))
    });
    add(proposals, due);
}

/// Adds as many proposals as fit into the request. The iterator is lazy so that the rest are never
/// created: a partition waits for the response to its proposal before it makes another.
fn add(proposals: &mut Proposals, due: impl Iterator<Item = (PartitionId, IsrProposal)>) {
    let capacity = PARTITIONS_MAX - proposals.len();
    proposals.extend(due.take(capacity));
}

fn by_topic(proposals: Proposals) -> Vec<TopicData> {
    let mut topics: BTreeMap<_, Vec<PartitionData>> = BTreeMap::new();
    for (PartitionId { topic, index }, proposal) in proposals {
        let isr = proposal.isr.into_iter().map(|(broker, epoch)| BrokerState {
            broker_id: broker.0,
            broker_epoch: epoch,
            ..Default::default()
        });
        let mut unknown = TaggedFields::EMPTY;
        if proposal.skips_syncs {
            unknown.add(Tag::SkipsSyncs, Bytes::new());
        }
        topics.entry(topic).or_default().push(PartitionData {
            partition_index: index,
            leader_epoch: proposal.leader_epoch.0,
            new_isr_with_epochs: isr.collect(),
            partition_epoch: proposal.partition_epoch,
            unknown,
            ..Default::default()
        });
    }
    let topics = topics.into_iter().map(|(topic_id, partitions)| TopicData {
        topic_id,
        partitions,
        ..Default::default()
    });
    topics.collect()
}

fn partition_ids(request: &AlterPartitionRequest) -> Vec<PartitionId> {
    let ids_of_topic = |topic: &TopicData| {
        let id = topic.topic_id;
        let index =
            |partition: &PartitionData| PartitionId { topic: id, index: partition.partition_index };
        topic.partitions.iter().map(index).collect::<Vec<_>>()
    };
    request.topics.iter().flat_map(ids_of_topic).collect()
}

/// Logs one line for each follower that has left or joined any ISRs.
fn log_changes(before: &Image, response: &AlterPartitionResponse) {
    // By follower and whether it has joined: the first partition, and their number.
    let mut changes: BTreeMap<(BrokerId, bool), (TopicPartition, usize)> = BTreeMap::new();
    for result in &response.topics {
        let Some(topic) = before.topic_by_id(result.topic_id) else { continue };
        for data in result.partitions.iter().filter(|it| it.error_code == 0) {
            let Some(partition) = topic.partition(data.partition_index) else { continue };
            for id in &partition.replicas {
                let is_in_sync = data.isr.contains(&id.0);
                if is_in_sync != partition.isr.contains(id) {
                    let name = TopicPartition::new(Arc::clone(&topic.name), data.partition_index);
                    changes.entry((*id, is_in_sync)).or_insert((name, 0)).1 += 1;
                }
            }
        }
    }
    for ((follower, is_in_sync), (first, partitions)) in changes {
        if is_in_sync {
            tracing::info!(%follower, partitions, %first, "a follower has joined the ISR");
        } else {
            tracing::warn!(%follower, partitions, %first, "a follower has fallen behind and left the ISR");
        }
    }
}

fn handle_response(
    replicas: &Rc<ReplicaManager>,
    proposed: &[PartitionId],
    response: &AlterPartitionResponse,
) {
    if response.error_code != 0 {
        for id in proposed {
            with_partition(
                replicas,
                *id,
                broker_replicas::partition::Partition::on_proposal_outcome_unknown,
            );
        }
        return;
    }
    for topic in &response.topics {
        for data in &topic.partitions {
            let id = PartitionId { topic: topic.topic_id, index: data.partition_index };
            let code = ErrorCode::from_number(data.error_code);
            tracing::debug!(
                ?id,
                code = code.map_or("unknown", ErrorCode::name),
                "ISR update response"
            );
            with_partition(replicas, id, |partition| match is_accepted(code) {
                Some(accepted) => partition.on_proposal_response(accepted),
                None => partition.on_proposal_outcome_unknown(),
            });
        }
    }
}

/// Whether a proposal with this response code was accepted, or `None` if that is unknown.
fn is_accepted(code: Option<ErrorCode>) -> Option<bool> {
    match code? {
        // `NEW_LEADER_ELECTED` means accepted, with a different leader. Added replicas keep
        // counting until this broker's metadata shows the change.
        ErrorCode::None | ErrorCode::NewLeaderElected => Some(true),
        ErrorCode::UnknownTopicId
        | ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotController
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::InvalidUpdateVersion
        | ErrorCode::InvalidRequest
        | ErrorCode::IneligibleReplica => Some(false),
        _ => None,
    }
}

fn with_partition(
    replicas: &Rc<ReplicaManager>,
    id: PartitionId,
    action: impl FnOnce(&mut broker_replicas::partition::Partition),
) {
    // A removed partition has no ISR to update.
    if let Ok(partition) = replicas.partition(id) {
        action(&mut partition.borrow_mut());
    }
}

#[cfg(test)]
mod tests {
    use engine::LeaderEpoch;
    use wire::Uuid;

    use super::*;

    #[test]
    fn proposals_that_do_not_fit_go_into_the_next_request() {
        let mut due = (0..25_000).map(|index| {
            let (leader_epoch, isr) = (LeaderEpoch(0), Vec::new());
            let proposal =
                IsrProposal { leader_epoch, partition_epoch: 0, isr, skips_syncs: false };
            (PartitionId { topic: Uuid::ZERO, index }, proposal)
        });
        let counts = [(); 4].map(|()| {
            let mut proposals = Proposals::new();
            for _ in 0..200 {
                add(&mut proposals, due.by_ref().take(PARTITIONS_PER_YIELD));
            }
            let topics = by_topic(proposals);
            topics.iter().map(|topic| topic.partitions.len()).sum::<usize>()
        });
        assert_eq!(counts, [10_000, 10_000, 5000, 0], "no proposal is lost");
    }

    #[test]
    fn interval_grows_with_check_duration_up_to_a_limit() {
        let delays = [0, 4, 60_000].map(|ms| delay_after(Duration::from_millis(ms)).as_millis());
        assert_eq!(delays, [50, 200, 500]);
    }

    #[test]
    fn only_definite_errors_count_as_rejections() {
        assert_eq!(is_accepted(Some(ErrorCode::None)), Some(true));
        assert_eq!(is_accepted(Some(ErrorCode::NewLeaderElected)), Some(true));
        assert_eq!(is_accepted(Some(ErrorCode::InvalidUpdateVersion)), Some(false));
        assert_eq!(is_accepted(Some(ErrorCode::UnknownServerError)), None);
        assert_eq!(is_accepted(None), None, "an error code from a newer version");
    }
}
