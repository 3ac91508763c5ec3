//! Carries out planned leader changes: asks each leader to let its successors catch up, and then
//! elects them (ADR 0039).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use broker_base::metadata::CommitError;
use broker_base::peer::{PeerError, Purpose};
use engine::BrokerId;
use engine::metadata::{Controller, Decision, HandoverAttempt};
use futures_util::stream::{FuturesUnordered, StreamExt};
use wire::prepare_handover::request::HandoverPartition;
use wire::{PrepareHandoverRequest, PrepareHandoverResponse};
use world::Clock;

use super::ActiveController;
use crate::peer_connections::{ConnectionKey, PeerConnections};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// A leader that has not responded for this long is replaced as if it had failed.
const UNRESPONSIVE_WAIT: Duration = Duration::from_secs(5);
/// How long a caller waits for its handovers. They continue afterwards.
const CALLER_WAIT: Duration = Duration::from_secs(4);
/// The maximum number of elections in one decision.
const ELECTIONS_MAX: usize = 10_000;

/// Prepares this node's own leaders, which needs no connection.
pub trait LocalLeaders {
    /// Waits briefly for the successors, and returns which of them have caught up.
    async fn prepare_handover(
        &self,
        request: &PrepareHandoverRequest,
        clock: &dyn Clock,
    ) -> PrepareHandoverResponse;
}

impl ActiveController {
    /// Commits a decision, and waits a few seconds at most for its leader changes.
    pub async fn decide_and_hand_over<R: Send + 'static>(
        &self,
        decide: impl FnOnce(&Controller<'_>) -> Decision<R> + Send + 'static,
    ) -> Result<R, CommitError> {
        let (reply, handovers) = self.control.decide_with_handovers(decide).await?;
        self.node
            .world
            .clock
            .timeout(CALLER_WAIT, self.control.handovers.wait_for(&handovers))
            .await;
        Ok(reply)
    }
}

/// Runs forever. A slow leader does not delay the handovers of the others.
pub(super) async fn run(active: Arc<ActiveController>, local: impl LocalLeaders) {
    let (active, local) = (&*active, &local);
    let mut running = FuturesUnordered::new();
    let mut busy_leaders = BTreeSet::new();
    loop {
        for leader in active.control.handovers.leaders() {
            if busy_leaders.insert(leader) {
                running.push(async move {
                    hand_over(active, local, leader).await;
                    leader
                });
            }
        }
        tokio::select! {
            biased;
            Some(leader) = running.next() => { busy_leaders.remove(&leader); }
            () = active.control.handovers.added.notified() => {}
        }
    }
}

/// Completes when a leader has no pending handovers.
async fn hand_over(active: &ActiveController, local: &impl LocalLeaders, leader: BrokerId) {
    let pending = &active.control.handovers;
    let clock = &active.node.world.clock;
    let connections = PeerConnections::new(&active.node);
    let mut failing_since = None;
    while active.node.leadership().leader == Some(active.node.id) {
        let mut attempts = pending.attempts(leader, &active.node.state().image);
        if attempts.is_empty() {
            return;
        }
        attempts.truncate(ELECTIONS_MAX);
        let sent_at = clock.tick();
        let confirmed = match prepare(active, local, &connections, leader, &attempts).await {
            Ok(confirmed) => {
                failing_since = None;
                confirmed
            }
            Err(error) => {
                let deadline = *failing_since.get_or_insert(sent_at) + UNRESPONSIVE_WAIT;
                if clock.tick() < deadline {
                    clock.sleep(RETRY_BACKOFF).await;
                    continue;
                }
                tracing::warn!(
                    %leader,
                    %error,
                    "moving leaderships without a handover; recent writes with acks=1 may be lost"
                );
                attempts
            }
        };
        match active
            .control
            .decide_at_once(move |it| it.replication().complete_handovers(&confirmed))
            .await
        {
            Ok(completed) => pending.remove(&completed),
            Err(error) => {
                tracing::debug!(%error, "handovers are waiting for the metadata quorum");
                clock.sleep(RETRY_BACKOFF).await;
            }
        }
    }
    pending.clear();
}

/// Why a leader has not said which successors are ready.
#[derive(Debug, thiserror::Error)]
enum PrepareError {
    #[error("it did not respond")]
    TimedOut,
    #[error("it responded with error code {0}")]
    Rejected(i16),
    #[error(transparent)]
    Peer(#[from] PeerError),
}

/// Returns the attempts that the leader confirms.
async fn prepare(
    active: &ActiveController,
    local: &impl LocalLeaders,
    connections: &PeerConnections,
    leader: BrokerId,
    attempts: &[HandoverAttempt],
) -> Result<Vec<HandoverAttempt>, PrepareError> {
    let clock = &*active.node.world.clock;
    let partitions = attempts.iter().map(|it| HandoverPartition {
        topic_id: it.handover.topic_id,
        index: it.handover.index,
        partition_epoch: it.partition_epoch,
        successor: it.handover.successor.0,
        ..Default::default()
    });
    let request = PrepareHandoverRequest { partitions: partitions.collect(), ..Default::default() };
    let exchange = async {
        if leader == active.node.id {
            return Ok(local.prepare_handover(&request, clock).await);
        }
        let key = ConnectionKey::new(leader, Purpose::Controller);
        connections.send(key, &request, REQUEST_TIMEOUT).await
    };
    let response =
        clock.timeout(2 * REQUEST_TIMEOUT, exchange).await.ok_or(PrepareError::TimedOut)??;
    if response.error_code != 0 {
        return Err(PrepareError::Rejected(response.error_code));
    }
    let attempt_at = |position: &i32| attempts.get(usize::try_from(*position).ok()?).copied();
    Ok(response.ready.iter().filter_map(attempt_at).collect())
}
