//! Generates the chart's dashboards: `KLAMM_UPDATE=1 cargo test -p xtask dashboards`.
//! `cargo xtask check dashboards` runs their queries against a real Prometheus.

mod cluster;
mod operator;
mod panel;
mod tests;
mod topics;

/// The label matchers for the Cluster that the dashboard variables below select.
const CLUSTER_SELECTOR: &str = r#"namespace="$namespace",klamm_io_cluster="$cluster""#;
const CLUSTER_VARIABLES: &[(&str, &str)] = &[
    ("namespace", "label_values(klamm_broker_info, namespace)"),
    ("cluster", "label_values(klamm_broker_info{namespace=\"$namespace\"}, klamm_io_cluster)"),
];
