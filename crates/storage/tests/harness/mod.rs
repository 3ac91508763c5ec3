//! A test fixture with a log directory and one partition.

#![allow(
    dead_code,
    unreachable_pub,
    missing_docs,
    clippy::unwrap_used,
    reason = "each test file uses its own part of the harness"
)]

pub mod bucket;
pub mod keys;

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use engine::log::LogConfig;
use engine::log::admit::Origin;
use engine::tier::ManifestPointer;
use engine::{LeaderEpoch, Now, Offset, TopicPartition};
use storage::journal::JournalLimits;
use storage::{
    AppendError, AppendInfo, CopyJob, FlushJob, LogDir, OpenError, PartitionLog, ReadError,
    ReadRequest, ReadSource, RecoveryReport, Truncation,
};
use wire::record::{BatchBuilder, Batches, Codec, Limits, NewRecord};
use world::real::RealDisk;
use world::{Disk, OpenMode};

pub const TOPIC_ID: wire::Uuid = wire::Uuid([7; 16]);
pub const NOW_MS: i64 = 1_700_000_000_000;

pub fn now() -> Now {
    Now { wall_ms: NOW_MS, tick: Duration::ZERO }
}

/// Returns a configuration with small segments and a dense index, so that little data exercises
/// every path.
pub fn small_config() -> LogConfig {
    LogConfig {
        segment_bytes: 2048,
        index_interval_bytes: 200,
        retention_ms: None,
        ..LogConfig::default()
    }
}

pub struct LogFixture {
    pub disk: Arc<dyn Disk>,
    pub root: PathBuf,
    pub config: Arc<LogConfig>,
    pub dir: LogDir,
    pub log: PartitionLog,
    pub epoch: i32,
    /// The quorum's record of the remote data.
    pub tier: Option<ManifestPointer>,
    _temp: Option<tempfile::TempDir>,
}

pub fn partition() -> TopicPartition {
    TopicPartition::new("orders", 0)
}

impl LogFixture {
    pub fn new(config: LogConfig) -> Self {
        let temp = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> =
            Arc::new(RealDisk::new(PathBuf::from("/proc/sys/kernel/random/boot_id")));
        let root = temp.path().join("data");
        let mut fixture = Self::on_disk(disk, root, config);
        fixture._temp = Some(temp);
        fixture
    }

    pub fn on_disk(disk: Arc<dyn Disk>, root: PathBuf, config: LogConfig) -> Self {
        let config = Arc::new(config);
        let dir = LogDir::open(disk.clone(), &root).unwrap();
        let (log, _) = dir.load(&partition(), TOPIC_ID, config.clone(), None, NOW_MS).unwrap();
        dir.record_boot_id();
        Self { disk, root, config, dir, log, epoch: 0, tier: None, _temp: None }
    }

    pub fn partition_dir(&self) -> PathBuf {
        self.root.join("orders-0")
    }

    pub fn batch(values: &[&str], timestamp: i64) -> BatchBuilder {
        let mut builder = BatchBuilder::new(Codec::None);
        for value in values {
            builder.push(&NewRecord::new("key", value.to_string(), timestamp));
        }
        builder
    }

    pub fn admit(&mut self, builder: &BatchBuilder) -> Result<AppendInfo, AppendError> {
        self.log.admit(builder.finish(), Origin::Client, LeaderEpoch(self.epoch), now())
    }

    /// Admits and writes a batch, and advances the high watermark past it.
    pub fn append(&mut self, builder: &BatchBuilder) -> AppendInfo {
        let info = self.admit(builder).unwrap();
        self.log.write(now()).unwrap();
        self.log.advance_high_watermark(self.log.state().end());
        info
    }

    /// Plans the next upload, if one is due.
    pub fn copy_job(&self, now: Now) -> Option<CopyJob> {
        self.log.uploads().copy_jobs(now).next()
    }

    /// Runs a truncation to its end, and returns the new log end offset.
    pub fn truncate(&mut self, truncation: Truncation) -> Offset {
        let outcome = self.log.truncate_job(truncation).run();
        self.log.complete_truncation(outcome).unwrap();
        self.log.state().end()
    }

    pub fn flush(&mut self) {
        if let Some(mut job) = self.log.flush_job() {
            let receipt = job.run().unwrap();
            self.log.complete_flush(receipt);
        }
        self.checkpoint();
    }

    pub fn enable_journal(&self, limits: JournalLimits) {
        let journal = self.dir.journal();
        journal.create(limits, 0x5eed).unwrap();
        journal.limit_buffers(limits);
        journal.enable();
    }

    pub fn sync_journal(&mut self) {
        let point = self.log.flush_progress().journal_sync_point();
        self.dir.journal().sync().unwrap();
        self.log.flush_progress_mut().complete_journal_sync(point);
    }

    pub fn flush_batched(&mut self) {
        let mut jobs: Vec<FlushJob> = self.log.flush_job().into_iter().collect();
        for receipt in FlushJob::run_all(&mut jobs, &self.root).unwrap() {
            self.log.complete_flush(receipt);
        }
        self.checkpoint();
    }

    pub fn checkpoint(&self) {
        self.dir.write_checkpoints(&[self.log.checkpoint()]).unwrap();
    }

    /// Simulates a process kill without a reboot, and reopens the log.
    pub fn kill(self) -> Result<(Self, RecoveryReport), OpenError> {
        let Self { disk, root, config, dir, log, epoch, tier, _temp } = self;
        drop((dir, log));
        Self::reopen(disk, root, config, (epoch, tier), _temp)
    }

    /// Simulates a process kill, and reopens the log on `disk`.
    pub fn restart_on(self, disk: Arc<dyn Disk>) -> Result<(Self, RecoveryReport), OpenError> {
        let Self { root, config, dir, log, epoch, tier, _temp, .. } = self;
        drop((dir, log));
        Self::reopen(disk, root, config, (epoch, tier), _temp)
    }

    pub fn close(self) -> (Self, RecoveryReport) {
        self.close_and_check(|| {})
    }

    /// Shuts down cleanly, calls `check`, and reopens the log.
    pub fn close_and_check(self, check: impl FnOnce()) -> (Self, RecoveryReport) {
        let Self { disk, root, config, dir, log, epoch, tier, _temp } = self;
        let checkpoint = log.close().run().unwrap();
        dir.close(&[checkpoint]).unwrap();
        check();
        Self::reopen(disk, root, config, (epoch, tier), _temp).unwrap()
    }

    fn reopen(
        disk: Arc<dyn Disk>,
        root: PathBuf,
        config: Arc<LogConfig>,
        (epoch, tier): (i32, Option<ManifestPointer>),
        temp: Option<tempfile::TempDir>,
    ) -> Result<(Self, RecoveryReport), OpenError> {
        let dir = LogDir::open(disk.clone(), &root)?;
        let (log, report) = dir.load(&partition(), TOPIC_ID, config.clone(), tier, NOW_MS)?;
        dir.record_boot_id();
        Ok((Self { disk, root, config, dir, log, epoch, tier, _temp: temp }, report))
    }

    /// Replicates the leader's log, as a follower does.
    pub fn replicate_from(&mut self, leader: &mut Self) {
        while self.log.state().end() < leader.log.state().end() {
            for chunk in leader.read(self.log.state().end(), 300).unwrap() {
                self.log.admit_replica(&chunk, now()).unwrap();
            }
            self.log.write(now()).unwrap();
            self.log.advance_high_watermark(self.log.state().end());
        }
    }

    /// Changes the base offset of a segment's last batch, which the checksum does not cover.
    /// Returns the batch's position.
    pub fn corrupt_last_offset(&self, path: &Path, corrupt: impl Fn(Offset) -> Offset) -> u64 {
        let bytes = self.disk.read(path).unwrap();
        let batches = Batches::new(&bytes).map(|batch| batch.unwrap());
        let last = batches.last().unwrap();
        let offset = corrupt(last.header().base_offset);
        let position = (bytes.len() - last.bytes().len()) as u64;
        let file = self.disk.open(path, OpenMode::Write).unwrap();
        file.write_all_at(&[IoSlice::new(&offset.to_be_bytes())], position).unwrap();
        position
    }

    pub fn read(&mut self, from: Offset, max_bytes: usize) -> Result<Vec<Bytes>, ReadError> {
        let limit = self.log.state().end();
        let request = ReadRequest { from, limit, max_bytes, at_least_one: true };
        let chunks = self.run_read(request)?;
        // Without `at_least_one`, the read must return the same records if they fit, and otherwise
        // none.
        let within_limit = self.run_read(ReadRequest { at_least_one: false, ..request })?;
        let len = |chunks: &[Bytes]| chunks.iter().map(Bytes::len).sum::<usize>();
        let fits = len(&chunks) <= max_bytes;
        assert_eq!(records_of(&within_limit), if fits { records_of(&chunks) } else { Vec::new() });
        Ok(chunks)
    }

    fn run_read(&mut self, request: ReadRequest) -> Result<Vec<Bytes>, ReadError> {
        self.log.read(request).and_then(|read| match read {
            ReadSource::Memory(chunks) => Ok(chunks),
            ReadSource::File(job) => match job.try_read() {
                Err(ReadError::WouldBlock) => job.run(),
                other => other,
            },
            ReadSource::Remote => panic!("offset {} is only in remote storage", request.from),
        })
    }

    /// Returns the offsets and values of all records from `from` on.
    pub fn records(&mut self, from: Offset) -> Vec<(Offset, String)> {
        let mut records = Vec::new();
        let mut next_offset = from;
        while next_offset < self.log.state().end() {
            let chunks = self.read(next_offset, 300).unwrap();
            let batch_records = records_of(&chunks);
            assert!(
                !batch_records.is_empty(),
                "a read at {next_offset}, below the log end offset, must return records"
            );
            next_offset = batch_records.last().unwrap().0 + 1;
            records.extend(batch_records.into_iter().filter(|(offset, _)| *offset >= from));
        }
        records
    }
}

pub fn records_of(chunks: &[Bytes]) -> Vec<(Offset, String)> {
    let mut records = Vec::new();
    for chunk in chunks {
        for batch in Batches::new(chunk) {
            let batch = batch.unwrap();
            batch.verify().unwrap();
            for record in &batch.records(Limits::default()).unwrap() {
                let record = record.unwrap();
                let value = String::from_utf8(record.value.unwrap_or(b"").to_vec()).unwrap();
                records.push((record.offset, value));
            }
        }
    }
    records
}

pub fn filled_log(config: LogConfig, batches: usize) -> LogFixture {
    let mut fixture = LogFixture::new(config);
    for index in 0..batches {
        let sequence = i32::try_from(2 * index).unwrap();
        let builder = LogFixture::batch(&["some value", "other"], NOW_MS).producer(4, 0, sequence);
        fixture.append(&builder);
    }
    fixture
}

pub fn last_segment(fixture: &LogFixture) -> (PathBuf, u64) {
    let entries = fixture.disk.read_dir(&fixture.partition_dir()).unwrap();
    let last = entries.iter().rfind(|entry| entry.name.ends_with(".log")).unwrap();
    (fixture.partition_dir().join(&last.name), last.len)
}
