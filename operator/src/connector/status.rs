//! Converts what the workers report about a connector to its status. Performs no I/O.

use crds::connect::connector::{
    ConnectorFailure, ConnectorReason, DesiredConnectorState, TaskStatus,
};
use crds::{Connector, ConnectorStatus};

use super::offsets::MissingTopics;
use super::{Problem, applying, restart};
use crate::connect::api::{Instance, Report, State};
use crate::connect::failure_cause;
use crate::connect::references::Redactor;
use crate::now::Now;

const TASKS_MAX: usize = 256;
const WORKER_CHARS_MAX: usize = 320;

fn error(instance: &Instance, redactor: &Redactor) -> Option<String> {
    let trace = instance.trace.as_deref().unwrap_or("no cause was reported");
    (instance.state == State::Failed).then(|| redactor.apply(failure_cause(trace)))
}

pub(super) fn copy_report(
    status: &mut ConnectorStatus,
    report: Option<&Report>,
    redactor: &Redactor,
) {
    let tasks = report.map_or(&[][..], |report| &report.tasks);
    let task_status = |task: &Instance| TaskStatus {
        id: task.id,
        state: task.state.as_str().to_owned(),
        worker: task
            .worker_id
            .as_deref()
            .unwrap_or_default()
            .chars()
            .take(WORKER_CHARS_MAX)
            .collect(),
        error: error(task, redactor),
    };
    if let Some(report) = report {
        status.type_ = Some(report.type_.as_str().to_owned());
    }
    status.state = report.map(|report| report.connector.state.as_str().to_owned());
    status.tasks = tasks.iter().take(TASKS_MAX).map(task_status).collect();
    status.running_tasks = tasks.iter().map(|task| i32::from(task.state == State::Running)).sum();
}

/// Returns the first failure in a report.
pub(super) fn failure(report: &Report, redactor: &Redactor) -> Option<String> {
    match error(&report.connector, redactor) {
        Some(cause) => Some(format!("the connector: {cause}")),
        None => report
            .tasks
            .iter()
            .find_map(|task| Some(format!("task {}: {}", task.id, error(task, redactor)?))),
    }
}

/// Whether the brokers' ACLs are the cause of a failure.
pub(super) fn is_denial(cause: &str) -> bool {
    ["Topic", "Group", "TransactionalId", "Cluster"]
        .iter()
        .any(|kind| cause.contains(&format!(": {kind}AuthorizationException")))
}

/// Returns the topics in the message of a `TopicAuthorizationException`. Brokers also refuse a missing topic like that,
/// if the client may not create it.
pub(super) fn denied_topics(cause: &str) -> impl Iterator<Item = &str> {
    let list = cause
        .split_once("Not authorized to access topics: [")
        .and_then(|(_, rest)| rest.split_once(']'));
    list.into_iter().flat_map(|(topics, _)| topics.split(", "))
}

fn failure_message(
    connector: &Connector,
    failure: &ConnectorFailure,
    missing: &MissingTopics,
) -> String {
    let ConnectorFailure { cause, restarts, .. } = failure;
    if denied_topics(cause).any(|topic| missing.topics.contains(topic)) {
        return missing.message();
    }
    let outlook = match (&failure.restarted_at, &failure.next_restart_at) {
        (Some(_), _) => "it runs again".to_owned(),
        (None, Some(time)) => format!("restart {} is at {time}", restarts + 1),
        (None, None) => "spec.autoRestart allows no further restart".to_owned(),
    };
    let remedy = if is_denial(cause) {
        "check the Connect's spec.producer, consumer and acls"
    } else {
        "the worker's log has the stack trace; remove the cause"
    };
    let name = connector.metadata.name.as_deref().unwrap_or_default();
    format!(
        "{cause} ({outlook}); hint: {remedy}, and run `klamm connector restart {name} --failed`"
    )
}

/// The reason and message of `Ready`, for a connector that has its configuration.
pub(super) fn readiness(
    connector: &Connector,
    report: &Report,
    failure: Option<&ConnectorFailure>,
    missing: &MissingTopics,
    now: Now,
) -> Problem {
    let desired = connector.spec.state;
    if let Some(failure) = failure.filter(|failure| !restart::has_recovered(failure, now)) {
        return (ConnectorReason::TaskFailed, failure_message(connector, failure, missing));
    }
    if report.connector.state != State::from(desired) {
        return applying(&format!("the connector is {}", report.connector.state.as_str()));
    }
    if let Some(task) = report
        .tasks
        .iter()
        .find(|task| ![State::from(desired), State::Failed].contains(&task.state))
    {
        let name = connector.metadata.name.as_deref().unwrap_or_default();
        let hint =
            format!("if that lasts, run `klamm connector restart {name} --task {}`", task.id);
        return applying(&format!("task {} is {}; hint: {hint}", task.id, task.state.as_str()));
    }
    match desired {
        DesiredConnectorState::Running if report.tasks.is_empty() => {
            applying("the connector has no tasks yet; hint: if that lasts, see the worker's log")
        }
        DesiredConnectorState::Running if missing.is_blocking => {
            (ConnectorReason::TopicNotFound, missing.message())
        }
        DesiredConnectorState::Running => (ConnectorReason::Running, String::new()),
        DesiredConnectorState::Paused => (ConnectorReason::Paused, String::new()),
        DesiredConnectorState::Stopped => (ConnectorReason::Stopped, String::new()),
    }
}
