//! Lists and changes client quotas (KIP-546).

use std::collections::BTreeMap;

use wire::alter_client_quotas::request::{EntityData, EntryData, OpData};
use wire::describe_client_quotas::request::ComponentData;
use wire::{AlterClientQuotasRequest, DescribeClientQuotasRequest, Str};

use super::Admin;
use crate::Error;

/// Maps `user`, `client-id` or `ip` to a name, or to `None` for the default entity.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

impl Admin {
    /// The quotas of all entities that have the components of `filter`.
    pub async fn describe_quotas(
        &self,
        filter: &QuotaEntity,
    ) -> Result<BTreeMap<QuotaEntity, BTreeMap<String, f64>>, Error> {
        let components = filter.iter().map(|(kind, name)| ComponentData {
            entity_type: kind.into(),
            match_type: i8::from(name.is_none()),
            r#match: name.as_ref().map(Str::from),
            ..Default::default()
        });
        let request =
            DescribeClientQuotasRequest { components: components.collect(), ..Default::default() };
        let response = self.call(&request, "cannot list quotas").await?;
        let entries = response.entries.into_iter().flatten().map(|entry| {
            let entity = entry.entity.iter().map(|it| {
                (it.entity_type.to_string(), it.entity_name.as_deref().map(str::to_owned))
            });
            (
                entity.collect(),
                entry.values.iter().map(|it| (it.key.to_string(), it.value)).collect(),
            )
        });
        Ok(entries.collect())
    }

    /// Sets quotas of an entity. `None` removes one.
    pub async fn alter_quotas(
        &self,
        entity: &QuotaEntity,
        changes: &[(&str, Option<f64>)],
    ) -> Result<(), Error> {
        let entity = entity.iter().map(|(kind, name)| EntityData {
            entity_type: kind.into(),
            entity_name: name.as_ref().map(Str::from),
            ..Default::default()
        });
        let ops = changes.iter().map(|(key, value)| OpData {
            key: Str::from(*key),
            value: value.unwrap_or_default(),
            remove: value.is_none(),
            ..Default::default()
        });
        let entry =
            EntryData { entity: entity.collect(), ops: ops.collect(), ..Default::default() };
        let request = AlterClientQuotasRequest { entries: vec![entry], ..Default::default() };
        self.call(&request, "cannot change quotas").await.map(drop)
    }
}
