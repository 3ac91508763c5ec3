//! Tests of schemas that Confluent's registry and its clients accept, but the underlying libraries
//! do not.

use schemas::Format::{Avro, Json, Protobuf};
use schemas::Schema;
use serde_json::json;

use crate::registry::{REGISTER, Registry};
use crate::{assert_contains, parse, proto, record, validate};

#[test]
fn protobuf_gets_the_imports_that_generators_omit() {
    let meta = r#"[(confluent.field_meta) = { params: [{ key: "a", value: "b" }] }]"#;
    for text in [
        format!("message M {{ int32 a = 1 {meta}; }} // the last line"),
        format!("package io.confluent.x; message M {{ int32 a = 1 {meta}; }}"),
        "google.protobuf.Timestamp a = 1; google.protobuf.Int32Value b = 2;".to_owned(),
        r#"import "confluent/type/variant.proto"; message M { confluent.type.Variant a = 1; }"#
            .to_owned(),
    ] {
        let (mut registry, body) =
            (Registry::default(), json!({"schemaType": "PROTOBUF", "schema": proto(&text)}));
        let stored = registry.send(REGISTER, &body);
        assert_contains(stored["schema"].as_str().expect("the schema is registered"), "import \"");
        registry.expect("POST /subjects/s", &body, 1);
        let descriptor = registry.send("GET /schemas/ids/1?format=serialized", &json!({}));
        let descriptor = json!({"schemaType": "PROTOBUF", "schema": descriptor["schema"]});
        registry.expect("POST /subjects/s", &descriptor, 1);
    }
    let invalid = proto("google.protobuf.Timestamp a = 1; Missing b = 2;");
    assert_contains(&Schema::parse(Protobuf, &invalid, &[]).err().unwrap().to_string(), "Missing");
}

#[test]
fn long_service_does_not_count_as_deep_nesting() {
    let methods: String =
        (0..40).map(|n| format!("rpc M{n}(.a.b.M) returns (.a.b.M) {{}}")).collect();
    parse(Protobuf, &proto(&format!("package a.b; message M {{}} service S {{ {methods} }}")));
}

#[test]
fn avro_may_have_comments_and_use_a_type_before_its_definition() {
    let fixed = r#"{"type":"fixed","name":"F","doc":"\" // /*","size":1}"#;
    let java = record(&format!(r#"{{"name":"a","type":{fixed}}},{{"name":"b","type":"F"}}"#));
    let loose = record(&format!(
        "// \"ü\n{{\"name\":\"a\",\"type\":\"F\"}}, /* [ */ {{\"name\":\"b\",\"type\":{fixed}}}"
    ));
    assert_eq!(Registry::default().send(REGISTER, &json!({"schema": loose}))["schema"], java);
    for (text, reason) in [
        (format!(r#"["F",{fixed},{fixed}]"#), "defined twice"),
        (r#"["G"]"#.to_owned(), "unknown type"),
    ] {
        assert_contains(&Schema::parse(Avro, &text, &[]).err().unwrap().to_string(), reason);
    }
    // Each record uses the next, so moving the definitions would nest them.
    let chain = (0..2000).map(|n| {
        let next = if n < 1999 { format!("T{}", n + 1) } else { "int".to_owned() };
        json!({"type": "record", "name": format!("T{n}"), "fields": [{"name": "a", "type": next}]})
    });
    let chain = serde_json::Value::from_iter(chain).to_string();
    assert_contains(&Schema::parse(Avro, &chain, &[]).err().unwrap().to_string(), "nested more");
}

#[test]
fn a_generated_avro_class_finds_the_version_with_references() {
    let mut registry = Registry::default();
    let customer = json!({"type": "record", "name": "Customer", "namespace": "crm", "fields": []});
    let order = |first| {
        let fields = json!([{"name": "a", "type": first}, {"name": "b", "type": "crm.Customer"}]);
        json!({"type": "record", "name": "shop.Order", "fields": fields}).to_string()
    };
    registry.expect("POST /subjects/c/versions", &json!({"schema": customer.to_string()}), 1);
    let references = json!([{"name": "crm.Customer", "subject": "c", "version": 1}]);
    registry.expect(
        REGISTER,
        &json!({"schema": order(json!("crm.Customer")), "references": references}),
        2,
    );
    let inlined = json!({"schema": order(customer.clone())});
    registry.expect("POST /subjects/s", &inlined, 2);
    registry.expect(REGISTER, &inlined, 2);
    let resolved = registry.send("GET /schemas/ids/2?format=resolved", &json!({}));
    assert_eq!(resolved["schema"], Registry::default().send(REGISTER, &inlined)["schema"]);
    let mut other = customer;
    other["fields"] = json!([{"name": "n", "type": "int"}]);
    registry.expect("POST /subjects/s", &json!({"schema": order(other)}), 40403);
}

#[test]
fn json_schemas_in_a_looser_dialect_keep_their_meaning() {
    let draft4 = "http://json-schema.org/draft-04/schema#";
    let integer = json!({"type": "integer"});
    for (schema, valid, invalid) in [
        (json!({"pattern": r"^[\w-\.]+@[a-\d]$"}), json!("a-.@-"), json!("a,@b")),
        (json!({"pattern": r#"^[^\s@"]{1,64}@[^\s@]{1,255}$"#}), json!("a@b"), json!("a@")),
        (json!({"patternProperties": {r"^[\w-.]$": integer}}), json!({",": ""}), json!({"-": ""})),
        (
            json!({"$ref": "#/definitions/Ö[a]", "definitions": {"Ö[a]": integer}}),
            json!(1),
            json!(""),
        ),
        (json!({"$schema": "http://localhost/own#", "type": "integer"}), json!(1), json!("")),
        (json!({"$schema": draft4, "required": [], "type": "object"}), json!({}), json!(1)),
        (json!({"required": ["a", "a"], "examples": "x"}), json!({"a": 1}), json!({})),
        (json!({"const": {"required": []}}), json!({"required": []}), json!({})),
        (json!({"properties": {"examples": false}}), json!({}), json!({"examples": 1})),
    ] {
        let check = |document: serde_json::Value| {
            validate(Json, &schema.to_string(), document.to_string().as_bytes())
        };
        assert_eq!(check(valid), "valid", "{schema}");
        assert_ne!(check(invalid), "valid", "{schema}");
    }
}
