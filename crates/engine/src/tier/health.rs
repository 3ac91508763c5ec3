//! Tracks bucket failures and when to retry. The backoff is exponential, with jitter so that
//! brokers do not all retry at once.

use std::time::Duration;

/// The backoff doubles after each failure, from the minimum to the maximum.
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// The failure state of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketHealth {
    failure: Option<Failure>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Failure {
    error: String,
    since: Duration,
    backoff: Duration,
    retry_at: Duration,
}

impl BucketHealth {
    /// Returns the error of the last request, if it failed.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_ref().map(|failure| failure.error.as_str())
    }

    /// Returns the monotonic time at which the backoff ends, if that is after `now`.
    pub fn backoff_until(&self, now: Duration) -> Option<Duration> {
        self.failure.as_ref().map(|failure| failure.retry_at).filter(|until| *until > now)
    }

    /// Records a successful request. Returns how long the bucket had been failing, if it had.
    pub fn on_success(&mut self, now: Duration) -> Option<Duration> {
        self.failure.take().map(|failure| now.saturating_sub(failure.since))
    }

    /// Records the failure of a request that was sent at `sent_at`. Of several concurrent requests,
    /// only the first extends the backoff. `random` provides the jitter. Returns whether the bucket
    /// was healthy until now.
    pub fn on_failure(
        &mut self,
        sent_at: Duration,
        now: Duration,
        random: u64,
        error: &str,
    ) -> bool {
        let previous = self.failure.take();
        if let Some(failure) = previous.as_ref().filter(|failure| sent_at < failure.retry_at) {
            self.failure = Some(Failure { error: error.to_owned(), ..failure.clone() });
            return false;
        }
        let backoff =
            previous.as_ref().map_or(MIN_BACKOFF, |failure| (failure.backoff * 2).min(MAX_BACKOFF));
        // Wait between half the backoff and all of it.
        let half = backoff / 2;
        let micros = u64::try_from(half.as_micros()).expect("the backoff is at most 30 seconds");
        let retry_at = now + half + Duration::from_micros(random % micros);
        let since = previous.as_ref().map_or(now, |failure| failure.since);
        self.failure = Some(Failure { error: error.to_owned(), since, backoff, retry_at });
        previous.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn backoff_grows_until_a_request_succeeds() {
        let (mut health, mut now, mut attempts) = (BucketHealth::default(), seconds(100), 0);
        while now < seconds(700) {
            let was_failing = attempts > 0;
            assert_eq!(health.on_failure(now, now, attempts * 7919, "no answer"), !was_failing);
            now = health.backoff_until(now).expect("a failure starts a backoff");
            assert_eq!(health.backoff_until(now), None);
            attempts += 1;
        }
        // Ten attempts until the maximum backoff, then one every 15 to 30 seconds.
        assert!((25..60).contains(&attempts), "{attempts}");
        assert_eq!(health.failure(), Some("no answer"));
        assert_eq!(health.on_success(now), Some(now - seconds(100)));
        assert_eq!(health.failure(), None);
        assert_eq!(health.on_success(now), None);
    }

    #[test]
    fn concurrent_failures_extend_the_backoff_once() {
        let mut health = BucketHealth::default();
        let now = seconds(1);
        assert!(health.on_failure(now, now, 0, "a"));
        let backoff_until = health.backoff_until(now);
        for _ in 0..100 {
            assert!(!health.on_failure(now, now + Duration::from_millis(3), 5, "b"));
        }
        assert_eq!((health.backoff_until(now), health.failure()), (backoff_until, Some("b")));
    }
}
