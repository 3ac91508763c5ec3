//! An in-memory model of the brokers and of a platform. It is small enough to be obviously correct,
//! and can lose a request, a response or a status update at any chosen call.

// Each test binary uses only part of the model.
#![allow(dead_code, reason = "shared by several test binaries")]

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use crds::cluster::ListenerStatus;
use crds::consumer_group::{GroupState, GroupType};
use crds::{Cluster, Key, Kind, Resource};
use operator::kafka::{
    Admin, AdminError, AdminFuture, Change, ChangedTopics, Claim, ClusterDescription,
    GroupDescription, GroupReset, NewTopic, Object, OffsetAt, Ownership, Partition, QuorumStatus,
    RejectionKind, ResetResult, RestartCheckResult, Setting, ShareOffset, TopicDescription,
    TopicSize,
};
use operator::platform::{
    Event, Limits, Platform, PlatformError, PlatformFuture, Resources, RunningBrokers,
};
use operator::{Now, Reconciler};

/// A topic in the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ModelTopic {
    pub(crate) id: String,
    pub(crate) partitions: i32,
    pub(crate) replicas: i32,
    /// The number of polls until its reassignment finishes.
    pub(crate) reassignment_polls: i32,
    pub(crate) config: BTreeMap<String, String>,
    /// The start and end offsets of every partition.
    pub(crate) log: (i64, i64),
}

/// A group in the model.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ModelGroup {
    pub(crate) kind: GroupType,
    pub(crate) members: i32,
    pub(crate) committed: BTreeMap<Partition, i64>,
    pub(crate) reset_history: BTreeMap<String, ResetResult>,
    /// The number of resets that were executed, across all tokens.
    pub(crate) resets: usize,
}

/// The state of the brokers.
#[derive(Clone, Debug, Default)]
pub(crate) struct State {
    pub(crate) topics: BTreeMap<String, ModelTopic>,
    pub(crate) groups: BTreeMap<String, ModelGroup>,
    pub(crate) group_configs: BTreeMap<String, BTreeMap<String, String>>,
    pub(crate) cluster_id: Option<String>,
    pub(crate) created: usize,
    pub(crate) deleted: Vec<String>,
    /// A snapshot of the topics at each call of `changed_topics`, for versions 1, 2 and so on.
    versions: Vec<BTreeMap<String, ModelTopic>>,
}

/// A fault injected into one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The request is lost.
    Request,
    /// The request is executed, but the response is lost.
    Response,
}

/// An [`Admin`] implementation backed by the model.
#[derive(Default)]
pub(crate) struct Model {
    pub(crate) state: RefCell<State>,
    pub(crate) calls: Cell<usize>,
    pub(crate) fault: Cell<Option<(usize, Fault)>>,
    /// The index of the call from which on the brokers are unreachable.
    pub(crate) unreachable_from: Cell<Option<usize>>,
}

impl Model {
    fn call<T: 'static>(
        &self,
        operation: impl FnOnce(&mut State) -> Result<T, AdminError>,
    ) -> AdminFuture<'_, T> {
        let index = self.calls.get();
        self.calls.set(index + 1);
        let fault = self
            .fault
            .get()
            .filter(|(fault_index, _)| *fault_index == index)
            .map(|(_, fault)| fault);
        let lost = || AdminError::Unreachable("injected network failure".to_owned());
        if self.unreachable_from.get().is_some_and(|from| index >= from) {
            return Box::pin(std::future::ready(Err(lost())));
        }
        let result = match fault {
            Some(Fault::Request) => Err(lost()),
            Some(Fault::Response) => {
                let _ = operation(&mut self.state.borrow_mut());
                Err(lost())
            }
            None => operation(&mut self.state.borrow_mut()),
        };
        Box::pin(std::future::ready(result))
    }
}

fn unknown_topic<T>() -> Result<T, AdminError> {
    Err(AdminError::rejected(RejectionKind::UnknownTopic, "no such topic"))
}

impl Admin for Model {
    fn describe_cluster(&self) -> AdminFuture<'_, ClusterDescription> {
        self.call(|state| {
            let cluster_id = state.cluster_id.clone().unwrap_or_else(|| "model".to_owned());
            Ok(ClusterDescription { cluster_id, brokers: vec![0] })
        })
    }

    fn quorum_status(&self) -> AdminFuture<'_, QuorumStatus> {
        self.call(|_| Ok(QuorumStatus::default()))
    }

    fn acquire_lease(&self, _: i32) -> AdminFuture<'_, ()> {
        self.call(|_| Ok(()))
    }

    fn release_lease(&self, _: i32) -> AdminFuture<'_, ()> {
        self.call(|_| Ok(()))
    }

    fn restart_check(&self, _: i32) -> AdminFuture<'_, RestartCheckResult> {
        self.call(|_| Ok(RestartCheckResult { is_ok: true, ..RestartCheckResult::default() }))
    }

    fn drain(&self, _: BTreeSet<i32>, _: BTreeSet<i32>) -> AdminFuture<'_, Option<String>> {
        self.call(|_| Ok(None))
    }

    fn add_voters(&self, _: BTreeSet<i32>) -> AdminFuture<'_, ()> {
        self.call(|_| Ok(()))
    }

    fn cancel_drain(&self, _: i32) -> AdminFuture<'_, ()> {
        self.call(|_| Ok(()))
    }

    fn unregister(&self, _: i32, _: i64) -> AdminFuture<'_, ()> {
        self.call(|_| Ok(()))
    }

    fn most_replicated_topic(&self) -> AdminFuture<'_, Option<(String, i32)>> {
        self.call(|_| Ok(None))
    }

    fn bucket_report(&self) -> AdminFuture<'_, client::admin::BucketReport> {
        self.call(|_| Err(AdminError::Unreachable("the model has no bucket".to_owned())))
    }

    fn bucket_health(&self) -> AdminFuture<'_, Result<String, String>> {
        self.call(|_| Ok(Ok(String::new())))
    }

    fn imbalance(&self) -> AdminFuture<'_, usize> {
        self.call(|_| Ok(0))
    }

    fn balance(&self) -> AdminFuture<'_, ()> {
        self.call(|_| Ok(()))
    }

    fn pending_feature_level(&self) -> AdminFuture<'_, Option<i16>> {
        self.call(|_| Ok(None))
    }

    fn finalize(&self, _: i16) -> AdminFuture<'_, ()> {
        self.call(|_| Ok(()))
    }

    fn dynamic_config(&self) -> AdminFuture<'_, BTreeMap<String, String>> {
        self.call(|_| Ok(BTreeMap::new()))
    }

    fn alter_dynamic_config(&self, _: BTreeMap<String, Option<String>>) -> AdminFuture<'_, ()> {
        self.call(|_| Ok(()))
    }

    fn set_storage_limit(&self, _: i32, _: i64) -> AdminFuture<'_, ()> {
        self.call(|_| Ok(()))
    }

    fn validate_broker_config(&self, _: BTreeMap<String, String>) -> AdminFuture<'_, ()> {
        self.call(|_| Ok(()))
    }

    fn changed_topics(&self, since: i64) -> AdminFuture<'_, ChangedTopics> {
        self.call(|state| {
            let before = usize::try_from(since - 1).ok().map(|at| &state.versions[at]);
            let names = before.map(|before| {
                let changed =
                    state.topics.iter().filter(|(name, it)| before.get(*name) != Some(it));
                changed.map(|(name, _)| name.clone()).collect()
            });
            let is_deleted = |id: &String| state.topics.values().all(|it| it.id != *id);
            let ids = before.into_iter().flatten().map(|(_, it)| it.id.clone());
            let deleted = ids.filter(is_deleted).collect();
            state.versions.push(state.topics.clone());
            Ok(ChangedTopics { version: state.versions.len() as i64, names, deleted })
        })
    }

    fn describe_topics(
        &self,
        names: BTreeSet<String>,
    ) -> AdminFuture<'_, BTreeMap<String, TopicDescription>> {
        self.call(|state| {
            Ok(state
                .topics
                .iter()
                .filter(|(name, _)| names.contains(*name))
                .map(|(name, it)| {
                    let (partitions, replicas) = (it.partitions, it.replicas);
                    let max_replicas = replicas + i32::from(it.reassignment_polls > 0);
                    let id = it.id.clone();
                    (name.clone(), TopicDescription { id, partitions, replicas, max_replicas })
                })
                .collect())
        })
    }

    fn topic_sizes<'a>(
        &'a self,
        filter: &'a dyn Fn(&str) -> bool,
    ) -> AdminFuture<'a, BTreeMap<String, TopicSize>> {
        self.call(|state| {
            let topics = state.topics.iter().filter(|(name, _)| filter(name));
            let size = |it: &ModelTopic| TopicSize {
                partitions: it.partitions,
                retention_bytes: it.config.get("retention.bytes").and_then(|it| it.parse().ok()),
            };
            Ok(topics.map(|(name, it)| (name.clone(), size(it))).collect())
        })
    }

    fn topic_config(&self, topic: String) -> AdminFuture<'_, BTreeMap<String, Setting>> {
        self.call(move |state| match state.topics.get(&topic) {
            None => unknown_topic(),
            Some(it) => {
                let mut config = BTreeMap::from([(
                    "retention.ms".to_owned(),
                    Setting {
                        value: "604800000".to_owned(),
                        is_override: false,
                        is_mirrored: false,
                    },
                )]);
                config.extend(it.config.iter().map(|(key, value)| {
                    (
                        key.clone(),
                        Setting { value: value.clone(), is_override: true, is_mirrored: false },
                    )
                }));
                Ok(config)
            }
        })
    }

    fn validate_topic(&self, request: NewTopic) -> AdminFuture<'_, ()> {
        self.call(move |_| check_partition_limit(&request))
    }

    fn create_topic(&self, request: NewTopic) -> AdminFuture<'_, ()> {
        self.call(move |state| {
            check_partition_limit(&request)?;
            if state.topics.contains_key(&request.name) {
                return Err(AdminError::rejected(RejectionKind::TopicExists, "the topic exists"));
            }
            state.created += 1;
            let topic = ModelTopic {
                id: format!("id-{}", state.created),
                partitions: request.partitions.unwrap_or(1),
                replicas: request.replicas.unwrap_or(1),
                reassignment_polls: 0,
                config: request.config,
                log: (0, 0),
            };
            state.topics.insert(request.name, topic);
            Ok(())
        })
    }

    fn create_partitions(&self, topic: String, total: i32) -> AdminFuture<'_, ()> {
        self.call(move |state| match state.topics.get_mut(&topic) {
            None => unknown_topic(),
            Some(it) if total <= it.partitions => Err(AdminError::rejected(
                RejectionKind::InvalidPartitions,
                "the partition count must increase",
            )),
            Some(it) => {
                it.partitions = total;
                Ok(())
            }
        })
    }

    fn reassigning_partitions(&self, topic: String) -> AdminFuture<'_, i32> {
        self.call(move |state| match state.topics.get_mut(&topic) {
            None => unknown_topic(),
            Some(it) if it.reassignment_polls > 0 => {
                it.reassignment_polls -= 1;
                Ok(it.partitions)
            }
            Some(_) => Ok(0),
        })
    }

    fn set_replicas(&self, topic: String, replicas: i32) -> AdminFuture<'_, ()> {
        self.call(move |state| match state.topics.get_mut(&topic) {
            None => unknown_topic(),
            Some(it) if it.replicas == replicas => Ok(()),
            Some(it) => {
                (it.replicas, it.reassignment_polls) = (replicas, 2);
                Ok(())
            }
        })
    }

    fn alter_topic_config(
        &self,
        topic: String,
        changes: BTreeMap<String, Option<String>>,
    ) -> AdminFuture<'_, ()> {
        self.call(move |state| match state.topics.get_mut(&topic) {
            None => unknown_topic(),
            Some(it) => {
                for (key, value) in changes {
                    match value {
                        Some(value) => it.config.insert(key, value),
                        None => it.config.remove(&key),
                    };
                }
                Ok(())
            }
        })
    }

    fn delete_topic(&self, topic_id: String) -> AdminFuture<'_, ()> {
        self.call(move |state| {
            state.topics.retain(|_, it| it.id != topic_id);
            state.deleted.push(topic_id);
            Ok(())
        })
    }

    /// The model stands for brokers that record no owners. `cli/tests/klamm/tenants` uses real ones.
    fn owners(&self) -> AdminFuture<'_, Option<BTreeMap<Object, Ownership>>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    fn alter_owners(&self, _: Vec<Claim>) -> AdminFuture<'_, Vec<Option<String>>> {
        unreachable!("the brokers record no owners")
    }

    fn refusal(&self, _: Object, _: Change) -> AdminFuture<'_, Option<String>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    fn has_subject(&self, _: String) -> AdminFuture<'_, bool> {
        unreachable!("the brokers record no owners")
    }

    fn kept_topics(&self) -> AdminFuture<'_, Vec<(String, TopicSize)>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    fn was_undeleted(&self, _: String) -> AdminFuture<'_, bool> {
        Box::pin(std::future::ready(Ok(false)))
    }

    fn describe_group(&self, group: String) -> AdminFuture<'_, Option<GroupDescription>> {
        self.call(move |state| {
            Ok(state.groups.get(&group).map(|it| GroupDescription {
                kind: it.kind,
                state: if it.members > 0 { GroupState::Stable } else { GroupState::Empty },
                protocol_type: "consumer".to_owned(),
                members: it.members,
                coordinator: Some(0),
            }))
        })
    }

    fn share_group_offsets(
        &self,
        group: String,
    ) -> AdminFuture<'_, BTreeMap<Partition, ShareOffset>> {
        self.call(move |state| {
            let starts = state.groups[&group].committed.clone().into_iter();
            Ok(starts
                .map(|(partition, start)| {
                    (
                        partition,
                        ShareOffset { start, lag: Some(1), pending_dead_letters: 0, jobs: None },
                    )
                })
                .collect())
        })
    }

    fn create_share_group(
        &self,
        group: String,
        mut starts: BTreeMap<Partition, i64>,
    ) -> AdminFuture<'_, ()> {
        self.call(move |state| {
            let declared =
                state.group_configs.get(&group).and_then(|it| it.get("klamm.share.topics"));
            for (Partition { topic, .. }, start) in &mut starts {
                if declared.is_some_and(|list| list.split(',').any(|name| name == topic)) {
                    *start = state.topics[topic].log.0;
                }
            }
            let new = ModelGroup { kind: GroupType::Share, ..Default::default() };
            let committed = &mut state.groups.entry(group).or_insert(new).committed;
            *committed = starts.into_iter().chain(committed.clone()).collect();
            Ok(())
        })
    }

    fn group_config(&self, group: String) -> AdminFuture<'_, BTreeMap<String, String>> {
        self.call(move |state| Ok(state.group_configs.get(&group).cloned().unwrap_or_default()))
    }

    fn alter_group_config(
        &self,
        group: String,
        changes: BTreeMap<String, Option<String>>,
    ) -> AdminFuture<'_, ()> {
        self.call(move |state| {
            let config = state.group_configs.entry(group).or_default();
            config.retain(|key, _| !changes.contains_key(key));
            config.extend(changes.into_iter().filter_map(|(key, value)| Some((key, value?))));
            Ok(())
        })
    }

    fn committed_offsets(&self, group: String) -> AdminFuture<'_, BTreeMap<Partition, i64>> {
        self.call(move |state| {
            Ok(state.groups.get(&group).map(|it| it.committed.clone()).unwrap_or_default())
        })
    }

    fn offsets(
        &self,
        at: OffsetAt,
        partitions: BTreeSet<Partition>,
    ) -> AdminFuture<'_, BTreeMap<Partition, i64>> {
        self.call(move |state| {
            let offset = |partition: &Partition| {
                let topic = state.topics.get(&partition.topic)?;
                Some(match at {
                    OffsetAt::Start => topic.log.0,
                    OffsetAt::End | OffsetAt::LastStable => topic.log.1,
                    // In the model, one record is written per second.
                    OffsetAt::Time(ms) => (ms / 1000).clamp(topic.log.0, topic.log.1),
                })
            };
            Ok(partitions.into_iter().filter_map(|it| offset(&it).map(|at| (it, at))).collect())
        })
    }

    fn timestamps(
        &self,
        partitions: BTreeMap<Partition, i64>,
    ) -> AdminFuture<'_, BTreeMap<Partition, i64>> {
        self.call(move |state| {
            let timestamp = |(partition, offset): &(Partition, i64)| {
                let (start, end) = state.topics.get(&partition.topic)?.log;
                let first = *offset.max(&start);
                (first < end).then_some(first * 1000)
            };
            let timestamps =
                partitions.into_iter().filter_map(|it| timestamp(&it).map(|at| (it.0, at)));
            Ok(timestamps.collect())
        })
    }

    fn marker_only_partitions(
        &self,
        _: BTreeMap<Partition, Range<i64>>,
    ) -> AdminFuture<'_, BTreeSet<Partition>> {
        Box::pin(async { Ok(BTreeSet::new()) })
    }

    fn reset_group_offsets(&self, reset: GroupReset) -> AdminFuture<'_, ResetResult> {
        self.call(move |state| {
            let group = state.groups.entry(reset.group).or_default();
            if let Some(result) = group.reset_history.get(&reset.token) {
                return Ok(ResetResult { is_duplicate: true, ..result.clone() });
            }
            if group.members > 0 && !reset.fence {
                return Err(AdminError::rejected(
                    RejectionKind::GroupNotEmpty,
                    "the group has members",
                ));
            }
            let mut result = ResetResult::default();
            for (partition, to) in reset.offsets {
                let from = group.committed.insert(partition.clone(), to);
                result.previous.insert(partition, from);
            }
            group.members = 0;
            group.resets += 1;
            group.reset_history.insert(reset.token, result.clone());
            Ok(result)
        })
    }

    fn find_group_reset(
        &self,
        group: String,
        token: String,
    ) -> AdminFuture<'_, Option<ResetResult>> {
        self.call(move |state| {
            let result = state.groups.get(&group).and_then(|it| it.reset_history.get(&token));
            Ok(result.map(|it| ResetResult { is_duplicate: true, ..it.clone() }))
        })
    }

    fn delete_group(&self, group: String) -> AdminFuture<'_, ()> {
        self.call(move |state| match state.groups.get(&group) {
            Some(it) if it.members > 0 => {
                Err(AdminError::rejected(RejectionKind::GroupNotEmpty, "the group has members"))
            }
            Some(_) | None => {
                state.groups.remove(&group);
                Ok(())
            }
        })
    }
}

/// An in-memory platform for resources, statuses and brokers.
#[derive(Default)]
pub(crate) struct FakePlatform {
    pub(crate) model: Rc<Model>,
    pub(crate) resources: RefCell<BTreeMap<Key, Resource>>,
    pub(crate) running: RefCell<BTreeMap<Key, RunningBrokers>>,
    pub(crate) events: RefCell<Vec<Event>>,
    pub(crate) writes: Cell<usize>,
    /// Whether status updates are lost, as if the operator crashed before writing them.
    pub(crate) lose_statuses: Cell<bool>,
    /// Whether the Clusters have been deleted, although the cached resources do not show it yet.
    pub(crate) are_clusters_deleted: Cell<bool>,
}

impl Platform for FakePlatform {
    fn limits(&self) -> Limits {
        Limits {
            max_brokers: 1,
            max_concurrent_reconciles: 4,
            lag_update_interval: Duration::from_secs(2),
            resync_period: Duration::from_secs(5),
        }
    }

    fn resources(&self) -> Rc<Resources> {
        Rc::new(self.resources.borrow().values().cloned().collect())
    }

    fn brokers(&self, cluster: &Cluster) -> Option<RunningBrokers> {
        self.running.borrow().get(&cluster_key(cluster)).cloned()
    }

    fn run_brokers<'a>(&'a self, cluster: &'a Cluster, count: i32) -> PlatformFuture<'a, ()> {
        let client = "client".to_owned();
        let bootstrap = "127.0.0.1:9092".to_owned();
        let running = RunningBrokers {
            count,
            is_synced: true,
            listeners: vec![ListenerStatus { name: client, bootstrap }],
            ..RunningBrokers::default()
        };
        self.running.borrow_mut().insert(cluster_key(cluster), running);
        Box::pin(std::future::ready(Ok(())))
    }

    fn stop_brokers<'a>(&'a self, cluster: &'a Cluster) -> PlatformFuture<'a, ()> {
        self.running.borrow_mut().remove(&cluster_key(cluster));
        Box::pin(std::future::ready(Ok(())))
    }

    fn admin(&self, cluster: &Key) -> Result<Rc<dyn Admin>, AdminError> {
        if self.running.borrow().contains_key(cluster) {
            Ok(self.model.clone())
        } else {
            Err(AdminError::Unreachable("no broker is running".to_owned()))
        }
    }

    fn cluster_exists<'a>(&'a self, _: &'a Key) -> PlatformFuture<'a, bool> {
        Box::pin(std::future::ready(Ok(!self.are_clusters_deleted.get())))
    }

    fn write_status<'a>(&'a self, resource: &'a Resource) -> PlatformFuture<'a, ()> {
        if self.lose_statuses.get() {
            return Box::pin(std::future::ready(Err(PlatformError::Failed("lost".to_owned()))));
        }
        self.writes.set(self.writes.get() + 1);
        self.resources.borrow_mut().insert(resource.key(), resource.clone());
        Box::pin(std::future::ready(Ok(())))
    }

    fn remove_finalizer<'a>(&'a self, key: &'a Key) -> PlatformFuture<'a, ()> {
        self.resources.borrow_mut().remove(key);
        Box::pin(std::future::ready(Ok(())))
    }

    fn emit(&self, event: Event) {
        self.events.borrow_mut().push(event);
    }
}

fn cluster_key(cluster: &Cluster) -> Key {
    crds::resource::key(Kind::Cluster, &cluster.metadata)
}

impl FakePlatform {
    /// Returns a platform with a Cluster `demo` and the resources in `yaml`.
    pub(crate) fn from_yaml(yaml: &str) -> Rc<Self> {
        let platform = Rc::new(Self::default());
        platform.apply(
            "apiVersion: klamm.io/v1alpha1\nkind: Cluster\nmetadata: {name: demo}\nspec: {replicas: 1, \
             storage: {size: 1Gi}}\n",
        );
        platform.apply(yaml);
        platform
    }

    /// Applies manifests as saving a file would: specs are replaced, statuses are kept, and a
    /// changed spec increments the generation.
    pub(crate) fn apply(&self, yaml: &str) {
        for parsed in crds::parse(yaml, "test.yaml") {
            let mut new = parsed.expect("the test's YAML is valid");
            let mut resources = self.resources.borrow_mut();
            let old = resources.remove(&new.key());
            let generation = old.as_ref().and_then(|it| it.meta().generation).unwrap_or(0);
            let changed = !old.as_ref().is_some_and(|it| it.same_spec(&new));
            new.meta_mut().generation = Some(generation + i64::from(changed));
            match (&mut new, old) {
                (Resource::Cluster(new), Some(Resource::Cluster(old))) => new.status = old.status,
                (Resource::Topic(new), Some(Resource::Topic(old))) => new.status = old.status,
                (Resource::ConsumerGroup(new), Some(Resource::ConsumerGroup(old))) => {
                    new.status = old.status;
                }
                _ => {}
            }
            resources.insert(new.key(), new);
        }
    }

    /// Marks a resource for deletion, as `klamm delete` does.
    pub(crate) fn delete(&self, name: &str) {
        let timestamp = serde_json::from_value(serde_json::json!("2026-11-21T09:00:00Z"));
        for resource in self.resources.borrow_mut().values_mut() {
            if resource.key().name == name {
                resource.meta_mut().deletion_timestamp = timestamp.as_ref().ok().cloned();
            }
        }
    }

    /// Returns the Topic with this name.
    pub(crate) fn topic(&self, name: &str) -> Option<crds::Topic> {
        self.resources.borrow().values().find_map(|it| match it {
            Resource::Topic(topic) if it.key().name == name => Some(topic.as_ref().clone()),
            _ => None,
        })
    }

    /// Returns the ConsumerGroup with this name.
    pub(crate) fn group(&self, name: &str) -> Option<crds::ConsumerGroup> {
        self.resources.borrow().values().find_map(|it| match it {
            Resource::ConsumerGroup(group) if it.key().name == name => Some(group.as_ref().clone()),
            _ => None,
        })
    }

    /// Returns the status and reason of the `Ready` condition of the Topic with this name.
    pub(crate) fn topic_ready(&self, name: &str) -> String {
        let status = self.topic(name).and_then(|it| it.status).unwrap_or_default();
        ready(&status.conditions)
    }
}

/// Returns the status and reason of the `Ready` condition, such as `True InSync`.
pub(crate) fn ready(conditions: &[crds::Condition]) -> String {
    match crds::conditions::get(conditions, crds::conditions::READY) {
        Some(it) => format!("{:?} {}", it.status, it.reason),
        None => "nothing".to_owned(),
    }
}

/// Returns the time `seconds` after the model's start.
pub(crate) fn at(seconds: u64) -> Now {
    let tick = Duration::from_secs(seconds);
    Now { wall_ms: 1_000_000_000 + i64::try_from(tick.as_millis()).unwrap_or(0), tick }
}

/// Runs a future that completes without waiting.
pub(crate) fn run<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => value,
        Poll::Pending => panic!("futures of the model never wait"),
    }
}

/// Reconciles everything once per second, starting at `from`, until two consecutive passes do
/// nothing. Panics after 20 passes.
pub(crate) fn settle(platform: &Rc<FakePlatform>, from: u64) -> u64 {
    let mut reconciler = Reconciler::new(platform.clone());
    let mut idle_passes = 0;
    for second in from..from + 20 {
        let pass = run(reconciler.reconcile_all(at(second)));
        idle_passes = if pass.steps == 0 && pass.written == 0 { idle_passes + 1 } else { 0 };
        if idle_passes == 2 {
            return second;
        }
    }
    panic!("reconciliation does not converge: {:#?}", platform.resources.borrow());
}

/// A limit that only the brokers know.
fn check_partition_limit(request: &NewTopic) -> Result<(), AdminError> {
    if request.partitions > Some(5000) {
        return Err(AdminError::rejected(RejectionKind::InvalidPartitions, "too many partitions"));
    }
    Ok(())
}
