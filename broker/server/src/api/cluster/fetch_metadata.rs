//! Handles FetchMetadata (API key 10002): returns the metadata records after a given version to an
//! observer.
//!
//! Any node may respond, because its state contains only committed records. A node that is behind
//! the requester waits.

use std::sync::Arc;
use std::time::Duration;

use broker_base::net::until_true;
use broker_cluster::node::Node;
use engine::BrokerId;
use wire::fetch_metadata::response::MetadataEntry;
use wire::private::stamps::Stamps;
use wire::{ErrorCode, FetchMetadataRequest, FetchMetadataResponse, Tag};
use world::Pool;
use world::tasks::blocking;

use super::super::context::RequestContext;
use super::super::error_number;

/// The upper limit on the requested wait time.
const WAIT_MS_MAX: i32 = 5_000;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: FetchMetadataRequest,
) -> FetchMetadataResponse {
    let node = Arc::clone(ctx.node());
    if *request.cluster_id != *node.cluster_id {
        return FetchMetadataResponse {
            error_code: error_number(ErrorCode::InconsistentClusterId),
            ..Default::default()
        };
    }
    let known_version = u64::try_from(request.version).unwrap_or(0);
    wait_for_newer_version(&node, known_version, request.max_wait_ms).await;
    let state = node.state();
    let offset = |version: u64| i64::try_from(version).unwrap_or(i64::MAX);
    let mut response = FetchMetadataResponse {
        leader_id: node.leadership().leader.map_or(-1, |leader| leader.0),
        committed_version: offset(state.version),
        ..Default::default()
    };
    if let Some(padding) = request.unknown.get(Tag::Padding) {
        response.unknown.add(Tag::Padding, padding.clone());
    }
    if let Some(stamps) = Stamps::of(&request.unknown) {
        node.disk.for_response(BrokerId(request.broker_id), &stamps).add_to(&mut response.unknown);
    }
    if state.version <= known_version {
        return response;
    }
    let bytes_max = usize::try_from(request.max_bytes).unwrap_or(0);
    let entry = |(version, records)| MetadataEntry {
        version: offset(version),
        records,
        ..Default::default()
    };
    // Version 0 means that the observer has no state yet, so it gets a snapshot.
    match node.recent.entries_after(known_version, bytes_max) {
        Some(entries) if known_version > 0 => {
            FetchMetadataResponse { entries: entries.into_iter().map(entry).collect(), ..response }
        }
        _ => {
            let snapshot_version = offset(state.version);
            // A large snapshot would delay this thread's heartbeats.
            let snapshot = blocking(&*node.world.tasks, Pool::Codecs, move || state.to_snapshot());
            FetchMetadataResponse { snapshot_version, snapshot: Some(snapshot.await), ..response }
        }
    }
}

/// Waits up to `max_wait_ms` for the state to become newer than `known_version`.
pub(in crate::api) async fn wait_for_newer_version(
    node: &Node,
    known_version: u64,
    max_wait_ms: i32,
) {
    let clock = &node.world.clock;
    let wait_ms = max_wait_ms.clamp(0, WAIT_MS_MAX).unsigned_abs();
    let deadline = clock.tick() + Duration::from_millis(u64::from(wait_ms));
    if wait_ms == 0 {
        return;
    }
    let mut states = node.states();
    let mut stopping = node.lifecycle.stopping();
    while states.borrow_and_update().version <= known_version {
        tokio::select! {
            biased;
            changed = states.changed() => if changed.is_err() { return },
            () = until_true(&mut stopping) => return,
            () = clock.sleep_until(deadline) => return,
        }
    }
}
