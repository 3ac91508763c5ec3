//! How many connections clients have, by a name and a version that they have told. There is room for so many; the rest
//! are counted together.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::topics::OTHERS;

/// So many are told apart.
const SOFTWARE_MAX: usize = 100;
/// Whose name or version is longer is one of the others.
const TEXT_MAX: usize = 255;
/// What Kafka calls a client that does not say it.
const UNKNOWN: &str = "unknown";

/// A name and a version.
type Software = (Arc<str>, Arc<str>);
type ConnectionQuotas = BTreeMap<Software, usize>;

/// Connections whose clients have said what they run.
#[derive(Default)]
pub(crate) struct Clients(Arc<Mutex<ConnectionQuotas>>);

/// One of them, until this is dropped.
pub(crate) struct Client {
    all: Arc<Mutex<ConnectionQuotas>>,
    counted_as: Software,
}

impl Clients {
    /// A client has said it.
    pub(crate) fn enter(&self, name: &str, version: &str) -> Client {
        let mut known = locked(&self.0);
        let own = software(name, version);
        let is_short = name.len().max(version.len()) <= TEXT_MAX;
        let has_place = is_short && (known.len() < SOFTWARE_MAX || known.contains_key(&own));
        let counted_as = if has_place { own } else { software(OTHERS, OTHERS) };
        *known.entry(counted_as.clone()).or_default() += 1;
        drop(known);
        Client { all: Arc::clone(&self.0), counted_as }
    }

    /// The connections of those who have.
    pub(crate) fn entered(&self) -> ConnectionQuotas {
        locked(&self.0).clone()
    }

    /// All connections that are `open`, by what their clients run.
    pub(crate) fn of(&self, open: usize) -> ConnectionQuotas {
        let mut all = self.entered();
        let silent = open.saturating_sub(all.values().sum());
        if silent > 0 {
            *all.entry(software(UNKNOWN, UNKNOWN)).or_default() += silent;
        }
        all
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        let mut known = locked(&self.all);
        if let Some(count) = known.get_mut(&self.counted_as) {
            *count -= 1;
            if *count == 0 {
                known.remove(&self.counted_as);
            }
        }
    }
}

fn software(name: &str, version: &str) -> Software {
    (name.into(), version.into())
}

fn locked(connections: &Mutex<ConnectionQuotas>) -> MutexGuard<'_, ConnectionQuotas> {
    // Whoever panicked in between left counts that are whole.
    connections.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_beyond_the_bound_are_counted_together() {
        let clients = Clients::default();
        let first = clients.enter("java", "4.4.0");
        let _long = clients.enter(&"x".repeat(TEXT_MAX + 1), "1");
        let many: Vec<Client> =
            (0..1000).map(|version| clients.enter("java", &version.to_string())).collect();
        let told = clients.of(1010);
        assert_eq!(told.len(), SOFTWARE_MAX + 1, "and those that say nothing");
        assert_eq!(told[&software("java", "4.4.0")], 1);
        assert_eq!(told[&software(UNKNOWN, UNKNOWN)], 8);
        assert_eq!(told.values().sum::<usize>(), 1010);
        drop((first, many));
        assert_eq!(clients.of(1), BTreeMap::from([(software(OTHERS, OTHERS), 1)]));
    }

    #[test]
    fn who_is_called_unknown_is_one_of_them() {
        let clients = Clients::default();
        let _one = clients.enter(UNKNOWN, UNKNOWN);
        assert_eq!(clients.of(3), BTreeMap::from([(software(UNKNOWN, UNKNOWN), 3)]));
    }
}
