//! Which topics, groups, settings and ACLs a mirror copies, and the limits of its definition.

use std::collections::BTreeSet;

use patterns::Re2;
use wire::acl::{Acl, Operation, PatternType, Permission, ResourceType};
use wire::mirror::MirrorSpec;

/// The topic settings that follow the source. The others describe its brokers and disks.
pub const COPIED_SETTINGS: [&str; 14] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
];

const LIST_ITEMS_MAX: usize = 100;
const TEXT_BYTES_MAX: usize = 1024;
const PATTERN_SIZE_LIMITS: [usize; 1] = [64 << 10];

/// The compiled patterns of a mirror.
#[derive(Debug)]
pub struct Selection {
    spec: MirrorSpec,
    topics: Vec<Re2>,
    exclude_topics: Vec<Re2>,
    groups: Vec<Re2>,
}

impl Selection {
    /// Compiles the patterns.
    ///
    /// # Errors
    /// The first invalid pattern, with the cause.
    pub fn new(spec: &MirrorSpec) -> Result<Self, String> {
        let compile = |patterns: &[String]| {
            let compile_one = |pattern: &String| {
                Re2::new(pattern, &PATTERN_SIZE_LIMITS)
                    .map_err(|error| format!("invalid regular expression {pattern:?}: {error}"))
            };
            patterns.iter().map(compile_one).collect::<Result<Vec<_>, _>>()
        };
        Ok(Self {
            topics: compile(&spec.topics)?,
            exclude_topics: compile(&spec.exclude_topics)?,
            groups: compile(&spec.groups)?,
            spec: spec.clone(),
        })
    }

    /// Whether a topic is copied. Names that start with `__` belong to the source's brokers.
    pub fn has_topic(&self, name: &str) -> bool {
        !name.starts_with("__")
            && self.spec.is_in_scope(name)
            && matches_any(&self.topics, name)
            && !matches_any(&self.exclude_topics, name)
    }

    /// Whether a group's offsets are copied.
    pub fn has_group(&self, id: &str) -> bool {
        self.spec.is_in_scope(id) && matches_any(&self.groups, id)
    }

    /// Returns the ACLs that give the source's users the same rights on the mirrored `topics` and
    /// `groups`. A wildcard or prefix becomes one ACL per name, or it would open other resources here.
    /// Transactional ids are not selected by name, so those of the topics' producers are copied whole.
    pub fn acls(&self, source: &[Acl], topics: &[&str], groups: &[&str]) -> BTreeSet<Acl> {
        let mut copied = BTreeSet::new();
        for acl in source {
            let (pattern, is_prefix) =
                (acl.resource_name.as_str(), acl.pattern_type == PatternType::Prefixed);
            let names = match acl.resource_type {
                ResourceType::Topic => topics,
                ResourceType::Group if is_prefix || pattern == "*" => groups,
                ResourceType::Group if self.has_group(pattern) => &[pattern],
                _ => &[],
            };
            let covers = |name: &&&str| {
                if is_prefix {
                    name.starts_with(pattern)
                } else {
                    pattern == "*" || pattern == **name
                }
            };
            // A group may be named `*`, which an ACL would take for all groups.
            copied.extend(names.iter().filter(covers).filter(|it| **it != "*").map(|name| Acl {
                resource_name: (*name).to_owned(),
                pattern_type: PatternType::Literal,
                ..acl.clone()
            }));
        }
        let writes = copied.iter().filter(|it| {
            (it.resource_type, it.permission) == (ResourceType::Topic, Permission::Allow)
                && matches!(it.operation, Operation::Write | Operation::All)
        });
        let producers: BTreeSet<_> = writes.map(|it| it.principal.clone()).collect();
        let transactional = source.iter().filter(|it| {
            it.resource_type == ResourceType::TransactionalId
                && (it.permission == Permission::Deny || producers.contains(&it.principal))
        });
        copied.extend(transactional.cloned());
        copied
    }
}

fn matches_any(patterns: &[Re2], text: &str) -> bool {
    patterns.iter().any(|it| it.matches(text))
}

/// Validates a mirror's name and definition.
///
/// # Errors
/// The first violation.
pub fn check_spec(name: &str, spec: &MirrorSpec) -> Result<(), String> {
    for name in [name].into_iter().chain(spec.credentials.as_deref()) {
        let is_valid = name.len() <= 200
            && name.starts_with(|it: char| it.is_ascii_alphanumeric())
            && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it));
        if !is_valid {
            return Err(format!("invalid name {name:?}: use up to 200 letters, digits and . _ -"));
        }
    }
    let lists = [&spec.bootstrap, &spec.topics, &spec.exclude_topics, &spec.groups, &spec.scope];
    if lists.iter().any(|it| it.len() > LIST_ITEMS_MAX)
        || spec.to_settings().iter().any(|(_, it)| it.len() > TEXT_BYTES_MAX)
    {
        return Err(format!(
            "a list may have {LIST_ITEMS_MAX} items, and an item {TEXT_BYTES_MAX} bytes"
        ));
    }
    let is_address = |it: &&String| {
        let is_host = |it: &str| !it.is_empty() && !it.contains(['/', '@', ' ', ',']);
        let is_port = |it: &str| it.parse::<u16>().is_ok_and(|it| it > 0);
        it.rsplit_once(':').is_some_and(|(host, port)| is_host(host) && is_port(port))
    };
    let is_url = |it: &str| {
        (it.starts_with("http://") || it.starts_with("https://")) && !it.contains(['@', '?'])
    };
    let problem = if spec.bootstrap.is_empty() || !spec.bootstrap.iter().all(|it| is_address(&it)) {
        "the source's bootstrap servers must be host:port"
    } else if spec.topics.is_empty() {
        "a mirror needs a topic pattern"
    } else if spec.rate_limit == Some(0) {
        "the rate limit must be positive; hint: pause the mirror instead"
    } else if spec.replication_factor.is_some_and(|it| it < 1) {
        "the replication factor must be positive"
    } else if spec.schema_registry.as_deref().is_some_and(|it| !is_url(it)) {
        "the schema registry needs an http: or https: URL without credentials or a query"
    } else if !spec.scope.is_empty() && (spec.acls || spec.schema_registry.is_some()) {
        "a mirror that is limited to some names cannot copy ACLs or schemas"
    } else {
        return Selection::new(spec).map(drop);
    };
    Err(problem.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec() -> MirrorSpec {
        MirrorSpec {
            bootstrap: vec!["kafka:9092".into()],
            topics: vec!["orders.*".into(), "_.*".into()],
            exclude_topics: vec![".*-tmp".into()],
            ..MirrorSpec::default()
        }
    }

    #[test]
    fn patterns_match_whole_names_within_the_scope() {
        let names =
            ["orders", "orders-eu", "my-orders", "orders-tmp", "_schemas", "__consumer_offsets"];
        let selected = |spec: &MirrorSpec| {
            let selection = Selection::new(spec).unwrap();
            names.into_iter().filter(|it| selection.has_topic(it)).collect::<Vec<_>>()
        };
        assert_eq!(selected(&spec()), ["orders", "orders-eu", "_schemas"]);
        assert_eq!(
            selected(&MirrorSpec { scope: vec!["orders-*".into()], ..spec() }),
            ["orders-eu"]
        );
    }

    #[test]
    fn copied_acls_name_only_what_is_mirrored() {
        let acl = |principal: &str, resource_type, name: &str, operation| Acl {
            resource_type,
            resource_name: name.trim_end_matches('+').to_owned(),
            pattern_type: if name.ends_with('+') {
                PatternType::Prefixed
            } else {
                PatternType::Literal
            },
            principal: principal.to_owned(),
            host: "*".to_owned(),
            operation,
            permission: Permission::Allow,
        };
        let source = [
            acl("reader", ResourceType::Topic, "*", Operation::Read),
            acl("reader", ResourceType::Group, "*", Operation::Read),
            acl("reader", ResourceType::TransactionalId, "*", Operation::Write),
            acl("writer", ResourceType::Topic, "orders-+", Operation::Write),
            acl("writer", ResourceType::Topic, "other", Operation::Write),
            acl("writer", ResourceType::TransactionalId, "w+", Operation::Write),
            acl("writer", ResourceType::Cluster, "kafka-cluster", Operation::All),
        ];
        let expected = [
            acl("reader", ResourceType::Topic, "orders", Operation::Read),
            acl("reader", ResourceType::Topic, "orders-eu", Operation::Read),
            acl("reader", ResourceType::Group, "shop", Operation::Read),
            acl("writer", ResourceType::Topic, "orders-eu", Operation::Write),
            source[5].clone(),
        ];
        let copied = Selection::new(&spec()).unwrap().acls(
            &source,
            &["orders", "orders-eu"],
            &["shop", "*"],
        );
        assert_eq!(copied, expected.into());
    }

    #[test]
    fn invalid_definitions_are_named() {
        assert_eq!(check_spec("a", &spec()), Ok(()));
        for (spec, cause) in [
            (MirrorSpec { credentials: Some("../key".into()), ..spec() }, "invalid name"),
            (MirrorSpec { bootstrap: vec!["u:p@kafka:9092".into()], ..spec() }, "host:port"),
            (MirrorSpec { groups: vec!["*".into()], ..spec() }, "regular expression"),
            (MirrorSpec { schema_registry: Some("http://u:p@host".into()), ..spec() }, "URL"),
            (MirrorSpec { scope: vec!["a".into()], acls: true, ..spec() }, "limited"),
        ] {
            assert!(check_spec("a", &spec).unwrap_err().contains(cause), "{cause}");
        }
    }
}
