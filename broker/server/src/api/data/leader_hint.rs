//! Leader hints (KIP-951): redirect a client that sent a request to the wrong broker, saving it a
//! Metadata request.

use std::collections::BTreeMap;

use engine::BrokerId;
use wire::{ErrorCode, Str, Uuid};

use super::super::context::{RequestContext, topic_by_name_or_id};
use super::super::error_number;

/// The current leader of a partition, and its leader epoch.
pub(in crate::api) struct LeaderHint {
    pub(in crate::api) leader: i32,
    pub(in crate::api) epoch: i32,
}

/// The leaders that one response refers to, with their addresses.
#[derive(Default)]
pub(in crate::api) struct LeaderHints(BTreeMap<i32, (Str, i32)>);

impl LeaderHints {
    /// Returns the partition's leader, if `error_code` is a leadership error and another broker is
    /// known to lead.
    pub(in crate::api) fn hint(
        &mut self,
        ctx: &RequestContext,
        (name, id, index): (&str, Uuid, i32),
        error_code: i16,
    ) -> Option<LeaderHint> {
        let is_leader_error = [ErrorCode::NotLeaderOrFollower, ErrorCode::FencedLeaderEpoch]
            .into_iter()
            .any(|code| error_number(code) == error_code);
        if !is_leader_error {
            return None;
        }
        let state = ctx.state();
        let partition = topic_by_name_or_id(&state, name, id)?.partition(index)?;
        let BrokerId(leader) = partition.leader.filter(|id| *id != ctx.node().id)?;
        let address = ctx.address_of(state.image.broker(BrokerId(leader))?)?;
        self.0.insert(leader, address);
        Some(LeaderHint { leader, epoch: partition.leader_epoch.0 })
    }

    /// Returns the ID, host and port of each hinted leader.
    pub(in crate::api) fn endpoints(self) -> impl Iterator<Item = (i32, Str, i32)> {
        self.0.into_iter().map(|(id, (host, port))| (id, host, port))
    }
}
