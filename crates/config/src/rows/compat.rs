//! Kafka broker settings that Klamm recognizes but does not implement.
//!
//! Most are accepted, so that a file written for Kafka starts a broker and tools that list settings
//! find the keys they expect. A setting that is unsafe to ignore, because the user would rely on
//! protection that does not exist, accepts only its default. Whole families of such settings are in
//! [`REJECTED_PREFIXES`].

use crate::setting::{Kind, Setting, Validator};

use Kind::{Boolean, Double, Int, List, Long, Short, String};

const NOT_APPLICABLE: &str = "not applicable to Klamm's architecture";
pub(super) const ONE_ASSIGNOR: &str = "the built-in assignor is always used";
pub(super) const NO_TAGS: &str = "standby tasks are spread over processes, not over tags";
const SHARE_STATE: &str = "share state is stored in __consumer_offsets";
pub(super) const SHARE_ASSIGNMENT: &str = "share assignments are computed immediately";
const QUOTAS: &str = "quotas use token buckets, not sample windows";
const ONE_DIRECTORY: &str =
    "there is one log directory, so replicas never move between directories";
const NO_MUTATION_QUOTA: &str = "controller_mutation_rate is not supported";
const SNAPSHOTS: &str =
    "snapshots bound the metadata log; see metadata.log.max.record.bytes.between.snapshots";
const QUORUM_TIMEOUTS: &str = "the timeouts of the metadata quorum are fixed";
const METRICS: &str = "metrics are served for Prometheus at klamm.http.listener";
const REMOVED: &str = "Kafka 4 removed this setting";
const PROVIDERS: &str =
    "remove it, and replace each reference with ${env:NAME}, which always works";
const PLUGIN: &str = "Java classes cannot be loaded; leave it unset";

/// Key prefixes of unsupported features that are unsafe to ignore, each with a hint. Keys with
/// these prefixes are rejected.
pub const REJECTED_PREFIXES: &[(&str, &str)] = &[
    ("listener.name.", "only TLS and SASL settings can be set per listener"),
    ("sasl.kerberos.", "Kerberos is not supported; use SCRAM, OAUTHBEARER or mutual TLS"),
    ("sasl.login.", "brokers log in with PLAIN or SCRAM, and load no Java classes; remove it"),
    ("delegation.token.", "delegation tokens are not part of this version"),
    ("client.quota.callback.", PLUGIN),
    ("security.providers", PLUGIN),
    ("config.providers.", PROVIDERS),
    ("rsm.config.", "set the bucket in klamm.tier.bucket"),
    ("rlmm.config.", "remove it: the controllers manage remote log metadata"),
    ("zookeeper.", "there is no ZooKeeper, as in Kafka 4; remove it"),
];

const fn row(key: &'static str, kind: Kind, default: &'static str, doc: &'static str) -> Setting {
    Setting::new(key, kind, Some(default)).doc(doc)
}

const fn unset(key: &'static str, kind: Kind, doc: &'static str) -> Setting {
    Setting::new(key, kind, None).doc(doc)
}

const AT_LEAST_1: Validator = Validator::AtLeast(1);
const AT_LEAST_0: Validator = Validator::AtLeast(0);

/// Settings for Kafka's internals: threads, buffers, sockets and its quorum implementation.
#[rustfmt::skip]
pub const INTERNALS: &[Setting] = &[
    unset("broker.id", Int, "An older name of `node.id`.").valid(AT_LEAST_0),
    unset("log.dir", List, "An older name of `log.dirs`.").valid(Validator::NonEmpty),
    row("background.threads", Int, "10", "Threads for background work.").valid(AT_LEAST_1).cluster_wide().ignored(NOT_APPLICABLE),
    row("num.io.threads", Int, "8", "Threads that process requests; see `klamm.shards`.").valid(AT_LEAST_1).cluster_wide().ignored(NOT_APPLICABLE),
    row("num.network.threads", Int, "3", "Threads that read and write sockets; see `klamm.shards`.").valid(AT_LEAST_1).cluster_wide().ignored(NOT_APPLICABLE),
    row("num.recovery.threads.per.data.dir", Int, "2", "Threads that recover logs at startup.").valid(AT_LEAST_1).cluster_wide().ignored(NOT_APPLICABLE),
    unset("num.replica.alter.log.dirs.threads", Int, "Threads that move replicas between directories.").ignored(ONE_DIRECTORY),
    row("queued.max.requests", Int, "500", "The maximum number of queued requests. Klamm limits bytes instead; see `queued.max.request.bytes`.").valid(AT_LEAST_1).ignored(NOT_APPLICABLE),
    row("socket.connection.setup.timeout.ms", Long, "10000", "The timeout for establishing a connection.").ignored(NOT_APPLICABLE),
    row("socket.connection.setup.timeout.max.ms", Long, "30000", "The maximum connection setup timeout after repeated failures.").ignored(NOT_APPLICABLE),
    row("request.timeout.ms", Int, "30000", "The timeout for inter-broker requests.").ignored(NOT_APPLICABLE),
    row("delete.records.purgatory.purge.interval.requests", Int, "1", "The purge interval of the DeleteRecords purgatory.").ignored(NOT_APPLICABLE),
    row("fetch.purgatory.purge.interval.requests", Int, "1000", "The purge interval of the Fetch purgatory.").ignored(NOT_APPLICABLE),
    row("producer.purgatory.purge.interval.requests", Int, "1000", "The purge interval of the Produce purgatory.").ignored(NOT_APPLICABLE),
    row("share.fetch.purgatory.purge.interval.requests", Int, "1000", "The purge interval of the ShareFetch purgatory.").ignored(NOT_APPLICABLE),
    row("log.cleaner.io.buffer.load.factor", Double, "0.9", "The load factor of the log cleaner's deduplication buffer.").cluster_wide().ignored("the cleaner is sized by log.cleaner.dedupe.buffer.size alone"),
    row("log.cleaner.io.buffer.size", Int, "524288", "Memory of the cleaner for reading and writing.").valid(AT_LEAST_0).cluster_wide().ignored(NOT_APPLICABLE),
    row("log.cleaner.threads", Int, "1", "Threads of the cleaner.").valid(AT_LEAST_0).cluster_wide().ignored(NOT_APPLICABLE),
    row("log.dir.failure.timeout.ms", Long, "30000", "How long a broker may be unable to report a failed directory before it stops.").valid(AT_LEAST_1).ignored(NOT_APPLICABLE),
    row("log.flush.offset.checkpoint.interval.ms", Int, "60000", "How often recovery points are saved.").valid(AT_LEAST_0).ignored(NOT_APPLICABLE),
    row("log.flush.start.offset.checkpoint.interval.ms", Int, "60000", "How often log start offsets are saved.").valid(AT_LEAST_0).ignored(NOT_APPLICABLE),
    row("log.flush.scheduler.interval.ms", Long, "9223372036854775807", "How often Kafka looks for logs to sync; see `klamm.flush.interval.ms`. It is the default of `flush.ms` if `log.flush.interval.ms` is unset."),
    row("cordoned.log.dirs", List, "", "Directories that take no new replicas.").per_broker().ignored("there is one log directory; use `klamm cluster cordon` to keep new replicas off a broker"),
    row("early.start.listeners", List, "", "Listeners that open before the broker is ready.").ignored(NOT_APPLICABLE),
    row("controller.quorum.append.linger.ms", Int, "25", "How long the quorum gathers records into one write.").valid(AT_LEAST_0).ignored(NOT_APPLICABLE),
    row("controller.quorum.auto.join.enable", Boolean, "false", "Whether a new controller joins the quorum by itself.").ignored(NOT_APPLICABLE),
    row("controller.quorum.election.backoff.max.ms", Int, "1000", "The longest wait before the next election.").valid(AT_LEAST_0).ignored(QUORUM_TIMEOUTS),
    row("controller.quorum.election.timeout.ms", Int, "1000", "How long a controller waits for votes.").valid(AT_LEAST_0).ignored(QUORUM_TIMEOUTS),
    row("controller.quorum.fetch.timeout.ms", Int, "2000", "How long a follower waits for the quorum's leader.").valid(AT_LEAST_0).ignored(QUORUM_TIMEOUTS),
    row("controller.quorum.request.timeout.ms", Int, "2000", "The timeout for quorum requests.").valid(AT_LEAST_0).ignored(QUORUM_TIMEOUTS),
    row("controller.quorum.retry.backoff.ms", Int, "20", "The delay before a quorum request is retried.").valid(AT_LEAST_0).ignored(QUORUM_TIMEOUTS),
    row("controller.socket.timeout.ms", Int, "30000", "How long a broker waits for the controller.").ignored(NOT_APPLICABLE),
    unset("metadata.log.dir", String, "A separate directory for the metadata log.").ignored("the metadata log is always stored in log.dirs"),
    row("metadata.log.max.snapshot.interval.ms", Long, "3600000", "The maximum time between metadata snapshots.").valid(AT_LEAST_0).ignored(SNAPSHOTS),
    row("metadata.log.segment.bytes", Int, "1073741824", "The segment size of the metadata log.").valid(Validator::AtLeast(8 << 20)).ignored(NOT_APPLICABLE),
    row("metadata.log.segment.ms", Long, "604800000", "The age at which a segment of the metadata log is closed.").ignored(NOT_APPLICABLE),
    row("metadata.max.idle.interval.ms", Int, "500", "How often an idle controller writes a no-op record.").valid(AT_LEAST_0).ignored(NOT_APPLICABLE),
    row("metadata.max.retention.bytes", Long, "104857600", "How much of the metadata log is kept once a snapshot covers it.").ignored(SNAPSHOTS),
    row("metadata.max.retention.ms", Long, "604800000", "How long the metadata log is kept once a snapshot covers it.").ignored(SNAPSHOTS),
    row("group.coordinator.append.linger.ms", Int, "-1", "How long the coordinator gathers records into one write; `-1` writes when it has nothing else to do.").valid(Validator::AtLeast(-1)).ignored(NOT_APPLICABLE),
    row("group.coordinator.background.threads", Int, "2", "Threads for the coordinator's background work.").valid(AT_LEAST_1).ignored(NOT_APPLICABLE),
    row("group.coordinator.cached.buffer.max.bytes", Int, "1048588", "The largest buffer that the coordinator keeps for its next write.").valid(Validator::AtLeast(512 << 10)).cluster_wide().ignored(NOT_APPLICABLE),
    row("group.coordinator.threads", Int, "4", "Threads of the coordinator; here it runs on the shards.").valid(AT_LEAST_1).ignored(NOT_APPLICABLE),
    row("offsets.load.buffer.size", Int, "5242880", "How much of `__consumer_offsets` is read at once when it is loaded.").valid(AT_LEAST_1).ignored(NOT_APPLICABLE),
    row("offsets.topic.compression.codec", Int, "0", "The codec of `__consumer_offsets`; 0 is none.").ignored("it is not compressed"),
    row("metric.reporters", List, "", "Classes that report metrics.").cluster_wide().ignored("broker and client metrics are served for Prometheus at klamm.http.listener"),
    row("kafka.metrics.reporters", List, "", "Legacy metrics reporter classes.").ignored(METRICS),
    row("kafka.metrics.polling.interval.secs", Int, "10", "The polling interval of `kafka.metrics.reporters`.").valid(AT_LEAST_1).ignored(METRICS),
    row("metrics.num.samples", Int, "2", "The number of samples used to compute metrics.").valid(AT_LEAST_1).ignored(METRICS),
    row("metrics.recording.level", String, "INFO", "The highest recording level for metrics.").ignored(METRICS),
    row("metrics.sample.window.ms", Long, "30000", "The duration of a metrics sample.").valid(AT_LEAST_1).ignored(METRICS),
];

/// Kafka's settings for replication, tiered storage, quotas, transactions and group protocols.
#[rustfmt::skip]
pub const FEATURES: &[Setting] = &[
    row("controlled.shutdown.enable", Boolean, "true", "Whether a stopping broker hands its partitions over first.").ignored("a stopping broker always transfers leadership; klamm.stop.wait.ms limits the wait"),
    row("initial.broker.registration.timeout.ms", Int, "60000", "How long a starting broker tries to register.").ignored("a starting broker keeps trying, and reports that it is not ready"),
    row("num.replica.fetchers", Int, "1", "Connections from a follower to one leader.").valid(AT_LEAST_1).cluster_wide().ignored("each shard has its own connection to a leader; see klamm.shards"),
    row("replica.fetch.backoff.ms", Int, "1000", "How long a follower waits after a failed Fetch.").valid(AT_LEAST_0).ignored(NOT_APPLICABLE),
    row("replica.fetch.min.bytes", Int, "1", "The minimum size of a replica fetch response.").ignored("a leader sends records to followers at once, because producers wait for them"),
    row("replica.high.watermark.checkpoint.interval.ms", Long, "5000", "How often high watermarks are saved.").ignored(NOT_APPLICABLE),
    row("replica.socket.receive.buffer.bytes", Int, "65536", "The receive buffer of a follower's socket.").ignored("the kernel sizes the buffers of outgoing connections"),
    row("replica.socket.timeout.ms", Int, "30000", "How long a follower waits for its leader.").ignored(NOT_APPLICABLE),
    row("alter.log.dirs.replication.quota.window.num", Int, "11", "The number of samples kept for this quota.").valid(AT_LEAST_1).ignored(ONE_DIRECTORY),
    row("alter.log.dirs.replication.quota.window.size.seconds", Int, "1", "The duration of each sample for this quota.").valid(AT_LEAST_1).ignored(ONE_DIRECTORY),
    row("controller.quota.window.num", Int, "11", "The number of samples kept for this quota.").valid(AT_LEAST_1).ignored(NO_MUTATION_QUOTA),
    row("controller.quota.window.size.seconds", Int, "1", "The duration of each sample for this quota.").valid(AT_LEAST_1).ignored(NO_MUTATION_QUOTA),
    row("quota.window.num", Int, "11", "The number of samples kept for client quotas.").valid(AT_LEAST_1).ignored(QUOTAS),
    row("quota.window.size.seconds", Int, "1", "The duration of each sample for client quotas.").valid(AT_LEAST_1).ignored(QUOTAS),
    row("replication.quota.window.num", Int, "11", "The number of samples kept for this quota.").valid(AT_LEAST_1).ignored(QUOTAS),
    row("replication.quota.window.size.seconds", Int, "1", "The duration of each sample for this quota.").valid(AT_LEAST_1).ignored(QUOTAS),
    unset("replica.alter.log.dirs.io.max.bytes.per.second", Long, "Bytes per second for moving replicas between directories.").valid(AT_LEAST_0).per_broker().ignored(ONE_DIRECTORY),
    row("add.partitions.to.txn.retry.backoff.max.ms", Int, "100", "The maximum backoff when adding partitions to a transaction.").valid(AT_LEAST_0).ignored(NOT_APPLICABLE),
    row("add.partitions.to.txn.retry.backoff.ms", Int, "20", "The initial backoff when adding partitions to a transaction.").valid(AT_LEAST_1).ignored(NOT_APPLICABLE),
    row("transaction.abort.timed.out.transaction.cleanup.interval.ms", Int, "10000", "How often timed-out transactions are aborted.").valid(AT_LEAST_1).ignored("each transaction has its own timer"),
    row("transaction.partition.verification.enable", Boolean, "true", "Whether to verify that a partition is part of the transaction before appending.").cluster_wide().ignored("always enabled in Klamm"),
    row("transaction.state.log.load.buffer.size", Int, "5242880", "How much of `__transaction_state` is read at once when it is loaded.").valid(AT_LEAST_1).ignored(NOT_APPLICABLE),
    row("transaction.two.phase.commit.enable", Boolean, "false", "Whether transactions may use two-phase commit (KIP-939).").ignored("two-phase commit is not supported"),
    row("follower.fetch.last.tiered.offset.enable", Boolean, "false", "Whether a new follower starts replicating after the last tiered offset.").cluster_wide().ignored("a follower always continues after the last tiered offset if the leader no longer has its next one on disk"),
    row("remote.fetch.max.wait.ms", Int, "500", "How long a Fetch waits for the bucket.").valid(AT_LEAST_1).cluster_wide().ignored(NOT_APPLICABLE),
    row("remote.list.offsets.request.timeout.ms", Long, "30000", "How long a ListOffsets waits for the bucket.").valid(AT_LEAST_1).cluster_wide().ignored(NOT_APPLICABLE),
    row("remote.log.index.file.cache.total.size.bytes", Long, "1073741824", "Disk for cached indexes of tiered segments.").valid(AT_LEAST_1).cluster_wide().ignored("klamm.tier.cache.bytes sizes the cache of the bucket"),
    row("remote.log.manager.copier.thread.pool.size", Int, "10", "Threads that upload segments.").valid(AT_LEAST_1).cluster_wide().ignored(NOT_APPLICABLE),
    row("remote.log.manager.expiration.thread.pool.size", Int, "10", "Threads that delete expired tiered segments.").valid(AT_LEAST_1).cluster_wide().ignored(NOT_APPLICABLE),
    row("remote.log.manager.follower.thread.pool.size", Int, "2", "Threads that track the tiered offsets of follower partitions.").valid(AT_LEAST_1).cluster_wide().ignored(NOT_APPLICABLE),
    row("remote.log.manager.task.interval.ms", Long, "30000", "How often to check for segments to upload.").valid(AT_LEAST_1).ignored(NOT_APPLICABLE),
    row("remote.log.manager.thread.pool.size", Int, "2", "Threads of the remote log manager.").valid(AT_LEAST_1).ignored(NOT_APPLICABLE),
    row("remote.log.metadata.custom.metadata.max.bytes", Int, "128", "The maximum size of a storage plugin's custom metadata per segment.").valid(AT_LEAST_0).ignored(NOT_APPLICABLE),
    row("remote.log.reader.max.pending.tasks", Int, "100", "How many reads of the bucket may wait.").valid(AT_LEAST_1).ignored(NOT_APPLICABLE),
    row("remote.log.reader.threads", Int, "10", "Threads that read the bucket.").valid(AT_LEAST_1).cluster_wide().ignored(NOT_APPLICABLE),
    row("remote.log.storage.system.enable", Boolean, "false", "Whether tiered storage is enabled on the broker.").refused("set klamm.tier.bucket instead, and leave this false"),
    unset("remote.log.storage.manager.class.name", String, "The Java class that stores segments.").refused(PLUGIN),
    unset("remote.log.storage.manager.class.path", String, "The class path of the plugin.").refused(PLUGIN),
    row("group.share.assignors", List, "simple", "The server-side partition assignors.").ignored(ONE_ASSIGNOR),
    unset("alter.config.policy.class.name", Kind::Class, "The Java class that allows or denies changes of settings.").refused(PLUGIN),
    unset("create.topic.policy.class.name", Kind::Class, "The Java class that allows or denies new topics.").refused(PLUGIN),
    row("sasl.kerberos.min.time.before.relogin", Long, "60000", "The delay between attempts to refresh a Kerberos login.").per_broker().ignored("brokers do not log in with Kerberos"),
    unset("principal.builder.class", Kind::Class, "The Java class that builds the principal of a connection.").per_broker().refused(PLUGIN),
    row("config.providers", List, "", "Config providers that resolve values from external sources.").cluster_wide().refused(PROVIDERS),
];

/// Advanced settings of Kafka's features, which are rarely set.
#[rustfmt::skip]
pub const ADVANCED: &[Setting] = &[
    row("share.coordinator.state.topic.min.isr", Short, "2", "The `min.insync.replicas` of `__share_group_state`.").valid(AT_LEAST_1).ignored(SHARE_STATE),
    row("share.coordinator.state.topic.num.partitions", Int, "50", "How many partitions `__share_group_state` gets.").valid(AT_LEAST_1).ignored(SHARE_STATE),
    row("share.coordinator.state.topic.replication.factor", Short, "3", "How many replicas `__share_group_state` gets.").valid(AT_LEAST_1).ignored(SHARE_STATE),
    row("share.coordinator.state.topic.segment.bytes", Int, "104857600", "The segment size of `__share_group_state`.").valid(AT_LEAST_1).ignored(SHARE_STATE),
    row("group.share.assignment.interval.ms", Int, "1000", "The shortest time between two assignments of a group.").valid(AT_LEAST_0).cluster_wide().ignored(SHARE_ASSIGNMENT),
    row("group.share.max.assignment.interval.ms", Int, "15000", "The longest assignment interval that a group may set.").valid(AT_LEAST_0).ignored(SHARE_ASSIGNMENT),
    row("group.share.min.assignment.interval.ms", Int, "0", "The shortest assignment interval that a group may set.").valid(AT_LEAST_0).ignored(SHARE_ASSIGNMENT),
    row("share.coordinator.snapshot.update.records.per.snapshot", Int, "500", "The number of updates between snapshots of a share partition's state.").valid(Validator::Between(0, 500)).ignored(SHARE_STATE),
    row("share.coordinator.write.timeout.ms", Int, "5000", "How long a write of the share coordinator may wait to be stored.").valid(AT_LEAST_1).ignored(SHARE_STATE),
    row("share.coordinator.append.linger.ms", Int, "-1", "How long the share coordinator gathers records into one write.").valid(Validator::AtLeast(-1)).ignored(SHARE_STATE),
    row("share.coordinator.cached.buffer.max.bytes", Int, "1048588", "The largest buffer that the share coordinator keeps for its next write.").valid(Validator::AtLeast(512 << 10)).cluster_wide().ignored(SHARE_STATE),
    row("share.coordinator.load.buffer.size", Int, "5242880", "How much of `__share_group_state` is read at once when it is loaded.").valid(AT_LEAST_1).ignored(SHARE_STATE),
    row("share.coordinator.state.topic.compression.codec", Int, "0", "The codec of `__share_group_state`; 0 is none.").ignored(SHARE_STATE),
    row("share.coordinator.threads", Int, "1", "Threads of the share coordinator.").valid(AT_LEAST_1).ignored(SHARE_STATE),
    row("group.streams.assignors", List, "sticky", "The server-side task assignors.").ignored(ONE_ASSIGNOR),
    row("group.streams.rack.aware.assignment.tags", List, "", "Tags of clients over which standby replicas are spread.").ignored(NO_TAGS),
    unset("group.streams.topology.description.plugin.class", Kind::Class, "The Java class that describes topologies.").refused(PLUGIN),
    row("remote.log.manager.copy.quota.window.num", Int, "11", "The number of samples kept for this quota.").valid(AT_LEAST_1).ignored(QUOTAS),
    row("remote.log.manager.copy.quota.window.size.seconds", Int, "1", "The duration of each sample for this quota.").valid(AT_LEAST_1).ignored(QUOTAS),
    row("remote.log.manager.fetch.quota.window.num", Int, "11", "The number of samples kept for this quota.").valid(AT_LEAST_1).ignored(QUOTAS),
    row("remote.log.manager.fetch.quota.window.size.seconds", Int, "1", "The duration of each sample for this quota.").valid(AT_LEAST_1).ignored(QUOTAS),
    unset("remote.log.metadata.manager.class.name", String, "The Java class that keeps track of tiered segments.").refused(PLUGIN),
    unset("remote.log.metadata.manager.class.path", String, "The class path of the plugin.").refused(PLUGIN),
    unset("remote.log.metadata.manager.listener.name", String, "The listener that the remote log metadata manager connects to.").refused(PLUGIN),
    row("controller.quorum.fetch.max.bytes", Int, "1048576", "How much of the metadata log a follower asks for at once.").valid(AT_LEAST_1).ignored(NOT_APPLICABLE),
    row("controller.quorum.fetch.snapshot.max.bytes", Int, "1048576", "How much of a metadata snapshot a follower asks for at once.").valid(AT_LEAST_1).ignored(NOT_APPLICABLE),
];

/// Settings that files written for Kafka 3 often contain.
#[rustfmt::skip]
pub const OBSOLETE: &[Setting] = &[
    row("inter.broker.protocol.version", String, "4.3-IV0", "The protocol version between brokers. Tools such as kafka-ui choose their features by it.").ignored(REMOVED),
    unset("log.message.format.version", String, "The record format on disk.").ignored(REMOVED),
    unset("log.message.downconversion.enable", Boolean, "Whether records are converted for old consumers.").ignored(REMOVED),
    unset("offsets.commit.required.acks", Short, "The acknowledgements that an offset commit needs.").ignored(REMOVED),
    unset("controlled.shutdown.max.retries", Int, "How often a controlled shutdown is retried.").ignored(REMOVED),
    unset("controlled.shutdown.retry.backoff.ms", Long, "The delay before a controlled shutdown is retried.").ignored(REMOVED),
    unset("reserved.broker.max.id", Int, "The highest broker id that is not generated.").ignored(REMOVED),
    unset("auto.include.jmx.reporter", Boolean, "Whether metrics are exposed through JMX.").ignored(REMOVED),
];
