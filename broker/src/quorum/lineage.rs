//! Which history the metadata of a node belong to. The first begins when the quorum is formed, another one
//! whenever it is recovered from what a lost majority has left (`recover.rs`): what that majority may have
//! decided is no part of it. Voters of different histories do not listen to each other; one whose own is over
//! starts over, as if its disk were new.

use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use wire::Uuid;
use world::tasks::blocking;
use world::{Disk, Pool, World};

use super::Core;
use super::codec::{Codec, MalformedData};
use super::format::{FileKind, StoreError, seal, unseal};

/// How often it is looked at whether this node's history is over.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// There while a recovery writes: the files may not belong together.
const RECOVERING_MARKER: &str = "quorum.recovering";
/// There when the node's history is over: its files are to be set aside before anything else.
const SUPERSEDED_MARKER: &str = "quorum.over";
/// How many of the bits of a version count decisions; those above count recoveries. So the versions of a
/// history are all higher than those of the histories before.
const VERSION_BITS: u32 = 40;

/// A history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lineage {
    /// How often the quorum was recovered before and with it.
    pub(super) recoveries: u32,
    /// The last of these recoveries; zero if there was none.
    pub(super) id: Uuid,
}

/// What another history is to one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    Same,
    /// It goes on where this one has ended.
    Newer,
    /// It has ended.
    Older,
    /// Both go on from the same one: two recoveries did not know of each other.
    Conflicting,
}

impl Lineage {
    pub(super) fn relation_of(self, other: Self) -> Relation {
        match other.recoveries.cmp(&self.recoveries) {
            std::cmp::Ordering::Greater => Relation::Newer,
            std::cmp::Ordering::Less => Relation::Older,
            std::cmp::Ordering::Equal if other.id == self.id => Relation::Same,
            std::cmp::Ordering::Equal => Relation::Conflicting,
        }
    }

    /// The version of the state that it begins with.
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

/// Reads the history that a folder's files belong to.
pub(super) fn read(disk: &dyn Disk, dir: &Path) -> Result<Lineage, StoreError> {
    let path = dir.join(FileKind::Lineage.name());
    if !disk.exists(&path) {
        return Ok(Lineage::default());
    }
    let bytes = disk.read(&path).map_err(|source| StoreError::Io { path: path.clone(), source })?;
    unseal(FileKind::Lineage, &bytes.into(), &path)
}

/// Writes it.
pub(super) fn write(disk: &dyn Disk, dir: &Path, lineage: Lineage) -> io::Result<()> {
    disk.write_atomic(
        &dir.join(FileKind::Lineage.name()),
        &seal(FileKind::Lineage, &lineage.to_bytes()),
    )
}

/// Marks the files as in the middle of a recovery, or not any more.
pub(super) fn mark_recovering(disk: &dyn Disk, dir: &Path, in_progress: bool) -> io::Result<()> {
    let path = dir.join(RECOVERING_MARKER);
    if in_progress {
        return disk.write_atomic(&path, b"");
    }
    disk.remove_file(&path)?;
    disk.sync_dir(dir)
}

/// Looks at a folder before it is opened: refuses a recovery that is half done, and sets aside what belongs
/// to a history that is over.
pub(super) fn prepare(disk: &dyn Disk, dir: &Path) -> Result<(), StoreError> {
    let recovering = dir.join(RECOVERING_MARKER);
    if disk.exists(&recovering) {
        return Err(StoreError::RecoveryInterrupted { path: dir.to_owned() });
    }
    let superseded = dir.join(SUPERSEDED_MARKER);
    if !disk.exists(&superseded) {
        return Ok(());
    }
    let set_aside = || {
        for kind in FileKind::ALL {
            let path = dir.join(kind.name());
            if disk.exists(&path) {
                disk.rename(&path, &dir.join(format!("{}.over", kind.name())))?;
            }
        }
        disk.sync_dir(dir)?;
        disk.remove_file(&superseded)?;
        disk.sync_dir(dir)
    };
    set_aside().map_err(|source| StoreError::Io { path: dir.to_owned(), source })?;
    tracing::warn!(
        folder = %dir.display(),
        "the quorum was recovered on another node; moved this node's metadata aside to fetch it \
         again"
    );
    Ok(())
}

/// The history of this node, and whether it is over.
pub(super) struct LineageStore {
    world: World,
    dir: PathBuf,
    current: Cell<Lineage>,
    /// Who knows a newer one.
    successor: Cell<Option<u64>>,
    /// Whether it is on disk that the own one is over.
    is_superseded: Cell<bool>,
}

impl LineageStore {
    pub(super) fn open(world: World, dir: &Path) -> Result<Self, StoreError> {
        let current = Cell::new(read(&*world.disk, dir)?);
        let (successor, is_superseded) = (Cell::default(), Cell::default());
        Ok(Self { world, dir: dir.to_owned(), current, successor, is_superseded })
    }

    /// The quorum's folder.
    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// The data directory that it is in.
    pub(super) fn data_dir(&self) -> Option<&Path> {
        self.dir.parent()
    }

    pub(super) fn current(&self) -> Lineage {
        self.current.get()
    }

    /// Node `id` knows a newer history.
    pub(super) fn mark_superseded(&self, id: u64) {
        self.successor.set(Some(id));
    }

    /// Why this node takes part no more, if it is so.
    pub(super) fn superseded_reason(&self) -> Option<Arc<str>> {
        let id = self.successor.get().filter(|_| self.is_superseded.get())?;
        let reason = format!(
            "node {id} reports that the quorum was recovered, and this node's metadata predates \
             the recovery; hint: restart this node to move the old metadata aside and rejoin"
        );
        Some(reason.into())
    }

    /// Takes on another history, before anything of it is stored.
    pub(super) async fn adopt(&self, lineage: Lineage) -> io::Result<()> {
        let (disk, dir) = (Arc::clone(&self.world.disk), self.dir.clone());
        let work = move || write(&*disk, &dir, lineage);
        blocking(&*self.world.tasks, Pool::Flush, work).await?;
        self.current.set(lineage);
        Ok(())
    }
}

/// Ends this node's part in the quorum once it is heard that its history is over.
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
        assert!(lineage(1, 0).first_version() > u64::from(u32::MAX));
        assert!(
            lineage(2, 0).first_version() > lineage(1, 0).first_version() + u64::from(u32::MAX)
        );
    }
}
