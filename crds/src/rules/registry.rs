//! Validation rules for the Schema resource.

use super::{Predicate, Rule};
use crate::SchemaSpec;

pub(super) const RULES: &[Rule<SchemaSpec>] = &[
    Rule {
        field: ".clusterRef",
        cel: "self.clusterRef == oldSelf.clusterRef",
        message: "is immutable; hint: add a second Schema",
        predicate: Predicate::OnUpdate(|new, old| new.cluster_ref == old.cluster_ref),
    },
    Rule {
        field: ".subject",
        cel: "has(self.subject) == has(oldSelf.subject) && (!has(self.subject) || \
              self.subject == oldSelf.subject)",
        message: "is immutable; hint: add a second Schema",
        predicate: Predicate::OnUpdate(|new, old| new.subject == old.subject),
    },
];
