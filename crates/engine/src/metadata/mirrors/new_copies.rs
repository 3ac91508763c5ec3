//! Keeps this cluster's ACLs from opening a new copy to users who could not read the original.

use std::collections::BTreeSet;
use std::sync::Arc;

use config::SecurityConfig;
use wire::acl::{Acl, Operation, PatternType, Permission, ResourceType};

use super::acls::ACLS_MAX;
use super::{MirrorAcls, SourceTopic};
use crate::metadata::image::{Mirror, Topic};
use crate::metadata::record::Record;
use crate::mirror::ANYONE;
use crate::security::SecurityRecord;

/// The source's ACLs, read after its topics were listed.
#[derive(Clone, Debug, Default)]
pub enum SourceAcls {
    /// The mirror neither copies ACLs nor adopts topics, or one of the clusters does not enforce them.
    #[default]
    NotCopied,
    /// All of them.
    Read(Arc<[Acl]>),
    /// They are not known, for this reason.
    Unread(String),
}

fn applies_to(acl: &Acl, topic: &str) -> bool {
    acl.resource_type == ResourceType::Topic
        && match acl.pattern_type {
            PatternType::Prefixed => topic.starts_with(&acl.resource_name),
            _ => acl.resource_name == "*" || acl.resource_name == topic,
        }
}

/// Returns the literal form of those ACLs that apply to a topic.
fn for_topic<'a>(acls: impl IntoIterator<Item = &'a Acl>, topic: &str) -> BTreeSet<Acl> {
    let literal = |acl: &Acl| Acl {
        resource_name: topic.to_owned(),
        pattern_type: PatternType::Literal,
        ..acl.clone()
    };
    acls.into_iter().filter(|acl| applies_to(acl, topic)).map(literal).collect()
}

/// Returns the principals that are allowed, or denied, to read.
fn readers(acls: &BTreeSet<Acl>, permission: Permission) -> BTreeSet<&str> {
    let matching = acls.iter().filter(|acl| {
        acl.permission == permission && matches!(acl.operation, Operation::Read | Operation::All)
    });
    matching.map(|acl| acl.principal.as_str()).collect()
}

/// Returns a principal that the `current` ACLs let read, and the `former` ones do not.
fn new_reader<'a>(current: &'a BTreeSet<Acl>, former: &'a BTreeSet<Acl>) -> Option<&'a str> {
    let may_read = |acls: &BTreeSet<Acl>, principal: &str| {
        let has = |permission| !readers(acls, permission).is_disjoint(&[principal, ANYONE].into());
        has(Permission::Allow) && !has(Permission::Deny)
    };
    let candidates = &readers(current, Permission::Allow) | &readers(former, Permission::Deny);
    candidates.into_iter().find(|it| may_read(current, it) && !may_read(former, it))
}

impl MirrorAcls<'_> {
    pub(super) fn local_acls<'a>(&'a self, topic: &'a str) -> Vec<&'a Acl> {
        let acls = self.image.security().acls.for_resource(ResourceType::Topic, topic);
        acls.flat_map(|by_principal| by_principal.values().flatten()).map(|acl| &**acl).collect()
    }

    /// Returns the records of the denials that must come before a new copy, and makes them the mirror's.
    ///
    /// # Errors
    /// Why the copy cannot be created safely.
    pub(super) fn guard_new_copy(
        &self,
        mirror: &mut Mirror,
        source: &SourceTopic,
        acls: &SourceAcls,
        security: &SecurityConfig,
    ) -> Result<Vec<Record>, String> {
        self.check_inherited_name(mirror, source, acls)?;
        if !mirror.spec.acls {
            return Ok(Vec::new());
        }
        let local = for_topic(self.local_acls(&source.name), &source.name);
        let is_open_to_all = security.allow_by_default && local.is_empty();
        if !is_open_to_all && readers(&local, Permission::Allow).is_empty() {
            return Ok(Vec::new());
        }
        let original = match acls {
            SourceAcls::NotCopied => return Ok(Vec::new()),
            SourceAcls::Read(acls) => for_topic(acls.iter(), &source.name),
            SourceAcls::Unread(cause) => {
                return Err(format!(
                    "it waits for the source's ACLs, which may deny what this cluster allows: {cause}"
                ));
            }
        };
        let mut denials = &original - &local;
        denials.retain(|acl| acl.permission == Permission::Deny);
        // Any ACL closes the topic. The next pass replaces this one with the source's.
        if is_open_to_all
            && denials.is_empty()
            && let Some(first) = original.first()
        {
            denials.insert(Acl { permission: Permission::Deny, ..first.clone() });
        }
        if !denials.is_empty() && mirror.copied_acls.len() + denials.len() > ACLS_MAX {
            return Err(format!("it needs its ACLs, and a mirror copies at most {ACLS_MAX}"));
        }
        let created = self.security.create_acls(denials.into_iter().map(Some).collect());
        for result in created.reply {
            result.map_err(|error| format!("its ACLs cannot be copied: {error}"))?;
        }
        for record in &created.records {
            if let Record::Security(SecurityRecord::Acl(acl, _)) = record {
                mirror.copied_acls.insert(Arc::clone(acl));
            }
        }
        Ok(created.records)
    }

    /// A reversed mirror brings back topics that were deleted here. Their names may belong to others by now.
    fn check_inherited_name(
        &self,
        mirror: &Mirror,
        source: &SourceTopic,
        acls: &SourceAcls,
    ) -> Result<(), String> {
        let Some(link) = &source.former_link else { return Ok(()) };
        let name = &source.name;
        let deletion = self.image.topic_by_id(link.source_id).and_then(|topic| topic.deletion());
        let was_purged = self.image.purged_topics().any(|id| id == link.source_id);
        let is_reversal = mirror.spec.acls && mirror.spec.adopt_existing;
        let in_source = match acls {
            SourceAcls::Read(acls) if is_reversal || was_purged || deletion.is_some() => {
                for_topic(acls.iter(), name)
            }
            SourceAcls::Unread(_) if was_purged => BTreeSet::new(),
            _ if deletion.is_some() => BTreeSet::new(),
            _ => return Ok(()),
        };
        let at_deletion = deletion.into_iter().flat_map(|deletion| &deletion.acls);
        let former = at_deletion.map(|acl| Acl::clone(acl)).chain(in_source.clone()).collect();
        // A wildcard is not granted with a name in mind.
        let is_by_name =
            |acl: &&Acl| acl.resource_name != "*" || acl.permission == Permission::Deny;
        let mut current = for_topic(self.local_acls(name).into_iter().filter(is_by_name), name);
        if mirror.spec.acls {
            current.extend(in_source.into_iter().filter(|acl| acl.permission == Permission::Deny));
        }
        match (new_reader(&current, &former), acls) {
            (None, _) => Ok(()),
            (Some(heir), SourceAcls::Unread(cause)) => Err(format!(
                "it was deleted here, and waits for the source's ACLs to show that {heir} may read it: {cause}; hint: the mirror needs Describe on that cluster"
            )),
            (Some(heir), _) => Err(format!(
                "{heir} may read this name here, but not the topic that was copied; hint: let that user read it in the source, remove that ACL here, or exclude the topic"
            )),
        }
    }
}

/// Whether linking this topic would bring records under its name that its readers have never had.
pub(super) fn is_new_copy(local: Option<&Topic>, source: &SourceTopic) -> bool {
    local.is_none_or(|local| {
        let is_origin = source.former_link.as_ref().is_some_and(|link| link.source_id == local.id);
        let was_copy = local.link.as_ref().is_some_and(|link| link.is_from(source.id));
        local.active_link().is_none() && !is_origin && !was_copy
    })
}
