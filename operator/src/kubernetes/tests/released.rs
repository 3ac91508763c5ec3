//! Pins what release 0.3.0 sends to the API server, as a digest of each request. A pod template or
//! a hash that differs would restart brokers or workers when the operator is upgraded.
//!
//! The specs are in `released.json`. Do not regenerate `released.txt` to make a change pass: a new
//! field of a pod must depend on a new field of the spec.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use aws_lc_rs::digest::{SHA256, digest};

use super::*;
use crate::platform::{ConnectPlatform, RunningNode, WorkerRevision};
use crate::security::{ActiveSecurity, Secret, SecurityPlatform};

fn cases(kind: &str) -> Vec<(String, Value)> {
    let mut all: Value = serde_json::from_str(include_str!("released.json")).unwrap();
    let overrides = all["overrides"].to_string();
    let cases = all[kind].take().to_string().replace("\"OVERRIDES\"", &overrides);
    serde_json::from_str::<serde_json::Map<_, _>>(&cases).unwrap().into_iter().collect()
}

fn fixture(case: &Value) -> Fixture {
    let pull_secrets = serde_json::from_value(case["pullSecrets"].clone()).unwrap_or_default();
    let fixture = Fixture::with_pull_secrets("klamm:1", ApiServer::default(), pull_secrets);
    fixture.kubernetes.is_openshift.set(case["openshift"] == true);
    fixture
}

fn fixed_certificates(internal: &Value) -> ActiveSecurity {
    let pair = json!({
        "certificate": "", "chain": "", "key": "", "sha256": "", "issuer": "", "names": [], "renewAtMs": 0, "notAfterMs": 0,
    });
    let tls = json!({
        "internal": internal, "authorizer": "Enforced", "serverName": "demo-brokers.shop.svc",
        "broker": pair, "operator": pair, "listener": pair,
        "clusterCas": { "1": "cluster CA" }, "clientCas": { "2": "client CA" },
        "publicBundle": "bundle", "revoked": [],
    });
    let tls = (!internal.is_null()).then(|| Rc::new(serde_json::from_value(tls).unwrap()));
    ActiveSecurity { tls, blocked: None }
}

/// Creates a Cluster, protects its first volume, tries a pod's replacement, and changes the image.
async fn run_cluster(fixture: &Fixture, case: &Value) {
    fixture.declare(&spec_with(case["spec"].clone()));
    let (kubernetes, mut cluster) = (&fixture.kubernetes, fixture.cluster());
    fixture.sync_cache();
    kubernetes.activate(&cluster, fixed_certificates(&case["tls"]));
    // The addresses of external listeners are known once their Services exist.
    for _ in 0..2 {
        kubernetes.run_brokers(&cluster).await.unwrap();
        fixture.sync_cache();
    }
    assert!(!kubernetes.cache.borrow().stateful_sets(&cluster).is_empty(), "no pods were rendered");
    let metadata = |name: &str| json!({ "name": name, "namespace": "shop", "uid": "u", "labels": managed_labels() });
    let claim = json!({
        "kind": "PersistentVolumeClaim", "metadata": metadata("data-demo-0"),
        "spec": { "volumeName": "disk", "accessModes": ["ReadWriteOnce"] },
        "status": { "phase": "Bound", "capacity": { "storage": "2Gi" } },
    });
    fixture.server.put(WatchedKind::Claim, claim);
    fixture.server.put(WatchedKind::Pod, json!({ "kind": "Pod", "metadata": metadata("demo-0") }));
    let volume = json!({ "spec": { "persistentVolumeReclaimPolicy": "Delete", "claimRef": { "uid": "u" } } });
    fixture.server.put_at("/api/v1/persistentvolumes/disk", volume);
    fixture.sync_cache();
    kubernetes.protect_volumes(&cluster).await.unwrap();
    let node = RunningNode { pod: "demo-0".to_owned(), ..RunningNode::default() };
    kubernetes.check_replacement(&cluster, &node).await.unwrap();
    cluster.spec.image = Some("klamm:next".to_owned());
    kubernetes.run_brokers(&cluster).await.unwrap();
}

/// Creates a Connect with a Topic of its own, and gives its workers a second revision.
async fn run_connect(fixture: &Fixture, case: &Value) {
    let mut connect = resource("Connect", "etl", &case["spec"]);
    connect["spec"]["clusterRef"] = json!({ "name": "demo" });
    let connect = serde_json::from_value(connect).unwrap();
    let files: Vec<String> = serde_json::from_value(case["files"].clone()).unwrap();
    for id in ["first", "second"] {
        let revision = WorkerRevision { id: id.to_owned(), files: files.clone() };
        fixture.kubernetes.run_workers(&connect, &revision).await.unwrap();
        fixture.sync_cache();
    }
    let generated = Resource::from_json(Kind::Topic, topic("etl-offsets", "Retain")).unwrap();
    fixture.kubernetes.apply_generated(&connect, generated).await.unwrap();
}

/// Creates a Secret, and replaces it with one that has neither a template nor the same keys.
async fn run_secret(fixture: &Fixture, case: &Value) {
    let secret: Secret = serde_json::from_value(case.clone()).unwrap();
    let data = [("other".to_owned(), "value".to_owned())].into();
    let next = Secret { data, template: Default::default(), ..secret.clone() };
    fixture.kubernetes.write_secret(secret, None).await.unwrap();
    let stored = fixture.kubernetes.read_secret("shop", &next.name).await.unwrap();
    fixture.kubernetes.write_secret(next, stored.as_deref()).await.unwrap();
}

#[test]
fn requests_are_those_of_the_last_release() {
    run(async |_| {
        let (mut text, mut seen) = (String::new(), BTreeSet::new());
        for kind in ["clusters", "connects", "secrets"] {
            for (name, case) in cases(kind) {
                let fixture = fixture(&case);
                match kind {
                    "clusters" => run_cluster(&fixture, &case).await,
                    "connects" => run_connect(&fixture, &case).await,
                    _ => run_secret(&fixture, &case).await,
                }
                let (mut all, mut lines) = (String::new(), String::new());
                for (path, body) in fixture.server.take_bodies() {
                    let object = path.rsplit_once("/shop/").map_or(&*path, |(_, object)| object);
                    let line = format!("  {object} {}\n", short_digest(&body.to_string()));
                    // Shown only if the test fails.
                    eprintln!("{name}: {object} {body}");
                    all.push_str(&line);
                    if seen.insert(line.clone()) {
                        lines.push_str(&line);
                    }
                }
                // A request is listed only for the first case that sends it.
                write!(text, "{kind}: {name} {}\n{lines}", short_digest(&all)).unwrap();
            }
        }
        // Not `expect_file!`, which `UPDATE_EXPECT` would rewrite.
        let released = include_str!("released.txt");
        for (number, (line, expected)) in (1..).zip(text.lines().zip(released.lines())) {
            assert_eq!(line, expected, "line {number} of released.txt");
        }
        assert_eq!(text.lines().count(), released.lines().count());
    });
}

fn short_digest(text: &str) -> String {
    let digest = digest(&SHA256, text.as_bytes());
    digest.as_ref()[..6].iter().map(|byte| format!("{byte:02x}")).collect()
}
