//! Collects the ACLs, users and quotas whose names are probably mistakes. The others are not kept,
//! because there can be very many.

use std::collections::BTreeSet;

use client::Admin;
use client::admin::QuotaEntity;
use serde::{Deserialize, Serialize};
use wire::ErrorCode;
use wire::acl::{Acl, AclFilter, PatternType, Permission, ResourceType};

use super::Facts;
use crate::names::{check_acl, check_acl_names, check_name, visible};
use crate::shell::{operand, quote};

/// An ACL, user or quota that probably does not apply to whom it should.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct MisnamedFacts {
    /// Whether it is an ACL that should deny something.
    pub is_denial: bool,
    /// What it is, and what is wrong with it.
    pub problem: String,
    /// The arguments of `klamm` that delete it.
    pub deletion: String,
}

pub(super) async fn add(admin: &Admin, facts: &mut Facts) {
    match admin.describe_acls(&AclFilter::default()).await {
        Ok(mut acls) => {
            // A group may really have an odd id.
            acls.retain(|it| {
                it.resource_type != ResourceType::Group
                    || !facts.groups.contains_key(&it.resource_name)
                    || check_acl(&Acl { resource_name: "group".to_owned(), ..it.clone() }).is_err()
            });
            facts.misnamed.extend(acls.iter().filter_map(acl));
        }
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => {}
        Err(error) => facts.record_unknown("ACLs", &error),
    }
    match admin.describe_credentials(None).await {
        Ok(credentials) => {
            let users: BTreeSet<_> = credentials.iter().map(|it| it.user.as_str()).collect();
            facts.misnamed.extend(users.into_iter().filter_map(user));
        }
        Err(error) => facts.record_unknown("users", &error),
    }
    match admin.describe_quotas(&QuotaEntity::new()).await {
        Ok(quotas) => facts.misnamed.extend(quotas.keys().filter_map(quota)),
        Err(error) => facts.record_unknown("quotas", &error),
    }
}

fn acl(acl: &Acl) -> Option<MisnamedFacts> {
    // Tools often allow operations that do not apply, which is harmless.
    let is_denial = acl.permission == Permission::Deny;
    let mistake = if is_denial { check_acl(acl) } else { check_acl_names(acl) }.err()?;
    let name = quote(&acl.resource_name);
    let resource = match acl.resource_type {
        ResourceType::Topic => format!("--topic={name}"),
        ResourceType::Group => format!("--group={name}"),
        ResourceType::TransactionalId => format!("--transactional-id={name}"),
        ResourceType::Cluster => "--cluster-resource".to_owned(),
        ResourceType::DelegationToken | ResourceType::User => return None,
    };
    let operation = acl.operation.name();
    let mut deletion = format!(
        "acl delete --principal={} {resource} --operation={operation}",
        quote(&acl.principal)
    );
    if acl.host != "*" {
        deletion += &format!(" --host={}", quote(&acl.host));
    }
    if acl.pattern_type == PatternType::Prefixed {
        deletion += " --prefixed";
    }
    if is_denial {
        deletion += " --deny";
    }
    let problem = format!(
        "the ACL {} {operation} for {} may never match: {}",
        acl.permission.name(),
        visible(&acl.principal),
        mistake.problem
    );
    Some(MisnamedFacts { is_denial, problem, deletion })
}

fn user(name: &str) -> Option<MisnamedFacts> {
    let problem = check_name("user", name).err()?.problem;
    Some(MisnamedFacts {
        is_denial: false,
        problem,
        deletion: format!("user delete {}", operand(name)),
    })
}

fn quota(entity: &QuotaEntity) -> Option<MisnamedFacts> {
    let mistake = entity.iter().find_map(|(kind, name)| check_name(kind, name.as_ref()?).err())?;
    let flags = entity.iter().map(|(kind, name)| match name {
        Some(name) => format!("--{kind}={}", quote(name)),
        None => format!("--default-{kind}"),
    });
    Some(MisnamedFacts {
        is_denial: false,
        problem: format!("a quota may never apply: {}", mistake.problem),
        deletion: format!("quota delete {}", flags.collect::<Vec<_>>().join(" ")),
    })
}
