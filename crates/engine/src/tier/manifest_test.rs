//! Tests of the manifest against a plain list of segments, and of its encoding.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::{Chunk, Manifest, ManifestEntry, Reference, RemoteSegment, SEGMENTS_PER_CHUNK};
use crate::DecodeError;
use crate::ids::{LeaderEpoch, Offset};
use crate::log::Epochs;
use crate::tier::{ManifestPointer, ObjectId, ObjectKind, ObjectName};

/// A manifest, its chunk objects, and the list of segments that it should contain.
#[derive(Default)]
struct Model {
    manifest: Manifest,
    epochs: Epochs,
    segments: Vec<RemoteSegment>,
    objects: BTreeMap<ObjectName, Vec<u8>>,
    last_id: u128,
    end: Offset,
    pending_deletions: Vec<ObjectName>,
}

/// An operation on a manifest.
#[derive(Clone, Debug)]
enum Event {
    /// Uploads `count` segments of `records` records each.
    Upload { count: usize, records: i64, timestamps: Vec<i64> },
    /// A new leader takes over, and skips offsets that expired before their upload.
    Elect { skipped: i64 },
    /// Expires this many thousandths of the segments.
    Expire { per_mille: usize },
    /// Completes all pending deletions.
    CompleteDeletions,
}

fn event() -> impl Strategy<Value = Event> {
    let timestamps = prop::collection::vec(0..1000i64, 1..5);
    prop_oneof![
        4 => (1..600usize, 1..20i64, timestamps).prop_map(|(count, records, timestamps)| {
            Event::Upload { count, records, timestamps }
        }),
        1 => (0..3i64).prop_map(|skipped| Event::Elect { skipped }),
        2 => (0..1100usize).prop_map(|per_mille| Event::Expire { per_mille }),
        1 => Just(Event::CompleteDeletions),
    ]
}

impl Model {
    fn id(&mut self) -> ObjectId {
        self.last_id += 1;
        ObjectId(self.last_id)
    }

    fn epoch(&self) -> LeaderEpoch {
        self.epochs.latest().map_or(LeaderEpoch(0), |latest| latest.epoch)
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Upload { count, records, timestamps } => {
                for index in 0..count {
                    self.upload(records, timestamps[index % timestamps.len()]);
                }
            }
            Event::Elect { skipped } => {
                self.end += skipped;
                self.epochs.assign(LeaderEpoch(self.epoch().0 + 1), self.end);
            }
            Event::Expire { per_mille } => {
                let count = (self.segments.len() * per_mille / 1000).min(self.segments.len());
                let Some(last) = count.checked_sub(1).map(|last| self.segments[last]) else {
                    return;
                };
                self.pending_deletions
                    .extend(self.segments.drain(..count).map(|segment| segment.name()));
                self.expire(last.end);
            }
            Event::CompleteDeletions => {
                let due = self.manifest.due_deletions(5, 6).len();
                self.manifest.complete_deletions(due);
                self.pending_deletions.clear();
            }
        }
    }

    fn upload(&mut self, records: i64, newest_ms: i64) {
        let base = self.end;
        self.end += records;
        let segment = RemoteSegment {
            base,
            end: self.end,
            epoch: self.epoch(),
            id: self.id(),
            newest_ms,
            log_bytes: records.unsigned_abs(),
            index_bytes: 1,
            crc: 2,
        };
        self.segments.push(segment);
        self.manifest.push(segment, &self.epochs);
        let (epoch, id) = (self.epoch(), self.id());
        self.objects.extend(self.manifest.pack_chunk(epoch, id));
    }

    fn expire(&mut self, to: Offset) {
        loop {
            self.manifest.truncate_start(to, 1);
            let first = self.manifest.entries().next();
            let Some(ManifestEntry::Chunk(chunk)) = first.filter(|first| first.base() < to) else {
                break;
            };
            let name = chunk.name();
            self.manifest.expand_first_chunk(&self.objects[&name], 1).unwrap();
            self.pending_deletions.push(name);
        }
    }

    /// Resolves a lookup to a segment as a reader would, by reading the chunk if necessary.
    fn resolve(
        &self,
        found: Option<ManifestEntry<'_>>,
        predicate: impl Fn(&RemoteSegment) -> bool,
    ) -> Option<RemoteSegment> {
        match found? {
            ManifestEntry::Segment(segment) => Some(*segment),
            ManifestEntry::Chunk(chunk) => {
                let all = chunk.decode(&self.objects[&chunk.name()]).unwrap();
                all.into_iter().find(predicate)
            }
        }
    }

    fn check(&self, offset: Offset, timestamp: i64) {
        let contains_offset =
            |segment: &RemoteSegment| (segment.base..segment.end).contains(&offset);
        let found = self.resolve(self.manifest.find(offset), contains_offset);
        assert_eq!(found, self.segments.iter().copied().find(contains_offset));
        let matches_time =
            |segment: &RemoteSegment| segment.end > offset && segment.newest_ms >= timestamp;
        let found = self.manifest.find_by_timestamp(timestamp, offset);
        let expected = self.segments.iter().copied().find(matches_time);
        match self.resolve(found, matches_time) {
            // A chunk's matching timestamp may lie before the offset. A reader then continues after
            // the chunk.
            None if found.is_some() => {}
            resolved => assert_eq!(resolved, expected),
        }
        assert_eq!(self.manifest.end(), self.segments.last().map(|last| last.end));
        let newest = self.manifest.newest_first().first().map(ManifestEntry::newest_ms);
        assert_eq!(newest, self.segments.iter().map(|segment| segment.newest_ms).max());
        let bytes: u64 = self.segments.iter().map(|segment| segment.log_bytes).sum();
        assert_eq!(self.manifest.log_bytes(), bytes);
        assert!(self.manifest.recent.len() < SEGMENTS_PER_CHUNK);
        let due: Vec<ObjectName> =
            self.manifest.due_deletions(0, 1).iter().map(|due| due.name).collect();
        let sorted = |mut names: Vec<ObjectName>| {
            names.sort_unstable();
            names
        };
        assert_eq!(sorted(due), sorted(self.pending_deletions.clone()));
    }
}

/// Whether the manifest uses an object or lists it as a pending deletion.
fn is_referenced(model: &Model, name: &ObjectName) -> bool {
    match model.manifest.reference_to(name) {
        Reference::Direct => true,
        Reference::Unreferenced => false,
        Reference::MaybeInChunk(chunk) => {
            let entries = chunk.decode(&model.objects[&chunk.name()]).unwrap();
            entries.iter().any(|entry| entry.name() == *name)
        }
    }
}

#[test]
fn unreferenced_objects_are_orphans() {
    let mut model = Model::default();
    model.apply(Event::Upload {
        count: 2 * SEGMENTS_PER_CHUNK + 9,
        records: 3,
        timestamps: vec![1],
    });
    let all = model.segments.clone();
    model.apply(Event::Expire { per_mille: 300 });
    for segment in &all {
        let name = segment.name();
        assert!(is_referenced(&model, &name), "{name}");
        // Another leader's attempt to upload the same segment.
        let other = ObjectName { id: ObjectId(u128::MAX), ..name };
        assert!(!is_referenced(&model, &other));
    }
    for name in model.objects.keys() {
        assert!(is_referenced(&model, name), "{name}");
    }
    model.apply(Event::CompleteDeletions);
    assert!(!is_referenced(&model, &all[0].name()));
    assert!(
        !is_referenced(&model, &pointer_with_crc(0).name()),
        "a manifest does not reference itself"
    );
}

#[test]
fn log_agrees_if_the_same_epochs_cover_the_same_offsets() {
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

    // Simulator seed 6513: a follower had replicated a compacted log without the first records of
    // an epoch.
    let (epoch, id) = (LeaderEpoch(5), ObjectId(1));
    let segment = RemoteSegment {
        base: 10,
        end: 80,
        epoch,
        id,
        newest_ms: 0,
        log_bytes: 1,
        index_bytes: 1,
        crc: 0,
    };
    let mut manifest = Manifest::default();
    manifest.push(segment, &epochs(&[(1, 10), (2, 30), (3, 50)]));
    let agrees = |starts: &[(i32, Offset)]| manifest.agrees_with(&epochs(starts), 0, 80);
    assert!(agrees(&[(1, 10), (2, 35), (3, 50)]));
    assert!(agrees(&[(1, 10), (3, 60), (4, 80)]));
    assert!(agrees(&[(1, 10), (2, 30), (3, 90)]));
    assert!(!agrees(&[(1, 10), (2, 30), (4, 90)]));
    assert!(!agrees(&[(1, 10), (2, 30), (3, 50), (4, 70)]));
}

fn pointer_with_crc(crc: u32) -> ManifestPointer {
    let (epoch, manifest) = (LeaderEpoch(0), ObjectId(9));
    ManifestPointer { start: 0, end: 0, cleaned_offset: 0, generation: 1, epoch, manifest, crc }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn uploaded_segments_are_found_until_they_expire(
        events in prop::collection::vec(event(), 0..12),
        lookups in prop::collection::vec((0..60_000i64, 0..1000i64), 1..8),
    ) {
        let mut model = Model::default();
        for event in events {
            model.apply(event);
            for (offset, timestamp) in &lookups {
                model.check(*offset, *timestamp);
            }
            let (object, crc) = model.manifest.encode();
            let decoded = pointer_with_crc(crc).decode_manifest(&object);
            prop_assert_eq!(decoded.as_ref(), Ok(&model.manifest));
            prop_assert_eq!(Manifest::decode(&object), decoded);
        }
    }

    #[test]
    fn corrupt_bytes_never_panic(
        events in prop::collection::vec(event(), 0..4),
        position: prop::sample::Index,
        bytes in prop::collection::vec(any::<u8>(), 1..9),
        noise in prop::collection::vec(any::<u8>(), 0..200),
    ) {
        let mut model = Model::default();
        events.into_iter().for_each(|event| model.apply(event));
        let (object, crc) = model.manifest.encode();
        let position = position.index(object.len());
        prop_assert!(pointer_with_crc(crc).decode_manifest(&object[..position]).is_err());
        prop_assert_eq!(pointer_with_crc(crc ^ 1).decode_manifest(&object), Err(DecodeError::Checksum));
        // Corrupt input with a recomputed checksum.
        let check_forged = |mut object: Vec<u8>| {
object[4..6].copy_from_slice(&[0, 1]);
let crc = wire::record::batch::crc32c(&object[4..]);
object[..4].copy_from_slice(&crc.to_be_bytes());
            let decoded = pointer_with_crc(crc).decode_manifest(&object);
assert_ne!(decoded, Err(DecodeError::Checksum));
            if let Ok(manifest) = &decoded {
                // Any manifest that decodes must be usable.
                let _ = (manifest.end(), manifest.log_bytes(), manifest.find(5));
                assert_eq!(manifest.encode().0, object);
            }
            let chunk = Chunk { crc, ..any_chunk() };
            let _ = chunk.decode(&object);
        };
        let mut changed = object;
        changed.splice(position..(position + bytes.len()).min(changed.len()), bytes);
        changed.resize(changed.len().max(6), 0);
        check_forged(changed);
        check_forged([vec![0; 6], noise].concat());
    }
}

#[test]
fn epochs_are_kept_even_if_a_later_log_lacks_them() {
    let upload = || Event::Upload { count: 1, records: 10, timestamps: vec![1] };
    let mut model = Model::default();
    for _ in 0..2 {
        model.apply(Event::Elect { skipped: 0 });
        model.apply(upload());
    }
    model.epochs = Epochs::default();
    model.epochs.assign(LeaderEpoch(3), 20);
    model.apply(upload());
    let starts = model.manifest.epochs().starts().iter().map(|it| (it.epoch.0, it.start));
    assert_eq!(starts.collect::<Vec<_>>(), [(1, 0), (2, 10), (3, 20)]);
}

#[test]
fn clock_that_was_ahead_does_not_block_deletions() {
    let mut manifest = Manifest::default();
    for now_ms in [3_600_000, 0, 10] {
        manifest.supersede(&pointer_with_crc(0), now_ms);
    }
    assert_eq!(manifest.due_deletions(60, 59).len(), 0);
    assert_eq!(manifest.due_deletions(60, 60).len(), 2);
}

fn any_chunk() -> Chunk {
    let (epoch, id) = (LeaderEpoch(0), ObjectId(1));
    Chunk { base: 0, end: 1, epoch, id, first_ms: 0, newest_ms: 0, log_bytes: 0, crc: 0 }
}

#[test]
fn oversized_length_is_rejected_before_allocating() {
    let (object, crc) = with_checksum(&[&[0, 1][..], &[0; 8], &[0xff; 4], &[0]].concat());
    assert_eq!(
        pointer_with_crc(crc).decode_manifest(&object),
        Err(DecodeError::Truncated { field: "epochs" })
    );
}

#[test]
fn newer_version_is_distinguished_from_corruption() {
    let (newer, crc) = with_checksum(&[0, 2, 9]);
    assert_eq!(
        pointer_with_crc(crc).decode_manifest(&newer),
        Err(DecodeError::UnknownObjectVersion(2))
    );
    assert_eq!(Manifest::decode(&newer), Err(DecodeError::UnknownObjectVersion(2)));
    let (mut corrupt, crc) = Manifest::default().encode();
    corrupt[5] ^= 2;
    assert_eq!(pointer_with_crc(crc).decode_manifest(&corrupt), Err(DecodeError::Checksum));
    assert_eq!(Manifest::decode(b"not what was written"), Err(DecodeError::Checksum));
}

fn with_checksum(content: &[u8]) -> (Vec<u8>, u32) {
    let crc = wire::record::batch::crc32c(content);
    ([&crc.to_be_bytes()[..], content].concat(), crc)
}

#[test]
fn segment_with_impossible_sizes_is_rejected() {
    let good = RemoteSegment {
        base: 7,
        end: 9,
        epoch: LeaderEpoch(3),
        id: ObjectId(1),
        newest_ms: 0,
        log_bytes: 100,
        index_bytes: 10,
        crc: 0,
    };
    let round_trip = |segment: RemoteSegment| {
        let mut manifest = Manifest::default();
        manifest.push(segment, &Epochs::default());
        let (object, crc) = manifest.encode();
        pointer_with_crc(crc).decode_manifest(&object).map(drop)
    };
    assert_eq!(round_trip(good), Ok(()));
    for bad in [
        RemoteSegment { end: 8 + (1 << 31), ..good },
        RemoteSegment { log_bytes: u64::MAX, ..good },
        RemoteSegment { index_bytes: u32::MAX, ..good },
    ] {
        assert_eq!(round_trip(bad), Err(DecodeError::Invalid { field: "segment" }), "{bad:?}");
    }
}

#[test]
fn lost_chunk_is_dropped_with_all_its_segments() {
    let mut model = Model::default();
    model.apply(Event::Upload { count: SEGMENTS_PER_CHUNK + 1, records: 1, timestamps: vec![1] });
    let (segment, chunk) = (model.segments[0].name(), model.manifest.chunks[0].name());
    model.manifest.drop_first_chunk(7);
    assert_eq!(model.manifest.reference_to(&segment), Reference::Unreferenced);
    assert_eq!(
        model.manifest.reference_to(&chunk),
        Reference::Direct,
        "the chunk is a pending deletion"
    );
    assert_eq!(model.manifest.log_bytes(), 1);
}

#[test]
fn manifest_encoding_is_stable() {
    let mut manifest = Manifest::default();
    let mut epochs = Epochs::default();
    epochs.assign(LeaderEpoch(3), 7);
    epochs.assign(LeaderEpoch(4), 20);
    let segment = RemoteSegment {
        base: 7,
        end: 9,
        epoch: LeaderEpoch(3),
        id: ObjectId(1 << 120),
        newest_ms: -1,
        log_bytes: 100,
        index_bytes: 10,
        crc: 0xaabb_ccdd,
    };
    manifest.push(segment, &epochs);
    manifest.supersede(&pointer_with_crc(0), 5);
    manifest.advance_cleaned_offset(8);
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
    assert_eq!(pointer_with_crc(0).name().kind, ObjectKind::Manifest);
}

#[test]
fn replacement_takes_the_place_of_the_segments_it_spans() {
    let mut model = Model::default();
    model.apply(Event::Upload { count: SEGMENTS_PER_CHUNK + 3, records: 1, timestamps: vec![1] });
    model.apply(Event::Expire { per_mille: 1 });
    assert_eq!(model.manifest.chunks.len(), 0, "the chunk was expanded for expiry");
    let merged = |manifest: &Manifest, from: usize, to: usize| {
        let all: Vec<RemoteSegment> =
            manifest.front.iter().chain(&manifest.recent).copied().collect();
        RemoteSegment { end: all[to].end, id: ObjectId(u128::MAX), ..all[from] }
    };
    let before = model.manifest.log_bytes();
    let replacement = merged(&model.manifest, SEGMENTS_PER_CHUNK - 3, SEGMENTS_PER_CHUNK + 1);
    model.manifest.replace(replacement, 5);
    assert_eq!(
        model.manifest.find(replacement.end - 1),
        Some(ManifestEntry::Segment(&replacement))
    );
    assert!(model.manifest.log_bytes() < before);
    let due = model.manifest.due_deletions(0, 5).iter().filter(|it| it.since_ms == 5);
    assert_eq!(due.count(), 5, "replaced segments get a grace period");
    assert!(model.manifest.find(replacement.base - 1).is_some());
    let chunks = model.manifest.chunks.len();
    model.apply(Event::Upload { count: SEGMENTS_PER_CHUNK, records: 1, timestamps: vec![1] });
    assert!(model.manifest.chunks.len() > chunks);
    while let Some(chunk) = model.manifest.last_chunk() {
        let object = model.objects[&chunk.name()].clone();
        model.manifest.expand_last_chunk(&object, 6).unwrap();
    }
    assert_eq!(model.manifest.find(replacement.base), Some(ManifestEntry::Segment(&replacement)));
}

#[test]
fn chunk_decodes_only_its_own_object() {
    let mut model = Model::default();
    model.apply(Event::Upload { count: 2 * SEGMENTS_PER_CHUNK, records: 1, timestamps: vec![1] });
    let [first, second] = model.manifest.chunks[..] else { panic!("expected two chunks") };
    let objects = [first, second].map(|chunk| model.objects[&chunk.name()].clone());
    assert_eq!(first.decode(&objects[0]).map(|all| all.len()), Ok(SEGMENTS_PER_CHUNK));
    assert_eq!(first.decode(&objects[1]), Err(DecodeError::Checksum));
    let swapped = Chunk { crc: second.crc, ..first };
    assert_eq!(swapped.decode(&objects[1]), Err(DecodeError::Invalid { field: "chunk" }));
    let before = model.manifest.clone();
    assert!(model.manifest.expand_first_chunk(&objects[1], 0).is_err());
    assert_eq!(model.manifest, before);
}

#[test]
fn placeholder_keeps_and_adopts_a_segment_that_starts_before_it() {
    let placeholder =
        |offsets, id| RemoteSegment::placeholder(offsets, LeaderEpoch(0), ObjectId(id));
    let segment = |offsets, id| RemoteSegment { log_bytes: 100, ..placeholder(offsets, id) };
    let mut manifest = Manifest::default();
    manifest.push(segment(0..1, 1), &Epochs::default());
    let compacted = segment(0..100, 2);
    assert!(matches!(manifest.reference_to(&compacted.name()), Reference::Unreferenced));
    manifest.push(placeholder(1..100, 3), &Epochs::default());
    assert!(matches!(manifest.reference_to(&compacted.name()), Reference::Direct));
    assert!(manifest.replace_placeholders(compacted, 0));
}

#[test]
fn chunk_entry_encoding_is_stable() {
    let chunk = Chunk {
        base: 1,
        end: 4,
        epoch: LeaderEpoch(2),
        id: ObjectId(3),
        first_ms: 5,
        newest_ms: 6,
        log_bytes: 7,
        crc: 8,
    };
    let manifest = Manifest { chunks: vec![chunk], ..Manifest::default() };
    let offset_and_no_epochs_or_front = [0, 0, 0, 0];
    let chunks = [1, 0, 1, 2, 0, 0, 0, 3, 0, 4, 0, 5, 0, 6, 0, 7, 8];
    let no_recent_or_deletions = [0, 0];
    let numbers = [&offset_and_no_epochs_or_front[..], &chunks, &no_recent_or_deletions].concat();
    let mut content = vec![0, 1];
    content.extend(numbers.into_iter().flat_map(i32::to_be_bytes));
    let (object, crc) = with_checksum(&content);
    assert_eq!(manifest.encode(), (object.clone(), crc));
    assert_eq!(Manifest::decode(&object), Ok(manifest));
}
