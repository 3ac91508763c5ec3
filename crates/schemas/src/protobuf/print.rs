//! Prints a descriptor as source text. Some serializers register descriptors, and others can read
//! only text.

use std::collections::{BTreeSet, VecDeque};

use prost_reflect::prost::Message;
use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind,
    MessageDescriptor, Syntax, Value,
};

use super::placeholder;

/// How to order declarations, and how to print map entries (the messages that `map` fields imply).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Style {
    Plain,
    /// Imports and fields are in sorted order. Messages never are, because records refer to them by
    /// position.
    Sorted,
    /// Prints a map as a repeated field and an explicit entry message, so that the text has the
    /// same message indexes as the descriptor.
    DeclaredEntries,
    /// Prints nested messages before the fields, with an empty placeholder message for each map
    /// entry among them.
    Placeholders,
    /// Prints nested messages before the fields, so that the output does not depend on where a map
    /// field was declared among them.
    MessagesFirst,
    /// Both `Sorted` and `MessagesFirst`, and also sorts enum values, extensions and ranges, as
    /// Confluent's normalization does.
    Normalized,
}

pub(crate) fn print(file: &FileDescriptor, style: Style) -> String {
    print_with(file, style, false)
}

/// Prints what Confluent's Java library keeps of the order of declarations. It puts oneofs after
/// the other fields and public imports last, groups extensions, and drops the options of oneofs.
pub(super) fn print_as_java(file: &FileDescriptor, style: Style) -> String {
    print_with(file, style, true)
}

fn print_with(file: &FileDescriptor, style: Style, is_java: bool) -> String {
    let sorts = matches!(style, Style::Sorted | Style::Normalized);
    let is_proto3 = file.syntax() == Syntax::Proto3;
    let mut out = Printer { text: String::new(), indent: 0, is_proto3, is_java, style };
    out.line(&format!("syntax = \"proto{}\";", if is_proto3 { 3 } else { 2 }));
    if !file.package_name().is_empty() {
        out.line(&format!("package {};", file.package_name()));
    }
    let proto = file.file_descriptor_proto();
    let mut imports: Vec<_> = proto.dependency.iter().zip(0..).collect();
    if sorts {
        imports.sort();
    } else if is_java {
        imports.sort_by_key(|(_, index)| proto.public_dependency.contains(index));
    }
    for (name, index) in imports {
        let modifier = if proto.public_dependency.contains(&index) { "public " } else { "" };
        out.line(&format!("import {modifier}{};", quote(name.as_bytes())));
    }
    out.options(&file.options());
    let mut pending = file.messages().collect();
    out.extensions(file.extensions(), &mut pending);
    pending.iter().for_each(|it| out.message(it));
    file.enums().for_each(|it| out.enumeration(&it));
    for service in file.services() {
        out.block(&format!("service {}", service.name()), &service.options(), |out| {
            for method in service.methods() {
                let [input, output] = [
                    (method.is_client_streaming(), method.input()),
                    (method.is_server_streaming(), method.output()),
                ]
                .map(|(streams, it)| {
                    format!("{}.{}", if streams { "stream " } else { "" }, it.full_name())
                });
                out.block(
                    &format!("rpc {}({input}) returns ({output})", method.name()),
                    &method.options(),
                    |_| {},
                );
            }
        });
    }
    out.text
}

struct Printer {
    text: String,
    indent: usize,
    is_proto3: bool,
    is_java: bool,
    style: Style,
}

/// The messages of the current scope that are not printed yet.
type Pending = VecDeque<MessageDescriptor>;

impl Printer {
    fn line(&mut self, line: &str) {
        self.text += &format!("{}{line}\n", "  ".repeat(self.indent));
    }

    fn block(&mut self, head: &str, options: &DynamicMessage, body: impl FnOnce(&mut Self)) {
        self.line(&format!("{head} {{"));
        self.indent += 1;
        self.options(options);
        body(self);
        self.indent -= 1;
        self.line("}");
    }

    fn options(&mut self, options: &DynamicMessage) {
        assignments(options).iter().for_each(|it| self.line(&format!("option {it};")));
    }

    fn message(&mut self, message: &MessageDescriptor) {
        self.message_as(&format!("message {}", message.name()), message);
    }

    fn message_as(&mut self, head: &str, message: &MessageDescriptor) {
        self.block(head, &message.options(), |out| {
            let mut pending = message.child_messages().collect();
            if matches!(out.style, Style::Placeholders | Style::MessagesFirst | Style::Normalized) {
                pending = out.declare_messages(pending);
            }
            let mut oneofs = BTreeSet::new();
            for field in out.ordered(message.fields()) {
                let proto = field.field_descriptor_proto();
                // The descriptor of an `optional` field has a oneof that the source does not show.
                let oneof = if proto.proto3_optional() { None } else { field.containing_oneof() };
                match oneof {
                    None => {
                        out.declare_earlier(proto, &field.kind(), &mut pending);
                        out.field(proto, &field.kind(), &field.options(), &mut pending);
                    }
                    Some(oneof) if oneofs.insert(proto.oneof_index) => {
                        let mut options = oneof.options();
                        if out.is_java {
                            options.clear();
                        }
                        out.block(&format!("oneof {}", oneof.name()), &options, |out| {
                            for it in out.ordered(oneof.fields()) {
                                out.field(
                                    it.field_descriptor_proto(),
                                    &it.kind(),
                                    &it.options(),
                                    &mut pending,
                                );
                            }
                        });
                    }
                    Some(_) => {}
                }
            }
            out.extensions(message.child_extensions(), &mut pending);
            pending.iter().for_each(|it| out.message(it));
            message.child_enums().for_each(|it| out.enumeration(&it));
            let reserved = message.reserved_ranges().map(|it| ("reserved", it));
            let ranges = reserved.chain(message.extension_ranges().map(|it| ("extensions", it)));
            for (keyword, range) in out.normalized(ranges, |(_, it)| it.start) {
                out.line(&format!("{keyword} {} to {};", range.start, range.end.saturating_sub(1)));
            }
            out.reserved_names(message.reserved_names());
        });
    }

    /// Prints the messages that are not map entries, and returns the entries. There must be no
    /// groups.
    fn declare_messages(&mut self, mut nested: Pending) -> Pending {
        let count = nested.iter().rposition(|it| !it.is_map_entry()).map_or(0, |it| it + 1);
        for message in nested.range(..count) {
            if !message.is_map_entry() {
                self.message(message);
            } else if self.style == Style::Placeholders {
                let name = format!("{}{}", message.name(), placeholder::SUFFIX);
                self.line(&format!(
                    "message {name} {{}} // Keeps the positions of the next messages."
                ));
            }
        }
        nested.retain(MessageDescriptor::is_map_entry);
        nested
    }

    /// Sorts the items if the style is [`Style::Normalized`].
    fn normalized<T, K: Ord>(
        &self,
        items: impl IntoIterator<Item = T>,
        key: impl Fn(&T) -> K,
    ) -> Vec<T> {
        let mut items = Vec::from_iter(items);
        if self.style == Style::Normalized {
            items.sort_by_key(key);
        }
        items
    }

    fn ordered(&self, fields: impl Iterator<Item = FieldDescriptor>) -> Vec<FieldDescriptor> {
        let mut fields: Vec<_> = fields.collect();
        let sorts = matches!(self.style, Style::Sorted | Style::Normalized);
        fields.sort_by_key(|it| (sorts.then(|| it.number()), it.path().last().copied()));
        if self.is_java && !sorts {
            fields.sort_by_key(|it| {
                let proto = it.field_descriptor_proto();
                let oneof = if proto.proto3_optional() { None } else { proto.oneof_index };
                (it.is_group() && oneof.is_none(), oneof, it.is_group())
            });
        }
        fields
    }

    /// Prints the messages that precede the one that a map or group field declares, so that all
    /// keep their positions.
    fn declare_earlier(
        &mut self,
        field: &FieldDescriptorProto,
        kind: &Kind,
        pending: &mut Pending,
    ) {
        if let Some(position) = self.implied_message(field, kind, pending) {
            let (entries, messages): (Vec<_>, Vec<_>) =
                pending.drain(..position).partition(|it| self.implies_entry(it));
            messages.iter().for_each(|it| self.message(it));
            entries.into_iter().for_each(|it| pending.push_front(it));
        }
    }

    fn field(
        &mut self,
        field: &FieldDescriptorProto,
        kind: &Kind,
        options: &DynamicMessage,
        pending: &mut Pending,
    ) {
        let mut options = assignments(options);
        options.extend(field.default_value.as_ref().map(|value| match kind {
            Kind::String => format!("default = {}", quote(value.as_bytes())),
            // A descriptor holds a `bytes` default in escaped form already.
            Kind::Bytes => format!("default = \"{value}\""),
            _ => format!("default = {value}"),
        }));
        let json_name = field
            .json_name
            .as_ref()
            .filter(|it| field.extendee.is_none() && **it != camel_case(field.name()));
        options.extend(json_name.map(|it| format!("json_name = {}", quote(it.as_bytes()))));
        let label = match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional
                if field.proto3_optional() || (!self.is_proto3 && field.oneof_index.is_none()) =>
            {
                "optional "
            }
            Label::Optional => "",
        };
        let (name, tail) = (field.name(), format!("= {}{}", field.number(), bracketed(&options)));
        match self
            .implied_message(field, kind, pending)
            .and_then(|position| pending.remove(position))
        {
            Some(entry) if entry.is_map_entry() => {
                let [key, value] = [entry.map_entry_key_field(), entry.map_entry_value_field()]
                    .map(|it| type_name(&it.kind()));
                self.line(&format!("map<{key}, {value}> {name} {tail};"));
            }
            Some(group) => {
                self.message_as(&format!("{label}group {} {tail}", group.name()), &group);
            }
            None => self.line(&format!("{label}{} {name} {tail};", type_name(kind))),
        }
    }

    fn extensions(
        &mut self,
        extensions: impl Iterator<Item = ExtensionDescriptor>,
        pending: &mut Pending,
    ) {
        let mut extensions = self.normalized(extensions, ExtensionDescriptor::number);
        if self.is_java {
            extensions.sort_by_cached_key(|it| it.containing_message().full_name().to_owned());
        }
        for it in extensions {
            self.declare_earlier(it.field_descriptor_proto(), &it.kind(), pending);
            self.line(&format!("extend .{} {{", it.containing_message().full_name()));
            self.indent += 1;
            self.field(it.field_descriptor_proto(), &it.kind(), &it.options(), pending);
            self.indent -= 1;
            self.line("}");
        }
    }

    fn enumeration(&mut self, it: &EnumDescriptor) {
        self.block(&format!("enum {}", it.name()), &it.options(), |out| {
            let mut values: Vec<_> = it.values().collect();
            values.sort_by_key(|value| value.path().last().copied());
            for value in out.normalized(values, |it| (it.number(), it.name().to_owned())) {
                out.line(&format!(
                    "{} = {}{};",
                    value.name(),
                    value.number(),
                    bracketed(&assignments(&value.options()))
                ));
            }
            for range in out.normalized(it.reserved_ranges(), |it| *it.start()) {
                out.line(&format!("reserved {} to {};", range.start(), range.end()));
            }
            out.reserved_names(it.reserved_names());
        });
    }

    fn reserved_names<'a>(&mut self, names: impl Iterator<Item = &'a str>) {
        for name in self.normalized(names, |it| *it) {
            self.line(&format!("reserved {};", quote(name.as_bytes())));
        }
    }

    /// The position of the message that a map or group field declares.
    fn implied_message(
        &self,
        field: &FieldDescriptorProto,
        kind: &Kind,
        pending: &Pending,
    ) -> Option<usize> {
        let message = kind
            .as_message()
            .filter(|it| self.implies_entry(it) || field.r#type() == Type::Group)?;
        pending.iter().position(|it| it == message)
    }

    fn implies_entry(&self, message: &MessageDescriptor) -> bool {
        message.is_map_entry() && self.style != Style::DeclaredEntries
    }
}

pub(super) fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(it) => format!(".{}", it.full_name()),
        Kind::Enum(it) => format!(".{}", it.full_name()),
        scalar => format!("{scalar:?}"),
    }
}

/// Returns `NAME = VALUE` for each option.
fn assignments(options: &DynamicMessage) -> Vec<String> {
    members(options, ['(', ')'], " = ")
}

fn members(message: &DynamicMessage, [open, close]: [char; 2], separator: &str) -> Vec<String> {
    let fields = message.fields().map(|(it, value)| (it.name().to_owned(), it.kind(), value));
    let extensions = message
        .extensions()
        .map(|(it, value)| (format!("{open}{}{close}", it.full_name()), it.kind(), value));
    let assignments = fields.chain(extensions).flat_map(|(name, kind, value)| {
        literals(value, &kind).into_iter().map(move |it| format!("{name}{separator}{it}"))
    });
    assignments.collect()
}

/// A value in text format, or each element of a list or map.
fn literals(value: &Value, kind: &Kind) -> Vec<String> {
    vec![match (value, kind) {
        (Value::List(items), _) => return items.iter().flat_map(|it| literals(it, kind)).collect(),
        (Value::Map(map), Kind::Message(entry)) => {
            let kind = entry.map_entry_value_field().kind();
            let entries = map.iter().map(|(key, value)| {
                format!(
                    "{{ key: {} value: {} }}",
                    Value::from(key.clone()),
                    literals(value, &kind).concat()
                )
            });
            return entries.collect::<BTreeSet<_>>().into_iter().collect();
        }
        (Value::Message(message), _) => {
            format!("{{ {} }}", members(message, ['[', ']'], ": ").join(" "))
        }
        (Value::EnumNumber(number), Kind::Enum(it)) => {
            it.get_value(*number).map_or(number.to_string(), |it| it.name().to_owned())
        }
        (Value::String(text), _) => quote(text.as_bytes()),
        (scalar, _) => scalar.to_string(),
    }]
}

fn bracketed(options: &[String]) -> String {
    if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) }
}

fn quote(bytes: &[u8]) -> String {
    format!("\"{}\"", bytes.escape_ascii())
}

/// The default JSON name of a field.
fn camel_case(name: &str) -> String {
    let previous = [' '].into_iter().chain(name.chars());
    let letters = name.chars().zip(previous).filter(|(it, _)| *it != '_');
    letters
        .map(|(it, previous)| if previous == '_' { it.to_ascii_uppercase() } else { it })
        .collect()
}
