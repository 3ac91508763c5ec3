//! Reconciliation of the ConsumerGroup resource: reports a group's state, members and lag, and
//! executes each offset reset exactly once.
//!
//! ```text
//! new token ─▶ Resolve ────▶ Check ─empty, or Fence─▶ Apply ─▶ Verify ─▶ Complete
//!              │ target to   │ has members
//!              │ offsets     ├─ Wait ─▶ Pending (until empty, or Rejected at the deadline)
//!              │ (clamped)   └─ Fail ─▶ Rejected
//!              └─ dryRun ─▶ Planned
//! ```
//!
//! The group coordinator provides the exactly-once guarantee: it writes a reset's offsets and token
//! to `__consumer_offsets` in one record batch. This module checks the group's reset history before
//! it resolves a target, and retries a reset with the same token as often as needed. That history has only the recent
//! resets that ran on this cluster, so `tokens.rs` also records every token in the group's settings.

use std::collections::BTreeMap;

use client::TopicPartition;
use client::admin::{GroupReset, JobCounts, ResetOutcome};
use crds::consumer_group::{GroupReason, GroupState, GroupType, LastReset};

use crate::cluster::ClusterState;
use crate::kafka::AdminError;

mod apply;
mod lag;
mod observe;
mod plan;
mod queue;
mod resolve;
mod status;
mod tokens;

pub use apply::apply;
pub use lag::{Progress, summarize_lag};
pub(crate) use observe::{committed_offsets, positions};
pub use observe::{observe, oldest_unread_timestamp};
pub use plan::plan;
pub(crate) use plan::plan_wait_for_topic;
pub use queue::ObservedQueue;
pub use resolve::resolve;
pub use status::{needs_update, status};

/// The observed state of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed {
    /// The availability of the group's Cluster.
    pub cluster: ClusterState,
    /// The group, if it exists.
    pub group: Option<ObservedGroup>,
    /// The offsets of all partitions of the topics that the group has committed offsets for, or
    /// that its queue or an unfinished reset names.
    pub positions: BTreeMap<TopicPartition, Position>,
    /// The inputs for planning an unfinished reset; `None` if there is none.
    pub reset: Option<ObservedReset>,
    /// The tokens that the group has seen; `None` without a reset.
    pub tokens: Option<config::ResetTokens>,
    /// Whether a member has committed its old offsets again since the reset.
    pub is_overwritten: bool,
    /// Set while the resource declares a queue, or has yet to remove its settings.
    pub queue: Option<ObservedQueue>,
}

impl Observed {
    /// Returns the state for brokers that stopped responding during the observation.
    pub(crate) fn unreachable(error: &AdminError) -> Self {
        Self {
            cluster: ClusterState::NotReady(error.to_string()),
            group: None,
            positions: BTreeMap::new(),
            reset: None,
            tokens: None,
            is_overwritten: false,
            queue: None,
        }
    }
}

/// The state of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedGroup {
    /// The group type.
    pub kind: GroupType,
    /// The group state.
    pub state: GroupState,
    /// The protocol type that the members use; empty if never set.
    pub protocol_type: String,
    /// The number of members.
    pub members: i32,
    /// The ID of the group coordinator.
    pub coordinator: i32,
}

/// A partition's start and end offsets, and the group's committed offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The log start offset.
    pub start: i64,
    /// The offset of the next record.
    pub end: i64,
    /// The committed offset; `None` if the group never committed one.
    pub committed: Option<i64>,
    /// Whether only transaction markers follow the committed offset.
    pub has_only_markers: bool,
    /// The lag that a share group reports. It excludes records that were completed out of order.
    pub queue_lag: Option<i64>,
    /// The jobs of a share group, if the leader has counted them.
    pub jobs: Option<JobCounts>,
}

/// The inputs for planning an unfinished reset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObservedReset {
    /// When the operator first saw this reset, in milliseconds since the Unix epoch.
    pub started_ms: i64,
    /// The result of this reset, if the group's reset history has its token.
    pub result: Option<ResetOutcome>,
    /// The result of the reset to undo, if the group's reset history has it.
    pub to_undo: Option<ResetOutcome>,
    /// The offsets at the target time.
    pub offsets_at_time: BTreeMap<TopicPartition, i64>,
}

/// The steps to execute for a group, and the state of its reset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The steps, in execution order.
    pub steps: Vec<Step>,
    /// The parts of the spec that will not be applied.
    pub rejections: Vec<Rejection>,
    /// The decision about the reset; `None` if there is none, or it finished earlier.
    pub reset: Option<ResetPlan>,
}

/// The decision about a reset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResetPlan {
    /// The reset waits for the members to leave.
    Pending(OffsetChanges),
    /// The reset is a dry run.
    Planned(OffsetChanges),
    /// The reset is executed in this reconcile.
    Apply(OffsetChanges),
    /// The reset history shows that the reset was executed. Contains the previous committed
    /// offsets.
    Complete(BTreeMap<TopicPartition, Option<i64>>),
    /// The token ran before the group was deleted, or on another cluster.
    UsedEarlier,
    /// The reset was executed, but a member has committed its old offsets again.
    Overwritten,
    /// The reset is rejected, for the given reason.
    Rejected(String),
}

/// The committed offset of each partition before and after a reset.
pub type OffsetChanges = BTreeMap<TopicPartition, (Option<i64>, i64)>;

/// One idempotent step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Change the group's settings.
    Configure(BTreeMap<String, Option<String>>),
    /// Create a share group unless it exists, and set the start offsets that it lacks.
    CreateShareGroup(BTreeMap<TopicPartition, i64>),
    /// Reset the committed offsets.
    Reset(GroupReset),
    /// Delete the group and its offsets.
    DeleteGroup,
    /// Remove the finalizer, so that the resource can be deleted.
    RemoveFinalizer,
}

/// A part of the spec that cannot be applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The condition reason.
    pub reason: GroupReason,
    /// The condition message, with a hint.
    pub message: String,
}

/// The result of [`apply()`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The steps that succeeded.
    pub applied: Vec<Step>,
    /// The result of the reset, if one was executed.
    pub reset: Option<ResetOutcome>,
    /// The reason why the next step failed.
    pub failure: Option<Failure>,
}

/// The reason why a step failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Members joined the group after it was observed.
    GroupNotEmpty,
    /// The coordinator rejected the reset permanently.
    Rejected(String),
    /// Any other error. The step is retried.
    Retry(Rejection),
}

/// Returns the last reset in the status if it has this token.
fn matching_reset<'a>(last: Option<&'a LastReset>, token: &str) -> Option<&'a LastReset> {
    last.filter(|it| it.token == token)
}
