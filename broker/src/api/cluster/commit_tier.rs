//! Answers ApiKey 10013, CommitTier: a leader says what of its partition is in the bucket.
//! What it means is in `controller/tiers.rs`.

use wire::{CommitTierRequest, CommitTierResponse};

use super::super::context::RequestContext;
use crate::controller::Ask;

pub(crate) async fn handle(call: RequestContext, request: CommitTierRequest) -> CommitTierResponse {
    request.answer(call.controller()).await
}
