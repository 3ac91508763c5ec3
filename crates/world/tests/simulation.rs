//! Tests the guarantees of the simulated implementations, through the same traits as the real ones.

#![expect(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use world::bucket::{BucketError, Condition, PART_BYTES_MIN};
use world::simulated::{
    BucketFaults, HostId, NetFaults, PoolLatency, Simulation, SimulationOptions, Trace,
};
use world::tasks::{blocking, spawn_local};
use world::{Disk, OpenMode, Pool, Stream, World};

const SECOND: Duration = Duration::from_secs(1);

fn simulation(seed: u64) -> Simulation {
    Simulation::new(SimulationOptions { trace_lines_max: 100_000, ..SimulationOptions::new(seed) })
}

fn write(disk: &dyn Disk, path: &str, bytes: &[u8]) {
    let file = disk.open(Path::new(path), OpenMode::Create).unwrap();
    file.write_all_at(&[IoSlice::new(bytes)], 0).unwrap();
}

/// Runs an echo server on `port`.
async fn echo(world: World, port: u16) {
    let mut listener = world.net.listen(([0, 0, 0, 0], port).into(), 16).unwrap();
    loop {
        let incoming = poll_fn(|cx| listener.poll_accept(cx)).await.unwrap();
        spawn_local(async move {
            let mut stream = incoming.open().unwrap();
            let mut bytes = vec![0; 4096];
            while let Ok(read) = stream.read(&mut bytes).await {
                if read == 0 || stream.write_all(&bytes[..read]).await.is_err() {
                    break;
                }
            }
        });
    }
}

fn start_echo(simulation: &Simulation, host: HostId) {
    simulation.start(host, |world| Box::pin(echo(world, 9092)));
}

async fn round_trip(stream: &mut Box<dyn Stream>, text: &[u8]) -> io::Result<Vec<u8>> {
    stream.write_all(text).await?;
    let mut response = vec![0; text.len()];
    stream.read_exact(&mut response).await?;
    Ok(response)
}

/// Starts an echo server and a client, and returns both hosts and the client's connection.
async fn connected_pair(simulation: &Simulation) -> (HostId, HostId, Box<dyn Stream>) {
    let (server, client) = (simulation.add_host("server"), simulation.add_host("client"));
    start_echo(simulation, server);
    simulation.sleep(SECOND).await;
    let stream = simulation.world(client).net.connect("server", 9092).await.unwrap();
    (server, client, stream)
}

#[test]
fn writes_of_a_killed_process_survive() {
    let simulation = simulation(1);
    let host = simulation.add_host("a");
    let world = simulation.world(host);
    let boot_id = world.disk.boot_id(Path::new("/"));
    let guard = world.disk.lock(Path::new("/lock")).unwrap();
    let error = world.disk.lock(Path::new("/lock")).map(|_| ()).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
    assert!(world.disk.is_locked(Path::new("/lock")));
    write(&*world.disk, "/f", b"unsynced");
    simulation.kill(host);
    assert!(world.disk.read(Path::new("/f")).is_err(), "a dead process cannot use the disk");
    let world = simulation.world(host);
    assert!(!world.disk.is_locked(Path::new("/lock")));
    assert_eq!(world.disk.read(Path::new("/f")).unwrap(), b"unsynced");
    assert_eq!(world.disk.boot_id(Path::new("/")), boot_id);
    let new_guard = world.disk.lock(Path::new("/lock")).unwrap();
    drop(guard);
    assert!(
        world.disk.lock(Path::new("/lock")).is_err(),
        "a dead process's guard must not release the lock"
    );
    drop(new_guard);
    world.disk.lock(Path::new("/lock")).unwrap();
}

#[test]
fn synced_directory_survives_every_power_loss() {
    for seed in 0..50 {
        let simulation = simulation(seed);
        let host = simulation.add_host("a");
        simulation.run(async {
            let dir = Path::new("/srv/data");
            simulation.world(host).disk.create_dir_all_synced(dir).unwrap();
            simulation.power_loss(host);
            assert!(simulation.world(host).disk.exists(dir), "seed {seed}");
        });
    }
}

#[test]
fn power_loss_changes_the_boot_id_and_may_lose_unsynced_data() {
    let lost = |seed| {
        let simulation = simulation(seed);
        let host = simulation.add_host("a");
        let world = simulation.world(host);
        let boot_id = world.disk.boot_id(Path::new("/"));
        world.disk.write_atomic(Path::new("/safe"), b"safe").unwrap();
        write(&*world.disk, "/f", &[7; 2000]);
        simulation.power_loss(host);
        let world = simulation.world(host);
        assert_ne!(world.disk.boot_id(Path::new("/")), boot_id);
        assert_eq!(world.disk.read(Path::new("/safe")).unwrap(), b"safe");
        world.disk.read(Path::new("/f")).map_or(true, |bytes| bytes != [7; 2000])
    };
    let lost = (0..50).filter(|seed| lost(*seed)).count();
    assert!((10..50).contains(&lost), "{lost}");
}

#[test]
fn disk_fails_on_injected_faults_and_recovers() {
    let simulation = simulation(3);
    let host = simulation.add_host("a");
    let (world, disk) = (simulation.world(host), simulation.disk(host));
    let file = world.disk.open(Path::new("/f"), OpenMode::CreateNew).unwrap();
    disk.fail_writes(1);
    disk.fail_syncs(1);
    assert!(file.write_all_at(&[IoSlice::new(&[1; 100])], 0).is_err());
    file.write_all_at(&[IoSlice::new(&[1; 100])], 0).unwrap();
    assert!(file.sync_data().is_err());
    file.sync_data().unwrap();
    disk.set_capacity(150);
    let error = file.write_all_at(&[IoSlice::new(&[1; 100])], 100).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    disk.fail_reads(1);
    assert!(world.disk.read(Path::new("/f")).is_err());
    disk.corrupt(Path::new("/f"), 3, 0).unwrap();
    assert_eq!(world.disk.read(Path::new("/f")).unwrap()[..5], [1, 1, 1, 0, 1]);
    assert_eq!(disk.files(), [("/f".into(), 150)]);
    let cache_misses = (0..100).filter(|_| file.read_at_nowait(&mut [0], 0).is_err()).count();
    assert!((1..50).contains(&cache_misses), "{cache_misses}");
}

#[test]
fn replace_works_on_a_full_disk_and_survives_a_power_loss() {
    let path = Path::new("/f");
    let actual: BTreeSet<Vec<u8>> = (0..20)
        .map(|seed| {
            let simulation = simulation(seed);
            let host = simulation.add_host("a");
            let (world, disk) = (simulation.world(host), simulation.disk(host));
            for text in ["one", "two"] {
                world.disk.replace(path, text.as_bytes()).unwrap();
            }
            let space = world.disk.space(path).unwrap();
            disk.set_capacity(space.total - space.available);
            world.disk.write_atomic(Path::new("/g"), b"three").unwrap_err();
            for _ in 0..3 {
                world.disk.replace(path, &[3; 10_000]).unwrap();
            }
            disk.fail_syncs(2);
            world.disk.replace(path, b"four").unwrap_err();
            disk.fail_syncs(0);
            world.disk.replace(path, b"five").unwrap();
            simulation.power_loss(host);
            simulation.world(host).disk.read(path).unwrap()
        })
        .collect();
    assert_eq!(actual, [b"five".to_vec()].into());
}

#[test]
fn stream_stays_ordered_under_random_delays() {
    let simulation = simulation(4);
    simulation.run(async {
        simulation.set_net_faults(NetFaults {
            delay: Duration::from_millis(1)..Duration::from_millis(500),
            short_write: 500,
            ..NetFaults::default()
        });
        let (_, _, stream) = connected_pair(&simulation).await;
        let (mut read, mut write) = tokio::io::split(stream);
        let sent: Vec<u8> = (0..200_000_u32).flat_map(u32::to_le_bytes).collect();
        let expected = sent.clone();
        // The data exceeds all buffers, so writing and reading must run concurrently.
        let writer = spawn_local(async move {
            for chunk in sent.chunks(50_000) {
                write.write_all(chunk).await.unwrap();
            }
            write.shutdown().await.unwrap();
        });
        let mut actual = Vec::new();
        read.read_to_end(&mut actual).await.unwrap();
        assert!(actual == expected);
        writer.await.unwrap();
    });
}

#[test]
fn blocked_link_delays_data_until_it_is_healed() {
    let simulation = simulation(5);
    simulation.run(async {
        let (server, client, mut stream) = connected_pair(&simulation).await;
        simulation.block_link(server, client);
        let result = simulation.timeout(10 * SECOND, round_trip(&mut stream, b"hello")).await;
        assert!(result.is_none(), "the return direction is blocked");
        let connecting = simulation.world(client).net.connect("server", 9092);
        assert!(simulation.timeout(10 * SECOND, connecting).await.is_none());
        simulation.heal_all();
        let mut response = [0; 5];
        simulation.timeout(SECOND, stream.read_exact(&mut response)).await.unwrap().unwrap();
        assert_eq!(&response, b"hello");
        simulation.block_link(client, server);
        assert!(simulation.timeout(10 * SECOND, round_trip(&mut stream, b"x")).await.is_none());
    });
}

#[test]
fn kill_breaks_connections_and_refuses_new_ones() {
    let simulation = simulation(6);
    simulation.run(async {
        let (server, client, mut stream) = connected_pair(&simulation).await;
        assert_eq!(round_trip(&mut stream, b"hello").await.unwrap(), b"hello");
        simulation.kill(server);
        assert!(simulation.timeout(SECOND, round_trip(&mut stream, b"x")).await.unwrap().is_err());
        let net = simulation.world(client).net;
        let error = net.connect("10.0.0.1", 9092).await.map(|_| ()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        assert!(net.connect("nobody", 9092).await.is_err());
        start_echo(&simulation, server);
        simulation.sleep(SECOND).await;
        let mut stream = net.connect("10.0.0.1", 9092).await.unwrap();
        assert_eq!(round_trip(&mut stream, b"again").await.unwrap(), b"again");
    });
}

#[test]
fn host_without_power_is_silent_until_it_restarts() {
    let simulation = simulation(7);
    simulation.run(async {
        let (server, client, mut stream) = connected_pair(&simulation).await;
        simulation.power_loss(server);
        assert!(simulation.timeout(30 * SECOND, round_trip(&mut stream, b"x")).await.is_none());
        let net = simulation.world(client).net;
        assert!(simulation.timeout(SECOND, net.connect("server", 9092)).await.is_none());
        start_echo(&simulation, server);
        let mut byte = [0];
        let reset = simulation.timeout(SECOND, stream.read(&mut byte)).await.unwrap().unwrap_err();
        assert_eq!(reset.kind(), io::ErrorKind::ConnectionReset);
        net.connect("server", 9092).await.unwrap();
    });
}

#[test]
fn paused_process_responds_after_the_pause() {
    let simulation = simulation(8);
    simulation.run(async {
        let (server, _, mut stream) = connected_pair(&simulation).await;
        simulation.pause(server, 20 * SECOND);
        let before = simulation.elapsed();
        assert_eq!(round_trip(&mut stream, b"hello").await.unwrap(), b"hello");
        assert!(simulation.elapsed() - before >= 20 * SECOND);
    });
}

#[test]
fn tasks_of_a_killed_process_stop() {
    let simulation = simulation(9);
    simulation.run(async {
        let host = simulation.add_host("a");
        let count = Rc::new(RefCell::new(0));
        let counter = Rc::clone(&count);
        simulation.start(host, |world| {
            Box::pin(async move {
                let clock = world.clock.clone();
                spawn_local(async move {
                    loop {
                        clock.sleep(SECOND).await;
                        *counter.borrow_mut() += 1;
                    }
                });
                let shard = world.tasks.start_shard(
                    "s".to_owned(),
                    Box::new(|| Box::pin(async { panic!("on purpose") })),
                );
                assert_eq!(shard.await, Err("panicked".to_owned()));
                assert_eq!(blocking(&*world.tasks, Pool::Flush, || 7).await, 7);
            })
        });
        simulation.sleep(10 * SECOND + SECOND / 2).await;
        assert!(simulation.is_running(host));
        simulation.kill(host);
        assert_eq!(*count.borrow(), 10);
        simulation.sleep(10 * SECOND).await;
        assert_eq!(*count.borrow(), 10);
        assert!(!simulation.is_running(host));
        simulation.start(host, |_| Box::pin(async {}));
        simulation.sleep(SECOND).await;
        assert!(!simulation.is_running(host), "a process without tasks has ended");
    });
}

#[test]
fn process_can_kill_itself() {
    let simulation = simulation(10);
    simulation.run(async {
        let host = simulation.add_host("a");
        let handle = simulation.clone();
        simulation.start(host, move |world| {
            Box::pin(async move {
                handle.kill(host);
                assert!(world.disk.open(Path::new("/f"), OpenMode::Create).is_err());
                world.clock.sleep(SECOND).await;
                unreachable!("the process is dead");
            })
        });
        simulation.sleep(10 * SECOND).await;
        assert!(!simulation.is_running(host));
        assert!(!simulation.world(host).disk.exists(Path::new("/f")));
    });
}

#[test]
fn monotonic_time_starts_with_the_process_and_the_wall_clock_jumps() {
    let simulation = simulation(11);
    simulation.run(async {
        let host = simulation.add_host("a");
        let clock = simulation.world(host).clock;
        let wall = clock.wall_ms();
        clock.sleep(5 * SECOND).await;
        assert_eq!((clock.tick(), clock.wall_ms()), (5 * SECOND, wall + 5000));
        simulation.jump_clock(host, -60_000);
        assert_eq!((clock.tick(), clock.wall_ms()), (5 * SECOND, wall - 55_000));
        simulation.kill(host);
        let clock = simulation.world(host).clock;
        assert_eq!((clock.tick(), clock.wall_ms()), (Duration::ZERO, wall - 55_000));
    });
}

#[test]
fn blocking_work_takes_virtual_time() {
    let simulation = simulation(12);
    simulation.run(async {
        let host = simulation.add_host("a");
        let flush = 3 * SECOND..4 * SECOND;
        simulation.set_pool_latency(host, PoolLatency { flush, ..PoolLatency::default() });
        let world = simulation.world(host);
        blocking(&*world.tasks, Pool::Flush, || ()).await;
        assert!(world.clock.tick() >= 3 * SECOND);
    });
}

#[test]
fn bucket_enforces_preconditions_and_injects_faults() {
    let simulation = simulation(13);
    simulation.run(async {
        let host = simulation.add_host("a");
        let bucket = simulation.bucket(host);
        let bytes = || Bytes::from_static(b"x");
        let etag = bucket.put("a/1", bytes(), Condition::Absent).await.unwrap();
        let result = bucket.put("a/1", bytes(), Condition::Absent).await;
        assert_eq!(result, Err(BucketError::Conflict("a/1".to_owned())));
        bucket.put("a/1", bytes(), Condition::Tag(etag.clone())).await.unwrap();
        assert!(bucket.put("a/1", bytes(), Condition::Tag(etag)).await.is_err());
        bucket.put("a/2", bytes(), Condition::None).await.unwrap();
        assert_eq!(bucket.list("a/", Some("a/1"), 10).await.unwrap(), ["a/2"]);
        simulation.set_bucket_faults(BucketFaults { stale_list: 1000, ..BucketFaults::default() });
        assert_eq!(bucket.list("a/", None, 10).await.unwrap(), ["a/1"]);
        simulation
            .set_bucket_faults(BucketFaults { response_lost: 1000, ..BucketFaults::default() });
        let error = bucket.delete("a/2").await.unwrap_err();
        assert!(matches!(error, BucketError::Unavailable(_)));
        simulation.set_bucket_faults(BucketFaults::default());
        assert_eq!(bucket.get("a/2").await, Err(BucketError::NotFound("a/2".to_owned())));
        simulation.set_bucket_faults(BucketFaults { refused: 1000, ..BucketFaults::default() });
        assert!(bucket.get("a/1").await.is_err());
    });
}

#[test]
fn breakpoint_holds_the_response_to_the_matching_request() {
    let simulation = simulation(15);
    simulation.run(async {
        let (host, second) = (simulation.add_host("a"), Duration::from_secs(1));
        let (bucket, other_bucket) =
            (simulation.bucket(host), simulation.bucket(simulation.add_host("b")));
        let matches = |line: &str| line.starts_with("put 2");
        let puts = async {
            for key in ["1", "2"] {
                bucket.put(key, Bytes::new(), Condition::None).await.unwrap();
            }
            simulation.elapsed()
        };
        let holder = async {
            let _hold = simulation.hold_bucket_response(host, matches, second).await.unwrap();
            assert_eq!(other_bucket.list("", None, 10).await.unwrap(), ["1", "2"]);
            simulation.sleep(10 * second).await;
        };
        assert!(tokio::join!(puts, holder).0 > 10 * second);
        assert!(simulation.hold_bucket_response(host, matches, second).await.is_none());
        let put = bucket.put("2", Bytes::new(), Condition::None);
        assert!(
            simulation.timeout(second, put).await.is_some(),
            "an expired breakpoint must not hold the response"
        );
    });
}

#[test]
fn failed_write_may_take_effect_within_a_bounded_delay() {
    let simulation = simulation(14);
    simulation.run(async {
        let bucket = simulation.bucket(simulation.add_host("a"));
        let bytes = || Bytes::from_static(b"x");
        simulation
            .set_bucket_faults(BucketFaults { delayed_write: 1000, ..BucketFaults::default() });
        for key in 0..20 {
            let error = bucket.put(&key.to_string(), bytes(), Condition::None).await.unwrap_err();
            assert!(matches!(error, BucketError::Unavailable(_)));
        }
        simulation.set_bucket_faults(BucketFaults::default());
        let visible_before = bucket.list("", None, 100).await.unwrap().len();
        simulation.sleep(30 * SECOND).await;
        let visible_after = bucket.list("", None, 100).await.unwrap().len();
        assert!(visible_before < 20 && visible_after == 20, "{visible_before} {visible_after}");
    });
}

#[test]
fn multipart_upload_survives_lost_responses() {
    let simulation = simulation(15);
    simulation.run(async {
        let bucket = simulation.bucket(simulation.add_host("a"));
        let lose_responses = BucketFaults { response_lost: 1000, ..BucketFaults::default() };
        let part = Bytes::from(vec![7; PART_BYTES_MIN]);
        let upload = bucket.upload("a");
        simulation.set_bucket_faults(lose_responses.clone());
        upload.add_part(0, part.clone()).await.unwrap_err();
        simulation.set_bucket_faults(BucketFaults::default());
        upload.add_part(0, part.clone()).await.unwrap();
        assert_eq!(bucket.list("", None, 9).await.unwrap(), [""; 0]);
        simulation.set_bucket_faults(lose_responses);
        upload.finish(Bytes::from_static(b"end")).await.unwrap_err();
        simulation.set_bucket_faults(BucketFaults::default());
        upload.finish(Bytes::from_static(b"end")).await.unwrap();
        assert_eq!(bucket.get("a").await.unwrap().bytes, [&part[..], b"end"].concat());
        // The first attempt left an orphaned multipart upload.
        assert_eq!(bucket.abort_uploads("", i64::MAX).await, Ok(1));
    });
}

/// Runs a scenario that uses the network, disk, clock and pools under faults, and returns its
/// trace.
fn run_scenario(seed: u64) -> Trace {
    let simulation = simulation(seed);
    simulation.run(async {
        let server = simulation.add_host("server");
        let clients: Vec<HostId> =
            (0..3).map(|n| simulation.add_host(&format!("client-{n}"))).collect();
        start_echo(&simulation, server);
        for client in &clients {
            simulation.start(*client, |world| {
                Box::pin(async move {
                    for round in 0..50_u32 {
                        world.clock.sleep(Duration::from_millis(100)).await;
                        let Ok(mut stream) = world.net.connect("server", 9092).await else {
                            continue;
                        };
                        let text = world.rng.next_u64("text").to_le_bytes();
                        if round_trip(&mut stream, &text).await.is_ok() {
                            let disk = world.disk.clone();
                            blocking(&*world.tasks, Pool::Flush, move || {
                                write(&*disk, &format!("/{round}"), &text);
                            })
                            .await;
                        }
                    }
                })
            });
        }
        let mut rng = simulation.random("faults");
        for _ in 0..5 {
            simulation.sleep(rng.duration(&(Duration::ZERO..SECOND))).await;
            match rng.index(3) {
                0 => simulation.kill(server),
                1 => simulation.power_loss(server),
                _ => simulation.block_link(clients[0], server),
            }
            simulation.sleep(rng.duration(&(Duration::ZERO..SECOND))).await;
            simulation.heal_all();
            if !simulation.is_running(server) {
                start_echo(&simulation, server);
            }
        }
        simulation.power_loss(clients[1]);
        for (path, len) in simulation.disk(clients[1]).files() {
            simulation.record(format_args!("{} {len}", path.display()));
        }
    });
    simulation.trace()
}

#[test]
fn same_seed_produces_the_same_trace() {
    for seed in 0..10 {
        let (first, second) = (run_scenario(seed), run_scenario(seed));
        assert_eq!(first.first_difference(&second), None, "seed {seed}");
        assert!(first.events() > 300, "{}", first.events());
        assert_ne!(first.hash(), run_scenario(seed + 100).hash());
    }
}
