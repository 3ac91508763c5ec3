//! Authorizes schema registry requests. A subject is checked against the ACLs of its topic, because
//! Kafka's ACL APIs have no resource type for subjects.

use std::net::IpAddr;
use std::sync::Arc;

use broker_base::metadata::State;
use broker_base::security::{Identity, Privilege, Session};
use broker_cluster::node::Node;
use engine::security::{Acls, Requester};
use schemas::registry::{Action, Request, Rule, topic_of_subject};
use wire::ApiKey;
use wire::acl::{CLUSTER_NAME, Operation, ResourceType};

use super::Policy;

/// A client and the ACLs that apply to it.
#[derive(Clone)]
pub(super) struct Access {
    acls: Arc<Acls>,
    identity: Identity,
    address: IpAddr,
    allow_by_default: bool,
}

impl Access {
    /// Returns `None` if the client is unrestricted.
    pub(super) fn for_session(node: &Node, session: &Session) -> Option<Self> {
        (session.privilege() == Privilege::Acls).then(|| Self {
            acls: Arc::clone(&node.state().image.security().acls),
            identity: session.identity(),
            address: session.address.ip(),
            allow_by_default: node.security.config.allow_by_default,
        })
    }

    pub(super) fn allows(&self, action: Action, subject: Option<&str>) -> bool {
        let (operation, kind, name) = required_acl(action, subject);
        self.has_acl(operation, kind, &name)
    }

    /// Returns the enforced rules of the topics that the client may write to but not configure. The
    /// rules of other topics do not count, or anyone could lock a subject by naming it.
    pub(super) fn guards(&self, state: &State) -> Vec<Rule> {
        let guarded = state.image.topics().filter(|it| {
            self.has_acl(Operation::Write, ResourceType::Topic, &it.name)
                && !self.has_acl(Operation::AlterConfigs, ResourceType::Topic, &it.name)
        });
        let policies = guarded.filter_map(|it| Policy::for_topic(state, &it.name));
        policies.filter(|it| it.is_enforced).flat_map(|it| it.rules).flatten().collect()
    }

    fn has_acl(&self, operation: Operation, kind: ResourceType, name: &str) -> bool {
        let requester = Requester {
            principal: &self.identity.principal,
            alias: self.identity.alias.as_deref(),
            address: self.address,
            allow_by_default: self.allow_by_default,
        };
        self.acls.allows(&requester, operation, kind, name)
    }
}

/// Returns the operation and resource that an ACL must allow for `action`.
fn required_acl(action: Action, subject: Option<&str>) -> (Operation, ResourceType, String) {
    let operation = match action {
        Action::Read => Operation::Describe,
        Action::Write => Operation::Write,
        Action::Delete => Operation::Delete,
        Action::Configure => Operation::AlterConfigs,
    };
    let Some(subject) = subject else {
        return (operation, ResourceType::Cluster, CLUSTER_NAME.to_owned());
    };
    (operation, ResourceType::Topic, topic_of_subject(subject))
}

pub(super) fn audit_denial(node: &Node, session: &Session, action: Action, subject: Option<&str>) {
    let (operation, kind, name) = required_acl(action, subject);
    node.security.audit.denied(session, ApiKey::SchemaRegistry, operation, kind, &name);
}

pub(super) fn audit_change(node: &Node, session: &Session, prefix: &str, request: &Request) {
    if node.security.audit.logs_changes {
        node.security.audit.change(
            session,
            ApiKey::SchemaRegistry,
            &format!("{prefix}{} {}", request.method, request.target),
        );
    }
}
