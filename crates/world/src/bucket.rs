//! Objects with conditional writes, as S3-compatible stores offer them.

use std::ops::Range;

use bytes::Bytes;

use crate::clock::LocalFuture;

/// Why a bucket did not do what was asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BucketError {
    /// There is no such object, it ends before the bytes that were asked for, or what was written of it was given up.
    #[error("no object: {0}")]
    NotFound(String),
    /// The condition of a conditional write did not hold.
    #[error("object exists or has changed: {0}")]
    Conflict(String),
    /// Try again: it is not known whether the write happened.
    #[error("bucket unavailable: {0}")]
    Unavailable(String),
    /// Trying again changes nothing before a person has: no such bucket, a wrong key, no permission. Says the cause and
    /// what to do.
    #[error("{0}")]
    Refused(String),
}

/// The condition under which an object is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Always.
    None,
    /// Only if there is no such object (`If-None-Match: *`).
    Absent,
    /// Only if the object still has this tag (`If-Match`).
    Tag(String),
}

/// An object's content and its tag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// The whole content.
    pub bytes: Bytes,
    /// Another one for another content.
    pub etag: String,
}

/// All but the last part of an [`Upload`] have at least so many bytes: S3 takes no smaller ones.
pub const PART_BYTES_MIN: usize = 5 << 20;

/// Refuses a part that no [`Upload`] takes.
///
/// # Errors
/// When it is too small.
pub fn check_part_size(key: &str, part: &Bytes) -> Result<(), BucketError> {
    match part.len() {
        PART_BYTES_MIN.. => Ok(()),
        len => Err(BucketError::Refused(format!("{key}: a part of {len} bytes is too small"))),
    }
}

/// An object that is written in parts, and is there only when all of it is. One that is dropped leaves nothing that can be
/// read, but parts that take room: [`Bucket::abort_uploads`] finds them. The key should be nobody else's, and one call
/// ends before the next begins.
pub trait Upload {
    /// Adds a part of at least [`PART_BYTES_MIN`] bytes. It may be given again after [`BucketError::Unavailable`].
    fn add_part(&mut self, part: Bytes) -> LocalFuture<Result<(), BucketError>>;
    /// Adds the last part, of any size, and makes the object appear. It may be given again after
    /// [`BucketError::Unavailable`].
    fn finish(&mut self, last_part: Bytes) -> LocalFuture<Result<(), BucketError>>;
    /// Gives it up: no part stays that the writer knows to be there. Nothing else is asked for after that.
    fn abort(&mut self) -> LocalFuture<Result<(), BucketError>>;
}

/// An object store.
pub trait Bucket: Send + Sync {
    /// Writes an object whole and returns its tag.
    fn put(
        &self,
        key: &str,
        bytes: Bytes,
        condition: Condition,
    ) -> LocalFuture<Result<String, BucketError>>;
    /// Begins to write a large object. Nothing is sent yet.
    fn upload(&self, key: &str) -> Box<dyn Upload>;
    /// Reads an object whole.
    fn get(&self, key: &str) -> LocalFuture<Result<Object, BucketError>>;
    /// Reads bytes of an object; fewer than asked for if it ends before, but at least one.
    fn get_range(&self, key: &str, range: Range<u64>) -> LocalFuture<Result<Bytes, BucketError>>;
    /// Removes an object. Succeeds if there is none.
    fn delete(&self, key: &str) -> LocalFuture<Result<(), BucketError>>;
    /// The keys that begin with `prefix` and come after `after`, sorted, at most `limit`. Fewer than `limit` means that there
    /// are no more.
    fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> LocalFuture<Result<Vec<String>, BucketError>>;
    /// Gives up uploads below `prefix` that were begun before `before_ms` since the Unix epoch; says how many.
    fn abort_uploads(
        &self,
        prefix: &str,
        before_ms: i64,
    ) -> LocalFuture<Result<usize, BucketError>>;
}
