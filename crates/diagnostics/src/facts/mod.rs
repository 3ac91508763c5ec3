//! What is known of a cluster at one moment: `klamm top` shows it, `klamm doctor` judges it, `klamm report` keeps it.
//! It is plain data, the same whether brokers were asked or a report was read.
//!
//! ```text
//! load.rs       what partitions and groups carry, as any broker that speaks Kafka tells it
//! standing.rs   what operating takes besides: settings, votes, levels, who is taken out of service
//! transactions.rs   open transactions that hold back partitions
//! growth.rs     two looks, a while apart: what has come, and who has read
//! rows.rs       a line for each broker, topic and group
//! http.rs       the page `/metrics` of a broker, and what time it is there
//! ```
//!
//! What is absent: opinions. They are in `findings/`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crds::cluster::ClusterReason;
use crds::conditions::{self, READY};
use crds::{Condition, Resource};
use serde::{Deserialize, Serialize};

mod growth;
pub mod http;
mod load;
pub mod rows;
pub mod status;
pub mod transactions;

pub use load::load;

/// Consumers commit every five seconds if nobody says otherwise: who was watched for less may yet do so.
pub const COMMIT_WINDOW_MS: i64 = 6_000;

/// All that is known.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Facts {
    /// When it was asked, by the clock of who asked: milliseconds since the Unix epoch.
    #[serde(rename = "atMs")]
    pub collected_at_ms: i64,
    /// The same by a clock that never jumps; it means nothing to another process.
    #[serde(skip)]
    pub collected_tick: Duration,
    /// For how long it was seen what has grown; 0 after a single look.
    pub watched_ms: i64,
    /// The id that the brokers gave themselves.
    pub cluster_id: String,
    /// The active controller, if one is known.
    pub controller: Option<i32>,
    /// The nodes, by id.
    pub brokers: BTreeMap<i32, BrokerFacts>,
    /// The topics, also Kafka's own, by name.
    pub topics: BTreeMap<String, TopicFacts>,
    /// The groups, by id.
    pub groups: BTreeMap<String, GroupFacts>,
    /// The oldest open transaction of partitions that have one.
    pub transactions: Vec<transactions::TransactionFacts>,
    /// Who votes about the metadata, and how far each is.
    pub voters: Vec<VoterFacts>,
    /// Features with their levels, by name.
    pub features: BTreeMap<String, LevelFacts>,
    /// Which broker is out of service in order, if one is.
    pub lease: Option<LeaseFacts>,
    /// Why the bucket does not do what is asked of it, if so.
    pub bucket_error: Option<String>,
    /// Whether it runs on Kubernetes.
    pub is_kubernetes: bool,
    /// What is declared, with what is said about it.
    pub resources: Vec<ResourceFacts>,
    /// Why `klamm up` cannot read files or documents.
    pub file_errors: Vec<String>,
    /// The error with which a broker refused to list its groups.
    pub groups_error: Option<String>,
    /// What could not be asked, and why.
    pub unknown: Vec<String>,
}

/// One node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BrokerFacts {
    /// `host:port`, as clients are told.
    pub address: String,
    /// Where it runs.
    pub rack: Option<String>,
    /// Whether it runs, and has read its logs.
    pub is_up: bool,
    /// Whether clients are sent to it; no controller of its own is.
    pub is_serving: bool,
    /// Whether it is drained, cordoned, or about to stop.
    pub is_leaving: bool,
    /// Whether all of its replicas are being moved away.
    pub is_draining: bool,
    /// Whether a person keeps it stopped (`kubectl klamm fence`).
    #[serde(rename = "isKeptStopped")]
    pub is_fenced_by_user: bool,
    /// What it stores, if it tells.
    pub storage: Option<StorageFacts>,
    /// Its settings that differ from their defaults; none that may be a secret.
    pub settings: BTreeMap<String, String>,
    /// The image that its pod runs.
    pub image: Option<String>,
    /// How far its clock is ahead of the clock of who asked; to a second.
    pub clock_ahead_ms: Option<i64>,
    /// Clients that ask it as before Kafka 2.1: their ids, and what, as `Fetch v4`.
    pub old_clients: Vec<(String, String)>,
    /// Replicas whose log cannot be opened, as `topic-partition`.
    pub offline_logs: BTreeSet<String>,
    /// Replicas in which a corrupt batch was found, as `topic-partition`.
    pub damaged_logs: BTreeSet<String>,
    /// Directories with a log that the metadata does not know.
    pub stray_logs: BTreeSet<String>,
    /// Open file descriptors.
    pub open_files: Option<u64>,
    /// The limit of open file descriptors.
    pub open_files_max: Option<u64>,
    /// The share of each memory budget that is in use, in percent, by the name that the alerts give it.
    pub state_memory: BTreeMap<String, u64>,
    /// Share groups whose dead letters have failed to be written for some time.
    pub failing_dead_letters: BTreeSet<String>,
    /// Listeners that accept clients without authenticating them.
    pub unauthenticated_listeners: BTreeSet<String>,
    /// Listeners whose changed certificate or key files cannot be loaded.
    pub failed_reloads: BTreeSet<String>,
    /// The listener, kind (`leaf` or `ca`) and expiry of each certificate, in milliseconds since the Unix epoch.
    pub certificates: Vec<(String, String, i64)>,
}

/// What a broker stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct StorageFacts {
    /// Bytes of its logs.
    pub log_bytes: i64,
    /// Bytes of its volume, if known.
    pub total_bytes: Option<i64>,
    /// Bytes of its volume that can still be written, if known.
    pub usable_bytes: Option<i64>,
}

/// One topic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TopicFacts {
    /// Whether it is one of Kafka's own.
    pub is_internal: bool,
    /// Its settings that differ from their defaults, and those that findings look at.
    pub config: BTreeMap<String, String>,
    /// Its partitions, by index.
    pub partitions: BTreeMap<i32, PartitionFacts>,
}

/// One partition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PartitionFacts {
    /// Who leads it, if anybody does.
    pub leader: Option<i32>,
    /// Who holds it, the preferred leader first.
    pub replicas: Vec<i32>,
    /// Those that are in sync.
    pub isr: Vec<i32>,
    /// Whether its replicas are being moved.
    pub is_moving: bool,
    /// Bytes of all replicas together.
    pub bytes: i64,
    /// The first offset that is kept.
    pub start: Option<i64>,
    /// The first offset on the leader's disk, of a topic that has older records in a bucket.
    pub local_start: Option<i64>,
    /// The offset that the next record gets.
    pub end: Option<i64>,
    /// How many records have come while it was watched.
    #[serde(rename = "came")]
    pub produced: Option<i64>,
}

/// One group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct GroupFacts {
    /// `classic`, `consumer`, `share` or `streams`.
    #[serde(rename = "type")]
    pub kind: String,
    /// What it is doing, as Kafka names it.
    pub state: String,
    /// The broker that coordinates it.
    pub coordinator: i32,
    /// Its members.
    pub members: Vec<MemberFacts>,
    /// Whether it had members when the watch began.
    pub had_members: bool,
    /// What it has committed.
    pub offsets: Vec<OffsetFacts>,
}

/// A member of a group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct MemberFacts {
    /// What it says it is.
    pub client_id: String,
    /// Where it comes from.
    pub host: String,
    /// Its partitions, as topic and index.
    pub partitions: Vec<(String, i32)>,
}

/// How far a group is in a partition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct OffsetFacts {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// Where the group goes on.
    pub committed: i64,
    /// The lag that a share group reports. It excludes records that were completed out of order.
    pub queue_lag: Option<i64>,
    /// By how much that has moved while it was watched.
    #[serde(rename = "moved")]
    pub consumed: Option<i64>,
    /// How old the first record is that it has not read; nothing if it has read all, or nobody tells.
    #[serde(rename = "behindMs")]
    pub time_lag_ms: Option<i64>,
    /// Whether only transaction markers follow the committed offset.
    pub has_only_markers: bool,
}

/// Who votes about the metadata.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct VoterFacts {
    /// Its node id.
    pub id: i32,
    /// Decisions that it has yet to get, if known.
    #[serde(rename = "lacks")]
    pub lag: Option<i64>,
    /// How long it has not answered, if known.
    #[serde(rename = "silentMs")]
    pub since_last_fetch_ms: Option<i64>,
}

/// The disruption lease: one broker at a time is restarted, and the others wait until it is back.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct LeaseFacts {
    /// Who is out of service.
    pub broker: i32,
    /// Who has taken it out of service.
    pub holder: String,
}

/// The levels of a feature.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct LevelFacts {
    /// The level that is finalized.
    pub finalized: i16,
    /// The newest that all brokers support.
    #[serde(rename = "newestOfAll")]
    pub max_common_level: Option<i16>,
    /// The newest that each broker supports, if it knows the feature.
    #[serde(rename = "newest")]
    pub max_levels: BTreeMap<i32, Option<i16>>,
}

/// A resource, and what is said about it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourceFacts {
    /// `Cluster`, `Topic` or `ConsumerGroup`.
    pub kind: String,
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// What is claimed about it.
    pub conditions: Vec<Condition>,
}

impl Facts {
    /// Notes what could not be asked, once.
    pub fn record_unknown(&mut self, subject: &str, error: &impl std::fmt::Display) {
        let message = crate::text::printable(&format!("{subject}: {error}"));
        if !self.unknown.contains(&message) {
            self.unknown.push(message);
        }
    }

    /// All partitions, each with its topic's name and its index.
    pub fn partitions(&self) -> impl Iterator<Item = (&str, i32, &PartitionFacts)> {
        self.topics.iter().flat_map(|(name, topic)| {
            topic
                .partitions
                .iter()
                .map(move |(index, partition)| (name.as_str(), *index, partition))
        })
    }

    /// One partition, if it exists.
    pub fn partition(&self, topic: &str, index: i32) -> Option<&PartitionFacts> {
        self.topics.get(topic)?.partitions.get(&index)
    }

    /// Whether a broker is being restarted in order: what it lacks ends by itself.
    pub fn is_restarting(&self, id: i32) -> bool {
        self.lease.as_ref().is_some_and(|lease| lease.broker == id)
    }

    /// Whether brokers are being restarted, one after the other.
    pub fn is_rolling(&self) -> bool {
        self.lease.is_some()
            || self.resources.iter().any(|it| it.has_ready_reason(ClusterReason::Rolling))
    }

    /// How many records a group has yet to read in a partition. Of one that is gone there is nothing to read.
    pub fn lag(&self, offset: &OffsetFacts) -> i64 {
        let end = self.partition(&offset.topic, offset.partition).and_then(|it| it.end);
        end.filter(|_| !offset.has_only_markers)
            .map_or(0, |end| offset.queue_lag.unwrap_or(end - offset.committed).max(0))
    }

    /// So many records in a second, if they were counted while it was watched.
    pub fn per_second(&self, count: Option<i64>) -> Option<f64> {
        let seconds = self.watched_ms as f64 / 1000.0;
        count.filter(|_| seconds > 0.0).map(|count| count as f64 / seconds)
    }
}

impl PartitionFacts {
    /// Bytes of one replica.
    pub fn log_bytes(&self) -> i64 {
        self.bytes.checked_div(i64::try_from(self.replicas.len()).unwrap_or(0)).unwrap_or(0)
    }

    /// How many replicas are not in sync.
    pub fn out_of_sync_count(&self) -> usize {
        self.replicas.iter().filter(|id| !self.isr.contains(id)).count()
    }
}

impl TopicFacts {
    /// Whether its older records are in a bucket.
    pub fn is_tiered(&self) -> bool {
        self.config.get("remote.storage.enable").is_some_and(|it| it == "true")
    }

    /// A setting as a number.
    pub fn numeric_config(&self, key: &str) -> Option<i64> {
        self.config.get(key)?.parse().ok()
    }
}

impl From<&Resource> for ResourceFacts {
    fn from(resource: &Resource) -> Self {
        let (key, conditions) = (resource.key(), resource.conditions().to_vec());
        let kind = key.kind.as_str().to_owned();
        Self { kind, namespace: key.namespace, name: key.name, conditions }
    }
}

impl ResourceFacts {
    /// Whether it is a Cluster of which `Ready` says so.
    pub fn has_ready_reason(&self, reason: ClusterReason) -> bool {
        let ready = conditions::get(&self.conditions, READY);
        self.kind == "Cluster" && ready.is_some_and(|ready| ready.reason == reason.as_str())
    }
}

impl std::fmt::Display for ResourceFacts {
    /// `Topic default/orders`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}/{}", self.kind, self.namespace, self.name)
    }
}
