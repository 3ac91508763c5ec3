//! Tests of the crate's public interface.

mod capacity;
mod compatibility;
mod contexts;
mod contracts;
mod declared;
mod dialects;
mod limits;
mod patterns;
mod payloads;
mod printed;
mod registry;

use schemas::framing::Payload;
use schemas::{Budget, Format, Schema};

fn parse(format: Format, text: &str) -> Schema {
    Schema::parse(format, text, &[]).unwrap_or_else(|error| panic!("{text:.300}: {error}"))
}

/// Validates a payload without a prefix, and returns the violation or `valid`.
fn validate(format: Format, schema: &str, data: &[u8]) -> String {
    let result = parse(format, schema)
        .into_validator()
        .validate(Payload::plain(data), &mut Budget::for_record());
    result.map_or_else(|error| error.to_string(), |()| "valid".to_owned())
}

fn record(fields: &str) -> String {
    format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#)
}

fn proto(text: &str) -> String {
    let syntax = if text.contains("required") { 2 } else { 3 };
    let body =
        if text.contains("message") { text.to_owned() } else { format!("message M {{ {text} }}") };
    format!("syntax = \"proto{syntax}\"; {body}")
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "expected {part:?} in {text:?}");
}
