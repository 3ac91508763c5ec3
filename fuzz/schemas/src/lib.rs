//! Validates records against fixed schemas, and against schemas from the input. A panic is a finding.
//!
//! An input is a record with its prefix, or `A`, `P` or `J` followed by `SCHEMA | SCHEMA | PAYLOAD`.

use std::sync::LazyLock;

use schemas::framing::{Payload, split};
use schemas::registry::{Checker, Context, Level, Request, Rule, State, ValidatorCache, decide};
use schemas::{Budget, Format, Schema};

const STEPS: usize = 100_000;
/// They get the ids 1, 2 and 3.
const SOURCES: [(Format, &str); 3] = [
    (
        Format::Avro,
        r#"{"type":"record","name":"R","fields":[{"name":"a","type":[
            "null","boolean","int","long","float","double","bytes","string","R",
            {"type":"array","items":"R"},{"type":"map","values":["null","R"]},
            {"type":"enum","name":"E","symbols":["A","B"]},{"type":"fixed","name":"F","size":2}]}]}"#,
    ),
    (
        Format::Protobuf,
        r#"syntax = "proto2"; import "google/protobuf/any.proto";
           import "google/protobuf/timestamp.proto"; import "google/protobuf/duration.proto";
           message M { optional M m = 1; optional string s = 2; repeated sint64 n = 3;
             repeated double d = 4; map<string, M> e = 5; repeated group G = 6 { required bool b = 1; }
             oneof o { fixed32 f = 7; google.protobuf.Any a = 8; google.protobuf.Timestamp t = 9;
               google.protobuf.Duration u = 10; } }"#,
    ),
    (
        Format::Json,
        r##"{"properties":{"a":{"$ref":"#"},"b":{"enum":[1,"x",[]]}},"required":["a"],
             "patternProperties":{"^c":{"pattern":"^a+$","maxLength":3}},"uniqueItems":true,
             "items":{"oneOf":[{"$ref":"#"},{"type":"number","multipleOf":0.1,"minimum":2}]}}"##,
    ),
];
static CACHE: LazyLock<ValidatorCache> = LazyLock::new(ValidatorCache::default);
static SCHEMAS: LazyLock<[Schema; 3]> = LazyLock::new(|| {
    SOURCES.map(|(format, text)| Schema::parse(format, text, &[]).expect("it is valid"))
});
static STATE: LazyLock<State> = LazyLock::new(|| {
    let mut state = State::default();
    let context = Context {
        allows: &|_, _| true,
        guards: &Vec::new,
        bytes_max: usize::MAX,
        restores: 0,
        cluster_id: "",
    };
    for (format, text) in SOURCES {
        let body = serde_json::json!({"schemaType": format, "schema": text}).to_string().into();
        let request =
            Request { method: "POST".into(), target: format!("/subjects/{format}/versions"), body };
        for record in decide(&state, &context, &request).records {
            state.apply(&record.key, record.value.as_deref()).expect("it is valid");
        }
    }
    assert_eq!(state.schema_count(), SOURCES.len());
    state
});

/// Tries one input.
pub fn run(input: &[u8]) {
    match input {
        [b'A', rest @ ..] => schemas(Format::Avro, rest),
        [b'P', rest @ ..] => schemas(Format::Protobuf, rest),
        [b'J', rest @ ..] => schemas(Format::Json, rest),
        _ => record(input),
    }
}

fn record(data: &[u8]) {
    let rule = Rule { level: Level::Full, subject: "*".into() };
    let mut checker = Checker::new(&STATE, &rule, Some(&CACHE));
    for header in [None, data.get(..8)] {
        drop(checker.check(data, header, &mut Budget::new(10 * STEPS)));
    }
    if let (Ok((_, payload)), Some(id @ 1..=3)) = (split(data, None), data.get(4)) {
        let schema = &SCHEMAS[usize::from(*id) - 1];
        drop(schema.decode(payload).map(|json| schema.encode(1, None, json.as_bytes())));
    }
}

fn schemas(format: Format, input: &[u8]) {
    let mut parts = input.splitn(3, |byte| *byte == b'|');
    let mut next = || Schema::parse(format, str::from_utf8(parts.next()?).ok()?, &[]).ok();
    let Some(schema) = next() else { return };
    drop(next().map(|other| (schema.can_read(&other), other.can_read(&schema))));
    drop(
        schema
            .into_validator()
            .validate(Payload::plain(parts.next().unwrap_or_default()), &mut Budget::new(STEPS)),
    );
}
