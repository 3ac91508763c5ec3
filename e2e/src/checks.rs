//! Pure checks of consumed records. Each returns a summary or a description of the violation.

use std::collections::{BTreeMap, BTreeSet};

use crate::event::ConsumedRecord;
use crate::order::Order;

/// The result of a check: a summary, or a description of the violation.
pub type CheckResult = Result<String, String>;

/// A record's partition and offset.
pub type Position = (i32, i64);

/// Checks that every order was read exactly once, unchanged, at the position where it was
/// acknowledged.
///
/// `acked` maps order numbers to positions. It is empty if the client does not report them.
///
/// # Errors
/// Describes the first order that is missing, duplicated, changed or misplaced.
pub fn exactly_once(
    sent: &[Order],
    acked: &BTreeMap<u64, Position>,
    read: &[ConsumedRecord],
) -> CheckResult {
    let by_number: BTreeMap<u64, &Order> = sent.iter().map(|order| (order.n, order)).collect();
    let mut seen: BTreeMap<u64, Position> = BTreeMap::new();
    let mut positions: BTreeSet<Position> = BTreeSet::new();
    for record in read {
        let position = (record.partition, record.offset);
        let order = Order::parse_number(&record.value).and_then(|n| by_number.get(&n)).ok_or_else(
            || format!("the record at {position:?} was never sent: {}", record.value),
        )?;
        if order.value != record.value || order.key != record.key {
            return Err(format!("order {} was changed: {record:?}", order.n));
        }
        if let Some(first) = seen.insert(order.n, position) {
            return Err(format!("order {} was read twice, at {first:?} and {position:?}", order.n));
        }
        if !positions.insert(position) {
            return Err(format!("two orders were read at {position:?}"));
        }
        if let Some(acked_at) = acked.get(&order.n).filter(|acked_at| **acked_at != position) {
            let n = order.n;
            return Err(format!(
                "order {n} was acknowledged at {acked_at:?}, read at {position:?}"
            ));
        }
    }
    match by_number.keys().find(|n| !seen.contains_key(n)) {
        Some(n) => Err(format!("{} of {} were read; order {n} was not", seen.len(), sent.len())),
        None => Ok(format!("{} of {}", seen.len(), sent.len())),
    }
}

/// Checks that every order was read at least once, unchanged, and is at the position where it was
/// acknowledged. This is for clients without idempotence, whose retries are stored twice.
///
/// `acked` maps order numbers to positions.
///
/// # Errors
/// Describes the first order that is missing, changed or misplaced.
pub fn at_least_once(
    sent: &[Order],
    acked: &BTreeMap<u64, Position>,
    read: &[ConsumedRecord],
) -> CheckResult {
    let mut positions: BTreeMap<Position, u64> = BTreeMap::new();
    for record in read {
        let position = (record.partition, record.offset);
        let n = Order::parse_number(&record.value).ok_or("a value without a number")?;
        if let Some(first) = positions.insert(position, n).filter(|first| *first != n) {
            return Err(format!("orders {first} and {n} were both read at {position:?}"));
        }
    }
    if let Some((n, position)) =
        acked.iter().find(|(n, position)| positions.get(position) != Some(n))
    {
        let actual = positions.get(position);
        return Err(format!(
            "order {n} was acknowledged at {position:?}, where {actual:?} was read"
        ));
    }
    let first = first_reads(read);
    let summary = exactly_once(sent, &BTreeMap::new(), &first)?;
    let duplicates = read.len() - first.len();
    Ok(format!("{summary}, {duplicates} duplicates"))
}

/// Returns the first read of each order.
pub fn first_reads(read: &[ConsumedRecord]) -> Vec<ConsumedRecord> {
    let mut seen = BTreeSet::new();
    let is_first = |record: &&ConsumedRecord| {
        Order::parse_number(&record.value).is_none_or(|n| seen.insert(n))
    };
    read.iter().filter(is_first).cloned().collect()
}

/// Checks that no partition was read by two members, and that every member read a record.
///
/// # Errors
/// Names the partition or the idle member.
pub fn one_reader_per_partition(members: &[Vec<ConsumedRecord>], partitions: i32) -> CheckResult {
    let mut reader: BTreeMap<i32, usize> = BTreeMap::new();
    for (member, records) in members.iter().enumerate() {
        if records.is_empty() {
            return Err(format!("member {member} read nothing"));
        }
        for record in records {
            let first = *reader.entry(record.partition).or_insert(member);
            if first != member {
                let partition = record.partition;
                return Err(format!("partition {partition} was read by {first} and {member}"));
            }
        }
    }
    match (0..partitions).find(|partition| !reader.contains_key(partition)) {
        Some(partition) => Err(format!("no member read partition {partition}")),
        None => Ok(format!("{} members, {partitions} partitions", members.len())),
    }
}

/// Checks that the records of each key were read in send order. Returns the number of keys.
///
/// # Errors
/// Names the key.
pub fn in_order_per_key(members: &[Vec<ConsumedRecord>]) -> CheckResult {
    let mut last: BTreeMap<String, u64> = BTreeMap::new();
    for record in members.iter().flatten() {
        let Some(key) = &record.key else { continue };
        let n = Order::parse_number(&record.value).ok_or("a value without a number")?;
        if let Some(before) = last.insert(key.clone(), n).filter(|before| *before >= n) {
            return Err(format!("{key}: {n} was read after {before}"));
        }
    }
    Ok(format!("{} keys", last.len()))
}

/// Checks that `after` continues each partition where `before` ended, with consecutive offsets.
///
/// # Errors
/// Names the position of the gap.
pub fn resumes_exactly(before: &[ConsumedRecord], after: &[ConsumedRecord]) -> CheckResult {
    let mut next: BTreeMap<i32, i64> = BTreeMap::new();
    for record in before {
        let end = next.entry(record.partition).or_insert(0);
        *end = (*end).max(record.offset + 1);
    }
    for record in after {
        let expected = next.entry(record.partition).or_insert(0);
        if record.offset != *expected {
            let (partition, offset) = (record.partition, record.offset);
            return Err(format!("partition {partition} resumed at {offset} instead of {expected}"));
        }
        *expected += 1;
    }
    Ok(format!("resumed with {} orders", after.len()))
}

/// Like [`resumes_exactly`], for a client that may reread uncommitted records. No offset may be
/// skipped, and none below its partition's entry in `committed` may be read again.
///
/// # Errors
/// Names the position.
pub fn resumes_without_skipping(
    before: &[ConsumedRecord],
    committed: &BTreeMap<i32, i64>,
    after: &[ConsumedRecord],
) -> CheckResult {
    let mut next: BTreeMap<i32, i64> = BTreeMap::new();
    for record in before {
        let end = next.entry(record.partition).or_insert(0);
        *end = (*end).max(record.offset + 1);
    }
    let ends = next.clone();
    let mut duplicates = BTreeSet::new();
    for record in after {
        let (partition, offset) = (record.partition, record.offset);
        let end = next.entry(partition).or_insert(0);
        if offset > *end {
            return Err(format!("partition {partition} resumed at {offset} instead of {end}"));
        }
        *end = (*end).max(offset + 1);
        if let Some(committed) = committed.get(&partition).filter(|it| offset < **it) {
            return Err(format!(
                "offset {offset} of partition {partition} was reread, committed up to {committed}"
            ));
        }
        if ends.get(&partition).is_some_and(|end| offset < *end) {
            duplicates.insert((partition, offset));
        }
    }
    let new: i64 = next.values().sum::<i64>() - ends.values().sum::<i64>();
    Ok(format!("resumed with {new} orders, {} duplicates", duplicates.len()))
}

/// Checks that headers, and timestamps if `with_timestamps` is set, are unchanged.
///
/// # Errors
/// Names the order.
pub fn headers_and_timestamps_match(
    sent: &[Order],
    read: &[ConsumedRecord],
    with_timestamps: bool,
) -> CheckResult {
    let by_number: BTreeMap<u64, &Order> = sent.iter().map(|order| (order.n, order)).collect();
    for record in read {
        let order = Order::parse_number(&record.value).and_then(|n| by_number.get(&n));
        let order = order.ok_or_else(|| format!("a record was never sent: {}", record.value))?;
        if order.headers != record.headers {
            return Err(format!("order {}: headers {:?}", order.n, record.headers));
        }
        if with_timestamps && order.timestamp.is_some_and(|sent| sent != record.timestamp) {
            return Err(format!("order {}: timestamp {}", order.n, record.timestamp));
        }
    }
    Ok(format!("{} records", read.len()))
}

/// Checks that each partition's offsets start at 0 without gaps, and that its records are in send
/// order.
///
/// # Errors
/// Names the position.
pub fn partitions_are_contiguous(read: &[ConsumedRecord]) -> CheckResult {
    let mut last: BTreeMap<i32, (i64, u64)> = BTreeMap::new();
    for record in read {
        let n = Order::parse_number(&record.value).ok_or("a value without a number")?;
        let (partition, offset) = (record.partition, record.offset);
        let expected = last.get(&partition).map_or(0, |(offset, _)| offset + 1);
        if offset != expected {
            return Err(format!("partition {partition}: {offset} was read, not {expected}"));
        }
        if let Some((_, before)) = last.insert(partition, (offset, n)).filter(|it| it.1 >= n) {
            return Err(format!("partition {partition}: order {n} is stored after {before}"));
        }
    }
    Ok(format!("{} partitions", last.len()))
}

/// Checks that no partition is empty. Returns the smallest and largest record count.
///
/// # Errors
/// Names the empty partition.
pub fn no_partition_is_empty(read: &[ConsumedRecord], partitions: i32) -> CheckResult {
    let mut counts: BTreeMap<i32, usize> = (0..partitions).map(|index| (index, 0)).collect();
    for record in read {
        *counts.entry(record.partition).or_insert(0) += 1;
    }
    match counts.iter().find(|(_, count)| **count == 0) {
        Some((partition, _)) => Err(format!("partition {partition} is empty: {counts:?}")),
        None => {
            let (min, max) = (counts.values().min(), counts.values().max());
            Ok(format!("{} to {} each", min.unwrap_or(&0), max.unwrap_or(&0)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(order: &Order, partition: i32, offset: i64) -> ConsumedRecord {
        ConsumedRecord {
            partition,
            offset,
            key: order.key.clone(),
            value: order.value.clone(),
            headers: order.headers.clone(),
            timestamp: order.timestamp.unwrap_or_default(),
        }
    }

    fn orders() -> Vec<Order> {
        (0..24).map(|n| Order::placed(n, 24, 0)).collect()
    }

    fn reads() -> Vec<ConsumedRecord> {
        orders().iter().zip(0..).map(|(order, offset)| read(order, 0, offset)).collect()
    }

    #[test]
    fn lost_order_is_reported() {
        let error = exactly_once(&orders(), &BTreeMap::new(), &reads()[..23]).unwrap_err();
        assert!(error.contains("order 23 was not"), "{error}");
    }

    #[test]
    fn duplicate_order_is_reported() {
        let mut reads = reads();
        reads.push(read(&orders()[3], 1, 0));
        let error = exactly_once(&orders(), &BTreeMap::new(), &reads).unwrap_err();
        assert!(error.contains("order 3 was read twice"), "{error}");
    }

    #[test]
    fn order_at_unacknowledged_position_is_reported() {
        let error = exactly_once(&orders(), &BTreeMap::from([(5, (0, 6))]), &reads()).unwrap_err();
        assert!(error.contains("order 5"), "{error}");
    }

    #[test]
    fn first_reads_drops_duplicates_without_hiding_losses() {
        let duplicates = [reads(), reads()].concat();
        assert_eq!(first_reads(&duplicates), reads());
        assert!(
            exactly_once(&orders(), &BTreeMap::new(), &first_reads(&duplicates[1..24])).is_err()
        );
    }

    #[test]
    fn reordering_within_a_key_is_reported() {
        let mut reads = reads();
        reads.swap(0, 2);
        let error = in_order_per_key(&[reads]).unwrap_err();
        assert!(error.contains("order-00000"), "{error}");
    }

    #[test]
    fn partition_with_two_readers_is_reported() {
        let error = one_reader_per_partition(&[reads(), reads()], 1).unwrap_err();
        assert!(error.contains("by 0 and 1"), "{error}");
    }

    #[test]
    fn gap_after_restart_is_reported() {
        let reads = reads();
        assert!(resumes_exactly(&reads[..5], &reads[5..]).is_ok());
        assert!(resumes_exactly(&reads[..5], &reads[6..]).is_err());
        assert!(resumes_exactly(&reads[..5], &reads[4..]).is_err());
    }

    #[test]
    fn at_least_once_allows_duplicates_and_reports_misplaced_orders() {
        let (orders, mut reads) = (orders(), reads());
        reads.push(read(&orders[3], 0, 24));
        let acked = BTreeMap::from([(3, (0, 24)), (4, (0, 4))]);
        assert_eq!(at_least_once(&orders, &acked, &reads).unwrap(), "24 of 24, 1 duplicates");
        let error = at_least_once(&orders, &BTreeMap::from([(4, (0, 24))]), &reads).unwrap_err();
        assert!(error.contains("order 4"), "{error}");
        let error = at_least_once(&orders, &acked, &reads[1..]).unwrap_err();
        assert!(error.contains("order 0 was not"), "{error}");
        reads.push(read(&orders[5], 0, 24));
        let error = at_least_once(&orders, &acked, &reads).unwrap_err();
        assert!(error.contains("both read"), "{error}");
    }

    #[test]
    fn rereading_after_restart_is_allowed_unless_committed() {
        let reads = reads();
        let check = |committed, after: &[ConsumedRecord]| {
            resumes_without_skipping(&reads[..5], &BTreeMap::from([(0, committed)]), after)
        };
        assert_eq!(check(5, &reads[5..]).unwrap(), "resumed with 19 orders, 0 duplicates");
        let repeated = [&reads[4..8], &reads[3..]].concat();
        assert_eq!(check(3, &repeated).unwrap(), "resumed with 19 orders, 2 duplicates");
        assert!(check(4, &repeated).unwrap_err().contains("committed up to 4"));
        assert!(check(0, &reads[6..]).is_err());
    }

    #[test]
    fn reordered_partition_is_reported() {
        let mut reads = reads();
        assert!(partitions_are_contiguous(&reads).is_ok());
        let value = std::mem::take(&mut reads[5].value);
        reads[5].value = std::mem::replace(&mut reads[6].value, value);
        let error = partitions_are_contiguous(&reads).unwrap_err();
        assert!(error.contains("order 5 is stored after 6"), "{error}");
    }

    #[test]
    fn changed_header_and_timestamp_are_reported() {
        let mut reads = reads();
        reads[7].timestamp += 1;
        assert!(headers_and_timestamps_match(&orders(), &reads, false).is_ok());
        assert!(headers_and_timestamps_match(&orders(), &reads, true).is_err());
        reads[7].headers.clear();
        assert!(headers_and_timestamps_match(&orders(), &reads, false).is_err());
    }
}
