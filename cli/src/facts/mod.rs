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
//! look.rs       all of it, as the command line says
//! ```
//!
//! What is absent: opinions. They are in `commands/doctor/findings/`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crds::cluster::ClusterReason;
use crds::conditions::{self, READY};
use crds::{Condition, Resource};
use serde::{Deserialize, Serialize};

mod growth;
pub(crate) mod http;
mod load;
mod look;
pub(crate) mod rows;
pub(crate) mod standing;
pub(crate) mod transactions;

pub(crate) use load::load;
pub(crate) use look::LookArgs;

/// Consumers commit every five seconds if nobody says otherwise: who was watched for less may yet do so.
pub(crate) const COMMITS_WITHIN_MS: i64 = 6_000;

/// All that is known.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Facts {
    /// When it was asked, by the clock of who asked: milliseconds since the Unix epoch.
    pub(crate) at_ms: i64,
    /// The same by a clock that never jumps; it means nothing to another process.
    #[serde(skip)]
    pub(crate) taken: Duration,
    /// For how long it was seen what has grown; 0 after a single look.
    pub(crate) watched_ms: i64,
    /// The id that the brokers gave themselves.
    pub(crate) cluster_id: String,
    /// The active controller, if one is known.
    pub(crate) controller: Option<i32>,
    /// The nodes, by id.
    pub(crate) brokers: BTreeMap<i32, BrokerFacts>,
    /// The topics, also Kafka's own, by name.
    pub(crate) topics: BTreeMap<String, TopicFacts>,
    /// The groups, by id.
    pub(crate) groups: BTreeMap<String, GroupFacts>,
    /// The oldest open transaction of partitions that have one.
    pub(crate) transactions: Vec<transactions::TransactionFacts>,
    /// Who votes about the metadata, and how far each is.
    pub(crate) voters: Vec<VoterFacts>,
    /// Features with their levels, by name.
    pub(crate) features: BTreeMap<String, LevelFacts>,
    /// Which broker is out of service in order, if one is.
    pub(crate) lease: Option<LeaseFacts>,
    /// Why the bucket does not do what is asked of it, if so.
    pub(crate) bucket_error: Option<String>,
    /// Whether it runs on Kubernetes.
    pub(crate) is_kubernetes: bool,
    /// What is declared, with what is said about it.
    pub(crate) resources: Vec<ResourceFacts>,
    /// Why `klamm up` cannot read files or documents.
    pub(crate) file_errors: Vec<String>,
    /// The error with which a broker refused to list its groups.
    pub(crate) groups_error: Option<String>,
    /// What could not be asked, and why.
    pub(crate) unknown: Vec<String>,
}

/// One node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct BrokerFacts {
    /// `host:port`, as clients are told.
    pub(crate) address: String,
    /// Where it runs.
    pub(crate) rack: Option<String>,
    /// Whether it runs, and has read its logs.
    pub(crate) is_up: bool,
    /// Whether clients are sent to it; no controller of its own is.
    pub(crate) is_serving: bool,
    /// Whether it is drained, cordoned, or about to stop.
    pub(crate) is_leaving: bool,
    /// Whether all of its replicas are being moved away.
    pub(crate) is_draining: bool,
    /// Whether a person keeps it stopped (`kubectl klamm fence`).
    pub(crate) is_kept_stopped: bool,
    /// What it stores, if it tells.
    pub(crate) storage: Option<StorageFacts>,
    /// Its settings that differ from their defaults; none that may be a secret.
    pub(crate) settings: BTreeMap<String, String>,
    /// The image that its pod runs.
    pub(crate) image: Option<String>,
    /// How far its clock is ahead of the clock of who asked; to a second.
    pub(crate) clock_ahead_ms: Option<i64>,
    /// Clients that ask it as before Kafka 2.1: their ids, and what, as `Fetch v4`.
    pub(crate) old_clients: Vec<(String, String)>,
    /// Replicas whose log cannot be opened, as `topic-partition`.
    pub(crate) offline_logs: BTreeSet<String>,
    /// Replicas in which a corrupt batch was found, as `topic-partition`.
    pub(crate) damaged_logs: BTreeSet<String>,
    /// Directories with a log that the metadata does not know.
    pub(crate) stray_logs: BTreeSet<String>,
    /// Open file descriptors.
    pub(crate) open_files: Option<u64>,
    /// The limit of open file descriptors.
    pub(crate) open_files_max: Option<u64>,
    /// The share of each memory budget that is in use, in percent, by the name that the alerts give it.
    pub(crate) state_memory: BTreeMap<String, u64>,
    /// Share groups whose dead letters have failed to be written for some time.
    pub(crate) failing_dead_letters: BTreeSet<String>,
    /// Listeners that accept clients without authenticating them.
    pub(crate) unauthenticated_listeners: BTreeSet<String>,
    /// Listeners whose changed certificate or key files cannot be loaded.
    pub(crate) failed_reloads: BTreeSet<String>,
    /// The listener, kind (`leaf` or `ca`) and expiry of each certificate, in milliseconds since the Unix epoch.
    pub(crate) certificates: Vec<(String, String, i64)>,
}

/// What a broker stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct StorageFacts {
    /// Bytes of its logs.
    pub(crate) log_bytes: i64,
    /// Bytes of its volume, if known.
    pub(crate) total_bytes: Option<i64>,
    /// Bytes of its volume that can still be written, if known.
    pub(crate) usable_bytes: Option<i64>,
}

/// One topic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct TopicFacts {
    /// Whether it is one of Kafka's own.
    pub(crate) is_internal: bool,
    /// Its settings that differ from their defaults, and those that findings look at.
    pub(crate) config: BTreeMap<String, String>,
    /// Its partitions, by index.
    pub(crate) partitions: BTreeMap<i32, PartitionFacts>,
}

/// One partition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct PartitionFacts {
    /// Who leads it, if anybody does.
    pub(crate) leader: Option<i32>,
    /// Who holds it, the preferred leader first.
    pub(crate) replicas: Vec<i32>,
    /// Those that are in sync.
    pub(crate) isr: Vec<i32>,
    /// Whether its replicas are being moved.
    pub(crate) is_moving: bool,
    /// Bytes of all replicas together.
    pub(crate) bytes: i64,
    /// The first offset that is kept.
    pub(crate) start: Option<i64>,
    /// The first offset on the leader's disk, of a topic that has older records in a bucket.
    pub(crate) local_start: Option<i64>,
    /// The offset that the next record gets.
    pub(crate) end: Option<i64>,
    /// How many records have come while it was watched.
    pub(crate) came: Option<i64>,
}

/// One group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct GroupFacts {
    /// `classic`, `consumer`, `share` or `streams`.
    #[serde(rename = "type")]
    pub(crate) kind: String,
    /// What it is doing, as Kafka names it.
    pub(crate) state: String,
    /// The broker that coordinates it.
    pub(crate) coordinator: i32,
    /// Its members.
    pub(crate) members: Vec<MemberFacts>,
    /// Whether it had members when the watch began.
    pub(crate) had_members: bool,
    /// What it has committed.
    pub(crate) offsets: Vec<OffsetFacts>,
}

/// A member of a group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct MemberFacts {
    /// What it says it is.
    pub(crate) client_id: String,
    /// Where it comes from.
    pub(crate) host: String,
    /// Its partitions, as topic and index.
    pub(crate) partitions: Vec<(String, i32)>,
}

/// How far a group is in a partition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct OffsetFacts {
    /// The topic's name.
    pub(crate) topic: String,
    /// The partition's index.
    pub(crate) partition: i32,
    /// Where the group goes on.
    pub(crate) committed: i64,
    /// The lag that a share group reports. It excludes records that were completed out of order.
    pub(crate) queue_lag: Option<i64>,
    /// By how much that has moved while it was watched.
    pub(crate) moved: Option<i64>,
    /// How old the first record is that it has not read; nothing if it has read all, or nobody tells.
    pub(crate) behind_ms: Option<i64>,
    /// Whether only transaction markers follow the committed offset.
    pub(crate) has_only_markers: bool,
}

/// Who votes about the metadata.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct VoterFacts {
    /// Its node id.
    pub(crate) id: i32,
    /// Decisions that it has yet to get, if known.
    pub(crate) lacks: Option<i64>,
    /// How long it has not answered, if known.
    pub(crate) silent_ms: Option<i64>,
}

/// The disruption lease: one broker at a time is restarted, and the others wait until it is back.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct LeaseFacts {
    /// Who is out of service.
    pub(crate) broker: i32,
    /// Who has taken it out of service.
    pub(crate) holder: String,
}

/// The levels of a feature.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct LevelFacts {
    /// The level that is finalized.
    pub(crate) finalized: i16,
    /// The newest that all brokers support.
    pub(crate) newest_of_all: Option<i16>,
    /// The newest that each broker supports, if it knows the feature.
    pub(crate) newest: BTreeMap<i32, Option<i16>>,
}

/// A resource, and what is said about it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ResourceFacts {
    /// `Cluster`, `Topic` or `ConsumerGroup`.
    pub(crate) kind: String,
    /// Its namespace.
    pub(crate) namespace: String,
    /// Its name.
    pub(crate) name: String,
    /// What is claimed about it.
    pub(crate) conditions: Vec<Condition>,
}

impl Facts {
    /// Notes what could not be asked, once.
    pub(crate) fn lack(&mut self, what: &str, why: &impl std::fmt::Display) {
        let told = crate::output::printable(&format!("{what}: {why}"));
        if !self.unknown.contains(&told) {
            self.unknown.push(told);
        }
    }

    /// All partitions, each with its topic's name and its index.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = (&str, i32, &PartitionFacts)> {
        self.topics.iter().flat_map(|(name, topic)| {
            topic.partitions.iter().map(move |(index, found)| (name.as_str(), *index, found))
        })
    }

    /// One partition, if it exists.
    pub(crate) fn partition(&self, topic: &str, index: i32) -> Option<&PartitionFacts> {
        self.topics.get(topic)?.partitions.get(&index)
    }

    /// Whether a broker is being restarted in order: what it lacks ends by itself.
    pub(crate) fn is_restarting(&self, id: i32) -> bool {
        self.lease.as_ref().is_some_and(|lease| lease.broker == id)
    }

    /// Whether brokers are being restarted, one after the other.
    pub(crate) fn is_rolling(&self) -> bool {
        self.lease.is_some() || self.resources.iter().any(|it| it.is(ClusterReason::Rolling))
    }

    /// How many records a group has yet to read in a partition. Of one that is gone there is nothing to read.
    pub(crate) fn lag(&self, of: &OffsetFacts) -> i64 {
        let end = self.partition(&of.topic, of.partition).and_then(|it| it.end);
        end.filter(|_| !of.has_only_markers)
            .map_or(0, |end| of.queue_lag.unwrap_or(end - of.committed).max(0))
    }

    /// So many records in a second, if they were counted while it was watched.
    pub(crate) fn per_second(&self, count: Option<i64>) -> Option<f64> {
        let seconds = self.watched_ms as f64 / 1000.0;
        count.filter(|_| seconds > 0.0).map(|count| count as f64 / seconds)
    }
}

impl PartitionFacts {
    /// Bytes of one replica.
    pub(crate) fn log_bytes(&self) -> i64 {
        self.bytes.checked_div(i64::try_from(self.replicas.len()).unwrap_or(0)).unwrap_or(0)
    }

    /// How many replicas are not in sync.
    pub(crate) fn missing(&self) -> usize {
        self.replicas.iter().filter(|id| !self.isr.contains(id)).count()
    }
}

impl TopicFacts {
    /// Whether its older records are in a bucket.
    pub(crate) fn is_tiered(&self) -> bool {
        self.config.get("remote.storage.enable").is_some_and(|it| it == "true")
    }

    /// A setting as a number.
    pub(crate) fn number(&self, key: &str) -> Option<i64> {
        self.config.get(key)?.parse().ok()
    }
}

impl From<&Resource> for ResourceFacts {
    fn from(of: &Resource) -> Self {
        let (key, conditions) = (of.key(), of.conditions().to_vec());
        let kind = key.kind.as_str().to_owned();
        Self { kind, namespace: key.namespace, name: key.name, conditions }
    }
}

impl ResourceFacts {
    /// Whether it is a Cluster of which `Ready` says so.
    pub(crate) fn is(&self, reason: ClusterReason) -> bool {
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
