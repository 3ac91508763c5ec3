//! Measures how fast a disk reads and writes, to tell a busy one from a sick one.

use std::collections::VecDeque;
use std::time::Duration;

use wire::private::health::DiskLoad;

use super::waits::WINDOW;

/// The period over which [`DiskLoad::while_late`] is measured. It is below the default stall
/// timeout, so a busy disk that hangs is found as early as an idle one.
const LATE_PERIOD: Duration = Duration::from_secs(2);

/// Recent samples of the number of bytes that a device has transferred, oldest first.
#[derive(Clone, Debug, Default)]
pub struct Transfers(VecDeque<(Duration, u64)>);

impl Transfers {
    /// Adds a sample.
    pub fn record(&mut self, now: Duration, total_bytes: u64) {
        while self.0.pop_front_if(|(at, _)| *at + WINDOW + LATE_PERIOD < now).is_some() {}
        self.0.push_back((now, total_bytes));
    }

    /// Returns the rates. `late_at` is the last time at which a probe of the disk was late.
    pub fn load(&self, late_at: Option<Duration>, now: Duration) -> DiskLoad {
        DiskLoad {
            usual: self.rate(WINDOW, now),
            while_late: late_at.map_or(0, |at| self.rate(LATE_PERIOD, at)),
        }
    }

    /// Returns the KiB per second in the `period` before `end`.
    fn rate(&self, period: Duration, end: Duration) -> u32 {
        let mut samples = self.0.iter().filter(|(at, _)| *at <= end && end <= *at + period);
        let Some((first, last)) = samples.next().zip(samples.next_back()) else { return 0 };
        let kibibytes = u128::from(last.1.saturating_sub(first.1) >> 10);
        let rate = (kibibytes * 1000).checked_div(last.0.saturating_sub(first.0).as_millis());
        u32::try_from(rate.unwrap_or(0)).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_cover_the_window_and_the_end_of_the_late_probe() {
        // The KiB of each second, when a probe was late, and (usual, while late).
        type Case = (&'static [u64], Option<u64>, (u32, u32));
        let cases: [Case; 6] = [
            (&[], Some(0), (0, 0)),
            (&[90; 30], None, (90, 0)),
            (&[90; 30], Some(30), (90, 90)),
            (&[90, 90, 90, 90, 0, 0], Some(6), (60, 0)),
            (&[90, 90, 90, 90, 0, 0], Some(4), (60, 90)),
            (&[9, 90, 90, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0], Some(3), (0, 90)),
        ];
        let at = Duration::from_secs;
        for (seconds, late_at, (usual, while_late)) in cases {
            let (mut transfers, mut total) = (Transfers::default(), 0);
            transfers.record(at(0), 0);
            for (second, kibibytes) in (1..).zip(seconds) {
                total += kibibytes << 10;
                transfers.record(at(second), total);
            }
            let load = transfers.load(late_at.map(at), at(seconds.len() as u64));
            assert_eq!(load, DiskLoad { usual, while_late }, "{seconds:?}, {late_at:?}");
            assert!(transfers.0.len() <= 13);
        }
    }
}
