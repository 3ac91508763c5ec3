//! Tests of `top`, `doctor` and `report`.

use std::io::Read;
use std::path::Path;

use serde_json::Value;

use crate::cluster::{broker_field, json};
use crate::process::{ONE_BROKER, Shell, Up, eventually};

/// Returns a support bundle's uncompressed tar archive as text.
fn decompress(path: &Path) -> String {
    #[expect(clippy::disallowed_methods, reason = "a test reads the written bundle")]
    let bytes = std::fs::read(path).expect("the report was written");
    let mut text = String::new();
    let mut archive = flate2::read::GzDecoder::new(&bytes[..]);
    archive.read_to_string(&mut text).expect("the files and tar headers are text");
    text
}

/// Returns the names of the findings in the JSON output of `doctor`.
fn finding_names(findings: &str) -> Vec<String> {
    let findings: Value = serde_json::from_str(findings).expect("the output is JSON");
    let findings = findings["findings"].as_array().expect("a list").iter();
    findings.map(|it| it["name"].as_str().unwrap_or_default().to_owned()).collect()
}

#[test]
fn top_shows_brokers_topics_and_group_lag() {
    let up = Up::with(ONE_BROKER);
    up.ok("topic create orders -p 1");
    up.ok_with("produce orders", "a\nb\nc\n");
    assert_eq!(up.ok("consume orders -g shop -c 1"), "a\n");
    let view = json(&up, "top -o json --every 100ms");
    let first = |section: &str| view[section][0].clone();
    let (broker, topic, group) = (first("brokers"), first("topics"), first("groups"));
    assert_eq!((&broker["state"], &broker["controller"]), (&"up".into(), &true.into()));
    assert_eq!((&topic["name"], &topic["lag"]), (&"orders".into(), &2.into()));
    assert_eq!((&group["lag"], &group["slowest"]["partition"]), (&2.into(), &0.into()));
    assert_eq!(group["recordsOutPerSecond"], 0.0, "the group has stopped consuming");
    // Without a terminal, `top` prints all views once and exits.
    let text = up.ok("top --every 100ms");
    let expected = ["1 of 1 brokers up", "BROKER", "TOPIC", "GROUP", "orders-0 (none)"];
    assert!(expected.iter().all(|part| text.contains(part)), "{text}");
}

#[test]
fn healthy_cluster_has_no_findings_live_or_from_a_bundle() {
    let up = Up::with(ONE_BROKER);
    up.ok("topic create orders -p 3");
    up.ok_with("produce orders", "hunter2\n");
    // The metrics are turned off.
    let summary = "incomplete: 1 check could not be run; the others passed\n";
    assert_eq!(up.ok("doctor --watch 1s"), summary);
    let output = up.run("report --watch 0s --to r.tar.gz --redact-names");
    assert_eq!((output.code, output.out.as_str()), (0, "r.tar.gz\n"), "{output:?}");
    assert!(output.err.contains("facts.json") && output.err.contains("README.txt"), "{output:?}");
    assert_eq!(up.ok("doctor --report r.tar.gz"), summary);
    let text = decompress(&up.dir.path().join("r.tar.gz"));
    assert!(
        text.contains("topic-1-0") && text.contains("retention.ms="),
        "the bundle has the metadata"
    );
    assert!(
        !text.contains("orders") && !text.contains("hunter2"),
        "the bundle has neither names nor records"
    );
    let not_a_bundle = up.run("doctor --report orders.yaml");
    assert!(not_a_bundle.code == 1 && not_a_bundle.err.contains("hint: "), "{not_a_bundle:?}");
}

#[test]
fn doctor_reports_problems_with_working_remedies() {
    let up = Up::with_brokers(3, &ONE_BROKER.replace("replicas: 1", "replicas: 3"));
    up.ok("topic create alone -p 1 -r 1");
    up.ok("topic create lax -p 1 -r 3 -c min.insync.replicas=1");
    up.ok("topic create strict -p 1 -r 3 -c min.insync.replicas=3");
    up.ok("cluster kill 3");
    eventually("the broker is reported as down", || broker_field(&up, 3, "state") == "down");
    let output = up.run("doctor --watch 0s -o json");
    assert_eq!(output.code, 1, "{output:?}");
    let findings = finding_names(&output.out);
    for name in [
        "under-min-isr",
        "under-replicated",
        "voter-behind",
        "replication-factor-one",
        "min-insync-all",
        "min-insync-one",
    ] {
        assert!(findings.iter().any(|it| it == name), "{name}: {findings:?}");
    }
    // Applying the remedy clears the finding.
    let text = up.run("doctor --watch 0s").out;
    assert!(text.contains("`klamm topic alter lax -c min.insync.replicas=2`"), "{text}");
    up.ok("topic alter lax -c min.insync.replicas=2");
    let findings = finding_names(&up.run("doctor --watch 0s -o json").out);
    assert!(!findings.iter().any(|it| it == "min-insync-one"), "{findings:?}");
}
