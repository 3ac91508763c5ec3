//! Checks the ACLs for the client of a request, and writes its audit events.

use broker_base::security::Privilege;
use engine::group::Principal;
use engine::metadata::{Refusal, Topic, visible_name};
use engine::security::{Acls, Requester};
use wire::ErrorCode;
use wire::acl::Operation::{
    self, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs,
    IdempotentWrite, Read, Write,
};
use wire::acl::{CLUSTER_NAME, ResourceType};
use wire::ownership::{Actor, Change, Object, ObjectKind};

use crate::api::context::RequestContext;

impl RequestContext {
    pub(in crate::api) fn is_unrestricted(&self) -> bool {
        self.context.session.privilege() != Privilege::Acls
    }

    /// Whether the client may perform an operation that it asked for. A denial is audited.
    pub(in crate::api) fn allows(
        &self,
        operation: Operation,
        kind: ResourceType,
        name: &str,
    ) -> bool {
        self.would_allow(operation, kind, name) || self.audit_denial(operation, kind, name)
    }

    pub(in crate::api) fn allows_on_cluster(&self, operation: Operation) -> bool {
        self.allows(operation, ResourceType::Cluster, CLUSTER_NAME)
    }

    /// As [`Self::allows`] without auditing, for filtering a listing or trying an alternative.
    pub(in crate::api) fn would_allow(
        &self,
        operation: Operation,
        kind: ResourceType,
        name: &str,
    ) -> bool {
        if kind == ResourceType::Topic
            && !self.is_unrestricted()
            && visible_name(name) != name
            && let Some(topic) = self.state().image.topic_or_deleted(name)
        {
            return self.was_allowed(topic, operation)
                && self.would_allow(operation, kind, topic.visible_name());
        }
        self.evaluate_acls(|acls, requester| acls.allows(requester, operation, kind, name))
    }

    /// Whether the client had a right when the topic was deleted, or can grant itself any.
    fn was_allowed(&self, topic: &Topic, operation: Operation) -> bool {
        self.would_allow_on_cluster(Alter)
            || self.evaluate_acls(|_, requester| topic.was_allowed(requester, operation))
    }

    /// Returns for whom the request was sent. Only an administrator of the cluster can act for a resource.
    pub(in crate::api) fn actor(&self) -> Actor {
        match self.claimed_actor.as_deref() {
            None => Actor::Client,
            Some(actor) if self.would_allow_on_cluster(Alter) => actor.clone(),
            Some(_) => Actor::Console,
        }
    }

    /// Checks that the owner and the protection of an object permit a change.
    pub(in crate::api) fn check_change(
        &self,
        kind: ObjectKind,
        name: &str,
        change: Change,
    ) -> Result<(), Refusal> {
        self.state().image.check_change(&self.actor(), &Object::new(kind, name), change)
    }

    pub(in crate::api) fn would_allow_on_cluster(&self, operation: Operation) -> bool {
        self.would_allow(operation, ResourceType::Cluster, CLUSTER_NAME)
    }

    pub(in crate::api) fn may_create_topic(&self, name: &str) -> bool {
        self.would_allow_on_cluster(Create) || self.allows(Create, ResourceType::Topic, name)
    }

    /// Whether the client may describe all topics with a prefix, including future ones.
    pub(super) fn may_describe_topics(&self, prefix: &str) -> bool {
        let kind = ResourceType::Topic;
        self.evaluate_acls(|acls, requester| acls.allows_all(requester, Describe, kind, prefix))
            || self.audit_denial(Describe, kind, &format!("{prefix}*"))
    }

    pub(super) fn may_write_any_topic(&self) -> bool {
        self.evaluate_acls(|acls, requester| acls.allows_any(requester, Write, ResourceType::Topic))
    }

    /// Whether the client may act as a broker. The allow-by-default setting never grants this,
    /// because a broker bypasses all other ACLs.
    pub(in crate::api) fn is_broker(&self) -> bool {
        let has_acl = |acls: &Acls, requester: &Requester<'_>| {
            acls.allows(
                &Requester { allow_by_default: false, ..*requester },
                ClusterAction,
                ResourceType::Cluster,
                CLUSTER_NAME,
            )
        };
        (self.context.is_internal() && self.evaluate_acls(has_acl))
            || self.audit_denial(ClusterAction, ResourceType::Cluster, CLUSTER_NAME)
    }

    /// The client's operations on a resource, as a bit field (KIP-430).
    pub(in crate::api) fn authorized_operations(
        &self,
        is_requested: bool,
        kind: ResourceType,
        name: &str,
    ) -> i32 {
        let operations: &[Operation] = match kind {
            _ if !is_requested => return i32::MIN,
            _ if !self.would_allow(Describe, kind, name) => &[],
            ResourceType::Topic => {
                &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]
            }
            ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            _ => &[
                Create,
                Alter,
                Describe,
                ClusterAction,
                DescribeConfigs,
                AlterConfigs,
                IdempotentWrite,
            ],
        };
        operations
            .iter()
            .filter(|it| self.would_allow(**it, kind, name))
            .map(|it| 1 << *it as i32)
            .sum()
    }

    /// Writes the changes to the audit log, if change auditing is enabled. Returns whether anything
    /// was logged.
    pub(in crate::api) fn audit_changes(&self, changes: impl FnOnce() -> Vec<String>) -> bool {
        let audit = &self.node().security.audit;
        let changes = if audit.logs_changes { changes() } else { Vec::new() };
        for change in &changes {
            audit.change(&self.context.session, self.key, change);
        }
        !changes.is_empty()
    }

    pub(in crate::api) fn audit_first_error(&self, codes: &mut dyn Iterator<Item = i16>) {
        if let Some(code) = codes.filter(|code| *code != 0).find_map(ErrorCode::from_number) {
            self.node().security.audit.change_failed(&self.context.session, self.key, code.name());
        }
    }

    /// The client's identity, for checks in the group coordinator. `None` if no ACLs apply to it.
    pub(in crate::api) fn restricted_principal(&self) -> Option<Principal> {
        (!self.is_unrestricted()).then(|| Principal {
            name: self.context.session.identity().principal.to_string(),
            alias: self.context.session.identity().alias.map(|it| it.to_string()),
            address: self.context.peer.ip(),
            allow_by_default: self.allows_by_default(),
        })
    }

    fn allows_by_default(&self) -> bool {
        let config = &self.node().security.config;
        // During a rolling restart that enables authorization, a broker with an authorizer may
        // forward to a controller without one.
        config.allow_by_default || !config.has_authorizer()
    }

    fn evaluate_acls(&self, evaluate: impl FnOnce(&Acls, &Requester<'_>) -> bool) -> bool {
        if self.is_unrestricted() {
            return true;
        }
        let (node, identity) = (self.node(), self.context.session.identity());
        let allow_by_default = self.allows_by_default();
        let requester = Requester {
            principal: &identity.principal,
            alias: identity.alias.as_deref(),
            address: self.context.peer.ip(),
            allow_by_default,
        };
        // Deny during startup, when the ACLs may be stale. Forwarded requests are exempt: they
        // reach the active controller, whose ACLs are current.
        (node.lifecycle.is_serving() || self.context.is_forwarded)
            && evaluate(&node.state().image.security().acls, &requester)
    }

    /// Writes a denial to the audit log. Always returns `false`.
    fn audit_denial(&self, operation: Operation, kind: ResourceType, name: &str) -> bool {
        self.node().security.audit.denied(&self.context.session, self.key, operation, kind, name);
        self.note_denied(operation, kind, name);
        false
    }
}
