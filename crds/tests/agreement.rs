//! Checks that local validation (`validate`) agrees with the CRD's schema and CEL rules, which the
//! API server evaluates. Both must accept the same objects in `objects.yaml`, and report the same
//! invalid fields.

use std::collections::BTreeSet;

use crds::rules::HasRules;
use crds::{Cluster, Connect, Connector, ConsumerGroup, Mirror, Schema, Topic, User, schema};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    case: String,
    kind: String,
    #[serde(default)]
    old_spec: Option<Value>,
    /// By default, one that shows that the old spec has taken effect.
    #[serde(default)]
    old_status: Option<Value>,
    spec: Value,
    #[serde(default)]
    errors: Vec<String>,
}

fn object(kind: &str, spec: &Value) -> Value {
    json!({
        "apiVersion": crds::API_VERSION,
        "kind": kind,
        "metadata": { "name": "orders", "namespace": "shop" },
        "spec": spec,
    })
}

impl Case {
    fn old(&self) -> Option<Value> {
        let mut old = object(&self.kind, self.old_spec.as_ref()?);
        old["status"] = self.old_status.clone().unwrap_or_else(|| match self.kind.as_str() {
            "Cluster" => json!({ "clusterId": "a", "brokers": [
                { "id": 0, "state": "Ready", "pod": "orders-a-0" },
                { "id": 100, "state": "Ready", "pod": "orders-b-0" },
            ]}),
            "Topic" => json!({ "topicId": "a", "partitions": old["spec"]["partitions"].as_i64().unwrap_or(1) }),
            "ConsumerGroup" => json!({ "state": "Empty" }),
            "User" => json!({ "principal": "User:orders" }),
            "Schema" => json!({ "id": 1 }),
            "Mirror" => json!({ "state": "Mirroring" }),
            "Connect" => json!({ "groupId": "shop.orders" }),
            _ => json!({ "type": "sink" }),
        });
        Some(old)
    }
}

/// Returns the expression, field and message of each of a kind's rules and transitions.
fn all_rules<T: HasRules>() -> impl Iterator<Item = [&'static str; 3]> {
    let transitions = T::TRANSITIONS.iter().map(|it| [it.cel, it.field, it.message]);
    T::RULES.iter().map(|it| [it.cel, it.field, it.message]).chain(transitions)
}

/// Rewrites a policy's rule for the evaluator of CRDs, which sees no namespace and escapes that word.
fn as_crd_rule(cel: &str) -> String {
    cel.replace("oldSelf.metadata.namespace", "'shop'").replace(".namespace", ".__namespace__")
}

/// Returns the CRD's schema, with the rules of the admission policy added.
fn with_policy_rules<T: HasRules>() -> Value {
    let mut schema = schema::for_kind::<T>();
    let add = |to: &mut Value, rule: &str, message: &str| {
        let mut rules = to["x-kubernetes-validations"].as_array().cloned().unwrap_or_default();
        rules.push(json!({ "rule": as_crd_rule(rule), "message": message }));
        to["x-kubernetes-validations"] = rules.into();
    };
    for rule in T::RULES.iter().filter(|it| it.needs_policy()) {
        add(&mut schema["properties"]["spec"], rule.cel, rule.message);
    }
    for rule in T::TRANSITIONS.iter().filter(|it| it.needs_policy()) {
        add(&mut schema, rule.cel, rule.message);
    }
    schema
}

/// Returns the paths of the fields that the API server would reject.
fn crd_errors<T: HasRules>(old: Option<&Value>, new: &Value) -> Vec<String> {
    let schema = with_policy_rules::<T>();
    let structural = schema::check(&schema, new);
    if !structural.is_empty() {
        return structural.into_iter().map(|it| it.path).collect();
    }
    match kube_cel::Validator::new().validate(&schema, new, old) {
        Ok(()) => Vec::new(),
        Err(errors) => errors
            .iter()
            .map(|error| {
                let rule = all_rules::<T>().find(|[cel, ..]| as_crd_rule(cel) == error.rule);
                let [_, field, message] =
                    rule.unwrap_or_else(|| panic!("a rule failed to evaluate: {error:?}"));
                assert_eq!(message, error.message, "a rule failed to evaluate");
                format!("spec{field}")
            })
            .collect(),
    }
}

/// Returns the paths of the fields that local validation rejects: the structural check first, then
/// the typed rules.
fn local_errors<T>(old: Option<&Value>, new: &Value) -> Vec<String>
where
    T: HasRules + DeserializeOwned,
{
    let structural = schema::check(&schema::for_kind::<T>(), new);
    if !structural.is_empty() {
        return structural.into_iter().map(|it| it.path).collect();
    }
    let text = serde_json::to_string(new).expect("the value serializes to JSON");
    let parse_errors: Vec<String> = crds::parse(&text, "it")
        .into_iter()
        .filter_map(|it| it.err().map(|error| error.error.path.clone()))
        .collect();
    let deserialize = |value: &Value| {
        let mut value = value.clone();
        let spec = value["spec"].as_object_mut().expect("the spec is an object");
        spec.retain(|_, it| !it.is_null());
        serde_json::from_value::<T>(value).expect("the object matches the schema")
    };
    let validate_errors = crds::validate(old.map(deserialize).as_ref(), &deserialize(new));
    let validate_errors: Vec<String> =
        validate_errors.into_iter().map(|error| error.path).collect();
    // The parser does not see the old object, so its errors must be a subset of those from
    // `validate`.
    assert!(
        parse_errors.iter().all(|it| validate_errors.contains(it)),
        "parser errors {parse_errors:?} are not a subset of {validate_errors:?}"
    );
    validate_errors
}

fn check<T>(case: &Case)
where
    T: HasRules + DeserializeOwned,
{
    let old = case.old();
    let new = object(&case.kind, &case.spec);
    let expected: BTreeSet<String> = case.errors.iter().cloned().collect();
    let from_crd: BTreeSet<String> = crd_errors::<T>(old.as_ref(), &new).into_iter().collect();
    let from_validate: BTreeSet<String> =
        local_errors::<T>(old.as_ref(), &new).into_iter().collect();
    assert_eq!(from_crd, expected, "CRD validation, {}: {}", case.kind, case.case);
    assert_eq!(from_validate, expected, "local validation, {}: {}", case.kind, case.case);
}

fn cases() -> Vec<Case> {
    serde_saphyr::from_str(include_str!("objects.yaml")).expect("objects.yaml parses")
}

#[test]
fn local_validation_and_crd_agree_on_every_object() {
    for case in cases() {
        match case.kind.as_str() {
            "Cluster" => check::<Cluster>(&case),
            "Topic" => check::<Topic>(&case),
            "User" => check::<User>(&case),
            "Schema" => check::<Schema>(&case),
            "Mirror" => check::<Mirror>(&case),
            "Connect" => check::<Connect>(&case),
            "Connector" => check::<Connector>(&case),
            "ConsumerGroup" => check::<ConsumerGroup>(&case),
            other => panic!("{}: unknown kind {other}", case.case),
        }
    }
}

#[test]
fn every_rule_is_violated_by_some_object() {
    let mut violated: BTreeSet<(String, &str)> = BTreeSet::new();
    for case in cases() {
        let old = case.old();
        let new = object(&case.kind, &case.spec);
        if !case.errors.is_empty() {
            violated.extend(match case.kind.as_str() {
                "Cluster" => violated_rules::<Cluster>(old.as_ref(), &new),
                "Topic" => violated_rules::<Topic>(old.as_ref(), &new),
                "User" => violated_rules::<User>(old.as_ref(), &new),
                "Schema" => violated_rules::<Schema>(old.as_ref(), &new),
                "Mirror" => violated_rules::<Mirror>(old.as_ref(), &new),
                "Connect" => violated_rules::<Connect>(old.as_ref(), &new),
                "Connector" => violated_rules::<Connector>(old.as_ref(), &new),
                _ => violated_rules::<ConsumerGroup>(old.as_ref(), &new),
            });
        }
    }
    let all = rule_ids::<Cluster>()
        .chain(rule_ids::<Topic>())
        .chain(rule_ids::<User>())
        .chain(rule_ids::<Schema>())
        .chain(rule_ids::<Mirror>())
        .chain(rule_ids::<Connect>())
        .chain(rule_ids::<Connector>())
        .chain(rule_ids::<ConsumerGroup>());
    let missing: Vec<_> = all.filter(|rule| !violated.contains(rule)).collect();
    assert!(missing.is_empty(), "no object violates {missing:?}");
}

fn rule_ids<T: HasRules>() -> impl Iterator<Item = (String, &'static str)> {
    let kind = T::crd().spec.names.kind;
    all_rules::<T>().map(move |[cel, ..]| (kind.clone(), cel))
}

fn violated_rules<T: HasRules>(old: Option<&Value>, new: &Value) -> Vec<(String, &'static str)> {
    match kube_cel::Validator::new().validate(&with_policy_rules::<T>(), new, old) {
        Ok(()) => Vec::new(),
        Err(errors) => rule_ids::<T>()
            .filter(|(_, cel)| errors.iter().any(|error| error.rule == as_crd_rule(cel)))
            .collect(),
    }
}

/// The API server rejects a CRD whose rules exceed the CEL cost budget. The bounds in the schema
/// keep the estimates low.
#[test]
fn no_rule_exceeds_the_cel_cost_budget() {
    check_costs::<Cluster>();
    check_costs::<Topic>();
    check_costs::<User>();
    check_costs::<Schema>();
    check_costs::<Mirror>();
    check_costs::<Connect>();
    check_costs::<Connector>();
    check_costs::<ConsumerGroup>();
}

fn check_costs<T: HasRules>() {
    let schema = kube_cel::compile_schema(&schema::for_kind::<T>()["properties"]["spec"]);
    assert!(!schema.has_errors(), "{:?}", schema.compilation_errors());
    for rule in T::RULES.iter().filter(|rule| !rule.needs_policy()) {
        let warnings = kube_cel::estimate_rule_cost(rule.cel, &schema);
        assert!(warnings.is_empty(), "{warnings:?}");
    }
}
