//! Wire compatibility of two Protobuf files. Messages are matched by name, and fields by number.

use std::collections::BTreeSet;

use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, OneofDescriptor};

use super::print::type_name;
use crate::error::{bail, ensure};
use crate::limits::ELEMENTS_MAX;
use crate::{Error, Result};

/// Messages of the reader and of the writer that have yet to be compared.
type Pending = Vec<(MessageDescriptor, MessageDescriptor)>;

pub(crate) fn can_read(reader: &FileDescriptor, writer: &FileDescriptor) -> Result {
    let (read, written) = (reader.package_name(), writer.package_name());
    ensure!(read == written, "the package {written:?} differs from {read:?}");
    // Any message of the file can be a record. Imported messages matter only where a field uses
    // them.
    let declared = writer
        .parent_pool()
        .all_messages()
        .filter(|it| it.parent_file() == *writer && !it.is_map_entry());
    let mut pending = Vec::new();
    for written in declared {
        let Some(read) = reader.parent_pool().get_message_by_name(written.full_name()) else {
            bail!("the reader lacks the message {}", written.full_name())
        };
        pending.push((read, written));
    }
    let mut visited = BTreeSet::new();
    while let Some((read, written)) = pending.pop() {
        if visited.insert([&read, &written].map(|it| it.full_name().to_owned())) {
            ensure!(visited.len() <= ELEMENTS_MAX, "more than {ELEMENTS_MAX} pairs of messages");
            message(&read, &written, &mut pending)
                .map_err(|error| error.at(written.full_name()))?;
        }
    }
    Ok(())
}

fn message(
    reader: &MessageDescriptor,
    writer: &MessageDescriptor,
    pending: &mut Pending,
) -> Result {
    for (side, other) in [(reader, writer), (writer, reader)] {
        let is_unmatched =
            |it: &FieldDescriptor| other.get_field(it.number()).is_none_or(|it| !it.is_required());
        if let Some(field) = side.fields().find(|it| it.is_required() && is_unmatched(it)) {
            return Err(Error::new("it is required in only one of the schemas").at(field.name()));
        }
    }
    let oneofs: BTreeSet<_> = reader.oneofs().map(|it| it.name().to_owned()).collect();
    for written in writer.fields() {
        match reader.get_field(written.number()) {
            Some(read) => field(&read, &written, pending),
            None if real_oneof(&written).is_some_and(|it| oneofs.contains(it.name())) => {
                Err(Error::new("the reader's oneof lacks it"))
            }
            None => Ok(()),
        }
        .map_err(|error| error.at(written.name()))?;
    }
    for oneof in reader.oneofs() {
        let mut written = oneof.fields().filter_map(|it| writer.get_field(it.number()));
        if let Some(first) = written.next()
            && let Some(other) =
                written.find(|it| real_oneof(it).is_none() || real_oneof(it) != real_oneof(&first))
        {
            let reason = format!(
                "the writer can set it together with {}, but the reader has both in a oneof",
                first.name()
            );
            return Err(Error::new(reason).at(other.name()));
        }
    }
    Ok(())
}

fn real_oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|it| !it.is_synthetic())
}

fn field(reader: &FieldDescriptor, writer: &FieldDescriptor, pending: &mut Pending) -> Result {
    let (read, written) = (reader.kind(), writer.kind());
    ensure!(reader.is_group() == writer.is_group(), "it is a group in only one of the schemas");
    if let (Kind::Message(read), Kind::Message(written)) = (&read, &written)
        && reader.is_map()
        && writer.is_map()
    {
        return read
            .fields()
            .zip(written.fields())
            .try_for_each(|(read, written)| kind(&read.kind(), &written.kind(), pending));
    }
    kind(&read, &written, pending)?;
    // Repeated numbers may be packed, which only a repeated field can read.
    let is_delimited = matches!(read, Kind::String | Kind::Bytes | Kind::Message(_));
    ensure!(is_delimited || reader.is_list() || !writer.is_list(), "only the writer repeats it");
    Ok(())
}

fn kind(read: &Kind, written: &Kind, pending: &mut Pending) -> Result {
    ensure!(
        encoding(read) == encoding(written),
        "{} cannot be read as {}",
        type_name(written),
        type_name(read)
    );
    pending.extend(read.as_message().cloned().zip(written.as_message().cloned()));
    Ok(())
}

/// Returns a key that is equal for wire-compatible types. It omits the package, so a message may
/// move to another one.
fn encoding(kind: &Kind) -> String {
    if let Kind::Message(it) = kind {
        return format!(
            "message {}",
            it.full_name()[it.package_name().len()..].trim_start_matches('.')
        );
    }
    type_name(match kind {
        Kind::Int32 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => &Kind::Int64,
        Kind::Sint32 => &Kind::Sint64,
        Kind::Sfixed32 => &Kind::Fixed32,
        Kind::Sfixed64 => &Kind::Fixed64,
        Kind::String => &Kind::Bytes,
        other => other,
    })
}
