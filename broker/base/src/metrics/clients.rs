//! Counts connections by the name and version that their clients report. The number of distinct
//! labels is bounded, and the excess is combined.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use world::sync::lock;

use super::topics::OTHERS;

/// The maximum number of distinct labels.
const SOFTWARE_MAX: usize = 100;
/// A client with a longer name or version is counted under the combined label.
const TEXT_MAX: usize = 255;
/// Kafka's label for a client that does not identify itself.
const UNKNOWN: &str = "unknown";

/// A software name and version.
type Software = (Arc<str>, Arc<str>);
type ConnectionCounts = BTreeMap<Software, usize>;

/// The connection counts of clients that have identified themselves.
#[derive(Default)]
pub struct ClientCounts(Arc<Mutex<ConnectionCounts>>);

/// Counts one connection until it is dropped.
pub struct ClientGuard {
    counts: Arc<Mutex<ConnectionCounts>>,
    label: Software,
}

impl ClientCounts {
    /// Counts a connection under the name and version that its client reported.
    pub fn register(&self, name: &str, version: &str) -> ClientGuard {
        let mut counts = lock(&self.0);
        let key = software(name, version);
        let is_short = name.len().max(version.len()) <= TEXT_MAX;
        let has_label = is_short && (counts.len() < SOFTWARE_MAX || counts.contains_key(&key));
        let label = if has_label { key } else { software(OTHERS, OTHERS) };
        *counts.entry(label.clone()).or_default() += 1;
        drop(counts);
        ClientGuard { counts: Arc::clone(&self.0), label }
    }

    /// Whether a connection is counted under these labels.
    pub fn contains(&self, name: &str, version: &str) -> bool {
        lock(&self.0).contains_key(&software(name, version))
    }

    /// Returns the counts of identified connections.
    pub fn registered(&self) -> ConnectionCounts {
        lock(&self.0).clone()
    }

    /// Returns the counts for `open` connections in total, with the unidentified ones as `unknown`.
    pub fn with_unknown(&self, open: usize) -> ConnectionCounts {
        let mut counts = self.registered();
        let unidentified = open.saturating_sub(counts.values().sum());
        if unidentified > 0 {
            *counts.entry(software(UNKNOWN, UNKNOWN)).or_default() += unidentified;
        }
        counts
    }
}

impl Drop for ClientGuard {
    fn drop(&mut self) {
        let mut counts = lock(&self.counts);
        if let Some(count) = counts.get_mut(&self.label) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.label);
            }
        }
    }
}

fn software(name: &str, version: &str) -> Software {
    (name.into(), version.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_beyond_the_label_limit_are_combined() {
        let clients = ClientCounts::default();
        let first = clients.register("java", "4.4.0");
        let _long = clients.register(&"x".repeat(TEXT_MAX + 1), "1");
        let many: Vec<ClientGuard> =
            (0..1000).map(|version| clients.register("java", &version.to_string())).collect();
        let counts = clients.with_unknown(1010);
        assert_eq!(counts.len(), SOFTWARE_MAX + 1, "one more label for unidentified clients");
        assert_eq!(counts[&software("java", "4.4.0")], 1);
        assert_eq!(counts[&software(UNKNOWN, UNKNOWN)], 8);
        assert_eq!(counts.values().sum::<usize>(), 1010);
        drop((first, many));
        assert_eq!(clients.with_unknown(1), BTreeMap::from([(software(OTHERS, OTHERS), 1)]));
    }

    #[test]
    fn client_named_unknown_is_counted_with_unidentified_ones() {
        let clients = ClientCounts::default();
        let _client = clients.register(UNKNOWN, UNKNOWN);
        assert_eq!(clients.with_unknown(3), BTreeMap::from([(software(UNKNOWN, UNKNOWN), 3)]));
    }
}
