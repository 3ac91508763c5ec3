//! Tests of share group delivery: record locks, sessions, offset resets and limits.

use client::admin::GroupReset;
use wire::ShareFetchRequest;

use super::*;

#[test]
fn locks_are_renewed_expire_and_end_with_the_connection() {
    with_share_group(5401, &[], async |cluster, admin| {
        produce(cluster, "abcd").await;
        let (mut first, mut second) = (Worker::new(cluster), Worker::new(cluster));
        assert_eq!(first.hold(4).await, [(0, 3, 1)]);
        sleep_secs(cluster, 20).await;
        assert_eq!(second.poll().await, []);
        assert_eq!(first.ack(0..=0, Ack::Renew).await, None);
        assert_eq!(first.ack(1..=1, Ack::Accept).await, None);
        sleep_secs(cluster, 7).await;
        assert_eq!(second.hold(2).await, [(2, 3, 2)]);
        assert_eq!(first.ack(2..=2, Ack::Accept).await, Some(ErrorCode::InvalidRecordState));
        configure(cluster, &[("share.renew.acknowledge.enable", "false")]).await;
        assert_eq!(first.ack(0..=0, Ack::Renew).await, Some(ErrorCode::InvalidRecordState));
        drop(first);
        assert_eq!(second.poll().await, [(0, 0, 2)]);
        assert_eq!(position(admin).await, (0, 3));

        restart_all(cluster).await;
        assert_eq!(second.hold(3).await, [(0, 0, 2), (2, 3, 2)]);
        second.member.close().await.unwrap();
        assert_eq!(Worker::new(cluster).drain(Ack::Release).await.len(), 12);
        assert_eq!(position(admin).await, (4, 0));
        assert_eq!(metric(cluster, "klamm_share_discarded").await, 3.0);
        sleep_secs(cluster, 70).await;
        assert_eq!(admin.describe_share_group(GROUP).await.unwrap().unwrap().state, "Empty");
        assert_eq!(metric(cluster, "klamm_share_sessions").await, 0.0);
    });
}

#[test]
fn offset_resets_reach_the_partition_leader_and_apply_once() {
    with_share_group(5402, &[], async |cluster, admin| {
        produce(cluster, "abcd").await;
        let (mut worker, offsets_at) =
            (Worker::new(cluster), |offset| [(partition(), offset)].into());
        assert_eq!(worker.drain(Ack::Accept).await.len(), 4);
        for result in [
            admin.alter_share_offsets(GROUP, &offsets_at(0)).await,
            admin.delete_group(GROUP).await,
        ] {
            assert_eq!(result.unwrap_err().code(), Some(ErrorCode::NonEmptyGroup));
        }
        let reset = GroupReset {
            group: GROUP.into(),
            token: "t".into(),
            fence: true,
            offsets: offsets_at(1),
        };
        for (is_repeat, records) in [(false, 3), (true, 0)] {
            assert_eq!(admin.reset_group_offsets(&reset).await.unwrap().already_done, is_repeat);
            sleep_secs(cluster, 5).await;
            assert_eq!(worker.drain(Ack::Accept).await.len(), records);
            restart_all(cluster).await;
        }
        // An offset beyond the end must not make the group skip future records.
        for (offset, records) in [(2, 2), (0, 4), (99, 0)] {
            worker.member.close().await.unwrap();
            admin.alter_share_offsets(GROUP, &offsets_at(offset)).await.unwrap();
            worker = Worker::new(cluster);
            assert_eq!(worker.drain(Ack::Accept).await.len(), records);
        }
        assert_eq!(position(admin).await, (4, 0));
        sleep_secs(cluster, 20).await;
        produce(cluster, "e").await;
        for (start, records) in [("by_duration:PT10S", 1), ("earliest", 5), ("latest", 0)] {
            worker.member.close().await.unwrap();
            admin.delete_group(GROUP).await.unwrap();
            configure(cluster, &[("share.auto.offset.reset", start)]).await;
            worker = Worker::new(cluster);
            assert_eq!(worker.drain(Ack::Accept).await.len(), records);
        }
    });
}

#[test]
fn session_and_group_errors_have_kafkas_codes() {
    with_share_group(
        5403,
        &[("group.share.max.share.sessions", "1"), ("group.share.max.size", "1")],
        async |cluster, admin| {
            let connection = cluster.connect(1).await.unwrap();
            for (member, share_session_epoch, expected) in [
                ("", 0, ErrorCode::InvalidRequest),
                ("a", 1, ErrorCode::ShareSessionNotFound),
                ("a", 0, ErrorCode::None),
                ("a", 2, ErrorCode::InvalidShareSessionEpoch),
                ("a", 1, ErrorCode::None),
                ("b", 0, ErrorCode::ShareSessionLimitReached),
                ("a", -1, ErrorCode::None),
                ("b", 0, ErrorCode::None),
            ] {
                let (group_id, member_id) = (Some(GROUP.into()), Some(member.into()));
                let request = ShareFetchRequest {
                    group_id,
                    member_id,
                    share_session_epoch,
                    ..Default::default()
                };
                let response = connection
                    .send_with_version(&request, 1, Duration::from_secs(1))
                    .await
                    .unwrap();
                assert_eq!(response.error_code, expected.number(), "{request:?}");
            }
            let offsets = [(partition(), Default::default())].into();
            admin.commit_offsets(GROUP, &offsets).await.unwrap();
            let join = async || Worker::new(cluster).member.heartbeat().await.err()?.code();
            assert_eq!(join().await, Some(ErrorCode::GroupIdNotFound));
            admin.delete_group(GROUP).await.unwrap();
            assert_eq!(join().await, None);
            assert!(admin.commit_offsets(GROUP, &offsets).await.is_err());
        },
    );
}

#[test]
fn the_consumer_quota_slows_a_worker() {
    with_share_group(5404, &[], async |cluster, admin| {
        admin
            .alter_quotas(
                &[("client-id".into(), None)].into(),
                &[("consumer_byte_rate", Some(16_384.0))],
            )
            .await
            .unwrap();
        bucket::produce(cluster, 0..10).await;
        let started_at = cluster.simulation.elapsed();
        assert_eq!(Worker::new(cluster).drain(Ack::Accept).await.len(), 10);
        assert!((cluster.simulation.elapsed() - started_at).as_secs() >= 9);
    });
}

#[test]
fn disconnect_during_fetch_does_not_increase_the_delivery_count() {
    with_share_group(6311, &[], async |cluster, _| {
        let mut workers: Vec<_> = (0..7).map(|_| Worker::new(cluster)).collect();
        for worker in &mut workers {
            assert_eq!(worker.poll().await, []);
        }
        let mut survivor = workers.pop().unwrap();
        tokio::select! {
            biased;
            _ = futures_util::future::join_all(workers.iter_mut().map(Worker::poll)) => panic!("they wait"),
            () = cluster.simulation.sleep(Duration::from_millis(200)) => {}
        }
        drop(workers);
        cluster.simulation.sleep(Duration::from_millis(50)).await;
        produce(cluster, "a").await;
        sleep_secs(cluster, 3).await;
        assert_eq!(survivor.poll().await, [(0, 0, 1)]);
    });
}

#[test]
fn record_locks_survive_follower_shutdown() {
    with_share_group(6312, &[], async |cluster, admin| {
        produce(cluster, "ab").await;
        let (mut first, mut second) = (Worker::new(cluster), Worker::new(cluster));
        assert_eq!(first.hold(2).await, [(0, 1, 1)]);
        cluster.stop(bucket::leader(admin).await.unwrap() % 3 + 1);
        sleep_secs(cluster, 5).await;
        assert_eq!(second.poll().await, []);
        assert_eq!(first.ack(0..=1, Ack::Accept).await, None);
    });
}

#[test]
fn a_leader_with_stale_metadata_does_not_choose_the_start_offset() {
    run_with(6313, &SETTINGS, async |cluster| {
        let controller = cluster.wait_until_ready().await;
        let (admin, leader) = (Admin::new(cluster.clients()), controller % 3 + 1);
        crate::topics::create_on(cluster, controller, TOPIC, &[leader]).await;
        produce(cluster, "ab").await;
        let mut worker = Worker::new(cluster);
        worker.client.retry(async || worker.member.heartbeat().await).await.unwrap();
        crate::topics::reassign(cluster, controller, "__consumer_offsets", &[leader]).await;
        sleep_secs(cluster, 5).await;
        worker.client.retry(async || worker.member.heartbeat().await).await.unwrap();
        let only_controller = client::ClusterOptions {
            bootstrap: vec![format!(
                "{}:{}",
                cluster.host(controller).address(),
                crate::cluster::PORT
            )],
            ..Default::default()
        };
        let controller_admin =
            Admin::new(client::Cluster::new(cluster.client.clone(), only_controller));
        let earliest = [("share.auto.offset.reset".into(), Some("earliest".into()))].into();
        cluster.simulation.block_link(cluster.host(controller), cluster.host(leader));
        controller_admin
            .alter_configs(&ConfigResource::Group(GROUP.into()), &earliest, false)
            .await
            .unwrap();
        let heal = async {
            cluster.simulation.sleep(Duration::from_millis(400)).await;
            cluster.simulation.heal_all();
        };
        tokio::join!(biased; worker.poll(), heal);
        sleep_secs(cluster, 5).await;
        assert_eq!(position(&admin).await, (0, 2));
    });
}
