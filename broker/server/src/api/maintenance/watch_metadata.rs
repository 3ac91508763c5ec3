//! Handles WatchMetadata (API key 10010): waits for metadata changes after a given version, and
//! lists the changed resources so that the client can refresh only those.
//!
//! Any broker may respond, because its state contains only committed metadata records, and versions
//! are the same on all brokers.

use std::collections::BTreeSet;

use broker_base::metadata::decode_records;
use engine::metadata::{Image, Resource, Subject};
use wire::watch_metadata::response::ChangedResource;
use wire::{Str, WatchMetadataRequest, WatchMetadataResponse};

use super::super::cluster::fetch_metadata::wait_for_newer_version;
use super::super::context::RequestContext;

/// The maximum size of the records that one response covers. The next request continues after them.
const BYTES_MAX: usize = 1 << 20;

/// The resource type of the cluster itself, which is not a config resource.
const CLUSTER: i8 = 0;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: WatchMetadataRequest,
) -> WatchMetadataResponse {
    let known_version = u64::try_from(request.version).unwrap_or(0);
    wait_for_newer_version(ctx.node(), known_version, request.max_wait_ms).await;
    let state = ctx.node().state();
    let response = |version: u64| WatchMetadataResponse {
        version: i64::try_from(version).unwrap_or(i64::MAX),
        ..Default::default()
    };
    if state.version <= known_version {
        return response(known_version);
    }
    let full_resync =
        || WatchMetadataResponse { needs_full_resync: true, ..response(state.version) };
    if known_version == 0 {
        return full_resync();
    }
    let Some(entries) = ctx.node().recent.entries_after(known_version, BYTES_MAX) else {
        return full_resync();
    };
    let mut subjects = BTreeSet::new();
    let mut last_version = known_version;
    for (version, records) in entries {
        let Ok(records) = decode_records(&records) else { return full_resync() };
        subjects.extend(records.iter().filter_map(engine::metadata::Record::subject));
        last_version = version;
    }
    let changed = subjects.into_iter().map(|subject| changed_resource(&state.image, subject));
    WatchMetadataResponse { changed: changed.collect(), ..response(last_version) }
}

fn changed_resource(image: &Image, subject: Subject) -> ChangedResource {
    match subject {
        Subject::Cluster => ChangedResource { r#type: CLUSTER, ..Default::default() },
        Subject::Broker(id) => {
            let name = Str::from(id.to_string());
            ChangedResource { r#type: Resource::BROKER, name, ..Default::default() }
        }
        Subject::Topic(topic_id) => {
            let topic = image.visible_topic_by_id(topic_id);
            let name = topic.map(|topic| Str::from(&*topic.name)).unwrap_or_default();
            ChangedResource { r#type: Resource::TOPIC, name, topic_id, ..Default::default() }
        }
        Subject::Settings(resource) => {
            let (r#type, name) = (resource.code(), Str::from(resource.name()));
            ChangedResource { r#type, name, ..Default::default() }
        }
    }
}
