//! Validation rules for the Mirror resource.

use super::transition::identity;
use super::{Predicate, Rule, Transition};
use crate::mirror::DesiredMirrorState::FailedOver;
use crate::topic::ExistingPolicy;
use crate::{Mirror, MirrorSpec, ResourcePolicy};

pub(super) const TRANSITIONS: &[Transition<Mirror>] = identity! {
    exists: "has(oldSelf.status.state)", Mirror::has_managed;
    cluster: "is immutable once the mirror exists; hint: add a second Mirror";
    names: [];
    others: [(
        ".state",
        "oldSelf.spec.state != 'FailedOver' || self.spec.state == 'FailedOver'",
        |new, old| old.spec.state != FailedOver || new.spec.state == FailedOver,
        "cannot leave FailedOver"
    )];
    more: [];
};

pub(super) const RULES: &[Rule<MirrorSpec>] = &[Rule {
    field: ".existing",
    cel: "!has(self.existing) || self.existing == 'Adopt' || !has(self.adoptExisting) || !self.adoptExisting",
    message: "contradicts adoptExisting; hint: remove adoptExisting",
    predicate: Predicate::Always(|new| {
        !(new.adopt_existing && new.existing == Some(ExistingPolicy::Fail))
    }),
}];
