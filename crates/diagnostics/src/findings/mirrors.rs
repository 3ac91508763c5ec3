//! Mirrors that are behind, stopped or bypassed.

use std::collections::BTreeSet;

use client::admin::mirrors::{MirrorState, ProblemReason};
use error_report::ErrorReport;

use super::{Finding, Urgency, abbreviate, suggested_command};
use crate::facts::Facts;
use crate::facts::mirrors::MirrorFacts;
use crate::text::age;

/// A lag that does not shrink is reported from this age on.
const BEHIND_MS: i64 = 60_000;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    facts.mirrors.iter().flat_map(|it| problems(it).chain(state(it))).collect()
}

/// Reports the first problem of each kind.
fn problems(mirror: &MirrorFacts) -> impl Iterator<Item = Finding> {
    let mut seen = BTreeSet::new();
    mirror.problems.iter().filter(move |(reason, _)| seen.insert(reason)).filter_map(
        |(reason, message)| {
            let (urgency, name, action) = match ProblemReason::parse(reason) {
                Some(ProblemReason::ConsumersOnSource) => {
                    (Urgency::Soon, "mirror-consumers-on-source", "move them")
                }
                Some(ProblemReason::ShorterRetention) => (
                    Urgency::Sometime,
                    "mirror-shorter-retention",
                    "remove the topic's own setting, unless it is intended",
                ),
                Some(ProblemReason::ConflictingSettings) => (
                    Urgency::Sometime,
                    "mirror-conflicting-settings",
                    "remove this cluster's own setting, unless it is intended",
                ),
                Some(ProblemReason::WeakerSettings) => {
                    (Urgency::Sometime, "mirror-weaker-settings", "set them here too")
                }
                Some(ProblemReason::NotAccepted) => {
                    (Urgency::Soon, "mirror-not-accepted", "end it, or accept it")
                }
                Some(it) if it.is_notice() || it.is_wait() => return None,
                Some(ProblemReason::LateWrites) => (
                    Urgency::Now,
                    "mirror-late-writes",
                    "move the source's producers, and produce these records here",
                ),
                Some(ProblemReason::PartitionStopped) => (
                    Urgency::Soon,
                    "mirror-stopped",
                    "`klamm mirror repair` shows how it can continue",
                ),
                _ => (Urgency::Soon, "mirror-degraded", "remove the cause"),
            };
            let ErrorReport { message: cause, hint, .. } = message;
            let action = hint.as_deref().unwrap_or(action);
            let status = suggested_command("mirror status", &mirror.name, "");
            let problem = format!("mirror {}: {cause}", mirror.name);
            Some(Finding::new(
                urgency,
                name,
                problem,
                format!("{action}; {status} lists all problems"),
            ))
        },
    )
}

fn state(mirror: &MirrorFacts) -> Option<Finding> {
    let (name, state) = (&mirror.name, MirrorState::parse(&mirror.state)?);
    if state == MirrorState::Detached && !mirror.read_only_topics.is_empty() {
        let (topics, failover) =
            (abbreviate(&mirror.read_only_topics), suggested_command("mirror failover", name, ""));
        return Some(Finding::new(
            Urgency::Sometime,
            "mirror-detached",
            format!("mirror {name} was deleted, and its topics are still read-only: {topics}"),
            format!("create it again, delete the topics, or make them writable with {failover}"),
        ));
    }
    let lag_ms = mirror.lag_ms.filter(|it| *it >= BEHIND_MS)?;
    (state.is_copying() && !mirror.is_catching_up).then(|| {
        Finding::new(
            Urgency::Soon,
            "mirror-behind",
            format!("mirror {name} is {} behind, and is not catching up", age(lag_ms)),
            "solve its other problems, raise its rate limit, or check the bandwidth to the source",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(
        state: &str,
        lag_ms: i64,
        is_catching_up: bool,
        reasons: &[&str],
    ) -> Vec<&'static str> {
        let mirror = MirrorFacts {
            state: state.to_owned(),
            read_only_topics: vec!["orders".to_owned()],
            lag_ms: Some(lag_ms),
            is_catching_up,
            problems: reasons.iter().map(|it| ((*it).to_owned(), "cause".into())).collect(),
            ..MirrorFacts::default()
        };
        find(&Facts { mirrors: vec![mirror], ..Facts::default() })
            .iter()
            .map(|it| it.name)
            .collect()
    }

    #[test]
    fn a_first_copy_a_pause_and_notices_are_not_findings() {
        assert!(names("Mirroring", 10 * BEHIND_MS, true, &["GroupRunsHere"]).is_empty());
        assert!(names("Paused", 10 * BEHIND_MS, false, &[]).is_empty());
        assert!(names("CuttingOver", 0, false, &["SourceInUse"]).is_empty());
    }

    #[test]
    fn each_kind_of_problem_is_reported_once() {
        let reasons = ["PartitionStopped", "PartitionStopped", "SourceUnavailable"];
        assert_eq!(
            names("Mirroring", BEHIND_MS, false, &reasons),
            ["mirror-stopped", "mirror-degraded", "mirror-behind"]
        );
        assert_eq!(names("CutOver", 0, false, &["LateWrites"]), ["mirror-late-writes"]);
        assert_eq!(names("Detached", 0, false, &[]), ["mirror-detached"]);
    }
}
