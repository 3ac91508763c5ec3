//! Metrics of tiered storage. They are reported only if a bucket is configured.

use super::seconds;

metrics! {
    /// Bytes in segments of tiered topics that are not yet uploaded, including active segments.
    Gauge bucket_backlog_bytes() = |scrape, out| {
        if let Some(logs) = scrape.logs.as_ref() && scrape.exporter.tiers.is_enabled() {
            out.value(logs.backlog.bytes);
        }
    };

    /// Segments of tiered topics that are not yet uploaded.
    Gauge bucket_backlog_segments() = |scrape, out| {
        if let Some(logs) = scrape.logs.as_ref() && scrape.exporter.tiers.is_enabled() {
            out.value(logs.backlog.segments);
        }
    };

    /// Age of the oldest record of a tiered topic that is not yet uploaded. This is the window of
    /// data that would be lost if all disks failed.
    Gauge bucket_lag_seconds() = |scrape, out| {
        if let Some(logs) = scrape.logs.as_ref() && scrape.exporter.tiers.is_enabled() {
            let since = logs.backlog.since_ms.unwrap_or(scrape.now.wall_ms);
            out.value(seconds((scrape.now.wall_ms - since).max(0)));
        }
    };

    /// How long the oldest pending segment is past its upload deadline
    /// (`klamm.remote.copy.max.lag.ms`, `remote.copy.lag.ms`); 0 if no upload is overdue.
    Gauge bucket_overdue_seconds() = |scrape, out| {
        if let Some(logs) = scrape.logs.as_ref() && scrape.exporter.tiers.is_enabled() {
            out.value(seconds(logs.backlog.overdue_ms));
        }
    };

    /// 1 if a restore from the bucket would work, and 0 if it would fail or lack uploaded records. The active
    /// controller reports it after its first check, unless none has ended in ten minutes, and other brokers only while they know of a damaged segment.
    Gauge bucket_restorable() = |scrape, out| {
        if scrape.exporter.tiers.damage.summary().is_some() {
            out.value(0_u64);
        } else if let Some(report) = scrape.exporter.tiers.backup.restore_report(&scrape.exporter.node)
            && scrape.exporter.tiers.backup.is_used_by_cluster(&scrape.exporter.node)
        {
            out.value(u64::from(report.problems.is_empty()));
        }
    };

    /// Objects for which requests keep failing, such as archived or locked ones. `klamm tier status` names them.
    Gauge bucket_failing_objects() = |scrape, out| {
        if scrape.exporter.tiers.is_enabled() {
            out.value(scrape.exporter.tiers.requests.object_errors().len());
        }
    };

    /// Requests to the bucket, by kind.
    Counter bucket_requests_total(kind) = |scrape, out| {
        if scrape.exporter.tiers.is_enabled() {
            scrape.exporter.tiers.requests.stats().for_each(|stats| out.add(&[stats.kind], stats.count));
        }
    };

    /// Requests to the bucket that failed, by kind.
    Counter bucket_request_errors_total(kind) = |scrape, out| {
        if scrape.exporter.tiers.is_enabled() {
            scrape.exporter.tiers.requests.stats().for_each(|stats| out.add(&[stats.kind], stats.failed));
        }
    };

    /// Estimated cost of bucket requests in US dollars, at S3 Standard list prices. Excludes
    /// storage and data transfer.
    Counter bucket_requests_dollars_total() = |scrape, out| {
        if scrape.exporter.tiers.is_enabled() {
            out.value(scrape.exporter.tiers.requests.stats().map(|stats| stats.dollars).sum::<f64>());
        }
    };

    /// Segment bytes uploaded to the bucket.
    Counter bucket_written_bytes_total() = |scrape, out| {
        if scrape.exporter.tiers.is_enabled() {
            out.value(scrape.exporter.tiers.requests.metrics.uploaded_bytes.get());
        }
    };

    /// Bytes that were read from the bucket.
    Counter bucket_read_bytes_total() = |scrape, out| {
        if scrape.exporter.tiers.is_enabled() {
            out.value(scrape.exporter.tiers.requests.metrics.read_bytes.get());
        }
    };

    /// Objects in the bucket that were found missing or damaged.
    Counter bucket_damaged_objects_total() = |scrape, out| {
        if scrape.exporter.tiers.is_enabled() {
            out.value(scrape.exporter.tiers.requests.metrics.damaged_objects.get());
        }
    };

    /// Remote reads that missed the memory cache, by source: the `disk` cache or the `bucket`.
    Counter bucket_loads_total(source) = |scrape, out| {
        if scrape.exporter.tiers.is_enabled() {
            out.add(&["disk"], scrape.exporter.tiers.requests.metrics.loaded_from_disk.get());
            out.add(&["bucket"], scrape.exporter.tiers.requests.metrics.loaded_from_bucket.get());
        }
    };

    /// Memory used by the remote read cache.
    Gauge bucket_cache_bytes() = |scrape, out| {
        if scrape.exporter.tiers.is_enabled() {
            out.value(scrape.exporter.tiers.reader.cached_bytes());
        }
    };

    /// 0 if the disk cache for remote reads (`klamm.tier.cache.bytes`) was disabled because its
    /// volume is too full, otherwise 1.
    Gauge bucket_disk_cache() = |scrape, out| {
        if scrape.exporter.tiers.is_enabled() {
            out.value(u64::from(scrape.exporter.tiers.reader.disk_cache_error().is_none()));
        }
    };
}
