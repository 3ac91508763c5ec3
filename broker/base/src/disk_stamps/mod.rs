//! The stamp of this node's disk, and those that it has seen of the other nodes' disks (ADR 0053).
//!
//! [`engine::disk_history`] compares them. The quorum and the bucket's owner check act on the result.

mod file;
mod markers;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use engine::BrokerId;
use engine::disk_history::{BucketVerdict, StoredStamp, judge_stored_stamp};
use engine::metadata::ClusterIncarnation;
use error_report::{ErrorReport, hinted};
use storage::LogDir;
use wire::private::stamps::{DiskStamp, Stamps};
use wire::{TaggedFields, Uuid};
use world::sync::lock;
use world::tasks::blocking;
use world::{Pool, World, watch};

use self::file::Content;
pub use self::file::FILE;
pub use self::markers::{accept_as_is, copy_marker, end_rejoin, is_rejoining, must_give_up};

/// The maximum number of other nodes whose stamps are remembered.
const SEEN_MAX: usize = 1000;

/// Why a node must not run on its disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyError {
    /// The original runs at this address, or at an unknown one.
    InUse(Option<String>),
    /// The running cluster has seen a later state of this disk. The node rejoins at its next start.
    BehindCluster,
    /// The bucket has seen a later state of this disk.
    BehindBucket,
    /// Another copy of this disk was recovered before. It takes this many more recoveries to succeed it.
    RecoveredBefore(u64),
    /// This node has seen a later state of the disk of this quorum leader.
    AheadOfCluster(BrokerId),
}

impl CopyError {
    /// Describes the error of the data directory `dir`.
    pub fn describe(&self, dir: &Path) -> ErrorReport {
        let clone =
            "to run a clone beside the original, set klamm.clone.of to the original's cluster id";
        let recover =
            format!("`klamm cluster recover --from-snapshot --data-dir {}`", dir.display());
        let (path, marker) = (dir.display(), copy_marker(dir));
        match self {
            Self::InUse(address) => hinted(
                format!(
                    "{path} is a copy of a disk that is in use{}",
                    address.as_ref().map(|it| format!(" at {it}")).unwrap_or_default()
                ),
                format!("{clone}; if the original is gone for good, delete {}", marker.display()),
            ),
            Self::BehindCluster => hinted(
                format!("{path} is an older copy of this node's disk"),
                "start the node again, and it rejoins as with a new disk",
            ),
            Self::BehindBucket => hinted(
                format!(
                    "{path} is an older copy of this node's disk, such as a snapshot, and the \
                     bucket has newer data"
                ),
                format!(
                    "to continue the cluster from snapshots, stop all nodes and run {recover} \
                     on the voter with the newest one; {clone}"
                ),
            ),
            Self::RecoveredBefore(count) => hinted(
                format!(
                    "{path} is from a snapshot that has been restored before, and the bucket \
                     belongs to that restore"
                ),
                format!(
                    "stop all nodes and repeat {recover} on the same voter (runs needed: {count})"
                ),
            ),
            Self::AheadOfCluster(leader) => hinted(
                format!(
                    "{path} is newer than the running cluster, whose node {leader} has started \
                     from an older copy of its disk"
                ),
                format!("stop all nodes and run {recover} on the voter with the newest disk"),
            ),
        }
    }
}

/// The stamps of this process. Any thread may use it.
pub struct DiskStamps {
    world: World,
    dir: PathBuf,
    directory: Uuid,
    process: i64,
    /// The processes that joined the cluster with this disk before, as far as it remembers.
    earlier_processes: Vec<i64>,
    is_file_copy: bool,
    state: Mutex<State>,
    /// Held during a write, so that the file never goes back.
    writing: Mutex<()>,
    refusal: watch::Sender<Option<ErrorReport>>,
}

struct State {
    content: Content,
    /// The broker epoch of the first registration, once this process has joined the cluster.
    broker_epoch: Option<i64>,
    /// The last stamp of this process that is on the disk. No later one may be announced.
    synced: Option<DiskStamp>,
    is_older_copy: bool,
}

impl DiskStamps {
    /// Reads the history in a data directory, which has the ID `directory`. It blocks.
    pub fn open(world: &World, log_dir: &LogDir, directory: Uuid) -> io::Result<Self> {
        let dir = log_dir.path();
        let stored = Content::read(&*world.disk, dir)?;
        let file_id = world.disk.file_id(dir).unwrap_or(0);
        let is_file_copy = stored.file_id != 0 && file_id != 0 && stored.file_id != file_id;
        // A snapshot of a running node cannot be told from its disk after a power loss.
        let is_like_snapshot = !log_dir.was_clean() && (is_file_copy || !log_dir.is_same_boot());
        let may_be_copy =
            stored.may_be_copy || (is_like_snapshot && !stored.history.stamps.is_empty());
        Ok(Self {
            world: world.clone(),
            dir: dir.to_owned(),
            directory,
            process: world.rng.next_u64("process-id").cast_signed(),
            earlier_processes: stored.history.stamps.iter().map(|it| it.process).collect(),
            is_file_copy,
            state: Mutex::new(State {
                content: Content { file_id, may_be_copy, ..stored },
                broker_epoch: None,
                synced: None,
                is_older_copy: false,
            }),
            writing: Mutex::default(),
            refusal: watch::channel(None).0,
        })
    }

    /// Returns the directory ID.
    pub fn directory(&self) -> Uuid {
        self.directory
    }

    /// Returns the random ID of this process.
    pub fn process(&self) -> i64 {
        self.process
    }

    /// Returns the IDs of the last processes that joined the cluster with this disk.
    pub fn earlier_processes(&self) -> &[i64] {
        &self.earlier_processes
    }

    /// Whether this disk could be a snapshot of one that is still in use.
    pub fn may_be_copy(&self) -> bool {
        lock(&self.state).content.may_be_copy
    }

    /// Records that no original runs. The next write stores it.
    pub fn confirm_as_only_copy(&self) {
        lock(&self.state).content.may_be_copy = false;
    }

    /// Whether the directory was copied file by file since the last process wrote its stamp.
    pub fn is_file_copy(&self) -> bool {
        self.is_file_copy
    }

    /// Records that this process has registered and opened its logs. Its stamp then advances.
    pub fn join(&self, broker_epoch: i64) {
        lock(&self.state).broker_epoch = Some(broker_epoch);
    }

    pub fn has_joined(&self) -> bool {
        lock(&self.state).broker_epoch.is_some()
    }

    /// Advances the stamp on the disk, and returns it. Does nothing unless this process has joined.
    pub async fn advance(self: &Arc<Self>) -> io::Result<Option<DiskStamp>> {
        let stamps = Arc::clone(self);
        // This pool's jobs are short, so the write does not wait behind bulk work.
        blocking(&*self.world.tasks, Pool::Journal, move || stamps.write_next()).await
    }

    fn write_next(&self) -> io::Result<Option<DiskStamp>> {
        let _writing = lock(&self.writing);
        let mut state = lock(&self.state);
        let Some(broker_epoch) = state.broker_epoch else { return Ok(None) };
        let last = state.content.history.stamps.last().filter(|it| it.process == self.process);
        let count = last.map_or(1, |last| last.count + 1);
        let stamp =
            DiskStamp { directory: self.directory, broker_epoch, process: self.process, count };
        state.content.history.advance(stamp);
        let (content, is_first) = (state.content.clone(), state.synced.is_none());
        drop(state);
        content.write(&*self.world.disk, &self.dir)?;
        if is_first {
            self.world.disk.sync_dir(&self.dir)?;
        }
        lock(&self.state).synced = Some(stamp);
        Ok(Some(stamp))
    }

    /// Returns the stamps for a request to `peer`.
    pub fn for_request(&self, peer: BrokerId) -> Stamps {
        let state = lock(&self.state);
        let seen = state.content.seen.get(&peer).copied();
        Stamps { process: self.process, own: state.synced, seen, is_behind: false }
    }

    /// Returns the stamps for the response to a request from `peer`.
    pub fn for_response(&self, peer: BrokerId, request: &Stamps) -> Stamps {
        Stamps { is_behind: self.is_behind(request), ..self.for_request(peer) }
    }

    /// Whether the sender of `stamps` has seen a state that this disk never reached, or the disk that
    /// has replaced it.
    pub fn is_behind(&self, stamps: &Stamps) -> bool {
        let Some(seen) = stamps.seen else { return false };
        let state = lock(&self.state);
        let history = &state.content.history;
        // A running node may have taken its place back.
        let is_starting = state.broker_epoch.is_none();
        history.is_behind(self.directory, &seen)
            || (is_starting && history.is_replaced(self.directory, &seen))
    }

    /// Returns the stamps in a quorum message to this node, after comparing its disk with them.
    pub fn receive(&self, fields: &TaggedFields) -> Option<Stamps> {
        let stamps = Stamps::of(fields)?;
        // Once this node has joined, it is the sender that does not fit the cluster.
        if !self.has_joined() && self.is_behind(&stamps) {
            lock(&self.state).is_older_copy = true;
        }
        Some(stamps)
    }

    /// Whether a message has shown that this node is starting on an older copy of its disk. It has
    /// then forgotten votes and entries, and must take no part in the quorum.
    pub fn is_older_copy(&self) -> bool {
        lock(&self.state).is_older_copy
    }

    /// Remembers the stamp of a node that has joined the cluster. The next write stores it.
    pub fn remember(&self, peer: BrokerId, stamp: DiskStamp) {
        let seen = &mut lock(&self.state).content.seen;
        if seen.len() < SEEN_MAX || seen.contains_key(&peer) {
            seen.insert(peer, stamp);
        }
    }

    /// Records that a disk has lost something, although its stamp may not show that.
    pub fn remember_loss(&self, peer: BrokerId, directory: Uuid) {
        let seen = &mut lock(&self.state).content.seen;
        if let Some(stamp) = seen.get_mut(&peer).filter(|it| it.directory == directory) {
            stamp.count = DiskStamp::LOST;
        }
    }

    /// Forgets the nodes for which `is_member` is false.
    pub fn retain_peers(&self, is_member: impl Fn(BrokerId) -> bool) {
        lock(&self.state).content.seen.retain(|id, _| is_member(*id));
    }

    /// Compares this disk with its stamp in the bucket.
    pub fn judge(
        &self,
        stored: Option<&StoredStamp>,
        incarnation: ClusterIncarnation,
    ) -> BucketVerdict {
        judge_stored_stamp(stored, &lock(&self.state).content.history, self.process, incarnation)
    }

    /// Stops the node, and returns the reason.
    pub async fn refuse(self: &Arc<Self>, error: CopyError) -> ErrorReport {
        let reason = error.describe(&self.dir);
        let stamps = Arc::clone(self);
        let record = move || stamps.record_refusal(&error);
        if let Err(error) = blocking(&*self.world.tasks, Pool::Journal, record).await {
            tracing::error!(%error, "cannot record that the data directory is a copy");
        }
        self.refusal.send(Some(reason.clone()));
        reason
    }

    fn record_refusal(&self, error: &CopyError) -> io::Result<()> {
        let disk = &*self.world.disk;
        match error {
            CopyError::InUse(_) => markers::mark_as_copy(disk, &self.dir),
            CopyError::BehindCluster => markers::mark_for_rejoin(disk, &self.dir, self.directory),
            CopyError::AheadOfCluster(_) | CopyError::RecoveredBefore(_) => Ok(()),
            CopyError::BehindBucket => {
                // Otherwise the stamps of a crash loop would push out those that show the copy's age.
                let _writing = lock(&self.writing);
                let mut state = lock(&self.state);
                state.broker_epoch = None;
                let own = state.content.history.stamps.pop_if(|it| it.process == self.process);
                let content = state.content.clone();
                drop(state);
                own.map_or(Ok(()), |_| content.write(disk, &self.dir))
            }
        }
    }

    /// Returns the reason why the node must stop, if there is one.
    pub fn refusal(&self) -> Option<ErrorReport> {
        self.refusal.borrow().clone()
    }

    /// Completes with the reason when the node must stop.
    pub fn refused(&self) -> impl Future<Output = ErrorReport> + use<> {
        let mut refusal = self.refusal.subscribe();
        async move {
            loop {
                if let Some(reason) = refusal.borrow_and_update().clone() {
                    return reason;
                }
                if refusal.changed().await.is_err() {
                    return std::future::pending().await;
                }
            }
        }
    }
}
