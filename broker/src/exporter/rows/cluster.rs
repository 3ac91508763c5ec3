//! What this broker is to the cluster; and of the cluster as a whole, what the active controller alone tells.

use std::time::Duration;

use engine::metadata::Drain;

/// One that is well answers several times in a second.
const VOTER_SILENT_MAX: Duration = Duration::from_secs(5);

metrics! {
    /// 1 if the broker is ready to serve clients, as reported by `/readyz`.
    Gauge ready() = |seen, to| to.value(u64::from(seen.is_ready));

    /// 1 if the broker is being drained, by kind: `leadership` only, or `all` replicas.
    Gauge drain(kind) = |seen, to| {
        let drain = seen.state.image.drain(seen.exporter.node.id);
        to.of(&["leadership"], u64::from(drain == Some(Drain::Leadership)));
        to.of(&["all"], u64::from(drain == Some(Drain::All)));
    };

    /// 1 if this node is the active controller. Sums to 1 across the cluster, except briefly during
    /// a failover.
    Gauge active_controller() = |seen, to| to.value(u64::from(seen.is_controller));

    /// Estimated memory of the metadata and of an equal share of the replicas.
    Gauge metadata_memory_bytes() = |seen, to| to.value(seen.state.image.memory_bytes());

    /// Memory limit for the metadata (`klamm.metadata.memory.bytes`). At the limit, the active controller rejects new
    /// topics, partitions, group settings, ACLs, users and quotas.
    Gauge metadata_memory_limit_bytes() = |seen, to| {
        to.value(seen.exporter.controller.metadata_budget.limit(&seen.state.settings.broker));
    };

    /// Current term of the metadata quorum, as seen by this node. Increases with each election.
    Gauge quorum_term() = |seen, to| {
        if let Some(quorum) = &seen.quorum {
            to.value(quorum.term);
        }
    };

    /// High watermark of the metadata log, as seen by this node.
    Gauge quorum_committed_offset() = |seen, to| {
        if let Some(quorum) = &seen.quorum {
            to.value(quorum.high_watermark);
        }
    };

    /// Metadata log entries by which a voter lags. Reported by the active controller.
    Gauge quorum_voter_lag_entries(voter) = |seen, to| {
        let Some(quorum) = seen.quorum.as_ref().filter(|_| seen.is_controller) else { return };
        let end = quorum.voters.iter().filter_map(|voter| voter.log_end).max().unwrap_or(0);
        for voter in &quorum.voters {
            to.of(&[&voter.id.to_string()], end - voter.log_end.unwrap_or(0));
        }
    };

    /// 1 if a voter responded within the last five seconds. Reported by the active controller.
    Gauge quorum_voter_up(voter) = |seen, to| {
        let Some(quorum) = seen.quorum.as_ref().filter(|_| seen.is_controller) else { return };
        for voter in &quorum.voters {
            let is_up = voter.answered.is_some_and(|ago| ago <= VOTER_SILENT_MAX);
            to.of(&[&voter.id.to_string()], u64::from(is_up));
        }
    };

    /// Brokers by state: `live`, or `fenced` (for example after missed heartbeats). Reported by the
    /// active controller.
    Gauge cluster_brokers(state) = |seen, to| {
        if seen.is_controller {
            let brokers = || seen.state.image.brokers().filter(|(_, it)| !it.is_controller_only);
            let fenced = brokers().filter(|(_, broker)| broker.fenced).count();
            to.of(&["live"], brokers().count() - fenced);
            to.of(&["fenced"], fenced);
        }
    };

    /// Topics in the cluster. Reported by the active controller.
    Gauge cluster_topics() = |seen, to| {
        if seen.is_controller {
            to.value(seen.state.image.topic_count());
        }
    };

    /// Partitions in the cluster. Reported by the active controller.
    Gauge cluster_partitions() = |seen, to| {
        if seen.is_controller {
            to.value(seen.state.image.partition_count());
        }
    };

    /// Partitions without a leader, which cannot be written or read. Reported by the active
    /// controller.
    Gauge cluster_offline_partitions() = |seen, to| {
        if seen.is_controller {
            to.value(seen.health.offline);
        }
    };

    /// Partitions being reassigned. Reported by the active controller.
    Gauge cluster_reassigning_partitions() = |seen, to| {
        if seen.is_controller {
            to.value(seen.health.reassigning);
        }
    };

    /// 1 for the broker that the disruption lease allows to restart (one at a time). Reported by
    /// the active controller while the lease is held.
    Gauge disruption_lease(broker) = |seen, to| {
        if let Some(lease) = seen.state.image.lease().filter(|_| seen.is_controller) {
            to.of(&[&lease.broker.to_string()], 1u64);
        }
    };

    /// Partition leader elections by this node as the active controller.
    Counter leader_elections_total() = |seen, to| to.value(seen.exporter.controller.control.changes().elections);

    /// Elections by this node, as the active controller, of a leader that may lack committed
    /// records. They occur when an administrator requests one, or when all in-sync
    /// replicas lost power or their disks.
    Counter unclean_leader_elections_total() = |seen, to| {
        to.value(seen.exporter.controller.control.changes().unclean_elections);
    };

    /// Replicas removed from an ISR by this node as the active controller.
    Counter isr_shrinks_total() = |seen, to| to.value(seen.exporter.controller.control.changes().isr_shrinks);

    /// Replicas added to an ISR by this node as the active controller.
    Counter isr_expands_total() = |seen, to| to.value(seen.exporter.controller.control.changes().isr_expands);
}
