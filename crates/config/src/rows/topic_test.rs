//! Tests of topic setting validation.

use super::*;

fn check(key: &str, value: &str) -> Result<(), String> {
    let config = Properties::from([(key.to_owned(), value.to_owned())]);
    validate_topic_config(&config).map_err(|error| error.to_string())
}

#[test]
fn valid_values_are_accepted() {
    for (key, value) in [
        ("cleanup.policy", "compact"),
        ("cleanup.policy", "delete, compact"),
        ("cleanup.policy", " compact ,delete "),
        ("cleanup.policy", ""),
        ("compression.type", "zstd"),
        ("compression.gzip.level", "-1"),
        ("flush.messages", "1"),
        ("klamm.durability", "fsync"),
        ("leader.replication.throttled.replicas", "*"),
        ("leader.replication.throttled.replicas", ""),
        ("follower.replication.throttled.replicas", "0:1, 12:3"),
        ("message.downconversion.enable", "TRUE"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("remote.storage.enable", "true"),
        ("retention.bytes", "-1"),
        ("retention.ms", "-1"),
        ("retention.ms", " 1000 "),
        ("segment.bytes", "1048576"),
    ] {
        assert_eq!(check(key, value), Ok(()), "{key}={value}");
    }
}

#[test]
fn errors_for_invalid_values_describe_the_valid_ones() {
    for (key, value, expected) in [
        (
            "cleanup.policy",
            "delete,shred",
            "invalid value for cleanup.policy: \"delete,shred\", expected a list of compact, delete",
        ),
        (
            "compression.gzip.level",
            "0",
            "invalid value for compression.gzip.level: \"0\", expected a 32-bit integer from 1 to \
             9, or -1",
        ),
        (
            "leader.replication.throttled.replicas",
            "0:1,*",
            "invalid value for leader.replication.throttled.replicas: \"0:1,*\", expected a \
             comma-separated list of partition:broker, or *",
        ),
        (
            "compression.type",
            "brotli",
            "invalid value for compression.type: \"brotli\", expected one of uncompressed, zstd, lz4, snappy, gzip, producer",
        ),
        (
            "min.cleanable.dirty.ratio",
            "NaN",
            "invalid value for min.cleanable.dirty.ratio: \"NaN\", expected a number from 0 to 1",
        ),
        (
            "min.insync.replicas",
            "0",
            "invalid value for min.insync.replicas: \"0\", expected a 32-bit integer, at least 1",
        ),
        ("preallocate", "yes", "invalid value for preallocate: \"yes\", expected true or false"),
        (
            "retention.ms",
            "-2",
            "invalid value for retention.ms: \"-2\", expected a 64-bit integer, at least -1",
        ),
        (
            "retention.ms",
            "1h",
            "invalid value for retention.ms: \"1h\", expected a 64-bit integer, at least -1",
        ),
        (
            "segment.bytes",
            "1048575",
            "invalid value for segment.bytes: \"1048575\", expected a 32-bit integer, at least \
             1048576",
        ),
        (
            "segment.bytes",
            "2147483648",
            "invalid value for segment.bytes: \"2147483648\", expected a 32-bit integer, at least \
             1048576",
        ),
        (
            "retention.msec",
            "1",
            "unknown topic setting: retention.msec; hint: did you mean retention.ms?",
        ),
        ("colour", "red", "unknown topic setting: colour"),
    ] {
        assert_eq!(check(key, value), Err(expected.to_owned()), "{key}={value}");
    }
}

#[test]
fn conflicting_settings_are_rejected() {
    let config = Properties::from([
        ("min.compaction.lag.ms".to_owned(), "10".to_owned()),
        ("max.compaction.lag.ms".to_owned(), "5".to_owned()),
    ]);
    assert_eq!(
        validate_topic_config(&config).unwrap_err().to_string(),
        "min.compaction.lag.ms = 10 conflicts with max.compaction.lag.ms = 5; hint: the minimum \
         must not exceed the maximum"
    );
}

#[test]
fn every_kafka_topic_config_key_is_recognized() {
    // The keys in Kafka 4.4's `org.apache.kafka.common.config.TopicConfig`.
    let keys = "segment.bytes segment.ms segment.jitter.ms segment.index.bytes flush.messages flush.ms \
        retention.bytes retention.ms remote.storage.enable local.retention.ms local.retention.bytes \
        remote.log.copy.disable remote.copy.lag.ms remote.copy.lag.bytes remote.log.delete.on.disable \
        max.message.bytes max.decompressed.message.bytes index.interval.bytes file.delete.delay.ms \
        delete.retention.ms min.compaction.lag.ms max.compaction.lag.ms min.cleanable.dirty.ratio \
        cleanup.policy unclean.leader.election.enable min.insync.replicas compression.type \
        compression.gzip.level compression.lz4.level compression.zstd.level preallocate \
        message.timestamp.type message.timestamp.before.max.ms message.timestamp.after.max.ms \
        message.downconversion.enable errors.deadletterqueue.group.enable";
    for key in keys.split_whitespace() {
        assert!(find(key).is_ok(), "{key}");
    }
}

#[test]
fn every_row_is_valid() {
    let mut keys: Vec<_> = rows().map(|row| row.key).collect();
    keys.sort_unstable();
    assert!(keys.windows(2).all(|pair| pair[0] != pair[1]), "duplicate key");
    for row in rows() {
        let default = row.default.expect("a topic setting has a default");
        assert_eq!(row.check(default), Ok(()), "{}", row.key);
        assert!(!row.doc.trim().is_empty(), "{}", row.key);
        assert!(!row.is_read_only(), "{}", row.key);
        for alias in row.aliases {
            let broker =
                crate::rows::broker::find(alias.key).expect("a broker-wide name has a row");
            if alias.scale == 1 {
                assert!(broker.kind == row.kind, "{}", alias.key);
                if alias.key != "log.flush.scheduler.interval.ms" {
                    assert!(broker.valid == row.valid, "{}", alias.key);
                }
            }
            if let Some(text) = broker.default {
                let scaled = text.parse::<i64>().map(|n| n.saturating_mul(alias.scale).to_string());
                assert_eq!(scaled.unwrap_or(text.to_owned()), default, "{}", alias.key);
            }
        }
    }
}

#[test]
fn durability_is_unset_unless_it_is_chosen() {
    let settings = crate::Settings::resolve(Properties::new()).unwrap();
    assert_eq!(settings.topic(&Properties::new()).unwrap().durability, None);
    let set = Properties::from([("klamm.durability".to_owned(), "replicated".to_owned())]);
    assert_eq!(settings.topic(&set).unwrap().durability, Some(Durability::Replicated));
}

#[test]
fn throttled_replicas_match_by_partition_and_broker() {
    let settings = crate::Settings::resolve(Properties::new()).unwrap();
    let throttled = |value: &str| {
        let key = "follower.replication.throttled.replicas".to_owned();
        let config = settings.topic(&Properties::from([(key, value.to_owned())])).unwrap();
        let is_throttled =
            |(partition, broker)| config.follower_throttled_replicas.contains(partition, broker);
        [(0, 1), (1, 0), (12, 3)].map(is_throttled)
    };
    assert_eq!(throttled(""), [false; 3]);
    assert_eq!(throttled("*"), [true; 3]);
    assert_eq!(throttled("0:1,12:3"), [true, false, true]);
}

#[test]
fn values_are_accepted_and_described_as_in_kafka() {
    let settings = crate::Settings::resolve(Properties::new()).unwrap();
    for (key, value, expected) in [
        ("retention.bytes", "-2", "-2"),
        ("retention.ms", "+086400000", "86400000"),
        ("cleanup.policy", "compact, delete,compact", "compact,delete"),
        ("min.cleanable.dirty.ratio", "0.10", "0.1"),
        ("min.cleanable.dirty.ratio", "1", "1.0"),
        ("min.cleanable.dirty.ratio", "0", "0.0"),
        ("min.cleanable.dirty.ratio", ".0001", "1.0E-4"),
        ("min.cleanable.dirty.ratio", "2.5e-4", "2.5E-4"),
    ] {
        assert_eq!(check(key, value), Ok(()));
        let descriptions = settings.describe_topic(&[(key.to_owned(), value.to_owned())].into());
        let description = descriptions.iter().find(|setting| setting.key == key).unwrap();
        assert_eq!(description.value.as_deref(), Some(expected));
    }
}
