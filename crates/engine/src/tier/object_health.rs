//! Tells the failure of one object from that of the bucket, for one kind of request.
//!
//! Error codes cannot do that: `AccessDenied` may mean wrong credentials, or one object under a deleted key. So each
//! object that fails backs off alone. All requests back off only if several objects in a row become unavailable, or if
//! a request that stands for the whole bucket fails.

use std::collections::BTreeMap;
use std::time::Duration;

use super::BucketHealth;

/// The maximum number of failing objects that are remembered. Those that failed longest ago are dropped.
const OBJECTS_MAX: usize = 1000;
/// The number of objects in a row that must become unavailable for an outage.
const OUTAGE_OBJECTS: u32 = 3;
/// An unavailable object is at fault once others have succeeded between its failures this many times.
const CONTRASTS_MIN: u32 = 2;
/// A failure is forgotten after this time, since the object may be gone. Cleanups retry more often.
const FAILURE_TTL: Duration = Duration::from_secs(900);

/// A failed request.
#[derive(Clone, Copy, Debug)]
pub struct RequestFailure<'a> {
    /// The object or prefix, or `None` if the request stands for the whole bucket.
    pub object: Option<&'a str>,
    /// Whether the store refused it, as opposed to being unavailable.
    pub is_refused: bool,
    /// The error message.
    pub error: &'a str,
    /// When it was sent, on the monotonic clock.
    pub sent_at: Duration,
}

/// What a failure has revealed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    Nothing,
    /// The object fails, and this many do in all.
    ObjectFails(usize),
    BucketFails,
}

/// Why a request is not sent yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backoff<'a> {
    /// The store refused the object, with this error.
    Refused(&'a str),
    /// The object or the bucket was unavailable, with this error.
    Unavailable(&'a str),
}

#[derive(Clone, Debug, Default)]
struct FailingObject {
    health: BucketHealth,
    is_refused: bool,
    failed_at: Duration,
    /// The number of successful requests at its last failure.
    successes: u64,
    /// How often other requests succeeded between two of its failures.
    contrasts: u32,
}

impl FailingObject {
    /// Whether its failure is more than chance.
    fn is_persistent(&self) -> bool {
        self.is_refused || self.contrasts >= CONTRASTS_MIN
    }
}

/// The failures of one kind of request.
#[derive(Clone, Debug, Default)]
pub struct OperationHealth {
    bucket: BucketHealth,
    /// Whether the bucket was refused since its last success.
    was_refused: bool,
    objects: BTreeMap<String, FailingObject>,
    successes: u64,
    /// The number of objects that have become unavailable since the last success.
    unavailable_count: u32,
}

impl OperationHealth {
    /// Returns why a request for `object`, or any request for `None`, has to wait.
    pub fn backoff(&self, object: Option<&str>, now: Duration) -> Option<Backoff<'_>> {
        if self.bucket.backoff_until(now).is_some() {
            return self.bucket.failure().map(Backoff::Unavailable);
        }
        let failing = self.objects.get(object?)?;
        let error = failing.health.backoff_until(now).and(failing.health.failure())?;
        Some(if failing.is_refused { Backoff::Refused(error) } else { Backoff::Unavailable(error) })
    }

    /// Returns the error with which the whole bucket fails.
    pub fn bucket_failure(&self) -> Option<&str> {
        self.bucket.failure()
    }

    /// Whether the store responds, but refuses the whole bucket.
    pub fn is_bucket_refused(&self) -> bool {
        self.was_refused && self.bucket.failure().is_some()
    }

    /// Whether the last request for `object` failed.
    pub fn has_failed(&self, object: &str) -> bool {
        self.objects.contains_key(object)
    }

    /// Returns the error of an object if no request has succeeded since it first failed. All may be affected.
    pub fn unexplained_failure(&self) -> Option<&str> {
        self.objects.values().find(|it| !self.has_contrast(it))?.health.failure()
    }

    /// Returns the errors of the objects that keep failing while the bucket works.
    pub fn object_failures(&self) -> impl Iterator<Item = &str> {
        let failing = self
            .objects
            .values()
            .filter(|it| it.is_persistent() && self.bucket.failure().is_none());
        failing.filter_map(|it| it.health.failure())
    }

    /// Whether `object` keeps failing although others succeed.
    pub fn is_isolated(&self, object: &str) -> bool {
        self.objects.get(object).is_some_and(|it| it.is_persistent() && self.has_contrast(it))
    }

    /// Records a success. Returns how long the bucket had been failing, if it had.
    pub fn on_success(&mut self, object: Option<&str>, now: Duration) -> Option<Duration> {
        self.successes += 1;
        self.unavailable_count = 0;
        if let Some(object) = object {
            self.objects.remove(object);
        }
        let outage = self.bucket.on_success(now)?;
        // The outage explains the refusals that began during it. An unavailable object stays known, so that it
        // cannot start another outage.
        self.objects.retain(|_, it| it.contrasts > 0 || !it.is_refused);
        for failing in self.objects.values_mut().filter(|it| it.contrasts == 0) {
            failing.health = BucketHealth::default();
        }
        Some(outage)
    }

    /// Records a failure. `random` provides the jitter.
    pub fn on_failure(
        &mut self,
        failure: RequestFailure<'_>,
        now: Duration,
        random: u64,
    ) -> Finding {
        let RequestFailure { object, is_refused, error, sent_at } = failure;
        if let Some(object) = object {
            let is_new = !self.objects.contains_key(object);
            if is_new {
                self.make_room();
            }
            let failing = self.objects.entry(object.to_owned()).or_default();
            let was_persistent = failing.is_persistent();
            // Parts of an object that were requested together count as one attempt.
            if !is_new && failing.successes < self.successes && sent_at >= failing.failed_at {
                failing.contrasts = failing.contrasts.saturating_add(1);
            }
            failing.successes = self.successes;
            failing.is_refused = is_refused;
            failing.failed_at = now;
            failing.health.on_failure(sent_at, now, random, error);
            if failing.is_persistent() && !was_persistent {
                return Finding::ObjectFails(
                    self.objects.values().filter(|it| it.is_persistent()).count(),
                );
            }
            self.unavailable_count = self.unavailable_count.saturating_add(u32::from(is_new));
            if !is_new || self.unavailable_count < OUTAGE_OBJECTS {
                return Finding::Nothing;
            }
        }
        self.was_refused = is_refused || self.is_bucket_refused();
        if self.bucket.on_failure(sent_at, now, random, error) {
            Finding::BucketFails
        } else {
            Finding::Nothing
        }
    }

    /// Forgets the objects that nobody has asked for in a while.
    pub fn expire(&mut self, now: Duration) {
        self.objects.retain(|_, it| now < it.failed_at + FAILURE_TTL);
    }

    fn has_contrast(&self, failing: &FailingObject) -> bool {
        failing.contrasts > 0 || failing.successes < self.successes
    }

    fn make_room(&mut self) {
        if self.objects.len() >= OBJECTS_MAX
            && let Some((oldest, _)) = self.objects.iter().min_by_key(|(_, it)| it.failed_at)
        {
            self.objects.remove(&oldest.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn fail(
        health: &mut OperationHealth,
        object: Option<&str>,
        is_refused: bool,
        now: Duration,
    ) -> Finding {
        let error = object.unwrap_or("bucket");
        health.on_failure(RequestFailure { object, is_refused, error, sent_at: now }, now, 0)
    }

    #[test]
    fn several_unavailable_objects_are_an_outage_that_ends_for_all() {
        let mut health = OperationHealth::default();
        let now = Duration::ZERO;
        let findings =
            ["a", "a", "b", "c"].map(|object| fail(&mut health, Some(object), false, now));
        assert_eq!(findings[2..], [Finding::Nothing, Finding::BucketFails]);
        assert_eq!(health.backoff(Some("d"), now), Some(Backoff::Unavailable("c")));
        health.on_success(None, now);
        assert_eq!(health.backoff(Some("a"), now), None);
        assert_eq!(health.unexplained_failure(), None);
        assert_eq!(health.object_failures().count(), 0);
    }

    #[test]
    fn wrong_credentials_leave_no_failing_objects() {
        let mut health = OperationHealth::default();
        fail(&mut health, Some("a"), true, Duration::ZERO);
        assert_eq!(health.unexplained_failure(), Some("a"));
        assert!(!health.is_isolated("a"));
        fail(&mut health, None, true, Duration::ZERO);
        health.on_success(None, Duration::ZERO);
        assert_eq!(health.object_failures().count(), 0);
    }

    proptest! {
        /// Objects 0 to 9 are refused, 10 to 14 are unavailable, and 15 works.
        #[test]
        fn failing_objects_never_delay_another_for_long(requests in prop::collection::vec(0..16u32, 0..200)) {
            let mut health = OperationHealth::default();
            let mut now = Duration::ZERO;
            for number in requests {
                now += Duration::from_millis(500);
                prop_assert_eq!(health.backoff(Some("15"), now), None);
                let object = number.to_string();
                if number == 15 {
                    health.on_success(Some(&object), now);
                } else if health.backoff(Some(&object), now).is_none() {
                    fail(&mut health, Some(&object), number < 10, now);
                    prop_assert!(health.backoff(Some(&object), now).is_some());
                }
            }
            health.expire(now + FAILURE_TTL);
            prop_assert!(health.objects.is_empty());
        }
    }
}
