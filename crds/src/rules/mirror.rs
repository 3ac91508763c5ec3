//! Validation rules for the Mirror resource.

use super::Rule;
use super::transition::identity;

pub(super) const TRANSITIONS: &[Rule] = identity! {
    exists: "has(oldSelf.status.state)";
    cluster: "is immutable once the mirror exists; hint: add a second Mirror";
    names: [];
    others: [(
        ".state",
        "oldSelf.spec.state != 'FailedOver' || self.spec.state == 'FailedOver'",
        "cannot leave FailedOver"
    )];
    more: [];
};

pub(super) const RULES: &[Rule] = &[Rule {
    field: ".existing",
    cel: "!has(self.existing) || self.existing == 'Adopt' || !has(self.adoptExisting) || !self.adoptExisting",
    message: "contradicts adoptExisting; hint: remove adoptExisting",
}];
