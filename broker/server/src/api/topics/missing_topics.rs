//! Remembers which clients keep asking for a topic that does not exist.
//!
//! Kafka Connect's producers wait for such a topic forever and report nothing, so only a broker can name it.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

const LOOKUPS_MAX: usize = 1024;
/// One host must not use up the table.
const LOOKUPS_PER_HOST_MAX: usize = 128;
const CLIENT_ID_BYTES_MAX: usize = 512;
/// A waiting client asks about once a second, but not always the same broker.
const EXPIRY: Duration = Duration::from_secs(20);
/// A client that has asked for less time may be about to create the topic.
const WAIT_MIN: Duration = Duration::from_secs(3);

/// A client's request for one topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::api) struct Lookup {
    pub(in crate::api) client_id: String,
    pub(in crate::api) topic: String,
}

struct Period {
    first: Duration,
    last: Duration,
}

#[derive(Default)]
struct Table {
    by_host: BTreeMap<IpAddr, BTreeMap<Lookup, Period>>,
    count: usize,
    next_expiry: Duration,
}

impl Table {
    fn expire(&mut self, now: Duration) {
        if now < self.next_expiry {
            return;
        }
        self.next_expiry = now + Duration::from_secs(1);
        for lookups in self.by_host.values_mut() {
            lookups.retain(|_, period| now < period.last + EXPIRY);
        }
        self.by_host.retain(|_, lookups| !lookups.is_empty());
        self.count = self.by_host.values().map(BTreeMap::len).sum();
    }
}

#[derive(Default)]
pub(in crate::api) struct MissingTopics(Mutex<Table>);

impl MissingTopics {
    pub(in crate::api) fn record(&self, host: IpAddr, client_id: &str, topic: &str, now: Duration) {
        if client_id.len() > CLIENT_ID_BYTES_MAX {
            return;
        }
        let lookup = Lookup { client_id: client_id.to_owned(), topic: topic.to_owned() };
        let table = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        table.expire(now);
        let lookups = table.by_host.entry(host).or_default();
        if let Some(period) = lookups.get_mut(&lookup) {
            period.last = now;
        } else if lookups.len() < LOOKUPS_PER_HOST_MAX && table.count < LOOKUPS_MAX {
            lookups.insert(lookup, Period { first: now, last: now });
            table.count += 1;
        }
    }

    /// Returns the lookups that clients have been repeating.
    pub(in crate::api) fn awaited(&self, now: Duration) -> Vec<(IpAddr, Lookup)> {
        let mut table = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        table.expire(now);
        let mut awaited = Vec::new();
        for (host, lookups) in &table.by_host {
            for (lookup, period) in lookups {
                if period.last >= period.first + WAIT_MIN {
                    awaited.push((*host, lookup.clone()));
                }
            }
        }
        awaited
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_lookups_are_reported_and_one_host_cannot_hide_them() {
        let missing = MissingTopics::default();
        let [noisy, worker] = [1, 2].map(|last| IpAddr::from([10, 0, 0, last]));
        for topic in 0..2 * LOOKUPS_MAX {
            missing.record(noisy, "noisy", &topic.to_string(), Duration::ZERO);
        }
        missing.record(worker, "source", "refunds", Duration::ZERO);
        assert_eq!(missing.awaited(Duration::ZERO), []);
        missing.record(worker, "source", "refunds", WAIT_MIN);
        let lookup = Lookup { client_id: "source".to_owned(), topic: "refunds".to_owned() };
        assert_eq!(missing.awaited(WAIT_MIN), [(worker, lookup)]);
        assert_eq!(missing.awaited(WAIT_MIN + EXPIRY), []);
    }
}
