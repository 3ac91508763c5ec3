//! Emits a response's `Response` impl, which finds its error codes and its throttle time.

use std::fmt::Write as _;

use super::super::names;
use super::super::spec::{Field, Spec, Struct, Type};

/// The structs whose error code describes an item, although the request has succeeded.
const ITEM_STATES: [&str; 3] =
    ["MetadataResponsePartition", "DescribeTopicPartitionsResponsePartition", "ImportResult"];

pub(super) fn emit_response(spec: &Spec) -> String {
    let name = &spec.name;
    let api = name.trim_end_matches("Response");
    let message = spec.find(name);
    let errors = errors(spec, message, "self").expect("every response has an error code");
    let mut out = format!(
        "impl crate::Response for {name} {{\n\
         const API_KEY: crate::ApiKey = crate::ApiKey::{api};\n\n\
         fn errors(&self) -> impl Iterator<Item = (i16, Option<&Str>)> {{ {errors} }}\n"
    );
    if message.fields.iter().any(|field| field.name == "ThrottleTimeMs") {
        let _ = writeln!(
            out,
            "\nfn set_throttle_time(&mut self, ms: i32) {{ self.throttle_time_ms = ms; }}"
        );
    }
    out + "}\n"
}

/// Returns an expression that iterates over the errors in `value`, unless its struct has none.
fn errors(spec: &Spec, def: &Struct, value: &str) -> Option<String> {
    if ITEM_STATES.contains(&def.name.as_str()) {
        return None;
    }
    let mut parts = Vec::new();
    for code in def.fields.iter().filter(|field| is_error_code(field)) {
        let message = message(def, code, value);
        parts.push(format!("once(({value}.{}, {message}))", names::field(&code.name)));
    }
    for field in &def.fields {
        if let Type::Array(element) = &field.ty
            && let Type::Struct(name) = &**element
            && let Some(nested) = errors(spec, spec.find(name), "it")
        {
            let list = names::field(&field.name);
            parts.push(format!("{value}.{list}.iter().flat_map(|it| {nested})"));
        }
    }
    parts.into_iter().reduce(|first, second| format!("{first}.chain({second})"))
}

fn is_error_code(field: &Field) -> bool {
    // `TopicConfigErrorCode` only says why a created topic's settings are not listed.
    field.name.ends_with("ErrorCode") && field.name != "TopicConfigErrorCode"
}

/// Returns an expression for the message that belongs to an error code.
fn message(def: &Struct, code: &Field, value: &str) -> String {
    let name = code.name.replace("ErrorCode", "ErrorMessage");
    match def.fields.iter().find(|field| field.name == name) {
        None => "None".to_owned(),
        Some(field) if field.nullable.is_empty() => {
            format!("Some(&{value}.{})", names::field(&name))
        }
        Some(_) => format!("{value}.{}.as_ref()", names::field(&name)),
    }
}
