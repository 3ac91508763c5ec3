//! `kubectl klamm report`: what `klamm report` gathers, and with it the resources, what happened to them, and what
//! brokers and operator have logged. Secrets and ConfigMaps are not read.

use std::fmt::Write as _;

use serde_json::Value;

use super::evidence::{self, Evidence};
use super::program::{Kubectl, name_of, text};
use crate::commands::report::{Bundle, ReportArgs};
use crate::failure::Failure;
use crate::output::Table;

/// What belongs to a Cluster, besides its pods.
const KINDS: [&str; 5] = [
    "statefulsets",
    "persistentvolumeclaims",
    "poddisruptionbudgets",
    "services",
    "networkpolicies",
];
/// The newest lines of each log that are taken, and their bytes.
const LOG_LINES: &str = "--tail=50000";
const LOG_BYTES_MAX: usize = 8 << 20;
/// How the operator's pods are found.
const OPERATOR: &str = "app.kubernetes.io/name=klamm,app.kubernetes.io/component=operator";

/// Create a support bundle.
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

/// Gathers it.
pub(super) fn run(
    kubectl: &Kubectl,
    cluster: &Value,
    args: &KubernetesReportArgs,
) -> Result<(), Failure> {
    let Evidence { facts, resources, pods, pages } =
        evidence::gather(kubectl, cluster, &args.report.look);
    let mut bundle = args.report.begin(&facts);
    for (pod, page) in &pages {
        bundle.text(&format!("metrics/{pod}.txt"), page)?;
    }
    bundle.json("kubernetes/klamm.json", &resources)?;
    bundle.text("kubernetes/pods.txt", &rolls(&pods))?;
    bundle.json("kubernetes/pods.json", &pods)?;
    for kind in KINDS {
        match kubectl.get(&[kind, "-l", &evidence::selector(cluster)]) {
            Ok(objects) => bundle.json(&format!("kubernetes/{kind}.json"), &objects)?,
            Err(failure) => bundle.lack(kind, &failure.message()),
        }
    }
    match kubectl.get(&["events"]) {
        Ok(events) => bundle.text("kubernetes/events.txt", &told(&events, cluster, &resources))?,
        Err(failure) => bundle.lack("the events", &failure.message()),
    }
    logs(kubectl, &pods, &mut bundle)?;
    let kubectl = kubectl.in_namespace(&args.operator_namespace);
    match kubectl.get(&["pods", "-l", OPERATOR]) {
        Ok(operators) => {
            if operators.is_empty() {
                let why = format!("no operator pod in namespace {}", args.operator_namespace);
                bundle.lack("the operator", &format!("{why}; set --operator-namespace"));
            }
            bundle.json("operator/pods.json", &operators)?;
            for name in operators.iter().map(name_of) {
                match evidence::metrics(&kubectl, &name) {
                    Ok(page) => bundle.text(&format!("metrics/{name}.txt"), &page.text)?,
                    Err(failure) => {
                        bundle.lack(&format!("the metrics of {name}"), &failure.message());
                    }
                }
            }
            logs(&kubectl, &operators, &mut bundle)?;
        }
        Err(failure) => bundle.lack("the operator", &failure.message()),
    }
    args.report.end(bundle, &facts)
}

/// What the containers of pods have logged, also those before the last restart.
fn logs(kubectl: &Kubectl, pods: &[Value], bundle: &mut Bundle) -> Result<(), Failure> {
    for pod in pods {
        let name = name_of(pod);
        for container in pod["status"]["containerStatuses"].as_array().into_iter().flatten() {
            let of = text(&container["name"]);
            let had_another = container["restartCount"].as_i64() > Some(0);
            let looks = [("", None), (".previous", Some("--previous"))];
            for (ending, flag) in looks.into_iter().take(1 + usize::from(had_another)) {
                let mut arguments = vec!["logs", name.as_str(), "-c", of, LOG_LINES];
                arguments.extend(flag);
                match kubectl.run(&arguments) {
                    Ok(said) => {
                        let said = String::from_utf8_lossy(&said);
                        bundle.text(&format!("logs/{name}/{of}{ending}.log"), newest(&said))?;
                    }
                    Err(failure) => {
                        let what = format!("the log of {name}, {of}{ending}");
                        bundle.lack(&what, &failure.message());
                    }
                }
            }
        }
    }
    Ok(())
}

/// The last lines of a log that is too long.
fn newest(log: &str) -> &str {
    let skip = log.len().saturating_sub(LOG_BYTES_MAX);
    if skip == 0 {
        return log;
    }
    // The end of a line is the end of a character as well.
    let mut rest = log.as_bytes()[skip..].iter();
    let next = rest.position(|byte| *byte == b'\n').map_or(log.len(), |at| skip + at + 1);
    &log[next..]
}

/// Since when each broker runs, and how the one before it ended: what the last rolls have left.
fn rolls(pods: &[Value]) -> String {
    let mut table = Table::new(&["POD", "NODE", "STARTED", "RESTARTS", "LAST TERMINATION"]);
    for pod in pods {
        for container in pod["status"]["containerStatuses"].as_array().into_iter().flatten() {
            let ended = &container["lastState"]["terminated"];
            let why = match ended.is_null() {
                true => "-".to_owned(),
                false => format!(
                    "{} with exit code {} at {}",
                    text(&ended["reason"]),
                    ended["exitCode"],
                    text(&ended["finishedAt"])
                ),
            };
            table.row([
                format!("{}/{}", name_of(pod), text(&container["name"])),
                text(&pod["spec"]["nodeName"]).to_owned(),
                text(&container["state"]["running"]["startedAt"]).to_owned(),
                container["restartCount"].to_string(),
                why,
            ]);
        }
    }
    table.lines().join("\n") + "\n"
}

/// What happened to a Cluster, its objects and its resources, the oldest first.
fn told(events: &[Value], cluster: &Value, resources: &[Value]) -> String {
    let cluster = name_of(cluster);
    let names: Vec<String> = resources.iter().map(name_of).collect();
    let about = |event: &&Value| {
        let name = text(&event["involvedObject"]["name"]);
        let of_cluster = name.strip_prefix("data-").unwrap_or(name).strip_prefix(&cluster);
        let is_part = of_cluster.is_some_and(|rest| rest.is_empty() || rest.starts_with('-'));
        is_part || names.iter().any(|it| it == name)
    };
    let at = |event: &Value| {
        let times = [
            &event["series"]["lastObservedTime"],
            &event["lastTimestamp"],
            &event["eventTime"],
            &event["metadata"]["creationTimestamp"],
        ];
        times.into_iter().map(text).find(|time| !time.is_empty()).unwrap_or_default().to_owned()
    };
    let mut events: Vec<(String, &Value)> =
        events.iter().filter(about).map(|event| (at(event), event)).collect();
    events.sort_by(|a, b| a.0.cmp(&b.0));
    let mut all = String::new();
    for (at, event) in events {
        let (of, type_) = (&event["involvedObject"], text(&event["type"]));
        let (kind, name) = (text(&of["kind"]), text(&of["name"]));
        let (reason, message) = (text(&event["reason"]), text(&event["message"]));
        // Writing to a text does not fail.
        let _ = writeln!(all, "{at} {type_} {kind} {name} {reason}: {message}");
    }
    all
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn events_are_those_of_the_cluster_in_their_order() {
        let event = |at: &str, kind: &str, name: &str| {
            json!({
                "involvedObject": { "kind": kind, "name": name }, "lastTimestamp": at,
                "type": "Normal", "reason": "Seen", "message": "it was seen",
            })
        };
        let events = [
            event("3", "Pod", "demo-0"),
            event("1", "PersistentVolumeClaim", "data-demo-0"),
            event("2", "Topic", "orders"),
            event("0", "Pod", "demonstration-0"),
            event("0", "Pod", "shop"),
        ];
        let named = |name: &str| json!({ "metadata": { "name": name } });
        let told = told(&events, &named("demo"), &[named("demo"), named("orders")]);
        let names: Vec<_> = told.lines().filter_map(|line| line.split(' ').nth(3)).collect();
        assert_eq!(names, ["data-demo-0", "orders", "demo-0"]);
    }

    #[test]
    fn of_a_long_log_the_last_whole_lines_are_kept() {
        assert_eq!(newest("a\nb\n"), "a\nb\n");
        let long = "ä line\n".repeat(2 * LOG_BYTES_MAX / 8);
        let kept = newest(&long);
        assert!(kept.len() <= LOG_BYTES_MAX && kept.len() > LOG_BYTES_MAX - 16);
        assert!(kept.starts_with("ä line\n"));
    }

    #[test]
    fn a_pod_says_how_the_one_before_it_ended() {
        let ended = json!({ "reason": "OOMKilled", "exitCode": 137, "finishedAt": "09:00" });
        let container = json!({
            "name": "broker", "restartCount": 2, "lastState": { "terminated": ended },
            "state": { "running": { "startedAt": "09:01" } },
        });
        let pod = json!({
            "metadata": { "name": "demo-0" }, "spec": { "nodeName": "n1" },
            "status": { "containerStatuses": [container] },
        });
        let told = rolls(&[pod]);
        let words: Vec<&str> = told.lines().nth(1).unwrap_or_default().split_whitespace().collect();
        assert_eq!(words[..5], ["demo-0/broker", "n1", "09:01", "2", "OOMKilled"]);
    }
}
