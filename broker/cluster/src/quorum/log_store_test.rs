//! Tests of log store recovery, with the log truncated or corrupted at every byte.

use std::cell::Cell;
use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{AsyncRuntime, EntryPayload, RaftLogReader};
use tokio::task::LocalSet;
use world::real::RealOptions;
use world::simulated::{Simulation, SimulationOptions};
use world::{Disk, OpenMode, World};

use super::format::StoreError;
use super::log_store::LogStore;
use super::proposal::{Entry, Proposal, Runtime, Types, Vote, log_id};

fn open_store(world: World, dir: &Path) -> Result<LogStore, StoreError> {
    let supervisor = world::TaskSupervisor::new(&world);
    LogStore::open(world, dir, supervisor)
}

/// Runs `test` with its own directory.
fn run(test: impl AsyncFnOnce(World, PathBuf)) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("a runtime starts");
    LocalSet::new().block_on(&runtime, async {
        test(World::real(RealOptions::default()), dir.path().join("quorum")).await;
    });
}

fn entry(term: u64, index: u64) -> Entry {
    let records = Bytes::from(vec![u8::try_from(index).expect("the index fits in a byte"); 20]);
    let payload = EntryPayload::Normal(Proposal { base_version: index, records });
    Entry { log_id: log_id(term, index), payload }
}

/// Appends entries with one sync.
async fn append(store: &mut LogStore, entries: impl IntoIterator<Item = Entry>) {
    let (tx, rx) =
        <<Runtime as AsyncRuntime>::Oneshot as openraft::async_runtime::Oneshot>::channel();
    let entries: Vec<Entry> = entries.into_iter().collect();
    store.append(entries, IOFlushed::<Types>::signal(tx)).await.expect("appends");
    rx.await.expect("the callback completes").expect("the sync succeeds");
}

async fn entries(store: &mut LogStore) -> Vec<Entry> {
    store.try_get_log_entries(0..).await.expect("reads")
}

/// Returns a store with entries 0 and 1 from one sync, and 2 to 4 from another.
async fn populated_store(world: &World, dir: &Path) -> LogStore {
    let mut store = open_store(world.clone(), dir).expect("opens");
    assert!(store.is_empty());
    append(&mut store, [entry(1, 0), entry(1, 1)]).await;
    append(&mut store, [entry(1, 2), entry(1, 3), entry(2, 4)]).await;
    store
}

fn all_entries() -> Vec<Entry> {
    vec![entry(1, 0), entry(1, 1), entry(1, 2), entry(1, 3), entry(2, 4)]
}

fn replace(disk: &Arc<dyn Disk>, path: &Path, bytes: &[u8]) {
    disk.write_atomic(path, bytes).expect("writes");
}

#[test]
fn vote_and_entries_survive_a_reopen() {
    run(async |world, dir| {
        let mut store = populated_store(&world, &dir).await;
        let vote = Vote::new_committed(7, 3);
        store.save_vote(&vote).await.expect("saves");
        let mut store = open_store(world, &dir).expect("opens");
        assert_eq!(store.read_vote().await.expect("reads"), Some(vote));
        assert_eq!(entries(&mut store).await, all_entries());
        let state = store.get_log_state().await.expect("reads");
        assert_eq!((state.last_purged_log_id, state.last_log_id), (None, Some(log_id(2, 4))));
    });
}

#[test]
fn truncation_is_durable_and_appends_continue_after_it() {
    run(async |world, dir| {
        let mut store = populated_store(&world, &dir).await;
        store.truncate_after(Some(log_id(1, 2))).await.expect("cuts");
        append(&mut store, [entry(3, 3)]).await;
        let expected = [entry(1, 0), entry(1, 1), entry(1, 2), entry(3, 3)];
        assert_eq!(entries(&mut store).await, expected);
        let mut store = open_store(world.clone(), &dir).expect("opens");
        assert_eq!(entries(&mut store).await, expected);
        store.truncate_after(None).await.expect("cuts");
        let mut store = open_store(world, &dir).expect("opens");
        assert_eq!(entries(&mut store).await, []);
    });
}

#[test]
fn purge_keeps_the_later_entries() {
    run(async |world, dir| {
        let mut store = populated_store(&world, &dir).await;
        store.purge(log_id(1, 2)).await.expect("purges");
        append(&mut store, [entry(2, 5)]).await;
        for _ in 0..2 {
            assert_eq!(entries(&mut store).await, [entry(1, 3), entry(2, 4), entry(2, 5)]);
            let state = store.get_log_state().await.expect("reads");
            assert_eq!(state.last_purged_log_id, Some(log_id(1, 2)));
            store = open_store(world.clone(), &dir).expect("opens");
        }
        // A snapshot may be ahead of the log. The next entry then follows the snapshot.
        store.purge(log_id(3, 40)).await.expect("purges");
        append(&mut store, [entry(3, 41)]).await;
        let mut store = open_store(world, &dir).expect("opens");
        assert_eq!(entries(&mut store).await, [entry(3, 41)]);
    });
}

#[test]
fn log_truncated_at_any_byte_keeps_its_valid_prefix() {
    run(async |world, dir| {
        drop(populated_store(&world, &dir).await);
        let path = dir.join("quorum.log");
        let original = world.disk.read(&path).expect("reads");
        let mut recovered = 5;
        for len in (41..original.len()).rev() {
            replace(&world.disk, &path, &original[..len]);
            let error = open_store(world.clone(), &dir).err();
            assert!(
                matches!(error, Some(StoreError::Truncated { .. })),
                "it was synced: {error:?}"
            );
            replace(&world.disk, &dir.join("quorum.synced"), &[]);
            let mut store = open_store(world.clone(), &dir).expect("opens");
            let remaining = entries(&mut store).await;
            assert_eq!(remaining, all_entries()[..remaining.len()], "truncated to {len}");
            assert!(
                remaining.len() == recovered || remaining.len() + 1 == recovered,
                "truncated to {len}"
            );
            recovered = remaining.len();
            // An entry appended after the truncation survives a reopen.
            let next = entry(9, remaining.len() as u64);
            append(&mut store, [next.clone()]).await;
            let mut store = open_store(world.clone(), &dir).expect("opens");
            assert_eq!(entries(&mut store).await.last(), Some(&next));
        }
        assert_eq!(recovered, 0);
    });
}

#[test]
fn corrupt_entry_is_truncated_in_the_last_write_and_rejected_before_it() {
    run(async |world, dir| {
        drop(populated_store(&world, &dir).await);
        let path = dir.join("quorum.log");
        let original = world.disk.read(&path).expect("reads");
        let mut store = open_store(world.clone(), &dir).expect("opens");
        store.truncate_after(Some(log_id(1, 1))).await.expect("cuts");
        let first_write = world.disk.read(&path).expect("reads").len();
        for at in 12..original.len() {
            let mut bytes = original.clone();
            bytes[at] ^= 0x10;
            replace(&world.disk, &path, &bytes);
            match open_store(world.clone(), &dir) {
                // A power loss can tear only the second write, which is truncated from the invalid
                // entry on.
                Ok(mut store) => {
                    assert!(at >= first_write, "byte {at}");
                    let remaining = entries(&mut store).await;
                    assert!((2..5).contains(&remaining.len()), "byte {at}");
                    assert_eq!(remaining, all_entries()[..remaining.len()], "byte {at}");
                }
                Err(StoreError::CorruptEntry { .. } | StoreError::ChecksumMismatch { .. }) => {
                    assert!(at < first_write, "byte {at}");
                    assert_eq!(
                        world.disk.read(&path).expect("reads"),
                        bytes,
                        "the file is unchanged"
                    );
                }
                Err(other) => panic!("byte {at}: {other}"),
            }
        }
    });
}

#[test]
fn torn_entry_is_truncated_even_if_later_entries_of_its_sync_survive() {
    run(async |world, dir| {
        let mut store = open_store(world.clone(), &dir).expect("opens");
        append(&mut store, [entry(1, 0)]).await;
        // These entries are synced together, so a power loss may tear the first one alone.
        for index in 1..3 {
            store.append([entry(1, index)], IOFlushed::noop()).await.expect("appends");
        }
        append(&mut store, [entry(1, 3)]).await;
        append(&mut store, [entry(1, 4)]).await;
        store.truncate_after(Some(log_id(1, 3))).await.expect("cuts");
        let path = dir.join("quorum.log");
        let mut bytes = world.disk.read(&path).expect("reads");
        let entry_bytes = (bytes.len() - 41) / 4;
        bytes[41 + entry_bytes + 30] ^= 0x10;
        replace(&world.disk, &path, &bytes);
        let mut store = open_store(world, &dir).expect("opens");
        assert_eq!(entries(&mut store).await, [entry(1, 0)]);
    });
}

#[test]
fn unsynced_entries_of_a_killed_process_are_synced_on_open() {
    let path = Path::new("/quorum");
    for seed in 0..20 {
        let simulation = Simulation::new(SimulationOptions::new(seed));
        let recovered = Rc::new(Cell::new(None));
        simulation.run(async {
            let host = simulation.add_host("voter");
            simulation.start(host, |world| {
                Box::pin(async move {
                    drop(open_store(world.clone(), path).expect("opens"));
                    let other = Path::new("/other");
                    drop(populated_store(&world, other).await);
                    let original = world.disk.read(&other.join("quorum.log")).expect("reads");
                    // The process writes the entries and is killed before it syncs them.
                    let file = world.disk.open(&path.join("quorum.log"), OpenMode::Write);
                    let result = file.expect("opens").write_all_at(&[IoSlice::new(&original)], 0);
                    result.expect("writes");
                    std::future::pending::<()>().await;
                })
            });
            simulation.sleep(Duration::from_secs(1)).await;
            simulation.kill(host);
            for _ in 0..2 {
                let recovered = Rc::clone(&recovered);
                simulation.start(host, |world| {
                    Box::pin(async move {
                        let mut store = open_store(world, path).expect("opens");
                        recovered.set(Some(entries(&mut store).await.len()));
                        std::future::pending::<()>().await;
                    })
                });
                simulation.sleep(Duration::from_millis(10)).await;
                simulation.power_loss(host);
            }
        });
        assert_eq!(recovered.get(), Some(5), "seed {seed}");
    }
}

#[test]
fn corrupt_vote_is_rejected() {
    run(async |world, dir| {
        let mut store = populated_store(&world, &dir).await;
        store.save_vote(&Vote::new(7, 3)).await.expect("saves");
        let path = dir.join("quorum.vote");
        let original = world.disk.read(&path).expect("reads");
        for at in 0..original.len() {
            let mut bytes = original.clone();
            bytes[at] ^= 0x10;
            replace(&world.disk, &path, &bytes);
            assert!(open_store(world.clone(), &dir).is_err(), "byte {at}");
        }
        let file = world.disk.open(&path, OpenMode::Write).expect("opens");
        file.set_len(0).expect("cuts");
        assert!(open_store(world, &dir).is_err());
    });
}

#[test]
fn entries_and_votes_are_stored_on_a_full_disk() {
    let path = Path::new("/quorum");
    let simulation = Simulation::new(SimulationOptions::new(1));
    let recovered = Rc::new(Cell::new((0, 0)));
    simulation.run(async {
        let host = simulation.add_host("voter");
        let disk = simulation.disk(host);
        simulation.start(host, |world| {
            Box::pin(async move {
                let mut store = populated_store(&world, path).await;
                // The second vote allocates its own blocks, and the third reuses those of the
                // first.
                for term in 1..3 {
                    store.save_vote(&Vote::new(term, 3)).await.expect("saves");
                }
                let space = world.disk.space(path).expect("tells");
                disk.set_capacity(space.total - space.available);
                store.truncate_after(Some(log_id(1, 3))).await.expect("cuts");
                for index in 4..100 {
                    append(&mut store, [entry(3, index)]).await;
                    store.save_vote(&Vote::new(index, 3)).await.expect("saves");
                }
            })
        });
        simulation.sleep(Duration::from_secs(60)).await;
        simulation.power_loss(host);
        let result = Rc::clone(&recovered);
        simulation.start(host, |world| {
            Box::pin(async move {
                let mut store = open_store(world, path).expect("opens");
                let term = store.vote().map_or(0, |vote| vote.leader_id.term);
                result.set((term, entries(&mut store).await.len()));
            })
        });
        simulation.sleep(Duration::from_secs(1)).await;
    });
    assert_eq!(recovered.get(), (99, 100));
}
