//! Tests of the REST API against an in-memory state.

use std::collections::BTreeMap;

use schemas::registry::{Action, Context, Request, Rule, State, decide};
use serde_json::{Value, json};

use crate::{assert_contains, proto, record};

#[derive(Default)]
pub(crate) struct Registry {
    /// The log after compaction.
    log: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(crate) state: State,
    restores: u64,
    pub(crate) guards: Vec<Rule>,
    /// If set, the client may only read, and register and delete subjects with this prefix.
    pub(crate) producer_of: Option<&'static str>,
}

impl Registry {
    pub(crate) fn send(&mut self, line: &str, body: &Value) -> Value {
        let (method, target) = line.split_once(' ').expect("a method and a target");
        let request =
            Request { method: method.into(), target: target.into(), body: body.to_string().into() };
        let context = Context {
            allows: &|action, subject| match (self.producer_of, action) {
                (None, _) | (_, Action::Read) => true,
                (Some(_), Action::Configure) => false,
                (Some(prefix), _) => subject.is_some_and(|it| it.starts_with(prefix)),
            },
            guards: &|| self.guards.clone(),
            bytes_max: 20_000,
            restores: self.restores,
            cluster_id: "cluster",
        };
        let decision = decide(&self.state, &context, &request);
        for record in decision.records {
            self.state.apply(&record.key, record.value.as_deref()).expect("the record is valid");
            self.log.remove(&record.key);
            self.log.extend(record.value.map(|value| (record.key, value)));
        }
        let mut replayed = State::default();
        self.log.iter().rev().for_each(|(key, value)| {
            replayed.apply(key, Some(value)).expect("the record is valid");
        });
        assert_eq!(replayed.bytes(), self.state.bytes());
        if decision.response.status == 204 {
            return Value::Null;
        }
        serde_json::from_str(&decision.response.body).expect("the response is JSON")
    }

    /// Sends a request, and compares `expected` with the error code, or else the id, or else the
    /// whole response.
    #[track_caller]
    pub(crate) fn expect(&mut self, line: &str, body: &Value, expected: impl Into<Value>) {
        let response = self.send(line, body);
        assert_eq!(
            *response.get("error_code").or(response.get("id")).unwrap_or(&response),
            expected.into(),
            "{line}: {response}"
        );
    }
}

pub(crate) const NONE: &Value = &Value::Null;
pub(crate) const REGISTER: &str = "POST /subjects/s/versions";

pub(crate) fn avro(fields: &str) -> Value {
    json!({"schema": record(fields)})
}

#[test]
fn deletion_has_two_steps_and_never_frees_an_id() {
    let (mut registry, schema) = (Registry::default(), &avro(""));
    registry.expect(REGISTER, schema, 1);
    registry.expect("POST /subjects/a%2Fb/versions", schema, 1);
    registry.expect("GET /schemas/ids/1/subjects", NONE, ["a/b", "s"]);
    for (line, expected) in [
        ("DELETE /subjects/s?permanent=true", json!(40405)),
        ("DELETE /subjects/s/versions/1?permanent=true", json!(40407)),
        ("GET /subjects/s/versions/2", json!(40402)),
        ("GET /subjects/s/versions/0", json!(42202)),
        ("DELETE /subjects/s/versions/latest", json!(1)),
        ("DELETE /subjects/s/versions/1", json!(40406)),
        ("DELETE /subjects/s", json!(40404)),
        ("GET /subjects/s/versions", json!(40401)),
        ("GET /subjects", json!(["a/b"])),
        ("GET /subjects?deleted=true&offset=1", json!(["s"])),
        ("DELETE /subjects/s?permanent=true", json!([1])),
        ("DELETE /subjects/a%2Fb", json!([1])),
        ("GET /schemas/ids/1", json!(1)),
        ("DELETE /subjects/a%2Fb?permanent=true", json!([1])),
        ("GET /schemas/ids/1", json!(40403)),
    ] {
        registry.expect(line, NONE, expected);
    }
    registry.expect(REGISTER, schema, 2);
    registry.restores = 1;
    registry.expect("POST /subjects/t/versions", &json!({"schema": "\"int\""}), 100_003);
    registry.expect("POST /subjects/t/versions", &json!({"schema": "\"long\""}), 100_004);
}

#[test]
fn each_level_checks_its_direction_and_versions() {
    let (without, optional, required) =
        ("", r#"{"name":"a","type":"int","default":0}"#, r#"{"name":"a","type":"int"}"#);
    let histories = [
        &[without, required][..],
        &[required, without],
        &[without, optional, required],
        &[required, optional, without],
    ];
    for (level, expected) in [
        ("NONE", [true, true, true, true]),
        ("BACKWARD", [false, true, true, true]),
        ("FORWARD", [true, false, true, true]),
        ("FULL", [false, false, true, true]),
        ("BACKWARD_TRANSITIVE", [false, true, false, true]),
        ("FORWARD_TRANSITIVE", [true, false, true, false]),
        ("FULL_TRANSITIVE", [false, false, false, false]),
    ] {
        let accepted = histories.map(|history| {
            let mut registry = Registry::default();
            registry.send("PUT /config/s", &json!({"compatibility": level}));
            history.iter().all(|fields| {
                let test = registry
                    .send("POST /compatibility/subjects/s/versions?verbose=true", &avro(fields));
                test["messages"][0]
                    .as_str()
                    .inspect(|message| assert_contains(message, "field a: "));
                assert_eq!(
                    test["is_compatible"],
                    registry.send(REGISTER, &avro(fields))["error_code"] != 409
                );
                test["is_compatible"] == true
            })
        });
        assert_eq!(accepted, expected, "{level}");
    }
}

#[test]
fn a_referenced_version_cannot_be_deleted() {
    let mut registry = Registry::default();
    let referrer = &json!({"schema": r#"["R"]"#, "references": [{"name": "R", "subject": "s", "version": -1}]});
    registry.expect("POST /subjects/u/versions", referrer, 42201);
    registry.expect(REGISTER, &avro(""), 1);
    registry.expect("POST /subjects/u/versions", referrer, 2);
    registry.expect("GET /subjects/s/versions/1/referencedby", NONE, [2]);
    registry.expect("DELETE /subjects/s", NONE, 42206);
    registry.expect("DELETE /subjects/u", NONE, [1]);
    registry.expect("DELETE /subjects/s", NONE, [1]);
    registry.expect("DELETE /subjects/s?permanent=true", NONE, 42206);
}

#[test]
fn an_import_keeps_ids_and_versions() {
    let (mut registry, imported) =
        (Registry::default(), &json!({"schema": "\"int\"", "id": 50, "version": 7}));
    registry.expect(REGISTER, imported, 42205);
    registry.send("PUT /mode", &json!({"mode": "IMPORT"}));
    registry.expect(REGISTER, imported, 50);
    registry.expect(REGISTER, imported, 50);
    registry.expect(REGISTER, &json!({"schema": "\"long\"", "id": 50}), 42205);
    registry.expect(REGISTER, &json!({"schema": "\"long\"", "id": 51, "version": 7}), 42205);
    registry.send("PUT /mode", &json!({"mode": "READONLY"}));
    registry.expect("DELETE /subjects/s", NONE, 42205);
    registry.expect("PUT /mode", &json!({"mode": "IMPORT"}), 42205);
    registry.send("PUT /mode/s", &json!({"mode": "READWRITE"}));
    registry.expect(REGISTER, &json!({"schema": "\"long\""}), 51);
    registry.expect("GET /subjects/s/versions", NONE, [7, 8]);
}

#[test]
fn equivalent_texts_have_one_id() {
    let mut registry = Registry::default();
    let loose = r#"{"fields": [{"type": {"type": "int"}, "name": "a"}, {"name": "b", "type": ["x.R"]}], "name": "x.R", "type": "record"}"#;
    let java = r#"{"type":"record","name":"R","namespace":"x","fields":[{"name":"a","type":"int"},{"name":"b","type":["R"]}]}"#;
    assert_eq!(registry.send(REGISTER, &json!({"schema": loose}))["schema"], java);
    registry.expect("POST /subjects/s", &json!({"schema": java}), 1);
    for (format, texts) in [
        (
            "JSON",
            [r#"{"type":"null","title":"t"}"#, r#"{"title":"t","type":"null"}"#].map(str::to_owned),
        ),
        ("PROTOBUF", ["int32 b = 2; int32 a = 1;", "int32 a = 1; int32 b = 2;"].map(proto)),
    ] {
        let (mut registry, [first, second]) =
            (Registry::default(), texts.map(|text| json!({"schemaType": format, "schema": text})));
        registry.expect(REGISTER, &first, 1);
        registry.expect("POST /subjects/s", &second, 40403);
        registry.expect("POST /subjects/s?normalize=true", &second, 1);
    }
}

#[test]
fn a_descriptor_survives_conversion_to_text() {
    for text in [
        r#"package a.b; import "confluent/meta.proto"; import "confluent/type/decimal.proto";
           option java_package = "x\"ü"; option optimize_for = SPEED;
           message M { message A {} map<string, A> m = 1; message B {} optional int32 o = 2 [json_name = "p"];
             oneof k { confluent.type.Decimal d = 4 [(confluent.field_meta) = { tags: ["a", "b"] params: { key: "k" value: "v" } }]; }
             reserved 9 to max; reserved "z"; enum E { Z = 0; N = -1 [deprecated = true]; reserved 5; } }"#,
        r#"message M { required bytes b = 1 [default = "\0\""]; optional string s = 2 [default = "\n"];
             repeated group G = 3 { optional float f = 1 [default = -inf]; } extensions 10 to 20; }
           extend M { optional int32 an_extension = 10; }"#,
    ] {
        let serialize = "POST /subjects/s/versions?format=serialized";
        let mut registry = Registry::default();
        let response =
            registry.send(serialize, &json!({"schemaType": "PROTOBUF", "schema": proto(text)}));
        assert_eq!(response["id"], 1, "{response}");
        let descriptor = json!({"schemaType": "PROTOBUF", "schema": response["schema"]});
        // In the first text, a nested message follows a map, so its descriptor is another schema.
        registry.expect(
            "POST /subjects/s",
            &descriptor,
            if text.contains("map<") { 40403 } else { 1 },
        );
        assert_eq!(Registry::default().send(serialize, &descriptor)["schema"], response["schema"]);
    }
    // Java's serializer spells out map entries.
    let entry = "message M { repeated AEntry a = 1; message AEntry { option map_entry = true; string key = 1; int32 value = 2; } }";
    let mut registry = Registry::default();
    for text in [entry, "map<string, int32> a = 1;"] {
        registry.expect(REGISTER, &json!({"schemaType": "PROTOBUF", "schema": proto(text)}), 1);
    }
}

#[test]
fn bad_requests_return_their_error_codes() {
    let mut registry = Registry::default();
    registry.expect(REGISTER, NONE, 400);
    registry.expect(REGISTER, &json!({"schema": "{"}), 42201);
    registry.expect(REGISTER, &avro(r#"{"name":"a","type":"int","default":"x"}"#), 42201);
    registry.expect(REGISTER, &json!({"schema": "\"int\"", "schemaTagsToAdd": [{}]}), 42201);
    registry.expect("POST /subjects/%0A/versions", &avro(""), 42208);
    registry.expect("PUT /config", &json!({"compatibility": "SIDEWAYS"}), 42203);
    registry.expect("PUT /mode", &json!({"mode": "x"}), 42204);
    registry.expect("GET /config/s", NONE, 40408);
    registry.expect(
        "GET /config/s?defaultToGlobal=true",
        NONE,
        json!({"compatibilityLevel": "BACKWARD"}),
    );
    registry.expect(
        REGISTER,
        &json!({"schema": json!({"type": "int", "doc": "x".repeat(20_000)}).to_string()}),
        1,
    );
    assert_contains(&registry.send(REGISTER, &json!({"schema": "\"long\""})).to_string(), "full");
}

#[test]
fn less_common_parameters_have_their_effect() {
    let mut registry = Registry::default();
    let reference = json!([{"name": "R", "subject": "s", "version": 1}]);
    registry.expect(REGISTER, &avro(""), 1);
    registry.expect("POST /subjects/t/versions", &avro(""), 1);
    registry.expect(
        "POST /subjects/u/versions",
        &json!({"schema": r#"["R"]"#, "references": reference}),
        2,
    );
    registry.expect("DELETE /subjects/u", NONE, [1]);
    registry.expect("GET /subjects/u/versions?deleted=true&deletedAsNegative=true", NONE, [-1]);
    registry.expect("GET /subjects/s/versions/1/referencedby", NONE, json!([]));
    registry.expect("GET /subjects/s/versions/1/referencedby?deleted=true", NONE, [2]);
    registry.expect("POST /compatibility/subjects/x/versions/1", &avro(""), 40402);
    let response = registry.send("GET /schemas/ids/1?subject=t", NONE);
    assert_eq!(
        json!([response["subject"], response["version"], response["deleted"]]),
        json!(["t", 1, false])
    );
    assert_eq!(
        registry.send("GET /v1/metadata/id", NONE)["scope"]["clusters"]["kafka-cluster"],
        "cluster"
    );

    for (line, body) in
        [("PUT /mode/s", json!({"mode": null})), ("DELETE /mode?recursive=true", json!({}))]
    {
        registry.send("PUT /mode/s", &json!({"mode": "READONLY"}));
        registry.expect("PUT /mode/s", &json!({"mod": "READWRITE"}), 42204);
        registry.send(line, &body);
        registry.expect("GET /mode/s", NONE, 40409);
    }
}

#[test]
fn a_protobuf_schema_is_found_whichever_subjects_its_imports_have() {
    let mut registry = Registry::default();
    let schema = |text: &str, subject: &str, version: i32| {
        let reference = json!({"name": "c.proto", "subject": subject, "version": version});
        let references = Vec::from_iter((version > 0).then_some(reference));
        json!({"schemaType": "PROTOBUF", "schema": proto(text), "references": references})
    };
    for (subject, text) in [
        ("customer", "message C { int32 a = 1; }"),
        ("c.proto", "message C { int32 a = 1; } message Unused {}"),
        ("c.proto", "message C { int32 a = 1; int32 b = 2; } message Unused {}"),
    ] {
        registry.send(&format!("POST /subjects/{subject}/versions"), &schema(text, "", 0));
    }
    let order = r#"import "c.proto"; message Order { C c = 1; }"#;
    registry.expect(REGISTER, &schema(order, "customer", 1), 4);
    registry.expect("POST /subjects/s", &schema(order, "c.proto", 1), 4);
    registry.expect("POST /subjects/s", &schema(order, "c.proto", 2), 40403);
    registry.expect("POST /subjects/s", &schema(order, "", 0), 4);
    registry.expect(REGISTER, &schema(order, "", 0), 4);
    registry.expect(REGISTER, &schema(&order.replace("= 1", "= 2"), "", 0), 42201);
    registry.expect(REGISTER, &schema(order, "c.proto", 1), 5);
}

#[test]
fn one_subject_cannot_fill_the_registry() {
    let mut it = Registry::default();
    it.send("PUT /config", &json!({"compatibility": "NONE"}));
    let version = |n| avro(&format!(r#"{{"name":"f{n}","type":"int"}}"#));
    let rejection = (0..100).map(|n| it.send(REGISTER, &version(n))).find(|it| it["id"].is_null());
    assert_contains(&rejection.expect("a version is rejected").to_string(), "has used its share");
    assert!(it.send("POST /subjects/other/versions", &avro(""))["id"].is_number());
}

#[test]
fn texts_that_number_nested_messages_differently_have_different_ids() {
    let nested = "message Line { int32 count = 1; } message Refund { string reason = 1; }";
    let entry = "message AEntry { option map_entry = true; string key = 1; int32 value = 2; }";
    let [file, class] = ["map<string, int32> a = 1;".to_owned(), format!("repeated AEntry a = 1; {entry}")]
        .map(|map| json!({"schemaType": "PROTOBUF", "schema": proto(&format!("message M {{ {map} {nested} }}"))}));
    let mut registry = Registry::default();
    let first = registry.send("POST /subjects/s/versions?format=serialized", &file);
    let descriptor = json!({"schemaType": "PROTOBUF", "schema": first["schema"]});
    for line in ["POST /subjects/s", "POST /subjects/s?normalize=true"] {
        registry.expect(line, &class, 40403);
        registry.expect(line, &descriptor, 40403);
    }
    let second = registry.send(REGISTER, &descriptor);
    // Go's parser refuses a declared entry.
    let text = second["schema"].as_str().expect("the schema is registered");
    assert!(text.contains("message AEntry_map_entry {}") && !text.contains("option"), "{text}");
    registry.expect("POST /subjects/s", &json!({"schemaType": "PROTOBUF", "schema": text}), 2);
    assert_eq!(
        registry.send("GET /schemas/ids/2?format=serialized", NONE)["schema"],
        first["schema"]
    );
    assert_ne!(first["guid"], second["guid"]);
    for (schema, id) in [(&file, 1), (&class, 2), (&descriptor, 2)] {
        registry.expect("POST /subjects/s", schema, id);
        registry.expect("POST /subjects/other/versions", schema, id);
    }
}

#[test]
fn go_serializer_text_matches_a_file_with_nested_messages_first() {
    let (map, nested) = ("map<string, int32> a = 1;", "message Line {}");
    let [file, printed] = [[nested, map], [map, nested]].map(|[first, second]| {
        json!({"schemaType": "PROTOBUF", "schema": proto(&format!("message M {{ {first} {second} }}"))})
    });
    let mut registry = Registry::default();
    registry.expect(REGISTER, &file, 1);
    registry.expect("POST /subjects/s", &printed, 1);
    registry.expect(REGISTER, &printed, 1);
    // Consumers that compile the printed text would give `Line` another position than the file's producers.
    registry.expect("POST /subjects/t/versions", &printed, 2);
    registry.expect("POST /subjects/t", &file, 40403);
}
