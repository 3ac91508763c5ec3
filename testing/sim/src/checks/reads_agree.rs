//! The record at an offset never changes: reads, acknowledgements and the final log all agree. A
//! record that was consumed never disappears.

use std::collections::BTreeMap;

use crate::history::{Event, History, Partition, RecordId};

use super::CheckResult;

pub(super) fn check(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    let mut seen: BTreeMap<(&Partition, i64), RecordId> = BTreeMap::new();
    let lossy = history.lossy_topics();
    for (_, event) in history.events() {
        match event {
            Event::Acked { partition, .. }
            | Event::Read { partition, .. }
            | Event::Final { partition, .. }
                if lossy.contains(partition.topic.as_str()) => {}
            Event::Acked { partition, record, offset, .. }
            | Event::Read { partition, offset, record } => {
                check_same_record(&mut result, &mut seen, partition, *offset, *record);
            }
            Event::Final { partition, start, records } => {
                for (offset, record) in records {
                    check_same_record(&mut result, &mut seen, partition, *offset, *record);
                }
                let end = records.last().map_or(*start, |(offset, _)| offset + 1);
                let beyond = seen.range((partition, end)..=(partition, i64::MAX)).next();
                result.expect(beyond.is_none(), || {
                    format!("{partition}: ends at {end}, but this was seen: {beyond:?}")
                });
            }
            Event::ProduceTarget { .. }
            | Event::Sent { .. }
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

fn check_same_record<'a>(
    result: &mut CheckResult,
    seen: &mut BTreeMap<(&'a Partition, i64), RecordId>,
    partition: &'a Partition,
    offset: i64,
    record: RecordId,
) {
    if let Some(previous) = seen.insert((partition, offset), record) {
        result.expect(previous == record, || {
            format!("{partition}@{offset}: was {previous}, is {record}")
        });
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_support::assert_detects;
    use super::check;

    #[test]
    fn an_offset_that_changes_its_record_is_caught() {
        assert_detects(check, "read:1@0 read:1@0 final:0=1", "read:1@0 read:2@0");
        assert_detects(check, "acked:1@0 read:1@0", "acked:1@0 read:2@0");
        assert_detects(check, "acked:1@0 acked:2@1 final:0=1,2", "acked:1@0 acked:2@0");
    }

    #[test]
    fn consumed_record_that_disappears_is_caught() {
        assert_detects(check, "read:1@0 final:0=1,2", "read:1@0 read:2@1 final:0=1");
    }
}
