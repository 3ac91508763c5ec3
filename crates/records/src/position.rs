//! Positions in a partition: `beginning`, `end`, `42`, `-10` or `@time`.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::OffsetSpec;
use client::{Admin, Isolation, TopicMetadata, TopicPartition};

use crate::{Error, Problem, ProblemKind, invalid};

/// The position at which to start in each partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// The log start offset.
    Beginning,
    /// The end of the log.
    End,
    /// An absolute offset.
    Offset(i64),
    /// This many records before the end.
    Last(i64),
    /// The first record at or after this time, in milliseconds since the Unix epoch.
    Time(i64),
    /// The first record that is at most this many milliseconds old.
    Ago(i64),
}

/// Parses a [`Start`], accepting the syntax of kcat and rpk.
pub fn parse(text: &str) -> Result<Start, Problem> {
    match text {
        "beginning" | "start" | "earliest" | "oldest" => return Ok(Start::Beginning),
        "end" | "latest" | "newest" => return Ok(Start::End),
        _ => {}
    }
    if let Some(age) = text.strip_prefix("@-").filter(|it| it.ends_with(char::is_alphabetic)) {
        let age = crds::Span(age.to_owned()).duration().map_err(invalid)?;
        return Ok(Start::Ago(age.as_millis().try_into().unwrap_or(i64::MAX)));
    }
    if let Some(time) = text.strip_prefix('@') {
        let is_date = time.len() == "2026-11-21".len() && time.matches('-').count() == 2;
        let midnight = if is_date { "T00:00:00Z" } else { "" };
        return parse_time(&format!("{time}{midnight}")).map(Start::Time);
    }
    if text.contains('+') {
        let hint = "`klamm group reset --shift-by` moves a group relative to its committed offsets";
        return Err(invalid("an offset has no sign").with_hint(hint));
    }
    let number = |text: &str| text.parse::<i64>().ok().filter(|number| *number >= 0);
    let start = match text.strip_prefix('-') {
        Some(count) => number(count).map(Start::Last),
        None => number(text).map(Start::Offset),
    };
    start.ok_or_else(|| {
        invalid(
            "expected beginning, end, an offset, -N (the last N of each partition), \
         @2026-11-21, @2026-11-21T09:00:00Z, @-1h or @milliseconds",
        )
    })
}

/// Parses a date, with or without a time, into milliseconds. Without an offset, it is in UTC.
pub fn parse_date_time(text: &str) -> Option<i64> {
    if text.as_bytes().get(4) != Some(&b'-') {
        return None;
    }
    let in_utc = |_| jiff::tz::Offset::UTC.to_timestamp(text.parse()?);
    text.parse::<jiff::Timestamp>().or_else(in_utc).map(jiff::Timestamp::as_millisecond).ok()
}

/// Parses a time given in milliseconds since the Unix epoch or in RFC 3339 format.
pub fn parse_time(text: &str) -> Result<i64, Problem> {
    if let Ok(ms) = text.parse::<i64>() {
        return if ms >= 0 { Ok(ms) } else { Err(invalid("the time must not be negative")) };
    }
    text.parse::<jiff::Timestamp>().map(jiff::Timestamp::as_millisecond).map_err(|_| {
        invalid(format!(
            "invalid time {text:?}: expected a time such as 2026-11-21T09:00:00Z, or milliseconds \
             since 1970"
        ))
    })
}

/// Returns the current metadata of a topic.
pub async fn find_topic(admin: &Admin, name: &str) -> Result<TopicMetadata, Error> {
    if let Some(topic) = admin.topics(Some(&[name.to_owned()])).await?.topics.remove(name) {
        return Ok(topic);
    }
    // This lookup fails if the topic was refused for another reason, such as a missing ACL.
    let cluster = admin.cluster();
    cluster.invalidate_cache();
    cluster.retry(async || cluster.topics([name].into()).await).await?.remove(name).ok_or_else(
        || {
            Error::with_hint(
                ProblemKind::NotFound,
                format!("topic {name} does not exist"),
                "list topics with `klamm topic list`, or create one with `klamm topic create`",
            )
        },
    )
}

/// Returns the partitions of `topic`, limited to `only` unless that is empty.
pub async fn partitions(
    admin: &Admin,
    topic: &str,
    only: &[i32],
) -> Result<BTreeSet<TopicPartition>, Error> {
    let metadata = find_topic(admin, topic).await?;
    if let Some(missing) = only.iter().find(|index| !metadata.partitions.contains_key(*index)) {
        let last = metadata.partitions.len().saturating_sub(1);
        return Err(Error::with_hint(
            ProblemKind::NotFound,
            format!("topic {topic} has no partition {missing}"),
            format!("its partitions are 0 to {last}"),
        ));
    }
    let indexes =
        metadata.partitions.keys().filter(|index| only.is_empty() || only.contains(index));
    Ok(indexes.map(|index| TopicPartition::new(topic, *index)).collect())
}

/// Resolves `start` to an offset in each partition. An absolute offset is not checked against the
/// log's range.
pub async fn resolve(
    admin: &Admin,
    start: Start,
    partitions: &BTreeSet<TopicPartition>,
    isolation: Isolation,
) -> Result<BTreeMap<TopicPartition, i64>, Error> {
    Ok(match start {
        Start::Beginning => {
            admin.offsets_or_end(OffsetSpec::Earliest, partitions, isolation).await?
        }
        Start::End => admin.offsets_or_end(OffsetSpec::Latest, partitions, isolation).await?,
        Start::Time(timestamp) => {
            admin.offsets_or_end(OffsetSpec::Time(timestamp), partitions, isolation).await?
        }
        Start::Ago(ms) => {
            let timestamp = admin.cluster().world().clock.wall_ms().saturating_sub(ms).max(0);
            admin.offsets_or_end(OffsetSpec::Time(timestamp), partitions, isolation).await?
        }
        Start::Offset(offset) => partitions.iter().map(|p| (p.clone(), offset)).collect(),
        Start::Last(count) => {
            let starts = admin.offsets_or_end(OffsetSpec::Earliest, partitions, isolation).await?;
            let ends = admin.offsets_or_end(OffsetSpec::Latest, partitions, isolation).await?;
            let last_offset = |(partition, end): (TopicPartition, i64)| {
                let start = starts.get(&partition).copied().unwrap_or(0);
                (partition, (end - count).max(start))
            };
            ends.into_iter().map(last_offset).collect()
        }
    })
}

/// Clamps each offset to the range between its partition's log start and end offsets.
pub async fn clamp_to_log(
    admin: &Admin,
    offsets: BTreeMap<TopicPartition, i64>,
) -> Result<BTreeMap<TopicPartition, i64>, Error> {
    let selected: BTreeSet<_> = offsets.keys().cloned().collect();
    let starts =
        admin.list_offsets(OffsetSpec::Earliest, &selected, Isolation::Uncommitted).await?;
    let ends = admin.list_offsets(OffsetSpec::Latest, &selected, Isolation::Uncommitted).await?;
    let clamp = |(partition, offset): (TopicPartition, i64)| {
        let start = starts.get(&partition).map_or(0, |listed| listed.offset);
        let end = ends.get(&partition).map_or(offset, |listed| listed.offset);
        (partition, offset.clamp(start, end.max(start)))
    };
    Ok(offsets.into_iter().map(clamp).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kcat_and_rpk_start_positions_are_parsed() {
        for (text, start) in [
            ("beginning", Start::Beginning),
            ("start", Start::Beginning),
            ("end", Start::End),
            ("0", Start::Offset(0)),
            ("42", Start::Offset(42)),
            ("-10", Start::Last(10)),
            ("@1700000000000", Start::Time(1_700_000_000_000)),
            ("@1970-01-01T00:00:01Z", Start::Time(1000)),
            ("@1970-01-02", Start::Time(86_400_000)),
            ("@-1h", Start::Ago(3_600_000)),
        ] {
            assert_eq!(parse(text), Ok(start), "{text}");
        }
        for bad in
            ["", "begin", "+1", "--1", "1.5", "@", "@yesterday", "@-5", "9999999999999999999"]
        {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
