//! Helpers for the keys and errors of a partition's objects.

use std::time::Duration;

use broker_base::ids::PartitionId;
use engine::DecodeError;
use engine::tier::{ObjectName, RemoteSegment, partition_prefix};
use error_report::ToReport;
use world::bucket::BucketError;

/// Returns the bucket key of a partition's object.
pub(super) fn key(id: PartitionId, name: &ObjectName) -> String {
    format!("{}{name}", partition_prefix(id.topic, id.index))
}

pub(super) fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

/// Maps a decoding error to a store error: rejected if a newer version wrote the object, otherwise
/// missing.
pub(super) fn decode_error(name: &ObjectName, error: &DecodeError) -> BucketError {
    let reason = error.to_report().context(name);
    match error {
        DecodeError::UnknownObjectVersion(_) => BucketError::Refused(reason),
        _ => BucketError::NotFound(reason.to_string()),
    }
}

/// Names the objects that a placeholder stands for, as far as their names are known.
pub(super) fn describe_placeholder(id: PartitionId, placeholder: &RemoteSegment) -> String {
    let prefix = partition_prefix(id.topic, id.index);
    format!(
        "the segments from {prefix}{:020}-* up to offset {} are missing",
        placeholder.base,
        placeholder.end - 1
    )
}
