//! The definitions of the broker's metrics, with one module per subject. A row defines one metric:
//! its type, name, labels, help text and the function that reads its values.

/// Declares a module's metrics as `ROWS`, in the syntax of `collectors::rows`. Their values are
/// read from a [`Scrape`].
macro_rules! metrics {
    ($($rows:tt)*) => {
        pub(super) const ROWS: &[collectors::Row<crate::exporter::scrape::Scrape>] =
            collectors::rows! { crate::exporter::scrape::Scrape; $($rows)* };
    };
}

mod bucket;
mod client_metrics;
mod cluster;
mod groups;
mod health;
mod mirrors;
mod process;
mod replication;
mod requests;
mod schemas;
mod security;
mod share;
mod storage;
mod topics;
mod transactions;

use collectors::Section;

use super::scrape::Scrape;

/// The introduction to the broker's metrics in the generated reference.
pub(super) const ABOUT: &str = "\
Every broker and controller serves its own metrics on `klamm.http.listener`. Metrics reported only
by the active controller describe the whole cluster; aggregate all others across nodes. Counters
reset to 0 on restart.

Label cardinality is bounded: up to `klamm.metrics.topics.max` topics and `klamm.metrics.groups.max`
groups get their own series, and the rest are combined as `(others)`. Only metrics that report a
problem have a partition label.";

/// All broker metrics, in the sections of the reference.
pub(super) const SECTIONS: &[Section<Scrape>] = &[
    Section { title: "Requests and connections", rows: requests::ROWS },
    Section { title: "Security", rows: security::ROWS },
    Section { title: "Topics", rows: topics::ROWS },
    Section { title: "Replication", rows: replication::ROWS },
    Section { title: "Cluster", rows: cluster::ROWS },
    Section { title: "Health", rows: health::ROWS },
    Section { title: "Consumer groups", rows: groups::ROWS },
    Section { title: "Share groups", rows: share::ROWS },
    Section { title: "Transactions", rows: transactions::ROWS },
    Section { title: "Schemas", rows: schemas::ROWS },
    Section { title: "Mirrors", rows: mirrors::ROWS },
    Section { title: "Client metrics", rows: client_metrics::ROWS },
    Section { title: "Storage", rows: storage::ROWS },
    Section { title: "Bucket", rows: bucket::ROWS },
    Section { title: "Process", rows: process::ROWS },
];

/// Converts milliseconds to seconds, the unit that Prometheus uses.
fn seconds(ms: i64) -> f64 {
    ms as f64 / 1000.0
}
