//! Tests of layer precedence and validation.

use super::*;

fn properties(pairs: &[(&str, &str)]) -> Properties {
    pairs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect()
}

#[test]
fn highest_layer_that_sets_a_key_wins() {
    let static_layer = properties(&[("log.retention.hours", "2"), ("message.max.bytes", "1000")]);
    let settings = Settings::resolve(static_layer).unwrap();
    let empty = Properties::new();
    let topic = settings.topic(&empty).unwrap();
    assert_eq!((topic.retention_ms, topic.max_message_bytes), (7_200_000, 1000));

    let cluster = properties(&[("log.retention.ms", "3000"), ("message.max.bytes", "2000")]);
    let node = properties(&[("message.max.bytes", "4000")]);
    let settings = settings.with_dynamic(cluster, node).unwrap();
    let topic = settings.topic(&empty).unwrap();
    assert_eq!((topic.retention_ms, topic.max_message_bytes), (3000, 4000));

    let topic = settings.topic(&properties(&[("retention.ms", "5")])).unwrap();
    assert_eq!((topic.retention_ms, topic.max_message_bytes), (5, 4000));
}

#[test]
fn units_are_converted_and_unlimited_is_preserved() {
    for (key, value, expected) in [
        ("log.retention.hours", "1", 3_600_000),
        ("log.retention.minutes", "2", 120_000),
        ("log.retention.minutes", "-1", -1),
        ("log.retention.hours", "2147483647", 7_730_941_129_200_000),
    ] {
        let settings = Settings::resolve(properties(&[(key, value)])).unwrap();
        let topic = settings.topic(&Properties::new()).unwrap();
        assert_eq!(topic.retention_ms, expected, "{key}={value}");
    }
    let both = properties(&[("log.retention.hours", "1"), ("log.retention.minutes", "1")]);
    let topic = Settings::resolve(both).unwrap().topic(&Properties::new()).unwrap();
    assert_eq!(topic.retention_ms, 60_000);
}

#[test]
fn dynamic_layers_accept_only_dynamic_settings() {
    let settings = Settings::resolve(Properties::new()).unwrap();
    let apply = |cluster: &[(&str, &str)], node: &[(&str, &str)]| {
        let changed = settings.with_dynamic(properties(cluster), properties(node));
        changed.map(|_| ()).map_err(|error| error.to_string())
    };
    assert_eq!(apply(&[("max.connections", "5")], &[("klamm.storage.limit.bytes", "5")]), Ok(()));
    assert_eq!(
        apply(&[], &[("node.id", "5")]).unwrap_err(),
        "Cannot update these configs dynamically: node.id; hint: it is only read at startup; set it in the --config \
         file"
    );
    assert_eq!(
        apply(&[("klamm.storage.limit.bytes", "5")], &[]).unwrap_err(),
        "Cannot update these configs dynamically: klamm.storage.limit.bytes; hint: it is a per-broker setting, or \
         is only read at startup"
    );
    assert!(apply(&[("max.connections", "-5")], &[]).is_err());
    assert!(apply(&[("max.conections", "5")], &[]).is_err());
}

#[test]
fn entries_from_a_newer_version_do_not_discard_the_others() {
    let settings = Settings::resolve(Properties::new()).unwrap();
    let overrides = properties(&[
        ("cleanup.policy", "compact"),
        ("compression.type", "of a newer version"),
        ("retention.ms", "-1"),
    ]);
    assert!(settings.topic(&overrides).is_err());
    let topic = settings.topic_lenient(&overrides);
    assert!(topic.cleanup_policy.compact && !topic.cleanup_policy.delete);
    assert_eq!(topic.retention_ms, -1);

    let (empty, newer) = (Properties::new(), ("klamm.of.a.newer.version", "1"));
    let cluster = properties(&[newer, ("log.retention.ms", "-1")]);
    assert!(settings.with_dynamic(cluster.clone(), empty.clone()).is_err());
    let settings = settings.with_dynamic_lenient(&cluster, &empty).unwrap();
    assert_eq!(settings.topic(&empty).unwrap().retention_ms, -1);
}

#[test]
fn min_insync_replicas_matches_the_fully_resolved_value() {
    type Layer = &'static [(&'static str, &'static str)];
    const KEY: &str = "min.insync.replicas";
    const NEWER: (&str, &str) = ("compression.type", "of a newer version");
    let cases: [(Layer, Layer, Layer, i32); 8] = [
        (&[], &[], &[], 1),
        (&[(KEY, "2")], &[], &[], 2),
        (&[(KEY, "2")], &[(KEY, " 3 ")], &[], 3),
        (&[(KEY, "2")], &[(KEY, "3")], &[(KEY, " 4 ")], 4),
        (&[(KEY, "2")], &[], &[(KEY, "4"), NEWER], 4),
        (&[(KEY, "2")], &[], &[NEWER], 2),
        (&[(KEY, "2")], &[], &[(KEY, "most of them")], 2),
        (&[], &[(KEY, "3")], &[(KEY, "0"), NEWER], 3),
    ];
    for (static_layer, cluster, overrides, expected) in cases {
        let settings = Settings::resolve(properties(static_layer)).unwrap();
        let settings = settings.with_dynamic(properties(cluster), Properties::new()).unwrap();
        let overrides = properties(overrides);
        assert_eq!(settings.min_insync_replicas(&overrides), expected, "{overrides:?}");
        assert_eq!(settings.topic_lenient(&overrides).min_insync_replicas, expected);
    }
}

#[test]
fn tiering_requires_a_bucket_and_consistent_retention() {
    let check = |broker: &[(&str, &str)], topic: &[(&str, &str)]| {
        let settings = Settings::resolve(properties(broker)).unwrap();
        let tiered = [&[("remote.storage.enable", "true")], topic].concat();
        settings.validate_topic(&properties(&tiered)).map_err(|error| error.to_string())
    };
    assert_eq!(
        check(&[], &[]).unwrap_err(),
        "remote.storage.enable = true conflicts with brokers that have no bucket configured; \
         hint: set klamm.tier.bucket, or the Cluster's spec.tieredStorage"
    );
    let bucket = [("klamm.tier.bucket", "s3://b")];
    assert_eq!(check(&bucket, &[]), Ok(()));
    assert_eq!(check(&bucket, &[("local.retention.ms", "604800000")]), Ok(()));
    assert_eq!(check(&bucket, &[("local.retention.bytes", "-1")]), Ok(()));
    assert_eq!(
        check(&bucket, &[("local.retention.ms", "604800001")]).unwrap_err(),
        "local.retention.ms = 604800001 conflicts with retention.ms = 604800000; hint: local \
         retention must not exceed total retention"
    );
    assert!(check(&bucket, &[("retention.bytes", "5"), ("local.retention.bytes", "-1")]).is_err());
}
