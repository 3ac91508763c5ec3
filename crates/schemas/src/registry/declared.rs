//! A subject's declared version, and the rule that a topic's producers cannot change what their
//! records are validated against (ADR 0024).

use error_report::RegistryErrorKind as Kind;
use serde_json::json;

use super::request::Body;
use super::state::{Settings, Version};
use super::{Action, ApiError, Call, Level, Result, Rule, State};

impl State {
    /// The versions that are not deleted, from the declared one down. Without a declaration, they
    /// start at the latest.
    pub(super) fn versions_from_declared(
        &self,
        subject: &str,
    ) -> impl Iterator<Item = (i32, Version)> + use<'_> {
        let declared = self.own_settings(subject).declared_version.unwrap_or(i32::MAX);
        self.versions_of(subject, false).rev().skip_while(move |(number, _)| *number > declared)
    }

    /// Whether a change to `subject` could make the rule accept more than its owner has chosen.
    /// With schema IDs and no declaration, the owner has left that choice to the serializers.
    fn is_guarded_by(&self, subject: &str, rule: &Rule) -> bool {
        let mut declared = self
            .names_with_settings()
            .filter(|it| rule.covers(it) && self.own_settings(it).declared_version.is_some());
        if rule.covers(subject) {
            return rule.level == Level::Json || declared.next().is_some();
        }
        // A Schema resource can follow the latest version of a reference.
        declared.any(|name| {
            let version = self.versions_from_declared(name).next();
            let definition = version.and_then(|(_, it)| self.definition(name, it.id).ok());
            definition
                .is_some_and(|it| self.all_references(it).iter().any(|it| it.target() == subject))
        })
    }
}

impl Call<'_> {
    pub(super) fn get_declared(&mut self, subject: &str) -> Result {
        self.authorize(Action::Read, Some(subject))?;
        let declared = self.state.own_settings(subject).declared_version;
        let version = declared.and(self.state.versions_from_declared(subject).next());
        let version = version.ok_or_else(|| {
            ApiError::new(
                Kind::VersionNotFound,
                format!("Subject '{subject}' has no declared version"),
            )
        })?;
        self.describe_version(subject, version)
    }

    /// Handles PUT and DELETE. Like a mode, a declaration can be changed in a read-only subject.
    pub(super) fn set_declared(&mut self, method: &str, subject: &str) -> Result {
        self.authorize(Action::Configure, Some(subject))?;
        let mut declared_version = None;
        if method == "PUT" {
            let number: Option<i32> =
                Body::parse(self.body)?.take("version", Kind::InvalidVersion)?;
            let number = number
                .ok_or_else(|| ApiError::new(Kind::InvalidVersion, "The version is missing"))?;
            declared_version = Some(self.version(subject, &number.to_string(), false)?.0);
        }
        self.store(subject, Settings { declared_version, ..self.state.own_settings(subject) })?;
        Ok(json!({"subject": subject, "version": declared_version}))
    }

    /// Checks that adding or deleting a version does not loosen the client's own validation.
    pub(super) fn check_guards(&mut self, subject: &str) -> Result<()> {
        if (self.context.allows)(Action::Configure, Some(subject))
            || !(self.context.guards)().iter().any(|it| self.state.is_guarded_by(subject, it))
        {
            return Ok(());
        }
        self.denied = Some((Action::Configure, Some(subject.to_owned())));
        Err(ApiError::new(
            Kind::Forbidden,
            format!(
                "User may not change subject '{subject}', because its own records are validated against it"
            ),
        ).hint("use a registered version, or ask the subject's owner for a new one"))
    }
}
