//! Validation rules for the ConsumerGroup resource.

use super::transition::identity;
use super::{Predicate, Rule, Transition};
use crate::consumer_group::GroupState;
use crate::{ConsumerGroup, ConsumerGroupSpec};

fn exists(group: &ConsumerGroup) -> bool {
    group.status.as_ref().and_then(|it| it.state).is_some_and(|it| it != GroupState::NotFound)
}

pub(super) const TRANSITIONS: &[Transition<ConsumerGroup>] = identity! {
    exists: "has(oldSelf.status.state) && oldSelf.status.state != 'NotFound'", exists;
    cluster: "is immutable once the group exists; hint: add a second ConsumerGroup for the other Cluster";
    names: [(
        "groupId", ConsumerGroup::group_id,
        "is immutable once the group exists; hint: add a second ConsumerGroup"
    )];
    others: [];
    more: [];
};

pub(super) const RULES: &[Rule<ConsumerGroupSpec>] = &[
    Rule {
        field: ".queue.paused",
        cel: "!has(self.queue) || !has(self.queue.paused) || !has(self.queue.suspended) || \
              self.queue.paused == self.queue.suspended",
        message: "contradicts suspended; hint: remove suspended",
        predicate: Predicate::Always(|new| {
            let both = new.queue.as_ref().and_then(|it| it.paused.zip(it.suspended));
            both.is_none_or(|(paused, suspended)| paused == suspended)
        }),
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
