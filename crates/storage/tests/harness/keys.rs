//! Compaction helpers for records with single-letter keys.

use std::collections::BTreeMap;

use bytes::Bytes;
use engine::{Now, Offset};
use storage::CompactJob;
use wire::record::{BatchBuilder, Batches, Codec, Limits, NewRecord};

use super::{LogFixture, NOW_MS};

pub const OFFSET_MAP_BYTES: usize = 1 << 20;

/// Appends a batch with one record per letter. Upper case writes a value, and lower case a
/// tombstone.
pub fn append(fixture: &mut LogFixture, keys: &str, codec: Codec) {
    fixture.append(&records(keys, codec));
}

pub fn records(keys: &str, codec: Codec) -> BatchBuilder {
    let mut batch = BatchBuilder::new(codec);
    for key in keys.chars() {
        let value = key.is_ascii_uppercase().then(|| format!("{key} {}", "x".repeat(40)).into());
        let key = Some(key.to_ascii_lowercase().to_string().into());
        batch.push(&NewRecord { timestamp: NOW_MS, key, value, headers: Vec::new() });
    }
    batch
}

pub fn start_compaction(fixture: &mut LogFixture, now: Now) -> Option<CompactJob> {
    start_compaction_with(fixture, now, OFFSET_MAP_BYTES)
}

/// Like [`start_compaction`], with the given memory limit for the offset map.
pub fn start_compaction_with(
    fixture: &mut LogFixture,
    now: Now,
    offset_map_bytes: usize,
) -> Option<CompactJob> {
    fixture.flush();
    // The pass may need another flush to write the indexes.
    fixture.log.compact_job(now, offset_map_bytes).or_else(|| {
        fixture.flush();
        fixture.log.compact_job(now, offset_map_bytes)
    })
}

/// Runs at most `steps` steps of a compaction pass, if one is due.
pub fn compact(fixture: &mut LogFixture, now: Now, steps: usize) {
    let Some(job) = start_compaction(fixture, now) else { return };
    run_steps(fixture, job, steps);
}

/// Runs at most `steps` steps of `job`, and ends the pass.
pub fn run_steps(fixture: &mut LogFixture, mut job: CompactJob, steps: usize) {
    for _ in 0..steps {
        let Some(replacement) = job.step().unwrap() else { break };
        fixture.log.apply_compaction(replacement);
    }
    fixture.log.compaction_mut().finish(&job);
}

/// Adds each record's offset and key to `entries`, in upper case unless it is a tombstone. Returns
/// the offset after the last batch.
pub fn collect_keys(chunks: &[Bytes], entries: &mut Vec<(Offset, char)>) -> Option<Offset> {
    let mut end = None;
    for batch in chunks.iter().flat_map(|chunk| Batches::new(chunk)).map(Result::unwrap) {
        batch.verify().unwrap();
        end = Some(batch.header().next_offset());
        for record in &batch.records(Limits::default()).unwrap() {
            let record = record.unwrap();
            let key = char::from(record.key.unwrap()[0]);
            let key = if record.value.is_some() { key.to_ascii_uppercase() } else { key };
            entries.push((record.offset, key));
        }
    }
    end
}

/// Returns the latest offset of each key.
pub fn latest_offsets(entries: &[(Offset, char)]) -> BTreeMap<char, Offset> {
    entries.iter().map(|(offset, key)| (key.to_ascii_lowercase(), *offset)).collect()
}
