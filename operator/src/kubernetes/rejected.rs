//! The Services and routes of external listeners, and the console's Deployment, if the API server has rejected them.
//! They are reported and retried, and do not hold up the rest of the Cluster.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use kube::core::DynamicObject;

use super::objects::Object as _;
use super::{BrokerFailure, PlatformError, render};

const RETRY_AFTER: Duration = Duration::from_secs(20);

/// Errors by the hash of the rendered object, with the time of the next attempt.
#[derive(Default)]
pub(super) struct RejectedObjects(RefCell<BTreeMap<String, (BrokerFailure, Duration)>>);

impl RejectedObjects {
    /// Records the error if the object belongs to an external listener or the console, and is invalid or forbidden.
    /// Returns any other error.
    pub(super) fn tolerate(
        &self,
        object: &DynamicObject,
        error: PlatformError,
        now: Duration,
    ) -> Result<(), PlatformError> {
        let is_optional = object.label(render::LISTENER_LABEL).is_some() || is_console(object);
        let failure = match error {
            PlatformError::Invalid(report) if is_optional => {
                BrokerFailure::InvalidSpec(report.to_string())
            }
            PlatformError::Forbidden(report) if is_optional => {
                BrokerFailure::Forbidden(report.to_string())
            }
            error => return Err(error),
        };
        let mut failures = self.0.borrow_mut();
        failures.retain(|_, (_, retry_at)| now < *retry_at + RETRY_AFTER);
        failures.insert(hash(object).to_owned(), (failure, now + RETRY_AFTER));
        Ok(())
    }

    pub(super) fn is_due(&self, object: &DynamicObject, now: Duration) -> bool {
        self.0.borrow().get(hash(object)).is_none_or(|(_, retry_at)| *retry_at <= now)
    }

    pub(super) fn failure(&self, object: &DynamicObject) -> Option<BrokerFailure> {
        self.0.borrow().get(hash(object)).map(|(failure, _)| failure.clone())
    }
}

/// Whether one of a Cluster's objects runs its console.
pub(super) fn is_console(object: &DynamicObject) -> bool {
    object.kind() == "Deployment"
}

fn hash(object: &DynamicObject) -> &str {
    object.rendered_hash().unwrap_or_default()
}
