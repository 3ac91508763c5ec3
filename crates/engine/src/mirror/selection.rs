//! Which topics, groups and ACLs a mirror copies, and the limits of its definition.

use std::collections::BTreeSet;

use error_report::{ErrorReport, hinted};
use patterns::Re2;
use wire::acl::{Acl, Operation, PatternType, Permission, ResourceType};
use wire::mirror::{MirrorSpec, Problem, ProblemReason};

const LIST_ITEMS_MAX: usize = 100;
const TEXT_BYTES_MAX: usize = 1024;
const PATTERN_SIZE_LIMITS: [usize; 1] = [64 << 10];

/// The principal that matches every user.
pub(crate) const ANYONE: &str = "User:*";
/// Stands for a wildcard, in a name that shows whether the source's user could see it.
const PROBE: &str = "klamm-mirror-probe";

/// What a list of patterns selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameKind {
    Topic,
    Group,
}

impl std::fmt::Display for NameKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Topic => "topic",
            Self::Group => "group",
        })
    }
}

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

    /// Whether a group's offsets are copied. A redrive's progress follows its dead-letter topic.
    pub fn has_group(&self, id: &str) -> bool {
        match wire::queue::redriven_topic(id) {
            Some(topic) => self.has_topic(topic),
            None => self.spec.is_in_scope(id) && matches_any(&self.groups, id),
        }
    }

    fn has(&self, kind: NameKind, name: &str) -> bool {
        match kind {
            NameKind::Topic => self.has_topic(name),
            NameKind::Group => self.has_group(name),
        }
    }

    fn patterns(&self, kind: NameKind) -> impl Iterator<Item = (&String, &Re2)> {
        match kind {
            NameKind::Topic => self.spec.topics.iter().zip(&self.topics),
            NameKind::Group => self.spec.groups.iter().zip(&self.groups),
        }
    }

    /// Returns the names that the patterns spell out. A listing omits what its user may not describe,
    /// so these are also requested by name.
    pub fn literal_names(&self, kind: NameKind) -> BTreeSet<String> {
        let spelled = self.patterns(kind).flat_map(|(text, _)| alternatives(text));
        spelled.filter_map(|text| literal(&text)).filter(|name| self.has(kind, name)).collect()
    }

    /// Whether every pattern spells out its names.
    pub fn is_literal(&self, kind: NameKind) -> bool {
        let mut spelled = self.patterns(kind).flat_map(|(text, _)| alternatives(text));
        spelled.all(|text| literal(&text).is_some())
    }

    /// Returns a matching name for each pattern with a wildcard. If the source refuses to
    /// describe that name, its listing may be incomplete.
    pub fn probes(&self, kind: NameKind) -> BTreeSet<String> {
        let probes = self.patterns(kind).flat_map(|(text, _)| probes_of(text));
        let prefixes = self.spec.scope.iter().filter_map(|grant| grant.strip_suffix('*'));
        probes
            .chain(prefixes.map(|prefix| format!("{prefix}{PROBE}")))
            .filter(|name| self.has(kind, name))
            .collect()
    }

    /// Returns the patterns that match none of `names`.
    pub fn unmatched(&self, kind: NameKind, names: &[&str]) -> Vec<&str> {
        let is_used =
            |pattern: &Re2| names.iter().any(|name| pattern.matches(name) && self.has(kind, name));
        let unused = self.patterns(kind).filter(|(_, pattern)| !is_used(pattern));
        unused.map(|(text, _)| text.as_str()).collect()
    }

    /// Reports that the source refuses to list the groups that have settings, unless all are named.
    pub fn hidden_settings_notice(&self) -> Option<Problem> {
        let message = hinted(
            "the source hides the settings of groups that have not run yet",
            "allow DescribeConfigs on the cluster, or name each group",
        );
        (!self.is_literal(NameKind::Group))
            .then(|| Problem::new(ProblemReason::PartlyVisible, message))
    }

    /// Reports what a listing cannot show. `names` are those that exist or could not be read, and
    /// `denied_probes` is a subset of [`Self::probes`].
    pub fn listing_notices(
        &self,
        kind: NameKind,
        names: &[&str],
        denied_probes: &BTreeSet<String>,
    ) -> Vec<Problem> {
        let unmatched = self.unmatched(kind, names);
        let mut notices = Vec::new();
        for (pattern, compiled) in self.patterns(kind) {
            if denied_probes.iter().any(|probe| compiled.matches(probe)) {
                let message = hinted(
                    format!("the source may hide {kind}s that match {pattern} from its user"),
                    format!("allow Describe on all of them, or name each {kind}"),
                );
                notices.push(Problem::new(ProblemReason::PartlyVisible, message));
            } else if unmatched.contains(&pattern.as_str()) {
                // Matching everything is not a typing error.
                if pattern != ".*" {
                    let message = format!("the source lists no {kind} that matches {pattern}");
                    notices.push(Problem::new(ProblemReason::NothingMatches, message));
                }
            } else {
                let spelled = alternatives(pattern).into_iter().filter_map(|text| literal(&text));
                for name in
                    spelled.filter(|name| self.has(kind, name) && !names.contains(&name.as_str()))
                {
                    let message = format!("the source has no {kind} {name}");
                    notices.push(Problem::new(ProblemReason::NothingMatches, message));
                }
            }
        }
        notices
    }

    /// Adds the groups that `acls` name. One that has never run still needs the prefixed denials that limit its ACLs.
    pub fn groups_with_acls<'a>(&self, acls: &'a [Acl], groups: &[&'a str]) -> Vec<&'a str> {
        let literal = acls.iter().filter(|acl| {
            acl.resource_type == ResourceType::Group && acl.pattern_type == PatternType::Literal
        });
        let named: BTreeSet<&str> = literal.map(|acl| acl.resource_name.as_str()).collect();
        named.into_iter().filter(|id| self.has_group(id)).chain(groups.iter().copied()).collect()
    }

    /// Returns the ACLs that give the source's users the same rights on the mirrored `topics` and
    /// `groups`. A wildcard or prefix becomes one ACL per name, or it would open other resources here.
    /// Transactional ids are not selected by name, so those of the topics' producers are copied whole.
    pub fn acls(&self, source: &[Acl], topics: &[&str], groups: &[&str]) -> BTreeSet<Acl> {
        let mut copied = BTreeSet::new();
        let groups = &self.groups_with_acls(source, groups)[..];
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
        let writes = copied.iter().filter(|acl| allows_producing(acl));
        let producers: BTreeSet<_> = writes.map(|it| it.principal.clone()).collect();
        let produces = |principal: &str| {
            producers.contains(principal)
                || producers.contains(ANYONE)
                || (principal == ANYONE && !producers.is_empty())
        };
        let transactional = source.iter().filter(|it| {
            it.resource_type == ResourceType::TransactionalId
                && (it.permission == Permission::Deny || produces(&it.principal))
        });
        copied.extend(transactional.cloned());
        copied
    }
}

/// Whether Kafka Streams names a topic so, and deletes its records as soon as it has read them.
pub fn is_repartition_topic(name: &str) -> bool {
    const SUFFIXES: [&str; 3] =
        ["-repartition", "-subscription-registration-topic", "-subscription-response-topic"];
    SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
        || (name.contains("-KTABLE-FK-JOIN-SUBSCRIPTION-") && name.ends_with("-topic"))
}

/// Whether an ACL lets someone write to a topic.
pub(crate) fn allows_producing(acl: &Acl) -> bool {
    (acl.resource_type, acl.permission) == (ResourceType::Topic, Permission::Allow)
        && matches!(acl.operation, Operation::Write | Operation::All)
}

/// Splits `a|b` and `x(a|b)y` into their alternatives. Other patterns are returned whole.
fn alternatives(pattern: &str) -> Vec<String> {
    let pattern = pattern.trim_start_matches('^').trim_end_matches('$');
    let grouped = pattern.split_once('(').and_then(|(before, rest)| {
        let (inside, after) = rest.split_once(')')?;
        Some([before, inside.trim_start_matches("?:"), after])
    });
    let [before, inside, after] = grouped.unwrap_or(["", pattern, ""]);
    inside.split('|').map(|choice| format!("{before}{choice}{after}")).collect()
}

/// Returns the name that a pattern spells out. A dot is taken for itself.
fn literal(pattern: &str) -> Option<String> {
    let name = pattern.replace("\\.", ".").replace("\\-", "-").replace("[.]", ".");
    let has_operator = name.contains(|it| "\\^$*+?()[]{}|".contains(it));
    (!name.is_empty() && !has_operator).then_some(name)
}

fn probes_of(pattern: &str) -> Vec<String> {
    let wildcards = alternatives(pattern).into_iter().filter(|text| literal(text).is_none());
    let filled = wildcards.map(|text| literal(&text.replace(".*", PROBE).replace(".+", PROBE)));
    filled
        .collect::<Option<_>>()
        .unwrap_or_else(|| Re2::examples(pattern).expect("the pattern was compiled"))
}

fn matches_any(patterns: &[Re2], text: &str) -> bool {
    patterns.iter().any(|it| it.matches(text))
}

/// Validates a mirror's name and definition.
///
/// # Errors
/// The first violation.
pub fn check_spec(name: &str, spec: &MirrorSpec) -> Result<(), ErrorReport> {
    for name in [name].into_iter().chain(spec.credentials.as_deref()) {
        let is_valid = name.len() <= 200
            && name.starts_with(|it: char| it.is_ascii_alphanumeric())
            && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it));
        if !is_valid {
            return Err(
                format!("invalid name {name:?}: use up to 200 letters, digits and . _ -").into()
            );
        }
    }
    let lists = [&spec.bootstrap, &spec.topics, &spec.exclude_topics, &spec.groups, &spec.scope];
    if lists.iter().any(|it| it.len() > LIST_ITEMS_MAX)
        || spec.to_settings().iter().any(|(_, it)| it.len() > TEXT_BYTES_MAX)
    {
        return Err(format!(
            "a list may have {LIST_ITEMS_MAX} items, and an item {TEXT_BYTES_MAX} bytes"
        )
        .into());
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
        return Err(hinted("the rate limit must be positive", "pause the mirror instead"));
    } else if spec.replication_factor.is_some_and(|it| it < 1) {
        "the replication factor must be positive"
    } else if spec.schema_registry.as_deref().is_some_and(|it| !is_url(it)) {
        "the schema registry needs an http: or https: URL without credentials or a query"
    } else if !spec.scope.is_empty() && (spec.acls || spec.schema_registry.is_some()) {
        "a mirror that is limited to some names cannot copy ACLs or schemas"
    } else {
        return Selection::new(spec).map(drop).map_err(ErrorReport::from);
    };
    Err(problem.into())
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
        let scoped = MirrorSpec { scope: vec!["orders-*".into()], ..spec() };
        assert_eq!(Selection::new(&scoped).unwrap().probes(NameKind::Topic).len(), 1);
        assert_eq!(selected(&spec()), ["orders", "orders-eu", "_schemas"]);
        assert_eq!(
            selected(&MirrorSpec { scope: vec!["orders-*".into()], ..spec() }),
            ["orders-eu"]
        );
    }

    #[test]
    fn spelled_out_names_and_unmatched_patterns_are_found() {
        let topics =
            ["a|b", r"^pay\.(eu|us)$", "logs-.*", "x[0-9]", "ads.+"].map(str::to_owned).into();
        let selection = Selection::new(&MirrorSpec { topics, ..spec() }).unwrap();
        assert!(selection.literal_names(NameKind::Topic).iter().eq(["a", "b", "pay.eu", "pay.us"]));
        let mut denied = selection.probes(NameKind::Topic);
        denied.retain(|name| name.starts_with("logs-"));
        let listed = ["a", "pay.eu", "pay.us", "logs-1", "ads1"];
        let notices = selection.listing_notices(NameKind::Topic, &listed, &denied);
        assert_eq!(notices.len(), 3, "{notices:?}");
        for (notice, text) in notices.iter().zip(["no topic b", "may hide", "matches x[0-9]"]) {
            assert!(notice.message.to_string().contains(text), "{notice:?}");
        }
    }

    #[test]
    fn every_kind_of_pattern_has_a_probe() {
        for (pattern, count) in
            [("a-[0-9]+", 1), (r"a-\d", 1), ("(a|b)-(1|2)", 4), ("[^_].*", 1), ("a|b", 0)]
        {
            let selection =
                Selection::new(&MirrorSpec { topics: vec![pattern.into()], ..spec() }).unwrap();
            assert_eq!(selection.probes(NameKind::Topic).len(), count, "{pattern}");
        }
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
            assert!(check_spec("a", &spec).unwrap_err().message.contains(cause), "{cause}");
        }
    }
}
