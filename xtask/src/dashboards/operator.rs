//! The Operator dashboard: leader election, reconciliation, and resources that are not ready.

use super::panel::{Dashboard, ORANGE_IF_ANY, Panel, RED_IF_ANY, Row, Threshold, rate};

const LEADER_THRESHOLDS: &[Threshold] = &[(0.0, "red", "no"), (1.0, "green", "yes")];

pub(super) fn dashboard() -> Dashboard {
    Dashboard {
        name: "operator",
        title: "Klamm / Operator",
        description: "Operator health, and resources that need attention.",
        // Not `$namespace`, which is a Cluster's namespace and is passed on by dashboard links.
        selector: r#"namespace="$operator""#,
        variables: &[("operator", "label_values(klamm_operator_leader, namespace)")],
        rows: vec![overview(), reconciles(), connect(), requests(), process()],
    }
}

fn overview() -> Row {
    // Several operator replicas report the same series. Like the alert, exclude states that the
    // user requested.
    let not_ready = |kinds: &str| {
        let exclusions = r#"",reason!~"Hibernated|Paused|Fenced|Deleting"}"#;
        let series = ["klamm_operator_resources_not_ready{of,kind=~\"", kinds, exclusions].concat();
        ["sum(max by (kind, reason) (", &series, ")) or vector(0)"].concat()
    };
    let panels = vec![
        Panel::stat(
            "Leader elected",
            "short",
            "Whether an operator replica holds the leader lease. Without a leader, brokers keep \
             running but resources are not reconciled.",
            "max(klamm_operator_leader{of}) or vector(0)",
        )
        .with_thresholds(LEADER_THRESHOLDS)
        .with_width(4),
        Panel::stat(
            "Clusters not ready",
            "short",
            "Excludes Clusters that are hibernated, paused, fenced or being deleted.",
            &not_ready("Cluster"),
        )
        .with_thresholds(RED_IF_ANY)
        .with_width(4),
        Panel::stat(
            "Topics and groups not ready",
            "short",
            "New resources appear here briefly.",
            &not_ready("Topic|ConsumerGroup"),
        )
        .with_thresholds(ORANGE_IF_ANY)
        .with_width(4),
        Panel::stat(
            "Stalled resources",
            "short",
            "Resources that cannot reach their desired state without intervention.",
            "count(max by (resource) (klamm_operator_condition{of,type=\"Stalled\"})) or vector(0)",
        )
        .with_thresholds(ORANGE_IF_ANY)
        .with_width(4),
        Panel::stat(
            "Queue depth",
            "short",
            "Resources waiting to be reconciled.",
            "max(klamm_operator_queue_depth{of})",
        )
        .with_width(4),
        Panel::stat(
            "Failing watches",
            "short",
            "Watches that have not synced, usually because an RBAC permission or a CRD is missing.",
            "max(klamm_operator_silent_watches{of})",
        )
        .with_thresholds(RED_IF_ANY)
        .with_width(4),
        Panel::table(
            "Unhealthy conditions",
            "short",
            "Conditions that report a problem. Run `kubectl describe` for details.",
            "",
            "max by (resource, type, reason) (klamm_operator_condition{of})",
        )
        .with_width(16),
        Panel::time_series(
            "Resources",
            "short",
            "Managed resources, by kind.",
            "{{kind}}",
            "max by (kind) (klamm_operator_resources{of})",
        ),
    ];
    Row { title: "Overview", panels }
}

fn reconciles() -> Row {
    let p99 = "histogram_quantile(0.99, sum by (kind, le) (
        rate(klamm_operator_reconcile_duration_seconds_bucket{of}[$__rate_interval])))";
    let panels = vec![
        Panel::time_series(
            "Reconciles",
            "cps",
            "`settled`: up to date or rejected. `soon`: in progress. `retry`: a step failed or \
             the brokers are unreachable.",
            "{{kind}} {{result}}",
            ["sum by (kind, result) (", &rate("klamm_operator_reconciles_total"), ")"].concat(),
        ),
        Panel::time_series(
            "Reconcile time, p99",
            "s",
            "Duration of a reconcile, including requests to Kubernetes and brokers.",
            "{{kind}}",
            p99,
        ),
        Panel::time_series(
            "Long-running reconciles",
            "s",
            "Reconciles that have been running for more than 30 seconds.",
            "{{resource}}",
            "time() - max by (resource) (klamm_operator_reconcile_start_time_seconds{of})",
        ),
    ];
    Row { title: "Reconciling", panels }
}

fn connect() -> Row {
    let panels = vec![
        Panel::time_series(
            "Workers",
            "short",
            "Desired and ready workers of each Connect.",
            "{{resource}} {{state}}",
            "max by (resource, state) (klamm_operator_connect_workers{of})",
        ),
        Panel::time_series(
            "Tasks",
            "short",
            "Tasks of each Connector, by state.",
            "{{resource}} {{state}}",
            "max by (resource, state) (klamm_operator_connector_tasks{of}) > 0",
        ),
        Panel::time_series(
            "Restarts",
            "cps",
            "Restarts after a failure. The Connector's status has the cause.",
            "{{resource}}",
            ["max by (resource) (", &rate("klamm_operator_connector_restarts_total"), ")"].concat(),
        ),
    ];
    Row { title: "Kafka Connect", panels }
}

fn requests() -> Row {
    let p99 = "histogram_quantile(0.99, sum by (pod, le) (
        rate(klamm_operator_broker_request_duration_seconds_bucket{of}[$__rate_interval])))";
    let errors = "sum by (verb, resource, code) (
        rate(klamm_operator_api_requests_total{of,code!~\"2..\"}[$__rate_interval]))";
    let panels = vec![
        Panel::time_series(
            "Requests to Kubernetes",
            "reqps",
            "When nothing changes, only the lease (`get`, `update`) and the watches are renewed.",
            "{{verb}}",
            ["sum by (verb) (", &rate("klamm_operator_api_requests_total"), ")"].concat(),
        ),
        Panel::time_series(
            "Kubernetes API errors",
            "reqps",
            "403 means a missing RBAC permission. Occasional 404 and 409 responses are normal.",
            "{{verb}} {{resource}} {{code}}",
            errors,
        ),
        Panel::time_series(
            "Broker request latency, p99",
            "s",
            "Latency of the operator's requests to brokers.",
            "{{pod}}",
            p99,
        ),
    ];
    Row { title: "Requests", panels }
}

fn process() -> Row {
    let panels = vec![
        Panel::time_series(
            "Memory",
            "bytes",
            "Resident memory. Grows with the number of watched resources.",
            "{{pod}}",
            "max by (pod) (klamm_operator_resident_memory_bytes{of})",
        )
        .with_width(12),
        Panel::time_series(
            "CPU usage",
            "short",
            "CPU usage in cores.",
            "{{pod}}",
            ["max by (pod) (", &rate("klamm_operator_cpu_seconds_total"), ")"].concat(),
        )
        .with_width(12),
    ];
    Row { title: "Process", panels }
}
