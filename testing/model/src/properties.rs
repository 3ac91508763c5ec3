//! The invariants that hold in every state, and the reachability properties that show that they are
//! not vacuous.

use std::collections::BTreeMap;

use engine::{LeaderEpoch, Offset};
use stateright::Property;

use crate::broker::{Entry, LogJob, MIN_ISR, Node, index};
use crate::model::Replication;
use crate::scenario::{Budget, Durability};
use crate::state::State;

/// The leader and every electable replica have all acknowledged records.
pub const ACKED_SURVIVES: &str = "acknowledged records survive";
/// The leader and every electable replica have all records that were acknowledged and flushed.
pub const FLUSHED_SURVIVES: &str = "acknowledged and flushed records survive";
/// Every acknowledged record is on at least `min.insync.replicas` replicas.
pub const ENOUGH_REPLICAS: &str = "acknowledged records have enough replicas";
/// An offset and epoch identify one record and all records before it.
pub const LOGS_MATCH: &str = "logs match";
/// Any two replicas agree on the records that both know to be committed.
pub const PREFIXES_AGREE: &str = "committed prefixes agree";
/// No follower truncates records that it knew to be committed.
pub const NO_COMMITTED_TRUNCATION: &str = "committed records are never truncated";
/// The high watermark exposed to consumers never decreases.
pub const WATERMARK_MONOTONIC: &str = "the high watermark never decreases";
/// At most one process acknowledges records in each leader epoch.
pub const ONE_LEADER: &str = "one leader acknowledges in an epoch";
/// In a quiescent state there is a leader, all remaining replicas are in sync, and no producer is
/// waiting unless too few remain.
pub const CONVERGES: &str = "the partition converges";
/// Without a controller, a leader acknowledges every record as long as all replicas follow it.
pub const CONTINUES: &str = "writes continue without a controller";
/// Only a leader's own appends change the end of its log.
pub const STABLE_END: &str = "no job of an earlier role runs on a leader's log";

/// With `fsync` durability, no election is unclean.
pub const NEVER_UNCLEAN: &str = "no election is unclean";

pub(crate) fn all() -> Vec<Property<Replication>> {
    invariants().into_iter().chain(reachable_states()).collect()
}

fn invariants() -> Vec<Property<Replication>> {
    vec![
        Property::always(ACKED_SURVIVES, |model: &Replication, state: &State| {
            model.scenario.may_lose_unflushed() || survives(state, &state.history.acked)
        }),
        Property::always(FLUSHED_SURVIVES, |_, state: &State| {
            survives(state, &state.history.flushed)
        }),
        // The state does not show how many replicas existed before a power or disk loss.
        Property::always(ENOUGH_REPLICAS, |model, state: &State| {
            let Budget { power_losses, lost_disks, lost_machines, .. } = model.scenario.budget;
            power_losses + lost_disks + lost_machines > 0 || !state.history.was_under_replicated
        }),
        Property::always(LOGS_MATCH, |_, state| logs_match(state)),
        Property::always(PREFIXES_AGREE, |model: &Replication, state| {
            model.scenario.may_lose_unflushed() || prefixes_agree(state)
        }),
        Property::always(NO_COMMITTED_TRUNCATION, |model: &Replication, state: &State| {
            model.scenario.may_lose_unflushed() || !state.history.was_committed_truncated
        }),
        // A fenced leader may serve until its lease expires, which the model does not time. So may a
        // demoted one, whose next heartbeat suspends the lease until it has applied the change.
        Property::always(WATERMARK_MONOTONIC, |model, state: &State| {
            let may_be_demoted = |node: &Node| {
                state.budget.demotions < model.scenario.budget.demotions
                    && node.leader_epoch() < Some(state.metadata.partition.leader_epoch)
            };
            let is_exposed = |idx: &usize| {
                let node = &state.nodes[*idx];
                !state.is_fenced(*idx) && !may_be_demoted(node) && model.exposes_watermark(node)
            };
            let leaders =
                (0..state.nodes.len()).filter(|idx| state.nodes[*idx].leader_state().is_some());
            let watermarks =
                leaders.filter(is_exposed).map(|idx| state.nodes[idx].disk.high_watermark);
            model.scenario.may_lose_unflushed()
                || watermarks.min().is_none_or(|lowest| lowest >= state.history.exposed_watermark)
        }),
        Property::always(NEVER_UNCLEAN, |model: &Replication, state: &State| {
            model.scenario.durability == Durability::Replicated
                || state.metadata.partition.truncations.is_empty()
        }),
        Property::always(ONE_LEADER, |_, state: &State| {
            state.history.ackers.windows(2).all(|pair| pair[0].0 != pair[1].0)
        }),
        Property::always(STABLE_END, |_, state: &State| {
            state.nodes.iter().all(|node| node.leader_state().is_none() || !node.has_job())
        }),
        Property::always(CONVERGES, |model, state| {
            is_converged(state) || !state.has_controller() || !model.is_quiescent(state)
        }),
        Property::always(CONTINUES, |model: &Replication, state: &State| {
            let waits = |leader: &Node| leader.has_pending_acks() && all_follow(state, leader);
            state.has_controller()
                || !state.leader().is_some_and(waits)
                || !model.is_quiescent(state)
        }),
    ]
}

fn reachable_states() -> Vec<Property<Replication>> {
    vec![
        Property::sometimes("a replica is elected during a write", |_, state| {
            matches!(job_of_elected(state), Some(LogJob::Write(_)))
        }),
        Property::sometimes("a replica is elected during a truncation", |_, state| {
            matches!(job_of_elected(state), Some(LogJob::Truncate(_)))
        }),
        Property::sometimes(
            "a record is produced and acknowledged without a controller",
            |model: &Replication, state: &State| {
                state.controller_lost_with == Some(model.scenario.budget.records)
                    && !state.history.acked.is_empty()
            },
        ),
        Property::sometimes(
            "a degraded leader is replaced and leaves the ISR",
            |_, state: &State| {
                let first = state.nodes[0].id;
                state.metadata.is_degraded(first)
                    && !state.metadata.partition.isr.contains(&first)
                    && !state.history.acked.is_empty()
            },
        ),
        Property::sometimes("the leader changes after an acknowledgement", |_, state: &State| {
            let is_new_leader = |node: &Node| node.id != state.nodes[0].id;
            state.leader().is_some_and(is_new_leader) && !state.history.acked.is_empty()
        }),
        Property::sometimes("the ISR shrinks and writes continue", |_, state: &State| {
            let partition = &state.metadata.partition;
            partition.isr.len() == MIN_ISR
                && partition.leader_epoch.0 == 0
                && partition.partition_epoch > 0
                && !state.history.acked.is_empty()
        }),
        Property::sometimes(
            "an ELR member is elected, and the partition converges",
            |_, state: &State| state.history.was_elr_elected && is_converged(state),
        ),
        Property::sometimes(
            "a machine loses records, and the partition converges",
            |_, state: &State| {
                state.history.lost_unflushed
                    && !state.history.acked.is_empty()
                    && is_converged(state)
            },
        ),
        Property::sometimes(
            "a diverged log is truncated, and the partition converges",
            |_, state: &State| {
                state.history.was_truncated
                    && !state.history.acked.is_empty()
                    && is_converged(state)
            },
        ),
        Property::sometimes(
            "a machine is gone, another has lost an acknowledged record, and the partition converges",
            |_, state: &State| {
                state.history.lost_acked_copy
                    && state.nodes.iter().any(|node| node.is_gone)
                    && is_converged(state)
            },
        ),
        Property::sometimes("two epochs are acknowledged", |_, state: &State| {
            let epochs = |pair: &[(LeaderEpoch, _, _)]| pair[0].0 != pair[1].0;
            state.history.ackers.windows(2).any(epochs)
        }),
        Property::sometimes("a record is acknowledged in a later epoch", |_, state: &State| {
            let Some((first, _, _)) = state.history.ackers.first() else { return false };
            state.history.acked.iter().any(|(_, entry)| entry.epoch < *first)
        }),
    ]
}

/// Whether the leader and all electable replicas have `records`. A machine that lost power is
/// exempt until it registers again, because the controller does not know of the loss before that.
fn survives(state: &State, records: &[(Offset, Entry)]) -> bool {
    let partition = &state.metadata.partition;
    let electable = partition.isr.iter().chain(&partition.elr).map(|id| state.node(*id));
    let leader = state.leader().filter(|node| node.knows_high_watermark());
    let mut required = electable.filter(|node| !node.may_have_lost_records).chain(leader);
    required.all(|node| records.iter().all(|(offset, entry)| node.disk.get(*offset) == Some(entry)))
}

/// Returns the running write or truncation that delays an elected replica from becoming the leader.
fn job_of_elected(state: &State) -> Option<LogJob> {
    state.nodes.iter().find_map(|node| {
        let process = node.process.as_ref()?;
        process
            .job
            .filter(|_| process.partition.as_ref().is_some_and(|it| it.leader == Some(node.id)))
    })
}

/// Whether the ISR is large enough, and every replica runs and knows `leader`.
fn all_follow(state: &State, leader: &Node) -> bool {
    let knows_leader = |node: &Node| {
        let partition = node.process.as_ref().and_then(|process| process.partition.as_ref());
        partition.is_some_and(|it| Some(it.leader_epoch) == leader.leader_epoch())
    };
    state.metadata.partition.isr.len() >= MIN_ISR && state.nodes.iter().all(|it| knows_leader(it))
}

fn logs_match(state: &State) -> bool {
    let mut seen: BTreeMap<(usize, LeaderEpoch), (u8, Option<Entry>)> = BTreeMap::new();
    state.nodes.iter().all(|node| {
        let log = &node.disk.log;
        (0..log.len()).all(|idx| {
            let key = (log[idx].value, idx.checked_sub(1).map(|previous| log[previous]));
            *seen.entry((idx, log[idx].epoch)).or_insert(key) == key
        })
    })
}

fn prefixes_agree(state: &State) -> bool {
    let nodes = &state.nodes;
    nodes.iter().flat_map(|a| nodes.iter().map(move |b| (a, b))).all(|(a, b)| {
        let end = index(a.disk.high_watermark.min(b.disk.high_watermark));
        a.disk.log[..end] == b.disk.log[..end]
    })
}

fn is_converged(state: &State) -> bool {
    let partition = &state.metadata.partition;
    let remaining = partition.replicas.iter().map(|id| state.node(*id)).filter(|it| !it.is_gone);
    let logs: Vec<_> = remaining.map(|node| &node.disk.log).collect();
    let can_commit = logs.len() >= partition.effective_min_isr(MIN_ISR);
    state.leader().is_some_and(|node| !can_commit || !node.has_pending_acks())
        && partition.isr.len() == logs.len()
        && logs[1..].iter().all(|log| *log == logs[0])
}
