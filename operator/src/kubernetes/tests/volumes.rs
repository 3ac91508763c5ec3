//! How volumes grow, and which are given up.

use std::time::Duration;

use axum::http::StatusCode;

use super::*;
use crate::now::rfc3339;
use crate::platform::RunningNode;

#[test]
fn volumes_that_go_are_awaited() {
    run(async |mut bench| {
        let mut labels = ours();
        labels["klamm.io/cluster-id"] = json!("b2xkLW9sZC1vbGQtb2xkLQ");
        labels["klamm.io/formed"] = json!("true");
        let going = json!({ "labels": labels, "deletionTimestamp": "2026-01-01T00:00:00Z" });
        bench.server.put(Watched::Claim, claim(&going));
        bench.declare(&three());
        bench.settle().await;
        assert_eq!(bench.server.object(Watched::StatefulSet, "demo"), None);
        let ready = bench.condition("Ready");
        assert!(ready.contains("volumes of an earlier Cluster"), "{ready}");
        bench.server.take(Watched::Claim, "data-demo-0");
        bench.settle().await;
        let files = bench.server.object(Watched::ConfigMap, "demo-brokers").expect("it is there");
        assert!(files["data"].to_string().contains("klamm.formation=initial"), "{files}");
    });
}

/// As where a Cluster is deleted, which leaves them, and declared anew with pools: its brokers would wait for a quorum whose
/// disks nobody has.
#[test]
fn volumes_that_no_declared_broker_would_get_are_not_passed_over() {
    run(async |mut bench| {
        let mut labels = ours();
        labels["klamm.io/formed"] = json!("true");
        bench.server.put(Watched::Claim, claim(&json!({ "labels": labels })));
        bench.declare(&pools(&[("a", 0)]));
        bench.settle().await;
        assert_eq!(bench.server.object(Watched::StatefulSet, "demo-a"), None);
        let ready = bench.condition("Ready");
        assert!(ready.starts_with("False InvalidSpec 1 volumes hold"), "{ready}");
        assert!(ready.contains("would use them: data-demo-0; hint:"), "{ready}");
        // As they were.
        bench.declare(&three());
        bench.settle().await;
        assert!(bench.server.object(Watched::StatefulSet, "demo").is_some());
    });
}

/// The claim of the first broker, which has a volume and asks for 1Gi.
fn claim(more: &Value) -> Value {
    let mut claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": { "name": "data-demo-0", "namespace": "shop", "labels": ours() },
        "spec": { "resources": { "requests": { "storage": "1Gi" } } },
        "status": { "phase": "Bound" },
    });
    if let (Some(meta), Some(more)) = (claim["metadata"].as_object_mut(), more.as_object()) {
        meta.extend(more.clone());
    }
    claim
}

#[test]
fn volumes_grow_as_declared_and_those_that_may_not_are_told_of_and_asked_now_and_then() {
    run(async |mut bench| {
        bench.server.put(Watched::Claim, claim(&json!({})));
        bench.declare(&three());
        bench.settle().await;
        let declared = |size: &str| with(json!({ "storage": { "size": size } }));
        bench.declare(&declared("2Gi"));
        bench.settle().await;
        let grown = bench.server.object(Watched::Claim, "data-demo-0").expect("it is there");
        assert_eq!(grown["spec"]["resources"]["requests"]["storage"], "2Gi");
        assert_eq!(bench.condition("StoragePending"), "");
        let has = |size: &str| {
            let mut claim = grown.clone();
            claim["status"]["capacity"] = json!({ "storage": size });
            claim
        };
        bench.server.put(Watched::Claim, has("1Gi"));
        bench.settle().await;
        let told = bench.condition("StoragePending");
        assert!(told.contains("data-demo-0 has 1Gi of the requested 2Gi"), "{told}");
        bench.server.put(Watched::Claim, has("2Gi"));
        bench.settle().await;
        assert_eq!(bench.condition("StoragePending"), "");
        bench.server.forbid(&["persistentvolumeclaims"]);
        bench.declare(&declared("3Gi"));
        bench.settle().await;
        let told = bench.condition("StoragePending");
        assert!(told.starts_with("True NotYetGrown") && told.contains("data-demo-0"), "{told}");
        assert_eq!(bench.condition("Stalled"), "");
        // Somebody allows it.
        bench.server.forbid(&[]);
        let before = bench.server.writes();
        bench.settle().await;
        assert_eq!(bench.server.writes(), before, "it was asked again at once");
        bench.kubernetes.cannot_grow.borrow_mut().values_mut().for_each(|it| it.1 = Duration::ZERO);
        bench.settle().await;
        let grown = bench.server.object(Watched::Claim, "data-demo-0").expect("it is there");
        assert_eq!(grown["spec"]["resources"]["requests"]["storage"], "3Gi");
    });
}

#[test]
fn volumes_go_with_their_cluster_unless_it_is_paused_or_goes_alone() {
    for (is_paused, finalizer, is_owned, is_left) in [
        (false, "of-others", true, false),
        (true, "of-others", true, true),
        (false, "orphan", true, true),
        // Kubernetes has seen to it.
        (false, "of-others", false, true),
    ] {
        run(async |mut bench| {
            bench.server.put(Watched::Claim, claim(&json!({})));
            bench.declare(&with(json!({ "storage": { "size": "1Gi", "onDelete": "Delete" } })));
            bench.settle().await;
            let mut set = bench.server.take(Watched::StatefulSet, "demo").expect("it is there");
            if !is_owned {
                set["metadata"]["ownerReferences"] = json!([]);
            }
            bench.server.put(Watched::StatefulSet, set);
            let mut going =
                bench.server.take(Watched::Resource(Kind::Cluster), "demo").expect("it is there");
            going["metadata"]["finalizers"] = json!([finalizer, FINALIZER]);
            going["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
            going["spec"]["paused"] = json!(is_paused);
            bench.server.put(Watched::Resource(Kind::Cluster), going);
            bench.settle().await;
            let is_there = |watched, name| bench.server.object(watched, name).is_some();
            assert_eq!(is_there(Watched::StatefulSet, "demo"), is_left);
            assert_eq!(is_there(Watched::Claim, "data-demo-0"), is_left);
        });
    }
}

/// Nothing else would be done for the Cluster.
#[test]
fn a_webhook_that_lets_no_volume_grow_holds_up_nothing_else() {
    run(async |mut bench| {
        bench.server.put(Watched::Claim, claim(&json!({})));
        bench.declare(&three());
        bench.settle().await;
        // What the API server makes of a refusal without a code.
        bench.server.refuse(StatusCode::BAD_REQUEST, &["persistentvolumeclaims"]);
        bench.declare(&with(json!({ "storage": { "size": "2Gi" } })));
        bench.settle().await;
        let running = bench.kubernetes.brokers(&bench.cluster()).expect("they were asked for");
        assert!(running.is_as_wanted, "{running:?}");
        let told = bench.condition("StoragePending");
        assert!(told.starts_with("True NotYetGrown"), "{told}");
    });
}

/// The API server refuses that, and the broker would never be made.
#[test]
fn a_claim_that_has_no_volume_yet_is_not_asked_to_grow() {
    run(async |mut bench| {
        let mut awaited = claim(&json!({}));
        awaited["status"]["phase"] = json!("Pending");
        bench.server.put(Watched::Claim, awaited);
        bench.declare(&with(json!({ "storage": { "size": "2Gi" } })));
        bench.settle().await;
        let left = bench.server.object(Watched::Claim, "data-demo-0").expect("it is there");
        assert_eq!(left["spec"]["resources"]["requests"]["storage"], "1Gi");
        assert_eq!(bench.condition("StoragePending"), "");
    });
}

/// Whether the first broker, whose pod is stuck, gets another volume if its own can be used only where a machine has this
/// label.
async fn is_replaced(bench: &Bench, label: &str) -> bool {
    let mut bound = claim(&json!({}));
    bound["spec"]["volumeName"] = json!("local-0");
    bench.server.put(Watched::Claim, bound);
    let there =
        json!({ "matchExpressions": [{ "key": label, "operator": "In", "values": ["n1"] }] });
    let volume = json!({
        "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": "local-0" },
        "spec": { "nodeAffinity": { "required": { "nodeSelectorTerms": [there] } } },
    });
    bench.server.put_at("/api/v1/persistentvolumes/local-0", volume);
    bench.show();
    let node = RunningNode { pod: "demo-0".to_owned(), ..RunningNode::default() };
    let replaced = bench.kubernetes.replace_volume(&bench.cluster(), &node).await;
    assert_eq!(replaced, Ok(()));
    bench.server.object(Watched::Claim, "data-demo-0").is_none()
}

/// A machine that is maintained reboots: its pod has waited for long, and the machine is silent for a moment.
#[test]
fn a_volume_goes_only_with_a_machine_that_is_silent_for_long() {
    run(async |bench| {
        bench.declare(&three());
        let now_ms = bench.kubernetes.world.clock.wall_ms();
        for (ready, seconds, is_lost) in
            [("True", 3600, false), ("False", 30, false), ("Unknown", 660, true)]
        {
            let since = rfc3339(now_ms - seconds * 1000);
            let condition =
                json!({ "type": "Ready", "status": ready, "lastTransitionTime": since });
            let machine = json!({
                "apiVersion": "v1", "kind": "Node", "metadata": { "name": "n1" },
                "status": { "conditions": [condition] },
            });
            bench.server.put_at("/api/v1/nodes/n1", machine);
            let is_replaced = is_replaced(&bench, "kubernetes.io/hostname").await;
            assert_eq!(is_replaced, is_lost, "{ready} for {seconds} s");
        }
    });
}

#[test]
fn a_volume_goes_with_the_one_machine_that_had_it_and_not_with_a_zone() {
    run(async |bench| {
        bench.declare(&three());
        assert!(is_replaced(&bench, "topology.topolvm.io/node").await);
        assert!(!is_replaced(&bench, "topology.ebs.csi.aws.com/zone").await);
    });
}
