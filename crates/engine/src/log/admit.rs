//! Validation of a record batch before it is appended.
//!
//! A batch is admitted only if every mainstream consumer can read it. Its header is checked against
//! its records, which are validated in a streaming pass. With [`LogConfig::validate_compressed`]
//! off, compressed records are read only if another rule needs them.
//!
//! Sequence numbers are checked in [`super::producers`], and offsets are assigned by the append.

use bytes::BytesMut;
use wire::record::compress::check_framing;
use wire::record::scan::{KEY_BYTES_MAX, Payload, scan_decompressed, scan_within};
use wire::record::{
    Batch, BatchError, Codec, CompressError, Header, Limits, RecordError, RecordSummary, ScanError,
    TimestampType, batch,
};

use super::config::{LogConfig, RECORD_BYTES_UNBOUNDED};

/// An error in one record of a batch (KIP-467).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidRecordDetail {
    /// The record's index in the batch, starting at 0.
    pub index: i32,
    /// The error message.
    pub message: String,
}

/// The reason a batch was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdmitError {
    /// Maps to `CORRUPT_MESSAGE`, or to `INVALID_RECORD` if the batch is truncated.
    #[error("corrupt batch: {0}")]
    Corrupt(BatchError),
    /// An unsupported record format. Maps to `INVALID_RECORD`.
    #[error("record format v{0} is not supported, only v2 is")]
    Magic(i8),
    /// The batch exceeds `max.message.bytes`. Maps to `MESSAGE_TOO_LARGE`.
    #[error("batch of {size} bytes exceeds max.message.bytes: {max}")]
    TooLarge {
        /// The batch's size in bytes, after compression.
        size: usize,
        /// The limit in bytes.
        max: u32,
    },
    /// Validation would take too much work. Maps to `MESSAGE_TOO_LARGE`.
    #[error("the batch takes too long to validate; hint: send smaller batches")]
    TooSlowToValidate,
    /// The batch exceeds `segment.bytes`. Maps to `RECORD_LIST_TOO_LARGE`.
    #[error("batch of {size} bytes exceeds segment.bytes: {max}")]
    ExceedsSegment {
        /// The batch's size in bytes, after compression.
        size: usize,
        /// The limit in bytes.
        max: u32,
    },
    /// Maps to `INVALID_RECORD`, with [`AdmitError::record_errors`].
    #[error("{message}")]
    InvalidRecord {
        /// The error message for the batch.
        message: String,
        /// The invalid records, at most [`MAX_RECORD_ERRORS`]. Empty if the error concerns the
        /// batch as a whole.
        record_errors: Vec<InvalidRecordDetail>,
    },
    /// Maps to `INVALID_TIMESTAMP`, with [`AdmitError::record_errors`].
    #[error("one or more records have a timestamp out of bounds")]
    InvalidTimestamp {
        /// The invalid records, at most [`MAX_RECORD_ERRORS`].
        record_errors: Vec<InvalidRecordDetail>,
    },
    /// Maps to `INVALID_RECORD`, or to `MESSAGE_TOO_LARGE` if the data exceeds a size limit.
    #[error("{0}")]
    Compression(CompressError),
    /// A record cannot be parsed. Maps to `INVALID_RECORD`.
    #[error("malformed record: {0}")]
    Records(RecordError),
}

/// The maximum number of record errors reported for one batch.
pub const MAX_RECORD_ERRORS: usize = 128;

impl AdmitError {
    /// Returns the invalid records, for the response's `RecordErrors`.
    pub fn record_errors(&self) -> &[InvalidRecordDetail] {
        match self {
            Self::InvalidRecord { record_errors, .. }
            | Self::InvalidTimestamp { record_errors } => record_errors,
            Self::Corrupt(_)
            | Self::Magic(_)
            | Self::TooLarge { .. }
            | Self::TooSlowToValidate
            | Self::ExceedsSegment { .. }
            | Self::Compression(_)
            | Self::Records(_) => &[],
        }
    }
}

/// The source of a batch, which determines the checks that apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A producer. All checks apply.
    Client,
    /// A producer whose batch passed [`Origin::check_decompressed`]. The batch is decompressed
    /// again only if a topic setting requires it.
    CheckedClient,
    /// A producer whose batch passed [`validate`]. Only its header is checked again.
    ValidatedClient,
    /// A coordinator on this broker. It may write control batches, batches above
    /// `max.message.bytes`, and any timestamp.
    Coordinator,
}

impl Origin {
    /// Whether the rules for producers apply.
    pub fn is_client(self) -> bool {
        self != Self::Coordinator
    }

    /// Checks a producer's compressed batch against its decompressed payload, which the caller needed anyway.
    pub fn check_decompressed(batch: &Batch<'_>, payload: &[u8]) -> Self {
        let (header, mut max_timestamp) = (batch.header(), -1);
        // Only the decoder knows whether gzip data has several members.
        let Ok(codec @ (Codec::Snappy | Codec::Lz4 | Codec::Zstd)) = header.codec() else {
            return Self::Client;
        };
        let is_valid = check_framing(codec, batch.payload()).is_ok()
            && scan_decompressed(header, payload, |record| {
                max_timestamp = max_timestamp.max(record.timestamp);
            })
            .is_ok();
        if is_valid && max_timestamp == header.max_timestamp {
            Self::CheckedClient
        } else {
            Self::Client
        }
    }
}

/// A batch that passed validation, after its timestamps were updated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcceptedBatch {
    /// The batch header. The offsets and leader epoch are not assigned yet.
    pub header: Header,
    /// The broker's time, if the topic uses `LogAppendTime`.
    pub append_time_ms: Option<i64>,
    /// Set if the records were scanned.
    payload: Option<Payload>,
}

/// Validates `bytes`, which should hold exactly one batch, and updates its timestamps in place.
///
/// # Errors
/// If the batch is rejected. `bytes` is then unchanged.
pub fn admit(
    bytes: &mut [u8],
    origin: Origin,
    config: &LogConfig,
    now_ms: i64,
) -> Result<AcceptedBatch, AdmitError> {
    admit_within(bytes, origin, config, now_ms, usize::MAX)
}

/// Whether admitting this batch takes decompression or compression, which can be far more work than its size suggests.
pub fn needs_codec(bytes: &[u8], config: &LogConfig) -> bool {
    Header::parse(bytes).is_ok_and(|header| {
        header.codec() != Ok(Codec::None)
            || config.compression.is_some_and(|it| it.codec != Codec::None)
    })
}

/// Validates a producer's batch and converts it to the topic's codec, so that the append need not.
/// Returns the work done, in decompressed bytes. Returns `None` and leaves the batch unchanged if
/// the work would exceed `max_work`.
///
/// # Errors
/// If the batch is rejected.
pub fn validate(
    bytes: &mut BytesMut,
    origin: Origin,
    config: &LogConfig,
    now_ms: i64,
    max_work: usize,
) -> Result<Option<usize>, AdmitError> {
    /// Compressing a byte is about this much more work than decompressing one.
    const COMPRESSION_WORK: usize = 16;
    let header = Header::parse(bytes).map_err(from_batch_error)?;
    let needs_conversion = config.compression.is_some_and(|it| header.codec() != Ok(it.codec));
    let weight = if needs_conversion { COMPRESSION_WORK } else { 1 };
    let max_bytes = max_work / weight;
    let accepted = match admit_within(bytes, origin, config, now_ms, max_bytes) {
        Err(AdmitError::Compression(CompressError::TooLarge { limit: bound, .. }))
            if bound == max_bytes =>
        {
            return Ok(None);
        }
        result => result?,
    };
    let work = header.size + accepted.payload.map_or(0, |it| it.len);
    let Some(recompressed) = recompress(bytes, &accepted, config)? else { return Ok(Some(work)) };
    *bytes = recompressed;
    Ok(Some(work.saturating_mul(COMPRESSION_WORK)))
}

fn admit_within(
    bytes: &mut [u8],
    origin: Origin,
    config: &LogConfig,
    now_ms: i64,
    max_bytes: usize,
) -> Result<AcceptedBatch, AdmitError> {
    let batch = Batch::parse(bytes).map_err(from_batch_error)?;
    let mut header = *batch.header();
    check_header(&header, bytes.len(), origin, config)?;
    if origin != Origin::ValidatedClient {
        batch.verify().map_err(from_batch_error)?;
    }
    let scanned = match origin {
        Origin::Client | Origin::CheckedClient => {
            check_records(&batch, origin, config, now_ms, max_bytes)?
        }
        Origin::ValidatedClient | Origin::Coordinator => None,
    };
    let (max_timestamp, payload) = scanned.unzip();
    let mut append_time_ms = None;
    let claims_append_time = header.timestamp_type() == TimestampType::LogAppendTime;
    if config.timestamp_type == TimestampType::LogAppendTime {
        append_time_ms = Some(now_ms);
        batch::set_max_timestamp(bytes, TimestampType::LogAppendTime, now_ms);
    } else if let Some(max_timestamp) =
        max_timestamp.filter(|it| *it != header.max_timestamp || claims_append_time)
    {
        // Retention and the time index rely on the header, so correct it.
        batch::set_max_timestamp(bytes, TimestampType::CreateTime, max_timestamp);
    } else {
        return Ok(AcceptedBatch { header, append_time_ms, payload });
    }
    header = *Batch::parse(bytes).map_err(from_batch_error)?.header();
    Ok(AcceptedBatch { header, append_time_ms, payload })
}

/// Converts an admitted batch to the compression format that the log stores. Returns `None` if no
/// conversion is needed.
///
/// # Errors
/// If the records cannot be decompressed, or the converted batch is too large.
pub fn recompress(
    bytes: &[u8],
    accepted: &AcceptedBatch,
    config: &LogConfig,
) -> Result<Option<BytesMut>, AdmitError> {
    let Some(payload) = accepted.payload else { return Ok(None) };
    let codec = accepted.header.codec().map_err(AdmitError::Compression)?;
    let compression = config.compression.unwrap_or(codec.into());
    if compression.codec == codec && !payload.is_concatenated {
        return Ok(None);
    }
    let batch = Batch::parse(bytes).map_err(from_batch_error)?;
    let limits = Limits { output_max: config.max_message_bytes as usize };
    let recompressed = batch::recompress(&batch, payload.len, compression, limits)
        .map_err(AdmitError::Compression)?;
    check_size(recompressed.len(), config.max_message_bytes, config)?;
    Ok(Some(recompressed))
}

fn check_size(size: usize, max_batch_bytes: u32, config: &LogConfig) -> Result<(), AdmitError> {
    if size > max_batch_bytes as usize {
        return Err(AdmitError::TooLarge { size, max: max_batch_bytes });
    }
    let max = config.segment_bytes;
    if size > max as usize {
        return Err(AdmitError::ExceedsSegment { size, max });
    }
    Ok(())
}

fn from_batch_error(error: BatchError) -> AdmitError {
    match error {
        BatchError::Magic(magic) => AdmitError::Magic(magic),
        BatchError::Truncated { .. } | BatchError::Length(_) | BatchError::Crc { .. } => {
            AdmitError::Corrupt(error)
        }
    }
}

fn invalid_record(message: impl Into<String>) -> AdmitError {
    AdmitError::InvalidRecord { message: message.into(), record_errors: Vec::new() }
}

fn check_header(
    header: &Header,
    len: usize,
    origin: Origin,
    config: &LogConfig,
) -> Result<(), AdmitError> {
    if header.size != len {
        return Err(invalid_record(format!(
            "{} bytes follow the batch; a request may hold only one batch per partition",
            len - header.size
        )));
    }
    // Coordinators enforce their own size limits.
    let max_batch_bytes = if origin.is_client() { config.max_message_bytes } else { u32::MAX };
    check_size(header.size, max_batch_bytes, config)?;
    let count = header.record_count;
    if count < 1 || header.last_offset_delta != count - 1 {
        let last = header.last_offset_delta;
        return Err(invalid_record(format!(
            "batch has {count} records but last offset delta {last}"
        )));
    }
    if let Err(error) = header.codec() {
        return Err(invalid_record(error.to_string()));
    }
    if origin == Origin::Coordinator {
        return Ok(());
    }
    if header.base_offset != 0 {
        let base = header.base_offset;
        return Err(invalid_record(format!("base offset of a producer's batch is {base}, not 0")));
    }
    if header.is_control() {
        return Err(invalid_record("producers may not write control records"));
    }
    if header.unknown_bits() != 0 || header.delete_horizon_ms().is_some() {
        return Err(invalid_record(format!("attributes {:#06x} are not legal", header.attributes)));
    }
    if header.has_producer() && (header.base_sequence < 0 || header.producer_epoch < 0) {
        return Err(invalid_record("batch of an idempotent producer has no sequence or no epoch"));
    }
    if header.is_transactional() && !header.has_producer() {
        return Err(invalid_record("transactional batch has no producer id"));
    }
    Ok(())
}

/// Validates the records, unless the topic skips that. Returns their largest timestamp.
fn check_records(
    batch: &Batch<'_>,
    origin: Origin,
    config: &LogConfig,
    now_ms: i64,
    max_bytes: usize,
) -> Result<Option<(i64, Payload)>, AdmitError> {
    let header = batch.header();
    let uses_create_time = config.timestamp_type == TimestampType::CreateTime;
    let latest = now_ms.saturating_add(config.timestamp_after_max_ms);
    let earliest = now_ms.saturating_sub(config.timestamp_before_max_ms);
    let codec = header.codec().map_err(AdmitError::Compression)?;
    // Some clients leave the largest timestamp to the broker (Sarama did until 2025).
    let needs_timestamps = header.max_timestamp < header.base_timestamp
        || header.timestamp_type() == TimestampType::LogAppendTime
        || header.max_timestamp > latest
        || config.timestamp_before_max_ms != i64::MAX;
    let must_scan = (config.validate_compressed && origin != Origin::CheckedClient)
        || codec == Codec::None
        || config.compact
        || config.compression.is_some_and(|compression| compression.codec != codec)
        || config.max_record_bytes < RECORD_BYTES_UNBOUNDED
        || (uses_create_time && needs_timestamps);
    if !must_scan {
        return Ok(None);
    }
    check_framing(codec, batch.payload()).map_err(AdmitError::Compression)?;
    let (mut record_errors, mut timestamp_errors, mut max_timestamp, mut index) =
        (Vec::new(), Vec::new(), -1, 0);
    // The header counts one record per offset, so ascending offsets have no gaps.
    let scanned = scan_within(&batch.with_create_time(), max_bytes, |record| {
        if record_errors.len() < MAX_RECORD_ERRORS
            && let Some(message) = check_record(record, codec, config)
        {
            record_errors.push(InvalidRecordDetail { index, message });
        }
        let timestamp = record.timestamp;
        let is_in_range = (earliest..=latest).contains(&timestamp) || timestamp == -1;
        if uses_create_time && !is_in_range && timestamp_errors.len() < MAX_RECORD_ERRORS {
            let message = format!("timestamp {timestamp} is not within {earliest}..={latest}");
            timestamp_errors.push(InvalidRecordDetail { index, message });
        }
        (max_timestamp, index) = (max_timestamp.max(timestamp), index + 1);
    });
    let payload = scanned.map_err(|error| match error {
        ScanError::Compression(error) => AdmitError::Compression(error),
        ScanError::Record(error) => AdmitError::Records(error),
    })?;
    if !timestamp_errors.is_empty() {
        return Err(AdmitError::InvalidTimestamp { record_errors: timestamp_errors });
    }
    match record_errors.first().map(|first| first.message.clone()) {
        Some(message) => Err(AdmitError::InvalidRecord { message, record_errors }),
        None => Ok(Some((max_timestamp, payload))),
    }
}

/// Returns the reason if the topic does not accept a well-formed record.
fn check_record(record: &RecordSummary, codec: Codec, config: &LogConfig) -> Option<String> {
    let (size, max) = (record.size, config.max_record_bytes);
    // max.message.bytes already limits an uncompressed record.
    if codec != Codec::None && size > max {
        return Some(format!(
            "record of {size} bytes exceeds max.decompressed.message.bytes: {max}"
        ));
    }
    match record.key_len {
        None if config.compact => {
            Some("a compacted topic requires a key in every record".to_owned())
        }
        Some(len) if config.compact && len > KEY_BYTES_MAX => {
            Some(format!("key of {len} bytes exceeds a compacted topic's limit: {KEY_BYTES_MAX}"))
        }
        Some(_) | None => None,
    }
}
