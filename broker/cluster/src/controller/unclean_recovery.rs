//! Unclean recovery (KIP-966): when no live replica is in the ISR or ELR, asks the replicas for
//! their log offsets and epochs. [`engine::metadata::UncleanRecovery::recover`] and `elect_unclean`
//! choose the new leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use broker_base::metadata::{CommitError, State};
use broker_base::peer::Purpose;
use engine::log::{EpochStart, Epochs};
use engine::metadata::{
    Image, LogReport, LogReports, LogSummary, TopicChange, UncleanElectionReply,
};
use engine::{BrokerId, LeaderEpoch, TopicId};
use futures_util::future::join_all;
use wire::describe_replica_logs::request::ReplicaLogPartition;
use wire::describe_replica_logs::response::ReplicaLog;
use wire::{DescribeReplicaLogsRequest, DescribeReplicaLogsResponse};

use super::ActiveController;

const RETRY_INTERVAL: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an automatic election waits for a replica whose broker does not respond.
const UNRESPONSIVE_WAIT: Duration = Duration::from_secs(3);
/// How long an automatic election waits for a replica whose broker is starting.
const STARTING_WAIT: Duration = Duration::from_secs(300);
/// How long a requested election keeps asking replicas that have not caught up with the metadata.
const REPORT_WAIT: Duration = Duration::from_secs(1);

type PartitionKey = (TopicId, i32);

/// Describes this node's own logs, which needs no connection.
pub trait LocalLogs {
    /// Omits logs that are being loaded or changed.
    async fn describe_logs(
        &self,
        request: &DescribeReplicaLogsRequest,
    ) -> DescribeReplicaLogsResponse;
}

/// Runs the automatic elections while this node is the active controller.
pub(super) async fn run(active: Arc<ActiveController>, local: impl LocalLogs) {
    let (mut leaderships, mut states) = (active.node.leaderships(), active.node.states());
    let mut pending = PendingElections::default();
    loop {
        let state = Arc::clone(&states.borrow_and_update());
        if leaderships.borrow_and_update().is_active {
            pending.update(&state, active.node.now().tick);
        } else {
            pending = PendingElections::default();
        }
        drop(state);
        if !pending.since.is_empty() {
            recover(&active, &local, pending.since.clone()).await;
        }
        tokio::select! {
            biased;
            changed = leaderships.changed() => if changed.is_err() { return },
            changed = states.changed() => if changed.is_err() { return },
            () = active.node.world.clock.sleep(RETRY_INTERVAL), if !pending.since.is_empty() => {}
        }
    }
}

/// The partitions that wait for an automatic election.
#[derive(Default)]
struct PendingElections {
    image: Image,
    /// The topics in `image` that have a last known ELR, so that an update need not visit all
    /// partitions.
    topics: BTreeSet<TopicId>,
    since: BTreeMap<PartitionKey, Duration>,
}

impl PendingElections {
    fn update(&mut self, state: &State, now: Duration) {
        for change in state.image.changed_topics(&self.image) {
            match change {
                TopicChange::Set(topic)
                    if topic.partitions.iter().any(|it| !it.last_known_elr.is_empty()) =>
                {
                    self.topics.insert(topic.id)
                }
                TopicChange::Set(topic) | TopicChange::Removed(topic) => {
                    self.topics.remove(&topic.id)
                }
            };
        }
        self.image = state.image.clone();
        let previous = std::mem::take(&mut self.since);
        for topic in self.topics.iter().filter_map(|id| state.image.topic_by_id(*id)) {
            for (index, partition) in (0..).zip(&topic.partitions) {
                if state.controller().unclean_recovery().is_recoverable(topic, partition) {
                    let key = (topic.id, index);
                    self.since.insert(key, previous.get(&key).copied().unwrap_or(now));
                }
            }
        }
    }
}

async fn recover(
    active: &Arc<ActiveController>,
    local: &impl LocalLogs,
    since: BTreeMap<PartitionKey, Duration>,
) {
    // Read the clock before sending, so that a slow request does not use up the wait time of the
    // other replicas.
    let now = active.node.now().tick;
    let ((reports, _), running) = tokio::join!(biased; collect(active, local, since.keys().copied()), running_brokers(active, local));
    let decision = active.control.decide(move |controller| {
        controller.unclean_recovery().recover(&reports, |key, broker| {
            let limit = if running.contains(&broker) { STARTING_WAIT } else { UNRESPONSIVE_WAIT };
            since.get(&key).is_none_or(|since| now < *since + limit)
        })
    });
    match decision.await {
        Ok(elected) => {
            for (partition, outcome) in elected {
                if outcome.truncated_at.is_some() {
                    tracing::warn!(%partition, %outcome, "unclean leader election");
                } else {
                    tracing::info!(%partition, %outcome, "elected a leader after an unclean shutdown");
                }
            }
        }
        Err(error) => {
            tracing::debug!(%error, "unclean recovery is waiting for the metadata quorum");
        }
    }
}

/// Returns the brokers that are live or starting. A broker that is loading its logs sends no
/// heartbeats yet, but answers requests.
async fn running_brokers(active: &ActiveController, local: &impl LocalLogs) -> BTreeSet<BrokerId> {
    let (state, probe) = (active.node.state(), DescribeReplicaLogsRequest::default());
    let probes = state.image.brokers().map(async |(id, broker)| {
        (!broker.fenced || request_logs(active, local, id, &probe).await.is_some()).then_some(id)
    });
    join_all(probes).await.into_iter().flatten().collect()
}

/// Runs an administrator's unclean election, for the named partitions or for all.
pub async fn elect_unclean(
    active: &Arc<ActiveController>,
    local: &impl LocalLogs,
    requested: Option<Vec<(String, i32)>>,
    validate_only: bool,
) -> Result<UncleanElectionReply, CommitError> {
    let (clock, image) = (&active.node.world.clock, active.node.state().image.clone());
    let keys: BTreeSet<PartitionKey> = match &requested {
        Some(requested) => requested
            .iter()
            .filter_map(|(name, index)| Some((image.topic_or_deleted(name)?.id, *index)))
            .collect(),
        None => image
            .topics()
            .flat_map(|it| (0..).take(it.partitions.len()).map(|index| (it.id, index)))
            .collect(),
    };
    let deadline = clock.tick() + REPORT_WAIT;
    let reports = loop {
        let (reports, is_complete) = collect(active, local, keys.iter().copied()).await;
        if is_complete || clock.tick() >= deadline {
            break reports;
        }
        clock.sleep(RETRY_INTERVAL).await;
    };
    let reply = active
        .control
        .decide(move |it| it.unclean_recovery().elect_unclean(requested, &reports, validate_only))
        .await?;
    for ((topic, index), result) in &reply {
        if !validate_only && let Ok(outcome) = result {
            tracing::warn!(partition = %format_args!("{topic}-{index}"), %outcome, "unclean leader election");
        }
    }
    Ok(reply)
}

/// Requests a log report from each live replica once. Returns the reports, and whether all replicas
/// reported for the current leader epoch.
async fn collect(
    active: &ActiveController,
    local: &impl LocalLogs,
    keys: impl Iterator<Item = PartitionKey>,
) -> (LogReports, bool) {
    let state = active.node.state();
    let find = |(topic, index): PartitionKey| state.image.topic_by_id(topic)?.partition(index);
    let mut requests: BTreeMap<BrokerId, DescribeReplicaLogsRequest> = BTreeMap::new();
    for key @ (topic_id, index) in keys {
        for broker in find(key)
            .into_iter()
            .flat_map(|it| state.controller().unclean_recovery().replicas_to_compare(it))
        {
            let partition = ReplicaLogPartition { topic_id, index, ..Default::default() };
            requests.entry(broker).or_default().partitions.push(partition);
        }
    }
    let responses =
        join_all(requests.iter().map(|(id, request)| request_logs(active, local, *id, request)))
            .await;
    let (mut reports, mut current) = (LogReports::new(), 0);
    for (broker, response) in requests.keys().zip(responses) {
        for log in response.into_iter().flat_map(|it| it.logs) {
            let key = (log.topic_id, log.index);
            current +=
                usize::from(find(key).is_some_and(|it| it.leader_epoch.0 == log.leader_epoch));
            reports.entry(key).or_default().extend(report(*broker, &log));
        }
    }
    (reports, current == requests.values().map(|it| it.partitions.len()).sum::<usize>())
}

async fn request_logs(
    active: &ActiveController,
    local: &impl LocalLogs,
    broker: BrokerId,
    request: &DescribeReplicaLogsRequest,
) -> Option<DescribeReplicaLogsResponse> {
    let response = async {
        if broker == active.node.id {
            return Some(local.describe_logs(request).await);
        }
        let connection = active.node.connect(broker, Purpose::Controller).await.ok()?;
        // Use a fixed version, because inter-broker APIs are not advertised in ApiVersions.
        connection.send_with_version(request, 0, REQUEST_TIMEOUT).await.ok()
    };
    let response = active.node.world.clock.timeout(REQUEST_TIMEOUT, response).await.flatten();
    if response.is_none() {
        tracing::debug!(%broker, "cannot get log end offsets from the broker");
    }
    response
}

/// Converts a replica's response to a report. Returns `None` if its epochs or offsets are
/// inconsistent.
fn report(broker: BrokerId, log: &ReplicaLog) -> Option<LogReport> {
    let starts = log
        .epochs
        .iter()
        .map(|it| EpochStart { epoch: LeaderEpoch(it.epoch), start: it.start_offset });
    let summary = LogSummary {
        start: log.start_offset,
        end: log.end_offset,
        epochs: Epochs::from_starts(starts.collect())?,
    };
    (0..=summary.end).contains(&summary.start).then(|| LogReport {
        broker,
        broker_epoch: log.broker_epoch,
        leader_epoch: LeaderEpoch(log.leader_epoch),
        log: log.is_readable.then_some(summary),
    })
}
