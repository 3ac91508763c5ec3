//! Reconciliation of the User resource: one principal's credential, ACLs and quotas.
//!
//! `plan` decides, within the limits that `access` applies to other namespaces. `credential`
//! maintains the Secret, whose client settings come from `client_files`, and `brokers` updates the
//! cluster.

use crds::user::UserReason;

use crate::platform::PlatformError;

mod access;
pub(crate) mod brokers;
mod client_files;
pub(crate) mod credential;
mod plan;
mod status;
#[cfg(test)]
mod tests;

pub(crate) use access::Access;
pub(crate) use plan::{Plan, may_adopt, may_claim, plan};
pub(crate) use status::active_condition;

/// The reason why a User does not match its spec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) reason: UserReason,
    pub(crate) message: String,
}

impl Problem {
    pub(crate) fn new(reason: UserReason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }
}

impl From<PlatformError> for Problem {
    fn from(error: PlatformError) -> Self {
        let reason = match error {
            PlatformError::Forbidden(_) => UserReason::Forbidden,
            PlatformError::Invalid(_) => UserReason::InvalidSpec,
            PlatformError::Failed(_) => UserReason::StepFailed,
        };
        Self::new(reason, error.to_string())
    }
}
