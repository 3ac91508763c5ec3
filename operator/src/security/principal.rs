//! A User as the brokers know it, and the removal of its credentials and rights. Users and Clusters both remove them.

use auth::sasl::scram::Hash;
use client::Admin;
use client::admin::acls::AclFilter;
use crds::User;
use crds::user::CredentialType;
use serde::{Deserialize, Serialize};

pub(crate) const HASHES: [Hash; 2] = [Hash::Sha512, Hash::Sha256];

/// The quotas that a User manages.
pub(crate) const QUOTA_KEYS: [&str; 3] =
    ["producer_byte_rate", "consumer_byte_rate", "request_percentage"];

/// A User's username and principal on the brokers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Identity {
    pub(crate) username: String,
    principal_name: String,
    #[serde(rename = "type")]
    pub(crate) type_: CredentialType,
}

impl From<&User> for Identity {
    fn from(user: &User) -> Self {
        let type_ = user.spec.authentication.type_;
        Self { username: user.username(), principal_name: user.principal_name(), type_ }
    }
}

/// Removes the password, ACLs and quotas without reading them first: a broker's view may lag.
pub(crate) async fn remove(admin: &Admin, user: &Identity) -> Result<(), client::Error> {
    if user.type_ == CredentialType::Scram {
        for hash in HASHES {
            admin.delete_credential(&user.username, hash).await?;
        }
    }
    if let Err(error) = admin.delete_acls(&[principal_filter(user)]).await
        && !is_disabled(&error)
    {
        return Err(error);
    }
    admin.alter_quotas(&quota_entity(user), &QUOTA_KEYS.map(|key| (key, None))).await
}

pub(crate) fn principal_filter(user: &Identity) -> AclFilter {
    AclFilter { principal: Some(format!("User:{}", user.principal_name)), ..AclFilter::default() }
}

pub(crate) fn quota_entity(user: &Identity) -> client::admin::quotas::QuotaEntity {
    [("user".to_owned(), Some(user.principal_name.clone()))].into()
}

pub(crate) fn is_disabled(error: &client::Error) -> bool {
    error.code().is_some_and(|code| code.name() == "SECURITY_DISABLED")
}
