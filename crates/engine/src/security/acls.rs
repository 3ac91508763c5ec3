//! Evaluates ACLs with the semantics of Kafka's standard authorizer.
//!
//! ACLs are indexed by resource and then by principal, so a decision costs a few tree lookups and
//! needs no cache.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Bound;
use std::sync::Arc;

use wire::acl::{Acl, Operation, PatternType, Permission, ResourceType};

type ByPrincipal = BTreeMap<String, BTreeSet<Arc<Acl>>>;
type ByName = BTreeMap<Arc<str>, Arc<ByPrincipal>>;

/// All ACLs of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acls {
    patterns: BTreeMap<(ResourceType, PatternType), ByName>,
    count: usize,
}

/// The client whose request is being authorized.
pub struct Requester<'a> {
    /// `User:NAME`.
    pub principal: &'a str,
    /// A second principal of the same client, whose ACLs apply as well.
    pub alias: Option<&'a str>,
    /// The client's IP address.
    pub address: IpAddr,
    /// Whether a resource without any ACL is accessible (`allow.everyone.if.no.acl.found`).
    pub allow_by_default: bool,
}

impl Acls {
    /// The number of ACLs.
    pub fn count(&self) -> usize {
        self.count
    }

    /// All ACLs. Those of one resource pattern are adjacent.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Acl>> {
        self.patterns.values().flat_map(BTreeMap::values).flat_map(|it| it.values().flatten())
    }

    /// The ACLs of one resource pattern.
    pub(crate) fn for_pattern(
        &self,
        kind: ResourceType,
        pattern: PatternType,
        name: &str,
    ) -> Option<&ByPrincipal> {
        Some(self.patterns.get(&(kind, pattern))?.get(name)?)
    }

    pub(crate) fn contains(&self, acl: &Acl) -> bool {
        let entries = self.for_pattern(acl.resource_type, acl.pattern_type, &acl.resource_name);
        entries.and_then(|it| it.get(&acl.principal)).is_some_and(|it| it.contains(acl))
    }

    pub(crate) fn set(&mut self, acl: &Arc<Acl>, is_present: bool) {
        let names = self.patterns.entry((acl.resource_type, acl.pattern_type)).or_default();
        let principals = Arc::make_mut(names.entry(acl.resource_name.as_str().into()).or_default());
        let entries = principals.entry(acl.principal.clone()).or_default();
        match is_present {
            true => self.count += usize::from(entries.insert(Arc::clone(acl))),
            false => self.count -= usize::from(entries.remove(acl)),
        }
        if entries.is_empty() {
            principals.remove(&acl.principal);
        }
        if principals.is_empty() {
            names.remove(acl.resource_name.as_str());
        }
        self.patterns.retain(|_, names| !names.is_empty());
    }

    /// The ACLs of every pattern that matches a resource.
    #[inline]
    pub(crate) fn for_resource<'a>(
        &'a self,
        kind: ResourceType,
        name: &'a str,
    ) -> impl Iterator<Item = &'a ByPrincipal> {
        let literals = [name, "*"]
            .into_iter()
            .filter_map(move |name| self.for_pattern(kind, PatternType::Literal, name));
        let prefixed = self
            .patterns
            .get(&(kind, PatternType::Prefixed))
            .into_iter()
            .flat_map(move |it| prefixes(it, name));
        literals.chain(prefixed)
    }

    /// Whether the requester may perform an operation on a resource.
    pub fn allows(
        &self,
        requester: &Requester<'_>,
        operation: Operation,
        kind: ResourceType,
        name: &str,
    ) -> bool {
        let (mut has_acls, mut is_allowed) = (false, false);
        for entries in self.for_resource(kind, name) {
            has_acls = true;
            for acl in applicable(entries, requester, operation) {
                match acl.permission {
                    Permission::Deny => return false,
                    Permission::Allow => is_allowed = true,
                }
            }
        }
        is_allowed || (!has_acls && requester.allow_by_default)
    }

    /// Whether the operation is allowed on every possible resource whose name starts with `prefix`.
    pub fn allows_all(
        &self,
        requester: &Requester<'_>,
        operation: Operation,
        kind: ResourceType,
        prefix: &str,
    ) -> bool {
        let allows = |name: &str| self.allows(requester, operation, kind, name);
        let mut named = [PatternType::Literal, PatternType::Prefixed]
            .into_iter()
            .filter_map(|pattern| self.patterns.get(&(kind, pattern)))
            .flat_map(|names| {
                let rest = names.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
                rest.map(|(name, _)| &**name).take_while(|name| name.starts_with(prefix))
            });
        // With a NUL appended, a name matches only the wildcard and the prefixed ACLs that match
        // the name itself.
        allows(&format!("{prefix}\0")) && named.all(allows)
    }

    /// Whether the operation is allowed on at least one possible resource of a type.
    pub fn allows_any(
        &self,
        requester: &Requester<'_>,
        operation: Operation,
        kind: ResourceType,
    ) -> bool {
        // With a NUL appended, a name matches only the wildcard and the prefixed ACLs that match
        // the name itself.
        let allows = |name: &str, suffix: &str| {
            self.allows(requester, operation, kind, &format!("{name}{suffix}"))
        };
        allows("", "\0")
            || [(PatternType::Literal, ""), (PatternType::Prefixed, "\0")].into_iter().any(
                |(pattern, suffix)| {
                    let mut names = self.patterns.get(&(kind, pattern)).into_iter().flatten();
                    names.any(|(name, entries)| {
                        applicable(entries, requester, operation).next().is_some()
                            && allows(name, suffix)
                    })
                },
            )
    }
}

/// The entries of every key that is a prefix of `name`, longest first.
fn prefixes<'a>(names: &'a ByName, mut name: &'a str) -> impl Iterator<Item = &'a ByPrincipal> {
    std::iter::from_fn(move || {
        while !name.is_empty() {
            let (key, entries) =
                names.range::<str, _>((Bound::Unbounded, Bound::Included(name))).next_back()?;
            let common =
                key.bytes().zip(name.bytes()).take_while(|(left, right)| left == right).count();
            let is_prefix = common == key.len();
            name = &name[..name.floor_char_boundary(common.saturating_sub(usize::from(is_prefix)))];
            if is_prefix {
                return Some(&**entries);
            }
        }
        None
    })
}

fn applicable<'a>(
    entries: &'a ByPrincipal,
    requester: &Requester<'a>,
    operation: Operation,
) -> impl Iterator<Item = &'a Arc<Acl>> {
    let principals = [requester.principal, "User:*"].into_iter().chain(requester.alias);
    let stored = principals.filter_map(|it| entries.get(it)).flatten();
    stored.filter(move |acl| covers(acl, operation) && matches_host(&acl.host, requester.address))
}

fn covers(acl: &Acl, operation: Operation) -> bool {
    use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    match (acl.operation, operation) {
        (All, _) => true,
        // Only ALLOW ACLs imply other operations; DENY ACLs do not.
        (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs) => {
            acl.permission == Permission::Allow
        }
        (stored, _) => stored == operation,
    }
}

fn matches_host(host: &str, address: IpAddr) -> bool {
    host == "*"
        || parse_network(host)
            .is_some_and(|(network, prefix)| (network ^ bits(address)).leading_zeros() >= prefix)
}

/// Parses an IP address or a CIDR range into IPv6 bits and a prefix length.
pub(crate) fn parse_network(text: &str) -> Option<(u128, u32)> {
    let Some((address, prefix)) = text.split_once('/') else {
        return Some((bits(text.parse().ok()?), 128));
    };
    let address: IpAddr = address.parse().ok()?;
    let prefix = u32::from(prefix.parse::<u8>().ok()?) + if address.is_ipv4() { 96 } else { 0 };
    (prefix <= 128).then(|| (bits(address), prefix))
}

fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().to_bits(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds topic ACLs from rules of the form `PERMISSION USER HOST OPERATION PATTERN NAME`.
    fn acls(rules: &[&str]) -> Acls {
        let mut acls = Acls::default();
        for rule in rules {
            let words: Vec<&str> = rule.split(' ').collect();
            let acl = Acl {
                permission: Permission::parse(words[0]).unwrap(),
                principal: format!("User:{}", words[1]),
                host: words[2].into(),
                operation: Operation::parse(words[3]).unwrap(),
                pattern_type: PatternType::parse(words[4]).unwrap(),
                resource_name: words[5].into(),
                resource_type: ResourceType::Topic,
            };
            acls.set(&Arc::new(acl), true);
        }
        acls
    }

    fn app(allow_by_default: bool) -> Requester<'static> {
        Requester {
            principal: "User:app",
            alias: Some("User:alias"),
            address: "::ffff:10.1.2.3".parse().unwrap(),
            allow_by_default,
        }
    }

    #[test]
    fn decisions_follow_kafkas_rules() {
        for (rules, by_default, expected) in [
            (&[][..], false, false),
            (&["allow other * all literal other"], true, true),
            (&["allow other * read prefixed o"], true, false),
            (&["allow app * read literal orders"], false, true),
            (&["allow app * create literal orders"], false, false),
            (&["allow * * all literal *", "deny app * read literal orders"], false, true),
            (&["allow app * all literal orders", "deny * * all prefixed or"], false, false),
            (&["allow app * all prefixed *"], false, false),
            (&["allow alias * read literal orders"], false, true),
            (&["allow app * all literal *", "deny alias * all literal orders"], false, false),
            (&["allow app 10.1.2.3 all literal *"], false, true),
            (&["allow app 10.1.2.2 all literal *"], false, false),
            (&["allow app 10.0.0.0/15 all literal *"], false, true),
            (&["allow app 10.0.0.0/16 all literal *"], false, false),
        ] {
            assert_eq!(
                acls(rules).allows(
                    &app(by_default),
                    Operation::Describe,
                    ResourceType::Topic,
                    "orders"
                ),
                expected,
                "{rules:?}"
            );
        }
    }

    #[test]
    fn only_a_deny_that_covers_the_allowed_prefix_excludes_every_topic() {
        for (denial, expected) in [
            ("literal ab", true),
            ("prefixed abc", true),
            ("prefixed a", false),
            ("literal *", false),
        ] {
            let acls =
                acls(&["allow app * write prefixed ab", &format!("deny app * write {denial}")]);
            assert_eq!(
                acls.allows_any(&app(false), Operation::Write, ResourceType::Topic),
                expected,
                "{denial}"
            );
        }
    }

    #[test]
    fn the_prefix_search_equals_a_scan() {
        let words = ["a", "aa", "ab", "aä", "aö", "aöa", "aba", "abb", "b", "ä"];
        for subset in 0..1 << words.len() {
            let keys = (0..).zip(words).filter(|(bit, _)| subset >> bit & 1 == 1);
            let names: ByName = keys.map(|(_, word)| (word.into(), Arc::default())).collect();
            for name in words {
                assert_eq!(
                    prefixes(&names, name).count(),
                    names.keys().filter(|key| name.starts_with(&***key)).count()
                );
            }
        }
    }

    #[test]
    fn removal_leaves_nothing_behind() {
        let mut acl_set = acls(&["allow app * read literal a", "deny b * read prefixed a"]);
        for acl in acl_set.clone().iter() {
            acl_set.set(acl, false);
        }
        assert_eq!(acl_set, Acls::default());
    }
}
