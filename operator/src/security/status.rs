//! The security part of a Cluster's status. Performs no I/O.

use crds::cluster::ClusterReason;
use crds::conditions::{self, ConditionStatus, READY, SECURED, SECURITY_PENDING};
use crds::security::InternalPhase;
use crds::{Cluster, ClusterStatus, Condition};

use super::Outcome;
use crate::now::Now;

pub(crate) fn update_status(
    status: &mut ClusterStatus,
    cluster: &Cluster,
    outcome: &Outcome,
    now: Now,
) {
    let condition =
        |type_: &str, is_true: bool, reason: ClusterReason, message: String| Condition {
            type_: type_.to_owned(),
            status: is_true.into(),
            reason: reason.as_str().to_owned(),
            message: message.chars().take(1024).collect(),
            observed_generation: cluster.metadata.generation,
            last_transition_time: now.rfc3339(),
        };
    let (reason, message) = secured_reason(status, cluster, outcome);
    conditions::set(
        &mut status.conditions,
        condition(SECURED, reason == ClusterReason::Secured, reason, message),
    );
    let error = outcome.error.iter().map(ToString::to_string);
    let pending: Vec<String> =
        outcome.progress.iter().chain(&outcome.deferred).cloned().chain(error).collect();
    if pending.is_empty() {
        conditions::clear(&mut status.conditions, SECURITY_PENDING);
    } else {
        conditions::set(
            &mut status.conditions,
            condition(SECURITY_PENDING, true, ClusterReason::Securing, pending.join("; ")),
        );
    }
    status.security = Some(outcome.status.clone());
}

fn secured_reason(
    status: &ClusterStatus,
    cluster: &Cluster,
    outcome: &Outcome,
) -> (ClusterReason, String) {
    let unauthenticated =
        cluster.spec.client_listeners().into_iter().filter(|it| it.authentication.is_none());
    let mut unauthenticated: Vec<String> = unauthenticated.map(|it| it.name).collect();
    if outcome.status.internal != InternalPhase::MutualTls {
        unauthenticated.push("internal".to_owned());
    }
    if !unauthenticated.is_empty() {
        let hint = "see docs/operations/kubernetes-security.md";
        let is_console_open =
            cluster.spec.console_listener().is_some_and(|it| it.authentication.is_none());
        let console =
            if is_console_open { "; the console is open to anyone who can reach it" } else { "" };
        let message = format!(
            "unauthenticated listeners: {}{console}; hint: {hint}",
            unauthenticated.join(", ")
        );
        return (ClusterReason::Unauthenticated, message);
    }
    if cluster.spec.authorization.is_none() {
        let message = "every authenticated client has full access; hint: set spec.authorization";
        return (ClusterReason::AuthorizationDisabled, message.to_owned());
    }
    // Until its restart, a broker may have an open listener that the spec no longer declares.
    let get = |type_| conditions::get(&status.conditions, type_);
    let is_rolled_out = get(SECURED).is_some_and(|it| it.status == ConditionStatus::True)
        || get(READY).is_some_and(|it| it.reason == ClusterReason::Available.as_str());
    if outcome.status.authorization && is_rolled_out {
        (ClusterReason::Secured, "all listeners authenticate, and ACLs are enforced".to_owned())
    } else {
        (ClusterReason::Securing, "not all brokers run with the security settings yet".to_owned())
    }
}
