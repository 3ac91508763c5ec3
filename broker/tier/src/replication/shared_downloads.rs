//! Lets the shards of a follower share the downloads of its leaders' objects (ADR 0038).

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use engine::replication::via_bucket::{Download, ObjectKey, TRANSFER_TIMEOUT};
use tokio::sync::OnceCell;
use world::bucket::BucketError;

/// A ranged GET request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Request {
    pub(super) object: ObjectKey,
    pub(super) start: u32,
    pub(super) end: u32,
}

impl From<&Download> for Request {
    fn from(Download { range, request }: &Download) -> Self {
        Self { object: range.object, start: request.start, end: request.end }
    }
}

/// Filled by the first shard that needs it. The others wait for that one.
type Response = Arc<OnceCell<Result<Bytes, BucketError>>>;

struct Entry {
    request: Request,
    response: Response,
    started_at: Duration,
}

/// The running and recent downloads, oldest first.
#[derive(Default)]
pub(super) struct SharedDownloads(Mutex<VecDeque<Entry>>);

impl SharedDownloads {
    fn entries(&self) -> MutexGuard<'_, VecDeque<Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the shared response to a request. Beyond `bytes_max`, the oldest ones are dropped, and
    /// a shard that still needs one downloads it again.
    pub(super) fn response(&self, request: Request, bytes_max: usize, now: Duration) -> Response {
        let mut entries = self.entries();
        entries.retain(|it| !matches!(it.response.get(), Some(Err(_))));
        if let Some(entry) = entries.iter().find(|it| it.request == request) {
            return Arc::clone(&entry.response);
        }
        let response = Response::default();
        entries.push_back(Entry { request, response: Arc::clone(&response), started_at: now });
        let size = |entry: &Entry| (entry.request.end - entry.request.start) as usize;
        let mut bytes: usize = entries.iter().map(size).sum();
        while bytes > bytes_max
            && let Some(oldest) = entries.pop_front()
        {
            bytes -= size(&oldest);
        }
        response
    }

    pub(super) fn remove(&self, request: Request) {
        self.entries().retain(|it| it.request != request);
    }

    /// Drops old responses. A shard is at most one download behind the others.
    pub(super) fn expire(&self, now: Duration) {
        self.entries().retain(|it| now < it.started_at + TRANSFER_TIMEOUT);
    }
}
