//! The bucket has every object that a partition's latest manifest references, intact, and the
//! segments have no offset gaps.

use crate::history::{Event, History};

use super::CheckResult;

pub(super) fn check(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    for (_, event) in history.events() {
        let Event::BucketState { dir, missing, .. } = event else { continue };
        result.expect(missing.is_empty(), || format!("{dir}: {}", missing.join("; ")));
    }
    result
}

#[cfg(test)]
mod tests {
    use super::super::test_support::assert_detects;
    use super::check;

    #[test]
    fn missing_object_is_caught() {
        assert_detects(check, "stored:a/", "stored:/b,c");
    }
}
