//! Layers.

use super::*;

fn properties(pairs: &[(&str, &str)]) -> Properties {
    pairs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect()
}

#[test]
fn the_first_layer_that_names_a_key_decides() {
    let fixed = properties(&[("log.retention.hours", "2"), ("message.max.bytes", "1000")]);
    let settings = Settings::resolve(fixed).unwrap();
    let none = Properties::new();
    let topic = settings.topic(&none).unwrap();
    assert_eq!((topic.retention_ms, topic.max_message_bytes), (7_200_000, 1000));

    let cluster = properties(&[("log.retention.ms", "3000"), ("message.max.bytes", "2000")]);
    let node = properties(&[("message.max.bytes", "4000")]);
    let settings = settings.with_dynamic(cluster, node).unwrap();
    let topic = settings.topic(&none).unwrap();
    assert_eq!((topic.retention_ms, topic.max_message_bytes), (3000, 4000));

    let topic = settings.topic(&properties(&[("retention.ms", "5")])).unwrap();
    assert_eq!((topic.retention_ms, topic.max_message_bytes), (5, 4000));
}

#[test]
fn units_are_converted_and_no_limit_stays_no_limit() {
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
fn dynamic_layers_take_dynamic_settings_only() {
    let settings = Settings::resolve(Properties::new()).unwrap();
    let with = |cluster: &[(&str, &str)], node: &[(&str, &str)]| {
        let changed = settings.with_dynamic(properties(cluster), properties(node));
        changed.map(|_| ()).map_err(|error| error.to_string())
    };
    assert_eq!(with(&[("max.connections", "5")], &[("klamm.storage.limit.bytes", "5")]), Ok(()));
    assert_eq!(
        with(&[], &[("node.id", "5")]).unwrap_err(),
        "Cannot update these configs dynamically: node.id; hint: it is only read at startup; set it in the --config \
         file"
    );
    assert_eq!(
        with(&[("klamm.storage.limit.bytes", "5")], &[]).unwrap_err(),
        "Cannot update these configs dynamically: klamm.storage.limit.bytes; hint: it is a per-broker setting, or \
         is only read at startup"
    );
    assert!(with(&[("max.connections", "-5")], &[]).is_err());
    assert!(with(&[("max.conections", "5")], &[]).is_err());
}

#[test]
fn what_only_a_newer_version_takes_leaves_the_others_in_force() {
    let settings = Settings::resolve(Properties::new()).unwrap();
    let overrides = properties(&[
        ("cleanup.policy", "compact"),
        ("compression.type", "of a newer version"),
        ("retention.ms", "-1"),
    ]);
    assert!(settings.topic(&overrides).is_err());
    let topic = settings.topic_as_known(&overrides);
    assert!(topic.cleanup_policy.compact && !topic.cleanup_policy.delete);
    assert_eq!(topic.retention_ms, -1);

    let (none, newer) = (Properties::new(), ("klamm.of.a.newer.version", "1"));
    let cluster = properties(&[newer, ("log.retention.ms", "-1")]);
    assert!(settings.with_dynamic(cluster.clone(), none.clone()).is_err());
    let settings = settings.with_known_dynamic(&cluster, &none).unwrap();
    assert_eq!(settings.topic(&none).unwrap().retention_ms, -1);
}

#[test]
fn how_many_must_be_in_sync_is_the_same_by_itself_as_among_all_settings() {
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
    for (fixed, cluster, overrides, expected) in cases {
        let settings = Settings::resolve(properties(fixed)).unwrap();
        let settings = settings.with_dynamic(properties(cluster), Properties::new()).unwrap();
        let overrides = properties(overrides);
        assert_eq!(settings.min_insync_replicas(&overrides), expected, "{overrides:?}");
        assert_eq!(settings.topic_as_known(&overrides).min_insync_replicas, expected);
    }
}

#[test]
fn a_topic_goes_to_the_bucket_only_if_there_is_one_and_its_limits_make_sense() {
    let check = |broker: &[(&str, &str)], topic: &[(&str, &str)]| {
        let settings = Settings::resolve(properties(broker)).unwrap();
        let tiered = [&[("remote.storage.enable", "true")], topic].concat();
        settings.validate_topic(&properties(&tiered)).map_err(|error| error.to_string())
    };
    assert_eq!(
        check(&[], &[]).unwrap_err(),
        "remote.storage.enable = true conflicts with brokers that have no bucket configured; \
         hint: set klamm.tier.bucket"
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
