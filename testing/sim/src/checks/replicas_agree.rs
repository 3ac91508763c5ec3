//! Once writes have stopped, all replicas of a partition have the same bytes. For a compacted
//! partition, they have the same latest record for each key.

use std::collections::BTreeMap;

use crate::history::{Event, History};

use super::CheckResult;

pub(super) fn check(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    let mut first = BTreeMap::new();
    for (_, event) in history.events() {
        let Event::ReplicaLog { partition, broker, log } = event else { continue };
        let (reference, expected) = *first.entry(partition).or_insert((broker, log));
        result.expect(expected == log, || {
            let common_prefix = expected.iter().zip(log).take_while(|(reference, other)| reference == other).count();
            let (len, expected_len) = (log.len(), expected.len());
            format!(
                "{partition}: broker {broker} has {len} bytes, broker {reference} {expected_len}; the first {common_prefix} agree"
            )
        });
    }
    result
}

#[cfg(test)]
mod tests {
    use super::super::test_support::assert_detects;
    use super::check;

    #[test]
    fn diverged_replica_is_caught() {
        assert_detects(
            check,
            "copy:0=abc copy:1=abc copy:2=abc",
            "copy:0=abc copy:1=abc copy:2=abd",
        );
        assert_detects(check, "copy:0=abc copy:1=abc", "copy:0=abc copy:1=ab");
    }
}
