//! Whether the bucket answers, and when it is asked again if it does not: later each time, and not by all brokers at once.

use std::time::Duration;

/// Pauses after failures: doubled each time, up to the longest.
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// What is known of a bucket.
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
    /// Why it was not reached when it was last asked, if it was not.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_ref().map(|failure| failure.error.as_str())
    }

    /// The monotonic time until which it is left alone, if that is after `now`.
    pub fn backoff_until(&self, now: Duration) -> Option<Duration> {
        self.failure.as_ref().map(|failure| failure.retry_at).filter(|until| *until > now)
    }

    /// It has answered; gives how long it had not.
    pub fn on_success(&mut self, now: Duration) -> Option<Duration> {
        self.failure.take().map(|failure| now.saturating_sub(failure.since))
    }

    /// It did not answer, or refused, what it was asked at `asked`. Of several that were asked together the first counts.
    /// `chance` is any number. Says whether that is news.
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
        // Between half of it and all.
        let half = backoff / 2;
        let micros = u64::try_from(half.as_micros()).expect("half a minute at most");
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
            now = health.backoff_until(now).expect("it rests");
            assert_eq!(health.backoff_until(now), None);
            attempts += 1;
        }
        // Ten pauses until the longest one, then one each 15 to 30 seconds.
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
