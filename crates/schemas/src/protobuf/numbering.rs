//! The message indexes by which a record identifies a nested message (ADR 0028).
//!
//! A `map` field implies a nested message, its map entry. Clients that work from descriptors count
//! the entry when they compute message indexes. Java counts the messages in the schema's text, so
//! it counts an entry only if the text declares it, as the text of a generated class does.

use std::collections::BTreeSet;

use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};
use prost_reflect::{FileDescriptor, MessageDescriptor};

use super::placeholder::position_of_placeholder;

/// How the text of one schema numbers its nested messages.
pub(crate) struct MessageIndexes {
    /// The full names of the map entries that have no index, because the text has neither a
    /// declaration nor a placeholder for them (see [`super::placeholder`]).
    implied: BTreeSet<String>,
}

impl MessageIndexes {
    /// Computes the numbering. `source` is parsed but not compiled, so the `map_entry` option of a
    /// declared entry is not interpreted yet.
    pub(super) fn from_source(source: &FileDescriptorProto) -> Self {
        fn collect(scope: &str, messages: &[DescriptorProto], implied: &mut BTreeSet<String>) {
            for (index, message) in messages.iter().enumerate() {
                let name = format!("{scope}.{}", message.name());
                collect(&name, &message.nested_type, implied);
                if message.options.as_ref().is_some_and(|it| it.map_entry == Some(true))
                    && position_of_placeholder(&messages[..index], message).is_none()
                {
                    implied.insert(name.trim_start_matches('.').to_owned());
                }
            }
        }
        let mut implied = BTreeSet::new();
        collect(source.package(), &source.message_type, &mut implied);
        Self { implied }
    }

    /// The nested messages that the text declares, in order.
    pub(super) fn children(
        &self,
        message: &MessageDescriptor,
    ) -> impl Iterator<Item = MessageDescriptor> {
        message.child_messages().filter(|it| !self.implied.contains(it.full_name()))
    }

    pub(super) fn path(&self, message: &MessageDescriptor) -> Vec<usize> {
        let (mut path, position) = match message.parent_message() {
            Some(parent) => {
                (self.path(&parent), self.children(&parent).position(|it| it == *message))
            }
            None => (Vec::new(), message.parent_file().messages().position(|it| it == *message)),
        };
        path.extend(position);
        path
    }

    /// Returns the name and index of each message that follows a declared map entry. Two texts for
    /// which this list differs produce different message indexes in records.
    pub(super) fn shifted(&self, file: &FileDescriptor) -> Vec<(String, usize)> {
        let mut shifted = Vec::new();
        for parent in messages_of(file) {
            let rest = self.children(&parent).enumerate().skip_while(|(_, it)| !it.is_map_entry());
            let rest = rest.filter(|(_, it)| !it.is_map_entry());
            shifted.extend(rest.map(|(position, it)| (it.full_name().to_owned(), position)));
        }
        shifted
    }
}

/// Whether the index of any message depends on whether map entries are counted.
pub(crate) fn indexes_depend_on_map_entries(file: &FileDescriptor) -> bool {
    messages_of(file).any(|parent| {
        parent.child_messages().skip_while(|it| !it.is_map_entry()).any(|it| !it.is_map_entry())
    })
}

/// Whether no map field follows a nested message.
pub(crate) fn has_maps_first(file: &FileDescriptor) -> bool {
    messages_of(file)
        .all(|parent| parent.child_messages().is_sorted_by_key(|it| !it.is_map_entry()))
}

/// Whether the file has a proto2 group. A group's message cannot be printed apart from its field.
pub(super) fn has_groups(file: &FileDescriptor) -> bool {
    messages_of(file).any(|it| {
        it.fields().any(|it| it.is_group()) || it.child_extensions().any(|it| it.is_group())
    })
}

fn messages_of(file: &FileDescriptor) -> impl Iterator<Item = MessageDescriptor> {
    file.parent_pool().all_messages().filter(move |it| it.parent_file() == *file)
}
