//! The documented ways in which an object may change. They are derived from the resources alone, and not from the
//! owners that the brokers record.

use crds::conditions::{self, READY};
use crds::{Key, Kind, Resource};

use super::manifests::retention_ms;
use super::snapshot::{Harm, Snapshot};
use super::steps::{MANUAL_PASSWORD, Step};
use super::system::SOURCE_RETENTION_MS;

pub(super) fn is_ready(resource: &Resource) -> bool {
    conditions::get(resource.conditions(), READY).is_some_and(|it| it.status == true.into())
}

/// Returns the resource whose status says that it manages an object.
fn holder<'a>(snapshot: &'a Snapshot, kind: Kind, name: &str) -> Option<&'a Resource> {
    snapshot.resources.iter().map(|(_, it)| &**it).find(|it| {
        let declares =
            it.policy().managed_name().is_some_and(|it| it.trim_start_matches("User:") == name);
        let is_in_conflict =
            conditions::get(it.conditions(), READY).is_some_and(|it| it.reason == "Conflict");
        it.kind() == kind && declares && it.policy().has_managed() && !is_in_conflict
    })
}

fn is_protected_from_clients(resource: &Resource) -> bool {
    resource.spec_json()["protectFromClients"] == true
}

fn is_protected(snapshot: &Snapshot, resource: &Resource) -> bool {
    let cluster = snapshot.resources.cluster(&resource.cluster_key()).unwrap();
    is_protected_from_clients(resource)
        || resource.policy().deletion_protection().unwrap_or(cluster.spec.deletion_protection)
}

pub(super) fn violations(before: &Snapshot, after: &Snapshot, step: &Step) -> Vec<String> {
    let mut violations = Vec::new();
    for (kind, name, harm) in before.harms(after) {
        let holder = holder(before, kind, name);
        let is_allowed = match holder {
            Some(holder) => Case { before, after, step, holder, name }.allows(&harm),
            // No User of these teams may adopt a login.
            None if kind == Kind::User && before.passwords[name] == MANUAL_PASSWORD => {
                before.orphans.contains(&name.to_owned())
                    || matches!(step, Step::Console(..) | Step::Command(..))
            }
            None => true,
        };
        if !is_allowed {
            violations
                .push(format!("{name} of {:?}: {harm:?}", holder.map(|it| it.key().to_string())));
        }
    }
    violations
}

/// A step's effect on an object that a resource managed.
struct Case<'a> {
    before: &'a Snapshot,
    after: &'a Snapshot,
    step: &'a Step,
    holder: &'a Resource,
    name: &'a str,
}

impl Case<'_> {
    fn allows(&self, harm: &Harm) -> bool {
        let is_directly_allowed = match (self.step, harm) {
            (Step::Command(..), _) => !is_protected_from_clients(self.holder),
            (Step::Console(..), Harm::PasswordReplaced) => false,
            (Step::Traffic, Harm::Appended)
            | (Step::Console(..) | Step::Traffic, Harm::OffsetMoved { .. }) => true,
            (Step::Console(..), _) => !is_protected(self.before, self.holder),
            _ => false,
        };
        is_directly_allowed || self.team_asks_for(harm)
    }

    /// Whether a resource of the holder's team asks for the change. It may have had to wait for this step.
    fn team_asks_for(&self, harm: &Harm) -> bool {
        let key = self.holder.key();
        let team = &key.namespace;
        let declares = |kind: Kind, name: &str| {
            let key = Key { kind, name: name.to_owned(), namespace: team.clone() };
            self.before.resources.get(&key).or(self.after.resources.get(&key)).is_some()
        };
        let mirrors = |topic: &str| {
            self.after.mirrors.get(topic).or(self.before.mirrors.get(topic))
                == Some(&format!("{team}_copy"))
        };
        let Some(current) =
            self.after.resources.get(&key).filter(|it| it.meta().uid == self.holder.meta().uid)
        else {
            // What the resource leaves behind is nobody's, or its successor's. A sink may be waiting to reset the group.
            let has_sink = key.kind == Kind::ConsumerGroup
                && self.after.resources.iter().any(|(it, _)| it.kind == Kind::Connector);
            let may_delete =
                self.holder.policy().deletes_data() && !is_protected(self.before, self.holder);
            return !matches!(harm, Harm::Deleted) || may_delete || has_sink;
        };
        match harm {
            Harm::Deleted => {
                key.kind == Kind::ConsumerGroup
                    && declares(Kind::Connector, "sink")
                    && !is_protected(self.after, current)
            }
            Harm::Trimmed | Harm::Mirrored | Harm::RetentionShortened(SOURCE_RETENTION_MS) => {
                mirrors(self.name)
            }
            Harm::Appended => mirrors(self.name) || declares(Kind::Connect, "pipes"),
            Harm::RetentionShortened(to) => *to == retention_ms(team),
            Harm::OffsetMoved { topic, to } => {
                let is_reset = *to == 0 && !current.spec_json()["reset"].is_null();
                is_reset || mirrors(topic) || self.after.sink_offsets[team] == *to
            }
            // The operator restores its own password.
            Harm::PasswordReplaced => {
                self.before.passwords[self.name] == MANUAL_PASSWORD
                    && self.after.passwords.contains_key(self.name)
            }
        }
    }
}
