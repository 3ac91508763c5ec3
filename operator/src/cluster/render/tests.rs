//! Tests of rendering: snapshots, determinism, and which changes restart brokers.

use crds::cluster::{ListenerType, NodePool, PoolRoles};
use crds::{Cluster, ClusterSpec};
use serde_json::{Value, json};

use super::{
    FENCE_ANNOTATION, RENDERED_ANNOTATION, RenderInputs, SETTINGS_ANNOTATION, nodes, render,
};

fn cluster(spec: &Value) -> Cluster {
    let text = json!({
        "apiVersion": crds::API_VERSION,
        "kind": "Cluster",
        "metadata": { "name": "demo", "namespace": "shop", "uid": "u-1" },
        "spec": spec,
    });
    serde_json::from_value(text).expect("the Cluster is valid")
}

fn default_inputs() -> RenderInputs {
    RenderInputs {
        cluster_id: "c3Rvcm0tb2YtYnJva2Vycw".to_owned(),
        image: "klamm:1".to_owned(),
        operator_namespace: "klamm-system".to_owned(),
        ..RenderInputs::default()
    }
}

fn three_brokers() -> Cluster {
    cluster(&json!({ "replicas": 3, "storage": { "size": "10Gi" } }))
}

fn render_json(cluster: &Cluster, inputs: &RenderInputs) -> Vec<Value> {
    render(cluster, inputs).objects.iter().map(|it| json!(it)).collect()
}

fn find<'a>(objects: &'a [Value], kind: &str, name: &str) -> &'a Value {
    let is_match = |it: &&Value| it["kind"] == kind && it["metadata"]["name"] == name;
    objects.iter().find(is_match).unwrap_or_else(|| panic!("no {kind} {name}"))
}

fn config_hash(cluster: &Cluster, inputs: &RenderInputs) -> String {
    let objects = render_json(cluster, inputs);
    let set = find(&objects, "StatefulSet", "demo");
    let annotations = &set["spec"]["template"]["metadata"]["annotations"];
    annotations[SETTINGS_ANNOTATION].as_str().expect("the hash is set").to_owned()
}

/// A snapshot of all objects of a minimal Cluster. `UPDATE_EXPECT=1` regenerates it.
#[test]
fn minimal_cluster_matches_the_snapshot() {
    let objects = render_json(&three_brokers(), &default_inputs());
    let text: Vec<String> = objects
        .iter()
        .map(|it| serde_json::to_string_pretty(it).expect("the object serializes"))
        .collect();
    expect_test::expect_file!["snapshots/three.json"].assert_eq(&(text.join("\n") + "\n"));
}

/// Otherwise, an operator upgrade would restart every broker. The file holds the pod template,
/// including its configuration hash, that the version in `e2e/previous/commit` rendered for the
/// same Cluster. It is never regenerated.
#[test]
fn pod_template_is_identical_to_the_previous_version() {
    let objects = render_json(&three_brokers(), &default_inputs());
    let pod = &find(&objects, "StatefulSet", "demo")["spec"]["template"];
    let text = serde_json::to_string_pretty(pod).expect("the object serializes") + "\n";
    assert_eq!(text, include_str!("snapshots/previous-pod.json"));
}

#[test]
fn a_new_voter_is_told_of_a_node_that_runs() {
    let pool = |name, id| json!({ "name": name, "replicas": 1, "firstId": id });
    let spec =
        json!({ "nodePools": [pool("new", 0), pool("old", 100)], "storage": { "size": "1Gi" } });
    for (state_of_voter, lists_old) in [("Starting", true), ("Ready", false)] {
        let brokers =
            json!([{ "id": 0, "state": state_of_voter }, { "id": 100, "state": "Leaving" }]);
        let mut cluster = cluster(&spec);
        cluster.status =
            serde_json::from_value(json!({ "brokers": brokers })).expect("it is a status");
        let objects = render_json(&cluster, &RenderInputs { is_formed: true, ..default_inputs() });
        let files = &find(&objects, "ConfigMap", "demo-brokers")["data"];
        let file = files["demo-new-0.properties"].to_string();
        assert_eq!(file.contains(",100@"), lists_old, "{file}");
    }
}

#[test]
fn rendering_is_deterministic() {
    assert_eq!(
        render(&three_brokers(), &default_inputs()),
        render(&three_brokers(), &default_inputs())
    );
}

#[test]
fn each_node_has_a_valid_properties_file() {
    let objects = render_json(&three_brokers(), &default_inputs());
    let files = &find(&objects, "ConfigMap", "demo-brokers")["data"];
    for (id, name) in ["demo-0", "demo-1", "demo-2"].iter().enumerate() {
        let text = files[format!("{name}.properties")].as_str().expect("the file exists");
        let properties = config::properties::parse(text).expect("the file parses");
        let settings = config::Settings::resolve(properties).expect("the configuration is valid");
        assert_eq!(settings.broker.node_id, i32::try_from(id).unwrap_or(-1));
        assert_eq!(settings.broker.controller_quorum_voters.len(), 3);
    }
}

/// A change that does not affect a running broker must not restart it.
#[test]
fn only_static_settings_change_the_config_hash() {
    let before = config_hash(&three_brokers(), &default_inputs());
    let formed =
        RenderInputs { is_formed: true, cluster_id: "another".to_owned(), ..default_inputs() };
    assert_eq!(
        config_hash(&three_brokers(), &formed),
        before,
        "forming the cluster needs no restart"
    );
    let mut scaled = three_brokers();
    scaled.spec.replicas = Some(5);
    assert_eq!(config_hash(&scaled, &default_inputs()), before, "adding brokers needs no restart");
    let hash_with = |key: &str, value: &str| {
        let mut other = three_brokers();
        other.spec.config.insert(key.to_owned(), value.to_owned());
        config_hash(&other, &default_inputs())
    };
    assert_eq!(
        hash_with("log.retention.ms", "60000"),
        before,
        "a dynamic setting needs no restart"
    );
    assert_ne!(
        hash_with("auto.create.topics.enable", "false"),
        before,
        "a static setting needs a restart"
    );
}

/// Brokers would reject it as a cluster-wide default, which would block all later steps.
#[test]
fn per_broker_dynamic_settings_are_in_the_properties_files() {
    let mut declared = three_brokers();
    declared.spec.config = serde_json::from_value(json!({
        "follower.replication.throttled.rate": "1000000",
        "log.cleanup.policy": "compact, delete",
    }))
    .expect("settings");
    // The value must be in canonical form, or every reconcile would set it again.
    let dynamic: Vec<(String, String)> = super::dynamic_config(&declared).into_iter().collect();
    assert_eq!(dynamic, [("log.cleanup.policy".to_owned(), "compact,delete".to_owned())]);
    let objects = render_json(&declared, &default_inputs());
    let files = &find(&objects, "ConfigMap", "demo-brokers")["data"];
    let file = files["demo-0.properties"].as_str().expect("the file exists");
    assert!(file.contains("\nfollower.replication.throttled.rate=1000000\n"), "{file}");
    assert!(!file.contains("log.cleanup.policy"), "{file}");
}

#[test]
fn brokers_of_a_formed_cluster_always_join() {
    let formed = RenderInputs { is_formed: true, ..default_inputs() };
    let text = |inputs: &RenderInputs| {
        let objects = render_json(&three_brokers(), inputs);
        find(&objects, "ConfigMap", "demo-brokers")["data"]["demo-0.properties"].to_string()
    };
    assert!(text(&default_inputs()).contains("klamm.formation=initial"));
    assert!(text(&formed).contains("klamm.formation=join"));
}

#[test]
fn existing_claim_templates_are_preserved() {
    let claims = json!([{ "metadata": { "name": "data" }, "spec": { "old": true } }]);
    let old = RenderInputs {
        claim_templates: [("demo".to_owned(), claims.clone())].into(),
        ..default_inputs()
    };
    let objects = render_json(&three_brokers(), &old);
    assert_eq!(find(&objects, "StatefulSet", "demo")["spec"]["volumeClaimTemplates"], claims);
}

#[test]
fn pools_have_separate_ids_and_controllers_are_preferred_as_voters() {
    let pool = |name: &str, replicas, first_id, roles| NodePool {
        name: name.to_owned(),
        replicas,
        first_id,
        ordinals: None,
        roles,
        template: None,
        storage: None,
    };
    let mut spec: ClusterSpec = three_brokers().spec;
    spec.replicas = None;
    spec.node_pools = vec![
        pool("brokers", 2, 100, PoolRoles::Combined),
        pool("voters", 3, 0, PoolRoles::Controller),
    ];
    let nodes = nodes(&spec);
    let ids: Vec<(i32, bool)> = nodes.iter().map(|node| (node.id, node.is_voter)).collect();
    assert_eq!(ids, [(0, true), (1, true), (2, true), (100, false), (101, false)]);
    assert_eq!(nodes[3].pod("demo"), "demo-brokers-0");
}

/// Nodes removed from the low end of the range are no longer voters, and have no address or
/// Service.
#[test]
fn ordinals_can_start_above_zero() {
    let mut shifted = three_brokers();
    shifted.spec.ordinals = serde_json::from_value(json!({ "start": 2 })).ok();
    let objects = render_json(&shifted, &default_inputs());
    let set = &find(&objects, "StatefulSet", "demo")["spec"];
    assert_eq!((&set["ordinals"]["start"], &set["replicas"]), (&json!(2), &json!(3)));
    let files = &find(&objects, "ConfigMap", "demo-brokers")["data"];
    let names: Vec<&String> = files.as_object().expect("files").keys().collect();
    assert_eq!(names, ["demo-2.properties", "demo-3.properties", "demo-4.properties"]);
    let file = files["demo-4.properties"].as_str().expect("the file exists");
    assert!(file.contains("node.id=4\n") && file.contains("voters=2@demo-2."), "{file}");
    assert_eq!(
        config_hash(&shifted, &default_inputs()),
        config_hash(&three_brokers(), &default_inputs()),
        "shifting ordinals needs no restart"
    );
}

#[test]
fn openshift_assigns_user_and_group_ids() {
    let context = |inputs: &RenderInputs| {
        let objects = render_json(&three_brokers(), inputs);
        let set = find(&objects, "StatefulSet", "demo");
        set["spec"]["template"]["spec"]["securityContext"].clone()
    };
    let (openshift, kubernetes) = (
        context(&RenderInputs { is_openshift: true, ..default_inputs() }),
        context(&default_inputs()),
    );
    for key in ["runAsUser", "runAsGroup", "fsGroup"] {
        assert_eq!((&openshift[key], &kubernetes[key]), (&Value::Null, &json!(65_532)), "{key}");
    }
}

#[test]
fn only_the_fenced_broker_gets_the_fenced_setting() {
    let mut fenced = three_brokers();
    fenced.metadata.annotations = Some([(FENCE_ANNOTATION.to_owned(), "1".to_owned())].into());
    let objects = render_json(&fenced, &default_inputs());
    let files = &find(&objects, "ConfigMap", "demo-brokers")["data"];
    let is_fenced = |id: i32| {
        let file = files[format!("demo-{id}.properties")].as_str().expect("the file exists");
        file.contains("klamm.fenced=true\n")
    };
    assert_eq!([0, 1, 2].map(is_fenced), [false, true, false]);
    assert_eq!(
        config_hash(&fenced, &default_inputs()),
        config_hash(&three_brokers(), &default_inputs()),
        "the other brokers are not restarted"
    );
}

#[test]
fn initial_voter_count_is_always_odd() {
    for (replicas, voters) in [(1, 1), (2, 1), (3, 3), (4, 3), (8, 3), (9, 5), (50, 5)] {
        let mut spec = three_brokers().spec;
        spec.replicas = Some(replicas);
        let actual = nodes(&spec).iter().filter(|node| node.is_voter).count();
        assert_eq!(actual, voters, "{replicas} brokers");
    }
}

#[test]
fn stateful_set_waits_for_external_addresses() {
    let mut external = three_brokers();
    external.spec.listeners = serde_json::from_value(json!([
        { "name": "client", "port": 9092 },
        { "name": "far", "port": 9094, "type": "NodePort" },
    ]))
    .expect("listeners");
    assert_eq!(external.spec.listeners[1].type_, ListenerType::NodePort);
    let rendered = render(&external, &default_inputs());
    assert_eq!(rendered.pending_listeners, ["far"]);
    let objects = render_json(&external, &default_inputs());
    assert!(objects.iter().all(|it| it["kind"] != "StatefulSet"));
    find(&objects, "Service", "demo-far-2");

    for (host, advertised_host) in [(Some("10.0.0.1"), "10.0.0.1"), (None, "[${env:NODE_ADDRESS}]")]
    {
        let address = |id: i32| (("far".to_owned(), id), (host.map(str::to_owned), 30_000));
        let resolved =
            RenderInputs { external_addresses: (0..3).map(address).collect(), ..default_inputs() };
        let rendered = render(&external, &resolved);
        assert_eq!(rendered.pending_listeners, [""; 0]);
        let objects = render_json(&external, &resolved);
        let files = &find(&objects, "ConfigMap", "demo-brokers")["data"];
        let file = files["demo-1.properties"].as_str().expect("the file exists");
        assert!(file.contains(&format!("FAR://{advertised_host}:30000")), "{file}");
        // The pod substitutes its node's address.
        for address in ["10.0.0.7", "fd00::7"] {
            let pod = [("NODE_ADDRESS".to_owned(), address.to_owned())];
            let properties = config::sources::merge(file, pod, &[]).expect("the file parses");
            let settings =
                config::Settings::resolve(properties).expect("the configuration is valid");
            let advertised = settings.broker.advertised_listeners.iter().flatten();
            let listener = advertised.into_iter().find(|it| it.name == "FAR");
            let expected = if host.is_some() { "10.0.0.1" } else { address };
            assert_eq!(listener.map(|it| it.host.as_str()), Some(expected));
        }
    }
}

#[test]
fn rack_sets_the_broker_rack_and_a_topology_spread() {
    let mut with_rack = three_brokers();
    with_rack.spec.rack = serde_json::from_value(json!({})).ok();
    let objects = render_json(&with_rack, &default_inputs());
    let pod = &find(&objects, "StatefulSet", "demo")["spec"]["template"]["spec"];
    let spread = &pod["topologySpreadConstraints"][0];
    assert_eq!(spread["topologyKey"], "topology.kubernetes.io/zone");
    let variables = pod["containers"][0]["env"].as_array().expect("variables");
    let rack = variables
        .iter()
        .find(|it| it["name"] == "KLAMM_BROKER_RACK")
        .expect("the rack variable is set");
    let path = &rack["valueFrom"]["fieldRef"]["fieldPath"];
    assert_eq!(path, "metadata.labels['topology.kubernetes.io/zone']");
}

#[test]
fn services_are_rendered_while_pods_are_blocked() {
    let blocked =
        RenderInputs { blocked: Some("volumes are being removed".to_owned()), ..default_inputs() };
    let objects = render_json(&three_brokers(), &blocked);
    assert!(objects.iter().all(|it| it["kind"] != "StatefulSet"));
    find(&objects, "Service", "demo-bootstrap");
}

/// Only the hash shows that a field was removed from the rendered object.
#[test]
fn rendered_hash_changes_with_the_desired_object() {
    let rendered_hash = |cluster: &Cluster, inputs: &RenderInputs| {
        let objects = render_json(cluster, inputs);
        let set = find(&objects, "StatefulSet", "demo");
        set["metadata"]["annotations"][RENDERED_ANNOTATION]
            .as_str()
            .expect("the hash is set")
            .to_owned()
    };
    let before = rendered_hash(&three_brokers(), &default_inputs());
    let mut other = three_brokers();
    other.spec.template =
        serde_json::from_value(json!({ "nodeSelector": { "disk": "fast" } })).ok();
    assert!(other.spec.template.is_some());
    assert_ne!(rendered_hash(&other, &default_inputs()), before);
    // Fields that the API server adds to the claim templates do not affect the hash.
    let claims =
        json!([{ "metadata": { "name": "data" }, "spec": { "volumeMode": "Filesystem" } }]);
    let existing =
        RenderInputs { claim_templates: [("demo".to_owned(), claims)].into(), ..default_inputs() };
    assert_eq!(rendered_hash(&three_brokers(), &existing), before);
}

#[test]
fn storage_limit_follows_each_brokers_volume() {
    let mut larger = three_brokers();
    larger.spec.storage.size = crds::Quantity("100Gi".to_owned());
    let claims = json!([{ "spec": { "resources": { "requests": { "storage": "10Gi" } } } }]);
    let capacities = [("demo-1".to_owned(), crds::Quantity("20Gi".to_owned()))].into();
    let inputs = RenderInputs {
        claim_templates: [("demo".to_owned(), claims)].into(),
        capacities,
        ..default_inputs()
    };
    let objects = render_json(&larger, &inputs);
    let files = &find(&objects, "ConfigMap", "demo-brokers")["data"];
    for (pod, gibibytes) in [("demo-0", 10_i64), ("demo-1", 20)] {
        let limit = (gibibytes << 30) - (gibibytes << 30) / 20;
        let file = files[format!("{pod}.properties")].as_str().expect("the file exists");
        assert!(file.contains(&format!("klamm.storage.limit.bytes={limit}\n")), "{file}");
    }
}

#[test]
fn the_registry_port_follows_its_listener() {
    let peers = json!([{ "podSelector": {} }]);
    let listeners = json!([
        { "name": "open", "port": 9092 },
        { "name": "apps", "port": 9093, "tls": true, "networkPolicyPeers": peers },
    ]);
    let mut spec = json!({ "replicas": 3, "storage": { "size": "10Gi" }, "listeners": listeners });
    let before = config_hash(&cluster(&spec), &default_inputs());
    spec["schemaRegistry"] = json!({ "listener": "apps" });
    assert_ne!(config_hash(&cluster(&spec), &default_inputs()), before);
    let objects = render_json(&cluster(&spec), &default_inputs());
    let has = |kind, name, part: Value| {
        find(&objects, kind, name).to_string().contains(&part.to_string())
    };
    assert!(has("ConfigMap", "demo-connection", json!("https://demo-bootstrap.shop.svc:8081")));
    assert!(has("Service", "demo-bootstrap", json!("schema-registry")));
    assert!(has(
        "StatefulSet",
        "demo",
        json!({ "name": "schema-registry", "containerPort": 8081 })
    ));
    assert!(has(
        "NetworkPolicy",
        "demo",
        json!({ "ports": [{ "protocol": "TCP", "port": 8081 }], "from": peers })
    ));
    assert!(json!(objects).to_string().contains("klamm.schema.registry.security.listener=APPS"));
}

#[test]
fn the_console_gets_no_keys_and_only_the_peers_of_its_listener() {
    let peers = json!([{ "namespaceSelector": { "matchLabels": { "team": "shop" } } }]);
    let listener =
        json!({ "name": "client", "port": 9092, "tls": true, "networkPolicyPeers": peers });
    let mut spec = json!({ "storage": { "size": "1Gi" }, "listeners": [listener] });
    let without = config_hash(&cluster(&spec), &default_inputs());
    spec["console"] = json!({});
    assert_eq!(config_hash(&cluster(&spec), &default_inputs()), without, "brokers restart");
    let objects = render_json(&cluster(&spec), &default_inputs());
    let pod = &find(&objects, "Deployment", "demo-console")["spec"]["template"];
    let items = json!([{ "key": "cluster-ca.crt", "path": "tls-ca" }]);
    assert_eq!(
        pod["spec"]["volumes"][0]["projected"]["sources"],
        json!([{ "secret": { "name": "demo-broker-tls", "items": items } }])
    );
    assert!(pod["metadata"]["labels"][super::CLUSTER_LABEL].is_null());
    assert_eq!(
        find(&objects, "NetworkPolicy", "demo-console")["spec"]["ingress"][0]["from"],
        peers
    );
    assert!(find(&objects, "NetworkPolicy", "demo").to_string().contains("klamm.io/console"));
}
