//! Metrics of the local logs and their disk.

use broker_base::metrics::ReadOrigin;
use engine::disk::Work;

/// The maximum number of series of a metric that lists individual logs.
const LISTED_MAX: usize = 1000;

metrics! {
    /// Total size of all logs on this broker.
    Gauge log_bytes() = |scrape, out| out.value(scrape.exporter.logs.storage.used());

    /// Limit on the total size of all logs (`klamm.storage.limit.bytes`). Produce requests are
    /// rejected at the limit.
    Gauge log_limit_bytes() = |scrape, out| {
        if let Some(limit) = scrape.exporter.logs.storage.limit() {
            out.value(limit);
        }
    };

    /// The part of `klamm_log_bytes` that the broker frees when it needs the space: local copies of
    /// uploaded segments, and files whose deletion is scheduled.
    Gauge log_reclaimable_bytes() = |scrape, out| out.value(scrape.exporter.logs.storage.reclaimable());

    /// Bytes deleted early to free disk space, by kind: `cache` or `uploaded_segments`. The bucket still has them.
    Counter disk_reclaimed_bytes_total(kind) = |scrape, out| {
        let storage = &scrape.exporter.logs.storage;
        out.add(&["cache"], storage.reclaimed_cache_bytes.get());
        out.add(&["uploaded_segments"], storage.reclaimed_segment_bytes.get());
    };

    /// Produced batches that waited for disk space, usually because uploads were slower than producers.
    Counter disk_delayed_batches_total() = |scrape, out| {
        out.value(scrape.exporter.logs.storage.delayed_batches.get());
    };

    /// The share of the last 60 seconds in which produced batches waited for disk space.
    Gauge disk_delay_ratio() = |scrape, out| {
        out.value(scrape.exporter.logs.storage.delayed.ratio(scrape.exporter.node.now().tick));
    };

    /// The part of `klamm_log_bytes` that is in stray directories.
    Gauge stray_log_bytes() = |scrape, out| out.value(scrape.exporter.logs.storage.stray_bytes());

    /// Capacity of the data volume.
    Gauge disk_capacity_bytes() = |scrape, out| {
        if let Some(space) = &scrape.space {
            out.value(space.total);
        }
    };

    /// Free space on the data volume.
    Gauge disk_available_bytes() = |scrape, out| {
        if let Some(space) = &scrape.space {
            out.value(space.available);
        }
    };

    /// 1 if the disk has failed and the broker is about to exit.
    Gauge disk_failed() = |scrape, out| {
        out.value(u64::from(scrape.exporter.logs.disk_failure.reason().is_some()));
    };

    /// Logs that could not be opened.
    Gauge offline_logs() = |scrape, out| {
        if let Some(logs) = &scrape.logs {
            out.value(logs.offline_logs.len());
        }
    };

    /// 1 for each log that could not be opened. At most 1,000 are listed.
    Gauge log_offline(topic, partition) = |scrape, out| {
        for log in scrape.logs.iter().flat_map(|it| &it.offline_logs).take(LISTED_MAX) {
            out.add(&[&log.topic, &log.partition.to_string()], 1u64);
        }
    };

    /// 1 for each log in which a read found a corrupt or missing batch, until it is replaced or expires. At most 1,000 are listed.
    Gauge log_damaged(topic, partition) = |scrape, out| {
        for log in scrape.logs.iter().flat_map(|it| &it.corrupt_logs).take(LISTED_MAX) {
            out.add(&[&log.topic, &log.partition.to_string()], 1u64);
        }
    };

    /// 1 for each directory that belongs to no replica on this broker and is deleted after a week. At most 1,000 are listed.
    Gauge stray_logs(directory) = |scrape, out| {
        for path in scrape.exporter.logs.log_dir.stray_paths().iter().take(LISTED_MAX) {
            out.add(&[&path.to_string_lossy()], 1u64);
        }
    };

    /// Time taken to flush (fsync) written data to disk.
    Histogram flush_duration_seconds() = |scrape, out| {
        out.histogram(&[], &scrape.exporter.metrics.flushes.duration.read());
    };

    /// Age of the oldest flush in progress; 0 if there is none.
    Gauge flush_running_seconds() = |scrape, out| {
        let running = scrape.exporter.metrics.flushes.oldest_age(scrape.exporter.node.world.clock.tick());
        out.value(running.as_secs_f64());
    };

    /// The share of the last 60 seconds in which a sync of the journal took 100 ms, or a flush of segments 800 ms.
    Gauge disk_saturation_ratio() = |scrape, out| {
        out.value(scrape.exporter.metrics.flushes.saturated.ratio(scrape.exporter.node.now().tick));
    };

    /// The time for which heavy work has waited so that it does not delay acknowledgements, by kind: `bulk_write`, `catch_up`,
    /// `cold_read`, `remote_read`, `writeback`, `upload`, `compaction`, `verification` or `deletion`. Concurrent waits add up.
    Counter disk_scheduler_wait_seconds_total(work) = |scrape, out| {
        for work in Work::ALL {
            out.add(&[work.name()], scrape.exporter.logs.scheduler.waited(work).as_secs_f64());
        }
    };

    /// The rate to which a kind of heavy work is limited at present. Work without a limit is not listed.
    Gauge disk_scheduler_limit_bytes_per_second(work) = |scrape, out| {
        for work in Work::ALL {
            if let Some(limit) = scrape.exporter.logs.scheduler.limit(work) {
                out.add(&[work.name()], limit);
            }
        }
    };

    /// The size of the journal's file; 0 if there is none.
    Gauge journal_bytes() = |scrape, out| {
        out.value(scrape.exporter.logs.log_dir.journal().stats().file_bytes);
    };

    /// Memory for records that are in the journal, but not in their segments yet.
    Gauge journal_buffer_bytes() = |scrape, out| {
        out.value(scrape.exporter.logs.log_dir.journal().stats().buffered_bytes);
    };

    /// Bytes of small appends that needed a flush of their own partition, because the journal was full.
    Counter journal_overflow_bytes_total() = |scrape, out| {
        out.value(scrape.exporter.logs.log_dir.journal().stats().overflow_bytes);
    };

    /// 1 if the journal was damaged or missing when the broker started.
    Gauge journal_damaged() = |scrape, out| {
        out.value(u64::from(scrape.exporter.logs.journal.damage.is_some()));
    };

    /// Partition reads for consumers, by source: `memory`, `page_cache`, `disk` or `bucket`.
    Counter reads_total(source) = |scrape, out| {
        for (index, name) in ReadOrigin::NAMES.into_iter().enumerate() {
            out.add(&[name], scrape.exporter.metrics.sum(|shard| shard.reads[index].get()));
        }
    };

    /// Reads that found a corrupt or missing batch.
    Counter corrupt_reads_total() = |scrape, out| out.value(scrape.exporter.logs.corrupt_reads.reads());

    /// Committed records that replicas on this broker truncated to follow an unclean leader. A lower bound after a crash.
    Counter truncated_committed_records_total() = |scrape, out| {
        out.value(scrape.exporter.logs.truncated_committed.get());
    };

    /// Bytes of local segments whose checksums the background verification has checked.
    Counter log_verified_bytes_total() = |scrape, out| out.value(scrape.exporter.logs.verified_bytes.get());

    /// Bytes read by log compaction.
    Counter compaction_read_bytes_total() = |scrape, out| {
        out.value(scrape.exporter.metrics.compaction.read_bytes.get());
    };

    /// Bytes retained by log compaction.
    Counter compaction_written_bytes_total() = |scrape, out| {
        out.value(scrape.exporter.metrics.compaction.written_bytes.get());
    };

    /// Failed log compactions.
    Counter compaction_failures_total() = |scrape, out| {
        out.value(scrape.exporter.metrics.compaction.failures.get());
    };
}
