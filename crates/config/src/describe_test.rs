//! Tests of the DescribeConfigs output.

use std::fmt::Write;

use expect_test::{Expect, expect};

use crate::{ConfigDescription, Properties, Settings};

fn properties(pairs: &[(&str, &str)]) -> Properties {
    pairs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn check(descriptions: &[ConfigDescription], keys: &[&str], expected: &Expect) {
    let mut out = String::new();
    for entry in descriptions.iter().filter(|entry| keys.contains(&entry.key)) {
        let _ = write!(out, "{}={:?} {:?}", entry.key, entry.value, entry.source);
        if entry.read_only {
            out.push_str(" read-only");
        }
        for synonym in &entry.synonyms {
            let _ = write!(out, "\n  {}={:?} {:?}", synonym.key, synonym.value, synonym.source);
        }
        out.push('\n');
    }
    expected.assert_eq(&out);
}

fn settings() -> Settings {
    let static_layer = properties(&[("log.retention.hours", "2"), ("node.id", "7")]);
    let cluster = properties(&[("message.max.bytes", " 2000 ")]);
    let node = properties(&[("message.max.bytes", "4000")]);
    Settings::resolve(static_layer).unwrap().with_dynamic(cluster, node).unwrap()
}

#[test]
fn topic_description_shows_the_source_of_each_value() {
    let topic = properties(&[("cleanup.policy", "compact , delete"), ("retention.ms", "5")]);
    let keys =
        ["cleanup.policy", "retention.ms", "max.message.bytes", "segment.ms", "remote.copy.lag.ms"];
    check(
        &settings().describe_topic(&topic),
        &keys,
        &expect![[r#"
            cleanup.policy=Some("compact,delete") DynamicTopic
              cleanup.policy=Some("compact,delete") DynamicTopic
              log.cleanup.policy=Some("delete") Default
            max.message.bytes=Some("4000") DynamicBroker
              message.max.bytes=Some("4000") DynamicBroker
              message.max.bytes=Some("2000") DynamicDefaultBroker
              message.max.bytes=Some("1048588") Default
            remote.copy.lag.ms=Some("0") Default
              log.remote.copy.lag.ms=Some("0") Default
            retention.ms=Some("5") DynamicTopic
              retention.ms=Some("5") DynamicTopic
              log.retention.hours=Some("2") StaticBroker
            segment.ms=Some("604800000") Default
        "#]],
    );
    check(
        &settings().describe_topic(&Properties::new()),
        &["retention.ms"],
        &expect![[r#"
        retention.ms=Some("7200000") StaticBroker
          log.retention.hours=Some("2") StaticBroker
    "#]],
    );
}

#[test]
fn broker_description_shows_the_source_of_each_value() {
    let keys = ["node.id", "message.max.bytes", "log.retention.ms", "klamm.cluster.id"];
    check(
        &settings().describe_broker(),
        &keys,
        &expect![[r#"
        klamm.cluster.id=None Default read-only
        log.retention.ms=None Default
        message.max.bytes=Some("4000") DynamicBroker
          message.max.bytes=Some("4000") DynamicBroker
          message.max.bytes=Some("2000") DynamicDefaultBroker
          message.max.bytes=Some("1048588") Default
        node.id=Some("7") StaticBroker read-only
          node.id=Some("7") StaticBroker
          node.id=Some("1") Default
    "#]],
    );
    check(
        &settings().describe_all_brokers(),
        &keys,
        &expect![[r#"
        message.max.bytes=Some("2000") DynamicDefaultBroker
          message.max.bytes=Some("2000") DynamicDefaultBroker
    "#]],
    );
}

#[test]
fn group_description_shows_overrides() {
    let group = properties(&[("consumer.session.timeout.ms", "50000")]);
    let keys = ["consumer.session.timeout.ms", "consumer.heartbeat.interval.ms"];
    check(
        &settings().describe_group(&group),
        &keys,
        &expect![[r#"
        consumer.heartbeat.interval.ms=Some("5000") Default
          consumer.heartbeat.interval.ms=Some("5000") Default
        consumer.session.timeout.ms=Some("50000") Group
          consumer.session.timeout.ms=Some("50000") Group
          consumer.session.timeout.ms=Some("45000") Default
    "#]],
    );
}

#[test]
fn descriptions_are_sorted_and_documented() {
    for descriptions in [
        settings().describe_broker(),
        settings().describe_topic(&Properties::new()),
        settings().describe_group(&Properties::new()),
    ] {
        assert!(descriptions.windows(2).all(|pair| pair[0].key < pair[1].key));
        assert!(descriptions.iter().all(|entry| entry.documentation.ends_with(['.', ')'])));
    }
}
