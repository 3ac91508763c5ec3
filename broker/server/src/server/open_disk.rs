//! Opens the data directory, and gives a copied one the identity that was decided for it (ADR 0053).

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use broker_base::data_dir::{self, DataDir, DataDirError};
use broker_base::disk_stamps::{self, CopyError, DiskStamps};
use broker_base::lifecycle::StartupWait;
use broker_base::peer::PeerConnector;
use broker_base::previous_broker_epoch;
use broker_cluster::migration::check_older_nodes_stopped;
use broker_cluster::quorum::{self, Recovery};
use broker_replicas::log_manager::journal;
use config::{BrokerConfig, Restore};
use engine::BrokerId;
use error_report::ToReport;
use storage::LogDir;
use storage::journal::JournalDamage;
use wire::Uuid;
use world::tasks::blocking;
use world::{Bucket, Disk, Pool, World};

use super::StartError;
use super::listeners::check_controller_is_local;

/// How often to retry the lock while another process holds it.
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// A data directory that is ready for the quorum and the logs.
pub(super) struct OpenDisk {
    pub(super) data_dir: DataDir,
    pub(super) stamps: Arc<DiskStamps>,
    pub(super) log_dir: LogDir,
    pub(super) journal_damage: Option<JournalDamage>,
    /// The broker epoch under which the logs are complete, or -1.
    pub(super) previous_epoch: i64,
    /// The ID with which this process registers.
    pub(super) process_id: Uuid,
}

/// Whether a node that has stopped has decided to give up its metadata, and rejoins by itself when
/// it is started again.
pub fn rejoins_at_next_start(disk: &dyn Disk, dir: &Path) -> bool {
    disk_stamps::is_rejoining(disk, dir)
        || quorum::is_superseded(disk, &data_dir::metadata_dir(dir))
}

/// Opens the data directory. Waits up to `lock_timeout` for another process to release it.
pub(super) async fn open(
    world: &World,
    broker: &BrokerConfig,
    peers: &PeerConnector,
    bucket: Option<&dyn Bucket>,
    lock_timeout: Duration,
    wait: &StartupWait,
) -> Result<OpenDisk, StartError> {
    let path = Path::new(&broker.log_dir);
    wait.set("the bucket to name the cluster that is to be restored");
    let cluster_id = expected_cluster_id(world, broker, bucket).await?;
    wait.set(format!("the disk to open {}", path.display()));
    let deadline = world.clock.tick().saturating_add(lock_timeout);
    let mut has_warned = false;
    let data_dir = loop {
        let (shared, dir, cluster_id) = (world.clone(), path.to_owned(), cluster_id.clone());
        let (node, clone_of) = (BrokerId(broker.node_id), broker.clone_of.clone());
        let open =
            move || DataDir::open(&shared, &dir, node, cluster_id.as_deref(), clone_of.as_deref());
        match blocking(&*world.tasks, Pool::Journal, open).await {
            Err(DataDirError::InUse { .. }) if world.clock.tick() < deadline => {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(
                        path = %path.display(), seconds = lock_timeout.as_secs(),
                        "the data directory is in use by another klamm; waiting for it to exit"
                    );
                }
                wait.set(format!("another klamm to release {}", path.display()));
                world.clock.sleep(LOCK_RETRY_INTERVAL).await;
            }
            result => break result?,
        }
    };
    let data_dir = check_upgrade(world, broker, peers, data_dir).await?;
    wait.set(format!("the disk to replay the journal and list the logs in {}", path.display()));
    let (shared, broker) = (world.clone(), broker.clone());
    blocking(&*world.tasks, Pool::Journal, move || prepare(&shared, &broker, data_dir)).await
}

/// Refuses an impossible rolling upgrade, while the previous version can still use the directory.
async fn check_upgrade(
    world: &World,
    broker: &BrokerConfig,
    peers: &PeerConnector,
    data_dir: DataDir,
) -> Result<DataDir, StartError> {
    // A new clone has the addresses of its original, which it does not join.
    if broker.clone_of.as_ref() == Some(&data_dir.cluster_id) {
        return Ok(data_dir);
    }
    let disk = Arc::clone(&world.disk);
    let node = BrokerId(broker.node_id);
    let read = move || (quorum::stored_image(&*disk, &data_dir, node), data_dir);
    let (stored, data_dir) = blocking(&*world.tasks, Pool::Journal, read).await;
    // Opening the quorum reports unreadable metadata, unless it is about to be replaced.
    if let Ok(stored) = stored {
        check_older_nodes_stopped(world, peers, broker, &stored).await?;
    }
    Ok(data_dir)
}

/// Returns the cluster ID that the data directory must have or get, if any is required.
async fn expected_cluster_id(
    world: &World,
    broker: &BrokerConfig,
    bucket: Option<&dyn Bucket>,
) -> Result<Option<String>, StartError> {
    check_controller_is_local(world, broker)?;
    if broker.clone_of.is_some() && broker.clone_of == broker.cluster_id {
        return Err(StartError::CloneId);
    }
    let is_restore = broker.tier_restore != Restore::Disabled && broker.clone_of.is_none();
    let has_other_voters = broker.controller_quorum_voters.iter().any(|it| it.id != broker.node_id);
    match &broker.cluster_id {
        Some(id) => Ok(Some(id.clone())),
        None if is_restore => {
            let restored =
                broker_tier::cluster_id_to_restore(world, Path::new(&broker.log_dir), bucket);
            restored.await.map_err(StartError::Bucket)
        }
        None if has_other_voters => Err(StartError::ClusterId),
        None => Ok(None),
    }
}

/// Does the blocking work on a locked directory.
fn prepare(
    world: &World,
    broker: &BrokerConfig,
    data_dir: DataDir,
) -> Result<OpenDisk, StartError> {
    let disk = &*world.disk;
    let data_dir = settle_identity(world, broker, data_dir)?;
    let path = &data_dir.path;
    let log_dir = LogDir::open(Arc::clone(&world.disk), path)?;
    let stamps = DiskStamps::open(world, &log_dir, data_dir.directory).map_err(io_error(path))?;
    let journal_damage = journal::check_replay(&log_dir);
    let previous = previous_broker_epoch::read(disk, path, log_dir.was_clean());
    let process_id = previous.process_id.unwrap_or_else(|| {
        let mut id = Uuid::ZERO;
        world.rng.fill("incarnation", &mut id.0);
        id
    });
    previous_broker_epoch::write_pending(disk, path, previous.epoch, process_id)
        .map_err(StartError::BrokerEpoch)?;
    let stamps = Arc::new(stamps);
    Ok(OpenDisk {
        data_dir,
        stamps,
        log_dir,
        journal_damage,
        previous_epoch: previous.epoch,
        process_id,
    })
}

/// Carries out what was decided about the directory. In each case, the last step is the one that
/// ends it, so that an interrupted one is repeated.
fn settle_identity(
    world: &World,
    broker: &BrokerConfig,
    mut data_dir: DataDir,
) -> Result<DataDir, StartError> {
    let (disk, path, metadata) = (&*world.disk, data_dir.path.clone(), data_dir.metadata_dir());
    if broker.clone_of.as_ref() == Some(&data_dir.cluster_id) {
        return make_clone(world, broker, data_dir);
    }
    if disk.exists(&disk_stamps::copy_marker(&path)) {
        return Err(StartError::Copy(CopyError::InUse(None).describe(&path)));
    }
    let mut settle = || {
        if quorum::is_superseded(disk, &metadata) {
            // The recovery has accepted every disk, also one that was about to rejoin.
            disk_stamps::accept_as_is(disk, &path)?;
            disk_stamps::end_rejoin(disk, &path)?;
            quorum::discard_superseded(disk, &metadata)?;
            tracing::warn!(
                folder = %metadata.display(),
                "the quorum was recovered on another node; moved this node's metadata aside to \
                 fetch it again"
            );
        } else if disk_stamps::must_give_up(disk, &path, data_dir.directory)? {
            quorum::discard_metadata(disk, &metadata)?;
            LogDir::withdraw_broker_epoch(disk, &path)?;
            data_dir.replace_directory_id(world)?;
            tracing::warn!(
                directory = %data_dir.directory,
                "this disk is an older copy, such as a snapshot; rejoining as a new disk, and \
                 fetching what its logs lack"
            );
        }
        Ok(())
    };
    settle().map_err(io_error(&path))?;
    Ok(data_dir)
}

/// Turns a copy of the original's directory into the clone's. The voter with the lowest ID brings
/// the metadata, and the other nodes fetch it from there.
fn make_clone(
    world: &World,
    broker: &BrokerConfig,
    mut data_dir: DataDir,
) -> Result<DataDir, StartError> {
    let (disk, path) = (&*world.disk, data_dir.path.clone());
    let cluster_id =
        broker.cluster_id.clone().unwrap_or_else(|| data_dir::random_id(world).to_string());
    match broker.controller_quorum_voters.iter().min_by_key(|voter| voter.id) {
        Some(first) if first.id != broker.node_id => {
            quorum::discard_metadata(disk, &data_dir.metadata_dir()).map_err(io_error(&path))?;
            disk_stamps::accept_as_is(disk, &path).map_err(io_error(&path))?;
            disk_stamps::end_rejoin(disk, &path).map_err(io_error(&path))?;
        }
        first => {
            let address = first.map(|it| format!("{}:{}", it.host, it.port)).unwrap_or_default();
            let voter = (BrokerId(broker.node_id), address);
            data_dir =
                Recovery::make_clone(world, data_dir, voter, &cluster_id).map_err(|error| {
                    StartError::Metadata(error.to_report().context("cannot start a clone"))
                })?;
        }
    }
    let original = data_dir.cluster_id.clone();
    data_dir.replace_cluster_id(disk, cluster_id).map_err(io_error(&path))?;
    tracing::info!(
        original,
        cluster_id = data_dir.cluster_id,
        "this directory is now that of a clone"
    );
    Ok(data_dir)
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> DataDirError {
    let path = PathBuf::from(path);
    move |source| DataDirError::Io { path, source }
}
