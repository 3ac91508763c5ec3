//! Validates the topology of a streams group, and derives its tasks and internal topics.

use std::collections::{BTreeMap, BTreeSet};

use wire::consumer_offsets::StreamsGroupTopologyValue;
use wire::consumer_offsets::streams_group_topology::value::{
    CopartitionGroup, Subtopology, TopicConfig, TopicInfo,
};
use wire::create_topics::request::{CreatableTopic, CreatableTopicConfig};
use wire::streams_group_heartbeat::request;
use wire::{Message, Str};

use crate::metadata::{Image, check_topic_name, is_internal};

const MAX_SUBTOPOLOGIES: usize = 1000;
const MAX_ID_BYTES: usize = 64;
const MAX_TASKS: i64 = 50_000;
/// The maximum number of passes that propagate partition counts along chains of repartition topics.
const MAX_PASSES: usize = 64;

/// The status codes of StreamsGroupHeartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StatusCode {
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
}

type Problem = (StatusCode, String);
type Counts = BTreeMap<Str, i32>;

/// A valid topology.
#[derive(Debug, Default)]
pub(super) struct Topology {
    pub(super) value: StreamsGroupTopologyValue,
    /// The subtopology that reads each topic.
    pub(super) readers: BTreeMap<Str, Str>,
    /// Estimated memory, including the layout.
    pub(super) bytes: usize,
}

/// The partition counts of a topology, resolved against the topics that exist.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Layout {
    /// The partition count of each source and internal topic, if they can be derived.
    pub(super) partitions: Counts,
    /// The reason why tasks cannot be assigned, if any.
    pub(super) problem: Option<Problem>,
}

impl Layout {
    pub(super) fn task_count(&self, subtopology: &Subtopology) -> i32 {
        if self.problem.is_some() { 0 } else { max_input(subtopology, &self.partitions) }
    }
}

pub(super) fn inputs(subtopology: &Subtopology) -> impl Iterator<Item = &Str> {
    subtopology
        .source_topics
        .iter()
        .chain(subtopology.repartition_source_topics.iter().map(|it| &it.name))
}

fn max_input(subtopology: &Subtopology, counts: &Counts) -> i32 {
    inputs(subtopology).filter_map(|name| counts.get(name).copied()).max().unwrap_or(0)
}

/// Reports the topics that do not exist, if there are any.
fn require_topics<'a>(
    names: impl Iterator<Item = &'a Str>,
    image: &Image,
    code: StatusCode,
) -> Result<(), Problem> {
    let missing: BTreeSet<&str> =
        names.map(Str::as_str).filter(|it| image.topic(it).is_none()).collect();
    let shown = missing.iter().take(10).copied().collect::<Vec<_>>().join(", ");
    match missing.len() {
        0 => Ok(()),
        1..=10 => Err((code, format!("missing topics: {shown}"))),
        count => Err((code, format!("missing topics: {shown} and {} more", count - 10))),
    }
}

impl Topology {
    pub(super) fn from_request(
        topology: &request::Topology,
        max_bytes: usize,
    ) -> Result<Self, String> {
        let info = |it: &request::TopicInfo| TopicInfo {
            name: it.name.clone(),
            partitions: it.partitions,
            replication_factor: it.replication_factor,
            topic_configs: it
                .topic_configs
                .iter()
                .map(|it| TopicConfig {
                    key: it.key.clone(),
                    value: it.value.clone(),
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        };
        let copartition = |it: &request::CopartitionGroup| CopartitionGroup {
            source_topics: it.source_topics.clone(),
            repartition_source_topics: it.repartition_source_topics.clone(),
            ..Default::default()
        };
        let subtopologies = topology.subtopologies.iter().map(|it| Subtopology {
            subtopology_id: it.subtopology_id.clone(),
            source_topics: it.source_topics.clone(),
            source_topic_regex: it.source_topic_regex.clone(),
            state_changelog_topics: it.state_changelog_topics.iter().map(info).collect(),
            repartition_sink_topics: it.repartition_sink_topics.clone(),
            repartition_source_topics: it.repartition_source_topics.iter().map(info).collect(),
            copartition_groups: it.copartition_groups.iter().map(copartition).collect(),
            ..Default::default()
        });
        let value = StreamsGroupTopologyValue {
            epoch: topology.epoch,
            subtopologies: subtopologies.collect(),
            ..Default::default()
        };
        // The decoded copy does not keep the request's frame in memory.
        let encoded = value.to_bytes(0).ok().filter(|it| it.len() <= max_bytes);
        let copy = encoded.and_then(|it| Message::decode_exact(it, 0).ok());
        Self::new(copy.ok_or_else(|| format!("the topology exceeds {max_bytes} bytes"))?)
    }

    pub(super) fn new(mut value: StreamsGroupTopologyValue) -> Result<Self, String> {
        let subtopologies = &mut value.subtopologies;
        if subtopologies.len() > MAX_SUBTOPOLOGIES {
            return Err(format!("a topology may have at most {MAX_SUBTOPOLOGIES} subtopologies"));
        }
        subtopologies.sort_by(|a, b| a.subtopology_id.cmp(&b.subtopology_id));
        if let Some(pair) =
            subtopologies.windows(2).find(|it| it[0].subtopology_id == it[1].subtopology_id)
        {
            return Err(format!("duplicate subtopology {:?}", pair[0].subtopology_id));
        }
        let mut readers = BTreeMap::new();
        for it in &*subtopologies {
            check(it).map_err(|cause| format!("subtopology {:?}: {cause}", it.subtopology_id))?;
            readers.extend(inputs(it).map(|name| (name.clone(), it.subtopology_id.clone())));
        }
        let bytes = 8 * value.to_bytes(0).map_or(0, |it| it.len());
        let topology = Self { value, readers, bytes };
        match topology.input_counts(|_| 1, |_| None).iter().find(|(_, count)| **count == 0) {
            Some((name, _)) => {
                Err(format!("no source topic leads to the repartition topic {name}"))
            }
            None => Ok(topology),
        }
    }

    pub(super) fn index_of(&self, id: &Str) -> Option<usize> {
        self.value.subtopologies.binary_search_by(|it| it.subtopology_id.cmp(id)).ok()
    }

    fn sources(&self) -> impl Iterator<Item = &Str> {
        self.value.subtopologies.iter().flat_map(|it| &it.source_topics)
    }

    fn internal_topics(&self) -> impl Iterator<Item = &TopicInfo> {
        self.value
            .subtopologies
            .iter()
            .flat_map(|it| it.repartition_source_topics.iter().chain(&it.state_changelog_topics))
    }

    /// Returns the partition counts of the source and repartition topics. A repartition topic
    /// without a declared count gets the task count of the largest subtopology that writes to it.
    /// If the topic exists and is not copartitioned, any count works, so it keeps its existing one.
    fn input_counts(
        &self,
        source_count: impl Fn(&str) -> i32,
        existing: impl Fn(&str) -> Option<i32>,
    ) -> Counts {
        let repartitions =
            self.value.subtopologies.iter().flat_map(|it| &it.repartition_source_topics);
        let mut counts: Counts = repartitions.map(|it| (it.name.clone(), it.partitions)).collect();
        counts.extend(self.sources().map(|name| (name.clone(), source_count(name))));
        let copartitioned: BTreeSet<&Str> = self
            .value
            .subtopologies
            .iter()
            .flat_map(|it| {
                let indexes =
                    it.copartition_groups.iter().flat_map(|group| &group.repartition_source_topics);
                indexes.map(|index| &it.repartition_source_topics[*index as usize].name)
            })
            .collect();
        for (name, count) in
            counts.iter_mut().filter(|it| *it.1 == 0 && !copartitioned.contains(it.0))
        {
            *count = existing(name).unwrap_or(0);
        }
        let flexible: BTreeSet<Str> =
            counts.iter().filter(|it| *it.1 == 0).map(|it| it.0.clone()).collect();
        for _ in 0..MAX_PASSES {
            let mut has_changed = false;
            for subtopology in &self.value.subtopologies {
                let tasks = max_input(subtopology, &counts);
                for sink in
                    subtopology.repartition_sink_topics.iter().filter(|it| flexible.contains(*it))
                {
                    if counts[sink] < tasks {
                        counts.insert(sink.clone(), tasks);
                        has_changed = true;
                    }
                }
            }
            if !has_changed {
                break;
            }
        }
        counts
    }

    fn partition_counts(&self, image: &Image) -> Result<Counts, Problem> {
        let incorrect = |message| (StatusCode::IncorrectlyPartitionedTopics, message);
        let actual = |name: &str| image.topic(name).map(|it| it.partitions.len() as i32);
        require_topics(self.sources(), image, StatusCode::MissingSourceTopics)?;
        let mut counts = self.input_counts(|name| actual(name).unwrap_or(0), actual);
        let mut total = 0;
        for subtopology in &self.value.subtopologies {
            for group in &subtopology.copartition_groups {
                copartition(subtopology, group, &mut counts).map_err(incorrect)?;
            }
            let tasks = max_input(subtopology, &counts);
            total += i64::from(tasks);
            for changelog in &subtopology.state_changelog_topics {
                // A source topic that serves as a changelog keeps its count.
                counts.entry(changelog.name.clone()).or_insert(tasks);
            }
        }
        if total > MAX_TASKS {
            return Err(incorrect(format!(
                "the topology has {total} tasks; the limit is {MAX_TASKS}"
            )));
        }
        for (name, expected) in &counts {
            if let Some(actual_count) = actual(name).filter(|it| it != expected) {
                return Err(incorrect(format!(
                    "the internal topic {name} has {actual_count} partitions and needs {expected}"
                )));
            }
        }
        Ok(counts)
    }

    pub(super) fn layout(&self, image: &Image) -> Layout {
        match self.partition_counts(image) {
            Ok(partitions) => {
                let problem =
                    require_topics(partitions.keys(), image, StatusCode::MissingInternalTopics)
                        .err();
                Layout { partitions, problem }
            }
            Err(problem) => Layout { partitions: Counts::new(), problem: Some(problem) },
        }
    }

    pub(super) fn missing_internal_topics(
        &self,
        layout: &Layout,
        image: &Image,
    ) -> Vec<CreatableTopic> {
        if !matches!(layout.problem, Some((StatusCode::MissingInternalTopics, _))) {
            return Vec::new();
        }
        let mut distinct = BTreeSet::new();
        let missing = self
            .internal_topics()
            .filter(|it| image.topic(&it.name).is_none() && distinct.insert(&it.name));
        let topics = missing.map(|it| CreatableTopic {
            name: it.name.clone(),
            num_partitions: layout.partitions[&it.name],
            replication_factor: if it.replication_factor == 0 { -1 } else { it.replication_factor },
            configs: it
                .topic_configs
                .iter()
                .map(|it| CreatableTopicConfig {
                    name: it.key.clone(),
                    value: Some(it.value.clone()),
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        });
        topics.collect()
    }
}

fn check(subtopology: &Subtopology) -> Result<(), String> {
    let Subtopology {
        source_topics,
        repartition_source_topics: repartitions,
        state_changelog_topics: changelogs,
        ..
    } = subtopology;
    let outputs = changelogs.iter().map(|it| &it.name).chain(&subtopology.repartition_sink_topics);
    for name in inputs(subtopology).chain(outputs) {
        check_topic_name(name).map_err(|error| error.to_string())?;
        if is_internal(name) {
            return Err(format!("{name} is an internal topic of the broker"));
        }
    }
    let within = |indexes: &[i16], len| {
        indexes.iter().all(|it| usize::try_from(*it).is_ok_and(|it| it < len))
    };
    let is_valid = |it: &CopartitionGroup| {
        within(&it.source_topics, source_topics.len())
            && within(&it.repartition_source_topics, repartitions.len())
    };
    let cause = if subtopology.subtopology_id.len() > MAX_ID_BYTES {
        &format!("its id is longer than {MAX_ID_BYTES} bytes")
    } else if !subtopology.source_topic_regex.is_empty() {
        "patterns for source topics are not supported; hint: use group.protocol=classic"
    } else if inputs(subtopology).next().is_none() {
        "it reads no topic"
    } else if changelogs.iter().any(|it| it.partitions != 0) {
        "a changelog topic must not declare a partition count"
    } else if repartitions.iter().any(|it| it.partitions < 0) {
        "a repartition topic has a negative partition count"
    } else if !subtopology.copartition_groups.iter().all(is_valid) {
        "a copartition group has a topic index that is out of range"
    } else {
        return Ok(());
    };
    Err(cause.to_owned())
}

/// Gives the topics of a copartition group the same partition count. Only the counts of repartition
/// topics without a declared count can be changed.
fn copartition(
    subtopology: &Subtopology,
    group: &CopartitionGroup,
    counts: &mut Counts,
) -> Result<(), String> {
    let repartitions = group
        .repartition_source_topics
        .iter()
        .map(|index| &subtopology.repartition_source_topics[*index as usize]);
    let sources =
        group.source_topics.iter().map(|index| &subtopology.source_topics[*index as usize]);
    let mut fixed =
        sources.chain(repartitions.clone().filter(|it| it.partitions > 0).map(|it| &it.name));
    let count = match fixed.next() {
        Some(first) => match fixed.find(|it| counts[*it] != counts[first]) {
            Some(other) => {
                return Err(format!(
                    "{first} and {other} must be copartitioned, but have {} and {} partitions",
                    counts[first], counts[other]
                ));
            }
            None => counts[first],
        },
        None => repartitions.clone().map(|it| counts[&it.name]).max().unwrap_or(0),
    };
    counts.extend(repartitions.map(|it| (it.name.clone(), count)));
    Ok(())
}
