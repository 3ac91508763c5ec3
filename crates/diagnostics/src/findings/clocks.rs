//! Do brokers agree on the time? Retention, and how far groups are behind, are told by their clocks.

use super::{Finding, Urgency};
use crate::facts::Facts;
use crate::text;

/// Answers tell whole seconds, and may be a moment old.
const OFF_MS: i64 = 5_000;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let told = facts.brokers.iter().filter_map(|(id, it)| Some((*id, it.clock_ahead_ms?)));
    let clocks: Vec<(i32, i64)> = told.collect();
    let right = agreed(clocks.iter().map(|(_, ahead)| *ahead).collect());
    let off = clocks.into_iter().filter(|(_, ahead)| (ahead - right).abs() > OFF_MS);
    let finding = |(id, ahead): (i32, i64)| {
        let by = text::age((ahead - right).abs());
        let way = if ahead > right { "ahead" } else { "behind" };
        let problem = format!(
            "the clock of broker {id} is {by} {way}, so retention deletes records at the \
                 wrong time"
        );
        let remedy = "synchronize its clock with NTP (chrony or systemd-timesyncd)";
        Finding::new(Urgency::Soon, "clock-off", problem, remedy)
    };
    off.map(finding).collect()
}

/// What most clocks say; of two or fewer, ours is right.
fn agreed(mut ahead: Vec<i64>) -> i64 {
    if ahead.len() < 3 {
        return 0;
    }
    ahead.sort_unstable();
    ahead[ahead.len() / 2]
}

#[cfg(test)]
mod tests {
    use super::super::healthy::healthy;
    use super::*;

    fn found(ahead: [Option<i64>; 3]) -> Vec<String> {
        let mut facts = healthy();
        for (broker, ahead) in facts.brokers.values_mut().zip(ahead) {
            broker.clock_ahead_ms = ahead;
        }
        find(&facts).into_iter().map(|it| it.problem).collect()
    }

    #[test]
    fn the_clock_that_is_off_is_the_one_that_differs() {
        let found_one = found([Some(0), Some(-130_000), Some(900)]);
        assert_eq!(found_one.len(), 1);
        assert!(found_one[0].starts_with("the clock of broker 2 is 2 minutes behind"));
        assert_eq!(found([Some(99_000), Some(99_500), Some(98_700)]), [""; 0], "ours is off");
        assert_eq!(found([Some(99_000), None, None]).len(), 1);
        assert_eq!(found([None; 3]), [""; 0]);
    }
}
