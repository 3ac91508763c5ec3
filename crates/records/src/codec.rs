//! Converts records between JSON and their registered schemas.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::ConfigResource;
use client::admin::schemas::escape;
use client::{Admin, ConsumedRecord, ProducerRecord};
use schemas::Schema;
use schemas::framing::{self, KEY_HEADER, Payload, SchemaId, VALUE_HEADER};
use serde_json::Value;

use crate::Error;

/// The cache is emptied at this many schemas.
const MAX_CACHED_SCHEMAS: usize = 1000;

/// The part of a record that a schema describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The key.
    Key,
    /// The value.
    Value,
}

impl Part {
    /// Both parts, in the order of the arrays in this module.
    pub const ALL: [Self; 2] = [Self::Key, Self::Value];

    /// `key` or `value`.
    pub fn name(self) -> &'static str {
        ["key", "value"][self as usize]
    }

    fn header(self) -> &'static [u8] {
        [KEY_HEADER, VALUE_HEADER][self as usize]
    }

    /// This part of a record, unless it is null.
    pub fn of(self, record: &ConsumedRecord) -> Option<&[u8]> {
        [&record.key, &record.value][self as usize].as_deref()
    }

    /// Whether this part of a record names a schema, in a prefix or a header.
    pub fn is_framed(self, record: &ConsumedRecord) -> bool {
        // Text never starts with these bytes, and an error is costly to build.
        let may_be = self.of(record).is_some_and(|it| it.first().is_some_and(|it| *it < 2))
            || record.headers.iter().any(|(name, _)| name == self.header());
        may_be && self.split(record).is_some_and(|it| it.is_ok())
    }

    fn split(
        self,
        record: &ConsumedRecord,
    ) -> Option<Result<(SchemaId, Payload<'_>), schemas::Error>> {
        let header = record.headers.iter().rfind(|(name, _)| name == self.header());
        Some(framing::split(self.of(record)?, header.and_then(|(_, value)| value.as_deref())))
    }
}

/// The schema to encode with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SchemaChoice {
    /// The declared or latest version of the topic's subject.
    Topic,
    /// The declared or latest version of this subject.
    Subject(String),
    /// The one with this id.
    Id(i32),
}

/// Encodes JSON keys and values.
pub struct Encoder {
    /// The id and schema for keys and for values.
    schemas: [Option<(i32, Schema)>; 2],
    /// Whether keys and values are JSON without a prefix.
    are_plain: [bool; 2],
    message: Option<String>,
    records: u64,
}

impl Encoder {
    /// Loads the schemas for keys and for values. `message` selects a Protobuf message for the values.
    pub async fn new(
        admin: &Admin,
        topic: &str,
        choices: [Option<SchemaChoice>; 2],
        message: Option<String>,
    ) -> Result<Self, Error> {
        let mut encoder =
            Self { schemas: [None, None], are_plain: [false; 2], message, records: 0 };
        if choices == [None, None] {
            return Ok(encoder);
        }
        for ((index, choice), setting) in
            choices.iter().enumerate().zip(validation(admin, topic).await)
        {
            let subject = match choice {
                None => continue,
                Some(SchemaChoice::Subject(subject)) => subject,
                Some(SchemaChoice::Topic | SchemaChoice::Id(_)) => &setting.subject,
            };
            let (response, id) = if let Some(SchemaChoice::Id(id)) = choice {
                (get(admin, &format!("/schemas/ids/{id}?subject={}", escape(subject))).await?, *id)
            } else {
                let response = admin.current_schema(subject).await?;
                let id = serde_json::from_value(response["id"].clone()).map_err(Error::invalid)?;
                (response, id)
            };
            if !response["ruleSet"].is_null() {
                return Err(Error::Invalid(format!(
                    "subject {subject} has rules, which only serializers execute; hint: produce with one of \
                     Confluent's serializers"
                )));
            }
            encoder.schemas[index] = Some((id, load(admin, &response).await?));
            encoder.are_plain[index] = setting.is_plain;
        }
        Ok(encoder)
    }

    /// Whether clients other than Java's would read the values as another Protobuf message.
    pub fn is_message_ambiguous(&self) -> bool {
        let chosen = self.schemas[1].as_ref().zip(self.message.as_ref());
        chosen.is_some_and(|((_, schema), message)| schema.has_ambiguous_message_index(message))
    }

    /// Whether the record is a blank line among JSON values.
    pub fn skips(&self, key: Option<&[u8]>, value: Option<&[u8]>) -> bool {
        self.schemas[1].is_some()
            && key.is_none()
            && value.is_some_and(|it| it.trim_ascii().is_empty())
    }

    /// Encodes the parts that have a schema.
    pub fn encode(&mut self, mut record: ProducerRecord) -> Result<ProducerRecord, Error> {
        self.records += 1;
        let parts = [
            (Part::Key, &mut record.key, None),
            (Part::Value, &mut record.value, self.message.as_deref()),
        ];
        for (part, data, message) in parts {
            if let (Some((id, schema)), Some(data)) = (&self.schemas[part as usize], data) {
                let encoded = schema.encode(*id, message, data).map_err(|error| {
                    Error::Invalid(format!(
                        "cannot encode the {} of record {}: {error}",
                        part.name(),
                        self.records
                    ))
                })?;
                if !self.are_plain[part as usize] {
                    *data = encoded.into();
                }
                // A header that was copied from another record would override the new prefix.
                record.headers.retain(|(name, _)| name != part.header());
            }
        }
        Ok(record)
    }
}

/// The result of decoding a key or value.
pub enum Decoded {
    /// It is null, or JSON already.
    Unchanged,
    /// Its schema, and its content as JSON.
    Json(SchemaId, String),
    /// It cannot be decoded.
    Failed(schemas::Error),
}

/// Decodes keys and values, and caches their schemas.
pub struct Decoder {
    admin: Admin,
    /// By subject and id. `None` for an id that the registry lacks.
    schemas: BTreeMap<(String, SchemaId), Option<Schema>>,
    /// By topic, for keys and for values.
    validations: BTreeMap<String, [Validation; 2]>,
}

impl Decoder {
    /// Creates a decoder with an empty cache.
    pub fn new(admin: Admin) -> Self {
        Self { admin, schemas: BTreeMap::new(), validations: BTreeMap::new() }
    }

    /// Decodes one part of a record. Fails only if the registry does.
    pub async fn decode(&mut self, record: &ConsumedRecord, part: Part) -> Result<Decoded, Error> {
        let Some(framed) = part.split(record) else { return Ok(Decoded::Unchanged) };
        if !self.validations.contains_key(&record.topic) {
            let settings = Box::pin(validation(&self.admin, &record.topic)).await;
            self.validations.insert(record.topic.clone(), settings);
        }
        let Validation { is_plain, subject } =
            self.validations[&record.topic][part as usize].clone();
        let (id, payload) = match framed {
            Ok(framed) => framed,
            Err(_) if is_plain => return Ok(Decoded::Unchanged),
            Err(error) => return Ok(Decoded::Failed(error)),
        };
        let key = (subject, id);
        if !self.schemas.contains_key(&key) {
            Box::pin(self.fetch(&key)).await?;
        }
        Ok(match &self.schemas[&key] {
            Some(schema) => {
                schema.decode(payload).map_or_else(Decoded::Failed, |it| Decoded::Json(id, it))
            }
            None => Decoded::Failed(schemas::Error::new(format_args!(
                "schema {id} is not registered in the context of klamm.schema.{}.subject",
                part.name()
            ))),
        })
    }

    /// Adds a schema to the cache. The subject selects the context of the id.
    async fn fetch(&mut self, key: &(String, SchemaId)) -> Result<(), Error> {
        let (subject, id) = key;
        let kind = if matches!(id, SchemaId::Guid(_)) { "guids" } else { "ids" };
        let target = format!("/schemas/{kind}/{id}?subject={}", escape(subject));
        let schema = match self.admin.registry("GET", &target, &Value::Null).await {
            Err(error) if error.code() == Some(40403) => None,
            response => Some(load(&self.admin, &response?).await?),
        };
        if self.schemas.len() >= MAX_CACHED_SCHEMAS {
            self.schemas.clear();
        }
        self.schemas.insert(key.clone(), schema);
        Ok(())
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
async fn load(admin: &Admin, response: &Value) -> Result<Schema, Error> {
    let mut referenced = Vec::new();
    resolve(admin, response, &mut BTreeSet::new(), &mut referenced).await?;
    let dependencies: Vec<_> =
        referenced.iter().map(|(name, it)| (name.as_str(), text(&it["schema"]))).collect();
    let format = serde_json::from_value(response["schemaType"].clone()).map_err(Error::invalid)?;
    Schema::parse(format, text(&response["schema"]), &dependencies).map_err(Error::invalid)
}

async fn resolve(
    admin: &Admin,
    schema: &Value,
    visited: &mut BTreeSet<String>,
    out: &mut Vec<(String, Value)>,
) -> Result<(), Error> {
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

/// Reads from the registry.
pub async fn get(admin: &Admin, target: &str) -> Result<Value, Error> {
    Ok(admin.registry("GET", target, &Value::Null).await?)
}

/// The registry's path for the versions of a subject.
pub fn versions_path(subject: &str) -> String {
    format!("/subjects/{}/versions", escape(subject))
}

/// The items of an array in a response of the registry.
pub fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// A string in a response of the registry.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
