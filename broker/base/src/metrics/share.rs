//! Record counters of share groups.

use engine::share::Outcomes;

use super::Counter;

/// What happened to the records of a shard's share partitions.
#[derive(Debug, Default)]
pub struct ShareCounts {
    pub delivered: Counter,
    /// Ended delivery attempts, in the order of [`Self::OUTCOMES`].
    pub outcomes: [Counter; 4],
    pub dead_lettered: Counter,
    /// Dead letters written without a copy of the record, because ACLs did not allow one.
    pub copies_withheld: Counter,
    pub discarded: Counter,
    pub expired: Counter,
}

impl ShareCounts {
    /// The ways in which a delivery attempt ends.
    pub const OUTCOMES: [&str; 4] = ["accepted", "released", "rejected", "expired"];

    pub fn add(&self, outcomes: Outcomes) {
        let Outcomes { accepted, released, rejected, timed_out, dead_lettered, discarded, expired } =
            outcomes;
        for (counter, count) in self.outcomes.iter().zip([accepted, released, rejected, timed_out])
        {
            counter.add(count);
        }
        self.dead_lettered.add(dead_lettered);
        self.discarded.add(discarded);
        self.expired.add(expired);
    }
}
