//! The rules of a User.

use super::{Predicate, Rule};
use crate::user::{AclResource, CredentialType, UserSpec};

pub(super) const RULES: &[Rule<UserSpec>] = &[
    Rule {
        field: ".clusterRef",
        cel: "self.clusterRef == oldSelf.clusterRef",
        message: "is immutable; hint: create a new User",
        predicate: Predicate::OnUpdate(|new, old| new.cluster_ref == old.cluster_ref),
    },
    Rule {
        field: ".username",
        cel: "has(self.username) == has(oldSelf.username) && (!has(self.username) || \
              self.username == oldSelf.username)",
        message: "is immutable; hint: create a new User",
        predicate: Predicate::OnUpdate(|new, old| new.username == old.username),
    },
    Rule {
        field: ".secretName",
        cel: "has(self.secretName) == has(oldSelf.secretName) && (!has(self.secretName) || \
              self.secretName == oldSelf.secretName)",
        message: "is immutable; hint: create a new User",
        predicate: Predicate::OnUpdate(|new, old| new.secret_name == old.secret_name),
    },
    Rule {
        field: ".authentication.type",
        cel: "self.authentication.type == oldSelf.authentication.type",
        message: "is immutable; hint: create a new User",
        predicate: Predicate::OnUpdate(|new, old| {
            new.authentication.type_ == old.authentication.type_
        }),
    },
    Rule {
        field: ".authentication.passwordSecretRef",
        cel: "!has(self.authentication.passwordSecretRef) || (self.authentication.type == \
              'SCRAM' && !has(self.authentication.rotation))",
        message: "requires type SCRAM and excludes rotation; hint: to rotate the password, change \
                  it in your Secret",
        predicate: Predicate::Always(|new| {
            let it = &new.authentication;
            it.password_secret_ref.is_none()
                || (it.type_ == CredentialType::Scram && it.rotation.is_none())
        }),
    },
    Rule {
        field: ".acls",
        cel: "!has(self.acls) || self.acls.all(it, has(it.name) == (it.resource != 'Cluster'))",
        message: "need a name, except for the resource Cluster, which takes none",
        predicate: Predicate::Always(|new| {
            new.acls.iter().all(|it| it.name.is_some() == (it.resource != AclResource::Cluster))
        }),
    },
];
