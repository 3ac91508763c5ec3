//! A fetched committed offset is the last acknowledged one, or one that was being committed
//! concurrently.

use crate::history::{Event, History};
use crate::oracle::OffsetOracle;

use super::CheckResult;

pub(super) fn check(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    let oracle = OffsetOracle::from_history(history);
    for (responded_at, event) in history.events() {
        let Event::OffsetFetched { group, partition, requested_at, offset } = event else {
            continue;
        };
        let possible = oracle.possible(group, partition, *requested_at, responded_at);
        result.expect(possible.contains(offset), || {
            format!("{group} in {partition}: found {offset:?}, possible were {possible:?}")
        });
    }
    result
}

#[cfg(test)]
mod tests {
    use super::super::test_support::assert_detects;
    use super::check;

    #[test]
    fn lost_or_stale_offset_is_caught() {
        assert_detects(check, "position:none commit:1=5 committed:1 position:5", "position:5");
        assert_detects(check, "position:none", "commit:1=5 committed:1 position:none");
        assert_detects(
            check,
            "commit:1=5 committed:1 commit:2=9 committed:2 position:9",
            "commit:1=5 committed:1 commit:2=9 committed:2 position:5",
        );
    }

    #[test]
    fn commit_with_unknown_outcome_may_or_may_not_be_visible() {
        for offset in ["5", "9"] {
            let good = format!("commit:1=5 committed:1 commit:2=9 position:{offset}");
            assert_detects(check, &good, "commit:1=5 committed:1 commit:2=9 position:7");
        }
    }

    #[test]
    fn rejected_commit_must_not_be_visible() {
        assert_detects(
            check,
            "commit:1=5 committed:1 commit:2=9 refused:2 position:5",
            "commit:1=5 committed:1 commit:2=9 refused:2 position:9",
        );
    }
}
