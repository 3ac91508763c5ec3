//! Tests of `metadata`, `ruleSet` and the other features needed to migrate from Confluent's
//! registry.

use serde_json::{Value, json};

use crate::registry::{REGISTER, Registry};
use crate::{assert_contains, record};

const NONE: &Value = &Value::Null;

#[test]
fn metadata_and_rules_are_stored_inherited_and_part_of_the_identity() {
    let mut registry = Registry::default();
    let rules =
        json!({"domainRules": [{"name": "positive", "type": "CEL", "expr": "message > 0"}]});
    let metadata = json!({"properties": {"owner": "shop"}});
    registry.expect(REGISTER, &json!({"schema": "\"int\""}), 1);
    registry.expect(REGISTER, &json!({"ruleSet": rules, "metadata": metadata}), 2);
    let stored = registry.send("GET /schemas/ids/2", NONE);
    assert_eq!([&stored["ruleSet"], &stored["metadata"]], [&rules, &metadata]);
    assert_ne!(stored["guid"], registry.send("GET /schemas/ids/1", NONE)["guid"]);

    // A serializer that registers its bare schema does not remove the rules.
    registry.expect(REGISTER, &json!({"schema": "\"int\""}), 2);
    assert_eq!(registry.send(REGISTER, &json!({"schema": "\"long\""}))["ruleSet"], rules);
    registry.expect("POST /subjects/other/versions", &json!({"schema": "\"long\""}), 4);
    registry.expect("POST /subjects/s", &json!({"schema": "\"int\"", "ruleSet": {}}), 1);
    registry.expect("GET /subjects/s/metadata?key=owner&value=shop", NONE, 3);
    registry.expect("GET /subjects/s/metadata?key=owner&value=shop&key=a&value=b", NONE, 40403);
    let cleared = registry.send(REGISTER, &json!({"schema": "\"long\"", "ruleSet": {}}));
    assert_eq!([&cleared["ruleSet"], &cleared["metadata"]], [NONE, &metadata]);
}

#[test]
fn legacy_avro_is_accepted_only_on_import_or_on_request() {
    let hyphen = r#"{"type":"record","name":"db-1.Value","fields":[{"name":"next","type":["null","Value"]}]}"#;
    for (text, reason) in [
        (hyphen.to_owned(), "namespace"),
        (record(r#"{"name":"a","type":"int","default":"x"}"#), "invalid default"),
        (record(r#"{"name":"a","type":"int","order":"up"}"#), "order"),
    ] {
        let mut registry = Registry::default();
        assert_contains(&registry.send(REGISTER, &json!({"schema": text})).to_string(), reason);
        registry.send("PUT /config/s", &json!({"validateNewSchemas": false}));
        registry.expect(REGISTER, &json!({"schema": text}), 1);
        registry.send("PUT /mode/t", &json!({"mode": "IMPORT"}));
        registry.expect("POST /subjects/t/versions", &json!({"schema": text, "id": 9}), 9);
    }
}

#[test]
fn an_import_can_reserve_ids() {
    let mut registry = Registry::default();
    registry.send("PUT /mode", &json!({"mode": "IMPORT", "reservedMaxId": 40}));
    registry.send("PUT /mode", &json!({"mode": "IMPORT", "reservedMaxId": 7}));
    registry.expect("PUT /mode/s", &json!({"mode": "IMPORT", "reservedMaxId": 50}), 42204);
    registry.send("PUT /mode", &json!({"mode": "READWRITE"}));
    registry.expect(REGISTER, &json!({"schema": "\"int\""}), 41);
}

#[test]
fn the_default_context_can_be_named() {
    let mut registry = Registry::default();
    let guid =
        registry.send("POST /subjects/:.:s/versions", &json!({"schema": "\"int\""}))["guid"].take();
    registry.expect("GET /contexts/./subjects/s/versions/1", NONE, 1);
    registry.expect("GET /subjects?subjectPrefix=:.:s", NONE, ["s"]);
    registry.expect("GET /subjects/:.other:s/versions", NONE, 40401);
    let line =
        format!("GET /schemas/guids/{}/ids", guid.as_str().expect("the response has a GUID"));
    registry.expect(&line, NONE, json!([{"context": ".", "id": 1}]));
}
