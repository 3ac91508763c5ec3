//! While one broker has a lasting fault, and while it returns, no operation pauses for more than
//! 15 seconds.

use std::time::Duration;

use crate::history::{Event, History};

use super::CheckResult;

const PAUSE_MAX: Duration = Duration::from_secs(15);

pub(super) fn check(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    for (_, event) in history.events() {
        if let Event::Paused { operation, longest } = event {
            result.expect(*longest <= PAUSE_MAX, || format!("{operation} paused for {longest:?}"));
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::super::test_support::assert_detects;
    use super::check;

    #[test]
    fn long_pause_is_caught() {
        assert_detects(check, "paused:15000", "paused:0 paused:15001");
    }
}
