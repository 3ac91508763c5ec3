//! Self-verifying records: each value holds its producer, its sequence number and the time when it
//! was due.
//!
//! ```text
//! value   producer u32 │ sequence u64 │ due ns u64 │ incompressible filler, the same in every record
//! ```

use anyhow::{Result, ensure};
use bytes::Bytes;
use wire::record::{BatchBuilder, Batches, Codec, Limits, NewRecord, Record};

pub(crate) const HEADER_BYTES: usize = 20;

/// A batch that is built once and stamped for each send.
pub(crate) struct Template {
    batch: Vec<u8>,
    /// The position of each record's value in the batch.
    value_positions: Vec<usize>,
}

impl Template {
    pub(crate) fn new(records: usize, record_bytes: usize) -> Self {
        let mut builder = BatchBuilder::new(Codec::None);
        let value = filler(record_bytes);
        for _ in 0..records {
            builder.push(&NewRecord {
                timestamp: now_ms(),
                key: None,
                value: Some(value.clone().into()),
                headers: Vec::new(),
            });
        }
        let batch = builder.finish().to_vec();
        let marker = &value[..];
        let mut values = Vec::with_capacity(records);
        let mut position = 0;
        while let Some(index) = find(&batch[position..], marker) {
            values.push(position + index);
            position += index + marker.len();
        }
        assert_eq!(values.len(), records, "every record is found in its batch");
        Self { batch, value_positions: values }
    }

    pub(crate) fn records(&self) -> usize {
        self.value_positions.len()
    }

    /// Numbers the records from `first`, sets their due times to `due_ns` plus multiples of
    /// `interval_ns`, and updates the checksum.
    pub(crate) fn stamp(
        &mut self,
        producer: u32,
        first: u64,
        due_ns: u64,
        interval_ns: u64,
    ) -> &[u8] {
        for (number, position) in (first..).zip(&self.value_positions) {
            let due_ns = due_ns + (number - first) * interval_ns;
            self.batch[*position..position + 4].copy_from_slice(&producer.to_be_bytes());
            self.batch[position + 4..position + 12].copy_from_slice(&number.to_be_bytes());
            self.batch[position + 12..position + 20].copy_from_slice(&due_ns.to_be_bytes());
        }
        let crc = wire::record::batch::crc(&self.batch);
        self.batch[17..21].copy_from_slice(&crc.to_be_bytes());
        &self.batch
    }
}

/// The offset and stamped fields of a fetched record.
pub(crate) struct RecordStamp {
    pub(crate) offset: i64,
    pub(crate) producer: u32,
    pub(crate) sequence: u64,
    pub(crate) due_ns: u64,
}

/// Calls `visit` with the stamp of each record in the complete batches. `verify` checks checksums
/// and every byte.
pub(crate) fn read(bytes: &[u8], verify: bool, mut visit: impl FnMut(RecordStamp)) -> Result<i64> {
    let mut expected = Vec::new();
    records(bytes, verify, |record| {
        let value = record.value.unwrap_or_default();
        ensure!(value.len() >= HEADER_BYTES, "a record is too short to be from this generator");
        if verify {
            if expected.len() != value.len() {
                expected = filler(value.len());
            }
            ensure!(value[HEADER_BYTES..] == expected[HEADER_BYTES..], "a record is corrupt");
        }
        visit(RecordStamp {
            offset: record.offset,
            producer: u32::from_be_bytes(value[..4].try_into()?),
            sequence: u64::from_be_bytes(value[4..12].try_into()?),
            due_ns: u64::from_be_bytes(value[12..20].try_into()?),
        });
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
    let mut fields = random[seed..].chunks_exact(4).map(|bytes| {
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

/// Returns deterministic pseudo-random bytes, from a 64-bit linear congruential generator.
fn filler(len: usize) -> Vec<u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    (0..len.max(HEADER_BYTES))
        .map(|_| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            state.to_be_bytes()[0]
        })
        .collect()
}

fn find(haystack: &[u8], needle: &[u8]) -> Option<usize> {
    haystack.windows(needle.len()).position(|window| window == needle)
}

fn now_ms() -> i64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| i64::try_from(since.as_millis()).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::{Template, read};

    #[test]
    fn stamped_batch_reads_back_and_verifies() {
        let mut template = Template::new(3, 100);
        let bytes = template.stamp(7, 40, 99, 1).to_vec();
        let mut stamps = Vec::new();
        read(&bytes, true, |record| stamps.push((record.producer, record.sequence, record.due_ns)))
            .expect("verifies");
        assert_eq!(stamps, [(7, 40, 99), (7, 41, 100), (7, 42, 101)]);
    }

    #[test]
    fn corrupt_byte_is_detected() {
        let mut template = Template::new(1, 100);
        let mut bytes = template.stamp(1, 1, 1, 0).to_vec();
        *bytes.last_mut().expect("not empty") ^= 1;
        assert!(read(&bytes, true, |_| ()).is_err());
    }
}
