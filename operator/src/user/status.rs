//! The conditions of a User. Performs no I/O.

use crds::conditions::{READY, RECONCILING, STALLED};
use crds::user::UserReason;

/// Returns the one of `Ready`, `Reconciling` and `Stalled` that is true for a reason.
pub(crate) fn active_condition(reason: UserReason) -> &'static str {
    use UserReason as R;
    match reason {
        R::InSync => READY,
        R::Syncing | R::ClusterNotReady | R::StepFailed => RECONCILING,
        R::ClusterNotFound
        | R::NamespaceNotAllowed
        | R::GrantExceeded
        | R::ListenerNotFound
        | R::InvalidSpec
        | R::Conflict
        | R::Forbidden => STALLED,
    }
}
