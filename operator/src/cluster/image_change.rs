//! Decides whether the brokers may change their image one at a time. Performs no I/O.
//!
//! A broker of this version cannot run beside one that uses feature levels below those of 0.4.0. The
//! operator cannot tell an image's version, so it refuses every change of the image in such a cluster.

use crds::Cluster;
use crds::cluster::ClusterReason;
use crds::conditions::{self, READY};

use super::{Observed, Rejection};
use crate::kafka::Baseline;
use crate::platform::RunningNode;

/// What the pods run, compared with the declared image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pods {
    /// No broker runs another image, or the Cluster is to be stopped.
    NoneToReplace,
    /// A ready broker has the declared image. This is a rollback, or a roll that is known to work.
    ImageProven,
    /// Brokers run another image, and all are ready.
    Healthy,
    /// Brokers run another image, and one is not ready. The new image may be the repair.
    Broken,
}

/// What is known about the cluster's feature levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Levels {
    Reported(Baseline),
    /// The brokers do not respond, and the change was refused when they last did.
    RefusedEarlier,
    /// The brokers do not respond.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Proceed,
    WaitForLevels,
    FinalizeFirst,
    StopFirst,
    KeepRefusal,
}

fn decide(pods: Pods, levels: Levels) -> Verdict {
    match (pods, levels) {
        (Pods::NoneToReplace | Pods::ImageProven, _) => Verdict::Proceed,
        (_, Levels::Reported(Baseline::Finalized)) => Verdict::Proceed,
        (_, Levels::Reported(Baseline::NotFinalized)) => Verdict::FinalizeFirst,
        (_, Levels::Reported(Baseline::NotSupported)) => Verdict::StopFirst,
        // One failed request must not start a roll that is known to be impossible.
        (_, Levels::RefusedEarlier) => Verdict::KeepRefusal,
        (Pods::Healthy, Levels::Unknown) => Verdict::WaitForLevels,
        // Without an answer from the quorum, only stopped brokers are replaced. A new one that finds
        // older data and an older peer exits before it changes anything.
        (Pods::Broken, Levels::Unknown) => Verdict::Proceed,
    }
}

/// Returns a rejection if the declared image must not be rolled out now.
pub(super) fn refusal(cluster: &Cluster, observed: &Observed) -> Option<Rejection> {
    const STOP_STEPS: &str = "run `kubectl klamm hibernate`, wait until the pods are gone, and run \
                              `kubectl klamm resume`, which cannot be rolled back";
    let ready = cluster.status.as_ref().and_then(|it| conditions::get(&it.conditions, READY));
    let earlier = ready.filter(|it| it.reason == ClusterReason::UpgradeRefused.as_str());
    let levels = match (&observed.kafka, earlier) {
        (Ok(kafka), _) => Levels::Reported(kafka.baseline),
        (Err(_), Some(_)) => Levels::RefusedEarlier,
        (Err(_), None) => Levels::Unknown,
    };
    let (reason, message) = match decide(pods(cluster, &observed.running.as_ref()?.nodes), levels) {
        Verdict::Proceed => return None,
        Verdict::FinalizeFirst => (
            ClusterReason::UpgradeRefused,
            "the upgrade to 0.4.0 is not finalized, so the image cannot change, and nothing was \
             changed; hint: run `kubectl klamm cluster finalize`, or revert spec.image"
                .to_owned(),
        ),
        Verdict::StopFirst => (
            ClusterReason::UpgradeRefused,
            format!(
                "brokers older than 0.4.0 cannot be upgraded one at a time, so nothing was changed; \
                 hint: {STOP_STEPS}; to avoid the downtime, revert spec.image, upgrade to 0.4.0 with \
                 the operator of that release, and finalize"
            ),
        ),
        Verdict::KeepRefusal => (ClusterReason::UpgradeRefused, earlier?.message.clone()),
        Verdict::WaitForLevels => (
            ClusterReason::FeatureLevelsUnknown,
            format!(
                "all changes wait until the brokers report whether they can be upgraded one at a \
                 time: {}; hint: if this lasts, revert spec.image, or {STOP_STEPS}",
                observed.kafka.as_ref().err()?
            ),
        ),
    };
    Some(Rejection { reason, message })
}

/// Under `klamm up` there are no nodes: its brokers are one process, and always start together.
fn pods(cluster: &Cluster, nodes: &[RunningNode]) -> Pods {
    let runs_other_image = |node: &RunningNode| node.has_other_image && node.is_running();
    if cluster.spec.hibernated || !nodes.iter().any(runs_other_image) {
        Pods::NoneToReplace
    } else if nodes.iter().any(|node| node.is_ready() && !node.has_other_image) {
        Pods::ImageProven
    } else if nodes.iter().all(|node| node.is_ready() || node.is_fenced) {
        Pods::Healthy
    } else {
        Pods::Broken
    }
}
