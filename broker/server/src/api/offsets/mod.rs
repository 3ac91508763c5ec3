//! Handlers for committed offsets.

pub(super) mod offset_commit;
pub(super) mod offset_delete;
pub(super) mod offset_fetch;
pub(super) mod reset_group_offsets;

use std::time::Duration;

use super::context::RequestContext;

/// Returns how long an offset commit may take to replicate (`offsets.commit.timeout.ms`).
pub(super) fn commit_timeout(ctx: &RequestContext) -> Duration {
    let timeout_ms = ctx.state().settings.broker.offsets_commit_timeout_ms;
    Duration::from_millis(u64::from(timeout_ms.unsigned_abs()))
}
