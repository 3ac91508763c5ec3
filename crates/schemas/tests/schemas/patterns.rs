//! Patterns in JSON Schemas. `e2e/tests/security/patterns.rs` compares generated ones with Java.

use schemas::Format::Json;
use schemas::Schema;
use serde_json::{Value, json};

use crate::{assert_contains, parse, validate};

fn check(schema: &Value, document: &Value) -> String {
    validate(Json, &schema.to_string(), document.to_string().as_bytes())
}

/// Returns whether the text matches the pattern as a `pattern`, in `propertyNames` and in
/// `patternProperties`.
fn matches(pattern: &str, text: &str) -> [bool; 3] {
    [
        (json!({"type": "string", "pattern": pattern}), json!(text)),
        (json!({"propertyNames": {"pattern": pattern}}), json!({text: 0})),
        (
            json!({"patternProperties": {pattern: {}}, "additionalProperties": false}),
            json!({text: 0}),
        ),
    ]
    .map(|(schema, document)| check(&schema, &document) == "valid")
}

#[test]
fn patterns_use_java_semantics_and_fall_back_to_ecmascript() {
    for (pattern, matching, other) in [
        (r"^(?!x-)\w+", "a", "x-a"),
        (r"^(?=.*\d)(?=.*[a-z]).{3,}$", "a1b", "abc"),
        (r"(?<!\.)com$", "telecom", "a.com"),
        (r#"^(['"]).*\1$"#, "'a'", "'a\""),
        (r"^\p{Alpha}\Q.\E[a-z&&[^b]]$", "a.c", "a.b"),
        (r"^\S+$", "a\u{a0}b\n", "a b"),
        (r"^\p{L}+$", "Zoë", "1"),
        (r"^[a-z]{2,100000}$", "ab", "a"),
        (r"^(\p{L}(,|$))+$", "a,b", "ab"),
        // These are invalid in Java.
        (r"^\p{Letter}+$", "Zoë", "1"),
        (r"^[^[\]]+$", "a", "["),
    ] {
        assert_eq!(matches(pattern, matching), [true; 3], "{pattern}");
        assert_eq!(matches(pattern, other), [false; 3], "{pattern}");
    }
}

#[test]
fn messages_and_references_use_the_original_text() {
    let schema = json!({"properties": {"a": {"pattern": r"^\d$"}}});
    assert_eq!(check(&schema, &json!({"a": "x"})), r#"field a: value does not match "^\d$""#);
    let schema = json!({
        "patternProperties": {"^a.": {"type": "null"}},
        "properties": {"b": {"$ref": "#/patternProperties/^a."}},
    });
    assert_eq!(check(&schema, &json!({"ab": null, "b": null})), "valid");
    assert_ne!(check(&schema, &json!({"b": 1})), "valid");
    let schema = json!({"patternProperties": {"a": {"minimum": 1}, "[a]": {"maximum": 1}}});
    assert_eq!(
        [0, 1, 2].map(|it| check(&schema, &json!({"a": it})) == "valid"),
        [false, true, false]
    );
    let error =
        Schema::parse(Json, r#"{"pattern":"(a"}"#, &[]).err().expect("the schema is rejected");
    assert_contains(&error.to_string(), "\"(a\": a group is not closed");
}

#[test]
fn backtracking_is_charged_by_its_steps() {
    let (pattern, text) = ("^(?!b)(a+)+b", "a".repeat(64));
    assert_contains(&check(&json!({"not": {"pattern": pattern}}), &json!(text)), "too complex");
    let schema = json!({"patternProperties": {pattern: false}});
    assert_contains(&check(&schema, &json!({text: 0})), "too complex");
    assert_eq!(check(&json!({"pattern": "^(?!b)a*$"}), &json!("a".repeat(500_000))), "valid");
}

#[test]
fn compatibility_uses_the_same_dialect() {
    let reader = parse(Json, r#"{"pattern":"^(?!x)\\p{L}"}"#);
    let can_read = |it: &str| reader.can_read(&parse(Json, &json!({"const": it}).to_string()));
    assert_eq!(can_read("é"), Ok(()));
    assert!(can_read("x").is_err());
}
