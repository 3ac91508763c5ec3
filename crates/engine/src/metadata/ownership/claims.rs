//! Records and releases the owners of objects.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use wire::acl::{Acl, Permission};
use wire::ownership::{Actor, Claim, Object, ObjectKind, Owner, OwnerKind, Ownership, Protection};

use super::Refusal;
use crate::metadata::decision::Decision;
use crate::metadata::image::Image;
use crate::metadata::record::Record;
use crate::metadata::security::NAME_BYTES_MAX;

const OWNERS_MAX: usize = 250_000;

/// Applies claims in order, and returns a result for each.
pub fn alter_owners(image: &Image, claims: Vec<Claim>) -> Decision<Vec<Result<(), Refusal>>> {
    let users = LazyCell::new(|| users_with(image, |_| true));
    let mut image = image.clone();
    let mut records = Vec::new();
    let results = claims.into_iter().map(|claim| {
        let has_access =
            claim.object.kind == ObjectKind::User && users.contains(&*claim.object.name);
        let result = next_ownership(&image, &claim, has_access);
        // The previous owner is gone even if its successor is refused.
        let release = Claim { ownership: None, may_adopt: false, ..claim };
        let ownership = result
            .clone()
            .or_else(|refusal| next_ownership(&image, &release, has_access).or(Err(refusal)))?
            .map(Arc::new);
        if image.ownership(&release.object) != ownership.as_ref() {
            let record = Record::Owner { object: release.object, ownership };
            image.apply(&record);
            records.push(record);
        }
        result.map(drop)
    });
    Decision { reply: results.collect(), records }
}

/// Returns the records that forget the orphaned users whose last access `records` remove.
pub(in crate::metadata) fn revoked_orphans(image: &Image, records: &[Record]) -> Vec<Record> {
    let orphans: Vec<&Object> = image
        .owners()
        .filter(|(object, it)| object.kind == ObjectKind::User && it.is_orphaned)
        .map(|(it, _)| it)
        .collect();
    if orphans.is_empty() {
        return Vec::new();
    }
    let mut image = image.clone();
    for record in records {
        image.apply(record);
    }
    let users = users_with(&image, |acl| acl.permission == Permission::Allow);
    let revoked = orphans.into_iter().filter(|it| !users.contains(&*it.name));
    revoked.map(|it| Record::Owner { object: it.clone(), ownership: None }).collect()
}

/// Returns the users that have a password, or an ACL that no mirror has copied.
fn users_with(image: &Image, counts: fn(&Acl) -> bool) -> BTreeSet<&str> {
    let security = image.security();
    let acls = security
        .acls
        .iter()
        .filter(|acl| counts(acl) && image.mirrors().all(|(_, it)| !it.copied_acls.contains(*acl)));
    let principals = acls.filter_map(|acl| acl.principal.strip_prefix("User:"));
    security.credentials.keys().map(|(user, _)| &**user).chain(principals).collect()
}

fn next_ownership(
    image: &Image,
    claim: &Claim,
    has_access: bool,
) -> Result<Option<Ownership>, Refusal> {
    let facts = image.facts(&claim.object);
    let foreign = |owner: &Owner| Err(Refusal::Foreign(claim.object.clone(), owner.clone()));
    let is_given_up =
        |it: &Ownership| it.is_orphaned || claim.previous_owner.as_ref() == Some(&it.owner);
    let stays_protected = |it: &Ownership| {
        let may_exist = match claim.object.kind {
            ObjectKind::Topic => image.topic(&claim.object.name).is_some(),
            ObjectKind::Group | ObjectKind::Subject => true,
            ObjectKind::User | ObjectKind::Cluster => false,
        };
        may_exist && (it.protection != Protection::None || facts.has_protection_setting)
    };
    let Some(wanted) = &claim.ownership else {
        return match facts.ownership {
            Some(current) if !is_given_up(current) => foreign(&current.owner),
            Some(current) if claim.object.kind != ObjectKind::User => {
                // The metadata lists neither groups nor subjects, so the operator says when one is gone.
                let is_gone = current.is_orphaned && claim.may_adopt;
                Ok((stays_protected(current) && !is_gone).then(|| protecting_orphan(current)))
            }
            Some(current) if has_access => {
                Ok(Some(Ownership { is_orphaned: true, ..without_memory(current) }))
            }
            _ => Ok(None),
        };
    };
    if wanted.memory.as_ref().is_some_and(|it| it.len() > Ownership::MEMORY_BYTES_MAX) {
        return Err(Refusal::Limit("the owner's memory exceeds 8 KiB"));
    }
    let is_pipeline = |it: &Owner| matches!(it.kind, OwnerKind::Connect | OwnerKind::Connector);
    match facts.ownership {
        Some(current) if current.owner == wanted.owner => return Ok(Some(wanted.clone())),
        // A team declares what its own pipeline uses.
        Some(current)
            if is_pipeline(&current.owner)
                && !is_pipeline(&wanted.owner)
                && facts.is_trusted(&wanted.owner, &current.owner) => {}
        Some(current) if !is_given_up(current) => return foreign(&current.owner),
        Some(current)
            if facts.has_protection_setting && !facts.is_trusted(&wanted.owner, &current.owner) =>
        {
            return Err(Refusal::ProtectedBySetting(claim.object.clone()));
        }
        // A pipeline only uses what a resource has protected.
        Some(current)
            if stays_protected(current)
                && (!facts.is_trusted(&wanted.owner, &current.owner)
                    || (is_pipeline(&wanted.owner) && !is_pipeline(&current.owner))) =>
        {
            return Err(Refusal::NotHandedOver(claim.object.clone(), current.owner.clone()));
        }
        None if facts.has_protection_setting
            && !claim.may_adopt
            && facts.cluster_namespace != Some(&wanted.owner.namespace) =>
        {
            return Err(Refusal::ProtectedBySetting(claim.object.clone()));
        }
        None if claim.object.name.len() > NAME_BYTES_MAX => {
            return Err(Refusal::Limit("the name exceeds 1024 bytes"));
        }
        None if image.owners().len() >= OWNERS_MAX => {
            return Err(Refusal::Limit("it has 250,000 of them"));
        }
        Some(_) | None => {}
    }
    if !claim.may_adopt {
        let is_same_team =
            facts.ownership.is_some_and(|it| it.owner.namespace == wanted.owner.namespace);
        if has_access && !is_same_team {
            return Err(Refusal::Exists(claim.object.clone()));
        }
        if let Some(mirror) =
            copying_mirror(image, &claim.object).filter(|it| !facts.is_trusted(it, &wanted.owner))
        {
            return foreign(&mirror);
        }
    }
    Ok(Some(wanted.clone()))
}

/// Returns what remains of an owner that protected its object. Only the setting stops clients, so that they can lift it.
pub(in crate::metadata) fn protecting_orphan(former: &Ownership) -> Ownership {
    Ownership {
        owner: former.owner.clone(),
        protection: Protection::Tools,
        used_by: None,
        is_orphaned: true,
        memory: None,
    }
}

/// Returns an owner without what the operator has recorded for its resource.
pub(in crate::metadata) fn without_memory(ownership: &Ownership) -> Ownership {
    Ownership { memory: None, ..ownership.clone() }
}

/// Returns the Mirror resource that copies into the object.
fn copying_mirror(image: &Image, object: &Object) -> Option<Owner> {
    if object.kind != ObjectKind::Topic {
        return None;
    }
    let topic = image.topic(&object.name)?;
    let mirror = image.mirror(&topic.active_link()?.mirror)?;
    match mirror.actor() {
        Actor::Resource(owner) if mirror.state != wire::mirror::MirrorState::Detached => {
            Some(owner)
        }
        _ => None,
    }
}
