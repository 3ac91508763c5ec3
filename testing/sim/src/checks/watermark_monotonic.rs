//! The high watermark never decreases: a request that is sent after a response was received returns
//! no lower value.

use std::collections::BTreeMap;

use crate::history::{Event, History, Moment, Partition};

use super::CheckResult;

pub(super) fn check(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    let lossy = history.lossy_topics();
    // For each partition, every new maximum with the moment at which it was observed. Both are
    // ascending.
    let mut observed: BTreeMap<&Partition, Vec<(Moment, i64)>> = BTreeMap::new();
    for (moment, event) in history.events() {
        let Event::Watermark { partition, requested_at, offset } = event else { continue };
        if lossy.contains(partition.topic.as_str()) {
            continue;
        }
        let highest = observed.entry(partition).or_default();
        let before = highest.partition_point(|(observed, _)| observed < requested_at);
        let previous = before.checked_sub(1).map(|last| highest[last].1);
        result.expect(previous.is_none_or(|previous| previous <= *offset), || {
            let previous = previous.unwrap_or(-1);
            format!("{partition}: the high watermark was {previous}, and {offset} later")
        });
        if highest.last().is_none_or(|(_, highest)| highest < offset) {
            highest.push((moment, *offset));
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{assert_detects, partition};
    use super::check;
    use crate::history::{Event, History};

    #[test]
    fn decreasing_watermark_is_caught() {
        assert_detects(check, "watermark:1 watermark:1 watermark:3", "watermark:3 watermark:1");
    }

    #[test]
    fn concurrent_requests_may_complete_out_of_order() {
        let mut history = History::new();
        let requested_at = history.now();
        for offset in [3, 1] {
            history.record(Event::Watermark { partition: partition(), requested_at, offset });
        }
        assert_eq!(check(&history).violations, [""; 0]);
    }
}
