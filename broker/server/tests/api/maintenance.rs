//! Tests of the maintenance APIs on a single broker. `testing/sim/tests/quorum/maintenance.rs` covers several
//! brokers.

use wire::validate_config::request::ConfigToValidate;
use wire::{
    BalanceClusterRequest, CordonBrokerRequest, DescribeBrokersRequest, DisruptionLeaseRequest,
    DrainBrokerRequest, ForgetBrokerRequest, RestartCheckRequest, ValidateConfigRequest,
};

use crate::harness::{text, with_broker};

#[test]
fn single_broker_may_restart_and_the_impact_is_reported() {
    with_broker(async |peer| {
        peer.create("orders", 2).await;
        let request = RestartCheckRequest { broker_ids: vec![0], ..Default::default() };
        let response = peer.call_latest(request).await;
        assert_eq!((response.error_code, response.is_ok), (0, true));
        assert!(response.impacts.iter().all(|impact| impact.is_accepted));
        let kinds: Vec<i8> = response.impacts.iter().map(|impact| impact.kind).collect();
        assert_eq!(kinds, [0, 1, 3], "data loss, unavailable partitions and quorum loss");
        let partitions = &response.impacts[1].topics[0];
        assert_eq!((&*partitions.name, &*partitions.partitions), ("orders", &[0, 1][..]));
    });
}

#[test]
fn invalid_requests_are_rejected_with_a_message() {
    with_broker(async |peer| {
        let unknown = RestartCheckRequest { broker_ids: vec![0, 7], ..Default::default() };
        let response = peer.call_latest(unknown).await;
        assert_eq!((response.error_code, response.error_message.is_some()), (102, true));
        for (operation, holder, ttl_ms) in [(9, "a", 5000), (0, "", 5000), (0, "a", 0)] {
            let holder = text(holder);
            let request =
                DisruptionLeaseRequest { operation, holder, ttl_ms, ..Default::default() };
            let response = peer.call_latest(request).await;
            assert_eq!((response.error_code, response.error_message.is_some()), (42, true));
            assert_eq!(response.broker_id, -1);
        }
        let response = peer.call_latest(DrainBrokerRequest { mode: 7, ..Default::default() }).await;
        assert_eq!((response.error_code, response.error_message.is_some()), (42, true));
        let response =
            peer.call_latest(BalanceClusterRequest { operation: 3, ..Default::default() });
        let response = response.await;
        assert_eq!((response.error_code, response.error_message.is_some()), (42, true));
        let unknown_broker = CordonBrokerRequest { broker_id: 7, ..Default::default() };
        assert_eq!(peer.call_latest(unknown_broker).await.error_code, 102);
        let unknown_broker = ForgetBrokerRequest { broker_id: 7, ..Default::default() };
        assert_eq!(peer.call_latest(unknown_broker).await.error_code, 102);
        let running = peer.call_latest(ForgetBrokerRequest::default()).await;
        assert_eq!(running.error_code, 42, "{:?}", running.error_message);
    });
}

#[test]
fn describe_brokers_reports_the_load() {
    with_broker(async |peer| {
        peer.create("orders", 3).await;
        let response = peer.call_latest(DescribeBrokersRequest::default()).await;
        let broker = &response.brokers[0];
        assert_eq!((response.error_code, response.brokers.len(), broker.broker_id), (0, 1, 0));
        assert_eq!((broker.leaders, broker.replicas, broker.in_sync), (3, 3, 3));
        assert_eq!((broker.preferred, broker.preferred_led), (3, 3));
        assert!(broker.is_controller && broker.is_voter && !broker.is_fenced && !broker.is_drained);
        assert_eq!(broker.port, i32::from(peer.port));
    });
}

#[test]
fn single_broker_is_already_balanced() {
    with_broker(async |peer| {
        peer.create("orders", 3).await;
        for operation in [0, 1, 2] {
            let request = BalanceClusterRequest { operation, ..Default::default() };
            let response = peer.call_latest(request).await;
            assert_eq!((response.error_code, response.paused_reason), (0, None));
            assert_eq!(
                (response.moves.len(), response.leaders.len(), response.active_reassignments),
                (0, 0, 0)
            );
            let broker = &response.brokers[0];
            assert_eq!((broker.broker_id, broker.replicas, broker.planned_replicas), (0, 3, 3));
            assert_eq!((broker.preferred, broker.planned_preferred), (3, 3));
        }
    });
}

#[test]
fn validate_config_reports_problems_without_applying() {
    with_broker(async |peer| {
        let request = |resource_type, configs: &[(&str, &str)]| {
            let configs = configs.iter().map(|(name, value)| ConfigToValidate {
                name: text(name),
                value: text(value),
                ..Default::default()
            });
            let configs = configs.collect();
            ValidateConfigRequest { resource_type, configs, ..Default::default() }
        };
        let valid = peer.call_latest(request(2, &[("retention.ms", "5")])).await;
        assert_eq!((valid.error_code, valid.errors.len()), (0, 0));
        let invalid = [("retension.ms", "5"), ("segment.bytes", "few"), ("retention.ms", "5")];
        let response = peer.call_latest(request(2, &invalid)).await.errors;
        let names: Vec<&str> = response.iter().map(|it| &*it.name).collect();
        assert_eq!(names, ["retension.ms", "segment.bytes"]);
        assert_eq!(response[0].hint.as_deref(), Some("did you mean retention.ms?"));
        assert!(!response[0].message.contains("hint"), "{response:?}");
        let response = peer.call_latest(request(4, &[("num.partitions", "0")])).await.errors;
        assert_eq!((response.len(), &*response[0].name), (1, "num.partitions"));
        assert_eq!(peer.call_latest(request(32, &[])).await.error_code, 42);
    });
}
