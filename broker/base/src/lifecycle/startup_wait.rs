//! What a starting node waits for. The log, `/readyz` and `klamm doctor` show the same text.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use world::Clock;
use world::sync::lock;

/// A shorter startup logs no wait. This is also the shortest time between two messages.
pub const QUIET_TIME: Duration = Duration::from_secs(5);
/// How often the same wait is logged again.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// The current wait. Clones share it.
#[derive(Clone)]
pub struct StartupWait(Arc<Mutex<State>>);

struct State {
    subject: String,
    started_at: Duration,
    /// The subject of the last message, and its time.
    logged: (String, Duration),
}

impl StartupWait {
    pub fn new(now: Duration) -> Self {
        let state = State { subject: String::new(), started_at: now, logged: (String::new(), now) };
        Self(Arc::new(Mutex::new(state)))
    }

    /// Begins the next wait. `subject` completes "waiting for".
    pub fn set(&self, subject: impl Into<String>) {
        lock(&self.0).subject = subject.into();
    }

    /// Describes the current wait.
    pub fn describe(&self) -> String {
        format!("starting: waiting for {}", lock(&self.0).subject)
    }

    /// Logs the waits for as long as it is polled.
    pub async fn log(&self, clock: &dyn Clock) -> Infallible {
        loop {
            clock.sleep(QUIET_TIME / 5).await;
            let elapsed = lock(&self.0).take_due(clock.tick());
            if let Some(elapsed) = elapsed {
                tracing::warn!(seconds = elapsed.as_secs(), "{}", self.describe());
            }
        }
    }
}

impl State {
    /// Returns the time since the start, if a message is due.
    fn take_due(&mut self, now: Duration) -> Option<Duration> {
        let (logged, logged_at) = &self.logged;
        let interval = if *logged == self.subject { REPEAT_INTERVAL } else { QUIET_TIME };
        if now < *logged_at + interval {
            return None;
        }
        self.logged = (self.subject.clone(), now);
        Some(now.saturating_sub(self.started_at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_is_logged_after_five_seconds_when_it_changes_and_every_minute() {
        let wait = StartupWait::new(Duration::ZERO);
        let is_due = |second: &u64| {
            wait.set(if *second < 7 { "the disk" } else { "a leader" });
            lock(&wait.0).take_due(Duration::from_secs(*second)).is_some()
        };
        assert_eq!((0..100).filter(is_due).collect::<Vec<_>>(), [5, 10, 70]);
        assert_eq!(wait.describe(), "starting: waiting for a leader");
    }
}
