//! Handles SyncMirror (API key 10020): reports a mirror's partitions to the active controller, and
//! stores the group offsets that it has read from the source.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_base::errors::KafkaCode;
use engine::TopicPartition;
use engine::group::{ImportReply, ImportRequest, ImportedStart, OffsetToCommit};
use futures_util::{StreamExt, stream};
use wire::sync_mirror::request::{ImportedGroup, ImportedOffset};
use wire::sync_mirror::response::ImportResult;
use wire::{ErrorCode, SyncMirrorRequest, SyncMirrorResponse, Tag, TaggedFields};
use world::tasks::{Pool, blocking};

use super::super::context::RequestContext;

/// How many groups are written at once.
const CONCURRENCY: usize = 256;

pub(crate) async fn handle(ctx: RequestContext, request: SyncMirrorRequest) -> SyncMirrorResponse {
    let mut partitions = Vec::new();
    let topics = Arc::new(request.topic_ids);
    let since_ms = Some(request.transactions_since_ms).filter(|ms| *ms >= 0);
    let shards_to_ask = if topics.is_empty() { 0 } else { ctx.shard().router.len() };
    for index in 0..shards_to_ask {
        let name = request.name.clone();
        let topics = Arc::clone(&topics);
        let report = ctx
            .shard()
            .router
            .shard(index)
            .call(move |it| it.mirrors.report(&name, &topics, since_ms));
        for (mut progress, search) in report.await.unwrap_or_default() {
            if let Some(search) = search {
                let bytes = blocking(&*ctx.node().world.tasks, Pool::Read, move || search.run());
                progress.diverged_bytes = bytes.await.cast_signed();
            }
            partitions.push(progress);
        }
    }
    let imports = stream::iter(&request.groups).map(|group| import(&ctx, group));
    let groups = imports.buffered(CONCURRENCY).map(|result| ImportResult {
        error_code: result.err().unwrap_or(ErrorCode::None).number(),
        is_local: result.is_ok_and(|it| it.is_local),
        unknown: match result {
            Ok(reply) if reply.is_local => TaggedFields::with(Tag::Drift, |w| reply.drift.write(w)),
            _ => TaggedFields::EMPTY,
        },
    });
    SyncMirrorResponse { partitions, groups: groups.collect().await, ..Default::default() }
}

async fn import(ctx: &RequestContext, group: &ImportedGroup) -> Result<ImportReply, ErrorCode> {
    let state = ctx.state();
    let mut starts = BTreeMap::new();
    let mut request = ImportRequest {
        group: (*group.group_id).into(),
        offsets: Vec::new(),
        only_if_missing: BTreeSet::new(),
    };
    for imported in &group.offsets {
        // With older metadata than the controller's, the offset would be dropped and yet confirmed.
        let topic = state
            .image
            .visible_topic_by_id(imported.topic_id)
            .filter(|topic| topic.active_link().is_some());
        let topic = topic.ok_or(ErrorCode::UnknownTopicId)?;
        let ImportedOffset { topic_id, index, offset, only_if_missing, .. } = *imported;
        if group.is_share {
            starts.insert((topic_id, index), ImportedStart { offset, only_if_missing });
            continue;
        }
        let partition = TopicPartition::new(Arc::clone(&topic.name), index);
        if only_if_missing {
            request.only_if_missing.insert(partition.clone());
        }
        let metadata = (*imported.metadata).into();
        request.offsets.push(OffsetToCommit {
            partition,
            topic_id,
            offset,
            leader_epoch: -1,
            metadata,
        });
    }
    if group.is_share {
        let reply =
            ctx.groups().share_step(&group.group_id, move |step| step.import_offsets(&starts));
        return reply.await.map_err(|error| error.code);
    }
    let reply =
        ctx.groups().request(&group.group_id, request).await.map_err(|error| error.code())?;
    let reply = reply.map_err(|error| KafkaCode::code(&error))?;
    if reply.is_pending { Err(ErrorCode::UnstableOffsetCommit) } else { Ok(reply) }
}
