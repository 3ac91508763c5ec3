//! Checks for incomplete upgrades.

use std::collections::{BTreeMap, BTreeSet};

use crds::conditions;
use crds::conditions::FINALIZE_PENDING;

use super::{Finding, Urgency, join_ids};
use crate::facts::{Facts, LevelFacts, ResourceFacts};

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    if facts.is_rolling() {
        return Vec::new();
    }
    let mut findings: Vec<Finding> = different_builds(facts).into_iter().collect();
    // A Cluster resource reports a pending upgrade in its own condition; see `resources.rs`.
    let has_pending_upgrade =
        |it: &ResourceFacts| conditions::get(&it.conditions, FINALIZE_PENDING).is_some();
    if findings.is_empty() && !facts.resources.iter().any(has_pending_upgrade) {
        let pending =
            facts.features.iter().filter_map(|(name, levels)| not_finalized(name, levels));
        findings.extend(pending);
    }
    findings
}

/// Reports brokers that run different images or support different feature levels.
fn different_builds(facts: &Facts) -> Option<Finding> {
    let mut builds: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for (id, broker) in &facts.brokers {
        if let Some(image) = &broker.image {
            builds.entry(image.clone()).or_default().push(*id);
        }
    }
    if builds.len() < 2 {
        builds.clear();
        for (name, levels) in &facts.features {
            let distinct: BTreeSet<&Option<i16>> = levels.max_levels.values().collect();
            if distinct.len() < 2 {
                continue;
            }
            for (id, max_level) in &levels.max_levels {
                let max_level =
                    max_level.map_or("none".to_owned(), |max_level| max_level.to_string());
                builds.entry(format!("{name} up to {max_level}")).or_default().push(*id);
            }
        }
    }
    let summary =
        |(build, brokers): (String, Vec<i32>)| format!("{build} on {}", join_ids(brokers));
    (builds.len() > 1).then(|| {
        let summary = builds.into_iter().map(summary).collect::<Vec<_>>().join("; ");
        Finding::new(
            Urgency::Soon,
            "different-versions",
            format!("brokers run different versions: {summary}"),
            "upgrade the remaining brokers one at a time, or roll back the upgraded ones",
        )
    })
}

fn not_finalized(name: &str, levels: &LevelFacts) -> Option<Finding> {
    let max_level = levels.max_common_level.filter(|max_level| *max_level > levels.finalized)?;
    let finalized = levels.finalized;
    Some(Finding::new(
        Urgency::Sometime,
        "not-finalized",
        format!(
            "an upgrade is not finalized: {name} is at level {finalized}, and all brokers support \
             {max_level}"
        ),
        "run `klamm cluster finalize` once you no longer need to roll back",
    ))
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::healthy;
    use super::*;

    #[test]
    fn different_images_or_levels_are_reported() {
        let mut facts = healthy();
        for (id, broker) in &mut facts.brokers {
            broker.image = Some(format!("klamm:0.{}", id / 3));
        }
        let findings = find(&facts);
        assert!(
            findings[0].problem.ends_with("klamm:0.0 on 1, 2; klamm:0.1 on 3"),
            "{findings:#?}"
        );
        let mut facts = healthy();
        let levels = facts.features.get_mut("klamm.metadata.version").unwrap();
        levels.max_levels.insert(2, Some(4));
        let findings = find(&facts);
        assert_eq!(findings.len(), 1, "{findings:#?}");
        assert!(
            findings[0].problem.contains("klamm.metadata.version up to 4 on 2"),
            "{findings:#?}"
        );
    }

    #[test]
    fn unfinalized_upgrade_is_reported() {
        let mut facts = healthy();
        facts.features.get_mut("klamm.metadata.version").unwrap().finalized = 2;
        let findings = find(&facts);
        assert_eq!((findings.len(), findings[0].name), (1, "not-finalized"));
        assert!(
            findings[0].problem.contains("is at level 2, and all brokers support 3"),
            "{findings:#?}"
        );
    }
}
