//! A parsed schema of any format.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::{Deserialize, Serialize};

use crate::error::{bail, ensure};
use crate::framing::{Payload, prefix};
use crate::limits::{REFERENCES_MAX, RESOLVED_BYTES_MAX, SCHEMA_BYTES_MAX, parse_json};
use crate::protobuf::{Compiled, Style};
use crate::{Budget, Error, Result, avro, json, protobuf};

/// Maximum number of steps for comparing two schemas, or converting one record.
const STEPS_MAX: usize = 2_000_000;

/// A schema language.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Format {
    /// Apache Avro.
    #[default]
    Avro,
    /// Protocol Buffers, with proto2 or proto3 syntax.
    Protobuf,
    /// JSON Schema, drafts 4 to 2020-12.
    Json,
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// The name and text of a referenced schema.
pub type Dependency<'a> = (&'a str, &'a str);

/// A schema with its references resolved.
pub struct Schema {
    /// The text that the registry stores and returns.
    pub(crate) text: String,
    /// The canonical text, which is equal for schemas that differ only in layout.
    pub(crate) canonical: String,
    /// The normalized text, which also ignores the order of declarations where it has no meaning.
    pub(crate) normalized: String,
    descriptor: Option<Compiled>,
    validator: Validator,
}

/// The part of a schema that checks payloads.
pub struct Validator {
    plan: Plan,
    source_bytes: usize,
}

/// A compiled schema of any format.
enum Plan {
    Avro(avro::Plan),
    Protobuf(protobuf::Plan),
    Json(Box<json::Plan>),
}

impl Schema {
    /// Parses a schema. Each of `dependencies` must come after the schemas that it references.
    /// Protobuf may also be a base64-encoded `FileDescriptorProto`.
    ///
    /// # Errors
    /// If the schema is invalid or exceeds a limit.
    pub fn parse(format: Format, text: &str, dependencies: &[Dependency<'_>]) -> Result<Self> {
        // Report a panic in one of the third-party parsers as an invalid schema.
        catch_unwind(AssertUnwindSafe(|| Self::build(format, text, dependencies)))
            .unwrap_or_else(|_| Err(Error::new("the parser failed")))
    }

    fn build(format: Format, text: &str, dependencies: &[Dependency<'_>]) -> Result<Self> {
        // Helm and HTTP clients embed a file's text as it is.
        let text = text.trim_start_matches('\u{feff}');
        ensure!(!text.trim().is_empty(), "the schema is empty");
        check_size(text, dependencies)?;
        let (plan, descriptor, [text, canonical, normalized]) = match format {
            Format::Avro => {
                let (plan, text) = avro::parse(text, dependencies)?;
                (Plan::Avro(plan), None, [text.clone(), text.clone(), text])
            }
            Format::Protobuf => {
                let (compiled, text) = protobuf::parse(text, dependencies)?;
                let print = |style| protobuf::print(&compiled.file, style);
                let texts = [text, print(Style::Plain), print(Style::Sorted)];
                (Plan::Protobuf(protobuf::Plan::new(&compiled)), Some(compiled), texts)
            }
            Format::Json => {
                let document = parse_json(text.as_bytes())?;
                let (plan, text) =
                    (json::Plan::new(&document, dependencies)?, json::minify(text.as_bytes()));
                (Plan::Json(Box::new(plan)), None, [text.clone(), text, document.to_string()])
            }
        };
        // The stored text is parsed again later, and may be longer than the input.
        let source_bytes = check_size(&text, dependencies)?;
        Ok(Self {
            text,
            canonical,
            normalized,
            descriptor,
            validator: Validator { plan, source_bytes },
        })
    }

    /// Checks that a consumer with this schema can read everything written with `writer`.
    ///
    /// # Errors
    /// The first incompatibility.
    pub fn can_read(&self, writer: &Self) -> Result {
        self.can_read_within(writer, &mut Budget::new(STEPS_MAX))
    }

    pub(crate) fn can_read_within(&self, writer: &Self, budget: &mut Budget) -> Result {
        if let (Some(reader), Some(writer)) = (&self.descriptor, &writer.descriptor) {
            return protobuf::can_read(&reader.file, &writer.file);
        }
        match (&self.validator.plan, &writer.validator.plan) {
            (Plan::Avro(reader), Plan::Avro(writer)) => avro::can_read(reader, writer, budget),
            (Plan::Json(reader), Plan::Json(writer)) => reader.can_read(writer, budget),
            _ => bail!("the schemas have different formats"),
        }
    }

    /// Converts JSON to a key or value with the prefix for `id`. `message` selects a Protobuf
    /// message other than the first.
    ///
    /// # Errors
    /// When the JSON does not match the schema.
    pub fn encode(&self, id: i32, message: Option<&str>, json: &[u8]) -> Result<Vec<u8>> {
        let mut out = prefix(id);
        let start = out.len();
        match (&self.descriptor, &self.validator.plan) {
            (Some(file), _) => protobuf::encode(file, message, &parse_json(json)?, &mut out)?,
            _ if message.is_some() => bail!("only Protobuf schemas have messages"),
            (_, Plan::Avro(plan)) => {
                plan.encode(&parse_json(json)?, &mut out, &mut Budget::new(STEPS_MAX))?;
            }
            _ => out.extend(json),
        }
        self.validator
            .validate(Payload { indexes: None, data: &out[start..] }, &mut Budget::for_record())?;
        Ok(out)
    }

    /// Converts a payload to one line of JSON.
    ///
    /// # Errors
    /// When it does not match the schema, or is too large.
    pub fn decode(&self, payload: Payload<'_>) -> Result<String> {
        Ok(self.decode_with_message(payload)?.0)
    }

    /// Like [`Self::decode`]. Also returns the Protobuf message, unless it is the first of the schema.
    ///
    /// # Errors
    /// The errors of [`Self::decode`].
    pub fn decode_with_message(&self, payload: Payload<'_>) -> Result<(String, Option<String>)> {
        let budget = &mut Budget::new(STEPS_MAX);
        match &self.validator.plan {
            Plan::Avro(plan) => Ok((plan.decode(payload.data, budget)?, None)),
            Plan::Protobuf(plan) => {
                let file = &self.descriptor.as_ref().expect("it is a Protobuf schema").file;
                protobuf::decode(file, plan, payload, budget)
            }
            Plan::Json(_) => parse_json(payload.data).map(|_| (json::minify(payload.data), None)),
        }
    }

    /// Like [`Self::encode`], without a schema id and message indexes.
    ///
    /// # Errors
    /// The errors of [`Self::encode`].
    pub fn encode_unframed(&self, message: Option<&str>, json: &[u8]) -> Result<Vec<u8>> {
        let frame_bytes = prefix(0).len() + self.message_indexes(message)?.len();
        Ok(self.encode(0, message, json)?.split_off(frame_bytes))
    }

    /// The reverse of [`Self::encode_unframed`].
    ///
    /// # Errors
    /// The errors of [`Self::decode`].
    pub fn decode_unframed(&self, message: Option<&str>, data: &[u8]) -> Result<String> {
        self.decode(Payload { indexes: Some(&self.message_indexes(message)?), data })
    }

    fn message_indexes(&self, message: Option<&str>) -> Result<Vec<u8>> {
        self.descriptor.as_ref().map_or(Ok(Vec::new()), |it| protobuf::message_indexes(it, message))
    }

    /// Checks that the schema has this Protobuf message. Without a name, it must have only one at its top level.
    ///
    /// # Errors
    /// If it does not. The error lists the messages.
    pub fn check_message(&self, message: Option<&str>) -> Result {
        let Some(compiled) = &self.descriptor else {
            ensure!(message.is_none(), "only Protobuf schemas have messages");
            return Ok(());
        };
        let names: Vec<_> = compiled.file.messages().map(|it| it.name().to_owned()).collect();
        let listed = names.join(", ");
        ensure!(message.is_some() || names.len() < 2, "the schema has several messages: {listed}");
        match self.message_indexes(message) {
            Err(error) if !names.is_empty() => bail!("{error}, only {listed}"),
            found => found.map(drop),
        }
    }

    /// Makes Avro decimals a string of bytes in JSON, as in Avro's own JSON encoding.
    pub fn treat_decimals_as_bytes(&mut self) {
        if let Plan::Avro(plan) = &mut self.validator.plan {
            plan.treat_decimals_as_bytes();
        }
    }

    /// Returns the files that the text of a Protobuf schema imports.
    pub fn imported_files(text: &str) -> Vec<String> {
        catch_unwind(|| protobuf::imported_files(text)).unwrap_or_default()
    }

    /// Drops everything that validation does not need.
    pub fn into_validator(self) -> Validator {
        self.validator
    }

    /// Checks Avro's namespaces, sort orders and default values. Imports skip this, because other
    /// registries do.
    pub(crate) fn check_strictly(&self) -> Result {
        let Plan::Avro(plan) = &self.validator.plan else { return Ok(()) };
        plan.defect.clone().map_or(Ok(()), Err)?;
        plan.check_defaults(&mut Budget::new(STEPS_MAX))
    }

    /// The base64-encoded descriptor of a Protobuf schema.
    pub(crate) fn serialized(&self) -> Result<Option<String>> {
        self.descriptor.as_ref().map(|it| protobuf::serialize(&it.file)).transpose()
    }

    /// Returns the name and message index of each Protobuf message that follows a declared map
    /// entry. The canonical text does not show these indexes.
    pub(crate) fn indexes_after_map_entries(&self) -> Vec<(String, usize)> {
        self.descriptor.as_ref().map(Compiled::indexes_after_map_entries).unwrap_or_default()
    }

    /// Returns the [`Compiled::java_forms`] of a Protobuf schema, with its imported types.
    pub(crate) fn resolved_forms(&self) -> Option<[String; 3]> {
        let compiled = self.descriptor.as_ref()?;
        let imports = protobuf::describe_imports(&compiled.file);
        Some(compiled.java_forms().map(|it| format!("{imports}{it}")))
    }

    /// Whether Java and other clients give this Protobuf message different message indexes.
    pub fn has_ambiguous_message_index(&self, message: &str) -> bool {
        self.descriptor
            .as_ref()
            .is_some_and(|it| protobuf::has_ambiguous_message_index(it, message))
    }

    /// Whether this Protobuf schema's message indexes depend on whether map entries are counted.
    pub(crate) fn indexes_depend_on_map_entries(&self) -> bool {
        self.descriptor.as_ref().is_some_and(|it| protobuf::indexes_depend_on_map_entries(&it.file))
    }

    /// Whether this Protobuf schema has its map fields where Java and Go print them.
    pub(crate) fn has_maps_first(&self) -> bool {
        self.descriptor.as_ref().is_some_and(|it| protobuf::has_maps_first(&it.file))
    }

    pub(crate) fn source_bytes(&self) -> usize {
        self.validator.source_bytes
    }
}

fn check_size(text: &str, dependencies: &[Dependency<'_>]) -> Result<usize> {
    let total = text.len() + dependencies.iter().map(|(_, text)| text.len()).sum::<usize>();
    ensure!(text.len() <= SCHEMA_BYTES_MAX, "the schema is larger than {SCHEMA_BYTES_MAX} bytes");
    ensure!(dependencies.len() <= REFERENCES_MAX, "more than {REFERENCES_MAX} references");
    ensure!(
        total <= RESOLVED_BYTES_MAX,
        "the schema and its references are larger than {RESOLVED_BYTES_MAX} bytes"
    );
    Ok(total)
}

impl Validator {
    /// Checks a payload. Valid Avro and Protobuf payloads are not decoded into memory.
    ///
    /// # Errors
    /// The first violation.
    pub fn validate(&self, payload: Payload<'_>, budget: &mut Budget) -> Result {
        match &self.plan {
            Plan::Avro(plan) => plan.validate(payload.data, budget),
            Plan::Protobuf(plan) => plan.validate(payload, budget).map(drop),
            Plan::Json(plan) => plan.validate(payload.data, budget),
        }
    }

    /// Whether this is a JSON Schema with a `default`, which rejects the data only because properties are missing.
    pub(crate) fn may_lack_only_defaults(&self, data: &[u8], budget: &mut Budget) -> bool {
        matches!(&self.plan, Plan::Json(plan) if plan.may_lack_only_defaults(data, budget))
    }

    /// Whether both are JSON Schemas, and this one can read the data of `writer`. The comparison is
    /// added to `budget` as overhead.
    pub(crate) fn can_read_json(&self, writer: &Self, budget: &mut Budget) -> bool {
        let (Plan::Json(reader), Plan::Json(writer)) = (&self.plan, &writer.plan) else {
            return false;
        };
        let mut steps = Budget::new(STEPS_MAX);
        let result = reader.can_read(writer, &mut steps);
        budget.add_overhead(steps.used());
        result.is_ok()
    }

    /// Estimates the validator's size in memory.
    pub fn memory_bytes(&self) -> usize {
        match &self.plan {
            Plan::Avro(plan) => 2 * self.source_bytes + plan.memory_bytes(),
            Plan::Protobuf(plan) => self.source_bytes + plan.memory_bytes(),
            Plan::Json(plan) => 8 * self.source_bytes + plan.memory_bytes(),
        }
    }
}
