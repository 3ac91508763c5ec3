//! The conditions of a User. Performs no I/O.

use crds::conditions::{self, READY, RECONCILING, STALLED};
use crds::user::UserReason;
use crds::{Condition, UserStatus};

use crate::now::Now;

pub(crate) fn set_conditions(status: &mut UserStatus, reason: UserReason, message: &str, now: Now) {
    use UserReason as R;
    let active = match reason {
        R::InSync => READY,
        R::Syncing | R::ClusterNotReady | R::StepFailed => RECONCILING,
        R::ClusterNotFound
        | R::UpgradeRequired
        | R::NamespaceNotAllowed
        | R::GrantExceeded
        | R::ListenerNotFound
        | R::InvalidSpec
        | R::Conflict
        | R::Forbidden => STALLED,
    };
    let ready = Condition {
        type_: READY.to_owned(),
        status: (active == READY).into(),
        reason: reason.as_str().to_owned(),
        message: message.to_owned(),
        observed_generation: status.observed_generation,
        last_transition_time: now.rfc3339(),
    };
    conditions::set_ready(&mut status.conditions, ready, active);
}
