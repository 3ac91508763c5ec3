//! Deliveries and dead letters of share groups. Their lag and members are reported with those of all groups.

use crate::metrics::ShareCounts;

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
