//! Deliveries and dead letters of share groups. Their lag and members are reported with those of all groups.

use broker_base::metrics::ShareCounts;

use super::seconds;

metrics! {
    /// Open share sessions. The limit is `group.share.max.share.sessions`.
    Gauge share_sessions() = |scrape, out| out.value(scrape.exporter.apis.share_sessions().count());

    /// Records delivered to members of share groups, including redeliveries.
    Counter share_delivered_records_total() = |scrape, out| {
        out.value(scrape.exporter.metrics.sum(|it| it.share.delivered.get()));
    };

    /// Delivery attempts that have ended: `accepted`, `released`, `rejected`, or `expired` if the
    /// lock timed out.
    Counter share_settled_records_total(outcome) = |scrape, out| {
        for (index, outcome) in ShareCounts::OUTCOMES.into_iter().enumerate() {
            out.add(&[outcome], scrape.exporter.metrics.sum(|it| it.share.outcomes[index].get()));
        }
    };

    /// Records written to dead-letter topics.
    Counter share_dead_letter_records_total() = |scrape, out| {
        out.value(scrape.exporter.metrics.sum(|it| it.share.dead_lettered.get()));
    };

    /// Dead letters that were written without the requested copy, because ACLs did not allow it.
    Counter share_dead_letter_copies_withheld_total() = |scrape, out| {
        out.value(scrape.exporter.metrics.sum(|it| it.share.copies_withheld.get()));
    };

    /// Records that were rejected or reached the delivery limit in a group without a dead-letter
    /// topic, and pending dead letters that were deleted with their group or topic.
    Counter share_discarded_records_total() = |scrape, out| {
        out.value(scrape.exporter.metrics.sum(|it| it.share.discarded.get()));
    };

    /// Records that retention, compaction or a deletion removed before a share group finished them.
    Counter share_expired_records_total() = |scrape, out| {
        out.value(scrape.exporter.metrics.sum(|it| it.share.expired.get()));
    };

    /// Unfinished jobs of a queue: `ready`, `running`, or `waiting` for a backoff, a delay or the end
    /// of a pause. Reported by the group's coordinator, and absent while a leader does not respond.
    Gauge share_jobs(group, topic, state) = |scrape, out| {
        for ((group, topic), jobs) in scrape.groups.iter().flat_map(|it| &it.jobs) {
            out.add(&[group, topic, "ready"], jobs.ready);
            out.add(&[group, topic, "running"], jobs.running);
            out.add(&[group, topic, "waiting"], jobs.waiting());
        }
    };

    /// Finished jobs of a queue: `accepted`, `dead_lettered`, `discarded` or `expired`. The counts are
    /// stored with the group, so they survive restarts.
    Counter share_finished_jobs_total(group, topic, outcome) = |scrape, out| {
        for ((group, topic), jobs) in scrape.groups.iter().flat_map(|it| &it.jobs) {
            out.add(&[group, topic, "accepted"], jobs.totals.accepted);
            out.add(&[group, topic, "dead_lettered"], jobs.totals.dead_lettered);
            out.add(&[group, topic, "discarded"], jobs.totals.discarded.count);
            out.add(&[group, topic, "expired"], jobs.totals.expired.count);
        }
    };

    /// Unix time at which a job of a queue was last `discarded`, or found `expired`; 0 if never.
    Gauge share_job_loss_timestamp_seconds(group, topic, outcome) = |scrape, out| {
        for ((group, topic), jobs) in scrape.groups.iter().flat_map(|it| &it.jobs) {
            for (outcome, losses) in [("discarded", jobs.totals.discarded), ("expired", jobs.totals.expired)] {
                out.add(&[group, topic, outcome], seconds(losses.last_at_ms.unwrap_or(0)));
            }
        }
    };

    /// Records that were delivered and are not complete, in the partitions that this broker leads.
    Gauge share_in_flight_records(group) = |scrape, out| {
        scrape.share.iter().for_each(|(group, it)| out.add(&[group], it.in_flight));
    };

    /// Records that wait to be written to the dead-letter topic.
    Gauge share_dead_letter_pending_records(group) = |scrape, out| {
        scrape.share.iter().for_each(|(group, it)| out.add(&[group], it.archiving));
    };

    /// For how long writes to the dead-letter topic have been failing; 0 if they succeed.
    Gauge share_dead_letter_failing_seconds(group) = |scrape, out| {
        scrape.share.iter().for_each(|(group, it)| out.add(&[group], it.failing_for.as_secs_f64()));
    };
}
