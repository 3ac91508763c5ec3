//! After all faults have ended, every partition that clients produce to accepts writes again and
//! can be read to its end.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::{Event, History, Partition};

use super::CheckResult;

pub(super) fn check(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    let Some(healed) =
        history.events().find(|(_, event)| **event == Event::Healed).map(|(healed, _)| healed)
    else {
        return result;
    };
    // For each such partition, whether a record was acknowledged after the faults ended.
    let mut is_writable: BTreeMap<&Partition, bool> = BTreeMap::new();
    for (moment, event) in history.events() {
        if let Event::ProduceTarget { partition } | Event::Sent { partition, .. } = event {
            is_writable.entry(partition).or_default();
        }
        if let Event::Acked { partition, .. } = event {
            *is_writable.entry(partition).or_default() |= moment > healed;
        }
    }
    let readable: BTreeSet<&Partition> = history.final_logs().into_keys().collect();
    for (partition, is_writable) in is_writable {
        result.expect(is_writable, || {
            format!("{partition}: nothing was acknowledged after the faults ended")
        });
        result.expect(readable.contains(partition), || format!("{partition}: cannot be read"));
    }
    result
}

#[cfg(test)]
mod tests {
    use super::super::test_support::assert_detects;
    use super::check;

    #[test]
    fn partition_without_new_acknowledgements_is_caught() {
        assert_detects(
            check,
            "sent:1 healed sent:2 acked:2@0 final:0=2",
            "sent:1 acked:1@0 healed sent:2 final:0=1",
        );
    }

    #[test]
    fn partition_that_was_never_created_is_caught() {
        assert_detects(check, "wanted:1 sent:1 healed acked:1@0 final:0=1", "wanted:1 healed");
    }

    #[test]
    fn a_partition_that_cannot_be_read_is_caught() {
        assert_detects(check, "sent:1 healed acked:1@0 final:0=1", "sent:1 healed acked:1@0");
    }
}
