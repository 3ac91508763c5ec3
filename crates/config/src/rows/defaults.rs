//! Broker-wide defaults of topic settings. Only [`crate::TopicConfig`] reads them, through the
//! aliases of its rows. A test keeps the two tables consistent.

use crate::setting::{Kind, Setting, Validator};

use Kind::{Boolean, Double, Int, List, Long, String};

/// Documents a row as the default of a topic setting.
macro_rules! default_of {
    ($topic_key:literal, $row:expr) => {
        $row.doc(concat!("The default of the topic setting `", $topic_key, "`."))
    };
}

const fn row(key: &'static str, kind: Kind, default: &'static str) -> Setting {
    Setting::new(key, kind, Some(default)).cluster_wide()
}

const fn unset(key: &'static str, kind: Kind) -> Setting {
    Setting::new(key, kind, None).cluster_wide()
}

/// The defaults, in the order of the topic settings.
#[rustfmt::skip]
pub const ROWS: &[Setting] = &[
    default_of!("cleanup.policy", row("log.cleanup.policy", List, "delete").valid(Validator::ListOf(&["compact", "delete"]))),
    default_of!("compression.type", row("compression.type", String, "producer").valid(Validator::OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]))),
    default_of!("compression.gzip.level", row("compression.gzip.level", Int, "-1").valid(Validator::BetweenOr(1, 9, -1))),
    default_of!("compression.lz4.level", row("compression.lz4.level", Int, "9").valid(Validator::Between(1, 17)).ignored("the LZ4 encoder has only one level")),
    default_of!("compression.zstd.level", row("compression.zstd.level", Int, "3").valid(Validator::Between(-131_072, 22))),
    default_of!("delete.retention.ms", row("log.cleaner.delete.retention.ms", Long, "86400000").valid(Validator::AtLeast(0))),
    default_of!("file.delete.delay.ms", row("log.segment.delete.delay.ms", Long, "60000").valid(Validator::AtLeast(0))),
    default_of!("flush.messages", row("log.flush.interval.messages", Long, "9223372036854775807").valid(Validator::AtLeast(1))),
    default_of!("flush.ms", unset("log.flush.interval.ms", Long).valid(Validator::AtLeast(0))),
    default_of!("index.interval.bytes", row("log.index.interval.bytes", Int, "4096").valid(Validator::AtLeast(0))),
    default_of!("klamm.durability", row("klamm.durability", String, "auto").valid(Validator::OneOf(&["auto", "fsync", "replicated"]))),
    default_of!("klamm.remote.copy.max.lag.ms", row("klamm.remote.copy.max.lag.ms", Long, "3600000").valid(Validator::AtLeast(1))),
    default_of!("klamm.replication.path", row("klamm.replication.path", String, "direct").valid(Validator::OneOf(&["direct", "bucket"]))),
    default_of!("local.retention.bytes", row("log.local.retention.bytes", Long, "-2").valid(Validator::AtLeast(-2))),
    default_of!("local.retention.ms", row("log.local.retention.ms", Long, "-2").valid(Validator::AtLeast(-2))),
    default_of!("max.message.bytes", row("message.max.bytes", Int, "1048588").valid(Validator::AtLeast(0))),
    default_of!("max.decompressed.message.bytes", row("max.decompressed.message.bytes", Int, "2147483639").valid(Validator::Between(1, 2_147_483_639))),
    default_of!("max.compaction.lag.ms", row("log.cleaner.max.compaction.lag.ms", Long, "9223372036854775807").valid(Validator::AtLeast(1))),
    default_of!("message.timestamp.after.max.ms", row("log.message.timestamp.after.max.ms", Long, "3600000").valid(Validator::AtLeast(0))),
    default_of!("message.timestamp.before.max.ms", row("log.message.timestamp.before.max.ms", Long, "9223372036854775807").valid(Validator::AtLeast(0))),
    default_of!("message.timestamp.type", row("log.message.timestamp.type", String, "CreateTime").valid(Validator::OneOf(&["CreateTime", "LogAppendTime"]))),
    default_of!("min.cleanable.dirty.ratio", row("log.cleaner.min.cleanable.ratio", Double, "0.5").valid(Validator::Fraction(0.0, 1.0))),
    default_of!("min.compaction.lag.ms", row("log.cleaner.min.compaction.lag.ms", Long, "0").valid(Validator::AtLeast(0))),
    default_of!("min.insync.replicas", row("min.insync.replicas", Int, "1").valid(Validator::AtLeast(1))),
    default_of!("preallocate", row("log.preallocate", Boolean, "false").ignored("segments grow as they are written")),
    default_of!("remote.copy.lag.bytes", row("log.remote.copy.lag.bytes", Long, "-1").valid(Validator::AtLeast(-1))),
    default_of!("remote.copy.lag.ms", row("log.remote.copy.lag.ms", Long, "0").valid(Validator::AtLeast(-1))),
    default_of!("remote.storage.enable", row("klamm.remote.storage.enable", Boolean, "false")),
    default_of!("retention.bytes", row("log.retention.bytes", Long, "-1")),
    default_of!("retention.ms", unset("log.retention.ms", Long).valid(Validator::AtLeast(-1))),
    default_of!("retention.ms", Setting::new("log.retention.minutes", Int, None)),
    default_of!("retention.ms", Setting::new("log.retention.hours", Int, Some("168"))),
    default_of!("segment.bytes", row("log.segment.bytes", Int, "1073741824").valid(Validator::AtLeast(1 << 20))),
    default_of!("segment.index.bytes", row("log.index.size.max.bytes", Int, "10485760").valid(Validator::AtLeast(4))),
    default_of!("segment.jitter.ms", unset("log.roll.jitter.ms", Long).valid(Validator::AtLeast(0))),
    default_of!("segment.jitter.ms", Setting::new("log.roll.jitter.hours", Int, Some("0")).valid(Validator::AtLeast(0))),
    default_of!("segment.ms", unset("log.roll.ms", Long).valid(Validator::AtLeast(1))),
    default_of!("segment.ms", Setting::new("log.roll.hours", Int, Some("168")).valid(Validator::AtLeast(1))),
    default_of!("unclean.leader.election.enable", row("unclean.leader.election.enable", Boolean, "false").ignored("unclean elections are manual; use `klamm topic elect-leaders --unclean`")),
];
