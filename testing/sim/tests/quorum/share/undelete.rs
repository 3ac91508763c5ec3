//! Tests of a queue whose topic is deleted and undeleted.

use super::dead_letters::{COPY, DLQ, dead_letters};
use super::*;
use crate::protection::{ONE_DAY, delete, undelete};

#[test]
fn acknowledgements_counts_and_dead_letters_return_with_the_topic() {
    with_share_group(8340, &[ONE_DAY], async |cluster, admin| {
        configure(cluster, &COPY).await;
        produce(cluster, "abcd").await;
        let mut worker = Worker::new(cluster);
        assert_eq!(worker.hold(4).await, [(0, 3, 1)]);
        for (offset, kind) in (0..).zip([Ack::Accept, Ack::Release, Ack::Reject, Ack::Accept]) {
            assert_eq!(worker.ack(offset..=offset, kind).await, None);
        }
        worker.member.close().await.unwrap();
        let id = delete(cluster, TOPIC).await;
        assert!(admin.share_offsets(GROUP).await.unwrap().is_empty());
        create(admin, TOPIC).await;
        produce(cluster, "xyz").await;
        let mut worker = Worker::new(cluster);
        assert_eq!(worker.drain(Ack::Accept).await.len(), 3);
        worker.member.close().await.unwrap();
        restart_all(cluster).await;

        undelete(cluster, id, TOPIC).await;
        assert_eq!(Worker::new(cluster).poll().await, [(1, 1, 2)]);
        create(admin, DLQ).await;
        alter(
            cluster,
            ConfigResource::Topic(DLQ.into()),
            &[("errors.deadletterqueue.group.enable", "true")],
        )
        .await;
        sleep_secs(cluster, 30).await;
        assert!(dead_letters(cluster).await.into_iter().map(|it| it.value).eq([Some("c".into())]));
    });
}

#[test]
fn a_lock_does_not_use_up_an_attempt_while_the_topic_is_deleted() {
    with_share_group(8341, &[ONE_DAY], async |cluster, _| {
        produce(cluster, "a").await;
        let mut worker = Worker::new(cluster);
        assert_eq!(worker.poll().await, [(0, 0, 1)]);
        let id = delete(cluster, TOPIC).await;
        sleep_secs(cluster, 60).await;
        undelete(cluster, id, TOPIC).await;
        assert_eq!(Worker::new(cluster).poll().await, [(0, 0, 1)]);
    });
}
