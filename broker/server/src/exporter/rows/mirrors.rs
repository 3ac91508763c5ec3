//! Mirrors. Except for the copied bytes, only the active controller reports them.

use std::collections::BTreeSet;

use super::seconds;

metrics! {
    /// 1 for the current state of a mirror. Reported by the active controller.
    Gauge mirror_state(mirror, state) = |scrape, out| {
        scrape.mirrors.iter().for_each(|it| out.add(&[&it.name, &it.state], 1u64));
    };

    /// Partitions of a mirror. Reported by the active controller.
    Gauge mirror_partitions(mirror) = |scrape, out| {
        scrape.mirrors.iter().for_each(|it| out.add(&[&it.name], i64::from(it.partition_count)));
    };

    /// Partitions that a mirror no longer copies. Reported by the active controller.
    Gauge mirror_stopped_partitions(mirror) = |scrape, out| {
        scrape.mirrors.iter().for_each(|it| out.add(&[&it.name], i64::from(it.stopped_partitions)));
    };

    /// Offsets that only the source has. Reported by the active controller.
    Gauge mirror_lag_records(mirror) = |scrape, out| {
        let measured = scrape.mirrors.iter().filter(|it| it.lag_records >= 0);
        measured.for_each(|it| out.add(&[&it.name], it.lag_records));
    };

    /// How long ago the source had nothing that is missing here. It also grows while the source is
    /// unreachable. Reported by the active controller.
    Gauge mirror_lag_seconds(mirror) = |scrape, out| {
        let measured = scrape.mirrors.iter().filter(|it| it.lag_ms >= 0);
        measured.for_each(|it| out.add(&[&it.name], seconds(it.lag_ms)));
    };

    /// Age of the copied group offsets. Reported by the active controller.
    Gauge mirror_group_offsets_age_seconds(mirror) = |scrape, out| {
        let measured = scrape.mirrors.iter().filter(|it| it.groups_age_ms >= 0);
        measured.for_each(|it| out.add(&[&it.name], seconds(it.groups_age_ms)));
    };

    /// Offsets that the source has beyond a promotion. Reported by the active controller.
    Gauge mirror_late_records(mirror) = |scrape, out| {
        scrape.mirrors.iter().for_each(|it| out.add(&[&it.name], it.late_records));
    };

    /// 1 for each kind of problem in a mirror's status. Reported by the active controller.
    Gauge mirror_problem(mirror, reason) = |scrape, out| {
        for mirror in &scrape.mirrors {
            let reasons: BTreeSet<&str> = mirror.problems.iter().map(|it| &*it.reason).collect();
            reasons.into_iter().for_each(|it| out.add(&[&mirror.name, it], 1u64));
        }
    };

    /// Bytes that this broker has read from a mirror's source.
    Counter mirror_copied_bytes_total(mirror) = |scrape, out| {
        scrape.exporter.mirrors.copied_bytes().iter().for_each(|(name, it)| out.add(&[name], *it));
    };
}
