//! Tests of which pods are restarted or removed, including restarts without a template change.

use axum::http::StatusCode;

use super::*;
use crate::platform::RunningNode;

fn pod(name: &str, status: &Value) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": { "name": name, "namespace": "shop", "labels": managed_labels() }, "status": status,
    })
}

/// Returns the status of a pod whose broker is running or terminated, next to a running sidecar.
fn status(is_running: bool) -> Value {
    let broker = if is_running { json!({ "running": {} }) } else { json!({ "terminated": {} }) };
    json!({ "containerStatuses": [
        { "name": "agent", "state": { "running": {} } },
        { "name": "broker", "state": broker },
    ]})
}

/// Returns the IDs of the three brokers whose pods have the restart annotation.
fn restart_requested(fixture: &Fixture) -> Vec<i32> {
    let is_annotated = |id: &i32| {
        let pod = fixture.server.object(WatchedKind::Pod, &format!("demo-{id}"));
        !pod.expect("the object exists")["metadata"]["annotations"]["klamm.io/restart"].is_null()
    };
    (0..3).filter(is_annotated).collect()
}

/// As after `kubectl set env statefulset/demo`, or with a webhook that injects a sidecar.
#[test]
fn template_changes_by_other_managers_are_kept_and_rolled_out() {
    run(async |mut fixture| {
        fixture.declare(&three_brokers());
        fixture.settle().await;
        let mut set =
            fixture.server.remove(WatchedKind::StatefulSet, "demo").expect("the object exists");
        let variables = &mut set["spec"]["template"]["spec"]["containers"][0]["env"];
        variables
            .as_array_mut()
            .expect("env is a list")
            .push(json!({ "name": "ADDED", "value": "yes" }));
        set["status"] = json!({ "updateRevision": "new" });
        fixture.server.put(WatchedKind::StatefulSet, set);
        let mut old = pod("demo-1", &json!({}));
        old["metadata"]["labels"]["controller-revision-hash"] = json!("old");
        fixture.server.put(WatchedKind::Pod, old);
        let before = fixture.server.writes().len();
        fixture.settle().await;
        let mut writes = fixture.server.writes().split_off(before);
        writes.retain(|it| !it.ends_with("/status"));
        assert_eq!(writes, ["DELETE /api/v1/namespaces/shop/pods/demo-1"]);
    });
}

#[test]
fn changes_by_a_mutating_webhook_are_not_reverted() {
    run(async |mut fixture| {
        fixture.server.mirror_images();
        fixture.declare(&spec_with(json!({ "image": "klamm:1" })));
        fixture.settle().await;
        let set =
            fixture.server.object(WatchedKind::StatefulSet, "demo").expect("the object exists");
        assert_eq!(set["spec"]["template"]["spec"]["containers"][0]["image"], "mirror/klamm:1");
        assert_eq!(fixture.condition("UpgradeAvailable"), "");
    });
}

/// Brokers read their advertised listeners only at startup.
#[test]
fn broker_is_restarted_when_its_advertised_address_changes() {
    run(async |mut fixture| {
        let external = json!({ "name": "far", "port": 9094, "type": "LoadBalancer" });
        let mut with_host = external.clone();
        with_host["advertisedHost"] = json!("broker-{id}.example.org");
        let assign_address = |fixture: &Fixture, id: i32, ip: &str| {
            let name = format!("demo-far-{id}");
            let mut service =
                fixture.server.remove(WatchedKind::Service, &name).expect("the object exists");
            service["status"] = json!({ "loadBalancer": { "ingress": [{ "ip": ip }] } });
            fixture.server.put(WatchedKind::Service, service);
        };
        fixture.declare(&spec_with(json!({ "listeners": [external] })));
        fixture.settle().await;
        (0..3).for_each(|id| assign_address(&fixture, id, &format!("192.0.2.{id}")));
        fixture.settle().await;
        (0..3).for_each(|id| {
            fixture.server.put(WatchedKind::Pod, pod(&format!("demo-{id}"), &status(true)));
        });
        fixture.settle().await;
        assert_eq!(restart_requested(&fixture), [0; 0]);
        assign_address(&fixture, 1, "192.0.2.9");
        fixture.settle().await;
        assert_eq!(restart_requested(&fixture), [1]);
        fixture.declare(&spec_with(json!({ "listeners": [with_host] })));
        fixture.settle().await;
        assert_eq!(restart_requested(&fixture), [0, 1, 2]);
    });
}

/// The process detects unfencing by itself, because without it there may be no quorum to grant a
/// lease.
#[test]
fn fencing_restarts_a_broker_and_unfencing_does_not() {
    run(async |mut fixture| {
        fixture.declare(&three_brokers());
        fixture.settle().await;
        let fenced = json!({ "klamm.io/fence": "1" });
        for (annotations, restarted) in [(fenced, vec![1]), (json!({}), Vec::new())] {
            (0..3).for_each(|id| {
                fixture.server.put(WatchedKind::Pod, pod(&format!("demo-{id}"), &status(true)));
            });
            let mut cluster = resource("Cluster", "demo", &three_brokers());
            cluster["metadata"]["annotations"] = annotations;
            fixture.server.put(WatchedKind::Resource(Kind::Cluster), cluster);
            fixture.settle().await;
            assert_eq!(restart_requested(&fixture), restarted);
        }
    });
}

/// The kubelet may mount the previous version of the file into a new pod.
#[test]
fn fenced_broker_that_is_ready_is_restarted_again() {
    run(async |mut fixture| {
        let mut cluster = resource("Cluster", "demo", &three_brokers());
        cluster["metadata"]["annotations"] = json!({ "klamm.io/fence": "1" });
        fixture.server.put(WatchedKind::Resource(Kind::Cluster), cluster);
        fixture.settle().await;
        let node = |fixture: &Fixture, is_ready: &str| {
            let mut status = status(true);
            status["conditions"] = json!([{ "type": "Ready", "status": is_ready }]);
            fixture.server.put(WatchedKind::Pod, pod("demo-1", &status));
            fixture.sync_cache();
            let running =
                fixture.kubernetes.brokers(&fixture.cluster()).expect("the brokers exist");
            running.nodes[1].clone()
        };
        assert!(node(&fixture, "True").is_outdated);
        assert!(node(&fixture, "False").is_fenced_and_stopped());
    });
}

#[test]
fn only_the_first_or_last_pod_of_a_stateful_set_can_be_removed() {
    run(async |mut fixture| {
        fixture.declare(&spec_with(json!({ "replicas": 4 })));
        fixture.settle().await;
        for (pod, start, replicas) in [("demo-0", 1, 3), ("demo-2", 1, 3), ("demo-3", 1, 2)] {
            let node = RunningNode { pod: pod.to_owned(), ..RunningNode::default() };
            let result = fixture.kubernetes.remove_node(&fixture.cluster(), &node).await;
            assert_eq!(result, Ok(()));
            fixture.sync_cache();
            let set =
                fixture.server.object(WatchedKind::StatefulSet, "demo").expect("the object exists");
            assert_eq!(set["spec"]["ordinals"]["start"], start, "{pod}");
            assert_eq!(set["spec"]["replicas"], replicas, "{pod}");
        }
    });
}

/// Filling the gap would create and then remove pods that were never declared.
#[test]
fn ordinal_range_with_a_gap_is_rejected_without_disruption() {
    run(async |mut fixture| {
        let pods = |fixture: &Fixture| {
            let set =
                fixture.server.object(WatchedKind::StatefulSet, "demo").expect("the object exists");
            (set["spec"]["ordinals"]["start"].clone(), set["spec"]["replicas"].clone())
        };
        fixture.declare(&three_brokers());
        fixture.settle().await;
        fixture.declare(&spec_with(json!({ "ordinals": { "start": 4 } })));
        fixture.settle().await;
        assert_eq!(pods(&fixture), (json!(0), json!(3)));
        let ready = fixture.condition("Ready");
        assert!(ready.starts_with("False InvalidSpec ordinals.start: 4"), "{ready}");
        assert!(ready.ends_with("hint: use 0 to 3"), "{ready}");
        // The existing pods stay until they are drained.
        fixture.declare(&spec_with(json!({ "ordinals": { "start": 3 } })));
        fixture.settle().await;
        assert_eq!(pods(&fixture), (json!(0), json!(6)));
    });
}

/// Three brokers exist until one is removed. Switching to the defaults for three would restart all
/// of them twice.
#[test]
fn ordinal_shift_of_two_brokers_keeps_the_replication_defaults() {
    run(async |mut fixture| {
        let replicas_and_hash = |fixture: &Fixture| {
            let set =
                fixture.server.object(WatchedKind::StatefulSet, "demo").expect("the object exists");
            let annotations = &set["spec"]["template"]["metadata"]["annotations"];
            (set["spec"]["replicas"].clone(), annotations["klamm.io/settings"].clone())
        };
        let declared = |start: i32, replicas: i32| {
            spec_with(json!({ "replicas": replicas, "ordinals": { "start": start } }))
        };
        fixture.declare(&declared(0, 2));
        fixture.settle().await;
        let (_, hash_of_two) = replicas_and_hash(&fixture);
        fixture.declare(&declared(1, 2));
        fixture.settle().await;
        assert_eq!(replicas_and_hash(&fixture), (json!(3), hash_of_two.clone()));
        fixture.declare(&declared(0, 3));
        fixture.settle().await;
        let (_, hash_of_three) = replicas_and_hash(&fixture);
        assert_ne!(hash_of_three, hash_of_two);
        // Three brokers exist until one is removed, and the scale-down may be cancelled.
        fixture.declare(&declared(1, 2));
        fixture.settle().await;
        assert_eq!(replicas_and_hash(&fixture), (json!(3), hash_of_three));
    });
}

/// Such a volume holds no data, and there is no node to wait for.
#[test]
fn unbound_claim_does_not_count_as_a_lost_volume() {
    run(async |mut fixture| {
        fixture.declare(&three_brokers());
        fixture.settle().await;
        for (message, is_stuck) in [
            ("pod has unbound immediate PersistentVolumeClaims", false),
            ("1 node(s) didn't match PersistentVolume's node affinity", true),
            ("1 node(s) had volume node affinity conflict", true),
        ] {
            let unschedulable = json!({
                "type": "PodScheduled", "status": "False", "lastTransitionTime": "2020-01-01T00:00:00Z",
                "message": format!("0/3 nodes are available: {message}."),
            });
            fixture
                .server
                .put(WatchedKind::Pod, pod("demo-0", &json!({ "conditions": [unschedulable] })));
            fixture.sync_cache();
            let running =
                fixture.kubernetes.brokers(&fixture.cluster()).expect("the brokers exist");
            assert_eq!(running.nodes[0].stuck_for.is_some(), is_stuck, "{message}");
        }
    });
}

/// Kubernetes keeps the volume as long as the pod exists, even across container restarts.
#[test]
fn pod_that_still_mounts_a_deleted_claim_is_not_restarted() {
    run(async |mut fixture| {
        fixture.declare(&three_brokers());
        fixture.settle().await;
        let deleted = json!({
            "name": "data-demo-0", "namespace": "shop", "labels": managed_labels(),
            "deletionTimestamp": "2026-01-01T00:00:00Z",
        });
        let claim =
            json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": deleted });
        fixture.server.put(WatchedKind::Claim, claim);
        let unschedulable = json!([{ "type": "PodScheduled", "status": "False" }]);
        for (kube_node, conditions, is_pending) in
            [(json!("n1"), json!([]), false), (Value::Null, unschedulable, true)]
        {
            let mut pod = pod("demo-0", &status(false));
            pod["spec"]["nodeName"] = kube_node;
            pod["status"]["conditions"] = conditions;
            fixture.server.put(WatchedKind::Pod, pod);
            fixture.sync_cache();
            let running =
                fixture.kubernetes.brokers(&fixture.cluster()).expect("the brokers exist");
            let node = &running.nodes[0];
            assert_eq!((node.is_outdated, node.is_losing_volume()), (is_pending, !is_pending));
            fixture.settle().await;
            assert_eq!(fixture.condition("VolumeAtRisk").contains("data-demo-0"), !is_pending);
        }
    });
}

#[test]
fn template_rejected_by_the_api_server_is_an_invalid_spec() {
    run(async |mut fixture| {
        fixture.server.reject(StatusCode::UNPROCESSABLE_ENTITY, &["statefulsets"]);
        fixture.declare(&three_brokers());
        fixture.settle().await;
        let ready = fixture.condition("Ready");
        assert!(
            ready.starts_with("False InvalidSpec StatefulSet demo: that is refused"),
            "{ready}"
        );
    });
}

#[test]
fn force_deleted_pods_are_counted() {
    run(async |mut fixture| {
        fixture.declare(&three_brokers());
        fixture.settle().await;
        for (is_running, forced) in [(false, 0), (true, 1)] {
            let deleted = dynamic(WatchedKind::Pod, pod("demo-1", &status(is_running)));
            fixture.kubernetes.on_deleted(WatchedKind::Pod, &deleted);
            assert_eq!(fixture.kubernetes.stats.forced_deletes.get(), forced);
        }
    });
}

#[test]
fn each_out_of_memory_kill_is_one_warning() {
    let terminated = |reason: &str, minute: u8| json!({ "terminated": { "reason": reason, "finishedAt": format!("2026-01-01T00:0{minute}:00Z") } });
    let running = || json!({ "running": {} });
    let mut before = Default::default();
    for (state, last, is_new) in [
        (running(), json!({}), false),
        (terminated("OOMKilled", 1), json!({}), true),
        (running(), terminated("OOMKilled", 1), false),
        (running(), terminated("OOMKilled", 2), true),
        (terminated("Completed", 3), terminated("OOMKilled", 2), false),
    ] {
        let broker = json!({ "name": "broker", "state": state, "lastState": last });
        let after =
            serde_json::from_value(pod("demo-0", &json!({ "containerStatuses": [broker] })))
                .unwrap();
        let warning = crate::kubernetes::oom_warning(&before, &after);
        let warning = warning.as_ref().map(|it| (it.is_warning, &*it.reason, &*it.regarding.name));
        assert_eq!(warning, is_new.then_some((true, "OutOfMemory", "demo")), "{broker}");
        before = after;
    }
}

/// Taken for absent, the StatefulSet would get the operator's image, and its stopped pod would be deleted.
#[test]
fn an_object_that_cannot_be_parsed_holds_up_only_its_own_cluster() {
    run(async |mut fixture| {
        fixture.declare(&three_brokers());
        fixture.settle().await;
        let mut outdated = pod("demo-1", &status(false));
        outdated["metadata"]["annotations"] = json!({ "klamm.io/restart": "asked" });
        fixture.server.put(WatchedKind::Pod, outdated);
        let mut set = fixture.server.object(WatchedKind::StatefulSet, "demo").unwrap();
        set["status"] = json!({ "readyReplicas": "some" });
        fixture.server.put(WatchedKind::StatefulSet, set.clone());
        let mut upgraded = Fixture::new("klamm:2", fixture.server.clone());
        let before = fixture.server.writes().len();
        upgraded.settle().await;
        let writes = fixture.server.writes().split_off(before);
        assert!(writes.iter().all(|it| it.ends_with("/status")), "{writes:?}");
        let ready = upgraded.condition("Ready");
        assert!(ready.contains("cannot parse StatefulSet shop/demo"), "{ready}");

        let other = serde_json::from_value(resource("Cluster", "other", &three_brokers())).unwrap();
        assert_eq!(upgraded.kubernetes.run_brokers(&other).await, Ok(()));

        set["status"] = json!({});
        fixture.server.put(WatchedKind::StatefulSet, set);
        upgraded.settle().await;
        assert_eq!(fixture.server.object(WatchedKind::Pod, "demo-1"), None);
    });
}

#[test]
fn only_new_clusters_inherit_the_operators_pull_secrets() {
    run(async |mut fixture| {
        let with_secret = |server: ApiServer| {
            Fixture::with_pull_secrets("klamm:1", server, vec!["registry".to_owned()])
        };
        let inherited = |fixture: &Fixture| {
            fixture.server.object(WatchedKind::StatefulSet, "demo").expect("the set")["spec"]
                .to_string()
                .contains("registry")
        };
        fixture.declare(&three_brokers());
        fixture.settle().await;
        for (mut fixture, expected) in [
            (with_secret(fixture.server.clone()), false),
            (with_secret(ApiServer::default()), true),
        ] {
            fixture.declare(&three_brokers());
            fixture.settle().await;
            assert_eq!(inherited(&fixture), expected);
        }
    });
}

#[test]
fn a_missing_rack_and_a_reserved_volume_name_are_reported() {
    run(async |mut fixture| {
        fixture.declare(&spec_with(json!({ "rack": {} })));
        fixture.settle().await;
        fixture.server.put(WatchedKind::Pod, pod("demo-0", &status(true)));
        fixture.settle().await;
        assert!(fixture.condition("RackUnknown").contains("demo-0 has no label"));
        fixture.declare(&spec_with(json!({ "template": { "volumes": [{ "name": "data" }] } })));
        fixture.settle().await;
        assert!(fixture.condition("Stalled").ends_with("the name data is reserved"));
    });
}

#[test]
fn brokers_that_share_a_node_are_reported() {
    run(async |mut fixture| {
        fixture.declare(&three_brokers());
        for (hosts, is_shared) in [(["a", "b", "b"], true), (["a", "b", "c"], false)] {
            for (id, host) in hosts.iter().enumerate() {
                let mut pod = pod(&format!("demo-{id}"), &status(true));
                pod["spec"]["nodeName"] = json!(host);
                fixture.server.put(WatchedKind::Pod, pod);
            }
            fixture.settle().await;
            let condition = fixture.condition("NodeShared");
            assert_eq!(
                condition.contains("2 of 3 brokers run on node b"),
                is_shared,
                "{condition}"
            );
        }
    });
}

/// The brokers of this fixture never respond, so their feature levels are unknown.
#[test]
fn new_image_reaches_no_template_until_the_levels_are_known_or_the_brokers_stop() {
    run(async |mut fixture| {
        let template_image = |fixture: &Fixture| {
            let set =
                fixture.server.object(WatchedKind::StatefulSet, "demo").expect("the set exists");
            set["spec"]["template"]["spec"]["containers"][0]["image"].clone()
        };
        fixture.declare(&three_brokers());
        fixture.settle().await;
        for id in 0..3 {
            let mut ready = pod(&format!("demo-{id}"), &status(true));
            ready["status"]["conditions"] = json!([{ "type": "Ready", "status": "True" }]);
            // A webhook has rewritten the name of the image.
            ready["spec"] =
                json!({ "containers": [{ "name": "broker", "image": "mirror/klamm:1" }] });
            fixture.server.put(WatchedKind::Pod, ready);
        }
        fixture.settle().await;
        let ready = fixture.condition("Ready");
        assert!(!ready.contains("FeatureLevelsUnknown"), "{ready}");

        let before = fixture.server.writes().len();
        fixture.declare(&spec_with(json!({ "image": "klamm:2" })));
        fixture.settle().await;
        let ready = fixture.condition("Ready");
        assert!(ready.starts_with("False FeatureLevelsUnknown"), "{ready}");
        let writes = fixture.server.writes().split_off(before);
        assert!(
            !writes.iter().any(|it| it.contains("/statefulsets/") || it.starts_with("DELETE")),
            "{writes:#?}"
        );
        assert_eq!(template_image(&fixture), "klamm:1");

        fixture.declare(&spec_with(json!({ "image": "klamm:2", "hibernated": true })));
        fixture.settle().await;
        assert_eq!(template_image(&fixture), "klamm:2");
    });
}
