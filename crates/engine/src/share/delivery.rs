//! What becomes of a job when its attempt ends.
//!
//! | The attempt ends because | It counts | The job |
//! | --- | --- | --- |
//! | The worker accepts it | | Is done |
//! | The worker rejects it | | Fails |
//! | The worker releases it | Yes | Waits for its backoff |
//! | The worker crashes: it disconnects, or the lock expires | Yes | Waits for its backoff |
//! | The worker closes, for this job's first time | No | Is ready |
//! | The worker closes, again | Yes, as a crash | Waits for its backoff, and at least 1, 4, 16 seconds and so on |
//! | The worker gives it back untried | No | Is ready the first time, and then waits 1, 4, 16 seconds and so on |
//!
//! A job fails when an attempt that counts was its last. A crash on the last attempt counts only if the job was
//! delivered alone, so that no job fails because of another.

use std::time::Duration;

use super::{Cause, Policy};

/// Longer than the restart delay of a crashing pod.
const CLOSE_WAIT_MAX: Duration = Duration::from_secs(15 * 60);

/// Why an attempt has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The worker accepted the job.
    Accepted,
    /// The worker rejected it.
    Rejected,
    /// The worker released it.
    Released,
    /// The worker's connection was lost, or the lock expired.
    Crashed,
    /// The worker closed its session. A client drops what its last fetch returned, and an application closes its
    /// client when a job makes it fail.
    Closed,
    /// The worker closed its session because of a fault of its own.
    GivenBack,
}

/// What a job has been through. Only `deliveries` is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct History {
    /// The attempts that count, including one that is running.
    pub(super) deliveries: i16,
    /// How often a worker has closed with it.
    pub(super) closes: u8,
    /// Whether a worker has crashed with it since it was last released.
    pub(super) has_crashed: bool,
}

/// What becomes of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Done,
    Failed(Cause),
    /// It is delivered again after this wait.
    Retry(Duration),
}

impl History {
    /// Ends the running attempt.
    pub(super) fn end_attempt(&mut self, ending: Ending, policy: &Policy) -> Fate {
        let close_wait = match ending {
            Ending::Closed | Ending::GivenBack => self.count_close(),
            _ => Duration::ZERO,
        };
        match ending {
            _ if self.is_crash(ending) => self.crash(close_wait, policy),
            Ending::Accepted => Fate::Done,
            Ending::Rejected => Fate::Failed(Cause::Rejected),
            Ending::Released => {
                self.has_crashed = false;
                self.count_attempt(close_wait, policy)
            }
            Ending::Crashed | Ending::Closed | Ending::GivenBack => {
                self.deliveries -= 1;
                Fate::Retry(close_wait)
            }
        }
    }

    /// Whether the attempt that has just ended so counts as a crash.
    pub(super) fn is_crash(self, ending: Ending) -> bool {
        ending == Ending::Crashed || (ending == Ending::Closed && self.closes > 1)
    }

    /// Whether the next attempt must be the only one in its fetch: it is the last, and another job may have caused the crash before it.
    pub(super) fn is_delivered_alone(self, policy: &Policy) -> bool {
        self.has_crashed && i32::from(self.deliveries) + 1 >= policy.delivery_limit
    }

    /// Returns the wait, which lets workers that stop together leave, and restarted ones reach other jobs.
    fn count_close(&mut self) -> Duration {
        let seconds = self.closes.checked_sub(1).map_or(0, |it| 4u64.saturating_pow(it.into()));
        self.closes = self.closes.saturating_add(1);
        Duration::from_secs(seconds).min(CLOSE_WAIT_MAX)
    }

    fn crash(&mut self, wait_min: Duration, policy: &Policy) -> Fate {
        let is_last = i32::from(self.deliveries) >= policy.delivery_limit;
        let was_alone = std::mem::replace(&mut self.has_crashed, true);
        if is_last && !was_alone {
            self.deliveries -= 1;
            return Fate::Retry(wait_min);
        }
        self.count_attempt(wait_min, policy)
    }

    fn count_attempt(&self, wait_min: Duration, policy: &Policy) -> Fate {
        match i32::from(self.deliveries) {
            count if count >= policy.delivery_limit => Fate::Failed(Cause::DeliveryLimit),
            count => Fate::Retry(policy.backoff_after(count).max(wait_min)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Ending::{Accepted, Closed, Crashed, GivenBack, Rejected, Released};
    use super::*;

    #[test]
    fn each_history_has_its_fate() {
        let policy = Policy { backoff: Duration::from_secs(2), ..super::super::tests::POLICY };
        let retry = |seconds| Fate::Retry(Duration::from_secs(seconds));
        let exhausted = Fate::Failed(Cause::DeliveryLimit);
        // The endings of a job with three attempts, its fate, and whether it is then delivered alone.
        for (endings, fate, is_alone) in [
            (&[Accepted][..], Fate::Done, false),
            (&[Rejected], Fate::Failed(Cause::Rejected), false),
            (&[Released], retry(2), false),
            (&[Released, Released], retry(4), false),
            (&[Released, Released, Released], exhausted, false),
            (&[Crashed], retry(2), false),
            (&[Released, Crashed], retry(4), true),
            (&[Crashed, Released], retry(4), false),
            (&[Crashed, Crashed, Crashed], exhausted, true),
            (&[Released, Released, Crashed], retry(0), true),
            (&[Released, Released, Crashed, Crashed], exhausted, true),
            (&[Released, Released, Crashed, Released], exhausted, false),
            (&[Closed], retry(0), false),
            (&[Released, Released, Closed], retry(0), false),
            (&[Closed, Closed], retry(2), false),
            (&[Closed, Closed, Closed], retry(4), true),
            (&[Closed, Closed, Closed, Closed], exhausted, true),
            (&[Closed, Released, Released, Closed], retry(1), true),
            (&[Closed, Released, Released, Closed, Closed], exhausted, true),
            (&[GivenBack], retry(0), false),
            (&[GivenBack; 5], retry(64), false),
            (&[GivenBack; 300], retry(900), false),
        ] {
            let mut history = History::default();
            let fates = endings.iter().map(|ending| {
                history.deliveries += 1;
                history.end_attempt(*ending, &policy)
            });
            assert_eq!(Vec::from_iter(fates).pop(), Some(fate), "{endings:?}");
            assert_eq!(history.is_delivered_alone(&policy), is_alone, "{endings:?}");
        }
    }
}
