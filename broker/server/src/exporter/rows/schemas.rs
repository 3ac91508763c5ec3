//! Metrics of the schema registry and of schema validation. They are reported only if the registry
//! is enabled.

use std::sync::atomic::Ordering;

metrics! {
    /// Schema ids in this broker's copy of the registry.
    Gauge schema_registry_schemas() = |scrape, out| {
        if let Some(registry) = &scrape.exporter.registry {
            out.value(registry.snapshot().state.schema_count());
        }
    };

    /// Estimated size of the registry in memory.
    Gauge schema_registry_bytes() = |scrape, out| {
        if let Some(registry) = &scrape.exporter.registry {
            out.value(registry.snapshot().state.bytes());
        }
    };

    /// The size at which the registry refuses new versions.
    Gauge schema_registry_limit_bytes() = |scrape, out| {
        if scrape.exporter.registry.is_some() {
            out.value(scrape.state.settings.broker.schema_registry_max_bytes);
        }
    };

    /// Registry requests that were processed, by status: `2xx`, `4xx` or `5xx`.
    Counter schema_registry_requests_total(status) = |scrape, out| {
        let counts = scrape.exporter.registry.iter().flat_map(|it| &it.responses);
        for (count, status) in counts.zip(["2xx", "4xx", "5xx"]) {
            out.add(&[status], count.load(Ordering::Relaxed));
        }
    };

    /// Records that failed schema validation. The action is `rejected`, or `stored` in audit mode.
    Counter schema_invalid_records_total(topic, action) = |scrape, out| {
        if let Some(registry) = &scrape.exporter.registry {
            registry.violations.for_each(|topic, is_rejected, records| {
                out.add(&[topic, if is_rejected { "rejected" } else { "stored" }], records);
            });
        }
    };
}
