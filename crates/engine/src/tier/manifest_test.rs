//! A manifest against a plain list of segments, and its bytes.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::{CHUNK_LEN, Chunk, Entry, Manifest, Mention, Stored};
use crate::ids::{LeaderEpoch, Offset};
use crate::log::Epochs;
use crate::tier::{DecodeTierError, ObjectId, ObjectKind, ObjectName, Tier};

/// A bucket with the chunks of one manifest, and all segments that should be found by it.
#[derive(Default)]
struct Model {
    manifest: Manifest,
    epochs: Epochs,
    segments: Vec<Stored>,
    objects: BTreeMap<ObjectName, Vec<u8>>,
    made: u128,
    end: Offset,
    gone: Vec<ObjectName>,
}

/// What happens to a manifest.
#[derive(Clone, Debug)]
enum Event {
    /// So many segments of so many records are copied.
    Copy { count: usize, records: i64, timestamps: Vec<i64> },
    /// Another leader copies from now on, and so many offsets are left out: they were too old.
    Elect { skips: i64 },
    /// This part of the segments, of a thousand, goes.
    Expire { part: usize },
    /// All that is to be removed was.
    Collect,
}

fn event() -> impl Strategy<Value = Event> {
    let timestamps = prop::collection::vec(0..1000i64, 1..5);
    prop_oneof![
        4 => (1..600usize, 1..20i64, timestamps).prop_map(|(count, records, timestamps)| {
            Event::Copy { count, records, timestamps }
        }),
        1 => (0..3i64).prop_map(|skips| Event::Elect { skips }),
        2 => (0..1100usize).prop_map(|part| Event::Expire { part }),
        1 => Just(Event::Collect),
    ]
}

impl Model {
    fn id(&mut self) -> ObjectId {
        self.made += 1;
        ObjectId(self.made)
    }

    fn epoch(&self) -> LeaderEpoch {
        self.epochs.latest().map_or(LeaderEpoch(0), |latest| latest.epoch)
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Copy { count, records, timestamps } => {
                for index in 0..count {
                    self.copy(records, timestamps[index % timestamps.len()]);
                }
            }
            Event::Elect { skips } => {
                self.end += skips;
                self.epochs.assign(LeaderEpoch(self.epoch().0 + 1), self.end);
            }
            Event::Expire { part } => {
                let count = (self.segments.len() * part / 1000).min(self.segments.len());
                let Some(last) = count.checked_sub(1).map(|last| self.segments[last]) else {
                    return;
                };
                self.gone.extend(self.segments.drain(..count).map(|one| one.name()));
                self.expire(last.end);
            }
            Event::Collect => {
                let gone = self.manifest.removable(5, 6).len();
                self.manifest.forget(gone);
                self.gone.clear();
            }
        }
    }

    fn copy(&mut self, records: i64, newest_ms: i64) {
        let base = self.end;
        self.end += records;
        let stored = Stored {
            base,
            end: self.end,
            epoch: self.epoch(),
            id: self.id(),
            newest_ms,
            log_bytes: records.unsigned_abs(),
            notes_bytes: 1,
            crc: 2,
        };
        self.segments.push(stored);
        self.manifest.push(stored, &self.epochs);
        let (epoch, id) = (self.epoch(), self.id());
        self.objects.extend(self.manifest.gather(epoch, id));
    }

    fn expire(&mut self, to: Offset) {
        loop {
            self.manifest.truncate_start(to, 1);
            let first = self.manifest.entries().next();
            let Some(Entry::Chunk(chunk)) = first.filter(|first| first.base() < to) else { break };
            let name = chunk.name();
            self.manifest.open_first(&self.objects[&name], 1).unwrap();
            self.gone.push(name);
        }
    }

    /// The segment that a reader comes to.
    fn opened(&self, found: Option<Entry<'_>>, is: impl Fn(&Stored) -> bool) -> Option<Stored> {
        match found? {
            Entry::Segment(segment) => Some(*segment),
            Entry::Chunk(chunk) => {
                let all = chunk.read(&self.objects[&chunk.name()]).unwrap();
                all.into_iter().find(is)
            }
        }
    }

    fn check(&self, offset: Offset, timestamp: i64) {
        let holds = |one: &Stored| (one.base..one.end).contains(&offset);
        let found = self.opened(self.manifest.find(offset), holds);
        assert_eq!(found, self.segments.iter().copied().find(holds));
        let is_late = |one: &Stored| one.end > offset && one.newest_ms >= timestamp;
        let found = self.manifest.find_time(timestamp, offset);
        let expected = self.segments.iter().copied().find(is_late);
        match self.opened(found, is_late) {
            // What is late in a chunk may lie before the offset: whoever looks goes on behind it.
            None if found.is_some() => {}
            opened => assert_eq!(opened, expected),
        }
        assert_eq!(self.manifest.end(), self.segments.last().map(|last| last.end));
        let newest = self.manifest.newest_first().first().map(Entry::newest_ms);
        assert_eq!(newest, self.segments.iter().map(|one| one.newest_ms).max());
        let bytes: u64 = self.segments.iter().map(|one| one.log_bytes).sum();
        assert_eq!(self.manifest.log_bytes(), bytes);
        assert!(self.manifest.recent.len() < CHUNK_LEN);
        let gone: Vec<ObjectName> =
            self.manifest.removable(0, 1).iter().map(|gone| gone.name).collect();
        let sorted = |mut names: Vec<ObjectName>| {
            names.sort_unstable();
            names
        };
        assert_eq!(sorted(gone), sorted(self.gone.clone()));
    }
}

/// Whether a manifest needs an object, or notes it as gone.
fn is_known(model: &Model, name: &ObjectName) -> bool {
    match model.manifest.mentions(name) {
        Mention::Yes => true,
        Mention::No => false,
        Mention::In(chunk) => {
            let entries = chunk.read(&model.objects[&chunk.name()]).unwrap();
            entries.iter().any(|entry| entry.name() == *name)
        }
    }
}

#[test]
fn objects_that_it_does_not_know_are_orphans() {
    let mut model = Model::default();
    model.happen(Event::Copy { count: 2 * CHUNK_LEN + 9, records: 3, timestamps: vec![1] });
    let all = model.segments.clone();
    model.happen(Event::Expire { part: 300 });
    for stored in &all {
        let name = stored.name();
        assert!(is_known(&model, &name), "{name}");
        // Another leader had tried to copy the same.
        let other = ObjectName { id: ObjectId(u128::MAX), ..name };
        assert!(!is_known(&model, &other));
    }
    for name in model.objects.keys() {
        assert!(is_known(&model, name), "{name}");
    }
    model.happen(Event::Collect);
    assert!(!is_known(&model, &all[0].name()));
    assert!(!is_known(&model, &tier(0).name()), "it does not name itself");
}

#[test]
fn a_log_agrees_if_the_same_leaders_wrote_the_same_offsets() {
    let epochs = |starts: &[(i32, Offset)]| {
        let mut epochs = Epochs::default();
        for (epoch, start) in starts {
            epochs.assign(LeaderEpoch(*epoch), *start);
        }
        epochs
    };
    let manifest = Manifest { epochs: epochs(&[(1, 10), (3, 50)]), ..Manifest::default() };
    let check = |starts: &[(i32, Offset)], start, expected| {
        let found = manifest.agrees_with(&epochs(starts), start, 80);
        assert_eq!(found, expected, "{starts:?} from {start}");
    };
    check(&[(1, 10), (3, 50)], 0, true);
    check(&[(1, 0), (3, 50), (7, 80)], 0, true);
    check(&[(3, 60)], 0, true);
    check(&[(1, 10)], 0, false);
    check(&[(1, 10), (2, 50)], 0, false);
    check(&[(1, 10), (3, 45)], 0, false);
    check(&[(1, 10), (3, 45)], 50, true);
    check(&[(1, 10), (3, 50), (4, 70)], 0, false);
    check(&[], 0, true);

    // Seed 6513 of the storm: a follower had copied a compacted log, without the first records of an epoch.
    let (epoch, id) = (LeaderEpoch(5), ObjectId(1));
    let segment =
        Stored { base: 10, end: 80, epoch, id, newest_ms: 0, log_bytes: 1, notes_bytes: 1, crc: 0 };
    let mut manifest = Manifest::default();
    manifest.push(segment, &epochs(&[(1, 10), (2, 30), (3, 50)]));
    let agrees = |starts: &[(i32, Offset)]| manifest.agrees_with(&epochs(starts), 0, 80);
    assert!(agrees(&[(1, 10), (2, 35), (3, 50)]));
    assert!(agrees(&[(1, 10), (3, 60), (4, 80)]));
    assert!(agrees(&[(1, 10), (2, 30), (3, 90)]));
    assert!(!agrees(&[(1, 10), (2, 30), (4, 90)]));
    assert!(!agrees(&[(1, 10), (2, 30), (3, 50), (4, 70)]));
}

fn tier(crc: u32) -> Tier {
    let (epoch, manifest) = (LeaderEpoch(0), ObjectId(9));
    Tier { start: 0, end: 0, cleaned: 0, generation: 1, epoch, manifest, crc }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn what_was_copied_is_found_until_it_goes(
        events in prop::collection::vec(event(), 0..12),
        asks in prop::collection::vec((0..60_000i64, 0..1000i64), 1..8),
    ) {
        let mut model = Model::default();
        for event in events {
            model.happen(event);
            for (offset, timestamp) in &asks {
                model.check(*offset, *timestamp);
            }
            let (object, crc) = model.manifest.encode();
            let read = tier(crc).read(&object);
            prop_assert_eq!(read.as_ref(), Ok(&model.manifest));
            prop_assert_eq!(Manifest::found(&object), read);
        }
    }

    #[test]
    fn hostile_bytes_cost_an_error_at_most(
        events in prop::collection::vec(event(), 0..4),
        at: prop::sample::Index,
        bytes in prop::collection::vec(any::<u8>(), 1..9),
        noise in prop::collection::vec(any::<u8>(), 0..200),
    ) {
        let mut model = Model::default();
        events.into_iter().for_each(|event| model.happen(event));
        let (object, crc) = model.manifest.encode();
        let at = at.index(object.len());
        prop_assert!(tier(crc).read(&object[..at]).is_err());
        prop_assert_eq!(tier(crc ^ 1).read(&object), Err(DecodeTierError::Checksum));
        // Somebody who knows how to make a checksum.
        let forged = |mut object: Vec<u8>| {
object[4..6].copy_from_slice(&[0, 1]);
let crc = wire::record::batch::crc32c(&object[4..]);
object[..4].copy_from_slice(&crc.to_be_bytes());
            let read = tier(crc).read(&object);
assert_ne!(read, Err(DecodeTierError::Checksum));
            if let Ok(manifest) = &read {
                // Whatever it says can be worked with.
                let _ = (manifest.end(), manifest.log_bytes(), manifest.find(5));
                assert_eq!(manifest.encode().0, object);
            }
            let chunk = Chunk { crc, ..any_chunk() };
            let _ = chunk.read(&object);
        };
        let mut changed = object;
        changed.splice(at..(at + bytes.len()).min(changed.len()), bytes);
        changed.resize(changed.len().max(6), 0);
        forged(changed);
        forged([vec![0; 6], noise].concat());
    }
}

#[test]
fn what_is_known_of_leaders_stays_though_a_later_log_does_not_know_it() {
    let copy = || Event::Copy { count: 1, records: 10, timestamps: vec![1] };
    let mut model = Model::default();
    for _ in 0..2 {
        model.happen(Event::Elect { skips: 0 });
        model.happen(copy());
    }
    model.epochs = Epochs::default();
    model.epochs.assign(LeaderEpoch(3), 20);
    model.happen(copy());
    let starts = model.manifest.epochs().starts().iter().map(|it| (it.epoch.0, it.start));
    assert_eq!(starts.collect::<Vec<_>>(), [(1, 0), (2, 10), (3, 20)]);
}

#[test]
fn a_clock_that_was_ahead_keeps_nothing_in_the_bucket() {
    let mut manifest = Manifest::default();
    for now_ms in [3_600_000, 0, 10] {
        manifest.replaces(&tier(0), now_ms);
    }
    assert_eq!(manifest.removable(60, 59).len(), 0);
    assert_eq!(manifest.removable(60, 60).len(), 2);
}

fn any_chunk() -> Chunk {
    let (epoch, id) = (LeaderEpoch(0), ObjectId(1));
    Chunk { base: 0, end: 1, epoch, id, first_ms: 0, newest_ms: 0, log_bytes: 0, crc: 0 }
}

#[test]
fn a_length_that_is_not_there_allocates_nothing() {
    let (object, crc) = sealed(&[&[0, 1][..], &[0; 8], &[0xff; 4], &[0]].concat());
    assert_eq!(tier(crc).read(&object), Err(DecodeTierError::Short { field: "epochs" }));
}

#[test]
fn a_newer_version_is_told_from_rot() {
    let (newer, crc) = sealed(&[0, 2, 9]);
    assert_eq!(tier(crc).read(&newer), Err(DecodeTierError::Version(2)));
    assert_eq!(Manifest::found(&newer), Err(DecodeTierError::Version(2)));
    let (mut rotten, crc) = Manifest::default().encode();
    rotten[5] ^= 2;
    assert_eq!(tier(crc).read(&rotten), Err(DecodeTierError::Checksum));
    assert_eq!(Manifest::found(b"not what was written"), Err(DecodeTierError::Checksum));
}

fn sealed(content: &[u8]) -> (Vec<u8>, u32) {
    let crc = wire::record::batch::crc32c(content);
    ([&crc.to_be_bytes()[..], content].concat(), crc)
}

#[test]
fn a_segment_that_no_log_can_have_is_refused() {
    let good = Stored {
        base: 7,
        end: 9,
        epoch: LeaderEpoch(3),
        id: ObjectId(1),
        newest_ms: 0,
        log_bytes: 100,
        notes_bytes: 10,
        crc: 0,
    };
    let read = |stored: Stored| {
        let mut manifest = Manifest::default();
        manifest.push(stored, &Epochs::default());
        let (object, crc) = manifest.encode();
        tier(crc).read(&object).map(drop)
    };
    assert_eq!(read(good), Ok(()));
    for bad in [
        Stored { end: 8 + (1 << 31), ..good },
        Stored { log_bytes: u64::MAX, ..good },
        Stored { notes_bytes: u32::MAX, ..good },
    ] {
        assert_eq!(read(bad), Err(DecodeTierError::Invalid { field: "segment" }), "{bad:?}");
    }
}

#[test]
fn a_lost_chunk_goes_with_all_that_it_knew() {
    let mut model = Model::default();
    model.happen(Event::Copy { count: CHUNK_LEN + 1, records: 1, timestamps: vec![1] });
    let (segment, chunk) = (model.segments[0].name(), model.manifest.chunks[0].name());
    model.manifest.drop_first(7);
    assert_eq!(model.manifest.mentions(&segment), Mention::No);
    assert_eq!(model.manifest.mentions(&chunk), Mention::Yes, "it is to be removed");
    assert_eq!(model.manifest.log_bytes(), 1);
}

#[test]
fn the_bytes_of_a_manifest_stay_what_they_are() {
    let mut manifest = Manifest::default();
    let mut epochs = Epochs::default();
    epochs.assign(LeaderEpoch(3), 7);
    epochs.assign(LeaderEpoch(4), 20);
    let stored = Stored {
        base: 7,
        end: 9,
        epoch: LeaderEpoch(3),
        id: ObjectId(1 << 120),
        newest_ms: -1,
        log_bytes: 100,
        notes_bytes: 10,
        crc: 0xaabb_ccdd,
    };
    manifest.push(stored, &epochs);
    manifest.replaces(&tier(0), 5);
    manifest.clean_to(8);
    let (object, crc) = manifest.encode();
    let mut expected = crc.to_be_bytes().to_vec();
    expected.extend([0, 1]);
    let numbers = |all: &[i32]| all.iter().flat_map(|it| it.to_be_bytes()).collect::<Vec<u8>>();
    expected.extend(numbers(&[0, 8, 1, 3, 0, 7]));
    expected.extend(numbers(&[0, 0, 1]));
    expected.extend(numbers(&[0, 7, 3, 1 << 24, 0, 0, 0, 0, 9, -1, -1, 0, 100, 10]));
    expected.extend([0xaa, 0xbb, 0xcc, 0xdd]);
    expected.extend(numbers(&[1, 0, 0, 0, 0, 0, 0, 9]));
    expected.push(2);
    expected.extend(numbers(&[0, 5]));
    assert_eq!(object, expected);
    assert_eq!(tier(0).name().kind, ObjectKind::Manifest);
}

#[test]
fn what_is_left_of_segments_takes_their_place() {
    let mut model = Model::default();
    model.happen(Event::Copy { count: CHUNK_LEN + 3, records: 1, timestamps: vec![1] });
    model.happen(Event::Expire { part: 1 });
    assert_eq!(model.manifest.chunks.len(), 0, "it was opened for that");
    let by = |manifest: &Manifest, from: usize, to: usize| {
        let all: Vec<Stored> = manifest.front.iter().chain(&manifest.recent).copied().collect();
        Stored { end: all[to].end, id: ObjectId(u128::MAX), ..all[from] }
    };
    let before = model.manifest.log_bytes();
    let across = by(&model.manifest, CHUNK_LEN - 3, CHUNK_LEN + 1);
    model.manifest.replace(across, 5);
    assert_eq!(model.manifest.find(across.end - 1), Some(Entry::Segment(&across)));
    assert!(model.manifest.log_bytes() < before);
    let gone = model.manifest.removable(0, 5).iter().filter(|it| it.since_ms == 5);
    assert_eq!(gone.count(), 5, "who reads them has time to end");
    assert!(model.manifest.find(across.base - 1).is_some());
    let chunks = model.manifest.chunks.len();
    model.happen(Event::Copy { count: CHUNK_LEN, records: 1, timestamps: vec![1] });
    assert!(model.manifest.chunks.len() > chunks);
    while let Some(chunk) = model.manifest.last_chunk() {
        let object = model.objects[&chunk.name()].clone();
        model.manifest.open_last(&object, 6).unwrap();
    }
    assert_eq!(model.manifest.find(across.base), Some(Entry::Segment(&across)));
}

#[test]
fn only_the_object_that_is_meant_is_a_chunk() {
    let mut model = Model::default();
    model.happen(Event::Copy { count: 2 * CHUNK_LEN, records: 1, timestamps: vec![1] });
    let [first, second] = model.manifest.chunks[..] else { panic!("there are two") };
    let objects = [first, second].map(|chunk| model.objects[&chunk.name()].clone());
    assert_eq!(first.read(&objects[0]).map(|all| all.len()), Ok(CHUNK_LEN));
    assert_eq!(first.read(&objects[1]), Err(DecodeTierError::Checksum));
    let swapped = Chunk { crc: second.crc, ..first };
    assert_eq!(swapped.read(&objects[1]), Err(DecodeTierError::Invalid { field: "chunk" }));
    let before = model.manifest.clone();
    assert!(model.manifest.open_first(&objects[1], 0).is_err());
    assert_eq!(model.manifest, before);
}
