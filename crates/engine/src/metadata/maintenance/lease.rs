//! Controller decisions about the disruption lease, the permission to take one broker out of
//! service. It is exclusive, so that two callers who each passed a restart check cannot together
//! cause an outage that neither would alone.
//!
//! The lease is a metadata record, so every controller knows it. The active controller times it
//! from the last renewal that it received, and a new controller restarts the count. A lease can
//! therefore last longer than requested, but never shorter.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::ids::BrokerId;
use crate::now::Now;

use super::super::decision::Decision;
use super::super::image::{Image, Lease, UnknownBroker};
use super::super::record::Record;
use super::DisruptionControl;
use super::restart_check::{RestartCheck, Voter};

/// The maximum length of a holder's name, in bytes.
const MAX_HOLDER_BYTES: usize = 255;
/// The allowed range of lease durations.
const TTL_RANGE_MS: std::ops::RangeInclusive<i64> = 1000..=86_400_000;

/// The reason the lease was not granted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AcquireLeaseError {
    /// The lease is held by another holder, or for another broker.
    #[error("{} holds the lease for broker {}", .0.holder, .0.broker)]
    Held(Arc<Lease>),
    /// The restart check failed.
    #[error("broker {id} cannot be stopped safely now: {}", check.impact)]
    Unsafe {
        id: BrokerId,
        /// The result of the restart check.
        check: Box<RestartCheck>,
    },
    /// The broker is not registered.
    #[error(transparent)]
    UnknownBroker(#[from] UnknownBroker),
    /// A field of the request is invalid.
    #[error("{0}")]
    InvalidRequest(&'static str),
}

/// The caller does not hold the lease, or no longer does.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", describe_holder(lease.as_deref()))]
pub struct NotHeld {
    /// The current lease, if there is one.
    pub lease: Option<Arc<Lease>>,
}

fn describe_holder(lease: Option<&Lease>) -> String {
    match lease {
        None => "the lease is not held".to_owned(),
        Some(lease) => format!("{} holds the lease for broker {}", lease.holder, lease.broker),
    }
}

impl DisruptionControl<'_> {
    /// Grants the lease if it is free and the restart check passes. The current holder can acquire
    /// it again. `is_expired` says whether the existing lease has run out.
    ///
    /// # Errors
    /// If the lease is held, the broker cannot be stopped safely, or the request is invalid.
    pub fn acquire_lease(
        &self,
        requested: Lease,
        is_expired: bool,
        voters: &[Voter],
    ) -> Decision<Result<(), AcquireLeaseError>> {
        if let Err(error) = self.check_acquire(&requested, is_expired, voters) {
            return Decision::reply_only(Err(error));
        }
        let current = self.image.lease();
        assert!(
            is_expired
                || current.is_none_or(|it| is_held_by(it, requested.broker, &requested.holder)),
            "the lease is exclusive"
        );
        let has_changed = current.is_none_or(|current| **current != requested);
        let records = has_changed.then_some(Record::Lease { lease: Some(requested) });
        Decision { records: records.into_iter().collect(), reply: Ok(()) }
    }

    fn check_acquire(
        &self,
        requested: &Lease,
        is_expired: bool,
        voters: &[Voter],
    ) -> Result<(), AcquireLeaseError> {
        let id = requested.broker;
        if requested.holder.is_empty() || requested.holder.len() > MAX_HOLDER_BYTES {
            return Err(AcquireLeaseError::InvalidRequest(
                "the holder name must be 1 to 255 bytes long",
            ));
        }
        if !TTL_RANGE_MS.contains(&requested.ttl_ms) {
            return Err(AcquireLeaseError::InvalidRequest(
                "the lease duration must be between 1 second and 1 day",
            ));
        }
        let current = if is_expired { None } else { self.image.lease() };
        match current {
            // Skip the restart check, because the broker may already be down.
            Some(current) if is_held_by(current, id, &requested.holder) => return Ok(()),
            Some(current) => return Err(AcquireLeaseError::Held(current.clone())),
            None => {}
        }
        let check = self.restart_check(&BTreeSet::from([id]), voters)?;
        if check.is_ok() {
            return Ok(());
        }
        Err(AcquireLeaseError::Unsafe { id, check: Box::new(check) })
    }

    /// Checks that the caller may renew the lease. This writes no record: the active controller
    /// restarts its [`LeaseClock`].
    ///
    /// # Errors
    /// If the caller no longer holds the lease.
    pub fn renew_lease(
        &self,
        broker: BrokerId,
        holder: &str,
        is_expired: bool,
    ) -> Decision<Result<(), NotHeld>> {
        let lease = if is_expired { None } else { self.image.lease() };
        Decision::reply_only(match lease {
            Some(current) if is_held_by(current, broker, holder) => Ok(()),
            other => Err(NotHeld { lease: other.cloned() }),
        })
    }

    /// Releases the lease.
    ///
    /// # Errors
    /// If the caller does not hold the lease.
    pub fn release_lease(&self, broker: BrokerId, holder: &str) -> Decision<Result<(), NotHeld>> {
        match self.image.lease() {
            Some(current) if is_held_by(current, broker, holder) => self.clear_lease().map(Ok),
            other => Decision::reply_only(Err(NotHeld { lease: other.cloned() })),
        }
    }

    /// Clears the lease, if there is one, after it expired or was released.
    pub fn clear_lease(&self) -> Decision<()> {
        let records = self.image.lease().map(|_| Record::Lease { lease: None });
        Decision { records: records.into_iter().collect(), reply: () }
    }
}

fn is_held_by(lease: &Lease, broker: BrokerId, holder: &str) -> bool {
    lease.broker == broker && *lease.holder == *holder
}

/// Tracks the lease's expiry on the active controller.
#[derive(Clone, Copy, Debug, Default)]
pub struct LeaseClock {
    /// The controller term in which `expires_at` is valid.
    term: u64,
    expires_at: Option<Duration>,
}

impl LeaseClock {
    /// Returns when the lease expires, in monotonic time, if there is one. A lease that has not
    /// been timed in this term starts now.
    pub fn expires_at(&mut self, image: &Image, term: u64, now: Now) -> Option<Duration> {
        let expires_at = if self.term == term { self.expires_at } else { None };
        self.term = term;
        self.expires_at =
            image.lease().map(|lease| expires_at.unwrap_or_else(|| expiry_time(lease.ttl_ms, now)));
        self.expires_at
    }

    pub fn is_expired(&mut self, image: &Image, term: u64, now: Now) -> bool {
        self.expires_at(image, term, now).is_some_and(|expires_at| expires_at <= now.tick)
    }

    /// Restarts the timer after the lease was granted or renewed.
    pub fn restart(&mut self, ttl_ms: i64, term: u64, now: Now) {
        *self = Self { term, expires_at: Some(expiry_time(ttl_ms, now)) };
    }
}

fn expiry_time(ttl_ms: i64, now: Now) -> Duration {
    now.after(Duration::from_millis(u64::try_from(ttl_ms).unwrap_or(0)))
}

#[cfg(test)]
#[path = "lease_test.rs"]
mod tests;
