//! What differs besides records. This command compares the topics, because their records depend on
//! them. For settings, groups, ACLs and schemas, it repeats the brokers' verdict.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::admin::mirrors::{DescribedMirror, ProblemReason};
use client::mirror_source::{TopicListing, explain};

use super::{Kind, Verification};
use crate::failure::Failure;
use crate::output;

/// How long a running mirror gets to copy a change. The brokers look for topics every five seconds.
const SETTLE_TIME: Duration = Duration::from_secs(8);
const SETTLE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Difference {
    /// `None` if it concerns something else than one topic.
    pub(super) topic: Option<String>,
    pub(super) text: String,
}

#[derive(Default)]
pub(super) struct Findings {
    pub(super) differences: BTreeSet<Difference>,
    /// What differs on purpose, or may be hidden.
    pub(super) warnings: BTreeSet<String>,
    /// Whether the brokers have yet to compare something.
    is_incomplete: bool,
}

impl Findings {
    fn add_for_topic(&mut self, topic: &str, cause: impl std::fmt::Display) {
        let text = format!("{topic}: {cause}");
        self.differences.insert(Difference { topic: Some(topic.to_owned()), text });
    }

    /// What has not been compared may differ, so it fails the command too.
    fn add_unknown(&mut self, text: String) {
        self.differences.insert(Difference { topic: None, text });
    }
}

impl Verification<'_> {
    pub(super) async fn settled_findings(&self) -> Result<Findings, Failure> {
        let clock = &self.local.cluster().world().clock;
        let deadline = clock.tick() + SETTLE_TIME;
        let mut findings = self.findings().await?;
        while self.state.is_copying()
            && (findings.is_incomplete || !findings.differences.is_empty())
            && clock.tick() < deadline
        {
            clock.sleep(SETTLE_INTERVAL).await;
            let earlier = std::mem::replace(&mut findings, self.findings().await?);
            // A difference that is new is lag, unless the brokers had not looked yet.
            if !earlier.is_incomplete && clock.tick() >= deadline {
                let has_lasted = |it: &Difference| {
                    earlier.differences.iter().any(|earlier| earlier.topic == it.topic)
                };
                findings.differences.retain(has_lasted);
            }
        }
        Ok(findings)
    }

    async fn findings(&self) -> Result<Findings, Failure> {
        let (mirror, topics) = self.read_topics().await?;
        let mut findings = Findings::default();
        compare_topics(&mirror, &topics.listing, &mut findings);
        self.add_problems(&mirror, &mut findings);
        if self.args.topic.is_empty() {
            findings.warnings.extend(topics.notices.into_iter().map(|it| it.message.to_string()));
        }
        let compared = self.compared_by_brokers();
        if compared.is_empty() {
            return Ok(findings);
        }
        if !self.state.is_copying() {
            let kinds = compared.join(", ");
            findings.add_unknown(format!("{kinds}: they are compared only while the mirror runs"));
            return Ok(findings);
        }
        if !mirror.unexamined.is_empty() {
            findings.is_incomplete = true;
            let names = mirror.unexamined.join(", ");
            findings.add_unknown(format!("not compared with the source yet: {names}"));
        }
        if self.compares(Kind::Groups) && mirror.groups_age_ms > SETTLE_TIME.as_millis() as i64 {
            let age = output::age(mirror.groups_age_ms);
            findings.warnings.insert(format!("the copied group offsets are {age} old"));
        }
        Ok(findings)
    }

    /// Names the kinds for which this command relies on the brokers' verdict.
    fn compared_by_brokers(&self) -> Vec<&'static str> {
        let kinds = [
            (Kind::Settings, "settings"),
            (Kind::Groups, "groups"),
            (Kind::Acls, "ACLs"),
            (Kind::Schemas, "schemas"),
        ];
        kinds.into_iter().filter(|(kind, _)| self.compares(*kind)).map(|(_, name)| name).collect()
    }

    /// Adds the problems in the mirror's status.
    fn add_problems(&self, mirror: &DescribedMirror, findings: &mut Findings) {
        for problem in &mirror.problems {
            let Some(reason) = ProblemReason::parse(&problem.reason) else {
                findings.warnings.insert(format!("{}: {}", problem.reason, problem.message));
                continue;
            };
            if reason.is_wait() || kind_of(reason).is_some_and(|kind| !self.compares(kind)) {
                continue;
            }
            let named = problem.message.strip_prefix("topic ").and_then(|it| it.split_once(':'));
            let topic = named.map(|(topic, _)| topic.to_owned());
            let chosen = &self.args.topic;
            let is_chosen =
                chosen.is_empty() || topic.as_ref().is_some_and(|it| chosen.contains(it));
            if is_chosen && is_difference(reason) {
                let text = format!("the mirror reports {}: {}", problem.reason, problem.message);
                findings.differences.insert(Difference { topic, text });
            } else if is_chosen || topic.is_none() {
                findings.warnings.insert(problem.message.to_string());
            }
        }
    }
}

/// Returns the value of `--skip` that leaves a problem out.
fn kind_of(reason: ProblemReason) -> Option<Kind> {
    use ProblemReason as Reason;
    match reason {
        Reason::SettingsNotCopied
        | Reason::LocalSettings
        | Reason::ConflictingSettings
        | Reason::ShorterRetention
        | Reason::WeakerSettings => Some(Kind::Settings),
        Reason::GroupsNotCopied | Reason::GroupMoves => Some(Kind::Groups),
        Reason::AclsNotCopied | Reason::LocalAcls => Some(Kind::Acls),
        Reason::SchemasNotCopied => Some(Kind::Schemas),
        _ => None,
    }
}

fn is_difference(reason: ProblemReason) -> bool {
    use ProblemReason as Reason;
    match reason {
        // The comparison of the records counts these.
        Reason::PartitionStopped | Reason::LateWrites => false,
        // These are no fault of the mirror, but the clusters differ.
        Reason::ShorterRetention
        | Reason::ConflictingSettings
        | Reason::GroupMoves
        | Reason::LocalAcls => true,
        _ => !reason.is_notice(),
    }
}

fn compare_topics(mirror: &DescribedMirror, listing: &TopicListing, findings: &mut Findings) {
    for (name, error) in &listing.errors {
        findings.add_for_topic(name, explain(error));
    }
    let copied: BTreeMap<&str, _> =
        mirror.topics.iter().map(|topic| (&*topic.name, topic)).collect();
    for (name, source) in &listing.metadata.topics {
        let Some(copy) = copied.get(name.as_str()) else {
            findings.add_for_topic(name, "it matches, but is not mirrored");
            continue;
        };
        let here = copy.partitions.len();
        let there = source.partitions.len();
        if here < there || (here > there && !copy.is_promoted) {
            let cause = format_args!("the source has {there} partitions, and the copy {here}");
            findings.add_for_topic(name, cause);
        }
    }
    let listed: BTreeSet<&str> = listing.names().into_iter().collect();
    for (name, topic) in copied.iter().filter(|(name, _)| !listed.contains(*name)) {
        if topic.is_promoted {
            let warning = format!("{name}: it has moved, and is no longer in the source");
            findings.warnings.insert(warning);
        } else {
            findings.add_for_topic(name, "the source does not have it");
        }
    }
}
