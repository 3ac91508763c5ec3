//! Waits until what was asked for is done, by the operator or by brokers.

#![expect(
    clippy::disallowed_methods,
    reason = "a command that watches another program's work waits in real time"
)]

use std::time::{Duration, Instant};

use crate::failure::Failure;
use crate::options::Wait;
use crate::output;

/// Between two looks at what is left.
const LOOK_EVERY: Duration = Duration::from_secs(1);

impl Wait {
    /// Looks now and then how many of `count` are left, until none is.
    pub(super) fn until_none(
        &self,
        count: u64,
        of_what: &str,
        mut left: impl FnMut() -> Result<u64, Failure>,
    ) -> Result<(), Failure> {
        let bar = output::progress(count, of_what);
        let begun = Instant::now();
        loop {
            let left = left()?;
            bar.set_position(count.saturating_sub(left));
            if left == 0 {
                bar.finish_and_clear();
                return Ok(());
            }
            if begun.elapsed() > self.within {
                bar.finish_and_clear();
                let told = format!(
                    "{left} {of_what} remaining when the wait timed out after {:?}",
                    self.within
                );
                let hint = "`kubectl klamm status` shows what is blocking progress";
                return Err(Failure::new(told).hint(hint));
            }
            std::thread::sleep(LOOK_EVERY);
        }
    }
}
