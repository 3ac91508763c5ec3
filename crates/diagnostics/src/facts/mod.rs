//! A snapshot of a cluster's state. `klamm top` displays it, `klamm doctor` checks it and
//! `klamm report` saves it. It is plain data, and is the same whether it comes from the brokers or
//! from a support bundle.
//!
//! | File | Purpose |
//! | --- | --- |
//! | `load.rs` | partitions, offsets and groups, from standard Kafka requests |
//! | `status.rs` | settings, voters, feature levels and maintenance state |
//! | `startup.rs` | what a starting node waits for |
//! | `transactions.rs` | open transactions that hold back partitions |
//! | `mirrors.rs` | the status of each mirror |
//! | `owners.rs` | users whose resource is gone, and deleted topics that are offline |
//! | `access.rs` | ACLs, users and quotas with doubtful names |
//! | `clients.rs` | clients that cannot read or write |
//! | `group.rs` | partitions without a commit, and the facts about a single group |
//! | `growth.rs` | records produced and consumed between two samples |
//! | `rows.rs` | a summary row for each broker, topic and group |
//! | `http.rs` | a broker's `/metrics` page and clock offset |
//! | `listeners.rs` | whether each advertised address accepts connections |
//! | `deadline.rs` | the time limit of the collection |
//!
//! Facts contain no diagnoses; those are in `findings/`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crds::cluster::ClusterReason;
use crds::conditions::{self, READY};
use crds::{Condition, Resource};
use error_report::ErrorReport;
use serde::{Deserialize, Serialize};
use wire::private::health::DegradedReason;

pub mod access;
pub mod clients;
mod deadline;
pub mod group;
mod growth;
pub mod http;
pub mod listeners;
mod load;
pub mod mirrors;
mod owners;
pub mod queues;
pub mod rows;
pub mod startup;
pub mod status;
pub mod transactions;

pub use load::{ALL_GROUPS, add_starts, load};

/// How long a group must be watched before a missing commit is significant. Consumers commit every
/// five seconds by default.
pub const COMMIT_WINDOW_MS: i64 = 6_000;

/// The state of a cluster at one point in time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Facts {
    /// The collection time by the local clock, in milliseconds since the Unix epoch.
    #[serde(rename = "atMs")]
    pub collected_at_ms: i64,
    /// The collection time by the monotonic clock. It has no meaning in another process.
    #[serde(skip)]
    pub collected_tick: Duration,
    /// The time between the two samples, or 0 if there was only one.
    pub watched_ms: i64,
    pub cluster_id: String,
    /// The active controller, if one is known.
    pub controller: Option<i32>,
    /// The error of a request that no active controller has answered, although a broker responds.
    pub controller_error: Option<String>,
    /// The nodes, by id.
    pub brokers: BTreeMap<i32, BrokerFacts>,
    /// The topics, including internal ones, by name.
    pub topics: BTreeMap<String, TopicFacts>,
    /// The groups, by id.
    pub groups: BTreeMap<String, GroupFacts>,
    /// The oldest open transaction of partitions that have one.
    pub transactions: Vec<transactions::TransactionFacts>,
    /// The users that still have access although their resource is gone, with that resource.
    #[serde(default)]
    pub orphaned_users: BTreeMap<String, String>,
    /// The current names, `NAME~ID`, of the deleted topics that have a partition without a leader.
    pub offline_deleted_topics: Vec<String>,
    pub mirrors: Vec<mirrors::MirrorFacts>,
    /// The ACLs, users and quotas whose names are probably mistakes.
    pub misnamed: Vec<access::MisnamedFacts>,
    /// The voters of the metadata quorum and their progress.
    pub voters: Vec<VoterFacts>,
    /// The feature levels, by feature name.
    pub features: BTreeMap<String, LevelFacts>,
    /// The disruption lease, if it is held.
    pub lease: Option<LeaseFacts>,
    /// The error with which bucket requests are failing, if any.
    pub bucket_error: Option<String>,
    /// The errors of single objects in the bucket that keep failing.
    pub failing_objects: Vec<String>,
    /// Why a restore from the bucket would fail or be incomplete.
    pub restore_problems: Vec<String>,
    /// Whether the cluster runs on Kubernetes.
    pub is_kubernetes: bool,
    /// The declared resources and their conditions.
    pub resources: Vec<ResourceFacts>,
    /// Why `klamm up` cannot read files or documents.
    pub file_errors: Vec<ErrorReport>,
    /// The error with which a broker refused to list its groups.
    pub groups_error: Option<String>,
    /// Whether a group that the user may see could not be read.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_groups: bool,
    /// The facts that could not be collected, each with its error.
    pub unknown: Vec<String>,
}

/// The state of one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BrokerFacts {
    /// The advertised `host:port`.
    pub address: String,
    /// The broker's rack.
    pub rack: Option<String>,
    /// Whether the node is running and has loaded its logs.
    pub is_up: bool,
    /// Why a node that runs is not up yet, as its `/readyz` says.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub startup_wait: Option<ErrorReport>,
    /// Whether the node is advertised to clients. A dedicated controller is not.
    pub is_serving: bool,
    /// Whether the broker is draining, cordoned or about to stop.
    pub is_leaving: bool,
    /// The name of the reason for which the controller has demoted it, if it has.
    pub degraded: Option<String>,
    /// How long its probes have waited for its disk.
    pub disk_stall_ms: Option<i64>,
    /// How long they have waited for its slowest shard.
    pub shard_stall_ms: Option<i64>,
    /// The age of its oldest flush in progress.
    pub flush_running_ms: Option<i64>,
    /// The nodes that do not answer its probes.
    pub unreachable_peers: BTreeSet<i32>,
    /// The listeners whose advertised address accepts no connection, each with the error.
    pub closed_listeners: BTreeMap<String, String>,
    /// Whether all of its replicas are being moved away.
    pub is_draining: bool,
    /// Why its drain cannot finish.
    pub drain_blockers: Vec<String>,
    /// Whether the broker was stopped with `kubectl klamm fence`.
    #[serde(rename = "isKeptStopped")]
    pub is_fenced_by_user: bool,
    /// The disk usage, if the broker reported it.
    pub storage: Option<StorageFacts>,
    /// The settings that differ from their defaults, except sensitive ones.
    pub settings: BTreeMap<String, String>,
    /// The image of the broker's pod.
    pub image: Option<String>,
    /// How far the broker's clock is ahead of the local clock, accurate to a second.
    pub clock_ahead_ms: Option<i64>,
    /// Whether retention waits for a majority of the nodes to agree on the time.
    pub is_clock_unconfirmed: Option<bool>,
    /// Clients that use protocol versions older than Kafka 2.1: the client id and the request, such
    /// as `Fetch v4`.
    pub old_clients: Vec<(String, String)>,
    /// Clients whose requests have failed in the last minutes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failing_clients: Vec<clients::FailingClient>,
    /// Why the advertised address accepts no connection, if that of no broker does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address_error: Option<String>,
    /// Replicas whose log cannot be opened, as `topic-partition`.
    pub offline_logs: BTreeSet<String>,
    /// Replicas in which a corrupt batch was found, as `topic-partition`.
    pub damaged_logs: BTreeSet<String>,
    /// Directories with a log that the metadata does not know.
    pub stray_logs: BTreeSet<String>,
    /// The size of those directories.
    pub stray_bytes: Option<i64>,
    /// The bytes of logs that the broker frees by itself when it needs the space.
    pub reclaimable_bytes: Option<i64>,
    /// The bytes that it has freed in that way since it started, by kind.
    pub reclaimed_bytes: BTreeMap<String, i64>,
    /// The batches that have waited for disk space since it started.
    pub delayed_batches: Option<u64>,
    /// The share of the last minute in which some waited, in percent.
    pub disk_delay_percent: Option<u64>,
    /// The share of the last minute in which syncs were slow, in percent.
    pub disk_saturation_percent: Option<u64>,
    /// Whether its journal was damaged when it started.
    pub is_journal_damaged: Option<bool>,
    /// Open file descriptors.
    pub open_files: Option<u64>,
    /// The limit of open file descriptors.
    pub open_files_max: Option<u64>,
    /// The share of each memory budget that is in use, in percent, by the name that the alerts give it.
    pub state_memory: BTreeMap<String, u64>,
    /// Share groups whose dead letters have failed to be written for some time.
    pub failing_dead_letters: BTreeSet<String>,
    /// Topics that this broker replicates directly, because the bucket held back a producer.
    pub throttled_topics: BTreeSet<String>,
    /// Listeners that accept clients without authenticating them.
    pub unauthenticated_listeners: BTreeSet<String>,
    /// Listeners whose changed certificate or key files cannot be loaded.
    pub failed_reloads: BTreeSet<String>,
    /// The listener, kind (`leaf` or `ca`) and expiry of each certificate, in milliseconds since the Unix epoch.
    pub certificates: Vec<(String, String, i64)>,
}

/// The disk usage of a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct StorageFacts {
    /// The total size of the broker's logs.
    pub log_bytes: i64,
    /// The size of the volume, if known.
    pub total_bytes: Option<i64>,
    /// The free space on the volume, if known.
    pub usable_bytes: Option<i64>,
}

/// The state of one topic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TopicFacts {
    pub is_internal: bool,
    /// The settings that differ from their defaults, and those that the checks need.
    pub config: BTreeMap<String, String>,
    /// Its partitions, by index.
    pub partitions: BTreeMap<i32, PartitionFacts>,
}

/// The state of one partition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PartitionFacts {
    /// The leader, if there is one.
    pub leader: Option<i32>,
    /// The replicas, with the preferred leader first.
    pub replicas: Vec<i32>,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
    /// Whether a reassignment is in progress.
    pub is_moving: bool,
    /// The total size of all replicas.
    pub bytes: i64,
    /// The log start offset.
    pub start: Option<i64>,
    /// The leader's local log start offset, for a tiered topic.
    pub local_start: Option<i64>,
    /// The end offset.
    pub end: Option<i64>,
    /// The number of records produced between the two samples.
    #[serde(rename = "came")]
    pub produced: Option<i64>,
}

/// The state of one group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct GroupFacts {
    /// `classic`, `consumer`, `share` or `streams`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The group state, as Kafka names it.
    pub state: String,
    /// The id of the coordinator.
    pub coordinator: i32,
    /// The current members.
    pub members: Vec<MemberFacts>,
    /// Whether the group had members in the first sample.
    pub had_members: bool,
    /// The committed offsets.
    pub offsets: Vec<OffsetFacts>,
    /// The jobs of a share group by topic; `None` where they could not be counted.
    pub jobs: BTreeMap<String, Option<queues::JobFacts>>,
}

/// A member of a group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct MemberFacts {
    /// The member's client id.
    pub client_id: String,
    /// The host that the member connects from.
    pub host: String,
    /// The assigned partitions, as topic and index.
    pub partitions: Vec<(String, i32)>,
}

/// A group's position in one partition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct OffsetFacts {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    pub committed: i64,
    /// The lag that a share group reports. It excludes records that were completed out of order.
    pub queue_lag: Option<i64>,
    /// How far the committed offset advanced between the two samples.
    #[serde(rename = "moved")]
    pub consumed: Option<i64>,
    /// The age of the first unread record. `None` if there is no lag or the age is unknown.
    #[serde(rename = "behindMs")]
    pub time_lag_ms: Option<i64>,
    /// Whether only transaction markers follow the committed offset.
    pub has_only_markers: bool,
}

/// A voter of the metadata quorum.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct VoterFacts {
    /// The node id.
    pub id: i32,
    /// The number of log entries by which the voter lags, if known.
    #[serde(rename = "lacks")]
    pub lag: Option<i64>,
    /// The time since the voter's last fetch, if known.
    #[serde(rename = "silentMs")]
    pub since_last_fetch_ms: Option<i64>,
}

/// The disruption lease, which allows only one broker at a time to restart.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct LeaseFacts {
    /// The broker that is out of service.
    pub broker: i32,
    /// The name of the lease holder.
    pub holder: String,
}

/// The levels of a feature.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct LevelFacts {
    pub finalized: i16,
    /// The highest level that all brokers support.
    #[serde(rename = "newestOfAll")]
    pub max_common_level: Option<i16>,
    /// The highest level that each broker supports, or `None` if it does not know the feature.
    #[serde(rename = "newest")]
    pub max_levels: BTreeMap<i32, Option<i16>>,
}

/// A declared resource and its conditions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourceFacts {
    /// The resource kind, such as `Cluster` or `Topic`.
    pub kind: String,
    /// The resource's namespace.
    pub namespace: String,
    /// The resource's name.
    pub name: String,
    /// The conditions in the resource's status.
    pub conditions: Vec<Condition>,
    /// Whether the resource was deleted, and waits for the operator.
    #[serde(default)]
    pub is_deleting: bool,
}

impl Facts {
    /// Records that `subject` could not be collected. Duplicates are ignored.
    pub fn record_unknown(&mut self, subject: &str, error: &impl std::fmt::Display) {
        let message = crate::text::printable(&format!("{subject}: {error}"));
        if !self.unknown.contains(&message) {
            self.unknown.push(message);
        }
    }

    /// Returns all partitions, each with its topic name and index.
    pub fn partitions(&self) -> impl Iterator<Item = (&str, i32, &PartitionFacts)> {
        self.topics.iter().flat_map(|(name, topic)| {
            topic
                .partitions
                .iter()
                .map(move |(index, partition)| (name.as_str(), *index, partition))
        })
    }

    /// Returns a partition, if it exists.
    pub fn partition(&self, topic: &str, index: i32) -> Option<&PartitionFacts> {
        self.topics.get(topic)?.partitions.get(&index)
    }

    /// Whether the broker is restarting under the disruption lease, so that its problems are
    /// temporary.
    pub fn is_restarting(&self, id: i32) -> bool {
        self.lease.as_ref().is_some_and(|lease| lease.broker == id)
    }

    /// Whether a rolling restart is in progress.
    pub fn is_rolling(&self) -> bool {
        self.lease.is_some()
            || self.resources.iter().any(|it| it.has_ready_reason(ClusterReason::Rolling))
    }

    /// Returns a group's lag in a partition, in records. A partition that no longer exists has no
    /// lag.
    pub fn lag(&self, offset: &OffsetFacts) -> i64 {
        if offset.has_only_markers {
            return 0;
        }
        let end = self.partition(&offset.topic, offset.partition).and_then(|it| it.end);
        end.map_or(0, |end| offset.queue_lag.unwrap_or(end - offset.committed).max(0))
    }

    /// Converts a count between the two samples to a rate per second.
    pub fn per_second(&self, count: Option<i64>) -> Option<f64> {
        let seconds = self.watched_ms as f64 / 1000.0;
        if seconds > 0.0 { Some(count? as f64 / seconds) } else { None }
    }
}

impl BrokerFacts {
    /// Returns why the broker is degraded, if it is.
    pub fn degraded_reason(&self) -> Option<DegradedReason> {
        DegradedReason::parse(self.degraded.as_deref()?)
    }
}

impl PartitionFacts {
    /// Returns the average size of one replica.
    pub fn log_bytes(&self) -> i64 {
        self.bytes.checked_div(i64::try_from(self.replicas.len()).unwrap_or(0)).unwrap_or(0)
    }

    /// Returns the number of replicas outside the ISR.
    pub fn out_of_sync_count(&self) -> usize {
        self.replicas.iter().filter(|id| !self.isr.contains(id)).count()
    }
}

impl TopicFacts {
    /// Whether remote storage is enabled for the topic.
    pub fn is_tiered(&self) -> bool {
        self.config.get("remote.storage.enable").is_some_and(|it| it == "true")
    }

    /// Returns a setting parsed as a number.
    pub fn numeric_config(&self, key: &str) -> Option<i64> {
        self.config.get(key)?.parse().ok()
    }
}

impl From<&Resource> for ResourceFacts {
    fn from(resource: &Resource) -> Self {
        let (key, conditions) = (resource.key(), resource.conditions().to_vec());
        let kind = key.kind.as_str().to_owned();
        Self {
            kind,
            namespace: key.namespace,
            name: key.name,
            conditions,
            is_deleting: resource.meta().deletion_timestamp.is_some(),
        }
    }
}

impl ResourceFacts {
    /// Whether this is a Cluster whose `Ready` condition has the given reason.
    pub fn has_ready_reason(&self, reason: ClusterReason) -> bool {
        let ready = conditions::get(&self.conditions, READY);
        self.kind == "Cluster" && ready.is_some_and(|ready| ready.reason == reason.as_str())
    }
}

impl std::fmt::Display for ResourceFacts {
    /// Formats the resource like `Topic default/orders`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}/{}", self.kind, self.namespace, self.name)
    }
}
