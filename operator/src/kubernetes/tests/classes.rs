//! Tests of changes to the StorageClass and size, and of the move from `replicas` to pools.

use super::*;
use crate::platform::{RunningNode, VolumeState};

fn storage(size: &str, class: &str) -> Value {
    spec_with(json!({ "storage": { "size": size, "storageClassName": class } }))
}

/// Stores the first broker's claim, of the class `slow`.
fn put_claim(fixture: &Fixture, phase: &str, size: &str, extra: &Value) {
    let mut spec =
        json!({ "storageClassName": "slow", "resources": { "requests": { "storage": size } } });
    spec.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": { "name": "data-demo-0", "namespace": "shop", "labels": managed_labels() },
        "spec": spec, "status": { "phase": phase, "capacity": { "storage": "1Gi" } },
    });
    fixture.server.put(WatchedKind::Claim, claim);
}

fn template_class(fixture: &Fixture) -> Value {
    let set = fixture.server.object(WatchedKind::StatefulSet, "demo").unwrap();
    set["spec"]["volumeClaimTemplates"][0]["spec"]["storageClassName"].clone()
}

fn nodes(fixture: &Fixture) -> Vec<RunningNode> {
    fixture.kubernetes.brokers(&fixture.cluster()).unwrap().nodes
}

async fn start_on_slow_volume(fixture: &mut Fixture, spec: &Value) {
    put_claim(fixture, "Bound", "1Gi", &json!({}));
    let metadata = json!({ "name": "demo-0", "namespace": "shop", "labels": managed_labels() });
    let pod = json!({ "kind": "Pod", "metadata": metadata, "spec": { "nodeName": "n1", "containers": [] } });
    fixture.server.put(WatchedKind::Pod, pod);
    fixture.declare(spec);
    fixture.settle().await;
}

#[test]
fn a_new_class_marks_volumes_for_the_roll_and_a_revert_withdraws_that() {
    run(async |mut fixture| {
        start_on_slow_volume(&mut fixture, &storage("1Gi", "slow")).await;
        for (class, volume) in [("fast", VolumeState::OtherClass), ("slow", VolumeState::Safe)] {
            fixture.declare(&storage("1Gi", class));
            fixture.settle().await;
            assert_eq!(
                (template_class(&fixture), nodes(&fixture)[0].volume),
                (json!(class), volume)
            );
            // No broker has confirmed that it has the data.
            assert!(fixture.server.object(WatchedKind::Claim, "data-demo-0").is_some());
            assert!(fixture.server.object(WatchedKind::Pod, "demo-0").is_some());
        }
    });
}

#[test]
fn a_volume_is_deleted_with_its_pod_only_for_a_class_that_exists() {
    run(async |mut fixture| {
        start_on_slow_volume(&mut fixture, &storage("1Gi", "slow")).await;
        fixture.declare(&storage("1Gi", "fast"));
        fixture.settle().await;
        let (cluster, node) = (fixture.cluster(), nodes(&fixture).remove(0));
        let refusal = fixture.kubernetes.check_class(&cluster, &node).await.unwrap().unwrap();
        assert!(refusal.starts_with("the StorageClass fast does not exist"), "{refusal}");
        fixture.kubernetes.restart_node(&cluster, &node).await.unwrap();
        assert_eq!(fixture.server.object(WatchedKind::Claim, "data-demo-0"), None);
    });
}

#[test]
fn a_restored_volume_of_another_class_is_reported_and_kept() {
    run(async |mut fixture| {
        start_on_slow_volume(&mut fixture, &storage("1Gi", "fast")).await;
        assert_eq!(nodes(&fixture)[0].volume, VolumeState::Safe);
        assert!(fixture.condition("StorageDiffers").starts_with("True OtherStorageClass"));
    });
}

#[test]
fn an_unbound_claim_of_an_earlier_spec_is_deleted_unless_it_has_a_source() {
    let snapshot = json!({ "dataSource": { "kind": "VolumeSnapshot", "name": "monday" } });
    for (size, class, extra, is_kept) in [
        ("1Gi", "slow", json!({}), true),
        ("1Gi", "fast", json!({}), false),
        ("2Ti", "slow", json!({}), false),
        ("1Gi", "fast", snapshot, true),
        ("1Gi", "fast", json!({ "volumeName": "retained" }), true),
    ] {
        run(async |mut fixture| {
            put_claim(&fixture, "Pending", size, &extra);
            fixture.declare(&storage("1Gi", class));
            fixture.settle().await;
            let claim = fixture.server.object(WatchedKind::Claim, "data-demo-0");
            assert_eq!(claim.is_some(), is_kept, "{size} {class} {extra}");
        });
    }
}

#[test]
fn only_the_operators_request_is_lowered_and_only_to_more_than_the_volume_has() {
    for (before, declared, requested, reason) in [
        ("1Gi", "2Gi", "2Gi", ""),
        ("1Gi", "512Mi", "2Ti", "CannotShrink"),
        ("2Ti", "2Gi", "2Ti", "CannotShrink"),
    ] {
        run(async |mut fixture| {
            put_claim(&fixture, "Bound", before, &json!({}));
            fixture.declare(&storage("2Ti", "slow"));
            fixture.settle().await;
            fixture.declare(&storage(declared, "slow"));
            fixture.settle().await;
            let claim = fixture.server.object(WatchedKind::Claim, "data-demo-0").unwrap();
            assert_eq!(claim["spec"]["resources"]["requests"]["storage"], requested);
            let condition = fixture.condition("StorageDiffers");
            assert_eq!(condition.split(' ').nth(1).unwrap_or_default(), reason);
        });
    }
}

#[test]
fn brokers_leave_for_pools_and_back_unless_their_ids_collide() {
    run(async |mut fixture| {
        let pools = |first_id: i32| {
            let pool = json!({ "name": "a", "replicas": 3, "firstId": first_id });
            json!({ "nodePools": [pool], "storage": { "size": "1Gi" } })
        };
        let leaving = |fixture: &Fixture| -> Vec<String> {
            nodes(fixture).into_iter().filter(|it| it.is_leaving).map(|it| it.pod).collect()
        };
        fixture.declare(&three_brokers());
        fixture.settle().await;
        fixture.declare(&pools(0));
        fixture.settle().await;
        assert!(fixture.condition("Stalled").contains("differs by at least 100"));
        assert_eq!(fixture.server.object(WatchedKind::StatefulSet, "demo-a"), None);
        fixture.declare(&pools(100));
        fixture.settle().await;
        assert_eq!(leaving(&fixture), ["demo-0", "demo-1", "demo-2"]);
        fixture.declare(&three_brokers());
        fixture.settle().await;
        assert_eq!(leaving(&fixture), ["demo-a-0", "demo-a-1", "demo-a-2"]);
    });
}
