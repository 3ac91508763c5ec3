//! Keeps a restart with other static settings from shortening the retention of a protected topic (ADR 0043).

use std::path::Path;

use broker_base::metadata::State;
use broker_cluster::node::Node;
use config::{Properties, Settings};
use engine::metadata::{Controller, Resource};
use error_report::ToReport;
use storage::sealed;

use super::error::StartError;

/// Holds the static defaults of the last start.
const FILE: &str = ".klamm_retention";

/// The broker settings that decide which records a topic keeps, with their topic settings.
const KEYS: [(&str, &str); 5] = [
    ("log.cleanup.policy", "cleanup.policy"),
    ("log.retention.ms", "retention.ms"),
    ("log.retention.bytes", "retention.bytes"),
    ("log.cleaner.min.compaction.lag.ms", "min.compaction.lag.ms"),
    ("log.cleaner.delete.retention.ms", "delete.retention.ms"),
];

fn defaults(settings: &Settings) -> Properties {
    let values = KEYS.into_iter().filter_map(|(broker_key, topic_key)| {
        let row = config::rows::topic::find(topic_key).expect("it is a topic setting");
        Some((broker_key.to_owned(), settings.topic_value(row, &Properties::new())?))
    });
    values.collect()
}

/// Compares the defaults with those of the last start, and stores them. Call it before any log is opened.
pub(super) fn check(node: &Node, state: &State, data_dir: &Path) -> Result<(), StartError> {
    let path = data_dir.join(FILE);
    let bytes = node.world.disk.read(&path).unwrap_or_default();
    let lines =
        sealed::unseal(&bytes).unwrap_or_default().lines().filter_map(|it| it.split_once('='));
    let stored: Properties = lines.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let without_dynamic = state.settings.with_dynamic(Properties::new(), Properties::new());
    let current = defaults(without_dynamic.as_ref().unwrap_or(&state.settings));
    if stored == current || state.settings.broker.is_controller_only() {
        return Ok(());
    }
    let [cluster, own] =
        [Resource::AllBrokers, Resource::Broker(node.id)].map(|it| state.image.config(&it));
    if !stored.is_empty()
        && let Ok(previous) =
            Settings::resolve(stored.clone()).and_then(|it| it.with_dynamic_lenient(&cluster, &own))
        && let Err(refusal) = Controller::new(&state.image, &previous)
            .settings_guard()
            .check_declared_defaults(&defaults(&state.settings))
    {
        let changed = stored.iter().filter(|(key, value)| current.get(*key) != Some(value));
        let changed: Vec<_> = changed.map(|(key, value)| format!("{key}={value}")).collect();
        return Err(StartError::ShorterRetention {
            refusal: refusal.to_report(),
            previous: changed.join(", "),
        });
    }
    let lines: Vec<_> = current.iter().map(|(key, value)| format!("{key}={value}\n")).collect();
    // A broker must start on a full disk.
    if let Err(error) =
        node.world.disk.write_atomic(&path, sealed::seal(&lines.concat()).as_bytes())
    {
        tracing::warn!(path = %path.display(), %error, "cannot store the default retention");
    }
    Ok(())
}
