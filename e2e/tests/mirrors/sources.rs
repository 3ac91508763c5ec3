//! Sources that hide things, throttle, are far away, or describe topics as other products do.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use e2e::cluster::Product;
use e2e::relay::{Relay, Rewrite};
use wire::ApiKey;

use super::*;

fn start_relayed(rewrite: Rewrite) -> Result<(Relay, Cluster, Cluster)> {
    let settings = [&SMALL[..], &[SECOND_CLUSTER]].concat();
    let (relay, source) = Relay::start(Product::klamm()?, &settings, Duration::ZERO, rewrite)?;
    source.create_topic("orders", 1)?;
    Ok((relay, source, Cluster::start(1, &SMALL)?))
}

fn replace(frame: &mut Vec<u8>, old: &[u8], new: &[u8]) {
    if let Some(at) = frame.windows(old.len()).position(|window| window == old) {
        frame.splice(at..at + old.len(), new.iter().copied());
    }
}

#[test]
fn a_topic_and_a_group_that_the_source_hides_are_named() -> Result<()> {
    let (source, copy) = start_with_restricted_source()?;
    source.run_klamm("topic create orders payments -p 1")?;
    source.commit("billing", "orders", &[0])?;
    source.run_klamm("acl add --user other --topic payments --group billing --operation Read")?;
    source.run_klamm("acl add --user other --topic logs- --prefixed --operation Read")?;
    let definition = format!(
        "--source {} --topics orders|payments --topics logs-.* --topics odrers --groups billing",
        source.bootstrap()
    );
    let named = [
        "payments",
        "group billing",
        "may hide topics that match logs-.*",
        "no topic that matches odrers",
    ];
    assert_prints(
        &copy,
        &format!("mirror check {definition}"),
        &[&named[..], &["exit code 1"]].concat(),
    );
    copy.run_klamm(&format!("mirror create m {definition}"))?;
    named.iter().try_for_each(|text| wait_for(&copy, "mirror status m", text))?;
    assert_prints(&copy, "mirror verify m", &[&named[..], &["exit code 1"]].concat());
    Ok(())
}

#[test]
fn the_settings_of_redpanda_and_of_older_kafka_keep_their_meaning() -> Result<()> {
    let (relay, _source, copy) = start_relayed(Arc::new(|frame| {
        let setting = |texts: [&str; 2]| {
            texts.map(|text| [&[text.len() as u8 + 1], text.as_bytes()].concat()).concat()
        };
        replace(
            frame,
            &setting(["delete.retention.ms", "86400000"]),
            &setting(["delete.retention.ms", "-1"]),
        );
        let unlimited = setting(["message.timestamp.difference.max.ms", "9223372036854775807"]);
        replace(frame, &setting(["message.timestamp.after.max.ms", "3600000"]), &unlimited);
    }))?;
    copy.run_klamm(&format!(
        "mirror create m --source {} --topics orders --wait",
        relay.address()
    ))?;
    copy.run_klamm("mirror cutover m --wait 1m")?;
    copy.produce("orders -T 2200-01-01T00:00:00Z", "due later\n")
}

#[test]
fn without_describe_configs_a_declared_topic_is_copied_with_its_own_settings() -> Result<()> {
    let (relay, source, copy) = start_relayed(Arc::new(|frame| {
        // ApiVersions offers an unknown API in its place.
        let versions = ApiKey::DescribeConfigs.versions();
        let entry =
            |key: i16| [key, *versions.start(), *versions.end()].map(i16::to_be_bytes).concat();
        replace(frame, &entry(32), &entry(999));
    }))?;
    source.produce("orders", "a\n")?;
    copy.run_klamm(&format!("mirror create m --source {} --topics orders", relay.address()))?;
    wait_for(&copy, "mirror status m", "create the topic here")?;
    copy.run_klamm("topic create orders -p 1")?;
    copy.run_klamm("mirror cutover m --wait 1m")?;
    assert_eq!(copy.run_klamm("consume orders -e")?, "a\n");
    Ok(())
}

#[test]
fn one_round_trip_covers_many_groups_and_several_megabytes() -> Result<()> {
    #[derive(Default)]
    struct Largest {
        frame: AtomicUsize,
        groups: AtomicUsize,
    }
    const GROUPS: usize = 40;
    let largest = Arc::new(Largest::default());
    let seen = Arc::clone(&largest);
    let (_relay, source, copy) = start_relayed(Arc::new(move |frame| {
        seen.frame.fetch_max(frame.len(), Ordering::Relaxed);
        // 9 is the key of OffsetFetch.
        if frame.starts_with(&[0, 9]) {
            seen.groups.fetch_max(
                String::from_utf8_lossy(frame).matches("reader-").count(),
                Ordering::Relaxed,
            );
        }
    }))?;
    source.produce("orders -z none", &format!("{}\n", "x".repeat(100_000)).repeat(40))?;
    (0..GROUPS).try_for_each(|index| source.commit(&format!("reader-{index}"), "orders", &[1]))?;
    largest.frame.store(0, Ordering::Relaxed);
    follow(&copy, &source, "--wait")?;
    assert_eq!(largest.groups.load(Ordering::Relaxed), GROUPS);
    assert!(largest.frame.load(Ordering::Relaxed) > 3_000_000);
    Ok(())
}
