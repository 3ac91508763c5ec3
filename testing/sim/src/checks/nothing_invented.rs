//! Every record that is consumed or is in the final log was previously sent to that partition.

use std::collections::BTreeSet;

use crate::history::{Event, History};

use super::CheckResult;

pub(super) fn check(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    let mut sent = BTreeSet::new();
    for (_, event) in history.events() {
        match event {
            Event::Sent { partition, record, .. } => {
                sent.insert((partition, *record));
            }
            Event::Read { partition, offset, record } => {
                result.expect(sent.contains(&(partition, *record)), || {
                    format!("{partition}@{offset}: {record} was read, but never sent")
                });
            }
            Event::Final { partition, records, .. } => {
                for (offset, record) in records {
                    result.expect(sent.contains(&(partition, *record)), || {
                        format!("{partition}@{offset}: {record} is in the log, but was never sent")
                    });
                }
            }
            Event::Acked { .. }
            | Event::Watermark { .. }
            | Event::CommitRequested { .. }
            | Event::CommitAcked { .. }
            | Event::CommitRejected { .. }
            | Event::OffsetFetched { .. }
            | Event::Assigned { .. }
            | Event::CorruptRead { .. }
            | Event::Lossy { .. }
            | Event::BucketState { .. }
            | Event::PowerLost { .. }
            | Event::ProduceTarget { .. }
            | Event::Recovery(_)
            | Event::Copy(_)
            | Event::FirstMirrored { .. }
            | Event::Mirrored(_)
            | Event::Drill(_)
            | Event::Transaction(_)
            | Event::GroupOwnership(_)
            | Event::GroupsEnd(_)
            | Event::Job(..)
            | Event::QueueEnd(_)
            | Event::Paused { .. }
            | Event::Healed
            | Event::ReplicaState { .. }
            | Event::MaintenanceLeftovers { .. }
            | Event::ReplicaLog { .. } => {}
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::super::test_support::assert_detects;
    use super::check;

    #[test]
    fn record_that_was_never_sent_is_caught() {
        assert_detects(check, "sent:1 read:1@0 final:0=1", "sent:1 read:2@0");
        assert_detects(check, "sent:1 final:0=1", "sent:1 final:0=1,2");
    }

    #[test]
    fn a_record_that_is_read_before_it_is_sent_is_caught() {
        assert_detects(check, "sent:1 read:1@0", "read:1@0 sent:1");
    }
}
