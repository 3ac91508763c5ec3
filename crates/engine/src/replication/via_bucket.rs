//! Replication through the bucket (ADR 0038): what a leader stages, and whether a follower downloads
//! records, waits for them or gets them directly.
//!
//! Nothing here affects safety. A record is replicated only once the follower has fetched beyond it.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use super::held_back::SlowdownCheck;
use crate::ids::{BrokerId, LeaderEpoch, Offset};

/// An upload or download that takes longer has failed.
pub const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest time that a follower waits for an upload, even if none reports a failure.
const WAIT_MAX: Duration = Duration::from_millis(1500);
/// Staging stops if no follower has asked for the bucket for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);
/// A follower that has not downloaded a range within this time catches up directly.
const RANGE_LIFETIME: Duration = Duration::from_secs(5);
/// How long the rate must stay low before a broker stops. The added latency itself slows some producers.
const QUIET_AFTER: Duration = Duration::from_secs(30);
/// A download includes gaps up to this size instead of sending another request.
const GAP_BYTES_MAX: u32 = 256 << 10;

/// Returns how long a broker gathers records for its next object: 250 ms on average. With a fixed interval,
/// a periodic producer could always send just after a response, and would seem to be [held back](super::held_back).
pub fn gather_interval(random: u64) -> Duration {
    Duration::from_millis(200 + random % 101)
}

/// The prefix of all objects.
pub const PREFIX: &str = "replication/";

/// Identifies an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectKey {
    /// When it was created, in Unix time.
    pub created_ms: u64,
    /// Makes it unique.
    pub random: u64,
}

impl ObjectKey {
    /// Returns the key in the bucket. The random part comes first, to spread requests over S3's partitions.
    pub fn path(self) -> String {
        format!("{PREFIX}{:016x}-{}", self.random, self.created_ms)
    }

    /// The inverse of [`Self::path`].
    pub fn parse(path: &str) -> Option<Self> {
        let (random, created_ms) = path.strip_prefix(PREFIX)?.split_once('-')?;
        let key = Self {
            created_ms: created_ms.parse().ok()?,
            random: u64::from_str_radix(random, 16).ok()?,
        };
        (key.path() == path).then_some(key)
    }
}

/// Consecutive batches of one partition in an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectRange {
    pub object: ObjectKey,
    /// The first byte.
    pub position: u32,
    /// The number of bytes.
    pub len: u32,
    /// Their CRC-32C. A batch's own does not cover its offset and epoch.
    pub crc: u32,
}

impl ObjectRange {
    const BYTES: usize = 28;

    /// Encodes the content of that field.
    pub fn encode(ranges: &[Self]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(ranges.len() * Self::BYTES);
        for Self { object, position, len, crc } in ranges {
            bytes.extend([object.created_ms, object.random].into_iter().flat_map(u64::to_be_bytes));
            bytes.extend([*position, *len, *crc].into_iter().flat_map(u32::to_be_bytes));
        }
        bytes
    }

    /// Decodes the content of that field.
    pub fn decode(bytes: &[u8]) -> Option<Vec<Self>> {
        let one = |bytes: &[u8]| {
            let long = |at: usize| Some(u64::from_be_bytes(*bytes.get(at..)?.first_chunk()?));
            let int = |at: usize| Some(u32::from_be_bytes(*bytes.get(at..)?.first_chunk()?));
            let range = Self {
                object: ObjectKey { created_ms: long(0)?, random: long(8)? },
                position: int(16)?,
                len: int(20)?,
                crc: int(24)?,
            };
            range.position.checked_add(range.len).map(|_| range)
        };
        bytes.chunks(Self::BYTES).map(one).collect()
    }
}

/// Returns the requests that download these ranges, in order.
fn plan_downloads(ranges: impl IntoIterator<Item = ObjectRange>) -> Vec<(ObjectKey, Range<u32>)> {
    let mut ranges: Vec<_> = ranges.into_iter().collect();
    ranges.sort_by_key(|it| (it.object, it.position));
    // Gaps may at most double the memory of a download.
    let (mut requests, mut spare) = (
        Vec::<(ObjectKey, Range<u32>)>::new(),
        ranges.iter().map(|it| u64::from(it.len)).sum::<u64>(),
    );
    for ObjectRange { object, position, len, .. } in ranges {
        let last = requests.last_mut().filter(|(last, _)| *last == object);
        match last.map(|(_, bytes)| (position.saturating_sub(bytes.end), bytes)) {
            Some((gap, bytes)) if gap <= GAP_BYTES_MAX && u64::from(gap) <= spare => {
                spare -= u64::from(gap);
                bytes.end = bytes.end.max(position + len);
            }
            _ => requests.push((object, position..position + len)),
        }
    }
    requests
}

/// A range, with the request that downloads it. The request covers the nearby ranges of the same
/// follower, whichever of its shards needs them, so that those shards can share it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Download {
    /// The records.
    pub range: ObjectRange,
    /// The bytes of the object to request. They include the range.
    pub request: Range<u32>,
}

impl Download {
    /// Plans the downloads of ranges that one follower needs, and returns them in the same order.
    pub fn plan(ranges: &[ObjectRange]) -> Vec<Self> {
        let requests = plan_downloads(ranges.iter().copied());
        let download = |range: &ObjectRange| {
            let after = requests.partition_point(|(key, bytes)| {
                (*key, bytes.start) <= (range.object, range.position)
            });
            Self { range: *range, request: requests[after - 1].1.clone() }
        };
        ranges.iter().map(download).collect()
    }

    /// Encodes the content of that field.
    pub fn encode_requests(downloads: &[Self]) -> Vec<u8> {
        let bounds = downloads.iter().flat_map(|it| [it.request.start, it.request.end]);
        bounds.flat_map(u32::to_be_bytes).collect()
    }

    /// Combines ranges with the content of that field. Returns `None` unless each has a request that includes it.
    pub fn decode(ranges: &[ObjectRange], requests: &[u8]) -> Option<Vec<Self>> {
        let mut bounds = requests.as_chunks().0.iter().copied().map(u32::from_be_bytes);
        let download = |range: &ObjectRange| {
            let request = bounds.next()?..bounds.next()?;
            (request.start <= range.position && range.position + range.len <= request.end)
                .then_some(Self { range: *range, request })
        };
        ranges.iter().map(download).collect()
    }
}

/// A range that has been uploaded, with the request that each replica downloads it with.
#[derive(Clone, Debug)]
pub struct UploadedRange {
    range: ObjectRange,
    requests: Vec<(BrokerId, Range<u32>)>,
}

impl UploadedRange {
    /// Plans the downloads of an object, given its ranges and their replicas. Keeps their order.
    pub fn plan(parts: &[(ObjectRange, &[BrokerId])]) -> Vec<Self> {
        let mut by_replica = BTreeMap::<BrokerId, Vec<usize>>::new();
        let mut uploaded = Vec::with_capacity(parts.len());
        for (index, (range, replicas)) in parts.iter().enumerate() {
            replicas.iter().for_each(|id| by_replica.entry(*id).or_default().push(index));
            uploaded.push(Self { range: *range, requests: Vec::new() });
        }
        for (replica, indexes) in by_replica {
            let ranges: Vec<_> = indexes.iter().map(|index| uploaded[*index].range).collect();
            for (index, download) in indexes.into_iter().zip(Download::plan(&ranges)) {
                uploaded[index].requests.push((replica, download.request));
            }
        }
        uploaded
    }

    fn download_for(&self, follower: BrokerId) -> Download {
        let Self { range, requests } = self;
        let planned = requests.iter().find(|(id, _)| *id == follower);
        let alone = range.position..range.position + range.len;
        Download { range: *range, request: planned.map_or(alone, |(_, request)| request.clone()) }
    }
}

/// Why records go directly to a follower that could get them through the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fallback {
    /// The broker has too little traffic for the requests to pay.
    Quiet,
    /// Uploads are failing or slow.
    Upload,
    /// The follower did not ask for the bucket, because its downloads are failing or slow.
    Download,
    /// The follower needs records from before the staged ones.
    Behind,
    /// The bucket's latency has [held back](super::held_back) a producer.
    Throttled,
    /// The leadership is about to move.
    Handover,
}

impl Fallback {
    /// The metric labels, in the order of the variants.
    pub const NAMES: [&str; 6] = ["quiet", "upload", "download", "behind", "throttled", "handover"];
}

/// How a follower gets the records at its fetch offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// From the leader.
    Direct(Fallback),
    /// From an upload that has not finished yet.
    Wait,
    /// From these ranges. The first may begin with batches that the follower has.
    Download(Vec<Download>),
}

/// The staged records of one partition in one leader epoch.
#[derive(Debug)]
pub struct Staging {
    epoch: LeaderEpoch,
    /// The offsets that are being or have been uploaded, without a failure in between.
    staged: Range<Offset>,
    /// The uploaded ranges in offset order, each with the time of its upload.
    uploaded: VecDeque<(Range<Offset>, UploadedRange, Duration)>,
    /// The offset at which each follower waits, and since when.
    waiting: BTreeMap<BrokerId, (Offset, Duration)>,
    wanted_at: Duration,
}

impl Staging {
    /// Starts staging at `from`.
    pub fn new(epoch: LeaderEpoch, from: Offset, now: Duration) -> Self {
        Self {
            epoch,
            staged: from..from,
            uploaded: VecDeque::new(),
            waiting: BTreeMap::new(),
            wanted_at: now,
        }
    }

    /// Returns the leader epoch.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Routes a fetch below the log end. A download has at least one range, and more within `max_bytes`.
    pub fn route(
        &mut self,
        follower: BrokerId,
        offset: Offset,
        max_bytes: usize,
        now: Duration,
    ) -> Route {
        self.wanted_at = now;
        let (mut ranges, mut next, mut bytes) = (Vec::new(), offset, 0);
        for (offsets, uploaded, _) in
            self.uploaded.iter().filter(|(offsets, ..)| offsets.end > offset)
        {
            bytes += uploaded.range.len as usize;
            if offsets.start > next || (bytes > max_bytes && !ranges.is_empty()) {
                break;
            }
            next = offsets.end;
            ranges.push(uploaded.download_for(follower));
        }
        if !ranges.is_empty() {
            return Route::Download(ranges);
        }
        if offset < self.staged.start {
            return Route::Direct(Fallback::Behind);
        }
        let waiting = self.waiting.entry(follower).or_insert((offset, now));
        if waiting.0 != offset {
            *waiting = (offset, now);
        }
        if now < waiting.1 + WAIT_MAX { Route::Wait } else { Route::Direct(Fallback::Upload) }
    }

    /// Forgets ranges that are no longer needed, and returns the offset from which to upload next.
    /// Returns `None` if staging should stop.
    pub fn next_offset(&mut self, high_watermark: Offset, now: Duration) -> Option<Offset> {
        let is_obsolete = |(offsets, _, at): &mut (Range<Offset>, _, Duration)| {
            offsets.end <= high_watermark || now >= *at + RANGE_LIFETIME
        };
        while let Some((offsets, ..)) = self.uploaded.pop_front_if(is_obsolete) {
            self.staged.start = self.staged.start.max(offsets.end);
        }
        // Every in-sync follower has the records below the high watermark.
        self.staged = self.staged.start.max(high_watermark)..self.staged.end.max(high_watermark);
        (now < self.wanted_at + IDLE_TIMEOUT).then_some(self.staged.end)
    }

    /// Records that the offsets up to `end` are being uploaded.
    pub fn on_read(&mut self, end: Offset) {
        self.staged.end = self.staged.end.max(end);
    }

    /// Records the end of an upload. Without a range it has failed, and its records go directly.
    pub fn on_uploaded(
        &mut self,
        offsets: Range<Offset>,
        range: Option<UploadedRange>,
        now: Duration,
    ) {
        match range {
            Some(range) => {
                let index =
                    self.uploaded.partition_point(|(other, ..)| other.start < offsets.start);
                self.uploaded.insert(index, (offsets, range, now));
            }
            None => {
                self.staged = self.staged.start.max(offsets.end)..self.staged.end.max(offsets.end);
            }
        }
    }
}

/// Decides whether a broker has enough traffic for the bucket's requests to pay.
#[derive(Debug, Default)]
pub struct RateSwitch {
    /// The time and the byte count at the start of the current measurement.
    sample: Option<(Duration, u64)>,
    /// Until when the switch stays on.
    on_until: Duration,
    slowdown: SlowdownCheck,
}

impl RateSwitch {
    /// Takes the total of bytes written, and returns why the bucket is not used, if it is not.
    pub fn update(&mut self, total_bytes: u64, min_rate: u64, now: Duration) -> Option<Fallback> {
        let (since, before) = *self.sample.get_or_insert((now, total_bytes));
        if now >= since + Duration::from_secs(1) {
            let rate = ((total_bytes - before) as f64 / (now - since).as_secs_f64()) as u64;
            let needed = if now < self.on_until { min_rate / 2 } else { min_rate };
            if rate >= needed {
                self.on_until = now + QUIET_AFTER;
            }
            self.slowdown = self.slowdown.next(rate, now);
            self.sample = Some((now, total_bytes));
        }
        if now >= self.on_until {
            self.forget_slowdown();
            return Some(Fallback::Quiet);
        }
        match self.slowdown {
            SlowdownCheck::Watching { .. } => None,
            SlowdownCheck::Trying { .. } => Some(Fallback::Quiet),
            SlowdownCheck::Confirmed { .. } => Some(Fallback::Throttled),
        }
    }

    /// Discards any sign that the bucket holds back the producers.
    pub fn forget_slowdown(&mut self) {
        self.slowdown = SlowdownCheck::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLLOWER: BrokerId = BrokerId(2);

    fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn range(object: u64, position: u32, len: u32) -> ObjectRange {
        ObjectRange { object: ObjectKey { created_ms: object, random: 7 }, position, len, crc: 9 }
    }

    #[test]
    fn a_follower_waits_for_the_earliest_upload_even_if_a_later_one_finishes_first() {
        let mut staging = Staging::new(LeaderEpoch(0), 10, ms(0));
        staging.on_read(30);
        staging.on_uploaded(20..30, UploadedRange::plan(&[(range(2, 0, 100), &[])]).pop(), ms(100));
        assert_eq!(staging.route(FOLLOWER, 10, 1000, ms(100)), Route::Wait);
        staging.on_uploaded(10..20, UploadedRange::plan(&[(range(1, 0, 100), &[])]).pop(), ms(200));
        assert_eq!(
            staging.route(FOLLOWER, 15, 1000, ms(200)),
            Route::Download(Download::plan(&[range(1, 0, 100), range(2, 0, 100)]))
        );
        assert_eq!(
            staging.route(FOLLOWER, 10, 1, ms(200)),
            Route::Download(Download::plan(&[range(1, 0, 100)]))
        );
        assert_eq!(staging.route(FOLLOWER, 9, 1000, ms(200)), Route::Direct(Fallback::Behind));
    }

    #[test]
    fn a_failed_or_silent_upload_sends_the_records_directly() {
        let mut staging = Staging::new(LeaderEpoch(0), 10, ms(0));
        assert_eq!(staging.route(FOLLOWER, 10, 1000, ms(0)), Route::Wait);
        assert_eq!(staging.route(FOLLOWER, 10, 1000, WAIT_MAX), Route::Direct(Fallback::Upload));
        staging.on_uploaded(10..20, None, WAIT_MAX);
        assert_eq!(staging.route(FOLLOWER, 12, 1000, WAIT_MAX), Route::Direct(Fallback::Behind));
        assert_eq!(
            staging.next_offset(25, WAIT_MAX),
            Some(25),
            "committed records are not uploaded"
        );
        assert_eq!(staging.next_offset(25, WAIT_MAX + IDLE_TIMEOUT), None);
    }

    #[test]
    fn nearby_ranges_of_an_object_share_a_request() {
        let ranges = [range(1, 150, 50), range(2, 0, 10), range(1, 0, 100), range(1, 1 << 20, 10)];
        let requests: Vec<_> = plan_downloads(ranges)
            .into_iter()
            .map(|(key, bytes)| (key.created_ms, bytes))
            .collect();
        assert_eq!(requests, [(1, 0..200), (1, 1 << 20..(1 << 20) + 10), (2, 0..10)]);
    }

    #[test]
    fn a_follower_gets_one_request_for_all_its_partitions_and_none_for_others() {
        let other = BrokerId(3);
        let uploaded = UploadedRange::plan(&[
            (range(1, 0, 100), &[FOLLOWER]),
            (range(1, 100, 100), &[FOLLOWER, other]),
            (range(1, 200, 100), &[other]),
        ]);
        let downloads = [(0, FOLLOWER), (1, FOLLOWER), (1, other), (2, other)]
            .map(|(index, id)| uploaded[index].download_for(id));
        assert_eq!(downloads.clone().map(|it| it.request), [0..200, 0..200, 100..300, 100..300]);
        let ranges = downloads.clone().map(|it| it.range);
        let requests = Download::encode_requests(&downloads);
        assert_eq!(Download::decode(&ranges, &requests), Some(downloads.to_vec()));
        assert_eq!(Download::decode(&ranges, &[]), None, "an older leader sends no requests");
        assert_eq!(Download::decode(&ranges[3..], &requests), None, "the range is outside");
    }

    #[test]
    fn ranges_and_keys_round_trip_and_malformed_ones_are_rejected() {
        let ranges = vec![range(1, 2, 3), range(u64::MAX, 5, 6)];
        let bytes = ObjectRange::encode(&ranges);
        assert_eq!(ObjectRange::decode(&bytes), Some(ranges.clone()));
        assert_eq!(ObjectRange::decode(&bytes[..30]), None);
        assert_eq!(ObjectRange::decode(&ObjectRange::encode(&[range(1, u32::MAX, 1)])), None);
        assert_eq!(ObjectKey::parse(&ranges[0].object.path()), Some(ranges[0].object));
        assert_eq!(ObjectKey::parse("replication/a-1"), None);
    }

    #[test]
    fn a_drop_in_the_rate_causes_a_fallback_only_if_the_bucket_caused_it() {
        let states = |rate: &dyn Fn(bool, u64) -> u64| {
            let (mut switch, mut total, mut states) = (RateSwitch::default(), 0, Vec::new());
            for second in 0..600 {
                total += rate(states.last() == Some(&None), second);
                states.push(switch.update(total, 1000, Duration::from_secs(second)));
            }
            states.dedup();
            states
        };
        let quiet = Some(Fallback::Quiet);
        for scale in [1, 1000] {
            let held_back = states(&|uses_bucket, _| scale * if uses_bucket { 150 } else { 2000 });
            assert_eq!(held_back, [quiet, None, quiet, Some(Fallback::Throttled)]);
        }
        let less_load = states(&|_, second| if second < 60 { 50_000 } else { 5000 });
        assert_eq!(less_load, [quiet, None, quiet, None]);
    }

    #[test]
    fn the_switch_turns_on_at_the_rate_and_off_well_below_it() {
        let (mut switch, mut total, mut second) = (RateSwitch::default(), 0, 0);
        let mut run = |rate: u64, seconds: u64| {
            let step = |_| {
                (total, second) = (total + rate, second + 1);
                switch.update(total, 1000, Duration::from_secs(second)).is_none()
            };
            (0..seconds).map(step).collect::<Vec<_>>().pop().unwrap()
        };
        assert_eq!(
            [run(900, 60), run(1000, 1), run(500, 60), run(400, 29), run(400, 1)],
            [false, true, true, true, false]
        );
    }
}
