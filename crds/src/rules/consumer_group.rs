//! Validation rules for the ConsumerGroup resource.

use super::Rule;
use super::transition::identity;

pub(super) const TRANSITIONS: &[Rule] = identity! {
    exists: "has(oldSelf.status.state) && oldSelf.status.state != 'NotFound'";
    cluster: "is immutable once the group exists; hint: add a second ConsumerGroup for the other Cluster";
    names: [(
        "groupId",
        "is immutable once the group exists; hint: add a second ConsumerGroup"
    )];
    others: [];
    more: [];
};

pub(super) const RULES: &[Rule] = &[
    Rule {
        field: ".queue.paused",
        cel: "!has(self.queue) || !has(self.queue.paused) || !has(self.queue.suspended) || \
              self.queue.paused == self.queue.suspended",
        message: "contradicts suspended; hint: remove suspended",
    },
    Rule {
        field: ".reset",
        cel: "!has(self.reset) || !has(oldSelf.reset) || self.reset == oldSelf.reset || \
              self.reset.token != oldSelf.reset.token",
        message: "cannot be changed without a new token; hint: give reset.token a new value",
    },
    Rule {
        field: ".reset.to.snapshot",
        cel: "!has(self.reset) || !has(self.reset.to.snapshot) || \
              self.reset.to.snapshot != self.reset.token",
        message: "must not be this reset's own token; hint: use the token of the reset to undo",
    },
    Rule {
        field: ".reset.topics",
        cel: "!has(self.reset) || !has(self.reset.mustExist) || self.reset.mustExist || \
              (has(self.reset.topics) && size(self.reset.topics) > 0)",
        message: "is required with mustExist: false, because a new group has no committed offsets",
    },
    Rule {
        field: ".lag.warn",
        cel: "!has(self.lag) || !has(self.lag.warn) || !has(self.lag.critical) || \
              self.lag.warn <= self.lag.critical",
        message: "may not exceed lag.critical",
    },
];
