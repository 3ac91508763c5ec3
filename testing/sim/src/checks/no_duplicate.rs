//! A record from an idempotent producer is in the log at most once, regardless of retries.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::{Event, History};

use super::CheckResult;

pub(super) fn check(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    let mut idempotent = BTreeSet::new();
    for (_, event) in history.events() {
        if let Event::Sent { partition, record, idempotent: true } = event {
            idempotent.insert((partition, *record));
        }
    }
    for (partition, log) in history.final_logs() {
        let mut offsets = BTreeMap::new();
        for (offset, record) in log.records {
            if idempotent.contains(&(partition, *record)) {
                let earlier = offsets.insert(record, *offset);
                result.expect(earlier.is_none(), || {
                    let earlier = earlier.unwrap_or(-1);
                    format!("{partition}: {record} is at {earlier} and at {offset}")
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
    fn duplicate_record_is_caught() {
        assert_detects(check, "sent:1 sent:2 final:0=1,2", "sent:1 sent:2 final:0=1,2,1");
    }
}
