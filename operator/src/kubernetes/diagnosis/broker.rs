//! Finds in the status of a broker's pod why it does not run. Performs no I/O.

use std::time::Duration;

use error_report::{ErrorReport, hinted};
use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod, PodCondition};

use crate::kubernetes::objects::{ContainerExt as _, Object as _, PodExt as _, epoch_ms};
use crate::platform::BrokerFailure;

/// Waiting reasons of a container that do not resolve by themselves.
const FATAL_WAITING_REASONS: [&str; 6] = [
    "ErrImagePull",
    "ImagePullBackOff",
    "ErrImageNeverPull",
    "InvalidImageName",
    "CreateContainerConfigError",
    "CreateContainerError",
];
/// The waiting reason of a container that keeps crashing.
const CRASH_LOOP: &str = "CrashLoopBackOff";

/// Returns the reason why a pod is failing, with its severity.
pub(in crate::kubernetes) fn failure(pod: &Pod) -> Option<(u8, BrokerFailure)> {
    let name = pod.name();
    if pod.is_on_unready_node()
        && let Some(node) = pod.node_name()
    {
        let hint = "see docs/operations/node-failure.md";
        let message = hinted(format!("{name}: its node {node} is not ready"), hint);
        return Some((2, BrokerFailure::Down(message)));
    }
    if let Some(broker) = pod.broker_status() {
        let (reason, message) = waiting_reason(broker);
        if FATAL_WAITING_REASONS.contains(&reason) {
            return Some((3, BrokerFailure::Down(format!("{name}: {reason}: {message}").into())));
        }
        // This does not wait for a crash loop, and lasts through the attempts to start.
        let log = broker.latest_exit().and_then(|it| it.message.as_deref());
        if !pod.is_ready()
            && let Some(error) = log.and_then(super::exit::copied_disk)
        {
            return Some((5, BrokerFailure::Down(error.context(name))));
        }
        if reason == CRASH_LOOP {
            if oom_kill(pod).is_some() {
                return Some((3, BrokerFailure::Down(oom_message(pod))));
            }
            let output = broker.previous_exit().and_then(|it| it.message.as_deref());
            return Some(super::exit::classify(name, output.unwrap_or_default().trim()));
        }
    }
    for container in pod.init_container_statuses().iter().chain(pod.container_statuses()) {
        let (reason, message) = waiting_reason(container);
        if FATAL_WAITING_REASONS.contains(&reason) || reason == CRASH_LOOP {
            let message = format!("{name}, container \"{}\": {reason}: {message}", container.name);
            return Some((2, BrokerFailure::Down(message.into())));
        }
    }
    let detail = unscheduled_condition(pod)?.message.as_deref().unwrap_or_default();
    Some((1, BrokerFailure::Starting(format!("{name} is not scheduled yet: {detail}"))))
}

/// Returns the reason and message of a waiting container; both are empty for any other.
fn waiting_reason(container: &ContainerStatus) -> (&str, &str) {
    let Some(waiting) = container.waiting() else { return ("", "") };
    (waiting.reason.as_deref().unwrap_or_default(), waiting.message.as_deref().unwrap_or_default())
}

/// Returns the latest exit of the pod's broker, if it was killed for lack of memory.
pub(in crate::kubernetes) fn oom_kill(pod: &Pod) -> Option<&ContainerStateTerminated> {
    pod.broker_status()?.latest_exit().filter(|exit| exit.reason.as_deref() == Some("OOMKilled"))
}

/// Explains an out-of-memory kill of the broker in `pod`.
pub(in crate::kubernetes) fn oom_message(pod: &Pod) -> ErrorReport {
    hinted(
        format!("the broker in pod {} ran out of memory and was killed (OOMKilled)", pod.name()),
        "raise template.resources.limits.memory, or lower klamm.memory.bytes",
    )
}

/// Returns how long a pod has been past its deletion deadline, or unschedulable because no node can
/// access its volume.
pub(in crate::kubernetes) fn stuck_for(pod: &Pod, now_ms: i64) -> Option<Duration> {
    /// The scheduler's messages, in newer and older versions, if no node can access an existing
    /// volume. The operator checks that the node is lost before it acts.
    const VOLUME_AFFINITY_MESSAGES: [&str; 2] =
        ["PersistentVolume's node affinity", "volume node affinity conflict"];
    let is_about_volume = |condition: &&PodCondition| {
        let message = condition.message.as_deref().unwrap_or_default();
        VOLUME_AFFINITY_MESSAGES.iter().any(|it| message.contains(it))
    };
    let unschedulable_since =
        || unscheduled_condition(pod).filter(is_about_volume)?.last_transition_time.as_ref();
    // The deletion timestamp already includes the grace period.
    let since = pod.metadata.deletion_timestamp.as_ref().or_else(unschedulable_since);
    u64::try_from(now_ms.checked_sub(epoch_ms(since)?)?).ok().map(Duration::from_millis)
}

/// Returns a pod's `PodScheduled` condition if it is `False`.
pub(in crate::kubernetes) fn unscheduled_condition(pod: &Pod) -> Option<&PodCondition> {
    pod.conditions().iter().find(|it| it.type_ == "PodScheduled" && it.status == "False")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn unready_node_is_named() {
        let failure_of = |containers_ready: &str, ready: &str, reason: Option<&str>| {
            let pod = json!({
                "metadata": { "name": "demo-1" },
                "spec": { "nodeName": "n2", "containers": [] },
                "status": { "conditions": [
                    { "type": "ContainersReady", "status": containers_ready },
                    { "type": "Ready", "status": ready, "reason": reason },
                ] },
            });
            failure(&serde_json::from_value(pod).unwrap()).map(|(_, failure)| failure)
        };
        let Some(BrokerFailure::Down(message)) = failure_of("True", "False", None) else {
            panic!("the broker is not reported as down");
        };
        assert_eq!(message.message, "demo-1: its node n2 is not ready");
        assert!(message.hint.is_some());
        assert_eq!(failure_of("True", "True", None), None);
        assert_eq!(failure_of("False", "False", Some("ContainersNotReady")), None);
        assert_eq!(failure_of("True", "False", Some("ReadinessGatesNotReady")), None);
    }
}
