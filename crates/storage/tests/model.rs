//! A property test that compares a log with a list of batches, under kills, power losses, failed
//! writes and a full volume. The simulated disk tears and loses unsynced writes.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::path::PathBuf;
use std::sync::Arc;

use crate::harness::{LogFixture, NOW_MS, now, small_config};
use engine::Offset;
use engine::log::LogConfig;
use proptest::prelude::*;
use storage::journal::JournalLimits;
use storage::{FlushJob, Truncation};
use world::simulated::{HostId, Simulation, SimulationOptions};

#[derive(Clone, Debug)]
enum Op {
    /// Queues batches, each given as a record count and a value size, and writes them.
    Append {
        batches: Vec<(usize, usize)>,
    },
    Flush {
        /// Whether to flush through `FlushJob::run_all`.
        batched: bool,
    },
    /// The first sync fails, followed by a power loss or a kill.
    FailedFlush {
        batched: bool,
        power_loss: bool,
    },
    Read {
        from: u8,
        max_bytes: usize,
    },
    SyncJournal,
    /// Syncs what has bypassed the journal, without the indexes and snapshots.
    SyncRecords,
    /// Writes the oldest segment back, and reuses the journal's free chunks.
    RecycleJournal {
        writes_back: bool,
    },
    DropTailCache,
    Truncate {
        to: u8,
    },
    AdvanceStart {
        to: u8,
    },
    Kill,
    PowerLoss,
    Close,
    FailedWrite {
        batches: Vec<(usize, usize)>,
    },
}

fn op() -> impl Strategy<Value = Op> {
    let batches = || prop::collection::vec((1..4usize, 1..400usize), 1..5);
    prop_oneof![
        8 => batches().prop_map(|batches| Op::Append { batches }),
        3 => any::<bool>().prop_map(|batched| Op::Flush { batched }),
        1 => any::<(bool, bool)>()
            .prop_map(|(batched, power_loss)| Op::FailedFlush { batched, power_loss }),
        4 => (any::<u8>(), 1..2000usize).prop_map(|(from, max_bytes)| Op::Read { from, max_bytes }),
        1 => Just(Op::DropTailCache),
        1 => any::<u8>().prop_map(|to| Op::Truncate { to }),
        1 => any::<u8>().prop_map(|to| Op::AdvanceStart { to }),
        1 => Just(Op::Kill),
        2 => Just(Op::PowerLoss),
        1 => Just(Op::Close),
        1 => batches().prop_map(|batches| Op::FailedWrite { batches }),
    ]
}

fn journal_op() -> impl Strategy<Value = Op> {
    prop_oneof![
        6 => op(),
        3 => (1..4usize, 1..400usize).prop_map(|batch| Op::Append { batches: vec![batch] }),
        3 => Just(Op::SyncJournal),
        3 => Just(Op::SyncRecords),
        1 => any::<bool>().prop_map(|writes_back| Op::RecycleJournal { writes_back }),
    ]
}

/// The expected content of the log.
#[derive(Default)]
struct Model {
    /// The base offset and values of each batch.
    batches: Vec<(Offset, Vec<String>)>,
    start: Offset,
    end: Offset,
    /// The offset below which all records must survive a power loss.
    flushed_offset: Offset,
    batch_count: usize,
}

impl Model {
    fn records(&self, from: Offset) -> Vec<(Offset, String)> {
        let records =
            self.batches.iter().flat_map(|(base, values)| (*base..).zip(values.iter().cloned()));
        records.filter(|(offset, _)| *offset >= from).collect()
    }

    /// Truncates the model to the last batch boundary at or before `end`.
    fn truncate(&mut self, end: Offset) {
        self.batches.retain(|(base, values)| base + values.len() as i64 <= end);
        let last = self.batches.last().map(|(base, values)| base + values.len() as i64);
        self.end = last.unwrap_or(self.start).max(self.start);
        self.flushed_offset = self.flushed_offset.min(self.end);
    }

    fn offset_at(&self, fraction: u8) -> Offset {
        self.start + (self.end - self.start) * i64::from(fraction) / 255
    }
}

struct ModelTest {
    simulation: Simulation,
    host: HostId,
    fixture: LogFixture,
    model: Model,
    sequence: i32,
    journal: Option<JournalLimits>,
}

impl ModelTest {
    fn new(seed: u64) -> Self {
        let simulation = Simulation::new(SimulationOptions::new(seed));
        let host = simulation.add_host("broker");
        let disk = simulation.world(host).disk;
        let config = LogConfig { segment_bytes: 3000, ..small_config() };
        let fixture = LogFixture::on_disk(disk, PathBuf::from("/data"), config);
        Self { simulation, host, fixture, model: Model::default(), sequence: 0, journal: None }
    }

    fn queue(&mut self, batches: &[(usize, usize)]) -> Vec<(Offset, Vec<String>)> {
        let mut queued = Vec::new();
        for (records, size) in batches {
            self.model.batch_count += 1;
            let tag = self.model.batch_count;
            let values: Vec<String> =
                (0..*records).map(|index| format!("{tag}.{index}.{}", "x".repeat(*size))).collect();
            let values_ref: Vec<&str> = values.iter().map(String::as_str).collect();
            let batch = LogFixture::batch(&values_ref, NOW_MS).producer(1, 0, self.sequence);
            let info = self.fixture.admit(&batch).unwrap();
            assert!(!info.is_duplicate);
            self.sequence += i32::try_from(*records).unwrap();
            queued.push((info.base_offset, values));
        }
        queued
    }

    fn step(&mut self, op: Op) {
        if let Some(limits) = self.journal {
            self.fixture.enable_journal(limits);
            self.fixture.log.write_policy_mut().set_journal_limit(4000);
        }
        match op {
            Op::SyncJournal => {
                self.fixture.sync_journal();
                self.model.flushed_offset = self
                    .model
                    .flushed_offset
                    .max(self.fixture.log.flush_progress().flushed_offset());
                assert!(
                    self.model.flushed_offset == self.model.end || self.fixture.log.needs_flush()
                );
            }
            Op::SyncRecords => {
                if let Some(job) = self.fixture.log.sync_job() {
                    let end = job.run().unwrap();
                    self.fixture.log.flush_progress_mut().complete_record_sync(end);
                    assert_eq!(self.fixture.log.flush_progress().flushed_offset(), self.model.end);
                    self.model.flushed_offset = self.model.end;
                }
            }
            Op::RecycleJournal { writes_back } => {
                let journal = self.fixture.dir.journal();
                journal.write_back_before(u64::MAX, writes_back.into()).unwrap();
                journal.make_room(self.journal.unwrap(), 0).unwrap();
            }
            Op::Append { batches } => {
                let queued = self.queue(&batches);
                while batches.len() % 2 == 0
                    && let Some(job) = self.fixture.log.write_job(0, now())
                {
                    job.run();
                    self.fixture.log.write(now()).unwrap();
                }
                let summary = self.fixture.log.write(now()).unwrap();
                self.fixture.log.advance_high_watermark(summary.end);
                self.model.end = summary.end;
                self.model.batches.extend(queued);
            }
            Op::FailedWrite { batches } => self.failed_write(&batches),
            Op::FailedFlush { batched, power_loss } => self.failed_flush(batched, power_loss),
            Op::Flush { batched } => {
                if batched {
                    self.fixture.flush_batched();
                } else {
                    self.fixture.flush();
                }
                self.model.flushed_offset = self.fixture.log.flush_progress().flushed_offset();
                assert_eq!(self.model.flushed_offset, self.model.end);
            }
            Op::Read { from, max_bytes } => {
                let from = self.model.offset_at(from);
                let actual =
                    crate::harness::records_of(&self.fixture.read(from, max_bytes).unwrap());
                let expected = self.model.records(from);
                assert_eq!(actual.is_empty(), expected.is_empty());
                let actual: Vec<_> =
                    actual.into_iter().filter(|(offset, _)| *offset >= from).collect();
                assert_eq!(actual[..], expected[..actual.len()]);
            }
            Op::DropTailCache => {
                self.fixture.log.tail_mut().trim(0);
                self.fixture.log.segments_mut().release_files();
            }
            Op::Truncate { to } => {
                let to = self.model.offset_at(to);
                let end = self.fixture.truncate(Truncation::To(to));
                self.fixture.checkpoint();
                self.model.truncate(to);
                assert_eq!(end, self.model.end);
                self.resume_sequence();
            }
            Op::AdvanceStart { to } => {
                self.model.start = self.model.offset_at(to);
                let job = self.fixture.log.advance_start(self.model.start);
                self.fixture.checkpoint();
                if let Some(job) = job {
                    job.run().unwrap();
                }
            }
            Op::Kill => self.restart(false),
            Op::PowerLoss => self.restart(true),
            Op::Close => self.close(),
        }
        self.check();
    }

    /// Checks that every index matches its segment, as it must after a clean shutdown.
    fn check_files(&self) {
        if self.fixture.log.segments().is_empty() {
            return;
        }
        storage::dump::dump(&*self.fixture.disk, &self.fixture.partition_dir(), &mut |line| {
            if let storage::dump::DumpEntry::Problem { path, problem } = line {
                panic!("{}: {problem}", path.display());
            }
        })
        .unwrap();
    }

    fn failed_write(&mut self, batches: &[(usize, usize)]) {
        let queued = self.queue(batches);
        self.simulation.disk(self.host).fail_writes(1);
        assert!(self.fixture.log.write(now()).is_err());
        self.simulation.disk(self.host).fail_writes(0);
        // A write error takes the log offline, and none of the queued batches is appended.
        assert!(self.fixture.log.failure().is_some());
        assert_eq!(self.fixture.log.state().end(), self.model.end);
        if self.journal.is_none() {
            return self.restart(false);
        }
        // A write to the journal can fail after its entry is complete.
        let acknowledged_end = self.model.end;
        self.model.end += queued.iter().map(|(_, values)| values.len() as i64).sum::<i64>();
        self.model.batches.extend(queued);
        self.restart_with(false, true);
        assert!(self.model.end >= acknowledged_end);
    }

    fn failed_flush(&mut self, batched: bool, power_loss: bool) {
        if self.fixture.log.segments().is_empty() {
            // It is unspecified whether a log without segments has anything to sync, such as its
            // directory.
            return;
        }
        let Some(mut job) = self.fixture.log.flush_job() else { return };
        self.simulation.disk(self.host).fail_syncs(1);
        let root = self.fixture.root.clone();
        let failed = if batched {
            FlushJob::run_all(&mut [job], &root).is_err()
        } else {
            job.run().is_err()
        };
        assert!(failed, "the flush must report the failed sync");
        self.fixture.dir.clear_boot_id();
        self.restart_with(power_loss, true);
    }

    fn restart(&mut self, power_loss: bool) {
        self.restart_with(power_loss, power_loss);
    }

    fn restart_with(&mut self, power_loss: bool, may_lose_data: bool) {
        if power_loss {
            self.simulation.power_loss(self.host);
        } else {
            self.simulation.kill(self.host);
        }
        let disk = self.simulation.world(self.host).disk;
        self.replace(|fixture| {
            let (fixture, report) = fixture.restart_on(disk).unwrap();
            assert!(!report.had_journal_damage);
            fixture
        });
        let end = self.fixture.log.state().end();
        assert!(
            end >= self.model.flushed_offset,
            "flushed to {}, found {end}",
            self.model.flushed_offset
        );
        assert!(end <= self.model.end, "removed records are back");
        assert_eq!(self.fixture.dir.replay_report().damage, None);
        if may_lose_data {
            self.model.truncate(end);
            self.model.end = end;
        }
        self.resume_sequence();
    }

    fn close(&mut self) {
        self.replace(|fixture| {
            let (fixture, report) = fixture.close();
            assert_eq!((report.verified_bytes, report.truncated), (0, None));
            fixture
        });
        self.model.flushed_offset = self.model.end;
        self.check_files();
    }

    fn replace(&mut self, reopen: impl FnOnce(LogFixture) -> LogFixture) {
        // A placeholder fixture on another host's disk, so that the real one can be moved out.
        let spare = Simulation::new(SimulationOptions::new(0));
        let disk = spare.world(spare.add_host("spare")).disk;
        let spare = LogFixture::on_disk(disk, PathBuf::from("/spare"), small_config());
        let fixture = std::mem::replace(&mut self.fixture, spare);
        self.fixture = reopen(fixture);
        self.fixture.log.advance_high_watermark(self.fixture.log.state().end());
    }

    /// Continues from the producer's last sequence number in the log.
    fn resume_sequence(&mut self) {
        let producer = self.fixture.log.producers().get(1);
        self.sequence = producer.map_or(0, |producer| producer.last_sequence() + 1);
    }

    fn check(&mut self) {
        let state = *self.fixture.log.state();
        assert_eq!((state.start(), state.end()), (self.model.start, self.model.end));
        let actual = self.fixture.records(state.start());
        assert_eq!(actual, self.model.records(state.start()));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400,
        failure_persistence: None,
        rng_seed: prop::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
     })]

    #[test]
    fn log_matches_model(
        seed in any::<u64>(),
        ops in prop::collection::vec(op(), 1..40),
    ) {
        run(seed, ops);
    }

    #[test]
    fn log_with_a_journal_matches_model(
        seed in any::<u64>(),
        buffer_bytes in prop_oneof![Just(0), Just(2000), Just(1_usize << 20)],
        ops in prop::collection::vec(journal_op(), 1..60),
    ) {
        let mut test = ModelTest::new(seed);
        test.journal = Some(JournalLimits { file_bytes: 20 << 10, buffer_bytes, buffer_min_runs: 0 });
        let simulation = test.simulation.clone();
        simulation.run(async move { ops.into_iter().for_each(|op| test.step(op)) });
    }
}

#[test]
fn full_volume_rejects_appends_until_space_is_freed() {
    let simulation = Simulation::new(SimulationOptions::new(1));
    let host = simulation.add_host("broker");
    let handle = simulation.clone();
    simulation.run(async move {
        let disk: Arc<dyn world::Disk> = handle.world(host).disk;
        let mut fixture = LogFixture::on_disk(disk, PathBuf::from("/data"), LogConfig::default());
        fixture.append(&LogFixture::batch(&["a"], NOW_MS).producer(1, 0, 0));
        handle.disk(host).set_capacity(1000);
        let large = "x".repeat(3000);
        fixture.admit(&LogFixture::batch(&[large.as_str()], NOW_MS).producer(1, 0, 1)).unwrap();
        let error = fixture.log.write(now()).unwrap_err();
        assert!(matches!(error, storage::AppendError::DiskFull { .. }), "{error}");
        assert_eq!(fixture.log.failure(), None);
        handle.disk(host).set_capacity(1 << 20);
        // The failed write rolled back the sequence number too.
        let retry = fixture.append(&LogFixture::batch(&["b"], NOW_MS).producer(1, 0, 1));
        assert_eq!((retry.base_offset, retry.is_duplicate), (1, false));
        assert_eq!(fixture.records(0).len(), 2);
        handle.disk(host).set_capacity(1000);
        let other_batch =
            |sequence| LogFixture::batch(&[large.as_str()], NOW_MS).producer(2, 0, sequence);
        fixture.admit(&other_batch(0)).unwrap();
        fixture.log.write(now()).unwrap_err();
        handle.disk(host).set_capacity(1 << 20);
        fixture.admit(&other_batch(1)).unwrap_err();
        assert_eq!(
            fixture.append(&other_batch(0)).base_offset,
            2,
            "the failed batch must be appended first"
        );
    });
}

fn run(seed: u64, ops: Vec<Op>) {
    let mut test = ModelTest::new(seed);
    let simulation = test.simulation.clone();
    simulation.run(async move { ops.into_iter().for_each(|op| test.step(op)) });
}

fn append(batches: &[(usize, usize)]) -> Op {
    Op::Append { batches: batches.to_vec() }
}

/// A leftover snapshot of a lost log once held sequence numbers that the new log reused.
#[test]
fn restarted_log_has_no_producer_state_of_the_lost_log() {
    let ops = vec![
        append(&[(3, 37), (3, 354), (3, 272)]),
        append(&[(3, 194), (2, 1), (3, 1)]),
        append(&[(2, 1), (2, 1), (3, 1), (1, 1)]),
        Op::Flush { batched: false },
        append(&[(2, 1)]),
        Op::AdvanceStart { to: 76 },
        append(&[(1, 1)]),
        append(&[(1, 1), (3, 1)]),
        Op::FailedWrite { batches: vec![(1, 1)] },
        Op::AdvanceStart { to: 192 },
        Op::PowerLoss,
        Op::Kill,
        append(&[(2, 1), (1, 1)]),
        Op::FailedWrite { batches: vec![(1, 1)] },
        append(&[(3, 1), (3, 1)]),
    ];
    run(3_833_179_910_079_733_231, ops);
}

/// The snapshot of the last roll is not on disk yet when the log is truncated.
#[test]
fn truncation_keeps_producer_state_of_retained_records() {
    let ops = vec![
        append(&[(1, 1), (3, 86), (2, 355), (2, 375)]),
        append(&[(1, 373), (1, 385), (3, 43), (3, 255)]),
        Op::Flush { batched: false },
        append(&[(1, 64), (3, 184), (3, 172)]),
        append(&[(2, 1)]),
        Op::AdvanceStart { to: 204 },
        Op::Truncate { to: 51 },
        Op::Close,
        append(&[(1, 1)]),
    ];
    run(0, ops);
}

/// A replica that is catching up fills several segments before it syncs any.
#[test]
fn power_loss_does_not_move_the_start_of_an_unsynced_log() {
    for seed in 0..64 {
        let mut ops = vec![append(&[(3, 400)]); 4];
        ops.push(Op::PowerLoss);
        run(seed, ops);
    }
}

/// The segment is fully flushed before it is sealed, so its index is only partially on disk and was
/// never synced.
#[test]
fn unsynced_index_is_not_trusted() {
    let ops = vec![
        append(&[(3, 274), (3, 218), (2, 142)]),
        append(&[(1, 16), (3, 60)]),
        Op::Flush { batched: false },
        append(&[(2, 229)]),
        Op::PowerLoss,
        Op::Close,
        Op::PowerLoss,
        Op::Close,
    ];
    run(13_654_319_241_435_725_199, ops);
}
