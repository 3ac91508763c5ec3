//! Tests that a registered file is found under the text that Java's libraries print for it.

use serde_json::json;

use crate::registry::{REGISTER, Registry};
use crate::{proto, record};

/// Takes rows of a file, `==` or `!=`, and the text that is looked up.
fn check(format: &str, complete: impl Fn(&str) -> String, rows: &str) {
    for row in rows.lines() {
        let (file, printed) = row.split_once(" == ").or(row.split_once(" != ")).expect("two texts");
        let body = |text| json!({"schemaType": format, "schema": complete(text)});
        let mut registry = Registry::default();
        registry.expect(REGISTER, &body(file), 1);
        let response = registry.send("POST /subjects/s", &body(printed));
        if row.contains(" == ") {
            assert_eq!(response["id"], 1, "{row}: {response}");
            registry.expect(REGISTER, &body(printed), 1);
        } else {
            assert_eq!(response["error_code"], 40403, "{row}: {response}");
        }
    }
}

#[test]
fn avro_attributes_that_java_drops_do_not_count() {
    let rows = r#""int","order":"ascending","aliases":[],"doc":null == "int"
        "int","order":"IGNORE","aliases":["b","b"] == "int","order":"ignore","aliases":["b"]
        {"type":"int","doc":"x","size":4} == "int"
        {"type":"array","name":"xs","items":"int"} == {"type":"array","items":"int"}
        ["null",{"type":"R","note":1}] == ["null","R"]
        {"type":"fixed","name":"n.F","size":1,"aliases":["n.G"]} == {"type":"fixed","name":"n.F","size":1,"aliases":["G"]}
        {"type":"fixed","name":"n.F","size":1,"aliases":["m.G"]} != {"type":"fixed","name":"n.F","size":1,"aliases":["G"]}
        {"type":"enum","name":"n.E","symbols":["A"],"default":null,"aliases":[".G"]} == {"type":"enum","name":"n.E","symbols":["A"],"aliases":["G"]}
        "int","order":"descending" != "int"
        "int","doc":"x" != "int"
        "double","default":1 != "double","default":2
        {"type":"int","logicalType":"date"} != "int""#;
    check("AVRO", |it| record(&format!(r#"{{"name":"a","type":{it}}}"#)), rows);
}

#[test]
fn protobuf_declarations_that_java_moves_do_not_count() {
    let rows = "oneof x { bool a = 1; } optional bool c = 3; == optional bool c = 3; oneof x { bool a = 1; }
        message M { map<int32, bool> a = 1; message N {} map<int32, bool> b = 2; } == \
            message M { map<int32, bool> a = 1; map<int32, bool> b = 2; message N {} }
        message M { map<int32, bool> a = 1; message N {} } != message M { message N {} map<int32, bool> a = 1; }
        oneof x { bool a = 1; } bool c = 3; != oneof x { bool a = 1; bool c = 3; }
        map<int32, bool> a = 1; == message M { repeated aEntry a = 1; \
            message aEntry { option map_entry = true; int32 key = 1; bool value = 2; } }
        message A {} message B {} != message B {} message A {}";
    check("PROTOBUF", proto, rows);
}

#[test]
fn the_spelling_of_json_strings_and_numbers_does_not_count() {
    let rows = r#"{"title":"caf\u00e9\/\"","enum":[1e3,1.5e1,null]} == {"title":"café/\"","enum":[1E+3,15,null]}
        {"const":9007199254740993} != {"const":9007199254740992}
        {"const":"1"} != {"const":1}"#;
    check("JSON", str::to_owned, rows);
}

#[test]
fn normalization_sorts_enum_values_and_reserved_numbers() {
    let body = |text| json!({"schemaType": "PROTOBUF", "schema": proto(text)});
    let mut registry = Registry::default();
    registry.expect(REGISTER, &body("reserved 9, 7; enum E { A = 0; C = 2; B = 1; }"), 1);
    let sorted = body("reserved 7; reserved 9; enum E { A = 0; B = 1; C = 2; }");
    registry.expect("POST /subjects/s", &sorted, 40403);
    registry.expect("POST /subjects/s?normalize=true", &sorted, 1);
}

#[test]
fn a_byte_order_mark_does_not_count() {
    let schemas = [("AVRO", record("")), ("PROTOBUF", proto("bool a = 1;")), ("JSON", "{}".into())];
    for (format, text) in schemas {
        check(format, str::to_owned, &format!("\u{feff}{text} == {text}"));
    }
}
