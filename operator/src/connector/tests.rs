//! Tests of the planning for a Connector. The tests of `klamm up` cover the requests, with real workers.

use std::time::Duration;

use crds::ConnectorStatus;
use serde_json::json;

use super::plan::Failures;
use super::{config, status};
use crate::connect::references::Redactor;

#[test]
fn restarts_back_off_to_five_seconds_and_start_over_after_a_recovery() {
    let mut failures = Failures::default();
    let mut restarts = |seconds: std::ops::Range<u64>, cause: Option<&str>| -> Vec<u64> {
        seconds
            .filter(|it| failures.observe(cause.map(str::to_owned), Duration::from_secs(*it)))
            .collect()
    };
    assert_eq!(restarts(0..20, Some("down")), [0, 1, 3, 7, 12, 17]);
    assert_eq!(restarts(20..23, None), [0; 0]);
    assert_eq!(restarts(23..30, Some("down")), [23, 28], "three seconds are no recovery");
    assert_eq!(restarts(30..41, None), [0; 0]);
    assert_eq!(restarts(41..44, Some("down")), [41, 42]);
}

#[test]
fn a_failed_task_has_its_cause_without_the_password() {
    let mut redactor = Redactor::default();
    redactor.add("hunter2");
    let report = json!({
        "connector": { "state": "RUNNING" },
        "tasks": [
            { "id": 0, "state": "RUNNING", "worker_id": "a:8083" },
            { "id": 1, "state": "FAILED", "worker_id": "b:8083", "trace": "a.BException: hunter2 is wrong\n\tat c" },
        ],
    });
    let mut observed = ConnectorStatus::default();
    let failure = status::update(&mut observed, &report, &redactor);
    assert_eq!(failure.as_deref(), Some("task 1: BException: [hidden] is wrong"));
    assert_eq!(observed.running_tasks, 1);
}

#[test]
fn validation_errors_name_their_fields() {
    let response = json!({ "configs": [
        { "value": { "name": "tasks.max", "errors": ["too many"] } },
        { "value": { "name": "file", "errors": [] } },
        { "value": null },
        { "value": { "name": "topic", "errors": ["is missing", "is empty"] } },
    ]});
    assert_eq!(
        config::validation_errors(&response),
        ["spec.config[\"topic\"]: is missing", "spec.tasks: too many"]
    );
}
