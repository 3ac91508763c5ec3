//! Checks Protobuf's wire format against a table of messages. Unknown fields only have to be
//! well-formed.

use std::collections::BTreeMap;

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, Syntax};

use super::Compiled;
use crate::error::{bail, ensure};
use crate::framing::Payload;
use crate::input::{Input, check_utf8};
use crate::limits::increment_depth;
use crate::{Budget, Error, Result};

const VARINT: u8 = 0;
const FIXED64: u8 = 1;
const DELIMITED: u8 = 2;
const START_GROUP: u8 = 3;
const END_GROUP: u8 = 4;
const FIXED32: u8 = 5;

/// A compiled Protobuf schema. Messages refer to each other by their index in `messages`.
pub(crate) struct Plan {
    messages: Vec<Message>,
    top_level: Vec<usize>,
}

struct Message {
    name: String,
    /// Sorted by number.
    fields: Vec<Field>,
    required: usize,
    /// The nested messages by message index: first as numbered in the schema's text, and then as in
    /// the descriptor, which counts every map entry.
    nested: [Vec<usize>; 2],
    is_map_entry: bool,
}

/// The message type used for an unknown group.
static UNKNOWN: Message = Message {
    name: String::new(),
    fields: Vec::new(),
    required: 0,
    nested: [Vec::new(), Vec::new()],
    is_map_entry: false,
};

struct Field {
    number: u32,
    wire_type: u8,
    is_packable: bool,
    content: Content,
    /// The field's position among the required fields, if it is required.
    required: Option<usize>,
    name: String,
}

#[derive(Clone, Copy)]
enum Content {
    Opaque,
    String,
    Message(usize),
}

impl Plan {
    pub(crate) fn new(Compiled { file, numbering }: &Compiled) -> Self {
        let descriptors: Vec<_> = file.parent_pool().all_messages().collect();
        let indexes: BTreeMap<_, _> =
            descriptors.iter().map(MessageDescriptor::full_name).zip(0..).collect();
        let index = |message: MessageDescriptor| indexes[message.full_name()];
        let messages = descriptors.iter().map(|message| {
            let mut required = 0..;
            let is_proto2 = message.parent_file().syntax() == Syntax::Proto2;
            let field = |field: FieldDescriptor| {
                let wire_type =
                    if field.is_group() { START_GROUP } else { field.kind().wire_type() as u8 };
                Field {
                    number: field.number(),
                    wire_type,
                    is_packable: field.is_list() && matches!(wire_type, VARINT | FIXED64 | FIXED32),
                    content: match field.kind() {
                        Kind::String => Content::String,
                        Kind::Message(message) => Content::Message(index(message)),
                        _ => Content::Opaque,
                    },
                    required: if is_proto2 && field.is_required() { required.next() } else { None },
                    name: field.name().to_owned(),
                }
            };
            let mut fields: Vec<_> = message.fields().map(field).collect();
            fields.sort_by_key(|it| it.number);
            let nested = [
                numbering.children(message).map(index).collect(),
                message.child_messages().map(index).collect(),
            ];
            Message {
                name: message.full_name().to_owned(),
                fields,
                required: required.start,
                nested,
                is_map_entry: message.is_map_entry(),
            }
        });
        Self { messages: messages.collect(), top_level: file.messages().map(index).collect() }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.messages
            .iter()
            .map(|it| size_of::<Message>() + it.name.len() + size_of_val(&*it.fields))
            .sum()
    }

    /// Validates a payload, and returns the name of its message and its data.
    pub(crate) fn validate<'a>(
        &self,
        payload: Payload<'a>,
        budget: &mut Budget,
    ) -> Result<(&str, &'a [u8])> {
        let in_text = self.select(payload, 0);
        let error = match in_text {
            Some((message, data)) => match self.message(message, &mut Input(data), None, 0, budget)
            {
                Ok(()) => return Ok((&message.name, data)),
                Err(error) => error,
            },
            None => Error::new("the message indexes do not name a message of the schema"),
        };
        // The producer may have counted the entries of map fields.
        let in_descriptor = self.select(payload, 1).filter(|(message, _)| {
            !message.is_map_entry && in_text.is_none_or(|(first, _)| first.name != message.name)
        });
        let Some((message, data)) = in_descriptor else { return Err(error) };
        match self.message(message, &mut Input(data), None, 0, budget) {
            Ok(()) => Ok((&message.name, data)),
            Err(other) => Err(if in_text.is_some() { error } else { other }),
        }
    }

    /// Returns the name of the message that the indexes select if map entries are counted, provided
    /// that the payload is valid as that message.
    pub(super) fn name_by_descriptor_numbering(
        &self,
        payload: Payload<'_>,
        budget: &mut Budget,
    ) -> Option<&str> {
        let (message, data) = self.select(payload, 1).filter(|it| !it.0.is_map_entry)?;
        self.message(message, &mut Input(data), None, 0, budget)
            .ok()
            .map(|()| message.name.as_str())
    }

    /// Follows the payload's message indexes, and returns the selected message and its data. An
    /// empty list means the first message. `numbering` is an index into [`Message::nested`].
    #[inline]
    fn select<'a>(&self, payload: Payload<'a>, numbering: usize) -> Option<(&Message, &'a [u8])> {
        let mut indexes = Input(payload.indexes.unwrap_or(payload.data));
        let (mut scope, mut selected) = (&self.top_level, *self.top_level.first()?);
        for _ in 0..indexes.size().ok()? {
            selected = *scope.get(indexes.size().ok()?)?;
            scope = &self.messages[selected].nested[numbering];
        }
        let data = if payload.indexes.is_some() { payload.data } else { indexes.0 };
        Some((&self.messages[selected], data))
    }

    /// Reads to the end of the input, or to the end tag of `group`.
    fn message(
        &self,
        message: &Message,
        input: &mut Input<'_>,
        group: Option<u32>,
        depth: usize,
        budget: &mut Budget,
    ) -> Result {
        let depth = increment_depth(depth)?;
        // Only a message with more than 64 required fields allocates.
        let (mut inline_bits, mut heap_bits) = ([0u64], Vec::new());
        let present = if message.required <= 64 {
            &mut inline_bits[..]
        } else {
            heap_bits.resize(message.required.div_ceil(64), 0);
            &mut heap_bits[..]
        };
        while group.is_some() || !input.0.is_empty() {
            budget.spend(1)?;
            let tag = input.varint()?;
            ensure!((8..1 << 32).contains(&tag), "invalid field number {}", tag >> 3);
            let (number, wire_type) = ((tag >> 3) as u32, tag as u8 & 7);
            if wire_type == END_GROUP && group == Some(number) {
                break;
            }
            let Some(field) = message.field(number) else {
                self.value(Content::Opaque, (number, wire_type), input, depth, budget)
                    .map_err(|error| error.at(&format!("#{number}")))?;
                continue;
            };
            if wire_type == field.wire_type {
                self.value(field.content, (number, wire_type), input, depth, budget)
            } else {
                packed(field, wire_type, input, budget)
            }
            .map_err(|error| error.at(&field.name))?;
            if let Some(position) = field.required {
                present[position / 64] |= 1 << (position % 64);
            }
        }
        if message.required > 0 {
            budget.spend(message.fields.len())?;
            let is_missing = |position: usize| present[position / 64] & (1 << (position % 64)) == 0;
            if let Some(field) =
                message.fields.iter().find(|it| it.required.is_some_and(is_missing))
            {
                return Err(Error::new("the required field is missing").at(&field.name));
            }
        }
        Ok(())
    }

    #[inline(always)]
    fn value(
        &self,
        content: Content,
        (number, wire_type): (u32, u8),
        input: &mut Input<'_>,
        depth: usize,
        budget: &mut Budget,
    ) -> Result {
        match (wire_type, content) {
            (DELIMITED, Content::Opaque) => delimited(input).map(drop),
            (DELIMITED, Content::String) => check_utf8(delimited(input)?),
            (DELIMITED, Content::Message(index)) => self.message(
                &self.messages[index],
                &mut Input(delimited(input)?),
                None,
                depth,
                budget,
            ),
            (START_GROUP, Content::Message(index)) => {
                self.message(&self.messages[index], input, Some(number), depth, budget)
            }
            (START_GROUP, _) => self.message(&UNKNOWN, input, Some(number), depth, budget),
            _ => scalar(wire_type, input),
        }
    }
}

impl Message {
    #[inline]
    fn field(&self, number: u32) -> Option<&Field> {
        // Fields are usually numbered from 1 without gaps.
        let direct = self.fields.get(number as usize - 1).filter(|it| it.number == number);
        direct.or_else(|| {
            self.fields.get(self.fields.binary_search_by_key(&number, |it| it.number).ok()?)
        })
    }
}

fn packed(field: &Field, wire_type: u8, input: &mut Input<'_>, budget: &mut Budget) -> Result {
    ensure!(
        wire_type == DELIMITED && field.is_packable,
        "expected wire type {}, found {wire_type}",
        field.wire_type
    );
    let mut items = Input(delimited(input)?);
    while !items.0.is_empty() {
        budget.spend(1)?;
        scalar(field.wire_type, &mut items)?;
    }
    Ok(())
}

#[inline]
fn scalar(wire_type: u8, input: &mut Input<'_>) -> Result {
    match wire_type {
        VARINT => input.varint().map(drop),
        FIXED64 => input.take(8).map(drop),
        FIXED32 => input.take(4).map(drop),
        _ => bail!("unexpected wire type {wire_type}"),
    }
}

#[inline]
fn delimited<'a>(input: &mut Input<'a>) -> Result<&'a [u8]> {
    let length = input.varint()?;
    input.take(length as usize)
}
