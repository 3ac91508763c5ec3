//! Opening a partition's folder, as a clean stop, a crash or Kafka left it.
//!
//! Everything below the recovery point was flushed: it is believed, and if it turns out to be damaged, the
//! folder is quarantined, for cutting it off would lose what was acknowledged. Everything above may be
//! torn: it is verified batch by batch, and cut at the first that is not whole.
//!
//! ```text
//! segment 0        segment 4711                       segment 9000
//! [..............] [.........|.......................] [.......####]
//!  its last index   recovery  verified, index rebuilt            cut
//!  entry on         point
//! ```
//!
//! | what | file |
//! | --- | --- |
//! | one segment: its tail walked, its indexes checked or rebuilt | `segment` |
//! | what is in the folder; leftovers | `folder` |
//! | the producers: a snapshot and a replay | `producers` |
//! | the transaction indexes | `aborted` |

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use engine::log::{Epochs, LogConfig, LogState, Producers};
use engine::tier::Tier;
use engine::{LeaderEpoch, Offset, TopicId, TopicPartition};
use world::{Disk, OpenMode};

use crate::error::OpenError;
use crate::log_dir::{Recovered, Truncated};
use crate::partition_log::Parts;
use crate::segment::scan::{Depth, Scan};
use crate::segment::{Segment, name};

mod aborted;
mod folder;
mod producers;
mod segment;

pub(crate) use folder::{keep_snapshots, list_snapshots, remove_segment, remove_snapshots};
pub(crate) use producers::load_producers;

use folder::Folder;

/// What is known before the folder is looked at.
pub(crate) struct Opening<'a> {
    pub disk: &'a dyn Disk,
    pub dir: PathBuf,
    pub partition: TopicPartition,
    pub topic_id: TopicId,
    pub config: Arc<LogConfig>,
    pub recovery_point: Option<Offset>,
    pub log_start: Offset,
    /// The checkpoints say where the log starts.
    pub is_start_known: bool,
    pub high_watermark: Offset,
    pub cleaned: Option<Offset>,
    /// What is in the bucket, and need not be here.
    pub tier: Option<Tier>,
    pub was_clean: bool,
    /// No power was lost since: what was written is there, synced or not.
    pub is_same_boot: bool,
    pub now_ms: i64,
}

impl Opening<'_> {
    /// Where the log ended when it was last flushed, if some of it is missed when it ends before: what lies below its start is
    /// not. A cut lowers the recovery point beforehand, so that holds after a clean stop as well.
    fn promised_end(&self) -> Option<Offset> {
        self.recovery_point.filter(|point| *point > self.log_start)
    }

    /// The start offset is checkpointed before segments are deleted, so a missing file never advances it: the other
    /// replicas would delete their copies too.
    fn check_first_segment(&self, first: Offset) -> Result<(), OpenError> {
        let may_start_later =
            self.tier.is_some() || self.config.tiering.is_some() || self.cleaned.is_some();
        if first <= self.log_start
            || may_start_later
            || !self.is_start_known
            || self.promised_end().is_none()
        {
            return Ok(());
        }
        Err(OpenError::MissingStart { path: self.dir.clone(), start: self.log_start, first })
    }

    /// Whether all below is in the bucket.
    fn is_copied(&self, offset: Offset) -> bool {
        self.tier.is_some_and(|tier| offset <= tier.end)
    }
}

/// A log without files that starts at `start`.
pub(crate) fn empty(
    dir: PathBuf,
    partition: TopicPartition,
    topic_id: TopicId,
    config: Arc<LogConfig>,
    start: Offset,
) -> Parts {
    Parts {
        cleaned: config.compact.then_some(start),
        dir,
        partition,
        topic_id,
        config,
        state: LogState::new(start, start, start),
        epochs: Epochs::default(),
        producers: Producers::default(),
        segments: VecDeque::new(),
        recovery_point: start,
        snapshot_end: start,
        owed_snapshots: Vec::new(),
        epochs_changed: false,
        has_epochs_file: false,
        names_unsynced: false,
        now_ms: 0,
    }
}

/// Opens a folder. Blocks.
pub(crate) fn open(mut opening: Opening<'_>) -> Result<(Parts, Recovered), OpenError> {
    let mut recovered = Recovered::default();
    let failed = |path: &Path, source: io::Error| OpenError::Io { path: path.to_owned(), source };
    if opening.config.compact {
        opening.cleaned.get_or_insert(opening.log_start);
    }
    let mut folder = Folder::list(opening.disk, &opening.dir, &mut recovered.removed)
        .map_err(|source| failed(&opening.dir, source))?;
    folder
        .drop_below(opening.disk, &opening.dir, opening.log_start, &mut recovered.removed)
        .map_err(|source| failed(&opening.dir, source))?;
    if folder.logs.is_empty() {
        let missed = opening.promised_end().filter(|promised| !opening.is_copied(*promised));
        if let Some(recovery_point) = missed {
            let (path, problem) = (opening.dir, "there is no segment".to_owned());
            return Err(OpenError::Quarantined { path, position: 0, recovery_point, problem });
        }
        keep_snapshots(opening.disk, &opening.dir, &mut folder.snapshots, &VecDeque::new())
            .map_err(|source| failed(&opening.dir, source))?;
        // It tells of records that are gone, and has to be right about those that come.
        let has_epochs_file = opening.disk.exists(&opening.dir.join(name::EPOCHS));
        let Opening { dir, partition, topic_id, config, log_start, high_watermark, .. } = opening;
        recovered.missing = (high_watermark - log_start).max(0);
        let parts = empty(dir, partition, topic_id, config, log_start);
        return Ok((Parts { has_epochs_file, ..parts }, recovered));
    }
    recovered.segments = folder.logs.len();
    opening.check_first_segment(folder.logs[0].0)?;
    let mut walk = Walk::new(&opening, &folder);
    walk.run(&mut recovered)?;
    let Walk { mut segments, mut epochs, mut epochs_changed, has_epochs_file, .. } = walk;
    let mut end = segments.back().map_or(opening.log_start, |last| last.end);
    let first = segments.front().map_or(opening.log_start, |first| first.base);
    if end < opening.log_start {
        // What was below the start is lost, and nothing above it ever was on disk: begin again there.
        for gone in segments.drain(..) {
            remove_segment(opening.disk, &opening.dir, gone.base)
                .map_err(|source| failed(&opening.dir, source))?;
        }
        opening.disk.sync_dir(&opening.dir).map_err(|source| failed(&opening.dir, source))?;
        end = opening.log_start;
    }
    recovered.missing = (opening.high_watermark - end).max(0);
    // Between its start and what is here, it is in the bucket, though a quorum that was recovered may not know that.
    let is_tiered = opening.tier.is_some() || opening.config.tiering.is_some();
    let is_there = match opening.tier {
        Some(tier) if first <= tier.end => true,
        Some(_) | None => is_tiered && opening.is_start_known,
    };
    let start = match is_there {
        true => opening.log_start.max(opening.tier.map_or(0, |tier| tier.start)).min(end),
        false => opening.log_start.max(first),
    };
    epochs_changed |= epochs.truncate_end(end) | epochs.truncate_start(start);
    let snapshots = &mut folder.snapshots;
    let loaded = keep_snapshots(opening.disk, &opening.dir, snapshots, &segments)
        .and_then(|()| {
            load_producers(opening.disk, &opening.dir, snapshots, &segments, opening.now_ms)
        })
        .map_err(|source| failed(&opening.dir, source))?;
    aborted::restore(&opening, &folder, &loaded, &mut segments)
        .map_err(|source| failed(&opening.dir, source))?;
    let state = LogState::new(start, end, opening.high_watermark);
    let mut producers = loaded.producers;
    producers.commit(state.high_watermark());
    let safe = if opening.was_clean { end } else { opening.recovery_point.unwrap_or(0) };
    let parts = Parts {
        state,
        epochs,
        producers,
        // Not raised to the start: what lies below it may be torn, and is in the same file.
        recovery_point: safe.min(end),
        cleaned: opening.cleaned.map(|cleaned| cleaned.min(end)),
        snapshot_end: loaded.owed.last().map_or(loaded.from, |(offset, _)| *offset),
        owed_snapshots: loaded.owed,
        epochs_changed,
        has_epochs_file,
        // One without records may have been made a moment before the end: nothing else tells that its name is on disk.
        names_unsynced: !opening.was_clean
            && segments.back().is_some_and(|last| safe < end || last.base == last.end),
        now_ms: opening.now_ms,
        segments,
        dir: opening.dir,
        partition: opening.partition,
        topic_id: opening.topic_id,
        config: opening.config,
    };
    Ok((parts, recovered))
}

/// The walk over a folder's segments, oldest first.
struct Walk<'a> {
    opening: &'a Opening<'a>,
    folder: &'a Folder,
    /// Everything below was flushed; all of it after a clean stop.
    safe: Offset,
    segments: VecDeque<Segment>,
    epochs: Epochs,
    epochs_changed: bool,
    has_epochs_file: bool,
}

impl<'a> Walk<'a> {
    fn new(opening: &'a Opening<'a>, folder: &'a Folder) -> Self {
        let safe = match opening.recovery_point {
            _ if opening.was_clean => Offset::MAX,
            Some(point) => point,
            None => 0,
        };
        Self {
            opening,
            folder,
            safe,
            segments: VecDeque::new(),
            epochs: Epochs::default(),
            epochs_changed: false,
            has_epochs_file: false,
        }
    }

    fn run(&mut self, recovered: &mut Recovered) -> Result<(), OpenError> {
        self.read_epochs();
        let told = self.epochs.clone();
        for (index, (base, len)) in self.folder.logs.iter().enumerate() {
            let next_base = self.folder.logs.get(index + 1).map(|(base, _)| *base);
            let mut found =
                segment::open(self.opening, self.folder, (*base, *len), next_base, self.safe)?;
            recovered.rebuilt.append(&mut found.rebuilt);
            recovered.verified_bytes += found.verified_bytes;
            let end = found.segment.end;
            // Beyond the recovery point the walk meets every batch, and the file may be older than they are.
            let mut met = self.safe.max(*base);
            for (epoch, run) in &found.epochs {
                self.epochs_changed |= self.epochs.skip(met..run.start, *epoch);
                met = met.max(run.end);
                // An epoch begins where the file says, not where the walk has met it first. A batch below the recovery point
                // that says to be older than the file tells has rotted: the file is written before that point moves.
                let has_rotted = told.epoch_of(run.start).is_some_and(|told| *epoch < told);
                let from = if has_rotted { run.start.max(self.safe) } else { run.start };
                self.epochs_changed |= self.epochs.confirm(*epoch, from, run.end);
            }
            let mut problem = found.problem;
            if let Some(next_base) = next_base
                && problem.is_none()
                && end != next_base
                && (!self.may_have_gap_before(next_base) || self.opening.is_copied(next_base))
            {
                problem =
                    Some(format!("ends at offset {end}, the next segment begins at {next_base}"));
            } else if next_base.is_none() && problem.is_none() {
                let lost = self.opening.promised_end().is_some_and(|promised| end < promised);
                problem = lost.then(|| format!("ends at offset {end}"));
            }
            let size = found.segment.size;
            self.segments.push_back(found.segment);
            let Some(problem) = problem else { continue };
            if next_base.is_some_and(|next_base| self.opening.is_copied(next_base)) {
                // A removal that was interrupted, or damage: the bucket has it, and all that lies before.
                self.forget(recovered).map_err(|source| self.io_error(source))?;
                continue;
            }
            let path = name::file(&self.opening.dir, *base, name::LOG);
            // Nobody misses what lies below the log's start.
            if end.max(self.opening.log_start) < self.safe {
                let recovery_point = self.opening.recovery_point.unwrap_or(end);
                return Err(OpenError::Quarantined {
                    path,
                    position: size,
                    recovery_point,
                    problem,
                });
            }
            let later = &self.folder.logs[index + 1..];
            let bytes = len - size + later.iter().map(|(_, len)| len).sum::<u64>();
            recovered.truncated = Some(Truncated { end, path, position: size, bytes, problem });
            self.cut(later).map_err(|source| self.io_error(source))?;
            break;
        }
        let end = self.segments.back().map_or(0, |last| last.end);
        if self.epochs.epoch_of(end - 1).is_none() {
            self.rebuild_epochs().map_err(|source| self.io_error(source))?;
        }
        Ok(())
    }

    /// The segments so far go: the log begins here behind them.
    fn forget(&mut self, recovered: &mut Recovered) -> io::Result<()> {
        for gone in self.segments.drain(..) {
            remove_segment(self.opening.disk, &self.opening.dir, gone.base)?;
            recovered.removed.push(format!("{:020}.{}", gone.base, name::LOG));
        }
        Ok(())
    }

    /// Older copies of compacted logs have gaps between their files, and so have Kafka's. Where nothing was flushed yet, a loss of
    /// power makes them as well.
    fn may_have_gap_before(&self, base: Offset) -> bool {
        self.opening.cleaned.is_some() && (self.opening.is_same_boot || base <= self.safe)
    }

    /// The last segment pushed ends where it is whole; those after it go.
    fn cut(&mut self, later: &[(Offset, u64)]) -> io::Result<()> {
        let (disk, dir) = (self.opening.disk, &self.opening.dir);
        for (base, _) in later.iter().rev() {
            remove_segment(disk, dir, *base)?;
        }
        let last = self.segments.back().expect("the caller pushed it");
        let file = disk.open(&name::file(dir, last.base, name::LOG), OpenMode::Write)?;
        file.set_len(last.size)?;
        file.sync_data()?;
        disk.sync_dir(dir)
    }

    /// If the epochs' file is not there, or damaged, none is known.
    fn read_epochs(&mut self) {
        let Ok(bytes) = self.opening.disk.read(&self.opening.dir.join(name::EPOCHS)) else {
            return;
        };
        self.has_epochs_file = true;
        let decoded = std::str::from_utf8(&bytes).ok().and_then(|text| Epochs::decode(text).ok());
        if decoded.is_none() {
            let path = self.opening.dir.join(name::EPOCHS);
            tracing::warn!(path = %path.display(), "corrupt leader epoch checkpoint; rebuilding it");
        }
        self.epochs = decoded.unwrap_or_default();
    }

    fn rebuild_epochs(&mut self) -> io::Result<()> {
        let mut epochs = Epochs::default();
        for segment in &self.segments {
            let path = name::file(&self.opening.dir, segment.base, name::LOG);
            let file = self.opening.disk.open(&path, OpenMode::Read)?;
            let offsets = segment.base..segment.end;
            let mut scan = Scan::new(&*file, 0, segment.size, offsets, Depth::Headers);
            while let Ok(seen) = scan.step()? {
                if seen.header.leader_epoch >= 0 {
                    epochs.assign(LeaderEpoch(seen.header.leader_epoch), seen.header.base_offset);
                }
            }
        }
        self.epochs = epochs;
        self.epochs_changed = true;
        Ok(())
    }

    fn io_error(&self, source: io::Error) -> OpenError {
        OpenError::Io { path: self.opening.dir.clone(), source }
    }
}
