//! A producer's records appear in a partition in the order in which they were sent.

use std::collections::BTreeMap;

use crate::history::History;

use super::CheckResult;

pub(super) fn check(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    for (partition, log) in history.final_logs() {
        let mut last = BTreeMap::new();
        for (offset, record) in log.records {
            if let Some(previous) = last.insert(record.producer, record.sequence) {
                // An equal sequence is a duplicate, which `no_duplicate` covers.
                result.expect(previous <= record.sequence, || {
                    format!("{partition}@{offset}: {record} comes after number {previous}")
                });
            }
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::super::test_support::assert_detects;
    use super::check;

    #[test]
    fn reordered_records_are_caught() {
        assert_detects(check, "final:0=1,101,2,102", "final:0=2,101,1,102");
    }
}
