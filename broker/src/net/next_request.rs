//! Lets a long poll end early when another request is waiting behind it on the connection.

use std::cell::Cell;
use std::future::poll_fn;
use std::task::{Poll, Waker};

#[derive(Default)]
pub(crate) struct NextRequest {
    is_waiting: Cell<bool>,
    waker: Cell<Option<Waker>>,
}

impl NextRequest {
    pub(super) fn set_waiting(&self, is_waiting: bool) {
        self.is_waiting.set(is_waiting);
        if is_waiting && let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    pub(crate) async fn arrived(&self) {
        poll_fn(|cx| {
            self.waker.set(Some(cx.waker().clone()));
            if self.is_waiting.get() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}
