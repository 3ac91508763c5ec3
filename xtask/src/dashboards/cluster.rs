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
    (1.0, "orange", "until the next loss"),
    (2.0, "red", "no"),
    (4.0, "red", "nobody answers"),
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
        about: "Is it safe, what does it carry, and what limits it.",
        of: super::OF_CLUSTER,
        variables: super::CLUSTER,
        rows: vec![safety(), load(), requests(), brokers(), replication(), disks(), bucket()],
    }
}

fn safety() -> Row {
    let panels = vec![
        Panel::tile(
            "Am I safe?",
            "short",
            "No: clients are refused, or nobody would take over from a broker. Until the next loss: a broker or a replica is \
             away. Yes: neither.",
            IS_SAFE,
        )
        .judged(SAFETY),
        Panel::tile(
            "Offline partitions",
            "short",
            "Partitions that can neither be written nor read: all brokers that have them are away.",
            "max(klamm_cluster_offline_partitions{of})",
        )
        .judged(NONE),
        Panel::tile(
            "Under min ISR",
            "short",
            "Partitions with fewer replicas in sync than min.insync.replicas asks for.",
            "sum(klamm_under_min_isr_partitions{of})",
        )
        .judged(NONE),
        Panel::tile(
            "Under-replicated",
            "short",
            "Partitions of which a replica is not in sync. In a restart that is usual.",
            "sum(klamm_under_replicated_partitions{of})",
        )
        .judged(FEW),
        Panel::tile(
            "Brokers away",
            "short",
            "Brokers that the controller does not hear.",
            "max(klamm_cluster_brokers{of,state=\"fenced\"})",
        )
        .judged(FEW),
        Panel::tile(
            "Fullest disk",
            "percentunit",
            "Of what a broker may store. At 100 % it refuses what producers write.",
            &["max(", STORED, ")"].concat(),
        )
        .judged(SHARE),
        Panel::tile(
            "Largest group lag",
            "s",
            "Age of the oldest record that a group has yet to read.",
            "max(klamm_group_lag_seconds{of})",
        ),
        Panel::tile(
            "Alerts",
            "short",
            "Alerts of brokers that fire now, if Prometheus has their rules.",
            "count(ALERTS{of,alertstate=\"firing\"}) or vector(0)",
        )
        .judged(FEW),
    ];
    Row { title: "Am I safe?", panels }
}

fn load() -> Row {
    let panels = vec![
        Panel::lines(
            "From producers",
            "Bps",
            "What is written, as it is stored. Copies on other brokers do not count.",
            "broker {{broker}}",
            rate_by_broker("klamm_topic_received_bytes_total"),
        ),
        Panel::lines(
            "To consumers",
            "Bps",
            "What is read.",
            "broker {{broker}}",
            rate_by_broker("klamm_topic_sent_bytes_total"),
        ),
        Panel::lines(
            "Copied from other brokers",
            "Bps",
            "What followers fetch. More than producers write: somebody catches up, or is filled.",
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
            "99 of 100 requests take less. Waiting for records does not count.",
            "{{api}}",
            slowest,
        ),
        Panel::lines(
            "Requests",
            "reqps",
            "What clients and brokers ask.",
            "{{api}}",
            ["topk(8, sum by (api) (", &rate("klamm_requests_total"), "))"].concat(),
        ),
        Panel::lines(
            "Requests that fail",
            "reqps",
            "`retriable`: clients try again, as in a restart. `refused`: they asked for what cannot be. `failed`: brokers did \
             not do what they should.",
            "{{class}}",
            ["sum by (class) (", &rate("klamm_request_errors_total"), ")"].concat(),
        ),
        Panel::lines(
            "Memory of requests",
            "percentunit",
            "Of what they may hold. At 100 % clients wait.",
            "broker {{broker}}",
            by_broker("klamm_request_memory_bytes{of} / klamm_request_memory_limit_bytes{of}"),
        ),
        Panel::lines(
            "Connections",
            "short",
            "Connections that are open, those of other brokers among them.",
            "broker {{broker}}",
            by_broker("klamm_connections{of}"),
        ),
        Panel::lines(
            "Connections refused",
            "cps",
            "Closed or not let in, by reason.",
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
        Panel::table("Who is who", "short", "The brokers that are heard of now.", "", who),
        Panel::lines(
            "Partitions led",
            "short",
            "Equal shares are best. After restarts they come back by themselves.",
            "broker {{broker}}",
            by_broker("klamm_leaders{of}"),
        ),
        Panel::lines(
            "Memory",
            "bytes",
            "What the process has for its own. The page cache comes on top.",
            "broker {{broker}}",
            by_broker("klamm_process_resident_memory_bytes{of}"),
        ),
        Panel::lines(
            "Cores busy",
            "short",
            "Cores that are busy.",
            "broker {{broker}}",
            rate_by_broker("klamm_process_cpu_seconds_total"),
        ),
        Panel::lines(
            "Files and sockets",
            "percentunit",
            "Of how many may be open.",
            "broker {{broker}}",
            by_broker("klamm_process_open_fds{of} / klamm_process_max_fds{of}"),
        ),
        Panel::lines(
            "Ready",
            "short",
            "1 while clients are to come to a broker.",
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
            "Replicas that fall behind",
            "short",
            "How many were in sync no more, and how many have caught up.",
            "fell behind",
            grown("klamm_isr_shrinks_total"),
        )
        .and("caught up", grown("klamm_isr_expands_total")),
        Panel::lines(
            "New leaders",
            "short",
            "How many partitions got another leader.",
            "all",
            grown("klamm_leader_elections_total"),
        )
        .and("that may lack records", grown("klamm_unclean_leader_elections_total")),
        Panel::lines(
            "Partitions that move",
            "short",
            "To other brokers, or to more replicas.",
            "partitions",
            "max(klamm_cluster_reassigning_partitions{of})",
        ),
        Panel::lines(
            "Records that followers lack",
            "short",
            "Of the follower that is furthest behind a partition led there.",
            "broker {{broker}}",
            by_broker("klamm_replica_lag_records{of}"),
        ),
        Panel::lines(
            "Entries that voters lack",
            "short",
            "Of the metadata log. A majority has to follow.",
            "node {{voter}}",
            "max by (voter) (klamm_quorum_voter_lag_entries{of})",
        ),
        Panel::lines(
            "Elections of a controller",
            "short",
            "How many there were, ever. Each takes a second or less.",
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
            "Of what a broker may store.",
            "broker {{broker}}",
            by_broker(&["(", STORED, ")"].concat()),
        )
        .judged(SHARE),
        Panel::lines(
            "Flush time, p99",
            "s",
            "Time until what was written is on disk for good. What is acknowledged after that waits for it.",
            "broker {{broker}}",
            by_broker(slowest),
        ),
        Panel::lines(
            "Where consumers read from",
            "cps",
            "Memory and the page cache cost nothing; a disk, and even more a bucket, take time.",
            "{{source}}",
            ["sum by (source) (", &rate("klamm_reads_total"), ")"].concat(),
        ),
    ];
    Row { title: "Disks", panels }
}

fn bucket() -> Row {
    let panels = vec![
        Panel::lines(
            "Oldest record not yet copied",
            "s",
            "What would be lost with all disks. It grows until a segment is closed and copied: an hour, unless \
             klamm.remote.copy.max.lag.ms says otherwise.",
            "age",
            "max(klamm_bucket_lag_seconds{of})",
        )
        .and("late by its topic's settings", "max(klamm_bucket_overdue_seconds{of})")
        .wide(6),
        Panel::lines(
            "Yet to be copied",
            "bytes",
            "The newest segment of each partition is always among it.",
            "bytes",
            "sum(klamm_bucket_backlog_bytes{of})",
        )
        .wide(6),
        Panel::lines(
            "Requests to the bucket",
            "reqps",
            "All of them, and those that failed.",
            "{{kind}}",
            ["sum by (kind) (", &rate("klamm_bucket_requests_total"), ")"].concat(),
        )
        .and("failed", ["sum(", &rate("klamm_bucket_request_errors_total"), ")"].concat())
        .wide(6),
        Panel::lines(
            "Cost of requests in a day",
            "currencyUSD",
            "At the list prices of S3 Standard, if it goes on like this. Storage and traffic come on top.",
            "dollars",
            ["86400 * sum(", &rate("klamm_bucket_requests_dollars_total"), ")"].concat(),
        )
        .wide(6),
        Panel::lines(
            "Traffic with the bucket",
            "Bps",
            "What is read is for consumers, for compaction, and to find what has rotted.",
            "written",
            ["sum(", &rate("klamm_bucket_written_bytes_total"), ")"].concat(),
        )
        .and("read", ["sum(", &rate("klamm_bucket_read_bytes_total"), ")"].concat())
        .wide(12),
        Panel::lines(
            "Where old records come from",
            "ops",
            "Pieces that were not in memory: from the cache on disk (a hit), or from the bucket (a miss). If the same \
             records are read again and again, a larger klamm.tier.cache.bytes saves requests.",
            "{{source}}",
            ["sum by (source) (", &rate("klamm_bucket_loads_total"), ")"].concat(),
        )
        .wide(12),
    ];
    Row { title: "Bucket", panels }
}
