//! `verify` names planted differences of topics and records. For the rest it trusts the brokers, so
//! their copy is compared here independently.

use serde_json::{Value, json};

use super::schemas::Registry;
use super::*;

const TOPICS: &str = "grown recreated shortened overtaken deleted emptied";

/// A command for the source, and what `verify` then prints.
const SOURCE_CHANGES: [(&str, &str); 6] = [
    ("topic create added", "added: it matches, but is not mirrored"),
    ("topic add-partitions grown --to 2", "grown: the source has 2 partitions, and the copy 1"),
    ("topic delete deleted recreated shortened", "deleted: the source does not have it"),
    ("topic create shortened -p 1", "shortened-0: the source ends at offset 0, and the copy at 2"),
    ("topic create recreated -p 1", "recreated-0: the batches at offset 0 differ"),
    ("topic trim overtaken --before end --yes", "overtaken-0: the source deleted offsets 2 to 2"),
];

#[test]
fn verify_names_each_planted_difference() -> Result<()> {
    let (mut source, copy) = start_pair(&[])?;
    source.run_klamm(&format!("topic create {TOPICS} -p 1"))?;
    TOPICS.split(' ').try_for_each(|topic| source.produce(topic, "1\n2\n"))?;
    source.run_klamm(&format!("topic create people -p 1 {COMPACTED} -c delete.retention.ms=1"))?;
    source.produce("people -k erased", "personal\n")?;
    follow(&copy, &source, "--wait")?;
    assert_prints(&copy, "mirror verify m", &["exit code 0"]);

    stops::hide_a_loss(&mut source, &copy)?;
    let mut expected =
        vec!["balances-0: the last value differs for 1 key; one has that of offset 1 here"];

    source.produce("overtaken", "3\n")?;
    for (command, difference) in SOURCE_CHANGES {
        source.run_klamm(command)?;
        expected.push(difference);
    }
    source.produce("recreated", "3\n4\n")?;
    source.produce("people -K : -Z", "erased:\n")?;
    compact_away(&source, "people", "erased")?;
    expected.push(
        "people-0: the last value differs for 1 key; one has that of offset 0 here, and none",
    );
    copy.run_klamm("topic alter emptied -c retention.ms=1")?;
    await_expiry(&copy, "emptied")?;
    copy.run_klamm("topic alter emptied -c retention.ms=604800000")?;
    expected.push("emptied-0: this cluster has deleted offsets 0 to 1");

    expected.push("exit code 1");
    expected.push("are compared only while the mirror runs");
    assert_prints(&copy, "mirror verify m", &expected);
    let skipping = "mirror verify m --topic emptied --skip settings,retention";
    assert_prints(&copy, skipping, &["same where both have records"]);
    Ok(())
}

#[test]
fn verify_prints_the_brokers_verdict_unless_it_is_skipped() -> Result<()> {
    let (source, copy) = start()?;
    source.run_klamm("topic create orders-other -p 1")?;
    copy.run_klamm("topic alter orders -c retention.ms=100000000")?;
    wait_for(&copy, "mirror status m", "ShorterRetention")?;
    let verdict = ["exit code 1", "DIFFERENT", "the mirror reports ShorterRetention: topic orders"];
    assert_prints(&copy, "mirror verify m", &verdict);
    assert_prints(&copy, "mirror verify m --skip settings", &["exit code 0"]);
    assert_prints(&copy, "mirror verify m --topic orders-other", &["exit code 0"]);
    Ok(())
}

#[test]
fn verify_fails_on_a_local_setting_only_if_it_accepts_less() -> Result<()> {
    let (_source, copy) = start()?;
    copy.run_klamm("topic alter orders -c max.message.bytes=1000")?;
    wait_for(&copy, "mirror status m", "ConflictingSettings")?;
    assert_prints(&copy, "mirror verify m", &["exit code 1", "max.message.bytes is 1000 here"]);
    copy.run_klamm("topic alter orders -c max.message.bytes=9000000")?;
    assert_prints(&copy, "mirror verify m", &["exit code 0"]);
    Ok(())
}

#[test]
fn verify_fails_on_what_a_paused_mirror_has_not_compared() -> Result<()> {
    let (source, copy) = start()?;
    copy.run_klamm("mirror pause m")?;
    source.run_klamm("topic alter orders -c retention.ms=987654321")?;
    let unknown = "settings, groups: they are compared only while the mirror runs";
    assert_prints(&copy, "mirror verify m", &["exit code 1", unknown, "add --skip settings"]);
    assert_prints(&copy, "mirror verify m -o json", &["exit code 1", unknown]);
    assert_prints(&copy, "mirror verify m --skip settings", &["exit code 1", "groups: they are"]);
    assert_prints(&copy, "mirror verify m --skip settings,groups", &["exit code 0"]);
    Ok(())
}

const GROUPS: [&str; 3] = ["ahead", "behind", "missing"];

/// Reads what a mirror copies besides records, as a client of one cluster.
fn metadata(registry: &Registry) -> Result<Value> {
    let describe = |command: &str| -> Result<Value> {
        Ok(serde_json::from_str(&registry.cluster.run_klamm(&format!("{command} -o json"))?)?)
    };
    let topic = describe("topic describe orders --all")?;
    let settings = topic["config"].as_array().context("a topic has settings")?;
    let settings = settings.iter().filter(|it| {
        ["retention.ms", "message.timestamp.type", "max.message.bytes"]
            .iter()
            .any(|name| it["name"] == *name)
    });
    let mut groups = Vec::new();
    for id in GROUPS {
        let group = describe(&format!("group describe {id}"))?;
        groups.push(json!([id, group["offsets"][0]["committed"], group["config"]]));
    }
    let get = |path: &str| registry.send("GET", path, &Value::Null);
    Ok(json!({
        "settings": Vec::from_iter(settings.map(|it| [&it["name"], &it["value"]])),
        "groups": groups,
        "acls": describe("acl list")?,
        "subjects": describe("schema list --deleted")?,
        "evolved": get("/subjects/evolved/versions/latest/schema")?,
        "compatibility": get("/config/relaxed")?["compatibilityLevel"],
    }))
}

#[test]
fn the_brokers_copy_each_change_of_settings_groups_acls_and_schemas() -> Result<()> {
    let [registry, copy] = Registry::start_pair()?;
    let source = &registry.cluster;
    source.produce("orders", "1\n2\n")?;
    source.run_klamm("acl add --user revoked --topic orders --operation Read")?;
    source.commit("ahead", "orders", &[1])?;
    source.commit("behind", "orders", &[1])?;
    for subject in ["withdrawn", "evolved", "relaxed"] {
        registry.register(subject, "int")?;
    }
    let flags = format!("--acls --schema-registry http://{} --wait", registry.address);
    follow(&copy.cluster, source, &flags)?;

    for command in [
        "topic alter orders -c retention.ms=-1 -c message.timestamp.type=LogAppendTime",
        "topic alter orders -c max.message.bytes=2000000",
        "group reset ahead --to beginning --topic orders",
        "group alter behind -c consumer.session.timeout.ms=50000",
        "acl add --user granted --topic orders --operation Read",
        "acl delete --user revoked --topic orders --operation Read",
        "schema delete withdrawn",
    ] {
        source.run_klamm(command)?;
    }
    source.commit("behind", "orders", &[2])?;
    source.commit("missing", "orders", &[2])?;
    registry.register("evolved", "long")?;
    registry.send("PUT", "/config/relaxed", &json!({"compatibility": "NONE"}))?;

    let expected = metadata(&registry)?;
    let mut found = String::new();
    let waited = wait_until("the copy has the source's metadata", TIMEOUT, || {
        // A group or setting that has not been copied yet cannot be described.
        let copied = metadata(&copy);
        found = format!("{copied:?}");
        Ok(copied.is_ok_and(|it| it == expected).then_some(()))
    });
    waited.with_context(|| format!("expected {expected:?}, found {found}"))?;
    assert_prints(&copy.cluster, "mirror verify m", &["exit code 0"]);
    Ok(())
}
