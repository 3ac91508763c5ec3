//! The topic settings that a mirror copies, and how other products spell their values.

use config::{Durability, Properties, TopicConfig};
use error_report::hinted;
use wire::mirror::{Problem, ProblemReason, SourceSettings};

/// The topic settings that follow the source. The others describe its brokers and disks.
pub const COPIED_SETTINGS: [&str; 15] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "errors.deadletterqueue.group.enable",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
];

const UNLIMITED: &str = "9223372036854775807";
/// Kafka before 4.0 accepts smaller segments.
const SEGMENT_BYTES_MIN: i64 = 1 << 20;

/// Returns the values of [`COPIED_SETTINGS`] that mean the same here as `source` does there.
pub fn copied_settings(source: &Properties) -> Properties {
    let mut copied = Properties::new();
    for key in COPIED_SETTINGS {
        if let Some(value) = source.get(key).and_then(|value| translate(key, value)) {
            copied.insert(key.to_owned(), value);
        }
    }
    // Kafka 3.6 split this setting in two. Until 4.0, it applies to each part that has no limit.
    if let Some(limit) = source.get("message.timestamp.difference.max.ms") {
        for key in ["message.timestamp.after.max.ms", "message.timestamp.before.max.ms"] {
            if copied.get(key).is_none_or(|value| value == UNLIMITED) {
                copied.insert(key.to_owned(), limit.clone());
            }
        }
    }
    copied
}

/// How the source compacts a topic, as far as it tells.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SourceCompaction {
    /// Whether it does.
    pub is_compacted: bool,
    /// Its `delete.retention.ms`.
    pub tombstone_retention_ms: Option<i64>,
}

impl SourceCompaction {
    /// Reads it from the topic's settings.
    pub fn of(settings: &SourceSettings) -> Self {
        let SourceSettings::Read(settings) = settings else { return Self::default() };
        let settings = copied_settings(settings);
        Self {
            is_compacted: settings
                .get("cleanup.policy")
                .is_some_and(|policy| policy.contains("compact")),
            tombstone_retention_ms: settings
                .get("delete.retention.ms")
                .and_then(|text| text.parse().ok()),
        }
    }
}

/// Returns `None` if the source has turned the setting off, so that this cluster's default applies.
fn translate(key: &str, value: &str) -> Option<String> {
    let is_negative = value.starts_with('-');
    let translated = match key {
        "delete.retention.ms" | "max.compaction.lag.ms" | "segment.ms" if is_negative => UNLIMITED,
        "retention.ms" | "retention.bytes" if is_negative => "-1",
        "min.cleanable.dirty.ratio" if is_negative => return None,
        "compression.type" if value == "none" => "uncompressed",
        "segment.bytes" => match value.parse::<i64>() {
            Ok(bytes) => return Some(bytes.clamp(SEGMENT_BYTES_MIN, i32::MAX.into()).to_string()),
            Err(_) => value,
        },
        _ => value,
    };
    Some(translated.to_owned())
}

/// Describes why the source's settings are unknown. It is only a notice if this cluster's were chosen instead.
/// `is_chosen` tells whether a user has set a key on the topic here.
pub fn unread_settings(
    source: &SourceSettings,
    exists_here: bool,
    is_chosen: impl Fn(&str) -> bool,
) -> Option<Problem> {
    let local = || {
        Problem::new(
            ProblemReason::LocalSettings,
            "the source does not show its settings, so this cluster's apply",
        )
    };
    let cause = match source {
        SourceSettings::Read(_) => return None,
        SourceSettings::Unsupported if exists_here => return Some(local()),
        SourceSettings::Denied if is_chosen("retention.ms") && is_chosen("cleanup.policy") => {
            return Some(local());
        }
        SourceSettings::Unsupported => hinted(
            "the source does not describe settings",
            "create the topic here, with the retention that it needs",
        ),
        SourceSettings::Denied => hinted(
            "its settings cannot be read",
            "allow DescribeConfigs in the source, or set retention.ms and cleanup.policy here",
        ),
        SourceSettings::Failed(cause) => cause.clone(),
    };
    Some(Problem::new(ProblemReason::SettingsNotCopied, cause))
}

/// Returns the source's values of the settings that guard or bound its topic more than `here` does. They describe a
/// cluster's brokers and disks, so they do not follow.
pub fn weaker_settings(source: &Properties, here: &TopicConfig, replicas: usize) -> Properties {
    let is_tiered = source.get("remote.storage.enable").is_some_and(|it| it == "true");
    let is_weaker = |key: &str, value: &str| {
        let is_above =
            |limit: i64| value.parse().is_ok_and(|it: i64| it >= 0 && (limit < 0 || limit > it));
        match key {
            "remote.storage.enable" => is_tiered && !here.remote_storage_enable,
            "local.retention.bytes" => is_tiered && is_above(here.local_retention_bytes),
            "local.retention.ms" => is_tiered && is_above(here.local_retention_ms),
            "klamm.deletion.protection" => value == "true" && !here.deletion_protection,
            "klamm.durability" => {
                value != "replicated" && here.durability == Some(Durability::Replicated)
            }
            "klamm.schema.key.validation" => {
                value != "none" && here.schema_key_validation == "none"
            }
            "klamm.schema.value.validation" => {
                value != "none" && here.schema_value_validation == "none"
            }
            "max.decompressed.message.bytes" => {
                is_above(here.max_decompressed_message_bytes.into())
            }
            "min.insync.replicas" => value.parse().is_ok_and(|it: i32| {
                it > here.min_insync_replicas && usize::try_from(it).is_ok_and(|it| it <= replicas)
            }),
            _ => false,
        }
    };
    let mut weaker = source.clone();
    weaker.retain(|key, value| is_weaker(key, value));
    weaker
}

/// Whether a topic with the value `here` refuses or changes writes that one with `there` stores as they are.
pub fn accepts_less(key: &str, here: &str, there: &str) -> bool {
    match key {
        "max.message.bytes"
        | "message.timestamp.after.max.ms"
        | "message.timestamp.before.max.ms" => {
            matches!((here.parse::<i64>(), there.parse()), (Ok(here), Ok(there)) if here < there)
        }
        "message.timestamp.type" => here != there,
        "errors.deadletterqueue.group.enable" => {
            is_same_value(key, there, "true") && !is_same_value(key, here, "true")
        }
        _ => false,
    }
}

/// Whether two texts are the same value of a topic setting.
pub fn is_same_value(key: &str, one: &str, other: &str) -> bool {
    one == other
        || config::rows::topic::find(key)
            .is_ok_and(|row| row.canonical(one) == row.canonical(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lower_limit_or_another_meaning_accepts_less() {
        for (key, here, there, expected) in [
            ("max.message.bytes", "1000", "2000", true),
            ("max.message.bytes", "10000", "2000", false),
            ("message.timestamp.before.max.ms", "1000", UNLIMITED, true),
            ("message.timestamp.type", "LogAppendTime", "CreateTime", true),
            ("errors.deadletterqueue.group.enable", "false", "true", true),
            ("errors.deadletterqueue.group.enable", "true", "false", false),
            ("segment.ms", "1000", "2000", false),
        ] {
            assert_eq!(accepts_less(key, here, there), expected, "{key} {here} {there}");
        }
    }

    #[test]
    fn only_what_guards_or_bounds_the_source_more_is_weaker_here() {
        let settings = config::Settings::resolve(Properties::new()).unwrap();
        let parse = |text: &str| config::properties::parse(&text.replace(' ', "\n")).unwrap();
        // The source's settings, this cluster's, and whether the first one is named.
        for (source, here, is_named) in [
            ("remote.storage.enable=true", "", true),
            ("remote.storage.enable=false", "remote.storage.enable=true", false),
            ("local.retention.ms=5 remote.storage.enable=true", "local.retention.ms=6", true),
            ("local.retention.ms=5 remote.storage.enable=true", "local.retention.ms=5", false),
            ("local.retention.ms=-2 remote.storage.enable=true", "", false),
            ("local.retention.bytes=5", "", false),
            ("klamm.deletion.protection=true", "", true),
            ("klamm.durability=fsync", "klamm.durability=replicated", true),
            ("klamm.durability=fsync", "", false),
            ("klamm.schema.value.validation=id", "", true),
            ("klamm.schema.key.validation=none", "", false),
            ("min.insync.replicas=3", "min.insync.replicas=2", true),
            ("min.insync.replicas=4", "", false),
            ("retention.ms=5", "", false),
        ] {
            let weaker = weaker_settings(&parse(source), &settings.topic_lenient(&parse(here)), 3);
            let (key, _) = source.split_once('=').unwrap();
            assert_eq!(weaker.contains_key(key), is_named, "{source} and {here}");
        }
    }

    #[test]
    fn other_products_values_keep_their_meaning() {
        for (key, value, copied_key, expected) in [
            ("delete.retention.ms", "-1", "delete.retention.ms", Some(UNLIMITED)),
            ("segment.ms", "-1", "segment.ms", Some(UNLIMITED)),
            ("segment.bytes", "1024", "segment.bytes", Some("1048576")),
            ("segment.bytes", "4294967296", "segment.bytes", Some("2147483647")),
            ("compression.type", "none", "compression.type", Some("uncompressed")),
            ("min.cleanable.dirty.ratio", "-1", "min.cleanable.dirty.ratio", None),
            (
                "message.timestamp.difference.max.ms",
                "7",
                "message.timestamp.after.max.ms",
                Some("7"),
            ),
            ("min.insync.replicas", "2", "min.insync.replicas", None),
        ] {
            let copied = copied_settings(&[(key.to_owned(), value.to_owned())].into());
            assert_eq!(copied.get(copied_key).map(String::as_str), expected, "{key}={value}");
        }
    }
}
