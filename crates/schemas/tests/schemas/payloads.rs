//! Validation, and conversion from and to JSON.

use schemas::Format::{Avro, Json, Protobuf};
use schemas::Schema;
use schemas::framing::{SchemaId, split};

use crate::{assert_contains, parse, proto, record, validate};

const FIELDS: &str = r#"{"name":"id","type":"int"},{"name":"paid","type":"boolean"},
    {"name":"tags","type":{"type":"array","items":["null","string"]}},
    {"name":"state","type":{"type":"enum","name":"S","symbols":["NEW"]},"default":"NEW"}"#;

#[test]
fn avro_violations_name_the_field() {
    for (data, expected) in [
        (&b"\x02\x01\x02\x02\x02a\0\0"[..], "valid"),
        (b"\x02\x01\x01\x06\x02\x02a\0\0", "valid"),
        (b"\x02\x01\x01\x08\x02\x02a\0\0", "field tags: a block has the wrong size"),
        (b"\xff\xff\xff\xff\x7f", "field id: an int has more"),
        (b"\x02\x02", "field paid: a boolean"),
        (b"\x02\x01\x04\0\x04", "field tags[1]: the union has no branch 2"),
        (b"\x02\x01\x02\x02\x02\xff", "field tags[0]: the string is not valid UTF-8"),
        (b"\x02\x01\0\x02", "field state: the enum S has no symbol 1"),
        (b"\x02\x01\0", "field state: unexpected end"),
        (b"\x02\x01\0\0\0\0", "2 bytes follow"),
    ] {
        assert!(validate(Avro, &record(FIELDS), data).starts_with(expected), "{expected}");
    }
}

#[test]
fn protobuf_violations_name_the_field() {
    let schema = proto(
        "required int32 id = 1; optional M next = 2; optional string s = 3; repeated fixed32 n = 9;",
    );
    for (data, expected) in [
        (&b"\x08\x01\x4a\x04abcd\x4dabcd"[..], "valid"),
        (b"\x08\x01\x20\x05\x2b\x08\x01\x2c", "valid"),
        (b"\x08\x01\x12\0", "field next.id: the required field is missing"),
        (b"\x0a\0", "field id: expected wire type 0, found 2"),
        (b"\x1a\x01\xff", "field s: the string"),
        (b"\x4a\x03abc", "field n: unexpected end"),
        (b"\x2c", "field #5: unexpected wire type 4"),
        (b"\0", "invalid field number 0"),
    ] {
        assert!(validate(Protobuf, &schema, data).starts_with(expected), "{expected}");
    }
}

#[test]
fn json_violations_name_the_field_but_not_its_value() {
    let schema = r#"{"properties":{"a":{"items":{"required":["b"],"properties":{"b":{"type":"integer"}}}}}}"#;
    assert_eq!(validate(Json, schema, br#"{"a":[{"b":1}]}"#), "valid");
    assert_eq!(
        validate(Json, schema, br#"{"a":[{}]}"#),
        "field a[0].b: the required field is missing"
    );
    assert_eq!(
        validate(Json, schema, br#"{"a":[{"b":"secret"}]}"#),
        r#"field a[0].b: value is not of type "integer""#
    );
    assert_contains(&validate(Json, schema, b"{} x"), "invalid JSON");
}

#[test]
fn invalid_utf8_is_found_at_any_position() {
    for position in 1..=20 {
        // The first byte is also the length, 20.
        let mut data = [40; 21];
        data[position] = 0x80;
        assert_contains(&validate(Avro, r#""string""#, &data), "UTF-8");
    }
}

fn round_trip(schema: &Schema, message: Option<&str>, json: &str) -> String {
    let decoded = schema.encode(7, message, json.as_bytes()).and_then(|data| {
        let (id, payload) = split(&data, None)?;
        assert_eq!(id, SchemaId::Number(7));
        schema.decode(payload)
    });
    decoded.unwrap_or_else(|error| error.to_string())
}

#[test]
fn json_converts_both_ways() {
    let avro = parse(Avro, &record(FIELDS));
    let input = r#"{"paid":true,"id":-3,"tags":[null,"ü",{"string":"b"}]}"#;
    assert_eq!(
        round_trip(&avro, None, input),
        r#"{"id":-3,"paid":true,"tags":[null,"ü","b"],"state":"NEW"}"#
    );
    assert_eq!(round_trip(&avro, None, r#"{"id":"1"}"#), "field id: expected int");
    assert_eq!(round_trip(&avro, None, r#"{"di":1}"#), "field di: not a field of R");
    for (schema, json) in [
        (r#""bytes""#, r#""ÿa""#),
        (r#"{"type":"map","values":"float"}"#, r#"{"a":0.1,"b":"NaN"}"#),
    ] {
        assert_eq!(round_trip(&parse(Avro, schema), None, json), json);
    }
    let protobuf = parse(
        Protobuf,
        &proto(
            "package p; message A { B.C c = 1; } message B { message C { int32 order_id = 1; } }",
        ),
    );
    assert_eq!(round_trip(&protobuf, Some("B.C"), r#"{"orderId":4}"#), r#"{"order_id":4}"#);
    assert_contains(&round_trip(&protobuf, None, r#"{"c":{"order_id":[]}}"#), "field c.order_id: ");
}

#[test]
fn references_resolve_from_memory() {
    let dependencies = [
        ("a", r#"{"type":"fixed","name":"x.A","size":1}"#),
        ("b", &record(r#"{"name":"a","type":"x.A"}"#)),
    ];
    assert_eq!(
        round_trip(&Schema::parse(Avro, r#"["R"]"#, &dependencies).unwrap(), None, r#"{"a":"z"}"#),
        r#"{"a":"z"}"#
    );
    for id in ["", r#""$id":"https://schemas.invalid/a/b.json","#, r#""$id":"order.json","#] {
        let text = format!(r#"{{{id}"items":{{"$ref":"n.json#/definitions/n"}}}}"#);
        let schema =
            Schema::parse(Json, &text, &[("n.json", r#"{"definitions":{"n":{"type":"null"}}}"#)])
                .unwrap();
        assert_contains(&round_trip(&schema, None, "[null, 1]"), "field [1]: ");
    }
    let types = "calendar_period color date datetime dayofweek decimal expr fraction interval latlng \
                 localized_text money month phone_number postal_address quaternion timeofday";
    let imports: String =
        types.split(' ').map(|it| format!("import \"google/type/{it}.proto\";")).collect();
    let schema =
        parse(Protobuf, &proto(&format!("{imports} message M {{ google.type.Decimal d = 1; }}")));
    assert_eq!(round_trip(&schema, None, r#"{"d":{"value":"1"}}"#), r#"{"d":{"value":"1"}}"#);
}

#[test]
fn a_nested_message_after_a_map_is_found_with_either_numbering() {
    let text = "message M { map<string, int32> a = 1; message Line { int32 count = 1; } \
                message Refund { string reason = 1; } }";
    let schema = parse(Protobuf, &proto(text));
    let (line, refund) = (r#"{"count":7}"#, r#"{"reason":"x"}"#);
    for (position, data, expected) in [
        (0, &b"\x08\x07"[..], Some(line)),
        (1, b"\x0a\x01x", Some(refund)),
        // A descriptor has the map's entry at position 0.
        (1, b"\x08\x07", Some(line)),
        (2, b"\x0a\x01x", Some(refund)),
        (0, b"\x0a\x01x", None),
    ] {
        let record = [&[0, 0, 0, 0, 7, 4, 0, 2 * position], data].concat();
        let decoded = schema.decode(split(&record, None).unwrap().1);
        assert_eq!(decoded.ok().as_deref(), expected, "{position}");
    }
    assert_eq!(schema.encode(7, Some("M.Line"), b"{}").unwrap(), [0, 0, 0, 0, 7, 4, 0, 0]);
}

#[test]
fn matching_is_charged_by_the_size_of_the_pattern() {
    let text = "a".repeat(400_000);
    for (pattern, expected) in [("^a*$", "valid"), ("^(a{1,200})*$", "too complex")] {
        for (schema, document) in [
            (format!(r#"{{"pattern":"{pattern}"}}"#), format!(r#""{text}""#)),
            (
                format!(r#"{{"patternProperties":{{"{pattern}":{{}}}}}}"#),
                format!(r#"{{"{text}":1}}"#),
            ),
        ] {
            assert_contains(&validate(Json, &schema, document.as_bytes()), expected);
        }
    }
}

#[test]
fn avro_decimals_are_written_in_decimal_notation() {
    let bytes = r#"{"type":"bytes","logicalType":"decimal","precision":30,"scale":2}"#;
    let fixed = r#"{"type":"fixed","name":"F","size":3,"logicalType":"decimal","precision":6}"#;
    let schema = parse(
        Avro,
        &record(&format!(
            r#"{{"name":"raw","type":"bytes","default":""}},{{"name":"a","type":["null",{bytes}]}},
           {{"name":"b","type":{fixed},"default":"\u0000\u0001\u0000"}}"#
        )),
    );
    assert_eq!(
        schema.encode(7, None, br#"{"a":"12.34","b":-2}"#).unwrap()[5..],
        [0, 2, 4, 4, 0xd2, 0xff, 0xff, 0xfe]
    );
    let long = r#""-1234567890123456789012345678.90""#;
    for (input, expected) in [
        ("12.34", r#"{"raw":"","a":"12.34","b":"256"}"#),
        (r#""-0.050""#, r#""a":"-0.05""#),
        ("0", r#""a":"0.00""#),
        (long, long),
        (r#""1.234""#, "more than 2 digits"),
        ("12345678901234567.5", "put it in quotes"),
        (r#""\u0004Ò""#, "expected a decimal"),
    ] {
        assert_contains(&round_trip(&schema, None, &format!(r#"{{"a":{input}}}"#)), expected);
    }
    assert_eq!(round_trip(&parse(Avro, bytes), None, "1"), r#""1.00""#);
}

#[test]
fn avro_unions_keep_their_branch_and_value() {
    let event = |name| record(r#"{"name":"id","type":"long"}"#).replace('R', name);
    let events = format!("[{},{}]", event("Paid"), event("Cancelled"));
    let distinct = format!("[{},{}]", event("Paid"), event("Other").replace(r#""id""#, r#""n""#));
    for (schema, input, expected) in [
        (&*events, r#"{"Cancelled":{"id":7}}"#, r#"{"Cancelled":{"id":7}}"#),
        (&distinct, r#"{"n":7}"#, r#"{"n":7}"#),
        (r#"["float","double"]"#, "0.1234567890123", "0.1234567890123"),
        (r#"["float","double"]"#, "1e300", "1e+300"),
        (r#"["float","double"]"#, r#"{"double":0.5}"#, r#"{"double":0.5}"#),
        (r#"["double","long"]"#, "9007199254740993", "9007199254740993"),
        (r#"["long","double"]"#, "1.0", "1.0"),
        (r#"["int","long"]"#, r#"{"long":1}"#, r#"{"long":1}"#),
        (r#"["string","bytes"]"#, r#"{"bytes":"ÿ"}"#, r#"{"bytes":"ÿ"}"#),
        (
            r#"["int",{"type":"map","values":"int"}]"#,
            r#"{"map":{"int":1}}"#,
            r#"{"map":{"int":1}}"#,
        ),
        (r#""long""#, "1.0", "1"),
        (r#""long""#, "1.5", "expected long"),
        (r#""float""#, "1e39", "the number is too large for a float"),
    ] {
        assert_eq!(round_trip(&parse(Avro, schema), None, input), expected, "{schema}");
    }
}

#[test]
fn a_nested_message_after_a_map_is_not_decoded_as_its_neighbour() {
    let text = "message M { map<string, int32> m = 1; message A { int32 a = 1; } message B { int32 b = 2; } }";
    let schema = parse(Protobuf, &proto(text));
    // The message indexes 0, 1 select B in the text, and A in the descriptor.
    let decode = |fields: &[u8]| {
        let data = [&[0, 0, 0, 0, 1, 4, 0, 2], fields].concat();
        let (_, payload) = split(&data, None).expect("it has a prefix");
        schema.decode(payload).unwrap_or_else(|it| it.to_string())
    };
    assert_eq!(decode(&[0x08, 7]), r#"{"a":7}"#);
    assert_eq!(decode(&[0x10, 7]), r#"{"b":7}"#);
    assert_contains(&decode(&[]), "it is M.B if a Java producer wrote it, and M.A otherwise");
    assert_eq!(["M", "M.A"].map(|it| schema.has_ambiguous_message_index(it)), [false, true]);
}
