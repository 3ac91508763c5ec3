//! The object store interface, with the conditional writes that S3-compatible stores offer.

use std::ops::Range;

use bytes::Bytes;
use error_report::{ErrorReport, ToReport};

use crate::clock::LocalFuture;

/// An error from an object store request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.to_report())]
pub enum BucketError {
    /// The object does not exist, it ends before the requested range, or its multipart upload was
    /// aborted.
    NotFound(String),
    /// The precondition of a conditional write failed.
    Conflict(String),
    /// An outage or a rejected login, which says nothing about the objects. The caller may retry. A
    /// write may or may not have taken effect.
    Unavailable(ErrorReport),
    /// An error that needs an administrator, such as a missing bucket or a missing permission.
    Refused(ErrorReport),
}

impl ToReport for BucketError {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::NotFound(key) => format!("no object: {key}").into(),
            Self::Conflict(key) => format!("object exists or has changed: {key}").into(),
            Self::Unavailable(cause) => cause.clone().context("bucket unavailable"),
            Self::Refused(cause) => cause.clone(),
        }
    }
}

/// The precondition of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Write unconditionally.
    None,
    /// Write only if the object does not exist (`If-None-Match: *`).
    Absent,
    /// Write only if the object still has this ETag (`If-Match`).
    Tag(String),
}

/// An object's content and ETag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// The complete content.
    pub bytes: Bytes,
    /// The ETag, which changes whenever the content does.
    pub etag: String,
}

/// The minimum size of every part of an [`Upload`] except the last, as S3 requires.
pub const PART_BYTES_MIN: usize = 5 << 20;

/// Checks the size of a part that is not the last of its [`Upload`].
///
/// # Errors
/// Fails if the part is smaller than [`PART_BYTES_MIN`].
pub fn check_part_size(key: &str, part: &Bytes) -> Result<(), BucketError> {
    match part.len() {
        PART_BYTES_MIN.. => Ok(()),
        len => {
            Err(BucketError::Refused(format!("{key}: a part of {len} bytes is too small").into()))
        }
    }
}

/// A multipart upload. The object becomes visible only when the upload finishes.
///
/// A dropped upload leaves nothing readable, but its parts use space until
/// [`Bucket::abort_uploads`] removes them. No other writer should use the same key.
pub trait Upload {
    /// Adds the part with this index, counted from 0. All have the same size, at least [`PART_BYTES_MIN`] bytes. Calls
    /// may overlap, and may be retried after [`BucketError::Unavailable`].
    fn add_part(&self, index: usize, part: Bytes) -> LocalFuture<Result<(), BucketError>>;
    /// Adds the last part, which may have any size, and makes the object visible. All others must have
    /// been added. The call may be retried after [`BucketError::Unavailable`].
    fn finish(&self, last_part: Bytes) -> LocalFuture<Result<(), BucketError>>;
    /// Aborts the upload, deleting the parts that this writer knows about. No other call may
    /// follow.
    fn abort(&self) -> LocalFuture<Result<(), BucketError>>;
}

/// An object store.
pub trait Bucket: Send + Sync {
    /// Writes an object in one request, and returns its ETag.
    fn put(
        &self,
        key: &str,
        bytes: Bytes,
        condition: Condition,
    ) -> LocalFuture<Result<String, BucketError>>;
    /// Starts a multipart upload, without sending a request yet.
    fn upload(&self, key: &str) -> Box<dyn Upload>;
    /// Reads a whole object.
    fn get(&self, key: &str) -> LocalFuture<Result<Object, BucketError>>;
    /// Reads a byte range of an object. Returns fewer bytes if the object ends within the range,
    /// but at least one.
    fn get_range(&self, key: &str, range: Range<u64>) -> LocalFuture<Result<Bytes, BucketError>>;
    /// Deletes an object. Succeeds if it does not exist.
    fn delete(&self, key: &str) -> LocalFuture<Result<(), BucketError>>;
    /// Lists at most `limit` keys that begin with `prefix` and come after `after`, sorted. Fewer
    /// than `limit` means that there are no more.
    fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> LocalFuture<Result<Vec<String>, BucketError>>;
    /// Aborts the multipart uploads under `prefix` that started before the Unix time `before_ms`,
    /// and returns their number.
    fn abort_uploads(
        &self,
        prefix: &str,
        before_ms: i64,
    ) -> LocalFuture<Result<usize, BucketError>>;
}
