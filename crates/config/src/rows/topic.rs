//! Topic settings.

use crate::Properties;
use crate::error::ConfigError;
use crate::rows::broker::BrokerConfig;
use crate::setting::{Alias, Kind, Setting, Validator};
use crate::table::settings;
use crate::value::{CleanupPolicy, Compression, Durability, ThrottledReplicas, TimestampType};

const HOUR_MS: i64 = 3_600_000;
const MINUTE_MS: i64 = 60_000;

const fn row(key: &'static str, kind: Kind, default: &'static str) -> Setting {
    Setting::new(key, kind, Some(default)).cluster_wide()
}

const fn alias(key: &'static str) -> Alias {
    Alias { key, scale: 1 }
}

settings! {
    /// The effective settings of a topic, resolved from its overrides and the broker's layers.
    pub struct TopicConfig {
        /// The retention policy: `delete` removes old segments by age and size, and `compact` keeps
        /// the latest record of each key. Both can be combined. An empty list keeps everything.
        cleanup_policy: CleanupPolicy = row("cleanup.policy", Kind::List, "delete")
            .valid(Validator::ListOf(&["compact", "delete"]))
            .aliases(&[alias("log.cleanup.policy")]);
        /// The compression codec for stored batches. `producer` keeps them as sent. With any other
        /// value, the broker recompresses batches that use a different codec, which costs CPU.
        compression_type: Compression = row("compression.type", Kind::String, "producer")
            .valid(Validator::OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]))
            .aliases(&[alias("compression.type")]);
        /// The level of gzip, if the broker compresses; `-1` leaves the choice to the codec.
        compression_gzip_level: i32 = row("compression.gzip.level", Kind::Int, "-1")
            .valid(Validator::BetweenOr(1, 9, -1))
            .aliases(&[alias("compression.gzip.level")]);
        /// The level of LZ4, if the broker compresses.
        compression_lz4_level: i32 = row("compression.lz4.level", Kind::Int, "9")
            .valid(Validator::Between(1, 17))
            .aliases(&[alias("compression.lz4.level")])
            .ignored("the encoder has one level");
        /// The level of Zstandard, if the broker compresses.
        compression_zstd_level: i32 = row("compression.zstd.level", Kind::Int, "3")
            .valid(Validator::Between(-131_072, 22))
            .aliases(&[alias("compression.zstd.level")]);
        /// How long a tombstone is retained after compaction, so that a consumer that started
        /// earlier still sees the deletion.
        delete_retention_ms: i64 = row("delete.retention.ms", Kind::Long, "86400000")
            .valid(Validator::AtLeast(0))
            .aliases(&[alias("log.cleaner.delete.retention.ms")]);
        /// How long the files of a deleted segment stay on disk, so that reads in progress can
        /// finish.
        file_delete_delay_ms: i64 = row("file.delete.delay.ms", Kind::Long, "60000")
            .valid(Validator::AtLeast(0))
            .aliases(&[alias("log.segment.delete.delay.ms")]);
        /// Sync a partition to disk after this many records. Prefer `klamm.durability`, which syncs
        /// before it acknowledges.
        flush_messages: i64 = row("flush.messages", Kind::Long, "9223372036854775807")
            .valid(Validator::AtLeast(1))
            .aliases(&[alias("log.flush.interval.messages")]);
        /// Sync a partition to disk when a record has waited this long. `klamm.flush.interval.ms` is an
        /// upper bound for all partitions.
        flush_ms: i64 = row("flush.ms", Kind::Long, "9223372036854775807")
            .valid(Validator::AtLeast(0))
            .aliases(&[alias("log.flush.interval.ms"), alias("log.flush.scheduler.interval.ms")]);
        /// The follower replicas, as `partition:broker`, that are limited by
        /// `follower.replication.throttled.rate` while out of sync; `*` means all.
        follower_throttled_replicas: ThrottledReplicas =
            row("follower.replication.throttled.replicas", Kind::List, "")
                .valid(Validator::ThrottledReplicas);
        /// The maximum bytes of log between two entries of the offset index.
        index_interval_bytes: i32 = row("index.interval.bytes", Kind::Int, "4096")
            .valid(Validator::AtLeast(0))
            .aliases(&[alias("log.index.interval.bytes")]);
        /// When a write with `acks=all` is acknowledged. `fsync`, which `auto` also means: once every in-sync
        /// replica has written it and synced it to disk. The slowest disk is not awaited while three or more
        /// replicas are all in sync. `replicated`: once every in-sync replica has written it, so that a power
        /// loss of several machines can lose it.
        durability: Option<Durability> = row("klamm.durability", Kind::String, "auto")
            .valid(Validator::OneOf(&["auto", "fsync", "replicated"]))
            .aliases(&[alias("klamm.durability")]);
        /// Whether brokers refuse every client's request to delete the topic, to delete its records, or
        /// to make it keep fewer records.
        deletion_protection: bool = row("klamm.deletion.protection", Kind::Boolean, "false");
        /// The rack whose brokers lead the topic's partitions whenever they can. Empty means any.
        leader_rack: String = row("klamm.leader.rack", Kind::String, "");
        /// How followers in other racks get new records. `direct`: from the leader. `bucket`: through
        /// `klamm.tier.bucket`, which avoids charges for traffic between zones and adds about half a
        /// second. Internal topics always use `direct`.
        replication_path: String = row("klamm.replication.path", Kind::String, "direct")
            .valid(Validator::OneOf(&["direct", "bucket"]))
            .aliases(&[alias("klamm.replication.path")]);
        /// The age at which a segment of a tiered topic is rolled and uploaded. This bounds the
        /// data lost if all disks fail, apart from any delay set by `remote.copy.lag.*`.
        remote_copy_max_lag_ms: i64 = row("klamm.remote.copy.max.lag.ms", Kind::Long, "3600000")
            .valid(Validator::AtLeast(1))
            .aliases(&[alias("klamm.remote.copy.max.lag.ms")]);
        /// As `klamm.schema.value.subject`, for keys. Empty means `TOPIC-key`.
        schema_key_subject: String = row("klamm.schema.key.subject", Kind::String, "");
        /// As `klamm.schema.value.validation`, for keys.
        schema_key_validation: String = row("klamm.schema.key.validation", Kind::String, "none")
            .valid(Validator::OneOf(&["none", "id", "full", "json"]));
        /// `enforce` rejects a batch with an invalid record. `audit` stores it and counts the
        /// violation.
        schema_validation_mode: String =
            row("klamm.schema.validation.mode", Kind::String, "enforce")
                .valid(Validator::OneOf(&["enforce", "audit"]));
        /// The subject that values are validated against, or a prefix followed by `*`. Empty means
        /// `TOPIC-value`.
        schema_value_subject: String = row("klamm.schema.value.subject", Kind::String, "");
        /// How values are validated. `id`: the schema id belongs to the subject. `full`: the payload
        /// also matches that schema. `json`: plain JSON matches the subject's declared version,
        /// or else its latest.
        schema_value_validation: String = row("klamm.schema.value.validation", Kind::String, "none")
            .valid(Validator::OneOf(&["none", "id", "full", "json"]));
        /// Whether the broker decompresses each produced batch and validates its records. Turning it off saves CPU, but
        /// a faulty producer can then store a batch that blocks consumers.
        validate_compressed: bool = row("klamm.validate.compressed", Kind::Boolean, "true");
        /// The leader replicas, as `partition:broker`, whose traffic to out-of-sync followers is
        /// limited by `leader.replication.throttled.rate`; `*` means all.
        leader_throttled_replicas: ThrottledReplicas =
            row("leader.replication.throttled.replicas", Kind::List, "")
                .valid(Validator::ThrottledReplicas);
        /// The local size of a tiered partition above which uploaded segments are deleted from
        /// disk; `-2` uses `retention.bytes`, `-1` means no limit.
        local_retention_bytes: i64 = row("local.retention.bytes", Kind::Long, "-2")
            .valid(Validator::AtLeast(-2))
            .aliases(&[alias("log.local.retention.bytes")]);
        /// How long records of a tiered topic are kept on local disk. Only uploaded segments are
        /// deleted. `-2` uses `retention.ms`, `-1` means no limit.
        local_retention_ms: i64 = row("local.retention.ms", Kind::Long, "-2")
            .valid(Validator::AtLeast(-2))
            .aliases(&[alias("log.local.retention.ms")]);
        /// The maximum size of a record batch, after compression by the producer.
        max_message_bytes: i32 = row("max.message.bytes", Kind::Int, "1048588")
            .valid(Validator::AtLeast(0))
            .aliases(&[alias("message.max.bytes")]);
        /// The maximum decompressed size of one record in a compressed batch; larger records are
        /// rejected. Any value below the default makes the broker decompress every compressed
        /// batch.
        max_decompressed_message_bytes: i32 =
            row("max.decompressed.message.bytes", Kind::Int, "2147483639")
                .valid(Validator::Between(1, 2_147_483_639))
                .aliases(&[alias("max.decompressed.message.bytes")]);
        /// The maximum time a record stays uncompacted, regardless of `min.cleanable.dirty.ratio`.
        max_compaction_lag_ms: i64 =
            row("max.compaction.lag.ms", Kind::Long, "9223372036854775807")
                .valid(Validator::AtLeast(1))
                .aliases(&[alias("log.cleaner.max.compaction.lag.ms")]);
        /// How far a record's timestamp may be ahead of the broker's clock.
        message_timestamp_after_max_ms: i64 =
            row("message.timestamp.after.max.ms", Kind::Long, "3600000")
                .valid(Validator::AtLeast(0))
                .aliases(&[alias("log.message.timestamp.after.max.ms")]);
        /// How far a record's timestamp may be behind the broker's clock.
        message_timestamp_before_max_ms: i64 =
            row("message.timestamp.before.max.ms", Kind::Long, "9223372036854775807")
                .valid(Validator::AtLeast(0))
                .aliases(&[alias("log.message.timestamp.before.max.ms")]);
        /// Whether record timestamps are set by the producer (`CreateTime`) or the broker
        /// (`LogAppendTime`).
        message_timestamp_type: TimestampType =
            row("message.timestamp.type", Kind::String, "CreateTime")
                .valid(Validator::OneOf(&["CreateTime", "LogAppendTime"]))
                .aliases(&[alias("log.message.timestamp.type")]);
        /// The minimum ratio of uncompacted (dirty) bytes to total bytes for a log to be compacted.
        min_cleanable_dirty_ratio: f64 = row("min.cleanable.dirty.ratio", Kind::Double, "0.5")
            .valid(Validator::Fraction(0.0, 1.0))
            .aliases(&[alias("log.cleaner.min.cleanable.ratio")]);
        /// A record stays uncompacted for at least this long.
        min_compaction_lag_ms: i64 = row("min.compaction.lag.ms", Kind::Long, "0")
            .valid(Validator::AtLeast(0))
            .aliases(&[alias("log.cleaner.min.compaction.lag.ms")]);
        /// The minimum number of in-sync replicas for a write with `acks=all` to succeed.
        min_insync_replicas: i32 = row("min.insync.replicas", Kind::Int, "1")
            .valid(Validator::AtLeast(1))
            .aliases(&[alias("min.insync.replicas")]);
        /// Whether a new segment's file is allocated at its full size.
        preallocate: bool = row("preallocate", Kind::Boolean, "false")
            .aliases(&[alias("log.preallocate")])
            .ignored("segments grow as they are written");
        /// A closed segment is uploaded once this many bytes follow it, or earlier if
        /// `remote.copy.lag.ms` is reached; 0 means immediately, `-1` uses `local.retention.bytes`.
        remote_copy_lag_bytes: i64 = row("remote.copy.lag.bytes", Kind::Long, "-1")
            .valid(Validator::AtLeast(-1))
            .aliases(&[alias("log.remote.copy.lag.bytes")]);
        /// A closed segment is uploaded once its last record is this old, or earlier if
        /// `remote.copy.lag.bytes` is reached; 0 means immediately, `-1` uses `local.retention.ms`.
        remote_copy_lag_ms: i64 = row("remote.copy.lag.ms", Kind::Long, "0")
            .valid(Validator::AtLeast(-1))
            .aliases(&[alias("log.remote.copy.lag.ms")]);
        /// Stops uploading segments. Segments already in the bucket stay readable.
        remote_log_copy_disable: bool = row("remote.log.copy.disable", Kind::Boolean, "false");
        /// Whether remote data is deleted when `remote.storage.enable` is turned off. Otherwise it
        /// stays readable.
        remote_log_delete_on_disable: bool =
            row("remote.log.delete.on.disable", Kind::Boolean, "false");
        /// Enables tiered storage: closed segments are uploaded to `klamm.tier.bucket`, and local
        /// copies expire by `local.retention.ms` and `local.retention.bytes`.
        remote_storage_enable: bool = row("remote.storage.enable", Kind::Boolean, "false")
            .aliases(&[alias("klamm.remote.storage.enable")]);
        /// The size of a partition above which its oldest segments are dropped; a negative value means no limit.
        retention_bytes: i64 = row("retention.bytes", Kind::Long, "-1")
            .aliases(&[alias("log.retention.bytes")]);
        /// How long a record is kept before its segment may be deleted; `-1` means no limit.
        retention_ms: i64 = row("retention.ms", Kind::Long, "604800000")
            .valid(Validator::AtLeast(-1))
            .aliases(&[
                alias("log.retention.ms"),
                Alias { key: "log.retention.minutes", scale: MINUTE_MS },
                Alias { key: "log.retention.hours", scale: HOUR_MS },
            ]);
        /// The maximum size of a segment before a new one is rolled.
        segment_bytes: i32 = row("segment.bytes", Kind::Int, "1073741824")
            .valid(Validator::AtLeast(1 << 20))
            .aliases(&[alias("log.segment.bytes")]);
        /// The size at which an index is full and its segment is closed.
        segment_index_bytes: i32 = row("segment.index.bytes", Kind::Int, "10485760")
            .valid(Validator::AtLeast(4))
            .aliases(&[alias("log.index.size.max.bytes")]);
        /// The maximum random jitter subtracted from `segment.ms`, so that partitions do not all
        /// roll at once.
        segment_jitter_ms: i64 = row("segment.jitter.ms", Kind::Long, "0")
            .valid(Validator::AtLeast(0))
            .aliases(&[
                alias("log.roll.jitter.ms"),
                Alias { key: "log.roll.jitter.hours", scale: HOUR_MS },
            ]);
        /// The age at which a segment is rolled even if it is not full, so that retention can
        /// delete it.
        segment_ms: i64 = row("segment.ms", Kind::Long, "604800000")
            .valid(Validator::AtLeast(1))
            .aliases(&[alias("log.roll.ms"), Alias { key: "log.roll.hours", scale: HOUR_MS }]);
        /// Whether share groups may use this topic as a dead-letter queue.
        dead_letter_enable: bool =
            row("errors.deadletterqueue.group.enable", Kind::Boolean, "false");
        /// Whether an out-of-sync replica may become leader as a last resort, which can lose
        /// records.
        unclean_leader_election_enable: bool =
            row("unclean.leader.election.enable", Kind::Boolean, "false")
                .aliases(&[alias("unclean.leader.election.enable")])
                .ignored("unclean elections are manual: `klamm topic elect-leaders --unclean`");
    }
}

/// Topic settings that are accepted but ignored.
pub const IGNORED: &[Setting] = &[row("message.downconversion.enable", Kind::Boolean, "true")
    .ignored("older record formats are not supported, as in Kafka 4")
    .doc("Accepted for compatibility with tools that still send it.")];

impl TopicConfig {
    /// Checks that the requested schema validation is possible.
    pub(crate) fn check_schemas(&self, broker: &BrokerConfig) -> Result<(), ConfigError> {
        for (part, level, subject) in [
            ("key", &self.schema_key_validation, &self.schema_key_subject),
            ("value", &self.schema_value_validation, &self.schema_value_subject),
        ] {
            let (other, hint) = if level != "none" && !broker.schema_registry_enable {
                (
                    "brokers without a schema registry",
                    "set the Cluster's spec.schemaRegistry (klamm.schema.registry.enable)",
                )
            } else if level == "json" && subject.ends_with('*') {
                ("a subject prefix", "name one subject")
            } else {
                continue;
            };
            return Err(ConfigError::Conflict {
                key: format!("klamm.schema.{part}.validation"),
                value: level.clone(),
                other: other.to_owned(),
                hint: hint.to_owned(),
            });
        }
        Ok(())
    }

    /// Validates the tiered storage settings against the broker's settings, as Kafka does.
    pub(crate) fn check_tiering(&self, broker: &BrokerConfig) -> Result<(), ConfigError> {
        let conflict = |key: &str, value: String, other: String, hint: &str| {
            Err(ConfigError::Conflict { key: key.to_owned(), value, other, hint: hint.to_owned() })
        };
        if self.replication_path == "bucket" && broker.tier_bucket.is_none() {
            let other = "brokers that have no bucket configured".to_owned();
            return conflict(
                "klamm.replication.path",
                "bucket".to_owned(),
                other,
                "set klamm.tier.bucket, or the Cluster's spec.tieredStorage",
            );
        }
        if !self.remote_storage_enable {
            return Ok(());
        }
        if broker.tier_bucket.is_none() {
            return conflict(
                "remote.storage.enable",
                "true".to_owned(),
                "brokers that have no bucket configured".to_owned(),
                "set klamm.tier.bucket, or the Cluster's spec.tieredStorage",
            );
        }
        for (name, total, local) in [
            ("retention.bytes", self.retention_bytes, self.local_retention_bytes),
            ("retention.ms", self.retention_ms, self.local_retention_ms),
        ] {
            // -1 means no limit, and a local value of -2 means the total retention.
            if total >= 0 && (local == -1 || local > total) {
                return conflict(
                    &format!("local.{name}"),
                    local.to_string(),
                    format!("{name} = {total}"),
                    "local retention must not exceed total retention",
                );
            }
        }
        Ok(())
    }
}

/// Iterates over all topic settings.
pub fn rows() -> impl Iterator<Item = &'static Setting> {
    TopicConfig::ROWS.iter().chain(IGNORED)
}

/// Looks up a topic setting by key.
pub fn find(key: &str) -> Result<&'static Setting, ConfigError> {
    rows()
        .find(|row| row.key == key)
        .ok_or_else(|| ConfigError::unknown("topic", key, rows().map(|row| row.key)))
}

/// Validates a topic's overrides, individually and against each other.
pub fn validate_topic_config(config: &Properties) -> Result<(), ConfigError> {
    config.iter().try_for_each(|(key, value)| find(key)?.check(value))?;
    let number = |key: &str| config.get(key).and_then(|value| value.trim().parse::<i64>().ok());
    if let (Some(min), Some(max)) =
        (number("min.compaction.lag.ms"), number("max.compaction.lag.ms"))
        && min > max
    {
        return Err(ConfigError::Conflict {
            key: "min.compaction.lag.ms".to_owned(),
            value: min.to_string(),
            other: format!("max.compaction.lag.ms = {max}"),
            hint: "the minimum must not exceed the maximum".to_owned(),
        });
    }
    Ok(())
}

#[cfg(test)]
#[path = "topic_test.rs"]
mod tests;
