//! The ValidatingAdmissionPolicies that ship with the CRDs.
//!
//! They hold the rules that a CRD cannot: those that read `config` or a size, whose values have several types, those that
//! read the namespace, and those about names, which must not block the deletion of an existing resource.

use serde_json::{Value, json};

use crate::rules::HasRules;
use crate::{Cluster, GROUP, Kind, Topic};

/// The longest name of a Cluster, from which DNS labels are derived.
pub const CLUSTER_NAME_MAX: usize = 40;
/// The longest name of a StatefulSet: Kubernetes appends 11 characters for a label of at most 63.
pub const STATEFUL_SET_NAME_MAX: usize = 52;

/// Whether the API server accepts a new Cluster of this name.
pub fn is_cluster_name(name: &str) -> bool {
    name.len() <= CLUSTER_NAME_MAX
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && !name.contains('.')
}

/// The policies and their bindings, as YAML.
pub fn yaml() -> String {
    let name_rules = vec![
        validation(
            &format!(
                "oldObject != null || (size(object.metadata.name) <= {CLUSTER_NAME_MAX} && \
                 object.metadata.name.matches('^[a-z][^.]*$'))"
            ),
            &format!(
                "metadata.name: must start with a letter, and have no dot and at most \
                 {CLUSTER_NAME_MAX} characters"
            ),
        ),
        validation(
            &format!(
                "!has(self.nodePools) || self.nodePools.all(pool, \
                 size(object.metadata.name) + 1 + size(pool.name) <= {STATEFUL_SET_NAME_MAX} || \
                 (oldObject != null && has(oldSelf.nodePools) && \
                 oldSelf.nodePools.exists(old, old.name == pool.name)))"
            ),
            &format!(
                "spec.nodePools: the name CLUSTER-POOL must have at most {STATEFUL_SET_NAME_MAX} characters"
            ),
        ),
    ];
    let objects =
        [policy::<Cluster>(name_rules), policy::<Topic>(Vec::new()), references()].concat();
    let to_yaml = |it: &Value| serde_saphyr::to_string(it).expect("a policy is strings and maps");
    format!(
        "{}{}",
        crate::yaml::GENERATED,
        objects.iter().map(to_yaml).collect::<Vec<_>>().join("---\n")
    )
}

fn validation(cel: &str, message: &str) -> Value {
    let expression = cel.replace("oldSelf.", "oldObject.spec.").replace("self.", "object.spec.");
    json!({ "expression": expression, "message": message })
}

fn policy<T: HasRules>(mut validations: Vec<Value>) -> [Value; 2] {
    validations.push(validation(
        "!has(self.config) || self.config.all(key, \
         type(self.config[key]) != list && type(self.config[key]) != map)",
        "spec.config: values must be strings, numbers or booleans",
    ));
    for rule in T::RULES.iter().filter(|rule| rule.needs_policy()) {
        let cel = if rule.is_for_updates() {
            format!("oldObject == null || ({})", rule.cel)
        } else {
            rule.cel.to_owned()
        };
        validations.push(validation(&cel, &format!("spec{}: {}", rule.field, rule.message)));
    }
    let plural = T::crd().spec.names.plural;
    policy_objects(&format!("klamm-{plural}"), &[&plural], &validations)
}

/// Keeps a resource from moving to a Cluster in another namespace by adding or removing `clusterRef.namespace`.
fn references() -> [Value; 2] {
    let (mut plurals, mut validations) = (Vec::new(), Vec::new());
    for kind in Kind::ALL {
        for (cel, message) in kind.policy_transitions() {
            let cel = cel.replace("oldSelf.", "oldObject.").replace("self.", "object.");
            let expression = format!("request.kind.kind != '{kind}' || oldObject == null || {cel}");
            validations.push(json!({ "expression": expression, "message": message }));
            plurals.push(kind.plural());
        }
    }
    policy_objects("klamm-references", &plurals, &validations)
}

fn policy_objects(name: &str, plurals: &[&str], validations: &[Value]) -> [Value; 2] {
    let object = |kind: &str, spec: Value| {
        json!({
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": kind,
            "metadata": { "name": name, "annotations": { "helm.sh/resource-policy": "keep" } },
            "spec": spec,
        })
    };
    let policy = json!({
        "failurePolicy": "Fail",
        "matchConstraints": { "resourceRules": [{
            "apiGroups": [GROUP], "apiVersions": ["*"], "resources": plurals,
            "operations": ["CREATE", "UPDATE"],
        }]},
        "matchConditions": [{
            "name": "spec-changed",
            "expression": "oldObject == null || object.spec != oldObject.spec",
        }],
        "validations": validations,
    });
    let binding = json!({ "policyName": name, "validationActions": ["Deny"] });
    [
        object("ValidatingAdmissionPolicy", policy),
        object("ValidatingAdmissionPolicyBinding", binding),
    ]
}
