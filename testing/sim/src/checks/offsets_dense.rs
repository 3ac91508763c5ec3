//! A log's offsets are consecutive from its start to its end, with no gap or repetition. This does
//! not hold for compacted topics, which this workload does not use.

use crate::history::History;

use super::CheckResult;

pub(super) fn check(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    for (partition, log) in history.final_logs() {
        for (expected, (offset, _)) in (log.start..).zip(log.records) {
            result.expect(*offset == expected, || {
                format!("{partition}: offset {offset} is where {expected} should be")
            });
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{history, partition, record};
    use super::check;
    use crate::history::{Event, History};

    #[test]
    fn log_with_nonzero_start_offset_is_contiguous() {
        assert_eq!(check(&history("final:3=1,2,3")).violations, [""; 0]);
    }

    #[test]
    fn a_skipped_offset_and_a_reused_one_are_caught() {
        for offsets in [[0, 2], [0, 0], [1, 0]] {
            let records = offsets.into_iter().zip([record(1), record(2)]).collect();
            let mut history = History::new();
            history.record(Event::Final { partition: partition(), start: 0, records });
            assert!(!check(&history).violations.is_empty(), "{offsets:?}");
        }
    }
}
