//! Converts what the workers report about a connector to its status. Performs no I/O.

use crds::ConnectorStatus;
use crds::connect::connector::{ConnectorReason, DesiredConnectorState, TaskStatus};
use serde_json::Value;

use super::{Problem, plan};
use crate::connect::failure_cause;
use crate::connect::references::Redactor;

const TASKS_MAX: usize = 256;

/// Copies the response of `GET /connectors/NAME/status`, and returns the first failure in it.
pub(super) fn update(
    status: &mut ConnectorStatus,
    report: &Value,
    redactor: &Redactor,
) -> Option<String> {
    let text = |value: &Value, limit: usize| {
        value.as_str().map(|it| it.chars().take(limit).collect::<String>())
    };
    let error = |it: &Value| {
        (it["state"] == "FAILED").then(|| {
            redactor.apply(failure_cause(it["trace"].as_str().unwrap_or("no cause was reported")))
        })
    };
    let task = |it: &Value| TaskStatus {
        id: it["id"].as_i64().and_then(|id| i32::try_from(id).ok()).unwrap_or_default(),
        state: text(&it["state"], 32).unwrap_or_default(),
        worker: text(&it["worker_id"], 320).unwrap_or_default(),
        error: error(it),
    };
    status.type_ = text(&report["type"], 32).or(status.type_.take());
    status.state = text(&report["connector"]["state"], 32);
    status.tasks =
        report["tasks"].as_array().into_iter().flatten().take(TASKS_MAX).map(task).collect();
    status.running_tasks = status.tasks.iter().map(|it| i32::from(it.state == "RUNNING")).sum();
    let of_task = || {
        status.tasks.iter().find_map(|it| Some(format!("task {}: {}", it.id, it.error.as_ref()?)))
    };
    error(&report["connector"]).map(|it| format!("the connector: {it}")).or_else(of_task)
}

/// The reason and message of `Ready`, for a connector that has its configuration and has not failed.
pub(super) fn readiness(status: &ConnectorStatus, desired: DesiredConnectorState) -> Problem {
    let (wanted, observed) =
        (plan::state_name(desired), status.state.as_deref().unwrap_or("UNASSIGNED"));
    if observed != wanted {
        return (ConnectorReason::Applying, format!("the connector is {observed}"));
    }
    if let Some(task) = status.tasks.iter().find(|it| it.state != wanted && it.state != "FAILED") {
        return (ConnectorReason::Applying, format!("task {} is {}", task.id, task.state));
    }
    match desired {
        DesiredConnectorState::Running if status.tasks.is_empty() => {
            (ConnectorReason::Applying, "the connector has no tasks yet".to_owned())
        }
        DesiredConnectorState::Running => (ConnectorReason::Running, String::new()),
        DesiredConnectorState::Paused => (ConnectorReason::Paused, String::new()),
        DesiredConnectorState::Stopped => (ConnectorReason::Stopped, String::new()),
    }
}
