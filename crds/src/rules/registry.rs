//! Validation rules for the Schema resource.

use super::Rule;
use super::transition::identity;

pub(super) const TRANSITIONS: &[Rule] = identity! {
    exists: "has(oldSelf.status.id)";
    cluster: "is immutable once the schema is registered; hint: add a second Schema";
    names: [(
        "subject",
        "is immutable once the schema is registered; hint: add a second Schema"
    )];
    others: [];
    more: [];
};
