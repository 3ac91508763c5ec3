//! Appends a partition's fetched records a limited number of batches at a time. See [`FetchedWrites`].

use std::rc::Rc;

use broker_replicas::partition::{FetchOutcome, PartitionRef};
use broker_replicas::replica_manager::{FetchedWrites, ReplicaManager};
use engine::Now;
use engine::fetch_session::PartitionFetch;
use wire::Records;
use wire::fetch::response::PartitionData;
use wire::record::Batches;

/// Applies a partition's response. The last piece is left for the caller to write.
pub(super) async fn append(
    replicas: &Rc<ReplicaManager>,
    partition: &PartitionRef,
    request: &PartitionFetch,
    data: &PartitionData,
    now: Now,
) -> FetchOutcome {
    let Some(mut cut) = data.records.as_ref().and_then(Cut::find) else {
        return partition.borrow_mut().append_as_follower(request, data, now);
    };
    let mut request = *request;
    let append_piece = |request: &PartitionFetch, records: Records| {
        let piece = PartitionData { records: Some(records), ..data.clone() };
        partition.borrow_mut().append_as_follower(request, &piece, now)
    };
    loop {
        let outcome = append_piece(&request, cut.piece);
        if outcome != FetchOutcome::Records {
            return outcome;
        }
        if let Some(task) = replicas.start_write(partition) {
            task.await.expect("a write does not panic");
        }
        // If the log ends elsewhere now, or has another leader, the rest is ignored as stale.
        request.fetch_offset = cut.offset;
        match Cut::find(&cut.rest) {
            Some(next) => cut = next,
            None => return append_piece(&request, cut.rest),
        }
    }
}

/// Records that were split between two batches.
struct Cut {
    piece: Records,
    /// The offset after `piece`.
    offset: engine::Offset,
    rest: Records,
}

impl Cut {
    /// Returns `None` if there are few batches.
    fn find(records: &Records) -> Option<Self> {
        let batches = || records.chunks().flat_map(|it| Batches::new(it).map_while(Result::ok));
        let offset = batches().nth(FetchedWrites::BATCHES_MAX - 1)?.header().next_offset();
        let mut remaining: usize =
            batches().take(FetchedWrites::BATCHES_MAX).map(|it| it.bytes().len()).sum();
        let mut cut = Self { piece: Records::default(), offset, rest: Records::default() };
        for chunk in records.chunks() {
            let len = remaining.min(chunk.len());
            cut.piece.push(chunk.slice(..len));
            cut.rest.push(chunk.slice(len..));
            remaining -= len;
        }
        Some(cut)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    /// Returns batches of one offset each, which have only a header.
    fn batches(offsets: std::ops::Range<i64>) -> Bytes {
        let batch = |offset: i64| {
            let mut header = [0; 61];
            header[..8].copy_from_slice(&offset.to_be_bytes());
            // The length and the format version.
            (header[11], header[16]) = (49, 2);
            header
        };
        offsets.flat_map(batch).collect()
    }

    #[test]
    fn many_batches_are_cut_between_two_of_them() {
        let mut records = Records::default();
        for offsets in [0..1000, 1000..1100, 1100..1200] {
            records.push(batches(offsets));
        }
        let joined = |records: &Records| records.chunks().flatten().copied().collect::<Bytes>();
        let cut = Cut::find(&records).unwrap();
        assert_eq!(cut.offset, 1024);
        assert!(joined(&cut.piece) == batches(0..1024) && joined(&cut.rest) == batches(1024..1200));
        assert!(Cut::find(&cut.rest).is_none());
    }
}
