//! After all faults have ended, the bucket has no orphaned objects.

use crate::history::{Event, History};

use super::CheckResult;

pub(super) fn check(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    for (_, event) in history.events() {
        let Event::BucketState { dir, orphans, .. } = event else { continue };
        result.expect(orphans.is_empty(), || {
            format!("{dir}: {} objects, the first is {}", orphans.len(), orphans[0])
        });
    }
    result
}

#[cfg(test)]
mod tests {
    use super::super::test_support::assert_detects;
    use super::check;

    #[test]
    fn orphans_are_caught() {
        assert_detects(check, "stored:", "stored:a,b");
    }
}
