//! Tests of share group delivery from compacted, truncated, transactional and tiered logs.

use client::{TransactionOptions, TransactionalProducer};
use wire::record::NewRecord;

use super::*;

#[test]
fn compacted_and_deleted_records_are_skipped() {
    with_share_group(5411, &[], async |cluster, admin| {
        let settings = [
            ("cleanup.policy", "compact,delete"),
            ("segment.ms", "1000"),
            ("min.cleanable.dirty.ratio", "0"),
        ];
        bucket::alter(admin, &settings).await;
        admin.alter_share_offsets(GROUP, &[(partition(), 0)].into()).await.unwrap();
        for values in ["xyaza", "aa", "a", "b"] {
            produce(cluster, values).await;
            sleep_secs(cluster, 20).await;
        }
        admin.delete_records(&[(partition(), 1)].into()).await.unwrap();
        assert_eq!(Worker::new(cluster).hold(4).await, [(1, 1, 1), (3, 3, 1), (7, 8, 1)]);
        sleep_secs(cluster, 1).await;
        assert_eq!(position(admin).await, (1, 4));
        assert_eq!(jobs(admin).await.totals.expired.count, 5);
    });
}

async fn begin(cluster: &Cluster) -> TransactionalProducer {
    let options = TransactionOptions { id: "t".into(), timeout_ms: 900_000, is_v2: true };
    let mut producer = TransactionalProducer::init(cluster.clients(), options)
        .await
        .expect("the producer initializes");
    let record = NewRecord::new("key", "value", cluster.client.clock.wall_ms());
    producer.send(&partition(), &[record]).await.expect("the record is written");
    producer
}

#[test]
fn isolation_applies_to_local_and_tiered_records() {
    let extra = [("transaction.state.log.num.partitions", "1"), ("klamm.tail.cache.bytes", "0")];
    with_share_group(5412, &[&bucket::SETTINGS[..], &extra].concat(), async |cluster, admin| {
        bucket::alter(admin, &bucket::MINIMAL_LOCAL_RETENTION).await;
        configure(cluster, &[("share.isolation.level", "read_committed")]).await;
        begin(cluster).await.abort().await.unwrap();
        let (mut open, mut worker) = (begin(cluster).await, Worker::new(cluster));
        assert_eq!(worker.poll().await, []);
        open.commit().await.unwrap();
        assert!(worker.drain(Ack::Accept).await.iter().map(|it| it.offset).eq([2]));
        assert_eq!(position(admin).await, (4, 0));
        assert_eq!(
            jobs(admin).await.totals.finished(),
            1,
            "markers and aborted records are no jobs"
        );

        bucket::produce(cluster, 4..150).await;
        bucket::wait_for_local_deletion(cluster, &NODES).await;
        for (level, first) in [("read_committed", &[2][..]), ("read_uncommitted", &[0, 2])] {
            worker.member.close().await.unwrap();
            admin.delete_group(GROUP).await.unwrap();
            configure(
                cluster,
                &[("share.isolation.level", level), ("share.auto.offset.reset", "by_duration:P1D")],
            )
            .await;
            worker = Worker::new(cluster);
            let offsets: Vec<_> =
                worker.drain(Ack::Accept).await.iter().map(|it| it.offset).collect();
            assert_eq!(offsets, [first, &Vec::from_iter(4..150)].concat());
        }
    });
}
