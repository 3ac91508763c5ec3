//! Tests the simulator itself with a minimal system: one host that stores records in one file. The
//! correct version passes, and one that acknowledges before syncing violates `no_acked_loss`.

#![expect(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use sim::faults::{Fault, FaultKind};
use sim::history::{Event, Partition, RecordId};
use sim::panics::PanicRecorder;
use sim::runner::{self, Outcome, SharedHistory, System};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use world::clock::LocalFuture;
use world::simulated::{HostId, Simulation};
use world::tasks::{blocking, spawn_local};
use world::{File, OpenMode, Pool, Stream, World};

const PORT: u16 = 7;

/// The request that lists all records, sent in place of a record.
const LIST: u64 = u64::MAX;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Bug {
    None,
    AckBeforeSync,
}

/// A server with one file, and one client.
struct ToyStore {
    bug: Bug,
}

fn partition() -> Partition {
    Partition { topic: "kept".to_owned(), index: 0 }
}

/// Encodes a record for the disk, followed by its bitwise complement as a checksum.
fn encode(record: u64) -> [u8; 16] {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&record.to_le_bytes());
    bytes[8..].copy_from_slice(&(!record).to_le_bytes());
    bytes
}

/// Opens the file and truncates it at the first invalid record.
fn recover(world: &World) -> io::Result<(Arc<dyn File>, Vec<u64>)> {
    let file = world.disk.open(Path::new("/kept"), OpenMode::Create)?;
    world.disk.sync_dir(Path::new("/"))?;
    let bytes = world.disk.read(Path::new("/kept"))?;
    let record = |chunk: &[u8]| {
        let record = u64::from_le_bytes(chunk.get(..8)?.try_into().ok()?);
        (encode(record) == chunk).then_some(record)
    };
    let records: Vec<u64> = bytes.chunks(16).map_while(record).collect();
    file.set_len(records.len() as u64 * 16)?;
    file.sync_data()?;
    Ok((file, records))
}

async fn run_server(world: World, bug: Bug) {
    // The simulator restarts the process once the disk is repaired.
    let Ok((file, records)) = recover(&world) else { return };
    let records = Rc::new(RefCell::new(records));
    let mut listener = world.net.listen(([0, 0, 0, 0], PORT).into(), 16).unwrap();
    loop {
        let stream = poll_fn(|cx| listener.poll_accept(cx)).await.unwrap().open().unwrap();
        let (world, file, records) = (world.clone(), Arc::clone(&file), Rc::clone(&records));
        spawn_local(async move {
            // The client reconnects if the connection fails.
            let _ = serve(&world, &file, &records, stream, bug).await;
        });
    }
}

async fn serve(
    world: &World,
    file: &Arc<dyn File>,
    records: &RefCell<Vec<u64>>,
    mut stream: Box<dyn Stream>,
    bug: Bug,
) -> io::Result<()> {
    loop {
        let record = stream.read_u64_le().await?;
        if record == LIST {
            let snapshot = records.borrow().clone();
            stream.write_u64_le(snapshot.len() as u64).await?;
            for record in snapshot {
                stream.write_u64_le(record).await?;
            }
            continue;
        }
        let existing = records.borrow().iter().position(|stored| *stored == record);
        let offset = existing.unwrap_or_else(|| records.borrow().len()) as u64;
        if existing.is_none() {
            file.write_all_at(&[IoSlice::new(&encode(record))], offset * 16)?;
            records.borrow_mut().push(record);
        }
        if bug == Bug::None {
            let file = Arc::clone(file);
            blocking(&*world.tasks, Pool::Flush, move || file.sync_data()).await?;
        }
        stream.write_u64_le(offset).await?;
    }
}

fn pack_id(record: RecordId) -> u64 {
    u64::from(record.producer) << 32 | u64::from(record.sequence)
}

fn unpack_id(packed: u64) -> RecordId {
    let half = |packed: u64| u32::try_from(packed & 0xffff_ffff).unwrap();
    RecordId { producer: half(packed >> 32), sequence: half(packed) }
}

async fn append(
    stream: &mut Option<Box<dyn Stream>>,
    world: &World,
    record: u64,
) -> io::Result<u64> {
    let mut connection = match stream.take() {
        Some(stream) => stream,
        None => world.net.connect("keeper", PORT).await?,
    };
    connection.write_u64_le(record).await?;
    let offset = connection.read_u64_le().await?;
    *stream = Some(connection);
    Ok(offset)
}

/// Sends records one at a time, retrying each until it is acknowledged.
async fn produce(world: World, history: SharedHistory) {
    let mut stream = None;
    for sequence in 0.. {
        let record = RecordId { producer: 0, sequence };
        let sent = Event::Sent { partition: partition(), record, idempotent: true };
        history.borrow_mut().record(sent);
        loop {
            let timeout = world.clock.sleep(Duration::from_secs(1));
            let result = tokio::select! {
                biased;
                result = append(&mut stream, &world, pack_id(record)) => result.ok(),
                () = timeout => None,
            };
            if let Some(offset) = result {
                let offset = i64::try_from(offset).unwrap();
                history.borrow_mut().record(Event::Acked {
                    partition: partition(),
                    record,
                    offset,
                    at: world.clock.tick(),
                });
                break;
            }
            world.clock.sleep(Duration::from_millis(20)).await;
        }
        world.clock.sleep(Duration::from_millis(20)).await;
    }
}

async fn read_all(world: World, history: SharedHistory) -> io::Result<()> {
    let mut stream = world.net.connect("keeper", PORT).await?;
    stream.write_u64_le(LIST).await?;
    let mut records = Vec::new();
    for offset in 0..i64::try_from(stream.read_u64_le().await?).unwrap() {
        records.push((offset, unpack_id(stream.read_u64_le().await?)));
    }
    history.borrow_mut().record(Event::Final { partition: partition(), start: 0, records });
    Ok(())
}

impl System for ToyStore {
    fn build(&self, simulation: &Simulation) -> Vec<HostId> {
        vec![simulation.add_host("keeper")]
    }

    fn start(&self, simulation: &Simulation, host: HostId) {
        let bug = self.bug;
        simulation.start(host, move |world| Box::pin(run_server(world, bug)));
    }

    fn stop(&self, simulation: &Simulation, host: HostId) {
        // The server has no graceful shutdown.
        simulation.kill(host);
    }

    fn start_clients(&self, simulation: &Simulation, history: &SharedHistory) {
        let (client, history) = (simulation.add_host("client"), Rc::clone(history));
        simulation.start(client, |world| Box::pin(produce(world, history)));
    }

    fn set_disk_failing(&self, _host: HostId, _fails: bool) {}

    fn flip_bit(&self, _simulation: &Simulation, _host: HostId, _draw: u64) -> bool {
        false
    }

    fn can_lose_disk(&self, _simulation: &Simulation, _host: HostId) -> LocalFuture<bool> {
        Box::pin(async { false })
    }

    fn is_in_sync(&self, _simulation: &Simulation, _host: HostId) -> LocalFuture<bool> {
        Box::pin(async { true })
    }

    fn maintenance(&self, _: &Simulation, _host: HostId, _fault: &Fault) -> LocalFuture<bool> {
        Box::pin(async { false })
    }

    fn lossy_topics(&self, _power_losses: usize) -> Vec<String> {
        Vec::new()
    }

    fn collect(&self, simulation: &Simulation, history: &SharedHistory) -> LocalFuture<()> {
        let client = simulation.hosts()[1];
        simulation.kill(client);
        let (world, history) = (simulation.world(client), Rc::clone(history));
        Box::pin(async move { read_all(world, history).await.unwrap() })
    }
}

fn run(bug: Bug, seed: u64, panics: &PanicRecorder) -> Outcome {
    runner::run(&ToyStore { bug }, seed, 100_000, panics)
}

#[test]
fn correct_system_passes_and_most_runs_are_significant() {
    let panics = PanicRecorder::install();
    let mut faults: BTreeMap<&str, u64> = BTreeMap::new();
    // A fault has no effect on a host that is already down, so a few seeds are not significant, as
    // in a campaign.
    let mut significant = 0;
    for seed in 0..30 {
        let outcome = run(Bug::None, seed, &panics);
        assert_eq!(outcome.violations, [], "seed {seed}");
        significant += u32::from(outcome.is_significant());
        assert!(outcome.evaluated["no_acked_loss"] >= 200);
        for (kind, count) in outcome.faults {
            *faults.entry(kind).or_default() += count;
        }
    }
    assert!(significant >= 25, "{significant} of 30 seeds are significant");
    // The system has no bucket.
    let kinds = FaultKind::applicable(1).filter(|kind| *kind != FaultKind::Bucket);
    assert_eq!(faults.len(), kinds.count(), "{faults:?}");
}

#[test]
fn ack_before_sync_violates_no_acked_loss() {
    let panics = PanicRecorder::install();
    let caught = (0..100).find(|seed| {
        let outcome = run(Bug::AckBeforeSync, *seed, &panics);
        outcome.violations.iter().any(|(name, _)| *name == "no_acked_loss")
    });
    assert!(caught.is_some(), "the bug was not caught in 100 seeds");
}

#[test]
fn same_seed_produces_the_same_trace() {
    let panics = PanicRecorder::install();
    for seed in [3, 4] {
        let (first, second) = (run(Bug::None, seed, &panics), run(Bug::None, seed, &panics));
        assert_eq!(first.trace.first_difference(&second.trace), None, "seed {seed}");
    }
}
