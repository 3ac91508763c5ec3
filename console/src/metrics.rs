//! The console's own metrics. They name no user or topic, so they need no login.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use hyper::StatusCode;

use crate::context::Console;

#[derive(Default)]
pub(crate) struct Metrics {
    /// By area and status.
    requests: RefCell<BTreeMap<(&'static str, StatusCode), Requests>>,
}

#[derive(Default)]
struct Requests {
    count: u64,
    total: Duration,
}

impl Metrics {
    pub(crate) fn record(&self, area: &'static str, status: StatusCode, time: Duration) {
        let mut requests = self.requests.borrow_mut();
        let Requests { count, total } = requests.entry((area, status)).or_default();
        *count += 1;
        *total += time;
    }
}

/// Returns the metrics in Prometheus's text format.
pub(crate) fn render(console: &Console) -> String {
    const REQUESTS: &str = "klamm_console_request_seconds";
    let head = |name, kind, help| format!("# HELP {name} {help}\n# TYPE {name} {kind}\n");
    let mut lines = vec![head(REQUESTS, "summary", "The time until a response starts.")];
    for ((area, status), Requests { count, total }) in &*console.metrics.requests.borrow() {
        let labels = format!("{{area=\"{area}\",code=\"{}\"}}", status.as_u16());
        lines.push(format!(
            "{REQUESTS}_count{labels} {count}\n{REQUESTS}_sum{labels} {}\n",
            total.as_secs_f64()
        ));
    }
    for (name, help, value) in [
        ("klamm_console_sessions", "Logins.", console.sessions.count()),
        ("klamm_console_streams", "Live streams, long polls and exports.", console.stream_count()),
        (
            "klamm_console_unsent_bytes",
            "Records that clients have yet to take.",
            console.memory.unsent_bytes(),
        ),
    ] {
        lines.extend([head(name, "gauge", help), format!("{name} {value}\n")]);
    }
    lines.concat()
}
