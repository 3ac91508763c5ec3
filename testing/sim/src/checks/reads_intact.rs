//! Consumers receive only complete batches with a valid CRC.

use crate::history::{Event, History};

use super::CheckResult;

pub(super) fn check(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    for (_, event) in history.events() {
        match event {
            Event::CorruptRead { partition, reason } => {
                result.expect(false, || format!("{partition}: {reason}"));
            }
            Event::Read { .. } => result.expect(true, String::new),
            _ => {}
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::super::test_support::assert_detects;
    use super::check;

    #[test]
    fn corrupt_read_is_caught() {
        assert_detects(check, "read:1@0", "read:1@0 damaged:crc");
    }
}
