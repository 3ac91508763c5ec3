//! Shows who declares a topic, group, subject or user.

use std::collections::BTreeMap;

use client::Admin;
use client::admin::protection::{Object, ObjectKind, Ownership, Protection};
use serde::{Serialize, Serializer};
use serde_json::json;

use crate::failure::Failure;
use crate::output;

/// An object's owner, in text and JSON output.
pub(crate) struct Owner(pub(crate) Ownership);

impl Owner {
    pub(crate) async fn of(
        admin: &Admin,
        kind: ObjectKind,
        name: &str,
    ) -> Result<Option<Self>, Failure> {
        Ok(admin.owner(&Object::new(kind, name)).await?.map(Self))
    }

    /// Returns the owners of one kind, by the object's name.
    pub(crate) async fn all(
        admin: &Admin,
        kind: ObjectKind,
    ) -> Result<BTreeMap<String, Self>, Failure> {
        Ok(admin
            .owners(kind)
            .await?
            .into_iter()
            .map(|(object, it)| (object.name.to_string(), Self(it)))
            .collect())
    }

    /// Warns that a change of settings may not last. The change does not need the right to see the owner.
    pub(crate) async fn warn_of_revert(admin: &Admin, kind: ObjectKind, name: &str) {
        if let Ok(Some(Self(it))) = Self::of(admin, kind, name).await
            && !it.is_orphaned
        {
            output::warning(format_args!(
                "{} is declared by {it}, which restores the settings that it manages",
                output::printable(name)
            ));
        }
    }

    pub(crate) fn print(&self) -> Result<(), Failure> {
        output::line(format_args!("  declared by {}", self.0))
    }
}

impl Serialize for Owner {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Ownership { owner, protection, used_by, is_orphaned, memory: _ } = &self.0;
        let value = json!({
            "kind": owner.kind.name(), "namespace": &*owner.namespace, "name": &*owner.name,
            "protected": *protection != Protection::None, "protectedFromClients": *protection == Protection::Clients,
            "usedBy": used_by.as_ref().map(ToString::to_string), "orphaned": is_orphaned,
        });
        value.serialize(serializer)
    }
}
