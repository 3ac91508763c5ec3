//! Tests of what the brokers report about a restore and about failing objects.

use std::time::Duration;

use client::admin::Restorability;
use world::bucket::BucketError;

use super::bucket::{SETTINGS, bucket, create, keys, produce, wait_for_local_deletion};
use super::restore::take_snapshots;
use crate::cluster::{NODES, run_with};

const ROUND_TIME: Duration = Duration::from_secs(70);

#[test]
fn restore_is_reported_up_to_the_first_local_record_unless_an_object_is_lost() {
    let settings = [&SETTINGS[..], &[("klamm.http.listener", "{address}:9644")]].concat();
    run_with(8110, &settings, async |cluster| {
        let controller = cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[]).await;
        let clock = cluster.simulation.world(cluster.host(controller)).clock;
        let started_ms = clock.wall_ms();
        produce(cluster, 0..150).await;
        let written_ms = started_ms..=clock.wall_ms();
        wait_for_local_deletion(cluster, &NODES).await;
        cluster.simulation.sleep(ROUND_TIME).await;
        let working = admin.bucket_report().await.unwrap().restore;
        assert!(
            matches!(working, Restorability::Works { until_ms: Some(ms) } if written_ms.contains(&ms)),
            "{working:?}"
        );

        // A lost snapshot is replaced although the metadata has not changed.
        take_snapshots(cluster).await;
        assert_eq!(admin.check_restore().await.unwrap().restore, working);
        take_snapshots(cluster).await;

        let segments: Vec<String> =
            keys(cluster).await.into_iter().filter(|it| it.ends_with(".segment")).collect();
        let assert_fails_on = async |key: &str| {
            let Restorability::Fails(problems) = admin.check_restore().await.unwrap().restore
            else {
                panic!("{key} was not missed")
            };
            assert!(problems[0].contains(key) && problems[0].contains("orders-0"), "{problems:?}");
            assert!(cluster.metrics(controller).await.contains("\nklamm_bucket_restorable 0\n"));
        };
        let archived = &cluster.bucket_faults.failing_objects;
        archived
            .lock()
            .unwrap()
            .insert(segments[0].clone(), BucketError::Refused("archived".into()));
        assert_fails_on(&segments[0]).await;
        let errors = admin.bucket_report().await.unwrap().object_errors;
        assert_eq!(errors, [format!("broker {controller}: {} of orders-0: archived", segments[0])]);
        archived.lock().unwrap().clear();
        cluster.simulation.sleep(ROUND_TIME).await;
        assert_eq!(admin.bucket_report().await.unwrap().restore, working);

        for key in keys(cluster).await.iter().filter(|it| it.ends_with(".manifest")) {
            bucket(cluster).delete(key).await.unwrap();
        }
        assert_fails_on(".manifest is missing").await;
        admin.verify_segment(&super::bucket::partition(), 0).await.unwrap();
        cluster.simulation.sleep(Duration::from_secs(3)).await;
        assert_eq!(admin.check_restore().await.unwrap().restore, working);

        bucket(cluster).delete(&segments[1]).await.unwrap();
        assert_fails_on(&segments[1]).await;
    });
}

#[test]
fn controller_without_the_bucket_is_reported() {
    run_with(8114, &[], async |cluster| {
        let via = cluster.wait_until_ready().await;
        let admin = client::Admin::new(cluster.clients());
        SETTINGS.into_iter().for_each(|(key, value)| cluster.set(key, value));
        cluster.start(4);
        cluster.wait_until_ready().await;
        crate::topics::create_on(cluster, via, "orders", &[4]).await;
        let restore = admin.check_restore().await.unwrap().restore;
        assert!(
            matches!(&restore, Restorability::Fails(problems) if problems[0].contains("has no bucket")),
            "{restore:?}"
        );
    });
}
