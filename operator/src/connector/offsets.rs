//! Reads a connector's offsets, and the topics that it waits for, between reconciles.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use client::{Admin, TopicPartition};
use crds::conditions::{self, Condition, ConditionStatus, PROGRESSING};
use crds::connect::connector::{ConnectorOffset, ConnectorReason, DesiredConnectorState};
use futures_util::future::join_all;

use super::{Context, Problem, group, status};
use crate::background::Background;
use crate::connect::api::{ConnectorType, Report, State};
use crate::connect::rest::Rest;
use crate::consumer_group::{committed_offsets, positions};
use crate::kafka::{AdminError, quorum, topics};
use crate::security::secret::Data;

/// To read a source's offsets, a worker may read its whole offsets topic.
const INTERVAL_MIN: Duration = Duration::from_secs(5);
const TOPICS_SHOWN: usize = 5;

/// Topics that a connector uses, and that do not exist.
#[derive(Default)]
pub(super) struct MissingTopics {
    pub(super) topics: BTreeSet<String>,
    /// Whether a task can do nothing without them. A sink goes on with its other topics.
    pub(super) is_blocking: bool,
    /// The topics that were looked for, and found.
    existing: BTreeSet<String>,
}

impl MissingTopics {
    pub(super) fn message(&self) -> String {
        let shown =
            Vec::from_iter(self.topics.iter().take(TOPICS_SHOWN).map(String::as_str)).join(", ");
        let problem = match self.topics.len() {
            1 => format!("topic {shown} does not exist"),
            count => format!("{count} topics do not exist, including {shown}"),
        };
        format!("{problem}; hint: declare a Topic, or correct the name")
    }
}

struct Reading {
    offsets: Result<Vec<ConnectorOffset>, String>,
    missing: Result<MissingTopics, AdminError>,
}

/// For a sink that starts at the end: where each partition without an offset ended when it was first seen.
type FirstEnds = Rc<RefCell<BTreeMap<TopicPartition, i64>>>;

#[derive(Default)]
pub(super) struct Reader {
    first_ends: FirstEnds,
    task: Option<Background<Reading>>,
    started_at: Option<Duration>,
    pub(super) missing: MissingTopics,
    /// Topics that were missing, and that the last reading has found.
    pub(super) created_topics: BTreeSet<String>,
}

/// What one reading needs.
struct Query {
    admin: Admin,
    rest: Rest,
    connector: String,
    /// A sink's group and topics.
    group: Option<String>,
    topics: BTreeSet<String>,
    /// Whether a sink reads a partition without an offset from its start.
    starts_at_earliest: bool,
    first_ends: FirstEnds,
    denied_topics: BTreeSet<String>,
    producer_id: Option<String>,
    /// The ID that the workers give to the producers of all sources, any of which may then be the one that waits.
    shared_producer_id: Option<String>,
    /// Whether other workers have a connector of this name, so that only the address tells their clients apart.
    has_namesake: bool,
}

impl Query {
    async fn read(self) -> Reading {
        let offsets = match &self.group {
            Some(group) if group.contains("${") => {
                Err("the group comes from a provider".to_owned())
            }
            Some(group) => self.sink_offsets(group).await.map_err(|error| error.to_string()),
            None => self.offsets_from_workers().await,
        };
        Reading { offsets, missing: self.missing_topics().await }
    }

    async fn offsets_from_workers(&self) -> Result<Vec<ConnectorOffset>, String> {
        let response =
            self.rest.offsets(&self.connector).await.map_err(|error| error.to_string())?;
        let offsets = response.offsets.iter().map(|entry| ConnectorOffset {
            partition: entry.partition.to_string(),
            offset: Some(entry.offset.to_string()),
            lag: None,
        });
        Ok(offsets.collect())
    }

    async fn sink_offsets(&self, group: &str) -> Result<Vec<ConnectorOffset>, AdminError> {
        let committed = committed_offsets(&self.admin, group).await?;
        let mut topics = self.topics.clone();
        if topics.is_empty() {
            // The members know what a pattern matches. The group may also have the offsets of former topics.
            let described = self
                .admin
                .describe_group(group)
                .await
                .map_err(|error| AdminError::Unreachable(error.to_string()))?;
            let members = described.into_iter().flat_map(|group| group.members);
            topics.extend(
                members.flat_map(|member| member.partitions).map(|partition| partition.topic),
            );
        }
        if topics.is_empty() {
            topics.extend(committed.keys().map(|partition| partition.topic.clone()));
        }
        let positions = positions(&self.admin, topics, &committed).await?;
        let offsets = positions.into_iter().map(|(partition, position)| {
            let retained = position.end - position.start;
            let uncommitted = || {
                let first_end =
                    *self.first_ends.borrow_mut().entry(partition.clone()).or_insert(position.end);
                if self.starts_at_earliest || retained == 0 {
                    return Some(retained);
                }
                (position.end > first_end).then_some(position.end - first_end)
            };
            ConnectorOffset {
                partition: partition.to_string(),
                offset: position.committed.map(|offset| offset.to_string()),
                lag: position.lag().or_else(uncommitted),
            }
        });
        Ok(offsets.collect())
    }

    async fn missing_topics(&self) -> Result<MissingTopics, AdminError> {
        let mut topics = &self.topics | &self.denied_topics;
        let mut existing = BTreeSet::new();
        if !topics.is_empty() {
            existing.extend(topics::describe(&self.admin, topics.clone()).await?.into_keys());
            topics.retain(|topic| !existing.contains(topic));
        }
        let mut is_blocking = !self.topics.is_empty() && self.topics.is_subset(&topics);
        let brokers = quorum::describe_cluster(&self.admin).await?.brokers;
        let responses =
            join_all(brokers.into_iter().map(|broker| self.admin.awaited_topics(broker))).await;
        // A client that cannot reach a broker asks another one.
        for awaited in responses.into_iter().flatten().flatten() {
            let is_on_worker =
                self.rest.workers.iter().any(|(host, _)| host == awaited.client_host.as_str());
            if self.is_own_producer(&awaited.client_id) && (is_on_worker || !self.has_namesake) {
                topics.insert(awaited.topic.to_string());
                is_blocking = true;
            } else if is_on_worker && self.shared_producer_id.as_deref() == Some(&awaited.client_id)
            {
                topics.insert(awaited.topic.to_string());
            }
        }
        Ok(MissingTopics { topics, is_blocking, existing })
    }

    fn is_own_producer(&self, client_id: &str) -> bool {
        if let Some(id) = &self.producer_id {
            return client_id == id;
        }
        let task = client_id
            .strip_prefix("connector-producer-")
            .or(client_id.strip_prefix("connector-dlq-producer-"));
        task.and_then(|task| task.rsplit_once('-'))
            .is_some_and(|(connector, _)| connector == self.connector)
    }
}

impl Context<'_> {
    /// Puts a finished reading in the status, and starts the next one if it is due.
    pub(super) fn observe_progress(&mut self, report: &Report, running: &Data) {
        if let Some(reading) = Background::take_result(&mut self.memory.reader.task) {
            let verdict = self.record_reading(reading, report.type_);
            self.set_progressing(verdict);
        }
        if self.connector.spec.state != DesiredConnectorState::Running {
            conditions::clear(&mut self.status.conditions, PROGRESSING);
        }
        if self.status.running_tasks == 0 {
            self.memory.reader.first_ends.borrow_mut().clear();
        }
        if report.type_ == ConnectorType::Unknown && report.connector.state == State::Failed {
            let verdict = self.unreadable("the workers cannot load the connector");
            self.set_progressing(verdict);
        }
        let cause = status::failure(report, &self.redactor);
        let reader = &self.memory.reader;
        let mut interval = INTERVAL_MIN;
        if !reader.missing.is_blocking && !cause.as_deref().is_some_and(status::is_denial) {
            interval = interval.max(self.platform.limits().lag_update_interval);
        }
        if report.type_ == ConnectorType::Unknown
            || reader.task.is_some()
            || reader.started_at.is_some_and(|started_at| self.now.tick < started_at + interval)
        {
            return;
        }
        self.memory.reader.started_at = Some(self.now.tick);
        // A restarted task reports no cause until it reaches the same topic again.
        let last_cause = self.status.failure.as_ref().map(|failure| failure.cause.clone());
        let cause = cause.or(last_cause).unwrap_or_default();
        match self.query(report.type_, running, &cause) {
            Ok(query) => self.memory.reader.task = Some(Background::start(query.read())),
            Err(cause) => {
                let verdict = self.unreadable(&cause);
                self.set_progressing(verdict);
            }
        }
    }

    /// The operator can read more than the namespace may know.
    fn may_read(&self, topic: &str) -> bool {
        match self.scope() {
            crate::tenancy::Scope::Granted(Some(grant)) => grant.covers(topic, false, true),
            scope => scope.covers(topic),
        }
    }

    fn uses_own_cluster(&self, type_: ConnectorType) -> bool {
        let client = if type_ == ConnectorType::Sink { "consumer" } else { "producer" };
        let servers =
            self.connector.spec.config.get(&format!("{client}.override.bootstrap.servers"));
        servers.is_none_or(|servers| servers == "${klamm:bootstrap.servers}")
    }

    fn query(&self, type_: ConnectorType, running: &Data, cause: &str) -> Result<Query, String> {
        // Only the workers can read the offsets of a sink that reads another cluster.
        let is_local = self.uses_own_cluster(type_);
        let group = if is_local { group::in_effect(running, self.name(), type_) } else { None };
        let cause = if is_local { cause } else { "" };
        if group.as_ref().is_some_and(|group| !self.scope().covers(group)) {
            return Err("the namespace has no grant for the sink's group".to_owned());
        }
        let listed =
            running.get("topics").filter(|topics| group.is_some() && !topics.contains("${"));
        let listed = listed.into_iter().flat_map(|topics| topics.split(',')).map(str::trim);
        let is_readable = |topic: &&str| (1..=249).contains(&topic.len()) && self.may_read(topic);
        let reset = running.get("consumer.override.auto.offset.reset");
        let reset = reset.or(self.connect.spec.config.get("consumer.auto.offset.reset"));
        let cluster = self.cluster_key();
        let own = self.connector.connect_key();
        let has_namesake =
            self.resources.connects(&cluster).map(crds::Resource::key).any(|other| {
                other != own
                    && self
                        .resources
                        .connectors(&other)
                        .any(|connector| connector.connector_name() == self.name())
            });
        Ok(Query {
            admin: self.security.admin_client(&cluster).map_err(|error| error.to_string())?,
            rest: self.rest.clone(),
            connector: self.name().to_owned(),
            topics: listed.filter(is_readable).map(str::to_owned).collect(),
            group,
            starts_at_earliest: reset.is_none_or(|reset| reset.trim() == "earliest"),
            denied_topics: status::denied_topics(cause)
                .filter(is_readable)
                .map(str::to_owned)
                .collect(),
            producer_id: running.get("producer.override.client.id").cloned(),
            shared_producer_id: if type_ == ConnectorType::Source {
                self.connect.spec.config.get("producer.client.id").cloned()
            } else {
                None
            },
            has_namesake,
            first_ends: Rc::clone(&self.memory.reader.first_ends),
        })
    }

    fn unreadable(&mut self, cause: &str) -> Problem {
        self.status.progress = None;
        (
            ConnectorReason::ProgressUnknown,
            format!("the offsets cannot be read: {}", self.redactor.apply(cause)),
        )
    }

    fn record_reading(&mut self, reading: Reading, type_: ConnectorType) -> Problem {
        if let Ok(mut missing) = reading.missing {
            missing.topics.retain(|topic| self.may_read(topic));
            missing.is_blocking &= !missing.topics.is_empty();
            let reader = &mut self.memory.reader;
            reader.created_topics = &reader.missing.topics & &missing.existing;
            reader.missing = missing;
        }
        // Without a lag, a sink is judged as a source is.
        let type_ = if self.uses_own_cluster(type_) { type_ } else { ConnectorType::Source };
        let verdict = match reading.offsets {
            Ok(offsets) => {
                let (progress, verdict) = self.memory.tracker.record(
                    offsets,
                    type_,
                    self.connector,
                    &self.redactor,
                    self.now,
                );
                self.status.progress = Some(progress);
                verdict
            }
            Err(cause) => self.unreadable(&cause),
        };
        let missing = &self.memory.reader.missing;
        if missing.topics.is_empty() {
            verdict
        } else {
            (ConnectorReason::TopicNotFound, missing.message())
        }
    }

    fn set_progressing(&mut self, (reason, message): Problem) {
        if self.connector.spec.state != DesiredConnectorState::Running {
            return;
        }
        let condition = Condition {
            type_: PROGRESSING.to_owned(),
            status: match reason {
                ConnectorReason::Advancing => ConditionStatus::True,
                ConnectorReason::ProgressUnknown => ConditionStatus::Unknown,
                _ => ConditionStatus::False,
            },
            reason: reason.as_str().to_owned(),
            message,
            observed_generation: self.connector.metadata.generation,
            last_transition_time: self.now.rfc3339(),
        };
        conditions::set(&mut self.status.conditions, condition);
    }
}
