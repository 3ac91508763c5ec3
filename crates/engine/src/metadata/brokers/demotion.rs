//! Controller decisions about degraded brokers, which the `health` module finds.
//!
//! | A partition in which the broker | Changes |
//! | --- | --- |
//! | leads, and an active broker is in sync | That broker leads. |
//! | leads, cannot be reached, and has only eligible leader replicas left | One of them leads. |
//! | follows, and the ISR is large enough without it | It leaves the ISR (`isr_removal.rs`). |
//! | is needed | Nothing. |

use super::ClusterControl;
use crate::ids::BrokerId;
use crate::metadata::decision::Decision;
use crate::metadata::image::Degradation;
use crate::metadata::record::Record;

/// A process that was found to be degraded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DegradedBroker {
    pub id: BrokerId,
    pub epoch: i64,
    /// The finding.
    pub degradation: Degradation,
}

impl ClusterControl<'_> {
    /// Marks exactly these brokers as degraded, and moves their leaderships.
    pub fn set_degraded(&self, degraded: &[DegradedBroker]) -> Decision<()> {
        let is_registered =
            |it: &&DegradedBroker| self.image.registered_broker(it.id, it.epoch).is_ok();
        let degraded: Vec<&DegradedBroker> = degraded.iter().filter(is_registered).collect();
        let marked = self.image.degradations().map(|(id, _)| id);
        let returns = marked
            .filter(|id| degraded.iter().all(|it| it.id != *id))
            .map(|id| Record::Degraded { id, degradation: None });
        let marks = degraded
            .iter()
            .filter(|it| self.image.degradation(it.id) != Some(it.degradation))
            .map(|it| Record::Degraded { id: it.id, degradation: Some(it.degradation) });
        let mut records: Vec<Record> = returns.chain(marks).collect();
        if degraded.is_empty() {
            return Decision { records, reply: () };
        }
        let mut image = self.image.clone();
        records.iter().for_each(|record| image.apply(record));
        records.extend(self.replication.at(&image).replace_degraded_leaders());
        Decision { records, reply: () }
    }
}

#[cfg(test)]
#[path = "demotion_test.rs"]
mod tests;
