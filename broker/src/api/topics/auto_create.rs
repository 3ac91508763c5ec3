//! Topics that nobody created and somebody needs: those that a client names (`auto.create.topics.enable`),
//! and those in which brokers keep their own state.

use std::collections::BTreeMap;

use wire::ErrorCode;

use super::super::context::RequestContext;

/// Has the controller create topics. Gives those that are still not there, and why.
pub(in crate::api) async fn create(
    ctx: &RequestContext,
    names: impl IntoIterator<Item = String>,
) -> BTreeMap<String, (ErrorCode, String)> {
    ctx.shard().channel.create_topics(&ctx.state(), names).await
}
