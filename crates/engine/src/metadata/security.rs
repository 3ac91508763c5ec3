//! The controller's handling of requests that change ACLs, SCRAM credentials and client quotas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use wire::acl::{Acl, AclFilter, CLUSTER_NAME, PatternType, ResourceType};
use wire::ownership::{Actor, Change, Object, ObjectKind};

use super::decision::Decision;
use super::image::Image;
use super::ownership::revoked_orphans;
use super::{Record, Refusal};
use crate::security::{
    Credential, CredentialKey, Entity, QuotaKind, Rate, SecurityRecord, parse_network,
};

/// The maximum number of ACLs in a cluster. Credentials and quota entities each have the same
/// limit.
const MAX_ENTRIES: usize = 100_000;
/// The maximum number of changes in one request.
const MAX_CHANGES_PER_REQUEST: usize = 10_000;
/// The maximum number of ACLs that one DeleteAcls request may scan. The controller does nothing
/// else during the scan.
const MAX_ACLS_EXAMINED: usize = 5_000_000;
/// The maximum length of a user name, principal, client ID or resource name, in bytes.
pub const NAME_BYTES_MAX: usize = 1024;

/// The reason a change was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecurityError {
    /// A resource declares the user.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The request is invalid.
    #[error("{0}")]
    Invalid(&'static str),
    #[error("the limit of {0} {1} was reached")]
    Limit(usize, &'static str),
    /// The credential is invalid.
    #[error("{0}")]
    Unacceptable(&'static str),
    /// The mechanism is not SCRAM-SHA-256 or SCRAM-SHA-512.
    #[error("unknown SCRAM mechanism")]
    Mechanism,
    /// The request lists the same user twice.
    #[error("a request can change a user only once")]
    Duplicate,
    /// The credential to delete does not exist.
    #[error("the user has no such credential")]
    NotFound,
}

/// One change of AlterUserScramCredentials: the user and mechanism, and the credential to set.
/// `Ok(None)` deletes the credential, and `Err` means that this part of the request is invalid.
pub type CredentialChange = (CredentialKey, Result<Option<Credential>, SecurityError>);
/// One change of AlterClientQuotas: the entity, and its quota values by key. A value of `None`
/// removes the quota.
pub type QuotaChange = (Result<Entity, &'static str>, Vec<(String, Option<f64>)>);
/// One result for each item of a request.
pub type SecurityResults<T> = Vec<Result<T, SecurityError>>;

const UNKNOWN_CODE: SecurityError =
    SecurityError::Invalid("invalid resource type, pattern type, operation or permission");

/// Decides ACLs, SCRAM credentials and quotas.
///
/// Invariant: an item of a request that is refused adds no record.
#[derive(Clone, Copy, Debug)]
pub struct SecurityControl<'a> {
    image: &'a Image,
    actor: &'a Actor,
}

impl<'a> SecurityControl<'a> {
    pub(super) fn new(image: &'a Image, actor: &'a Actor) -> Self {
        Self { image, actor }
    }

    /// Creates ACLs. An entry is `None` if the request had an invalid resource type, pattern type,
    /// operation or permission.
    pub fn create_acls(&self, acls: Vec<Option<Acl>>) -> Decision<SecurityResults<()>> {
        let existing = &self.image.security().acls;
        self.process_items(acls, |acl, records| {
            let acl = acl.ok_or(UNKNOWN_CODE)?;
            check_acl(&acl)?;
            if !existing.contains(&acl) {
                check_limit(existing.count() + records.len() + 1, MAX_ENTRIES, "ACLs")?;
                records.push(SecurityRecord::Acl(Arc::new(acl), true));
            }
            Ok(())
        })
    }

    /// Deletes the ACLs that each filter selects, and returns them. Their copies in deleted topics allow nothing from then on.
    pub fn delete_acls(
        &self,
        filters: Vec<Option<AclFilter>>,
    ) -> Decision<SecurityResults<Vec<Arc<Acl>>>> {
        let (acls, mut examined) = (&self.image.security().acls, 0);
        let mut applied = Vec::new();
        let mut decision = self.process_items(filters, |filter, records| {
            let filter = filter.ok_or(UNKNOWN_CODE)?;
            check_limit(examined, MAX_ACLS_EXAMINED, "examined ACLs per request")?;
            let candidates: Vec<&Arc<Acl>> =
                match (filter.resource_type, filter.pattern_type, &filter.resource_name) {
                    (Some(kind), Some(pattern), Some(name)) if pattern != PatternType::Match => {
                        acls.for_pattern(kind, pattern, name)
                            .into_iter()
                            .flat_map(|it| it.values().flatten())
                            .collect()
                    }
                    _ => acls.iter().collect(),
                };
            examined += candidates.len();
            let selected: Vec<Arc<Acl>> =
                candidates.into_iter().filter(|acl| filter.matches(acl)).cloned().collect();
            check_limit(
                records.len() + selected.len(),
                MAX_CHANGES_PER_REQUEST,
                "changes per request",
            )?;
            records.extend(selected.iter().map(|acl| SecurityRecord::Acl(Arc::clone(acl), false)));
            applied.push(filter);
            Ok(selected)
        });
        decision.records.extend(self.image.revoked_copies(&applied));
        decision
    }

    /// Sets and deletes credentials.
    pub fn alter_credentials(
        &self,
        changes: Vec<CredentialChange>,
    ) -> Decision<SecurityResults<()>> {
        let existing = &self.image.security().credentials;
        let mut occurrences: BTreeMap<Arc<str>, usize> = BTreeMap::new();
        for ((user, _), _) in changes.iter().take(MAX_CHANGES_PER_REQUEST) {
            *occurrences.entry(Arc::clone(user)).or_default() += 1;
        }
        self.process_items(changes, |(key, credential), records| {
            if !has_valid_name_length(&key.0) {
                return Err(SecurityError::Unacceptable("a user name must have 1 to 1024 bytes"));
            }
            if occurrences[&key.0] > 1 {
                return Err(SecurityError::Duplicate);
            }
            let credential = credential?.map(Arc::new);
            let user = Object::new(ObjectKind::User, &key.0);
            self.image.check_change(self.actor, &user, Change::ReplaceCredential)?;
            match (existing.get(&key), &credential) {
                (None, None) => return Err(SecurityError::NotFound),
                (Some(old), Some(new)) if old == new => return Ok(()),
                (None, Some(_)) => {
                    check_limit(existing.len() + records.len() + 1, MAX_ENTRIES, "credentials")?;
                }
                (Some(_), _) => {}
            }
            records.push(SecurityRecord::Credential(key, credential));
            Ok(())
        })
    }

    /// Sets and removes quotas. The changes of one entity are made together or not at all.
    pub fn alter_quotas(
        &self,
        changes: Vec<QuotaChange>,
        validate_only: bool,
    ) -> Decision<SecurityResults<()>> {
        let (existing, mut entities) = (&self.image.security().quotas, BTreeSet::new());
        let decision = self.process_items(changes, |(entity, values), records| {
            let entity = entity.map_err(SecurityError::Invalid)?;
            require(entity != Entity::default(), "the entity is empty")?;
            require(
                entity.components().all(|(_, name)| name.is_none_or(has_valid_name_length)),
                "a name must have 1 to 1024 bytes",
            )?;
            require(entities.insert(entity.clone()), "the entity is repeated")?;
            let mut rates = BTreeMap::new();
            for (key, value) in values {
                // This quota can never be set, so removing it succeeds without a change.
                if key == "controller_mutation_rate" && value.is_none() && !entity.is_address() {
                    continue;
                }
                let (kind, rate) = parse_quota(&entity, &key, value)?;
                require(rates.insert(kind, rate).is_none(), "a quota key is repeated")?;
            }
            rates.retain(|kind, rate| existing.get(&entity, *kind) != *rate);
            if !rates.is_empty() && !existing.entities().contains_key(&entity) {
                check_limit(
                    existing.entities().len() + entities.len(),
                    MAX_ENTRIES,
                    "quota entities",
                )?;
            }
            records.extend(
                rates
                    .into_iter()
                    .map(|(kind, rate)| SecurityRecord::Quota(entity.clone(), kind, rate)),
            );
            Ok(())
        });
        decision.unless_validate_only(validate_only)
    }

    /// Checks the request size, and calls `decide` for each item of a
    /// request. Returns the records that the calls added, and one result per item.
    fn process_items<I, T>(
        &self,
        items: Vec<I>,
        mut decide: impl FnMut(I, &mut Vec<SecurityRecord>) -> Result<T, SecurityError>,
    ) -> Decision<SecurityResults<T>> {
        let (count, mut records) = (items.len(), Vec::new());
        let results = items.into_iter().map(|item| {
            check_limit(count, MAX_CHANGES_PER_REQUEST, "changes per request")?;
            let before = records.len();
            let result = decide(item, &mut records);
            assert!(result.is_ok() || records.len() == before, "a refused item adds no record");
            result
        });
        let reply = results.collect();
        let mut records: Vec<Record> = records.into_iter().map(Record::Security).collect();
        if !records.is_empty() {
            records.extend(revoked_orphans(self.image, &records));
        }
        Decision { records, reply }
    }
}

fn check_acl(acl: &Acl) -> Result<(), SecurityError> {
    require(
        has_valid_name_length(&acl.resource_name),
        "a resource name must have 1 to 1024 bytes",
    )?;
    require(
        acl.resource_type != ResourceType::Cluster || acl.resource_name == CLUSTER_NAME,
        "the cluster resource is named kafka-cluster",
    )?;
    require(
        has_valid_name_length(&acl.principal) && acl.principal.contains(':'),
        "a principal must be User:NAME, with at most 1024 bytes",
    )?;
    require(
        acl.host == "*" || parse_network(&acl.host).is_some(),
        "a host must be an IP address, a CIDR range or *",
    )
}

fn parse_quota(
    entity: &Entity,
    key: &str,
    value: Option<f64>,
) -> Result<(QuotaKind, Option<Rate>), SecurityError> {
    let kind = QuotaKind::ALL.into_iter().find(|kind| kind.key() == key).ok_or(SecurityError::Invalid(
        "the quota must be producer_byte_rate, consumer_byte_rate, request_percentage or connection_creation_rate",
    ))?;
    require(
        kind == QuotaKind::Connection || !entity.is_address(),
        "an ip entity can only have connection_creation_rate",
    )?;
    let Some(value) = value else { return Ok((kind, None)) };
    let rate = Rate::new(value).ok_or(SecurityError::Invalid("a quota must be greater than 0"))?;
    require(
        kind == QuotaKind::Request || value.fract() == 0.0,
        "this quota must be a whole number",
    )?;
    Ok((kind, Some(rate)))
}

fn has_valid_name_length(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
}

fn require(condition: bool, problem: &'static str) -> Result<(), SecurityError> {
    if condition { Ok(()) } else { Err(SecurityError::Invalid(problem)) }
}

fn check_limit(count: usize, limit: usize, subject: &'static str) -> Result<(), SecurityError> {
    if count <= limit { Ok(()) } else { Err(SecurityError::Limit(limit, subject)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::Controller;

    fn in_empty_cluster<T>(decide: impl FnOnce(&Controller<'_>) -> T) -> T {
        let settings = config::Settings::resolve(BTreeMap::new()).unwrap();
        decide(&Controller::new(&Image::default(), &settings))
    }

    fn acl(texts: [&str; 3]) -> Option<Acl> {
        Acl::from_parts([2, 3, 3, 3], texts)
    }

    fn quota(kind: &str, key: &str, value: f64) -> Vec<QuotaChange> {
        vec![(Entity::parse([(kind, None)]), vec![(key.to_owned(), Some(value))])]
    }

    #[test]
    fn records_survive_a_snapshot() {
        let decide = |it: &Controller<'_>| {
            let credential = Credential {
                salt: vec![1],
                iterations: 4096,
                stored_key: vec![2],
                server_key: vec![3],
            };
            [
                it.security().create_acls(vec![acl(["t", "User:a", "::1"])]).records,
                it.security()
                    .alter_credentials(vec![(("a".into(), 1), Ok(Some(credential)))])
                    .records,
                it.security().alter_quotas(quota("user", "request_percentage", 0.5), false).records,
            ]
            .concat()
        };
        let records = in_empty_cluster(decide);
        assert_eq!((records.len(), &Image::from_records(&records).to_records()), (3, &records));
        for record in records {
            let mut bytes = Vec::new();
            record.encode(&mut bytes);
            assert_eq!(Record::decode(&bytes), Ok(record));
            assert!((0..bytes.len()).all(|length| Record::decode(&bytes[..length]).is_err()));
        }
    }

    #[test]
    fn invalid_changes_are_refused() {
        in_empty_cluster(|it| {
            for decision in [
                it.security().create_acls(vec![
                    None,
                    acl(["", "User:a", "*"]),
                    acl(["t", "a", "*"]),
                    acl(["t", "User:a", "10.0.0.0/33"]),
                ]),
                it.security()
                    .create_acls(vec![acl(["t", "User:a", "*"]); MAX_CHANGES_PER_REQUEST + 1]),
                it.security().alter_credentials(vec![(("unknown".into(), 1), Ok(None))]),
                it.security().alter_quotas(quota("user", "producer_byte_rate", 0.0), false),
                it.security().alter_quotas(quota("user", "request_percentage", f64::NAN), false),
                it.security().alter_quotas(quota("ip", "producer_byte_rate", 1.0), false),
                it.security().alter_quotas(quota("group", "producer_byte_rate", 1.0), false),
            ] {
                assert!(decision.records.is_empty() && decision.reply.iter().all(Result::is_err));
            }
        });
    }
}
