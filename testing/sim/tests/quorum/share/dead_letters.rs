//! Tests of writes to a share group's dead-letter queue (DLQ), including with a missing DLQ topic
//! and across restarts.

use client::{Consumer, TopicPartition};

use super::*;

pub(super) const DLQ: &str = "dlq.workers";
pub(super) const COPY: [(&str, &str); 2] = [
    ("errors.deadletterqueue.topic.name", DLQ),
    ("errors.deadletterqueue.copy.record.enable", "true"),
];

pub(super) async fn dead_letters(cluster: &Cluster) -> Vec<ConsumedRecord> {
    let mut consumer = Consumer::new(cluster.clients(), Default::default());
    consumer.seek(TopicPartition::new(DLQ, 0), 0);
    consumer.poll().await.expect("the topic exists")
}

#[test]
fn failed_writes_are_retried_after_a_restart_without_any_member() {
    with_share_group(5421, &[], async |cluster, admin| {
        configure(cluster, &COPY).await;
        produce(cluster, "ab").await;
        let mut worker = Worker::new(cluster);
        worker.hold(2).await;
        assert_eq!(worker.ack(0..=0, Ack::Reject).await, None);
        assert_eq!(worker.ack(1..=1, Ack::Release).await, None);
        assert_eq!(worker.drain(Ack::Release).await.len(), 4);
        worker.member.close().await.unwrap();
        restart_all(cluster).await;
        create(admin, DLQ).await;
        // One of the leaders is the coordinator, and two are not.
        for id in NODES {
            crate::topics::reassign(cluster, 1, TOPIC, &[id]).await;
            sleep_secs(cluster, 30).await;
            assert_eq!(metric(cluster, "klamm_share_dead_letter_pending").await, 2.0);
            assert!(metric(cluster, "klamm_share_dead_letter_failing").await > 5.0);
        }
        assert!(dead_letters(cluster).await.is_empty(), "the topic has not opted in");

        alter(
            cluster,
            ConfigResource::Topic(DLQ.into()),
            &[("errors.deadletterqueue.group.enable", "true")],
        )
        .await;
        sleep_secs(cluster, 3).await;
        let text = |record: ConsumedRecord| {
            let headers = record.headers.into_iter().filter(|(name, _)| {
                name != "__dlq.errors.timestamp"
                    && name != "__dlq.errors.topic.id"
                    && name != "__dlq.errors.leader.epoch"
                    && name != "__dlq.errors.partition.count"
            });
            let values = headers.flat_map(|(_, value)| value).chain(record.value);
            String::from_utf8(Vec::from_iter(values).join(&b' ')).unwrap()
        };
        assert_eq!(
            Vec::from_iter(dead_letters(cluster).await.into_iter().map(text)),
            [
                "orders 0 0 workers 1 Offset rejected by client. a",
                "orders 0 1 workers 5 Offset delivery count exceeded the threshold. b",
            ]
        );
        assert_eq!(position(admin).await, (2, 0));
        assert_eq!(metric(cluster, "klamm_share_dead_letter_failing").await, 0.0);
    });
}

#[test]
fn dlq_topic_is_auto_created_and_a_deleted_record_is_written_without_its_value() {
    with_share_group(
        5422,
        &[("errors.deadletterqueue.auto.create.topics.enable", "true")],
        async |cluster, admin| {
            configure(cluster, &COPY).await;
            produce(cluster, "ab").await;
            let mut worker = Worker::new(cluster);
            worker.hold(2).await;
            admin.delete_records(&[(partition(), 1)].into()).await.unwrap();
            assert_eq!(worker.ack(0..=1, Ack::Reject).await, None);
            sleep_secs(cluster, 3).await;
            assert!(
                dead_letters(cluster)
                    .await
                    .into_iter()
                    .map(|it| it.value)
                    .eq([None, Some("b".into())])
            );
        },
    );
}

#[test]
fn record_copy_is_omitted_if_compression_makes_it_too_large() {
    with_share_group(6314, &[], async |cluster, admin| {
        create(admin, DLQ).await;
        let settings =
            [("errors.deadletterqueue.group.enable", "true"), ("compression.type", "gzip")];
        alter(cluster, ConfigResource::Topic(DLQ.into()), &settings).await;
        configure(cluster, &COPY).await;
        let mut noise = vec![0; 1_048_100];
        cluster.client.rng.fill("noise", &mut noise);
        let record =
            ProducerRecord { topic: TOPIC.into(), value: Some(noise.into()), ..Default::default() };
        let producer = Producer::new(cluster.clients(), Default::default());
        producer.send(record).await.unwrap().wait().await.unwrap();
        produce(cluster, "a").await;
        assert_eq!(Worker::new(cluster).drain(Ack::Reject).await.len(), 2);
        assert_eq!(position(admin).await, (2, 0));
        let lengths = dead_letters(cluster).await.into_iter().map(|it| it.value.map(|it| it.len()));
        assert_eq!(Vec::from_iter(lengths), [None, Some(1)]);
    });
}

#[test]
fn non_expiring_redrive_offsets_survive_offset_retention() {
    let settings =
        [("offsets.retention.minutes", "1"), ("offsets.retention.check.interval.ms", "1000")];
    with_share_group(6315, &settings, async |cluster, admin| {
        let offsets = [(
            partition(),
            client::admin::CommittedOffset { leader_epoch: -1, ..Default::default() },
        )]
        .into();
        admin.commit_offsets("usual", &offsets).await.unwrap();
        admin.commit_non_expiring_offsets("redrive", &offsets).await.unwrap();
        restart_all(cluster).await;
        sleep_secs(cluster, 70).await;
        assert_eq!(admin.fetch_offsets("usual").await.unwrap().len(), 0);
        assert_eq!(admin.fetch_offsets("redrive").await.unwrap().len(), 1);
    });
}

#[test]
fn a_reset_does_not_repeat_pending_dead_letters() {
    with_share_group(5429, &[], async |cluster, admin| {
        configure(cluster, &COPY).await;
        produce(cluster, "ab").await;
        let mut worker = Worker::new(cluster);
        worker.hold(2).await;
        assert_eq!(worker.ack(0..=1, Ack::Reject).await, None);
        worker.member.close().await.unwrap();
        assert_eq!(admin.pending_dead_letters(GROUP).await.unwrap(), 2);
        admin.alter_share_offsets(GROUP, &[(partition(), 2)].into()).await.unwrap();
        create(admin, DLQ).await;
        let opt_in = [("errors.deadletterqueue.group.enable", "true")];
        alter(cluster, ConfigResource::Topic(DLQ.into()), &opt_in).await;
        sleep_secs(cluster, 40).await;
        assert_eq!(dead_letters(cluster).await.len(), 2);
    });
}
