//! Emits the wire oracle's registry. For each message, it lists Klamm's codec, the `kafka-protocol`
//! type, the Java class and the schema of its values.

use super::super::Files;
use super::super::layout::Module;
use super::super::spec::{Field, Kind, Spec, Type};
use super::super::versions::Versions;
use super::GENERATED;

/// API keys from this one on are private to Klamm.
const FIRST_PRIVATE_KEY: i16 = 10_000;

/// Newer Kafka API keys that `kafka-protocol` does not support.
const NOT_IN_KAFKA_PROTOCOL: [i16; 4] = [88, 89, 93, 94];

/// The messages in `kafka-protocol` other than requests and responses.
const IN_KAFKA_PROTOCOL: [&str; 10] = [
    "ConsumerProtocolAssignment",
    "ConsumerProtocolSubscription",
    "DefaultPrincipalData",
    "EndTxnMarker",
    "KRaftVersionRecord",
    "LeaderChangeMessage",
    "RequestHeader",
    "ResponseHeader",
    "SnapshotFooterRecord",
    "SnapshotHeaderRecord",
];

/// Emits the files of `testing/wire-oracle/src/generated`.
pub(crate) fn oracle(modules: &[Module<'_>]) -> anyhow::Result<Files> {
    let mut schemas = format!(
        "# Shapes of all messages. {GENERATED}\n\
         # message NAME / struct / name type versions nullable tagged tag default fixed\n"
    );
    let mut entries = String::new();
    for module in modules {
        for (_, spec) in &module.messages {
            schemas.push_str(&schema(spec));
            entries.push_str(&entry(module, spec));
        }
    }
    let mod_rs = format!(
        "//! Every message, and its twins. {GENERATED}\n\n\
         use crate::registry::{{Codecs, wire_codec, reference_codec}};\n\n\
         /// The shape of every message: see `schema.rs`.\n\
         pub(crate) const SCHEMAS: &str = include_str!(\"schemas.txt\");\n\n\
         /// Every message, in the order of [`SCHEMAS`].\n\
         pub(crate) const CODECS: &[Codecs] = &[\n{entries}];\n"
    );
    let files = [("mod.rs", mod_rs), ("schemas.txt", schemas)];
    Ok(files.map(|(path, text)| (path.into(), text)).into())
}

fn entry(module: &Module<'_>, spec: &Spec) -> String {
    let path = super::path(module, spec);
    let reference_codec = if in_kafka_protocol(spec) {
        format!("Some(reference_codec::<kafka_protocol::messages::{}>())", spec.name)
    } else {
        "None".to_owned()
    };
    let java = match java_class(spec) {
        Some(class) => format!("Some(\"{class}\")"),
        None => "None".to_owned(),
    };
    format!(
        "Codecs {{ wire_codec: wire_codec::<{path}>(), reference_codec: {reference_codec}, java: {java} }},\n"
    )
}

fn in_kafka_protocol(spec: &Spec) -> bool {
    match spec.kind {
        Kind::Request | Kind::Response => spec
            .key
            .is_some_and(|key| key < FIRST_PRIVATE_KEY && !NOT_IN_KAFKA_PROTOCOL.contains(&key)),
        _ => IN_KAFKA_PROTOCOL.contains(&spec.name.as_str()),
    }
}

fn java_class(spec: &Spec) -> Option<String> {
    if spec.key.is_some_and(|key| key >= FIRST_PRIVATE_KEY) {
        return None;
    }
    let name = &spec.name;
    Some(match spec.kind {
        Kind::Request | Kind::Response | Kind::Header => {
            format!("org.apache.kafka.common.message.{name}Data")
        }
        Kind::Data => format!("org.apache.kafka.common.message.{name}"),
        Kind::CoordinatorKey | Kind::CoordinatorValue => {
            let coordinator =
                if name.starts_with("TransactionLog") { "transaction" } else { "group" };
            format!("org.apache.kafka.coordinator.{coordinator}.generated.{name}")
        }
    })
}

fn schema(spec: &Spec) -> String {
    let mut out = format!("message {}\n", spec.name);
    for item in &spec.structs {
        out.push_str("struct\n");
        for field in &item.fields {
            out.push_str(&field_line(spec, field));
        }
    }
    out
}

fn field_line(spec: &Spec, field: &Field) -> String {
    format!(
        "{} {} {} {} {} {} {} {}\n",
        field.name,
        type_name(spec, &field.ty),
        range(field.versions),
        range(field.nullable),
        range(field.tagged),
        field.tag,
        field.default.as_deref().unwrap_or("-"),
        if field.never_flexible { "fixed" } else { "-" },
    )
}

fn range(versions: Versions) -> String {
    match (versions.first, versions.last) {
        _ if versions.is_empty() => "-".to_owned(),
        (first, i16::MAX) => format!("{first}+"),
        (first, last) => format!("{first}..{last}"),
    }
}

fn type_name(spec: &Spec, field_type: &Type) -> String {
    match field_type {
        Type::Array(element) => format!("[]{}", type_name(spec, element)),
        Type::Struct(name) => {
            let index = spec.structs.iter().position(|item| item.name == *name);
            index.expect("every struct type was resolved").to_string()
        }
        primitive => format!("{primitive:?}"),
    }
}
