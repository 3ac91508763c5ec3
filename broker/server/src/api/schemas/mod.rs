//! The private APIs of the schema registry.

pub(super) mod fetch_schemas;
pub(super) mod schema_registry;
