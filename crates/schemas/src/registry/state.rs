//! The schema registry's in-memory state, and the log records that store it.
//!
//! Each record replaces or removes the value of one key, so a compacted log replays to the same
//! state. A context is a namespace of subjects and schema IDs, as in Confluent's registry. A
//! `scope` parameter selects a context, by its own name or by any subject in it.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, OnceLock, Weak};

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::contract::Contract;
use super::equivalence::PrintedForm;
use super::ids::IdHistory;
use super::subject::{context_of, without_default_context};
use crate::error::{bail, ensure};
use crate::framing::{Guid, SchemaId};
use crate::limits::REFERENCES_MAX;
use crate::{Dependency, Error, Format, Result, Schema, Validator, avro};

/// The estimated memory overhead of a schema, version or settings entry, excluding its strings.
const ENTRY_BYTES: usize = 384;
/// The estimated memory overhead of a named context, whose maps allocate whole tree nodes.
const CONTEXT_BYTES: usize = 4096;

/// A reference to another schema.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reference {
    /// The Avro type name, Protobuf import or JSON Schema URI.
    pub name: String,
    /// The subject of the other schema.
    pub subject: String,
    /// The referenced version. In a request, -1 means the latest.
    pub version: i32,
}

impl Reference {
    /// Returns the referenced subject without the default context's prefix. `subject` has that
    /// prefix if a schema in a named context refers to the default context.
    pub(super) fn target(&self) -> &str {
        without_default_context(&self.subject)
    }
}

/// A schema that is stored under a schema ID.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RegisteredSchema {
    pub(super) schema_type: Format,
    pub(super) schema: String,
    pub(super) references: Vec<Reference>,
    pub(super) guid: Guid,
    pub(super) canonical_hash: Guid,
    pub(super) normalized_hash: Guid,
    #[serde(default, skip_serializing_if = "Contract::is_empty")]
    pub(super) contract: Contract,
    /// The compiled validator, while the [`super::ValidatorCache`] keeps it alive.
    #[serde(skip)]
    pub(super) validator: Mutex<Weak<Validator>>,
    /// Computed when a lookup first needs it.
    #[serde(skip)]
    pub(super) printed_form: OnceLock<Option<PrintedForm>>,
}

/// One version of a subject: its schema ID, and whether it is soft-deleted.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Version {
    pub(super) id: i32,
    pub(super) deleted: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum Compatibility {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum Mode {
    #[default]
    Readwrite,
    Readonly,
    ReadonlyOverride,
    Import,
}

/// The config and mode of a subject, a context or the whole registry. `None` means inherited.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) compatibility: Option<Compatibility>,
    pub(super) normalize: Option<bool>,
    pub(super) mode: Option<Mode>,
    #[serde(rename = "validateNewSchemas", skip_serializing_if = "Option::is_none")]
    pub(super) validate_new_schemas: Option<bool>,
    /// The version that a subject's owner has chosen. It is not inherited, and older builds ignore it.
    #[serde(rename = "declaredVersion", skip_serializing_if = "Option::is_none")]
    pub(super) declared_version: Option<i32>,
}

/// The highest schema ID assigned. It is stored separately, so that IDs are not reused after a
/// permanent delete.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct LastId {
    pub(super) id: i32,
    /// How many times the cluster had been restored from object storage when `id` was stored. Each
    /// later restore skips a range of IDs.
    pub(super) restores: u64,
}

/// The key of a log record.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Key {
    Schema(i32),
    Version(String, i32),
    /// The settings of a subject or a context. An empty name means the global settings.
    Settings(String),
    LastId,
    /// A key in a named context. The wrapper keeps brokers without context support from reading it
    /// as a key in the default context.
    InContext(String, Box<Key>),
}

/// A record of the registry's log.
#[derive(Clone, Debug)]
pub struct Record {
    /// The JSON-encoded key.
    pub key: Vec<u8>,
    /// The JSON-encoded value, or `None` for a tombstone.
    pub value: Option<Vec<u8>>,
}

impl Key {
    /// Qualifies the key with the context of `subject`.
    pub(super) fn in_context_of(self, subject: &str) -> Self {
        match context_of(subject) {
            "" => self,
            context => Self::InContext(context.to_owned(), Box::new(self)),
        }
    }

    pub(super) fn to_record(&self, value: &impl Serialize) -> Record {
        Record {
            value: Some(serde_json::to_vec(value).expect("it has no maps")),
            ..self.to_tombstone()
        }
    }

    pub(super) fn to_tombstone(&self) -> Record {
        Record { key: serde_json::to_vec(self).expect("it has no maps"), value: None }
    }
}

/// Everything in the registry. Clones share their contents.
#[derive(Clone, Default)]
pub struct State {
    pub(super) versions: OrdMap<(Arc<str>, i32), Version>,
    /// The highest schema ID. New IDs are unique in the whole registry, and only an import can
    /// reuse an ID in another context.
    pub(super) last_id: LastId,
    pub(super) ids: IdHistory,
    settings: OrdMap<String, Settings>,
    /// The schemas of each context, by context name.
    context_schemas: OrdMap<String, ContextSchemas>,
    bytes: usize,
}

/// The schemas of one context, with their lookup indexes.
#[derive(Clone, Default)]
struct ContextSchemas {
    schemas: OrdMap<i32, Arc<RegisteredSchema>>,
    /// The subject versions that use each schema. Maps `(ID, subject, version)` to whether that
    /// version is soft-deleted.
    versions_by_id: OrdMap<(i32, Arc<str>, i32), bool>,
    /// An index of schema IDs by GUID and by canonical hash.
    hashes: OrdSet<(Guid, i32)>,
}

impl State {
    /// Applies a record of the log.
    ///
    /// # Errors
    /// If the record is malformed, or of a kind that this build does not know.
    pub fn apply(&mut self, key: &[u8], value: Option<&[u8]>) -> Result {
        let (context, key) = match serde_json::from_slice(key).map_err(Error::new)? {
            Key::InContext(context, key) => (context, *key),
            key => (String::new(), key),
        };
        let mut context_schemas = self.take_context_schemas(&context);
        let result = self.replace(&mut context_schemas, key, value.unwrap_or(b"null"));
        if !context_schemas.schemas.is_empty() || !context_schemas.versions_by_id.is_empty() {
            self.bytes += context_bytes(&context);
            self.context_schemas.insert(context, context_schemas);
        }
        result.map_err(Error::new)
    }

    fn take_context_schemas(&mut self, context: &str) -> ContextSchemas {
        self.context_schemas
            .remove(context)
            .inspect(|_| self.bytes -= context_bytes(context))
            .unwrap_or_default()
    }

    fn replace(
        &mut self,
        context_schemas: &mut ContextSchemas,
        key: Key,
        value: &[u8],
    ) -> serde_json::Result<()> {
        match key {
            Key::InContext(..) => return Err(serde::de::Error::custom("contexts are nested")),
            Key::LastId => {
                self.last_id = serde_json::from_slice(value)?;
                self.ids.note_stored();
            }
            Key::Schema(id) => {
                if let Some(old) = context_schemas.schemas.remove(&id) {
                    self.bytes -= old.bytes();
                    context_schemas.hashes.remove(&(old.guid, id));
                    context_schemas.hashes.remove(&(old.canonical_hash, id));
                }
                if let Some(new) = serde_json::from_slice::<Option<RegisteredSchema>>(value)? {
                    self.bytes += new.bytes();
                    context_schemas.hashes.extend([(new.guid, id), (new.canonical_hash, id)]);
                    context_schemas.schemas.insert(id, Arc::new(new));
                }
            }
            Key::Version(subject, number) => {
                let subject = Arc::<str>::from(subject);
                if let Some(old) = self.versions.remove(&(subject.clone(), number)) {
                    self.bytes -= ENTRY_BYTES + subject.len();
                    context_schemas.versions_by_id.remove(&(old.id, subject.clone(), number));
                }
                if let Some(new) = serde_json::from_slice::<Option<Version>>(value)? {
                    self.bytes += ENTRY_BYTES + subject.len();
                    context_schemas
                        .versions_by_id
                        .insert((new.id, subject.clone(), number), new.deleted);
                    self.ids.note_used(new.id);
                    self.versions.insert((subject, number), new);
                }
            }
            Key::Settings(subject) => {
                if self.settings.remove(&subject).is_some() {
                    self.bytes -= ENTRY_BYTES + subject.len();
                }
                if let Some(new) = serde_json::from_slice(value)? {
                    self.bytes += ENTRY_BYTES + subject.len();
                    self.settings.insert(subject, new);
                }
            }
        }
        Ok(())
    }

    /// Estimates the state's size in memory.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Estimates the memory that some subjects use, counting shared schemas and contexts in full.
    pub(super) fn bytes_of(&self, is_counted: impl Fn(&str) -> bool) -> usize {
        let configured = self.names_with_settings().filter(|it| is_counted(it));
        let mut bytes: usize = configured.map(|it| ENTRY_BYTES + it.len()).sum();
        let mut contexts = BTreeSet::new();
        for ((subject, _), version) in self.versions.iter().filter(|(key, _)| is_counted(&key.0)) {
            bytes += ENTRY_BYTES + subject.len();
            bytes += self.definition(subject, version.id).map_or(0, RegisteredSchema::bytes);
            contexts.insert(context_of(subject));
        }
        bytes + contexts.into_iter().map(context_bytes).sum::<usize>()
    }

    /// The number of schema ids.
    pub fn schema_count(&self) -> usize {
        self.context_schemas.values().map(|it| it.schemas.len()).sum()
    }

    /// The contexts that have schemas, starting with the default one.
    pub(super) fn contexts(&self) -> impl Iterator<Item = &str> {
        self.context_schemas.keys().map(String::as_str)
    }

    /// The subjects and contexts that have settings.
    pub(super) fn names_with_settings(&self) -> impl Iterator<Item = &str> {
        self.settings.keys().map(String::as_str)
    }

    /// The versions of a subject in ascending order.
    pub(super) fn versions_of(
        &self,
        subject: &str,
        with_deleted: bool,
    ) -> impl DoubleEndedIterator<Item = (i32, Version)> + use<'_> {
        let subject = Arc::<str>::from(subject);
        let entries = self.versions.range((subject.clone(), 0)..=(subject, i32::MAX));
        entries
            .map(|((_, number), version)| (*number, *version))
            .filter(move |(_, it)| with_deleted || !it.deleted)
    }

    /// Returns the subjects and versions that use schema `id` in the context of `scope`.
    pub(super) fn versions_with_id(
        &self,
        scope: &str,
        id: i32,
        with_deleted: bool,
    ) -> impl Iterator<Item = (&str, i32)> + use<'_> {
        let context_schemas = self.context_schemas.get(context_of(scope)).into_iter();
        let entries = context_schemas
            .flat_map(move |it| it.versions_by_id.range((id, Arc::<str>::default(), 0)..));
        entries
            .take_while(move |(key, _)| key.0 == id)
            .filter(move |(_, deleted)| with_deleted || !**deleted)
            .map(|((_, subject, number), _)| (&**subject, *number))
    }

    /// Returns the schemas with this ID or GUID in the context of `scope`. A GUID can match
    /// several, because an import can give the same schema several IDs.
    pub(super) fn find(
        &self,
        scope: &str,
        id: SchemaId,
    ) -> impl Iterator<Item = (i32, &RegisteredSchema)> + use<'_> {
        let context_schemas = self.context_schemas.get(context_of(scope));
        let (number, hashed) = match id {
            SchemaId::Number(id) => (Some(id), None),
            SchemaId::Guid(guid) => {
                (None, context_schemas.map(|it| it.hashes.range((guid, 0)..=(guid, i32::MAX))))
            }
        };
        let entries = hashed.into_iter().flatten().map(|(_, id)| *id).chain(number);
        entries.filter_map(move |id| Some((id, &**context_schemas?.schemas.get(&id)?)))
    }

    pub(super) fn definition(&self, scope: &str, id: i32) -> Result<&RegisteredSchema> {
        let entry = self.context_schemas.get(context_of(scope)).and_then(|it| it.schemas.get(&id));
        let Some(definition) = entry else { bail!("schema {id} is missing") };
        Ok(definition)
    }

    /// Finds the schemas that reference `subject`. Yields the referenced version, and the context
    /// and ID of the referring schema.
    pub(super) fn referrers(
        &self,
        subject: &str,
        with_deleted: bool,
    ) -> impl Iterator<Item = (i32, &str, i32)> {
        self.context_schemas.iter().flat_map(move |(context, context_schemas)| {
            let entries = context_schemas.schemas.iter();
            let entries =
                entries.flat_map(|(id, it)| it.references.iter().map(move |it| (it, *id)));
            let matching = entries.filter(move |(it, id)| {
                it.target() == subject
                    && self.versions_with_id(context, *id, with_deleted).next().is_some()
            });
            matching.map(move |(it, id)| (it.version, context.as_str(), id))
        })
    }

    fn referenced(&self, reference: &Reference) -> Result<&RegisteredSchema> {
        let (subject, version) = (reference.target(), reference.version);
        let Some(entry) = self.versions.get(&(subject.into(), version)) else {
            bail!("the referenced version {version} of subject '{subject}' does not exist");
        };
        self.definition(subject, entry.id)
    }

    pub(super) fn own_settings(&self, subject: &str) -> Settings {
        self.settings.get(subject).copied().unwrap_or_default()
    }

    /// Returns a subject's effective settings. Unset ones are inherited from its context, and then
    /// from the global settings.
    pub(super) fn settings(&self, subject: &str) -> Settings {
        let levels = [subject, context_of(subject), ""].map(|it| self.own_settings(it));
        levels.into_iter().fold(Settings::default(), |own, outer| Settings {
            compatibility: own.compatibility.or(outer.compatibility),
            normalize: own.normalize.or(outer.normalize),
            validate_new_schemas: own.validate_new_schemas.or(outer.validate_new_schemas),
            mode: match outer.mode {
                Some(Mode::ReadonlyOverride) => outer.mode,
                _ => own.mode.or(outer.mode),
            },
            declared_version: None,
        })
    }

    pub(super) fn parse_stored(&self, definition: &RegisteredSchema) -> Result<Schema> {
        self.parse(definition.schema_type, &definition.schema, &definition.references)
    }

    pub(super) fn parse(
        &self,
        format: Format,
        text: &str,
        references: &[Reference],
    ) -> Result<Schema> {
        let mut dependencies = Vec::new();
        self.resolve(format, references, &mut Vec::new(), &mut dependencies)?;
        Schema::parse(format, text, &dependencies)
    }

    /// The text of an Avro schema with its references inlined.
    pub(super) fn inline(&self, definition: &RegisteredSchema) -> Result<String> {
        let mut dependencies = Vec::new();
        self.resolve(Format::Avro, &definition.references, &mut Vec::new(), &mut dependencies)?;
        avro::inline(&definition.schema, &dependencies)
    }

    /// The direct and indirect references of a schema.
    pub(super) fn all_references<'a>(
        &'a self,
        definition: &'a RegisteredSchema,
    ) -> BTreeSet<&'a Reference> {
        let (mut references, mut pending) =
            (BTreeSet::new(), Vec::from_iter(&definition.references));
        while let Some(reference) = pending.pop() {
            if references.insert(reference)
                && let Ok(referenced) = self.referenced(reference)
            {
                pending.extend(&referenced.references);
            }
        }
        references
    }

    /// Collects the transitive references into `out`, dependencies first. If a name occurs twice,
    /// the first reference wins.
    fn resolve<'a>(
        &'a self,
        format: Format,
        references: &'a [Reference],
        seen: &mut Vec<&'a str>,
        out: &mut Vec<Dependency<'a>>,
    ) -> Result {
        for reference @ Reference { name, subject, .. } in references {
            let definition = self.referenced(reference)?;
            ensure!(
                definition.schema_type == format,
                "the referenced subject '{subject}' has another format"
            );
            if !seen.contains(&name.as_str()) {
                ensure!(seen.len() < REFERENCES_MAX, "more than {REFERENCES_MAX} references");
                seen.push(name);
                self.resolve(format, &definition.references, seen, out)?;
                out.push((name, &definition.schema));
            }
        }
        Ok(())
    }
}

fn context_bytes(context: &str) -> usize {
    if context.is_empty() { 0 } else { CONTEXT_BYTES }
}

impl RegisteredSchema {
    fn bytes(&self) -> usize {
        let references = self
            .references
            .iter()
            .map(|it| size_of::<Reference>() + it.name.len() + it.subject.len());
        ENTRY_BYTES + self.schema.len() + self.contract.bytes() + references.sum::<usize>()
    }
}
