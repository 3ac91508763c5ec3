//! Recognizes a registered schema in the text that a serializer prints for it.
//!
//! A generated Avro class contains the types that its schema refers to. Protobuf serializers choose
//! the subjects of their imports, and omit built-in ones. Java and Go also drop and move declarations.

use super::State;
use super::register::hash;
use super::state::RegisteredSchema;
use crate::framing::Guid;
use crate::{Format, avro, json};

/// Hashes of a schema with its references resolved, and without what printers change.
#[derive(Clone, Copy)]
pub(super) enum PrintedForm {
    Text(Guid),
    Protobuf(ProtobufForm),
}

#[derive(Clone, Copy)]
pub(super) struct ProtobufForm {
    as_declared: Guid,
    /// The hash with all map fields after the nested messages.
    with_maps_last: Guid,
    normalized: Guid,
    has_maps_first: bool,
    has_maps_last: bool,
}

impl State {
    /// Whether `candidate` may be a printed form of `stored`. The caller compares message indexes.
    pub(super) fn is_printed_form(
        &self,
        candidate: &RegisteredSchema,
        stored: &RegisteredSchema,
        normalizes: bool,
    ) -> bool {
        let form = |it: &RegisteredSchema| *it.printed_form.get_or_init(|| self.printed_form(it));
        match (form(candidate), form(stored)) {
            (Some(PrintedForm::Text(sent)), Some(PrintedForm::Text(stored))) => sent == stored,
            (Some(PrintedForm::Protobuf(sent)), Some(PrintedForm::Protobuf(stored))) => {
                let is_reordered = sent.with_maps_last == stored.with_maps_last
                    || (normalizes && sent.normalized == stored.normalized);
                // Printers move map fields to the front, so that order is not a change. Moving them back is the
                // author's own change, and makes a new version.
                sent.as_declared == stored.as_declared
                    || (is_reordered && (sent.has_maps_first || stored.has_maps_last))
            }
            _ => false,
        }
    }

    fn printed_form(&self, definition: &RegisteredSchema) -> Option<PrintedForm> {
        let digest = |text: String| hash(definition.schema_type, &text, &[]);
        Some(match definition.schema_type {
            Format::Avro => {
                PrintedForm::Text(digest(avro::java_form(&self.inline(definition).ok()?).ok()?))
            }
            Format::Json => PrintedForm::Text(digest(json::respell(&definition.schema).ok()?)),
            Format::Protobuf => {
                let parsed = self.parse_stored(definition).ok()?;
                let [as_declared, with_maps_last, normalized] =
                    parsed.resolved_forms()?.map(digest);
                PrintedForm::Protobuf(ProtobufForm {
                    as_declared,
                    with_maps_last,
                    normalized,
                    has_maps_first: parsed.has_maps_first(),
                    has_maps_last: !parsed.indexes_depend_on_map_entries(),
                })
            }
        })
    }
}
