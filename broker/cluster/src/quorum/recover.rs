//! Recovers the quorum from one stopped voter: after a majority of the voters' disks is permanently
//! lost, or from snapshots. Only an administrator asks for this, with `klamm cluster recover` or
//! `klamm.clone.of`.
//!
//! The node becomes the only voter, in a later term and a new history of the metadata log, called a
//! lineage (`lineage.rs`). Its whole log is applied, including entries not known to be committed,
//! because the lost majority may have committed them. Anything that majority committed beyond this
//! log is lost. The other nodes rejoin like brokers with new disks.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use broker_base::data_dir::{DataDir, DataDirError};
use broker_base::disk_stamps;
use broker_base::metadata::{RecordsError, State, decode_records};
use bytes::Bytes;
use config::{Properties, Settings};
use engine::BrokerId;
use engine::metadata::{Image, Record};
use error_report::{ErrorReport, ToReport, hinted};
use openraft::EntryPayload;
use wire::Uuid;
use world::{Disk, OpenMode, World};

use super::codec::Codec;
use super::format::{FileKind, StoreError, log_header, salvage, scan, seal, unseal};
use super::lineage::{self, Lineage};
use super::proposal::{Entry, LogId, Membership, StoredMembership, Vote, Voter};
use super::state_machine::Meta;
use super::transport::{broker_id_of, raft_id};

/// The error of a quorum recovery.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_report())]
pub enum RecoverError {
    /// The path is not a data directory, or is in use.
    DataDir(#[from] DataDirError),
    /// The metadata cannot be read.
    Store(ErrorReport),
    /// The directory has no metadata.
    NoMetadata(PathBuf),
    /// An I/O operation on the quorum's files failed.
    Io {
        /// The quorum's directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

impl ToReport for RecoverError {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::DataDir(error) => error.to_report(),
            Self::Store(error) => error.to_report(),
            Self::NoMetadata(path) => hinted(
                format!(
                    "{} holds no metadata: its broker was not a voter, or the disk is new",
                    path.display()
                ),
                "recover on the broker that reports the loss of a majority",
            ),
            Self::Io { path, source } => {
                hinted(format!("{}: {source}", path.display()), "run it again, nothing is lost")
            }
        }
    }
}

impl From<StoreError> for RecoverError {
    fn from(error: StoreError) -> Self {
        Self::Store(error.to_report())
    }
}

impl From<RecordsError> for RecoverError {
    fn from(error: RecordsError) -> Self {
        Self::Store(error.to_report())
    }
}

/// What has happened to the cluster's disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryKind {
    /// The other voters have lost theirs.
    LostMajority,
    /// Any of them may be an older copy, so each partition continues from its best log.
    Snapshots,
}

/// A summary of a stopped broker's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryInfo {
    pub cluster_id: String,
    /// The broker's node ID.
    pub node: i32,
    /// The metadata offset: the number of changes since the quorum was formed or last recovered.
    pub version: u64,
    /// The latest known term.
    pub term: u64,
    /// When the quorum's files were last written, in Unix milliseconds.
    pub changed_ms: i64,
    /// The number of earlier recoveries.
    pub recoveries: u32,
    /// The last known voters.
    pub voters: Vec<i32>,
    /// The known brokers, and whether each was last known to be unfenced.
    pub brokers: Vec<(i32, bool)>,
    /// The number of partitions in the cluster.
    pub partitions: usize,
    /// The number of partitions for which this broker is in neither the ISR nor the ELR. They have
    /// no leader until their own brokers return.
    pub without_local_copy: usize,
    /// Whether the metadata log is corrupt or truncated, so that its latest changes are lost.
    pub is_log_damaged: bool,
}

/// A data directory from which a cluster can be recovered. It stays locked until this is dropped.
pub struct Recovery {
    world: World,
    data_dir: DataDir,
    node: BrokerId,
    lineage: Lineage,
    state: State,
    last: LogId,
    voter: Voter,
    info: RecoveryInfo,
}

/// The result of replaying the snapshot and log.
struct ReplayResult {
    state: State,
    last: Option<LogId>,
    membership: Membership,
}

impl Recovery {
    /// Reads the metadata in a stopped broker's data directory, without changing it.
    ///
    /// # Errors
    /// Fails if the directory is in use, is corrupt or has no metadata.
    pub fn open(world: &World, path: &Path) -> Result<Self, RecoverError> {
        let (data_dir, node) = DataDir::open_existing(world, path)?;
        Self::read(world, data_dir, node)
    }

    fn read(world: &World, data_dir: DataDir, node: BrokerId) -> Result<Self, RecoverError> {
        let dir = data_dir.metadata_dir();
        let disk = &*world.disk;
        let lineage = lineage::read(disk, &dir)?;
        let vote: Option<Vote> = match read(disk, &dir, FileKind::Vote)? {
            // A new lineage starts, so the term of the last entry can replace a corrupt vote.
            Some((bytes, path)) => unseal(FileKind::Vote, &bytes, &path).ok(),
            None => None,
        };
        let ReplayResult { state, last, membership } = replay(disk, &dir, node)?;
        let Some(last) = last else { return Err(RecoverError::NoMetadata(dir)) };
        let known_voter = membership.get_node(&raft_id(node)).cloned();
        let voter = Voter { directory: data_dir.directory, ..known_voter.unwrap_or_default() };
        let changed_ms = changed_ms(disk, &dir).map_err(io_error(&dir))?;
        let partitions = || state.image.topics().flat_map(|topic| &topic.partitions);
        let log = read(disk, &dir, FileKind::Log)?;
        let synced = super::synced::read(disk, &dir.join(FileKind::Synced.name()));
        let info = RecoveryInfo {
            is_log_damaged: last.index + 1 < synced
                || log.is_some_and(|(bytes, path)| scan(&bytes, &path).is_err()),
            cluster_id: data_dir.cluster_id.clone(),
            node: node.0,
            version: state.version - lineage.first_version().min(state.version),
            term: vote.map_or(0, |vote| vote.leader_id.term).max(last.leader_id.term),
            changed_ms,
            recoveries: lineage.recoveries,
            voters: membership.voter_ids().map(|id| broker_id_of(id).0).collect(),
            brokers: state.image.brokers().map(|(id, broker)| (id.0, !broker.fenced)).collect(),
            partitions: partitions().count(),
            without_local_copy: partitions()
                .filter(|it| !it.isr.contains(&node) && !it.elr.contains(&node))
                .count(),
        };
        let world = world.clone();
        Ok(Self { world, data_dir, node, lineage, state, last, voter, info })
    }

    /// Returns the summary of the metadata.
    pub fn info(&self) -> &RecoveryInfo {
        &self.info
    }

    /// Makes the broker the only voter of a new lineage. The previous files are kept as backups.
    ///
    /// # Errors
    /// Fails on a disk error. The broker then refuses to start, and the recovery can be run again.
    pub fn execute(mut self, kind: RecoveryKind) -> Result<(), RecoverError> {
        let id = self.new_id();
        let controller = self.state.controller();
        let records = match kind {
            RecoveryKind::LostMajority => {
                let voters = self.info.voters.iter().map(|id| BrokerId(*id));
                let lost_voters: Vec<BrokerId> = voters.filter(|id| *id != self.node).collect();
                controller.incarnations().quorum_recovery_records(&lost_voters, id)
            }
            RecoveryKind::Snapshots => {
                controller.incarnations().snapshot_recovery_records(self.node, id)
            }
        };
        self.start_lineage(id, &records)
    }

    /// Makes the metadata in `data_dir` that of a clone, whose only voter is `node` at `address`.
    pub fn make_clone(
        world: &World,
        data_dir: DataDir,
        (node, address): (BrokerId, String),
        cluster_id: &str,
    ) -> Result<DataDir, RecoverError> {
        let mut recovery = Self::read(world, data_dir, node)?;
        recovery.voter.address = address;
        let records = recovery.state.controller().incarnations().clone_records(node, cluster_id);
        recovery.start_lineage(recovery.new_id(), &records)?;
        Ok(recovery.data_dir)
    }

    fn new_id(&self) -> Uuid {
        let mut id = Uuid::ZERO;
        self.world.rng.fill("recovery", &mut id.0);
        id
    }

    fn start_lineage(&mut self, id: Uuid, records: &[Record]) -> Result<(), RecoverError> {
        let dir = self.data_dir.metadata_dir();
        let lineage = Lineage { recoveries: self.lineage.recoveries + 1, id };
        self.state.apply(records, self.node);
        assert!(
            self.state.version < lineage.first_version(),
            "the new lineage starts above all earlier versions"
        );
        self.state.version = lineage.first_version();
        self.write(&dir, lineage).map_err(io_error(&dir))
    }

    fn write(&self, dir: &Path, lineage: Lineage) -> io::Result<()> {
        let disk = &*self.world.disk;
        lineage::mark_recovering(disk, dir, true)?;
        for kind in FileKind::ALL {
            let path = dir.join(kind.name());
            if disk.exists(&path) {
                let backup = format!("{}.before-recovery-{}", kind.name(), lineage.recoveries);
                disk.write_atomic(&dir.join(backup), &disk.read(&path)?)?;
            }
        }
        let local_id = raft_id(self.node);
        let vote = Vote::new(self.info.term + 1, local_id);
        let membership = Membership::new(
            vec![BTreeSet::from([local_id])],
            BTreeMap::from([(local_id, self.voter.clone())]),
        );
        let membership = membership.expect("the only voter is a member");
        let last_membership = StoredMembership::new(Some(self.last), membership);
        let meta = Meta { last_log_id: Some(self.last), last_membership };
        let snapshot = (meta, self.state.to_snapshot()).to_bytes();
        lineage::write(disk, dir, lineage)?;
        let path = |kind: FileKind| dir.join(kind.name());
        disk.write_atomic(&path(FileKind::Synced), &[])?;
        disk.write_atomic(&path(FileKind::Vote), &seal(FileKind::Vote, &vote.to_bytes()))?;
        disk.write_atomic(&path(FileKind::Snapshot), &seal(FileKind::Snapshot, &snapshot))?;
        disk.write_atomic(&path(FileKind::Log), &log_header(Some(self.last)))?;
        disk_stamps::accept_as_is(disk, &self.data_dir.path)?;
        disk_stamps::end_rejoin(disk, &self.data_dir.path)?;
        lineage::end_superseded(disk, dir)?;
        lineage::mark_recovering(disk, dir, false)
    }
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> RecoverError {
    let path = path.to_owned();
    move |source| RecoverError::Io { path, source }
}

fn read(
    disk: &dyn Disk,
    dir: &Path,
    kind: FileKind,
) -> Result<Option<(Bytes, PathBuf)>, StoreError> {
    let path = dir.join(kind.name());
    if !disk.exists(&path) {
        return Ok(None);
    }
    let bytes = disk.read(&path).map_err(|source| StoreError::Io { path: path.clone(), source })?;
    Ok(Some((bytes.into(), path)))
}

/// Reads the metadata in a data directory without changing it. It blocks.
pub fn stored_image(
    disk: &dyn Disk,
    data_dir: &DataDir,
    node: BrokerId,
) -> Result<Image, RecoverError> {
    Ok(replay(disk, &data_dir.metadata_dir(), node)?.state.image)
}

/// Applies the snapshot and all later entries, including those not known to be committed.
fn replay(disk: &dyn Disk, dir: &Path, node: BrokerId) -> Result<ReplayResult, RecoverError> {
    let settings = Settings::resolve(Properties::new()).expect("the default settings are valid");
    let mut state = State::new(&settings);
    let mut last = None;
    let mut membership = Membership::default();
    if let Some((bytes, path)) = read(disk, dir, FileKind::Snapshot)? {
        let (meta, snapshot): (Meta, Bytes) = unseal(FileKind::Snapshot, &bytes, &path)?;
        state.restore(snapshot, node)?;
        last = meta.last_log_id;
        membership = meta.last_membership.membership().clone();
    }
    let entries = match read(disk, dir, FileKind::Log)? {
        Some((bytes, path)) => readable_entries(&bytes, &path, last)?,
        None => Vec::new(),
    };
    for Entry { log_id, payload } in entries {
        match payload {
            EntryPayload::Blank => {}
            // As in `state_machine.rs`, a proposal that is based on another version is a no-op.
            EntryPayload::Normal(proposal) if proposal.base_version == state.version => {
                state.apply(&decode_records(&proposal.records)?, node);
            }
            EntryPayload::Normal(_) => {}
            EntryPayload::Membership(new_membership) => membership = new_membership,
        }
        last = Some(log_id);
    }
    Ok(ReplayResult { state, last, membership })
}

fn changed_ms(disk: &dyn Disk, dir: &Path) -> io::Result<i64> {
    let mut newest = 0;
    for kind in [FileKind::Vote, FileKind::Snapshot, FileKind::Log] {
        let path = dir.join(kind.name());
        if disk.exists(&path) {
            newest = newest.max(disk.open(&path, OpenMode::Read)?.modified_ms()?);
        }
    }
    Ok(newest)
}

/// The entries after the snapshot, up to the first corrupt one.
fn readable_entries(
    bytes: &Bytes,
    path: &Path,
    snapshot: Option<LogId>,
) -> Result<Vec<Entry>, StoreError> {
    let entries = salvage(bytes, path, snapshot.map_or(0, |last| last.index + 1))?;
    // Entry 0 only names the first voters, which a recovery replaces.
    if entries.is_empty() && snapshot.is_none() { salvage(bytes, path, 1) } else { Ok(entries) }
}
