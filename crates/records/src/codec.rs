//! Converts records between JSON and their registered schemas.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use client::admin::schemas::RegistryErrorKind::{SchemaNotFound, SubjectNotFound};
use client::admin::schemas::{RegistryError, escape};
use client::{Admin, ConsumedRecord, ProducerRecord};
use error_report::ToReport;
use schemas::Schema;
use schemas::framing::{self, KEY_HEADER, Payload, SchemaId, VALUE_HEADER};
use serde_json::Value;

use crate::{Error, ProblemKind, dead_letter};

/// The cache is emptied at this many schemas.
const MAX_CACHED_SCHEMAS: usize = 1000;
const MAX_CACHED_TOPICS: usize = 1000;

/// The part of a record that a schema describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Key,
    Value,
}

impl Part {
    /// Both parts, in the order of the arrays in this module.
    pub const ALL: [Self; 2] = [Self::Key, Self::Value];

    /// `key` or `value`.
    pub fn name(self) -> &'static str {
        ["key", "value"][self as usize]
    }

    /// The header that can name this part's schema.
    pub fn header(self) -> &'static [u8] {
        [KEY_HEADER, VALUE_HEADER][self as usize]
    }

    /// This part of a record, unless it is null.
    pub fn of(self, record: &ConsumedRecord) -> Option<&[u8]> {
        [&record.key, &record.value][self as usize].as_deref()
    }

    /// Like [`Self::is_framed`], except for a `Long` or UUID that merely starts like an unlikely schema id.
    pub fn seems_encoded(self, record: &ConsumedRecord) -> bool {
        const LIKELY_IDS: std::ops::Range<u32> = 1..1 << 22;
        let is_lookalike = match self.of(record) {
            Some(data @ [0, a, b, c, d, ..]) => {
                matches!(data.len(), 8 | 16)
                    && !LIKELY_IDS.contains(&u32::from_be_bytes([*a, *b, *c, *d]))
            }
            _ => false,
        };
        self.is_framed(record)
            && (!is_lookalike || record.headers.iter().any(|(name, _)| name == self.header()))
    }

    /// Whether this part of a record names a schema, in a prefix or a header.
    pub fn is_framed(self, record: &ConsumedRecord) -> bool {
        // Text never starts with these bytes, and an error is costly to build.
        let may_be = self.of(record).is_some_and(|it| it.first().is_some_and(|it| *it < 2))
            || record.headers.iter().any(|(name, _)| name == self.header());
        may_be && self.split(record).is_some_and(|it| it.is_ok())
    }

    /// The schema that this part of a record names.
    pub fn schema_id(self, record: &ConsumedRecord) -> Option<SchemaId> {
        self.split(record)?.ok().map(|(id, _)| id)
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
    /// Like [`Self::Topic`], but none if that subject does not exist.
    TopicIfAny,
    /// This request of the registry's API. It is registered under the topic's subject unless it is there already.
    Inline(Value),
    /// The same for a trial. It is not registered, and has the id 0.
    Draft(Value),
}

/// A schema that is not registered. Its records have no schema id.
pub struct LocalSchema {
    pub schema: Schema,
    /// The Protobuf message, unless it is the first.
    pub message: Option<String>,
}

impl LocalSchema {
    /// Decodes a key or value. It may also start with a schema id, which is then ignored.
    pub fn decode(&self, data: &[u8]) -> Result<String, schemas::Error> {
        self.schema.decode_unframed(self.message.as_deref(), data).or_else(|error| {
            framing::split(data, None)
                .and_then(|(_, payload)| self.schema.decode(payload))
                .or(Err(error))
        })
    }
}

/// How an encoded part is stored.
#[derive(Clone, Copy)]
enum Framing {
    /// After this schema id.
    Prefix(i32),
    /// As the JSON that it is. The schema with this id only checks it.
    Plain(i32),
    /// Without a schema id.
    None,
}

struct Encoding {
    schema: Schema,
    message: Option<String>,
    framing: Framing,
}

/// Encodes JSON keys and values.
#[derive(Default)]
pub struct Encoder {
    /// For keys and for values.
    encodings: [Option<Encoding>; 2],
}

impl Encoder {
    /// Loads the schemas for keys and for values. `messages` selects their Protobuf messages.
    pub async fn new(
        admin: &Admin,
        topic: &str,
        choices: [Option<SchemaChoice>; 2],
        mut messages: [Option<String>; 2],
    ) -> Result<Self, Error> {
        let mut encoder = Self::default();
        if choices == [None, None] {
            return Ok(encoder);
        }
        for ((index, choice), setting) in
            choices.iter().enumerate().zip(validation(admin, topic).await?)
        {
            let subject = match choice {
                None => continue,
                Some(SchemaChoice::Subject(subject)) => subject,
                Some(_) => &setting.subject,
            };
            let id = match choice {
                Some(SchemaChoice::Id(id)) => Some(*id),
                Some(SchemaChoice::Inline(schema)) => {
                    Some(find_or_register(admin, subject, schema).await?)
                }
                _ => None,
            };
            let (response, id) = if let Some(SchemaChoice::Draft(schema)) = choice {
                (schema.clone(), 0)
            } else if let Some(id) = id {
                (get(admin, &format!("/schemas/ids/{id}?subject={}", escape(subject))).await?, id)
            } else {
                let response = match admin.current_schema(subject).await {
                    Err(error)
                        if error.kind() == Some(SubjectNotFound)
                            && *choice == Some(SchemaChoice::TopicIfAny) =>
                    {
                        continue;
                    }
                    response => response?,
                };
                let id = id_in(&response)?;
                (response, id)
            };
            if !response["ruleSet"].is_null() {
                return Err(Error::with_hint(
                    ProblemKind::Refused,
                    format!("subject {subject} has rules, which only serializers execute"),
                    "produce with one of Confluent's serializers",
                ));
            }
            encoder.encodings[index] = Some(Encoding {
                schema: load(admin, &response).await?,
                message: messages[index].take(),
                framing: if setting.is_plain { Framing::Plain(id) } else { Framing::Prefix(id) },
            });
        }
        Ok(encoder)
    }

    /// Encodes a part with a schema that is not registered.
    pub fn set_local(&mut self, part: Part, LocalSchema { schema, message }: LocalSchema) {
        self.encodings[part as usize] = Some(Encoding { schema, message, framing: Framing::None });
    }

    /// Reads Avro decimals as a string of bytes, as Avro's own JSON encoding has them.
    pub fn treat_decimals_as_bytes(&mut self) {
        for encoding in self.encodings.iter_mut().flatten() {
            encoding.schema.treat_decimals_as_bytes();
        }
    }

    /// Whether a part has a schema.
    pub fn encodes(&self, part: Part) -> bool {
        self.encodings[part as usize].is_some()
    }

    /// The id of the schema that a part is encoded with.
    pub fn schema_id(&self, part: Part) -> Option<i32> {
        match self.encodings[part as usize].as_ref()?.framing {
            Framing::Prefix(id) | Framing::Plain(id) => Some(id),
            Framing::None => None,
        }
    }

    /// Whether clients other than Java's would read the values as another Protobuf message.
    pub fn is_message_ambiguous(&self) -> bool {
        match &self.encodings[Part::Value as usize] {
            Some(Encoding { schema, message: Some(message), framing: Framing::Prefix(_) }) => {
                schema.has_ambiguous_message_index(message)
            }
            _ => false,
        }
    }

    /// Encodes the JSON of a part, if that part has a schema.
    pub fn encode_part(&self, part: Part, json: &Bytes) -> Result<Bytes, Error> {
        let Some(Encoding { schema, message, framing }) = &self.encodings[part as usize] else {
            return Ok(json.clone());
        };
        let message = message.as_deref();
        let encoded = match *framing {
            Framing::Prefix(id) => schema.encode(id, message, json).map(Bytes::from),
            Framing::Plain(id) => schema.encode(id, message, json).map(|_| json.clone()),
            Framing::None => schema.encode_unframed(message, json).map(Bytes::from),
        };
        encoded.map_err(|error| {
            Error::new(
                ProblemKind::Invalid,
                error.to_report().context(format_args!("cannot encode the {}", part.name())),
            )
        })
    }

    /// Encodes the parts that have a schema.
    pub fn encode(&self, record: &mut ProducerRecord) -> Result<(), Error> {
        for (part, data) in Part::ALL.into_iter().zip([&mut record.key, &mut record.value]) {
            if let Some(data) = data.as_mut()
                && self.encodes(part)
            {
                *data = self.encode_part(part, data)?;
                // A header that was copied from another record would override the new prefix.
                record.headers.retain(|(name, _)| name != part.header());
            }
        }
        Ok(())
    }
}

/// Returns the subject of a topic's values, if consumers would expect them to name one of its schemas.
pub async fn expected_subject(admin: &Admin, topic: &str) -> Option<String> {
    let [_, Validation { is_plain, subject, origin }] = validation(admin, topic).await.ok()?;
    // Without these settings, the brokers are not Klamm's and have no registry.
    let has_schema = !is_plain
        && origin != SubjectOrigin::Unknown
        && admin.current_schema(&subject).await.is_ok();
    has_schema.then_some(subject)
}

/// Whether an id that a record has brought with it means a schema of its new topic. Ids differ between clusters.
pub(crate) enum Belonging {
    /// It is a version of the topic's subject.
    Known,
    /// The topic has this subject, which has other schemas.
    Foreign(String),
    /// The topic has no subject, or the user may not see it.
    Unknown,
}

pub(crate) async fn belonging(
    admin: &Admin,
    topic: &str,
    part: Part,
    id: i32,
) -> Result<Belonging, Error> {
    let subject = std::mem::take(&mut validation(admin, topic).await?[part as usize].subject);
    let schema = get(admin, &format!("/schemas/ids/{id}?subject={}", escape(&subject))).await?;
    let lookup = format!("/subjects/{}?deleted=true", escape(&subject));
    Ok(match admin.registry("POST", &lookup, &schema).await {
        Ok(_) => Belonging::Known,
        Err(error) if error.kind() == Some(SchemaNotFound) => Belonging::Foreign(subject),
        Err(RegistryError::Refused(_)) => Belonging::Unknown,
        Err(error) => return Err(error.into()),
    })
}

fn id_in(response: &Value) -> Result<i32, Error> {
    serde_json::from_value(response["id"].clone())
        .map_err(|error| Error::new(ProblemKind::Unreadable, error.to_string()))
}

/// Looks first, which needs no right to register.
async fn find_or_register(admin: &Admin, subject: &str, schema: &Value) -> Result<i32, Error> {
    let response =
        match admin.registry("POST", &format!("/subjects/{}", escape(subject)), schema).await {
            Err(error) if matches!(error.kind(), Some(SubjectNotFound | SchemaNotFound)) => {
                admin.registry("POST", &versions_path(subject), schema).await
            }
            response => response,
        };
    id_in(&response?)
}

/// The result of decoding a key or value.
pub enum Decoded {
    /// It is null, or JSON already.
    Unchanged,
    /// It has a schema.
    Json {
        /// Its content.
        json: String,
        /// Its Protobuf message, unless that is the first of the schema.
        message: Option<String>,
    },
    /// It cannot be decoded.
    Failed(schemas::Error),
}

/// Decodes keys and values, and caches their schemas.
pub struct Decoder {
    admin: Admin,
    /// By subject and id. The error says why an id has no schema.
    schemas: BTreeMap<(String, SchemaId), Result<Schema, String>>,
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
        let mut settings = self.validation(&record.topic, part).await?;
        let mut is_guessed = false;
        // The id in a dead letter belongs to the context of its source.
        if settings.origin != SubjectOrigin::Setting
            && let Some(source) = dead_letter::header::<String>(record, "topic")
        {
            settings = self.validation(&source, part).await?;
            is_guessed = settings.origin == SubjectOrigin::Unknown;
        }
        let Validation { is_plain, subject, .. } = settings;
        let (id, payload) = match framed {
            Ok(framed) => framed,
            Err(_) if is_plain => return Ok(Decoded::Unchanged),
            Err(error) => return Ok(Decoded::Failed(error)),
        };
        let key = (subject, id);
        if !self.schemas.contains_key(&key) {
            Box::pin(self.fetch(&key, part, is_guessed)).await?;
        }
        Ok(match &self.schemas[&key] {
            Ok(schema) => match schema.decode_with_message(payload) {
                Ok((json, message)) => Decoded::Json { json, message },
                Err(error) => Decoded::Failed(error),
            },
            Err(reason) => Decoded::Failed(reason.to_report().into()),
        })
    }

    async fn validation(&mut self, topic: &str, part: Part) -> Result<Validation, Error> {
        if !self.validations.contains_key(topic) {
            if self.validations.len() >= MAX_CACHED_TOPICS {
                self.validations.clear();
            }
            let settings = Box::pin(validation(&self.admin, topic)).await?;
            self.validations.insert(topic.to_owned(), settings);
        }
        Ok(self.validations[topic][part as usize].clone())
    }

    /// The context of a topic's schema ids, unless its settings cannot be read.
    pub(crate) async fn context(&mut self, topic: &str, part: Part) -> Option<String> {
        let Validation { subject, origin, .. } = self.validation(topic, part).await.ok()?;
        (origin != SubjectOrigin::Unknown)
            .then(|| schemas::registry::split_subject(&subject).0.to_owned())
    }

    /// Whether a named context gives the id to another schema than `found`.
    async fn is_ambiguous(&self, id: SchemaId, found: &Value) -> Result<bool, Error> {
        let contexts = get(&self.admin, "/contexts").await?;
        for context in items(&contexts).iter().map(text).filter(|it| *it != ".") {
            match self
                .admin
                .registry("GET", &schema_path(&format!(":{context}:"), id), &Value::Null)
                .await
            {
                Ok(other) if other["schema"] != found["schema"] => return Ok(true),
                Err(error) if error.kind().is_none() => return Err(error.into()),
                Ok(_) | Err(_) => {}
            }
        }
        Ok(false)
    }

    /// Adds a schema to the cache. The subject selects the context of the id.
    async fn fetch(
        &mut self,
        key: &(String, SchemaId),
        part: Part,
        is_guessed: bool,
    ) -> Result<(), Error> {
        let (subject, id) = key;
        let setting = format!("klamm.schema.{}.subject", part.name());
        let schema = match self
            .admin
            .registry("GET", &schema_path(subject, *id), &Value::Null)
            .await
        {
            Err(error) if error.kind() == Some(SchemaNotFound) => {
                Err(format!("schema {id} is not registered in the context of {setting}"))
            }
            Ok(found) if is_guessed && self.is_ambiguous(*id, &found).await? => Err(format!(
                "several contexts have a schema {id}, and {setting} of the source topic cannot be read"
            )),
            response => Ok(load(&self.admin, &response?).await?),
        };
        if self.schemas.len() >= MAX_CACHED_SCHEMAS {
            self.schemas.clear();
        }
        self.schemas.insert(key.clone(), schema);
        Ok(())
    }
}

fn schema_path(subject: &str, id: SchemaId) -> String {
    let kind = if matches!(id, SchemaId::Guid(_)) { "guids" } else { "ids" };
    format!("/schemas/{kind}/{id}?subject={}", escape(subject))
}

/// How a topic's subject was determined.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SubjectOrigin {
    Setting,
    Default,
    /// The default is assumed, because the settings cannot be read.
    Unknown,
}

/// A topic's schema settings for its keys or values.
#[derive(Clone)]
struct Validation {
    /// Whether the data is JSON without a prefix.
    is_plain: bool,
    subject: String,
    origin: SubjectOrigin,
}

/// Reads a topic's schema settings for keys and values. Returns the defaults if the topic does not
/// exist, or a retry would not help, as for a user who may not describe it.
async fn validation(admin: &Admin, topic: &str) -> Result<[Validation; 2], Error> {
    let settings = match admin.encoding_settings(topic).await {
        Err(error)
            if error.is_retriable()
                && error.code() != Some(wire::ErrorCode::UnknownTopicOrPartition) =>
        {
            return Err(error.into());
        }
        settings => settings.unwrap_or_default(),
    };
    Ok(["key", "value"].map(|part| {
        let setting = |name| {
            let entry = settings.get(&format!("klamm.schema.{part}.{name}"));
            entry.and_then(|it| it.value.clone()).filter(|it| !it.is_empty())
        };
        Validation {
            is_plain: setting("validation").as_deref() == Some("json"),
            origin: match setting("subject") {
                Some(_) => SubjectOrigin::Setting,
                None if setting("validation").is_none() => SubjectOrigin::Unknown,
                None => SubjectOrigin::Default,
            },
            subject: setting("subject").unwrap_or_else(|| format!("{topic}-{part}")),
        }
    }))
}

/// Parses a schema that the registry returned.
async fn load(admin: &Admin, response: &Value) -> Result<Schema, Error> {
    let mut referenced = Vec::new();
    resolve(admin, response, &mut BTreeSet::new(), &mut referenced).await?;
    let dependencies: Vec<_> =
        referenced.iter().map(|(name, it)| (name.as_str(), text(&it["schema"]))).collect();
    let format = serde_json::from_value(response["schemaType"].clone())
        .map_err(|error| Error::new(ProblemKind::Unreadable, error.to_string()))?;
    Schema::parse(format, text(&response["schema"]), &dependencies)
        .map_err(|error| Error::new(ProblemKind::Unreadable, error))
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
