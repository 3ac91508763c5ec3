//! Decides from their combined load whether a group of shards shares one thread (ADR 0007).

use std::time::Duration;

/// Shards spread once they keep their shared thread busy for this fraction of the time.
const SPREAD_ABOVE: f64 = 0.6;
/// They gather again once they use less than this fraction of one core together.
const GATHER_BELOW: f64 = 0.4;
/// The load is measured over this period while the shards share a thread. It is short, so that a
/// burst soon gets all cores.
const GATHERED_WINDOW: Duration = Duration::from_millis(50);
/// The same while they are spread. It is long, so that a pause between bursts moves nothing.
const SPREAD_WINDOW: Duration = Duration::from_secs(2);

/// The busy time of all shards in the current measurement window.
#[derive(Default)]
pub(super) struct GroupLoad {
    is_spread: bool,
    window_start: Duration,
    busy: Duration,
}

impl GroupLoad {
    /// Adds time that a shard spent running tasks. Returns whether each shard needs its own thread.
    pub(super) fn record(&mut self, busy: Duration, now: Duration) -> bool {
        let (window, limit) = match self.is_spread {
            true => (SPREAD_WINDOW, GATHER_BELOW),
            false => (GATHERED_WINDOW, SPREAD_ABOVE),
        };
        self.busy += busy;
        let elapsed = now.saturating_sub(self.window_start);
        if elapsed >= window {
            let is_spread = self.busy.div_duration_f64(elapsed) > limit;
            *self = Self { is_spread, window_start: now, busy: Duration::ZERO };
        }
        self.is_spread
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::GroupLoad;

    /// Applies each load, in percent of a core, for its number of milliseconds. Returns whether the
    /// shards are spread after each.
    fn spread_after<const N: usize>(phases: [(u64, u64); N]) -> [bool; N] {
        let (mut load, mut now) = (GroupLoad::default(), Duration::ZERO);
        phases.map(|(percent, millis)| {
            let mut is_spread = false;
            for _ in 0..millis {
                now += Duration::from_millis(1);
                is_spread = load.record(Duration::from_micros(percent * 10), now);
            }
            is_spread
        })
    }

    #[test]
    fn a_burst_spreads_the_shards_and_only_a_long_calm_gathers_them() {
        assert_eq!(
            spread_after([(20, 5_000), (100, 100), (0, 1_000), (20, 4_000)]),
            [false, true, true, false]
        );
    }

    #[test]
    fn a_load_between_the_limits_moves_nothing() {
        assert_eq!(spread_after([(50, 10_000), (100, 100), (50, 10_000)]), [false, true, true]);
    }
}
