//! A topic without fsync loses only records that were acknowledged shortly before a power loss.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::history::{Event, History, Moment};

use super::CheckResult;

/// `klamm.flush.interval.ms`, which is one second, plus a margin for a flush that is already
/// running or is slow.
const MAX_LOSS_WINDOW: Duration = Duration::from_millis(3_000);

pub(super) fn check(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    let lossy = history.lossy_topics();
    let mut sent: BTreeMap<_, Moment> = BTreeMap::new();
    let mut power_losses: Vec<(Moment, Duration)> = Vec::new();
    for (moment, event) in history.events() {
        match event {
            Event::Sent { partition, record, .. } => {
                sent.insert((partition, *record), moment);
            }
            Event::PowerLost { at } => power_losses.push((moment, *at)),
            _ => {}
        }
    }
    let logs: BTreeMap<_, BTreeMap<_, _>> = history
        .final_logs()
        .into_iter()
        .map(|(partition, log)| (partition, log.records.iter().copied().collect()))
        .collect();
    for (_, event) in history.events() {
        let Event::Acked { partition, record, offset, at } = event else { continue };
        if !lossy.contains(partition.topic.as_str()) {
            continue;
        }
        let Some(records) = logs.get(partition) else { continue };
        // The acknowledgement may have been delayed in transit. Only the send is known to precede
        // the append.
        let sent = sent.get(&(partition, *record));
        let may_be_lost = power_losses.iter().any(|(moment, flushed_until)| {
            sent.is_none_or(|sent| sent < moment) && *flushed_until <= *at + MAX_LOSS_WINDOW
        });
        result.expect(may_be_lost || records.get(offset) == Some(record), || {
            format!("{partition}@{offset}: {record}, acknowledged at {at:?}, is lost; power was lost at {power_losses:?}")
        });
    }
    result
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{assert_detects, history};
    use super::check;

    #[test]
    fn loss_long_after_the_acknowledgement_is_caught() {
        assert_detects(
            check,
            "lossy sent:1 acked:1@0 power:900 final:0=",
            "lossy power:5 sent:1 acked:1@0 power:9000 final:0=",
        );
    }

    #[test]
    fn check_does_not_apply_without_a_power_loss() {
        assert_eq!(check(&history("lossy acked:1@0 final:0=")).evaluated, 0);
    }
}
