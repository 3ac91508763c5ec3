//! What becomes of pods: who is restarted although nobody changed its template, and who is not.

use axum::http::StatusCode;

use super::*;
use crate::platform::RunningNode;

fn pod(name: &str, status: &Value) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": { "name": name, "namespace": "shop", "labels": ours() }, "status": status,
    })
}

/// Of a pod whose broker runs, or has ended while another container runs.
fn status(is_running: bool) -> Value {
    let broker = if is_running { json!({ "running": {} }) } else { json!({ "terminated": {} }) };
    json!({ "containerStatuses": [
        { "name": "agent", "state": { "running": {} } },
        { "name": "broker", "state": broker },
    ]})
}

/// The brokers, of three, whose pods are to be restarted by what is written on them.
fn asked(bench: &Bench) -> Vec<i32> {
    let is_asked = |id: &i32| {
        let pod = bench.server.object(Watched::Pod, &format!("demo-{id}"));
        !pod.expect("it is there")["metadata"]["annotations"]["klamm.io/restart"].is_null()
    };
    (0..3).filter(is_asked).collect()
}

/// `kubectl set env statefulset/demo`, or a webhook that puts a container beside ours.
#[test]
fn what_others_add_to_the_template_stays_and_is_rolled_out() {
    run(async |mut bench| {
        bench.declare(&three());
        bench.settle().await;
        let mut set = bench.server.take(Watched::StatefulSet, "demo").expect("it is there");
        let variables = &mut set["spec"]["template"]["spec"]["containers"][0]["env"];
        variables.as_array_mut().expect("a list").push(json!({ "name": "ADDED", "value": "yes" }));
        set["status"] = json!({ "updateRevision": "new" });
        bench.server.put(Watched::StatefulSet, set);
        let mut old = pod("demo-1", &json!({}));
        old["metadata"]["labels"]["controller-revision-hash"] = json!("old");
        bench.server.put(Watched::Pod, old);
        let before = bench.server.writes().len();
        bench.settle().await;
        let mut writes = bench.server.writes().split_off(before);
        writes.retain(|it| !it.ends_with("/status"));
        assert_eq!(writes, ["DELETE /api/v1/namespaces/shop/pods/demo-1"]);
    });
}

#[test]
fn what_a_webhook_writes_in_our_place_is_not_fought_over() {
    run(async |mut bench| {
        bench.server.mirror_images();
        bench.declare(&with(json!({ "image": "klamm:1" })));
        bench.settle().await;
        let set = bench.server.object(Watched::StatefulSet, "demo").expect("it is there");
        assert_eq!(set["spec"]["template"]["spec"]["containers"][0]["image"], "mirror/klamm:1");
        assert_eq!(bench.condition("UpgradeAvailable"), "");
    });
}

/// Brokers read at their start what they tell clients.
#[test]
fn who_tells_clients_an_address_that_is_another_now_is_restarted() {
    run(async |mut bench| {
        let far = json!({ "name": "far", "port": 9094, "type": "LoadBalancer" });
        let mut named = far.clone();
        named["advertisedHost"] = json!("broker-{id}.example.org");
        let has_address = |bench: &Bench, id: i32, ip: &str| {
            let name = format!("demo-far-{id}");
            let mut service = bench.server.take(Watched::Service, &name).expect("it is there");
            service["status"] = json!({ "loadBalancer": { "ingress": [{ "ip": ip }] } });
            bench.server.put(Watched::Service, service);
        };
        bench.declare(&with(json!({ "listeners": [far] })));
        bench.settle().await;
        (0..3).for_each(|id| has_address(&bench, id, &format!("192.0.2.{id}")));
        bench.settle().await;
        (0..3).for_each(|id| {
            bench.server.put(Watched::Pod, pod(&format!("demo-{id}"), &status(true)));
        });
        bench.settle().await;
        assert_eq!(asked(&bench), [0; 0]);
        has_address(&bench, 1, "192.0.2.9");
        bench.settle().await;
        assert_eq!(asked(&bench), [1]);
        bench.declare(&with(json!({ "listeners": [named] })));
        bench.settle().await;
        assert_eq!(asked(&bench), [0, 1, 2]);
    });
}

/// Its process looks by itself whether it is to serve again: without it there may be nobody who could let it go.
#[test]
fn a_broker_is_restarted_to_be_kept_stopped_and_not_to_serve_again() {
    run(async |mut bench| {
        bench.declare(&three());
        bench.settle().await;
        let fenced = json!({ "klamm.io/fence": "1" });
        for (annotations, restarted) in [(fenced, vec![1]), (json!({}), Vec::new())] {
            (0..3).for_each(|id| {
                bench.server.put(Watched::Pod, pod(&format!("demo-{id}"), &status(true)));
            });
            let mut cluster = resource("Cluster", "demo", &three());
            cluster["metadata"]["annotations"] = annotations;
            bench.server.put(Watched::Resource(Kind::Cluster), cluster);
            bench.settle().await;
            assert_eq!(asked(&bench), restarted);
        }
    });
}

/// Kubernetes may show a pod the file of before, while it is made.
#[test]
fn who_serves_although_it_is_fenced_is_restarted_once_more() {
    run(async |mut bench| {
        let mut cluster = resource("Cluster", "demo", &three());
        cluster["metadata"]["annotations"] = json!({ "klamm.io/fence": "1" });
        bench.server.put(Watched::Resource(Kind::Cluster), cluster);
        bench.settle().await;
        let node = |bench: &Bench, is_ready: &str| {
            let mut status = status(true);
            status["conditions"] = json!([{ "type": "Ready", "status": is_ready }]);
            bench.server.put(Watched::Pod, pod("demo-1", &status));
            bench.show();
            let running = bench.kubernetes.brokers(&bench.cluster()).expect("they were asked for");
            running.nodes[1].clone()
        };
        assert!(node(&bench, "True").is_outdated);
        assert!(node(&bench, "False").is_kept_stopped());
    });
}

#[test]
fn the_first_pod_of_a_set_can_go_as_the_last_can_and_none_between() {
    run(async |mut bench| {
        bench.declare(&with(json!({ "replicas": 4 })));
        bench.settle().await;
        for (pod, start, replicas) in [("demo-0", 1, 3), ("demo-2", 1, 3), ("demo-3", 1, 2)] {
            let node = RunningNode { pod: pod.to_owned(), ..RunningNode::default() };
            let taken = bench.kubernetes.take_node_away(&bench.cluster(), &node).await;
            assert_eq!(taken, Ok(()));
            bench.show();
            let set = bench.server.object(Watched::StatefulSet, "demo").expect("it is there");
            assert_eq!(set["spec"]["ordinals"]["start"], start, "{pod}");
            assert_eq!(set["spec"]["replicas"], replicas, "{pod}");
        }
    });
}

/// Pods that nobody declared would come and go.
#[test]
fn ordinals_that_are_far_away_are_refused_and_nobody_is_disturbed() {
    run(async |mut bench| {
        let pods = |bench: &Bench| {
            let set = bench.server.object(Watched::StatefulSet, "demo").expect("it is there");
            (set["spec"]["ordinals"]["start"].clone(), set["spec"]["replicas"].clone())
        };
        bench.declare(&three());
        bench.settle().await;
        bench.declare(&with(json!({ "ordinals": { "start": 4 } })));
        bench.settle().await;
        assert_eq!(pods(&bench), (json!(0), json!(3)));
        let ready = bench.condition("Ready");
        assert!(ready.starts_with("False InvalidSpec ordinals.start: 4"), "{ready}");
        assert!(ready.ends_with("hint: use 0 to 3"), "{ready}");
        // Who is there stays until it has left.
        bench.declare(&with(json!({ "ordinals": { "start": 3 } })));
        bench.settle().await;
        assert_eq!(pods(&bench), (json!(0), json!(6)));
    });
}

/// Three are there until one has left: with the settings of three, all would be restarted, and then again.
#[test]
fn two_brokers_that_change_places_are_not_taken_for_three() {
    run(async |mut bench| {
        let seen = |bench: &Bench| {
            let set = bench.server.object(Watched::StatefulSet, "demo").expect("it is there");
            let notes = &set["spec"]["template"]["metadata"]["annotations"];
            (set["spec"]["replicas"].clone(), notes["klamm.io/settings"].clone())
        };
        let declared = |start: i32, replicas: i32| {
            with(json!({ "replicas": replicas, "ordinals": { "start": start } }))
        };
        bench.declare(&declared(0, 2));
        bench.settle().await;
        let (_, of_two) = seen(&bench);
        bench.declare(&declared(1, 2));
        bench.settle().await;
        assert_eq!(seen(&bench), (json!(3), of_two.clone()));
        bench.declare(&declared(0, 3));
        bench.settle().await;
        let (_, of_three) = seen(&bench);
        assert_ne!(of_three, of_two);
        // Until it has left there are three, and they may stay.
        bench.declare(&declared(1, 2));
        bench.settle().await;
        assert_eq!(seen(&bench), (json!(3), of_three));
    });
}

/// Neither is anything lost with it, nor is there anything to wait for.
#[test]
fn a_volume_that_was_never_made_is_not_lost() {
    run(async |mut bench| {
        bench.declare(&three());
        bench.settle().await;
        for (why, is_stuck) in [
            ("pod has unbound immediate PersistentVolumeClaims", false),
            ("1 node(s) didn't match PersistentVolume's node affinity", true),
            ("1 node(s) had volume node affinity conflict", true),
        ] {
            let unplaced = json!({
                "type": "PodScheduled", "status": "False", "lastTransitionTime": "2020-01-01T00:00:00Z",
                "message": format!("0/3 nodes are available: {why}."),
            });
            bench.server.put(Watched::Pod, pod("demo-0", &json!({ "conditions": [unplaced] })));
            bench.show();
            let running = bench.kubernetes.brokers(&bench.cluster()).expect("they were asked for");
            assert_eq!(running.nodes[0].stuck.is_some(), is_stuck, "{why}");
        }
    });
}

/// Kubernetes keeps it as long as the pod is there, also while a container ends and is started again.
#[test]
fn nobody_ends_a_pod_that_still_has_the_volume_that_somebody_has_deleted() {
    run(async |mut bench| {
        bench.declare(&three());
        bench.settle().await;
        let deleted = json!({
            "name": "data-demo-0", "namespace": "shop", "labels": ours(),
            "deletionTimestamp": "2026-01-01T00:00:00Z",
        });
        let claim =
            json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": deleted });
        bench.server.put(Watched::Claim, claim);
        let unplaced = json!([{ "type": "PodScheduled", "status": "False" }]);
        for (machine, conditions, waits) in
            [(json!("n1"), json!([]), false), (Value::Null, unplaced, true)]
        {
            let mut pod = pod("demo-0", &status(false));
            pod["spec"]["nodeName"] = machine;
            pod["status"]["conditions"] = conditions;
            bench.server.put(Watched::Pod, pod);
            bench.show();
            let running = bench.kubernetes.brokers(&bench.cluster()).expect("they were asked for");
            let node = &running.nodes[0];
            assert_eq!((node.is_outdated, node.is_losing_volume), (waits, !waits));
        }
    });
}

#[test]
fn a_template_that_the_api_server_refuses_is_its_owners_to_mend() {
    run(async |mut bench| {
        bench.server.refuse(StatusCode::UNPROCESSABLE_ENTITY, &["statefulsets"]);
        bench.declare(&three());
        bench.settle().await;
        let ready = bench.condition("Ready");
        assert!(
            ready.starts_with("False InvalidSpec StatefulSet demo: that is refused"),
            "{ready}"
        );
    });
}

#[test]
fn pods_that_go_while_their_broker_runs_are_counted() {
    run(async |mut bench| {
        bench.declare(&three());
        bench.settle().await;
        for (is_running, forced) in [(false, 0), (true, 1)] {
            let gone = pod("demo-1", &status(is_running));
            bench.kubernetes.note_gone(Watched::Pod, &gone);
            assert_eq!(bench.kubernetes.counts.forced_deletes.get(), forced);
        }
    });
}

#[test]
fn each_out_of_memory_kill_is_one_warning() {
    run(async |bench| {
        let ended = |reason: &str, at: &str| json!({ "terminated": { "reason": reason, "finishedAt": at } });
        let running = || json!({ "running": {} });
        for (state, last, is_new) in [
            (running(), json!({}), false),
            (ended("OOMKilled", "1"), json!({}), true),
            (running(), ended("OOMKilled", "1"), false),
            (running(), ended("OOMKilled", "2"), true),
            (ended("Completed", "3"), ended("OOMKilled", "2"), false),
        ] {
            let broker = json!({ "name": "broker", "state": state, "lastState": last });
            let pod = pod("demo-0", &json!({ "containerStatuses": [broker] }));
            let warning = bench.kubernetes.oom_warning(&pod);
            let warning = warning.as_ref().map(|it| (it.is_warning, &*it.reason, &*it.about.name));
            assert_eq!(warning, is_new.then_some((true, "OutOfMemory", "demo")), "{pod}");
            bench.server.put(Watched::Pod, pod);
            bench.show();
        }
    });
}

#[test]
fn only_new_clusters_inherit_the_operators_pull_secrets() {
    run(async |mut bench| {
        let with_secret = |server: ApiServer| {
            Bench::with_pull_secrets("klamm:1", server, vec!["registry".to_owned()])
        };
        let inherited = |bench: &Bench| {
            bench.server.object(Watched::StatefulSet, "demo").expect("the set")["spec"]
                .to_string()
                .contains("registry")
        };
        bench.declare(&three());
        bench.settle().await;
        for (mut bench, expected) in
            [(with_secret(bench.server.clone()), false), (with_secret(ApiServer::default()), true)]
        {
            bench.declare(&three());
            bench.settle().await;
            assert_eq!(inherited(&bench), expected);
        }
    });
}

#[test]
fn a_missing_rack_and_a_reserved_volume_name_are_reported() {
    run(async |mut bench| {
        bench.declare(&with(json!({ "rack": {} })));
        bench.settle().await;
        bench.server.put(Watched::Pod, pod("demo-0", &status(true)));
        bench.settle().await;
        assert!(bench.condition("RackUnknown").contains("demo-0 has no label"));
        bench.declare(&with(json!({ "template": { "volumes": [{ "name": "data" }] } })));
        bench.settle().await;
        assert!(bench.condition("Stalled").ends_with("the name data is reserved"));
    });
}
