//! Is a Cluster safe? Its first row says so in one look, the others say why.

use super::panel::{
    Dashboard, FEW, NONE, Panel, Row, SHARE, Step, by_broker, rate, rate_by_broker,
};

/// Clients are refused, or nobody takes over: 2. One more loss would come to that: 1. No broker says: 4.
const IS_SAFE: &str = "
    2 * clamp_max(
      (sum(klamm_under_min_isr_partitions{of}) > bool 0)
      + ((max(klamm_cluster_offline_partitions{of}) or vector(0)) > bool 0)
      + (sum(klamm_active_controller{of}) < bool 1), 1)
    + clamp_max(
      (sum(klamm_under_replicated_partitions{of}) > bool 0)
      + ((min(klamm_quorum_voter_up{of}) or vector(1)) < bool 1)
      + ((max(klamm_cluster_brokers{of,state=\"fenced\"}) or vector(0)) > bool 0), 1)
    or vector(4)";
const SAFETY: &[Step] = &[
    (0.0, "green", "yes"),
    (1.0, "orange", "degraded"),
    (2.0, "red", "no"),
    (4.0, "red", "no data"),
];

/// Of what brokers may store, how much they do.
const STORED: &str = "max without (by) (
      label_replace(klamm_log_bytes{of} / klamm_log_limit_bytes{of}, \"by\", \"limit\", \"\", \"\")
      or klamm_log_bytes{of} / (klamm_log_bytes{of} + klamm_disk_available_bytes{of})
    )";

pub(super) fn dashboard() -> Dashboard {
    Dashboard {
        name: "cluster",
        title: "Klamm / Cluster",
        about: "Cluster health, throughput and resource usage.",
        of: super::OF_CLUSTER,
        variables: super::CLUSTER,
        rows: vec![
            safety(),
            load(),
            requests(),
            brokers(),
            replication(),
            disks(),
            bucket(),
            security(),
            schemas(),
        ],
    }
}

fn safety() -> Row {
    let panels = vec![
        Panel::tile(
            "Cluster healthy",
            "short",
            "No: partitions are offline or under min ISR, or there is no active controller. \
             Degraded: a broker or voter is down, or a replica is out of sync.",
            IS_SAFE,
        )
        .judged(SAFETY),
        Panel::tile(
            "Offline partitions",
            "short",
            "Partitions without a leader. They cannot be written or read.",
            "max(klamm_cluster_offline_partitions{of})",
        )
        .judged(NONE),
        Panel::tile(
            "Under min ISR",
            "short",
            "Partitions with fewer in-sync replicas than min.insync.replicas.",
            "sum(klamm_under_min_isr_partitions{of})",
        )
        .judged(NONE),
        Panel::tile(
            "Under-replicated",
            "short",
            "Partitions with an out-of-sync replica. Expected during a restart.",
            "sum(klamm_under_replicated_partitions{of})",
        )
        .judged(FEW),
        Panel::tile(
            "Fenced brokers",
            "short",
            "Brokers that the controller has fenced, usually after missed heartbeats.",
            "max(klamm_cluster_brokers{of,state=\"fenced\"})",
        )
        .judged(FEW),
        Panel::tile(
            "Fullest disk",
            "percentunit",
            "Highest storage usage of any broker. At 100% the broker rejects produce requests.",
            &["max(", STORED, ")"].concat(),
        )
        .judged(SHARE),
        Panel::tile(
            "Largest group lag",
            "s",
            "Age of the oldest record that a group has not consumed.",
            "max(klamm_group_lag_seconds{of})",
        ),
        Panel::tile(
            "Alerts",
            "short",
            "Broker alerts that are firing. Requires the chart's Prometheus rules.",
            "count(ALERTS{of,alertstate=\"firing\"}) or vector(0)",
        )
        .judged(FEW),
    ];
    Row { title: "Cluster healthy", panels }
}

fn load() -> Row {
    let panels = vec![
        Panel::lines(
            "Bytes in",
            "Bps",
            "Bytes produced, as stored. Excludes replication.",
            "broker {{broker}}",
            rate_by_broker("klamm_topic_received_bytes_total"),
        ),
        Panel::lines(
            "Bytes out",
            "Bps",
            "Bytes sent to consumers.",
            "broker {{broker}}",
            rate_by_broker("klamm_topic_sent_bytes_total"),
        ),
        Panel::lines(
            "Replication bytes in",
            "Bps",
            "Bytes fetched by followers. Rises while a replica catches up or is reassigned.",
            "broker {{broker}}",
            rate_by_broker("klamm_replication_received_bytes_total"),
        ),
    ];
    Row { title: "Load", panels }
}

fn requests() -> Row {
    let slowest = "histogram_quantile(0.99, sum by (api, le) (
        rate(klamm_request_duration_seconds_bucket{of,api=~\"Produce|Fetch|Metadata|OffsetCommit\"}[$__rate_interval])))";
    let panels = vec![
        Panel::lines(
            "Latency, p99",
            "s",
            "99th percentile of request latency. Excludes the time a Fetch waits for records.",
            "{{api}}",
            slowest,
        ),
        Panel::lines(
            "Requests",
            "reqps",
            "Request rate of the eight busiest APIs, from clients and brokers.",
            "{{api}}",
            ["topk(8, sum by (api) (", &rate("klamm_requests_total"), "))"].concat(),
        ),
        Panel::lines(
            "Request errors",
            "reqps",
            "`retriable`: clients retry, for example during a restart. `refused`: invalid \
             requests. `failed`: broker errors and timeouts.",
            "{{class}}",
            ["sum by (class) (", &rate("klamm_request_errors_total"), ")"].concat(),
        ),
        Panel::lines(
            "Request memory",
            "percentunit",
            "Share of the request memory limit in use. At 100% new requests wait.",
            "broker {{broker}}",
            by_broker("klamm_request_memory_bytes{of} / klamm_request_memory_limit_bytes{of}"),
        ),
        Panel::lines(
            "Connections",
            "short",
            "Open connections, including those from other brokers.",
            "broker {{broker}}",
            by_broker("klamm_connections{of}"),
        ),
        Panel::lines(
            "Connections refused",
            "cps",
            "Connections that the broker rejected or closed, by reason.",
            "{{reason}}",
            ["sum by (reason) (", &rate("klamm_connections_refused_total"), ")"].concat(),
        ),
    ];
    Row { title: "Requests", panels }
}

fn brokers() -> Row {
    let who = "max by (broker, pod, rack, version) (
        klamm_broker_info{of} * on (namespace, pod, instance) group_left (version)
        max by (namespace, pod, instance, version) (klamm_build_info{of}))";
    let panels = vec![
        Panel::table("Broker list", "short", "Brokers that currently report metrics.", "", who),
        Panel::lines(
            "Leader count",
            "short",
            "Partitions led by each broker. Leadership rebalances automatically after a restart.",
            "broker {{broker}}",
            by_broker("klamm_leaders{of}"),
        ),
        Panel::lines(
            "Memory",
            "bytes",
            "Resident memory, excluding the page cache.",
            "broker {{broker}}",
            by_broker("klamm_process_resident_memory_bytes{of}"),
        ),
        Panel::lines(
            "CPU usage",
            "short",
            "CPU usage in cores.",
            "broker {{broker}}",
            rate_by_broker("klamm_process_cpu_seconds_total"),
        ),
        Panel::lines(
            "File descriptors",
            "percentunit",
            "Open file descriptors as a share of the limit.",
            "broker {{broker}}",
            by_broker("klamm_process_open_fds{of} / klamm_process_max_fds{of}"),
        ),
        Panel::lines(
            "Ready",
            "short",
            "1 while the broker is ready to serve clients.",
            "broker {{broker}}",
            by_broker("klamm_ready{of}"),
        ),
    ];
    Row { title: "Brokers", panels }
}

fn replication() -> Row {
    let grown = |counter: &str| ["sum(increase(", counter, "{of}[$__rate_interval]))"].concat();
    let panels = vec![
        Panel::lines(
            "ISR changes",
            "short",
            "Replicas that left or joined an ISR.",
            "shrinks",
            grown("klamm_isr_shrinks_total"),
        )
        .and("expands", grown("klamm_isr_expands_total")),
        Panel::lines(
            "Leader elections",
            "short",
            "Partition leader changes. An unclean election may lose records.",
            "all",
            grown("klamm_leader_elections_total"),
        )
        .and("unclean", grown("klamm_unclean_leader_elections_total")),
        Panel::lines(
            "Reassignments",
            "short",
            "Partitions that are moving to other brokers or changing replication factor.",
            "partitions",
            "max(klamm_cluster_reassigning_partitions{of})",
        ),
        Panel::lines(
            "Follower lag",
            "short",
            "Maximum follower lag in records, by leader.",
            "broker {{broker}}",
            by_broker("klamm_replica_lag_records{of}"),
        ),
        Panel::lines(
            "Voter lag",
            "short",
            "Metadata log entries by which each voter lags. A majority must keep up.",
            "node {{voter}}",
            "max by (voter) (klamm_quorum_voter_lag_entries{of})",
        ),
        Panel::lines(
            "Controller elections",
            "short",
            "The quorum term, which increases with each controller election.",
            "elections",
            "max(klamm_quorum_term{of})",
        ),
    ];
    Row { title: "Replication and quorum", panels }
}

fn disks() -> Row {
    let slowest = "histogram_quantile(0.99, sum by (namespace, pod, instance, le) (
        rate(klamm_flush_duration_seconds_bucket{of}[$__rate_interval])))";
    let panels = vec![
        Panel::lines(
            "Storage used",
            "percentunit",
            "Log size as a share of the broker's storage limit or available disk space.",
            "broker {{broker}}",
            by_broker(&["(", STORED, ")"].concat()),
        )
        .judged(SHARE),
        Panel::lines(
            "Flush time, p99",
            "s",
            "Time to flush (fsync) data to disk. Adds to produce latency with `fsync` durability.",
            "broker {{broker}}",
            by_broker(slowest),
        ),
        Panel::lines(
            "Consumer reads by source",
            "cps",
            "Reads from memory and the page cache are fastest, then disk, then the bucket.",
            "{{source}}",
            ["sum by (source) (", &rate("klamm_reads_total"), ")"].concat(),
        ),
    ];
    Row { title: "Disks", panels }
}

fn bucket() -> Row {
    let panels = vec![
        Panel::lines(
            "Upload lag",
            "s",
            "Age of the oldest record not yet uploaded: the data at risk if all disks fail. It \
             grows until a segment is rolled and uploaded (klamm.remote.copy.max.lag.ms, one hour \
             by default).",
            "age",
            "max(klamm_bucket_lag_seconds{of})",
        )
        .and("overdue", "max(klamm_bucket_overdue_seconds{of})")
        .wide(6),
        Panel::lines(
            "Upload backlog",
            "bytes",
            "Bytes not yet uploaded, including the active segment of each partition.",
            "bytes",
            "sum(klamm_bucket_backlog_bytes{of})",
        )
        .wide(6),
        Panel::lines(
            "Requests to the bucket",
            "reqps",
            "Request rate by kind, and failed requests.",
            "{{kind}}",
            ["sum by (kind) (", &rate("klamm_bucket_requests_total"), ")"].concat(),
        )
        .and("failed", ["sum(", &rate("klamm_bucket_request_errors_total"), ")"].concat())
        .wide(6),
        Panel::lines(
            "Daily request cost",
            "currencyUSD",
            "Projected from the current rate at S3 Standard list prices. Excludes storage and \
             data transfer.",
            "dollars",
            ["86400 * sum(", &rate("klamm_bucket_requests_dollars_total"), ")"].concat(),
        )
        .wide(6),
        Panel::lines(
            "Bucket throughput",
            "Bps",
            "Reads include consumer fetches, compaction and integrity checks.",
            "written",
            ["sum(", &rate("klamm_bucket_written_bytes_total"), ")"].concat(),
        )
        .and("read", ["sum(", &rate("klamm_bucket_read_bytes_total"), ")"].concat())
        .wide(12),
        Panel::lines(
            "Remote reads by source",
            "ops",
            "Reads that missed the memory cache and were served by the disk cache or the bucket. \
             If the same records are read repeatedly, raise klamm.tier.cache.bytes.",
            "{{source}}",
            ["sum by (source) (", &rate("klamm_bucket_loads_total"), ")"].concat(),
        )
        .wide(12),
    ];
    Row { title: "Bucket", panels }
}

fn security() -> Row {
    let panels = vec![
        Panel::lines(
            "Time to certificate expiry",
            "s",
            "The earliest expiry among the brokers. Empty without TLS.",
            "{{listener}} {{kind}}",
            "min by (listener, kind) (klamm_certificate_expiry_timestamp_seconds{of}) - time()",
        )
        .wide(6),
        Panel::lines(
            "Logins",
            "ops",
            "The audit log has the address and reason of each failure.",
            "{{listener}} {{result}}",
            ["sum by (listener, result) (", &rate("klamm_authentications_total"), ")"].concat(),
        )
        .wide(6),
        Panel::lines(
            "Denied operations",
            "ops",
            "The audit log has the principal and the missing permission.",
            "denied",
            ["sum(", &rate("klamm_authorization_denied_total"), ")"].concat(),
        )
        .wide(6),
        Panel::lines(
            "Quota throttling",
            "s",
            "Delay imposed per second, summed over all clients.",
            "{{quota}}",
            ["sum by (quota) (", &rate("klamm_quota_throttle_seconds_total"), ")"].concat(),
        )
        .wide(6),
    ];
    Row { title: "Security", panels }
}

fn schemas() -> Row {
    let panels = vec![
        Panel::lines(
            "Schema violations",
            "cps",
            "Records that failed validation. Topics in audit mode store them.",
            "{{topic}}, {{action}}",
            ["sum by (topic, action) (", &rate("klamm_schema_invalid_records_total"), ")"].concat(),
        ),
        Panel::lines(
            "Schema registry requests",
            "reqps",
            "Requests by status. 5xx means that the registry's log is unavailable.",
            "{{status}}",
            ["sum by (status) (", &rate("klamm_schema_registry_requests_total"), ")"].concat(),
        ),
        Panel::lines(
            "Schema registry size",
            "percentunit",
            "Share of the size limit in use. At 100% new versions are refused.",
            "broker {{broker}}",
            by_broker("klamm_schema_registry_bytes{of} / klamm_schema_registry_limit_bytes{of}"),
        ),
    ];
    Row { title: "Schemas", panels }
}
