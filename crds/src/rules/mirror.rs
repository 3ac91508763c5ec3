//! Validation rules for the Mirror resource.

use super::{Predicate, Rule};
use crate::MirrorSpec;
use crate::mirror::DesiredMirrorState::FailedOver;

pub(super) const RULES: &[Rule<MirrorSpec>] = &[
    Rule {
        field: ".clusterRef",
        cel: "self.clusterRef == oldSelf.clusterRef",
        message: "is immutable; hint: add a second Mirror",
        predicate: Predicate::OnUpdate(|new, old| new.cluster_ref == old.cluster_ref),
    },
    Rule {
        field: ".state",
        cel: "oldSelf.state != 'FailedOver' || self.state == 'FailedOver'",
        message: "cannot leave FailedOver",
        predicate: Predicate::OnUpdate(|new, old| {
            old.state != FailedOver || new.state == FailedOver
        }),
    },
];
