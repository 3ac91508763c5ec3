//! The expected contents of a compacted topic: the latest update of each key that was not deleted.

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::{Context, Result, bail, ensure};
use wire::record::Record;

/// The size of a value, which is its update number repeated.
pub(super) const VALUE_BYTES: usize = 96;

/// The number of the latest update of each key.
#[derive(Default)]
pub(super) struct Table {
    latest: BTreeMap<u64, u64>,
    /// The number of updates so far.
    updates: u64,
}

impl Table {
    /// Records `count` updates of the first `keys` keys, and returns the command that makes the
    /// writer send them (`HistoryClient::start_updater`).
    pub(super) fn update(&mut self, count: u64, keys: u64) -> String {
        for update in self.updates..self.updates + count {
            self.latest.insert(key_for_update(update, keys), update);
        }
        self.updates += count;
        format!("update {count} {keys}")
    }

    /// Records the deletion of `keys`, and returns the command for the writer.
    pub(super) fn delete(&mut self, keys: Range<u64>) -> String {
        self.latest.retain(|key, _| !keys.contains(key));
        format!("delete {} {}", keys.start, keys.end)
    }

    /// Applies a fetched record. Records must be applied in offset order.
    pub(super) fn apply(&mut self, record: &Record<'_>) -> Result<()> {
        let key = u64::from_be_bytes(record.key.context("a record without a key")?.try_into()?);
        let Some(value) = record.value else {
            self.latest.remove(&key);
            return Ok(());
        };
        let update = value.first_chunk::<8>().context("a value without a number")?;
        let is_intact = value.len() == VALUE_BYTES && value.chunks(8).all(|part| part == update);
        ensure!(is_intact, "key {key}: the value is corrupt");
        self.latest.insert(key, u64::from_be_bytes(*update));
        Ok(())
    }

    /// Compares the fetched contents with this table, and returns the number of keys.
    pub(super) fn check(&self, actual: &Self) -> Result<usize> {
        for (key, update) in &actual.latest {
            match self.latest.get(key) {
                None => bail!("key {key} was deleted, and is back with update {update}"),
                Some(latest) => ensure!(latest == update, "key {key} has {update}, not {latest}"),
            }
        }
        if let Some(key) = self.latest.keys().find(|key| !actual.latest.contains_key(*key)) {
            bail!("key {key} is missing");
        }
        Ok(self.latest.len())
    }
}

/// Returns the key of an update. Must match `e2e/clients/history/update.go`.
fn key_for_update(update: u64, keys: u64) -> u64 {
    ((update.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) * keys) >> 32
}

#[cfg(test)]
mod tests {
    use super::Table;

    fn table() -> Table {
        let mut table = Table::default();
        assert_eq!(table.update(1000, 100), "update 1000 100");
        assert_eq!(table.delete(90..100), "delete 90 100");
        table
    }

    #[test]
    fn all_keys_are_updated_and_deleted_keys_are_removed() {
        assert_eq!(table().check(&table()).expect("the tables are equal"), 90);
    }

    #[test]
    fn check_reports_resurrected_stale_and_missing_keys() {
        let error_after = |change: &dyn Fn(&mut Table)| {
            let mut actual = table();
            change(&mut actual);
            table().check(&actual).expect_err("the tables differ").to_string()
        };
        let resurrected = error_after(&|actual| {
            actual.latest.insert(95, 7);
        });
        assert_eq!(resurrected, "key 95 was deleted, and is back with update 7");
        let stale = error_after(&|actual| {
            actual.latest.insert(3, 0);
        });
        assert!(stale.starts_with("key 3 has 0, not "), "{stale}");
        let missing = error_after(&|actual| {
            actual.latest.remove(&3);
        });
        assert_eq!(missing, "key 3 is missing");
    }
}
