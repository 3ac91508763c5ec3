//! Tracks the active controller, as far as this node knows.

pub(super) mod vote_hold;

use std::collections::BTreeSet;

use std::time::Duration;

use engine::BrokerId;
use error_report::ErrorReport;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use openraft::{Instant, RaftMetrics};
use wire::Uuid;
use world::watch;

use super::proposal::Types;
use super::transport::broker_id_of;
use super::{Core, ELECTION_TIMEOUT_MS, LEADER_CONTACT_TIMEOUT};

/// How often to check whether contact with the leader has timed out.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// This node's view of the quorum's leadership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The leader, or `None` during an election.
    pub leader: Option<BrokerId>,
    /// The Raft term.
    pub term: u64,
    /// Whether this node is the active controller: it leads and has applied all entries of earlier
    /// terms.
    pub is_active: bool,
    /// The monotonic time of the last change.
    pub since: Duration,
    /// The reason why this node has stopped participating: its disk failed, or the quorum was
    /// recovered without it. It does not recover without a restart.
    pub failure: Option<ErrorReport>,
}

/// openraft keeps only the text of the state machine's errors.
pub(super) fn report_of(error: &impl std::error::Error) -> ErrorReport {
    ErrorReport::from_wire(&error.to_string())
}

impl Leadership {
    /// Returns the term if this node is the active controller.
    pub(crate) fn active_term(&self) -> Option<u64> {
        self.is_active.then_some(self.term)
    }

    fn read(core: &Core, metrics: &RaftMetrics<Types>) -> Self {
        let is_running = metrics.running_state.is_ok();
        let failure = metrics.running_state.as_ref().err();
        // openraft also reports that it has stopped if its state machine has failed.
        let is_requested = core.log.writer().is_closing();
        let failure = failure.filter(|fatal| !(is_requested && matches!(fatal, Fatal::Stopped)));
        let failure = failure.map(report_of);
        let failure = core.lineage_store.superseded_reason().or(failure);
        let leader = if core.has_leader_contact() {
            if is_running { metrics.current_leader.map(broker_id_of) } else { None }
        } else {
            // Other nodes may not know yet that this node is no longer the leader.
            core.observed_leader.get().filter(|id| *id != core.identity.node)
        };
        let applied = metrics.last_applied.map(|last| last.leader_id.term);
        // The first entry of the term is applied, and so are all earlier ones.
        let is_caught_up = applied == Some(metrics.current_term);
        let is_active = is_caught_up && leader == Some(core.identity.node);
        let since = core.world.clock.tick();
        Self { leader, term: metrics.current_term, is_active, since, failure }
    }

    fn eq_ignoring_since(&self, other: &Self) -> bool {
        let since = self.since;
        *self == Self { since, ..other.clone() }
    }
}

/// Spawns a task that derives the leadership from openraft's metrics, and returns its channel.
pub(super) fn watch(core: &Core) -> watch::Receiver<Leadership> {
    let mut metrics = core.raft.metrics();
    let first = Leadership::read(core, &metrics.borrow_watched());
    let (sender, receiver) = watch::channel(first);
    let core = core.clone();
    Core::spawn(async move {
        loop {
            tokio::select! {
                biased;
                changed = metrics.changed() => if changed.is_err() { break },
                () = core.leadership_changed.notified() => {}
                () = core.world.clock.sleep(POLL_INTERVAL) => {}
            }
            let next = Leadership::read(&core, &metrics.borrow_and_update());
            let last = sender.borrow().clone();
            if next.eq_ignoring_since(&last) {
                continue;
            }
            if next.is_active {
                core.log.vote_hold().release();
            }
            if next.leader != last.leader {
                tracing::info!(
                    leader = next.leader.map(|id| id.0),
                    term = next.term,
                    "quorum leader changed"
                );
            }
            sender.send(next);
        }
        // openraft has stopped or its disk has failed, so the current leader is unknown here.
        let last = Leadership::read(&core, &metrics.borrow_watched());
        sender.send(Leadership { leader: None, is_active: false, ..last });
    });
    receiver
}

/// Whether there is a leader that reaches a majority, as far as this node can tell.
pub(super) fn has_live_leader(core: &Core) -> bool {
    let is_leader = core.raft.metrics().borrow_watched().current_leader == Some(core.identity.id());
    if is_leader { has_leader_lease(core) } else { core.has_leader_contact() }
}

/// Whether a majority acknowledged this leader so recently that no other can have been elected.
pub(super) fn has_leader_lease(core: &Core) -> bool {
    is_acked_within(core, Duration::from_millis(ELECTION_TIMEOUT_MS.end))
}

/// Whether this node is the leader and a majority acknowledged a message sent within `window`.
pub(super) fn is_acked_within(core: &Core, window: Duration) -> bool {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    let is_only_voter = metrics.membership_config.voter_ids().count() == 1;
    metrics.current_leader == Some(core.identity.id())
        && (is_only_voter || metrics.last_quorum_acked.is_some_and(|at| at.elapsed() < window))
}

/// Returns the other voters that answer this leader and are not degraded.
fn healthy_followers(core: &Core) -> BTreeSet<BrokerId> {
    let state = core.publisher.latest();
    let is_healthy = |voter: &VoterProgress| {
        voter.id != core.identity.node
            && voter.since_last_ack.is_some_and(|ago| ago < LEADER_CONTACT_TIMEOUT)
            && state.image.degradation(voter.id).is_none()
    };
    progress(core).voters.into_iter().filter(is_healthy).map(|voter| voter.id).collect()
}

/// Whether this node leads, and healthy voters are a majority without it.
pub(super) fn is_replaceable(core: &Core) -> bool {
    has_leader_lease(core) && healthy_followers(core).len() > progress(core).voters.len() / 2
}

/// Returns the most up-to-date other voter, preferably a healthy one, if this node is the leader and holds the lease.
pub(super) fn successor(core: &Core) -> Option<u64> {
    // No successor can be elected without a majority.
    if !has_leader_lease(core) {
        return None;
    }
    let healthy = healthy_followers(core);
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    let local_id = core.identity.id();
    if metrics.current_leader != Some(local_id) || metrics.running_state.is_err() {
        return None;
    }
    let voters = metrics.membership_config.voter_ids().filter(|id| *id != local_id);
    let matched =
        |id: &u64| metrics.replication.as_ref().and_then(|replication| *replication.get(id)?);
    voters.max_by_key(|id| {
        (healthy.contains(&broker_id_of(*id)), matched(id), std::cmp::Reverse(*id))
    })
}

/// One voter's view of the replication progress. Offsets are log indexes, one past the last entry.
pub struct Progress {
    pub leader: Option<BrokerId>,
    pub term: u64,
    /// The end of the committed entries.
    pub high_watermark: u64,
    pub voters: Vec<VoterProgress>,
    /// The nodes being added or removed by a voter change in progress. A removed node may already
    /// be missing from `voters`.
    pub(crate) changing: BTreeSet<BrokerId>,
}

pub struct VoterProgress {
    pub id: BrokerId,
    /// The voter's directory ID.
    pub directory: Uuid,
    /// The voter's log end. Only the leader knows it for other voters.
    pub log_end: Option<u64>,
    /// The time since the leader sent the last message that this voter acknowledged. Only the
    /// leader knows it.
    pub since_last_ack: Option<Duration>,
}

pub(super) fn progress(core: &Core) -> Progress {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    let membership = metrics.membership_config.membership();
    let log_end = |id: u64| {
        let stored = if id == core.identity.id() {
            metrics.last_log_index
        } else {
            let stored = metrics.replication.as_ref()?.get(&id)?.as_ref();
            stored.map(|last| last.index)
        };
        Some(stored.map_or(0, |last| last + 1))
    };
    let since_last_ack = |id: u64| {
        let heartbeats = metrics.heartbeat.as_ref()?;
        if id == core.identity.id() {
            return Some(Duration::ZERO);
        }
        heartbeats.get(&id)?.as_ref().map(|at| at.elapsed())
    };
    let voters = membership.voter_ids().map(|id| VoterProgress {
        id: broker_id_of(id),
        directory: membership.get_node(&id).map_or(Uuid::ZERO, |voter| voter.directory),
        log_end: log_end(id),
        since_last_ack: since_last_ack(id),
    });
    let committed = metrics.committed_membership_config.membership();
    let sets = || membership.get_joint_config().iter().chain(committed.get_joint_config());
    let changing = sets().flatten().filter(|id| !sets().all(|set| set.contains(id)));
    Progress {
        leader: metrics.current_leader.map(broker_id_of),
        term: metrics.current_term,
        high_watermark: metrics.local_committed.map_or(0, |last| last.index + 1),
        voters: voters.collect(),
        changing: changing.copied().map(broker_id_of).collect(),
    }
}
