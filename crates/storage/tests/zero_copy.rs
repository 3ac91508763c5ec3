//! Which reads skip verification, and what ends a send in progress.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::future::poll_fn;
use std::io;
use std::time::Duration;

use engine::log::LogConfig;
use storage::{FileRange, Read, ReadRequest};
use tokio::io::AsyncReadExt;
use world::Stream;
use world::simulated::{DiskControl, Simulation, SimulationOptions};

use crate::harness::{House, NOW_MS, last_log};

const BATCHES: i64 = 12;

struct Fixture {
    house: House,
    disk: DiskControl,
    server: Box<dyn Stream>,
    client: Box<dyn Stream>,
}

fn run(test: impl AsyncFnOnce(Fixture)) {
    let simulation = Simulation::new(SimulationOptions::new(1));
    simulation.run(async {
        let host = simulation.add_host("broker");
        let world = simulation.world(host);
        let mut listener = world.net.listen(([0, 0, 0, 0], 9092).into(), 1).unwrap();
        let client = world.net.connect("broker", 9092).await.unwrap();
        simulation.sleep(Duration::from_secs(1)).await;
        let server = poll_fn(|cx| listener.poll_accept(cx)).await.unwrap().open().unwrap();
        let mut house = House::on(world.disk, "/data".into(), LogConfig::default());
        fill(&mut house, "a");
        test(Fixture { house, disk: simulation.disk(host), server, client }).await;
    });
}

/// Three of these batches make a span.
fn fill(house: &mut House, letter: &str) {
    house.log.set_tail_cap(0);
    for _ in 0..BATCHES {
        house.append(&House::batch(&[&letter.repeat(50_000)], NOW_MS));
    }
}

fn range(house: &mut House, from: i64, limit: i64, max_bytes: usize) -> Option<FileRange> {
    let request = ReadRequest { from, limit, max_bytes, at_least_one: true };
    let Read::File(mut read) = house.log.read(request).unwrap() else { panic!("no file read") };
    read.verified_range(0)
}

fn whole(house: &mut House) -> Option<FileRange> {
    range(house, 0, BATCHES, 1 << 20)
}

impl Fixture {
    async fn send_part(&mut self, range: &mut FileRange) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; poll_fn(|cx| range.poll_send(&mut *self.server, cx)).await?];
        self.client.read_exact(&mut bytes).await.map(|_| bytes)
    }

    async fn send(&mut self, mut range: FileRange) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        while range.remaining() > 0 {
            bytes.extend(self.send_part(&mut range).await?);
        }
        Ok(bytes)
    }
}

#[test]
fn a_range_has_the_bytes_of_a_verified_read_within_its_limits() {
    run(async |mut it| {
        for (from, limit, max_bytes, next) in
            [(0, 12, 1 << 20, 12), (3, 8, 1 << 20, 6), (3, 12, 400_000, 9)]
        {
            let range = range(&mut it.house, from, limit, max_bytes).unwrap();
            assert_eq!(range.next_offset(), next);
            let expected = it.house.read(from, range.remaining()).unwrap().concat();
            assert!(it.send(range).await.unwrap() == expected);
        }
        assert!(range(&mut it.house, 1, 12, 1 << 20).is_none());
        assert!(range(&mut it.house, 0, 12, 1000).is_none());
    });
}

#[test]
fn batches_need_verification_after_expiry_and_after_a_restart() {
    run(async |Fixture { mut house, .. }| {
        house.log.expire_read_caches();
        assert!(whole(&mut house).is_some());
        house.log.expire_read_caches();
        assert!(whole(&mut house).is_none());
        let (mut house, _) = house.close();
        assert!(whole(&mut house).is_none());
        house.read(0, 1 << 20).unwrap();
        assert_eq!(whole(&mut house).unwrap().next_offset(), BATCHES);
    });
}

#[test]
fn an_evicted_range_is_verified_again() {
    run(async |mut it| {
        it.disk.rot(&last_log(&it.house).0, 1000, 0).unwrap();
        assert!(whole(&mut it.house).is_none());
        assert!(it.house.read(0, 1 << 20).unwrap_err().damaged_from().is_some());
    });
}

/// Evicts a page and leaves its bytes intact.
fn evict(it: &Fixture, position: u64) {
    for _ in 0..2 {
        it.disk.rot(&last_log(&it.house).0, position, 0).unwrap();
    }
}

#[test]
fn an_eviction_leaves_the_cached_spans_verified() {
    run(async |mut it| {
        evict(&it, 1000);
        assert!(whole(&mut it.house).is_none());
        it.house.read(0, 1).unwrap();
        assert_eq!(range(&mut it.house, 3, BATCHES, 1 << 20).unwrap().next_offset(), BATCHES);
    });
}

#[test]
fn only_the_batches_around_an_evicted_page_are_copied() {
    run(async |mut it| {
        for _ in 0..4 {
            fill(&mut it.house, "b");
        }
        evict(&it, 320_000);
        assert_eq!(range(&mut it.house, 0, 60, 16 << 20).unwrap().next_offset(), 6);
        let request = ReadRequest { from: 6, limit: 60, max_bytes: 16 << 20, at_least_one: true };
        let Read::File(mut read) = it.house.log.read(request).unwrap() else {
            panic!("no file read")
        };
        assert!(read.verified_range(0).is_none());
        assert_eq!(read.run().unwrap().concat().len() / 50_000, 21);
        assert_eq!(range(&mut it.house, 27, 60, 16 << 20).unwrap().next_offset(), 60);
    });
}

#[test]
fn a_batch_that_cannot_fit_is_not_read() {
    run(async |mut it| {
        let size = it.house.read(3, 1).unwrap().concat().len();
        it.disk.fail_reads(10);
        for (max_bytes, at_least_one, reads) in
            [(size - 1, false, false), (size, false, true), (1, true, true)]
        {
            let request = ReadRequest { from: 3, limit: BATCHES, max_bytes, at_least_one };
            let Read::File(read) = it.house.log.read(request).unwrap() else {
                panic!("no file read")
            };
            assert_eq!(read.try_now().is_err(), reads, "{max_bytes}");
        }
    });
}

#[test]
fn pages_that_another_fetch_reads_ahead_are_not_sent_unverified() {
    for starts_on_cached_page in [false, true] {
        run(async |mut it| {
            evict(&it, 1000);
            if starts_on_cached_page {
                it.house.read(0, 1).unwrap();
                it.disk.reload_evicted();
            }
            let pending = range(&mut it.house, 9, BATCHES, 1 << 20).unwrap();
            it.disk.rot(&last_log(&it.house).0, 500_000, 0).unwrap();
            it.house.read(0, 1).unwrap();
            it.disk.reload_evicted();
            assert!(range(&mut it.house, 9, BATCHES, 1 << 20).is_none());
            assert!(it.send(pending).await.is_err());
        });
    }
}

#[test]
fn eviction_ends_a_zero_copy_send() {
    run(async |mut it| {
        let mut range = whole(&mut it.house).unwrap();
        it.send_part(&mut range).await.unwrap();
        it.disk.rot(&last_log(&it.house).0, 500_000, 0).unwrap();
        assert!(it.send(range).await.is_err());
    });
}

#[test]
fn truncation_ends_a_zero_copy_send() {
    run(async |mut it| {
        let mut range = whole(&mut it.house).unwrap();
        it.send_part(&mut range).await.unwrap();
        it.house.log.truncate_to(4).unwrap();
        fill(&mut it.house, "b");
        assert!(it.send(range).await.is_err());
    });
}

#[test]
fn a_pending_send_counts_against_the_open_file_limit() {
    run(async |Fixture { mut house, .. }| {
        house.dir.limit_read_files(1);
        let pending = whole(&mut house).unwrap();
        house.log.expire_read_caches();
        assert!(whole(&mut house).is_none());
        drop(pending);
        assert!(whole(&mut house).is_some());
    });
}

#[test]
fn the_rest_of_a_range_can_be_read_unless_it_is_corrupt() {
    run(async |mut it| {
        let [mut sound, corrupt] = [(); 2].map(|()| range(&mut it.house, 3, 9, 1 << 20).unwrap());
        let expected = it.house.read(3, sound.remaining()).unwrap().concat();
        let mut bytes = it.send_part(&mut sound).await.unwrap();
        bytes.extend(sound.read_rest().unwrap().concat());
        assert!(bytes == expected);
        it.disk.rot(&last_log(&it.house).0, 420_000, 0).unwrap();
        assert!(corrupt.read_rest().is_err());
    });
}
