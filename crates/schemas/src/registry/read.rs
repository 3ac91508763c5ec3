//! The endpoints that return subjects, versions and schemas.

use std::collections::BTreeSet;

use error_report::RegistryErrorKind as Kind;
use serde_json::{Value, json};

use super::state::{RegisteredSchema, Version};
use super::subject::{ALL_CONTEXTS, context_name, context_of, qualify, split_subject};
use super::{Action, ApiError, Call, Result};
use crate::Format;
use crate::framing::{Guid, SchemaId};

const LISTING_BYTES_MAX: usize = 16 << 20;

impl<'a> Call<'a> {
    pub(super) fn list_subjects(&self) -> Value {
        let subjects: BTreeSet<_> = self.listed().map(|(subject, ..)| subject).collect();
        let is_deleted = |subject: &str| self.state.versions_of(subject, false).next().is_none();
        self.target
            .page(
                subjects
                    .into_iter()
                    .filter(|it| !self.target.flag("deletedOnly") || is_deleted(it)),
            )
            .collect()
    }

    pub(super) fn list_schemas(&self) -> Result<String> {
        let latest = |subject| {
            self.state.versions_of(subject, self.with_deleted()).next_back().map(|it| it.0)
        };
        let listed = self.listed().filter(|(subject, number, _)| {
            !self.target.flag("latestOnly") || latest(*subject) == Some(*number)
        });
        let mut out = String::new();
        for (subject, number, version) in self.target.page(listed) {
            if out.len() > LISTING_BYTES_MAX {
                return Err(ApiError::not_permitted("The response is larger than 16 MiB")
                    .hint("use offset and limit"));
            }
            // A repair can remove a schema that a later version of another subject shares.
            let Ok(definition) = self.state.definition(subject, version.id) else { continue };
            let description = summarize(version.id, definition);
            out += &format!("{},", with_version(description, subject, (number, version)));
        }
        Ok(format!("[{}]", out.trim_end_matches(',')))
    }

    fn listed(&self) -> impl Iterator<Item = (&str, i32, Version)> {
        let (context, with_deleted) = (&self.target.context, self.with_deleted());
        let unrestricted = if context.is_empty() { ALL_CONTEXTS } else { "" };
        let prefix = self.target.all("subjectPrefix").last().unwrap_or(unrestricted);
        let (any_context_prefix, qualified) =
            (prefix.strip_prefix(ALL_CONTEXTS), qualify(context, prefix));
        let matches_prefix = move |subject: &str| match any_context_prefix {
            Some(prefix) => split_subject(subject).1.starts_with(prefix),
            None => {
                subject.starts_with(&qualified) && context_of(subject) == context_of(&qualified)
            }
        };
        let entries = self
            .state
            .versions
            .iter()
            .map(|((subject, number), version)| (&**subject, *number, *version));
        entries.filter(move |(subject, _, it)| {
            matches_prefix(subject) && (with_deleted || !it.deleted) && self.may_read(subject)
        })
    }

    pub(super) fn list_versions(&mut self, subject: &str) -> Result {
        self.authorize(Action::Read, Some(subject))?;
        let entries = self.versions(subject, self.with_deleted())?.into_iter();
        let negates = self.target.flag("deletedAsNegative");
        Ok(self
            .target
            .page(entries.filter(|(_, it)| it.deleted || !self.target.flag("deletedOnly")))
            .map(|(number, it)| if it.deleted && negates { -number } else { number })
            .collect())
    }

    pub(super) fn get_version(&mut self, subject: &str, version: &str) -> Result {
        self.authorize(Action::Read, Some(subject))?;
        self.describe_version(subject, self.version(subject, version, self.with_deleted())?)
    }

    /// Returns the latest version whose metadata has all the properties in the query.
    pub(super) fn find_by_metadata(&mut self, subject: &str) -> Result {
        self.authorize(Action::Read, Some(subject))?;
        let has_properties = |definition: &RegisteredSchema| {
            let properties = &definition.contract.metadata["properties"];
            let mut filters = self.target.all("key").zip(self.target.all("value"));
            properties.is_object() && filters.all(|(key, value)| properties[key] == value)
        };
        let mut entries = self.versions(subject, self.with_deleted())?.into_iter();
        let matched = entries
            .rfind(|(_, it)| self.state.definition(subject, it.id).is_ok_and(has_properties));
        let matched =
            matched.ok_or_else(|| ApiError::new(Kind::SchemaNotFound, "Schema not found"))?;
        self.describe_version(subject, matched)
    }

    pub(super) fn list_ids(&mut self, guid: &str) -> Result {
        let mut entries = self.readable_ids(guid)?;
        entries.dedup_by_key(|it| it.0);
        let entries = entries
            .into_iter()
            .map(|(context, id)| json!({"context": context_name(context), "id": id}));
        Ok(self.target.page(entries).collect())
    }

    pub(super) fn list_referrers(&mut self, subject: &str, version: &str) -> Result {
        self.authorize(Action::Read, Some(subject))?;
        let (number, _) = self.version(subject, version, true)?;
        let ids: BTreeSet<_> = self
            .state
            .referrers(subject, self.with_deleted())
            .filter(|it| it.0 == number)
            .map(|it| it.2)
            .collect();
        Ok(self.target.page(ids.into_iter()).collect())
    }

    pub(super) fn get_schema(&mut self, id: &str) -> Result {
        let (context, id) = self.readable_ids(id)?[0];
        let mut description = self.describe(id, self.state.definition(context, id)?)?;
        let uses = self.state.versions_with_id(context, id, true).filter(|it| self.may_read(it.0));
        let uses = uses.map(|(subject, number)| {
            (subject, number, self.state.versions[&(subject.into(), number)])
        });
        let hint = split_subject(self.target.get("subject")).1;
        let closest = uses.min_by_key(|it| (split_subject(it.0).1 != hint, it.2.deleted));
        if let Some((subject, number, version)) = closest {
            description = with_version(description, subject, (number, version));
        }
        if self.target.flag("fetchMaxId") {
            description["maxId"] = self.state.last_id.id.into();
        }
        Ok(description)
    }

    pub(super) fn list_uses(&mut self, id: &str, with_versions: bool) -> Result {
        let (context, id) = self.readable_ids(id)?[0];
        let uses = self
            .state
            .versions_with_id(context, id, self.with_deleted())
            .filter(|(subject, _)| self.may_read(subject));
        let mut uses: Vec<_> = uses
            .map(|(subject, version)| {
                if with_versions {
                    json!({"subject": subject, "version": version})
                } else {
                    subject.into()
                }
            })
            .collect();
        uses.dedup();
        Ok(self.target.page(uses.into_iter()).collect())
    }

    /// Resolves an ID or a GUID to one or more contexts and IDs. A client may read a schema if it
    /// may read any subject that uses it.
    fn readable_ids(&mut self, text: &str) -> Result<Vec<(&'a str, i32)>> {
        let state = self.state;
        let (schema_id, only_context) = match text.parse() {
            Ok(id) => (Some(SchemaId::Number(id)), Some(self.context_of_id(id))),
            Err(_) => (Guid::try_from(text.to_owned()).ok().map(SchemaId::Guid), None),
        };
        let mut matched = Vec::new();
        for context in
            state.contexts().filter(|it| only_context.as_ref().is_none_or(|only| only == it))
        {
            for (id, _) in schema_id.into_iter().flat_map(|it| state.find(context, it)) {
                let mut uses = state.versions_with_id(context, id, true);
                if uses.any(|(subject, _)| self.authorize(Action::Read, Some(subject)).is_ok()) {
                    matched.push((context, id));
                }
            }
        }
        if !matched.is_empty() {
            return Ok(matched);
        }
        Err(match self.denied {
            Some(_) => ApiError::new(
                Kind::Forbidden,
                format!("User is denied operation Read on schema {text}"),
            ),
            None => ApiError::new(Kind::SchemaNotFound, format!("Schema {text} not found")),
        })
    }

    /// Returns the context in which to look up `id`. A deserializer sends only a subject, which may
    /// have the ID in any context.
    fn context_of_id(&self, id: i32) -> String {
        let hint = self.target.get("subject");
        let subject = qualify(&self.target.context, hint);
        let has_id = |context: &&str| {
            self.state.versions_with_id(context, id, true).any(|it| split_subject(it.0).1 == hint)
        };
        let inferred = (subject == hint).then(|| self.state.contexts().find(has_id)).flatten();
        inferred.unwrap_or(context_of(&subject)).to_owned()
    }

    pub(super) fn with_deleted(&self) -> bool {
        self.target.flag("deleted") || self.target.flag("deletedOnly")
    }

    /// Returns the versions of a subject, or fails if it has none.
    pub(super) fn versions(
        &self,
        subject: &str,
        with_deleted: bool,
    ) -> Result<Vec<(i32, Version)>> {
        let entries = Some(self.state.versions_of(subject, with_deleted).collect::<Vec<_>>());
        entries.filter(|it| !it.is_empty()).ok_or_else(|| {
            ApiError::new(Kind::SubjectNotFound, format!("Subject '{subject}' not found."))
        })
    }

    pub(super) fn version(
        &self,
        subject: &str,
        text: &str,
        with_deleted: bool,
    ) -> Result<(i32, Version)> {
        let requested = parse_version(text)?;
        let matched = self
            .versions(subject, with_deleted)?
            .into_iter()
            .rfind(|(number, _)| requested.is_none_or(|it| it == *number));
        matched.ok_or_else(|| {
            ApiError::new(Kind::VersionNotFound, format!("Version {text} not found."))
        })
    }

    pub(super) fn describe_version(&self, subject: &str, version: (i32, Version)) -> Result {
        let id = version.1.id;
        Ok(with_version(self.describe(id, self.state.definition(subject, id)?)?, subject, version))
    }

    pub(super) fn describe(&self, id: i32, definition: &RegisteredSchema) -> Result {
        let mut description = summarize(id, definition);
        match (definition.schema_type, self.target.get("format")) {
            (Format::Protobuf, "serialized") => {
                description["schema"] = self.state.parse_stored(definition)?.serialized()?.into();
            }
            (Format::Avro, "resolved") if !definition.references.is_empty() => {
                for reference in self.state.all_references(definition) {
                    if !self.may_read(reference.target()) {
                        let message = "User is denied operation Read on a referenced subject";
                        return Err(ApiError::new(Kind::Forbidden, message));
                    }
                }
                description["schema"] = self.state.inline(definition)?.into();
            }
            _ => {}
        }
        Ok(description)
    }
}

/// Parses a version. `None` means the latest.
pub(super) fn parse_version(text: &str) -> Result<Option<i32>> {
    match text.parse() {
        Ok(number @ 1..) => Ok(Some(number)),
        _ if matches!(text, "latest" | "-1") => Ok(None),
        _ => Err(ApiError::new(
            Kind::InvalidVersion,
            format!("Invalid version {text:?}: expected a positive integer or \"latest\""),
        )),
    }
}

fn summarize(id: i32, definition: &RegisteredSchema) -> Value {
    let RegisteredSchema { schema_type, schema, references, guid, contract, .. } = definition;
    let mut description =
        json!({"id": id, "guid": guid, "schemaType": schema_type, "schema": schema});
    if !references.is_empty() {
        description["references"] = json!(references);
    }
    for (name, part) in [("metadata", &contract.metadata), ("ruleSet", &contract.rule_set)] {
        if !part.is_null() {
            description[name] = part.clone();
        }
    }
    description
}

pub(super) fn with_version(
    mut description: Value,
    subject: &str,
    (number, version): (i32, Version),
) -> Value {
    description["subject"] = subject.into();
    description["version"] = number.into();
    description["deleted"] = version.deleted.into();
    description
}
