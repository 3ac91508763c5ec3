//! Generates the CRDs in `manifests/crds` and their reference page in `docs/reference`.

use std::fmt::Write;

use serde_json::{Map, Number, Value, json};

use crate::API_VERSION;
use crate::Kind;
use crate::conditions::{NOT_OBSERVED, TYPES};

/// The size limit for one CRD. Client-side apply stores a copy of the object in an annotation of at
/// most 256 KiB, and this is half of that.
pub const MAX_BYTES: usize = 128 * 1024;

pub(crate) const GENERATED: &str =
    "# Generated from crds/src; hint: KLAMM_UPDATE=1 cargo test -p crds --test generated\n";

/// Returns every CRD as a JSON value.
pub fn definitions() -> Vec<Value> {
    Kind::ALL
        .into_iter()
        .map(|kind| {
            let mut crd = kind.crd();
            floats_to_integers(&mut crd);
            let fields = &mut crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"];
            remove_nullable(&mut fields["spec"]);
            fields["status"]["default"] = json!({ "observedGeneration": NOT_OBSERVED });
            crd
        })
        .collect()
}

/// kube marks optional sizes as nullable. A null would pass `has()` and then fail the rules that read it.
fn remove_nullable(schema: &mut Value) {
    if let Some(object) = schema.as_object_mut() {
        object.remove("nullable");
        object.values_mut().for_each(remove_nullable);
    }
}

/// Converts whole floats to integers, for readability. Kubernetes' types store schema bounds as
/// floats.
fn floats_to_integers(value: &mut Value) {
    match value {
        Value::Number(number) => {
            let integer = number.as_f64().filter(|it| it.fract() == 0.0 && it.abs() < 9e15);
            if let Some(integer) = integer {
                *number = Number::from(integer as i64);
            }
        }
        Value::Array(items) => items.iter_mut().for_each(floats_to_integers),
        Value::Object(object) => object.values_mut().for_each(floats_to_integers),
        Value::Null | Value::Bool(_) | Value::String(_) => {}
    }
}

/// Returns the file name under `manifests/crds/` and the YAML of every CRD.
pub fn yaml() -> Vec<(String, String)> {
    definitions()
        .into_iter()
        .map(|crd| {
            let name = crd["spec"]["names"]["plural"].as_str().unwrap_or_default();
            let text = serde_saphyr::to_string(&crd).expect("a CRD serializes to YAML");
            (format!("{name}.yaml"), format!("{GENERATED}{text}"))
        })
        .collect()
}

/// Renders `docs/reference/resources.md`, the reference of all fields and reasons.
pub fn reference() -> String {
    let mut page = format!(
        "# Resources\n\n\
         Every field of every kind (`{API_VERSION}`). Generated from \
         `crds/src`;\nrefresh with `KLAMM_UPDATE=1 cargo test -p crds --test generated`.\n\n\
         Sizes are numbers of bytes or strings such as `10Gi` or `500M`; durations are strings such as `7d` or \
         `1h30m`.\n"
    );
    for (crd, resource_kind) in definitions().iter().zip(Kind::ALL) {
        write_kind(&mut page, crd, &resource_kind.reasons(), &resource_kind.describe_rules());
    }
    write_conditions(&mut page);
    page
}

fn write_conditions(page: &mut String) {
    page.push_str(
        "\n## Conditions\n\nA condition that reports a problem has these effects, and those of the lower severities:\n\n\
         | Severity | Effect |\n| --- | --- |\n\
         | Info | It is in the status |\n\
         | Notice | It is in the metric `klamm_operator_condition`. For `Ready` and `Reconciling`, only a Cluster's is |\n\
         | Warning | It causes a Warning Event, and `kubectl klamm status` and Argo CD show its message |\n\
         | Critical | Argo CD reports `Degraded`, except for `RecordsLost` |\n\n\
         | Condition | Kind | Meaning | Problem if | Severity | Alert |\n| --- | --- | --- | --- | --- | --- |\n",
    );
    for row in TYPES {
        let kind = match row.kinds {
            all if all == Kind::ALL => "All".to_owned(),
            some => some.iter().map(|it| it.as_str()).collect::<Vec<_>>().join(", "),
        };
        let alert = row.alert.map(|it| format!("`{it}`")).unwrap_or_default();
        append(
            page,
            format_args!(
                "| `{}` | {kind} | {} | {:?} | {:?} | {alert} |\n",
                row.name, row.meaning, row.problem, row.severity
            ),
        );
    }
}

pub(crate) fn format_rules<T: crate::rules::HasRules>() -> String {
    let rules = T::RULES.iter().map(|rule| (rule.field, rule.message));
    let transitions = T::TRANSITIONS.iter().map(|rule| (rule.field, rule.message));
    let mut lines: Vec<String> = transitions
        .chain(rules)
        .map(|(field, message)| format!("- `spec{field}` {message}\n"))
        .collect();
    lines.dedup();
    lines.concat()
}

fn write_kind(page: &mut String, crd: &Value, reasons: &[(&str, &str)], rules: &str) {
    let names = &crd["spec"]["names"];
    let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    let name_field = |key: &str| names[key].as_str().unwrap_or_default();
    let short_name = names["shortNames"][0].as_str().unwrap_or_default();
    let description = schema["description"].as_str().unwrap_or_default();
    append(page, format_args!("\n## {}\n\n{description}\n", name_field("kind")));
    append(
        page,
        format_args!("`kubectl get {}`, or `{short_name}` for short.\n", name_field("plural")),
    );
    for part in ["spec", "status"] {
        append(page, format_args!("\n### {} {part}\n\n", name_field("kind")));
        append(
            page,
            format_args!("| Field | Type | Default | Description |\n| --- | --- | --- | --- |\n"),
        );
        write_fields(page, &schema["properties"][part], "");
    }
    append(page, format_args!("\n### {} rules\n\n{rules}", name_field("kind")));
    append(
        page,
        format_args!(
            "\n### {} reasons\n\n| Reason | Meaning |\n| --- | --- |\n",
            name_field("kind")
        ),
    );
    for (reason, meaning) in reasons {
        append(page, format_args!("| `{reason}` | {meaning} |\n"));
    }
}

fn write_fields(page: &mut String, schema: &Value, path: &str) {
    let Some(properties) = schema["properties"].as_object() else { return };
    let required: Vec<&str> =
        schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    for (name, field) in properties {
        let Some(field) = field.as_object() else { continue };
        let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        let default = match field.get("default") {
            Some(default) => format!("`{default}`"),
            None if required.contains(&name.as_str()) => "required".to_owned(),
            None => String::new(),
        };
        let description = field.get("description").and_then(Value::as_str).unwrap_or_default();
        let description = description.replace('\n', " ").replace('|', "\\|");
        append(
            page,
            format_args!("| `{path}` | {} | {default} | {description} |\n", type_of(field)),
        );
        if let Some(items) = field.get("items") {
            write_fields(page, items, &format!("{path}[]"));
        }
        write_fields(page, &Value::Object(field.clone()), &path);
    }
}

fn type_of(field: &Map<String, Value>) -> String {
    let number = |key: &str| field.get(key).and_then(Value::as_f64).map(|it| format!("{it}"));
    if let Some(values) = field.get("enum").and_then(Value::as_array) {
        let values: Vec<String> = values.iter().cloned().map(crate::scalar::to_text).collect();
        return values.join(", ");
    }
    match field.get("type").and_then(Value::as_str).unwrap_or_default() {
        "integer" => match (number("minimum"), number("maximum")) {
            (Some(min), Some(max)) => format!("integer, {min} to {max}"),
            (Some(min), None) => format!("integer from {min}"),
            (None, Some(max)) => format!("integer up to {max}"),
            (None, None) => "integer".to_owned(),
        },
        "string" => match number("maxLength") {
            Some(max) => format!("string up to {max}"),
            None => "string".to_owned(),
        },
        "" if field
            .get("pattern")
            .and_then(Value::as_str)
            .is_some_and(|it| it.contains("ms|s")) =>
        {
            "duration".to_owned()
        }
        "" => "size".to_owned(),
        "boolean" => "true or false".to_owned(),
        "array" => format!("list up to {}", number("maxItems").unwrap_or_default()),
        "object" if field.contains_key("additionalProperties") => {
            format!("map up to {}", number("maxProperties").unwrap_or_default())
        }
        _ => "fields".to_owned(),
    }
}

fn append(page: &mut String, text: std::fmt::Arguments<'_>) {
    page.write_fmt(text).expect("writing to a String cannot fail");
}
