//! The Raft state machine of the metadata log. Each entry names the state version that it was based
//! on. It is applied only if that is the current version, and is otherwise a no-op. All nodes agree
//! on this, because they apply the same entries to the same states.
//!
//! The state is in memory. Its snapshot is on disk, and the later entries are in the log.

use std::cell::Cell;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use broker_base::metadata::{Publisher, State, decode_records};
use bytes::Bytes;
use engine::BrokerId;
use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, RaftSnapshotBuilder};
use world::tasks::blocking;
use world::{Disk, Pool, World};

use super::codec::{Codec, MalformedData};
use super::disk_writer::DiskWriter;
use super::format::{FileKind, StoreError, seal, unseal};
use super::proposal::{LogId, Outcome, Proposal, StoredMembership, Types};

pub(crate) type Meta = openraft::type_config::alias::SnapshotMetaOf<Types>;
pub(crate) type Snapshot = openraft::type_config::alias::SnapshotOf<Types, Bytes>;

/// The metadata state, with its publisher and snapshot store.
pub(crate) struct StateMachine {
    node: BrokerId,
    publisher: Publisher,
    state: Arc<State>,
    last_applied: Option<LogId>,
    membership: StoredMembership,
    store: SnapshotStore,
    /// Bytes of records that were applied since the last snapshot.
    bytes_since_snapshot: Rc<Cell<u64>>,
    /// The number of applied bytes that makes a snapshot due.
    snapshot_threshold: u64,
}

/// The snapshot file.
#[derive(Clone)]
struct SnapshotStore {
    world: World,
    writer: DiskWriter,
    path: PathBuf,
    /// The last entry in the snapshot that was read or written. Locked during a write. A locally
    /// built snapshot may finish after a newer one has arrived from the leader.
    last_included: Arc<Mutex<Option<LogId>>>,
}

impl Codec for (Meta, Bytes) {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.last_log_id.write(out);
        self.0.last_membership.write(out);
        self.1.write(out);
    }

    fn read(from: &mut Bytes) -> Result<Self, MalformedData> {
        let meta = Meta { last_log_id: Codec::read(from)?, last_membership: Codec::read(from)? };
        Ok((meta, Codec::read(from)?))
    }
}

/// The space that a new snapshot and log may need while the old ones still exist.
const SNAPSHOT_SPACE_BYTES: u64 = 64 << 20;

impl SnapshotStore {
    async fn read(&self) -> Result<Option<Snapshot>, StoreError> {
        let (disk, path) = (Arc::clone(&self.world.disk), self.path.clone());
        let last_included = Arc::clone(&self.last_included);
        let work = move || {
            // A writer holds this lock for its whole write, so lock it only in the pool.
            let mut last_included = last_included.lock().expect("the lock is not poisoned");
            let read = disk.exists(&path).then(|| disk.read(&path)).transpose();
            let read = read.map_err(|source| StoreError::Io { path: path.clone(), source })?;
            let Some(bytes) = read else { return Ok(None) };
            let (meta, snapshot): (Meta, Bytes) = unseal(FileKind::Snapshot, &bytes.into(), &path)?;
            *last_included = (*last_included).max(meta.last_log_id);
            Ok(Some(Snapshot { meta, snapshot }))
        };
        blocking(&*self.world.tasks, Pool::Flush, work).await
    }

    /// Whether there is space for a snapshot and the rewritten log. A snapshot can be postponed,
    /// but one that fails stops the node.
    async fn has_space(&self) -> bool {
        let dir = self.path.parent().unwrap_or(&self.path).to_owned();
        let space = self.writer.run(move |disk| disk.space(&dir)).await;
        space.is_ok_and(|space| space.available >= SNAPSHOT_SPACE_BYTES.min(space.total / 10))
    }

    /// Replaces the stored snapshot, unless that is newer. Returns whether it was replaced.
    async fn replace(&self, meta: Meta, snapshot: Bytes) -> io::Result<bool> {
        let (path, last_included) = (self.path.clone(), Arc::clone(&self.last_included));
        let contents = (meta, snapshot);
        let work = move |disk: &dyn Disk| {
            let mut last_included = last_included.lock().expect("the lock is not poisoned");
            let last_log_id = contents.0.last_log_id;
            if *last_included > last_log_id {
                return Ok(false);
            }
            let bytes = seal(FileKind::Snapshot, &contents.to_bytes());
            disk.write_atomic(&path, &bytes)?;
            *last_included = last_log_id;
            Ok(true)
        };
        self.writer.run(work).await
    }
}

fn invalid_data(error: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error.to_string())
}

impl StateMachine {
    /// Starts from the published state, which is still empty. openraft then restores the snapshot
    /// in `dir` and applies the later entries.
    pub(crate) fn new(
        world: World,
        dir: &std::path::Path,
        node: BrokerId,
        publisher: Publisher,
        writer: DiskWriter,
    ) -> Self {
        let state = publisher.latest();
        let snapshot_threshold =
            state.settings.broker.metadata_log_max_record_bytes_between_snapshots;
        Self {
            node,
            publisher,
            last_applied: None,
            membership: StoredMembership::default(),
            store: SnapshotStore {
                world,
                writer,
                path: dir.join(FileKind::Snapshot.name()),
                last_included: Arc::default(),
            },
            bytes_since_snapshot: Rc::default(),
            snapshot_threshold: snapshot_threshold.unsigned_abs(),
            state,
        }
    }

    fn apply_one(&mut self, proposal: &Proposal) -> io::Result<Outcome> {
        self.add_bytes(proposal.records.len() as u64);
        if proposal.base_version != self.state.version {
            tracing::info!(
                decided_on = proposal.base_version,
                version = self.state.version,
                "discarded a metadata change that was based on outdated state"
            );
            return Ok(Outcome::Stale);
        }
        let records = decode_records(&proposal.records).map_err(invalid_data)?;
        Arc::make_mut(&mut self.state).apply(&records, self.node);
        self.publisher.retain_records(self.state.version, &proposal.records);
        Ok(Outcome::Applied)
    }

    fn add_bytes(&self, bytes: u64) {
        self.bytes_since_snapshot.set(self.bytes_since_snapshot.get().saturating_add(bytes));
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = Bytes;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.last_applied, self.membership.clone()))
    }

    async fn apply<Entries>(&mut self, mut entries: Entries) -> io::Result<()>
    where
        Entries: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin,
    {
        let mut responses = Vec::new();
        while let Some((entry, responder)) = entries.try_next().await? {
            let outcome = match entry.payload {
                EntryPayload::Blank => Outcome::Applied,
                EntryPayload::Normal(proposal) => self.apply_one(&proposal)?,
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership);
                    Outcome::Applied
                }
            };
            self.last_applied = Some(entry.log_id);
            responses.extend(responder.map(|responder| (responder, outcome)));
        }
        // Publish first, so that a caller sees its change in the state when it gets the response.
        self.publisher.publish(&self.state);
        for (responder, outcome) in responses {
            responder.send(outcome);
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        let is_due = force
            || (self.bytes_since_snapshot.get() >= self.snapshot_threshold
                && self.store.has_space().await);
        is_due.then(|| SnapshotBuilder {
            state: Arc::clone(&self.state),
            meta: Meta { last_log_id: self.last_applied, last_membership: self.membership.clone() },
            store: self.store.clone(),
            bytes: self.bytes_since_snapshot.get(),
            bytes_since_snapshot: Rc::clone(&self.bytes_since_snapshot),
        })
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.try_create_snapshot_builder(true).await.expect("a forced snapshot is always due")
    }

    async fn install_snapshot(&mut self, meta: &Meta, snapshot: Bytes) -> io::Result<()> {
        let stored = self.store.read().await.map_err(invalid_data)?;
        if stored.is_none_or(|stored| stored.meta != *meta) {
            self.store.replace(meta.clone(), snapshot.clone()).await?;
        }
        Arc::make_mut(&mut self.state).restore(snapshot, self.node).map_err(invalid_data)?;
        self.last_applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.bytes_since_snapshot.set(0);
        self.publisher.publish(&self.state);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.store.read().await.map_err(invalid_data)
    }
}

/// Writes a state as a snapshot while later entries are applied.
pub(crate) struct SnapshotBuilder {
    state: Arc<State>,
    meta: Meta,
    store: SnapshotStore,
    /// The bytes of records that the snapshot covers.
    bytes: u64,
    bytes_since_snapshot: Rc<Cell<u64>>,
}

impl RaftSnapshotBuilder<Types> for SnapshotBuilder {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let snapshot = self.state.to_snapshot();
        if self.store.replace(self.meta.clone(), snapshot.clone()).await? {
            self.bytes_since_snapshot
                .set(self.bytes_since_snapshot.get().saturating_sub(self.bytes));
        }
        Ok(Snapshot { meta: self.meta.clone(), snapshot })
    }
}
