//! `kubectl klamm status`: shows a Cluster with its brokers and resources.

use crds::conditions::Severity;
use crds::{Condition, Kind};
use serde_json::Value;

use super::runner::{Kubectl, is_observed, name_of, text};
use crate::failure::Failure;
use crate::output::{self, Table};

/// Prints the status.
pub(super) fn show(kubectl: &Kubectl, cluster: &Value) -> Result<(), Failure> {
    let name = name_of(cluster);
    let status = &cluster["status"];
    let (reason, message) = ready_columns(cluster);
    output::line(format_args!("Cluster {name}: {reason}"))?;
    if !message.is_empty() {
        output::advice(format_args!("  {message}"))?;
    }
    for condition in details(cluster) {
        let message =
            if condition.message.is_empty() { &condition.reason } else { &condition.message };
        output::advice(format_args!("  {}: {message}", condition.type_))?;
    }
    for listener in status["listeners"].as_array().into_iter().flatten() {
        let (name, bootstrap) = (text(&listener["name"]), text(&listener["bootstrap"]));
        output::line(format_args!("  {name}: {bootstrap}"))?;
    }
    let mut brokers = Table::new(&["BROKER", "POD", "STATE"]);
    for broker in status["brokers"].as_array().into_iter().flatten() {
        brokers.row([
            broker["id"].to_string(),
            text(&broker["pod"]).to_owned(),
            text(&broker["state"]).to_owned(),
        ]);
    }
    brokers.print()?;
    let mut unlisted = Vec::new();
    for kind in Kind::dependents() {
        let heading = if kind == Kind::ConsumerGroup {
            "GROUP".to_owned()
        } else {
            kind.as_str().to_uppercase()
        };
        let mut table = Table::new(&[&heading, "READY", "MESSAGE"]);
        let (resources, partial_failure) = match kubectl.resources_of(cluster, kind) {
            Ok(listed) => listed,
            Err(failure) => {
                table.row(["(all)", "unknown", failure.message()]);
                unlisted.push(kind.plural());
                (Vec::new(), None)
            }
        };
        for resource in &resources {
            let (reason, message) = ready_columns(resource);
            let name = match &resource["metadata"]["namespace"] {
                namespace if *namespace == cluster["metadata"]["namespace"] => name_of(resource),
                other => format!("{}/{}", text(other), name_of(resource)),
            };
            let message = match resource["metadata"]["deletionTimestamp"].is_null() {
                true => message,
                false => format!("is being deleted; {message}"),
            };
            table.row([name, reason, crate::suggestions::adapt(&message)]);
        }
        if let Some(failure) = partial_failure {
            table.row(["(other namespaces)", "unknown", failure.message()].map(str::to_owned));
        }
        if !table.is_empty() {
            output::line("")?;
            table.print()?;
        }
    }
    if unlisted.is_empty() {
        Ok(())
    } else {
        Err(Failure::new(format!("cannot list {}", unlisted.join(", "))))
    }
}

/// Returns the conditions besides `Ready`, `Reconciling` and `Stalled`, the most serious first.
fn details(resource: &Value) -> Vec<Condition> {
    let listed = resource["status"]["conditions"].as_array().into_iter().flatten();
    let mut conditions: Vec<Condition> =
        listed.filter_map(|it| serde_json::from_value(it.clone()).ok()).collect();
    conditions.retain(|it| it.definition().is_none_or(|it| !it.is_standard()));
    conditions.sort_by_key(|it| std::cmp::Reverse(it.lasting_severity()));
    conditions
}

/// Returns the reason and message of the `Ready` condition. For a ready resource with a warning, the
/// message is that of the warning.
fn ready_columns(resource: &Value) -> (String, String) {
    let conditions = resource["status"]["conditions"].as_array();
    let ready = conditions.into_iter().flatten().find(|it| it["type"] == "Ready");
    // A Cluster's conditions get lines of their own.
    let may_warn = resource["kind"] != "Cluster" && ready.is_some_and(|it| it["status"] == "True");
    let warning = details(resource)
        .into_iter()
        .find(|it| may_warn && it.lasting_severity() >= Some(Severity::Warning));
    match ready {
        Some(it) if !is_observed(resource) => {
            let message = format!(
                "the operator has not seen the latest change; before it: {}",
                text(&it["reason"])
            );
            ("unknown".to_owned(), message)
        }
        Some(it) => {
            let message = warning.map_or_else(|| text(&it["message"]).to_owned(), |it| it.message);
            (text(&it["reason"]).to_owned(), message)
        }
        None => ("unknown".to_owned(), "not reconciled yet".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn status_of_an_earlier_spec_is_not_ready() {
        let ready = serde_json::json!({ "type": "Ready", "status": "True", "reason": "InSync" });
        let mut topic =
            serde_json::json!({ "status": { "observedGeneration": 1, "conditions": [ready] } });
        for (generation, expected) in [(1, "InSync"), (2, "unknown")] {
            topic["metadata"]["generation"] = generation.into();
            assert_eq!(super::ready_columns(&topic).0, expected);
        }
    }
}
