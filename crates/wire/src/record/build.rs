//! Builds record batches, for clients, internal topics and tests.

use bytes::{BufMut, Bytes, BytesMut};

use super::batch::{self, HEADER_LEN, LENGTH_PREFIX, TimestampType};
use super::compress::{self, Codec};
use super::control::EndMarker;
use super::records::{write_varint, write_varlong};

/// A record to add to a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewRecord {
    /// Milliseconds since the epoch.
    pub timestamp: i64,
    /// The key; `None` means null.
    pub key: Option<Bytes>,
    /// The value; `None` means null.
    pub value: Option<Bytes>,
    /// Header keys and values.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
}

impl NewRecord {
    /// Creates a record without headers.
    pub fn new(key: impl Into<Bytes>, value: impl Into<Bytes>, timestamp: i64) -> Self {
        Self { timestamp, key: Some(key.into()), value: Some(value.into()), headers: Vec::new() }
    }
}

/// Collects records into one batch. Set the public fields before [`BatchBuilder::finish`].
#[derive(Clone, Debug)]
pub struct BatchBuilder {
    /// The compression codec.
    pub codec: Codec,
    /// Offset of the first record; clients use 0.
    pub base_offset: i64,
    /// The partition leader epoch; clients use -1.
    pub leader_epoch: i32,
    /// Producer ID, or -1 if the producer is not idempotent.
    pub producer_id: i64,
    /// Producer epoch, or -1.
    pub producer_epoch: i16,
    /// Sequence number of the first record, or -1.
    pub base_sequence: i32,
    /// Whether the batch is part of a transaction.
    pub transactional: bool,
    /// The timestamp type; clients use `CreateTime`.
    pub timestamp_type: TimestampType,
    control: bool,
    base_timestamp: i64,
    max_timestamp: i64,
    count: i32,
    last_delta: i32,
    records: Vec<u8>,
    scratch: Vec<u8>,
}

impl Default for BatchBuilder {
    fn default() -> Self {
        Self::new(Codec::None)
    }
}

impl BatchBuilder {
    /// Creates an empty batch without a producer ID.
    pub fn new(codec: Codec) -> Self {
        Self {
            codec,
            base_offset: 0,
            leader_epoch: -1,
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: -1,
            transactional: false,
            timestamp_type: TimestampType::CreateTime,
            control: false,
            base_timestamp: -1,
            max_timestamp: -1,
            count: 0,
            last_delta: -1,
            records: Vec::new(),
            scratch: Vec::new(),
        }
    }

    /// Sets the ID, epoch and base sequence of an idempotent producer.
    #[must_use]
    pub fn producer(mut self, id: i64, epoch: i16, base_sequence: i32) -> Self {
        self.producer_id = id;
        self.producer_epoch = epoch;
        self.base_sequence = base_sequence;
        self
    }

    /// Appends a record.
    pub fn push(&mut self, record: &NewRecord) -> &mut Self {
        let headers = record.headers.iter().map(|(key, value)| (&key[..], value.as_deref()));
        self.push_parts(record.timestamp, record.key.as_deref(), record.value.as_deref(), headers)
    }

    /// Like [`BatchBuilder::push`], but takes borrowed fields.
    pub fn push_parts<'h>(
        &mut self,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl IntoIterator<Item = (&'h [u8], Option<&'h [u8]>), IntoIter: ExactSizeIterator>,
    ) -> &mut Self {
        if self.count == 0 {
            self.base_timestamp = timestamp;
        }
        self.max_timestamp = self.max_timestamp.max(timestamp);
        self.last_delta += 1;
        let deltas = (timestamp.wrapping_sub(self.base_timestamp), self.last_delta);
        let headers = headers.into_iter();
        write_record(&mut self.records, &mut self.scratch, deltas, (key, value), headers);
        self.count += 1;
        self
    }

    /// Returns the number of records added.
    pub fn count(&self) -> i32 {
        self.count
    }

    /// Returns the current size of the batch without compression.
    pub fn uncompressed_size(&self) -> usize {
        HEADER_LEN + self.records.len()
    }

    /// Compresses the records, computes the checksum and returns the batch. An empty batch is valid
    /// in a log, where compaction can leave one, but brokers reject it from clients.
    ///
    /// # Panics
    /// If the batch exceeds 2 GiB.
    pub fn finish(&self) -> BytesMut {
        let compressed = compress::compress(self.codec, &self.records)
            .expect("compressing into memory does not fail");
        let size = HEADER_LEN + compressed.len();
        let mut out = BytesMut::with_capacity(size);
        out.put_i64(self.base_offset);
        out.put_i32(length(size - LENGTH_PREFIX));
        out.put_i32(self.leader_epoch);
        out.put_i8(2);
        out.put_u32(0);
        out.put_i16(batch::attributes(
            self.codec,
            self.timestamp_type,
            self.transactional,
            self.control,
        ));
        out.put_i32(self.last_delta);
        out.put_i64(self.base_timestamp);
        out.put_i64(self.max_timestamp);
        out.put_i64(self.producer_id);
        out.put_i16(self.producer_epoch);
        out.put_i32(self.base_sequence);
        out.put_i32(self.count);
        out.extend_from_slice(&compressed);
        batch::update_crc(&mut out);
        out
    }

    /// Builds the control batch that ends a producer's transaction.
    pub fn end_marker(
        producer_id: i64,
        producer_epoch: i16,
        marker: EndMarker,
        timestamp_ms: i64,
    ) -> BytesMut {
        let mut builder = Self::new(Codec::None).producer(producer_id, producer_epoch, -1);
        builder.transactional = true;
        builder.control = true;
        builder.push_parts(timestamp_ms, Some(&marker.kind.key()), Some(&marker.value()), []);
        builder.finish()
    }
}

/// Writes a record, given its deltas from the batch's base timestamp and base offset.
pub(super) fn write_record<'h>(
    out: &mut Vec<u8>,
    scratch: &mut Vec<u8>,
    (timestamp_delta, offset_delta): (i64, i32),
    (key, value): (Option<&[u8]>, Option<&[u8]>),
    headers: impl ExactSizeIterator<Item = (&'h [u8], Option<&'h [u8]>)>,
) {
    scratch.clear();
    scratch.push(0);
    write_varlong(scratch, timestamp_delta);
    write_varint(scratch, offset_delta);
    write_nullable(scratch, key);
    write_nullable(scratch, value);
    write_varint(scratch, length(headers.len()));
    for (key, value) in headers {
        write_nullable(scratch, Some(key));
        write_nullable(scratch, value);
    }
    write_varint(out, length(scratch.len()));
    out.extend_from_slice(scratch);
}

fn write_nullable(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    match bytes {
        None => write_varint(out, -1),
        Some(bytes) => {
            write_varint(out, length(bytes.len()));
            out.extend_from_slice(bytes);
        }
    }
}

fn length(length: usize) -> i32 {
    i32::try_from(length).expect("a batch is smaller than 2 GiB")
}
