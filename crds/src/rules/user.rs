//! The rules of a User.

use super::transition::identity;
use super::{Predicate, Rule, Transition};
use crate::topic::ExistingPolicy;
use crate::user::{AclResource, CredentialType, UserSpec};
use crate::{ResourcePolicy, User};

pub(super) const TRANSITIONS: &[Transition<User>] = identity! {
    exists: "has(oldSelf.status.principal)", User::has_managed;
    cluster: "is immutable once the user exists; hint: create a new User";
    names: [
        ("username", User::own_name, "is immutable once the user exists; hint: create a new User"),
        ("secretName", User::secret_name, "is immutable once the user exists; hint: create a new User")
    ];
    others: [
        (
            ".authentication.type",
            "self.spec.authentication.type == oldSelf.spec.authentication.type",
            |new, old| new.spec.authentication.type_ == old.spec.authentication.type_,
            "is immutable once the user exists; hint: create a new User"
        ),
        (
            ".authentication.serviceAccountName",
            "(has(self.spec.authentication.serviceAccountName) ? \
             self.spec.authentication.serviceAccountName : self.metadata.name) == \
             (has(oldSelf.spec.authentication.serviceAccountName) ? \
             oldSelf.spec.authentication.serviceAccountName : self.metadata.name)",
            |new, old| new.service_account_name() == old.service_account_name(),
            "is immutable once the user exists; hint: create a new User"
        )
    ];
    more: [];
};

pub(super) const RULES: &[Rule<UserSpec>] = &[
    Rule {
        field: ".authentication.serviceAccountName",
        cel: "!has(self.authentication.serviceAccountName) || self.authentication.type == 'ServiceAccount'",
        message: "requires type ServiceAccount",
        predicate: Predicate::Always(|new| {
            let it = &new.authentication;
            it.service_account_name.is_none() || it.type_ == CredentialType::ServiceAccount
        }),
    },
    Rule {
        field: ".authentication.type",
        cel: "self.authentication.type != 'ServiceAccount' || !(has(self.username) || \
              has(self.secretName) || has(self.secretTemplate) || has(self.authentication.rotation))",
        message: "ServiceAccount has no Secret, and takes its user name from the token; hint: remove \
                  username, secretName, secretTemplate and rotation",
        predicate: Predicate::Always(|new| {
            new.authentication.type_ != CredentialType::ServiceAccount
                || (new.username.is_none()
                    && new.secret_name.is_none()
                    && new.secret_template.is_none()
                    && new.authentication.rotation.is_none())
        }),
    },
    Rule {
        field: ".existing",
        cel: "!has(self.existing) || !has(self.adoptExisting) || \
              self.adoptExisting == (self.existing == 'Adopt')",
        message: "contradicts adoptExisting; hint: remove adoptExisting",
        predicate: Predicate::Always(|new| {
            let both = new.existing.zip(new.adopt_existing);
            both.is_none_or(|(existing, adopts)| adopts == (existing == ExistingPolicy::Adopt))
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
