//! Which Clusters get mutual TLS, and what the NetworkPolicy allows.

use super::*;

fn settings(fixture: &Fixture, pod: &str) -> String {
    let files =
        fixture.server.object(WatchedKind::ConfigMap, "demo-brokers").expect("the settings");
    files["data"][format!("{pod}.properties")].as_str().expect("a file").to_owned()
}

fn policy(fixture: &Fixture) -> Value {
    fixture.server.object(WatchedKind::NetworkPolicy, "demo").expect("the policy")
}

#[test]
fn only_new_clusters_get_mutual_tls_by_default() {
    for (initial_security, protocol) in
        [(json!({}), "SSL"), (json!({ "internal": "Plaintext" }), "PLAINTEXT")]
    {
        run(async |mut fixture| {
            fixture.declare(&spec_with(json!({ "security": initial_security })));
            fixture.settle().await;
            let mut restarted = Fixture::new("klamm:2", fixture.server.clone());
            restarted.declare(&three_brokers());
            restarted.settle().await;
            assert!(settings(&restarted, "demo-0").contains(&format!("=INTERNAL:{protocol},")));
            let secured = restarted.condition("Secured");
            assert!(
                secured.starts_with("False Unauthenticated unauthenticated listeners: client"),
                "{secured}"
            );
        });
    }
}

#[test]
fn no_broker_is_created_without_its_certificates() {
    run(async |mut fixture| {
        fixture.server.forbid(&["secrets"]);
        fixture.declare(&three_brokers());
        fixture.settle().await;
        assert!(fixture.condition("Ready").starts_with("False Forbidden Secret demo-cluster-ca"));
        fixture.server.forbid(&[]);
        let listener =
            json!({ "name": "client", "port": 9092, "tls": true, "certificateSecretName": "mine" });
        fixture.declare(&spec_with(json!({ "listeners": [listener] })));
        fixture.settle().await;
        assert!(fixture.condition("Stalled").contains("Secret shop/mine does not exist"));
        assert_eq!(fixture.server.object(WatchedKind::StatefulSet, "demo"), None);
    });
}

#[test]
fn brokers_and_controllers_accept_the_settings_of_every_listener_type() {
    run(async |mut fixture| {
        let oauth = json!({ "issuer": "a", "audience": "b", "jwksUrl": "https://localhost/keys" });
        let mut spec = pools(&[("voters", 0), ("data", 100)]);
        spec["nodePools"][0]["roles"] = json!("Controller");
        spec["authorization"] = json!({ "superUsers": ["User:a", "User:CN=b"] });
        spec["schemaRegistry"] = json!({ "listener": "b" });
        spec["listeners"] = json!([
            { "name": "a", "port": 9092, "authentication": { "type": "SCRAM" } },
            { "name": "b", "port": 9093, "tls": true, "authentication": { "type": "TLS" } },
            { "name": "c", "port": 9094, "tls": true },
            {
                "name": "d", "port": 9095, "tls": true,
                "authentication": { "type": "OAuth", "oauth": oauth },
            },
        ]);
        fixture.declare(&spec);
        fixture.settle().await;
        for pod in ["demo-voters-0", "demo-data-0"] {
            let text = settings(&fixture, pod);
            assert!(text.contains("\nsuper.users=User:a;User:CN=b\n"), "{text}");
            config::Settings::resolve(config::properties::parse(&text).expect("properties"))
                .expect("valid settings");
        }
    });
}

#[test]
fn the_network_policy_can_be_narrowed_and_turned_off() {
    run(async |mut fixture| {
        let peers = json!([{ "podSelector": {} }]);
        let listener = json!({ "name": "client", "port": 9092, "networkPolicyPeers": peers });
        fixture.declare(&spec_with(
            json!({ "listeners": [listener], "networkPolicy": { "metricsPeers": peers } }),
        ));
        fixture.settle().await;
        let rules = policy(&fixture)["spec"]["ingress"].take();
        let sources =
            |rule: &Value| json!([rule["ports"][0]["port"], rule["from"].as_array().map(Vec::len)]);
        let sources: Value = rules.as_array().expect("rules").iter().map(sources).collect();
        assert_eq!(sources, json!([[9092, 1], [9644, 2], [9090, 2]]));
        fixture.declare(&spec_with(json!({ "networkPolicy": { "enabled": false } })));
        fixture.settle().await;
        assert_eq!(fixture.server.object(WatchedKind::NetworkPolicy, "demo"), None);
    });
}

#[test]
fn a_field_added_to_the_network_policy_is_reverted_in_one_pass() {
    run(async |mut fixture| {
        fixture.declare(&three_brokers());
        fixture.settle().await;
        let (original, mut edited) = (policy(&fixture), policy(&fixture));
        edited["spec"]["ingress"][0]["from"] = json!([{ "podSelector": {} }]);
        fixture.server.put(WatchedKind::NetworkPolicy, edited);
        fixture.reconcile().await;
        assert_eq!(policy(&fixture)["spec"], original["spec"]);
    });
}
