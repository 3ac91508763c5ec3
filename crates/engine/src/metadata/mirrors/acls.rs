//! Keeps a mirror's ACLs in step with the source's.
//!
//! A mirror deletes only the ACLs that it owns. A reversed mirror also owns those that its
//! predecessors copied, and leaves each cluster's own ACLs where they are.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use wire::acl::{Acl, Permission, ResourceType};
use wire::mirror::{Problem, ProblemReason};
use wire::ownership::{Object, ObjectKind};

use super::records::mirror_record;
use super::{ItemResults, MirrorAcls};
use crate::ids::TopicId;
use crate::metadata::decision::Decision;
use crate::metadata::image::{FormerMirror, Mirror};
use crate::metadata::record::Record;
use crate::metadata::security::SecurityResults;
use crate::mirror::{ANYONE, Selection, allows_producing};
use crate::security::SecurityRecord;

pub(super) const ACLS_MAX: usize = 10_000;

/// The source's ACLs.
#[derive(Clone, Debug)]
pub struct AclSync {
    /// The mirror's name.
    pub name: Arc<str>,
    /// Its patterns.
    pub selection: Arc<Selection>,
    /// All ACLs of the source.
    pub acls: Vec<Acl>,
    /// The IDs of the source's topics, read after its ACLs.
    pub topic_ids: BTreeMap<String, TopicId>,
    /// Whether this cluster allows everything on a topic without ACLs.
    pub allows_by_default: bool,
    /// The source's matching groups.
    pub groups: Vec<String>,
    /// What the source remembers of its mirrors from this cluster.
    pub predecessor: Option<Arc<FormerMirror>>,
}

/// The names to which wildcards and prefixes expand.
struct Names<'a> {
    selection: &'a Selection,
    topics: Vec<&'a str>,
    groups: Vec<&'a str>,
}

impl Names<'_> {
    fn expand(&self, acls: &[Acl]) -> BTreeSet<Acl> {
        self.selection.acls(acls, &self.topics, &self.groups)
    }

    fn expand_one(&self, acl: &Acl) -> BTreeSet<Acl> {
        self.expand(std::slice::from_ref(acl))
    }
}

fn report(
    results: &mut ItemResults,
    acl: &Acl,
    reason: ProblemReason,
    cause: impl std::fmt::Display,
) {
    let problem = Problem::new(reason, format_args!("ACL \"{acl}\": {cause}"));
    results.entry(acl.to_string()).or_default().push(problem);
}

impl MirrorAcls<'_> {
    /// Creates the source's ACLs, and deletes those that the mirror owns and the source no longer has.
    pub fn sync_mirror_acls(&self, sync: &AclSync) -> Decision<ItemResults> {
        let mut decision = Decision::reply_only(ItemResults::new());
        let Some(mirror) = self.image.mirror(&sync.name).filter(|mirror| mirror.state.is_copying())
        else {
            return decision;
        };
        let listed: Vec<&str> = sync.groups.iter().map(String::as_str).collect();
        let names = Names {
            selection: &sync.selection,
            topics: self.topics_with_acls(&sync.name, mirror),
            groups: sync.selection.groups_with_acls(&sync.acls, &listed),
        };
        let literal: BTreeSet<&Acl> = self.image.security().acls.iter().map(|acl| &**acl).collect();
        let is_sources_own = |acl: &Acl| {
            !literal.contains(acl)
                && sync.predecessor.as_ref().is_some_and(|former| former.local_acls.contains(acl))
        };
        let (ignored, shared): (Vec<Acl>, Vec<Acl>) =
            sync.acls.iter().cloned().partition(is_sources_own);
        let mut wanted = names.expand(&shared);
        self.restrict_orphaned_copies(
            sync,
            mirror,
            &names.topics,
            &mut wanted,
            &mut decision.reply,
        );
        wanted.extend(self.guards_of_replaced_copies(mirror, sync.allows_by_default));
        let mut local: Vec<Acl> =
            self.image.security().acls.iter().map(|acl| Acl::clone(acl)).collect();
        let in_effect = names.expand(&local);
        let mut next = Mirror::clone(mirror);
        if mirror.spec.adopt_existing {
            let inherited = local.iter().filter(|acl| {
                in_effect.contains(*acl) && self.inherits_acl(sync, mirror, acl, &wanted)
            });
            next.copied_acls.extend(inherited.cloned().map(Arc::new));
        }
        local.retain(|acl| !next.copied_acls.contains(acl));

        let moved_writes =
            in_effect.iter().filter(|acl| allows_producing(acl) && has_moved(mirror, acl));
        let moved_producers = moved_writes.map(|acl| acl.principal.clone()).collect();
        let is_revoked = |acl: &Arc<Acl>| {
            !wanted.contains(&**acl)
                && !is_for_transactions_of(&moved_producers, acl)
                && !has_moved(mirror, acl)
        };
        for acl in next.copied_acls.extract_if(.., is_revoked) {
            assert!(
                mirror.spec.adopt_existing || mirror.copied_acls.contains(&acl),
                "a mirror deletes only its own ACLs"
            );
            decision.records.push(Record::Security(SecurityRecord::Acl(acl, false)));
        }
        // Copying an expanded ACL back would let it outlive the prefix that it came from.
        let implied =
            if mirror.spec.adopt_existing { names.expand(&local) } else { BTreeSet::new() };
        let mut missing: Vec<Acl> = wanted.difference(&implied).cloned().collect();
        missing.retain(|acl| {
            let is_released =
                mirror.copied_acls.contains(acl) && is_for_transactions_of(&moved_producers, acl);
            !is_released && !has_moved(mirror, acl)
        });
        withhold_revoked(sync, &mut next, &mut missing, &mut decision.reply);
        self.create_copied_acls(missing, &mut next, &mut decision);

        let in_source = names.expand(&sync.acls);
        next.history.local_acls.clear();
        for acl in local {
            let mut expanded = names.expand_one(&acl);
            expanded.retain(|acl| !has_moved(mirror, acl));
            if !expanded.is_subset(&in_source) {
                report(
                    &mut decision.reply,
                    &acl,
                    ProblemReason::LocalAcls,
                    "only this cluster has it",
                );
                // A prefix that stands for ACLs of the source has to follow after the next reversal.
                let is_shared = expanded
                    .intersection(&in_source)
                    .any(|acl| !literal.contains(acl) && implied.contains(acl));
                if !is_shared && next.history.local_acls.len() < ACLS_MAX {
                    next.history.local_acls.insert(Arc::new(acl));
                }
            }
        }
        for acl in ignored.iter().filter(|acl| !names.expand_one(acl).is_subset(&in_effect)) {
            report(
                &mut decision.reply,
                acl,
                ProblemReason::LocalAcls,
                "only the source has it, as before the reversal",
            );
        }
        decision.records.extend(mirror_record(self.image, &sync.name, next));
        decision
    }

    /// Returns the topics whose ACLs follow: the mirror's, and its former copies that were deleted here, until their purge.
    fn topics_with_acls(&self, name: &str, mirror: &Mirror) -> Vec<&str> {
        let with_copied: BTreeSet<&str> =
            mirror.copied_acls.iter().filter_map(|acl| topic_of(acl)).collect();
        let topics = self.image.topics().filter(|topic| match &topic.link {
            _ if topic.is_deleted() && self.image.topic(topic.visible_name()).is_some() => false,
            Some(link) if link.mirror.is_empty() => with_copied.contains(topic.visible_name()),
            Some(link) => *link.mirror == *name,
            None => false,
        });
        topics.map(|topic| topic.visible_name()).collect()
    }

    /// Returns the ACLs that close deleted copies whose name a local topic has taken. They stay until the purge.
    fn guards_of_replaced_copies(&self, mirror: &Mirror, allows_by_default: bool) -> Vec<Acl> {
        let replaced: BTreeSet<&str> = self
            .image
            .topics()
            .filter(|topic| topic.is_deleted() && topic.link.is_some())
            .map(|topic| topic.visible_name())
            .filter(|name| self.image.topic(name).is_some_and(|topic| topic.link.is_none()))
            .collect();
        let mut guards = Vec::new();
        for name in replaced {
            let is_copied = |acl: &&Acl| mirror.copied_acls.contains(*acl);
            let is_denial = |acl: &&Acl| acl.permission == Permission::Deny;
            let mut acls = self.local_acls(name);
            let would_be_open =
                allows_by_default && acls.iter().all(is_copied) && !acls.iter().any(is_denial);
            acls.retain(|acl| is_copied(acl) && (would_be_open || is_denial(acl)));
            guards.extend(acls.into_iter().cloned());
        }
        guards
    }

    /// Gives nobody new access to a copy whose topic the source no longer has. The name may belong to others there.
    fn restrict_orphaned_copies(
        &self,
        sync: &AclSync,
        mirror: &Mirror,
        topics: &[&str],
        wanted: &mut BTreeSet<Acl>,
        results: &mut ItemResults,
    ) {
        let is_orphaned = |name: &&str| {
            let link = self.image.topic(name).and_then(|topic| topic.link.as_ref());
            !link.zip(sync.topic_ids.get(*name)).is_some_and(|(link, id)| link.is_from(*id))
        };
        let orphans: BTreeSet<&str> = topics.iter().copied().filter(is_orphaned).collect();
        let is_for_orphan = |acl: &Acl| {
            topic_of(acl).is_some_and(|name| orphans.contains(name)) && !has_moved(mirror, acl)
        };
        let is_new_grant = |acl: &Acl| {
            is_for_orphan(acl)
                && acl.permission == Permission::Allow
                && !mirror.copied_acls.contains(acl)
        };
        for acl in wanted.extract_if(.., is_new_grant) {
            report(
                results,
                &acl,
                ProblemReason::LocalAcls,
                "it is not copied, because the source no longer has the topic that was copied",
            );
        }
        let copied =
            || mirror.copied_acls.iter().map(|acl| &**acl).filter(|acl| is_for_orphan(acl));
        wanted.extend(copied().filter(|acl| acl.permission == Permission::Deny).cloned());
        if sync.allows_by_default {
            let guarded: BTreeSet<_> = wanted.iter().map(topic_of).collect();
            let last: Vec<Acl> =
                copied().filter(|acl| !guarded.contains(&topic_of(acl))).cloned().collect();
            for acl in last {
                report(
                    results,
                    &acl,
                    ProblemReason::LocalAcls,
                    "it stays, because everyone could read the copy without it",
                );
                wanted.insert(acl);
            }
        }
    }

    /// Creates ACLs for a client. Until a mirror finds them in its source too, they are this cluster's
    /// own, so that a failover in between does not pass them on.
    pub fn create_local_acls(&self, acls: Vec<Option<Acl>>) -> Decision<SecurityResults<()>> {
        let mut decision = self.security.create_acls(acls);
        let created = decision.records.iter().filter_map(|record| match record {
            Record::Security(SecurityRecord::Acl(acl, _)) => Some(Arc::clone(acl)),
            _ => None,
        });
        let created: Vec<_> = created.collect();
        for (name, mirror) in self.image.mirrors() {
            if mirror.spec.acls && !mirror.state.is_promoted() {
                let mut next = Mirror::clone(mirror);
                let own = created
                    .iter()
                    .filter(|acl| !mirror.copied_acls.contains(*acl) && !has_moved(mirror, acl));
                let room = ACLS_MAX.saturating_sub(mirror.history.local_acls.len());
                next.history.local_acls.extend(own.take(room).cloned());
                decision.records.extend(mirror_record(self.image, name, next));
            }
        }
        decision
    }

    fn create_copied_acls(
        &self,
        mut acls: Vec<Acl>,
        mirror: &mut Mirror,
        decision: &mut Decision<ItemResults>,
    ) {
        // No permission is copied without the denials that limit it.
        acls.sort_by_key(|acl| {
            (acl.permission != Permission::Deny, !mirror.copied_acls.contains(acl))
        });
        if let Some(first) = acls.get(ACLS_MAX) {
            let cause = format!(
                "a mirror copies at most {ACLS_MAX} ACLs, and the source has {}",
                acls.len()
            );
            report(&mut decision.reply, first, ProblemReason::AclsNotCopied, cause);
            acls.truncate(ACLS_MAX);
        }
        let created = self.security.create_acls(acls.iter().cloned().map(Some).collect());
        for (acl, result) in acls.iter().zip(created.reply) {
            match result {
                Ok(()) => drop(decision.reply.insert(acl.to_string(), Vec::new())),
                Err(error) => report(&mut decision.reply, acl, ProblemReason::AclsNotCopied, error),
            }
        }
        for record in &created.records {
            if let Record::Security(SecurityRecord::Acl(acl, _)) = record {
                mirror.copied_acls.insert(Arc::clone(acl));
            }
        }
        decision.records.extend(created.records);
    }

    /// Whether a reversed mirror takes over an ACL of this cluster. A User resource would create its own again.
    fn inherits_acl(
        &self,
        sync: &AclSync,
        mirror: &Mirror,
        acl: &Acl,
        wanted: &BTreeSet<Acl>,
    ) -> bool {
        let was_copied = |former: Option<&Arc<FormerMirror>>| {
            former.is_some_and(|former| former.copied_acls.contains(acl))
        };
        let own_former =
            mirror.source_cluster_id.as_ref().and_then(|source| self.image.former_mirror(source));
        let user =
            acl.principal.strip_prefix("User:").map(|name| Object::new(ObjectKind::User, name));
        let is_declared =
            user.is_some_and(|user| self.image.ownership(&user).is_some_and(|it| !it.is_orphaned));
        was_copied(own_former)
            || (!is_declared && (wanted.contains(acl) || was_copied(sync.predecessor.as_ref())))
    }
}

/// Leaves out the permissions that the source got from this cluster, which has revoked them since.
fn withhold_revoked(
    sync: &AclSync,
    mirror: &mut Mirror,
    missing: &mut Vec<Acl>,
    results: &mut ItemResults,
) {
    let Some(predecessor) = &sync.predecessor else { return };
    let in_source: BTreeSet<&Acl> = sync.acls.iter().collect();
    let gone = predecessor.copied_acls.iter().filter(|acl| !in_source.contains(&***acl));
    mirror.history.revoked_in_source.extend(gone.cloned());
    let is_revoked_here = |acl: &mut Acl| {
        acl.permission == Permission::Allow
            && predecessor.copied_acls.contains(acl)
            && !mirror.copied_acls.contains(acl)
            && !mirror.history.revoked_in_source.contains(acl)
    };
    for acl in missing.extract_if(.., is_revoked_here) {
        report(
            results,
            &acl,
            ProblemReason::LocalAcls,
            "it was revoked here, but the source still has its copy; hint: delete it there, or add it here",
        );
    }
}

/// Returns the topic of an expanded ACL.
fn topic_of(acl: &Acl) -> Option<&str> {
    (acl.resource_type == ResourceType::Topic).then_some(&acl.resource_name)
}

/// Whether an expanded ACL is for a topic or group that was cut over, and so no longer follows.
fn has_moved(mirror: &Mirror, acl: &Acl) -> bool {
    match acl.resource_type {
        ResourceType::Topic => mirror.history.moved_topics.contains_key(&acl.resource_name),
        ResourceType::Group => mirror.history.has_released(&acl.resource_name),
        _ => false,
    }
}

/// Whether an ACL is for the transactional ids of one of these `producers`.
fn is_for_transactions_of(producers: &BTreeSet<String>, acl: &Acl) -> bool {
    let covers_all =
        !producers.is_empty() && (acl.principal == ANYONE || producers.contains(ANYONE));
    acl.resource_type == ResourceType::TransactionalId
        && (producers.contains(&acl.principal) || covers_all)
}
