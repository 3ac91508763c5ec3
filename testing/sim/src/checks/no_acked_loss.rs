//! Every acknowledged record is in the final log, at its acknowledged offset. No run lasts long enough for retention.

use std::collections::BTreeMap;

use crate::history::{Event, History};

use super::CheckResult;

pub(super) fn check(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    let lossy = history.lossy_topics();
    let logs: BTreeMap<_, _> = history
        .final_logs()
        .into_iter()
        .map(|(partition, log)| {
            let records: BTreeMap<_, _> = log.records.iter().copied().collect();
            (partition, records)
        })
        .collect();
    for (_, event) in history.events() {
        let Event::Acked { partition, record, offset, .. } = event else { continue };
        // `loss_bounded` covers these topics.
        if lossy.contains(partition.topic.as_str()) {
            continue;
        }
        let Some(records) = logs.get(partition) else { continue };
        let actual = records.get(offset);
        result.expect(actual == Some(record), || {
            let actual = actual.map_or("nothing".to_owned(), ToString::to_string);
            format!("{partition}@{offset}: {record} was acknowledged, but the log has {actual}")
        });
    }
    result
}

#[cfg(test)]
mod tests {
    use super::super::test_support::assert_detects;
    use super::check;

    #[test]
    fn missing_acknowledged_record_is_caught() {
        assert_detects(check, "acked:1@0 acked:2@1 final:0=1,2,3", "acked:1@0 acked:2@1 final:0=1");
    }

    #[test]
    fn an_acknowledged_record_that_moved_is_caught() {
        assert_detects(check, "acked:1@5 final:5=1", "acked:1@5 acked:2@6 final:5=2,1");
    }

    #[test]
    fn record_below_the_log_start_is_lost() {
        assert_detects(check, "acked:2@1 final:1=2", "acked:1@0 acked:2@1 final:1=2");
    }
}
