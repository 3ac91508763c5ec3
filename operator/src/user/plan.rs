//! Decides how to reconcile a User. Performs no I/O.

use crds::listener::Listener;
use crds::security::{AuthenticationType, NamespaceGrant};
use crds::user::{CredentialType, UserReason};
use crds::{Cluster, Kind, Resource, User};

use super::{Access, Problem};
use crate::tenancy::{HELM_RELEASE_ANNOTATION, claim};

/// The maximum length of a certificate's common name.
const MAX_COMMON_NAME_LEN: usize = 64;

/// The action to take for a User.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Plan {
    /// Record the principal in the status first, so that a deletion knows to revoke it.
    Claim,
    /// Make the credential, ACLs and quotas match.
    Sync(Access),
    /// Remove the User's credential, ACLs and quotas, and report the reason.
    Revoke(Problem),
    /// Change nothing, and give up any claim.
    Reject(Problem),
    /// Remove the finalizer, after revoking the User if `must_revoke` is set.
    Delete { must_revoke: bool },
}

/// Returns the action for `user`. `conflicting` are the other Users with the same principal.
pub(crate) fn plan<'a>(
    user: &User,
    cluster: &Cluster,
    conflicting: impl Iterator<Item = &'a Resource>,
) -> Plan {
    let resource = Resource::User(Box::new(user.clone()));
    let conflicting = conflicting.filter(|it| may_claim(it, cluster));
    let holder = claim::holder(&resource, conflicting);
    let is_holder = claim::is_held(&resource) && holder.is_none();
    if user.metadata.deletion_timestamp.is_some() {
        return Plan::Delete { must_revoke: is_holder };
    }
    match (admit(user, cluster), holder) {
        (Err(problem), _) if is_holder => Plan::Revoke(problem),
        (Err(problem), _) => Plan::Reject(problem),
        (Ok(_), Some(holder)) => Plan::Reject(Problem::new(
            UserReason::Conflict,
            claim::conflict_message(&resource, &holder),
        )),
        (Ok(grant), None) if is_holder => Plan::Sync(Access::from_spec(&user.spec, grant)),
        // Without ACLs, a credential would give full access.
        (Ok(Some(_)), None) if !enforces_acls(cluster) => Plan::Reject(Problem::new(
            UserReason::ClusterNotReady,
            "the Cluster does not enforce ACLs yet",
        )),
        // The claim fixes the type, which may be the mistake.
        (Ok(_), None) => listener(user, cluster).map_or_else(Plan::Reject, |_| Plan::Claim),
    }
}

/// Returns the listener at which a User logs in. One with an external credential needs none.
pub(super) fn listener<'a>(
    user: &User,
    cluster: &'a Cluster,
) -> Result<Option<&'a Listener>, Problem> {
    let type_ = match user.spec.authentication.type_ {
        CredentialType::Scram => AuthenticationType::Scram,
        CredentialType::Tls => AuthenticationType::Tls,
        CredentialType::ServiceAccount => AuthenticationType::ServiceAccount,
        CredentialType::External => return Ok(None),
    };
    let name = user.spec.listener.as_ref();
    let mut suitable =
        cluster.spec.listeners.iter().filter(|it| it.authentication_type() == Some(type_));
    suitable.find(|it| name.is_none_or(|name| *name == it.name)).map(Some).ok_or_else(|| {
        let key = crds::resource::key(Kind::Cluster, &cluster.metadata);
        let named = name.map(|name| format!(" named {name}")).unwrap_or_default();
        let type_ = serde_json::json!(type_);
        let message = format!("{key} has no listener{named} with authentication.type {type_}");
        Problem::new(UserReason::ListenerNotFound, message)
    })
}

/// Whether a User can hold its principal. One that is no longer admitted does until it has been revoked.
pub(crate) fn may_claim(user: &Resource, cluster: &Cluster) -> bool {
    let is_admitted = |user: &User| match admit(user, cluster) {
        // The claim alone lets a ServiceAccount log in, which without ACLs would give it full access.
        Ok(Some(_)) if user.spec.authentication.type_ == CredentialType::ServiceAccount => {
            enforces_acls(cluster)
        }
        result => result.is_ok(),
    };
    claim::is_held(user) || matches!(user, Resource::User(it) if is_admitted(it))
}

/// Whether a User may replace a password and ACLs that it has not set.
pub(crate) fn may_adopt(user: &User) -> bool {
    let is_in_release = user
        .metadata
        .annotations
        .as_ref()
        .is_some_and(|it| it.contains_key(HELM_RELEASE_ANNOTATION));
    user.foreign_namespace().is_none() && user.adopts_existing().unwrap_or(!is_in_release)
}

fn enforces_acls(cluster: &Cluster) -> bool {
    cluster.status.as_ref().and_then(|it| it.security.as_ref()).is_some_and(|it| it.authorization)
}

/// Checks that the User may exist, and returns the limits of its namespace if it has any.
fn admit<'a>(user: &User, cluster: &'a Cluster) -> Result<Option<&'a NamespaceGrant>, Problem> {
    if let Some(reason) = invalid_name(user) {
        let message = format!(
            "the user name {:?} {reason}; hint: recreate the User with another spec.username",
            user.username()
        );
        return Err(Problem::new(UserReason::InvalidSpec, message));
    }
    let Some(namespace) = user.foreign_namespace() else { return Ok(None) };
    let key = crds::resource::key(Kind::Cluster, &cluster.metadata);
    let authorization = cluster.spec.authorization.as_ref();
    let grant = authorization.and_then(|it| it.namespaces.iter().find(|it| it.name == namespace));
    let message =
        if grant.is_none() || !cluster.spec.allowed_namespaces.allows(namespace, &key.namespace) {
            format!(
                "{key} does not accept Users from namespace {namespace}; hint: add it to the \
             Cluster's spec.allowedNamespaces and spec.authorization.namespaces"
            )
        } else if authorization.is_some_and(|it| it.super_users.contains(&user.principal())) {
            format!(
                "{} is a super user, and must be declared in namespace {}",
                user.principal(),
                key.namespace
            )
        } else {
            return Ok(grant);
        };
    Err(Problem::new(UserReason::NamespaceNotAllowed, message))
}

fn invalid_name(user: &User) -> Option<&'static str> {
    let name = user.username();
    let is_plain = name.bytes().all(|it| it.is_ascii_alphanumeric() || b"._@-".contains(&it));
    match user.spec.authentication.type_ {
        _ if name.contains(char::is_control) => Some("contains a control character"),
        _ if ["*", "klamm-broker", "klamm-operator"].contains(&name.as_str()) => {
            Some("is reserved")
        }
        CredentialType::External | CredentialType::ServiceAccount => None,
        _ if name == "ANONYMOUS" => Some("is reserved"),
        _ if !is_plain => Some("may contain only letters, digits and ._@-"),
        CredentialType::Tls if name.len() > MAX_COMMON_NAME_LEN => {
            Some("exceeds the 64 characters that a certificate allows")
        }
        CredentialType::Tls | CredentialType::Scram => None,
    }
}
