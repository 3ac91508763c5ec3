//! Revocations that must outlive the Cluster resource.
//!
//! A Cluster's Secrets are deleted with it, but a user-provided client CA and retained volumes are not. The Secret
//! `NAME-revocations` has no owner reference in those cases. It holds the certificates of user-provided CAs, and the Users
//! that were deleted while the Cluster was gone, whose passwords and ACLs are still on the volumes.

use crds::cluster::VolumePolicy;
use crds::conditions::{self, READY};
use crds::user::{CredentialType, UserReason};
use crds::{Cluster, Key, Kind, User};
use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};

use super::SecurityPlatform;
use super::authority::Authority;
use super::ledger::Ledger;
use super::principal::{self, Identity};
use super::secret::{Data, OwnedSecret};
use crate::platform_error::PlatformError;

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct State {
    ledger: Ledger,
    deleted_users: Vec<Identity>,
}

/// The revocations of an existing Cluster.
pub(crate) struct Revocations<'a> {
    secret: OwnedSecret<'a>,
    state: State,
    are_volumes_retained: bool,
}

fn secret_name(cluster: &str) -> String {
    format!("{cluster}-revocations")
}

impl<'a> Revocations<'a> {
    pub(crate) async fn read(
        platform: &'a dyn SecurityPlatform,
        cluster: &Cluster,
    ) -> Result<Self, PlatformError> {
        let secret =
            OwnedSecret::for_cluster(platform, cluster, secret_name(&cluster.name_any())).await?;
        let storage = &cluster.spec.storage;
        Ok(Self {
            state: secret.state()?.unwrap_or_default(),
            secret,
            are_volumes_retained: storage.on_delete == VolumePolicy::Retain && !storage.ephemeral,
        })
    }

    /// Merges the two ledgers in both directions, and stores this one. Call it before the CA is stored, so that no
    /// certificate or revocation exists only there. Returns whether anything was written.
    pub(crate) async fn sync(
        &mut self,
        ca: &mut Authority,
        now_ms: i64,
    ) -> Result<bool, PlatformError> {
        let provided = ca.provided_fingerprints();
        self.state.ledger.remove_expired(now_ms);
        self.state.ledger.merge(&ca.ledger, |issuer| provided.iter().any(|it| it == issuer));
        // A CA that was renewed with the same key has another fingerprint, and still verifies the old certificates.
        ca.ledger.merge(&self.state.ledger, |_| !provided.is_empty());
        if self.are_volumes_retained || !provided.is_empty() || !self.state.ledger.is_empty() {
            self.secret.outlive_owner();
        }
        self.secret.save(&self.state, Data::new()).await
    }

    /// Removes the passwords, ACLs and quotas of the Users that were deleted while the Cluster did
    /// not exist. The next [`Self::sync`] stores the result. Returns a progress message if a
    /// removal fails.
    pub(super) async fn remove_deleted_users(
        &mut self,
        platform: &dyn SecurityPlatform,
        cluster: &Key,
        users: &[&User],
    ) -> Option<String> {
        // A new User of the same name has already replaced them.
        let is_replaced = |deleted: &Identity| {
            users.iter().any(|user| Identity::from(*user) == *deleted && is_in_sync(user))
        };
        self.state.deleted_users.retain(|deleted| !is_replaced(deleted));
        while let Some(deleted) = self.state.deleted_users.last() {
            let removed = match platform.admin_client(cluster) {
                Ok(admin) => principal::remove(&admin, deleted).await.map_err(|it| it.to_string()),
                Err(error) => Err(error.to_string()),
            };
            if let Err(error) = removed {
                return Some(format!("revoking the deleted user {}: {error}", deleted.username));
            }
            self.state.deleted_users.pop();
        }
        None
    }
}

fn is_in_sync(user: &User) -> bool {
    let ready = user.status.as_ref().and_then(|it| conditions::get(&it.conditions, READY));
    let reasons = [UserReason::InSync, UserReason::GrantExceeded];
    ready.is_some_and(|ready| reasons.iter().any(|it| ready.reason == it.as_str()))
}

/// Records the deletion of a User whose Cluster is gone, so that it is revoked if the Cluster returns.
pub(crate) async fn defer(
    platform: &dyn SecurityPlatform,
    cluster: &Key,
    user: &User,
) -> Result<(), PlatformError> {
    let _guard = platform.ledger_lock().lock().await;
    let name = secret_name(&cluster.name);
    platform.forget_secret(&cluster.namespace, &name);
    let stored = match platform.read_secret(&cluster.namespace, &name).await {
        // The operator's Role was deleted with the Cluster's namespace.
        Err(PlatformError::Forbidden(_)) => None,
        other => other?,
    };
    let is_detached = |owner: &super::Owner| {
        owner.kind == Kind::Cluster.as_str() && owner.name == cluster.name && owner.uid.is_none()
    };
    let Some(stored) = stored.filter(|it| it.owner.as_ref().is_some_and(is_detached)) else {
        return Ok(());
    };
    let mut secret = OwnedSecret::orphan(platform, stored);
    let mut state: State = secret.state()?.unwrap_or_default();
    let deleted = Identity::from(user);
    if deleted.type_ == CredentialType::Tls {
        state.ledger.revoke(&deleted.username, None);
    }
    if !state.deleted_users.contains(&deleted) {
        state.deleted_users.push(deleted);
    }
    secret.save(&state, Data::new()).await.map(drop)
}
