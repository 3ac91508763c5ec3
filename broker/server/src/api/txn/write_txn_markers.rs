//! Handles WriteTxnMarkers (API key 27). Coordinators send it, and so do administrators who abort a
//! hanging transaction (KIP-664). Only brokers may commit.

use broker_coordinators::transactions::{MarkerTarget, write_marker};
use engine::ProducerEpoch;
use engine::log::verification::Marker;
use futures_util::{StreamExt, stream};
use wire::write_txn_markers::request::WritableTxnMarker;
use wire::write_txn_markers::response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use wire::{ErrorCode, WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use super::super::context::RequestContext;
use super::CONCURRENCY;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    let ctx = &ctx;
    let writes = request.markers.iter().flat_map(|marker| {
        marker.topics.iter().flat_map(move |topic| {
            topic
                .partition_indexes
                .iter()
                .map(move |index| write(ctx, marker, MarkerTarget::from_request(topic, *index)))
        })
    });
    let codes: Vec<_> = stream::iter(writes).buffered(CONCURRENCY).collect().await;
    let mut codes = codes.into_iter();
    let markers = request.markers.iter().map(|marker| {
        let topics = marker.topics.iter().map(|topic| {
            let results = topic.partition_indexes.iter().zip(&mut codes);
            let partitions = results.map(|(index, code)| WritableTxnMarkerPartitionResult {
                partition_index: *index,
                error_code: code.number(),
                ..Default::default()
            });
            WritableTxnMarkerTopicResult {
                name: topic.name.clone(),
                partitions: partitions.collect(),
                ..Default::default()
            }
        });
        WritableTxnMarkerResult {
            producer_id: marker.producer_id,
            topics: topics.collect(),
            ..Default::default()
        }
    });
    WriteTxnMarkersResponse { markers: markers.collect(), ..Default::default() }
}

async fn write(
    ctx: &RequestContext,
    marker: &WritableTxnMarker,
    target: MarkerTarget,
) -> ErrorCode {
    if marker.transaction_result && !ctx.is_broker() {
        return ErrorCode::ClusterAuthorizationFailed;
    }
    if marker.producer_id < 0 || marker.producer_epoch < 0 || marker.coordinator_epoch < -1 {
        return ErrorCode::InvalidRequest;
    }
    let marker = Marker {
        producer: ProducerEpoch { id: marker.producer_id, epoch: marker.producer_epoch },
        commit: marker.transaction_result,
        is_bumped: marker.transaction_version >= 2,
        coordinator_epoch: marker.coordinator_epoch,
    };
    write_marker(&ctx.shard().transactions, &target, marker).await
}
