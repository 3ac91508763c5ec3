//! The things that an administrator does with snapshots. Each begins with all replicas in sync.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use broker::{Recovery, RecoveryKind};
use world::simulated::{DiskSnapshot, HostId};
use world::sync::lock;

use super::site::{DATA_DIR, NodeState, Site};
use super::{ORDERS, Run, client_of};
use crate::checks::copies::CopyEvent;
use crate::history::RecordId;
use crate::klamm::RETRY_BACKOFF;
use crate::klamm::recovery::clients::send;

/// The names of the steps in reports.
pub(in crate::klamm) const NAMES: [&str; 4] =
    ["restore_all", "clone", "forget_to_clone", "restore_one"];

const ORIGINAL_ID: &str = "c3Rvcm0tb2YtYnJva2Vycw";
const CLONE_SETTINGS: [(&str, &str); 2] =
    [("klamm.clone.of", ORIGINAL_ID), ("klamm.cluster.id", "Y2xvbmUtb2YtYnJva2Vycw")];
/// Nodes that start from snapshots have served, stopped or asked for help within this time.
const START_TIME: Duration = Duration::from_secs(20);
/// The time within which the bucket's garbage is deleted, and its snapshot of the metadata is current.
const CLEANUP_TIME: Duration = Duration::from_secs(130);

/// Snapshots of all nodes, taken one after another.
struct Backup {
    disks: Vec<DiskSnapshot>,
    /// The node whose snapshot is the last of the voters'.
    newest_voter: usize,
    started_at: Duration,
    ended_at: Duration,
}

impl Run {
    /// Takes one step, and returns its name.
    pub(super) async fn take_step(&self, round: u64) -> &'static str {
        let kind = self.draw("step", if self.ctx.brokers > 1 { 5 } else { 3 }).min(3) as usize;
        self.simulation.record(format_args!("step: {}", NAMES[kind]));
        match kind {
            0 => self.restore_all(round).await,
            1 => self.start_clone(round).await,
            2 => self.forget_to_clone(round).await,
            _ => self.restore_one(round).await,
        }
        NAMES[kind]
    }

    /// Takes a snapshot of a node. Sometimes the node is stopped for it.
    async fn snapshot(&self, id: usize) -> DiskSnapshot {
        let site = &self.original;
        let disk = self.simulation.disk(site.hosts[id]);
        if self.draw("stop-for-snapshot", 4) > 0 {
            return disk.snapshot();
        }
        site.stop(id);
        while self.simulation.is_running(site.hosts[id]) {
            self.simulation.sleep(RETRY_BACKOFF).await;
        }
        let snapshot = disk.snapshot();
        site.start(id);
        self.wait_until_in_sync().await;
        snapshot
    }

    async fn back_up(&self) -> Backup {
        let started_at = self.simulation.elapsed();
        let (mut disks, mut newest_voter) = (BTreeMap::new(), 0);
        for id in self.shuffled(self.original.ids()) {
            let spread_ms = [1, 1, 500, 5000][self.draw("spread", 4) as usize];
            self.sleep_up_to("between-snapshots", spread_ms).await;
            disks.insert(id, self.snapshot(id).await);
            newest_voter = if id < self.ctx.brokers { id } else { newest_voter };
        }
        let ended_at = self.simulation.elapsed();
        Backup { disks: disks.into_values().collect(), newest_voter, started_at, ended_at }
    }

    fn shuffled(&self, ids: impl Iterator<Item = usize>) -> Vec<usize> {
        let mut ids: Vec<(u64, usize)> = ids.map(|id| (self.draw("order", 1000), id)).collect();
        ids.sort_unstable();
        ids.into_iter().map(|(_, id)| id).collect()
    }

    /// Lets the snapshots age, from not at all to longer than the bucket keeps old manifests.
    async fn age(&self, round: u64) {
        if self.draw("new-topic", 3) > 0 {
            self.create_topic(&format!("later-{round}")).await;
        }
        self.sleep_up_to("age", [300, 3000, 40_000, 200_000][self.draw("ages", 4) as usize]).await;
    }

    /// One node gets an older copy of its disk, while the others run.
    async fn restore_one(&self, round: u64) {
        let site = &self.original;
        let id = self.draw("node", site.hosts.len() as u64) as usize;
        let snapshot = self.snapshot(id).await;
        self.age(round).await;
        site.kill(id);
        self.simulation.disk(site.hosts[id]).restore(&snapshot);
        self.sleep_up_to("outage", 5000).await;
        site.start(id);
        self.wait_until_in_sync().await;
        // The restored disk must now be able to stand in for any other.
        let other = (id + 1 + self.draw("other", 2) as usize) % self.ctx.brokers;
        self.sleep_up_to("calm", 3000).await;
        site.kill(other);
        self.sleep_up_to("outage", 6000).await;
        site.start(other);
    }

    /// All disks are replaced by snapshots. The administrator recovers if a node says so, or at once.
    async fn restore_all(&self, round: u64) {
        let site = &self.original;
        let backup = self.back_up().await;
        self.age(round).await;
        self.is_producing.set(false);
        site.ids().for_each(|id| site.kill(id));
        self.simulation.sleep(Duration::from_secs(10)).await;
        let uploaded = self.uploaded().await;
        for (host, snapshot) in site.hosts.iter().zip(&backup.disks) {
            self.simulation.disk(*host).restore(snapshot);
        }
        let is_recovered = self.draw("recover-first", 3) == 0 || !self.starts_unaided().await;
        if is_recovered {
            self.recover(backup.newest_voter).await;
        }
        self.wait_until_in_sync().await;
        self.simulation.sleep(if self.ctx.has_bucket { CLEANUP_TIME } else { START_TIME }).await;
        let found = self.read(site).await;
        let topics = self.topic_ids().await;
        // Only a recovery takes back what the bucket has. It must know the topic from the bucket's metadata.
        let is_uploaded = |it: &super::Acked| {
            let end = topics.get(&it.topic).and_then(|id| uploaded.get(id)).map(|it| it.end);
            is_recovered && Some(it.offset) < end
        };
        let expected = self.acked_where(|it| it.at < backup.started_at || is_uploaded(it));
        let forbidden = self.cloned.borrow().clone();
        self.acked.borrow_mut().retain(|it| found.contains(&it.record));
        self.topics.borrow_mut().retain(|name| topics.contains_key(name));
        self.record(CopyEvent::Read { after: NAMES[0], expected, forbidden, found: found.clone() });
        self.is_producing.set(true);
        if self.ctx.has_bucket {
            self.simulation.sleep(CLEANUP_TIME).await;
            let keys = self.keys().await;
            let segments = uploaded.into_values().flat_map(|it| it.segments);
            let deleted = segments.filter(|(key, _)| !keys.contains(key)).collect();
            self.record(CopyEvent::Collected { deleted, found });
        }
    }

    /// Starts all nodes, and returns whether they serve without an administrator.
    async fn starts_unaided(&self) -> bool {
        let site = &self.original;
        for id in self.shuffled(site.ids()) {
            site.start(id);
            self.sleep_up_to("between-starts", 3000).await;
        }
        let deadline = self.simulation.elapsed() + START_TIME;
        while self.simulation.elapsed() < deadline {
            site.restart_rejoining();
            self.sleep_up_to("restart", 2000).await;
        }
        if site.ids().all(|id| site.state(id) == Some(NodeState::Serving)) {
            return true;
        }
        let mut messages = Vec::new();
        for id in site.ids() {
            if let Some(NodeState::Exited(message)) = site.state(id) {
                messages.push(message);
            }
            let node = client::Admin::new(client_of(&self.world, &site.hosts[id..=id]));
            messages.extend(node.describe_brokers().await.err().map(|error| error.to_string()));
        }
        let names_command = |message: &String| message.contains("cluster recover --from-snapshot");
        let seed = self.simulation.seed();
        assert!(
            messages.iter().any(names_command),
            "seed {seed}: no node names the command: {messages:?}"
        );
        false
    }

    /// Runs `klamm cluster recover --from-snapshot` on the newest voter that still has metadata.
    async fn recover(&self, newest_voter: usize) {
        let site = &self.original;
        site.ids().for_each(|id| site.kill(id));
        let open =
            |id: usize| Recovery::open(&self.simulation.world(site.hosts[id]), Path::new(DATA_DIR));
        let recovery = std::iter::once(newest_voter).chain(site.ids()).find_map(|id| open(id).ok());
        recovery
            .expect("a voter has metadata")
            .execute(RecoveryKind::Snapshots)
            .expect("the disk works");
        for id in self.shuffled(site.ids()) {
            site.start(id);
            self.sleep_up_to("between-starts", 2000).await;
        }
        // Nodes that started before the recovered one may have formed the old quorum, and stopped.
        // One that restarts without its metadata may fetch it from the other once more.
        for _ in 0..2 {
            self.simulation.sleep(START_TIME).await;
            let has_exited = |id: &usize| matches!(site.state(*id), Some(NodeState::Exited(_)));
            site.ids().filter(has_exited).for_each(|id| site.start(id));
        }
    }

    /// Restores a backup onto new hosts. `voters` chooses the hosts in their voter list.
    fn copy_site(
        &self,
        backup: &Backup,
        voters: impl Fn(&[HostId]) -> Vec<HostId>,
        extra: &[(&'static str, &'static str)],
    ) -> Site {
        let number = self.ctx.next_producer();
        let add = |id| self.simulation.add_host(&format!("copy-{number}-{id}"));
        let hosts: Vec<HostId> = self.original.ids().map(add).collect();
        for (host, snapshot) in hosts.iter().zip(&backup.disks) {
            self.simulation.disk(*host).restore(snapshot);
        }
        let voters = voters(&hosts[..self.ctx.brokers]);
        Site::new(
            &self.simulation,
            (hosts, voters),
            self.ctx.has_bucket,
            &[self.settings, extra].concat(),
        )
    }

    /// A clone runs beside the original, and both get new records.
    async fn start_clone(&self, round: u64) {
        let backup = self.back_up().await;
        self.age(round).await;
        let clone = self.copy_site(&backup, <[HostId]>::to_vec, &CLONE_SETTINGS);
        for id in self.shuffled(clone.ids()) {
            clone.start(id);
            self.sleep_up_to("between-starts", 2000).await;
        }
        let mut expected = self.acked_where(|it| it.at < backup.started_at);
        self.wait_until_serving(&clone).await;
        let (producer, mut sequences) = (self.ctx.next_producer(), 0..);
        for pause_ms in [1, 20_000, 150_000] {
            self.sleep_up_to("clone-runs", pause_ms).await;
            for sequence in sequences.by_ref() {
                let record = RecordId { producer, sequence };
                self.cloned.borrow_mut().insert(record);
                if send(&client_of(&self.world, &clone.hosts), ORDERS, &[record]).await.is_some() {
                    expected.insert(record);
                    break;
                }
                self.simulation.sleep(5 * RETRY_BACKOFF).await;
            }
        }
        let found = self.read(&clone).await;
        // A record is sent a little before its acknowledgement.
        let forbidden = self.acked_where(|it| it.at > backup.ended_at + Duration::from_secs(5));
        self.record(CopyEvent::Read { after: "the start of a clone", expected, forbidden, found });
        self.end_copy(&clone, Vec::new());
    }

    /// Copies start beside the original without `klamm.clone.of`: all of them, or one that keeps the
    /// original's other voters.
    async fn forget_to_clone(&self, round: u64) {
        let backup = self.back_up().await;
        self.age(round).await;
        let only = (self.draw("alone", 2) == 0)
            .then(|| self.draw("node", self.ctx.brokers as u64) as usize);
        let voters = |copies: &[HostId]| {
            let is_copy = |id: usize| only.is_none_or(|only| only == id);
            (0..copies.len())
                .map(|id| if is_copy(id) { copies[id] } else { self.original.hosts[id] })
                .collect()
        };
        let copy = self.copy_site(&backup, voters, &[]);
        for id in self.shuffled(copy.ids().filter(|id| only.is_none_or(|only| only == *id))) {
            copy.start(id);
            self.sleep_up_to("between-starts", 3000).await;
        }
        // As a supervisor would, start them again, also while an original node is down.
        for is_original_down in [false, only.is_some() && self.ctx.brokers > 1, false] {
            self.simulation.sleep(START_TIME).await;
            let down = only.filter(|_| is_original_down);
            down.into_iter().for_each(|id| self.original.kill(id));
            let has_exited = |id: &usize| {
                matches!(copy.state(*id), Some(NodeState::Exited(_) | NodeState::Restarting))
            };
            copy.ids().filter(has_exited).for_each(|id| copy.start(id));
            self.simulation.sleep(START_TIME / 2).await;
            down.into_iter().for_each(|id| self.original.start(id));
        }
        let serving = copy.ids().filter(|id| copy.state(*id) == Some(NodeState::Serving));
        self.end_copy(
            &copy,
            serving.map(|id| i32::try_from(id).expect("there are few nodes")).collect(),
        );
    }

    fn end_copy(&self, copy: &Site, unstopped: Vec<i32>) {
        copy.ids().for_each(|id| copy.kill(id));
        self.record(CopyEvent::CopyEnded {
            changed_keys: lock(&copy.changed_keys).clone(),
            unstopped,
        });
    }

    async fn topic_ids(&self) -> BTreeMap<String, wire::Uuid> {
        loop {
            match self.admin(&self.original).topics(None).await {
                Ok(metadata) => {
                    return metadata.topics.into_iter().map(|(name, it)| (name, it.id)).collect();
                }
                Err(_) => self.simulation.sleep(RETRY_BACKOFF).await,
            }
        }
    }
}
