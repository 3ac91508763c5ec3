//! Metrics of this node's role in the cluster, and cluster-wide metrics that only the active
//! controller reports.

use std::time::Duration;

use engine::metadata::Drain;

/// How recently a voter must have responded to count as up. A healthy one responds several times
/// per second.
const VOTER_UP_TIMEOUT: Duration = Duration::from_secs(5);

metrics! {
    /// 1 if the broker is ready to serve clients, as reported by `/readyz`.
    Gauge ready() = |scrape, out| out.value(u64::from(scrape.is_ready));

    /// 1 if the broker is being drained, by kind: `leadership` only, or `all` replicas.
    Gauge drain(kind) = |scrape, out| {
        let drain = scrape.state.image.drain(scrape.exporter.node.id);
        out.add(&["leadership"], u64::from(drain == Some(Drain::Leadership)));
        out.add(&["all"], u64::from(drain == Some(Drain::All)));
    };

    /// 1 if this node is the active controller. Sums to 1 across the cluster, except briefly during
    /// a failover.
    Gauge active_controller() = |scrape, out| out.value(u64::from(scrape.is_controller));

    /// Estimated memory of the metadata and of an equal share of the replicas.
    Gauge metadata_memory_bytes() = |scrape, out| out.value(scrape.state.image.memory_bytes());

    /// Memory limit for the metadata (`klamm.metadata.memory.bytes`). At the limit, the active controller rejects new
    /// topics, partitions, group settings, ACLs, users and quotas.
    Gauge metadata_memory_limit_bytes() = |scrape, out| {
        out.value(scrape.exporter.controller.metadata_budget.limit(&scrape.state.settings.broker));
    };

    /// Current term of the metadata quorum, as seen by this node. Increases with each election.
    Gauge quorum_term() = |scrape, out| {
        if let Some(quorum) = &scrape.quorum {
            out.value(quorum.term);
        }
    };

    /// High watermark of the metadata log, as seen by this node.
    Gauge quorum_committed_offset() = |scrape, out| {
        if let Some(quorum) = &scrape.quorum {
            out.value(quorum.high_watermark);
        }
    };

    /// Metadata log entries by which a voter lags. Reported by the active controller.
    Gauge quorum_voter_lag_entries(voter) = |scrape, out| {
        let Some(quorum) = scrape.quorum.as_ref() else { return };
        if !scrape.is_controller {
            return;
        }
        let end = quorum.voters.iter().filter_map(|voter| voter.log_end).max().unwrap_or(0);
        for voter in &quorum.voters {
            out.add(&[&voter.id.to_string()], end - voter.log_end.unwrap_or(0));
        }
    };

    /// 1 if a voter responded within the last five seconds. Reported by the active controller.
    Gauge quorum_voter_up(voter) = |scrape, out| {
        let Some(quorum) = scrape.quorum.as_ref() else { return };
        if !scrape.is_controller {
            return;
        }
        for voter in &quorum.voters {
            let is_up = voter.since_last_ack.is_some_and(|elapsed| elapsed <= VOTER_UP_TIMEOUT);
            out.add(&[&voter.id.to_string()], u64::from(is_up));
        }
    };

    /// Brokers by state: `live`, or `fenced` (for example after missed heartbeats). Reported by the
    /// active controller.
    Gauge cluster_brokers(state) = |scrape, out| {
        if scrape.is_controller {
            let brokers = || scrape.state.image.brokers().filter(|(_, it)| !it.is_controller_only);
            let fenced = brokers().filter(|(_, broker)| broker.fenced).count();
            out.add(&["live"], brokers().count() - fenced);
            out.add(&["fenced"], fenced);
        }
    };

    /// Topics in the cluster. Reported by the active controller.
    Gauge cluster_topics() = |scrape, out| {
        if scrape.is_controller {
            out.value(scrape.state.image.topic_count());
        }
    };

    /// Deleted topics that can still be undeleted. Reported by the active controller.
    Gauge cluster_deleted_topics() = |scrape, out| {
        if scrape.is_controller {
            out.value(scrape.state.image.deleted_topics().count());
        }
    };

    /// Deleted topics that this node has purged before their time, for lack of disk space.
    Counter deleted_topics_purged_early_total() = |scrape, out| {
        out.value(scrape.exporter.controller.early_purges.get());
    };

    /// Partitions in the cluster, including those of deleted topics that are still kept. Reported by the active controller.
    Gauge cluster_partitions() = |scrape, out| {
        if scrape.is_controller {
            out.value(scrape.state.image.partition_count());
        }
    };

    /// Partitions without a leader, which cannot be written or read. Reported by the active
    /// controller.
    Gauge cluster_offline_partitions() = |scrape, out| {
        if scrape.is_controller {
            out.value(scrape.health.offline);
        }
    };

    /// Partitions being reassigned. Reported by the active controller.
    Gauge cluster_reassigning_partitions() = |scrape, out| {
        if scrape.is_controller {
            out.value(scrape.health.reassigning);
        }
    };

    /// 1 for the broker that the disruption lease allows to restart (one at a time). Reported by
    /// the active controller while the lease is held.
    Gauge disruption_lease(broker) = |scrape, out| {
        if let Some(lease) = scrape.state.image.lease() && scrape.is_controller {
            out.add(&[&lease.broker.to_string()], 1u64);
        }
    };

    /// Partition leader elections by this node as the active controller.
    Counter leader_elections_total() = |scrape, out| out.value(scrape.exporter.controller.control.changes().elections);

    /// Elections by this node, as the active controller, of a leader that may lack committed
    /// records. They occur when requested or enabled by an administrator, or when all in-sync
    /// replicas lost power or their disks.
    Counter unclean_leader_elections_total() = |scrape, out| {
        out.value(scrape.exporter.controller.control.changes().unclean_elections);
    };

    /// Replicas removed from an ISR by this node as the active controller.
    Counter isr_shrinks_total() = |scrape, out| out.value(scrape.exporter.controller.control.changes().isr_shrinks);

    /// Replicas added to an ISR by this node as the active controller.
    Counter isr_expands_total() = |scrape, out| out.value(scrape.exporter.controller.control.changes().isr_expands);
}
