//! The rules of a User.

use super::Rule;
use super::transition::identity;

pub(super) const TRANSITIONS: &[Rule] = identity! {
    exists: "has(oldSelf.status.principal)";
    cluster: "is immutable once the user exists; hint: create a new User";
    names: [
        ("username", "is immutable once the user exists; hint: create a new User"),
        ("secretName", "is immutable once the user exists; hint: create a new User")
    ];
    others: [
        (
            ".authentication.type",
            "self.spec.authentication.type == oldSelf.spec.authentication.type",
            "is immutable once the user exists; hint: create a new User"
        ),
        (
            ".authentication.serviceAccountName",
            "(has(self.spec.authentication.serviceAccountName) ? \
             self.spec.authentication.serviceAccountName : self.metadata.name) == \
             (has(oldSelf.spec.authentication.serviceAccountName) ? \
             oldSelf.spec.authentication.serviceAccountName : self.metadata.name)",
            "is immutable once the user exists; hint: create a new User"
        )
    ];
    more: [];
};

pub(super) const RULES: &[Rule] = &[
    Rule {
        field: ".authentication.serviceAccountName",
        cel: "!has(self.authentication.serviceAccountName) || self.authentication.type == 'ServiceAccount'",
        message: "requires type ServiceAccount",
    },
    Rule {
        field: ".authentication.type",
        cel: "self.authentication.type != 'ServiceAccount' || !(has(self.username) || \
              has(self.secretName) || has(self.secretTemplate) || has(self.authentication.rotation))",
        message: "ServiceAccount has no Secret, and takes its user name from the token; hint: remove \
                  username, secretName, secretTemplate and rotation",
    },
    Rule {
        field: ".existing",
        cel: "!has(self.existing) || !has(self.adoptExisting) || \
              self.adoptExisting == (self.existing == 'Adopt')",
        message: "contradicts adoptExisting; hint: remove adoptExisting",
    },
    Rule {
        field: ".authentication.passwordSecretRef",
        cel: "!has(self.authentication.passwordSecretRef) || (self.authentication.type == \
              'SCRAM' && !has(self.authentication.rotation))",
        message: "requires type SCRAM and excludes rotation; hint: to rotate the password, change \
                  it in your Secret",
    },
    Rule {
        field: ".acls",
        cel: "!has(self.acls) || self.acls.all(it, has(it.name) == (it.resource != 'Cluster'))",
        message: "need a name, except for the resource Cluster, which takes none",
    },
];
