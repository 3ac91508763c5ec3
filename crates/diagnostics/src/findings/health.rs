//! Checks for a missing controller, and for brokers that run but do not work.

use wire::private::health::DegradedReason;

use super::{Finding, Urgency, join_ids};
use crate::facts::{BrokerFacts, Facts};
use crate::text;

/// A disk or a shard hangs if a probe has waited this long. One sample of a shorter wait says little.
const STALL_MS_MIN: i64 = 15_000;
/// A flush may cover hundreds of megabytes.
const FLUSH_MS_MIN: i64 = 30_000;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::from_iter(no_controller(facts));
    for (id, broker) in &facts.brokers {
        findings.extend(degraded(*id, broker).or_else(|| stalled(*id, broker)));
        findings.extend(unreachable_peers(facts, *id, broker));
        findings.extend(broker.closed_listeners.iter().map(|(listener, error)| {
            Finding::new(
                Urgency::Now,
                "listener-unreachable",
                format!("clients cannot reach broker {id} on listener {listener}, but can reach other brokers: {error}"),
                format!(
                    "check its advertised address and the firewall; meanwhile, `klamm cluster drain {id} --leadership` \
                     moves its partitions' leaders"
                ),
            )
        }));
    }
    findings
}

fn no_controller(facts: &Facts) -> Option<Finding> {
    let error = facts.controller_error.as_ref()?;
    Some(Finding::new(
        Urgency::Now,
        "no-controller",
        format!(
            "no active controller responds, so no leader can be replaced and no topic changed: {error}"
        ),
        "start a majority of the voters, and check that they can reach each other (docs/runbooks/quorum.md)",
    ))
}

fn degraded(id: i32, broker: &BrokerFacts) -> Option<Finding> {
    let reason = broker.degraded_reason()?;
    let problem = format!(
        "broker {id} is degraded: {}; other brokers have taken over wherever they can",
        reason.description()
    );
    let remedy = format!(
        "{}; it returns by itself once it is healthy (docs/runbooks/broker-degraded.md)",
        check(reason)
    );
    Some(Finding::new(Urgency::Now, "broker-degraded", problem, remedy))
}

/// Reports a stall that has not led to a demotion, as on a single broker or when all disks hang.
fn stalled(id: i32, broker: &BrokerFacts) -> Option<Finding> {
    let at_least = |ms: Option<i64>, min: i64| ms.filter(|ms| *ms >= min);
    let disk_ms = at_least(broker.disk_stall_ms, STALL_MS_MIN)
        .max(at_least(broker.flush_running_ms, FLUSH_MS_MIN));
    if let Some(ms) = disk_ms {
        let problem =
            format!("the disk of broker {id} has not completed a write for {}", text::age(ms));
        let remedy =
            format!("{} (docs/runbooks/disk-hangs.md)", check(DegradedReason::DiskStalled));
        return Some(Finding::new(Urgency::Now, "disk-hangs", problem, remedy));
    }
    let ms = at_least(broker.shard_stall_ms, STALL_MS_MIN)?;
    let problem = format!("a shard of broker {id} has not run for {}", text::age(ms));
    Some(Finding::new(Urgency::Now, "shard-blocked", problem, check(DegradedReason::ShardStalled)))
}

/// Reports the failed links that no other finding explains.
fn unreachable_peers(facts: &Facts, id: i32, broker: &BrokerFacts) -> Option<Finding> {
    let works = |it: &BrokerFacts| it.is_up && it.degraded.is_none();
    let peers = broker.unreachable_peers.iter().copied();
    let peers: Vec<i32> = peers.filter(|peer| facts.brokers.get(peer).is_some_and(works)).collect();
    (works(broker) && !peers.is_empty()).then(|| {
        let problem = format!("broker {id} cannot reach node {}", join_ids(peers));
        let remedy = "check that it runs, and the firewall, network policies and DNS between them";
        Finding::new(Urgency::Soon, "peer-unreachable", problem, remedy)
    })
}

fn check(reason: DegradedReason) -> &'static str {
    match reason {
        DegradedReason::DiskStalled => "check its volume and the kernel's log",
        DegradedReason::ShardStalled => "check its volume and its CPU, or restart it",
        DegradedReason::Unreachable => {
            "check the firewall, DNS and packet loss on the way to its internal listener"
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::facts::{BrokerFacts, Facts};
    use crate::findings::findings;
    use crate::findings::fixtures::healthy;

    fn broker(facts: &mut Facts, id: i32) -> &mut BrokerFacts {
        facts.brokers.get_mut(&id).unwrap()
    }

    fn demote(facts: &mut Facts, reason: &str) {
        broker(facts, 2).degraded = Some(reason.to_owned());
        for partition in facts.topics.values_mut().flat_map(|it| it.partitions.values_mut()) {
            partition.isr.retain(|id| *id != 2);
            partition.leader = partition.isr.first().copied();
        }
    }

    #[test]
    fn each_fault_has_one_finding() {
        type Change = fn(&mut Facts);
        let cases: [(Change, &str); 9] = [
            (
                |it| it.controller_error = Some("timed out".to_owned()),
                "now no active controller responds",
            ),
            (|it| demote(it, "DiskStalled"), "now broker 2 is degraded: its disk is hung"),
            (
                |it| {
                    demote(it, "Unreachable");
                    broker(it, 1).unreachable_peers.insert(2);
                },
                "now broker 2 is degraded: its peers cannot reach it",
            ),
            (|it| broker(it, 2).disk_stall_ms = Some(14_000), ""),
            (
                |it| broker(it, 2).disk_stall_ms = Some(15_000),
                "now the disk of broker 2 has not completed",
            ),
            (
                |it| broker(it, 2).flush_running_ms = Some(40_000),
                "now the disk of broker 2 has not completed",
            ),
            (
                |it| broker(it, 2).shard_stall_ms = Some(20_000),
                "now a shard of broker 2 has not run",
            ),
            (
                |it| broker(it, 1).unreachable_peers = [3].into(),
                "soon broker 1 cannot reach node 3",
            ),
            (
                |it| {
                    broker(it, 3).closed_listeners =
                        [("CLIENT".to_owned(), "refused".to_owned())].into();
                },
                "now clients cannot reach broker 3 on listener CLIENT",
            ),
        ];
        for (change, expected) in cases {
            let mut facts = healthy();
            change(&mut facts);
            let found: Vec<String> = findings(&facts)
                .iter()
                .map(|it| format!("{} {}", it.urgency, it.problem))
                .collect();
            assert_eq!(found.len(), usize::from(!expected.is_empty()), "{found:?}");
            assert!(found.iter().all(|it| it.starts_with(expected)), "{found:?}");
        }
    }
}
