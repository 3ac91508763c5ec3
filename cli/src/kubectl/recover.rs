//! `kubectl klamm recover`: fences a surviving voter, runs `klamm cluster recover` on its volume, and starts it again.

use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use operator::cluster::render::{FENCE_ANNOTATION, FENCED};
use operator::kubernetes::objects::PodExt as _;
use serde_json::Value;

use super::fence::{annotate, check_no_other_fence};
use super::restart::pods_of;
use super::runner::{Kubectl, check_owner, name_of, text};
use crate::failure::Failure;
use crate::options::Wait;
use crate::output;

/// Rebuild the metadata quorum after most voters have lost their disks.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "The broker is restarted. Without --accept-data-loss, the command only shows its \
                  metadata and exits with 1. Inspect each surviving voter, then recover the one \
                  with the highest term, then the highest metadata offset. Later metadata changes are lost, as \
                  are records that were only on the lost disks."
)]
pub(super) struct RecoverArgs {
    /// Id of a voter whose disk survived
    broker: i64,
    /// Make this broker the only voter, accepting the loss of recent metadata changes
    #[arg(long)]
    accept_data_loss: bool,
    #[command(flatten)]
    wait: Wait,
}

pub(super) fn run(kubectl: &Kubectl, cluster: &Value, args: &RecoverArgs) -> Result<(), Failure> {
    let pod = pods_of(cluster, &[args.broker])?.concat();
    check_state(cluster)?;
    check_access(kubectl, cluster, &pod, args.broker)?;
    output::note(format_args!("stopping {pod}"));
    restart(kubectl, cluster, &pod, args, true)?;
    let result = kubectl.reload(cluster).and_then(|_| recover(kubectl, &pod, args));
    output::note(format_args!("starting {pod}"));
    restart(kubectl, cluster, &pod, args, false)?;
    result?;
    if !args.wait.is_wanted {
        return output::advice(
            "the brokers are rejoining; follow them with `kubectl klamm status`",
        );
    }
    args.wait.until_zero(1, "clusters", || {
        Ok(u64::from(ready(&kubectl.reload(cluster)?)["reason"] != "Available"))
    })?;
    output::advice("the quorum is recovered; check the partitions with `kubectl klamm doctor`")
}

fn ready(cluster: &Value) -> &Value {
    let mut conditions = cluster["status"]["conditions"].as_array().into_iter().flatten();
    conditions.find(|it| it["type"] == "Ready").unwrap_or(&Value::Null)
}

fn check_state(cluster: &Value) -> Result<(), Failure> {
    if cluster["spec"]["storage"]["ephemeral"] == true {
        return Err(Failure::new("ephemeral storage cannot be recovered")
            .hint("delete the Cluster and create it again"));
    }
    let reason = text(&ready(cluster)["reason"]);
    // A single broker with corrupt metadata fails to start.
    let is_single = cluster["status"]["brokers"].as_array().is_some_and(|it| it.len() == 1);
    if reason == "QuorumLost" || (is_single && ["InvalidConfig", "BrokerDown"].contains(&reason)) {
        return Ok(());
    }
    Err(Failure::new(format!("Cluster {} reports {reason}, not QuorumLost", name_of(cluster)))
        .hint("voters that are merely down must be brought back; see `kubectl klamm doctor`"))
}

/// Fails before anything is changed if a later step would fail, or would disturb other work.
fn check_access(kubectl: &Kubectl, cluster: &Value, pod: &str, broker: i64) -> Result<(), Failure> {
    check_no_other_fence(cluster, broker)?;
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
    args: &RecoverArgs,
    is_fenced: bool,
) -> Result<(), Failure> {
    let change = if is_fenced { format!("={}", args.broker) } else { "-".to_owned() };
    annotate(kubectl, cluster, &format!("{FENCE_ANNOTATION}{change}"))?;
    args.wait.until_zero(1, "settings", || {
        let files = kubectl
            .get_as::<ConfigMap>(&["configmap", &format!("{}-brokers", name_of(cluster))])?;
        let file = files.first().and_then(|it| it.data.as_ref()?.get(&format!("{pod}.properties")));
        let has_fence = file.is_some_and(|it| it.contains(FENCED));
        Ok(u64::from(has_fence != is_fenced))
    })?;
    kubectl.reload(cluster)?;
    kubectl.run(&["delete", "pod", pod, "--ignore-not-found"])?;
    if !is_fenced {
        return Ok(());
    }
    args.wait.until_zero(1, "pods", || {
        let pods = kubectl.get_as::<Pod>(&["pod", pod, "--ignore-not-found"])?;
        Ok(u64::from(!pods.iter().any(|it| it.phase() == Some("Running"))))
    })
}

/// Runs `klamm cluster recover` in the pod. The data directory's lock makes this fail if the broker
/// is still running.
fn recover(kubectl: &Kubectl, pod: &str, args: &RecoverArgs) -> Result<(), Failure> {
    let mut command = vec!["exec", pod, "-c", "broker", "--", "/usr/bin/klamm"];
    command.extend(["cluster", "recover", "--data-dir", "/data/klamm"]);
    command.extend(args.accept_data_loss.then_some("--accept-data-loss"));
    let finished = kubectl.spawn(&command)?.wait_with_output().map_err(Failure::new)?;
    output::line(String::from_utf8_lossy(&finished.stdout).trim_end())?;
    let stderr = String::from_utf8_lossy(&finished.stderr);
    stderr.lines().filter(|it| it.starts_with("warning: ")).for_each(output::note);
    if finished.status.success() {
        return Ok(());
    }
    let line = |prefix| stderr.lines().find_map(|it| it.strip_prefix(prefix));
    Err(Failure::new(line("error: ").unwrap_or(stderr.trim()))
        .hint(line("hint: ").unwrap_or("see `kubectl klamm status`")))
}
