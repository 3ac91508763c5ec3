//! The faults of the recovery workload. Each begins with all replicas in sync.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use broker::{Recovery, RecoveryKind};
use client::TopicPartition;
use client::share::{ShareConsumer, ShareOptions};
use storage::repair::Repair;
use wire::record::{Batches, Limits};

use super::clients::{accept_next, record_id, send};
use super::{IDLE_GROUP, JOBS, Run, SPARE};
use crate::checks::recovery::RecoveryEvent;
use crate::history::RecordId;
use crate::klamm::{ORDERS, RETRY_BACKOFF, VIEWS, parse_value};
use crate::runner::System;

/// The names of the faults in reports.
pub(in crate::klamm) const NAMES: [&str; 6] =
    ["power_loss_all", "unclean_election", "workers_disconnect", "repair", "restore", "snapshots"];

/// The time after which the cluster metadata and the groups' offsets are in remote storage.
const BACKUP_INTERVAL: Duration = Duration::from_secs(130);
/// The number of share consumers to disconnect, which exceeds a record's delivery count limit.
const IDLE_WORKERS: usize = 6;

impl Run {
    /// Injects a fault, and returns its name.
    pub(super) async fn inject(&self) -> &'static str {
        let has_bucket = self.progress.ctx.has_bucket;
        let kind = match self.draw("fault", 5) {
            4 => 5,
            3 if has_bucket && !self.klamm.is_restoring.get() => 4,
            3 if has_bucket => 1,
            kind => kind as usize,
        };
        self.simulation.record(format_args!("fault: {}", NAMES[kind]));
        match kind {
            0 => self.lose_power().await,
            1 => self.elect_unclean().await,
            2 => self.disconnect_workers().await,
            3 => self.repair().await,
            4 => self.restore().await,
            _ => self.restore_snapshots().await,
        }
        NAMES[kind]
    }

    async fn sleep_up_to(&self, stream: &'static str, millis: u64) {
        self.simulation.sleep(Duration::from_millis(self.draw(stream, millis))).await;
    }

    fn segments(&self, broker: i32, topic: &str) -> Vec<(PathBuf, u64)> {
        let dir = Path::new("/data").join(format!("{topic}-0"));
        let mut files = self.simulation.disk(self.host(broker)).files();
        files.retain(|(path, len)| {
            *len > 0
                && path.parent() == Some(&dir)
                && path.extension().is_some_and(|it| it == "log")
        });
        files
    }

    /// Returns the records of `views` on the disks of stopped brokers, reading each log up to its
    /// first corruption.
    fn records_on(&self, brokers: &[i32]) -> BTreeSet<RecordId> {
        let mut records = BTreeSet::new();
        for broker in brokers {
            let (disk, mut next) = (self.simulation.disk(self.host(*broker)), None);
            'log: for (path, _) in self.segments(*broker, VIEWS) {
                for batch in Batches::new(&disk.read(&path).expect("the file was listed")) {
                    let batch = batch.ok().filter(|it| it.verify().is_ok());
                    let is_contiguous = |base| next.is_none_or(|next| next == base);
                    let Some(batch) = batch.filter(|it| is_contiguous(it.header().base_offset))
                    else {
                        break 'log;
                    };
                    next = Some(batch.header().next_offset());
                    let decoded =
                        batch.records(Limits::default()).expect("the batch is not compressed");
                    let values = decoded.iter().flatten().filter_map(|it| it.value);
                    records.extend(values.flat_map(|it| parse_value(it.to_vec().into())));
                }
            }
        }
        records
    }

    async fn record_election(&self, available: BTreeSet<RecordId>) {
        self.write_batches(2).await;
        self.record(RecoveryEvent::Elected { available, surviving: self.read_log(VIEWS).await });
    }

    /// All machines lose power, and return in any order.
    async fn lose_power(&self) {
        let mut brokers = vec![0, 1, 2, SPARE];
        brokers.iter().for_each(|it| self.simulation.power_loss(self.host(*it)));
        let available = self.records_on(&brokers);
        while !brokers.is_empty() {
            self.sleep_up_to("outage", 4000).await;
            self.start(brokers.remove(self.draw("order", brokers.len() as u64) as usize));
        }
        self.record_election(available).await;
    }

    /// Two replicas stop in turn, and one may get a new disk. Then the leader is lost, and an administrator elects another.
    async fn elect_unclean(&self) {
        let last = self.draw("last", 2) as i32;
        let mut lagging = [SPARE, 1 - last];
        lagging.rotate_left(self.draw("order", 2) as usize);
        for broker in lagging {
            self.simulation.kill(self.host(broker));
            self.write_batches(2 + self.draw("batches", 15)).await;
        }
        self.simulation.kill(self.host(last));
        if self.draw("new-disk", 3) == 0 {
            self.simulation.disk(self.host(SPARE)).replace();
        }
        let available = self.records_on(&lagging);
        lagging.into_iter().for_each(|it| self.start(it));
        loop {
            self.simulation.sleep(5 * RETRY_BACKOFF).await;
            let admin = self.admin();
            let Ok(metadata) = admin.topics(None).await else { continue };
            if metadata.brokers.contains_key(&last)
                || !lagging.iter().all(|it| metadata.brokers.contains_key(it))
            {
                continue;
            }
            if metadata.topics.get(VIEWS).is_some_and(|it| it.partitions[&0].leader.is_some()) {
                break;
            }
            let _ = admin.elect_leaders(true, Some(&[TopicPartition::new(VIEWS, 0)])).await;
        }
        self.record_election(available).await;
        self.sleep_up_to("outage", 8000).await;
        self.start(last);
    }

    /// Share consumers are killed while their fetches are waiting, and a record is produced before
    /// those fetches would time out.
    async fn disconnect_workers(&self) {
        let ctx = &self.progress.ctx;
        let options = ShareOptions {
            max_wait: Duration::from_secs(2),
            ..ShareOptions::new(IDLE_GROUP, vec![JOBS.into()])
        };
        let job = RecordId { producer: ctx.next_producer(), sequence: 0 };
        let hosts: Vec<_> = (0..IDLE_WORKERS)
            .map(|index| self.simulation.add_host(&format!("idle-{}-{index}", job.producer)))
            .collect();
        for host in &hosts {
            self.simulation.start(*host, |world| {
                let cluster = ctx.cluster(&world, Duration::ZERO);
                let mut worker = ShareConsumer::new(cluster.clone(), options.clone());
                Box::pin(async move {
                    loop {
                        accept_next(&mut worker, &cluster).await;
                    }
                })
            });
        }
        self.simulation.sleep(Duration::from_secs(6)).await;
        self.sleep_up_to("idle", 2000).await;
        hosts.into_iter().for_each(|host| self.simulation.kill(host));
        self.sleep_up_to("job", 700).await;
        let cluster = ctx.cluster(&self.world, Duration::ZERO);
        while send(&cluster, JOBS, &[job]).await.is_none() {
            cluster.invalidate_cache();
            self.simulation.sleep(RETRY_BACKOFF).await;
        }
        let mut worker = ShareConsumer::new(cluster.clone(), options);
        let (deadline, mut is_delivered) =
            (self.simulation.elapsed() + Duration::from_secs(60), false);
        while !is_delivered && self.simulation.elapsed() < deadline {
            is_delivered =
                accept_next(&mut worker, &cluster).await.iter().any(|it| record_id(it) == job);
        }
        let _ = worker.close().await;
        self.record(RecoveryEvent::Job { is_delivered });
    }

    /// A bit of the only replica of `orders` flips, and an administrator repairs the log.
    async fn repair(&self) {
        let host = self.host(SPARE);
        self.klamm.stop(&self.simulation, host);
        while self.simulation.is_running(host) {
            self.simulation.sleep(RETRY_BACKOFF).await;
        }
        let segments = self.segments(SPARE, ORDERS);
        let (path, len) = &segments[self.draw("segment", segments.len() as u64) as usize];
        let (position, bit) = (self.draw("position", *len), self.draw("bit", 8) as u8);
        self.simulation.disk(host).corrupt(path, position, bit).expect("the file was listed");
        let (disk, dir) =
            (self.simulation.world(host).disk, path.parent().expect("it is in a folder"));
        let repair = Repair::plan(&disk, dir).expect("the broker has stopped");
        repair.remove_damage().expect("the disk works");
        drop(repair);
        self.start(SPARE);
    }

    /// All disks go back to snapshots that were taken one after another, and an administrator recovers.
    async fn restore_snapshots(&self) {
        let mut snapshots = Vec::new();
        for broker in (0..=SPARE).rev() {
            self.sleep_up_to("between-snapshots", 2000).await;
            snapshots.push((broker, self.simulation.disk(self.host(broker)).snapshot()));
        }
        self.write_batches(self.draw("batches", 20)).await;
        for (broker, snapshot) in &snapshots {
            self.simulation.kill(self.host(*broker));
            self.simulation.disk(self.host(*broker)).restore(snapshot);
        }
        let recovery = Recovery::open(&self.simulation.world(self.host(0)), Path::new("/data"));
        recovery
            .expect("it has metadata")
            .execute(RecoveryKind::Snapshots)
            .expect("the disk works");
        // The other voters exit once, to give up their metadata.
        for _ in 0..3 {
            let is_stopped = |broker: &i32| !self.simulation.is_running(self.host(*broker));
            (0..=SPARE).filter(is_stopped).for_each(|it| self.start(it));
            self.simulation.sleep(Duration::from_secs(3)).await;
        }
        // The next fault may stop voter 0.
        while self.admin().describe_voters().await.map_or(0, |it| it.len()) < self.klamm.brokers {
            self.simulation.sleep(5 * RETRY_BACKOFF).await;
        }
    }

    /// All disks are lost, and a new cluster continues from the bucket.
    async fn restore(&self) {
        self.simulation.sleep(BACKUP_INTERVAL).await;
        self.sleep_up_to("backup", 30_000).await;
        self.klamm.is_restoring.set(true);
        for broker in 0..=SPARE {
            self.simulation.kill(self.host(broker));
            self.simulation.disk(self.host(broker)).replace();
        }
        (0..=SPARE).for_each(|it| self.start(it));
        self.await_recovery().await;
        self.assign_replicas().await;
    }
}
