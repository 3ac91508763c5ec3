//! Automatic creation of internal topics, and of topics that clients request
//! (`auto.create.topics.enable`).

use std::collections::BTreeMap;

use wire::ErrorCode;

use super::super::context::RequestContext;

/// Requests the topics from the controller. Returns the error for each topic that could not be
/// created.
pub(in crate::api) async fn create(
    ctx: &RequestContext,
    names: impl IntoIterator<Item = String>,
) -> BTreeMap<String, (ErrorCode, String)> {
    ctx.shard().channel.create_topics(&ctx.state(), names).await
}
