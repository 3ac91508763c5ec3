//! Kafka's broker settings that nothing here reads.
//!
//! Most are accepted: a file written for Kafka starts a broker, and tools that list settings find what
//! they look for. A setting whose absence would be dangerous, because somebody would believe in a lock
//! that is not there, is refused unless it holds its default; whole families of those are [`REFUSED`].

use crate::setting::{Kind, Setting, Valid};

use Kind::{Boolean, Double, Int, List, Long, Short, String};

const MACHINERY: &str = "not applicable to Klamm's architecture";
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

/// Keys that begin like this belong to features whose silent absence would be dangerous; none of them is
/// accepted. With what to do.
pub const REFUSED: &[(&str, &str)] = &[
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

const fn known(key: &'static str, kind: Kind, default: &'static str, doc: &'static str) -> Setting {
    Setting::new(key, kind, Some(default)).doc(doc)
}

const fn unset(key: &'static str, kind: Kind, doc: &'static str) -> Setting {
    Setting::new(key, kind, None).doc(doc)
}

const ONE: Valid = Valid::AtLeast(1);
const ZERO: Valid = Valid::AtLeast(0);

/// Threads, buffers, sockets and the quorum of Kafka's own construction.
#[rustfmt::skip]
pub const CONSTRUCTION: &[Setting] = &[
    unset("broker.id", Int, "An older name of `node.id`.").valid(ZERO),
    unset("log.dir", List, "An older name of `log.dirs`.").valid(Valid::NonEmpty),
    known("background.threads", Int, "10", "Threads for background work.").valid(ONE).cluster_wide().inert(MACHINERY),
    known("num.io.threads", Int, "8", "Threads that process requests; see `klamm.shards`.").valid(ONE).cluster_wide().inert(MACHINERY),
    known("num.network.threads", Int, "3", "Threads that read and write sockets; see `klamm.shards`.").valid(ONE).cluster_wide().inert(MACHINERY),
    known("num.recovery.threads.per.data.dir", Int, "2", "Threads that recover logs at startup.").valid(ONE).cluster_wide().inert(MACHINERY),
    unset("num.replica.alter.log.dirs.threads", Int, "Threads that move replicas between directories.").inert(ONE_DIRECTORY),
    known("queued.max.requests", Int, "500", "The maximum number of queued requests. Klamm limits bytes instead; see `queued.max.request.bytes`.").valid(ONE).inert(MACHINERY),
    known("socket.connection.setup.timeout.ms", Long, "10000", "The timeout for establishing a connection.").inert(MACHINERY),
    known("socket.connection.setup.timeout.max.ms", Long, "30000", "The maximum connection setup timeout after repeated failures.").inert(MACHINERY),
    known("request.timeout.ms", Int, "30000", "The timeout for inter-broker requests.").inert(MACHINERY),
    known("delete.records.purgatory.purge.interval.requests", Int, "1", "The purge interval of the DeleteRecords purgatory.").inert(MACHINERY),
    known("fetch.purgatory.purge.interval.requests", Int, "1000", "The purge interval of the Fetch purgatory.").inert(MACHINERY),
    known("producer.purgatory.purge.interval.requests", Int, "1000", "The purge interval of the Produce purgatory.").inert(MACHINERY),
    known("share.fetch.purgatory.purge.interval.requests", Int, "1000", "The purge interval of the ShareFetch purgatory.").inert(MACHINERY),
    known("log.cleaner.io.buffer.load.factor", Double, "0.9", "The load factor of the log cleaner's deduplication buffer.").cluster_wide().inert("the cleaner is sized by log.cleaner.dedupe.buffer.size alone"),
    known("log.cleaner.io.buffer.size", Int, "524288", "Memory of the cleaner for reading and writing.").valid(ZERO).cluster_wide().inert(MACHINERY),
    known("log.cleaner.threads", Int, "1", "Threads of the cleaner.").valid(ZERO).cluster_wide().inert(MACHINERY),
    known("log.dir.failure.timeout.ms", Long, "30000", "How long a broker may be unable to report a failed directory before it stops.").valid(ONE).inert(MACHINERY),
    known("log.flush.offset.checkpoint.interval.ms", Int, "60000", "How often recovery points are saved.").valid(ZERO).inert(MACHINERY),
    known("log.flush.start.offset.checkpoint.interval.ms", Int, "60000", "How often log start offsets are saved.").valid(ZERO).inert(MACHINERY),
    known("log.flush.scheduler.interval.ms", Long, "9223372036854775807", "How often Kafka looks for logs to sync; see `klamm.flush.interval.ms`. It is the default of `flush.ms` if `log.flush.interval.ms` is unset."),
    known("cordoned.log.dirs", List, "", "Directories that take no new replicas.").per_broker().inert("there is one log directory; use `klamm cluster cordon` to keep new replicas off a broker"),
    known("early.start.listeners", List, "", "Listeners that open before the broker is ready.").inert(MACHINERY),
    known("controller.quorum.append.linger.ms", Int, "25", "How long the quorum gathers records into one write.").valid(ZERO).inert(MACHINERY),
    known("controller.quorum.auto.join.enable", Boolean, "false", "Whether a new controller joins the quorum by itself.").inert(MACHINERY),
    known("controller.quorum.election.backoff.max.ms", Int, "1000", "The longest wait before the next election.").valid(ZERO).inert(QUORUM_TIMEOUTS),
    known("controller.quorum.election.timeout.ms", Int, "1000", "How long a controller waits for votes.").valid(ZERO).inert(QUORUM_TIMEOUTS),
    known("controller.quorum.fetch.timeout.ms", Int, "2000", "How long a follower waits for the quorum's leader.").valid(ZERO).inert(QUORUM_TIMEOUTS),
    known("controller.quorum.request.timeout.ms", Int, "2000", "The timeout for quorum requests.").valid(ZERO).inert(QUORUM_TIMEOUTS),
    known("controller.quorum.retry.backoff.ms", Int, "20", "The delay before a quorum request is retried.").valid(ZERO).inert(QUORUM_TIMEOUTS),
    known("controller.socket.timeout.ms", Int, "30000", "How long a broker waits for the controller.").inert(MACHINERY),
    unset("metadata.log.dir", String, "A separate directory for the metadata log.").inert("the metadata log is always stored in log.dirs"),
    known("metadata.log.max.snapshot.interval.ms", Long, "3600000", "The maximum time between metadata snapshots.").valid(ZERO).inert(SNAPSHOTS),
    known("metadata.log.segment.bytes", Int, "1073741824", "The segment size of the metadata log.").valid(Valid::AtLeast(8 << 20)).inert(MACHINERY),
    known("metadata.log.segment.ms", Long, "604800000", "The age at which a segment of the metadata log is closed.").inert(MACHINERY),
    known("metadata.max.idle.interval.ms", Int, "500", "How often an idle controller writes a no-op record.").valid(ZERO).inert(MACHINERY),
    known("metadata.max.retention.bytes", Long, "104857600", "How much of the metadata log is kept once a snapshot covers it.").inert(SNAPSHOTS),
    known("metadata.max.retention.ms", Long, "604800000", "How long the metadata log is kept once a snapshot covers it.").inert(SNAPSHOTS),
    known("group.coordinator.append.linger.ms", Int, "-1", "How long the coordinator gathers records into one write; `-1` writes when it has nothing else to do.").valid(Valid::AtLeast(-1)).inert(MACHINERY),
    known("group.coordinator.background.threads", Int, "2", "Threads for the coordinator's background work.").valid(ONE).inert(MACHINERY),
    known("group.coordinator.cached.buffer.max.bytes", Int, "1048588", "The largest buffer that the coordinator keeps for its next write.").valid(Valid::AtLeast(512 << 10)).cluster_wide().inert(MACHINERY),
    known("group.coordinator.threads", Int, "4", "Threads of the coordinator; here it runs on the shards.").valid(ONE).inert(MACHINERY),
    known("offsets.load.buffer.size", Int, "5242880", "How much of `__consumer_offsets` is read at once when it is loaded.").valid(ONE).inert(MACHINERY),
    known("offsets.topic.compression.codec", Int, "0", "The codec of `__consumer_offsets`; 0 is none.").inert("it is not compressed"),
    known("metric.reporters", List, "", "Classes that report metrics.").cluster_wide().inert("broker and client metrics are served for Prometheus at klamm.http.listener"),
    known("kafka.metrics.reporters", List, "", "Legacy metrics reporter classes.").inert(METRICS),
    known("kafka.metrics.polling.interval.secs", Int, "10", "The polling interval of `kafka.metrics.reporters`.").valid(ONE).inert(METRICS),
    known("metrics.num.samples", Int, "2", "The number of samples used to compute metrics.").valid(ONE).inert(METRICS),
    known("metrics.recording.level", String, "INFO", "The highest recording level for metrics.").inert(METRICS),
    known("metrics.sample.window.ms", Long, "30000", "The duration of a metrics sample.").valid(ONE).inert(METRICS),
];

/// What replication, tiers, quotas, transactions and group protocols have in Kafka.
#[rustfmt::skip]
pub const LATER: &[Setting] = &[
    known("controlled.shutdown.enable", Boolean, "true", "Whether a stopping broker hands its partitions over first.").inert("a stopping broker always transfers leadership; klamm.stop.wait.ms limits the wait"),
    known("initial.broker.registration.timeout.ms", Int, "60000", "How long a starting broker tries to register.").inert("a starting broker keeps trying, and reports that it is not ready"),
    known("num.replica.fetchers", Int, "1", "Connections from a follower to one leader.").valid(ONE).cluster_wide().inert("each shard has its own connection to a leader; see klamm.shards"),
    known("replica.fetch.backoff.ms", Int, "1000", "How long a follower waits after a failed Fetch.").valid(ZERO).inert(MACHINERY),
    known("replica.fetch.min.bytes", Int, "1", "The minimum size of a replica fetch response.").inert("a leader sends records to followers at once, because producers wait for them"),
    known("replica.high.watermark.checkpoint.interval.ms", Long, "5000", "How often high watermarks are saved.").inert(MACHINERY),
    known("replica.socket.receive.buffer.bytes", Int, "65536", "The receive buffer of a follower's socket.").inert("the kernel sizes the buffers of outgoing connections"),
    known("replica.socket.timeout.ms", Int, "30000", "How long a follower waits for its leader.").inert(MACHINERY),
    known("alter.log.dirs.replication.quota.window.num", Int, "11", "The number of samples kept for this quota.").valid(ONE).inert(ONE_DIRECTORY),
    known("alter.log.dirs.replication.quota.window.size.seconds", Int, "1", "The duration of each sample for this quota.").valid(ONE).inert(ONE_DIRECTORY),
    known("controller.quota.window.num", Int, "11", "The number of samples kept for this quota.").valid(ONE).inert(NO_MUTATION_QUOTA),
    known("controller.quota.window.size.seconds", Int, "1", "The duration of each sample for this quota.").valid(ONE).inert(NO_MUTATION_QUOTA),
    known("quota.window.num", Int, "11", "The number of samples kept for client quotas.").valid(ONE).inert(QUOTAS),
    known("quota.window.size.seconds", Int, "1", "The duration of each sample for client quotas.").valid(ONE).inert(QUOTAS),
    known("replication.quota.window.num", Int, "11", "The number of samples kept for this quota.").valid(ONE).inert(QUOTAS),
    known("replication.quota.window.size.seconds", Int, "1", "The duration of each sample for this quota.").valid(ONE).inert(QUOTAS),
    unset("replica.alter.log.dirs.io.max.bytes.per.second", Long, "Bytes per second for moving replicas between directories.").valid(ZERO).per_broker().inert(ONE_DIRECTORY),
    known("add.partitions.to.txn.retry.backoff.max.ms", Int, "100", "The maximum backoff when adding partitions to a transaction.").valid(ZERO).inert(MACHINERY),
    known("add.partitions.to.txn.retry.backoff.ms", Int, "20", "The initial backoff when adding partitions to a transaction.").valid(ONE).inert(MACHINERY),
    known("transaction.abort.timed.out.transaction.cleanup.interval.ms", Int, "10000", "How often timed-out transactions are aborted.").valid(ONE).inert("each transaction has its own timer"),
    known("transaction.partition.verification.enable", Boolean, "true", "Whether to verify that a partition is part of the transaction before appending.").cluster_wide().inert("always enabled in Klamm"),
    known("transaction.state.log.load.buffer.size", Int, "5242880", "How much of `__transaction_state` is read at once when it is loaded.").valid(ONE).inert(MACHINERY),
    known("transaction.two.phase.commit.enable", Boolean, "false", "Whether transactions may use two-phase commit (KIP-939).").inert("two-phase commit is not supported"),
    known("follower.fetch.last.tiered.offset.enable", Boolean, "false", "Whether a new follower starts replicating after the last tiered offset.").cluster_wide().inert("a follower always continues after the last tiered offset if the leader no longer has its next one on disk"),
    known("remote.fetch.max.wait.ms", Int, "500", "How long a Fetch waits for the bucket.").valid(ONE).cluster_wide().inert(MACHINERY),
    known("remote.list.offsets.request.timeout.ms", Long, "30000", "How long a ListOffsets waits for the bucket.").valid(ONE).cluster_wide().inert(MACHINERY),
    known("remote.log.index.file.cache.total.size.bytes", Long, "1073741824", "Disk for cached indexes of tiered segments.").valid(ONE).cluster_wide().inert("klamm.tier.cache.bytes sizes the cache of the bucket"),
    known("remote.log.manager.copier.thread.pool.size", Int, "10", "Threads that upload segments.").valid(ONE).cluster_wide().inert(MACHINERY),
    known("remote.log.manager.expiration.thread.pool.size", Int, "10", "Threads that delete expired tiered segments.").valid(ONE).cluster_wide().inert(MACHINERY),
    known("remote.log.manager.follower.thread.pool.size", Int, "2", "Threads that track the tiered offsets of follower partitions.").valid(ONE).cluster_wide().inert(MACHINERY),
    known("remote.log.manager.task.interval.ms", Long, "30000", "How often to check for segments to upload.").valid(ONE).inert(MACHINERY),
    known("remote.log.manager.thread.pool.size", Int, "2", "Threads of the remote log manager.").valid(ONE).inert(MACHINERY),
    known("remote.log.metadata.custom.metadata.max.bytes", Int, "128", "The maximum size of a storage plugin's custom metadata per segment.").valid(ZERO).inert(MACHINERY),
    known("remote.log.reader.max.pending.tasks", Int, "100", "How many reads of the bucket may wait.").valid(ONE).inert(MACHINERY),
    known("remote.log.reader.threads", Int, "10", "Threads that read the bucket.").valid(ONE).cluster_wide().inert(MACHINERY),
    known("remote.log.storage.system.enable", Boolean, "false", "Whether tiered storage is enabled on the broker.").refused("set klamm.tier.bucket instead, and leave this false"),
    unset("remote.log.storage.manager.class.name", String, "The Java class that stores segments.").refused(PLUGIN),
    unset("remote.log.storage.manager.class.path", String, "The class path of the plugin.").refused(PLUGIN),
    known("group.share.assignors", List, "simple", "The server-side partition assignors.").inert(ONE_ASSIGNOR),
    unset("alter.config.policy.class.name", Kind::Class, "The Java class that allows or denies changes of settings.").refused(PLUGIN),
    unset("create.topic.policy.class.name", Kind::Class, "The Java class that allows or denies new topics.").refused(PLUGIN),
    known("sasl.kerberos.min.time.before.relogin", Long, "60000", "The delay between attempts to refresh a Kerberos login.").per_broker().inert("brokers do not log in with Kerberos"),
    unset("principal.builder.class", Kind::Class, "The Java class that builds the principal of a connection.").per_broker().refused(PLUGIN),
    known("config.providers", List, "", "Config providers that resolve values from external sources.").cluster_wide().refused(PROVIDERS),
];

/// Internals of Kafka's features, which few files set.
#[rustfmt::skip]
pub const BOUNDS: &[Setting] = &[
    known("share.coordinator.state.topic.min.isr", Short, "2", "The `min.insync.replicas` of `__share_group_state`.").valid(ONE).inert(SHARE_STATE),
    known("share.coordinator.state.topic.num.partitions", Int, "50", "How many partitions `__share_group_state` gets.").valid(ONE).inert(SHARE_STATE),
    known("share.coordinator.state.topic.replication.factor", Short, "3", "How many replicas `__share_group_state` gets.").valid(ONE).inert(SHARE_STATE),
    known("share.coordinator.state.topic.segment.bytes", Int, "104857600", "The segment size of `__share_group_state`.").valid(ONE).inert(SHARE_STATE),
    known("group.share.assignment.interval.ms", Int, "1000", "The shortest time between two assignments of a group.").valid(ZERO).cluster_wide().inert(SHARE_ASSIGNMENT),
    known("group.share.max.assignment.interval.ms", Int, "15000", "The longest assignment interval that a group may set.").valid(ZERO).inert(SHARE_ASSIGNMENT),
    known("group.share.min.assignment.interval.ms", Int, "0", "The shortest assignment interval that a group may set.").valid(ZERO).inert(SHARE_ASSIGNMENT),
    known("share.coordinator.snapshot.update.records.per.snapshot", Int, "500", "The number of updates between snapshots of a share partition's state.").valid(Valid::Between(0, 500)).inert(SHARE_STATE),
    known("share.coordinator.write.timeout.ms", Int, "5000", "How long a write of the share coordinator may wait to be stored.").valid(ONE).inert(SHARE_STATE),
    known("share.coordinator.append.linger.ms", Int, "-1", "How long the share coordinator gathers records into one write.").valid(Valid::AtLeast(-1)).inert(SHARE_STATE),
    known("share.coordinator.cached.buffer.max.bytes", Int, "1048588", "The largest buffer that the share coordinator keeps for its next write.").valid(Valid::AtLeast(512 << 10)).cluster_wide().inert(SHARE_STATE),
    known("share.coordinator.load.buffer.size", Int, "5242880", "How much of `__share_group_state` is read at once when it is loaded.").valid(ONE).inert(SHARE_STATE),
    known("share.coordinator.state.topic.compression.codec", Int, "0", "The codec of `__share_group_state`; 0 is none.").inert(SHARE_STATE),
    known("share.coordinator.threads", Int, "1", "Threads of the share coordinator.").valid(ONE).inert(SHARE_STATE),
    known("group.streams.assignors", List, "sticky", "The server-side task assignors.").inert(ONE_ASSIGNOR),
    known("group.streams.rack.aware.assignment.tags", List, "", "Tags of clients over which standby replicas are spread.").inert(NO_TAGS),
    unset("group.streams.topology.description.plugin.class", Kind::Class, "The Java class that describes topologies.").refused(PLUGIN),
    known("remote.log.manager.copy.quota.window.num", Int, "11", "The number of samples kept for this quota.").valid(ONE).inert(QUOTAS),
    known("remote.log.manager.copy.quota.window.size.seconds", Int, "1", "The duration of each sample for this quota.").valid(ONE).inert(QUOTAS),
    known("remote.log.manager.fetch.quota.window.num", Int, "11", "The number of samples kept for this quota.").valid(ONE).inert(QUOTAS),
    known("remote.log.manager.fetch.quota.window.size.seconds", Int, "1", "The duration of each sample for this quota.").valid(ONE).inert(QUOTAS),
    unset("remote.log.metadata.manager.class.name", String, "The Java class that keeps track of tiered segments.").refused(PLUGIN),
    unset("remote.log.metadata.manager.class.path", String, "The class path of the plugin.").refused(PLUGIN),
    unset("remote.log.metadata.manager.listener.name", String, "The listener that the remote log metadata manager connects to.").refused(PLUGIN),
    known("controller.quorum.fetch.max.bytes", Int, "1048576", "How much of the metadata log a follower asks for at once.").valid(ONE).inert(MACHINERY),
    known("controller.quorum.fetch.snapshot.max.bytes", Int, "1048576", "How much of a metadata snapshot a follower asks for at once.").valid(ONE).inert(MACHINERY),
];

/// Settings that files written for Kafka 3 often contain.
#[rustfmt::skip]
pub const OBSOLETE: &[Setting] = &[
    known("inter.broker.protocol.version", String, "4.3-IV0", "The protocol version between brokers. Tools such as kafka-ui choose their features by it.").inert(REMOVED),
    unset("log.message.format.version", String, "The record format on disk.").inert(REMOVED),
    unset("log.message.downconversion.enable", Boolean, "Whether records are converted for old consumers.").inert(REMOVED),
    unset("offsets.commit.required.acks", Short, "The acknowledgements that an offset commit needs.").inert(REMOVED),
    unset("controlled.shutdown.max.retries", Int, "How often a controlled shutdown is retried.").inert(REMOVED),
    unset("controlled.shutdown.retry.backoff.ms", Long, "The delay before a controlled shutdown is retried.").inert(REMOVED),
    unset("reserved.broker.max.id", Int, "The highest broker id that is not generated.").inert(REMOVED),
    unset("auto.include.jmx.reporter", Boolean, "Whether metrics are exposed through JMX.").inert(REMOVED),
];
