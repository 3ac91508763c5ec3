//! Converts records between JSON and their registered schemas, for `klamm produce` and `klamm consume`.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use client::admin::ConfigResource;
use client::admin::schemas::escape;
use client::{Admin, Cluster, ConsumedRecord, ProducerRecord};
use schemas::Schema;
use schemas::framing::{self, KEY_HEADER, SchemaId, VALUE_HEADER};
use serde_json::Value;

use super::{get, items, text, versions_path};
use crate::failure::Failure;
use crate::output;

/// The cache is emptied at this many schemas.
const MAX_CACHED_SCHEMAS: usize = 1000;

#[derive(Debug, clap::Args)]
pub(crate) struct EncodeArgs {
    /// Encode JSON values with the latest schema of a subject [default subject: the topic's, or TOPIC-value]
    #[arg(long, value_name = "SUBJECT", num_args = 0..=1, require_equals = true, default_missing_value = "")]
    encode: Option<String>,
    /// Encode JSON keys in the same way [default subject: the topic's, or TOPIC-key]
    #[arg(long, value_name = "SUBJECT", num_args = 0..=1, require_equals = true, default_missing_value = "")]
    encode_key: Option<String>,
    /// Protobuf message of the values [default: the first in the schema]
    #[arg(long, value_name = "NAME", requires = "encode")]
    message: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DecodeArgs {
    /// Decode values to JSON with their registered schemas
    #[arg(long)]
    decode: bool,
    /// Decode keys in the same way
    #[arg(long)]
    decode_key: bool,
}

pub(crate) struct Encoder {
    /// The id and schema for keys and for values.
    schemas: [Option<(i32, Schema)>; 2],
    /// Whether keys and values are JSON without a prefix.
    are_plain: [bool; 2],
    message: Option<String>,
    records: u64,
}

impl Encoder {
    pub(crate) async fn new(
        args: &EncodeArgs,
        cluster: &Cluster,
        topic: &str,
    ) -> Result<Self, Failure> {
        let (admin, mut schemas) = (Admin::new(cluster.clone()), [None, None]);
        let subjects = [&args.encode_key, &args.encode];
        let settings = match subjects {
            [None, None] => None,
            _ => Some(validation(&admin, topic).await),
        };
        for ((slot, subject), setting) in
            schemas.iter_mut().zip(subjects).zip(settings.iter().flatten())
        {
            let Some(subject) = subject else { continue };
            let subject = if subject.is_empty() { &setting.subject } else { subject };
            let response = get(&admin, &format!("{}/latest", versions_path(subject))).await?;
            if !response["ruleSet"].is_null() {
                return Err(Failure::new(format!(
                    "subject {subject} has rules, which only serializers execute"
                ))
                .hint("produce with one of Confluent's serializers"));
            }
            *slot = Some((
                serde_json::from_value(response["id"].clone()).map_err(Failure::new)?,
                load(&admin, &response).await?,
            ));
        }
        if let (Some((_, schema)), Some(message)) = (&schemas[1], &args.message)
            && schema.has_ambiguous_message_index(message)
        {
            output::warning(format_args!(
                "only Java consumers will read these records as {message}, because a map field precedes \
                 it in the schema; declare nested messages before map fields"
            ));
        }
        let are_plain = settings.map_or([false; 2], |it| it.map(|it| it.is_plain));
        Ok(Self { schemas, are_plain, message: args.message.clone(), records: 0 })
    }

    /// Whether the record is a blank line among JSON values.
    pub(crate) fn skips(&self, key: Option<&[u8]>, value: Option<&[u8]>) -> bool {
        self.schemas[1].is_some()
            && key.is_none()
            && value.is_some_and(|it| it.trim_ascii().is_empty())
    }

    pub(crate) fn encode(&mut self, mut record: ProducerRecord) -> Result<ProducerRecord, Failure> {
        self.records += 1;
        let parts = [
            ("key", KEY_HEADER, &mut record.key, None),
            ("value", VALUE_HEADER, &mut record.value, self.message.as_deref()),
        ];
        for ((schema, is_plain), (part, header, data, message)) in
            self.schemas.iter().zip(self.are_plain).zip(parts)
        {
            if let (Some((id, schema)), Some(data)) = (schema, data) {
                let encode_error = |error| {
                    Failure::new(format!(
                        "cannot encode the {part} of record {}: {error}",
                        self.records
                    ))
                };
                let encoded = schema.encode(*id, message, data).map_err(encode_error)?;
                if !is_plain {
                    *data = encoded.into();
                }
                // A header that was copied from another record would override the new prefix.
                record.headers.retain(|(name, _)| name != header);
            }
        }
        Ok(record)
    }
}

pub(crate) struct Decoder {
    admin: Admin,
    /// Whether keys and values are decoded.
    parts: [bool; 2],
    /// By subject and id. `None` for an id that the registry lacks.
    schemas: BTreeMap<(String, SchemaId), Option<Schema>>,
    /// By topic, for keys and for values.
    validations: BTreeMap<String, [Validation; 2]>,
}

impl Decoder {
    pub(crate) fn new(args: &DecodeArgs, cluster: &Cluster) -> Self {
        Self {
            admin: Admin::new(cluster.clone()),
            parts: [args.decode_key, args.decode],
            schemas: BTreeMap::new(),
            validations: BTreeMap::new(),
        }
    }

    /// Decodes a record. Data that cannot be decoded is left unchanged, with a warning. Fails only
    /// if the registry does.
    pub(crate) async fn decode<'a>(
        &mut self,
        record: &'a ConsumedRecord,
    ) -> Result<Cow<'a, ConsumedRecord>, Failure> {
        if self.parts == [false; 2] {
            return Ok(Cow::Borrowed(record));
        }
        let mut decoded = record.clone();
        let parts =
            [("key", KEY_HEADER, &mut decoded.key), ("value", VALUE_HEADER, &mut decoded.value)];
        for (index, (part, header, data)) in parts.into_iter().enumerate() {
            let Some(data) = data.as_mut().filter(|_| self.parts[index]) else { continue };
            let header = record
                .headers
                .iter()
                .rfind(|(name, _)| name == header)
                .and_then(|(_, value)| value.as_deref());
            let Validation { is_plain, subject } =
                Box::pin(self.validation(&record.topic, index)).await;
            let json = match framing::split(data, header) {
                Ok((id, payload)) => match Box::pin(self.schema(subject, id)).await? {
                    Some(schema) => schema.decode(payload),
                    None => Err(schemas::Error::new(format_args!(
                        "schema {id} is not registered in the context of klamm.schema.{part}.subject"
                    ))),
                },
                Err(_) if is_plain => continue,
                Err(error) => Err(error),
            };
            let ConsumedRecord { topic, partition, offset, .. } = record;
            match json {
                Ok(json) => *data = json.into(),
                Err(error) => output::warning(format_args!(
                    "{topic}-{partition}, offset {offset}: cannot decode the {part}: {error}"
                )),
            }
        }
        Ok(Cow::Owned(decoded))
    }

    async fn validation(&mut self, topic: &str, part: usize) -> Validation {
        if !self.validations.contains_key(topic) {
            self.validations.insert(topic.to_owned(), validation(&self.admin, topic).await);
        }
        self.validations[topic][part].clone()
    }

    /// Returns the schema with `id`, from the cache or the registry. `subject` selects the context
    /// of the id.
    async fn schema(&mut self, subject: String, id: SchemaId) -> Result<Option<&Schema>, Failure> {
        let key = (subject, id);
        if !self.schemas.contains_key(&key) {
            let kind = if matches!(id, SchemaId::Guid(_)) { "guids" } else { "ids" };
            let target = format!("/schemas/{kind}/{id}?subject={}", escape(&key.0));
            let schema = match self.admin.registry("GET", &target, &Value::Null).await {
                Err(error) if error.code() == Some(40403) => None,
                response => Some(load(&self.admin, &response?).await?),
            };
            if self.schemas.len() >= MAX_CACHED_SCHEMAS {
                self.schemas.clear();
            }
            self.schemas.insert(key.clone(), schema);
        }
        Ok(self.schemas[&key].as_ref())
    }
}

/// A topic's schema settings for its keys or values.
#[derive(Clone)]
struct Validation {
    /// Whether the data is JSON without a prefix.
    is_plain: bool,
    subject: String,
}

/// Reads a topic's schema settings for keys and values. Returns the defaults if the topic cannot be
/// described.
async fn validation(admin: &Admin, topic: &str) -> [Validation; 2] {
    let resource = ConfigResource::Topic(topic.into());
    let settings = admin.describe_configs(&resource, false).await.unwrap_or_default();
    ["key", "value"].map(|part| {
        let setting = |name| {
            let entry = settings.get(&format!("klamm.schema.{part}.{name}"));
            entry.and_then(|it| it.value.clone()).filter(|it| !it.is_empty())
        };
        Validation {
            is_plain: setting("validation").as_deref() == Some("json"),
            subject: setting("subject").unwrap_or_else(|| format!("{topic}-{part}")),
        }
    })
}

/// Parses a schema that the registry returned.
async fn load(admin: &Admin, response: &Value) -> Result<Schema, Failure> {
    let mut referenced = Vec::new();
    resolve(admin, response, &mut BTreeSet::new(), &mut referenced).await?;
    let dependencies: Vec<_> =
        referenced.iter().map(|(name, it)| (name.as_str(), text(&it["schema"]))).collect();
    let format = serde_json::from_value(response["schemaType"].clone()).map_err(Failure::new)?;
    Schema::parse(format, text(&response["schema"]), &dependencies).map_err(Failure::new)
}

async fn resolve(
    admin: &Admin,
    schema: &Value,
    visited: &mut BTreeSet<String>,
    out: &mut Vec<(String, Value)>,
) -> Result<(), Failure> {
    for reference in items(&schema["references"]) {
        let (name, path) =
            (text(&reference["name"]).to_owned(), versions_path(text(&reference["subject"])));
        if visited.insert(name.clone()) {
            let response =
                get(admin, &format!("{path}/{}?deleted=true", reference["version"])).await?;
            Box::pin(resolve(admin, &response, visited, out)).await?;
            out.push((name, response));
        }
    }
    Ok(())
}
