//! ACLs, SCRAM credentials and client quotas: their state in the cluster metadata, and the
//! authorization and throttling based on it.

mod acls;
mod quotas;

use std::collections::BTreeMap;
use std::sync::Arc;

use wire::acl::Acl;

pub(crate) use self::acls::parse_network;
pub use self::acls::{Acls, Requester};
pub use self::quotas::{Entity, EntityName, QuotaKind, Quotas, Rate, TokenBucket};

/// A SCRAM verifier.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    pub salt: Vec<u8>,
    /// The iteration count.
    pub iterations: i32,
    /// Verifies the client's proof.
    pub stored_key: Vec<u8>,
    /// Signs the server's final message.
    pub server_key: Vec<u8>,
}

impl std::fmt::Debug for Credential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("[hidden]")
    }
}

/// A user name, and Kafka's code of a SCRAM mechanism.
pub type CredentialKey = (Arc<str>, i8);

/// One change of the [`SecurityImage`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecurityRecord {
    /// Adds an ACL if `true`, or removes it.
    Acl(Arc<Acl>, bool),
    /// Sets or removes a credential.
    Credential(CredentialKey, Option<Arc<Credential>>),
    /// Sets or removes a quota.
    Quota(Entity, QuotaKind, Option<Rate>),
}

/// The security part of the metadata image. A change replaces only the `Arc` of the field that it
/// affects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecurityImage {
    pub acls: Arc<Acls>,
    /// The SCRAM credentials.
    pub credentials: Arc<BTreeMap<CredentialKey, Arc<Credential>>>,
    pub quotas: Arc<Quotas>,
}

impl SecurityImage {
    pub(crate) fn apply(&mut self, record: &SecurityRecord) {
        match record {
            SecurityRecord::Acl(acl, is_present) => {
                Arc::make_mut(&mut self.acls).set(acl, *is_present);
            }
            SecurityRecord::Credential(key, Some(credential)) => {
                Arc::make_mut(&mut self.credentials).insert(key.clone(), Arc::clone(credential));
            }
            SecurityRecord::Credential(key, None) => {
                Arc::make_mut(&mut self.credentials).remove(key);
            }
            SecurityRecord::Quota(entity, kind, rate) => {
                Arc::make_mut(&mut self.quotas).set(entity, *kind, *rate);
            }
        }
    }

    /// The records that rebuild this state.
    pub(crate) fn records(&self) -> impl Iterator<Item = SecurityRecord> {
        let acls = self.acls.iter().map(|acl| SecurityRecord::Acl(Arc::clone(acl), true));
        let credentials = self
            .credentials
            .iter()
            .map(|(key, it)| SecurityRecord::Credential(key.clone(), Some(Arc::clone(it))));
        let quotas = self.quotas.entities().iter().flat_map(|(entity, rates)| {
            rates
                .iter()
                .map(|(kind, rate)| SecurityRecord::Quota(entity.clone(), *kind, Some(*rate)))
        });
        acls.chain(credentials).chain(quotas)
    }
}
