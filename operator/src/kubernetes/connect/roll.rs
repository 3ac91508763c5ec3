//! Decides how far a change of the workers' pods has been rolled out. Performs no I/O.
//!
//! Without a partition, a StatefulSet gives every replaced pod the latest template, even one that cannot start.

use std::rc::Rc;

use serde_json::Value;

use crate::cluster::render::RENDERED_ANNOTATION;
use crate::kubernetes::cache::is_ready;
use crate::kubernetes::diagnosis::pod;

/// A new worker that takes longer to become ready counts as failed.
const START_TIMEOUT_MS: i64 = 120_000;

pub(super) fn has_same_hash(one: &Value, other: &Value) -> bool {
    one["metadata"]["annotations"][RENDERED_ANNOTATION]
        == other["metadata"]["annotations"][RENDERED_ANNOTATION]
}

fn reached(set: &Value) -> i32 {
    let partition = set["spec"]["updateStrategy"]["rollingUpdate"]["partition"].as_i64();
    partition.and_then(|ordinal| i32::try_from(ordinal).ok()).unwrap_or(0)
}

/// Whether a scale-down has removed the pod at which a roll had halted.
pub(super) fn is_held(set: &Value) -> bool {
    set["spec"]["replicas"]
        .as_i64()
        .is_some_and(|replicas| replicas > 0 && i64::from(reached(set)) >= replicas)
}

/// Returns the lowest ordinal that may run `template`: all pods above it have become ready with it.
pub(super) fn partition(
    template: &Value,
    replicas: i32,
    set: Option<&Value>,
    pods: &[Rc<Value>],
    now_ms: i64,
) -> i32 {
    let Some(set) = set.filter(|set| set["spec"]["replicas"] != 0) else { return 0 };
    let mut partition = (replicas - 1).max(0);
    if has_same_hash(template, &set["spec"]["template"]) {
        let has_failed = |worker: &Rc<Value>| {
            let created_ms = worker["metadata"]["creationTimestamp"]
                .as_str()
                .and_then(crate::now::parse_rfc3339);
            let is_overdue = created_ms.is_some_and(|ms| now_ms - ms > START_TIMEOUT_MS);
            let has_crashed =
                worker["status"]["containerStatuses"][0]["restartCount"].as_i64() > Some(0);
            has_same_hash(worker, template)
                && !is_ready(worker)
                && (has_crashed
                    || is_overdue
                    || pod::failure(worker, &pod::WORKER, now_ms).is_some())
        };
        if replicas > 0 && reached(set) >= replicas && (is_held(set) || pods.iter().any(has_failed))
        {
            return replicas;
        }
        partition = partition.min(reached(set));
    }
    let is_updated = |ordinal: i32| {
        let name = format!("{}-{ordinal}", set["metadata"]["name"].as_str().unwrap_or_default());
        pods.iter().any(|pod| {
            pod["metadata"]["name"] == name && has_same_hash(pod, template) && is_ready(pod)
        })
    };
    while partition > 0 && is_updated(partition) {
        partition -= 1;
    }
    partition
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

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
        assert_eq!(partition(&template, 1, Some(&set(2)), &[Rc::new(template.clone())], 0), 0);
        assert_eq!(partition(&template, 1, Some(&set(2)), &[Rc::new(crashed)], 0), 1);
        assert_eq!(partition(&template, 1, Some(&set(1)), &[], 0), 1);
        assert_eq!(partition(&pod(0, "corrected", ""), 1, Some(&set(1)), &[], 0), 0);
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
            let live: Vec<_> = (0..)
                .zip(pods)
                .map(|(ordinal, (hash, ready))| Rc::new(pod(ordinal, hash, ready)))
                .collect();
            assert_eq!(
                partition(&pod(0, "new", ""), 3, Some(&set), &live, 0),
                expected,
                "{pods:?}"
            );
        }
    }
}
