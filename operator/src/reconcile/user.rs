//! Reconciles one User: plan, update its Secret and the brokers, and compute its status.

use std::time::Duration;

use crds::conditions::{self, READY};
use crds::resource::cluster_key;
use crds::user::UserReason;
use crds::{Cluster, Kind, Resource, User, UserStatus};
use error_report::hinted;
use serde_json::{Value, json};

use super::Requeue;
use super::kinds::{BrokerView, ResourceState};
use super::status::{Reconciled, set_ready};
use crate::cluster::ClusterState;
use crate::now::Now;
use crate::owners::Standing;
use crate::platform::{Platform, Resources};
use crate::security::certificate::KeyPair;
use crate::security::principal;
use crate::security::{revocations, template};
use crate::user::brokers::{self, StoredPassword};
use crate::user::credential::{Credential, Credentials};
use crate::user::{self, Access, Plan, Problem};

/// A User that is in sync is checked for external changes once in this many resync periods.
const RECHECK_PERIODS: u32 = 8;

/// The state kept for a User between reconciliations.
#[derive(Default)]
pub(super) struct UserState {
    /// The inputs with which it was last in sync, and when to check again.
    in_sync: Option<(Value, Duration)>,
    undelivered: Option<KeyPair>,
    password: Option<StoredPassword>,
}

/// `parent` ignores `allowedNamespaces`: a User that is no longer allowed must still be revoked.
pub(super) async fn reconcile(
    platform: &dyn Platform,
    user: &User,
    resources: &Resources,
    BrokerView { parent, standing }: BrokerView<'_>,
    state: &mut ResourceState,
    now: Now,
) -> Reconciled {
    let key = crds::resource::key(Kind::User, &user.metadata);
    let cluster_key = cluster_key(&user.spec.cluster_ref, &user.metadata);
    let cluster =
        resources.cluster(&cluster_key).filter(|it| it.metadata.deletion_timestamp.is_none());
    let inputs = inputs(user, cluster);
    let user_state = state.user.get_or_insert_default();
    if user_state
        .in_sync
        .as_ref()
        .is_some_and(|(last_inputs, recheck_at)| *last_inputs == inputs && now.tick < *recheck_at)
    {
        return Reconciled::without_status(Requeue::Settled);
    }
    let is_deleted = user.metadata.deletion_timestamp.is_some();
    let mut status = user.status.clone().unwrap_or_default();
    let result = match cluster.zip(platform.security()) {
        Some((cluster, security)) => {
            let admin = match parent {
                Some((ClusterState::NotReady(message), _)) => Err(message.clone()),
                _ => security.admin_client(&cluster_key).map_err(|error| error.to_string()),
            };
            let executor = PlanExecutor {
                credentials: Credentials { platform: security, cluster, user, now_ms: now.wall_ms },
                admin: admin.map_err(|message| Problem::new(UserReason::ClusterNotReady, message)),
                status: &mut status,
                user_state,
                now,
            };
            let conflicting = resources.conflicting(&Resource::User(Box::new(user.clone())));
            executor
                .run(with_standing(user::plan(user, cluster, conflicting), user, standing))
                .await
        }
        None if is_deleted => match platform.security() {
            Some(security) if status.principal.is_some() => {
                revocations::defer(security, &cluster_key, user).await.map_err(Into::into)
            }
            Some(_) | None => Ok(()),
        },
        None => {
            Err(Problem::new(UserReason::ClusterNotFound, crate::cluster::not_found(&cluster_key)))
        }
    };
    let Problem { reason, message } = match result {
        Ok(()) if is_deleted => match platform.remove_finalizer(&key).await {
            Ok(()) => return Reconciled::without_status(Requeue::Settled),
            Err(error) => error.into(),
        },
        Ok(()) if cluster.is_some_and(|it| it.spec.authorization.is_none()) => Problem::new(
            UserReason::InSync,
            "ACLs are not enforced, because the Cluster has no spec.authorization",
        ),
        Ok(()) => Problem::new(UserReason::InSync, ""),
        Err(problem) => problem,
    };
    status.observed_generation = user.metadata.generation;
    let active = user::active_condition(reason);
    set_ready(
        &mut status.conditions,
        (reason.as_str(), message),
        active,
        user.metadata.generation,
        now,
    );
    let is_current = user.status.as_ref() == Some(&status);
    let recheck_at = now.tick + platform.limits().resync_period * RECHECK_PERIODS;
    user_state.in_sync =
        (is_current && reason == UserReason::InSync).then_some((inputs, recheck_at));
    let requeue = match reason {
        UserReason::Syncing => Requeue::Soon,
        UserReason::StepFailed | UserReason::Forbidden => Requeue::Retry,
        _ => Requeue::Settled,
    };
    let updated = User { status: Some(status), ..user.clone() };
    Reconciled::new(Resource::User(Box::new(updated)), requeue)
}

/// Keeps a new User from a principal that is, or may be, someone else's.
fn with_standing(plan: Plan, user: &User, standing: Standing<'_>) -> Plan {
    match (plan, standing) {
        (Plan::Claim, Standing::Refused(reason)) => {
            let hint = match user.foreign_namespace() {
                Some(_) => {
                    "recreate the User with another spec.username, or ask the Cluster's team to run `klamm user revoke`"
                }
                None => {
                    "set existing: Adopt to replace them; deleting the User, also by a rollback, then revokes the login"
                }
            };
            Plan::Reject(Problem::new(UserReason::Conflict, hinted(reason, hint).to_string()))
        }
        (Plan::Claim, Standing::Unknown) if !user::may_adopt(user) => Plan::Reject(Problem::new(
            UserReason::ClusterNotReady,
            "waiting for the brokers to confirm that the user name is free",
        )),
        (Plan::Delete { must_revoke: false }, Standing::Unknown) if may_have_lost_status(user) => {
            let message = "waiting for the brokers to say whether the user has a login";
            Plan::Reject(Problem::new(UserReason::ClusterNotReady, message))
        }
        (plan, _) => plan,
    }
}

/// Whether nothing but the brokers' absence has been recorded since the status was empty.
fn may_have_lost_status(user: &User) -> bool {
    let ready = user.status.as_ref().and_then(|it| conditions::get(&it.conditions, READY));
    ready.is_none_or(|it| it.reason == UserReason::ClusterNotReady.as_str())
}

/// Everything besides time and Secrets that a User's result depends on.
fn inputs(user: &User, cluster: Option<&Cluster>) -> Value {
    let meta = &user.metadata;
    let cluster = cluster.map(|it| {
        let status = it.status.as_ref().map(|status| (&status.security, &status.listeners));
        (&it.metadata.uid, it.metadata.generation, status)
    });
    json!([meta.uid, meta.generation, meta.deletion_timestamp, user.status, cluster])
}

struct PlanExecutor<'a> {
    credentials: Credentials<'a>,
    admin: Result<client::Admin, Problem>,
    status: &'a mut UserStatus,
    user_state: &'a mut UserState,
    now: Now,
}

impl PlanExecutor<'_> {
    async fn run(self, plan: Plan) -> Result<(), Problem> {
        match plan {
            Plan::Claim => {
                self.status.principal = Some(self.credentials.user.principal());
                self.status.revoked = false;
                Err(Problem::new(UserReason::Syncing, "creating the user"))
            }
            Plan::Sync(access) => self.sync(access).await,
            Plan::Revoke(problem) => self.revoke().await.and(Err(problem)),
            Plan::Reject(problem) => {
                self.status.principal = None;
                Err(problem)
            }
            Plan::Delete { must_revoke: true } => self.revoke().await,
            Plan::Delete { must_revoke: false } => Ok(()),
        }
    }

    /// The steps fail independently: certificates are renewed while brokers are down, and an unusable Secret does not
    /// preserve withdrawn ACLs.
    async fn sync(self, access: Access) -> Result<(), Problem> {
        let Credentials { user, cluster, .. } = self.credentials;
        let credential =
            self.credentials.ensure(&mut self.user_state.undelivered, self.status).await;
        let admin = self.admin?;
        let granted = brokers::set_access(&admin, cluster, user, &access).await;
        if let Some(Credential::Password(password)) = credential? {
            brokers::set_password(&admin, user, password, &mut self.user_state.password, self.now)
                .await?;
        }
        granted.and(access.problem.map_or(Ok(()), Err))?;
        Ok(template::check(user.spec.secret_template.as_ref())?)
    }

    async fn revoke(self) -> Result<(), Problem> {
        let user = self.credentials.user;
        self.credentials.revoke_certificates().await?;
        principal::remove(&self.admin?, &user.into()).await?;
        *self.user_state = UserState::default();
        (self.status.principal, self.status.not_after) = (None, None);
        self.status.revoked = true;
        Ok(())
    }
}
