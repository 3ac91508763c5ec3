//! The Cluster dashboard. The first row summarizes health, and the others give the details.

use super::panel::{
    Dashboard, ORANGE_IF_ANY, Panel, RED_IF_ANY, Row, Threshold, USAGE_THRESHOLDS, by_broker, rate,
    rate_by_broker,
};

/// 0 if healthy, 1 if degraded (a broker, voter or replica is down), 2 or 3 if partitions are
/// unavailable or there is no active controller, and 4 if no broker reports metrics.
const HEALTH_QUERY: &str = "
    2 * clamp_max(
      (sum(klamm_under_min_isr_partitions{of}) > bool 0)
      + ((max(klamm_cluster_offline_partitions{of}) or vector(0)) > bool 0)
      + (sum(klamm_active_controller{of}) < bool 1), 1)
    + clamp_max(
      (sum(klamm_under_replicated_partitions{of}) > bool 0)
      + ((min(klamm_quorum_voter_up{of}) or vector(1)) < bool 1)
      + ((max(klamm_cluster_brokers{of,state=\"fenced\"}) or vector(0)) > bool 0), 1)
    or vector(4)";
const HEALTH_THRESHOLDS: &[Threshold] = &[
    (0.0, "green", "yes"),
    (1.0, "orange", "degraded"),
    (2.0, "red", "no"),
    (4.0, "red", "no data"),
];

/// The fraction of each broker's storage limit or disk space that is used, whichever is higher.
const STORAGE_USAGE: &str = "max without (by) (
      label_replace(
        (klamm_log_bytes{of} - klamm_log_reclaimable_bytes{of}) / klamm_log_limit_bytes{of},
        \"by\", \"limit\", \"\", \"\")
      or (klamm_log_bytes{of} - klamm_log_reclaimable_bytes{of})
        / (klamm_log_bytes{of} + klamm_disk_available_bytes{of})
    )";

pub(super) fn dashboard() -> Dashboard {
    Dashboard {
        name: "cluster",
        title: "Klamm / Cluster",
        description: "Cluster health, throughput and resource usage.",
        selector: super::CLUSTER_SELECTOR,
        variables: super::CLUSTER_VARIABLES,
        rows: vec![
            health(),
            load(),
            requests(),
            brokers(),
            replication(),
            disks(),
            bucket(),
            security(),
            schemas(),
            mirrors(),
            cost(),
        ],
    }
}

fn health() -> Row {
    let panels = vec![
        Panel::stat(
            "Cluster healthy",
            "short",
            "No: partitions are offline or under min ISR, or there is no active controller. \
             Degraded: a broker or voter is down, or a replica is out of sync.",
            HEALTH_QUERY,
        )
        .with_thresholds(HEALTH_THRESHOLDS),
        Panel::stat(
            "Offline partitions",
            "short",
            "Partitions without a leader. They cannot be written or read.",
            "max(klamm_cluster_offline_partitions{of})",
        )
        .with_thresholds(RED_IF_ANY),
        Panel::stat(
            "Under min ISR",
            "short",
            "Partitions with fewer in-sync replicas than min.insync.replicas.",
            "sum(klamm_under_min_isr_partitions{of})",
        )
        .with_thresholds(RED_IF_ANY),
        Panel::stat(
            "Under-replicated",
            "short",
            "Partitions with an out-of-sync replica. Expected during a restart.",
            "sum(klamm_under_replicated_partitions{of})",
        )
        .with_thresholds(ORANGE_IF_ANY),
        Panel::stat(
            "Fenced brokers",
            "short",
            "Brokers that the controller has fenced, usually after missed heartbeats.",
            "max(klamm_cluster_brokers{of,state=\"fenced\"})",
        )
        .with_thresholds(ORANGE_IF_ANY),
        Panel::stat(
            "Fullest disk",
            "percentunit",
            "Highest storage usage of any broker. At 100% the broker rejects produce requests.",
            &["max(", STORAGE_USAGE, ")"].concat(),
        )
        .with_thresholds(USAGE_THRESHOLDS),
        Panel::stat(
            "Largest group lag",
            "s",
            "Age of the oldest record that a group has not consumed.",
            "max(klamm_group_lag_seconds{of})",
        ),
        Panel::stat(
            "Alerts",
            "short",
            "Broker alerts that are firing. Requires the chart's Prometheus rules.",
            "count(ALERTS{of,alertstate=\"firing\"}) or vector(0)",
        )
        .with_thresholds(ORANGE_IF_ANY),
    ];
    Row { title: "Cluster healthy", panels }
}

fn load() -> Row {
    let panels = vec![
        Panel::time_series(
            "Bytes in",
            "Bps",
            "Bytes produced, as stored. Excludes replication.",
            "broker {{broker}}",
            rate_by_broker("klamm_topic_received_bytes_total"),
        ),
        Panel::time_series(
            "Bytes out",
            "Bps",
            "Bytes sent to consumers.",
            "broker {{broker}}",
            rate_by_broker("klamm_topic_sent_bytes_total"),
        ),
        Panel::time_series(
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
    let p99 = "histogram_quantile(0.99, sum by (api, le) (
        rate(klamm_request_duration_seconds_bucket{of,api=~\"Produce|Fetch|Metadata|OffsetCommit\"}[$__rate_interval])))";
    let panels = vec![
        Panel::time_series(
            "Latency, p99",
            "s",
            "99th percentile of request latency. Excludes the time a Fetch waits for records.",
            "{{api}}",
            p99,
        ),
        Panel::time_series(
            "Requests",
            "reqps",
            "Request rate of the eight busiest APIs, from clients and brokers.",
            "{{api}}",
            ["topk(8, sum by (api) (", &rate("klamm_requests_total"), "))"].concat(),
        ),
        Panel::time_series(
            "Request errors",
            "reqps",
            "`retriable`: clients retry, for example during a restart. `refused`: invalid \
             requests. `failed`: broker errors and timeouts.",
            "{{class}}",
            ["sum by (class) (", &rate("klamm_request_errors_total"), ")"].concat(),
        ),
        Panel::time_series(
            "Request memory",
            "percentunit",
            "Share of the request memory limit in use. At 100% new requests wait.",
            "broker {{broker}}",
            by_broker("klamm_request_memory_bytes{of} / klamm_request_memory_limit_bytes{of}"),
        ),
        Panel::time_series(
            "Connections",
            "short",
            "Open connections, including those from other brokers.",
            "broker {{broker}}",
            by_broker("klamm_connections{of}"),
        ),
        Panel::time_series(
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
    let broker_info = "max by (broker, pod, rack, version) (
        klamm_broker_info{of} * on (namespace, pod, instance) group_left (version)
        max by (namespace, pod, instance, version) (klamm_build_info{of}))";
    let panels = vec![
        Panel::table(
            "Broker list",
            "short",
            "Brokers that currently report metrics.",
            "",
            broker_info,
        ),
        Panel::time_series(
            "Leader count",
            "short",
            "Partitions led by each broker. Leadership rebalances automatically after a restart.",
            "broker {{broker}}",
            by_broker("klamm_leaders{of}"),
        ),
        Panel::time_series(
            "Memory",
            "bytes",
            "Resident memory, excluding the page cache.",
            "broker {{broker}}",
            by_broker("klamm_process_resident_memory_bytes{of}"),
        ),
        Panel::time_series(
            "CPU usage",
            "short",
            "CPU usage in cores.",
            "broker {{broker}}",
            rate_by_broker("klamm_process_cpu_seconds_total"),
        ),
        Panel::time_series(
            "File descriptors",
            "percentunit",
            "Open file descriptors as a share of the limit.",
            "broker {{broker}}",
            by_broker("klamm_process_open_fds{of} / klamm_process_max_fds{of}"),
        ),
        Panel::time_series(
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
    let increase = |counter: &str| ["sum(increase(", counter, "{of}[$__rate_interval]))"].concat();
    let panels = vec![
        Panel::time_series(
            "ISR changes",
            "short",
            "Replicas that left or joined an ISR.",
            "shrinks",
            increase("klamm_isr_shrinks_total"),
        )
        .with_query("expands", increase("klamm_isr_expands_total")),
        Panel::time_series(
            "Leader elections",
            "short",
            "Partition leader changes. An unclean election may lose records.",
            "all",
            increase("klamm_leader_elections_total"),
        )
        .with_query("unclean", increase("klamm_unclean_leader_elections_total")),
        Panel::time_series(
            "Reassignments",
            "short",
            "Partitions that are moving to other brokers or changing replication factor.",
            "partitions",
            "max(klamm_cluster_reassigning_partitions{of})",
        ),
        Panel::time_series(
            "Follower lag",
            "short",
            "Maximum follower lag in records, by leader.",
            "broker {{broker}}",
            by_broker("klamm_replica_lag_records{of}"),
        ),
        Panel::time_series(
            "Voter lag",
            "short",
            "Metadata log entries by which each voter lags. A majority must keep up.",
            "node {{voter}}",
            "max by (voter) (klamm_quorum_voter_lag_entries{of})",
        ),
        Panel::time_series(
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
    let p99 = "histogram_quantile(0.99, sum by (namespace, pod, instance, le) (
        rate(klamm_flush_duration_seconds_bucket{of}[$__rate_interval])))";
    let panels = vec![
        Panel::time_series(
            "Storage used",
            "percentunit",
            "Log size, without what the broker can free, as a share of its storage limit or available disk space.",
            "broker {{broker}}",
            by_broker(&["(", STORAGE_USAGE, ")"].concat()),
        )
        .with_thresholds(USAGE_THRESHOLDS),
        Panel::time_series(
            "Flush time, p99",
            "s",
            "Time to flush (fsync) data to disk. Adds to produce latency with `fsync` durability.",
            "broker {{broker}}",
            by_broker(p99),
        ),
        Panel::time_series(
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
        Panel::time_series(
            "Upload lag",
            "s",
            "Age of the oldest record not yet uploaded: the data at risk if all disks fail. It \
             grows until a segment is rolled and uploaded (klamm.remote.copy.max.lag.ms, one hour \
             by default).",
            "age",
            "max(klamm_bucket_lag_seconds{of})",
        )
        .with_query("overdue", "max(klamm_bucket_overdue_seconds{of})")
        .with_width(6),
        Panel::time_series(
            "Upload backlog",
            "bytes",
            "Bytes not yet uploaded, including the active segment of each partition.",
            "bytes",
            "sum(klamm_bucket_backlog_bytes{of})",
        )
        .with_width(6),
        Panel::time_series(
            "Requests to the bucket",
            "reqps",
            "Request rate by kind, and failed requests.",
            "{{kind}}",
            ["sum by (kind) (", &rate("klamm_bucket_requests_total"), ")"].concat(),
        )
        .with_query("failed", ["sum(", &rate("klamm_bucket_request_errors_total"), ")"].concat())
        .with_width(6),
        Panel::time_series(
            "Daily request cost",
            "currencyUSD",
            "Projected from the current rate at S3 Standard list prices. Excludes storage and \
             data transfer.",
            "dollars",
            ["86400 * sum(", &rate("klamm_bucket_requests_dollars_total"), ")"].concat(),
        )
        .with_width(6),
        Panel::time_series(
            "Bucket throughput",
            "Bps",
            "Reads include consumer fetches, compaction and integrity checks.",
            "written",
            ["sum(", &rate("klamm_bucket_written_bytes_total"), ")"].concat(),
        )
        .with_query("read", ["sum(", &rate("klamm_bucket_read_bytes_total"), ")"].concat())
        .with_width(12),
        Panel::time_series(
            "Remote reads by source",
            "ops",
            "Reads that missed the memory cache and were served by the disk cache or the bucket. \
             If the same records are read repeatedly, raise klamm.tier.cache.bytes.",
            "{{source}}",
            ["sum by (source) (", &rate("klamm_bucket_loads_total"), ")"].concat(),
        )
        .with_width(12),
    ];
    Row { title: "Bucket", panels }
}

fn security() -> Row {
    let panels = vec![
        Panel::time_series(
            "Time to certificate expiry",
            "s",
            "The earliest expiry among the brokers. Empty without TLS.",
            "{{listener}} {{kind}}",
            "min by (listener, kind) (klamm_certificate_expiry_timestamp_seconds{of}) - time()",
        )
        .with_width(6),
        Panel::time_series(
            "Logins",
            "ops",
            "The audit log has the address and reason of each failure.",
            "{{listener}} {{result}}",
            ["sum by (listener, result) (", &rate("klamm_authentications_total"), ")"].concat(),
        )
        .with_width(6),
        Panel::time_series(
            "Denied operations",
            "ops",
            "The audit log has the principal and the missing permission.",
            "denied",
            ["sum(", &rate("klamm_authorization_denied_total"), ")"].concat(),
        )
        .with_width(6),
        Panel::time_series(
            "Quota throttling",
            "s",
            "Delay imposed per second, summed over all clients.",
            "{{quota}}",
            ["sum by (quota) (", &rate("klamm_quota_throttle_seconds_total"), ")"].concat(),
        )
        .with_width(6),
    ];
    Row { title: "Security", panels }
}

fn schemas() -> Row {
    let panels = vec![
        Panel::time_series(
            "Schema violations",
            "cps",
            "Records that failed validation. Topics in audit mode store them.",
            "{{topic}}, {{action}}",
            ["sum by (topic, action) (", &rate("klamm_schema_invalid_records_total"), ")"].concat(),
        ),
        Panel::time_series(
            "Schema registry requests",
            "reqps",
            "Requests by status. 5xx means that the registry's log is unavailable.",
            "{{status}}",
            ["sum by (status) (", &rate("klamm_schema_registry_requests_total"), ")"].concat(),
        ),
        Panel::time_series(
            "Schema registry size",
            "percentunit",
            "Share of the size limit in use. At 100% new versions are refused.",
            "broker {{broker}}",
            by_broker("klamm_schema_registry_bytes{of} / klamm_schema_registry_limit_bytes{of}"),
        ),
    ];
    Row { title: "Schemas", panels }
}

fn cost() -> Row {
    let sum = |by: &str, metric: &str| ["sum by (", by, ") (", &rate(metric), ")"].concat();
    let panels = vec![
        Panel::time_series(
            "Traffic between racks",
            "Bps",
            "Records sent to followers in other racks, and to consumers that name another rack.",
            "{{kind}}",
            sum("kind", "klamm_cross_rack_sent_bytes_total"),
        )
        .with_width(6),
        Panel::time_series(
            "Replication through the bucket",
            "Bps",
            "Records that followers download instead of fetching them from the leader.",
            "downloaded",
            ["sum(", &rate("klamm_replication_bucket_bytes_total"), ")"].concat(),
        )
        .with_width(6),
        Panel::time_series(
            "Fallback to direct replication",
            "Bps",
            "Records that could have gone through the bucket. `quiet` is harmless.",
            "{{reason}}",
            sum("reason", "klamm_replication_bucket_fallback_bytes_total"),
        )
        .with_width(6),
        Panel::time_series(
            "Billable bucket requests",
            "reqps",
            "`klamm cost` turns these and the traffic into a monthly estimate.",
            "{{kind}}",
            sum("kind", "klamm_bucket_requests_total"),
        )
        .with_width(6),
    ];
    Row { title: "Cost", panels }
}

fn mirrors() -> Row {
    let panels = vec![
        Panel::time_series(
            "Mirror lag in time",
            "s",
            "How much a failover would lose. It also grows while the source is unreachable.",
            "{{mirror}}",
            "max by (mirror) (klamm_mirror_lag_seconds{of})",
        )
        .with_width(6),
        Panel::time_series(
            "Mirror lag in records",
            "short",
            "Offsets that only the source has.",
            "{{mirror}}",
            "max by (mirror) (klamm_mirror_lag_records{of})",
        )
        .with_width(6),
        Panel::time_series(
            "Mirror throughput",
            "Bps",
            "Bytes read from the source.",
            "{{mirror}}",
            ["sum by (mirror) (", &rate("klamm_mirror_copied_bytes_total"), ")"].concat(),
        )
        .with_width(6),
        Panel::time_series(
            "Mirror problems",
            "short",
            "Empty while all is well. `klamm mirror status` has the causes.",
            "{{mirror}} {{reason}}",
            "max by (mirror, reason) (klamm_mirror_problem{of})",
        )
        .with_width(6),
    ];
    Row { title: "Mirrors", panels }
}
