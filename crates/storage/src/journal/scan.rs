//! Reads the journal's entries, and finds out where it ends and which runs are open.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use world::File;

use super::cases::{self, RunAction, RunFacts};
use super::format::{
    APPEND_BYTES_MAX, ENTRY_HEADER_BYTES, Entry, HEADERS_BYTES, Header, Kind, Lsn, SegmentId,
    in_memory,
};

const READ_BYTES: usize = 1 << 20;
/// How far to look for another entry beyond the part that is known to be synced.
const SEARCH_BYTES: u64 = 2 * APPEND_BYTES_MAX as u64;

pub(super) fn read_header(file: &dyn File) -> io::Result<Option<Header>> {
    let mut blocks = vec![0; in_memory(file.len()?.min(HEADERS_BYTES as u64))];
    file.read_exact_at(&mut blocks, 0)?;
    Ok(Header::decode(&blocks))
}

/// Returns the intact entries in order, also those after a gap.
pub(super) struct Reader<'a> {
    file: &'a dyn File,
    header: &'a Header,
    next: Lsn,
    window: Vec<u8>,
    window_start: Lsn,
}

impl<'a> Reader<'a> {
    pub(super) fn new(file: &'a dyn File, header: &'a Header) -> Self {
        Self { file, header, next: header.start, window: Vec::new(), window_start: header.start }
    }

    /// Returns the next entry with its LSN and payload.
    pub(super) fn next_entry(&mut self) -> io::Result<Option<(Lsn, Entry, &[u8])>> {
        let limit = self.header.limit();
        for lsn in self.next..limit.min(self.next.max(self.header.synced) + SEARCH_BYTES) {
            let needed_end = limit.min(lsn + (ENTRY_HEADER_BYTES + APPEND_BYTES_MAX) as u64);
            if self.window_end() < needed_end {
                self.move_window(lsn)?;
            }
            let at = in_memory(lsn - self.window_start);
            if let Some(entry) = Entry::decode(&self.window[at..], self.header, lsn) {
                self.next = lsn + entry.size();
                return Ok(Some((
                    lsn,
                    entry,
                    &self.window[at + ENTRY_HEADER_BYTES..][..entry.payload_bytes],
                )));
            }
        }
        Ok(None)
    }

    fn window_end(&self) -> Lsn {
        self.window_start + self.window.len() as u64
    }

    fn move_window(&mut self, start: Lsn) -> io::Result<()> {
        self.window.drain(..in_memory(start - self.window_start));
        self.window_start = start;
        let file_len = self.file.len()?;
        while self.window.len() < READ_BYTES && self.window_end() < self.header.limit() {
            let range = self.header.locate(self.window_end());
            // What a shortened file lacks reads as zeros.
            let mut chunk = vec![0; in_memory(range.end - range.start)];
            let stored = in_memory(range.end.min(file_len).saturating_sub(range.start));
            self.file.read_exact_at(&mut chunk[..stored], range.start)?;
            self.window.extend_from_slice(&chunk);
        }
        Ok(())
    }
}

/// A run that has not ended.
pub(super) struct OpenRun {
    pub segment: SegmentId,
    /// The lowest position to which it was truncated, or `u64::MAX` if it never was.
    pub limit: u64,
}

/// What the journal holds.
pub(super) struct Contents {
    /// The end of the entries that count.
    pub end: Lsn,
    /// The first and the last gap in the part that had been synced.
    pub damage: Option<(Lsn, Lsn)>,
    pub runs: BTreeMap<Lsn, OpenRun>,
}

impl Contents {
    /// Reads all entries. In the same boot, every completed write counts as synced.
    pub(super) fn read(file: &dyn File, header: &Header, is_same_boot: bool) -> io::Result<Self> {
        let mut synced = header.synced;
        let mut gaps = Vec::new();
        let mut expected = header.start;
        let mut begun = BTreeMap::<Lsn, OpenRun>::new();
        let mut revocations = Vec::new();
        let mut reader = Reader::new(file, header);
        while let Some((lsn, entry, payload)) = reader.next_entry()? {
            if lsn > expected {
                gaps.push(expected);
            }
            expected = lsn + entry.size();
            synced = synced.max(if is_same_boot { lsn } else { entry.synced });
            match entry.kind {
                Kind::Begin if !begun.contains_key(&entry.run) => begun.extend(
                    SegmentId::decode(payload, entry.position)
                        .map(|id| (entry.run, OpenRun { segment: id, limit: u64::MAX })),
                ),
                Kind::Begin | Kind::Append => {}
                Kind::Truncate | Kind::End => revocations.push((lsn, entry)),
            }
        }
        gaps.push(expected);
        // A gap below the synced position is damage. The first one above it may be a torn write, and ends the journal.
        let (damaged, torn) = gaps.split_at(gaps.partition_point(|gap| *gap < synced));
        let end = torn.first().copied().unwrap_or(expected);
        assert!((header.start..=header.limit()).contains(&end), "the entries are in the chunks");
        begun.retain(|lsn, _| *lsn < end);
        let mut ended = BTreeSet::new();
        for (_, entry) in revocations.iter().filter(|(lsn, _)| *lsn < end) {
            if entry.kind == Kind::End {
                ended.insert(entry.run);
            } else if let Some(run) = begun.get_mut(&entry.run) {
                run.limit = run.limit.min(entry.position);
            }
        }
        // Without a gap, no `End` entry is hidden, and the order of topics adds nothing.
        let mut last_topics = BTreeMap::new();
        if !damaged.is_empty() {
            for (_, run) in begun.range(header.start..) {
                last_topics.insert(run.segment.partition.clone(), run.segment.topic_id);
            }
        }
        begun.retain(|lsn, run| {
            let last_topic = last_topics.get(&run.segment.partition);
            let facts = RunFacts {
                has_ended: *lsn < header.start || ended.contains(lsn),
                has_later_topic: last_topic.is_some_and(|topic| *topic != run.segment.topic_id),
                ..RunFacts::default()
            };
            cases::run_action(facts) == RunAction::Replay
        });
        let is_shortened = file.len()? < HEADERS_BYTES as u64 + header.size();
        let damage = damaged.first().copied().zip(damaged.last().copied());
        Ok(Self { end, damage: damage.or(is_shortened.then_some((end, end))), runs: begun })
    }

    /// Whether a torn or corrupt entry may follow the last intact one.
    pub(super) fn lacks_end_marker(&self, file: &dyn File, header: &Header) -> io::Result<bool> {
        let mut reader = Reader { window_start: self.end, ..Reader::new(file, header) };
        reader.move_window(self.end)?;
        Ok(!reader.window.starts_with(&header.end_marker(self.end)))
    }

    /// Calls `visit` with the LSN, the entry and the bytes of each append that was not revoked.
    pub(super) fn for_each_append(
        &self,
        file: &dyn File,
        header: &Header,
        mut visit: impl FnMut(Lsn, &Entry, &[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut reader = Reader::new(file, header);
        while !self.runs.is_empty() && reader.next < self.end {
            let (lsn, entry, payload) = reader
                .next_entry()?
                .ok_or_else(|| io::Error::other("the journal changed while it was read"))?;
            if let Some(run) = self.runs.get(&entry.run)
                && entry.kind == Kind::Append
                && entry.position < run.limit
            {
                let len = (run.limit - entry.position).min(payload.len() as u64);
                visit(lsn, &entry, &payload[..in_memory(len)])?;
            }
        }
        Ok(())
    }
}
