//! Tracks the lineage of a node's metadata: the history of the metadata log since the quorum was
//! formed or last recovered.
//!
//! Each recovery from a lost majority of voters starts a new lineage (`recover.rs`), which lacks
//! any entries that only the lost voters had. Voters of different lineages reject each other's
//! messages. A voter that learns of a newer lineage is superseded, and rejoins as if its disk were
//! new. Until it has learned that lineage's ID, it rejects all others: with an empty log, it would
//! otherwise vote for a node that has not heard of the recovery.

use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use error_report::{ErrorReport, hinted};
use openraft::async_runtime::watch::WatchReceiver;
use wire::Uuid;
use world::tasks::blocking;
use world::{Disk, Pool, World};

use super::Core;
use super::codec::{Codec, MalformedData};
use super::format::{FileKind, StoreError, seal, unseal};

/// How often to check whether this node's lineage is superseded.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Exists while a recovery is writing, when the files may be inconsistent.
const RECOVERING_MARKER: &str = "quorum.recovering";
/// Exists when the node's lineage is superseded. Its files must be moved aside before they are
/// opened.
const SUPERSEDED_MARKER: &str = "quorum.over";
/// The number of low bits of a state version that count metadata changes. The higher bits count
/// recoveries, so all versions of a lineage exceed those of earlier lineages.
const VERSION_BITS: u32 = 40;

/// Identifies the quorum log since its formation or last recovery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lineage {
    /// The number of recoveries, including the one that started this lineage.
    pub(super) recoveries: u32,
    /// The unique ID of the last recovery, or zero if there was none or it is not known yet.
    pub(super) id: Uuid,
}

/// The relation of another lineage to this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    Same,
    /// The other lineage supersedes this one.
    Newer,
    /// This lineage supersedes the other one.
    Older,
    /// Two independent recoveries have the same count.
    Conflicting,
}

impl Lineage {
    pub(super) fn relation_of(self, other: Self) -> Relation {
        match other.recoveries.cmp(&self.recoveries) {
            std::cmp::Ordering::Greater => Relation::Newer,
            std::cmp::Ordering::Less => Relation::Older,
            std::cmp::Ordering::Equal if other.id == self.id => Relation::Same,
            std::cmp::Ordering::Equal if self.is_unknown() => Relation::Newer,
            std::cmp::Ordering::Equal => Relation::Conflicting,
        }
    }

    /// Whether this stands for any lineage with at least this many recoveries.
    pub(super) fn is_unknown(self) -> bool {
        self.recoveries > 0 && self.id == Uuid::ZERO
    }

    /// Returns the unknown lineage that has superseded this one.
    fn successor(self) -> Self {
        Self { recoveries: self.recoveries + u32::from(!self.is_unknown()), id: Uuid::ZERO }
    }

    /// Returns the state version at which this lineage starts.
    pub(super) fn first_version(self) -> u64 {
        u64::from(self.recoveries) << VERSION_BITS
    }
}

impl Codec for Lineage {
    fn write(&self, out: &mut Vec<u8>) {
        u64::from(self.recoveries).write(out);
        self.id.write(out);
    }

    fn read(from: &mut Bytes) -> Result<Self, MalformedData> {
        let (recoveries, id) = <(u64, Uuid)>::read(from)?;
        let recoveries = u32::try_from(recoveries).map_err(|_| MalformedData("history"))?;
        Ok(Self { recoveries, id })
    }
}

/// Reads the lineage of the files in `dir`.
pub(super) fn read(disk: &dyn Disk, dir: &Path) -> Result<Lineage, StoreError> {
    let path = dir.join(FileKind::Lineage.name());
    if !disk.exists(&path) {
        return Ok(Lineage::default());
    }
    let bytes = disk.read(&path).map_err(|source| StoreError::Io { path: path.clone(), source })?;
    unseal(FileKind::Lineage, &bytes.into(), &path)
}

/// Writes the lineage file atomically.
pub(super) fn write(disk: &dyn Disk, dir: &Path, lineage: Lineage) -> io::Result<()> {
    disk.write_atomic(
        &dir.join(FileKind::Lineage.name()),
        &seal(FileKind::Lineage, &lineage.to_bytes()),
    )
}

/// Creates or removes the marker of a recovery in progress.
pub(super) fn mark_recovering(disk: &dyn Disk, dir: &Path, in_progress: bool) -> io::Result<()> {
    let path = dir.join(RECOVERING_MARKER);
    if in_progress {
        return disk.write_atomic(&path, b"");
    }
    disk.remove_file(&path)?;
    disk.sync_dir(dir)
}

/// Rejects the files of an interrupted recovery.
pub(super) fn check_recovery_finished(disk: &dyn Disk, dir: &Path) -> Result<(), StoreError> {
    match disk.exists(&dir.join(RECOVERING_MARKER)) {
        true => Err(StoreError::RecoveryInterrupted { path: dir.to_owned() }),
        false => Ok(()),
    }
}

/// Whether the files in `dir` predate a recovery, and must be discarded before they are opened.
pub fn is_superseded(disk: &dyn Disk, dir: &Path) -> bool {
    disk.exists(&dir.join(SUPERSEDED_MARKER))
}

/// Moves the quorum's files in `dir` aside, so that the node fetches the metadata again.
pub fn discard_metadata(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    if !disk.exists(dir) {
        return Ok(());
    }
    move_aside(disk, dir)?;
    end_superseded(disk, dir)
}

/// Like [`discard_metadata`], but the node then accepts only the metadata of a later recovery.
pub fn discard_superseded(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    // A damaged file must not keep the node from rejoining.
    let superseded = read(disk, dir).unwrap_or_default();
    move_aside(disk, dir)?;
    write(disk, dir, superseded.successor())?;
    end_superseded(disk, dir)
}

fn move_aside(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    for kind in FileKind::ALL {
        let path = dir.join(kind.name());
        if disk.exists(&path) {
            disk.rename(&path, &dir.join(format!("{}.over", kind.name())))?;
        }
    }
    disk.sync_dir(dir)
}

/// Removes the marker of a superseded lineage, if there is one.
pub(super) fn end_superseded(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    if is_superseded(disk, dir) {
        disk.remove_file(&dir.join(SUPERSEDED_MARKER))?;
        disk.sync_dir(dir)?;
    }
    Ok(())
}

/// This node's lineage, and whether it is superseded.
pub(super) struct LineageStore {
    world: World,
    dir: PathBuf,
    current: Cell<Lineage>,
    /// A node that knows a newer lineage.
    successor: Cell<Option<u64>>,
    /// Set after the attempt to write the superseded marker.
    is_superseded: Cell<bool>,
}

impl LineageStore {
    pub(super) fn open(world: World, dir: &Path) -> Result<Self, StoreError> {
        let current = Cell::new(read(&*world.disk, dir)?);
        let (successor, is_superseded) = (Cell::default(), Cell::default());
        Ok(Self { world, dir: dir.to_owned(), current, successor, is_superseded })
    }

    /// Returns the quorum's directory.
    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the data directory that contains the quorum's directory.
    pub(super) fn data_dir(&self) -> Option<&Path> {
        self.dir.parent()
    }

    pub(super) fn current(&self) -> Lineage {
        self.current.get()
    }

    /// Records that node `id` knows a newer lineage.
    pub(super) fn mark_superseded(&self, id: u64) {
        self.successor.set(Some(id));
    }

    /// Returns the error to report if this node's lineage is superseded.
    pub(super) fn superseded_reason(&self) -> Option<ErrorReport> {
        if !self.is_superseded.get() {
            return None;
        }
        let id = self.successor.get()?;
        let reason = hinted(
            format!(
                "node {id} reports that the quorum was recovered, and this node's metadata \
                 predates the recovery"
            ),
            "restart this node to move the old metadata aside and rejoin",
        );
        Some(reason)
    }

    /// Adopts another lineage. Call it before storing any of that lineage's data.
    pub(super) async fn adopt(&self, lineage: Lineage) -> io::Result<()> {
        let (disk, dir) = (Arc::clone(&self.world.disk), self.dir.clone());
        let work = move || write(&*disk, &dir, lineage);
        blocking(&*self.world.tasks, Pool::Flush, work).await?;
        self.current.set(lineage);
        Ok(())
    }
}

/// Waits until this node's lineage is superseded, then writes the marker and reports the failure.
pub(super) async fn watch(core: Core) {
    let store = &core.lineage_store;
    while store.successor.get().is_none() {
        core.world.clock.sleep(POLL_INTERVAL).await;
    }
    let (disk, path) = (Arc::clone(&core.world.disk), store.dir.join(SUPERSEDED_MARKER));
    let marked = blocking(&*core.world.tasks, Pool::Flush, move || disk.write_atomic(&path, b""));
    if let Err(error) = marked.await {
        tracing::error!(
            %error,
            "cannot record that this node's metadata predates a quorum recovery"
        );
    }
    store.is_superseded.set(true);
    core.leadership_changed.notify_one();
}

/// Whether this node is the only voter.
pub(super) fn is_only_voter(core: &Core) -> bool {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    metrics.membership_config.voter_ids().eq([core.identity.id()])
}

#[cfg(test)]
mod tests {
    use wire::Uuid;

    use super::{Lineage, Relation};

    #[test]
    fn lineage_with_more_recoveries_is_newer() {
        let lineage = |recoveries, id| Lineage { recoveries, id: Uuid([id; 16]) };
        let relation = |local: Lineage, other| local.relation_of(other);
        assert_eq!(relation(Lineage::default(), Lineage::default()), Relation::Same);
        assert_eq!(relation(lineage(1, 5), lineage(1, 5)), Relation::Same);
        assert_eq!(relation(lineage(1, 5), lineage(2, 4)), Relation::Newer);
        assert_eq!(relation(lineage(1, 5), Lineage::default()), Relation::Older);
        assert_eq!(relation(lineage(1, 5), lineage(1, 6)), Relation::Conflicting);
        let unknown = lineage(1, 5).successor();
        assert_eq!(unknown.successor(), unknown);
        assert_eq!(relation(unknown, lineage(1, 5)), Relation::Older);
        assert_eq!(relation(unknown, lineage(2, 4)), Relation::Newer);
        assert!(lineage(1, 0).first_version() > u64::from(u32::MAX));
        assert!(
            lineage(2, 0).first_version() > lineage(1, 0).first_version() + u64::from(u32::MAX)
        );
    }
}
