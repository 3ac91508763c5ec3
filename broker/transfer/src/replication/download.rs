//! Replaces the object ranges in a Fetch response with their records (ADR 0038).

use broker_tier::TieredStorage;
use bytes::Bytes;
use engine::Offset;
use engine::replication::via_bucket::{Download, ObjectRange};
use wire::fetch::response::PartitionData;
use wire::record::Batches;
use wire::{FetchResponse, Tag};

use super::session::{FetchSessionClient, partition_id};

fn field(data: &PartitionData, tag: Tag) -> &[u8] {
    data.unknown.get(tag).map_or(&[], |it| it)
}

fn ranges_of(data: &PartitionData) -> Vec<ObjectRange> {
    ObjectRange::decode(field(data, Tag::ObjectRanges)).unwrap_or_default()
}

/// Returns the download of each range in a response, in order, or none if the response is invalid.
fn downloads_of(response: &FetchResponse) -> Vec<Download> {
    let partitions = response.responses.iter().flat_map(|it| &it.partitions);
    let planned = partitions.map(|it| Download::decode(&ranges_of(it), field(it, Tag::Downloads)));
    planned.collect::<Option<Vec<_>>>().unwrap_or_default().concat()
}

/// Drops the leading batches that end at or before `offset`.
fn skip_to(records: &Bytes, offset: Offset) -> Bytes {
    let known = Batches::new(records)
        .map_while(Result::ok)
        .take_while(|it| it.header().next_offset() <= offset);
    records.slice(known.map(|it| it.bytes().len()).sum::<usize>()..)
}

/// After a failure the partitions have no records, so the next Fetch asks for the same offsets.
pub(super) async fn fill_in(
    tiers: &TieredStorage,
    session: &FetchSessionClient,
    response: &mut FetchResponse,
    shared_bytes_max: usize,
) {
    let downloads = downloads_of(response);
    if downloads.is_empty() {
        return;
    }
    let Ok(parts) = tiers.replication.download_from_leader(&downloads, shared_bytes_max).await
    else {
        return;
    };
    let mut parts = parts.into_iter();
    for topic in &mut response.responses {
        for data in &mut topic.partitions {
            let offset = session
                .params(partition_id(topic.topic_id, data.partition_index))
                .map_or(0, |it| it.fetch_offset);
            for part in parts.by_ref().take(ranges_of(data).len()) {
                data.records.get_or_insert_default().push(skip_to(&part, offset));
            }
        }
    }
}
