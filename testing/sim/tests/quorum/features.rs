//! Tests of feature levels in a cluster whose brokers run different builds.

use wire::broker_registration::request::{Feature, Listener};
use wire::{BrokerRegistrationRequest, Request, Str, Uuid};

use super::cluster::{CLUSTER_ID, Cluster, TIMEOUT, run};

const METADATA_VERSION_FEATURE: &str = "klamm.metadata.version";
const UNSUPPORTED_VERSION: i16 = 35;

/// Registers a broker that supports only the levels of 0.3.0, and returns the error code.
async fn register_older_build(cluster: &Cluster, leader: i32) -> i16 {
    let feature = Feature {
        name: Str::from_static(METADATA_VERSION_FEATURE),
        min_supported_version: 1,
        max_supported_version: 9,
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

#[test]
fn an_older_build_cannot_register_with_any_controller() {
    run(90, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        assert_eq!(register_older_build(cluster, leader).await, UNSUPPORTED_VERSION);
        cluster.kill(leader);
        let next = cluster.wait_until_ready().await;
        assert_eq!(register_older_build(cluster, next).await, UNSUPPORTED_VERSION);
    });
}
