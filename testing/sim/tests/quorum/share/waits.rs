//! Tests of backoffs, delays and pauses, and of the counts of jobs.

use super::*;

async fn declare(admin: &Admin) {
    admin.initialize_share_offsets(GROUP, &[(partition(), 0)].into()).await.expect("it is created");
}

#[test]
fn a_backoff_outlasts_a_restart_and_ends_without_workers() {
    with_share_group(5441, &[], async |cluster, admin| {
        configure(
            cluster,
            &[
                ("klamm.share.retry.backoff.ms", "20000"),
                ("share.partition.max.record.locks", "100"),
            ],
        )
        .await;
        produce(cluster, &"a".repeat(101)).await;
        let mut worker = Worker::new(cluster);
        worker.hold(100).await;
        assert_eq!(jobs(admin).await.running, 100);
        worker.ack(0..=0, Ack::Accept).await;
        worker.hold(1).await;
        worker.ack(1..=100, Ack::Release).await;
        produce(cluster, "b").await;
        assert_eq!(worker.poll().await, []);
        worker.member.close().await.unwrap();
        restart_all(cluster).await;
        let counts = jobs(admin).await;
        assert_eq!((counts.retrying, counts.ready, counts.totals.accepted), (100, 1, 1));
        assert!(counts.is_held_up);
        assert_eq!(position(admin).await, (1, 101), "the standard lag includes waiting jobs");
        // An idle partition is otherwise dropped after a minute.
        sleep_secs(cluster, 70).await;
        assert_eq!(jobs(admin).await.ready, 101);
        assert_eq!(Worker::new(cluster).hold(100).await, [(1, 100, 2)]);
    });
}

#[test]
fn a_reset_ends_a_backoff_and_a_second_declaration_changes_nothing() {
    with_share_group(5442, &[], async |cluster, admin| {
        configure(cluster, &[("klamm.share.retry.backoff.ms", "900000")]).await;
        produce(cluster, "ab").await;
        let mut worker = Worker::new(cluster);
        worker.hold(2).await;
        worker.ack(0..=0, Ack::Accept).await;
        worker.ack(1..=1, Ack::Release).await;
        declare(admin).await;
        assert_eq!(position(admin).await, (1, 1));
        worker.member.close().await.unwrap();
        admin.alter_share_offsets(GROUP, &[(partition(), 0)].into()).await.unwrap();
        assert_eq!(jobs(admin).await.ready, 2);
        assert_eq!(Worker::new(cluster).hold(2).await, [(0, 1, 1)]);
    });
}

#[test]
fn a_delayed_job_wakes_a_long_poll_on_time_after_its_leader_moves() {
    with_share_group(5443, &[], async |cluster, admin| {
        configure(cluster, &[("klamm.share.delivery.delay.ms", "30000")]).await;
        declare(admin).await;
        assert!(jobs(admin).await.lacks_append_time);
        bucket::alter(admin, &[("message.timestamp.type", "LogAppendTime")]).await;
        sleep_secs(cluster, 1).await;
        produce(cluster, "ab").await;
        // One of the leaders is the coordinator, and two are not.
        for id in NODES {
            crate::topics::reassign(cluster, 1, TOPIC, &[id]).await;
            sleep_secs(cluster, 5).await;
            assert_eq!(jobs(admin).await, JobCounts { delayed: 2, ..Default::default() });
        }
        produce(cluster, "c").await;
        let mut worker = Worker::new(cluster);
        worker.member.options.max_wait = Duration::from_secs(25);
        assert_eq!(worker.hold(2).await, [(0, 1, 1)]);
        let records = worker.member.records(worker.delivery.as_ref().unwrap()).unwrap();
        let age_ms = cluster.client.clock.wall_ms() - records[0].0.timestamp;
        assert!((30_000..30_100).contains(&age_ms), "{age_ms}");
        bucket::alter(admin, &[("retention.ms", "30000")]).await;
        sleep_secs(cluster, 1).await;
        assert!(jobs(admin).await.outlasts_retention);
    });
}

#[test]
fn a_paused_queue_takes_acknowledgements_and_delivers_nothing() {
    with_share_group(5444, &[], async |cluster, admin| {
        produce(cluster, "ab").await;
        let mut worker = Worker::new(cluster);
        worker.hold(2).await;
        configure(cluster, &[("klamm.share.paused", "true")]).await;
        assert_eq!(worker.ack(0..=0, Ack::Accept).await, None);
        assert_eq!(worker.ack(1..=1, Ack::Release).await, None);
        produce(cluster, "c").await;
        assert_eq!(worker.poll().await, []);
        assert_eq!(jobs(admin).await.paused, 2);
        configure(cluster, &[("klamm.share.paused", "false")]).await;
        assert_eq!(worker.drain(Ack::Accept).await.len(), 2);
    });
}

#[test]
fn a_scrape_finds_expired_jobs_without_workers_and_they_stay_counted_once() {
    with_share_group(5445, &[], async |cluster, admin| {
        declare(admin).await;
        produce(cluster, "abcd").await;
        admin.delete_records(&[(partition(), 3)].into()).await.unwrap();
        for counted_since_start in [3.0, 0.0] {
            // The first scrape starts the measurements.
            metric(cluster, "klamm_share_jobs").await;
            sleep_secs(cluster, 2).await;
            assert_eq!(
                metric(cluster, "klamm_share_expired_records_total").await,
                counted_since_start
            );
            assert_eq!(metric(cluster, "klamm_share_finished_jobs_total").await, 3.0);
            assert_eq!(metric(cluster, "klamm_share_jobs").await, 1.0);
            assert!(metric(cluster, "klamm_share_job_loss_timestamp_seconds").await > 0.0);
            restart_all(cluster).await;
        }
    });
}
