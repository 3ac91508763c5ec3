//! Metrics of the process: version, identity and resource usage.

use super::seconds;

metrics! {
    /// Always 1. The label is the running version.
    Gauge build_info(version) = |_, out| out.add(&[env!("CARGO_PKG_VERSION")], 1u64);

    /// Always 1. The labels identify the broker; `rack` is empty if not set.
    Gauge broker_info(cluster_id, broker, rack) = |scrape, out| {
        let rack = scrape.state.settings.broker.broker_rack.as_deref().unwrap_or_default();
        out.add(&[&scrape.exporter.node.cluster_id, &scrape.exporter.node.id.to_string(), rack], 1u64);
    };

    /// Unix time at which the process started.
    Gauge process_start_time_seconds() = |scrape, out| {
        out.value(seconds(scrape.exporter.metrics.started_ms));
    };

    /// Restarts of a background task after a panic. Each one is a bug, which the log describes.
    Counter task_restarts_total(task) = |scrape, out| {
        for (task, restarts) in scrape.exporter.node.supervisor.restarts() {
            out.add(&[task], restarts);
        }
    };

    /// Resident memory of the process.
    Gauge process_resident_memory_bytes() = |scrape, out| {
        if let Some(usage) = &scrape.usage {
            out.value(usage.resident_bytes);
        }
    };

    /// CPU time used by the process.
    Counter process_cpu_seconds_total() = |scrape, out| {
        if let Some(usage) = &scrape.usage {
            out.value(usage.cpu.as_secs_f64());
        }
    };

    /// Open file descriptors.
    Gauge process_open_fds() = |scrape, out| {
        if let Some(usage) = &scrape.usage {
            out.value(usage.open_files);
        }
    };

    /// Maximum number of open file descriptors.
    Gauge process_max_fds() = |scrape, out| {
        if let Some(usage) = &scrape.usage {
            out.value(usage.open_files_max);
        }
    };
}
