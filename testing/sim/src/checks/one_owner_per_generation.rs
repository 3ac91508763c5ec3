//! Within one generation of a group, a partition is assigned to at most one member.

use std::collections::BTreeMap;

use crate::history::{Event, History};

use super::CheckResult;

pub(super) fn check(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    let mut owners = BTreeMap::new();
    for (_, event) in history.events() {
        let Event::Assigned { group, generation, member, partitions } = event else { continue };
        for partition in partitions {
            let owner = *owners.entry((group, *generation, partition)).or_insert(member);
            result.expect(owner == member, || {
                format!("{group} generation {generation}: {partition} is {owner}'s and {member}'s")
            });
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::super::test_support::assert_detects;
    use super::check;

    #[test]
    fn two_owners_in_one_generation_are_caught() {
        assert_detects(
            check,
            "assigned:1=a assigned:1=a assigned:2=b",
            "assigned:1=a assigned:1=b",
        );
    }
}
