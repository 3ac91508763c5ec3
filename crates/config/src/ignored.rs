//! Names the settings that are accepted but have no effect, so that none is ignored silently.

use std::collections::BTreeMap;

use error_report::hinted;

use crate::rows::broker;
use crate::setting::Effect;
use crate::{Setting, Settings};

/// The storage classes of Amazon S3, GCS and R2 that are cheaper only for rarely read objects.
const COLD_CLASSES: [&str; 7] = [
    "ARCHIVE",
    "COLDLINE",
    "GLACIER_IR",
    "INTELLIGENT_TIERING",
    "NEARLINE",
    "ONEZONE_IA",
    "STANDARD_IA",
];

/// One warning per reason for those of `rows` that have no effect.
pub fn warnings<'a>(rows: impl IntoIterator<Item = &'a Setting>) -> Vec<String> {
    let mut by_reason: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for row in rows {
        if let Effect::Ignored(reason) = row.effect {
            by_reason.entry(reason).or_default().push(row.key);
        }
    }
    by_reason
        .iter()
        .map(|(reason, keys)| format!("ignoring {}: {reason}", keys.join(", ")))
        .collect()
}

impl Settings {
    /// Warnings about static broker settings that have no effect, or probably not the intended one.
    pub fn warnings(&self) -> Vec<String> {
        let rows = || self.static_layer.keys().filter_map(|key| broker::find(key).ok());
        let mut messages = warnings(rows());
        let mut ignore =
            |key: &str, reason: &str| messages.push(format!("ignoring {key}: {reason}"));
        for row in rows() {
            for alias in row.aliases {
                if self
                    .static_layer
                    .get(alias.key)
                    .is_some_and(|value| *value != self.static_layer[row.key])
                {
                    ignore(alias.key, &format!("{} takes precedence", row.key));
                }
            }
        }
        let broker = &self.broker;
        if broker.connection_overrides().any(|it| it.is_none()) {
            ignore("part of max.connections.per.ip.overrides", "expected IP-ADDRESS:COUNT");
        }
        let has_voters = !broker.controller_quorum_voters.is_empty();
        if has_voters && !broker.controller_quorum_bootstrap_servers.is_empty() {
            ignore(
                "controller.quorum.bootstrap.servers",
                "controller.quorum.voters takes precedence",
            );
        }
        if !has_voters && !broker.has_controller_role() {
            ignore(
                "process.roles",
                "controller.quorum.voters is empty, so this node is its own controller",
            );
        }
        let (key, interval) = ("broker.heartbeat.interval.ms", broker.broker_heartbeat_interval_ms);
        if self.static_layer.get(key).is_some_and(|value| value.trim().parse() != Ok(interval)) {
            let reason = format!(
                "it is too long for the default broker.session.timeout.ms, so {interval} is used; \
                 set both on every node to change it"
            );
            ignore(key, &reason);
        }
        if let Some(class) = broker.tier_storage_class.as_deref()
            && COLD_CLASSES.contains(&class)
            && !self.static_layer.contains_key("klamm.tier.verify.interval.ms")
        {
            messages.push(
                hinted(
                    format!(
                        "verification reads every segment monthly, which can cost as much as the \
                     storage class {class} saves, or more"
                    ),
                    "raise klamm.tier.verify.interval.ms",
                )
                .to_string(),
            );
        }
        let fallback = "klamm.replication.bucket.producer.fallback.enable";
        if broker.replication_bucket_min_rate == 0 && !self.static_layer.contains_key(fallback) {
            messages.push(
                hinted(
                    "despite klamm.replication.bucket.min.bytes.per.second=0, partitions replicate \
                 directly while the bucket holds back a producer",
                    format!("set {fallback} to false to prevent that, or to true"),
                )
                .to_string(),
            );
        }
        for (key, value) in &self.static_layer {
            if ['"', '\'']
                .iter()
                .any(|quote| value.starts_with(*quote) && value.trim_end().ends_with(*quote))
            {
                messages
                    .push(format!("the quotes around {key} are part of its value; remove them"));
            }
        }
        messages
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::{group, group_coordinator, topic};

    fn ignored(file: &str) -> Vec<String> {
        let settings = Settings::resolve(crate::properties::parse(file).unwrap()).unwrap();
        let keys =
            |warning: &String| warning["ignoring ".len()..warning.find(':').unwrap()].to_owned();
        settings.warnings().iter().map(keys).collect()
    }

    #[test]
    fn minimum_rate_of_zero_is_not_taken_to_prevent_the_fallback() {
        let zero = "klamm.replication.bucket.min.bytes.per.second=0\n";
        let decided = format!("{zero}klamm.replication.bucket.producer.fallback.enable=true");
        let counts = [zero, &decided].map(|file| {
            Settings::resolve(crate::properties::parse(file).unwrap()).unwrap().warnings().len()
        });
        assert_eq!(counts, [1, 0]);
    }

    #[test]
    fn settings_without_effect_are_named() {
        assert_eq!(
            ignored("num.partitions=3\nbroker.id=2\nbroker.heartbeat.interval.ms=500"),
            [""; 0]
        );
        for (file, keys) in [
            ("num.io.threads=8\nnum.network.threads=3", "num.io.threads, num.network.threads"),
            ("metadata.log.dir=/fast", "metadata.log.dir"),
            ("inter.broker.protocol.version=3.6", "inter.broker.protocol.version"),
            ("node.id=1\nbroker.id=2", "broker.id"),
            ("process.roles=broker", "process.roles"),
            ("broker.heartbeat.interval.ms=2000", "broker.heartbeat.interval.ms"),
            (
                "controller.quorum.voters=1@a:1\ncontroller.quorum.bootstrap.servers=b:1",
                "controller.quorum.bootstrap.servers",
            ),
        ] {
            assert_eq!(ignored(file), [keys]);
        }
    }

    #[test]
    fn every_row_that_claims_an_effect_is_read() {
        let security =
            || crate::SecurityConfig::ROWS.iter().chain(crate::rows::security::listener_rows());
        let bounds =
            |side| group::rows().filter_map(move |it| group_coordinator::bound(it.key, side));
        let groups = || {
            group::rows()
                .chain(crate::GroupCoordinatorConfig::ROWS)
                .chain(bounds("min"))
                .chain(bounds("max"))
        };
        let read = || {
            crate::BrokerConfig::ROWS
                .iter()
                .chain(crate::TelemetryConfig::ROWS)
                .chain(topic::rows())
                .chain(security())
                .chain(groups())
        };
        for row in broker::rows().filter(|row| row.effect == Effect::Effective) {
            let reads_it = |it: &Setting| {
                it.key == row.key || it.aliases.iter().any(|alias| alias.key == row.key)
            };
            assert!(read().any(|it| it.effect == Effect::Effective && reads_it(it)), "{}", row.key);
        }
    }

    #[test]
    fn a_quoted_value_is_named() {
        let settings =
            Settings::resolve(crate::properties::parse("log.dirs=\"/data\"").unwrap()).unwrap();
        assert_eq!(
            settings.warnings(),
            ["the quotes around log.dirs are part of its value; remove them"]
        );
    }
}
