//! Keeps track of the remote segments that are missing, corrupt or refused by the store.
//!
//! ```text
//! a failed read ─► suspected ─► verification ─► damaged ─► replaced, expired or intact again
//!                      scrub, probe, `tier verify` ─┘
//! ```
//!
//! While a segment is damaged, the broker reports that a restore would be incomplete, and keeps its local copy.
//! A leader uploads that copy again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use broker_base::ids::PartitionId;
use engine::Offset;
use engine::tier::{ManifestPointer, ObjectName, RemoteSegment};

/// The maximum number of segments that are remembered. The next verification finds further ones again.
pub(super) const ENTRIES_MAX: usize = 10_000;
/// The time until a segment is verified again. It doubles each time.
const RECHECK_MIN: Duration = Duration::from_secs(30);
const RECHECK_MAX: Duration = Duration::from_secs(6 * 3600);

pub(super) type SegmentId = (PartitionId, ObjectName);
pub(super) type Entries = BTreeMap<(PartitionId, Offset), Entry>;

/// The damaged objects that this broker knows of.
#[derive(Default)]
pub struct Damage {
    segments: Mutex<Entries>,
    /// The segments whose markers in the bucket are to be deleted.
    obsolete_markers: Mutex<BTreeSet<SegmentId>>,
    manifests: Mutex<BTreeSet<PartitionId>>,
    suspect_partitions: Mutex<BTreeSet<PartitionId>>,
}

/// The state of one segment's marker.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Marker {
    /// There is none, and a verification has to show whether one is needed.
    Absent,
    Needed,
    Stored,
}

/// A suspected or damaged segment.
pub(super) struct Entry {
    pub(super) segment: RemoteSegment,
    /// `None` while the segment is only suspected.
    problem: Option<String>,
    pub(super) needs_repair: bool,
    pub(super) marker: Marker,
    pub(super) check_at: Duration,
    check_delay: Duration,
    /// The last manifest that is known to list the segment.
    pub(super) listed_in: Option<ManifestPointer>,
}

/// Returns a segment's entry, and creates it if there is room.
fn entry_of(entries: &mut Entries, id: PartitionId, segment: RemoteSegment) -> Option<&mut Entry> {
    let key = (id, segment.base);
    if entries.get(&key).is_some_and(|entry| entry.segment != segment) {
        entries.remove(&key);
    }
    if entries.len() >= ENTRIES_MAX {
        return entries.get_mut(&key);
    }
    Some(entries.entry(key).or_insert(Entry {
        segment,
        problem: None,
        needs_repair: false,
        marker: Marker::Absent,
        check_at: Duration::ZERO,
        check_delay: RECHECK_MIN,
        listed_in: None,
    }))
}

impl Damage {
    /// Has a segment verified soon, unless it is known already.
    pub(super) fn suspect(&self, id: PartitionId, segment: RemoteSegment) {
        entry_of(&mut self.entries(), id, segment);
    }

    /// Records a segment's damage, and returns whether it is new.
    pub(super) fn record(
        &self,
        id: PartitionId,
        segment: RemoteSegment,
        problem: String,
        now: Duration,
    ) -> bool {
        let mut entries = self.entries();
        let Some(entry) = entry_of(&mut entries, id, segment) else { return false };
        entry.needs_repair = true;
        if entry.marker == Marker::Absent {
            entry.marker = Marker::Needed;
            self.obsolete_markers().remove(&(id, segment.name()));
        }
        entry.check_at = entry.check_at.max(now + RECHECK_MIN);
        entry.problem.replace(problem).is_none()
    }

    /// Forgets a segment that is intact, or no longer part of its log.
    pub(super) fn clear(&self, id: PartitionId, segment: &RemoteSegment) {
        let mut entries = self.entries();
        if entries.get(&(id, segment.base)).is_some_and(|entry| entry.segment == *segment)
            && entries
                .remove(&(id, segment.base))
                .is_some_and(|entry| entry.marker != Marker::Absent)
        {
            self.obsolete_markers().insert((id, segment.name()));
        }
    }

    /// Returns the oldest segment to upload again, which local retention would delete first.
    pub(super) fn next_repair(&self, id: PartitionId) -> Option<RemoteSegment> {
        self.find(id, |entry| entry.needs_repair)
    }

    /// Returns the oldest damaged segment that ends after `offset`.
    pub(super) fn first_after(&self, id: PartitionId, offset: Offset) -> Option<RemoteSegment> {
        self.find(id, |entry| entry.problem.is_some() && entry.segment.end > offset)
    }

    /// Whether a segment is still suspected or damaged after [`RECHECK_MIN`].
    pub(super) fn was_rechecked(&self, id: PartitionId, segment: &RemoteSegment) -> bool {
        self.find(id, |entry| entry.segment == *segment && entry.check_delay > 2 * RECHECK_MIN)
            .is_some()
    }

    /// Describes the first damaged segment, and counts the others.
    pub fn summary(&self) -> Option<String> {
        let entries = self.entries();
        let mut problems = entries.values().filter_map(|entry| entry.problem.as_ref());
        let first = problems.next()?;
        Some(match problems.count() {
            0 => first.clone(),
            others => format!("{first} (and {others} more)"),
        })
    }

    pub(super) fn obsolete_markers(&self) -> MutexGuard<'_, BTreeSet<SegmentId>> {
        self.obsolete_markers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a segment that is known to be damaged ends at this offset.
    pub fn ends_at(&self, id: PartitionId, offset: Offset) -> bool {
        self.first_after(id, offset.saturating_sub(1)).is_some_and(|segment| segment.end == offset)
    }

    /// Has the segments of which a partition's leader has a copy probed soon.
    pub fn suspect_partition(&self, id: PartitionId) {
        self.suspect_partitions().insert(id);
    }

    /// The partitions whose manifest has to be written again.
    pub(super) fn manifests(&self) -> MutexGuard<'_, BTreeSet<PartitionId>> {
        self.manifests.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The partitions whose leader is to be asked to look for damage.
    pub(super) fn suspect_partitions(&self) -> MutexGuard<'_, BTreeSet<PartitionId>> {
        self.suspect_partitions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the segment whose verification is most overdue, and schedules its next one.
    pub(super) fn take_due(&self, now: Duration) -> Option<(PartitionId, RemoteSegment)> {
        let mut entries = self.entries();
        let due = entries.iter_mut().filter(|(_, entry)| entry.check_at <= now);
        let ((id, _), entry) = due.min_by_key(|(_, entry)| entry.check_at)?;
        entry.check_at = now + entry.check_delay;
        entry.check_delay = (entry.check_delay * 2).min(RECHECK_MAX);
        Some((*id, entry.segment))
    }

    pub(super) fn update(
        &self,
        id: PartitionId,
        segment: &RemoteSegment,
        change: impl FnOnce(&mut Entry),
    ) {
        if let Some(entry) = self.entries().get_mut(&(id, segment.base))
            && entry.segment == *segment
        {
            change(entry);
        }
    }

    fn find(&self, id: PartitionId, matches: impl Fn(&Entry) -> bool) -> Option<RemoteSegment> {
        let entries = self.entries();
        let mut of_partition = entries.range((id, 0)..(id, Offset::MAX)).map(|(_, entry)| entry);
        of_partition.find(|entry| matches(entry)).map(|entry| entry.segment)
    }

    pub(super) fn entries(&self) -> MutexGuard<'_, Entries> {
        self.segments.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
