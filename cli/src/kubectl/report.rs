//! `kubectl klamm report`: the contents of `klamm report`, plus resources, Events, and the logs of
//! brokers and operator. Secrets and ConfigMaps are not read.

use std::fmt::Write as _;

use k8s_openapi::api::core::v1::{Event, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, Time};
use operator::kubernetes::objects::{ContainerExt as _, Object as _, PodExt as _};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::diagnostics::{self, Diagnostics};
use super::runner::{Kubectl, name_of, parse};
use crate::commands::report::{Bundle, ReportArgs};
use crate::failure::Failure;
use crate::output::Table;

/// The kinds of object that belong to a Cluster, besides its pods.
const KINDS: [&str; 5] = [
    "statefulsets",
    "persistentvolumeclaims",
    "poddisruptionbudgets",
    "services",
    "networkpolicies",
];
/// Each log is limited to this many of its newest lines, and to `MAX_LOG_BYTES`.
const LOG_TAIL_FLAG: &str = "--tail=50000";
const MAX_LOG_BYTES: usize = 8 << 20;
/// The label selector for the operator's pods.
const OPERATOR_SELECTOR: &str = "app.kubernetes.io/name=klamm,app.kubernetes.io/component=operator";

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The bundle contains the Cluster's resources, pods, volumes and Events, the logs \
                  and metrics of brokers and operator, metadata, and the findings of `kubectl \
                  klamm doctor`, listed in its README.txt. Secrets and records are not read, and \
                  values that look like secrets are redacted."
)]
pub(super) struct KubernetesReportArgs {
    /// Namespace of the operator
    #[arg(long, value_name = "NAMESPACE", default_value = "klamm-system")]
    operator_namespace: String,
    #[command(flatten)]
    report: ReportArgs,
}

/// Collects and writes the bundle.
pub(super) fn run(
    kubectl: &Kubectl,
    cluster: &Value,
    args: &KubernetesReportArgs,
) -> Result<(), Failure> {
    let Diagnostics { facts, resources, pods, pages } =
        diagnostics::gather(kubectl, cluster, &args.report.collect);
    let mut bundle = args.report.new_bundle(&facts);
    for (pod, page) in &pages {
        bundle.add_text(&format!("metrics/{pod}.txt"), page)?;
    }
    bundle.add_json("kubernetes/klamm.json", &resources)?;
    let brokers = parse_each(&pods, &mut bundle);
    bundle.add_text("kubernetes/pods.txt", &format_restarts(&brokers))?;
    bundle.add_json("kubernetes/pods.json", &pods)?;
    for kind in KINDS {
        match kubectl.get(&[kind, "-l", &diagnostics::selector(cluster)]) {
            Ok(objects) => bundle.add_json(&format!("kubernetes/{kind}.json"), &objects)?,
            Err(failure) => bundle.record_missing(kind, &failure.message()),
        }
    }
    match kubectl.get(&["events"]) {
        Ok(events) => {
            let events = parse_each(&events, &mut bundle);
            bundle
                .add_text("kubernetes/events.txt", &format_events(&events, cluster, &resources))?;
        }
        Err(failure) => bundle.record_missing("the events", &failure.message()),
    }
    add_logs(kubectl, &brokers, &mut bundle)?;
    let kubectl = kubectl.in_namespace(&args.operator_namespace);
    match kubectl.get(&["pods", "-l", OPERATOR_SELECTOR]) {
        Ok(operators) => {
            if operators.is_empty() {
                let reason = format!("no operator pod in namespace {}", args.operator_namespace);
                bundle
                    .record_missing("the operator", &format!("{reason}; set --operator-namespace"));
            }
            bundle.add_json("operator/pods.json", &operators)?;
            for name in operators.iter().map(name_of) {
                match diagnostics::metrics(&kubectl, &name) {
                    Ok(page) => bundle.add_text(&format!("metrics/{name}.txt"), &page.text)?,
                    Err(failure) => {
                        bundle
                            .record_missing(&format!("the metrics of {name}"), &failure.message());
                    }
                }
            }
            add_logs(&kubectl, &parse_each(&operators, &mut bundle), &mut bundle)?;
        }
        Err(failure) => bundle.record_missing("the operator", &failure.message()),
    }
    args.report.finish_bundle(bundle, &facts)
}

/// Reads objects as their type, and notes in the bundle those that cannot be.
fn parse_each<T: DeserializeOwned>(objects: &[Value], bundle: &mut Bundle) -> Vec<T> {
    let mut parsed = Vec::new();
    for object in objects {
        match parse(object) {
            Ok(object) => parsed.push(object),
            Err(failure) => bundle.record_missing(&name_of(object), &failure.message()),
        }
    }
    parsed
}

/// Adds the logs of the pods' containers, including those from before the last restart.
fn add_logs(kubectl: &Kubectl, pods: &[Pod], bundle: &mut Bundle) -> Result<(), Failure> {
    for pod in pods {
        let name = pod.name();
        for container in pod.container_statuses() {
            let container_name = container.name.as_str();
            let has_restarted = container.restart_count > 0;
            let variants = [("", None), (".previous", Some("--previous"))];
            for (suffix, flag) in variants.into_iter().take(1 + usize::from(has_restarted)) {
                let mut arguments = vec!["logs", name, "-c", container_name, LOG_TAIL_FLAG];
                arguments.extend(flag);
                match kubectl.run(&arguments) {
                    Ok(log) => {
                        let log = String::from_utf8_lossy(&log);
                        bundle.add_text(
                            &format!("logs/{name}/{container_name}{suffix}.log"),
                            tail(&log),
                        )?;
                    }
                    Err(failure) => {
                        let subject = format!("the log of {name}, {container_name}{suffix}");
                        bundle.record_missing(&subject, &failure.message());
                    }
                }
            }
        }
    }
    Ok(())
}

/// Returns the last whole lines of `log` that fit in `MAX_LOG_BYTES`.
fn tail(log: &str) -> &str {
    let skip = log.len().saturating_sub(MAX_LOG_BYTES);
    if skip == 0 {
        return log;
    }
    // A line boundary is also a UTF-8 character boundary.
    let mut rest = log.as_bytes()[skip..].iter();
    let next = rest.position(|byte| *byte == b'\n').map_or(log.len(), |index| skip + index + 1);
    &log[next..]
}

/// Formats each container's start time, restart count and last termination.
fn format_restarts(pods: &[Pod]) -> String {
    let mut table = Table::new(&["POD", "NODE", "STARTED", "RESTARTS", "LAST TERMINATION"]);
    for pod in pods {
        for container in pod.container_statuses() {
            let termination = container.previous_exit().map_or("-".to_owned(), |exit| {
                let (reason, time) = (text(&exit.reason), format_time(&exit.finished_at));
                format!(
                    "{reason} with exit code {} at {}",
                    exit.exit_code,
                    time.unwrap_or_default()
                )
            });
            let running = container.state.as_ref().and_then(|it| it.running.as_ref());
            table.row([
                format!("{}/{}", pod.name(), container.name),
                pod.node_name().unwrap_or_default().to_owned(),
                running.and_then(|it| format_time(&it.started_at)).unwrap_or_default(),
                container.restart_count.to_string(),
                termination,
            ]);
        }
    }
    table.lines().join("\n") + "\n"
}

fn text(field: &Option<String>) -> &str {
    field.as_deref().unwrap_or_default()
}

fn format_time(time: &Option<Time>) -> Option<String> {
    time.as_ref().map(|time| time.0.to_string())
}

/// Returns when an Event last occurred, in the form in which Kubernetes gives it.
fn last_seen(event: &Event) -> String {
    let precise = |time: &Option<MicroTime>| time.as_ref().map(|time| format!("{:.6}", time.0));
    let time = event.series.as_ref().and_then(|series| precise(&series.last_observed_time));
    time.or_else(|| format_time(&event.last_timestamp))
        .or_else(|| precise(&event.event_time))
        .or_else(|| format_time(&event.metadata.creation_timestamp))
        .unwrap_or_default()
}

/// Formats the Events of a Cluster, its objects and its resources, oldest first.
fn format_events(events: &[Event], cluster: &Value, resources: &[Value]) -> String {
    let cluster = name_of(cluster);
    let names: Vec<String> = resources.iter().map(name_of).collect();
    let is_relevant = |event: &&Event| {
        let name = text(&event.involved_object.name);
        let after_cluster_name = name.strip_prefix("data-").unwrap_or(name).strip_prefix(&cluster);
        let is_part =
            after_cluster_name.is_some_and(|rest| rest.is_empty() || rest.starts_with('-'));
        is_part || names.iter().any(|it| it == name)
    };
    let mut events: Vec<(String, &Event)> =
        events.iter().filter(is_relevant).map(|event| (last_seen(event), event)).collect();
    events.sort_by(|a, b| a.0.cmp(&b.0));
    let mut output = String::new();
    for (time, event) in events {
        let (object, type_) = (&event.involved_object, text(&event.type_));
        let (kind, name) = (text(&object.kind), text(&object.name));
        let (reason, message) = (text(&event.reason), text(&event.message));
        // Writing to a `String` cannot fail.
        let _ = writeln!(output, "{time} {type_} {kind} {name} {reason}: {message}");
    }
    output
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn events_are_filtered_by_cluster_and_sorted_by_time() {
        let event = |at: &str, kind: &str, name: &str| {
            let event = json!({
                "involvedObject": { "kind": kind, "name": name }, "lastTimestamp": format!("2026-01-01T00:00:0{at}Z"),
                "type": "Normal", "reason": "Seen", "message": "it was seen",
            });
            parse(&event).unwrap()
        };
        let events = [
            event("3", "Pod", "demo-0"),
            event("1", "PersistentVolumeClaim", "data-demo-0"),
            event("2", "Topic", "orders"),
            event("0", "Pod", "demonstration-0"),
            event("0", "Pod", "shop"),
        ];
        let object_named = |name: &str| json!({ "metadata": { "name": name } });
        let output = format_events(
            &events,
            &object_named("demo"),
            &[object_named("demo"), object_named("orders")],
        );
        let names: Vec<_> = output.lines().filter_map(|line| line.split(' ').nth(3)).collect();
        assert_eq!(names, ["data-demo-0", "orders", "demo-0"]);
    }

    #[test]
    fn long_log_is_truncated_to_its_last_whole_lines() {
        assert_eq!(tail("a\nb\n"), "a\nb\n");
        let long = "ä line\n".repeat(2 * MAX_LOG_BYTES / 8);
        let last_lines = tail(&long);
        assert!(last_lines.len() <= MAX_LOG_BYTES && last_lines.len() > MAX_LOG_BYTES - 16);
        assert!(last_lines.starts_with("ä line\n"));
    }

    #[test]
    fn restarts_show_the_last_termination() {
        let terminated =
            json!({ "reason": "OOMKilled", "exitCode": 137, "finishedAt": "2026-01-01T09:00:00Z" });
        let container = json!({
            "name": "broker", "restartCount": 2, "lastState": { "terminated": terminated },
            "state": { "running": { "startedAt": "2026-01-01T09:01:00Z" } },
        });
        let pod = json!({
            "metadata": { "name": "demo-0" }, "spec": { "nodeName": "n1" },
            "status": { "containerStatuses": [container] },
        });
        let output = format_restarts(&[parse(&pod).unwrap()]);
        let words: Vec<&str> =
            output.lines().nth(1).unwrap_or_default().split_whitespace().collect();
        assert_eq!(words[..5], ["demo-0/broker", "n1", "2026-01-01T09:01:00Z", "2", "OOMKilled"]);
    }
}
