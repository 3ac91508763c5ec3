//! `kubectl klamm fence` and `unfence`: set or remove the Cluster annotation that names a broker to
//! keep stopped.
//!
//! The operator restarts that broker as soon as it is safe. Its process then idles, with the volume
//! attached, until the annotation is removed.

use operator::cluster::render::{FENCE_ANNOTATION, RECOVERY_ANNOTATION};
use serde_json::Value;

use super::restart::pods_of;
use super::runner::{Kubectl, name_of};
use crate::failure::Failure;
use crate::options::Wait;
use crate::output;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Leadership moves to other brokers. A fenced broker counts as down, which can \
                  block restarts of the others. Only one broker can be fenced at a time."
)]
pub(super) struct FenceArgs {
    /// Broker id
    broker: i64,
    #[command(flatten)]
    pub(super) wait: Wait,
}

/// Sets the annotation and, if requested, waits for the broker to stop.
pub(super) fn fence(kubectl: &Kubectl, cluster: &Value, args: &FenceArgs) -> Result<(), Failure> {
    let id = args.broker;
    // Check the id first: an annotation with a mistyped id would silently have no effect.
    pods_of(cluster, &[id])?;
    check_no_other_fence(cluster, id)?;
    annotate(kubectl, cluster, &format!("{FENCE_ANNOTATION}={id}"))?;
    if !args.wait.is_wanted {
        return output::line(format_args!(
            "broker {id} will stop as soon as that is safe, and stay stopped"
        ));
    }
    wait_for_state(kubectl, cluster, &id.to_string(), "Fenced", &args.wait)?;
    output::line(format_args!("broker {id} is stopped"))
}

/// Removes the annotation and, if requested, waits for the broker to become ready.
pub(super) fn unfence(kubectl: &Kubectl, cluster: &Value, wait: &Wait) -> Result<(), Failure> {
    if is_recovering(cluster) {
        annotate(kubectl, cluster, &format!("{RECOVERY_ANNOTATION}-"))?;
        return output::line(
            "the nodes that the recovery has stopped will resume within two minutes",
        );
    }
    let Some(id) = fenced_broker(cluster) else { return Err(Failure::new("no broker is fenced")) };
    annotate(kubectl, cluster, &format!("{FENCE_ANNOTATION}-"))?;
    if !wait.is_wanted {
        return output::line(format_args!("broker {id} will resume within two minutes"));
    }
    wait_for_state(kubectl, cluster, id, "Ready", wait)?;
    output::line(format_args!("broker {id} is running again"))
}

pub(super) fn check_no_other_fence(cluster: &Value, id: i64) -> Result<(), Failure> {
    if let Some(other) = fenced_broker(cluster).filter(|other| *other != id.to_string()) {
        return Err(Failure::new(format!(
            "broker {other} is already fenced, and only one broker can be fenced at a time"
        ))
        .hint("run `kubectl klamm unfence` first"));
    }
    Ok(())
}

/// Whether a recovery from snapshots is running, or was interrupted.
pub(super) fn is_recovering(cluster: &Value) -> bool {
    cluster["metadata"]["annotations"][RECOVERY_ANNOTATION].is_string()
}

/// Returns the broker id in the fence annotation.
pub(super) fn fenced_broker(cluster: &Value) -> Option<&str> {
    cluster["metadata"]["annotations"][FENCE_ANNOTATION].as_str()
}

pub(super) fn annotate(
    kubectl: &Kubectl,
    cluster: &Value,
    annotation: &str,
) -> Result<(), Failure> {
    let name = name_of(&kubectl.reload(cluster)?);
    kubectl.run(&["annotate", "clusters.klamm.io", &name, "--overwrite", annotation]).map(drop)
}

/// Waits until the Cluster's status shows the broker in `state`.
fn wait_for_state(
    kubectl: &Kubectl,
    cluster: &Value,
    id: &str,
    state: &str,
    wait: &Wait,
) -> Result<(), Failure> {
    wait.until_zero(1, "brokers", || {
        let current = kubectl.reload(cluster)?;
        let mut brokers = current["status"]["brokers"].as_array().into_iter().flatten();
        let is_in_state = brokers.any(|it| {
            it["id"].as_u64().map(|it| it.to_string()).as_deref() == Some(id)
                && it["state"] == state
        });
        Ok(u64::from(!is_in_state))
    })
}
