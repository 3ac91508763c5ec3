//! Reports which quorum voters are caught up, for restart checks and the disruption lease.

use std::sync::Arc;

use engine::BrokerId;
use engine::metadata::Voter;

use super::ActiveController;
use crate::quorum::VoterProgress;

/// How many metadata log entries a voter may lag by and still count as caught up.
const LAG_MAX: u64 = 100;

/// Returns the quorum's voters, plus the nodes that are configured as voters or are being added or
/// removed. The list is empty once this node's quorum has stopped.
pub async fn voters(active: &Arc<ActiveController>) -> Vec<Voter> {
    let Some(progress) = active.quorum.progress().await else { return Vec::new() };
    let needed = progress.high_watermark.saturating_sub(LAG_MAX);
    let voter = |VoterProgress { id, directory, log_end, .. }| {
        // Until a change is committed, the voter set without this node needs a majority too.
        let is_caught_up =
            log_end.is_some_and(|end| end >= needed) && !progress.changing.contains(&id);
        Voter { id, directory, is_member: true, is_caught_up }
    };
    let mut voters: Vec<Voter> = progress.voters.into_iter().map(voter).collect();
    let state = active.node.state();
    let configured =
        state.settings.broker.controller_quorum_voters.iter().map(|it| BrokerId(it.id));
    for id in progress.changing.iter().copied().chain(configured) {
        if !voters.iter().any(|voter| voter.id == id) {
            let directory = wire::Uuid::ZERO;
            let is_member = progress.changing.contains(&id);
            voters.push(Voter { id, directory, is_member, is_caught_up: false });
        }
    }
    voters
}
