//! Tests of unclean recovery: which replica is elected when no live replica is in the ISR or ELR.
//!
//! Partition states are written as `leader/replicas/ISR/ELR/adding/removing`, with `-` for no
//! leader.

use super::{ElectLeaderError, LogReport, LogReports, LogSummary, RecoveryOutcome};
use crate::ids::{BrokerId, LeaderEpoch};
use crate::log::Epochs;
use crate::metadata::invariants_test::{Cluster, parse_partition, registration};
use crate::metadata::{
    Decision, FeatureProblem, FeatureUpdate, Image, METADATA_VERSION, Partition,
    PartitionChangeCounts, Reassignment, Record, Registration, ReplicaDisks, update_features,
};

/// Builds a log summary from `(leader epoch, start offset)` entries and a log end offset.
fn log(epochs: &[(i32, i64)], end: i64) -> LogSummary {
    let mut cache = Epochs::default();
    for (epoch, start) in epochs {
        cache.assign(LeaderEpoch(*epoch), *start);
    }
    LogSummary { start: epochs.first().map_or(end, |it| it.1), end, epochs: cache }
}

fn state(cluster: &Cluster) -> &Partition {
    cluster.image.partition("t", 0).unwrap()
}

fn reports(cluster: &Cluster, logs: &[(i32, LogSummary)]) -> LogReports {
    let log_reports = logs.iter().map(|(id, log)| LogReport {
        broker: BrokerId(*id),
        broker_epoch: cluster.image.broker(BrokerId(*id)).unwrap().epoch,
        leader_epoch: state(cluster).leader_epoch,
        log: Some(log.clone()),
    });
    [((cluster.image.topic("t").unwrap().id, 0), log_reports.collect())].into()
}

fn elect(cluster: &mut Cluster, reports: &LogReports) -> Result<RecoveryOutcome, ElectLeaderError> {
    cluster.run(|c| c.unclean_recovery().elect_unclean(None, reports, false)).remove(0).1
}

/// Runs the automatic election, and returns the number of unclean elections counted.
fn recover(cluster: &mut Cluster, logs: &[(i32, LogSummary)], is_expected: bool) -> u64 {
    let (reports, mut changes) = (reports(cluster, logs), PartitionChangeCounts::default());
    cluster.run(|c| {
        let decision = c.unclean_recovery().recover(&reports, |_, _| is_expected);
        changes.count(&decision.records, c.image);
        decision
    });
    changes.unclean_elections
}

/// Returns a cluster in which all three brokers lost power, and those in `restarted` started again.
fn after_power_loss(durability: &str, restarted: &[i32]) -> Cluster {
    let mut cluster = Cluster::with_brokers(3).with_setting("min.insync.replicas", "2");
    cluster.set_partition("1/1,2,3/1,2,3");
    cluster.propose(1, &[1, 2, 3], durability == "replicated").unwrap();
    for id in restarted {
        cluster.run(|c| c.brokers().register_broker(registration(*id, 2))).unwrap();
    }
    for id in 1..=3 {
        if restarted.contains(&id) {
            cluster.heartbeat(id);
        } else {
            cluster.run(|c| c.brokers().fence_broker(BrokerId(id), id.into(), true)).unwrap();
        }
    }
    assert_eq!(state(&cluster).leader, None);
    cluster
}

#[test]
fn a_requested_election_takes_the_latest_epoch_and_then_the_longest_log() {
    for (first, second, leader, end) in [
        (log(&[], 0), log(&[(0, 0)], 1000), 2, 1000),
        (log(&[(0, 0)], 10), log(&[(0, 0)], 11), 2, 11),
        (log(&[(0, 0)], 50), log(&[(0, 0), (1, 10)], 20), 2, 20),
        (log(&[(0, 0)], 10), log(&[(0, 0)], 10), 1, 10),
        // Retention has emptied the second log.
        (log(&[(0, 0)], 10), log(&[], 500), 2, 500),
    ] {
        let mut cluster = Cluster::with_brokers(3);
        cluster.set_partition("-/1,2,3/3");
        let reports = reports(&cluster, &[(1, first), (2, second)]);
        let preview =
            cluster.run(|c| c.unclean_recovery().elect_unclean(None, &reports, true)).remove(0).1;
        assert_eq!(cluster.partition_state(), "-/1,2,3/3");
        assert_eq!(elect(&mut cluster, &reports), preview);
        assert_eq!(cluster.partition_state(), format!("{leader}/1,2,3/{leader}"));
        assert_eq!(state(&cluster).truncated_since(None), Some(end));
    }
}

#[test]
fn a_requested_election_needs_a_current_report_from_every_live_replica() {
    let invalidate: [fn(&mut Vec<LogReport>); 3] =
        [|it| drop(it.pop()), |it| it[1].broker_epoch -= 1, |it| it[1].leader_epoch.0 -= 1];
    for invalidate in invalidate {
        let mut cluster = Cluster::with_brokers(3);
        cluster.set_partition("-/1,2,3/3");
        let mut reports = reports(&cluster, &[(1, log(&[], 0)), (2, log(&[(0, 0)], 9))]);
        reports.values_mut().for_each(invalidate);
        let missing = ElectLeaderError::LogNotReported { id: BrokerId(2) };
        assert_eq!(elect(&mut cluster, &reports), Err(missing));
    }
}

#[test]
fn last_isr_member_with_another_disk_needs_an_administrator_unless_that_is_a_snapshot() {
    for (is_older_copy, leader) in [(false, None), (true, Some(BrokerId(2)))] {
        let mut cluster = after_power_loss("replicated", &[1, 2]);
        restart_with_other_disk(&mut cluster, 3, is_older_copy);
        let logs = [(1, 150), (2, 200), (3, 100)].map(|(id, end)| (id, log(&[(0, 0)], end)));
        recover(&mut cluster, &logs, true);
        assert_eq!(state(&cluster).leader, leader);
        assert_eq!(state(&cluster).truncated_since(None), leader.map(|_| 200));
    }
}

fn restart_with_other_disk(cluster: &mut Cluster, id: i32, is_older_copy: bool) {
    let directory = wire::Uuid([9; 16]);
    let replaced = Registration { directory, is_older_copy, ..registration(id, 3) };
    cluster.run(|c| c.brokers().register_broker(replaced)).unwrap();
    cluster.heartbeat(id);
}

#[test]
fn with_fsync_the_other_two_disks_replace_that_of_the_last_isr_member() {
    for is_older_copy in [false, true] {
        let mut cluster = after_power_loss("fsync", &[1, 2]);
        restart_with_other_disk(&mut cluster, 3, is_older_copy);
        let diverged = log(&[(0, 0), (1, 150)], 160);
        let logs = [(1, log(&[(0, 0)], 200)), (2, log(&[(0, 0)], 150)), (3, diverged)];
        assert_eq!(recover(&mut cluster, &logs, true), 0);
        assert_eq!(cluster.partition_state(), "1/1,2,3/1");
    }
}

#[test]
fn one_log_is_not_enough_after_a_power_loss_of_three_replicas() {
    let mut cluster = after_power_loss("fsync", &[1, 2, 3]);
    let logs = [(3, log(&[(0, 0)], 150)), (1, log(&[(0, 0)], 200))];
    recover(&mut cluster, &logs[..1], false);
    assert_eq!(cluster.partition_state(), "-/1,2,3/", "broker 3 may have been the slowest");
    assert_eq!(recover(&mut cluster, &logs, true), 0);
    assert_eq!(cluster.partition_state(), "1/1,2,3/1");
}

#[test]
fn a_reassignment_keeps_the_replica_that_a_recovery_needs() {
    let mut cluster = Cluster::with_brokers(3).with_setting("min.insync.replicas", "2");
    cluster.set_partition("3/1,3,2/1,2,3//3/2");
    // Broker 2 is the last to leave the ISR, and broker 3 never returns.
    for id in [1, 2] {
        cluster.run(|c| c.brokers().register_broker(registration(id, 2))).unwrap();
    }
    for id in [1, 2] {
        cluster.heartbeat(id);
    }
    cluster.run(|c| c.brokers().fence_broker(BrokerId(3), 3, true)).unwrap();
    let logs = [1, 2].map(|id| (id, log(&[(0, 0)], 100)));
    assert_eq!(recover(&mut cluster, &logs, false), 0);
    assert_eq!(state(&cluster).leader, Some(BrokerId(2)));
}

#[test]
fn an_empty_disk_is_not_the_second_log() {
    let mut cluster = after_power_loss("fsync", &[1, 2, 3]);
    restart_with_other_disk(&mut cluster, 1, false);
    let logs = [(3, log(&[(0, 0)], 150)), (1, log(&[], 0)), (2, log(&[(0, 0)], 200))];
    recover(&mut cluster, &logs[..2], false);
    assert_eq!(state(&cluster).leader, None);
    assert_eq!(recover(&mut cluster, &logs, true), 0);
    assert_eq!(cluster.partition_state(), "2/1,2,3/2");
    assert_eq!(state(&cluster).disks.distrusted, [BrokerId(1)]);
    cluster.catch_up();
    assert_eq!(state(&cluster).disks.distrusted, []);
}

#[test]
fn a_damaged_log_outside_the_isr_counts_until_its_broker_has_reported_it() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.set_partition("2/1,2,3/2,3");
    assert!(state(&cluster).counts_on_log(&cluster.image, BrokerId(1)));
    assert_eq!(cluster.propose_isr(1, &[]), Ok(()));
    assert!(!state(&cluster).counts_on_log(&cluster.image, BrokerId(1)));
}

/// Cuts the power of all brokers, and returns the number of unclean elections.
fn recover_from_outage(cluster: &mut Cluster) -> u64 {
    for id in 1..=3 {
        cluster.run(|c| c.brokers().register_broker(registration(id, 2))).unwrap();
    }
    (1..=3).for_each(|id| cluster.heartbeat(id));
    recover(cluster, &[1, 2, 3].map(|id| (id, log(&[(0, 0)], 5))), true)
}

#[test]
fn recovery_follows_what_the_leader_has_said_and_not_the_controllers_settings() {
    for (setting, proposals, unclean_elections) in [
        ("fsync", &[true][..], 1),
        ("fsync", &[true, false], 0),
        ("replicated", &[], 0),
        ("replicated", &[true], 1),
    ] {
        let mut cluster = Cluster::with_brokers(3).with_setting("klamm.durability", setting);
        cluster.set_partition("1/1,2,3/1,2,3");
        for skips_syncs in proposals {
            cluster.propose(1, &[1, 2, 3], *skips_syncs).unwrap();
        }
        assert_eq!(recover_from_outage(&mut cluster), unclean_elections, "{setting} {proposals:?}");
        assert!(state(&cluster).leader.is_some());
    }
}

#[test]
fn a_replica_outside_the_isr_is_distrusted_when_the_leader_stops_skipping_syncs() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.set_partition("1/1,2,3/1,2,3");
    cluster.propose(1, &[1, 2], true).unwrap();
    cluster.propose(1, &[1, 2], false).unwrap();
    assert_eq!(state(&cluster).disks.distrusted, [BrokerId(3)]);
}

#[test]
fn an_outage_just_after_the_upgrade_is_unclean_only_if_the_topic_did_not_sync() {
    for (setting, unclean_elections) in [("auto", 1), ("fsync", 0)] {
        let mut cluster = Cluster::with_brokers(3).with_setting("klamm.durability", setting);
        let level = Record::Feature { name: METADATA_VERSION.into(), level: 12 };
        cluster.run(|_| Decision { records: vec![level], reply: () });
        cluster.set_partition("1/1,2,3/1,2,3");
        let update =
            FeatureUpdate { name: METADATA_VERSION.into(), level: 13, is_downgrade: false };
        cluster.run(|c| update_features(c.image, c.settings, &[update], false)).unwrap();
        assert_eq!(recover_from_outage(&mut cluster), unclean_elections, "{setting}");
    }
}

/// Brokers of 0.4.0 must be able to read every record, and their leaders skip no disk.
#[test]
fn until_the_upgrade_is_finalized_the_last_isr_member_leads_and_no_disk_is_listed() {
    let mut cluster = Cluster::with_brokers(3).with_setting("klamm.durability", "fsync");
    let level = Record::Feature { name: METADATA_VERSION.into(), level: 12 };
    cluster.run(|_| Decision { records: vec![level], reply: () });
    cluster.set_partition("1/1,2,3/1,2,3");
    restart_with_other_disk(&mut cluster, 3, false);
    for id in [2, 1] {
        cluster.run(|c| c.brokers().register_broker(registration(id, 2))).unwrap();
    }
    cluster.heartbeat(1);
    assert_eq!(cluster.partition_state(), "1/1,2,3/1");
    let reassignment = Reassignment { topic: "t".to_owned(), index: 0, replicas: Some(vec![1]) };
    cluster.run(|c| c.replication().alter_reassignments(vec![reassignment], true));
    assert_eq!(cluster.partition_state(), "1/1/1");
    let is_readable_by_0_4 = |record: &Record| match record {
        Record::Partition { partition, .. } => partition.disks == ReplicaDisks::default(),
        _ => true,
    };
    assert!(cluster.log.iter().all(is_readable_by_0_4));
}

#[test]
fn the_upgrade_is_not_finalized_while_a_partition_waits_for_recovery() {
    let mut cluster = Cluster::with_brokers(3).with_setting("min.insync.replicas", "2");
    let level = Record::Feature { name: METADATA_VERSION.into(), level: 12 };
    cluster.run(|_| Decision { records: vec![level], reply: () });
    cluster.set_partition("1/1,2,3/1,2,3");
    let finalize = |cluster: &Cluster| {
        let update =
            FeatureUpdate { name: METADATA_VERSION.into(), level: 13, is_downgrade: false };
        update_features(&cluster.image, &cluster.settings, &[update], true)
            .reply
            .map_err(|error| error.reason)
    };
    assert_eq!(finalize(&cluster), Ok(()));
    for id in 1..=3 {
        cluster.run(|c| c.brokers().register_broker(registration(id, 2))).unwrap();
    }
    assert_eq!(finalize(&cluster), Err(FeatureProblem::Leaderless("t-0".to_owned())));
}

#[test]
fn snapshot_of_the_only_isr_member_does_not_lead_without_another_log() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.set_partition("3/1,2,3/3");
    let directory = wire::Uuid([9; 16]);
    let copy = Registration { directory, is_older_copy: true, ..registration(3, 2) };
    cluster.run(|c| c.brokers().register_broker(copy)).unwrap();
    cluster.heartbeat(3);
    let logs = [(3, 100), (1, 200), (2, 150)].map(|(id, end)| (id, log(&[(0, 0)], end)));
    recover(&mut cluster, &logs[..1], false);
    assert_eq!(state(&cluster).leader, None);
    recover(&mut cluster, &logs, false);
    assert_eq!(state(&cluster).leader, Some(BrokerId(1)));
    assert_eq!(state(&cluster).truncated_since(None), Some(200));
}

#[test]
fn after_a_power_loss_the_longest_log_leads() {
    let mut cluster = after_power_loss("replicated", &[1, 2, 3]);
    let logs = [(1, log(&[(0, 0)], 200)), (2, log(&[(0, 0)], 150)), (3, log(&[(0, 0)], 100))];
    recover(&mut cluster, &logs[..2], false);
    assert_eq!(state(&cluster).leader, None, "the last ISR member has not reported");
    recover(&mut cluster, &logs[1..], true);
    assert_eq!(state(&cluster).leader, None, "broker 1 is still starting");
    assert_eq!(recover(&mut cluster, &logs, true), 1);
    assert_eq!(cluster.partition_state(), "1/1,2,3/1");
    assert_eq!(state(&cluster).truncated_since(None), Some(200));
    assert_eq!(Image::from_records(&cluster.image.to_records()), cluster.image);
}

#[test]
fn uncommitted_later_epoch_loses_to_the_last_known_elr() {
    let mut cluster = after_power_loss("replicated", &[1, 2, 3]);
    let committed = log(&[(1, 0)], 6);
    let logs = [(1, log(&[(1, 0), (2, 5)], 9)), (2, committed.clone()), (3, committed)];
    recover(&mut cluster, &logs, true);
    assert_eq!(cluster.partition_state(), "2/1,2,3/2");
}

#[test]
fn with_fsync_two_of_three_brokers_elect_a_leader_without_loss() {
    let logs = [(1, log(&[(0, 0)], 200)), (2, log(&[(0, 0)], 200))];
    let mut cluster = after_power_loss("fsync", &[1, 2]);
    assert_eq!(recover(&mut cluster, &logs, true), 0);
    assert_eq!(cluster.partition_state(), "2/1,2,3/2/3");
    assert_eq!(state(&cluster).truncations, []);

    let mut cluster = after_power_loss("replicated", &[1, 2]);
    recover(&mut cluster, &logs, false);
    assert_eq!(cluster.partition_state(), "-/1,2,3/3", "broker 3 may have more");
}

#[test]
fn a_single_replica_with_a_new_disk_records_that_offsets_are_reused() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.set_partition("1/1/1");
    let new_disk = Registration { directory: wire::Uuid([99; 16]), ..registration(1, 2) };
    cluster.run(|c| c.brokers().register_broker(new_disk)).unwrap();
    cluster.heartbeat(1);
    assert_eq!(recover(&mut cluster, &[(1, log(&[], 0))], true), 1);
    assert_eq!(cluster.partition_state(), "1/1/1");
    assert_eq!(state(&cluster).truncated_since(None), Some(0));
}

#[test]
fn a_lost_disk_of_the_last_isr_member_needs_an_administrator() {
    let mut cluster = after_power_loss("replicated", &[1, 2]);
    let new_disk = Registration { directory: wire::Uuid([99; 16]), ..registration(3, 2) };
    cluster.run(|c| c.brokers().register_broker(new_disk)).unwrap();
    cluster.heartbeat(3);
    let logs = [(1, log(&[(0, 0)], 5)), (2, log(&[(0, 0)], 5)), (3, log(&[], 0))];
    recover(&mut cluster, &logs, false);
    assert_eq!(state(&cluster).leader, None);
}

#[test]
fn merged_truncations_never_report_a_higher_offset() {
    let (mut it, mut history) = (parse_partition("1/1/1"), Vec::new());
    for end in [50, 20].into_iter().chain(30..50) {
        let before = it.truncation_epoch();
        it.leader_epoch.0 += 1;
        it.record_truncation(end);
        history.push((before, end));
        for (index, (epoch, _)) in history.iter().enumerate() {
            let lowest = history[index..].iter().map(|(_, end)| *end).min();
            assert!(it.truncated_since(*epoch).is_some() && it.truncated_since(*epoch) <= lowest);
        }
        assert_eq!(it.truncated_since(before), Some(end));
        assert_eq!(it.truncated_since(it.truncation_epoch()), None);
        assert!(it.truncations.len() <= 8);
    }
}
