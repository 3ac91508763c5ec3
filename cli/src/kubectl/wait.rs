//! Waits for the operator or the brokers to finish a requested operation.

#![expect(clippy::disallowed_methods, reason = "the command polls another program in real time")]

use std::time::{Duration, Instant};

use crate::failure::Failure;
use crate::options::Wait;
use crate::output;

/// The interval between progress checks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Wait {
    /// Polls `remaining`, the number of the `count` items that are unfinished, until it is zero or
    /// the wait times out.
    pub(super) fn until_zero(
        &self,
        count: u64,
        unit: &str,
        mut remaining: impl FnMut() -> Result<u64, Failure>,
    ) -> Result<(), Failure> {
        let bar = output::progress(count, unit);
        let started = Instant::now();
        loop {
            let remaining = remaining()?;
            bar.set_position(count.saturating_sub(remaining));
            if remaining == 0 {
                bar.finish_and_clear();
                return Ok(());
            }
            if started.elapsed() > self.within {
                bar.finish_and_clear();
                let message = format!(
                    "{remaining} {unit} remaining when the wait timed out after {:?}",
                    self.within
                );
                let hint = "`kubectl klamm status` shows what is blocking progress";
                return Err(Failure::new(message).hint(hint));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}
