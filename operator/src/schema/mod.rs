//! The Schema resource: `plan` decides how to change its subject, and `apply` makes the change.

mod apply;
mod plan;

use crds::registry::SchemaReason;

pub(crate) use self::apply::{compatibility, register, soft_delete};
pub(crate) use self::plan::{Plan, plan};

/// Why a Schema is not ready, with a message.
pub(crate) type Problem = (SchemaReason, String);
