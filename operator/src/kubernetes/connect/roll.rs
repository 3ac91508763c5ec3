//! Decides how far a change of the workers' pods has been rolled out. Performs no I/O.
//!
//! Without a partition, a StatefulSet gives every replaced pod the latest template, even one that cannot start.

use std::rc::Rc;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;

use crate::cluster::render::RENDERED_ANNOTATION;
use crate::kubernetes::diagnosis::pod;
use crate::kubernetes::objects::{Object as _, PodExt as _, StatefulSetExt as _};

/// A new worker that takes longer to become ready counts as failed.
const START_TIMEOUT_MS: i64 = 120_000;

fn reached(set: &StatefulSet) -> i32 {
    let strategy = set.spec.as_ref().and_then(|it| it.update_strategy.as_ref());
    strategy.and_then(|it| it.rolling_update.as_ref()?.partition).unwrap_or(0)
}

/// Whether a scale-down has removed the pod at which a roll had halted.
pub(super) fn is_held(set: &StatefulSet) -> bool {
    set.replicas() > 0 && reached(set) >= set.replicas()
}

fn has_failed(worker: &Pod, now_ms: i64) -> bool {
    let is_overdue = worker.age_ms(now_ms).is_some_and(|age_ms| age_ms > START_TIMEOUT_MS);
    let has_crashed = worker.container_statuses().first().is_some_and(|it| it.restart_count > 0);
    !worker.is_ready()
        && (has_crashed || is_overdue || pod::failure(worker, &pod::WORKER, now_ms).is_some())
}

/// Returns the lowest ordinal that may run the template with this hash: all pods above it have become ready with it.
pub(super) fn partition(
    hash: &str,
    replicas: i32,
    set: Option<&StatefulSet>,
    pods: &[Rc<Pod>],
    now_ms: i64,
) -> i32 {
    let Some(set) = set.filter(|set| set.replicas() != 0) else { return 0 };
    let new_pods = || pods.iter().filter(|pod| pod.rendered_hash() == Some(hash));
    let mut partition = (replicas - 1).max(0);
    if set.template_annotation(RENDERED_ANNOTATION) == Some(hash) {
        if replicas > 0
            && reached(set) >= replicas
            && (is_held(set) || new_pods().any(|pod| has_failed(pod, now_ms)))
        {
            return replicas;
        }
        partition = partition.min(reached(set));
    }
    let is_updated = |ordinal: i32| {
        let name = format!("{}-{ordinal}", set.name());
        new_pods().any(|pod| pod.name() == name && pod.is_ready())
    };
    while partition > 0 && is_updated(partition) {
        partition -= 1;
    }
    partition
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Calls [`super::partition`] with objects in JSON.
    fn partition(template: &Value, replicas: i32, set: &Value, pods: &[Value]) -> i32 {
        let hash = template["metadata"]["annotations"][RENDERED_ANNOTATION].as_str().unwrap();
        let set = serde_json::from_value(set.clone()).unwrap();
        let pods = pods.iter().map(|pod| Rc::new(serde_json::from_value(pod.clone()).unwrap()));
        super::partition(hash, replicas, Some(&set), &Vec::from_iter(pods), 0)
    }

    fn pod(ordinal: usize, hash: &str, ready: &str) -> Value {
        json!({
            "metadata": { "name": format!("etl-{ordinal}"), "annotations": { RENDERED_ANNOTATION: hash } },
            "status": { "conditions": [{ "type": "Ready", "status": ready }] },
        })
    }

    #[test]
    fn scaling_down_does_not_give_a_failed_template_to_the_last_worker() {
        let template = pod(1, "new", "False");
        let set = |replicas| {
            let strategy = json!({ "rollingUpdate": { "partition": 1 } });
            json!({ "spec": { "replicas": replicas, "template": template, "updateStrategy": strategy } })
        };
        let mut crashed = template.clone();
        crashed["status"]["containerStatuses"] = json!([{ "restartCount": 1 }]);
        assert_eq!(partition(&template, 1, &set(2), std::slice::from_ref(&template)), 0);
        assert_eq!(partition(&template, 1, &set(2), &[crashed]), 1);
        assert_eq!(partition(&template, 1, &set(1), &[]), 1);
        assert_eq!(partition(&pod(0, "corrected", ""), 1, &set(1), &[]), 0);
    }

    #[test]
    fn a_template_reaches_a_pod_only_after_those_above_it_are_ready() {
        let (old, new, broken) = (("old", "True"), ("new", "True"), ("new", "False"));
        for (applied, reached, pods, expected) in [
            ("old", 0, [old, old, old], 2),
            ("new", 2, [old, old, broken], 2),
            ("new", 2, [("old", "False"), ("old", "False"), broken], 2),
            ("new", 2, [old, old, new], 1),
            ("new", 1, [old, new, new], 0),
            ("new", 0, [new, new, broken], 0),
        ] {
            let strategy = json!({ "rollingUpdate": { "partition": reached } });
            let spec = json!({ "replicas": 3, "template": pod(0, applied, ""), "updateStrategy": strategy });
            let set = json!({ "metadata": { "name": "etl" }, "spec": spec });
            let live: Vec<_> =
                (0..).zip(pods).map(|(ordinal, (hash, ready))| pod(ordinal, hash, ready)).collect();
            assert_eq!(partition(&pod(0, "new", ""), 3, &set, &live), expected, "{pods:?}");
        }
    }
}
