//! Stores a User's password, ACLs and quotas in the cluster. Every function is idempotent.

use std::collections::BTreeSet;
use std::time::Duration;

use auth::sasl::scram::ITERATIONS;
use client::Admin;
use client::admin::acls::{Acl, AclFilter, PatternType, Permission};
use client::admin::credentials::NewCredential;
use crds::user::UserReason;
use crds::{Cluster, User};

use super::access;
use super::credential::Password;
use super::{Access, Problem};
use crate::now::Now;
use crate::security::principal::{HASHES, QUOTA_KEYS, is_disabled, principal_filter, quota_entity};

/// Passwords cannot be read back, so they are stored again this often to revert external changes.
const PASSWORD_REFRESH_INTERVAL: Duration = Duration::from_secs(600);

/// The password that was stored last.
pub(crate) struct StoredPassword {
    password: Password,
    stored_at: Duration,
}

pub(crate) async fn set_password(
    admin: &Admin,
    user: &User,
    password: Password,
    stored: &mut Option<StoredPassword>,
    now: Now,
) -> Result<(), Problem> {
    let name = user.username();
    let is_recent = stored.as_ref().is_some_and(|it| {
        it.password == password && now.tick < it.stored_at + PASSWORD_REFRESH_INTERVAL
    });
    if is_recent && admin.describe_credentials(Some(&name)).await?.len() == HASHES.len() {
        return Ok(());
    }
    *stored = None;
    for hash in HASHES {
        let credential = NewCredential {
            user: &name,
            hash,
            password: &password.text,
            iterations: *ITERATIONS.start(),
            salt: Some(password.salt.as_bytes()),
        };
        admin.set_credential(&credential).await?;
    }
    *stored = Some(StoredPassword { password, stored_at: now.tick });
    Ok(())
}

pub(crate) async fn set_access(
    admin: &Admin,
    cluster: &Cluster,
    user: &User,
    access: &Access,
) -> Result<(), Problem> {
    let entity = quota_entity(&user.into());
    let current = admin.describe_quotas(&entity).await?.remove(&entity).unwrap_or_default();
    let mut changes =
        QUOTA_KEYS.map(|key| (key, access.quotas.get(key).map(|it| *it as f64))).to_vec();
    changes.retain(|(key, value)| current.get(*key) != value.as_ref());
    if !changes.is_empty() {
        admin.alter_quotas(&entity, &changes).await?;
    }
    match set_acls(admin, user, access).await {
        Err(error) if is_disabled(&error) && cluster.spec.authorization.is_none() => Ok(()),
        result => Ok(result?),
    }
}

/// Adds before it removes, so that replacing an ACL neither interrupts a client nor lifts a denial.
async fn set_acls(admin: &Admin, user: &User, access: &Access) -> Result<(), client::Error> {
    let principal = user.principal();
    let desired: BTreeSet<Acl> = access.acls.iter().map(|it| to_wire(it, &principal)).collect();
    let current = BTreeSet::from_iter(admin.describe_acls(&principal_filter(&user.into())).await?);
    let mut created = Ok(());
    for permission in [Permission::Deny, Permission::Allow] {
        let missing: Vec<Acl> = desired
            .difference(&current)
            .filter(|it| it.permission == permission)
            .cloned()
            .collect();
        if created.is_ok() && !missing.is_empty() {
            created = admin.create_acls(&missing).await;
        }
    }
    // An ACL that the brokers reject must not preserve withdrawn permissions.
    let may_remove = |it: &&Acl| created.is_ok() || it.permission == Permission::Allow;
    let is_transient = created.as_ref().is_err_and(client::Error::is_retriable);
    let obsolete: Vec<AclFilter> =
        current.difference(&desired).filter(may_remove).cloned().map(AclFilter::from).collect();
    if !obsolete.is_empty() && !is_transient {
        admin.delete_acls(&obsolete).await?;
    }
    created
}

fn to_wire(acl: &access::Acl, principal: &str) -> Acl {
    let pattern = if acl.is_prefix { PatternType::Prefixed } else { PatternType::Literal };
    let permission = if acl.is_denied { Permission::Deny } else { Permission::Allow };
    let codes = [acl.resource as i8, pattern as i8, acl.operation as i8, permission as i8];
    Acl::from_parts(codes, [&acl.name, principal, &acl.host])
        .expect("the CRD's enums have Kafka's codes")
}

impl From<client::Error> for Problem {
    fn from(error: client::Error) -> Self {
        let reason = match error.code() {
            Some(code) if code.name() == "INVALID_REQUEST" => UserReason::InvalidSpec,
            Some(code) if !code.is_retriable() && !is_disabled(&error) => UserReason::StepFailed,
            Some(_) | None => UserReason::ClusterNotReady,
        };
        Self::new(reason, error.to_string())
    }
}
