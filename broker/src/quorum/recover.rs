//! Goes on from what one stopped voter has, when a majority of the voters' disks is gone for good: a person
//! decides that (`klamm cluster recover`), never a broker.
//!
//! The voter becomes the only one, in a later term and in a history of its own (`history.rs`). All that is in
//! its log counts, also what was not known to be committed: the lost majority may have committed it. What
//! that majority decided beyond it is lost. The others join it as brokers with new disks do.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use config::{Properties, Settings};
use engine::BrokerId;
use openraft::EntryPayload;
use wire::Uuid;
use world::{Disk, OpenMode, World};

use super::codec::Codec;
use super::format::{FileKind, StoreError, log_header, salvage, scan, seal, unseal};
use super::lineage::{self, Lineage};
use super::proposal::{Entry, LogId, Membership, StoredMembership, Vote, Voter};
use super::state_machine::Meta;
use super::transport::{broker_id_of, raft_id};
use crate::data_dir::{DataDir, DataDirError};
use crate::metadata::{RecordsError, State, decode_records};

/// Why nothing is recovered.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// The directory is none, or in use.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// Its metadata cannot be read.
    #[error("{0}")]
    Store(String),
    /// It has none.
    #[error(
        "{0} holds no metadata: its broker was not a voter, or the disk is new; hint: recover on \
         the broker that reports the loss of a majority"
    )]
    NoMetadata(PathBuf),
    /// They cannot be written.
    #[error("{path}: {source}; hint: run it again, nothing is lost")]
    Io {
        /// The folder.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
}

impl From<StoreError> for RecoverError {
    fn from(error: StoreError) -> Self {
        Self::Store(error.to_string())
    }
}

impl From<RecordsError> for RecoverError {
    fn from(error: RecordsError) -> Self {
        Self::Store(error.to_string())
    }
}

/// What a stopped broker knows of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryInfo {
    /// The cluster's id.
    pub cluster_id: String,
    /// The broker.
    pub node: i32,
    /// The metadata offset: how many decisions made its newest state, in the last history.
    pub version: u64,
    /// The last term that it knows of.
    pub term: u64,
    /// When its metadata log was last written: wall clock, milliseconds.
    pub changed_ms: i64,
    /// How often the quorum was recovered before.
    pub recoveries: u32,
    /// Who voted, as far as it knows.
    pub voters: Vec<i32>,
    /// The brokers that it knows, and whether it last knew them as running.
    pub brokers: Vec<(i32, bool)>,
    /// Partitions of the cluster.
    pub partitions: usize,
    /// Those of them that this broker does not have whole: without their own brokers nobody leads them.
    pub without_local_copy: usize,
    /// Whether the metadata log is corrupt or truncated, so that its latest changes are lost.
    pub is_log_damaged: bool,
}

/// A data directory from which a cluster may be recovered. Nobody else uses it as long as this lives.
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

/// What the files of the quorum make, replayed.
struct ReplayResult {
    state: State,
    last: Option<LogId>,
    membership: Membership,
}

impl Recovery {
    /// Reads what the stopped broker of a data directory knows; changes nothing.
    ///
    /// # Errors
    /// When it is in use, damaged, or holds no metadata.
    pub fn open(world: &World, path: &Path) -> Result<Self, RecoverError> {
        let (data_dir, node) = DataDir::open_existing(world, path)?;
        let dir = data_dir.metadata_dir();
        let disk = &*world.disk;
        let lineage = lineage::read(disk, &dir)?;
        let vote: Option<Vote> = match read(disk, &dir, FileKind::Vote)? {
            // A new history starts, so the term of the last entry can replace a corrupt vote.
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

    /// What was read.
    pub fn info(&self) -> &RecoveryInfo {
        &self.info
    }

    /// Makes the broker the only voter of a new history. What was there before is kept beside it.
    ///
    /// # Errors
    /// When the disk fails; the broker does not start then, and it can be tried again.
    pub fn execute(mut self) -> Result<(), RecoverError> {
        let dir = self.data_dir.metadata_dir();
        let mut id = Uuid::ZERO;
        self.world.rng.fill("recovery", &mut id.0);
        let lineage = Lineage { recoveries: self.lineage.recoveries + 1, id };
        let state = &self.state;
        let controller = state.controller();
        let voters = self.info.voters.iter().map(|id| BrokerId(*id));
        let lost_voters: Vec<BrokerId> = voters.filter(|id| *id != self.node).collect();
        let records = controller.quorum_recovery_records(&lost_voters, id);
        self.state.apply(&records, self.node);
        assert!(self.state.version < lineage.first_version(), "the versions before are lower");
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
        let membership = membership.expect("its one voter is a node of it");
        let last_membership = StoredMembership::new(Some(self.last), membership);
        let meta = Meta { last_log_id: Some(self.last), last_membership };
        let snapshot = (meta, self.state.to_snapshot()).to_bytes();
        lineage::write(disk, dir, lineage)?;
        let path = |kind: FileKind| dir.join(kind.name());
        disk.write_atomic(&path(FileKind::Synced), &[])?;
        disk.write_atomic(&path(FileKind::Vote), &seal(FileKind::Vote, &vote.to_bytes()))?;
        disk.write_atomic(&path(FileKind::Snapshot), &seal(FileKind::Snapshot, &snapshot))?;
        disk.write_atomic(&path(FileKind::Log), &log_header(Some(self.last)))?;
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

/// Applies the snapshot and all entries behind it, also those that are not known to be committed.
fn replay(disk: &dyn Disk, dir: &Path, node: BrokerId) -> Result<ReplayResult, RecoverError> {
    let settings = Settings::resolve(Properties::new()).expect("the defaults are good");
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
            // As in `state_machine.rs`: one that was decided on another state is void.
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
