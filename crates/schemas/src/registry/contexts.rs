//! The endpoints that list and delete contexts. A context exists while it has versions or settings.

use std::collections::BTreeSet;

use error_report::RegistryErrorKind as Kind;
use serde_json::Value;

use super::state::Settings;
use super::subject::{check_name, context_name, context_of, is_context, parse_context};
use super::{Action, ApiError, Call, Result};

impl Call<'_> {
    pub(super) fn list_contexts(&self) -> Value {
        let subjects = self.state.versions.keys().map(|(subject, _)| &**subject);
        let named = subjects
            .chain(self.state.names_with_settings())
            .filter(|it| !context_of(it).is_empty());
        let visible = named.filter(|it| match is_context(it) {
            true => (self.context.allows)(Action::Configure, None),
            false => self.may_read(it),
        });
        let names: BTreeSet<_> = visible.map(context_of).chain([""]).map(context_name).collect();
        self.target.page(names.into_iter()).collect()
    }

    pub(super) fn delete_context(&mut self, name: &str) -> Result<()> {
        self.authorize(Action::Configure, None)?;
        let context = parse_context(name);
        check_name(&context)?;
        if context.is_empty() {
            return Err(ApiError::not_permitted("The default context cannot be deleted"));
        }
        self.writable_mode(&context)?;
        if self.state.versions.keys().any(|(subject, _)| context_of(subject) == context) {
            return Err(ApiError::new(
                Kind::ContextNotEmpty,
                format!("Context '{}' is not empty", context_name(&context)),
            )
            .hint("delete its subjects permanently"));
        }
        let mut configured =
            self.state.names_with_settings().filter(|it| context_of(it) == context);
        configured.try_for_each(|subject| self.store(subject, Settings::default()))
    }
}
