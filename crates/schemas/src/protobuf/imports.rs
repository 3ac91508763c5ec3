//! Describes the imported types that a schema uses, omitting details that do not affect records.

use std::collections::BTreeMap;

use prost_reflect::{FileDescriptor, Kind};

use super::print::type_name;

/// Returns a description that is equal for two schemas with the same text if their imports give a
/// record the same meaning.
pub(crate) fn describe_imports(file: &FileDescriptor) -> String {
    let declared = file.parent_pool().all_messages().filter(|it| it.parent_file() == *file);
    let (mut pending, mut descriptions) =
        (Vec::from_iter(declared.map(Kind::Message)), BTreeMap::new());
    while let Some(kind) = pending.pop() {
        descriptions.entry(name_of(&kind)).or_insert_with(|| match &kind {
            Kind::Message(message) => {
                pending.extend(message.fields().map(|it| it.kind()));
                let fields = message.fields().map(|it| {
                    let oneof = it.containing_oneof().map(|it| it.name().to_owned());
                    let layout = (it.cardinality(), it.is_group(), it.is_map(), oneof);
                    let default = it.field_descriptor_proto().default_value();
                    let (number, name, kind) = (it.number(), it.name(), name_of(&it.kind()));
                    format!("{number} {name} {kind} {layout:?} {default:?};")
                });
                fields.collect()
            }
            Kind::Enum(symbols) => {
                symbols.values().map(|it| format!("{} {};", it.number(), it.name())).collect()
            }
            _ => String::new(),
        });
    }
    format!("{descriptions:?}")
}

/// Java's library capitalizes the names of map entries differently from `protoc`.
fn name_of(kind: &Kind) -> String {
    match kind {
        Kind::Message(it) if it.is_map_entry() => type_name(kind).to_ascii_lowercase(),
        _ => type_name(kind),
    }
}
