//! Named contexts: separate subjects, ids and settings.

use schemas::Budget;
use schemas::registry::{Checker, Level, Rule, ValidatorCache};
use serde_json::{Value, json};

use crate::registry::{NONE, REGISTER, Registry, avro};

/// The id 1 is an int in the default context, and a string in `.a`.
fn with_one_id_in_two_contexts() -> Registry {
    let mut registry = Registry::default();
    registry.expect(REGISTER, &json!({"schema": "\"int\""}), 1);
    registry.expect("PUT /contexts/.a/mode", &json!({"mode": "IMPORT"}), json!({"mode": "IMPORT"}));
    registry.expect("POST /subjects/:.a:t/versions", &json!({"schema": "\"string\"", "id": 1}), 1);
    registry.send("DELETE /mode/:.a:", NONE);
    registry
}

#[test]
fn a_subject_is_named_by_a_prefix_or_by_the_path() {
    let mut registry = Registry::default();
    registry.expect(REGISTER, &avro(""), 1);
    registry.expect("POST /subjects/:.a:s/versions", &avro(""), 2);
    registry.expect("POST /contexts/b/subjects/s/versions", &json!({"schema": "\"int\""}), 3);
    for (target, expected) in [
        ("/contexts/.a/subjects/s/versions/1", json!(2)),
        ("/contexts/:.a:/subjects/:.:s/versions/1", json!(1)),
        ("/contexts/./subjects/s/versions/1", json!(1)),
        ("/subjects", json!([":.a:s", ":.b:s", "s"])),
        ("/subjects?subjectPrefix=:*:s", json!([":.a:s", ":.b:s", "s"])),
        ("/subjects?subjectPrefix=:.:", json!(["s"])),
        ("/subjects?subjectPrefix=:.b:", json!([":.b:s"])),
        ("/contexts/a/subjects", json!([":.a:s"])),
        ("/contexts", json!([".", ".a", ".b"])),
        ("/contexts?offset=1&limit=1", json!([".a"])),
        ("/subjects/:.a:/versions", json!(42208)),
        ("/subjects/:.a::.b:s/versions", json!(42208)),
    ] {
        registry.expect(&format!("GET {target}"), NONE, expected);
    }
    let guid = registry.send("GET /schemas/ids/1", NONE)["guid"].take();
    registry.expect(
        &format!("GET /schemas/guids/{}/ids", guid.as_str().expect("a GUID")),
        NONE,
        json!([{"context": ".", "id": 1}, {"context": ".a", "id": 2}]),
    );
}

#[test]
fn an_id_is_read_in_the_context_of_its_subject() {
    let mut registry = with_one_id_in_two_contexts();
    for (target, expected) in [
        ("/schemas/ids/1", json!("\"int\"")),
        ("/schemas/ids/1?subject=s", json!("\"int\"")),
        ("/schemas/ids/1?subject=:.:t", json!("\"int\"")),
        ("/schemas/ids/1?subject=t", json!("\"string\"")),
        ("/schemas/ids/1?subject=:.a:", json!("\"string\"")),
        ("/contexts/.a/schemas/ids/1?subject=s", json!("\"string\"")),
        ("/contexts/.b/schemas/ids/1", Value::Null),
    ] {
        assert_eq!(registry.send(&format!("GET {target}"), NONE)["schema"], expected, "{target}");
    }
    let cache = ValidatorCache::default();
    let accepts = |subject: &str| {
        let rule = Rule { level: Level::Full, subject: subject.to_owned() };
        [&b"\0\0\0\0\x01\x02"[..], b"\0\0\0\0\x01\x02a"].map(|data| {
            let mut checker = Checker::new(&registry.state, &rule, Some(&cache));
            checker.check(data, None, &mut Budget::for_record()).is_ok()
        })
    };
    assert_eq!(["s", ":.:s", "*"].map(accepts), [[true, false]; 3]);
    assert_eq!([":.a:t", ":.a:*"].map(accepts), [[false, true]; 2]);
    assert_eq!(["t", ":.a:s", ":*"].map(accepts), [[false, false]; 3]);
}

#[test]
fn only_an_empty_context_is_deleted_and_ids_are_not_reused() {
    let mut registry = with_one_id_in_two_contexts();
    registry.send("PUT /config/:.a:", &json!({"compatibility": "NONE"}));
    registry.expect("POST /subjects/:.a:t/versions", &avro(""), 2);
    registry.expect(REGISTER, &avro(""), 409);
    registry.expect("DELETE /subjects/:.a:t", NONE, [1, 2]);
    registry.expect("DELETE /contexts/.a", NONE, 42211);
    registry.expect("DELETE /subjects/:.a:t?permanent=true", NONE, [1, 2]);
    registry.expect("GET /contexts", NONE, [".", ".a"]);
    registry.expect("DELETE /contexts/.a", NONE, Value::Null);
    registry.expect("GET /contexts", NONE, ["."]);
    registry.expect("GET /schemas/ids/1", NONE, 1);
    registry.expect("POST /subjects/:.a:t/versions", &json!({"schema": "\"int\""}), 3);
}

#[test]
fn a_reference_is_relative_to_its_context() {
    let mut registry = Registry::default();
    let referrer = |subject: &str| {
        let reference = json!({"name": "R", "subject": subject, "version": 1});
        json!({"schema": r#"["R"]"#, "references": [reference]})
    };
    registry.expect(REGISTER, &avro(""), 1);
    registry.expect("POST /subjects/:.a:u/versions", &referrer("s"), 42201);
    registry.expect("POST /subjects/:.a:v/versions", &referrer(":.:s"), 2);
    registry.expect("DELETE /subjects/s", NONE, 42206);
    registry.expect("POST /subjects/:.a:s/versions", &avro(r#"{"name":"a","type":"int"}"#), 3);
    let [named, default] = [":.a:u", "u"]
        .map(|name| registry.send(&format!("POST /subjects/{name}/versions"), &referrer("s")));
    assert_eq!(named["references"][0]["subject"], ":.a:s");
    assert_ne!(named["guid"], default["guid"]);
    registry.expect("POST /subjects/:.a:u", &referrer(":.a:s"), 4);
}
