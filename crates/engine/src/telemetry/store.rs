//! Keeps the latest metrics that each client instance pushed (KIP-714), up to a limit on the number
//! of time series. That limit is the budget. Each instance also counts as one series.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use wire::Uuid;

use super::{Assignment, Series};

/// The minimum time that metrics are kept after a client's last push, so that a scrape sees it.
const RETENTION_MIN: Duration = Duration::from_secs(60);
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// A longer client id is shortened.
const CLIENT_ID_BYTES_MAX: usize = 255;

/// A PushTelemetry request without its metrics.
pub struct Push<'a> {
    /// The client instance id.
    pub instance: Uuid,
    /// The client's `client.id`.
    pub client_id: &'a str,
    /// The authenticated user.
    pub principal: Arc<str>,
    /// Whether ACLs apply to the user, which then gets only a share of the budget.
    pub is_restricted: bool,
    /// The client's combined subscription: the metrics to push, and the interval.
    pub assignment: &'a Assignment,
    /// Whether it is the client's last push.
    pub is_terminating: bool,
}

/// Why a push is refused.
#[derive(Debug, PartialEq, Eq)]
pub enum PushError {
    /// The instance has terminated, or belongs to another user.
    InvalidInstance,
    /// The previous push was too recent.
    TooEarly,
    /// The budget, or the user's share of it, is used up.
    Full,
}

/// The latest push of one client.
#[derive(Debug)]
pub struct Instance {
    /// The client's `client.id`.
    pub client_id: Box<str>,
    /// The latest value of each time series.
    pub series: Series,
    principal: Arc<str>,
    subscription_id: i32,
    is_terminated: bool,
    next_push_at: Duration,
    expires_at: Duration,
}

impl Instance {
    fn weight(&self) -> usize {
        1 + self.series.len()
    }
}

/// The metrics that clients have pushed to one broker.
#[derive(Debug, Default)]
pub struct ClientMetrics {
    instances: BTreeMap<Uuid, Arc<Instance>>,
    used: usize,
    used_by_user: BTreeMap<Arc<str>, usize>,
    next_sweep_at: Duration,
}

impl ClientMetrics {
    /// Validates a push before its metrics are decoded, so that a refused push is cheap.
    pub fn check(&mut self, push: &Push<'_>, now: Duration) -> Result<(), PushError> {
        self.expire(now);
        let Some(existing) = self.instances.get(&push.instance) else { return Ok(()) };
        if existing.is_terminated || existing.principal != push.principal {
            return Err(PushError::InvalidInstance);
        }
        let is_early =
            now < existing.next_push_at && existing.subscription_id == push.assignment.id;
        if is_early && !push.is_terminating { Err(PushError::TooEarly) } else { Ok(()) }
    }

    /// Replaces the values of a client. After a refusal, its previous values stay until they
    /// expire.
    pub fn store(
        &mut self,
        push: &Push<'_>,
        series: Series,
        budget: usize,
        now: Duration,
    ) -> Result<(), PushError> {
        self.check(push, now)?;
        let interval = Duration::from_millis(push.assignment.interval_ms.unsigned_abs().into());
        let instance = Instance {
            client_id: push.client_id[..push.client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)]
                .into(),
            series,
            principal: Arc::clone(&push.principal),
            subscription_id: push.assignment.id,
            is_terminated: push.is_terminating,
            // Clients wait between half and one and a half intervals after they have fetched their
            // subscription.
            next_push_at: now + interval / 2,
            expires_at: now + RETENTION_MIN.max(interval * if push.is_terminating { 0 } else { 3 }),
        };
        let (old, new) =
            (self.instances.get(&push.instance).map_or(0, |it| it.weight()), instance.weight());
        let used = self.used - old + new;
        let own = self.used_by_user.get(&push.principal).map_or(0, |it| it - old) + new;
        let exceeds_share = push.is_restricted && used > budget / 2 && own > budget / 4;
        if used > budget || (new > old && exceeds_share) {
            return Err(PushError::Full);
        }
        self.used = used;
        self.used_by_user.insert(Arc::clone(&push.principal), own);
        self.instances.insert(push.instance, Arc::new(instance));
        Ok(())
    }

    /// The clients whose values have not expired.
    pub fn instances(&mut self, now: Duration) -> Vec<(Uuid, Arc<Instance>)> {
        self.expire(now);
        self.instances.iter().map(|(id, it)| (*id, Arc::clone(it))).collect()
    }

    /// The used part of the budget.
    pub fn used(&self) -> usize {
        self.used
    }

    fn expire(&mut self, now: Duration) {
        if now < self.next_sweep_at {
            return;
        }
        self.next_sweep_at = now + SWEEP_INTERVAL;
        for (_, instance) in self.instances.extract_if(.., |_, it| it.expires_at <= now) {
            self.used -= instance.weight();
            *self.used_by_user.entry(Arc::clone(&instance.principal)).or_default() -=
                instance.weight();
        }
        self.used_by_user.retain(|_, used| *used > 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    static ASSIGNMENT: Assignment =
        Assignment { id: 1, interval_ms: 30_000, prefixes: std::collections::BTreeSet::new() };

    fn push(instance: u8, user: &str) -> Push<'static> {
        Push {
            instance: Uuid([instance; 16]),
            client_id: "app",
            principal: user.into(),
            is_restricted: true,
            assignment: &ASSIGNMENT,
            is_terminating: false,
        }
    }

    fn store(metrics: &mut ClientMetrics, push: &Push<'_>, second: u64) -> Result<(), PushError> {
        metrics.store(push, Series::new(), 8, Duration::from_secs(second))
    }

    #[test]
    fn pushes_that_are_early_or_from_another_user_are_rejected() {
        let metrics = &mut ClientMetrics::default();
        assert_eq!(store(metrics, &push(1, "a"), 0), Ok(()));
        assert_eq!(store(metrics, &push(1, "a"), 14), Err(PushError::TooEarly));
        assert_eq!(store(metrics, &push(1, "b"), 15), Err(PushError::InvalidInstance));
        assert_eq!(store(metrics, &push(1, "a"), 15), Ok(()));
        assert_eq!(store(metrics, &Push { is_terminating: true, ..push(1, "a") }, 16), Ok(()));
        assert_eq!(store(metrics, &push(1, "a"), 50), Err(PushError::InvalidInstance));
        assert!(metrics.instances(Duration::from_secs(76)).is_empty());
    }

    #[test]
    fn one_user_cannot_take_the_whole_budget_and_expiry_returns_it() {
        let metrics = &mut ClientMetrics::default();
        for (first, user, accepted) in [(0, "a", 4), (10, "b", 2), (20, "c", 2), (30, "d", 0)] {
            let stored =
                (first..first + 10).filter(|id| store(metrics, &push(*id, user), 0).is_ok());
            assert_eq!(stored.count(), accepted, "{user}");
        }
        assert_eq!(store(metrics, &push(0, "a"), 60), Ok(()), "a known client continues");
        assert_eq!(store(metrics, &push(30, "d"), 90), Ok(()));
        assert_eq!((metrics.used(), metrics.used_by_user.len()), (2, 2));
    }
}
