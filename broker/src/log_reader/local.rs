//! Reads partitions on the shard that owns them. Reads that would block are returned for the caller to complete.

use std::rc::Rc;

use engine::{LeaderEpoch, Now};
use storage::{ReadError, ReadRequest};
use wire::ErrorCode;

use super::reader::{Reader, far_refusal, is_readable_follower, nearest, refusal, stale_epoch};
use super::{LogReadResult, PartitionRead};
use crate::errors::KafkaCode;
use crate::metrics::ReadFrom;
use crate::partition::Location;
use crate::replica_manager::ReplicaManager;

/// So much is read from files before the owner does something else, though the page cache has it: a consumer that catches
/// up asks for 50 times as much.
const READ_AT_ONCE: usize = 1 << 20;

/// The partitions of one owner, and how far it has come.
pub(super) struct Reading {
    pub(super) asks: Vec<PartitionRead>,
    pub(super) reader: Reader,
    /// What was found in the first of them.
    pub(super) found: Vec<LogReadResult>,
    /// Bytes that there is room for yet.
    pub(super) budget: usize,
    /// Of those, what is kept for the bucket.
    pub(super) for_tiered: usize,
    pub(super) nothing_yet: bool,
    /// The smallest read that may be returned as a file range.
    pub(super) zero_copy_min: Option<usize>,
}

/// Runs on the owner, until all is read or it is the others' turn. What needs the disk is left to the asker, and so is what
/// is in the bucket. For that half of the answer is kept, and no more: when the bucket does not give it, others are read
/// all the same.
pub(super) fn read_here(replicas: &Rc<ReplicaManager>, mut reading: Reading) -> Reading {
    let (mut from_files, now) = (0, replicas.now());
    for ask in &reading.asks[reading.found.len()..] {
        let one = read_one(replicas, ask, &reading, now);
        let taken = match (&one.cold, &one.tiered) {
            (Some(_), _) => reading.budget.min(ask.max_bytes()),
            (None, Some(_)) => reading.for_tiered.min(ask.max_bytes()),
            (None, None) => one.bytes,
        };
        if one.tiered.is_some() {
            reading.for_tiered -= taken;
        }
        if one.from == ReadFrom::PageCache {
            from_files += one.records.len();
        }
        reading.nothing_yet &= one.bytes == 0 && one.cold.is_none();
        reading.budget = reading.budget.saturating_sub(taken);
        reading.found.push(one);
        if from_files >= READ_AT_ONCE {
            break;
        }
    }
    reading
}

fn read_one(
    replicas: &Rc<ReplicaManager>,
    ask: &PartitionRead,
    reading: &Reading,
    now: Now,
) -> LogReadResult {
    let Reading { budget, nothing_yet: at_least_one, ref reader, zero_copy_min, .. } = *reading;
    let PartitionRead { slot, id, wanted } = ask;
    let partition = match replicas.partition(*id) {
        Ok(partition) => partition,
        Err(missing) => return LogReadResult::refused(*slot, missing.code()),
    };
    let mut partition = partition.borrow_mut();
    let is_far = match reader {
        Reader::Debugging => is_readable_follower(&partition),
        _ => reader.rack().is_some() && partition.serves_far_readers(),
    };
    let error = match reader {
        Reader::Loader { .. } if !partition.is_leader() => Some(ErrorCode::NotLeaderOrFollower),
        Reader::Loader { leader_epoch, .. } => stale_epoch(*leader_epoch, partition.leader_epoch()),
        _ if is_far => far_refusal(replicas, &partition, wanted.current_leader_epoch),
        _ => refusal(replicas, &partition, wanted.current_leader_epoch),
    };
    if let Some(code) = error {
        return LogReadResult::refused(*slot, code);
    }
    if let Reader::Replica { id, news, .. } = reader {
        if !partition.assignment().replicas.contains(id) {
            // It will hear from the metadata that it is none.
            return LogReadResult::refused(*slot, ErrorCode::NotLeaderOrFollower);
        }
        // Before anything is read: what comes later is news.
        partition.watch_session(news);
    }
    // An earlier leader may have told later marks, and what consumers were told never goes back (KIP-207 says so of
    // ListOffsets). So they are told none until the followers have asked once, or enough are in sync again. What is
    // known to be committed they read all the same.
    let tells_marks = reader.is_replica() || is_far || partition.knows_watermark();
    let told = |mark: i64| if tells_marks { mark } else { -1 };
    if let Some(nearest) = nearest(replicas, &partition, wanted, reader) {
        let offsets = partition.offsets();
        return LogReadResult {
            high_watermark: told(offsets.high_watermark),
            log_start: offsets.start,
            last_stable: told(offsets.last_stable),
            nearest: Some(nearest),
            ..LogReadResult::refused(*slot, ErrorCode::None)
        };
    }
    let max_bytes = budget.min(ask.max_bytes());
    let slowly = match reader {
        Reader::Replica { id, .. } if partition.sends_slowly_to(*id) => {
            Some(replicas.throttles.leader.ask(&replicas.node))
        }
        _ => None,
    };
    let (max_bytes, at_least_one) = match slowly {
        None => (max_bytes, at_least_one),
        Some(Ok(bytes)) => {
            (usize::try_from(bytes).map_or(max_bytes, |it| it.min(max_bytes)), at_least_one)
        }
        Some(Err(_)) => (0, false),
    };
    let outcome = partition.read(wanted.fetch_offset, max_bytes, at_least_one, reader.view(), now);
    let offsets = outcome.offsets;
    let mut found = LogReadResult {
        high_watermark: told(offsets.high_watermark),
        last_stable: told(offsets.last_stable),
        log_start: offsets.start,
        visible: offsets.watched(reader.view()),
        readable: wanted.fetch_offset..offsets.limit(reader.view()),
        is_first: at_least_one,
        id: Some(*id),
        aborted: outcome.aborted,
        slowly: slowly.map(|asked| asked.map(|_| ())),
        counted_as: partition.topic_counters(),
        ..LogReadResult::refused(*slot, ErrorCode::None)
    };
    if is_far && outcome.result.is_ok() && wanted.fetch_offset > offsets.high_watermark {
        // The leader may have told that it is committed; here that is not known yet.
        found.error = ErrorCode::OffsetNotAvailable.number();
        found.passes = true;
        return found;
    }
    // What a follower lacks, it may just not have yet.
    if wanted.last_fetched_epoch >= 0 && !is_far {
        let asked = LeaderEpoch(wanted.last_fetched_epoch);
        found.diverging = match partition.end_offset_for_epoch(asked) {
            Some((epoch, end)) if epoch < asked || end < wanted.fetch_offset => Some((epoch, end)),
            None if !reader.is_replica() && asked > partition.leader_epoch() => {
                return LogReadResult::refused(*slot, ErrorCode::OffsetOutOfRange);
            }
            Some(_) | None => None,
        };
        if found.diverging.is_some() {
            return found;
        }
    }
    if let Reader::Replica { id, epoch, .. } = reader
        && outcome.result.is_ok()
    {
        let is_in_sync = partition.is_in_sync(*id);
        // One that has no room asks for no bytes. If it joined, whoever writes would wait for it in vain.
        if is_in_sync || wanted.max_bytes > 0 {
            let may_join = is_in_sync || replicas.node.state().image.is_active(*id);
            partition.fetched_by((*id, *epoch), wanted, may_join, replicas.now());
        }
        // What this very request has let move: the follower learns it one round earlier.
        found.high_watermark = partition.offsets().high_watermark;
        let has_all = wanted.fetch_offset == offsets.end;
        found.is_quiet = has_all && partition.is_in_sync(*id);
    }
    match outcome.result {
        Ok(Location::Memory(pieces)) => found.take(replicas, *id, Ok(pieces)),
        Ok(Location::File(mut file)) => {
            if let Some(range) = zero_copy_min.and_then(|min| file.verified_range(min)) {
                found.take_range(range);
            } else {
                match file.try_now() {
                    Err(ReadError::WouldBlock) => found.cold = Some(Box::new(file)),
                    read => {
                        found.from = ReadFrom::PageCache;
                        found.take(replicas, *id, read);
                    }
                }
            }
        }
        // A follower begins behind it.
        Ok(Location::Remote(_)) if reader.is_replica() => {
            found.error = ErrorCode::OffsetMovedToTieredStorage.number();
        }
        Ok(Location::Remote(tier)) => {
            let (from, limit) = (wanted.fetch_offset, i64::MAX);
            let request = ReadRequest { from, limit, max_bytes, at_least_one };
            let wants = max_bytes > 0 || at_least_one;
            found.tiered = tier.filter(|_| wants).map(|tier| (tier, request));
            // Its turn comes when the bucket gives something.
            found.is_first &= found.tiered.is_none();
        }
        Err(error) => found.take(replicas, *id, Err(error)),
    }
    found
}
