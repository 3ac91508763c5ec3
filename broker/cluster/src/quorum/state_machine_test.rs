//! Tests of which proposals are applied, and of snapshots.

use std::path::PathBuf;
use std::sync::Arc;

use broker_base::metadata::{Publisher, State, encode_records};
use bytes::Bytes;
use config::Settings;
use engine::BrokerId;
use engine::metadata::{Record, Resource};
use openraft::storage::RaftStateMachine;
use openraft::{EntryPayload, RaftSnapshotBuilder};
use tokio::task::LocalSet;
use world::real::RealOptions;
use world::simulated::{Simulation, SimulationOptions};
use world::{World, watch};

use super::disk_writer::DiskWriter;
use super::proposal::{Entry, Proposal, log_id};
use super::state_machine::StateMachine;

struct Node {
    machine: StateMachine,
    states: watch::Receiver<Arc<State>>,
}

impl Node {
    fn new(world: &World, dir: &std::path::Path) -> Self {
        Self::with_properties(world, dir, config::Properties::default())
    }

    fn with_properties(
        world: &World,
        dir: &std::path::Path,
        properties: config::Properties,
    ) -> Self {
        let settings = Settings::resolve(properties).expect("the settings are valid");
        let (publisher, states, _) = Publisher::new(State::new(&settings));
        world.disk.create_dir_all(dir).expect("creates the directory");
        let writer = DiskWriter::new(world.clone());
        let machine = StateMachine::new(world.clone(), dir, BrokerId(1), publisher, writer);
        Self { machine, states }
    }

    async fn apply(&mut self, index: u64, base_version: u64, next: i64) {
        let mut records = Vec::new();
        encode_records(&[Record::ProducerIds { next }], &mut records);
        let payload = EntryPayload::Normal(Proposal { base_version, records: records.into() });
        let entry = Entry { log_id: log_id(1, index), payload };
        let entries = futures_util::stream::iter([Ok((entry, None))]);
        self.machine.apply(entries).await.expect("applies");
    }

    fn published(&self) -> (u64, i64) {
        let state = self.states.borrow();
        (state.version, state.image.next_producer_id())
    }
}

fn run(test: impl AsyncFnOnce(World, PathBuf)) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("a runtime starts");
    LocalSet::new().block_on(&runtime, async {
        test(World::real(RealOptions::default()), dir.path().to_owned()).await;
    });
}

#[test]
fn proposal_based_on_another_version_is_a_no_op() {
    run(async |world, dir| {
        let mut node = Node::new(&world, &dir);
        node.apply(0, 0, 1000).await;
        assert_eq!(node.published(), (1, 1000));
        // The first is based on an outdated version, and the second on a version that was never
        // committed.
        node.apply(1, 0, 2000).await;
        node.apply(2, 2, 3000).await;
        assert_eq!(node.published(), (1, 1000));
        node.apply(3, 1, 4000).await;
        assert_eq!(node.published(), (2, 4000));
        let (last, _) = node.machine.applied_state().await.expect("knows");
        assert_eq!(last, Some(log_id(1, 3)), "stale entries also advance the applied index");
    });
}

#[test]
fn snapshot_restores_the_state_and_its_version() {
    run(async |world, dir| {
        let mut node = Node::new(&world, &dir.join("one"));
        node.apply(0, 0, 1000).await;
        node.apply(1, 1, 2000).await;
        assert!(
            node.machine.try_create_snapshot_builder(false).await.is_none(),
            "no snapshot is due"
        );
        let built = node.machine.get_snapshot_builder().await.build_snapshot().await;
        let built = built.expect("builds");
        let stored =
            node.machine.get_current_snapshot().await.expect("reads").expect("a snapshot exists");
        assert_eq!((&stored.meta, &stored.snapshot), (&built.meta, &built.snapshot));

        let mut other = Node::new(&world, &dir.join("two"));
        other.apply(0, 0, 7).await;
        other.machine.install_snapshot(&stored.meta, stored.snapshot).await.expect("installs");
        assert_eq!(other.published(), (2, 2000));
        other.apply(2, 2, 3000).await;
        assert_eq!(other.published(), (3, 3000));
        let stored =
            other.machine.get_current_snapshot().await.expect("reads").expect("a snapshot exists");
        assert_eq!(stored.meta.last_log_id, Some(log_id(1, 1)));
    });
}

#[test]
fn corrupt_snapshot_is_rejected() {
    run(async |world, dir| {
        let mut node = Node::new(&world, &dir);
        node.apply(0, 0, 1000).await;
        node.machine.get_snapshot_builder().await.build_snapshot().await.expect("builds");
        let path = dir.join("quorum.snapshot");
        let original = world.disk.read(&path).expect("reads");
        for at in 0..original.len() {
            let mut bytes = original.clone();
            bytes[at] ^= 0x10;
            world.disk.write_atomic(&path, &bytes).expect("writes");
            assert!(node.machine.get_current_snapshot().await.is_err(), "byte {at}");
        }
        let truncated = Bytes::from(original).slice(..10);
        world.disk.write_atomic(&path, &truncated).expect("writes");
        assert!(node.machine.get_current_snapshot().await.is_err());
    });
}

#[test]
fn snapshot_is_postponed_until_there_is_disk_space() {
    let simulation = Simulation::new(SimulationOptions::new(1));
    simulation.run(async {
        let host = simulation.add_host("voter");
        let disk = simulation.disk(host);
        let (world, dir) = (simulation.world(host), std::path::Path::new("/quorum"));
        let key = "metadata.log.max.record.bytes.between.snapshots".to_owned();
        let mut node = Node::with_properties(&world, dir, [(key, "1".to_owned())].into());
        node.apply(0, 0, 1000).await;
        world.disk.write_atomic(&dir.join("records"), &[7; 1 << 20]).expect("writes");
        let space = world.disk.space(dir).expect("tells");
        disk.set_capacity(space.total - space.available);
        assert!(node.machine.try_create_snapshot_builder(false).await.is_none());
        disk.set_capacity(space.total);
        assert!(node.machine.try_create_snapshot_builder(false).await.is_some());
    });
}

#[test]
fn built_snapshot_does_not_replace_a_newer_one() {
    run(async |world, dir| {
        let mut leader = Node::new(&world, &dir.join("leader"));
        let mut node = Node::new(&world, &dir.join("node"));
        for (index, next) in [(0, 1000), (1, 2000)] {
            leader.apply(index, index, next).await;
        }
        node.apply(0, 0, 1000).await;
        let mut builder = node.machine.get_snapshot_builder().await;
        let newer = leader.machine.get_snapshot_builder().await.build_snapshot().await;
        let newer = newer.expect("builds");
        node.machine.install_snapshot(&newer.meta, newer.snapshot).await.expect("installs");
        builder.build_snapshot().await.expect("builds");
        let stored =
            node.machine.get_current_snapshot().await.expect("reads").expect("a snapshot exists");
        assert_eq!(stored.meta.last_log_id, Some(log_id(1, 1)));
    });
}

#[test]
fn restoring_a_snapshot_drops_later_settings() {
    let key = "min.insync.replicas";
    let properties = config::Properties::from([(key.to_owned(), "2".to_owned())]);
    let settings = Settings::resolve(properties).expect("the settings are valid");
    let none = config::Properties::default();
    let min_isr = |state: &State| state.settings.topic(&none).expect("good").min_insync_replicas;
    let mut state = State::new(&settings);
    let snapshot = state.to_snapshot();
    let (resource, value) = (Resource::AllBrokers, Some("1".into()));
    state.apply(&[Record::Config { resource, key: key.into(), value }], BrokerId(1));
    assert_eq!(min_isr(&state), 1);
    state.restore(snapshot, BrokerId(1)).expect("the snapshot is intact");
    assert_eq!(min_isr(&state), 2);
}
