//! Old segments in the bucket, if there is one.

use super::seconds;

metrics! {
    /// Bytes in segments of tiered topics that are not yet uploaded, including active segments.
    Gauge bucket_backlog_bytes() = |seen, to| {
        if seen.exporter.tiers.is_on() {
            to.value(seen.logs.backlog.bytes);
        }
    };

    /// Segments of tiered topics that are not yet uploaded.
    Gauge bucket_backlog_segments() = |seen, to| {
        if seen.exporter.tiers.is_on() {
            to.value(seen.logs.backlog.segments);
        }
    };

    /// Age of the oldest record of a tiered topic that is not yet uploaded. This is the window of
    /// data that would be lost if all disks failed.
    Gauge bucket_lag_seconds() = |seen, to| {
        if seen.exporter.tiers.is_on() {
            let since = seen.logs.backlog.since_ms.unwrap_or(seen.now.wall_ms);
            to.value(seconds((seen.now.wall_ms - since).max(0)));
        }
    };

    /// How long the oldest pending segment is past its upload deadline
    /// (`klamm.remote.copy.max.lag.ms`, `remote.copy.lag.ms`); 0 if no upload is overdue.
    Gauge bucket_overdue_seconds() = |seen, to| {
        if seen.exporter.tiers.is_on() {
            to.value(seconds(seen.logs.backlog.overdue_ms));
        }
    };

    /// Requests to the bucket, by kind.
    Counter bucket_requests_total(kind) = |seen, to| {
        if seen.exporter.tiers.is_on() {
            seen.exporter.tiers.asked().for_each(|asked| to.of(&[asked.kind], asked.count));
        }
    };

    /// Requests to the bucket that failed, by kind.
    Counter bucket_request_errors_total(kind) = |seen, to| {
        if seen.exporter.tiers.is_on() {
            seen.exporter.tiers.asked().for_each(|asked| to.of(&[asked.kind], asked.failed));
        }
    };

    /// Estimated cost of bucket requests in US dollars, at S3 Standard list prices. Excludes
    /// storage and data transfer.
    Counter bucket_requests_dollars_total() = |seen, to| {
        if seen.exporter.tiers.is_on() {
            to.value(seen.exporter.tiers.asked().map(|asked| asked.dollars).sum::<f64>());
        }
    };

    /// Segment bytes uploaded to the bucket.
    Counter bucket_written_bytes_total() = |seen, to| {
        if seen.exporter.tiers.is_on() {
            to.value(seen.exporter.tiers.figures.copied.get());
        }
    };

    /// Bytes that were read from the bucket.
    Counter bucket_read_bytes_total() = |seen, to| {
        if seen.exporter.tiers.is_on() {
            to.value(seen.exporter.tiers.figures.read.get());
        }
    };

    /// Objects in the bucket that were found missing or damaged.
    Counter bucket_damaged_objects_total() = |seen, to| {
        if seen.exporter.tiers.is_on() {
            to.value(seen.exporter.tiers.figures.damaged.get());
        }
    };

    /// Remote reads that missed the memory cache, by source: the `disk` cache or the `bucket`.
    Counter bucket_loads_total(source) = |seen, to| {
        if seen.exporter.tiers.is_on() {
            to.of(&["disk"], seen.exporter.tiers.figures.loaded_from_disk.get());
            to.of(&["bucket"], seen.exporter.tiers.figures.loaded_from_bucket.get());
        }
    };

    /// Memory used by the remote read cache.
    Gauge bucket_cache_bytes() = |seen, to| {
        if seen.exporter.tiers.is_on() {
            to.value(seen.exporter.tiers.cached());
        }
    };

    /// 0 if the disk cache for remote reads (`klamm.tier.cache.bytes`) was disabled because its
    /// volume is too full, otherwise 1.
    Gauge bucket_disk_cache() = |seen, to| {
        if seen.exporter.tiers.is_on() {
            to.value(u64::from(seen.exporter.tiers.cache_trouble().is_none()));
        }
    };
}
