//! `kubectl klamm recover`: fences a surviving voter, runs `klamm cluster recover` on its volume, and starts it again.

use std::process::Output;

use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use operator::cluster::render::{FENCE_ANNOTATION, FENCED};
use operator::kubernetes::objects::PodExt as _;
use serde_json::Value;

use super::fence::{annotate, check_no_other_fence};
use super::restart::pods_of;
use super::runner::{Kubectl, check_owner, name_of, text};
use super::snapshots;
use crate::failure::Failure;
use crate::options::Wait;
use crate::output;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "After most voters have lost their disks, name a broker. It is restarted. Without \
                  --accept-data-loss, the command only shows its \
                  metadata and exits with 1. Inspect each surviving voter, then recover the one \
                  with the highest term, then the highest metadata offset. Later metadata changes are lost, as \
                  are records that were only on the lost disks.\n\nUse --from-snapshot after all \
                  volumes were restored from snapshots. It stops all nodes, recovers the voter with \
                  the newest metadata, and starts them again. The Cluster then takes over its \
                  bucket, so the original must be gone. Without --accept-data-loss, it first asks \
                  for confirmation."
)]
pub(super) struct RecoverArgs {
    /// Id of a voter whose disk survived
    #[arg(required_unless_present = "from_snapshot")]
    pub(super) broker: Option<i64>,
    /// The volumes were restored from snapshots; without a broker, use the newest voter
    #[arg(long)]
    from_snapshot: bool,
    /// Make this broker the only voter, accepting the loss of recent metadata changes
    #[arg(long)]
    pub(super) accept_data_loss: bool,
    #[command(flatten)]
    pub(super) wait: Wait,
}

pub(super) fn run(kubectl: &Kubectl, cluster: &Value, args: &RecoverArgs) -> Result<(), Failure> {
    if cluster["spec"]["storage"]["ephemeral"] == true {
        return Err(Failure::new("ephemeral storage cannot be recovered")
            .hint("delete the Cluster and create it again"));
    }
    match args.broker {
        Some(broker) if !args.from_snapshot => {
            recover_lost_majority(kubectl, cluster, broker, args)?;
        }
        _ => snapshots::recover(kubectl, cluster, args)?,
    }
    if !args.wait.is_wanted {
        return output::advice(
            "the brokers are rejoining; follow them with `kubectl klamm status`",
        );
    }
    args.wait.until_zero(1, "clusters", || {
        Ok(u64::from(condition(&kubectl.reload(cluster)?, "Ready")["reason"] != "Available"))
    })?;
    output::advice("the quorum is recovered; check the partitions with `kubectl klamm doctor`")
}

fn recover_lost_majority(
    kubectl: &Kubectl,
    cluster: &Value,
    broker: i64,
    args: &RecoverArgs,
) -> Result<(), Failure> {
    let pod = pods_of(cluster, &[broker])?.concat();
    check_state(cluster)?;
    check_no_other_fence(cluster, broker)?;
    check_access(kubectl, cluster, &pod)?;
    output::note(format_args!("stopping {pod}"));
    restart(kubectl, cluster, &pod, Some(broker), &args.wait)?;
    let flags = Vec::from_iter(args.accept_data_loss.then_some("--accept-data-loss"));
    let result = kubectl.reload(cluster).and_then(|_| recover(kubectl, &pod, &flags));
    output::note(format_args!("starting {pod}"));
    restart(kubectl, cluster, &pod, None, &args.wait)?;
    result
}

pub(super) fn condition<'a>(cluster: &'a Value, type_: &str) -> &'a Value {
    let mut conditions = cluster["status"]["conditions"].as_array().into_iter().flatten();
    conditions.find(|it| it["type"] == type_).unwrap_or(&Value::Null)
}

fn check_state(cluster: &Value) -> Result<(), Failure> {
    let reason = text(&condition(cluster, "Ready")["reason"]);
    // A single broker with corrupt metadata fails to start.
    let is_single = cluster["status"]["brokers"].as_array().is_some_and(|it| it.len() == 1);
    if reason == "QuorumLost" || (is_single && ["InvalidConfig", "BrokerDown"].contains(&reason)) {
        return Ok(());
    }
    let hint = match reason {
        "RestoredFromSnapshot" => "use `kubectl klamm recover --from-snapshot`",
        _ => "voters that are merely down must be brought back; see `kubectl klamm doctor`",
    };
    Err(Failure::new(format!("Cluster {} reports {reason}, not QuorumLost", name_of(cluster)))
        .hint(hint))
}

/// Fails before anything is changed if a later step would fail, or the pod is another application's.
pub(super) fn check_access(kubectl: &Kubectl, cluster: &Value, pod: &str) -> Result<(), Failure> {
    kubectl
        .get_as::<Pod>(&["pod", pod, "--ignore-not-found"])?
        .iter()
        .try_for_each(|it| check_owner(it, cluster))?;
    let object = format!("pods/{pod}");
    for (verb, subresource) in [("delete", "--subresource="), ("create", "--subresource=exec")] {
        if kubectl.run(&["auth", "can-i", verb, &object, subresource]).is_err() {
            return Err(Failure::new(format!(
                "you need the rights to delete {pod} and to run commands in it"
            ))
            .hint("nothing was changed; ask for delete on pods and create on pods/exec"));
        }
    }
    Ok(())
}

/// Sets or removes the fence, and restarts the pod. Without a quorum the operator gets no
/// disruption lease, so this command deletes the pod.
fn restart(
    kubectl: &Kubectl,
    cluster: &Value,
    pod: &str,
    fence: Option<i64>,
    wait: &Wait,
) -> Result<(), Failure> {
    let change = fence.map_or("-".to_owned(), |id| format!("={id}"));
    annotate(kubectl, cluster, &format!("{FENCE_ANNOTATION}{change}"))?;
    wait_for_settings(kubectl, cluster, &[pod], fence.is_some(), wait)?;
    kubectl.run(&["delete", "pod", pod, "--ignore-not-found"])?;
    if fence.is_none() {
        return Ok(());
    }
    wait_for_pods(kubectl, &[pod], wait, |pod| pod.phase() == Some("Running"))
}

/// Waits until the operator has written the fence into the settings of `pods`, or removed it.
pub(super) fn wait_for_settings(
    kubectl: &Kubectl,
    cluster: &Value,
    pods: &[&str],
    is_fenced: bool,
    wait: &Wait,
) -> Result<(), Failure> {
    wait.until_zero(1, "settings", || {
        let files = kubectl
            .get_as::<ConfigMap>(&["configmap", &format!("{}-brokers", name_of(cluster))])?;
        let has_fence = |pod: &str| {
            let file =
                files.first().and_then(|it| it.data.as_ref()?.get(&format!("{pod}.properties")));
            file.is_some_and(|it| it.contains(FENCED))
        };
        Ok(u64::from(pods.iter().any(|pod| has_fence(pod) != is_fenced)))
    })?;
    kubectl.reload(cluster).map(drop)
}

/// Waits until all of `pods` exist and are `is_done`.
pub(super) fn wait_for_pods(
    kubectl: &Kubectl,
    pods: &[&str],
    wait: &Wait,
    is_done: impl Fn(&Pod) -> bool,
) -> Result<(), Failure> {
    wait.until_zero(pods.len() as u64, "pods", || {
        let found = kubectl.get_as::<Pod>(&[&["pod", "--ignore-not-found"], pods].concat())?;
        Ok((pods.len() - found.iter().filter(|it| is_done(it)).count()) as u64)
    })
}

/// Runs `klamm cluster recover` in the pod. The data directory's lock makes this fail if the broker
/// is still running.
pub(super) fn run_in_pod(kubectl: &Kubectl, pod: &str, flags: &[&str]) -> Result<Output, Failure> {
    let mut command = vec!["exec", pod, "-c", "broker", "--", "/usr/bin/klamm"];
    command.extend(["cluster", "recover", "--data-dir", "/data/klamm"]);
    command.extend(flags);
    kubectl.spawn(&command)?.wait_with_output().map_err(Failure::new)
}

/// Like [`run_in_pod`], and shows the result.
pub(super) fn recover(kubectl: &Kubectl, pod: &str, flags: &[&str]) -> Result<(), Failure> {
    let finished = run_in_pod(kubectl, pod, flags)?;
    output::line(String::from_utf8_lossy(&finished.stdout).trim_end())?;
    let stderr = String::from_utf8_lossy(&finished.stderr);
    stderr.lines().filter(|it| it.starts_with("warning: ")).for_each(output::note);
    if finished.status.success() { Ok(()) } else { Err(failure_in_pod(&stderr)) }
}

/// Returns the error that a command in a pod has printed.
pub(super) fn failure_in_pod(stderr: &str) -> Failure {
    let line = |prefix| stderr.lines().find_map(|it| it.strip_prefix(prefix));
    Failure::new(line("error: ").unwrap_or(stderr.trim()))
        .hint(line("hint: ").unwrap_or("see `kubectl klamm status`"))
}
