//! Counts quota usage across all shards of a broker, and mutes the connections that exceed it (KIP-219).

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use engine::metadata::NAME_BYTES_MAX;
use engine::security::{Entity, QuotaKind, Quotas, Rate, TokenBucket};

use super::Session;

/// The maximum number of token buckets. Further clients share one bucket per kind of quota.
const BUCKETS_MAX: usize = 50_000;
const PRUNE_INTERVAL: Duration = Duration::from_secs(10);
/// A connection that would have to wait longer for its address's quota is closed (KIP-612).
const CONNECTION_DELAY_MAX: Duration = Duration::from_secs(1);

type Bucket = Arc<Mutex<TokenBucket>>;

#[derive(Default)]
pub struct QuotaManager {
    buckets: Mutex<Buckets>,
    accepted: Mutex<TokenBucket>,
    throttled_micros: [AtomicU64; QuotaKind::ALL.len()],
}

#[derive(Default)]
struct Buckets {
    by_entity: BTreeMap<(QuotaKind, Entity), Bucket>,
    pruned_at: Duration,
}

impl QuotaManager {
    /// The total time for which clients were delayed.
    pub fn throttled(&self, kind: QuotaKind) -> Duration {
        Duration::from_micros(self.throttled_micros[kind as usize].load(Ordering::Relaxed))
    }

    /// Counts a connection against `max.connection.creation.rate`. Returns how long to stop accepting.
    pub fn accept(&self, per_second: i32, now: Duration) -> Duration {
        let rate = Rate::new(per_second.max(1).into()).expect("the rate is positive");
        self.add_throttle_time(QuotaKind::Connection, lock(&self.accepted).record(1.0, rate, now))
    }

    /// Counts a connection against its address's quota. Returns its delay, or `None` if it must be closed.
    pub fn connect(&self, quotas: &Quotas, address: IpAddr, now: Duration) -> Option<Duration> {
        let Some((rate, entity)) = quotas.for_address(address) else { return Some(Duration::ZERO) };
        let bucket = self.bucket(QuotaKind::Connection, entity, now);
        let mut bucket = lock(&bucket);
        let delay = bucket.record(1.0, rate, now);
        if delay > CONNECTION_DELAY_MAX {
            bucket.record(-1.0, rate, now);
            return None;
        }
        Some(self.add_throttle_time(QuotaKind::Connection, delay))
    }

    /// Adds `delay` to the total throttle time, and returns it.
    fn add_throttle_time(&self, kind: QuotaKind, delay: Duration) -> Duration {
        self.throttled_micros[kind as usize]
            .fetch_add(delay.as_micros().try_into().unwrap_or(0), Ordering::Relaxed);
        delay
    }

    fn bucket(&self, kind: QuotaKind, entity: Entity, now: Duration) -> Bucket {
        let Buckets { by_entity, pruned_at } = &mut *lock(&self.buckets);
        if now >= *pruned_at + PRUNE_INTERVAL {
            by_entity
                .retain(|_, bucket| Arc::strong_count(bucket) > 1 || !lock(bucket).is_idle(now));
            *pruned_at = now;
        }
        let mut key = (kind, entity);
        if by_entity.len() >= BUCKETS_MAX && !by_entity.contains_key(&key) {
            key.1 = Entity::default();
        }
        Arc::clone(by_entity.entry(key).or_default())
    }
}

/// The quota state of one connection.
#[derive(Default)]
pub struct Throttle {
    /// The connection starts no request before this time. Zero if it is not muted.
    pub muted_until: Rc<Cell<Duration>>,
    /// Since when a request has been running without being counted against the request quota.
    pub busy_since: Cell<Option<Duration>>,
    is_connection_counted: Cell<bool>,
    resolved: RefCell<CachedLimits>,
}

/// A client's cached quota limits, with the quota configuration and client ID that they were looked
/// up for.
#[derive(Default)]
struct CachedLimits {
    quotas: Weak<Quotas>,
    client_id: String,
    limits: [Option<(Rate, Bucket)>; QuotaKind::ALL.len()],
}

impl Throttle {
    /// Looks up the client's quotas, unless they are known.
    pub fn resolve(
        &self,
        manager: &QuotaManager,
        quotas: &Arc<Quotas>,
        session: &Session,
        client_id: &str,
        now: Duration,
    ) {
        let client_id = &client_id[..client_id.floor_char_boundary(NAME_BYTES_MAX)];
        let is_current = |it: &CachedLimits| {
            it.quotas.as_ptr() == Arc::as_ptr(quotas) && it.client_id == client_id
        };
        if is_current(&self.resolved.borrow()) {
            return;
        }
        let identity = session.identity();
        let named = identity.users().find(|it| quotas.has_user(it));
        let user = named.unwrap_or_else(|| identity.user());
        let limits = QuotaKind::ALL.map(|kind| {
            let (rate, entity) = quotas.for_client(kind, user, client_id)?;
            Some((rate, manager.bucket(kind, entity, now)))
        });
        self.resolved.replace(CachedLimits {
            quotas: Arc::downgrade(quotas),
            client_id: client_id.to_owned(),
            limits,
        });
        if !self.is_connection_counted.replace(true) {
            self.record(manager, QuotaKind::Connection, 1.0, || now);
        }
    }

    pub fn rate(&self, kind: QuotaKind) -> Option<Rate> {
        self.resolved.borrow().limits[kind as usize].as_ref().map(|(rate, _)| *rate)
    }

    /// Counts usage if a quota applies, and mutes the connection until the client is within it again.
    pub fn record(
        &self,
        manager: &QuotaManager,
        kind: QuotaKind,
        amount: f64,
        now: impl FnOnce() -> Duration,
    ) {
        let resolved = self.resolved.borrow();
        let Some((rate, bucket)) = &resolved.limits[kind as usize] else { return };
        let now = now();
        let (before, until) =
            (self.muted_until.get().max(now), now + lock(bucket).record(amount, *rate, now));
        if until > before {
            manager.add_throttle_time(kind, until - before);
            self.muted_until.set(until);
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("the lock is not poisoned")
}
