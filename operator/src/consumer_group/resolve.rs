//! Resolves a reset's target to one offset per partition. Performs no I/O.

use std::collections::{BTreeMap, BTreeSet};

use client::TopicPartition;
use crds::consumer_group::{OutOfRange, Position as End, Reset};

use super::{Observed, ObservedReset, OffsetChanges, Position};
use crate::now::parse_rfc3339;

/// Returns the committed offset before and after the reset, for each partition that `reset`
/// affects.
///
/// # Errors
/// The reason why the reset must be rejected, with a hint.
pub fn resolve(
    reset: &Reset,
    observed: &Observed,
    state: &ObservedReset,
) -> Result<OffsetChanges, String> {
    validate_time(reset)?;
    let partitions = partitions(reset, observed)?;
    let mut changes = BTreeMap::new();
    for (partition, position) in partitions {
        let Some(requested) = target(reset, &partition, position, state)? else { continue };
        let to = requested.clamp(position.start, position.end);
        match reset.out_of_range {
            OutOfRange::Clamp => {}
            OutOfRange::Fail if to == requested => {}
            OutOfRange::Fail => {
                return Err(format!(
                    "offset {requested} of {partition} is out of range ({} to {}); hint: outOfRange: \
                     Clamp uses the nearest valid offset",
                    position.start, position.end
                ));
            }
        }
        changes.insert(partition, (position.committed, to));
    }
    if changes.is_empty() {
        return Err(
            "nothing to reset: the group has no committed offsets for the selected partitions"
                .to_owned(),
        );
    }
    Ok(changes)
}

/// Rejects an invalid time, which would otherwise be treated as a time with no later records.
fn validate_time(reset: &Reset) -> Result<(), String> {
    if let Some(timestamp) = &reset.to.timestamp
        && parse_rfc3339(timestamp).is_none()
    {
        return Err(format!("reset.to.timestamp is not a valid timestamp: {timestamp:?}"));
    }
    if let Some(Err(error)) = reset.to.ago.as_ref().map(crds::Span::millis) {
        return Err(format!("reset.to.ago: {error}"));
    }
    Ok(())
}

/// Returns the partitions that `reset` selects, with their offsets.
fn partitions(
    reset: &Reset,
    observed: &Observed,
) -> Result<BTreeMap<TopicPartition, Position>, String> {
    if reset.topics.is_empty() {
        return Ok(observed
            .positions
            .iter()
            .filter(|(_, position)| position.committed.is_some())
            .map(|(partition, position)| (partition.clone(), *position))
            .collect());
    }
    let mut selected = BTreeMap::new();
    for topic in &reset.topics {
        let topic_positions: BTreeMap<i32, Position> = observed
            .positions
            .iter()
            .filter(|(partition, _)| partition.topic == topic.name)
            .map(|(partition, position)| (partition.partition, *position))
            .collect();
        if topic_positions.is_empty() {
            return Err(format!("topic {} does not exist; hint: see klamm topic list", topic.name));
        }
        let indexes: BTreeSet<i32> = match topic.partitions.as_slice() {
            [] => topic_positions.keys().copied().collect(),
            listed => listed.iter().copied().collect(),
        };
        for index in indexes {
            let Some(position) = topic_positions.get(&index) else {
                let count = topic_positions.len();
                return Err(format!(
                    "{} has {count} partitions; partition {index} does not exist",
                    topic.name
                ));
            };
            selected.insert(TopicPartition::new(&topic.name, index), *position);
        }
    }
    Ok(selected)
}

/// Returns the target offset of `partition` before clamping; `None` leaves it unchanged.
fn target(
    reset: &Reset,
    partition: &TopicPartition,
    position: Position,
    state: &ObservedReset,
) -> Result<Option<i64>, String> {
    let to = &reset.to;
    if let Some(end) = to.position {
        return Ok(Some(match end {
            End::Earliest => position.start,
            End::Latest => position.end,
        }));
    }
    if let Some(offset) = to.offset {
        return Ok(Some(offset));
    }
    if let Some(shift) = to.shift_by {
        return match position.committed {
            Some(committed) => Ok(Some(committed.saturating_add(shift))),
            None => Err(format!("{partition} has no committed offset to shift from")),
        };
    }
    if to.timestamp.is_some() || to.ago.is_some() {
        // A partition without a result has no record at or after that time, so use its end offset.
        return Ok(Some(state.offsets_at_time.get(partition).copied().unwrap_or(position.end)));
    }
    if let Some(token) = &to.snapshot {
        let Some(undo) = &state.to_undo else {
            return Err(format!(
                "the group's reset history has no token {token:?}; only the most recent resets \
                 are kept"
            ));
        };
        // A partition that had no committed offset before that reset is left unchanged, because a
        // reset cannot delete an offset.
        return Ok(undo.previous.get(partition).copied().flatten());
    }
    Err("reset.to has no target".to_owned())
}
