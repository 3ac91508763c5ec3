//! Collects diagnostics for a Cluster from its brokers and from Kubernetes: conditions, images,
//! clocks and metrics.
//!
//! The Cluster may be unhealthy, so a failed query is recorded and collection continues.

use crds::{Condition, Kind};
use diagnostics::facts::http::{self, MetricsPage};
use diagnostics::facts::{Facts, ResourceFacts};
use k8s_openapi::api::core::v1::Pod;
use operator::cluster::render::{CLUSTER_LABEL, HTTP_PORT};
use operator::kubernetes::objects::{Object as _, PodExt as _};
use serde_json::Value;

use super::forward::{self, OtherAddresses};
use super::runner::{Kubectl, is_observed, name_of, parse, text};
use crate::collect::CollectArgs;
use crate::commands::doctor::{self, ExamineArgs};
use crate::failure::Failure;
use crate::session;

/// Everything that was collected about a Cluster.
pub(super) struct Diagnostics {
    pub(super) facts: Facts,
    /// The Cluster and the resources that refer to it.
    pub(super) resources: Vec<Value>,
    /// The brokers' pods, with all of their fields.
    pub(super) pods: Vec<Value>,
    /// The pod name and metrics page of each pod that could be scraped.
    pub(super) pages: Vec<(String, String)>,
}

/// Runs `kubectl klamm doctor`.
pub(super) fn run_doctor(
    kubectl: &Kubectl,
    cluster: &Value,
    args: &ExamineArgs,
) -> Result<(), Failure> {
    doctor::print_findings(
        &gather(kubectl, cluster, &args.collect).facts,
        args.output,
        &args.ignore,
    )
}

/// Collects all available diagnostics for a Cluster.
pub(super) fn gather(kubectl: &Kubectl, cluster: &Value, args: &CollectArgs) -> Diagnostics {
    let collected = forward::with_brokers(kubectl, cluster, OtherAddresses::Refused, || {
        args.with_bootstrap(forward::addresses(cluster)).query_brokers()
    });
    let mut facts = collected.unwrap_or_else(|failure| {
        let collected_at_ms = session::world().clock.wall_ms();
        let mut facts = Facts { collected_at_ms, ..Facts::default() };
        facts.record_unknown("the brokers", &failure.message());
        facts
    });
    facts.is_kubernetes = true;
    let mut resources = vec![cluster.clone()];
    for kind in Kind::dependents() {
        let name = kind.crd_name();
        match kubectl.resources_of(cluster, kind) {
            Ok((mut items, partial_failure)) => {
                // Schemas and connectors describe users' data and systems, which do not belong in a support bundle.
                for item in items
                    .iter_mut()
                    .filter(|it| matches!(text(&it["kind"]), "Schema" | "Connect" | "Connector"))
                {
                    item["spec"].take();
                    item["metadata"]["annotations"].take();
                    // A source's offsets can have the keys of rows.
                    if let Some(offsets) = item.pointer_mut("/status/progress/offsets") {
                        offsets.take();
                    }
                }
                resources.extend(items);
                if let Some(failure) = partial_failure {
                    facts
                        .record_unknown(&format!("{name} in other namespaces"), &failure.message());
                }
            }
            Err(failure) => facts.record_unknown(&name, &failure.message()),
        }
    }
    facts.resources = resources.iter().map(resource_facts).collect();
    let mut unobserved = resources.iter().filter(|it| !is_observed(it));
    if let Some(first) = unobserved.next().map(resource_facts) {
        let subject = match unobserved.count() {
            0 => first.to_string(),
            others => format!("{first} and {others} more"),
        };
        facts.record_unknown(&subject, &"the operator has not seen the latest change; check that it runs and watches the namespace");
    }
    let pods = match kubectl.get(&["pods", "-l", &selector(cluster)]) {
        Ok(pods) => pods,
        Err(failure) => {
            facts.record_unknown("the pods", &failure.message());
            Vec::new()
        }
    };
    let mut pages = Vec::new();
    for pod in &pods {
        let name = name_of(pod);
        let page = metrics(kubectl, &name);
        match parse(pod) {
            Ok(pod) => add_pod_facts(&mut facts, cluster, &pod, page.as_ref().ok()),
            Err(failure) => facts.record_unknown(&format!("the pod {name}"), &failure.message()),
        }
        match page {
            Ok(page) => pages.push((name, page.text)),
            Err(failure) => {
                facts.record_unknown(&format!("the metrics of {name}"), &failure.message());
            }
        }
    }
    Diagnostics { facts, resources, pods, pages }
}

/// Returns the label selector for all objects of a Cluster.
pub(super) fn selector(cluster: &Value) -> String {
    format!("{CLUSTER_LABEL}={}", name_of(cluster))
}

/// Fetches a pod's `/metrics` page through a port forward.
pub(super) fn metrics(kubectl: &Kubectl, pod: &str) -> Result<MetricsPage, Failure> {
    forward::with_pod(kubectl, pod, HTTP_PORT, |port| {
        session::run(async {
            http::metrics(&session::world(), "127.0.0.1", port).await.map_err(Failure::new)
        })
    })
}

/// Adds a pod's image, fenced state and metrics to the facts of its broker.
fn add_pod_facts(facts: &mut Facts, cluster: &Value, pod: &Pod, page: Option<&MetricsPage>) {
    let mut brokers = cluster["status"]["brokers"].as_array().into_iter().flatten();
    let Some(broker_status) = brokers.find(|it| it["pod"] == pod.name()) else { return };
    let id = broker_status["id"].as_i64().and_then(|id| i32::try_from(id).ok());
    let Some(broker) = id.and_then(|id| facts.brokers.get_mut(&id)) else { return };
    broker.is_fenced_by_user = broker_status["state"] == "Fenced";
    broker.image = pod.broker().and_then(|it| it.image.clone());
    if let Some(page) = page {
        page.apply_to(broker);
    }
}

fn resource_facts(resource: &Value) -> ResourceFacts {
    // A resource that has not been reconciled has no conditions.
    let conditions: Vec<Condition> =
        serde_json::from_value(resource["status"]["conditions"].clone()).unwrap_or_default();
    ResourceFacts {
        kind: text(&resource["kind"]).to_owned(),
        namespace: text(&resource["metadata"]["namespace"]).to_owned(),
        name: name_of(resource),
        conditions,
        is_deleting: !resource["metadata"]["deletionTimestamp"].is_null(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use diagnostics::facts::BrokerFacts;

    #[test]
    fn pod_provides_the_image_and_clock_offset_of_its_broker() {
        let broker = json!({ "id": 7, "pod": "demo-7", "state": "Fenced" });
        let cluster = json!({ "status": { "brokers": [broker] } });
        let container = |name: &str, image: &str| json!({ "name": name, "image": image });
        let containers = [container("sidecar", "x"), container("broker", "klamm:2")];
        let pod = json!({ "metadata": { "name": "demo-7" }, "spec": { "containers": containers } });
        let brokers = [(7, BrokerFacts::default())].into();
        let mut facts = Facts { brokers, ..Default::default() };
        let page = MetricsPage { text: String::new(), clock_ahead_ms: Some(9) };
        add_pod_facts(&mut facts, &cluster, &parse(&pod).unwrap(), Some(&page));
        assert_eq!(facts.brokers[&7].image.as_deref(), Some("klamm:2"));
        assert_eq!(facts.brokers[&7].clock_ahead_ms, Some(9));
        assert!(facts.brokers[&7].is_fenced_by_user);
    }

    #[test]
    fn resource_facts_include_the_conditions() {
        let ready = json!({
            "type": "Ready", "status": "False", "reason": "Paused", "message": "",
            "lastTransitionTime": "2026-11-21T09:00:00Z",
        });
        let resource = json!({
            "kind": "Cluster",
            "metadata": { "name": "demo", "namespace": "shop" },
            "status": { "conditions": [ready] },
        });
        let facts = resource_facts(&resource);
        assert_eq!((facts.to_string(), facts.conditions.len()), ("Cluster shop/demo".into(), 1));
        assert_eq!(resource_facts(&json!({ "kind": "Topic" })).conditions, []);
    }
}
