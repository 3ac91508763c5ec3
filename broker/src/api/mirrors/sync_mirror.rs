//! Handles SyncMirror (API key 10020): reports a mirror's partitions to the active controller, and
//! stores the group offsets that it has read from the source.

use std::sync::Arc;

use engine::TopicPartition;
use engine::group::{ImportRequest, OffsetToCommit};
use futures_util::{StreamExt, stream};
use wire::sync_mirror::request::ImportedGroup;
use wire::sync_mirror::response::ImportResult;
use wire::{ErrorCode, SyncMirrorRequest, SyncMirrorResponse};

use super::super::context::RequestContext;
use crate::errors::KafkaCode;

/// How many groups are written at once.
const CONCURRENCY: usize = 256;

pub(crate) async fn handle(ctx: RequestContext, request: SyncMirrorRequest) -> SyncMirrorResponse {
    let (mut partitions, topics) = (Vec::new(), Arc::new(request.topic_ids));
    for index in (0..ctx.shard().router.len()).filter(|_| !topics.is_empty()) {
        let (name, topics) = (request.name.clone(), Arc::clone(&topics));
        let report =
            ctx.shard().router.shard(index).call(move |it| it.mirrors.report(&name, &topics));
        partitions.extend(report.await.unwrap_or_default());
    }
    let imports = stream::iter(&request.groups).map(|group| import(&ctx, group));
    let groups = imports.buffered(CONCURRENCY).map(|result| ImportResult {
        error_code: result.err().unwrap_or(ErrorCode::None).number(),
        is_local: result == Ok(true),
        ..Default::default()
    });
    SyncMirrorResponse { partitions, groups: groups.collect().await, ..Default::default() }
}

/// Returns whether the group has run on this cluster.
async fn import(ctx: &RequestContext, group: &ImportedGroup) -> Result<bool, ErrorCode> {
    if group.is_share {
        let offsets = group.offsets.iter().map(|it| ((it.topic_id, it.index), it.offset)).collect();
        let imported =
            ctx.groups().share_step(&group.group_id, |step| step.import_offsets(offsets));
        return imported.await.map(|it| !it).map_err(|error| error.code);
    }
    let state = ctx.state();
    let offsets = group.offsets.iter().filter_map(|it| {
        Some(OffsetToCommit {
            partition: TopicPartition::new(
                Arc::clone(&state.image.visible_topic_by_id(it.topic_id)?.name),
                it.index,
            ),
            topic_id: it.topic_id,
            offset: it.offset,
            leader_epoch: -1,
            metadata: (*it.metadata).into(),
        })
    });
    let request = ImportRequest { group: (*group.group_id).into(), offsets: offsets.collect() };
    let reply =
        ctx.groups().request(&group.group_id, request).await.map_err(|error| error.code())?;
    reply.map(|it| it.is_local).map_err(|error| KafkaCode::code(&error))
}
