//! What this broker is to the cluster; and of the cluster as a whole, what the active controller alone tells.

use std::time::Duration;

use engine::metadata::Drain;

/// One that is well answers several times in a second.
const VOTER_SILENT_MAX: Duration = Duration::from_secs(5);

metrics! {
    /// 1 if clients are to come to this broker, as `/readyz` says.
    Gauge ready() = |seen, to| to.value(u64::from(seen.is_ready));

    /// 1 for what this broker is giving away: its `leadership`, or `all` that it has.
    Gauge drain(kind) = |seen, to| {
        let drain = seen.state.image.drain(seen.shared.node);
        to.of(&["leadership"], u64::from(drain == Some(Drain::Leadership)));
        to.of(&["all"], u64::from(drain == Some(Drain::All)));
    };

    /// 1 if this node is the active controller. There is one, but for a second or so after it was lost.
    Gauge active_controller() = |seen, to| to.value(u64::from(seen.is_controller));

    /// How many elections of a controller there were, ever, as this node knows.
    Gauge quorum_term() = |seen, to| {
        if let Some(quorum) = &seen.quorum {
            to.value(quorum.term);
        }
    };

    /// Where the part of the metadata log ends that a majority has, as this node knows.
    Gauge quorum_committed_offset() = |seen, to| {
        if let Some(quorum) = &seen.quorum {
            to.value(quorum.high_watermark);
        }
    };

    /// Entries of the metadata log that a voter lacks. Told by the active controller.
    Gauge quorum_voter_lag_entries(voter) = |seen, to| {
        let Some(quorum) = seen.quorum.as_ref().filter(|_| seen.is_controller) else { return };
        let end = quorum.voters.iter().filter_map(|voter| voter.log_end).max().unwrap_or(0);
        for voter in &quorum.voters {
            to.of(&[&voter.id.to_string()], end - voter.log_end.unwrap_or(0));
        }
    };

    /// 1 if a voter has answered within the last five seconds. Told by the active controller.
    Gauge quorum_voter_up(voter) = |seen, to| {
        let Some(quorum) = seen.quorum.as_ref().filter(|_| seen.is_controller) else { return };
        for voter in &quorum.voters {
            let is_up = voter.answered.is_some_and(|ago| ago <= VOTER_SILENT_MAX);
            to.of(&[&voter.id.to_string()], u64::from(is_up));
        }
    };

    /// Brokers by state: `live`, or `fenced`, which is what one is that the controller does not hear. Told by the
    /// active controller.
    Gauge cluster_brokers(state) = |seen, to| {
        if seen.is_controller {
            let brokers = || seen.state.image.brokers().filter(|(_, it)| !it.is_controller_only);
            let fenced = brokers().filter(|(_, broker)| broker.fenced).count();
            to.of(&["live"], brokers().count() - fenced);
            to.of(&["fenced"], fenced);
        }
    };

    /// Topics of the cluster. Told by the active controller.
    Gauge cluster_topics() = |seen, to| {
        if seen.is_controller {
            to.value(seen.state.image.topic_count());
        }
    };

    /// Partitions of the cluster. Told by the active controller.
    Gauge cluster_partitions() = |seen, to| {
        if seen.is_controller {
            to.value(seen.state.image.partition_count());
        }
    };

    /// Partitions that nobody leads: they can neither be written nor read. Told by the active controller.
    Gauge cluster_offline_partitions() = |seen, to| {
        if seen.is_controller {
            to.value(seen.health.offline);
        }
    };

    /// Partitions that are being moved. Told by the active controller.
    Gauge cluster_reassigning_partitions() = |seen, to| {
        if seen.is_controller {
            to.value(seen.health.reassigning);
        }
    };

    /// 1 for the broker that may be restarted now, which no other may then. Told by the active controller, while there
    /// is one.
    Gauge disruption_lease(broker) = |seen, to| {
        if let Some(lease) = seen.state.image.lease().filter(|_| seen.is_controller) {
            to.of(&[&lease.broker.to_string()], 1u64);
        }
    };

    /// Times that this node, as the active controller, gave a partition another leader.
    Counter leader_elections_total() = |seen, to| to.value(seen.shared.control.changes().elections);

    /// Times that this node, as the active controller, had to choose a leader that may have lacked committed records: a
    /// person wanted it, or all machines that had them have lost power, or their disks.
    Counter unclean_leader_elections_total() = |seen, to| {
        to.value(seen.shared.control.changes().unclean_elections);
    };

    /// Times that a replica was in sync no more, decided by this node as the active controller.
    Counter isr_shrinks_total() = |seen, to| to.value(seen.shared.control.changes().isr_shrinks);

    /// Times that a replica has caught up, decided by this node as the active controller.
    Counter isr_expands_total() = |seen, to| to.value(seen.shared.control.changes().isr_expands);
}
