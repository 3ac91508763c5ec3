//! An in-memory object store for one partition.

use std::cell::Cell;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use engine::log::compact::CompactionPlan;
use engine::tier::{Manifest, ManifestEntry, ManifestPointer, ObjectId, RemoteSegment};
use engine::{LeaderEpoch, Now, Offset};
use storage::{CopyJob, ReadError, ReadRequest, ReadSource, RemoteCompaction, RemoteSegmentReader};
use wire::record::batch::crc32c;

use super::keys::OFFSET_MAP_BYTES;
use super::{LogFixture, now, records_of};

/// The uploaded objects and the manifest that lists them.
#[derive(Default)]
pub struct MemoryBucket {
    pub manifest: Manifest,
    pub objects: Vec<(RemoteSegment, Vec<u8>)>,
}

impl MemoryBucket {
    pub fn upload(
        &mut self,
        fixture: &LogFixture,
        job: CopyJob,
        part_size: usize,
    ) -> Result<(), ReadError> {
        let entry = self.store_object(fixture, job, part_size)?;
        self.manifest.push(entry, fixture.log.epochs());
        Ok(())
    }

    fn store_object(
        &mut self,
        fixture: &LogFixture,
        mut job: CopyJob,
        part_size: usize,
    ) -> Result<RemoteSegment, ReadError> {
        let mut object = Vec::new();
        while let Some(bytes) = job.next_part(part_size)? {
            assert!(
                bytes.len() == part_size || job.next_part(part_size)?.is_none(),
                "only the last part may be short"
            );
            object.extend(bytes);
        }
        let id = ObjectId(self.objects.len() as u128);
        let entry = job.manifest_entry(LeaderEpoch(fixture.epoch), id);
        assert_eq!(object.len() as u64, entry.log_bytes + u64::from(entry.index_bytes));
        assert_eq!(crc32c(&object), entry.crc);
        self.objects.push((entry, object));
        Ok(entry)
    }

    pub fn tier(&self) -> ManifestPointer {
        let (end, (_, crc)) = (self.manifest.end().unwrap_or(0), self.manifest.encode());
        let (epoch, manifest) = (LeaderEpoch(0), ObjectId(0));
        let cleaned = self.manifest.cleaned_offset();
        ManifestPointer {
            start: 0,
            end,
            cleaned_offset: cleaned,
            generation: 1,
            epoch,
            manifest,
            crc,
        }
    }

    /// Uploads and commits every segment that is due.
    pub fn upload_all(&mut self, fixture: &mut LogFixture, part_size: usize) {
        while let Some(job) = fixture.copy_job(now()) {
            self.upload(fixture, job, part_size).unwrap();
            self.commit(fixture);
        }
    }

    /// Compacts the remote segments and commits the result, if a pass is due. Returns whether it
    /// ran.
    pub fn compact(&mut self, fixture: &mut LogFixture, now: Now) -> bool {
        let plan = self.manifest.plan_compaction(&fixture.config, now.wall_ms);
        plan.is_some_and(|plan| self.run_pass(fixture, plan, now))
    }

    /// Merges small remote segments and commits the result, if a merge is due. Returns whether it
    /// ran.
    pub fn merge(&mut self, fixture: &mut LogFixture) -> bool {
        let plan = self.manifest.plan_merge(&fixture.config);
        plan.is_some_and(|plan| self.run_pass(fixture, plan, now()))
    }

    fn run_pass(&mut self, fixture: &mut LogFixture, plan: CompactionPlan, now: Now) -> bool {
        let mut pass = fixture.log.start_remote_compaction(plan, now, OFFSET_MAP_BYTES);
        let mut offset = plan.from;
        while !plan.merge_only
            && let Some(ManifestEntry::Segment(next)) =
                self.manifest.find_by_timestamp(i64::MIN, offset)
            && next.base < pass.plan().to
        {
            offset = next.end;
            let segment = self.download(fixture, &pass, next.base);
            if !pass.add_keys(&segment).unwrap() {
                break;
            }
        }
        let (mut offset, to) = (if plan.merge_only { plan.from } else { 0 }, pass.plan().to);
        loop {
            let group = self.manifest.next_group(offset, to, &fixture.config);
            let Some(last) = group.last() else { break };
            offset = last.end;
            let segments: Vec<Arc<RemoteSegmentReader>> =
                group.iter().map(|it| self.download(fixture, &pass, it.base)).collect();
            let epochs = self.manifest.epochs().clone();
            let compacted = self
                .store_object(fixture, pass.rewrite_group(&segments, &epochs).unwrap(), 100)
                .unwrap();
            self.manifest.replace(compacted, now.wall_ms);
            pass.remove_temp_files(group.iter().map(|it| it.base));
        }
        if !plan.merge_only {
            self.manifest.advance_cleaned_offset(to);
        }
        self.commit(fixture);
        true
    }

    fn download(
        &self,
        fixture: &LogFixture,
        pass: &RemoteCompaction,
        base: Offset,
    ) -> Arc<RemoteSegmentReader> {
        let (segment, log) = self.segment(fixture, base);
        for (index, part) in log.chunks(700).enumerate() {
            pass.write_download(segment.metadata(), part, 700 * index as u64).unwrap();
        }
        Arc::new(segment)
    }

    fn commit(&self, fixture: &mut LogFixture) {
        fixture.tier = Some(self.tier());
        fixture.log.tiering_mut().set_remote_state(fixture.tier.as_ref());
    }

    pub fn segment(&self, fixture: &LogFixture, offset: Offset) -> (RemoteSegmentReader, &[u8]) {
        let Some(ManifestEntry::Segment(target)) = self.manifest.find(offset) else {
            panic!("{offset}")
        };
        let (entry, object) = self.objects.iter().find(|(entry, _)| entry == target).unwrap();
        let (log, indexes) = object.split_at(usize::try_from(entry.log_bytes).unwrap());
        let epochs = self.manifest.epochs();
        (fixture.dir.open_remote_segment(entry, indexes, epochs).unwrap(), log)
    }
}

/// Retries `operation`, loading each missing chunk of `log` on demand, until it succeeds.
pub fn with_chunks<T>(
    log: &[u8],
    chunk_size: usize,
    operation: impl Fn(&storage::ReadRemote<'_>) -> Result<T, ReadError>,
) -> T {
    let mut is_loaded = vec![false; log.len() / chunk_size + 1];
    loop {
        let missing = Cell::new(None);
        let read = |position: u64, _needed: usize| {
            let position = usize::try_from(position).unwrap();
            if !is_loaded[position / chunk_size] {
                missing.set(Some(position / chunk_size));
                return Err(io::Error::from(io::ErrorKind::WouldBlock));
            }
            let end = log.len().min((position / chunk_size + 1) * chunk_size);
            Ok(Bytes::copy_from_slice(&log[position..end]))
        };
        match operation(&read) {
            Err(ReadError::WouldBlock) => {
                is_loaded[missing.get().expect("the read requested a missing chunk")] = true;
            }
            result => return result.unwrap(),
        }
    }
}

/// Reads complete batches from `from` on, from either tier.
pub fn read(fixture: &mut LogFixture, bucket: &MemoryBucket, from: Offset) -> Vec<Bytes> {
    let limit = fixture.log.state().end();
    let request = ReadRequest { from, limit, max_bytes: 300, at_least_one: true };
    match fixture.log.read(request).unwrap() {
        ReadSource::Memory(chunks) => chunks,
        ReadSource::File(job) => job.run().unwrap(),
        ReadSource::Remote => {
            let (segment, log) = bucket.segment(fixture, from);
            let read = with_chunks(log, 100, |read| segment.fetch(&request, read));
            read.expect("the segment contains the offset")
        }
    }
}

/// Reads all records from `from` on, from both tiers.
pub fn read_all(
    fixture: &mut LogFixture,
    bucket: &MemoryBucket,
    from: Offset,
) -> Vec<(Offset, String)> {
    let (mut all_records, mut offset) = (Vec::new(), from);
    while offset < fixture.log.state().end() {
        let records = records_of(&read(fixture, bucket, offset));
        offset = records.last().expect("the read returns records").0 + 1;
        all_records.extend(records.into_iter().filter(|(offset, _)| *offset >= from));
    }
    all_records
}
