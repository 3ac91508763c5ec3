//! Zero-copy reads: which reads skip verification, and which events abort a send in progress.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::future::poll_fn;
use std::io;
use std::time::Duration;

use engine::log::LogConfig;
use storage::{FileRange, ReadRequest, ReadSource, Truncation};
use tokio::io::AsyncReadExt;
use world::Stream;
use world::simulated::{DiskControl, Simulation, SimulationOptions};

use crate::harness::{LogFixture, NOW_MS, last_segment};

const BATCHES: i64 = 12;

struct TestContext {
    fixture: LogFixture,
    disk: DiskControl,
    server: Box<dyn Stream>,
    client: Box<dyn Stream>,
}

fn run(test: impl AsyncFnOnce(TestContext)) {
    let simulation = Simulation::new(SimulationOptions::new(1));
    simulation.run(async {
        let host = simulation.add_host("broker");
        let world = simulation.world(host);
        let mut listener = world.net.listen(([0, 0, 0, 0], 9092).into(), 1).unwrap();
        let client = world.net.connect("broker", 9092).await.unwrap();
        simulation.sleep(Duration::from_secs(1)).await;
        let server = poll_fn(|cx| listener.poll_accept(cx)).await.unwrap().open().unwrap();
        let mut fixture = LogFixture::on_disk(world.disk, "/data".into(), LogConfig::default());
        fill(&mut fixture, "a");
        test(TestContext { fixture, disk: simulation.disk(host), server, client }).await;
    });
}

/// Three of these batches make a span.
fn fill(fixture: &mut LogFixture, letter: &str) {
    fixture.log.tail_mut().set_cap(0);
    for _ in 0..BATCHES {
        fixture.append(&LogFixture::batch(&[&letter.repeat(50_000)], NOW_MS));
    }
}

fn range(fixture: &mut LogFixture, from: i64, limit: i64, max_bytes: usize) -> Option<FileRange> {
    let request = ReadRequest { from, limit, max_bytes, at_least_one: true };
    let ReadSource::File(mut read) = fixture.log.read(request).unwrap() else {
        panic!("no file read")
    };
    read.verified_range(0)
}

fn full_range(fixture: &mut LogFixture) -> Option<FileRange> {
    range(fixture, 0, BATCHES, 1 << 20)
}

impl TestContext {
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
    run(async |mut ctx| {
        for (from, limit, max_bytes, next) in
            [(0, 12, 1 << 20, 12), (3, 8, 1 << 20, 6), (3, 12, 400_000, 9)]
        {
            let range = range(&mut ctx.fixture, from, limit, max_bytes).unwrap();
            assert_eq!(range.next_offset(), next);
            let expected = ctx.fixture.read(from, range.remaining()).unwrap().concat();
            assert!(ctx.send(range).await.unwrap() == expected);
        }
        assert!(range(&mut ctx.fixture, 1, 12, 1 << 20).is_none());
        assert!(range(&mut ctx.fixture, 0, 12, 1000).is_none());
    });
}

#[test]
fn batches_need_verification_after_expiry_and_after_a_restart() {
    run(async |TestContext { mut fixture, .. }| {
        fixture.log.expire_read_caches();
        assert!(full_range(&mut fixture).is_some());
        fixture.log.expire_read_caches();
        assert!(full_range(&mut fixture).is_none());
        let (mut fixture, _) = fixture.close();
        assert!(full_range(&mut fixture).is_none());
        fixture.read(0, 1 << 20).unwrap();
        assert_eq!(full_range(&mut fixture).unwrap().next_offset(), BATCHES);
    });
}

#[test]
fn an_evicted_range_is_verified_again() {
    run(async |mut ctx| {
        ctx.disk.corrupt(&last_segment(&ctx.fixture).0, 1000, 0).unwrap();
        assert!(full_range(&mut ctx.fixture).is_none());
        assert!(ctx.fixture.read(0, 1 << 20).unwrap_err().corrupt_segment_base().is_some());
    });
}

/// Evicts a page and leaves its bytes intact.
fn evict(ctx: &TestContext, position: u64) {
    for _ in 0..2 {
        ctx.disk.corrupt(&last_segment(&ctx.fixture).0, position, 0).unwrap();
    }
}

#[test]
fn an_eviction_leaves_the_cached_spans_verified() {
    run(async |mut ctx| {
        evict(&ctx, 1000);
        assert!(full_range(&mut ctx.fixture).is_none());
        ctx.fixture.read(0, 1).unwrap();
        assert_eq!(range(&mut ctx.fixture, 3, BATCHES, 1 << 20).unwrap().next_offset(), BATCHES);
    });
}

#[test]
fn many_small_reads_stop_checking_the_pages_ahead() {
    for (max_bytes, keeps_spans) in [(1, false), (125_000, false), (300_000, true)] {
        run(async |mut ctx| {
            evict(&ctx, 1000);
            for _ in 0..100 {
                ctx.fixture.read(0, max_bytes).unwrap();
            }
            assert_eq!(range(&mut ctx.fixture, 9, BATCHES, 1 << 20).is_some(), keeps_spans);
            ctx.fixture.read(9, 1 << 20).unwrap();
            assert!(range(&mut ctx.fixture, 9, BATCHES, 1 << 20).is_some());
        });
    }
}

#[test]
fn small_reads_do_not_interrupt_a_pending_send() {
    run(async |mut ctx| {
        evict(&ctx, 1000);
        let pending = range(&mut ctx.fixture, 9, BATCHES, 1 << 20).unwrap();
        for _ in 0..100 {
            ctx.fixture.read(0, 1).unwrap();
        }
        assert!(range(&mut ctx.fixture, 6, 9, 1 << 20).is_none(), "other spans are dropped");
        let len = pending.remaining();
        assert_eq!(ctx.send(pending).await.unwrap().len(), len);
    });
}

#[test]
fn only_the_batches_around_an_evicted_page_are_copied() {
    run(async |mut ctx| {
        for _ in 0..4 {
            fill(&mut ctx.fixture, "b");
        }
        evict(&ctx, 320_000);
        assert_eq!(range(&mut ctx.fixture, 0, 60, 16 << 20).unwrap().next_offset(), 6);
        let request = ReadRequest { from: 6, limit: 60, max_bytes: 16 << 20, at_least_one: true };
        let ReadSource::File(mut read) = ctx.fixture.log.read(request).unwrap() else {
            panic!("no file read")
        };
        assert!(read.verified_range(0).is_none());
        assert_eq!(read.run().unwrap().concat().len() / 50_000, 21);
        assert_eq!(range(&mut ctx.fixture, 27, 60, 16 << 20).unwrap().next_offset(), 60);
    });
}

#[test]
fn a_batch_that_cannot_fit_is_not_read() {
    run(async |mut ctx| {
        let size = ctx.fixture.read(3, 1).unwrap().concat().len();
        ctx.disk.fail_reads(10);
        for (max_bytes, at_least_one, reads) in
            [(size - 1, false, false), (size, false, true), (1, true, true)]
        {
            let request = ReadRequest { from: 3, limit: BATCHES, max_bytes, at_least_one };
            let ReadSource::File(read) = ctx.fixture.log.read(request).unwrap() else {
                panic!("no file read")
            };
            assert_eq!(read.try_read().is_err(), reads, "{max_bytes}");
        }
    });
}

#[test]
fn pages_that_another_fetch_reads_ahead_are_not_sent_unverified() {
    for starts_on_cached_page in [false, true] {
        run(async |mut ctx| {
            evict(&ctx, 1000);
            if starts_on_cached_page {
                ctx.fixture.read(0, 1).unwrap();
                ctx.disk.reload_evicted();
            }
            let pending = range(&mut ctx.fixture, 9, BATCHES, 1 << 20).unwrap();
            ctx.disk.corrupt(&last_segment(&ctx.fixture).0, 500_000, 0).unwrap();
            ctx.fixture.read(0, 1).unwrap();
            ctx.disk.reload_evicted();
            assert!(range(&mut ctx.fixture, 9, BATCHES, 1 << 20).is_none());
            assert!(ctx.send(pending).await.is_err());
        });
    }
}

#[test]
fn eviction_ends_a_zero_copy_send() {
    run(async |mut ctx| {
        let mut range = full_range(&mut ctx.fixture).unwrap();
        ctx.send_part(&mut range).await.unwrap();
        ctx.disk.corrupt(&last_segment(&ctx.fixture).0, 500_000, 0).unwrap();
        assert!(ctx.send(range).await.is_err());
    });
}

#[test]
fn truncation_ends_a_zero_copy_send() {
    run(async |mut ctx| {
        let mut range = full_range(&mut ctx.fixture).unwrap();
        ctx.send_part(&mut range).await.unwrap();
        ctx.fixture.truncate(Truncation::To(4));
        fill(&mut ctx.fixture, "b");
        assert!(ctx.send(range).await.is_err());
    });
}

#[test]
fn a_pending_send_counts_against_the_open_file_limit() {
    run(async |TestContext { mut fixture, .. }| {
        fixture.dir.limit_read_files(1);
        let pending = full_range(&mut fixture).unwrap();
        fixture.log.expire_read_caches();
        assert!(full_range(&mut fixture).is_none());
        drop(pending);
        assert!(full_range(&mut fixture).is_some());
    });
}

#[test]
fn the_rest_of_a_range_can_be_read_unless_it_is_corrupt() {
    run(async |mut ctx| {
        let [mut intact, corrupt] =
            [(); 2].map(|()| range(&mut ctx.fixture, 3, 9, 1 << 20).unwrap());
        let expected = ctx.fixture.read(3, intact.remaining()).unwrap().concat();
        let mut bytes = ctx.send_part(&mut intact).await.unwrap();
        bytes.extend(intact.read_remaining().unwrap().concat());
        assert!(bytes == expected);
        ctx.disk.corrupt(&last_segment(&ctx.fixture).0, 420_000, 0).unwrap();
        assert!(corrupt.read_remaining().is_err());
    });
}
