//! The form in which objects are applied, and the parts that several kinds share. Performs no I/O.
//!
//! An object is built as its `k8s-openapi` type and then becomes a [`DynamicObject`]. What users wrote in free form is
//! added after that, because the types would drop the fields of newer Kubernetes versions, and hide misspelled ones from
//! the API server.

use std::collections::BTreeMap;

use crds::Kind;
use k8s_openapi::api::networking::v1::{
    NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort,
    NetworkPolicySpec,
};
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, OwnerReference};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::core::{DynamicObject, ObjectMeta};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::RENDERED_ANNOTATION;
use super::fnv::Fnv;

/// The labels or annotations of an object.
pub(crate) type Labels = BTreeMap<String, String>;

pub(crate) fn labels<const N: usize>(entries: [(&str, &str); N]) -> Labels {
    entries.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

pub(crate) fn label_selector(labels: Labels) -> LabelSelector {
    LabelSelector { match_labels: Some(labels), match_expressions: None }
}

/// Returns `None` for an empty collection, so that its field is omitted.
pub(crate) fn non_empty<T: Default + PartialEq>(collection: T) -> Option<T> {
    (collection != T::default()).then_some(collection)
}

/// Returns the name of an enum's variant, as the CRDs and Kubernetes spell it.
pub(crate) fn variant_name(variant: impl Serialize) -> String {
    json!(variant).as_str().expect("the variant has no fields").to_owned()
}

/// Converts a typed object to the form in which it is applied.
pub(crate) fn manifest(object: &impl Serialize) -> DynamicObject {
    DynamicObject::deserialize(json!(object)).expect("every object has metadata")
}

/// Returns the reference that has an object garbage collected with the resource that controls it.
pub(crate) fn controller_reference(kind: Kind, owner: &ObjectMeta) -> OwnerReference {
    OwnerReference {
        api_version: crds::API_VERSION.to_owned(),
        kind: kind.as_str().to_owned(),
        name: owner.name.clone().unwrap_or_default(),
        uid: owner.uid.clone().unwrap_or_default(),
        controller: Some(true),
        block_owner_deletion: Some(false),
    }
}

/// Annotates an object with a hash of its content.
pub(crate) fn annotate_hash(object: &mut DynamicObject) {
    let hash = content_hash(json!(object));
    object
        .metadata
        .annotations
        .get_or_insert_default()
        .insert(RENDERED_ANNOTATION.to_owned(), hash);
}

/// Hashes an object's JSON, with sorted keys. It excludes `volumeClaimTemplates`, which are immutable except for fields
/// that the API server adds. A missing `spec` counts as `null`.
pub(super) fn content_hash(mut object: Value) -> String {
    if let Some(spec) = object["spec"].as_object_mut() {
        spec.remove("volumeClaimTemplates");
    }
    let mut hash = Fnv::default();
    hash.write(object.to_string().as_bytes());
    hash.to_string()
}

/// Renders a budget that allows one eviction at a time.
pub(crate) fn disruption_budget(
    metadata: ObjectMeta,
    pods: Labels,
    unhealthy_policy: &str,
) -> DynamicObject {
    let spec = PodDisruptionBudgetSpec {
        max_unavailable: Some(IntOrString::Int(1)),
        unhealthy_pod_eviction_policy: Some(unhealthy_policy.to_owned()),
        selector: Some(label_selector(pods)),
        min_available: None,
    };
    manifest(&PodDisruptionBudget { metadata, spec: Some(spec), status: None })
}

/// A rule of a NetworkPolicy.
pub(crate) struct IngressRule {
    pub(crate) ports: Vec<i32>,
    /// Who may connect; everybody if empty. Users give theirs in free form.
    pub(crate) peers: Vec<Value>,
}

pub(crate) fn network_policy(
    metadata: ObjectMeta,
    pods: Labels,
    rules: Vec<IngressRule>,
) -> DynamicObject {
    let port = |number: &i32| NetworkPolicyPort {
        protocol: Some("TCP".to_owned()),
        port: Some(IntOrString::Int(*number)),
        end_port: None,
    };
    let without_peers = |rule: &IngressRule| {
        assert!(!rule.ports.is_empty(), "a rule without ports would open all of them");
        NetworkPolicyIngressRule { ports: Some(rule.ports.iter().map(port).collect()), from: None }
    };
    let spec = NetworkPolicySpec {
        pod_selector: Some(label_selector(pods)),
        policy_types: Some(vec!["Ingress".to_owned()]),
        ingress: Some(rules.iter().map(without_peers).collect()),
        egress: None,
    };
    let mut policy = manifest(&NetworkPolicy { metadata, spec: Some(spec) });
    for (index, rule) in rules.into_iter().enumerate().filter(|(_, rule)| !rule.peers.is_empty()) {
        policy.data["spec"]["ingress"][index]["from"] = rule.peers.into();
    }
    policy
}

/// Renders the peer that selects these pods in the policy's own namespace.
pub(crate) fn pod_peer(pods: Labels) -> Value {
    json!(NetworkPolicyPeer { pod_selector: Some(label_selector(pods)), ..Default::default() })
}

/// Renders the peer that selects the operator's pods.
pub(crate) fn operator_peer(namespace: &str) -> Value {
    let pods =
        labels([("app.kubernetes.io/name", "klamm"), ("app.kubernetes.io/component", "operator")]);
    json!(NetworkPolicyPeer {
        namespace_selector: Some(label_selector(labels([(
            "kubernetes.io/metadata.name",
            namespace
        )]))),
        pod_selector: Some(label_selector(pods)),
        ip_block: None,
    })
}
