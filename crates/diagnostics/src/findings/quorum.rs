//! Who decides about the metadata, and can one of them be missed?

use super::{Finding, Urgency, pluralize, restart_advice};
use crate::facts::{Facts, VoterFacts};

/// The fewest voters of which one can be missed.
const MIN_VOTERS: usize = 3;
/// The leader hears of a healthy voter several times in a second.
const MAX_SILENCE_MS: i64 = 5_000;
/// Decisions that a healthy voter may have yet to get, in a cluster that changes much.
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

/// What is wrong with a voter, if anything.
fn check_voter(facts: &Facts, voter: &VoterFacts) -> Option<Finding> {
    let id = voter.id;
    let is_down = facts.brokers.get(&id).is_some_and(|it| !it.is_up);
    // Nothing is known of who was never heard of: the leader may be new.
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
