//! Finds in the status of a console's or a Connect worker's pod why it cannot run. Performs no I/O.

use k8s_openapi::api::core::v1::{ContainerStatus, Pod, PodCondition};

use crate::kubernetes::objects::{ContainerExt as _, Object as _, PodExt as _};

/// How long a pod may wait for its volumes and images before it is reported.
const PENDING_MINUTES_MAX: i64 = 5;

/// What differs between the kinds of pods.
pub(in crate::kubernetes) struct Workload {
    /// The field in which users configure the pods.
    template_field: &'static str,
    /// Finds the cause of an exit in the end of the log.
    exit_cause: fn(&str) -> &str,
}

pub(in crate::kubernetes) const WORKER: Workload =
    Workload { template_field: "spec.template", exit_cause: crate::connect::failure_cause };

pub(super) const CONSOLE: Workload = Workload {
    template_field: "spec.console.template",
    exit_cause: |log| {
        let error = log.lines().rev().find_map(|line| line.strip_prefix("error: "));
        error.or(log.lines().last()).unwrap_or_default()
    },
};

/// Returns why a pod is not ready and will not become so by waiting.
pub(in crate::kubernetes) fn failure(
    pod: &Pod,
    workload: &Workload,
    now_ms: i64,
) -> Option<String> {
    if pod.is_ready() || pod.is_terminating() {
        return None;
    }
    let name = pod.name();
    if let Some(condition) = unschedulable_condition(pod) {
        return Some(format!(
            "{name}: {}; hint: check the placement and resources in {}",
            condition.message.as_ref()?.trim_end_matches('.'),
            workload.template_field
        ));
    }
    for container in pod.init_container_statuses().iter().chain(pod.container_statuses()) {
        if let Some(cause) = container_failure(container, workload) {
            return Some(format!("{name}, container {}: {cause}", container.name));
        }
    }

    let is_overdue =
        pod.phase() == Some("Pending") && pod.age_ms(now_ms)? > PENDING_MINUTES_MAX * 60_000;
    is_overdue.then(|| {
        format!(
            "{name} has not started within {PENDING_MINUTES_MAX} minutes; hint: `kubectl describe pod {name}` shows \
             what it waits for, such as a missing Secret"
        )
    })
}

/// Whether an autoscaler may still be adding a node for this pod.
pub(in crate::kubernetes) fn may_await_node(pod: &Pod, now_ms: i64) -> bool {
    unschedulable_condition(pod).is_some()
        && pod.age_ms(now_ms).is_some_and(|age_ms| age_ms <= PENDING_MINUTES_MAX * 60_000)
}

fn unschedulable_condition(pod: &Pod) -> Option<&PodCondition> {
    pod.conditions().iter().find(|it| it.reason.as_deref() == Some("Unschedulable"))
}

fn container_failure(container: &ContainerStatus, workload: &Workload) -> Option<String> {
    if let Some(waiting) = container.waiting()
        && let Some(reason) = &waiting.reason
        && (reason.contains("Image") || reason.ends_with("Error"))
    {
        return Some(format!("{reason}: {}", waiting.message.as_deref().unwrap_or_default()));
    }
    let exit =
        if container.waiting().is_some() { container.previous_exit() } else { container.exit() };
    let exit = exit.filter(|it| it.exit_code != 0)?;
    if exit.reason.as_deref() == Some("OOMKilled") {
        return Some(format!("out of memory; hint: raise {}.resources", workload.template_field));
    }
    let cause = (workload.exit_cause)(exit.message.as_deref().unwrap_or_default());
    Some(format!("exit code {}: {cause}", exit.exit_code))
}

#[cfg(test)]
mod tests {
    #[test]
    fn unschedulable_pod_may_await_a_node_for_five_minutes() {
        let pod = serde_json::json!({
            "metadata": { "creationTimestamp": "1970-01-01T00:00:00Z" },
            "status": { "conditions": [{ "reason": "Unschedulable" }] },
        });
        let pod = serde_json::from_value(pod).unwrap();
        assert_eq!([300_000, 300_001].map(|ms| super::may_await_node(&pod, ms)), [true, false]);
    }
}
