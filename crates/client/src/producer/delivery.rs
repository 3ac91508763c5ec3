//! Passes the result of one record from its partition's task to whoever sent it.
//!
//! A load creates one of these for each record, so it is smaller than a channel and uses no atomic operations.

use std::cell::Cell;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

use super::Delivered;
use crate::error::Error;

#[derive(Default)]
enum State {
    #[default]
    Pending,
    Awaited(Waker),
    Delivered(Delivered),
    Failed(Box<Error>),
}

/// The pending result of sending one record.
pub struct Delivery(Rc<Cell<State>>);

/// The producer's end of a [`Delivery`]. It is `None` once the result is set.
pub(super) struct Reporter(Option<Rc<Cell<State>>>);

pub(super) fn pair() -> (Reporter, Delivery) {
    let state = Rc::<Cell<State>>::default();
    (Reporter(Some(Rc::clone(&state))), Delivery(state))
}

impl Delivery {
    /// Waits for the result.
    ///
    /// # Errors
    /// If delivery failed. After a timeout, the record may still have been written.
    pub async fn wait(mut self) -> Result<Delivered, Error> {
        self.result().await
    }

    /// Like [`Self::wait`], but it can be cancelled and called again until it has returned.
    ///
    /// # Errors
    /// The errors of [`Self::wait`].
    pub fn result(&mut self) -> impl Future<Output = Result<Delivered, Error>> {
        std::future::poll_fn(|context| match self.0.take() {
            State::Delivered(delivered) => Poll::Ready(Ok(delivered)),
            State::Failed(error) => Poll::Ready(Err(*error)),
            State::Pending | State::Awaited(_) => {
                self.0.set(State::Awaited(context.waker().clone()));
                Poll::Pending
            }
        })
    }
}

impl Reporter {
    pub(super) fn succeed(mut self, delivered: Delivered) {
        self.set(State::Delivered(delivered));
    }

    pub(super) fn fail(mut self, error: Box<Error>) {
        self.set(State::Failed(error));
    }

    fn set(&mut self, result: State) {
        let state = self.0.take().expect("a record has one result");
        if let State::Awaited(waker) = state.replace(result) {
            waker.wake();
        }
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        if self.0.is_some() {
            self.set(State::Failed(Box::new(Error::NotDelivered {
                partition: "the record".to_owned(),
                after: Duration::ZERO,
                last_error: "the producer was dropped".into(),
            })));
        }
    }
}
