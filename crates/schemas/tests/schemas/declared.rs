//! Tests of declared versions, and of what a topic's producers may change.

use schemas::Budget;
use schemas::registry::{Checker, Level, Rule, ValidatorCache};
use serde_json::{Value, json};

use crate::registry::{NONE, REGISTER, Registry, avro};

fn schema(document: &Value) -> Value {
    json!({"schemaType": "JSON", "schema": document.to_string()})
}

fn declare(registry: &mut Registry, version: i32) {
    let response = registry.send("PUT /subjects/s/declared", &json!({"version": version}));
    assert_eq!(response["version"], version, "{response}");
}

#[test]
fn plain_json_matches_the_declared_version_or_one_that_it_can_read() {
    let accepted = |registry: &Registry| {
        let rule = Rule { level: Level::Json, subject: "s".to_owned() };
        let cache = ValidatorCache::default();
        let mut checker = Checker::new(&registry.state, &rule, Some(&cache));
        ["{}", r#"{"unit":"kg"}"#, "7"]
            .map(|it| checker.check(it.as_bytes(), None, &mut Budget::for_record()).is_ok())
    };
    let old = json!({"type": "object", "additionalProperties": false});
    let new =
        json!({"type": "object", "required": ["unit"], "properties": {"unit": {"default": "g"}}});
    let registry = &mut Registry::default();
    registry.send("PUT /config/s", &json!({"compatibility": "NONE"}));
    for (id, document) in (1..).zip([json!({}), old, new]) {
        registry.expect(REGISTER, &schema(&document), id);
    }
    assert_eq!(accepted(registry), [true, true, false]);
    declare(registry, 2);
    registry.send("DELETE /config/s", NONE);
    registry.expect("GET /config/s", NONE, 40408);
    registry.expect(REGISTER, &schema(&json!({"title": "anything"})), 4);
    assert_eq!(accepted(registry), [true, false, false]);
    declare(registry, 3);
    registry.expect("DELETE /subjects/s/versions/2", NONE, 2);
    assert_eq!(accepted(registry), [false, true, false]);
    registry.expect("PUT /subjects/s/declared", &json!({"version": 2}), 40402);
    registry.send("DELETE /subjects/s/declared", NONE);
    assert_eq!(accepted(registry), [true; 3]);
}

#[test]
fn a_producer_changes_neither_a_declared_subject_nor_its_siblings_and_references() {
    let registry = &mut Registry::default();
    registry.expect("POST /subjects/money/versions", &schema(&json!({"type": "number"})), 1);
    let mut declared = schema(&json!({"$ref": "money.json"}));
    declared["references"] = json!([{"name": "money.json", "subject": "money", "version": 1}]);
    registry.expect(REGISTER, &declared, 2);
    declare(registry, 1);
    registry.guards = vec![Rule { level: Level::Full, subject: "s*".to_owned() }];
    registry.producer_of = Some("");
    let anything = &schema(&json!({}));
    for line in [
        REGISTER,
        "POST /subjects/s-key/versions",
        "POST /subjects/money/versions",
        "DELETE /subjects/s",
        "DELETE /subjects/s/versions/1",
        "DELETE /subjects/s/declared",
    ] {
        registry.expect(line, anything, 40301);
    }
    registry.expect(REGISTER, &json!({"metadata": {"properties": {"a": "b"}}}), 40301);
    registry.expect(REGISTER, &declared, 2);
    registry.expect("POST /subjects/other/versions", anything, 3);
    registry.expect("POST /subjects/:.test:s/versions", anything, 4);
}

#[test]
fn a_change_after_a_revert_is_checked_against_the_declared_version() {
    let registry = &mut Registry::default();
    registry.expect(REGISTER, &avro(""), 1);
    registry.expect(REGISTER, &avro(r#"{"name":"a","type":"int","default":0}"#), 2);
    declare(registry, 1);
    registry.expect(REGISTER, &avro(r#"{"name":"a","type":"int"}"#), 409);
}

#[test]
fn an_earlier_version_excuses_only_missing_properties() {
    let registry = &mut Registry::default();
    registry.expect(REGISTER, &schema(&json!({"type": "integer"})), 1);
    registry.expect(
        REGISTER,
        &schema(&json!({"default": 1, "oneOf": [{"type": "integer"}, {"minimum": 5}]})),
        2,
    );
    let rule = Rule { level: Level::Json, subject: "s".to_owned() };
    let cache = ValidatorCache::default();
    let mut checker = Checker::new(&registry.state, &rule, Some(&cache));
    assert_eq!(
        [b"1", b"7"].map(|it| checker.check(it, None, &mut Budget::for_record()).is_ok()),
        [true, false]
    );
}

#[test]
fn the_declared_version_is_not_deleted_while_another_would_take_over() {
    let registry = &mut Registry::default();
    registry.expect(REGISTER, &schema(&json!({"type": "integer"})), 1);
    registry.expect(REGISTER, &schema(&json!({"type": "number"})), 2);
    declare(registry, 1);
    registry.expect("DELETE /subjects/s/versions/1", NONE, 42205);
    declare(registry, 2);
    registry.expect("DELETE /subjects/s/versions/2", NONE, 42205);
    registry.expect("DELETE /subjects/s/versions/1", NONE, 1);
}
