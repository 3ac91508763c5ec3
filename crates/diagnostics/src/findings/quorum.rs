//! Checks that the metadata quorum can tolerate the loss of a voter.

use super::{Finding, Urgency, pluralize, restart_advice};
use crate::facts::{Facts, VoterFacts};

/// The smallest quorum that tolerates the loss of one voter.
const MIN_VOTERS: usize = 3;
/// How long a voter may be unresponsive. A healthy one contacts the leader several times per
/// second.
const MAX_SILENCE_MS: i64 = 5_000;
/// The number of log entries by which a healthy voter may lag in a busy cluster.
const MAX_LAG: i64 = 1_000;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let mut findings: Vec<Finding> =
        facts.voters.iter().filter_map(|voter| check_voter(facts, voter)).collect();
    let up = facts.brokers.values().filter(|it| it.is_up).count();
    let voter_count = facts.voters.len();
    if (1..MIN_VOTERS).contains(&voter_count) && up >= MIN_VOTERS {
        let remedy = match facts.is_kubernetes {
            true => {
                "the operator adds voters automatically; `klamm status` shows what it is waiting \
                 for"
            }
            false => {
                "list three voters in `controller.quorum.voters` on every node, and restart the \
                 nodes one at a time"
            }
        };
        findings.push(Finding::new(
            Urgency::Soon,
            "few-voters",
            format!(
                "the metadata quorum has only {} although {up} nodes are up; losing a voter stops \
                 the cluster",
                pluralize(voter_count, "voter")
            ),
            remedy,
        ));
    }
    findings
}

/// Reports a voter that is down, unresponsive or lagging.
fn check_voter(facts: &Facts, voter: &VoterFacts) -> Option<Finding> {
    let id = voter.id;
    let is_down = facts.brokers.get(&id).is_some_and(|it| !it.is_up);
    // A voter without a last fetch time is not reported, because the leader may be new.
    let is_unresponsive =
        voter.since_last_fetch_ms.is_some_and(|elapsed_ms| elapsed_ms > MAX_SILENCE_MS);
    let problem = match voter.lag {
        _ if facts.is_restarting(id) => return None,
        _ if is_down => format!("broker {id}, a metadata voter, is down"),
        _ if is_unresponsive => format!("broker {id}, a metadata voter, is not responding"),
        Some(lag) if lag > MAX_LAG => {
            format!("broker {id}, a metadata voter, is {lag} entries behind")
        }
        Some(_) | None => return None,
    };
    Some(Finding::new(
        Urgency::Soon,
        "voter-behind",
        format!("{problem}: the loss of another voter may stop the cluster"),
        format!(
            "{}, or check its log; if its disk is lost, start it with an empty one and it rejoins \
             the quorum",
            restart_advice(facts, &[id].into())
        ),
    ))
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::healthy;
    use super::*;

    fn findings_after(change: impl Fn(&mut Facts)) -> Vec<String> {
        let mut facts = healthy();
        change(&mut facts);
        find(&facts).into_iter().map(|it| format!("{}: {}", it.name, it.problem)).collect()
    }

    #[test]
    fn unhealthy_voter_is_reported() {
        type Change = fn(&mut Facts);
        let cases: [(Change, &str); 3] = [
            (|it| it.brokers.get_mut(&2).unwrap().is_up = false, "is down"),
            (|it| it.voters[1].since_last_fetch_ms = Some(60_000), "is not responding"),
            (|it| it.voters[1].lag = Some(5_000), "5000 entries behind"),
        ];
        for (change, expected) in cases {
            let findings = findings_after(change);
            assert_eq!(findings.len(), 1, "{findings:#?}");
            assert!(findings[0].starts_with("voter-behind: broker 2"), "{findings:#?}");
            assert!(findings[0].contains(expected), "{findings:#?}");
        }
    }

    #[test]
    fn three_brokers_with_one_voter_are_reported() {
        let findings = findings_after(|it| it.voters.truncate(1));
        assert!(
            findings[0].starts_with("few-voters: the metadata quorum has only 1 voter"),
            "{findings:#?}"
        );
    }
}
