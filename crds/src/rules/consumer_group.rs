//! Validation rules for the ConsumerGroup resource.

use super::{Predicate, Rule};
use crate::ConsumerGroupSpec;

pub(super) const RULES: &[Rule<ConsumerGroupSpec>] = &[
    Rule {
        field: ".clusterRef",
        cel: "self.clusterRef == oldSelf.clusterRef",
        message: "is immutable; hint: add a second ConsumerGroup for the other Cluster",
        predicate: Predicate::OnUpdate(|new, old| new.cluster_ref == old.cluster_ref),
    },
    Rule {
        field: ".groupId",
        cel: "has(self.groupId) == has(oldSelf.groupId) && \
              (!has(self.groupId) || self.groupId == oldSelf.groupId)",
        message: "is immutable; hint: add a second ConsumerGroup",
        predicate: Predicate::OnUpdate(|new, old| new.group_id == old.group_id),
    },
    Rule {
        field: ".reset",
        cel: "!has(self.reset) || !has(oldSelf.reset) || self.reset == oldSelf.reset || \
              self.reset.token != oldSelf.reset.token",
        message: "cannot be changed without a new token; hint: give reset.token a new value",
        predicate: Predicate::OnUpdate(|new, old| match (&new.reset, &old.reset) {
            (Some(new), Some(old)) => new == old || new.token != old.token,
            (None, _) | (_, None) => true,
        }),
    },
    Rule {
        field: ".reset.to.snapshot",
        cel: "!has(self.reset) || !has(self.reset.to.snapshot) || \
              self.reset.to.snapshot != self.reset.token",
        message: "must not be this reset's own token; hint: use the token of the reset to undo",
        predicate: Predicate::Always(|new| match &new.reset {
            Some(reset) => reset.to.snapshot.as_ref() != Some(&reset.token),
            None => true,
        }),
    },
    Rule {
        field: ".reset.topics",
        cel: "!has(self.reset) || !has(self.reset.mustExist) || self.reset.mustExist || \
              (has(self.reset.topics) && size(self.reset.topics) > 0)",
        message: "is required with mustExist: false, because a new group has no committed offsets",
        predicate: Predicate::Always(|new| match &new.reset {
            Some(reset) => reset.must_exist || !reset.topics.is_empty(),
            None => true,
        }),
    },
    Rule {
        field: ".lag.warn",
        cel: "!has(self.lag) || !has(self.lag.warn) || !has(self.lag.critical) || \
              self.lag.warn <= self.lag.critical",
        message: "may not exceed lag.critical",
        predicate: Predicate::Always(|new| {
            match new.lag.as_ref().map(|lag| (lag.warn, lag.critical)) {
                Some((Some(warn), Some(critical))) => warn <= critical,
                Some((None, _) | (_, None)) | None => true,
            }
        }),
    },
];
