//! Placeholders are empty messages that reserve the message index of a map entry in a schema's text
//! (ADR 0028). A map entry is the nested message that a `map` field implies.
//!
//! Java computes message indexes from the text. Other clients compile the text first, so it cannot
//! declare a map entry. If the map fields come last and a placeholder stands where each entry was,
//! both kinds of client get the indexes of the original descriptor.

use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};
use protox::file::File;

/// Appended to the name of a map entry to form the name of its placeholder.
pub(super) const SUFFIX: &str = "_map_entry";

/// Returns the file with each placeholder replaced by its map entry.
pub(super) fn resolve(source: &File) -> File {
    let mut resolved = source.file_descriptor_proto().clone();
    resolved.message_type.iter_mut().for_each(resolve_in);
    if resolved == *source.file_descriptor_proto() {
        return source.clone();
    }
    File::from_file_descriptor_proto(FileDescriptorProto { source_code_info: None, ..resolved })
}

fn resolve_in(message: &mut DescriptorProto) {
    let nested = &mut message.nested_type;
    nested.iter_mut().for_each(resolve_in);
    for index in (0..nested.len()).rev() {
        if let Some(placeholder) = position_of_placeholder(&nested[..index], &nested[index]) {
            nested[placeholder] = nested.remove(index);
        }
    }
}

/// The position of an entry's placeholder among the messages that precede it.
pub(super) fn position_of_placeholder(
    earlier: &[DescriptorProto],
    entry: &DescriptorProto,
) -> Option<usize> {
    entry.options.as_ref().filter(|it| it.map_entry())?;
    let name = Some(format!("{}{SUFFIX}", entry.name()));
    let placeholder = DescriptorProto { name, ..DescriptorProto::default() };
    earlier.iter().position(|it| *it == placeholder)
}
