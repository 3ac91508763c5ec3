//! Records each reset token in the brokers, so that it never runs later: not after a loss of the status, and not on a
//! standby, to which mirrors copy the tokens.

use client::Admin;
use config::ResetTokens;
use config::reset_tokens::TokenState;
use crds::ConsumerGroup;
use crds::consumer_group::ResetPhase;

use super::{Observed, Plan, ResetPlan, Step, matching_reset};
use crate::kafka::AdminError;

pub(super) async fn observe(
    group: &ConsumerGroup,
    admin: &Admin,
) -> Result<Option<ResetTokens>, AdminError> {
    if group.spec.reset.is_none() {
        return Ok(None);
    }
    Ok(Some(ResetTokens::of_group(&admin.group_overrides(&group.group_id()).await?)))
}

/// Returns what the brokers know of a token.
pub(super) fn state(observed: &Observed, token: &str) -> Option<TokenState> {
    observed.tokens.as_ref()?.get(token)
}

/// Adds the steps that record the token before the reset runs, and its result afterwards.
pub(super) fn record(plan: &mut Plan, group: &ConsumerGroup, observed: &Observed, now_ms: i64) {
    let (Some(reset), Some(mut tokens)) = (&group.spec.reset, observed.tokens.clone()) else {
        return;
    };
    let mut step = |state: TokenState| {
        let before = tokens.get(&reset.token);
        tokens.record(&reset.token, state);
        let change = (ResetTokens::KEY.to_owned(), Some(tokens.to_string()));
        (tokens.get(&reset.token) != before).then(|| Step::Configure([change].into()))
    };
    let last = group.status.as_ref().and_then(|status| status.last_reset.as_ref());
    let has_run = matching_reset(last, &reset.token)
        .is_some_and(|it| matches!(it.phase, ResetPhase::Complete | ResetPhase::Overwritten));
    let state = match &plan.reset {
        Some(ResetPlan::Pending(_) | ResetPlan::Apply(_)) => TokenState::Pending {
            since_ms: observed.reset.as_ref().map_or(now_ms, |it| it.started_ms),
        },
        Some(ResetPlan::Complete(_) | ResetPlan::UsedEarlier | ResetPlan::Overwritten) => {
            TokenState::Complete
        }
        None if has_run => TokenState::Complete,
        Some(ResetPlan::Planned(_) | ResetPlan::Rejected(_)) | None => TokenState::Rejected,
    };
    plan.steps.splice(..0, step(state));
    if matches!(plan.reset, Some(ResetPlan::Apply(_))) {
        plan.steps.extend(step(TokenState::Complete));
    }
}
