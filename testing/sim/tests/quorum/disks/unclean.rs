//! Tests of leader elections when no live replica is known to have all committed records, and of
//! how the lost records affect consumers and replicas.

use std::time::Duration;

use client::admin::{CommittedOffset, OffsetSpec};
use client::{Admin, Consumer, ConsumerOptions, GroupConsumer, GroupOptions, Isolation};

use crate::cluster::{Cluster, NODES, run_with};
use crate::tiers::bucket::{
    TOPIC, alter, assert_records, elect_unclean, leader, partition, produce,
};
use crate::topics::{create_on, wait_for_isr};

/// Brokers that are not voters, so that killing them does not affect the quorum.
const FIRST: i32 = 4;
const SECOND: i32 = 5;

async fn sleep_secs(cluster: &Cluster, seconds: u64) {
    cluster.simulation.sleep(Duration::from_secs(seconds)).await;
}

#[test]
fn unclean_election_skips_an_empty_preferred_replica() {
    run_with(6301, &[("min.insync.replicas", "1")], async |cluster| {
        [FIRST, SECOND].into_iter().for_each(|id| cluster.start(id));
        let via = cluster.wait_until_ready().await;
        let (admin, last) = (Admin::new(cluster.clients()), via % 3 + 1);
        create_on(cluster, via, TOPIC, &[FIRST, SECOND, last]).await;
        cluster.kill(FIRST);
        wait_for_isr(cluster, via, TOPIC, 2).await;
        produce(cluster, 0..20).await;
        cluster.kill(SECOND);
        wait_for_isr(cluster, via, TOPIC, 1).await;
        cluster.kill(last);
        [FIRST, SECOND].into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
        sleep_secs(cluster, 3).await;

        let preview = admin.preview_unclean_election(Some(&[partition()])).await.unwrap();
        let text = preview[&partition()].clone().unwrap().unwrap();
        assert!(
            text.starts_with("broker 5 has the best log; any records from offset 20"),
            "{text}"
        );
        assert_eq!(leader(&admin).await, None);
        let elected = admin.elect_leaders(true, Some(&[partition()])).await.unwrap();
        assert_eq!(elected[&partition()].clone().unwrap(), Some(text));
        wait_for_isr(cluster, via, TOPIC, 2).await;
        assert_records(cluster, 0, 20).await;
    });
}

#[test]
fn after_a_power_loss_the_last_broker_to_start_does_not_win_with_a_shorter_log() {
    let settings = [("min.insync.replicas", "2"), ("klamm.flush.interval.ms", "60000")];
    run_with(6302, &settings, async |cluster| {
        let via = cluster.wait_until_ready().await;
        create_on(cluster, via, TOPIC, &NODES).await;
        produce(cluster, 0..20).await;
        for id in [1, 2] {
            let disk = cluster.simulation.world(cluster.host(id)).disk;
            disk.sync_volume("/data".as_ref()).unwrap();
        }
        NODES.into_iter().for_each(|id| cluster.power_loss(id));
        [1, 2].into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
        sleep_secs(cluster, 10).await;
        cluster.start(3);
        let via = cluster.wait_until_ready().await;
        wait_for_isr(cluster, via, TOPIC, 3).await;
        assert_records(cluster, 0, 20).await;
    });
}

#[test]
fn after_a_power_loss_two_of_three_brokers_serve_an_fsync_topic() {
    run_with(6303, &[("min.insync.replicas", "2")], async |cluster| {
        let via = cluster.wait_until_ready().await;
        create_on(cluster, via, TOPIC, &NODES).await;
        alter(&Admin::new(cluster.clients()), &[("klamm.durability", "fsync")]).await;
        sleep_secs(cluster, 1).await;
        produce(cluster, 0..20).await;
        NODES.into_iter().for_each(|id| cluster.power_loss(id));
        [1, 2].into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
        sleep_secs(cluster, 10).await;
        produce(cluster, 20..30).await;
        assert_records(cluster, 0, 30).await;
    });
}

#[test]
fn offsets_are_lowered_although_a_topic_becomes_fsync_during_the_outage() {
    let settings = [("min.insync.replicas", "2"), ("klamm.flush.interval.ms", "60000")];
    run_with(6320, &settings, async |cluster| {
        [FIRST, SECOND].into_iter().for_each(|id| cluster.start(id));
        let via = cluster.wait_until_ready().await;
        create_on(cluster, via, TOPIC, &[FIRST, SECOND]).await;
        let admin = Admin::new(cluster.clients());
        alter(&admin, &[("klamm.durability", "replicated")]).await;
        sleep_secs(cluster, 1).await;
        produce(cluster, 0..40).await;
        let offsets = [(partition(), CommittedOffset { offset: 40, ..Default::default() })].into();
        admin.commit_offsets("readers", &offsets).await.unwrap();
        [FIRST, SECOND].into_iter().for_each(|id| cluster.power_loss(id));
        sleep_secs(cluster, 5).await;
        alter(&admin, &[("klamm.durability", "fsync")]).await;
        [FIRST, SECOND].into_iter().for_each(|id| cluster.start(id));
        let via = cluster.wait_until_ready().await;
        wait_for_isr(cluster, via, TOPIC, 2).await;
        let partitions = [partition()].into();
        let ends = admin.list_offsets(OffsetSpec::Latest, &partitions, Isolation::Uncommitted);
        let end = ends.await.unwrap()[&partition()].offset;
        assert!(end < 40, "the power loss has removed no record");
        assert_eq!(admin.fetch_offsets("readers").await.unwrap()[&partition()].offset, end);
    });
}

/// Writes 20 records to both replicas and 20 more to the first alone.
async fn make_second_lag(cluster: &Cluster) -> Admin {
    [FIRST, SECOND].into_iter().for_each(|id| cluster.start(id));
    let via = cluster.wait_until_ready().await;
    create_on(cluster, via, TOPIC, &[FIRST, SECOND]).await;
    produce(cluster, 0..20).await;
    cluster.kill(SECOND);
    wait_for_isr(cluster, via, TOPIC, 1).await;
    produce(cluster, 20..40).await;
    Admin::new(cluster.clients())
}

async fn elect_second(cluster: &Cluster, admin: &Admin) {
    cluster.kill(FIRST);
    cluster.start(SECOND);
    cluster.wait_until_ready().await;
    elect_unclean(cluster, admin, SECOND).await;
}

#[test]
fn groups_resume_at_the_truncation_offset_after_the_log_has_regrown() {
    let settings = [("min.insync.replicas", "1"), ("offsets.topic.num.partitions", "1")];
    run_with(6304, &settings, async |cluster| {
        let admin = make_second_lag(cluster).await;
        let commit = async |group, offset| {
            let offsets = [(partition(), CommittedOffset { offset, ..Default::default() })].into();
            admin.commit_offsets(group, &offsets).await.unwrap();
        };
        let positions = async || {
            let mut offsets =
                vec![admin.share_offsets("workers").await.unwrap()[&partition()].start];
            for group in ["ahead", "behind", "later"] {
                offsets.push(admin.fetch_offsets(group).await.unwrap()[&partition()].offset);
            }
            offsets
        };
        admin.alter_share_offsets("workers", &[(partition(), 40)].into()).await.unwrap();
        commit("ahead", 40).await;
        commit("behind", 10).await;
        elect_second(cluster, &admin).await;
        produce(cluster, 20..50).await;
        commit("later", 45).await;
        assert_eq!(positions().await, [20, 20, 10, 45]);

        NODES.into_iter().for_each(|id| cluster.kill(id));
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
        assert_eq!(positions().await, [20, 20, 10, 45]);
    });
}

#[test]
fn former_leader_saves_truncated_committed_records() {
    let settings = [("min.insync.replicas", "1"), ("klamm.http.listener", "{address}:9644")];
    run_with(6305, &settings, async |cluster| {
        let admin = make_second_lag(cluster).await;
        // Wait until the high watermark is checkpointed.
        sleep_secs(cluster, 70).await;
        elect_second(cluster, &admin).await;
        cluster.start(FIRST);
        let via = cluster.wait_until_ready().await;
        wait_for_isr(cluster, via, TOPIC, 2).await;
        let metrics = cluster.metrics(FIRST).await;
        assert!(metrics.contains("\nklamm_truncated_committed_records_total 20\n"), "{metrics}");
        assert!(metrics.contains("/data/orders-0-truncated."), "{metrics}");
    });
}

#[test]
fn former_leader_saves_the_records_that_it_acknowledged_just_before_a_crash() {
    run_with(6305, &[("min.insync.replicas", "1")], async |cluster| {
        let admin = make_second_lag(cluster).await;
        elect_second(cluster, &admin).await;
        assert_first_rejoins_and_saves_its_records(cluster).await;
    });
}

#[test]
fn former_leader_saves_all_lost_records_if_the_new_log_starts_among_them() {
    // The longer wait lets the high watermark be checkpointed.
    for seconds in [0, 70] {
        run_with(6305, &[("min.insync.replicas", "1")], async |cluster| {
            let admin = make_second_lag(cluster).await;
            sleep_secs(cluster, seconds).await;
            elect_second(cluster, &admin).await;
            produce(cluster, 20..23).await;
            produce(cluster, 23..50).await;
            admin.delete_records(&[(partition(), 37)].into()).await.unwrap();
            assert_first_rejoins_and_saves_its_records(cluster).await;
        });
    }
}

async fn assert_first_rejoins_and_saves_its_records(cluster: &Cluster) {
    cluster.start(FIRST);
    let via = cluster.wait_until_ready().await;
    wait_for_isr(cluster, via, TOPIC, 2).await;
    let files = cluster.simulation.disk(cluster.host(FIRST)).files();
    let mut paths =
        files.iter().filter(|(_, len)| *len > 0).map(|(path, _)| path.to_string_lossy());
    assert!(paths.any(|path| path.ends_with("-stray/00000000000000000020.log")), "{files:?}");
}

#[test]
fn electing_the_former_leader_again_rewinds_groups_to_where_the_logs_differ() {
    let settings = [("min.insync.replicas", "1"), ("offsets.topic.num.partitions", "1")];
    run_with(6305, &settings, async |cluster| {
        let admin = make_second_lag(cluster).await;
        elect_second(cluster, &admin).await;
        produce(cluster, 20..30).await;
        let offsets = [(partition(), CommittedOffset { offset: 30, ..Default::default() })].into();
        admin.commit_offsets("readers", &offsets).await.unwrap();
        cluster.kill(SECOND);
        cluster.start(FIRST);
        cluster.wait_until_ready().await;
        elect_unclean(cluster, &admin, FIRST).await;
        sleep_secs(cluster, 5).await;
        assert_eq!(admin.fetch_offsets("readers").await.unwrap()[&partition()].offset, 20);
    });
}

#[test]
fn running_consumers_rewind_to_the_truncation_offset() {
    let settings = [("min.insync.replicas", "1"), ("offsets.topic.num.partitions", "1")];
    run_with(6306, &settings, async |cluster| {
        let admin = make_second_lag(cluster).await;
        let options = GroupOptions {
            start: OffsetSpec::Earliest,
            session_timeout: Duration::from_secs(120),
            ..GroupOptions::new("readers", vec![TOPIC.into()])
        };
        let consumer_options = ConsumerOptions { detects_truncation: false, ..Default::default() };
        let mut member = GroupConsumer::new(cluster.clients(), options, consumer_options);
        let mut standalone = Consumer::new(cluster.clients(), ConsumerOptions::default());
        standalone.seek(partition(), 0);
        while member.positions().get(&partition()) != Some(&40) {
            member.poll().await.unwrap();
        }
        member.commit().await.unwrap();
        assert_eq!(standalone.poll().await.unwrap().len(), 40);

        elect_second(cluster, &admin).await;
        produce(cluster, 20..50).await;
        let mut offsets = [(); 2].map(|()| std::collections::BTreeSet::new());
        for _ in 0..30 {
            offsets[0].extend(member.poll().await.unwrap_or_default().iter().map(|it| it.offset));
            offsets[1].extend(standalone.poll().await.unwrap().iter().map(|it| it.offset));
        }
        assert_eq!(offsets, [(20..50).collect(), (20..50).collect()]);
    });
}

#[test]
fn a_quorum_recovery_lowers_offsets_to_the_end_of_the_surviving_log() {
    let settings = [("min.insync.replicas", "1"), ("offsets.topic.num.partitions", "1")];
    run_with(6307, &settings, async |cluster| {
        let via = cluster.wait_until_ready().await;
        create_on(cluster, via, TOPIC, &NODES).await;
        produce(cluster, 0..20).await;
        // As if records up to this offset had reached only the lost brokers.
        let admin = Admin::new(cluster.clients());
        let offsets = [(partition(), CommittedOffset { offset: 40, ..Default::default() })].into();
        admin.commit_offsets("readers", &offsets).await.unwrap();
        NODES.into_iter().for_each(|id| cluster.kill(id));
        [2, 3].into_iter().for_each(|id| cluster.wipe(id));
        crate::recovery::recover(cluster, 1);
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
        produce(cluster, 20..50).await;
        assert_records(cluster, 0, 50).await;
        assert_eq!(admin.fetch_offsets("readers").await.unwrap()[&partition()].offset, 20);
    });
}

#[test]
fn offsets_are_lowered_if_the_only_replica_starts_without_its_last_records() {
    run_with(
        6308,
        &[("min.insync.replicas", "1"), ("klamm.flush.interval.ms", "60000")],
        async |cluster| {
            cluster.start(FIRST);
            let via = cluster.wait_until_ready().await;
            create_on(cluster, via, TOPIC, &[FIRST]).await;
            let admin = Admin::new(cluster.clients());
            alter(&admin, &[("klamm.durability", "replicated")]).await;
            produce(cluster, 0..20).await;
            sleep_secs(cluster, 70).await;
            let disk = cluster.simulation.world(cluster.host(FIRST)).disk;
            let log = std::path::Path::new("/data/orders-0/00000000000000000000.log");
            let flushed_bytes = disk.read(log).unwrap();
            produce(cluster, 20..40).await;
            let offsets =
                [(partition(), CommittedOffset { offset: 40, ..Default::default() })].into();
            admin.commit_offsets("readers", &offsets).await.unwrap();
            // This writes a checkpoint with the high watermark, before the next flush.
            admin.delete_records(&[(partition(), 1)].into()).await.unwrap();
            cluster.kill(FIRST);
            cluster
                .simulation
                .world(cluster.host(FIRST))
                .disk
                .write_atomic(log, &flushed_bytes)
                .unwrap();
            cluster.start(FIRST);
            cluster.wait_until_ready().await;
            produce(cluster, 20..50).await;
            assert_eq!(admin.fetch_offsets("readers").await.unwrap()[&partition()].offset, 20);
        },
    );
}
