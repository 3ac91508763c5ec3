//! The clients whose requests have failed lately for a reason that only their owner or an administrator can remove.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use super::clients::ClientCounts;

/// How long a client is listed after its last failure.
const LISTED_FOR: Duration = Duration::from_secs(300);
const ENTRIES_MAX: usize = 100;
const LABEL_BYTES_MAX: usize = 256;

/// The lists, each by the labels of its metric.
#[derive(Default)]
pub struct FailingClients {
    /// Requests with an unsupported version.
    pub unsupported: RecentCounts<2>,
    /// Requests to read or write that ACLs have denied.
    pub denied: RecentCounts<4>,
    /// Metadata requests from another host that were answered with a loopback address.
    pub misdirected: RecentCounts<4>,
    /// The hosts and listeners of connections that have got past their Metadata request.
    pub arrived: ClientCounts,
}

struct Entry {
    count: u64,
    last_at: Duration,
}

/// Counts by labels that clients choose. When it is full, the least recent entry makes room.
#[derive(Default)]
pub struct RecentCounts<const N: usize>(Mutex<BTreeMap<[String; N], Entry>>);

impl<const N: usize> RecentCounts<N> {
    fn entries(&self) -> std::sync::MutexGuard<'_, BTreeMap<[String; N], Entry>> {
        self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    pub fn add(&self, labels: [&str; N], now: Duration) {
        let labels = labels.map(|it| it[..it.floor_char_boundary(LABEL_BYTES_MAX)].to_owned());
        let mut entries = self.entries();
        if entries.len() >= ENTRIES_MAX && !entries.contains_key(&labels) {
            let oldest =
                entries.iter().min_by_key(|(_, it)| it.last_at).map(|(labels, _)| labels.clone());
            entries.remove(&oldest.expect("the table is full"));
        }
        let entry = entries.entry(labels).or_insert(Entry { count: 0, last_at: now });
        *entry = Entry { count: entry.count + 1, last_at: now };
    }

    pub fn remove(&self, is_removed: impl Fn(&[String; N]) -> bool) {
        self.entries().retain(|labels, _| !is_removed(labels));
    }

    pub fn list(&self, now: Duration) -> Vec<([String; N], u64)> {
        let mut entries = self.entries();
        entries.retain(|_, it| now < it.last_at + LISTED_FOR);
        entries.iter().map(|(labels, it)| (labels.clone(), it.count)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_bounded_and_expire() {
        let counts = RecentCounts::<1>::default();
        for n in 0..1000 {
            counts.add([&n.to_string()], Duration::from_millis(n));
            counts.add(["billing"], Duration::from_secs(2));
        }
        assert_eq!(counts.list(Duration::from_secs(2)).len(), ENTRIES_MAX);
        assert_eq!(
            counts.list(LISTED_FOR + Duration::from_secs(1)),
            [(["billing".to_owned()], 1000)]
        );
    }
}
