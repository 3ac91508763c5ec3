//! The endpoints that delete versions, and those for compatibility levels and modes.

use std::collections::BTreeSet;

use error_report::RegistryErrorKind as Kind;
use serde_json::{Value, json};

use super::read::parse_version;
use super::request::Body;
use super::state::{Key, LastId, Mode, Settings, Version};
use super::subject::{check_name, context_of, is_context};
use super::{Action, ApiError, Call, Result};

impl Call<'_> {
    pub(super) fn delete_subject(&mut self, subject: &str) -> Result {
        self.authorize(Action::Delete, Some(subject))?;
        let (deleted, live): (Vec<_>, Vec<_>) =
            self.versions(subject, true)?.into_iter().partition(|it| it.1.deleted);
        let description = format!("Subject '{subject}'");
        self.check_deletion_order(
            &description,
            live.is_empty(),
            [Kind::SubjectSoftDeleted, Kind::SubjectNotSoftDeleted],
        )?;
        let versions = if live.is_empty() { deleted } else { live };
        self.delete(subject, &versions)?;
        self.store(subject, Settings::default())?;
        Ok(versions.iter().map(|it| it.0).collect())
    }

    pub(super) fn delete_version(&mut self, subject: &str, text: &str) -> Result {
        self.authorize(Action::Delete, Some(subject))?;
        let (number, version) = self.version(
            subject,
            text,
            parse_version(text)?.is_some() || self.target.flag("permanent"),
        )?;
        let description = format!("Version {number} of subject '{subject}'");
        self.check_deletion_order(
            &description,
            version.deleted,
            [Kind::VersionSoftDeleted, Kind::VersionNotSoftDeleted],
        )?;
        self.delete(subject, &[(number, version)])?;
        // Without its declared version, the topic would silently validate against another one, or none.
        if self.state.own_settings(subject).declared_version == Some(number)
            && !version.deleted
            && self.state.versions_of(subject, false).any(|it| it.0 != number)
            && self.writable_mode(subject)? != Mode::Import
        {
            return Err(ApiError::not_permitted(format!("{description} is the declared one"))
                .hint("declare another version first"));
        }
        Ok(number.into())
    }

    /// A soft deletion must precede a permanent one.
    fn check_deletion_order(
        &self,
        description: &str,
        is_deleted: bool,
        [already_deleted, not_deleted]: [Kind; 2],
    ) -> Result<()> {
        match (is_deleted, self.target.flag("permanent")) {
            (true, false) => Err(ApiError::new(
                already_deleted,
                format!("{description} is already soft-deleted"),
            )),
            (false, true) => Err(ApiError::new(
                not_deleted,
                format!("{description} must be soft-deleted before it is deleted permanently"),
            )),
            _ => Ok(()),
        }
    }

    fn delete(&mut self, subject: &str, versions: &[(i32, Version)]) -> Result<()> {
        self.writable_mode(subject)?;
        self.check_guards(subject)?;
        let (state, is_permanent) = (self.state, self.target.flag("permanent"));
        let numbers: BTreeSet<_> = versions.iter().map(|it| it.0).collect();
        let is_still_used = |scope: &str, id| {
            state
                .versions_with_id(scope, id, is_permanent)
                .any(|it| it.0 != subject || !numbers.contains(&it.1))
        };
        if let Some((number, _, id)) = state
            .referrers(subject, is_permanent)
            .find(|it| numbers.contains(&it.0) && is_still_used(it.1, it.2))
        {
            return Err(ApiError::new(
                Kind::Referenced,
                format!("Version {number} of subject '{subject}' is referenced by schema {id}"),
            ));
        }
        for &(number, Version { id, .. }) in versions {
            let key = Key::Version(subject.to_owned(), number).in_context_of(subject);
            self.records.push(if is_permanent {
                key.to_tombstone()
            } else {
                key.to_record(&Version { id, deleted: true })
            });
        }
        let ids: BTreeSet<_> = versions.iter().map(|it| it.1.id).collect();
        self.records.extend(
            ids.into_iter()
                .filter(|id| is_permanent && !is_still_used(subject, *id))
                .map(|id| Key::Schema(id).in_context_of(subject).to_tombstone()),
        );
        Ok(())
    }

    pub(super) fn config(&mut self, method: &str, subject: Option<&str>) -> Result {
        let (name, current) = self.own_settings(method, subject)?;
        if method != "GET" {
            self.writable_mode(name)?;
        }
        if method == "PUT" {
            let mut body = Body::parse(self.body)?;
            let level = body.take_constant("compatibilityLevel", Kind::InvalidCompatibility)?;
            let compatibility =
                body.take_constant("compatibility", Kind::InvalidCompatibility)?.or(level);
            let normalize = body.take("normalize", Kind::InvalidCompatibility)?;
            let validate_new_schemas =
                body.take("validateNewSchemas", Kind::InvalidCompatibility)?;
            body.reject_unsupported(|_| true, Kind::NotPermitted)?;
            self.store(
                name,
                Settings {
                    compatibility: compatibility.or(current.compatibility),
                    normalize: normalize.or(current.normalize),
                    validate_new_schemas: validate_new_schemas.or(current.validate_new_schemas),
                    ..current
                },
            )?;
            return Ok(without_nulls(
                json!({"compatibility": compatibility, "normalize": normalize, "validateNewSchemas": validate_new_schemas}),
            ));
        }
        let cleared = Settings {
            mode: current.mode,
            declared_version: current.declared_version,
            ..Settings::default()
        };
        let Settings { compatibility, normalize, validate_new_schemas, .. } =
            self.get_or_clear(method, name, cleared, (Kind::ConfigNotSet, "compatibility level"))?;
        Ok(without_nulls(json!({
            "compatibilityLevel": compatibility.unwrap_or_default(),
            "normalize": normalize,
            "validateNewSchemas": validate_new_schemas,
        })))
    }

    pub(super) fn mode(&mut self, method: &str, subject: Option<&str>) -> Result {
        let (name, current) = self.own_settings(method, subject)?;
        if method == "DELETE" && self.target.flag("recursive") && is_context(name) {
            let subjects =
                self.state.names_with_settings().filter(|it| context_of(it) == name && *it != name);
            for subject in subjects {
                self.store(subject, Settings { mode: None, ..self.state.own_settings(subject) })?;
            }
        }
        if method != "PUT" {
            let settings = self.get_or_clear(
                method,
                name,
                Settings { mode: None, ..current },
                (Kind::ModeNotSet, "mode"),
            )?;
            // A Klamm extension, with which a mirror finds new schemas.
            let last_id = self.target.flag("lastId").then(|| self.last_id());
            return Ok(without_nulls(
                json!({"mode": settings.mode.unwrap_or_default(), "lastId": last_id}),
            ));
        }
        let mut body = Body::parse(self.body)?;
        let mode = body.take_constant("mode", Kind::InvalidMode)?;
        // A null mode clears the setting. Java's client omits nulls, so an empty body does too.
        if mode.is_none() && !body.is_empty() {
            return Err(ApiError::new(Kind::InvalidMode, "The mode is missing"));
        }
        let covers = |it: &str| name.is_empty() || name == it || name == context_of(it);
        let has_versions =
            || self.state.versions.iter().any(|(key, it)| !it.deleted && covers(&key.0));
        if mode == Some(Mode::Import)
            && current.mode != mode
            && !self.target.flag("force")
            && has_versions()
        {
            return Err(ApiError::not_permitted(
                "Cannot import, because there are schemas already",
            )
            .hint("set force=true"));
        }
        self.store(name, Settings { mode, ..current })?;
        // A Klamm extension: new schemas get ids above `reservedMaxId`, whichever ids are imported.
        let reserved: Option<i32> = body.take("reservedMaxId", Kind::InvalidMode)?;
        if reserved.is_some() && (!name.is_empty() || mode != Some(Mode::Import)) {
            let message = "reservedMaxId needs the mode IMPORT for the whole registry";
            return Err(ApiError::new(Kind::InvalidMode, message));
        }
        // Also an extension: `skipIds` are left unused at the end of an import. A repeated request skips none.
        let skipped: Option<i32> = body.take("skipIds", Kind::InvalidMode)?;
        let ends_import =
            name.is_empty() && current.mode == Some(Mode::Import) && mode != current.mode;
        let last_id = self.last_id();
        let after_skip = match skipped {
            Some(count) if ends_import => Some(last_id + count.min((i32::MAX - last_id) / 2)),
            _ => None,
        };
        if let Some(id) = reserved.or(after_skip).filter(|id| *id > last_id) {
            self.records
                .push(Key::LastId.to_record(&LastId { id, restores: self.context.restores }));
        }
        Ok(without_nulls(json!({"mode": mode, "reservedMaxId": reserved})))
    }

    /// Authorizes the request, and returns the name and the settings that are set directly on it.
    /// Any client may read the settings of the registry and of a context.
    fn own_settings<'s>(
        &mut self,
        method: &str,
        subject: Option<&'s str>,
    ) -> Result<(&'s str, Settings)> {
        let name = subject.unwrap_or_default();
        check_name(name)?;
        let subject = Some(name).filter(|it| !is_context(it));
        if method != "GET" {
            self.authorize(Action::Configure, subject)?;
        } else if subject.is_some() {
            self.authorize(Action::Read, subject)?;
        }
        Ok((name, self.state.own_settings(name)))
    }

    /// Handles GET and DELETE of settings. Returns the settings from before the request.
    fn get_or_clear(
        &mut self,
        method: &str,
        subject: &str,
        cleared: Settings,
        (kind, setting): (Kind, &str),
    ) -> Result<Settings> {
        if !is_context(subject)
            && cleared == self.state.own_settings(subject)
            && !self.target.flag("defaultToGlobal")
        {
            let kind = if method == "GET" { kind } else { Kind::SubjectNotFound };
            return Err(ApiError::new(
                kind,
                format!("Subject '{subject}' has no {setting} of its own"),
            ));
        }
        if method == "DELETE" {
            self.store(subject, cleared)?;
        }
        Ok(self.state.settings(subject))
    }

    pub(super) fn store(&mut self, subject: &str, settings: Settings) -> Result<()> {
        let (key, before) = (
            Key::Settings(subject.to_owned()).in_context_of(subject),
            self.state.own_settings(subject),
        );
        if settings != before {
            // A declaration needs no capacity check, because its subject already has a version.
            if before == Settings::default() && settings.declared_version.is_none() {
                self.check_capacity(subject)?;
            }
            self.records.push(if settings == Settings::default() {
                key.to_tombstone()
            } else {
                key.to_record(&settings)
            });
        }
        Ok(())
    }

    pub(super) fn writable_mode(&self, subject: &str) -> Result<Mode> {
        match self.state.settings(subject).mode.unwrap_or_default() {
            mode @ (Mode::Readwrite | Mode::Import) => Ok(mode),
            _ if subject.is_empty() => {
                Err(ApiError::not_permitted("The registry is in read-only mode"))
            }
            _ => Err(ApiError::not_permitted(format!("Subject '{subject}' is in read-only mode"))),
        }
    }
}

fn without_nulls(mut object: Value) -> Value {
    if let Value::Object(members) = &mut object {
        members.retain(|_, value| !value.is_null());
    }
    object
}
