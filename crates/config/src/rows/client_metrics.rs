//! The settings of client metrics (KIP-714): those of a subscription, and the broker's limits.

use crate::error::ConfigError;
use crate::setting::{Kind, Setting, Validator};
use crate::table::settings;
use crate::{Properties, Settings};

const fn row(key: &'static str, kind: Kind, default: &'static str) -> Setting {
    Setting::new(key, kind, Some(default)).cluster_wide()
}

settings! {
    /// The effective settings of one subscription.
    pub struct SubscriptionSettings {
        /// How often clients push metrics.
        interval_ms: i32 =
            row("interval.ms", Kind::Int, "300000").valid(Validator::Between(100, 3_600_000));
        /// Selectors such as `client_id=orders-.*`, all of which a client must match. Empty matches every client.
        selectors: String = row("match", Kind::List, "");
        /// Prefixes of the metric names that clients push, or `*` for all.
        metrics: String = row("metrics", Kind::List, "");
    }
}

settings! {
    /// The broker's limits on client metrics.
    pub struct TelemetryConfig {
        /// The maximum size of one push of client metrics, also after decompression.
        max_bytes: i32 =
            Setting::new("telemetry.max.bytes", Kind::Int, Some("1048576")).valid(Validator::AtLeast(1));
        /// The maximum number of client metric series that a broker keeps. Each client counts as one more.
        series_max: i32 =
            row("klamm.metrics.client.series.max", Kind::Int, "10000").valid(Validator::AtLeast(0));
    }
}

/// Iterates over all subscription settings.
pub fn rows() -> impl Iterator<Item = &'static Setting> {
    SubscriptionSettings::ROWS.iter()
}

/// Looks up a subscription setting by key.
pub fn find(key: &str) -> Result<&'static Setting, ConfigError> {
    rows()
        .find(|row| row.key == key)
        .ok_or_else(|| ConfigError::unknown("client metrics", key, rows().map(|row| row.key)))
}

impl Settings {
    /// Checks and resolves the settings of a subscription.
    pub fn subscription(overrides: &Properties) -> Result<SubscriptionSettings, ConfigError> {
        overrides.iter().try_for_each(|(key, value)| find(key)?.check(value))?;
        SubscriptionSettings::read(|row| {
            overrides.get(row.key).map(|it| it.trim()).or(row.default).map(str::to_owned)
        })
    }
}
