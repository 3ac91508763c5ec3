//! Parses the acknowledgements of a request.

use std::ops::Range;
use std::time::Duration;

use super::{FetchSize, ShareError};
use crate::Offset;

/// A member's acknowledgement type for an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AckType {
    /// There is no record at the offset.
    Gap,
    /// The record was processed.
    Accept,
    /// The record should be delivered again.
    Release,
    /// The record cannot be processed.
    Reject,
    /// The record is still being processed (KIP-1222).
    Renew,
}

/// The acknowledgements of one request for one partition, ascending and disjoint.
#[derive(Debug, Default)]
pub struct Acknowledgements(pub(super) Vec<(Range<Offset>, AckType)>);

impl Acknowledgements {
    /// Parses acknowledgement batches. Each has a first offset, a last offset, and either one type
    /// for the whole range or one type per offset.
    pub fn parse<'a>(
        batches: impl IntoIterator<Item = (Offset, Offset, &'a [i8])>,
        may_renew: bool,
    ) -> Result<Self, ShareError> {
        let (mut ranges, mut next) = (Vec::new(), 0);
        for (first, last, types) in batches {
            if first < next || last < first || last == Offset::MAX {
                return Err(ShareError::invalid(
                    "acknowledged offsets must ascend without overlap",
                ));
            }
            if types.len() != 1 && types.len() as i64 != last - first + 1 {
                return Err(ShareError::invalid(
                    "expected one acknowledge type, or one per offset",
                ));
            }
            next = first;
            for same_types in types.chunk_by(i8::eq) {
                let kind = match same_types[0] {
                    0 => AckType::Gap,
                    1 => AckType::Accept,
                    2 => AckType::Release,
                    3 => AckType::Reject,
                    4 if may_renew => AckType::Renew,
                    other => {
                        return Err(ShareError::invalid(format!(
                            "invalid acknowledge type {other}"
                        )));
                    }
                };
                if ranges.len() as i64 >= super::MAX_IN_FLIGHT {
                    return Err(ShareError::invalid(
                        "more acknowledgements than records in flight",
                    ));
                }
                let end = if types.len() == 1 { last + 1 } else { next + same_types.len() as i64 };
                ranges.push((next..end, kind));
                next = end;
            }
        }
        Ok(Self(ranges))
    }

    /// Tells the member's fetch size what it has done.
    pub(super) fn report(&self, size: &mut FetchSize, lock: Duration, now: Duration) {
        let finished = self.0.iter().filter(|(_, it)| !matches!(it, AckType::Gap | AckType::Renew));
        size.finished(finished.map(|(it, _)| it.end - it.start).sum(), lock, now);
        if self.0.iter().any(|(_, it)| *it == AckType::Renew) {
            size.renewed(now);
        }
    }

    /// Whether nothing is acknowledged.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
