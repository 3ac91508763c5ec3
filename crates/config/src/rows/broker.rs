//! The broker settings that Klamm implements.

use std::fmt;

use crate::error::ConfigError;
use crate::setting::{Alias, Kind, Setting, Validator};
use crate::table::settings;
use crate::value::{BucketUrl, Listener, QuorumVoter, ReplicaSelector, Restore, list};

use super::{compat, defaults, group_coordinator};

pub(super) const fn row(key: &'static str, kind: Kind, default: &'static str) -> Setting {
    Setting::new(key, kind, Some(default))
}

pub(super) const fn unset(key: &'static str, kind: Kind) -> Setting {
    Setting::new(key, kind, None)
}

settings! {
    /// The effective settings of a broker, resolved from all layers.
    pub struct BrokerConfig {
        /// This broker's id, unique in its cluster.
        node_id: i32 = row("node.id", Kind::Int, "1")
            .valid(Validator::AtLeast(0))
            .aliases(&[Alias { key: "broker.id", scale: 1 }]);
        /// The cluster id: 22 characters of URL-safe base64. If unset, a new data directory gets a
        /// generated id and an existing one keeps its id.
        cluster_id: Option<String> = unset("klamm.cluster.id", Kind::String);
        /// The id of the cluster whose volume snapshots this one starts from, as a clone beside it. A
        /// data directory with that id gets this cluster's id. The clone never contacts the original,
        /// and only reads its bucket.
        clone_of: Option<String> = unset("klamm.clone.of", Kind::String);
        /// Whether voters with empty disks may form a new cluster. `initial` allows it. `join`
        /// means that a cluster with this `klamm.cluster.id` already exists, so they may only join
        /// it. Ignored by nodes that have data.
        formation: String = row("klamm.formation", Kind::String, "initial")
            .valid(Validator::OneOf(&["initial", "join"]));
        /// The roles of this node: `broker` (holds partitions), `controller` (may vote in the
        /// metadata quorum), or both. A dedicated controller listens only on
        /// `controller.listener.names` and is not advertised to clients.
        process_roles: String = row("process.roles", Kind::List, "broker,controller")
            .valid(Validator::ListOf(&["broker", "controller"]));
        /// The initial voters of a new cluster, as a comma-separated list of `id@host:port`. Each
        /// address must be an internal listener. All voters must have the same list and the same
        /// `klamm.cluster.id`. If empty, the broker runs as a single-node cluster.
        controller_quorum_voters: Vec<QuorumVoter> =
            row("controller.quorum.voters", Kind::List, "").valid(Validator::Voters);
        /// Kafka's way to find a dynamic quorum, as `host:port`. Klamm finds controllers through
        /// `controller.quorum.voters`. If that is empty, this setting may name only this node; otherwise the broker
        /// refuses to start, because it would form a separate cluster.
        controller_quorum_bootstrap_servers: String =
            row("controller.quorum.bootstrap.servers", Kind::List, "");
        /// The number of bytes of metadata records after which a snapshot is written. Records since
        /// the last snapshot are kept in memory.
        metadata_log_max_record_bytes_between_snapshots: i64 =
            row("metadata.log.max.record.bytes.between.snapshots", Kind::Long, "4194304")
                .valid(Validator::AtLeast(1));
        /// The rack of this broker, used for rack-aware replica placement.
        broker_rack: Option<String> = unset("broker.rack", Kind::String);
        /// The addresses to listen on, as a comma-separated list of `PLAINTEXT://host:port`. An
        /// empty host binds all interfaces, and port 0 picks a free port.
        listeners: Vec<Listener> =
            row("listeners", Kind::List, "PLAINTEXT://:9092").valid(Validator::Listeners);
        /// The addresses advertised to clients, if they differ from `listeners`. An empty host means this machine's
        /// host name, and port 0 means the port that was bound.
        advertised_listeners: Option<Vec<Listener>> = unset("advertised.listeners", Kind::List).valid(Validator::Listeners);
        /// The listener for traffic between brokers. Klamm's internal and maintenance APIs are
        /// served only on this listener, on `controller.listener.names`, and on a listener named
        /// `forward`. Defaults to the listener named `PLAINTEXT`, or else the first advertised
        /// listener.
        inter_broker_listener_name: Option<String> = unset("inter.broker.listener.name", Kind::String);
        /// Selects the inter-broker listener by its name if `inter.broker.listener.name` is unset.
        security_inter_broker_protocol: String =
            row("security.inter.broker.protocol", Kind::String, "PLAINTEXT")
                .valid(Validator::OneOf(&crate::Protocol::NAMES));
        /// Additional internal listeners. In Kafka, these are the controller listeners.
        controller_listener_names: String = row("controller.listener.names", Kind::List, "");
        /// The security protocol of each listener, as `NAME:PROTOCOL`. The protocols are `PLAINTEXT`,
        /// `SSL`, `SASL_PLAINTEXT` and `SASL_SSL`.
        listener_security_protocol_map: String = row(
            "listener.security.protocol.map",
            Kind::String,
            "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
        );
        /// The data directory. Only one directory is supported.
        log_dir: String = row("log.dirs", Kind::List, "klamm-data")
            .valid(Validator::NonEmpty)
            .aliases(&[Alias { key: "log.dir", scale: 1 }]);
        /// The default number of partitions for new topics.
        num_partitions: i32 = row("num.partitions", Kind::Int, "1").valid(Validator::AtLeast(1));
        /// The default replication factor for new topics.
        default_replication_factor: i16 =
            row("default.replication.factor", Kind::Int, "1").valid(Validator::Between(1, 32_767));
        /// Whether a Metadata request for an unknown topic creates it.
        auto_create_topics_enable: bool =
            row("auto.create.topics.enable", Kind::Boolean, "true");
        /// Whether topics may be deleted.
        delete_topic_enable: bool = row("delete.topic.enable", Kind::Boolean, "true");
        /// How long a deleted topic is kept, hidden from clients, so that `klamm topic undelete` can
        /// bring it back. 0 erases it at once. A change applies to later deletions.
        deleted_topic_retention_ms: i64 =
            row("klamm.deleted.topic.retention.ms", Kind::Long, "0").valid(Validator::AtLeast(0)).cluster_wide();
        /// Whether the name of a deleted topic that is still kept is safe from `auto.create.topics.enable`,
        /// so that running clients cannot get in the way of an undelete. Creating it explicitly still works.
        deleted_topic_reserve_name: bool =
            row("klamm.deleted.topic.reserve.name", Kind::Boolean, "false").cluster_wide();
        /// The maximum number of partitions in the cluster.
        max_partitions: i32 =
            row("klamm.max.partitions", Kind::Int, "200000").valid(Validator::AtLeast(1)).cluster_wide();

        /// The maximum request size. A larger request closes the connection before it is buffered.
        /// Inter-broker requests may be larger.
        socket_request_max_bytes: i32 =
            row("socket.request.max.bytes", Kind::Int, "104857600").valid(Validator::AtLeast(1));
        /// The maximum number of connections to a broker. Other brokers are exempt if clients use
        /// separate listeners.
        max_connections: i32 = row("max.connections", Kind::Int, "2147483647")
            .valid(Validator::AtLeast(0))
            .cluster_wide();
        /// The maximum number of connections from one IP address. Other brokers are exempt if
        /// clients use separate listeners.
        max_connections_per_ip: i32 = row("max.connections.per.ip", Kind::Int, "2147483647")
            .valid(Validator::AtLeast(0))
            .cluster_wide();
        /// Replaces `max.connections.per.ip` for some addresses, as a list of `address:count`. Host
        /// names are not resolved.
        max_connections_per_ip_overrides: String =
            row("max.connections.per.ip.overrides", Kind::String, "").cluster_wide();
        /// The maximum number of partitions in a DescribeTopicPartitions response.
        max_request_partition_size_limit: i32 =
            row("max.request.partition.size.limit", Kind::Int, "2000").valid(Validator::AtLeast(1));
        /// The maximum number of new connections per second. Other brokers are exempt if clients
        /// use separate listeners.
        max_connection_creation_rate: i32 =
            row("max.connection.creation.rate", Kind::Int, "2147483647")
                .valid(Validator::AtLeast(0))
                .cluster_wide();
        /// Connections that are idle for this long are closed.
        connections_max_idle_ms: i64 = row("connections.max.idle.ms", Kind::Long, "600000");
        /// The maximum bytes of requests held in memory. At the limit, the broker stops reading
        /// from sockets. `-1` and `0` use a share of `klamm.memory.bytes`.
        queued_max_request_bytes: i64 =
            row("queued.max.request.bytes", Kind::Long, "-1").valid(Validator::AtLeast(-1));
        /// The maximum number of pending connections, capped by `net.core.somaxconn`. The default
        /// is high because all clients reconnect at once after a restart.
        socket_listen_backlog_size: i32 =
            row("socket.listen.backlog.size", Kind::Int, "4096").valid(Validator::AtLeast(1));
        /// The send buffer of accepted connections. With -1 the kernel adapts it to the link.
        socket_send_buffer_bytes: i32 = row("socket.send.buffer.bytes", Kind::Int, "-1");
        /// The receive buffer of accepted connections. With -1 the kernel adapts it to the link.
        socket_receive_buffer_bytes: i32 = row("socket.receive.buffer.bytes", Kind::Int, "-1");

        /// The maximum size of a Fetch response, regardless of what the client requests.
        fetch_max_bytes: i32 =
            row("fetch.max.bytes", Kind::Int, "57671680").valid(Validator::AtLeast(1024));
        /// The maximum number of incremental fetch sessions per broker.
        max_incremental_fetch_session_cache_slots: i32 =
            row("max.incremental.fetch.session.cache.slots", Kind::Int, "1000")
                .valid(Validator::AtLeast(0));
        /// How long the state of an idempotent producer is kept after its last batch.
        producer_id_expiration_ms: i32 = row("producer.id.expiration.ms", Kind::Int, "86400000")
            .valid(Validator::AtLeast(1))
            .cluster_wide();
        /// How often to check for segments that have exceeded retention.
        log_retention_check_interval_ms: i64 =
            row("log.retention.check.interval.ms", Kind::Long, "300000").valid(Validator::AtLeast(1));

        /// The shortest session timeout that a member of a classic group may ask for.
        group_min_session_timeout_ms: i32 = row("group.min.session.timeout.ms", Kind::Int, "6000");
        /// The longest session timeout that a member of a classic group may ask for.
        group_max_session_timeout_ms: i32 =
            row("group.max.session.timeout.ms", Kind::Int, "1800000");
        /// How long an empty group waits for more members before its first rebalance.
        group_initial_rebalance_delay_ms: i32 =
            row("group.initial.rebalance.delay.ms", Kind::Int, "3000");
        /// How many members a classic group may have.
        group_max_size: i32 =
            row("group.max.size", Kind::Int, "2147483647").valid(Validator::AtLeast(1));
        /// The longest metadata text that may be stored with an offset.
        offset_metadata_max_bytes: i32 = row("offset.metadata.max.bytes", Kind::Int, "4096");
        /// The timeout for writing an offset commit.
        offsets_commit_timeout_ms: i32 =
            row("offsets.commit.timeout.ms", Kind::Int, "5000").valid(Validator::AtLeast(1));
        /// How long the offsets of a group without members are kept.
        offsets_retention_minutes: i32 =
            row("offsets.retention.minutes", Kind::Int, "10080").valid(Validator::AtLeast(1));
        /// How often to check for expired offsets.
        offsets_retention_check_interval_ms: i64 =
            row("offsets.retention.check.interval.ms", Kind::Long, "600000")
                .valid(Validator::AtLeast(1));
        /// How many partitions `__consumer_offsets` gets. Later changes have no effect.
        offsets_topic_num_partitions: i32 =
            row("offsets.topic.num.partitions", Kind::Int, "50").valid(Validator::AtLeast(1));
        /// The replication factor of `__consumer_offsets`. While there are fewer brokers, each
        /// broker has one replica.
        offsets_topic_replication_factor: i16 =
            row("offsets.topic.replication.factor", Kind::Short, "3").valid(Validator::AtLeast(1));
        /// The segment size of `__consumer_offsets`.
        offsets_topic_segment_bytes: i32 =
            row("offsets.topic.segment.bytes", Kind::Int, "104857600")
                .valid(Validator::AtLeast(1 << 20));

        /// How many partitions `__transaction_state` gets. Later changes have no effect.
        transaction_topic_num_partitions: i32 =
            row("transaction.state.log.num.partitions", Kind::Int, "50")
                .valid(Validator::AtLeast(1));
        /// The replication factor of `__transaction_state`. While there are fewer brokers, each
        /// broker has one replica.
        transaction_topic_replication_factor: i16 =
            row("transaction.state.log.replication.factor", Kind::Short, "3")
                .valid(Validator::AtLeast(1));
        /// The segment size of `__transaction_state`.
        transaction_topic_segment_bytes: i32 =
            row("transaction.state.log.segment.bytes", Kind::Int, "104857600")
                .valid(Validator::AtLeast(1 << 20));
        /// The `min.insync.replicas` that `__transaction_state` is created with, if it gets more
        /// replicas than this. Otherwise the broker's `min.insync.replicas` applies.
        transaction_topic_min_isr: i32 =
            row("transaction.state.log.min.isr", Kind::Int, "2").valid(Validator::AtLeast(1));
        /// The longest `transaction.timeout.ms` that a producer may use.
        transaction_max_timeout_ms: i32 =
            row("transaction.max.timeout.ms", Kind::Int, "900000").valid(Validator::AtLeast(1));
        /// How long an unused transactional id is kept.
        transactional_id_expiration_ms: i32 =
            row("transactional.id.expiration.ms", Kind::Int, "604800000")
                .valid(Validator::AtLeast(1))
                .cluster_wide();
        /// How often expired transactional ids are removed.
        transaction_expiry_interval_ms: i32 =
            row("transaction.remove.expired.transaction.cleanup.interval.ms", Kind::Int, "3600000")
                .valid(Validator::AtLeast(1))
                .cluster_wide();

        /// The interval of heartbeats to the controller. A value above 750 takes effect only if
        /// `broker.session.timeout.ms` is set as well.
        broker_heartbeat_interval_ms: i32 =
            row("broker.heartbeat.interval.ms", Kind::Int, "250").valid(Validator::Between(10, 60_000));
        /// A broker is fenced, and its partitions get new leaders, after this long without a
        /// heartbeat, or sooner if its address refuses connections. The active controller's value
        /// applies to all brokers.
        broker_session_timeout_ms: i32 = row("broker.session.timeout.ms", Kind::Int, "1500")
            .valid(Validator::Between(100, 600_000));
        /// Whether the controller moves leaderships away from a broker whose disk, shards or network
        /// stall while those of its peers do not.
        broker_demotion_enable: bool = row("klamm.broker.demotion.enable", Kind::Boolean, "true").cluster_wide();
        /// A broker is degraded once it has stalled for this long, at once or within ten seconds.
        broker_stall_timeout_ms: i32 = row("klamm.broker.stall.timeout.ms", Kind::Int, "3000")
            .valid(Validator::Between(1000, 600_000)).cluster_wide();
        /// A follower that has not caught up with its leader for this long is out of sync.
        replica_lag_time_max_ms: i64 =
            row("replica.lag.time.max.ms", Kind::Long, "10000").valid(Validator::AtLeast(1)).cluster_wide();
        /// The maximum bytes per partition in a replica fetch.
        replica_fetch_max_bytes: i32 =
            row("replica.fetch.max.bytes", Kind::Int, "1048576").valid(Validator::AtLeast(0));
        /// The maximum bytes in a replica fetch response.
        replica_fetch_response_max_bytes: i32 =
            row("replica.fetch.response.max.bytes", Kind::Int, "10485760").valid(Validator::AtLeast(0));
        /// The maximum time a replica fetch waits on the leader for new records.
        replica_fetch_wait_max_ms: i32 =
            row("replica.fetch.wait.max.ms", Kind::Int, "500").valid(Validator::Between(1, 10_000));

        /// Selects the replica that a consumer with `client.rack` reads from. Unset or
        /// `org.apache.kafka.common.replica.LeaderSelector` selects the leader.
        /// `org.apache.kafka.common.replica.RackAwareReplicaSelector` selects an in-sync replica in
        /// the consumer's rack.
        replica_selector: ReplicaSelector = unset("replica.selector.class", Kind::String)
            .valid(Validator::OneOf(&ReplicaSelector::CLASSES));
        /// The maximum total bytes per second that a broker sends to out-of-sync followers of the
        /// partitions in `leader.replication.throttled.replicas`. Unlimited if unset.
        leader_throttled_rate: Option<i64> =
            unset("leader.replication.throttled.rate", Kind::Long)
                .valid(Validator::AtLeast(0))
                .cluster_wide();
        /// The maximum total bytes per second that a broker fetches for its out-of-sync replicas in
        /// `follower.replication.throttled.replicas`. Unlimited if unset.
        follower_throttled_rate: Option<i64> =
            unset("follower.replication.throttled.rate", Kind::Long)
                .valid(Validator::AtLeast(0))
                .cluster_wide();

        /// Whether leadership returns automatically to preferred leaders once they are in sync.
        auto_leader_rebalance_enable: bool =
            row("auto.leader.rebalance.enable", Kind::Boolean, "true");
        /// How often the controller checks for leader imbalance.
        leader_imbalance_check_interval_seconds: i64 =
            row("leader.imbalance.check.interval.seconds", Kind::Long, "300")
                .valid(Validator::AtLeast(1));
        /// Leadership returns to a broker when other brokers lead more than this percentage of the
        /// partitions for which it is the preferred leader.
        leader_imbalance_per_broker_percentage: i32 =
            row("leader.imbalance.per.broker.percentage", Kind::Int, "10")
                .valid(Validator::Between(0, 100));
        /// Whether the balancer moves replicas automatically. Off by default, because moves use
        /// disk and network bandwidth and override manual placement. `klamm cluster balance
        /// --apply` runs it on demand.
        balance_enable: bool =
            row("klamm.balance.enable", Kind::Boolean, "false").cluster_wide();
        /// How often the balancer checks for imbalance.
        balance_interval_ms: i64 = row("klamm.balance.interval.ms", Kind::Long, "60000")
            .valid(Validator::Between(1000, 86_400_000))
            .cluster_wide();
        /// The maximum number of replicas that the balancer moves at once. A swap needs two.
        balance_moves_max: i32 = row("klamm.balance.moves.max", Kind::Int, "10")
            .valid(Validator::AtLeast(2))
            .cluster_wide();
        /// The write rate from which a broker replicates through the bucket, counting the partitions that
        /// it leads with `klamm.replication.path=bucket`. At the default, S3's requests cost as much as
        /// the traffic that they save. It stops after 30 seconds below half of this.
        replication_bucket_min_rate: i64 = row("klamm.replication.bucket.min.bytes.per.second", Kind::Long, "600000")
            .valid(Validator::AtLeast(0))
            .cluster_wide();
        /// Whether partitions with `klamm.replication.path=bucket` replicate directly while the bucket's
        /// latency would hold back one of their producers. If not, such producers slow down.
        replication_bucket_producer_fallback: bool = row("klamm.replication.bucket.producer.fallback.enable", Kind::Boolean, "true")
            .cluster_wide();
        /// The maximum number of partitions that are moved off draining brokers at once.
        drain_partitions_max: i32 =
            row("klamm.drain.partitions.max", Kind::Int, "10").valid(Validator::AtLeast(1)).cluster_wide();
        /// How long a broker in a multi-broker cluster waits on shutdown until it is safe to stop:
        /// it holds the disruption lease, and no partition would go offline or under min ISR. After
        /// this time it stops anyway. Keep it below the termination grace period.
        stop_wait_ms: i64 = row("klamm.stop.wait.ms", Kind::Long, "240000")
            .valid(Validator::AtLeast(0))
            .cluster_wide();
        /// How long a stopped broker keeps the disruption lease if it does not return. A broker
        /// that returns releases the lease once it is in sync.
        stop_lease_ms: i64 = row("klamm.stop.lease.ms", Kind::Long, "120000")
            .valid(Validator::Between(1000, 86_400_000))
            .cluster_wide();

        /// Whether log compaction is enabled.
        cleaner_enable: bool = row("log.cleaner.enable", Kind::Boolean, "true");
        /// How long the log cleaner waits between checks for logs to compact.
        cleaner_backoff_ms: i64 = row("log.cleaner.backoff.ms", Kind::Long, "15000")
            .valid(Validator::AtLeast(0))
            .cluster_wide();
        /// The maximum memory for the log cleaner's key map, capped at one eighth of
        /// `klamm.memory.bytes`. Keys that do not fit are handled in the next pass.
        cleaner_buffer_bytes: i64 =
            row("log.cleaner.dedupe.buffer.size", Kind::Long, "134217728").cluster_wide();
        /// The maximum average I/O rate of the log cleaner, in bytes per second. The cleaner pauses
        /// after each segment to stay within it.
        cleaner_bytes_per_second: f64 =
            row("log.cleaner.io.max.bytes.per.second", Kind::Double, "1.7976931348623157E308")
                .cluster_wide();

        /// The remote storage location for topics with `remote.storage.enable`:
        /// `s3://BUCKET/PREFIX`, or, for testing, a directory shared by all brokers,
        /// `file:///FOLDER`. It must be the same on all brokers and controllers, and must not be
        /// shared with another cluster.
        tier_bucket: Option<BucketUrl> =
            unset("klamm.tier.bucket", Kind::String).valid(Validator::Bucket);
        /// The endpoint of an S3-compatible object store other than Amazon S3: `https://host:port`.
        tier_endpoint: Option<String> =
            unset("klamm.tier.endpoint", Kind::String).valid(Validator::HttpAddress);
        /// The region of the bucket. Defaults to `AWS_REGION` or the instance's region, or to
        /// `us-east-1` if `klamm.tier.endpoint` is set.
        tier_region: Option<String> = unset("klamm.tier.region", Kind::String);
        /// Whether to use path-style instead of virtual-hosted-style requests. Defaults to true if
        /// `klamm.tier.endpoint` is set.
        tier_path_style: Option<bool> = unset("klamm.tier.path.style", Kind::Boolean);
        /// A PEM file with the CA certificates to trust for the object store, instead of the
        /// system's. It can be replaced without a restart.
        tier_ca_file: Option<String> = unset("klamm.tier.ca.file", Kind::String);
        /// A directory, such as a mounted Secret, with the files `AWS_ACCESS_KEY_ID`,
        /// `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`. They can be rotated without
        /// a restart. If unset, the AWS default credential chain is used: environment, web
        /// identity, instance role.
        tier_credentials_dir: Option<String> = unset("klamm.tier.credentials.dir", Kind::String);
        /// When S3 requests include checksums: `when_supported`, which older object stores reject,
        /// or `when_required`. Defaults to `when_required` if `klamm.tier.endpoint` is set. Amazon
        /// S3 needs `when_supported` for a bucket with Object Lock.
        tier_checksum_mode: Option<String> = unset("klamm.tier.checksum.mode", Kind::String)
            .valid(Validator::OneOf(&["when_supported", "when_required"]));
        /// The server-side encryption to request for every new object: `AES256` (SSE-S3), `aws:kms`
        /// (SSE-KMS) or `aws:kms:dsse` (DSSE-KMS). Defaults to `aws:kms` if `klamm.tier.kms.key.id`
        /// is set, and otherwise to the bucket's default encryption.
        tier_encryption: Option<String> = unset("klamm.tier.encryption", Kind::String)
            .valid(Validator::OneOf(&["AES256", "aws:kms", "aws:kms:dsse"]));
        /// The ID or ARN of the KMS key that encrypts new objects. Existing objects still need the
        /// key that they were written with.
        tier_kms_key_id: Option<String> =
            unset("klamm.tier.kms.key.id", Kind::String).valid(Validator::NonEmpty);
        /// The storage class of new segments larger than 4 MiB, such as `STANDARD_IA`. All other
        /// objects use the bucket's default class. `GLACIER` and `DEEP_ARCHIVE` are rejected,
        /// because their objects cannot be read at once.
        tier_storage_class: Option<String> =
            unset("klamm.tier.storage.class", Kind::String).valid(Validator::NonEmpty);
        /// How long an unreferenced object stays in the bucket before it is deleted. It must exceed
        /// the longest read, and the time a metadata change takes to reach all brokers.
        tier_grace_ms: i64 =
            row("klamm.tier.grace.ms", Kind::Long, "600000").valid(Validator::AtLeast(60_000));
        /// The size in bytes of the disk cache for remote reads; 0 disables it. The cache is
        /// dropped when the volume is almost full.
        tier_cache_bytes: i64 =
            row("klamm.tier.cache.bytes", Kind::Long, "1073741824").valid(Validator::AtLeast(0));
        /// The maximum average upload rate per broker, in bytes per second (KIP-956). Throttled
        /// segments exist only on local disks for longer.
        tier_copy_rate: i64 =
            row("remote.log.manager.copy.max.bytes.per.second", Kind::Long, "9223372036854775807")
                .valid(Validator::AtLeast(1))
                .cluster_wide();
        /// The maximum average rate at which a broker reads from the bucket for consumers, in bytes
        /// per second (KIP-956). Cache hits do not count. By default, the rate adapts to live traffic.
        tier_fetch_rate: i64 =
            row("remote.log.manager.fetch.max.bytes.per.second", Kind::Long, "9223372036854775807")
                .valid(Validator::AtLeast(1))
                .cluster_wide();
        /// The period over which every remote segment is read once to detect corruption; 0 or
        /// -1 disables verification, including the read-back of each upload. A full disk then keeps
        /// uploaded segments until local retention ends.
        tier_verify_interval_ms: i64 =
            row("klamm.tier.verify.interval.ms", Kind::Long, "2592000000").valid(Validator::AtLeast(-1));
        /// Whether a new cluster is restored from the bucket. `true` restores the cluster id,
        /// topics, topic settings, committed offsets and all uploaded records; topics cannot be
        /// created until it finishes. `read-only` serves and follows the topics of a cluster that
        /// may still be running, rejects writes, and never modifies the bucket. Ignored by an
        /// existing cluster.
        tier_restore: Restore =
            row("klamm.tier.restore", Kind::String, "false").valid(Validator::OneOf(&Restore::NAMES));
        /// The `lifeId` of the bucket's previous owner, from the `owner` object. Setting it
        /// confirms that none of that cluster's brokers will run again. Required by
        /// `klamm.tier.restore=true` if the object store ignores conditional writes, because the
        /// previous cluster could not detect the takeover, and if the store rejects every `If-Match`.
        tier_takeover: Option<String> = unset("klamm.tier.takeover", Kind::String);

        /// The number of shards, each of which serves partitions and connections on at most one core;
        /// 0 means one per two cores.
        num_shards: i32 = row("klamm.shards", Kind::Int, "0").valid(Validator::Between(0, 1024));
        /// Whether all shards run on one thread while they need less than about half a core together.
        /// That saves the CPU time of waking each other. Under more load, each has its own thread.
        shards_share_thread: bool = row("klamm.shards.share.thread", Kind::Boolean, "true");
        /// The memory budget shared by requests, responses, caches, queues and group member
        /// metadata; 0 means half of the cgroup memory limit, up to 512 MiB. Tiered storage may use half
        /// as much again, or with 0 a quarter of the limit.
        memory_bytes: i64 = row("klamm.memory.bytes", Kind::Long, "0").valid(Validator::AtLeast(0));
        /// The memory of each broker for topics, replicas, settings, ACLs, users and quotas. The
        /// controller rejects requests that would exceed it. 0 means a quarter of the controller's
        /// cgroup memory limit, or 4 GiB without one.
        metadata_memory_bytes: i64 =
            row("klamm.metadata.memory.bytes", Kind::Long, "0").valid(Validator::AtLeast(0)).cluster_wide();
        /// The memory for caching the newest records, divided among the shards. If
/// `klamm.memory.bytes` is below 512 MiB, the cache takes at most an eighth of it.
        tail_cache_bytes: i64 =
            row("klamm.tail.cache.bytes", Kind::Long, "67108864").valid(Validator::AtLeast(0));
        /// The smallest read that is sent to a plaintext consumer directly from the page cache, if the
        /// broker wrote or verified it in the last minute; -1 verifies every read from a file.
        zero_copy_min_bytes: i32 =
            row("klamm.zero.copy.min.bytes", Kind::Int, "32768").valid(Validator::AtLeast(-1));
        /// The smallest append that runs in the write pool instead of on its shard; 0 moves all.
        write_offload_min_bytes: i32 =
            row("klamm.write.offload.min.bytes", Kind::Int, "131072").valid(Validator::AtLeast(0));
        /// A follower that serves no consumers bypasses the page cache while its writes have this size on
        /// average and add up to 32 times as much per second. This needs ext4 or XFS. -1 always uses the page cache.
        /// 0 is for tests: it applies to all writes of all replicas, and uses the same padding on other file systems.
        direct_write_min_bytes: i32 = row("klamm.direct.write.min.bytes", Kind::Int, "65536")
            .valid(Validator::AtLeast(-1))
            .cluster_wide();
        /// The size up to which the journal grows. -1 means a 32nd of the volume, up to the maximum. With 0, there is
        /// no journal, and each partition is synced by itself.
        journal_bytes: i64 = row("klamm.journal.bytes", Kind::Long, "-1")
            .valid(Validator::Between(-1, 268_435_456))
            .cluster_wide();
        /// Once this many partitions have records that only the journal has synced, small appends wait in memory and
        /// reach their segments in larger pieces. This uses at most an eighth of `klamm.memory.bytes`.
        journal_buffer_min_partitions: i32 = row("klamm.journal.buffer.min.partitions", Kind::Int, "64")
            .valid(Validator::AtLeast(0))
            .cluster_wide();
        /// The maximum time before a written record is flushed to disk.
        flush_interval_ms: i64 = row("klamm.flush.interval.ms", Kind::Long, "1000")
            .valid(Validator::Between(1, 60_000))
            .cluster_wide();
        /// The rate at which a broker reads its local segments in the background to detect
        /// corruption; 0 disables that. Each pass starts an hour after the previous one.
        log_verify_bytes_per_second: i64 =
            row("klamm.log.verify.bytes.per.second", Kind::Long, "1048576")
                .valid(Validator::AtLeast(0))
                .cluster_wide();
        /// The total log size in bytes at which produce requests are rejected; 0 means no limit.
        /// From 80% of it, or of the volume, local copies of uploaded segments are deleted early.
        storage_limit_bytes: i64 = row("klamm.storage.limit.bytes", Kind::Long, "0")
            .valid(Validator::AtLeast(0))
            .per_broker();
        /// The file with the host's boot id, used to detect a reboot.
        boot_id_path: String =
            row("klamm.boot.id.path", Kind::String, "/proc/sys/kernel/random/boot_id")
                .valid(Validator::NonEmpty);
        /// The `host:port` that serves `/livez`, `/readyz`, `/startupz` and `/metrics`; empty
        /// disables it.
        http_listener: String = row("klamm.http.listener", Kind::String, "127.0.0.1:9644");
        /// Runs the schema registry. Set it on all nodes.
        schema_registry_enable: bool = row("klamm.schema.registry.enable", Kind::Boolean, "false");
        /// A directory, such as a mounted Secret, with a client properties file `NAME.properties` for
        /// each mirror source that needs TLS or SASL. The files can change without a restart.
        mirror_credentials_dir: String =
            row("klamm.mirror.credentials.dir", Kind::String, "/etc/klamm-mirrors");
        /// The `host:port` of the schema registry's REST API; empty disables the port.
        schema_registry_listener: String =
            row("klamm.schema.registry.listener", Kind::String, "127.0.0.1:8081");
        /// The size of the schema registry in memory at which it refuses new versions.
        schema_registry_max_bytes: i64 =
            row("klamm.schema.registry.max.bytes", Kind::Long, "67108864").valid(Validator::AtLeast(1));
        /// The listener whose certificates and authentication the REST API uses. Required if there
        /// are several listeners and any of them uses TLS or SASL.
        schema_registry_security_listener: String =
            row("klamm.schema.registry.security.listener", Kind::String, "");
        /// The maximum number of topics with their own metric series on a broker. The rest are
        /// combined as `(others)`.
        metrics_topics_max: i32 =
            row("klamm.metrics.topics.max", Kind::Int, "1000").valid(Validator::Between(0, 100_000));
        /// The maximum number of group and topic pairs with their own lag series on a broker. The
        /// rest are combined as `(others)`, with the total lag in records and the maximum in
        /// seconds.
        metrics_groups_max: i32 =
            row("klamm.metrics.groups.max", Kind::Int, "1000").valid(Validator::Between(0, 100_000));
        /// Requests that take at least this long are logged and traced; -1 disables this. Time
        /// spent waiting for records or for other members to join a group does not count.
        slow_request_ms: i64 = row("klamm.slow.request.ms", Kind::Long, "1000")
            .valid(Validator::AtLeast(-1))
            .cluster_wide();
        /// The OTLP/HTTP endpoint for request traces: `http://host:4318`. If unset, no traces are
        /// exported.
        trace_endpoint: Option<String> =
            unset("klamm.trace.endpoint", Kind::String).valid(Validator::HttpAddress);
        /// Trace one in this many requests, in addition to slow and failed requests; 0 traces only
        /// those.
        trace_sample_every: i64 = row("klamm.trace.sample.every", Kind::Long, "1000")
            .valid(Validator::AtLeast(0))
            .cluster_wide();
        /// How long a stopping broker lets requests finish before it closes their connections.
        shutdown_timeout_ms: i64 =
            row("klamm.shutdown.timeout.ms", Kind::Long, "30000").valid(Validator::AtLeast(0));
    }
}

impl BrokerConfig {
    /// Returns the listeners that are advertised to clients.
    pub fn advertised(&self) -> &[Listener] {
        self.advertised_listeners.as_deref().unwrap_or(&self.listeners)
    }

    /// Returns the listener for traffic between brokers.
    pub fn inter_broker_listener(&self) -> &Listener {
        let name = self
            .inter_broker_listener_name
            .as_deref()
            .unwrap_or(&self.security_inter_broker_protocol);
        let listeners = self.advertised();
        let named = listeners.iter().find(|listener| listener.name.eq_ignore_ascii_case(name));
        named.or(listeners.first()).expect("validation rejects an empty listener list")
    }

    /// Whether this node is a dedicated controller.
    pub fn is_controller_only(&self) -> bool {
        !list(&self.process_roles).any(|role| role == "broker")
    }

    /// Whether a listener is in `controller.listener.names`. Such listeners do not serve clients.
    pub fn is_controller_listener(&self, listener: &str) -> bool {
        list(&self.controller_listener_names).any(|name| name.eq_ignore_ascii_case(listener))
    }

    /// Whether a listener serves the inter-broker and administrative APIs.
    pub fn is_internal(&self, listener: &str) -> bool {
        let has_name = |name: &str| name.eq_ignore_ascii_case(listener);
        has_name(&self.inter_broker_listener().name)
            || has_name("forward")
            || self.is_controller_listener(listener)
    }

    /// Whether connection limits apply to a listener. Clients must not be able to lock other brokers out.
    pub fn limits_connections(&self, listener: &str) -> bool {
        !self.is_internal(listener) || self.listeners.iter().all(|it| self.is_internal(&it.name))
    }

    /// Returns the maximum number of connections from an address.
    pub fn max_connections_from(&self, address: std::net::IpAddr) -> i32 {
        let override_entry =
            self.connection_overrides().flatten().find(|it| it.0 == address.to_canonical());
        override_entry.map_or(self.max_connections_per_ip, |it| it.1)
    }

    /// Parses the entries of `max.connections.per.ip.overrides`, yielding `None` for a malformed
    /// one.
    pub(crate) fn connection_overrides(
        &self,
    ) -> impl Iterator<Item = Option<(std::net::IpAddr, i32)>> {
        list(&self.max_connections_per_ip_overrides).map(|entry| {
            let (address, count) = entry.rsplit_once(':')?;
            let address: std::net::IpAddr = address.trim_matches([' ', '[', ']']).parse().ok()?;
            Some((address.to_canonical(), count.trim().parse().ok()?))
        })
    }

    /// Validates the constraints that involve several settings.
    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        self.check_listeners()?;
        self.check_advertised()?;
        self.check_roles()?;
        self.check_object_settings()?;
        self.standalone_controller()?;
        if list(&self.log_dir).count() != 1 {
            return Err(conflict(
                "log.dirs",
                &self.log_dir,
                "this version",
                "specify exactly one directory",
            ));
        }
        if self.broker_session_timeout_ms < self.broker_heartbeat_interval_ms.saturating_mul(2) {
            return Err(conflict(
                "broker.session.timeout.ms",
                self.broker_session_timeout_ms,
                format_args!(
                    "broker.heartbeat.interval.ms = {}",
                    self.broker_heartbeat_interval_ms
                ),
                "the session timeout must be at least twice the heartbeat interval",
            ));
        }
        let (min, max) = (self.group_min_session_timeout_ms, self.group_max_session_timeout_ms);
        if min > max {
            return Err(conflict(
                "group.min.session.timeout.ms",
                min,
                format_args!("group.max.session.timeout.ms = {max}"),
                "the minimum must not exceed the maximum",
            ));
        }
        Ok(())
    }

    /// Validates the encryption and storage class of objects in the bucket.
    fn check_object_settings(&self) -> Result<(), ConfigError> {
        for (key, value) in [
            ("klamm.tier.encryption", &self.tier_encryption),
            ("klamm.tier.kms.key.id", &self.tier_kms_key_id),
            ("klamm.tier.storage.class", &self.tier_storage_class),
        ] {
            let Some(value) = value else { continue };
            if let Some(bucket @ BucketUrl::Dir(_)) = &self.tier_bucket {
                let other = format!("klamm.tier.bucket = {bucket}");
                return Err(conflict(key, value, other, "remove it, or use an s3:// bucket"));
            }
            if !value.bytes().all(|byte| byte.is_ascii_graphic()) {
                return Err(conflict(key, value, "the S3 API", "use ASCII without spaces"));
            }
        }
        if let Some(key_id) = &self.tier_kms_key_id
            && self.tier_encryption.as_deref() == Some("AES256")
        {
            return Err(conflict(
                "klamm.tier.kms.key.id",
                key_id,
                "klamm.tier.encryption = AES256",
                "use aws:kms, or remove the key",
            ));
        }
        if let Some(class) = &self.tier_storage_class
            && ["GLACIER", "DEEP_ARCHIVE"].iter().any(|it| it.eq_ignore_ascii_case(class))
        {
            return Err(conflict(
                "klamm.tier.storage.class",
                class,
                "reading from the bucket",
                "use a class whose objects can be read at once, such as STANDARD_IA or GLACIER_IR",
            ));
        }
        Ok(())
    }

    /// Whether `process.roles` includes `controller`.
    pub(crate) fn has_controller_role(&self) -> bool {
        list(&self.process_roles).any(|role| role == "controller")
    }

    /// For a node without a voter list, returns the address in
    /// `controller.quorum.bootstrap.servers`, named after the listener with that port. The caller
    /// must verify that the host is this machine.
    ///
    /// # Errors
    /// If the setting names a controller that cannot be this node.
    pub fn standalone_controller(&self) -> Result<Option<Listener>, ConfigError> {
        let servers = &self.controller_quorum_bootstrap_servers;
        if !self.controller_quorum_voters.is_empty() || list(servers).next().is_none() {
            return Ok(None);
        }
        let local_address = || {
            let [server] = list(servers).collect::<Vec<_>>()[..] else { return None };
            let address: Listener = format!("CONTROLLER://{server}").parse().ok()?;
            let mut listeners = self.listeners.iter().chain(self.advertised());
            let listener = listeners.find(|listener| listener.port == address.port)?;
            Some(Listener { name: listener.name.clone(), ..address })
        };
        match local_address() {
            Some(address) if self.has_controller_role() => Ok(Some(address)),
            _ => Err(ConfigError::UnknownVoters { servers: servers.clone() }),
        }
    }

    fn check_roles(&self) -> Result<(), ConfigError> {
        let roles = &self.process_roles;
        let is_voter = self.controller_quorum_voters.iter().any(|voter| voter.id == self.node_id);
        if is_voter && !self.has_controller_role() {
            return Err(conflict(
                "process.roles",
                roles,
                "controller.quorum.voters, which lists this node",
                "a voter must have the controller role",
            ));
        }
        let mut client_listeners = self
            .advertised()
            .iter()
            .filter(|listener| !self.is_controller_listener(&listener.name));
        match (self.is_controller_only(), client_listeners.next()) {
            (true, Some(listener)) => Err(conflict(
                "process.roles",
                roles,
                format_args!("the listener {listener}"),
                "a dedicated controller may only have listeners in controller.listener.names",
            )),
            (false, None) => Err(conflict(
                "controller.listener.names",
                &self.controller_listener_names,
                format_args!("process.roles = {roles}"),
                "a broker needs at least one listener that is not a controller listener",
            )),
            (true, None) | (false, Some(_)) => Ok(()),
        }
    }

    fn check_listeners(&self) -> Result<(), ConfigError> {
        for (index, listener) in self.listeners.iter().enumerate() {
            let earlier = &self.listeners[..index];
            let same_port = |other: &Listener| {
                other.port == listener.port && other.port != 0 && other.host == listener.host
            };
            if earlier.iter().any(|other| other.name == listener.name || same_port(other)) {
                return Err(conflict(
                    "listeners",
                    listener,
                    "an earlier listener",
                    "each needs its own name and port",
                ));
            }
            match self.security_protocol(&listener.name) {
                Some(protocol) if crate::Protocol::parse(protocol).is_some() => {}
                // As in Kafka, controller listeners default to PLAINTEXT.
                None if self.is_controller_listener(&listener.name) => {}
                Some(protocol) => {
                    return Err(conflict(
                        "listeners",
                        listener,
                        format_args!("its security protocol {protocol}"),
                        "use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL",
                    ));
                }
                None => {
                    return Err(conflict(
                        "listeners",
                        listener,
                        "listener.security.protocol.map",
                        "add NAME:PLAINTEXT for it there",
                    ));
                }
            }
        }
        Ok(())
    }

    fn check_advertised(&self) -> Result<(), ConfigError> {
        for listener in self.advertised_listeners.iter().flatten() {
            if !self.listeners.iter().any(|bound| bound.name == listener.name) {
                return Err(conflict(
                    "advertised.listeners",
                    listener,
                    "listeners",
                    "advertise only names that are defined in listeners",
                ));
            }
            if matches!(listener.host.as_str(), "0.0.0.0" | "::") {
                return Err(conflict(
                    "advertised.listeners",
                    listener,
                    "client access: it is not a routable address",
                    "advertise an address or host name that clients can reach",
                ));
            }
        }
        match &self.inter_broker_listener_name {
            Some(name) if !self.inter_broker_listener().name.eq_ignore_ascii_case(name) => {
                Err(conflict(
                    "inter.broker.listener.name",
                    name,
                    "the advertised listeners",
                    "use a name from advertised.listeners, or from listeners if that is unset",
                ))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the security protocol of a listener.
    pub(crate) fn security_protocol(&self, name: &str) -> Option<&str> {
        list(&self.listener_security_protocol_map)
            .filter_map(|entry| entry.split_once(':'))
            .find(|(listener, _)| listener.trim().eq_ignore_ascii_case(name))
            .map(|(_, protocol)| protocol.trim())
    }
}

pub(crate) fn conflict(
    key: &str,
    value: impl fmt::Display,
    other: impl fmt::Display,
    hint: &str,
) -> ConfigError {
    ConfigError::Conflict {
        key: key.to_owned(),
        value: value.to_string(),
        other: other.to_string(),
        hint: hint.to_owned(),
    }
}

/// Iterates over all broker settings.
pub fn rows() -> impl Iterator<Item = &'static Setting> {
    BrokerConfig::ROWS
        .iter()
        .chain(crate::SecurityConfig::ROWS)
        .chain(super::security::listener_rows())
        .chain(defaults::ROWS)
        .chain(crate::GroupCoordinatorConfig::ROWS)
        .chain(group_coordinator::DEFAULTS)
        .chain(group_coordinator::BOUNDS)
        .chain(crate::TelemetryConfig::ROWS)
        .chain(compat::INTERNALS)
        .chain(compat::FEATURES)
        .chain(compat::ADVANCED)
        .chain(compat::OBSOLETE)
}

/// Looks up a broker setting by key.
pub fn find(key: &str) -> Result<&'static Setting, ConfigError> {
    if let Some(row) = rows().find(|row| row.key == key) {
        return Ok(row);
    }
    if let Some((_, row)) = super::security::split_listener_key(key) {
        return Ok(row);
    }
    match compat::REJECTED_PREFIXES.iter().find(|(prefix, _)| key.starts_with(prefix)) {
        Some((_, hint)) => {
            Err(ConfigError::Unsupported { key: key.to_owned(), hint: (*hint).to_owned() })
        }
        None => Err(ConfigError::unknown("broker", key, rows().map(|row| row.key))),
    }
}

#[cfg(test)]
#[path = "broker_test.rs"]
mod tests;
