//! Control records: transaction markers (KIP-98) and the quorum's control records.
//!
//! The key is an `i16` version and an `i16` type. The value of a transaction marker is an `i16`
//! version and an `i32` coordinator epoch.

use super::records::Record;

/// The type of a control record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ControlType {
    /// The producer's transaction was aborted.
    Abort,
    /// The producer's transaction was committed.
    Commit,
    /// Any other type, such as the quorum's leader change, snapshot header or snapshot footer.
    Other(i16),
}

/// A marker that ends a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndMarker {
    /// Commit or abort.
    pub kind: ControlType,
    /// Epoch of the coordinator that wrote the marker.
    pub coordinator_epoch: i32,
}

impl ControlType {
    /// Parses the type from a control record's key. Returns `None` if the key is too short.
    pub fn from_key(key: &[u8]) -> Option<Self> {
        let [_, _, high, low, ..] = *key else { return None };
        Some(match i16::from_be_bytes([high, low]) {
            0 => Self::Abort,
            1 => Self::Commit,
            other => Self::Other(other),
        })
    }

    /// Encodes the key of a control record of this type.
    pub fn key(self) -> [u8; 4] {
        let number: i16 = match self {
            Self::Abort => 0,
            Self::Commit => 1,
            Self::Other(number) => number,
        };
        let [high, low] = number.to_be_bytes();
        [0, 0, high, low]
    }
}

impl EndMarker {
    /// Parses a transaction marker. Returns `None` for other control records and malformed ones.
    pub fn from_record(record: &Record<'_>) -> Option<Self> {
        let kind = ControlType::from_key(record.key?)?;
        if matches!(kind, ControlType::Other(_)) {
            return None;
        }
        let [_, _, a, b, c, d, ..] = *record.value? else { return None };
        Some(Self { kind, coordinator_epoch: i32::from_be_bytes([a, b, c, d]) })
    }

    /// Encodes the value of the marker's record.
    pub fn value(self) -> [u8; 6] {
        let [a, b, c, d] = self.coordinator_epoch.to_be_bytes();
        [0, 0, a, b, c, d]
    }
}
