//! Reads the records of `loadgen` back, and builds other batches.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use loadgen::payload::{HEADER_BYTES, Stamp, Template, filler};
use wire::record::{BatchBuilder, Batches, Codec, Limits, NewRecord, Record};

/// Returns a batch of the current time.
pub(crate) fn batch(records: usize, record_bytes: usize) -> Bytes {
    Bytes::copy_from_slice(Template::new(records, record_bytes).stamp(
        Stamp::default(),
        0,
        now_ms(),
    ))
}

/// The offset and stamped fields of a fetched record.
pub(crate) struct RecordStamp {
    pub(crate) offset: i64,
    pub(crate) producer: u32,
    pub(crate) sequence: u64,
}

/// Calls `visit` with the stamp of each record in the complete batches. `verify` checks checksums
/// and every byte.
pub(crate) fn read(bytes: &[u8], verify: bool, mut visit: impl FnMut(RecordStamp)) -> Result<i64> {
    let mut expected = Vec::new();
    records(bytes, verify, |record| {
        let value = record.value.unwrap_or_default();
        let Stamp { producer, sequence, .. } =
            Stamp::read(value).context("a record is too short to be from the generator")?;
        if verify {
            if expected.len() != value.len() {
                expected = filler(value.len());
            }
            ensure!(value[HEADER_BYTES..] == expected[HEADER_BYTES..], "a record is corrupt");
        }
        visit(RecordStamp { offset: record.offset, producer, sequence });
        Ok(())
    })
}

/// Calls `visit` for each record in the complete batches, from any producer. `verify` checks
/// checksums. Returns the next offset, or -1 if there is no complete batch.
pub(crate) fn records(
    bytes: &[u8],
    verify: bool,
    mut visit: impl FnMut(&Record<'_>) -> Result<()>,
) -> Result<i64> {
    let mut next = -1;
    for batch in Batches::new(bytes) {
        // A response may end with a partial batch.
        let Ok(batch) = batch else { break };
        if verify {
            batch.verify()?;
        }
        next = batch.header().next_offset();
        for record in &batch.records(Limits::default())? {
            visit(&record?)?;
        }
    }
    Ok(next)
}

/// Returns a batch of JSON-like text, which compresses to a third or less. `seed` varies the content.
pub(crate) fn text_batch(codec: Codec, records: usize, record_bytes: usize, seed: usize) -> Bytes {
    const WORDS: [&str; 10] = [
        "order", "payment", "user", "created", "updated", "shipped", "region", "amount",
        "currency", "status",
    ];
    let random = filler(seed + records * record_bytes);
    let mut fields = random[seed..].as_chunks::<4>().0.iter().map(|bytes| {
        let word = |byte: u8| WORDS[usize::from(byte) % WORDS.len()];
        let number = u16::from_be_bytes([bytes[2], bytes[3]]);
        format!(r#"{{"{}":"{}-{number}"}},"#, word(bytes[0]), word(bytes[1]))
    });
    let mut builder = BatchBuilder::new(codec);
    for _ in 0..records {
        let value: Vec<u8> =
            fields.by_ref().flat_map(String::into_bytes).take(record_bytes).collect();
        let value = Some(value.into());
        builder.push(&NewRecord { timestamp: now_ms(), key: None, value, headers: Vec::new() });
    }
    builder.finish().freeze()
}

fn now_ms() -> i64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| i64::try_from(since.as_millis()).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::{batch, read};

    #[test]
    fn corrupt_byte_is_detected() {
        let mut bytes = batch(1, 100).to_vec();
        assert!(read(&bytes, true, |_| ()).is_ok());
        *bytes.last_mut().expect("not empty") ^= 1;
        assert!(read(&bytes, true, |_| ()).is_err());
    }
}
