//! Is an upgrade half done?

use std::collections::{BTreeMap, BTreeSet};

use crds::cluster::FINALIZE_PENDING;
use crds::conditions;

use super::{Finding, Urgency, ids};
use crate::facts::{Facts, LevelFacts, ResourceFacts};

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    if facts.is_rolling() {
        return Vec::new();
    }
    let mut findings: Vec<Finding> = different_builds(facts).into_iter().collect();
    // Such a Cluster says itself how its upgrade ends: declared.rs.
    let soaks = |it: &ResourceFacts| conditions::get(&it.conditions, FINALIZE_PENDING).is_some();
    if findings.is_empty() && !facts.resources.iter().any(soaks) {
        let open = facts.features.iter().filter_map(|(name, levels)| not_finalized(name, levels));
        findings.extend(open);
    }
    findings
}

/// Brokers that run different images, or support different levels.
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
            let known: BTreeSet<&Option<i16>> = levels.newest.values().collect();
            if known.len() < 2 {
                continue;
            }
            for (id, newest) in &levels.newest {
                let newest = newest.map_or("none".to_owned(), |newest| newest.to_string());
                builds.entry(format!("{name} up to {newest}")).or_default().push(*id);
            }
        }
    }
    let told = |(build, brokers): (String, Vec<i32>)| format!("{build} on {}", ids(brokers));
    (builds.len() > 1).then(|| {
        let told = builds.into_iter().map(told).collect::<Vec<_>>().join("; ");
        Finding::new(
            Urgency::Soon,
            "different-versions",
            format!("brokers run different versions: {told}"),
            "upgrade the remaining brokers one at a time, or roll back the upgraded ones",
        )
    })
}

fn not_finalized(name: &str, levels: &LevelFacts) -> Option<Finding> {
    let newest = levels.newest_of_all.filter(|newest| *newest > levels.finalized)?;
    let finalized = levels.finalized;
    Some(Finding::new(
        Urgency::Sometime,
        "not-finalized",
        format!(
            "an upgrade is not finalized: {name} is at level {finalized}, and all brokers support \
             {newest}"
        ),
        "run `klamm cluster finalize` once you no longer need to roll back",
    ))
}

#[cfg(test)]
mod tests {
    use super::super::healthy::healthy;
    use super::*;

    #[test]
    fn an_upgrade_is_half_done_as_long_as_images_or_levels_differ() {
        let mut facts = healthy();
        for (id, broker) in &mut facts.brokers {
            broker.image = Some(format!("klamm:0.{}", id / 3));
        }
        let told = find(&facts);
        assert!(told[0].problem.ends_with("klamm:0.0 on 1, 2; klamm:0.1 on 3"), "{told:#?}");
        let mut facts = healthy();
        let levels = facts.features.get_mut("klamm.metadata.version").unwrap();
        levels.newest.insert(2, Some(4));
        let told = find(&facts);
        assert_eq!(told.len(), 1, "{told:#?}");
        assert!(told[0].problem.contains("klamm.metadata.version up to 4 on 2"), "{told:#?}");
    }

    #[test]
    fn an_upgrade_ends_with_its_level() {
        let mut facts = healthy();
        facts.features.get_mut("klamm.metadata.version").unwrap().finalized = 2;
        let told = find(&facts);
        assert_eq!((told.len(), told[0].name), (1, "not-finalized"));
        assert!(told[0].problem.contains("is at level 2, and all brokers support 3"), "{told:#?}");
    }
}
