//! Tests of how a follower handles fetch responses and a leader handles writes.

use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use bytes::{Bytes, BytesMut};
use engine::commit_rule::CommitRule;
use engine::log::LogConfig;
use engine::log::admit::Origin;
use engine::metadata::Partition as PartitionMetadata;
use engine::replication::replica::TruncationKind;
use engine::tier::{ManifestPointer, ObjectId};
use engine::{BrokerId, LeaderEpoch, Now, Offset, TopicPartition};
use storage::{AppendError, LogDir};
use tokio::sync::oneshot;
use wire::Uuid;
use wire::fetch::response::PartitionData;
use wire::record::{BatchBuilder, NewRecord};
use world::Disk;
use world::real::{RealDisk, RealOptions};
use world::simulated::{Simulation, SimulationOptions};

use super::FetchOutcome;
use crate::partition::{Acks, AppendOutcome, AppendRejection, Partition, Settings};

fn at(ms: u64) -> Now {
    Now { wall_ms: 0, tick: Duration::from_millis(ms) }
}

/// Returns a partition on broker 2 that follows broker 1.
fn follower(dir: &Path) -> Partition {
    follower_on(Arc::new(RealDisk::new(RealOptions::default().boot_id_path)), dir)
}

fn follower_on(disk: Arc<dyn Disk>, dir: &Path) -> Partition {
    let id = PartitionId { topic: Uuid([7; 16]), index: 0 };
    let replicas = vec![BrokerId(1), BrokerId(2)];
    let partition_state = PartitionMetadata {
        leader: Some(BrokerId(1)),
        leader_epoch: LeaderEpoch(0),
        partition_epoch: 0,
        isr: replicas.clone(),
        replicas,
        elr: Vec::new(),
        adding: Vec::new(),
        removing: Vec::new(),
        last_known_elr: Vec::new(),
        truncations: Vec::new(),
        disks: engine::metadata::ReplicaDisks::default(),
    };
    let settings = Settings {
        name: TopicPartition::new("t", 0),
        is_deleted: false,
        log: Arc::new(LogConfig::default()),
        commit_rule: CommitRule::Written,
        is_log_counted_on: true,
        flush_records: i64::MAX,
        flush_after: None,
        min_insync_replicas: 1,
        leader_throttled: false,
        follower_throttled: false,
        follower_fetch_enabled: false,
        replicates_via_bucket: false,
        broker_id: BrokerId(2),
        partition_state,
        delete_delay: Duration::ZERO,
        tier: None,
        copy_lag_max_ms: i64::MAX,
        delete_remote_data: false,
        is_read_only: false,
        only_reads_bucket: false,
        mirror: super::MirrorRole::None,
        rewind: None,
        may_be_rewound: false,
    };
    let log_dir = LogDir::open(disk, dir).expect("the directory is empty");
    let name = TopicPartition::new("orders", id.index);
    let log = log_dir.create(&name, id.topic, Arc::clone(&settings.log));
    Partition::new(id, log, settings, at(0))
}

fn start_truncation(partition: &mut Partition) -> Option<storage::TruncateJob> {
    partition.start_truncation(partition.role.planned_truncation()?)
}

/// Returns a one-record batch as stored by the leader.
fn batch(offset: Offset) -> Vec<u8> {
    let mut builder = BatchBuilder::default();
    builder.base_offset = offset;
    builder.leader_epoch = 0;
    builder.push(&NewRecord::new("key", "value", 0));
    builder.finish().to_vec()
}

/// Applies a fetch response that contains `batches`. Returns the new log end offset.
fn replicate(partition: &mut Partition, batches: Vec<u8>, now: Now) -> Offset {
    let request = partition.next_fetch(now, i32::MAX).expect("a fetch is due");
    let records = Some(Bytes::from(batches).into());
    let data = PartitionData { log_start_offset: 0, records, ..Default::default() };
    if partition.append_as_follower(&request, &data, now) == FetchOutcome::Records {
        partition.write(now).expect("the log is writable");
    }
    partition.log.state().end()
}

/// Otherwise the leader would treat the log as a prefix of its own and send batches that appear to
/// be older, so replication would stall forever.
#[test]
fn record_with_corrupt_leader_epoch_is_truncated_for_refetch() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut partition = follower(&dir.path().join("data"));
    let mut corrupt = batch(1);
    // The last byte of the batch's leader epoch.
    corrupt[15] ^= 1 << 4;
    assert_eq!(replicate(&mut partition, [batch(0), corrupt].concat(), at(0)), 2);
    let mut settings = partition.settings.clone();
    settings.partition_state.leader_epoch = LeaderEpoch(1);
    settings.partition_state.isr = vec![BrokerId(1)];
    partition.configure(settings.clone());
    assert!(!partition.plan_corruption_truncation(), "an election may use it as the second log");
    settings.is_log_counted_on = false;
    partition.configure(settings);
    assert!(partition.plan_corruption_truncation());
    let job = start_truncation(&mut partition).expect("it is planned");
    partition.complete_truncation(job.run());
    assert_eq!(partition.log.state().end(), 1);
}

#[test]
fn batches_before_a_corrupt_one_are_kept_and_the_rest_is_refetched() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut partition = follower(&dir.path().join("data"));
    let mut corrupt = [batch(0), batch(1)].concat();
    *corrupt.last_mut().expect("the batch is not empty") ^= 1;
    assert_eq!(replicate(&mut partition, corrupt, at(0)), 1);
    assert_eq!(replicate(&mut partition, batch(1), at(1000)), 2);
}

/// The follower has no space for records, but the leader sends one batch anyway.
#[test]
fn zero_byte_fetch_ignores_records_and_updates_log_start() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut partition = follower(&dir.path().join("data"));
    assert_eq!(replicate(&mut partition, [batch(0), batch(1)].concat(), at(0)), 2);
    let request = partition.next_fetch(at(0), 0).expect("a fetch is due");
    let records = Some(Bytes::from(batch(2)).into());
    let (high_watermark, log_start_offset) = (3, 1);
    let data = PartitionData { high_watermark, log_start_offset, records, ..Default::default() };
    assert_eq!(partition.append_as_follower(&request, &data, at(0)), FetchOutcome::NoRecords);
    assert!(partition.follow_leader_start().is_none(), "there is one segment");
    assert_eq!((partition.log.state().start(), partition.log.state().end()), (1, 2));
}

/// After an unclean election, the new leader's log may end below the old high watermark. A replica
/// must be fully flushed before it joins the ISR.
#[test]
fn previous_leaders_high_watermark_is_forgotten() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut partition = follower(&dir.path().join("data"));
    let mut settings = partition.settings.clone();
    settings.partition_state.isr = vec![BrokerId(1)];
    partition.configure(settings.clone());
    let request = partition.next_fetch(at(0), i32::MAX).expect("a fetch is due");
    let records = Some(Bytes::from(batch(0)).into());
    let data = PartitionData { high_watermark: 100, records, ..Default::default() };
    assert_eq!(partition.append_as_follower(&request, &data, at(0)), FetchOutcome::Records);
    partition.write(at(0)).expect("the log is writable");
    assert!(!partition.must_sync_before_fetch(), "the replica is far below the high watermark");
    settings.partition_state.leader = Some(BrokerId(3));
    settings.partition_state.leader_epoch = LeaderEpoch(1);
    partition.configure(settings);
    assert!(partition.must_sync_before_fetch());
}

/// Consumers ask for the end offset of an epoch, and reset their position if the epoch is unknown.
#[test]
fn new_leader_epoch_starts_after_batches_queued_in_the_old_one() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut partition = follower(&dir.path().join("data"));
    let lead_in_epoch = |partition: &mut Partition, epoch| {
        let mut settings = partition.settings.clone();
        settings.partition_state.leader = Some(settings.broker_id);
        settings.partition_state.leader_epoch = LeaderEpoch(epoch);
        partition.configure(settings);
    };
    lead_in_epoch(&mut partition, 1);
    let (reply_tx, _reply_rx) = oneshot::channel();
    let queued = BytesMut::from(&batch(0)[..]);
    assert!(partition.append(queued, Origin::Client, Acks::All, at(0), reply_tx));
    lead_in_epoch(&mut partition, 2);
    partition.write(at(0)).expect("the log is writable");
    let end_offset = |epoch| partition.log.end_offset_for_epoch(LeaderEpoch(epoch));
    assert_eq!([1, 2].map(end_offset), [1, 2].map(|epoch| Some((LeaderEpoch(epoch), 1))));
}

/// Appends one record with `acks=1`.
fn produce(partition: &mut Partition, value: &str) -> oneshot::Receiver<AppendOutcome> {
    let mut batch = BatchBuilder::default();
    batch.push(&NewRecord::new("key", value.to_owned(), 0));
    let (reply_tx, reply_rx) = oneshot::channel();
    partition.append(batch.finish(), Origin::Client, Acks::Leader, at(0), reply_tx);
    reply_rx
}

/// Otherwise a replica that becomes leader cannot commit the record, which stays unreadable until
/// the next write.
#[test]
fn records_written_during_a_sync_are_synced_without_pending_acks() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut partition = follower(&dir.path().join("data"));
    let mut settings = partition.settings.clone();
    settings.commit_rule = CommitRule::SyncedByAllButOne;
    settings.partition_state.leader = Some(settings.broker_id);
    partition.configure(settings.clone());
    let partition = Rc::new(RefCell::new(partition));
    let write = |value| {
        let mut partition = partition.borrow_mut();
        let _reply_rx = produce(&mut partition, value);
        partition.write(at(0)).expect("the log is writable");
    };
    write("one");
    let job = partition.borrow_mut().begin_record_sync().expect("the record is unsynced");
    write("another");
    // The partition briefly has no leader, which fails the pending appends.
    settings.partition_state.leader = None;
    partition.borrow_mut().configure(settings);
    let end = job.run().expect("the sync succeeds");
    assert!(partition.borrow_mut().complete_record_sync(end).is_some(), "there is more to sync");
}

/// Otherwise one offset could have two different records, one local and one remote.
#[test]
fn unclean_leader_waits_for_remote_check_across_epoch_changes() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut partition = follower(&dir.path().join("data"));
    assert_eq!(replicate(&mut partition, batch(0), at(0)), 1);
    let mut settings = partition.settings.clone();
    let (epoch, manifest) = (LeaderEpoch(0), ObjectId(1));
    let tier = ManifestPointer {
        start: 0,
        end: 1,
        cleaned_offset: 0,
        generation: 1,
        epoch,
        manifest,
        crc: 0,
    };
    settings.tier = Some(tier);
    settings.partition_state.isr = vec![BrokerId(1)];
    partition.configure(settings.clone());
    settings.partition_state.isr = vec![settings.broker_id];
    // The broker is briefly fenced.
    for (epoch, leader) in (1..).zip([Some(settings.broker_id), None, Some(settings.broker_id)]) {
        settings.partition_state.leader = leader;
        settings.partition_state.leader_epoch = LeaderEpoch(epoch);
        partition.configure(settings.clone());
        assert!(!partition.is_leader(), "in epoch {epoch}");
    }
}

#[test]
fn partial_write_on_a_full_disk_acknowledges_the_written_batches() {
    let simulation = Simulation::new(SimulationOptions::new(1));
    let host = simulation.add_host("one");
    let mut partition = follower_on(simulation.world(host).disk, Path::new("/data"));
    let mut settings = partition.settings.clone();
    // Each of the two records needs its own segment, and the disk has space for only one.
    settings.log = Arc::new(LogConfig { segment_bytes: 1000, ..LogConfig::default() });
    settings.partition_state.leader = Some(settings.broker_id);
    partition.configure(settings);
    simulation.disk(host).set_capacity(1000);
    let value = "x".repeat(700);
    let [mut first, mut second] = [(); 2].map(|()| produce(&mut partition, &value));
    assert!(matches!(partition.write(at(0)), Err(AppendError::DiskFull { .. })));
    assert!(matches!(first.try_recv(), Ok(Ok(_))));
    let rejected = second.try_recv();
    assert!(matches!(rejected, Ok(Err(AppendRejection::Append(AppendError::DiskFull { .. })))));
}

#[test]
fn a_replica_elected_during_a_truncation_leads_only_after_it() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut partition = follower(&dir.path().join("data"));
    assert_eq!(replicate(&mut partition, [batch(0), batch(1)].concat(), at(0)), 2);
    partition.plan_truncation(1, TruncationKind::Suffix, false);
    let job = start_truncation(&mut partition).expect("it is planned");
    let mut settings = partition.settings.clone();
    (settings.partition_state.leader, settings.partition_state.leader_epoch) =
        (Some(BrokerId(2)), LeaderEpoch(1));
    partition.configure(settings);
    assert!(!partition.is_leader());
    partition.complete_truncation(job.run());
    assert!(partition.is_leader());
    assert_eq!(partition.log.end_offset_for_epoch(LeaderEpoch(0)), Some((LeaderEpoch(0), 1)));
}

#[test]
fn a_new_role_waits_for_a_write_job_and_keeps_only_its_batches() {
    for leaders in [&[1][..], &[1, 2]] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut partition = follower(&dir.path().join("data"));
        let elect = |partition: &mut Partition, leader| {
            let mut settings = partition.settings.clone();
            settings.partition_state.leader = Some(BrokerId(leader));
            settings.partition_state.leader_epoch.0 += 1;
            partition.configure(settings);
        };
        elect(&mut partition, 2);
        let mut pooled_write = produce(&mut partition, "pooled");
        let job = partition.log.write_job(0, at(0)).expect("a batch is queued");
        let _queued = produce(&mut partition, "queued");
        for leader in leaders {
            elect(&mut partition, *leader);
        }
        assert!(matches!(pooled_write.try_recv(), Ok(Err(_))));
        assert!(!partition.is_leader());
        assert!(partition.next_fetch(at(0), 1).is_none());
        job.run();
        partition.write(at(0)).expect("the log is writable");
        assert_eq!(partition.log.queued_end(), 1);
        assert_eq!(partition.is_leader(), leaders.ends_with(&[2]));
        assert_eq!(partition.next_fetch(at(0), 1).is_some(), leaders.ends_with(&[1]));
        assert_eq!(partition.log.end_offset_for_epoch(LeaderEpoch(1)), Some((LeaderEpoch(1), 1)));
    }
}

#[test]
fn a_compacted_log_from_an_earlier_assignment_is_replicated_again_if_it_is_behind() {
    for (compact, high_watermark, end) in [(true, 9, 0), (true, 2, 2), (false, 9, 2)] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut partition = follower(&dir.path().join("data"));
        assert_eq!(replicate(&mut partition, [batch(0), batch(1)].concat(), at(0)), 2);
        let mut settings = partition.settings.clone();
        settings.log = Arc::new(LogConfig { compact, ..LogConfig::default() });
        (settings.partition_state.isr, settings.partition_state.adding) =
            (vec![BrokerId(1)], vec![BrokerId(2)]);
        let request = partition.next_fetch(at(0), i32::MAX).expect("a fetch is due");
        partition.configure(settings);
        let data = PartitionData { log_start_offset: 0, high_watermark, ..Default::default() };
        partition.append_as_follower(&request, &data, at(0));
        if let Some(job) = start_truncation(&mut partition) {
            partition.complete_truncation(job.run());
        }
        assert_eq!(partition.log.state().end(), end);
    }
}

fn fsync_follower(dir: &Path, rule: CommitRule) -> Partition {
    let mut partition = follower(dir);
    partition.configure(Settings { commit_rule: rule, ..partition.settings.clone() });
    let request = partition.next_fetch(at(0), i32::MAX).expect("a fetch is due");
    let records = Some(Bytes::from(batch(0)).into());
    let data = PartitionData { high_watermark: 1, records, ..Default::default() };
    assert_eq!(partition.append_as_follower(&request, &data, at(0)), FetchOutcome::Records);
    partition.write(at(0)).expect("the log is writable");
    partition
}

fn sync(partition: &mut Partition) {
    let job = partition.begin_record_sync().expect("a record is unsynced");
    assert!(partition.complete_record_sync(job.run().expect("the sync succeeds")).is_none());
}

#[test]
fn follower_fetches_while_it_syncs_and_says_how_far_it_has_synced() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut partition = fsync_follower(&dir.path().join("data"), CommitRule::SyncedByAllButOne);
    let fetch = partition.next_fetch(at(0), i32::MAX).expect("a fetch is due");
    assert_eq!((fetch.fetch_offset, fetch.unsynced_from), (1, Some(0)));
    sync(&mut partition);
    assert_eq!(partition.sync_report().map(|it| it.synced_offset), Some(1));
    assert_eq!(partition.next_fetch(at(0), i32::MAX).map(|it| it.unsynced_from), Some(None));
}

/// Its leader may run 0.4.0, which knows neither the synced offset nor the report.
#[test]
fn follower_syncs_before_it_fetches_until_the_upgrade_is_finalized() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut partition = fsync_follower(&dir.path().join("data"), CommitRule::SyncedByAll);
    assert_eq!(partition.next_fetch(at(0), i32::MAX), None);
    sync(&mut partition);
    assert_eq!(partition.sync_report(), None);
    assert_eq!(partition.next_fetch(at(0), i32::MAX).map(|it| it.fetch_offset), Some(1));
}

/// After a power loss, the log would seem to have been shortened by damage.
#[test]
fn checkpoint_has_no_high_watermark_above_the_synced_offset() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut partition = fsync_follower(&dir.path().join("data"), CommitRule::SyncedByAllButOne);
    assert_eq!((partition.offsets().high_watermark, partition.checkpoint().high_watermark), (1, 0));
    sync(&mut partition);
    assert_eq!(partition.checkpoint().high_watermark, 1);
}
