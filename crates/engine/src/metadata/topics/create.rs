//! The controller's decision for CreateTopics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{ConfigDescription, ConfigError, Properties, Settings};

use crate::ids::{BrokerId, TopicId};
use crate::metadata::capacity::Disks;
use crate::metadata::decision::Decision;
use crate::metadata::image::{Image, NameHistory};
use crate::metadata::internal::is_internal;
use crate::metadata::names::{TopicNameError, check_topic_name, metric_name};
use crate::metadata::partitions::{candidates_for, new_partitions, validate_assignment};
use crate::metadata::placement::{assign_replicas, lead_in_rack, lead_with_room, placement_start};
use crate::metadata::record::{Record, Resource};

use super::{
    MAX_PARTITIONS_PER_REQUEST, PartitionBudget, TooManyPartitions, TopicCreation,
    count_occurrences,
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    pub name: String,
    /// The number of partitions, or -1 for `num.partitions`.
    pub partitions: i32,
    /// The replication factor, or -1 for `default.replication.factor`.
    pub replication_factor: i16,
    /// An explicit replica assignment. If there is one, the two numbers above must be -1.
    pub assignments: Vec<Assignment>,
    /// The configuration overrides.
    pub configs: Vec<(String, Option<String>)>,
    /// Random bits from which the topic ID is derived.
    pub random_bits: [u64; 2],
}

/// A client's replica assignment for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// The partition index.
    pub partition: i32,
    /// The replicas, preferred leader first.
    pub brokers: Vec<i32>,
}

/// A topic that was created or, with `validate_only`, would be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    pub id: TopicId,
    /// The number of partitions.
    pub partitions: i32,
    pub replication_factor: i16,
    /// All of the topic's settings (from version 5, KIP-525).
    pub configs: Vec<ConfigDescription>,
}

/// The reason a topic was not created.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CreateTopicError {
    #[error("duplicate topic in the request")]
    Duplicate,
    #[error("{0}")]
    InvalidRequest(&'static str),
    #[error(transparent)]
    Name(#[from] TopicNameError),
    #[error("topic {name} already exists")]
    AlreadyExists { name: String },
    #[error("the number of partitions must be at least 1, or -1 for the default; found {found}")]
    InvalidPartitions {
        /// The requested number of partitions.
        found: i32,
    },
    #[error(
        "invalid replication factor {found}: {brokers} broker(s) can accept new replicas; hint: \
         use a value from 1 to the number of brokers, or -1 for the default"
    )]
    ReplicationFactor {
        /// The requested replication factor.
        found: i16,
        /// The number of brokers that can accept replicas, or 0 if none of them is active and could
        /// lead.
        brokers: usize,
    },
    #[error("{0}")]
    InvalidAssignment(String),
    #[error(transparent)]
    TooManyPartitions(#[from] TooManyPartitions),
    #[error("null value for topic setting {key}")]
    NullConfig {
        /// The setting's name.
        key: String,
    },
    #[error(transparent)]
    Config(#[from] ConfigError),
}

/// The partitions, names and IDs that earlier topics of the same request have used.
struct RequestState {
    budget: PartitionBudget,
    /// The topic names, keyed by their form in metrics.
    metric_names: BTreeMap<String, String>,
    /// The topic names, keyed by their lowercase form, if the file system ignores case.
    lowercase: Option<BTreeMap<String, String>>,
    ids: BTreeSet<TopicId>,
}

impl RequestState {
    fn new(image: &Image, settings: &Settings, disks: &Disks) -> Self {
        Self {
            budget: PartitionBudget::new(image, settings),
            metric_names: BTreeMap::new(),
            lowercase: disks.ignores_case.then(BTreeMap::new),
            ids: BTreeSet::new(),
        }
    }
}

impl TopicCreation<'_> {
    /// Decides all topics of one CreateTopics request together. Returns one result per name, in
    /// request order, and a name that is listed twice appears once. With `validate_only`, returns
    /// the same reply without records.
    pub fn create_topics(
        &self,
        topics: Vec<NewTopic>,
        validate_only: bool,
    ) -> Decision<Vec<(String, Result<CreatedTopic, CreateTopicError>)>> {
        self.create_topics_on(topics, validate_only, &Disks::default())
    }

    /// Like [`Self::create_topics`], but avoids full brokers. For a case-insensitive file system, it
    /// also rejects names that differ from another topic's only in case.
    pub fn create_topics_on(
        &self,
        topics: Vec<NewTopic>,
        validate_only: bool,
        disks: &Disks,
    ) -> Decision<Vec<(String, Result<CreatedTopic, CreateTopicError>)>> {
        let mut occurrences = count_occurrences(topics.iter().map(|topic| topic.name.clone()));
        let mut state = RequestState::new(self.image, self.settings, disks);
        let mut decision = Decision::reply_only(Vec::with_capacity(occurrences.len()));
        for topic in topics {
            let result = match occurrences.remove(&topic.name) {
                None => continue,
                Some(1) => {
                    self.create_topic(&topic, disks, &mut state).map(|(records, created)| {
                        decision.records.extend(records);
                        created
                    })
                }
                Some(_) => Err(CreateTopicError::Duplicate),
            };
            decision.reply.push((topic.name, result));
        }
        decision.unless_validate_only(validate_only)
    }

    fn create_topic(
        &self,
        topic: &NewTopic,
        disks: &Disks,
        state: &mut RequestState,
    ) -> Result<(Vec<Record>, CreatedTopic), CreateTopicError> {
        if self.incarnations.awaits_restore() {
            let reason =
                "the cluster is waiting to restore its topics from the bucket; try again soon";
            return Err(CreateTopicError::InvalidRequest(reason));
        }
        if self.image.is_read_only_copy() && !is_internal(&topic.name) {
            let reason = "cannot create topics in a cluster that is a read-only copy";
            return Err(CreateTopicError::InvalidRequest(reason));
        }
        self.check_new_name(&topic.name, state)?;
        let overrides = overrides(&topic.configs)?;
        self.settings.validate_topic(&overrides)?;
        let id = self.unused_id(topic.random_bits, state);
        let replicas = self.new_replicas(topic, id, disks)?;
        state.budget.reserve(replicas.len())?;
        let is_unused = state.ids.insert(id) && self.image.topic_by_id(id).is_none();
        assert!(is_unused && self.image.topic(&topic.name).is_none(), "the name and ID are new");
        if let Some(names) = &mut state.lowercase {
            names.insert(topic.name.to_ascii_lowercase(), topic.name.clone());
        }
        state.metric_names.insert(metric_name(&topic.name), topic.name.clone());

        let name: Arc<str> = topic.name.as_str().into();
        let created = CreatedTopic {
            id,
            partitions: i32::try_from(replicas.len()).expect("within the per-request limit"),
            replication_factor: i16::try_from(replicas[0].len())
                .expect("replica counts fit in 16 bits"),
            configs: self.settings.describe_topic(&overrides),
        };
        let mut records = vec![Record::Topic { id, name: name.clone() }];
        if self.image.is_log_name_taken(&name) {
            // With the ID, the log name stays within the length of a topic name.
            let log_name = format!("{name:.226}.{id}").into();
            let history = NameHistory {
                log_name,
                former_names: Vec::new(),
                returned_at_ms: None,
                deletion: None,
            };
            records.push(Record::RenameTopic {
                id,
                name: name.clone(),
                history: Some(Arc::new(history)),
            });
        }
        records.extend(overrides.iter().map(|(key, value)| Record::Config {
            resource: Resource::Topic(name.clone()),
            key: key.as_str().into(),
            value: Some(value.as_str().into()),
        }));
        records.extend(new_partitions(self.image, id, 0, replicas));
        Ok((records, created))
    }

    /// Checks that a topic could be created with this name.
    pub(super) fn check_unused_name(
        &self,
        name: &str,
        disks: &Disks,
    ) -> Result<(), CreateTopicError> {
        self.check_new_name(name, &RequestState::new(self.image, self.settings, disks))
    }

    fn check_new_name(&self, name: &str, state: &RequestState) -> Result<(), CreateTopicError> {
        if name == "__cluster_metadata" {
            return Err(CreateTopicError::InvalidRequest(
                "the name __cluster_metadata is reserved",
            ));
        }
        check_topic_name(name)?;
        if self.image.topic(name).is_some() {
            return Err(CreateTopicError::AlreadyExists { name: name.to_owned() });
        }
        let existing = |is_same: &dyn Fn(&str) -> bool| {
            self.image.similar_names(name).find(|it| is_same(it)).map(str::to_owned)
        };
        let case_collision = state.lowercase.as_ref().and_then(|names| {
            names
                .get(&name.to_ascii_lowercase())
                .cloned()
                .or_else(|| existing(&|it| it.eq_ignore_ascii_case(name)))
        });
        if let Some(existing) = case_collision.filter(|existing| existing != name) {
            return Err(TopicNameError::CaseCollision { name: name.to_owned(), existing }.into());
        }
        let normalized = metric_name(name);
        match state
            .metric_names
            .get(&normalized)
            .cloned()
            .or_else(|| existing(&|it| metric_name(it) == normalized))
        {
            Some(existing) => Err(CreateTopicError::Name(TopicNameError::Collision {
                name: name.to_owned(),
                existing,
            })),
            None => Ok(()),
        }
    }

    /// Derives an unused version 4 UUID from random bits. IDs that start with `-` are skipped,
    /// because Kafka's tools would parse them as an option.
    fn unused_id(&self, random_bits: [u64; 2], state: &RequestState) -> TopicId {
        let mut bits = (u128::from(random_bits[0]) << 64) | u128::from(random_bits[1]);
        loop {
            bits = bits & !(0xf << 76) & !(0b11 << 62) | (0x4 << 76) | (0b10 << 62);
            let id = wire::Uuid(bits.to_be_bytes());
            let is_taken = self.image.topic_by_id(id).is_some() || state.ids.contains(&id);
            if !is_taken && !id.to_string().starts_with('-') {
                return id;
            }
            bits = bits.wrapping_add((1 << 122) + 1);
        }
    }

    /// Returns the replicas of each partition of a new topic, either as requested or by automatic
    /// placement.
    fn new_replicas(
        &self,
        topic: &NewTopic,
        id: TopicId,
        disks: &Disks,
    ) -> Result<Vec<Vec<BrokerId>>, CreateTopicError> {
        if !topic.assignments.is_empty() {
            return self.assigned_replicas(topic);
        }
        let broker = &self.settings.broker;
        let partitions = match topic.partitions {
            -1 => broker.num_partitions,
            partitions => partitions,
        };
        let replication_factor = match topic.replication_factor {
            -1 => broker.default_replication_factor,
            replication_factor => replication_factor,
        };
        let partitions = usize::try_from(partitions)
            .ok()
            .filter(|partitions| *partitions > 0)
            .ok_or(CreateTopicError::InvalidPartitions { found: partitions })?;
        let replicas = usize::try_from(replication_factor).unwrap_or(0);
        let candidates = candidates_for(self.image, replicas, disks);
        if !(1..=candidates.len()).contains(&replicas) {
            let (found, brokers) = (replication_factor, candidates.len());
            return Err(CreateTopicError::ReplicationFactor { found, brokers });
        }
        // Reject this before placement, which allocates memory for each partition.
        if partitions > MAX_PARTITIONS_PER_REQUEST {
            return Err(CreateTopicError::TooManyPartitions(TooManyPartitions {
                found: partitions,
                limit: MAX_PARTITIONS_PER_REQUEST,
                hint: "split them across several requests",
            }));
        }
        let mut assignment =
            assign_replicas(&candidates, partitions, replicas, placement_start(id));
        lead_with_room(&mut assignment, &disks.nearly_full);
        if let Some((_, Some(rack))) = topic.configs.iter().find(|it| it.0 == "klamm.leader.rack") {
            lead_in_rack(&mut assignment, &candidates, rack.trim());
        }
        Ok(assignment)
    }

    fn assigned_replicas(&self, topic: &NewTopic) -> Result<Vec<Vec<BrokerId>>, CreateTopicError> {
        if topic.replication_factor != -1 || topic.partitions != -1 {
            return Err(CreateTopicError::InvalidRequest(
                "the number of partitions and the replication factor must be -1 when a replica \
                 assignment is given",
            ));
        }
        let assignments: BTreeMap<i32, &[i32]> = topic
            .assignments
            .iter()
            .map(|assignment| (assignment.partition, &*assignment.brokers))
            .collect();
        let is_complete = assignments.len() == topic.assignments.len()
            && assignments.keys().copied().eq((0..).take(assignments.len()));
        if !is_complete {
            return Err(CreateTopicError::InvalidAssignment(
                "the replica assignment must list every partition exactly once, starting at 0"
                    .to_owned(),
            ));
        }
        let replicas = topic.assignments[0].brokers.len();
        let assigned =
            assignments.values().map(|brokers| validate_assignment(self.image, brokers, replicas));
        assigned.collect::<Result<_, _>>().map_err(CreateTopicError::InvalidAssignment)
    }
}

fn overrides(configs: &[(String, Option<String>)]) -> Result<Properties, CreateTopicError> {
    let pair = |(key, value): &(String, Option<String>)| match value {
        Some(value) => Ok((key.clone(), value.clone())),
        None => Err(CreateTopicError::NullConfig { key: key.clone() }),
    };
    configs.iter().map(pair).collect()
}

#[cfg(test)]
#[path = "create_test.rs"]
mod tests;
