//! Tests of the planning for a Connector. The tests of `klamm up` cover the requests, with real workers.

use std::time::Duration;

use crds::connect::connector::DesiredConnectorState::{Paused, Running, Stopped};
use crds::connect::connector::{ConnectorOffset, ConnectorReason};
use crds::{Connect, Connector, ConnectorStatus};
use serde_json::{Value, json};

use super::plan::{self, Goal, Observed, Reset, Stage, Step};
use super::progress::Tracker;
use super::{applying, config, group, restart, status};
use crate::connect::api::{ConnectorType, Instance, Report, State};
use crate::connect::references::Redactor;
use crate::now::Now;
use crate::security::secret::Data;

fn from_json<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn connector(mut spec: Value) -> Connector {
    spec["connectRef"] = json!({ "name": "etl" });
    spec["class"] = json!("IcebergSink");
    Connector::new("lake", from_json(spec))
}

fn at(seconds: i64) -> Now {
    Now { wall_ms: seconds * 1000, tick: Duration::ZERO }
}

fn report(connector: State, task: Option<State>) -> Report {
    let instance = |state| Instance { state, ..Instance::default() };
    Report {
        connector: instance(connector),
        tasks: Vec::from_iter(task.map(instance)),
        ..Report::default()
    }
}

fn configured(reset: Reset) -> Goal {
    Goal::Configured { config: Data::new(), group: None, reset }
}

fn observed(report: Report, goal: Goal, stage: Stage) -> Observed {
    Observed {
        exists: true,
        report,
        has_unresolved_reference: false,
        outdated_for: None,
        unassigned_for: Duration::ZERO,
        goal,
        stage,
        rejection: None,
        is_restart_due: false,
    }
}

#[test]
fn a_reset_validates_stops_deletes_stores_its_token_and_resumes() {
    let running = || report(State::Running, Some(State::Running));
    let stopped = || report(State::Stopped, None);
    for (report, goal, stage, expected) in [
        (running(), configured(Reset::Now), Stage::New, Some(Step::Validate)),
        (running(), configured(Reset::Now), Stage::Validating, None),
        (running(), configured(Reset::Now), Stage::Validated, Some(Step::SetState(Stopped))),
        (
            report(State::Stopped, Some(State::Running)),
            configured(Reset::Now),
            Stage::Validated,
            None,
        ),
        (stopped(), configured(Reset::Now), Stage::Validated, Some(Step::DeleteOffsets)),
        (stopped(), configured(Reset::Now), Stage::OffsetsDeleted, Some(Step::Submit)),
        (stopped(), Goal::Reached, Stage::Submitting, None),
        (stopped(), Goal::Reached, Stage::New, Some(Step::SetState(Running))),
        (running(), Goal::Reached, Stage::New, None),
        (running(), configured(Reset::Later), Stage::Validated, Some(Step::SetState(Stopped))),
        (stopped(), configured(Reset::Later), Stage::Validated, Some(Step::Submit)),
        // Without a reset, only a paused connector is stopped.
        (running(), configured(Reset::No), Stage::Validated, Some(Step::Submit)),
        (
            report(State::Paused, Some(State::Paused)),
            configured(Reset::No),
            Stage::Validated,
            Some(Step::SetState(Stopped)),
        ),
    ] {
        let observed = observed(report, goal, stage);
        assert_eq!(plan::plan(&observed, Running).steps, Vec::from_iter(expected), "{observed:?}");
    }
}

#[test]
fn tasks_with_the_previous_configuration_are_stopped() {
    let plan = |state| {
        let current = observed(report(state, Some(state)), Goal::Reached, Stage::New);
        plan::plan(&Observed { outdated_for: Some(Duration::MAX), ..current }, Running)
    };
    assert_eq!(plan(State::Paused).steps, [Step::SetState(Stopped)]);
    assert_eq!(plan(State::Running).steps, [Step::SetState(Stopped)]);
    let old: Data = from_json(json!({ "a": "1" }));
    for new in [json!({}), json!({ "a": "2" }), json!({ "a": "1", "b": "2" })] {
        let new = from_json(new);
        assert!(super::observe::is_affected(std::slice::from_ref(&old), &old, &new));
        assert!(!super::observe::is_affected(&[Data::new()], &old, &new));
    }
}

#[test]
fn an_instance_that_stays_unassigned_is_restarted_without_its_tasks() {
    let steps = |seconds| {
        let stale =
            observed(report(State::Unassigned, Some(State::Running)), Goal::Reached, Stage::New);
        plan::plan(&Observed { unassigned_for: Duration::from_secs(seconds), ..stale }, Running)
            .steps
    };
    assert_eq!(steps(5), []);
    assert_eq!(steps(60), [Step::RestartInstance]);
}

fn all_observations() -> Vec<Observed> {
    use Stage::{
        BackingOff, DeletingOffsets, New, OffsetsDeleted, Submitting, Validated, Validating,
    };
    let states = [
        State::Unassigned,
        State::Running,
        State::Paused,
        State::Stopped,
        State::Failed,
        State::Unknown,
    ];
    let reports = states.iter().flat_map(|state| {
        states.map(Some).into_iter().chain([None]).map(|task| report(*state, task))
    });
    let removed = |deletes_offsets, awaits_tasks| Goal::Removed {
        deletes_offsets,
        awaits_tasks,
        retention: None,
    };
    let goals = [
        Goal::Reached,
        Goal::Blocked(applying("")),
        configured(Reset::No),
        configured(Reset::Now),
        removed(false, false),
        removed(false, true),
        removed(true, false),
    ];
    let mut all = Vec::new();
    for report in reports {
        for goal in &goals {
            for stage in [
                New,
                Validating,
                Validated,
                DeletingOffsets,
                OffsetsDeleted,
                Submitting,
                BackingOff,
            ] {
                all.extend((0..8).map(|flags| Observed {
                    has_unresolved_reference: flags & 1 != 0,
                    is_restart_due: flags & 2 != 0,
                    rejection: (flags & 4 != 0).then(|| applying("rejected")),
                    ..observed(report.clone(), goal.clone(), stage)
                }));
            }
        }
    }
    all
}

#[test]
fn no_plan_runs_what_must_rest_or_deletes_what_must_stay() {
    for observed in all_observations() {
        for desired in [Running, Paused, Stopped] {
            let plan = plan::plan(&observed, desired);
            let Observed { report, goal, stage, .. } = &observed;
            let may_run =
                desired == Running && !observed.has_unresolved_reference && !stage.is_writing();
            let deletes = matches!(
                goal,
                Goal::Configured { reset: Reset::Now, .. }
                    | Goal::Removed { deletes_offsets: true, .. }
            );
            for step in &plan.steps {
                let is_allowed = match step {
                    Step::SetState(Running) => may_run && matches!(goal, Goal::Reached),
                    Step::SetState(Paused) => desired == Paused && matches!(goal, Goal::Reached),
                    Step::SetState(Stopped) => {
                        deletes
                            || observed.has_unresolved_reference
                            || desired != Running
                            || report.connector.state == State::Paused
                            || matches!(goal, Goal::Removed { .. })
                    }
                    Step::RestartFailed => may_run && observed.is_restart_due,
                    Step::RestartInstance => !observed.unassigned_for.is_zero(),
                    Step::Validate => *stage == Stage::New,
                    Step::DeleteOffsets => {
                        deletes && report.has_no_live_task() && !stage.is_writing()
                    }
                    Step::Submit => {
                        *stage == Stage::OffsetsDeleted || (*stage == Stage::Validated && !deletes)
                    }
                    Step::Remove => {
                        *stage == Stage::OffsetsDeleted || (!deletes && !stage.is_writing())
                    }
                };
                assert!(is_allowed, "{step:?} for {desired:?} and {observed:?}");
            }
            if report.connector.state == State::Running {
                assert_eq!(plan::must_halt(report, desired), desired != Running);
                assert!(
                    !observed.has_unresolved_reference || plan.steps[0] == Step::SetState(Stopped)
                );
            }
            assert!(
                plan.unfinished.is_some()
                    || matches!(goal, Goal::Reached)
                    || plan.steps.contains(&Step::Remove)
            );
        }
    }
}

#[test]
fn only_a_new_sink_gets_a_group_from_the_operator() {
    let key = group::GROUP_KEY;
    let settings = |declared: Value, running: Value, type_, policy: &str| {
        let workers = json!({ "clusterRef": { "name": "c" }, "groupId": "g", "config": { "connector.client.config.override.policy": policy } });
        let mut config: Data = from_json(declared);
        let running: Option<Data> = from_json(running);
        let result = group::add_settings(
            &mut config,
            &connector(json!({})),
            &Connect::new("etl", from_json(workers)),
            type_,
            running.as_ref(),
        );
        json!(result.ok().map(|()| config))
    };
    let plain = || json!({ "topics": "t" });
    let with =
        |group: &str| json!({ "topics": "t", key: group, "iceberg.connect.group-id": group });
    let sink = ConnectorType::Sink;
    assert_eq!(settings(plain(), Value::Null, sink, "All"), with("g.lake"));
    assert_eq!(settings(plain(), Value::Null, sink, "None"), plain());
    assert_eq!(settings(plain(), Value::Null, ConnectorType::Source, "All"), plain());
    assert_eq!(settings(plain(), plain(), sink, "All"), plain());
    assert_eq!(settings(plain(), with("theirs"), sink, "All"), Value::Null);
    let mut mistyped = with("g.lake");
    mistyped["iceberg.connect.group-id"] = json!("typo");
    assert_eq!(settings(plain(), mistyped, sink, "All"), with("g.lake"));
    assert_eq!(
        settings(json!({ "topics": "t", key: "connect-lake" }), plain(), sink, "All"),
        plain()
    );
    assert_eq!(
        settings(json!({ "topics": "t", key: "new" }), with("old"), sink, "All"),
        with("new")
    );
}

#[test]
fn each_token_resets_once_and_the_first_never() {
    let status =
        ConnectorStatus { initial_reset: Some("a".to_owned()), ..ConnectorStatus::default() };
    let mut running = Data::new();
    let before_creation = connector(json!({ "reset": { "token": "b" } }));
    assert!(
        config::add_tokens(&mut running, &before_creation, &status, None) == Reset::Later
            && running.is_empty()
    );
    let mut moved: Data = from_json(json!({ group::GROUP_KEY: "other" }));
    assert_eq!(
        config::add_tokens(&mut moved, &before_creation, &status, Some(&running)),
        Reset::Later
    );
    let resets = ["a", "b", "a", "c", "b", "c"].map(|token| {
        let mut config = Data::new();
        let declared = connector(json!({ "reset": { "token": token } }));
        let resets =
            config::add_tokens(&mut config, &declared, &status, Some(&running)) == Reset::Now;
        assert_eq!(resets, config != running, "only a reset restarts the tasks");
        running = config;
        resets
    });
    assert_eq!(resets, [false, true, false, true, false, false]);
}

/// Returns the waits before the first restarts of a task that always fails after `run_seconds`.
fn waits(policy: Value, type_: ConnectorType, run_seconds: i64) -> Vec<i64> {
    let policy = from_json(policy);
    let mut failure = None;
    let mut failed_at = 0;
    let mut waits = Vec::new();
    for second in 0..20_000 {
        let cause =
            (second >= failed_at).then(|| format!("task 0: TooLargeException: at {failed_at}"));
        failure = restart::track(failure, cause, type_, &policy, at(second));
        if waits.len() > 1 && run_seconds < 600 {
            assert!(!restart::has_recovered(failure.as_ref().unwrap(), at(second)));
        }
        if let Some(due) = failure.take_if(|failure| restart::is_due(failure, at(second))) {
            waits.push(second - failed_at);
            failed_at = second + run_seconds;
            failure = Some(restart::restarted(due, at(second)));
        }
    }
    waits.truncate(11);
    waits
}

#[test]
fn restarts_slow_down_while_a_failure_repeats_however_long_an_attempt_takes() {
    let source = ConnectorType::Source;
    for run_seconds in [1, 15, 1200] {
        assert_eq!(
            waits(json!({}), source, run_seconds),
            [0, 2, 5, 30, 60, 120, 240, 480, 960, 1800, 1800]
        );
    }
    assert_eq!(waits(json!({}), ConnectorType::Sink, 1200), [0; 11]);
    assert_eq!(
        waits(json!({ "maxRestarts": 5, "maxBackoff": "20s" }), source, 15),
        [0, 2, 5, 20, 20]
    );
    assert_eq!(waits(json!({ "enabled": false }), source, 15), [0; 0]);
}

#[test]
fn one_stuck_partition_is_a_stall_also_for_a_new_operator() {
    let mut sink = connector(json!({ "stallAfter": "1m" }));
    let mut read = |tracker: &mut Tracker, second: i64, stuck_lag| {
        let entry = |partition: &str, offset: i64, lag| ConnectorOffset {
            partition: partition.to_owned(),
            offset: Some(offset.to_string()),
            lag,
        };
        let offsets = vec![entry("t-0", second, Some(5)), entry("t-1", 7, stuck_lag)];
        let (progress, verdict) =
            tracker.record(offsets, ConnectorType::Sink, &sink, &Redactor::default(), at(second));
        assert_eq!(progress.lag, stuck_lag.map(|lag| lag + 5));
        sink.status.get_or_insert_default().progress = Some(progress);
        verdict
    };
    let mut tracker = Tracker::default();
    assert_eq!(read(&mut tracker, 0, None).0, ConnectorReason::ProgressUnknown);
    assert_eq!(read(&mut tracker, 100, Some(0)).0, ConnectorReason::Advancing);
    assert_eq!(read(&mut tracker, 200, Some(1)).0, ConnectorReason::Advancing);
    assert!(read(&mut tracker, 300, Some(2)).1.starts_with("t-1 has unread or aborted records"));
    assert_eq!(read(&mut Tracker::default(), 301, Some(3)).0, ConnectorReason::NoProgress);
}

#[test]
fn a_quiet_source_is_stalled_only_if_its_spec_says_so() {
    for (spec, expected) in [
        (json!({}), ConnectorReason::ProgressUnknown),
        (json!({ "stallAfter": "1m" }), ConnectorReason::NoProgress),
    ] {
        let source = connector(spec);
        let mut tracker = Tracker::default();
        let [_, (_, (reason, _))] = [0, 86_400].map(|second| {
            tracker.record(
                Vec::new(),
                ConnectorType::Source,
                &source,
                &Redactor::default(),
                at(second),
            )
        });
        assert_eq!(reason, expected);
    }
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
    let report = from_json(report);
    status::copy_report(&mut observed, Some(&report), &redactor);
    let failure = status::failure(&report, &redactor);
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

#[test]
fn a_source_that_requires_exactly_once_notices_its_loss() {
    let source = connector(json!({ "config": { "exactly.once.support": "required" } }));
    for is_enabled in [true, false] {
        let workers = json!({ "clusterRef": { "name": "c" }, "exactlyOnce": is_enabled });
        assert_eq!(
            config::check(&source, &Connect::new("etl", from_json(workers))).is_ok(),
            is_enabled
        );
    }
}
