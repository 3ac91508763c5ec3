//! A position in the partitions of one topic, as text: `TOPIC_ID~PARTITION-OFFSET~…`.
//!
//! It is all the state of a read, so any replica of the console can continue it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use client::admin::OffsetSpec;
use client::{Admin, Isolation, TopicPartition};
use hyper::StatusCode;
use records::position::{self, Start};
use wire::Uuid;

use crate::http::Request;
use crate::problem::{Problem, Result};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub(crate) topic_id: Uuid,
    /// The next offset to read, by partition.
    pub(crate) offsets: BTreeMap<i32, i64>,
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.topic_id)?;
        self.offsets.iter().try_for_each(|(partition, offset)| write!(f, "~{partition}-{offset}"))
    }
}

impl Cursor {
    pub(crate) fn parse(text: &str) -> std::result::Result<Self, String> {
        let mut parts = text.split('~');
        let topic_id = parts.next().and_then(|it| it.parse().ok());
        let offsets = parts.map(|it| {
            let (partition, offset) = it.split_once('-')?;
            Some((partition.parse().ok()?, offset.parse().ok().filter(|it| *it >= 0)?))
        });
        let parsed =
            topic_id.zip(offsets.collect::<Option<BTreeMap<_, _>>>().filter(|it| !it.is_empty()));
        parsed
            .map(|(topic_id, offsets)| Self { topic_id, offsets })
            .ok_or_else(|| "expected the cursor of an earlier response".to_owned())
    }

    pub(crate) fn positions(&self, topic: &str) -> BTreeMap<TopicPartition, i64> {
        self.offsets
            .iter()
            .map(|(index, offset)| (TopicPartition::new(topic, *index), *offset))
            .collect()
    }

    pub(crate) fn with_positions(&self, positions: BTreeMap<TopicPartition, i64>) -> Self {
        Self {
            topic_id: self.topic_id,
            offsets: positions.into_iter().map(|(it, offset)| (it.partition, offset)).collect(),
        }
    }

    /// The start of all partitions of a topic.
    pub(crate) async fn earliest(admin: &Admin, topic: &str) -> Result<Self> {
        let (topic_id, partitions) = (
            position::find_topic(admin, topic).await?.id,
            position::partitions(admin, topic, &[]).await?,
        );
        let positions =
            admin.offsets_or_end(OffsetSpec::Earliest, &partitions, Isolation::Uncommitted).await?;
        Ok(Self { topic_id, offsets: BTreeMap::new() }.with_positions(positions))
    }

    /// The start or end of the same partitions.
    pub(crate) async fn bound(
        &self,
        admin: &Admin,
        topic: &str,
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> Result<Self> {
        let partitions = self.positions(topic).into_keys().collect();
        Ok(self.with_positions(admin.offsets_or_end(spec, &partitions, isolation).await?))
    }

    /// Fails unless the cursor belongs to the topic as it is now. Returns the topic's partitions.
    pub(crate) async fn check(&self, admin: &Admin, topic: &str) -> Result<BTreeSet<i32>> {
        let metadata = position::find_topic(admin, topic).await?;
        if metadata.id != self.topic_id
            || self.offsets.keys().any(|it| !metadata.partitions.contains_key(it))
        {
            let cause = format_args!(
                "the cursor is not one of topic {topic}, which may have been created again"
            );
            return Err(Problem::new(StatusCode::GONE, cause));
        }
        Ok(metadata.partitions.into_keys().collect())
    }

    /// Finds where a read starts: at its cursor, at the offsets of its `group`, at `from`, or at `default`.
    /// Without `partition`, a partition that the cursor lacks is new, and is read from its start.
    pub(crate) async fn of_request(
        admin: &Admin,
        topic: &str,
        request: &Request,
        default: Start,
    ) -> Result<Self> {
        let only = Vec::from_iter(request.number::<i32>("partition")?);
        let resumed = request
            .header("last-event-id")
            .map(Self::parse)
            .transpose()
            .map_err(Problem::invalid)?;
        let isolation = isolation_of(request);
        if let Some(mut cursor) = resumed.or(request.parse_with("cursor", Self::parse)?) {
            cursor.add_new_partitions(admin, topic, only.is_empty()).await?;
            return Ok(cursor);
        }
        let (from, topic_id) = (
            request.parse_with("from", position::parse)?,
            position::find_topic(admin, topic).await?.id,
        );
        let partitions = position::partitions(admin, topic, &only).await?;
        let mut positions =
            position::resolve(admin, from.unwrap_or(default), &partitions, isolation).await?;
        if matches!(from, Some(Start::Offset(_))) {
            positions = position::clamp_to_log(admin, positions).await?;
        }
        if let Ok(group) = request.required("group") {
            let committed = admin.fetch_offsets(group).await?.into_iter();
            positions.extend(
                committed.filter(|(it, _)| partitions.contains(it)).map(|(it, at)| (it, at.offset)),
            );
        }
        Ok(Self { topic_id, offsets: BTreeMap::new() }.with_positions(positions))
    }

    /// Checks the cursor, and with `wants_all` extends it to all partitions.
    pub(crate) async fn add_new_partitions(
        &mut self,
        admin: &Admin,
        topic: &str,
        wants_all: bool,
    ) -> Result<()> {
        let all = self.check(admin, topic).await?.into_iter();
        let added: BTreeSet<_> = all
            .filter(|it| wants_all && !self.offsets.contains_key(it))
            .map(|it| TopicPartition::new(topic, it))
            .collect();
        if !added.is_empty() {
            let starts =
                admin.offsets_or_end(OffsetSpec::Earliest, &added, Isolation::Uncommitted).await?;
            self.offsets.extend(starts.into_iter().map(|(it, offset)| (it.partition, offset)));
        }
        Ok(())
    }
}

pub(crate) fn isolation_of(request: &Request) -> Isolation {
    if request.flag("uncommitted") { Isolation::Uncommitted } else { Isolation::Committed }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_survives_its_text_form() {
        let cursor =
            Cursor { topic_id: Uuid([0xfb; 16]), offsets: [(0, 7), (12, i64::MAX)].into() };
        assert_eq!(Cursor::parse(&cursor.to_string()), Ok(cursor.clone()));
        for suffix in ["", "~", "~1", "~1--2", "~a-1"] {
            assert!(Cursor::parse(&format!("{}{suffix}", cursor.topic_id)).is_err(), "{suffix}");
        }
    }
}
