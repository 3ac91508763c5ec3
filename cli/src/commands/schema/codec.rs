//! The flags with which `klamm produce` and `klamm consume` encode and decode records.

use std::path::PathBuf;

use client::{Admin, ConsumedRecord};
use records::codec::{self, Decoded, Encoder, LocalSchema, Part, SchemaChoice};

use super::file;
use crate::failure::Failure;
use crate::output;

const HEADING: &str = "Schemas";

#[derive(Debug, clap::Args)]
#[command(next_help_heading = HEADING, group = clap::ArgGroup::new("value_schema").args(["encode", "schema"]))]
pub(crate) struct EncodeArgs {
    /// Encode JSON values with the declared or latest schema of a subject [default subject: the topic's, or TOPIC-value]
    #[arg(long, value_name = "SUBJECT", num_args = 0..=1, require_equals = true, default_missing_value = "")]
    encode: Option<String>,
    /// Encode JSON keys in the same way [default subject: the topic's, or TOPIC-key]
    #[arg(long, value_name = "SUBJECT", num_args = 0..=1, require_equals = true, default_missing_value = "")]
    encode_key: Option<String>,
    /// Encode JSON values with this .avsc or .proto file, without a registry and a schema id
    #[arg(long, value_name = "FILE")]
    schema: Option<PathBuf>,
    /// Encode JSON keys in the same way
    #[arg(long, value_name = "FILE", conflicts_with = "encode_key")]
    key_schema: Option<PathBuf>,
    /// Protobuf message of the values [default: the first of a subject, or the only one of a file]
    #[arg(long, value_name = "NAME", requires = "value_schema")]
    message: Option<String>,
    /// Protobuf message of the keys
    #[arg(long, value_name = "NAME", requires = "key_schema")]
    key_message: Option<String>,
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = HEADING)]
pub(crate) struct DecodeArgs {
    /// Decode values to JSON with their registered schemas
    #[arg(long)]
    decode: bool,
    /// Decode keys in the same way
    #[arg(long)]
    decode_key: bool,
    /// Decode values to JSON with this .avsc or .proto file, without a registry
    #[arg(long, value_name = "FILE")]
    schema: Option<PathBuf>,
    /// Decode keys in the same way
    #[arg(long, value_name = "FILE")]
    key_schema: Option<PathBuf>,
    /// Protobuf message of the values, if the file has several
    #[arg(long, value_name = "NAME", requires = "schema")]
    message: Option<String>,
    /// Protobuf message of the keys
    #[arg(long, value_name = "NAME", requires = "key_schema")]
    key_message: Option<String>,
}

/// Reads the schema files of keys and values.
fn local_schemas(
    files: [&Option<PathBuf>; 2],
    messages: [&Option<String>; 2],
) -> Result<[Option<LocalSchema>; 2], Failure> {
    let [key, value] =
        [(Part::Key, "--key-message"), (Part::Value, "--message")].map(|(part, flag)| {
            let message = messages[part as usize].as_deref();
            files[part as usize].as_ref().map(|path| file::load(path, message, flag)).transpose()
        });
    Ok([key?, value?])
}

impl EncodeArgs {
    pub(crate) async fn encoder(&self, admin: &Admin, topic: &str) -> Result<Encoder, Failure> {
        let choose = |subject: String| {
            if subject.is_empty() { SchemaChoice::Topic } else { SchemaChoice::Subject(subject) }
        };
        let choices = [&self.encode_key, &self.encode].map(|it| it.clone().map(choose));
        let mut encoder = Encoder::new(admin, topic, choices, [None, self.message.clone()]).await?;
        let local =
            local_schemas([&self.key_schema, &self.schema], [&self.key_message, &self.message])?;
        for (part, schema) in Part::ALL.into_iter().zip(local) {
            if let Some(schema) = schema {
                encoder.set_local(part, schema);
            }
        }
        if let Some(message) = &self.message
            && encoder.is_message_ambiguous()
        {
            output::warning(format_args!(
                "only Java consumers will read these records as {message}, because a map field precedes \
                 it in the schema; declare nested messages before map fields"
            ));
        }
        Ok(encoder)
    }
}

/// How keys or values are decoded.
enum Method {
    None,
    Registry,
    File(Box<LocalSchema>),
}

pub(crate) struct Decoder {
    decoder: codec::Decoder,
    /// For keys and for values.
    methods: [Method; 2],
}

impl Decoder {
    pub(crate) fn new(args: &DecodeArgs, admin: &Admin) -> Result<Self, Failure> {
        let [key, value] =
            local_schemas([&args.key_schema, &args.schema], [&args.key_message, &args.message])?;
        let methods = [(key, args.decode_key), (value, args.decode)].map(|choice| match choice {
            (Some(schema), _) => Method::File(Box::new(schema)),
            (None, true) => Method::Registry,
            (None, false) => Method::None,
        });
        Ok(Self { decoder: codec::Decoder::new(admin.clone()), methods })
    }

    /// Whether a part is decoded.
    pub(crate) fn decodes(&self, part: Part) -> bool {
        !matches!(self.methods[part as usize], Method::None)
    }

    /// Decodes a record. Data that cannot be decoded is left unchanged, with a warning. Fails only
    /// if the registry does.
    pub(crate) async fn decode(
        &mut self,
        mut record: ConsumedRecord,
    ) -> Result<ConsumedRecord, records::Error> {
        for part in Part::ALL {
            let decoded = match (&self.methods[part as usize], part.of(&record)) {
                (Method::None, _) | (_, None) => continue,
                (Method::Registry, _) => self.decoder.decode(&record, part).await?,
                (Method::File(schema), Some(data)) => schema
                    .decode(data)
                    .map_or_else(Decoded::Failed, |json| Decoded::Json { json, message: None }),
            };
            match (decoded, part) {
                (Decoded::Unchanged, _) => {}
                (Decoded::Json { json, .. }, Part::Key) => record.key = Some(json.into()),
                (Decoded::Json { json, .. }, Part::Value) => record.value = Some(json.into()),
                (Decoded::Failed(error), _) => {
                    let ConsumedRecord { topic, partition, offset, .. } = &record;
                    output::warning(format_args!(
                        "{topic}-{partition}, offset {offset}: cannot decode the {}: {error}",
                        part.name()
                    ));
                }
            }
        }
        Ok(record)
    }
}
