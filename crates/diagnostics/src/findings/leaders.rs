//! Is the load spread over brokers? Whoever leads does most of the work.

use std::collections::BTreeMap;

use super::{Finding, Urgency};
use crate::facts::{BrokerFacts, Facts};

/// A difference of fewer partitions is none.
const FEW: f64 = 5.0;
/// Half as many again as its share, or half of it, are too far off.
const HALF: f64 = 0.5;
/// Has brokers given back what they are preferred to lead, within minutes; it is on unless somebody says no.
const GIVES_BACK: &str = "auto.leader.rebalance.enable";

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    // While somebody is away or goes, others lead for it.
    if facts.brokers.values().any(|it| !it.is_up || it.is_leaving) || facts.is_rolling() {
        return Vec::new();
    }
    let serving = facts.brokers.iter().filter(|(_, it)| it.is_serving);
    let mut leads: BTreeMap<i32, usize> = serving.map(|(id, _)| (*id, 0)).collect();
    for (_, _, found) in facts.partitions() {
        if let Some(count) = found.leader.and_then(|leader| leads.get_mut(&leader)) {
            *count += 1;
        }
    }
    let share = leads.values().sum::<usize>() as f64 / leads.len().max(1) as f64;
    let distance = |leads: usize| (leads as f64 - share).abs();
    let Some((id, leads)) =
        leads.into_iter().max_by(|a, b| distance(a.1).total_cmp(&distance(b.1)))
    else {
        return Vec::new();
    };
    if distance(leads) < FEW || distance(leads) <= share * HALF {
        return Vec::new();
    }
    let away = facts.partitions().filter(|(_, _, found)| {
        let preferred = found.replicas.first();
        preferred.is_some_and(|it| found.leader != Some(*it) && found.isr.contains(it))
    });
    let is_off = |it: &BrokerFacts| it.settings.get(GIVES_BACK).is_some_and(|it| it == "false");
    let remedy = match away.count() {
        0 => "even out the load with `klamm cluster balance --apply`".to_owned(),
        _ if !facts.brokers.values().any(is_off) => return Vec::new(),
        count => format!(
            "run `klamm topic elect-leaders` to return {count} partitions to their preferred \
             leaders, or set {GIVES_BACK}=true to do so automatically"
        ),
    };
    let problem = format!("broker {id} leads {leads} partitions; the average is {share:.0}");
    vec![Finding::new(Urgency::Sometime, "leaders-skewed", problem, remedy)]
}

#[cfg(test)]
mod tests {
    use super::super::healthy::{healthy, topic};
    use super::*;

    #[test]
    fn who_leads_far_more_than_others_gives_it_back() {
        let mut facts = healthy();
        let mut wide = topic(3, 30);
        wide.partitions.values_mut().for_each(|found| found.leader = Some(1));
        facts.topics.insert("wide".to_owned(), wide);
        assert_eq!(find(&facts), [], "it gives back by itself");
        let settings = &mut facts.brokers.get_mut(&1).unwrap().settings;
        settings.insert(GIVES_BACK.to_owned(), "false".to_owned());
        let told = find(&facts);
        assert_eq!(told[0].problem, "broker 1 leads 34 partitions; the average is 14");
        assert!(told[0].remedy.contains("elect-leaders` to return 20"), "{told:#?}");
        for found in facts.topics.get_mut("wide").unwrap().partitions.values_mut() {
            found.replicas = vec![1, 2, 3];
        }
        assert!(find(&facts)[0].remedy.contains("klamm cluster balance --apply"));
        facts.brokers.get_mut(&2).unwrap().is_up = false;
        assert_eq!(find(&facts), [], "others lead for who is away");
    }

    #[test]
    fn a_small_difference_is_none() {
        let mut facts = healthy();
        let orders = facts.topics.get_mut("orders").unwrap();
        orders.partitions.values_mut().for_each(|found| found.leader = Some(1));
        assert_eq!(find(&facts), [], "8 where 4 are its share");
    }
}
