//! The endpoints that take a schema: registration, import, lookup and the compatibility test.

use std::sync::{Mutex, OnceLock};

use error_report::RegistryErrorKind as Kind;
use serde_json::json;
use sha2::{Digest, Sha256};

use super::contract::RequestedContract;

use super::read::{parse_version, with_version};
use super::request::Body;
use super::state::{Compatibility, Key, LastId, Mode, RegisteredSchema, Version};
use super::subject::{DEFAULT_CONTEXT, context_of, qualify};
use super::{Action, ApiError, Call, Reference, Result, State};
use crate::framing::{Guid, SchemaId};
use crate::limits::{REFERENCES_MAX, check_name};
use crate::{Budget, Error, Format, Schema, protobuf};

/// The version with which a reference asks for the latest one.
const LATEST_VERSION: i32 = -1;
/// Maximum number of versions of one subject, including soft-deleted ones. Deleting them all must
/// fit in one batch.
const VERSIONS_MAX: usize = 10_000;
/// The step budget for all comparisons of one request. Parsing an earlier version takes one step
/// per byte.
const COMPARISON_STEPS_MAX: usize = 8_000_000;
/// Maximum number of reference lists to try for a Protobuf schema that was sent without references.
const BORROWED_REFERENCES_MAX: usize = 4;

/// The schema in a request.
struct Candidate {
    definition: RegisteredSchema,
    parsed: Schema,
    requested: RequestedContract,
    normalizes: bool,
    /// Whether it was sent as a serialized Protobuf descriptor.
    is_descriptor: bool,
    id: Option<i32>,
    version: Option<i32>,
}

impl Candidate {
    /// Whether the candidate may share an ID with `stored`.
    fn is_same_schema(&self, state: &State, stored: &RegisteredSchema) -> bool {
        self.has_schema_of(state, stored) && self.definition.contract == stored.contract
    }

    fn has_schema_of(&self, state: &State, stored: &RegisteredSchema) -> bool {
        self.has_hash_of(stored) && self.has_same_message_indexes(state, stored)
    }

    /// Whether the candidate matches `stored` once references are resolved. A registration may omit
    /// references of `stored`, but one that changes a reference is meant to be a new version. A
    /// lookup may do both.
    fn is_equivalent(&self, state: &State, stored: &RegisteredSchema, is_lookup: bool) -> bool {
        let is_retained = |it: &Reference| stored.references.contains(it);
        let references = &self.definition.references;
        let has_its_references = match stored.schema_type {
            Format::Avro => references.is_empty() || *references == stored.references,
            Format::Json => *references == stored.references,
            Format::Protobuf => is_lookup || references.iter().all(is_retained),
        };
        has_its_references
            && state.is_printed_form(&self.definition, stored, self.normalizes)
            && self.has_same_message_indexes(state, stored)
    }

    fn has_hash_of(&self, stored: &RegisteredSchema) -> bool {
        stored.canonical_hash == self.definition.canonical_hash
            || (self.normalizes && stored.normalized_hash == self.definition.normalized_hash)
    }

    /// Whether the candidate has the same Protobuf message indexes as `stored`.
    fn has_same_message_indexes(&self, state: &State, stored: &RegisteredSchema) -> bool {
        if stored.schema_type != Format::Protobuf || stored.schema == self.definition.schema {
            return true;
        }
        let shifted = self.parsed.indexes_after_map_entries();
        if !stored.schema.contains("map_entry") {
            return shifted.is_empty();
        }
        state.parse_stored(stored).is_ok_and(|it| it.indexes_after_map_entries() == shifted)
    }
}

impl Call<'_> {
    pub(super) fn look_up(&mut self, subject: &str) -> Result {
        self.authorize(Action::Read, Some(subject))?;
        self.versions(subject, self.with_deleted())?;
        let candidate = self.candidate(subject)?;
        if let Some(existing) = self.registered(subject, &candidate, true).next() {
            return self.describe_version(subject, existing);
        }
        let mut error = ApiError::new(Kind::SchemaNotFound, "Schema not found");
        for (number, version) in self.state.versions_of(subject, self.with_deleted()).rev() {
            let stored = self.state.definition(subject, version.id)?;
            if !candidate.has_hash_of(stored) || !candidate.requested.matches(&stored.contract) {
                continue;
            }
            // Earlier releases stored a serialized descriptor as its canonical text. Existing
            // producers rely on that version's ID.
            if candidate.is_descriptor && stored.schema == candidate.parsed.canonical {
                return self.describe_version(subject, (number, version));
            }
            let message = format!(
                "Schema not found. Version {number} numbers the nested messages that follow a map \
                 field differently"
            );
            error = ApiError::new(Kind::SchemaNotFound, message).hint(
                "declare nested messages before map fields, or let the producer register its own schema",
            );
        }
        Err(error)
    }

    pub(super) fn test_compatibility(&mut self, subject: &str, version: Option<&str>) -> Result {
        self.authorize(Action::Read, Some(subject))?;
        let candidate = self.candidate(subject)?;
        let baseline = match version {
            Some(text) if parse_version(text)?.is_some() => {
                let missing =
                    |_| ApiError::new(Kind::VersionNotFound, format!("Version {text} not found."));
                vec![self.version(subject, text, false).map_err(missing)?]
            }
            Some(_) => Vec::from_iter(self.state.versions_of(subject, false).next_back()),
            None => self.state.versions_of(subject, false).collect(),
        };
        self.check_strictly_if_enabled(subject, &candidate.parsed)?;
        let problem = self.incompatibility(subject, &candidate.parsed, &baseline)?;
        let mut result = json!({"is_compatible": problem.is_none()});
        if self.target.flag("verbose") {
            result["messages"] = problem.into_iter().collect();
        }
        Ok(result)
    }

    pub(super) fn register(&mut self, subject: &str) -> Result {
        self.authorize(Action::Write, Some(subject))?;
        let candidate = self.candidate(subject)?;
        let is_requested = |(number, it): &(i32, Version)| {
            candidate.id.is_none_or(|id| id == it.id)
                && candidate.version.is_none_or(|requested| requested == *number)
        };
        if let Some(existing) = self.registered(subject, &candidate, false).find(is_requested) {
            return self.describe_version(subject, existing);
        }
        let is_import = self.writable_mode(subject)? == Mode::Import;
        if !self.is_renumbering(subject, &candidate) {
            self.check_guards(subject)?;
        }
        self.check_capacity(subject)?;
        let versions: Vec<_> = self.state.versions_of(subject, true).collect();
        let next = match versions.last().map_or(0, |it| it.0).checked_add(1) {
            Some(next) if versions.len() < VERSIONS_MAX => next,
            _ => {
                let message = format!("A subject can have at most {VERSIONS_MAX} versions");
                return Err(ApiError::not_permitted(message));
            }
        };
        let number = candidate.version.unwrap_or(next);
        let id = match (is_import, candidate.id) {
            (true, Some(id)) => self.check_import(subject, &candidate, id, number)?,
            (true, None) => {
                return Err(ApiError::not_permitted(format!(
                    "Subject '{subject}' is in import mode, which requires an id"
                )));
            }
            (false, Some(_)) => {
                return Err(ApiError::not_permitted(format!(
                    "Subject '{subject}' is not in import mode"
                )));
            }
            (false, None) if number != next => {
                return Err(ApiError::new(
                    Kind::InvalidSchema,
                    format!("The next version is {next}, not {number}"),
                ));
            }
            (false, None) => self.check_new_version(subject, &candidate)?,
        };
        let stored = self.state.definition(subject, id).ok();
        if stored.is_none() {
            self.records.push(Key::LastId.to_record(&LastId {
                id: id.max(self.last_id()),
                restores: self.context.restores,
            }));
            self.records
                .push(Key::Schema(id).in_context_of(subject).to_record(&candidate.definition));
        }
        let version = Version { id, deleted: false };
        self.records.push(
            Key::Version(subject.to_owned(), number).in_context_of(subject).to_record(&version),
        );
        Ok(with_version(
            self.describe(id, stored.unwrap_or(&candidate.definition))?,
            subject,
            (number, version),
        ))
    }

    /// Whether the candidate differs from the subject's current version only in its Protobuf message
    /// indexes. A generated class then needs an ID of its own, which admits no other records.
    fn is_renumbering(&self, subject: &str, candidate: &Candidate) -> bool {
        let current = self.state.versions_from_declared(subject).next();
        current.and_then(|(_, it)| self.state.definition(subject, it.id).ok()).is_some_and(|it| {
            it.schema_type == Format::Protobuf
                && it.contract == candidate.definition.contract
                && self.state.is_printed_form(&candidate.definition, it, false)
        })
    }

    /// Validates a new version and checks its compatibility. Returns its schema ID, which is an
    /// existing one if the same schema is already registered.
    fn check_new_version(&self, subject: &str, candidate: &Candidate) -> Result<i32> {
        self.check_strictly_if_enabled(subject, &candidate.parsed)?;
        for reference in &candidate.definition.references {
            let (subject, version) = (reference.target(), reference.version);
            if self.state.versions_of(subject, false).all(|it| it.0 != version) {
                return Err(Error::new(format_args!(
                    "the referenced version {version} of subject '{subject}' is deleted"
                ))
                .into());
            }
        }
        let live: Vec<_> = self.state.versions_of(subject, false).collect();
        if let Some(problem) = self.incompatibility(subject, &candidate.parsed, &live)? {
            let message = format!(
                "Schema being registered is incompatible with an earlier schema for subject \"{subject}\": {problem}"
            );
            return Err(ApiError::new(Kind::Incompatible, message));
        }
        let existing = self
            .state
            .find(subject, SchemaId::Guid(candidate.definition.canonical_hash))
            .find(|(_, it)| candidate.is_same_schema(self.state, it));
        existing
            .map(|it| it.0)
            .or(self.last_id().checked_add(1))
            .ok_or_else(|| ApiError::not_permitted("No schema ids are left"))
    }

    /// Runs the strict checks that older registries did not apply, unless the subject disables
    /// them.
    fn check_strictly_if_enabled(&self, subject: &str, schema: &Schema) -> Result<()> {
        if self.state.settings(subject).validate_new_schemas != Some(false) {
            schema.check_strictly()?;
        }
        Ok(())
    }

    fn check_import(
        &mut self,
        subject: &str,
        candidate: &Candidate,
        id: i32,
        number: i32,
    ) -> Result<i32> {
        // Choosing an ID needs permission on the registry, because all subjects of a context share
        // the IDs.
        self.authorize(Action::Configure, None)?;
        for schema_id in [SchemaId::Number(id), SchemaId::Guid(candidate.definition.guid)] {
            // A search by GUID also finds the same schema with other metadata, which has a GUID of
            // its own.
            let is_variant = |it: &RegisteredSchema| {
                matches!(schema_id, SchemaId::Guid(guid) if guid != it.guid)
                    && candidate.has_schema_of(self.state, it)
            };
            if self
                .state
                .find(subject, schema_id)
                .any(|(_, it)| !candidate.is_same_schema(self.state, it) && !is_variant(it))
            {
                return Err(ApiError::not_permitted(format!(
                    "The id {schema_id} belongs to another schema"
                )));
            }
        }
        if self.state.versions_of(subject, true).any(|it| it.0 == number && it.1.id != id) {
            return Err(ApiError::not_permitted(format!(
                "Version {number} of subject '{subject}' has another id"
            )));
        }
        Ok(id)
    }

    /// Returns the highest schema ID that may be in use, including those of lost records.
    pub(super) fn last_id(&self) -> i32 {
        self.state.highest_possible_id(self.context.restores)
    }

    /// Iterates over the versions that equal the candidate, and then those that are equivalent to
    /// it, each newest first.
    fn registered(
        &self,
        subject: &str,
        candidate: &Candidate,
        is_lookup: bool,
    ) -> impl Iterator<Item = (i32, Version)> {
        [true, false].into_iter().flat_map(move |is_exact| {
            let versions = self.state.versions_of(subject, is_lookup && self.with_deleted());
            versions.rev().filter(move |(_, it)| {
                self.state.definition(subject, it.id).is_ok_and(|it| {
                    let matches = match is_exact {
                        true => candidate.has_schema_of(self.state, it),
                        false => candidate.is_equivalent(self.state, it, is_lookup),
                    };
                    matches && candidate.requested.matches(&it.contract)
                })
            })
        })
    }

    /// Checks `new` against `earlier` versions under the subject's compatibility level. Returns a
    /// description of the first incompatibility.
    fn incompatibility(
        &self,
        subject: &str,
        new: &Schema,
        earlier: &[(i32, Version)],
    ) -> Result<Option<String>> {
        let (backward, forward, count) =
            match self.state.settings(subject).compatibility.unwrap_or_default() {
                Compatibility::None => return Ok(None),
                Compatibility::Backward => (true, false, 1),
                Compatibility::Forward => (false, true, 1),
                Compatibility::Full => (true, true, 1),
                Compatibility::BackwardTransitive => (true, false, usize::MAX),
                Compatibility::ForwardTransitive => (false, true, usize::MAX),
                Compatibility::FullTransitive => (true, true, usize::MAX),
            };
        let budget = &mut Budget::new(COMPARISON_STEPS_MAX);
        // After a revert, producers use the declared version, which is not the latest.
        let declared = self.state.own_settings(subject).declared_version;
        let (older, recent) = earlier.split_at(earlier.len().saturating_sub(count));
        let reverted_to = older.iter().find(|(number, _)| Some(*number) == declared);
        for (number, version) in recent.iter().rev().chain(reverted_to) {
            let old = self.state.parse_stored(self.state.definition(subject, version.id)?)?;
            budget.spend(old.source_bytes()).map_err(|_| {
                ApiError::new(
                    Kind::InvalidSchema,
                    "The subject's earlier versions are too large for a transitive check",
                )
                .hint("delete old versions, or choose a level that is not transitive")
            })?;
            if backward && let Err(error) = new.can_read_within(&old, budget) {
                return Ok(Some(format!(
                    "the new schema cannot read data written with version {number}: {error}"
                )));
            }
            if forward && let Err(error) = old.can_read_within(new, budget) {
                return Ok(Some(format!(
                    "version {number} cannot read data written with the new schema: {error}"
                )));
            }
        }
        Ok(None)
    }

    fn candidate(&mut self, subject: &str) -> Result<Candidate> {
        let mut body = Body::parse(self.body)?;
        body.reject_unsupported(
            |name| matches!(name, "schemaTagsToAdd" | "schemaTagsToRemove"),
            Kind::InvalidSchema,
        )?;
        let requested = RequestedContract::take(&mut body)?;
        let mut format: Format =
            body.take_constant("schemaType", Kind::InvalidSchema)?.unwrap_or_default();
        let mut text: String = body.take("schema", Kind::InvalidSchema)?.unwrap_or_default();
        let id = body.take("id", Kind::InvalidSchema)?.filter(|id| *id > 0);
        let version = body.take("version", Kind::InvalidVersion)?.filter(|version| *version > 0);
        let guid = body.take("guid", Kind::InvalidSchema)?;
        let guid = if id.is_some() { guid } else { None };
        let mut references = self.references(subject, &mut body)?;
        // An imported version is complete, and inherits nothing.
        let latest =
            if id.is_some() { None } else { self.state.versions_of(subject, false).next_back() };
        let latest = latest.map(|(_, it)| self.state.definition(subject, it.id)).transpose()?;
        if text.is_empty()
            && !requested.is_empty()
            && let Some(latest) = latest
        {
            (format, text) = (latest.schema_type, latest.schema.clone());
            references.clone_from(&latest.references);
        }
        let contract = requested.merge_with(latest.map(|it| &it.contract));
        let normalizes = self.target.flag("normalize")
            || (id.is_none() && self.state.settings(subject).normalize == Some(true));
        let mut parsed = match self.state.parse(format, &text, &references) {
            Err(error) if format == Format::Protobuf && references.is_empty() => {
                let (parsed, borrowed) = self.borrow_references(subject, &text).ok_or(error)?;
                references = borrowed;
                parsed
            }
            result => result?,
        };
        if normalizes && format == Format::Json && parsed.text != parsed.normalized {
            parsed = self.state.parse(format, &parsed.normalized, &references)?;
        }
        let mut sorted = references.clone();
        sorted.sort();
        let canonical_hash = hash(format, &parsed.canonical, &references);
        let indexes_depend_on_map_entries = parsed.indexes_depend_on_map_entries();
        // Schemas with the same canonical hash can differ in their message indexes or data
        // contract, and then need different GUIDs.
        let computed_guid = match indexes_depend_on_map_entries || !contract.is_empty() {
            true => {
                let identity =
                    json!([parsed.canonical, parsed.indexes_after_map_entries(), contract]);
                hash(format, &identity.to_string(), &references)
            }
            false => canonical_hash,
        };
        let definition = RegisteredSchema {
            schema_type: format,
            schema: parsed.text.clone(),
            references,
            guid: guid.unwrap_or(computed_guid),
            canonical_hash,
            normalized_hash: hash(format, &parsed.normalized, &sorted),
            contract,
            validator: Mutex::default(),
            printed_form: OnceLock::new(),
        };
        let is_descriptor = format == Format::Protobuf && protobuf::is_descriptor(&text);
        Ok(Candidate { definition, parsed, requested, normalizes, is_descriptor, id, version })
    }

    /// Matches a Protobuf text without references to a registered version, by parsing it with that
    /// version's references and comparing the hashes.
    fn borrow_references(&self, subject: &str, text: &str) -> Option<(Schema, Vec<Reference>)> {
        let versions = self.state.versions_of(subject, false).rev();
        let stored: Vec<_> =
            versions.filter_map(|(_, it)| self.state.definition(subject, it.id).ok()).collect();
        let mut lists: Vec<_> = stored.iter().map(|it| &it.references).collect();
        lists.dedup();
        lists.into_iter().take(BORROWED_REFERENCES_MAX).find_map(|references| {
            let is_readable = references.iter().all(|it| self.may_read(it.target()));
            let parsed =
                is_readable.then(|| self.state.parse(Format::Protobuf, text, references))?.ok()?;
            let canonical_hash = hash(Format::Protobuf, &parsed.canonical, references);
            stored
                .iter()
                .any(|it| it.canonical_hash == canonical_hash)
                .then(|| (parsed, references.clone()))
        })
    }

    /// Parses and authorizes the references in a request. Each subject is relative to the context
    /// of `parent`, and is returned qualified with its context.
    fn references(&mut self, parent: &str, body: &mut Body) -> Result<Vec<Reference>> {
        let mut references: Vec<Reference> =
            body.take("references", Kind::InvalidSchema)?.unwrap_or_default();
        if references.len() > REFERENCES_MAX {
            return Err(Error::new(format_args!("more than {REFERENCES_MAX} references")).into());
        }
        for Reference { name, subject, version } in &mut references {
            check_name(name.len())?;
            *subject = qualify(context_of(parent), subject);
            self.authorize(Action::Read, Some(subject))?;
            if *version == LATEST_VERSION {
                let latest = self.state.versions_of(subject, false).next_back();
                *version = latest
                    .ok_or_else(|| {
                        Error::new(format_args!(
                            "the referenced subject '{subject}' does not exist"
                        ))
                    })?
                    .0;
            }
            if context_of(subject).is_empty() && !context_of(parent).is_empty() {
                subject.insert_str(0, DEFAULT_CONTEXT);
            }
        }
        Ok(references)
    }
}

pub(super) fn hash(format: Format, text: &str, references: &[Reference]) -> Guid {
    let digest = Sha256::digest(json!([format, text, references]).to_string());
    Guid(*digest.first_chunk().expect("it has 32 bytes"))
}
