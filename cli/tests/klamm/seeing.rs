//! What one sees of a cluster: `top`, `doctor`, `report`.

use std::io::Read;
use std::path::Path;

use serde_json::Value;

use crate::cluster::{broker, json};
use crate::process::{ONE, Shell, Up, eventually};

/// All that is in a report, one file behind the other.
fn unpacked(path: &Path) -> String {
    #[expect(clippy::disallowed_methods, reason = "a test looks at what was written")]
    let bytes = std::fs::read(path).expect("the report was written");
    let mut text = String::new();
    let mut archive = flate2::read::GzDecoder::new(&bytes[..]);
    archive.read_to_string(&mut text).expect("it is text, and the heads of files");
    text
}

/// What is found, by name.
fn names(found: &str) -> Vec<String> {
    let found: Value = serde_json::from_str(found).expect("it is JSON");
    let found = found["findings"].as_array().expect("a list").iter();
    found.map(|it| it["name"].as_str().unwrap_or_default().to_owned()).collect()
}

#[test]
fn top_shows_what_comes_and_who_is_behind() {
    let up = Up::with(ONE);
    up.ok("topic create orders -p 1");
    up.ok_with("produce orders", "a\nb\nc\n");
    assert_eq!(up.ok("consume orders -g shop -c 1"), "a\n");
    let seen = json(&up, "top -o json --every 100ms");
    let first = |of: &str| seen[of][0].clone();
    let (broker, topic, group) = (first("brokers"), first("topics"), first("groups"));
    assert_eq!((&broker["state"], &broker["controller"]), (&"up".into(), &true.into()));
    assert_eq!((&topic["name"], &topic["lag"]), (&"orders".into(), &2.into()));
    assert_eq!((&group["lag"], &group["slowest"]["partition"]), (&2.into(), &0.into()));
    assert_eq!(group["recordsOutPerSecond"], 0.0, "it has read, and reads no more");
    // Without a terminal all is written once, and that is the end.
    let text = up.ok("top --every 100ms");
    let heads = ["1 of 1 brokers up", "BROKER", "TOPIC", "GROUP", "orders-0 (none)"];
    assert!(heads.iter().all(|head| text.contains(head)), "{text}");
}

#[test]
fn a_healthy_cluster_is_told_to_be_so_and_a_report_says_the_same() {
    let up = Up::with(ONE);
    up.ok("topic create orders -p 3");
    up.ok_with("produce orders", "hunter2\n");
    // The metrics are turned off.
    let verdict = "incomplete: 1 check could not be run; the others passed\n";
    assert_eq!(up.ok("doctor --watch 1s"), verdict);
    let said = up.run("report --watch 0s --to r.tar.gz --redact-names");
    assert_eq!((said.code, said.out.as_str()), (0, "r.tar.gz\n"), "{said:?}");
    assert!(said.err.contains("facts.json") && said.err.contains("README.txt"), "{said:?}");
    assert_eq!(up.ok("doctor --report r.tar.gz"), verdict);
    let text = unpacked(&up.dir.path().join("r.tar.gz"));
    assert!(text.contains("topic-1-0") && text.contains("retention.ms="), "it has the metadata");
    assert!(!text.contains("orders") && !text.contains("hunter2"), "neither names nor records");
    let nothing = up.run("doctor --report orders.yaml");
    assert!(nothing.code == 1 && nothing.err.contains("hint: "), "{nothing:?}");
}

#[test]
fn what_is_wrong_is_named_with_what_mends_it() {
    let up = Up::with_brokers(3, &ONE.replace("replicas: 1", "replicas: 3"));
    up.ok("topic create alone -p 1 -r 1");
    up.ok("topic create lax -p 1 -r 3 -c min.insync.replicas=1");
    up.ok("topic create strict -p 1 -r 3 -c min.insync.replicas=3");
    up.ok("cluster kill 3");
    eventually("it is missed", || broker(&up, 3, "state") == "down");
    let said = up.run("doctor --watch 0s -o json");
    assert_eq!(said.code, 1, "{said:?}");
    let found = names(&said.out);
    for name in [
        "under-min-isr",
        "under-replicated",
        "voter-behind",
        "replication-factor-one",
        "min-insync-all",
        "min-insync-one",
    ] {
        assert!(found.iter().any(|it| it == name), "{name}: {found:?}");
    }
    // The hint does what it says.
    let text = up.run("doctor --watch 0s").out;
    assert!(text.contains("`klamm topic alter lax -c min.insync.replicas=2`"), "{text}");
    up.ok("topic alter lax -c min.insync.replicas=2");
    let found = names(&up.run("doctor --watch 0s -o json").out);
    assert!(!found.iter().any(|it| it == "min-insync-one"), "{found:?}");
}
