//! Who decides about the metadata, and can one of them be missed?

use super::{Finding, Urgency, bring_back, counted};
use crate::facts::{Facts, VoterFacts};

/// The fewest voters of which one can be missed.
const VOTERS: usize = 3;
/// The leader hears of a healthy voter several times in a second.
const SILENT_MS: i64 = 5_000;
/// Decisions that a healthy voter may have yet to get, in a cluster that changes much.
const LACKS: i64 = 1_000;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let mut findings: Vec<Finding> =
        facts.voters.iter().filter_map(|voter| unwell(facts, voter)).collect();
    let up = facts.brokers.values().filter(|it| it.is_up).count();
    let votes = facts.voters.len();
    if (1..VOTERS).contains(&votes) && up >= VOTERS {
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
                counted(votes, "voter")
            ),
            remedy,
        ));
    }
    findings
}

/// What is wrong with a voter, if anything.
fn unwell(facts: &Facts, voter: &VoterFacts) -> Option<Finding> {
    let id = voter.id;
    let is_down = facts.brokers.get(&id).is_some_and(|it| !it.is_up);
    // Nothing is known of who was never heard of: the leader may be new.
    let is_silent = voter.silent_ms.is_some_and(|silent| silent > SILENT_MS);
    let problem = match voter.lacks {
        _ if facts.is_restarting(id) => return None,
        _ if is_down => format!("broker {id}, a metadata voter, is down"),
        _ if is_silent => format!("broker {id}, a metadata voter, is not responding"),
        Some(lacks) if lacks > LACKS => {
            format!("broker {id}, a metadata voter, is {lacks} entries behind")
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
            bring_back(facts, &[id].into())
        ),
    ))
}

#[cfg(test)]
mod tests {
    use super::super::healthy::healthy;
    use super::*;

    fn found(spoil: impl Fn(&mut Facts)) -> Vec<String> {
        let mut facts = healthy();
        spoil(&mut facts);
        find(&facts).into_iter().map(|it| format!("{}: {}", it.name, it.problem)).collect()
    }

    #[test]
    fn a_voter_that_is_missed_is_named() {
        type Spoil = fn(&mut Facts);
        let cases: [(Spoil, &str); 3] = [
            (|it| it.brokers.get_mut(&2).unwrap().is_up = false, "is down"),
            (|it| it.voters[1].silent_ms = Some(60_000), "is not responding"),
            (|it| it.voters[1].lacks = Some(5_000), "5000 entries behind"),
        ];
        for (spoil, expected) in cases {
            let found = found(spoil);
            assert_eq!(found.len(), 1, "{found:#?}");
            assert!(found[0].starts_with("voter-behind: broker 2"), "{found:#?}");
            assert!(found[0].contains(expected), "{found:#?}");
        }
    }

    #[test]
    fn three_brokers_have_three_votes() {
        let found = found(|it| it.voters.truncate(1));
        assert!(
            found[0].starts_with("few-voters: the metadata quorum has only 1 voter"),
            "{found:#?}"
        );
    }
}
