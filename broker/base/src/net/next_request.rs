//! Lets a long poll end early when another request is waiting behind it on the connection, or the client has closed it.

use std::cell::Cell;
use std::future::poll_fn;
use std::task::{Poll, Waker};
use std::time::Duration;

/// Whether a connection has a queued request or was closed by the client.
#[derive(Default)]
pub struct NextRequest {
    is_waiting: Cell<bool>,
    is_closed: Cell<bool>,
    allowed_silence: Cell<Duration>,
    waker: Cell<Option<Waker>>,
}

impl NextRequest {
    pub(super) fn set_waiting(&self, is_waiting: bool) {
        self.is_waiting.set(is_waiting);
        if is_waiting && let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    pub(super) fn set_closed(&self) {
        self.is_closed.set(true);
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// Lets the next request take this long, even if that exceeds `connections.max.idle.ms`.
    pub fn allow_silence(&self, time: Duration) {
        self.allowed_silence.set(time);
    }

    pub(super) fn allowed_silence(&self) -> Duration {
        self.allowed_silence.get()
    }

    /// Whether the client has closed its side, so that it may never read a response.
    pub fn is_closed(&self) -> bool {
        self.is_closed.get()
    }

    /// Completes when the client has closed its side.
    pub async fn closed(&self) {
        poll_fn(|cx| {
            self.waker.set(Some(cx.waker().clone()));
            if self.is_closed.get() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// Completes when another request is waiting on the connection.
    pub async fn arrived(&self) {
        poll_fn(|cx| {
            self.waker.set(Some(cx.waker().clone()));
            if self.is_waiting.get() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}
