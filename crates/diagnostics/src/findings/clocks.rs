//! Checks for clock skew between brokers. Retention and time lag depend on their clocks.

use super::{Finding, Urgency};
use crate::facts::Facts;
use crate::text;

/// The tolerated skew. HTTP `Date` headers have a resolution of one second, and responses take
/// time.
const MAX_SKEW_MS: i64 = 5_000;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let reported = facts.brokers.iter().filter_map(|(id, it)| Some((*id, it.clock_ahead_ms?)));
    let clocks: Vec<(i32, i64)> = reported.collect();
    let reference = reference_offset(clocks.iter().map(|(_, ahead_ms)| *ahead_ms).collect());
    let skewed =
        clocks.into_iter().filter(|(_, ahead_ms)| (ahead_ms - reference).abs() > MAX_SKEW_MS);
    let finding = |(id, ahead_ms): (i32, i64)| {
        let skew = text::age((ahead_ms - reference).abs());
        let direction = if ahead_ms > reference { "ahead" } else { "behind" };
        let problem = format!(
            "the clock of broker {id} is {skew} {direction}, so its log has wrong times, and so \
             may retention unless most nodes agree"
        );
        let remedy = "synchronize its clock with NTP (chrony or systemd-timesyncd)";
        Finding::new(Urgency::Soon, "clock-off", problem, remedy)
    };
    skewed.map(finding).chain(find_unconfirmed(facts)).collect()
}

fn find_unconfirmed(facts: &Facts) -> Option<Finding> {
    let (id, _) = facts.brokers.iter().find(|(_, it)| it.is_clock_unconfirmed == Some(true))?;
    let problem = format!(
        "nothing expires by age on broker {id}, because no majority of the nodes agrees on the time"
    );
    let remedy = "start or unregister the nodes that are down, and synchronize all clocks with \
                  NTP, including those of dedicated controllers";
    Some(Finding::new(Urgency::Soon, "clock-unconfirmed", problem, remedy))
}

/// Returns the median clock offset. With fewer than three brokers, the local clock is the
/// reference.
fn reference_offset(mut ahead_ms: Vec<i64>) -> i64 {
    if ahead_ms.len() < 3 {
        return 0;
    }
    ahead_ms.sort_unstable();
    ahead_ms[ahead_ms.len() / 2]
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::healthy;
    use super::*;

    fn problems(ahead_ms: [Option<i64>; 3]) -> Vec<String> {
        let mut facts = healthy();
        for (broker, ahead_ms) in facts.brokers.values_mut().zip(ahead_ms) {
            broker.clock_ahead_ms = ahead_ms;
        }
        find(&facts).into_iter().map(|it| it.problem).collect()
    }

    #[test]
    fn paused_retention_is_reported_although_the_brokers_agree() {
        let mut facts = healthy();
        facts.brokers.values_mut().for_each(|it| it.is_clock_unconfirmed = Some(true));
        let problems: Vec<String> = find(&facts).into_iter().map(|it| it.problem).collect();
        assert_eq!(problems.len(), 1);
        assert!(problems[0].starts_with("nothing expires by age on broker 1"), "{problems:?}");
    }

    #[test]
    fn broker_that_differs_from_the_median_is_reported() {
        let one_skewed = problems([Some(0), Some(-130_000), Some(900)]);
        assert_eq!(one_skewed.len(), 1);
        assert!(one_skewed[0].starts_with("the clock of broker 2 is 2 minutes behind"));
        assert_eq!(
            problems([Some(99_000), Some(99_500), Some(98_700)]),
            [""; 0],
            "only the local clock is skewed"
        );
        assert_eq!(problems([Some(99_000), None, None]).len(), 1);
        assert_eq!(problems([None; 3]), [""; 0]);
    }
}
