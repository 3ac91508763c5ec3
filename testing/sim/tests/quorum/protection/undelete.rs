//! Tests of what a deleted topic shows, and of what it has on its return.

use client::admin::{ConfigResource, OffsetSpec};
use client::{TransactionOptions, TransactionalProducer};
use wire::record::NewRecord;
use wire::{ErrorCode, FetchRequest};

use super::*;
use crate::cluster::{NODES, TIMEOUT, run_with};
use crate::tiers::bucket::{
    CLEANUP_TIME, SETTINGS, TOPIC, alter, assert_records, create, leader, list_offset, partition,
    produce, read, value, wait_for_local_deletion,
};
use crate::topics::{create_on, reassign, wait_for_isr};

const SMALL: [(&str, &str); 3] =
    [ONE_DAY, ("offsets.topic.num.partitions", "1"), ("transaction.state.log.num.partitions", "1")];

async fn producer(cluster: &Cluster, id: &str) -> TransactionalProducer {
    let options = TransactionOptions {
        id: id.to_owned(),
        timeout_ms: 60_000,
        is_v2: id.len().is_multiple_of(2),
    };
    TransactionalProducer::init(cluster.clients(), options).await.unwrap()
}

/// Writes a record, and its number as the offset of `group`. Returns the record's offset.
async fn write(
    cluster: &Cluster,
    producer: &mut TransactionalProducer,
    group: &str,
    number: u8,
) -> i64 {
    let record = NewRecord::new("key", value(number.into()), cluster.client.clock.wall_ms());
    let offset = producer.send(&partition(), &[record]).await.unwrap();
    producer.send_offset(group, &partition(), number.into()).await.unwrap();
    offset
}

async fn committed_offset(admin: &Admin, group: &str) -> Option<i64> {
    admin.fetch_offsets(group).await.unwrap().get(&partition()).map(|it| it.offset)
}

#[test]
fn tiered_topic_returns_whole_after_its_name_was_reused_and_a_disk_was_replaced() {
    run_with(8300, &[SETTINGS, SMALL].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[("retention.ms", "99000000")]).await;
        let mut expected = Vec::new();
        let mut steady = producer(cluster, "steady").await;
        for number in 0..150 {
            let offset = write(cluster, &mut steady, "steady", number).await;
            if number % 3 == 2 {
                steady.abort().await.unwrap();
            } else {
                steady.commit().await.unwrap();
                expected.push((offset, Some(value(number.into()))));
            }
        }
        wait_for_local_deletion(cluster, &NODES).await;
        cluster.kill(3);
        sleep_secs(cluster, 15).await;
        // These transactions are open at the deletion, and the third one times out.
        let mut committing = producer(cluster, "committed").await;
        let mut aborting = producer(cluster, "aborting").await;
        write(cluster, &mut producer(cluster, "abandoned").await, "abandoned", 200).await;
        write(cluster, &mut aborting, "aborting", 201).await;
        expected.push((write(cluster, &mut committing, "committed", 202).await, Some(value(202))));

        let id = delete(cluster, TOPIC).await;
        create_on(cluster, 1, TOPIC, &[1, 2]).await;
        produce(cluster, 0..5).await;
        committing.commit().await.unwrap();
        aborting.abort().await.unwrap();
        assert_eq!(read(cluster, 0).await.len(), 5);
        assert_eq!(committed_offset(&admin, "steady").await, None);
        assert_eq!(committed_offset(&admin, "committed").await, None);
        cluster.start(3);
        sleep_secs(cluster, 30).await;
        cluster.kill(1);
        cluster.wipe(1);
        cluster.start(1);
        cluster.simulation.sleep(CLEANUP_TIME).await;

        undelete(cluster, id, TOPIC).await;
        wait_for_isr(cluster, 2, TOPIC, 3).await;
        for replicas in [[1, 2, 3], [2, 3, 1], [3, 1, 2]] {
            reassign(cluster, 2, TOPIC, &replicas).await;
            cluster.elect_preferred().await;
            sleep_secs(cluster, 2).await;
            assert_eq!(leader(&admin).await, Some(replicas[0]));
            let records = read(cluster, 0).await.into_iter().map(|it| (it.offset, it.value));
            assert!(
                records.eq(expected.iter().cloned()),
                "broker {} has other records",
                replicas[0]
            );
        }
        for (group, offset) in [
            ("steady", Some(148)),
            ("committed", Some(202)),
            ("aborting", None),
            ("abandoned", None),
        ] {
            assert_eq!(committed_offset(&admin, group).await, offset, "{group}");
        }
        let settings =
            admin.describe_configs(&ConfigResource::Topic(TOPIC.into()), false).await.unwrap();
        assert_eq!(settings["retention.ms"].value.as_deref(), Some("99000000"));
        undelete(cluster, deleted_ids(&admin).await[0], TOPIC).await;
        assert_eq!(read(cluster, 0).await.len(), 5, "the swap kept the newer topic");
    });
}

#[test]
fn clients_see_an_ordinary_deletion() {
    use wire::fetch::request::{FetchPartition, FetchTopic};
    run_with(8310, &SMALL, async |cluster| {
        create_on(cluster, cluster.wait_until_ready().await, TOPIC, &[1]).await;
        produce(cluster, 0..3).await;
        let admin = Admin::new(cluster.clients());
        let id = delete(cluster, TOPIC).await;
        assert_eq!(cluster.topics(1).await, [""; 0]);
        assert!(
            admin.describe_log_dirs(1).await.unwrap().iter().all(|it| it.partitions.is_empty())
        );
        let deleted_name = admin.deleted_topics().await.unwrap().topics[0].current_name.clone();
        let partitions =
            vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
        let topic = FetchTopic {
            topic_id: id,
            topic: deleted_name.clone(),
            partitions,
            ..Default::default()
        };
        let request = FetchRequest { topics: vec![topic], ..Default::default() };
        let response = cluster.connect(1).await.unwrap().send(&request, TIMEOUT).await.unwrap();
        let code = ErrorCode::from_number(response.responses[0].partitions[0].error_code);
        assert!(
            matches!(code, Some(ErrorCode::UnknownTopicId | ErrorCode::UnknownTopicOrPartition)),
            "{code:?}"
        );
        assert!(admin.delete_topic(&deleted_name).await.is_err());
        assert!(admin.create_partitions(&deleted_name, 2, false).await.is_err());
        assert!(
            admin
                .delete_records(&[(client::TopicPartition::new(&*deleted_name, 0), -1)].into())
                .await
                .is_err()
        );
        undelete(cluster, id, TOPIC).await;
        assert_records(cluster, 0, 3).await;
    });
}

#[test]
fn retention_waits_while_a_topic_is_deleted_also_across_a_restart() {
    run_with(8311, &[ONE_DAY, SETTINGS[1]], async |cluster| {
        create_on(cluster, cluster.wait_until_ready().await, TOPIC, &NODES).await;
        let admin = Admin::new(cluster.clients());
        alter(&admin, &[("retention.ms", "20000")]).await;
        produce(cluster, 0..3).await;
        let id = delete(cluster, TOPIC).await;
        sleep_secs(cluster, 40).await;
        NODES.into_iter().for_each(|id| cluster.kill(id));
        NODES.into_iter().for_each(|id| cluster.start(id));
        sleep_secs(cluster, 45).await;
        let topic = admin.deleted_topics().await.unwrap().topics.remove(0);
        let preview = admin.preview_undelete(&topic, topic.retention_ms).await.unwrap();
        assert_eq!((preview.records, preview.expired), (3, 3));
        admin
            .undelete_topic(id, TOPIC, false, &[("retention.ms".into(), "-1".into())].into())
            .await
            .unwrap();
        sleep_secs(cluster, 15).await;
        assert_records(cluster, 0, 3).await;
        alter(&admin, &[("retention.ms", "20000")]).await;
        sleep_secs(cluster, 15).await;
        assert_eq!(list_offset(&admin, OffsetSpec::Earliest).await, 3);
    });
}

#[test]
fn restore_does_not_purge_a_deleted_topic_even_after_its_deadline() {
    run_with(8312, &[&SETTINGS[..], &[(ONE_DAY.0, "600000")]].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[("klamm.remote.copy.max.lag.ms", "5000")]).await;
        produce(cluster, 0..100).await;
        let id = delete(cluster, TOPIC).await;
        sleep_secs(cluster, 240).await;
        for id in NODES {
            cluster.kill(id);
            cluster.wipe(id);
        }
        sleep_secs(cluster, 3600).await;
        cluster.set("klamm.tier.restore", "true");
        NODES.into_iter().for_each(|id| cluster.start(id));
        sleep_secs(cluster, 60).await;
        assert!(!cluster.topics(1).await.iter().any(|it| it.starts_with(TOPIC)));
        assert_eq!(deleted_ids(&admin).await, [id]);
        undelete(cluster, id, TOPIC).await;
        assert_records(cluster, 0, 100).await;
    });
}

#[test]
fn commit_reaches_a_deleted_topic_whatever_the_clocks_say() {
    run_with(8305, &SMALL, async |cluster| {
        create_on(cluster, cluster.wait_until_ready().await, TOPIC, &NODES).await;
        let mut producer = producer(cluster, "late").await;
        write(cluster, &mut producer, "late", 1).await;
        for id in NODES {
            cluster.simulation.jump_clock(cluster.host(id), -10 * 3_600_000);
        }
        let id = delete(cluster, TOPIC).await;
        producer.commit().await.unwrap();
        sleep_secs(cluster, 2).await;
        undelete(cluster, id, TOPIC).await;
        assert_eq!(read(cluster, 0).await.len(), 1);
    });
}

#[test]
fn offsets_do_not_expire_right_after_their_topic_returns() {
    let expiry =
        [("offsets.retention.minutes", "10"), ("offsets.retention.check.interval.ms", "1000")];
    run_with(8306, &[&SMALL[..], &expiry].concat(), async |cluster| {
        create_on(cluster, cluster.wait_until_ready().await, TOPIC, &NODES).await;
        let mut producer = producer(cluster, "idle").await;
        write(cluster, &mut producer, "idle", 1).await;
        producer.commit().await.unwrap();
        let id = delete(cluster, TOPIC).await;
        for id in NODES {
            cluster.simulation.jump_clock(cluster.host(id), 3_600_000);
        }
        // The nodes act on the new time once their heartbeats have shown that they agree on it.
        sleep_secs(cluster, 2).await;
        undelete(cluster, id, TOPIC).await;
        sleep_secs(cluster, 5).await;
        assert_eq!(committed_offset(&Admin::new(cluster.clients()), "idle").await, Some(1));
    });
}
