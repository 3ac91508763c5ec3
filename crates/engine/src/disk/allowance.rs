//! Tells live traffic from bulk loads, and both from a quiet partition that writes a large batch now and then.

use std::time::Duration;

use super::sync_cost::SyncCost;

const BYTES_PER_SECOND: usize = 256 << 10;
/// A partition can save its allowance for this long, which is enough for a batch of the default maximum size.
const SAVING_MAX: Duration = Duration::from_secs(5);

/// How the scheduler treats the writes of a partition whose acknowledgements wait for syncs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    /// Small writes. Heavy work yields to them.
    Live,
    /// Writes that do not wait, and that nothing yields to: large ones within the allowance, and small ones beyond it.
    /// A bulk load would otherwise yield to its own small writes, or a partition with a backlog stay behind for good.
    Neutral,
    /// Large writes beyond the allowance. They yield to live traffic.
    Bulk,
}

/// The large writes that a partition may make before it counts as a bulk load.
#[derive(Clone, Copy, Debug, Default)]
pub struct Allowance {
    /// When the bytes that were written are paid for.
    paid_at: Duration,
}

impl Allowance {
    /// Records a write of a busy partition. What exceeds the allowance is not owed later.
    pub fn charge(&mut self, bytes: usize, now: Duration) {
        self.paid_at = self.paid_at_with(bytes, now).min(now + SAVING_MAX);
    }

    /// Classifies a partition that gets `bytes_per_sync`, and is about to append `bytes`. Its allowance is used up
    /// while less than a second's is left.
    pub fn load(&self, cost: SyncCost, bytes_per_sync: usize, bytes: usize, now: Duration) -> Load {
        let is_large = bytes_per_sync.max(bytes) >= cost.busy_bytes_min();
        let is_used_up = self.paid_at_with(bytes.max(BYTES_PER_SECOND), now) > now + SAVING_MAX;
        match (is_large, is_used_up) {
            (false, false) => Load::Live,
            (true, false) | (false, true) => Load::Neutral,
            (true, true) => Load::Bulk,
        }
    }

    fn paid_at_with(&self, bytes: usize, now: Duration) -> Duration {
        self.paid_at.max(now) + Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_depends_on_the_recent_large_writes() {
        // The KiB of large writes so far, the milliseconds since, the KiB per sync and in the next batch, and the result.
        let cases = [
            (0, 0, 1, 1, Load::Live),
            (0, 0, 32, 16, Load::Live),
            (0, 0, 48, 16, Load::Neutral),
            (0, 0, 1, 1024, Load::Neutral),
            // A late sync has let a live partition's records pile up.
            (300, 0, 1, 1, Load::Live),
            (1024, 1, 1024, 1, Load::Neutral),
            (1024, 1, 1, 1024, Load::Bulk),
            (1024, 4000, 1, 1024, Load::Neutral),
            // A producer at full speed, with more or fewer requests in each sync.
            (100_000, 10, 64, 16, Load::Bulk),
            (100_000, 10, 16, 16, Load::Neutral),
            (100_000, 900, 16, 0, Load::Neutral),
            (100_000, 1000, 16, 16, Load::Live),
        ];
        for case @ (written_kib, millis, sync_kib, batch_kib, expected) in cases {
            let mut allowance = Allowance::default();
            allowance.charge(written_kib << 10, Duration::ZERO);
            let now = Duration::from_millis(millis);
            let load = allowance.load(SyncCost::default(), sync_kib << 10, batch_kib << 10, now);
            assert_eq!(load, expected, "{case:?}");
        }
    }
}
