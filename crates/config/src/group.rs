//! Resolves and validates the settings of a group against the broker's defaults and limits.

use std::time::Duration;

use crate::rows::broker::conflict;
use crate::rows::{group, group_coordinator};
use crate::value::FromText;
use crate::{ConfigError, GroupSettings, Properties, Setting, Settings};

/// `group.consumer.migration.policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MigrationPolicy {
    /// A classic group with members may become a consumer group.
    pub upgrade: bool,
    /// A consumer group that has only classic members becomes a classic group.
    pub downgrade: bool,
}

impl FromText for MigrationPolicy {
    fn from_text(text: Option<&str>) -> Option<Self> {
        let text = text?.to_ascii_lowercase();
        let allows = |direction| text == direction || text == "bidirectional";
        Some(Self { upgrade: allows("upgrade"), downgrade: allows("downgrade") })
    }
}

/// `share.auto.offset.reset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareOffsetReset {
    /// The end of the log.
    Latest,
    /// The start of the log.
    Earliest,
    /// The first record that is at most this old.
    ByDuration(Duration),
}

impl FromText for ShareOffsetReset {
    fn from_text(text: Option<&str>) -> Option<Self> {
        match text? {
            "latest" => Some(Self::Latest),
            "earliest" => Some(Self::Earliest),
            other => {
                let iso = other.strip_prefix("by_duration:")?;
                let span = jiff::fmt::temporal::SpanParser::new().parse_span(iso).ok()?;
                let age = span.to_duration(jiff::SpanRelativeTo::days_are_24_hours()).ok()?;
                age.try_into().ok().map(Self::ByDuration)
            }
        }
    }
}

impl Settings {
    /// The effective settings of a group. A stored override is clamped to this broker's limits, and ignored if invalid.
    pub fn group(&self, overrides: &Properties) -> GroupSettings {
        if overrides.is_empty() {
            return self.group_defaults.clone();
        }
        GroupSettings::read(|row| self.group_value(row, overrides))
            .expect("every value was checked")
    }

    pub(crate) fn group_value(&self, row: &Setting, overrides: &Properties) -> Option<String> {
        let own = overrides.get(row.key).filter(|text| row.check(text).is_ok());
        let Some(own) = own else { return self.layers().inherited(row) };
        Some(self.exceeded_bound(row, own).map_or_else(|| own.clone(), |(_, it)| it.to_string()))
    }

    /// The key and value of the limit that an override violates.
    fn exceeded_bound(&self, row: &Setting, value: &str) -> Option<(&'static str, i64)> {
        let value: i64 = value.trim().parse().ok()?;
        let bound = |side| {
            let row = group_coordinator::bound(row.key, side)?;
            Some((row.key, self.layers().value(row)?.parse::<i64>().ok()?))
        };
        let below = bound("min").filter(|(_, min)| value < *min);
        below.or_else(|| bound("max").filter(|(_, max)| value > *max))
    }

    /// Checks the overrides of one group together with what it inherits.
    pub fn validate_group(&self, overrides: &Properties) -> Result<(), ConfigError> {
        for (key, value) in overrides {
            let row = group::find(key)?;
            row.check(value)?;
            if let Some((bound, limit)) = self.exceeded_bound(row, value) {
                let hint = "choose a value within the limit, or change the broker setting";
                return Err(conflict(key, value, format_args!("{bound} = {limit}"), hint));
            }
        }
        let group = self.group(overrides);
        let (topic, prefix) = (&group.dead_letter_topic, &self.groups.dead_letter_prefix);
        if !topic.is_empty() && !topic.starts_with(prefix) {
            return Err(conflict(
                "errors.deadletterqueue.topic.name",
                topic,
                format_args!("errors.deadletterqueue.topic.name.prefix = {prefix}"),
                "choose a topic whose name starts with the prefix",
            ));
        }
        if group.share_retry_backoff_ms > group.share_retry_backoff_max_ms {
            return Err(conflict(
                "klamm.share.retry.backoff.ms",
                group.share_retry_backoff_ms,
                format_args!(
                    "klamm.share.retry.backoff.max.ms = {}",
                    group.share_retry_backoff_max_ms
                ),
                "the first backoff must not exceed the maximum",
            ));
        }
        if let Some(max) = overrides.get("klamm.share.retry.backoff.max.ms")
            && !overrides.contains_key("klamm.share.retry.backoff.ms")
        {
            let hint = "a maximum alone gives no backoff; set or unset both";
            return Err(conflict(
                "klamm.share.retry.backoff.max.ms",
                max,
                format_args!("klamm.share.retry.backoff.ms = 0"),
                hint,
            ));
        }
        group.check_heartbeats("")
    }
}

impl GroupSettings {
    /// `prefix` completes the keys in the error.
    pub(crate) fn check_heartbeats(&self, prefix: &str) -> Result<(), ConfigError> {
        for (protocol, interval, session) in [
            ("consumer", self.consumer_heartbeat_interval_ms, self.consumer_session_timeout_ms),
            ("share", self.share_heartbeat_interval_ms, self.share_session_timeout_ms),
            ("streams", self.streams_heartbeat_interval_ms, self.streams_session_timeout_ms),
        ] {
            if interval >= session {
                return Err(conflict(
                    &format!("{prefix}{protocol}.heartbeat.interval.ms"),
                    interval,
                    format_args!("{prefix}{protocol}.session.timeout.ms = {session}"),
                    "the heartbeat interval must be shorter than the session timeout",
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Properties {
        crate::properties::parse(text).unwrap()
    }

    #[test]
    fn stored_overrides_are_clamped_and_the_rest_is_inherited() {
        let settings = Settings::resolve(pairs("group.share.delivery.count.limit=7")).unwrap();
        let group =
            settings.group(&pairs("consumer.session.timeout.ms=1\nshare.auto.offset.reset=x"));
        assert_eq!(group.share_delivery_count_limit, 7);
        assert_eq!(group.consumer_session_timeout_ms, 45_000);
        assert_eq!(group.share_auto_offset_reset, ShareOffsetReset::Latest);
        let group = settings.group(&pairs("share.auto.offset.reset=by_duration:P1DT1S"));
        assert_eq!(
            group.share_auto_offset_reset,
            ShareOffsetReset::ByDuration(Duration::from_secs(86_401))
        );
    }

    #[test]
    fn invalid_overrides_name_the_cause() {
        let settings = Settings::resolve(pairs("group.share.min.session.timeout.ms=1")).unwrap();
        for (text, cause) in [
            ("consumer.session.timeout.ms=1000", "group.consumer.min.session.timeout.ms = 45000"),
            ("streams.num.standby.replicas=3", "group.streams.max.standby.replicas = 2"),
            ("share.session.timeout.ms=5000", "shorter than the session timeout"),
            ("share.auto.offset.reset=by_duration:-PT1H", "by_duration:PT1H"),
            ("errors.deadletterqueue.topic.name=__consumer_offsets", "does not start with __"),
            ("errors.deadletterqueue.topic.name=failed", "prefix = dlq."),
            ("klamm.share.retry.backoff.max.ms=5", "gives no backoff"),
            ("klamm.share.retry.backoff.ms=900001", "900000"),
            ("klamm.share.retry.backoff.ms=2\nklamm.share.retry.backoff.max.ms=1", "max.ms = 1"),
        ] {
            let error = settings.validate_group(&pairs(text)).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
        assert!(Settings::resolve(pairs("group.consumer.session.timeout.ms=10")).is_err());
    }
}
