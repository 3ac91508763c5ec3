//! Named contexts: separate subjects, ids and settings.

use schemas::Budget;
use schemas::registry::{Checker, Level, Rule, ValidatorCache};
use serde_json::{Value, json};

use crate::registry::{NONE, REGISTER, Registry, avro};

/// The id 1 is an int in the default context, and a string in `.a`.
fn with_one_id_in_two_contexts() -> Registry {
    let mut it = Registry::default();
    it.expect(REGISTER, &json!({"schema": "\"int\""}), 1);
    it.expect("PUT /contexts/.a/mode", &json!({"mode": "IMPORT"}), json!({"mode": "IMPORT"}));
    it.expect("POST /subjects/:.a:t/versions", &json!({"schema": "\"string\"", "id": 1}), 1);
    it.ask("DELETE /mode/:.a:", NONE);
    it
}

#[test]
fn a_subject_is_named_by_a_prefix_or_by_the_path() {
    let mut it = Registry::default();
    it.expect(REGISTER, &avro(""), 1);
    it.expect("POST /subjects/:.a:s/versions", &avro(""), 2);
    it.expect("POST /contexts/b/subjects/s/versions", &json!({"schema": "\"int\""}), 3);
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
        it.expect(&format!("GET {target}"), NONE, expected);
    }
    let guid = it.ask("GET /schemas/ids/1", NONE)["guid"].take();
    it.expect(
        &format!("GET /schemas/guids/{}/ids", guid.as_str().expect("a GUID")),
        NONE,
        json!([{"context": ".", "id": 1}, {"context": ".a", "id": 2}]),
    );
}

#[test]
fn an_id_is_read_in_the_context_of_its_subject() {
    let mut it = with_one_id_in_two_contexts();
    for (target, expected) in [
        ("/schemas/ids/1", json!("\"int\"")),
        ("/schemas/ids/1?subject=s", json!("\"int\"")),
        ("/schemas/ids/1?subject=:.:t", json!("\"int\"")),
        ("/schemas/ids/1?subject=t", json!("\"string\"")),
        ("/schemas/ids/1?subject=:.a:", json!("\"string\"")),
        ("/contexts/.a/schemas/ids/1?subject=s", json!("\"string\"")),
        ("/contexts/.b/schemas/ids/1", Value::Null),
    ] {
        assert_eq!(it.ask(&format!("GET {target}"), NONE)["schema"], expected, "{target}");
    }
    let cache = ValidatorCache::default();
    let accepts = |subject: &str| {
        let rule = Rule { level: Level::Full, subject: subject.to_owned() };
        [&b"\0\0\0\0\x01\x02"[..], b"\0\0\0\0\x01\x02a"].map(|data| {
            let mut checker = Checker::new(&it.state, &rule, Some(&cache));
            checker.check(data, None, &mut Budget::for_record()).is_ok()
        })
    };
    assert_eq!(["s", ":.:s", "*"].map(accepts), [[true, false]; 3]);
    assert_eq!([":.a:t", ":.a:*"].map(accepts), [[false, true]; 2]);
    assert_eq!(["t", ":.a:s", ":*"].map(accepts), [[false, false]; 3]);
}

#[test]
fn only_an_empty_context_is_deleted_and_no_id_returns() {
    let mut it = with_one_id_in_two_contexts();
    it.ask("PUT /config/:.a:", &json!({"compatibility": "NONE"}));
    it.expect("POST /subjects/:.a:t/versions", &avro(""), 2);
    it.expect(REGISTER, &avro(""), 409);
    it.expect("DELETE /subjects/:.a:t", NONE, [1, 2]);
    it.expect("DELETE /contexts/.a", NONE, 42211);
    it.expect("DELETE /subjects/:.a:t?permanent=true", NONE, [1, 2]);
    it.expect("GET /contexts", NONE, [".", ".a"]);
    it.expect("DELETE /contexts/.a", NONE, Value::Null);
    it.expect("GET /contexts", NONE, ["."]);
    it.expect("GET /schemas/ids/1", NONE, 1);
    it.expect("POST /subjects/:.a:t/versions", &json!({"schema": "\"int\""}), 3);
}

#[test]
fn a_reference_is_relative_to_its_context() {
    let mut it = Registry::default();
    let user = |subject: &str| {
        let reference = json!({"name": "R", "subject": subject, "version": 1});
        json!({"schema": r#"["R"]"#, "references": [reference]})
    };
    it.expect(REGISTER, &avro(""), 1);
    it.expect("POST /subjects/:.a:u/versions", &user("s"), 42201);
    it.expect("POST /subjects/:.a:v/versions", &user(":.:s"), 2);
    it.expect("DELETE /subjects/s", NONE, 42206);
    it.expect("POST /subjects/:.a:s/versions", &avro(r#"{"name":"a","type":"int"}"#), 3);
    let [named, default] =
        [":.a:u", "u"].map(|name| it.ask(&format!("POST /subjects/{name}/versions"), &user("s")));
    assert_eq!(named["references"][0]["subject"], ":.a:s");
    assert_ne!(named["guid"], default["guid"]);
    it.expect("POST /subjects/:.a:u", &user(":.a:s"), 4);
}

#[test]
fn a_context_needs_the_second_feature_level() {
    let mut it = Registry::default();
    it.is_before_finalization = true;
    it.expect("POST /subjects/:.a:s/versions", &avro(""), 42205);
    it.expect("PUT /config/:.a:", &json!({"compatibility": "NONE"}), 42205);
    it.expect("POST /subjects/:.:s/versions", &avro(""), 1);
}
