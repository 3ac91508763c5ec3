//! Tests of client quotas, in simulated time, with clients that ignore throttle times.

use client::admin::QuotaEntity;
use futures_util::future::join_all;

use super::*;
use crate::cluster::run_with;

/// Sets or removes the default quota `key` of the entity type `kind`.
async fn set_default(cluster: &Cluster, kind: &str, key: &str, rate: Option<f64>) {
    Admin::new(cluster.clients())
        .alter_quotas(&[(kind.into(), None)].into(), &[(key, rate)])
        .await
        .unwrap();
    sleep_secs(cluster, 1).await;
}

#[test]
fn connections_on_all_shards_share_a_quota_and_replication_is_exempt() {
    run_with(541, &[&SASL[..3], &[("klamm.shards", "2")]].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        crate::topics::create_on(cluster, 1, "orders", &NODES).await;
        let connections = [app(cluster, 1).await, app(cluster, 1).await];
        set_default(cluster, "user", "producer_byte_rate", Some(10_000.0)).await;
        set_default(cluster, "client-id", "consumer_byte_rate", Some(1000.0)).await;
        let (started_at, request) = (cluster.simulation.elapsed(), produce_request("orders", 900));
        let responses =
            join_all((0..120).map(|n| connections[n % 2].send_with_version(&request, 12, TIMEOUT)))
                .await;
        // 120 kB, less a burst of one second.
        assert!((10..12).contains(&(cluster.simulation.elapsed() - started_at).as_secs()));
        assert!(responses[100].as_ref().unwrap().throttle_time_ms > 0);
        assert!(
            responses
                .into_iter()
                .all(|it| it.unwrap().responses[0].partition_responses[0].error_code == 0)
        );
        let started_at = cluster.simulation.elapsed();
        for _ in 0..12 {
            connections[0].send_with_version(&fetch_request("orders"), 12, TIMEOUT).await.unwrap();
        }
        assert!((9..11).contains(&(cluster.simulation.elapsed() - started_at).as_secs()));
        set_default(cluster, "client-id", "consumer_byte_rate", None).await;
        assert_eq!(
            connections[0]
                .send_with_version(&fetch_request("orders"), 12, TIMEOUT)
                .await
                .unwrap()
                .throttle_time_ms,
            0
        );
        assert_eq!(
            Admin::new(cluster.clients()).describe_quotas(&QuotaEntity::new()).await.unwrap().len(),
            1
        );
    });
}

#[test]
fn new_connections_are_limited_by_address_and_by_user() {
    run_with(542, &SASL, async |cluster| {
        cluster.wait_until_ready().await;
        app(cluster, 1).await;
        let user = password(cluster, "PLAIN", "app", "secret");
        let attempt = async |_| visible_topics(&connect(cluster, 1, &user).await.ok()?).await;
        for (kind, accepted, seconds) in [("user", 10, 4.0), ("ip", 4, 1.0)] {
            set_default(cluster, kind, "connection_creation_rate", Some(2.0)).await;
            let started_at = cluster.simulation.elapsed();
            assert_eq!(join_all((0..10).map(&attempt)).await.iter().flatten().count(), accepted);
            assert_eq!((cluster.simulation.elapsed() - started_at).as_secs_f64().round(), seconds);
        }
    });
}

#[test]
fn client_with_a_broker_like_client_id_is_not_exempt_from_quotas() {
    run_with(6406, &[], async |cluster| {
        cluster.wait_until_ready().await;
        crate::topics::create_on(cluster, 1, "orders", &NODES).await;
        set_default(cluster, "client-id", "producer_byte_rate", Some(1000.0)).await;
        let host = cluster.host(1).address().to_string();
        for (client_id, is_exempt) in
            [("replica-1-sync", false), ("broker-7", false), ("broker-2-share", true)]
        {
            let connection =
                Connection::open(&cluster.client, &host, 9092, client_id).await.unwrap();
            let response = connection
                .send_with_version(&produce_request("orders", 5000), 12, TIMEOUT)
                .await
                .unwrap();
            assert_eq!(response.throttle_time_ms == 0, is_exempt, "{client_id}");
        }
    });
}

#[test]
fn the_unsupported_mutation_quota_can_be_removed_but_not_set() {
    run_with(6407, &[], async |cluster| {
        cluster.wait_until_ready().await;
        let (admin, entity) = (Admin::new(cluster.clients()), [("user".into(), None)].into());
        for (rate, is_accepted) in [(Some(1.0), false), (None, true)] {
            let changes = [("controller_mutation_rate", rate), ("producer_byte_rate", Some(9.0))];
            assert_eq!(admin.alter_quotas(&entity, &changes).await.is_ok(), is_accepted);
        }
        sleep_secs(cluster, 1).await;
        assert_eq!(
            admin.describe_quotas(&entity).await.unwrap()[&entity]["producer_byte_rate"],
            9.0
        );
    });
}
