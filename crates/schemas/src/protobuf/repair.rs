//! Corrections for source text that Confluent's registry accepts and `protoc` does not.
//!
//! They are tried only if the text does not compile. The corrected text is stored, so that every
//! client can parse it.

use prost_reflect::prost_types::FileDescriptorProto;

/// Files that generators use without importing them, each with its package and the prefixes of the
/// names that it declares.
const IMPLIED_IMPORTS: [(&str, &str, &[&str]); 10] = [
    ("confluent/meta.proto", "confluent", &["file_meta", "message_meta", "field_meta", "enum_"]),
    ("confluent/type/decimal.proto", "confluent.type", &["Decimal"]),
    ("confluent/type/variant.proto", "confluent.type", &["Variant"]),
    ("google/protobuf/any.proto", "google.protobuf", &["Any"]),
    ("google/protobuf/duration.proto", "google.protobuf", &["Duration"]),
    ("google/protobuf/empty.proto", "google.protobuf", &["Empty"]),
    ("google/protobuf/field_mask.proto", "google.protobuf", &["FieldMask"]),
    ("google/protobuf/struct.proto", "google.protobuf", &["Struct", "Value", "ListValue"]),
    ("google/protobuf/timestamp.proto", "google.protobuf", &["Timestamp"]),
    (
        "google/protobuf/wrappers.proto",
        "google.protobuf",
        &[
            "DoubleValue",
            "FloatValue",
            "Int32",
            "Int64",
            "UInt",
            "BoolValue",
            "StringValue",
            "BytesValue",
        ],
    ),
];

/// The corrected texts to try, in order.
pub(super) fn candidates(text: &str, source: &FileDescriptorProto) -> Vec<String> {
    let mut imported = text.to_owned();
    for (file, package, names) in IMPLIED_IMPORTS {
        let is_used = names.iter().any(|name| text.contains(&format!("{package}.{name}")));
        if is_used && source.dependency.iter().all(|it| it != file) {
            imported += &format!("\nimport \"{file}\";");
        }
    }
    // In the package `io.confluent`, the option `(confluent.field_meta)` means
    // `io.confluent.field_meta`.
    let inner_scopes = source.package().split('.').skip(1).take(16);
    let qualified = inner_scopes.fold(imported.clone(), |text, scope| {
        text.replace(&format!("({scope}."), &format!("(.{scope}."))
    });
    let mut candidates = vec![imported, qualified];
    candidates.dedup();
    candidates.retain(|it| it != text);
    candidates
}
