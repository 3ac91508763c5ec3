//! `metadata`, `ruleSet`, and what else a registry needs to take over from Confluent's.

use serde_json::{Value, json};

use crate::registry::{REGISTER, Registry};
use crate::{assert_contains, record};

const NONE: &Value = &Value::Null;

#[test]
fn metadata_and_rules_are_stored_inherited_and_part_of_the_identity() {
    let mut it = Registry::default();
    let rules =
        json!({"domainRules": [{"name": "positive", "type": "CEL", "expr": "message > 0"}]});
    let metadata = json!({"properties": {"owner": "shop"}});
    it.expect(REGISTER, &json!({"schema": "\"int\""}), 1);
    it.expect(REGISTER, &json!({"ruleSet": rules, "metadata": metadata}), 2);
    let stored = it.ask("GET /schemas/ids/2", NONE);
    assert_eq!([&stored["ruleSet"], &stored["metadata"]], [&rules, &metadata]);
    assert_ne!(stored["guid"], it.ask("GET /schemas/ids/1", NONE)["guid"]);

    // A serializer that registers its bare schema does not remove the rules.
    it.expect(REGISTER, &json!({"schema": "\"int\""}), 2);
    assert_eq!(it.ask(REGISTER, &json!({"schema": "\"long\""}))["ruleSet"], rules);
    it.expect("POST /subjects/other/versions", &json!({"schema": "\"long\""}), 4);
    it.expect("POST /subjects/s", &json!({"schema": "\"int\"", "ruleSet": {}}), 1);
    it.expect("GET /subjects/s/metadata?key=owner&value=shop", NONE, 3);
    it.expect("GET /subjects/s/metadata?key=owner&value=shop&key=a&value=b", NONE, 40403);
    let cleared = it.ask(REGISTER, &json!({"schema": "\"long\"", "ruleSet": {}}));
    assert_eq!([&cleared["ruleSet"], &cleared["metadata"]], [NONE, &metadata]);
}

#[test]
fn what_older_brokers_would_ignore_needs_the_second_feature_level() {
    let mut it = Registry::default();
    it.is_before_finalization = true;
    let metadata = json!({"schema": "\"int\"", "metadata": {"properties": {"a": "b"}}});
    assert_contains(&it.ask(REGISTER, &metadata).to_string(), "klamm cluster finalize");
    it.expect("PUT /config", &json!({"validateNewSchemas": false}), 42205);
    it.expect(REGISTER, &json!({"schema": "\"int\"", "metadata": {}}), 1);
}

#[test]
fn legacy_avro_is_accepted_only_on_import_or_on_request() {
    let hyphen = r#"{"type":"record","name":"db-1.Value","fields":[{"name":"next","type":["null","Value"]}]}"#;
    for (text, reason) in [
        (hyphen.to_owned(), "namespace"),
        (record(r#"{"name":"a","type":"int","default":"x"}"#), "invalid default"),
        (record(r#"{"name":"a","type":"int","order":"up"}"#), "order"),
    ] {
        let mut it = Registry::default();
        assert_contains(&it.ask(REGISTER, &json!({"schema": text})).to_string(), reason);
        it.ask("PUT /config/s", &json!({"validateNewSchemas": false}));
        it.expect(REGISTER, &json!({"schema": text}), 1);
        it.ask("PUT /mode/t", &json!({"mode": "IMPORT"}));
        it.expect("POST /subjects/t/versions", &json!({"schema": text, "id": 9}), 9);
    }
}

#[test]
fn an_import_can_reserve_ids() {
    let mut it = Registry::default();
    it.ask("PUT /mode", &json!({"mode": "IMPORT", "reservedMaxId": 40}));
    it.ask("PUT /mode", &json!({"mode": "IMPORT", "reservedMaxId": 7}));
    it.expect("PUT /mode/s", &json!({"mode": "IMPORT", "reservedMaxId": 50}), 42204);
    it.ask("PUT /mode", &json!({"mode": "READWRITE"}));
    it.expect(REGISTER, &json!({"schema": "\"int\""}), 41);
}

#[test]
fn the_default_context_can_be_named() {
    let mut it = Registry::default();
    let guid = it.ask("POST /subjects/:.:s/versions", &json!({"schema": "\"int\""}))["guid"].take();
    it.expect("GET /contexts/./subjects/s/versions/1", NONE, 1);
    it.expect("GET /subjects?subjectPrefix=:.:s", NONE, ["s"]);
    it.expect("GET /subjects/:.other:s/versions", NONE, 40401);
    let line = format!("GET /schemas/guids/{}/ids", guid.as_str().expect("it has one"));
    it.expect(&line, NONE, json!([{"context": ".", "id": 1}]));
}
