//! The configuration that is sent to the workers, and their verdict on it. Performs no I/O.

use crds::{Connect, Connector, ConnectorStatus};
use serde_json::Value;

use super::plan::Reset;
use crate::security::secret::Data;

pub(super) const CLASS_KEY: &str = "connector.class";
const TASKS_KEY: &str = "tasks.max";
/// The token of the last reset. It is stored with the connector, so that losing the resource's status
/// cannot repeat a reset.
const RESET_KEY: &str = "klamm.reset.token";
/// The tokens before it, latest first, so that reverting a manifest resets nothing.
const EARLIER_RESETS_KEY: &str = "klamm.reset.earlier.tokens";
const EARLIER_RESETS_MAX: usize = 31;
/// The settings that have their own fields.
const FIELDS: [(&str, &str); 5] = [
    ("name", "spec.connectorName"),
    (CLASS_KEY, "spec.class"),
    (TASKS_KEY, "spec.tasks"),
    (RESET_KEY, "spec.reset"),
    (EARLIER_RESETS_KEY, "spec.reset"),
];

pub(super) fn check(connector: &Connector, connect: &Connect) -> Result<(), String> {
    // The workers check this only when they validate a change.
    let support = connector.spec.config.get("exactly.once.support");
    if !connect.spec.exactly_once
        && support.is_some_and(|support| support.trim().eq_ignore_ascii_case("required"))
    {
        return Err("spec.config[\"exactly.once.support\"]: the workers do not provide it; hint: set the Connect's spec.exactlyOnce".to_owned());
    }
    match FIELDS.iter().find(|(key, _)| connector.spec.config.contains_key(*key)) {
        Some((key, field)) => {
            Err(format!("spec.config[{key:?}]: the operator sets this; hint: use {field}"))
        }
        None => Ok(()),
    }
}

/// Adds the settings that have their own fields. Any difference from `running` restarts the tasks.
pub(super) fn add_fields(config: &mut Data, connector: &Connector, running: Option<&Data>) {
    config.insert("name".to_owned(), connector.connector_name().to_owned());
    config.insert(CLASS_KEY.to_owned(), connector.spec.class.clone());
    if connector.spec.tasks != 1 || running.is_none_or(|running| running.contains_key(TASKS_KEY)) {
        config.insert(TASKS_KEY.to_owned(), connector.spec.tasks.to_string());
    }
}

pub(super) fn last_reset(running: &Data) -> Option<String> {
    Some(running.get(RESET_KEY)?.chars().take(64).collect())
}

/// Adds the used reset tokens to an otherwise complete configuration.
pub(super) fn add_tokens(
    config: &mut Data,
    connector: &Connector,
    status: &ConnectorStatus,
    running: Option<&Data>,
) -> Reset {
    let token = connector.spec.reset.as_ref().map(|reset| &reset.token);
    let initial = status.initial_reset.as_ref();
    let Some(running) = running else {
        // Retained offsets can be deleted only once the connector exists. It gets the token after that.
        if token.is_some() && token != initial && token != status.last_reset.as_ref() {
            return Reset::Later;
        }
        config.extend(token.map(|token| (RESET_KEY.to_owned(), token.clone())));
        return Reset::No;
    };
    let mut used = Vec::new();
    for key in [RESET_KEY, EARLIER_RESETS_KEY] {
        if let Some(tokens) = running.get(key) {
            config.insert(key.to_owned(), tokens.clone());
            used.extend(tokens.split(','));
        }
    }
    if let Some(initial) = initial.filter(|initial| !used.contains(&initial.as_str())) {
        used.push(initial);
    }
    let Some(token) = token.filter(|token| !used.contains(&token.as_str())) else {
        return Reset::No;
    };
    if config != running {
        return Reset::Later;
    }
    config.insert(RESET_KEY.to_owned(), token.clone());
    used.truncate(EARLIER_RESETS_MAX);
    if !used.is_empty() {
        config.insert(EARLIER_RESETS_KEY.to_owned(), used.join(","));
    }
    Reset::Now
}

/// Returns the errors in a validation response, each with its field.
pub(super) fn validation_errors(response: &Value) -> Vec<String> {
    let values = response["configs"].as_array().into_iter().flatten().map(|it| &it["value"]);
    let describe = |value: &Value| {
        let (key, error) = (value["name"].as_str()?, value["errors"][0].as_str()?);
        Some(match FIELDS.iter().find(|(it, _)| *it == key) {
            Some((_, field)) => format!("{field}: {error}"),
            None => format!("spec.config[{key:?}]: {error}"),
        })
    };
    let mut errors: Vec<String> = values.filter_map(describe).collect();
    errors.sort();
    errors.dedup();
    errors
}
