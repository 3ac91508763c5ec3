//! Does the operator do its work, and what keeps it from being done?

use super::panel::{Dashboard, FEW, NONE, Panel, Row, Step, rate};

const LEADS: &[Step] = &[(0.0, "red", "no"), (1.0, "green", "yes")];

pub(super) fn dashboard() -> Dashboard {
    Dashboard {
        name: "operator",
        title: "Klamm / Operator",
        about: "Whether the operator does its work, and which resources need a person.",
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
            "Does an operator lead?",
            "short",
            "One of several operators leads. Without one brokers serve on, and nothing that is declared is carried out.",
            "max(klamm_operator_leader{of}) or vector(0)",
        )
        .judged(LEADS)
        .wide(4),
        Panel::tile(
            "Clusters not ready",
            "short",
            "Those that were put to sleep, are kept stopped or are being deleted do not count.",
            &not_ready("Cluster"),
        )
        .judged(NONE)
        .wide(4),
        Panel::tile(
            "Topics and groups not ready",
            "short",
            "New ones are among them for a moment.",
            &not_ready("Topic|ConsumerGroup"),
        )
        .judged(FEW)
        .wide(4),
        Panel::tile(
            "Need a person",
            "short",
            "Resources that cannot become what they are declared to be.",
            "count(max by (resource) (klamm_operator_condition{of,type=\"Stalled\"})) or vector(0)",
        )
        .judged(FEW)
        .wide(4),
        Panel::tile(
            "Resources in the queue",
            "short",
            "Resources that have changed and were not looked at yet.",
            "max(klamm_operator_queue_depth{of})",
        )
        .wide(4),
        Panel::tile(
            "Watches that fail",
            "short",
            "Watches that have shown nothing yet: a right is missing, or a kind.",
            "max(klamm_operator_silent_watches{of})",
        )
        .judged(NONE)
        .wide(4),
        Panel::table(
            "What is not as it should be",
            "short",
            "Conditions of resources. `kubectl describe` says more of each.",
            "",
            "max by (resource, type, reason) (klamm_operator_condition{of})",
        )
        .wide(16),
        Panel::lines(
            "Resources",
            "short",
            "How many there are.",
            "{{kind}}",
            "max by (kind) (klamm_operator_resources{of})",
        ),
    ];
    Row { title: "Does it do its work?", panels }
}

fn looks() -> Row {
    let slowest = "histogram_quantile(0.99, sum by (kind, le) (
        rate(klamm_operator_reconcile_duration_seconds_bucket{of}[$__rate_interval])))";
    let panels = vec![
        Panel::lines(
            "Reconciles",
            "cps",
            "`settled`: as declared, or refused. `soon`: on its way. `retry`: a step failed, or brokers do not answer.",
            "{{kind}} {{result}}",
            ["sum by (kind, result) (", &rate("klamm_operator_reconciles_total"), ")"].concat(),
        ),
        Panel::lines(
            "Reconcile time, p99",
            "s",
            "With all that is done in it.",
            "{{kind}}",
            slowest,
        ),
        Panel::lines(
            "Reconciles that do not end",
            "s",
            "Those that have gone on for half a minute.",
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
            "Refused by Kubernetes, or not answered",
            "reqps",
            "403 is a missing right, 409 and 404 are usual now and then.",
            "{{verb}} {{resource}} {{code}}",
            refused,
        ),
        Panel::lines(
            "Latency of brokers, p99",
            "s",
            "Of all that the operator asks them. Brokers that are away answer nobody.",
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
            "It holds a copy of what it watches.",
            "{{pod}}",
            "max by (pod) (klamm_operator_resident_memory_bytes{of})",
        )
        .wide(12),
        Panel::lines(
            "Cores busy",
            "short",
            "Cores that are busy.",
            "{{pod}}",
            ["max by (pod) (", &rate("klamm_operator_cpu_seconds_total"), ")"].concat(),
        )
        .wide(12),
    ];
    Row { title: "Process", panels }
}
