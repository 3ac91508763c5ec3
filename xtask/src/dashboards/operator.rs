//! Does the operator do its work, and what keeps it from being done?

use super::panel::{Dashboard, FEW, NONE, Panel, Row, Step, rate};

const LEADS: &[Step] = &[(0.0, "red", "no"), (1.0, "green", "yes")];

pub(super) fn dashboard() -> Dashboard {
    Dashboard {
        name: "operator",
        title: "Klamm / Operator",
        about: "Operator health, and resources that need attention.",
        // Not `$namespace`: that is where a Cluster is, and links hand it on.
        of: r#"namespace="$operator""#,
        variables: &[("operator", "label_values(klamm_operator_leader, namespace)")],
        rows: vec![work(), looks(), requests(), process()],
    }
}

fn work() -> Row {
    // Several operators tell the same. What is as its owner wants it is left out, as by the alert.
    let not_ready = |kinds: &str| {
        let wanted = r#"",reason!~"Hibernated|Paused|Fenced|Deleting"}"#;
        let of = ["klamm_operator_resources_not_ready{of,kind=~\"", kinds, wanted].concat();
        ["sum(max by (kind, reason) (", &of, ")) or vector(0)"].concat()
    };
    let panels = vec![
        Panel::tile(
            "Leader elected",
            "short",
            "Whether an operator replica holds the leader lease. Without a leader, brokers keep \
             running but resources are not reconciled.",
            "max(klamm_operator_leader{of}) or vector(0)",
        )
        .judged(LEADS)
        .wide(4),
        Panel::tile(
            "Clusters not ready",
            "short",
            "Excludes Clusters that are hibernated, paused, fenced or being deleted.",
            &not_ready("Cluster"),
        )
        .judged(NONE)
        .wide(4),
        Panel::tile(
            "Topics and groups not ready",
            "short",
            "New resources appear here briefly.",
            &not_ready("Topic|ConsumerGroup"),
        )
        .judged(FEW)
        .wide(4),
        Panel::tile(
            "Stalled resources",
            "short",
            "Resources that cannot reach their desired state without intervention.",
            "count(max by (resource) (klamm_operator_condition{of,type=\"Stalled\"})) or vector(0)",
        )
        .judged(FEW)
        .wide(4),
        Panel::tile(
            "Queue depth",
            "short",
            "Resources waiting to be reconciled.",
            "max(klamm_operator_queue_depth{of})",
        )
        .wide(4),
        Panel::tile(
            "Failing watches",
            "short",
            "Watches that have not synced, usually because an RBAC permission or a CRD is missing.",
            "max(klamm_operator_silent_watches{of})",
        )
        .judged(NONE)
        .wide(4),
        Panel::table(
            "Unhealthy conditions",
            "short",
            "Conditions that report a problem. Run `kubectl describe` for details.",
            "",
            "max by (resource, type, reason) (klamm_operator_condition{of})",
        )
        .wide(16),
        Panel::lines(
            "Resources",
            "short",
            "Managed resources, by kind.",
            "{{kind}}",
            "max by (kind) (klamm_operator_resources{of})",
        ),
    ];
    Row { title: "Overview", panels }
}

fn looks() -> Row {
    let slowest = "histogram_quantile(0.99, sum by (kind, le) (
        rate(klamm_operator_reconcile_duration_seconds_bucket{of}[$__rate_interval])))";
    let panels = vec![
        Panel::lines(
            "Reconciles",
            "cps",
            "`settled`: up to date or rejected. `soon`: in progress. `retry`: a step failed or \
             the brokers are unreachable.",
            "{{kind}} {{result}}",
            ["sum by (kind, result) (", &rate("klamm_operator_reconciles_total"), ")"].concat(),
        ),
        Panel::lines(
            "Reconcile time, p99",
            "s",
            "Duration of a reconcile, including requests to Kubernetes and brokers.",
            "{{kind}}",
            slowest,
        ),
        Panel::lines(
            "Long-running reconciles",
            "s",
            "Reconciles that have been running for more than 30 seconds.",
            "{{resource}}",
            "time() - max by (resource) (klamm_operator_reconcile_start_time_seconds{of})",
        ),
    ];
    Row { title: "Reconciling", panels }
}

fn requests() -> Row {
    let slowest = "histogram_quantile(0.99, sum by (pod, le) (
        rate(klamm_operator_broker_request_duration_seconds_bucket{of}[$__rate_interval])))";
    let refused = "sum by (verb, resource, code) (
        rate(klamm_operator_api_requests_total{of,code!~\"2..\"}[$__rate_interval]))";
    let panels = vec![
        Panel::lines(
            "Requests to Kubernetes",
            "reqps",
            "When nothing changes, only the lease (`get`, `update`) and the watches are renewed.",
            "{{verb}}",
            ["sum by (verb) (", &rate("klamm_operator_api_requests_total"), ")"].concat(),
        ),
        Panel::lines(
            "Kubernetes API errors",
            "reqps",
            "403 means a missing RBAC permission. Occasional 404 and 409 responses are normal.",
            "{{verb}} {{resource}} {{code}}",
            refused,
        ),
        Panel::lines(
            "Broker request latency, p99",
            "s",
            "Latency of the operator's requests to brokers.",
            "{{pod}}",
            slowest,
        ),
    ];
    Row { title: "Requests", panels }
}

fn process() -> Row {
    let panels = vec![
        Panel::lines(
            "Memory",
            "bytes",
            "Resident memory. Grows with the number of watched resources.",
            "{{pod}}",
            "max by (pod) (klamm_operator_resident_memory_bytes{of})",
        )
        .wide(12),
        Panel::lines(
            "CPU usage",
            "short",
            "CPU usage in cores.",
            "{{pod}}",
            ["max by (pod) (", &rate("klamm_operator_cpu_seconds_total"), ")"].concat(),
        )
        .wide(12),
    ];
    Row { title: "Process", panels }
}
