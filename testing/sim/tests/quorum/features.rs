//! Tests of feature levels in a cluster whose brokers run different builds.

use std::time::Duration;

use wire::broker_registration::request::{Feature, Listener};
use wire::update_features::request::FeatureUpdateKey;
use wire::{
    BrokerRegistrationRequest, DescribeBrokersRequest, Request, Str, UnregisterBrokerRequest,
    UpdateFeaturesRequest, Uuid,
};

use super::cluster::{CLUSTER_ID, Cluster, NODES, TIMEOUT, run};

const METADATA_VERSION_FEATURE: &str = "klamm.metadata.version";
const UNSUPPORTED_VERSION: i16 = 35;
const INVALID_UPDATE_VERSION: i16 = 95;

async fn send_to<R: Request>(cluster: &Cluster, id: i32, request: R) -> R::Response {
    let connection = cluster.connect(id).await.expect("the broker is listening");
    connection.send(&request, TIMEOUT).await.expect("the broker responds")
}

/// Registers a broker that supports only level 1, and returns the error code.
async fn register_older_build(cluster: &Cluster, leader: i32) -> i16 {
    let feature = Feature {
        name: Str::from_static(METADATA_VERSION_FEATURE),
        min_supported_version: 1,
        max_supported_version: 1,
        ..Default::default()
    };
    let listener = Listener {
        name: Str::from_static("PLAINTEXT"),
        host: Str::from_static("127.0.0.1"),
        port: 1,
        ..Default::default()
    };
    let request = BrokerRegistrationRequest {
        broker_id: 9,
        cluster_id: Str::from_static(CLUSTER_ID),
        incarnation_id: Uuid([9; 16]),
        listeners: vec![listener],
        features: vec![feature],
        log_dirs: vec![Uuid([9; 16])],
        previous_broker_epoch: -1,
        ..Default::default()
    };
    let connection = cluster.connect(leader).await.expect("the broker is listening");
    // Inter-broker APIs are not advertised, so the version is given explicitly.
    let version = *BrokerRegistrationRequest::API_KEY.versions().end();
    let response = connection
        .send_with_version(&request, version, TIMEOUT)
        .await
        .expect("the broker responds");
    response.error_code
}

async fn finalize(cluster: &Cluster, via: i32, level: i16, upgrade_type: i8) -> i16 {
    let update = FeatureUpdateKey {
        feature: Str::from_static(METADATA_VERSION_FEATURE),
        max_version_level: level,
        upgrade_type,
        ..Default::default()
    };
    let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
    send_to(cluster, via, request).await.error_code
}

#[test]
fn older_build_can_register_only_while_its_level_is_finalized() {
    run(90, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        assert_eq!(register_older_build(cluster, leader).await, UNSUPPORTED_VERSION);
        // Any broker forwards the request.
        let other = NODES.into_iter().find(|id| *id != leader).expect("there is another node");
        assert_eq!(finalize(cluster, other, 1, 2).await, 0);
        assert_eq!(register_older_build(cluster, leader).await, UNSUPPORTED_VERSION);
        let admin = client::Admin::new(cluster.clients());
        let downgrade = client::admin::UpgradeType::SafeDowngrade;
        for feature in
            engine::metadata::FEATURES.iter().filter(|it| it.name != METADATA_VERSION_FEATURE)
        {
            admin.update_feature(feature.name, 0, downgrade, false).await.expect("it is unused");
        }
        assert_eq!(register_older_build(cluster, leader).await, 0, "level 1 is finalized");
        assert_eq!(finalize(cluster, other, 2, 1).await, INVALID_UPDATE_VERSION);
        let described = send_to(cluster, leader, DescribeBrokersRequest::default()).await;
        let levels = |id| {
            let broker = described.brokers.iter().find(|it| it.broker_id == id);
            broker.map(|it| (it.features[0].min_level, it.features[0].max_level))
        };
        assert_eq!((levels(leader), levels(9)), (Some((1, 12)), Some((1, 1))));
        let unregister = UnregisterBrokerRequest { broker_id: 9, ..Default::default() };
        assert_eq!(send_to(cluster, other, unregister).await.error_code, 0);
        assert_eq!(finalize(cluster, other, 2, 1).await, 0);
        assert_eq!(register_older_build(cluster, leader).await, UNSUPPORTED_VERSION);
        // The level survives a controller failover, and the existing brokers can still register.
        cluster.kill(leader);
        let next = cluster.wait_until_ready().await;
        assert_eq!(register_older_build(cluster, next).await, UNSUPPORTED_VERSION);
        cluster.start(leader);
        cluster.wait_until_ready().await;
    });
}

#[test]
fn downgrade_writes_a_snapshot_on_every_voter() {
    run(91, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        let snapshot_count = |cluster: &Cluster| {
            NODES.into_iter().filter(|id| cluster.has_file(*id, "quorum.snapshot")).count()
        };
        assert_eq!(snapshot_count(cluster), 0, "no voter has a snapshot yet");
        assert_eq!(finalize(cluster, leader, 1, 2).await, 0);
        let all_have_snapshots = |cluster: &Cluster| snapshot_count(cluster) == NODES.len();
        cluster
            .wait_until(Duration::from_secs(5), "a snapshot on each voter", all_have_snapshots)
            .await;
    });
}
