//! The fast path of [`super::scan`]: parses a valid record that is in one slice.
//!
//! It reports no errors. Whatever it declines is read again field by field, which names the problem.

/// What a scan needs to know of a record.
pub(super) struct RecordFields {
    pub(super) size: usize,
    pub(super) timestamp_delta: i64,
    pub(super) offset_delta: i32,
    pub(super) key_len: Option<usize>,
    pub(super) is_tombstone: bool,
}

/// Parses the first record of `bytes`, and returns it with the bytes after it.
#[inline(always)]
pub(super) fn parse(mut bytes: &[u8]) -> Option<(RecordFields, &[u8])> {
    let size = length(&mut bytes)??;
    let (mut record, rest) = bytes.split_at_checked(size)?;
    let _attributes = record.split_off_first()?;
    let timestamp_delta = zigzag::<9>(&mut record)?;
    let offset_delta = zigzag::<4>(&mut record)? as i32;
    let key_len = skip_field(&mut record)?;
    let is_tombstone = skip_field(&mut record)?.is_none();
    for _ in 0..length(&mut record)?? {
        let _key_len = skip_field(&mut record)??;
        let _value_len = skip_field(&mut record)?;
    }
    let fields = RecordFields { size, timestamp_delta, offset_delta, key_len, is_tombstone };
    record.is_empty().then_some((fields, rest))
}

/// Skips a field, and returns its length, which is `None` for null.
#[inline(always)]
fn skip_field(bytes: &mut &[u8]) -> Option<Option<usize>> {
    let len = length(bytes)?;
    *bytes = bytes.get(len.unwrap_or(0)..)?;
    Some(len)
}

#[inline(always)]
fn length(bytes: &mut &[u8]) -> Option<Option<usize>> {
    match zigzag::<4>(bytes)? {
        -1 => Some(None),
        len => usize::try_from(len).ok().map(Some),
    }
}

/// Reads an integer of at most `BYTES` bytes. That is one less than its type allows, so it cannot
/// overflow.
#[inline(always)]
fn zigzag<const BYTES: usize>(bytes: &mut &[u8]) -> Option<i64> {
    let mut raw = 0_u64;
    for index in 0..BYTES {
        let byte = *bytes.split_off_first()?;
        raw |= u64::from(byte & 0x7f) << (7 * index);
        if byte < 0x80 {
            return Some((raw >> 1).cast_signed() ^ -(raw & 1).cast_signed());
        }
    }
    None
}
