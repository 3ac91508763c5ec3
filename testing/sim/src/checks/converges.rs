//! After all faults have ended and clients have stopped, every replica gets in sync and no
//! maintenance state remains.

use crate::history::{Event, History};

use super::CheckResult;

pub(super) fn check(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    for (_, event) in history.events() {
        if let Event::MaintenanceLeftovers { items } = event {
            result.expect(items.is_empty(), || items.join("; "));
        }
        let Event::ReplicaState { partition, replicas, in_sync } = event else { continue };
        let is_lagging = |replica: &&i32| !in_sync.contains(replica);
        result.expect(!replicas.iter().any(|replica| is_lagging(&replica)), || {
            let lagging: Vec<&i32> = replicas.iter().filter(is_lagging).collect();
            format!("{partition}: of {replicas:?}, {lagging:?} are not in sync")
        });
    }
    result
}

#[cfg(test)]
mod tests {
    use super::super::test_support::assert_detects;
    use super::check;

    #[test]
    fn replica_that_stays_out_of_sync_is_caught() {
        assert_detects(check, "placed:0,1,2/2,0,1", "placed:0,1,2/0,2");
    }

    #[test]
    fn maintenance_leftovers_are_caught() {
        assert_detects(check, "left:", "left:lease,drain");
    }
}
