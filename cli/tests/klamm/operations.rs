//! Tests of occasional operations: quorum recovery, scaling, finalizing an upgrade and validating
//! settings.

use crate::broker_processes::BrokerProcesses;
use crate::cluster::{BackgroundProducer, all_in_sync, count_records, create_orders, json};
use crate::process::{ONE_BROKER, Shell, Up, eventually};

#[test]
fn cluster_recovers_from_one_broker_after_the_majority_lost_its_disks() {
    let mut cluster = BrokerProcesses::start();
    create_orders(&cluster, 3);
    let producer = BackgroundProducer::start(&cluster);
    eventually("the topic has records", || count_records(&cluster) > 100);
    let sent = producer.finish();
    (1..=3).for_each(|id| cluster.kill(id));
    [2, 3].into_iter().for_each(|id| cluster.wipe(id));
    (1..=3).for_each(|id| cluster.start_broker(id));
    eventually("the brokers report a recovery hint", || {
        let output = cluster.run("cluster status");
        output.code == 1 && output.err.contains("hint: reattach the original disks")
    });
    let output = cluster.run("cluster status").err;
    assert!(output.contains("(nodes 2, 3)") && output.contains("stop node 1"), "{output}");
    assert_eq!(cluster.run("cluster brokers").code, 1, "the cluster serves no requests");
    // Follow the hint.
    let recover = format!("cluster recover --data-dir {}", cluster.data_dir(1).display());
    let in_use = cluster.run(&recover);
    assert!(in_use.code == 1 && in_use.err.contains("is in use by another klamm"), "{in_use:?}");
    cluster.kill(1);
    let empty_dir = cluster.run("cluster recover --data-dir data-9 --accept-data-loss");
    assert!(empty_dir.code == 1 && empty_dir.err.contains("no meta.properties"), "{empty_dir:?}");
    let unconfirmed = cluster.run(&recover);
    assert_eq!(unconfirmed.code, 1, "{unconfirmed:?}");
    assert!(unconfirmed.err.contains("nothing was changed\nhint: "), "{unconfirmed:?}");
    assert!(unconfirmed.out.contains("6, all complete on this broker"), "{unconfirmed:?}");
    let info = json(&cluster, &format!("{recover} --accept-data-loss -o json"));
    assert_eq!((&info["broker"], &info["recoveries"]), (&1.into(), &0.into()));
    assert_eq!(info["voters"], serde_json::json!([1, 2, 3]));
    // The other brokers are still running and rejoin automatically.
    cluster.start_broker(1);
    cluster.wait_until_serving();
    eventually("all replicas are back in sync", || all_in_sync(&cluster));
    assert_eq!(count_records(&cluster), sent, "no acknowledged record is lost");
    let more = BackgroundProducer::start(&cluster);
    eventually("all brokers are voters again", || {
        let brokers = json(&cluster, "cluster brokers -o json");
        let brokers = brokers.as_array().expect("a list");
        brokers.len() == 3 && brokers.iter().all(|it| it["voter"] == true)
    });
    let more = more.finish();
    assert_eq!(count_records(&cluster), sent + more);
    // The recovered cluster tolerates the loss of a broker again.
    cluster.kill(1);
    eventually("another broker becomes the controller", || {
        json(&cluster, "cluster status -o json")["brokersUp"] == 2
    });
    assert_eq!(count_records(&cluster), sent + more);
}

/// Edits the replica count in the manifest.
fn set_replicas(up: &Up, replicas: u8) {
    crate::process::write(
        &up.file(),
        &ONE_BROKER.replace("replicas: 1", &format!("replicas: {replicas}")),
    );
}

/// Whether the cluster has exactly `count` brokers, all of them up and voters.
fn has_voters(up: &Up, count: usize) -> bool {
    let brokers = up.run("cluster brokers -o json").out;
    let brokers: serde_json::Value = serde_json::from_str(&brokers).unwrap_or_default();
    let is_healthy_voter = |it: &serde_json::Value| it["state"] == "up" && it["voter"] == true;
    brokers.as_array().is_some_and(|list| list.len() == count && list.iter().all(is_healthy_voter))
}

#[test]
fn local_cluster_scales_up_and_down_under_load() {
    let up = Up::with_brokers(3, ONE_BROKER);
    up.ok("topic create orders single -p 3 -r 1");
    let producer = BackgroundProducer::start(&up);
    eventually("the topic has records", || count_records(&up) > 100);
    set_replicas(&up, 3);
    eventually("there are three voters", || has_voters(&up, 3));
    up.ok("topic set-replicas orders --to 3 --wait --within 60s");
    eventually("all replicas are in sync", || all_in_sync(&up));
    set_replicas(&up, 1);
    eventually("the status shows what blocks the drain", || {
        let output = up.run("get cluster").out;
        output.contains("brokers 2, 3 are being drained")
            && output.contains("klamm topic set-replicas")
    });
    let doctor = up.run("doctor --watch 0s -o json").out;
    assert!(
        doctor.contains("drain-blocked") && !doctor.contains("replication-factor-one"),
        "{doctor}"
    );
    // Cancel the scale-down.
    set_replicas(&up, 3);
    let drains = || json(&up, "cluster brokers -o json");
    eventually("no broker is draining", || {
        drains().as_array().is_some_and(|list| list.iter().all(|it| it["drain"] == "none"))
    });
    set_replicas(&up, 1);
    up.ok("topic set-replicas orders --to 1");
    // The remaining broker restarts after the others have left, and refuses connections meanwhile.
    eventually("the remaining broker has restarted", || {
        let output = up.run("get cluster -o json");
        if output.code != 0 {
            return false;
        }
        let clusters: serde_json::Value = serde_json::from_str(&output.out).unwrap();
        clusters[0]["status"]["listeners"][0]["bootstrap"]
            .as_str()
            .is_some_and(|bootstrap| !bootstrap.contains(','))
    });
    eventually("one broker is left", || has_voters(&up, 1));
    assert_eq!(producer.finish(), count_records(&up), "no record is lost");
    let up = up.restart();
    eventually("the cluster restarts with one broker", || has_voters(&up, 1));
    set_replicas(&up, 3);
    eventually("the cluster scales up again", || has_voters(&up, 3));
}

#[test]
fn blocked_scale_down_is_cancelled_by_the_next_run() {
    let mut up = Up::with_brokers(3, ONE_BROKER);
    set_replicas(&up, 3);
    eventually("there are three voters", || has_voters(&up, 3));
    up.ok("topic create orders -p 1 -r 3");
    up.ok("consume orders -g readers --exit-at-end");
    set_replicas(&up, 1);
    eventually("the drain is blocked", || up.run("get cluster").out.contains("set-replicas"));
    up.stop();
    set_replicas(&up, 3);
    up = up.restart();
    eventually("no broker is draining", || up.run("topic create later -p 1 -r 3").code == 0);
    let replicas = |id| crate::cluster::broker_field(&up, id, "replicas");
    assert_eq!(replicas(3), replicas(1), "the internal topics keep their replicas");
}

#[test]
fn a_new_cluster_is_finalized_and_its_level_cannot_be_lowered() {
    let up = Up::with(ONE_BROKER);
    let level = || json(&up, "cluster features -o json")[0]["finalized"].clone();
    assert_eq!(level(), 13, "a new cluster has the highest level");
    let features = up.ok("cluster features");
    assert!(
        features.contains("klamm.metadata.version") && features.contains(" to 13"),
        "{features}"
    );
    assert_eq!(up.run("cluster finalize --level 1").code, 1);
    assert_eq!(up.run("cluster finalize --level 1 --downgrade").code, 2);
    assert_eq!(level(), 13);
    assert!(up.ok("cluster finalize").contains("already finalized at level 13"));
    let unknown = up.run("cluster finalize --feature no.such.feature");
    assert!(
        unknown.code == 1 && unknown.err.contains("with `klamm cluster features`"),
        "{unknown:?}"
    );
}

#[test]
fn validate_config_reports_invalid_settings() {
    let up = Up::with(ONE_BROKER);
    let good = "cluster validate-config topic -c retention.ms=5 -c cleanup.policy=compact";
    assert_eq!(up.ok(good).trim(), "the settings are valid");
    let bad = up.run("cluster validate-config topic -c retension.ms=5 -c segment.bytes=few");
    assert_eq!(bad.code, 1, "{bad:?}");
    assert!(bad.out.contains("did you mean retention.ms?"), "{bad:?}");
    assert!(bad.err.contains("2 of 2 settings are invalid"), "{bad:?}");
    let broker_result = up.run("cluster validate-config broker -c num.partitions=0 -o json");
    assert!(broker_result.code == 1 && broker_result.out.contains("\"key\": \"num.partitions\""));
    crate::process::write(&up.dir.path().join("t.properties"), "retention.ms = 7\n");
    assert_eq!(up.run("cluster validate-config topic --file t.properties").code, 0);
    assert_eq!(up.run("cluster validate-config topic").code, 2, "no settings were given");
}
