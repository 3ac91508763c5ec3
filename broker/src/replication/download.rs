//! Replaces the object ranges in a Fetch response with their records (ADR 0038).

use bytes::Bytes;
use engine::Offset;
use engine::replication::via_bucket::ObjectRange;
use wire::FetchResponse;
use wire::fetch::response::PartitionData;
use wire::record::Batches;

use super::session::{FetchSessionClient, partition_id};
use crate::tier::TieredStorage;

fn ranges_of(data: &PartitionData) -> Vec<ObjectRange> {
    let field = data.unknown.as_slice().iter().find(|it| it.tag == ObjectRange::TAG);
    field.and_then(|it| ObjectRange::decode(&it.bytes)).unwrap_or_default()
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
) {
    let ranges: Vec<_> =
        response.responses.iter().flat_map(|it| &it.partitions).flat_map(ranges_of).collect();
    if ranges.is_empty() {
        return;
    }
    let Ok(parts) = tiers.download_from_leader(&ranges).await else { return };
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
