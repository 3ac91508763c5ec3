//! Removes records from a batch, as compaction does (KIP-534). Offsets and sequence numbers are
//! preserved.

use bytes::BytesMut;

use super::batch::{self, Batch, HEADER_LEN, Header, LENGTH_PREFIX, TimestampType};
use super::compress::corrupt;
use super::encoder::Encoder;
use super::records::{write_varint, write_varlong};
use super::scan::{FieldReader, RecordSummary, ScanError, scan, scan_keys};

/// Rebuilds the batch with the records for which `retain` returns true, or returns `None` if there
/// are none.
///
/// If a retained record is a tombstone and `new_delete_horizon_ms` is set, it becomes the batch's
/// delete horizon. Otherwise the existing horizon is kept.
///
/// # Errors
/// If the records cannot be read.
pub fn retain_records(
    batch: &Batch<'_>,

    horizon_ms: Option<i64>,
    mut retain: impl FnMut(&RecordSummary, Option<&[u8]>) -> bool,
) -> Result<Option<BytesMut>, ScanError> {
    let (mut retained, mut has_tombstone) = (Vec::new(), false);
    scan_keys(batch, |record, key| {
        let retain = retain(record, key);
        has_tombstone |= retain && record.is_tombstone;
        retained.push(retain);
    })?;
    let horizon_ms = if has_tombstone { horizon_ms } else { None };
    if !retained.contains(&true) {
        return Ok(None);
    }
    if !retained.contains(&false) && horizon_ms.is_none() {
        return Ok(Some(batch.bytes().into()));
    }
    rewrite_records(batch, &retained, horizon_ms).map(Some)
}

/// Returns an empty batch that keeps the header of `batch`.
pub fn without_records(batch: &Batch<'_>) -> BytesMut {
    assemble_batch(batch, None, (batch.header().max_timestamp, 0), &[])
}

/// Builds an empty batch that covers `count` offsets whose records were removed.
pub fn gap_batch(base_offset: i64, count: i32, leader_epoch: i32) -> [u8; HEADER_LEN] {
    // Timestamps, producer and sequence are -1.
    let mut out = [0xff; HEADER_LEN];
    out[8..12].copy_from_slice(&((HEADER_LEN - LENGTH_PREFIX) as i32).to_be_bytes());
    out[16] = 2;
    out[21..23].fill(0);
    out[23..27].copy_from_slice(&(count - 1).to_be_bytes());
    out[57..61].fill(0);
    batch::set_offset_and_epoch(&mut out, base_offset, leader_epoch);
    batch::update_crc(&mut out);
    out
}

/// Rebuilds the batch with all its records and a delete horizon.
///
/// # Errors
/// If the records cannot be read.
pub fn with_delete_horizon(batch: &Batch<'_>, horizon_ms: i64) -> Result<BytesMut, ScanError> {
    let mut retained = Vec::new();
    scan(batch, |_| retained.push(true))?;
    rewrite_records(batch, &retained, Some(horizon_ms))
}

/// Streams the records for which `retained` is true into a new batch.
fn rewrite_records(
    batch: &Batch<'_>,
    retained: &[bool],
    horizon_ms: Option<i64>,
) -> Result<BytesMut, ScanError> {
    let header = batch.header();
    let codec = header.codec()?;
    let codec_error = |error| corrupt(codec, error);
    let is_log_append_time = header.timestamp_type() == TimestampType::LogAppendTime;
    let base = horizon_ms.unwrap_or(header.base_timestamp);
    let mut fields = FieldReader::open(batch)?;
    let mut encoder = Encoder::new(codec.into(), None).map_err(codec_error)?;
    let (mut max_timestamp, mut count, mut prefix) = (None, 0, Vec::new());
    for &is_retained in retained {
        let (_, timestamp) = fields.begin_record(header)?;
        if !is_retained {
            fields.copy(fields.remaining(), |_| Ok(()))?;
            continue;
        }
        (max_timestamp, count) = (max_timestamp.max(Some(timestamp)), count + 1);
        // Only the timestamp delta changes, and with it the length that precedes the attributes.
        prefix.clear();
        prefix.push(0);
        write_varlong(
            &mut prefix,
            if is_log_append_time { 0 } else { timestamp.wrapping_sub(base) },
        );
        let fields_len = prefix.len();
        let size = i32::try_from(fields_len + fields.remaining())
            .map_err(|error| corrupt(codec, error))?;
        write_varint(&mut prefix, size);
        prefix.rotate_left(fields_len);
        encoder.write(&prefix).map_err(codec_error)?;
        fields.copy(fields.remaining(), |bytes| encoder.write(bytes))?;
    }
    let max_timestamp = max_timestamp.unwrap_or(header.max_timestamp);
    Ok(assemble_batch(
        batch,
        horizon_ms,
        (max_timestamp, count),
        &encoder.finish().map_err(codec_error)?,
    ))
}

fn assemble_batch(
    batch: &Batch<'_>,
    horizon_ms: Option<i64>,
    (max_timestamp, count): (i64, i32),
    compressed: &[u8],
) -> BytesMut {
    let size = HEADER_LEN + compressed.len();
    let length = i32::try_from(size - LENGTH_PREFIX)
        .expect("a filtered batch is no larger than the original");
    let Header { attributes, base_timestamp, .. } = *batch.header();
    let attributes = attributes | if horizon_ms.is_some() { batch::DELETE_HORIZON_BIT } else { 0 };
    // An empty batch has no codec, because clients would try to decompress its empty payload.
    let attributes = if count == 0 { attributes & !batch::CODEC_BITS } else { attributes };
    let mut out = BytesMut::with_capacity(size);
    out.extend_from_slice(&batch.bytes()[..HEADER_LEN]);
    out[8..12].copy_from_slice(&length.to_be_bytes());
    out[21..23].copy_from_slice(&attributes.to_be_bytes());
    out[27..35].copy_from_slice(&horizon_ms.unwrap_or(base_timestamp).to_be_bytes());
    out[35..43].copy_from_slice(&max_timestamp.to_be_bytes());
    out[57..61].copy_from_slice(&count.to_be_bytes());
    out.extend_from_slice(compressed);
    batch::update_crc(&mut out);
    out
}

#[cfg(test)]
mod tests {
    use super::super::{BatchBuilder, Codec, NewRecord};
    use super::*;

    fn batch(codec: Codec) -> BytesMut {
        let mut builder = BatchBuilder::new(codec).producer(7, 1, 20);
        builder.base_offset = 100;
        for (delta, value) in [(5, Some("one")), (9, None), (7, Some("three"))] {
            builder.push(&NewRecord {
                timestamp: 1_000_000 + delta,
                key: Some(delta.to_string().into()),
                value: value.map(Into::into),
                headers: vec![("from".into(), Some("here".into()))],
            });
        }
        builder.finish()
    }

    fn describe_records(bytes: &[u8]) -> Vec<String> {
        let batch = Batch::parse(bytes).expect("valid batch");
        batch.verify().expect("valid checksum");
        let records = batch.records(crate::record::Limits::default()).expect("valid payload");
        let lines = records.iter().map(|it| {
            let it = it.expect("valid record");
            let text = |it: Option<&[u8]>| {
                it.map_or("-".into(), |it| String::from_utf8_lossy(it).into_owned())
            };
            let headers = it.headers().count();
            format!(
                "{} {} {}={} {headers}",
                it.offset,
                it.timestamp - 1_000_000,
                text(it.key),
                text(it.value)
            )
        });
        lines.collect()
    }

    #[test]
    fn retained_records_keep_offsets_timestamps_and_headers() {
        for codec in [Codec::None, Codec::Lz4, Codec::Zstd] {
            let bytes = batch(codec);
            let original = Batch::parse(&bytes).expect("valid batch");
            let retained = retain_records(&original, Some(77), |it, _| !it.is_tombstone);
            let retained = retained.unwrap().unwrap();
            assert_eq!(
                describe_records(&retained),
                ["100 5 5=one 1", "102 7 7=three 1"],
                "{codec:?}"
            );
            let (before, after) = (original.header(), Header::parse(&retained).unwrap());
            assert_eq!((after.last_offset(), after.last_sequence()), (102, before.last_sequence()));
            assert_eq!((after.max_timestamp, after.delete_horizon_ms()), (1_000_007, None));
            assert_eq!(retain_records(&original, Some(77), |_, _| false), Ok(None));
        }
    }

    #[test]
    fn retained_tombstone_sets_the_delete_horizon() {
        let bytes = batch(Codec::None);
        let original = Batch::parse(&bytes).expect("valid batch");
        let marked = retain_records(&original, Some(77), |_, _| true).unwrap().unwrap();
        assert_eq!(describe_records(&marked), ["100 5 5=one 1", "101 9 9=- 1", "102 7 7=three 1"]);
        let reparsed = Batch::parse(&marked).expect("valid batch");
        assert_eq!(reparsed.header().delete_horizon_ms(), Some(77));
        let unchanged = retain_records(&reparsed, None, |_, _| true).unwrap().unwrap();
        assert_eq!(unchanged, marked, "the existing horizon is kept");
        let later = retain_records(&reparsed, Some(99), |_, _| true).unwrap().unwrap();
        assert_eq!(describe_records(&later), describe_records(&marked));
        assert_eq!(Header::parse(&later).unwrap().delete_horizon_ms(), Some(99));
    }

    #[test]
    fn empty_batch_keeps_last_offset_and_sequence() {
        let bytes = batch(Codec::Lz4);
        let empty = without_records(&Batch::parse(&bytes).expect("valid batch"));
        assert_eq!(describe_records(&empty), [""; 0]);
        let header = Header::parse(&empty).unwrap();
        assert_eq!(
            (header.last_offset(), header.last_sequence(), header.record_count),
            (102, 22, 0)
        );
    }
}
