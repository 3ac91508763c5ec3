//! The latest result of a background task, which becomes unknown when the task stops refreshing it.

use std::sync::Mutex;
use std::time::Duration;

use crate::sync::lock;

/// A value that is known only for a limited time after it was published. Times are those of
/// [`crate::Clock::tick`].
pub struct Report<T> {
    age_max: Duration,
    latest: Mutex<Option<(Duration, T)>>,
}

impl<T: Clone> Report<T> {
    /// Creates an unknown report. `age_max` should span several rounds of its task.
    pub const fn new(age_max: Duration) -> Self {
        Self { age_max, latest: Mutex::new(None) }
    }

    /// Replaces the value.
    pub fn publish(&self, value: T, now: Duration) {
        *lock(&self.latest) = Some((now, value));
    }

    /// Makes the value unknown.
    pub fn withdraw(&self) {
        *lock(&self.latest) = None;
    }

    /// Returns the value, or `None` if it is unknown or too old.
    pub fn get(&self, now: Duration) -> Option<T> {
        let latest = lock(&self.latest);
        let (published_at, value) = latest.as_ref()?;
        (now.saturating_sub(*published_at) <= self.age_max).then(|| value.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_unknown_unless_it_is_recent() {
        let at = Duration::from_secs;
        let report = Report::new(at(10));
        assert_eq!(report.get(at(0)), None);
        report.publish("good", at(5));
        assert_eq!([report.get(at(15)), report.get(at(16))], [Some("good"), None]);
        report.publish("better", at(20));
        assert_eq!(report.get(at(20)), Some("better"));
        report.withdraw();
        assert_eq!(report.get(at(20)), None);
    }
}
