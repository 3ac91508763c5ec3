//! Which Clusters get mutual TLS, and what the NetworkPolicy allows.

use super::*;

fn settings(bench: &Bench, pod: &str) -> String {
    let files = bench.server.object(Watched::ConfigMap, "demo-brokers").expect("the settings");
    files["data"][format!("{pod}.properties")].as_str().expect("a file").to_owned()
}

fn policy(bench: &Bench) -> Value {
    bench.server.object(Watched::Policy, "demo").expect("the policy")
}

#[test]
fn only_new_clusters_get_mutual_tls_by_default() {
    for (first, protocol) in [(json!({}), "SSL"), (json!({ "internal": "Plaintext" }), "PLAINTEXT")]
    {
        run(async |mut bench| {
            bench.declare(&with(json!({ "security": first })));
            bench.settle().await;
            let mut restarted = Bench::new("klamm:2", bench.server.clone());
            restarted.declare(&three());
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
    run(async |mut bench| {
        bench.server.forbid(&["secrets"]);
        bench.declare(&three());
        bench.settle().await;
        assert!(bench.condition("Ready").starts_with("False Forbidden Secret demo-cluster-ca"));
        bench.server.forbid(&[]);
        let own =
            json!({ "name": "client", "port": 9092, "tls": true, "certificateSecretName": "mine" });
        bench.declare(&with(json!({ "listeners": [own] })));
        bench.settle().await;
        assert!(bench.condition("Stalled").contains("Secret shop/mine does not exist"));
        assert_eq!(bench.server.object(Watched::StatefulSet, "demo"), None);
    });
}

#[test]
fn brokers_and_controllers_accept_the_settings_of_every_listener_type() {
    run(async |mut bench| {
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
        bench.declare(&spec);
        bench.settle().await;
        for pod in ["demo-voters-0", "demo-data-0"] {
            let text = settings(&bench, pod);
            assert!(text.contains("\nsuper.users=User:a;User:CN=b\n"), "{text}");
            config::Settings::resolve(config::properties::parse(&text).expect("properties"))
                .expect("valid settings");
        }
    });
}

#[test]
fn the_network_policy_can_be_narrowed_and_turned_off() {
    run(async |mut bench| {
        let peers = json!([{ "podSelector": {} }]);
        let listener = json!({ "name": "client", "port": 9092, "networkPolicyPeers": peers });
        bench.declare(&with(
            json!({ "listeners": [listener], "networkPolicy": { "metricsPeers": peers } }),
        ));
        bench.settle().await;
        let rules = policy(&bench)["spec"]["ingress"].take();
        let sources =
            |rule: &Value| json!([rule["ports"][0]["port"], rule["from"].as_array().map(Vec::len)]);
        let sources: Value = rules.as_array().expect("rules").iter().map(sources).collect();
        assert_eq!(sources, json!([[9092, 1], [9644, 2], [9090, 2]]));
        bench.declare(&with(json!({ "networkPolicy": { "enabled": false } })));
        bench.settle().await;
        assert_eq!(bench.server.object(Watched::Policy, "demo"), None);
    });
}

#[test]
fn a_field_added_to_the_network_policy_is_reverted_in_one_pass() {
    run(async |mut bench| {
        bench.declare(&three());
        bench.settle().await;
        let (original, mut edited) = (policy(&bench), policy(&bench));
        edited["spec"]["ingress"][0]["from"] = json!([{ "podSelector": {} }]);
        bench.server.put(Watched::Policy, edited);
        bench.pass().await;
        assert_eq!(policy(&bench)["spec"], original["spec"]);
    });
}
