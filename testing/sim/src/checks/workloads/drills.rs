//! The events and properties of the drill workload, in which two clusters take turns as the primary.

use std::collections::{BTreeMap, BTreeSet};

use crate::checks::{Check, CheckResult, replicas_agree};
use crate::history::{Event, History};

/// What a client can read of a cluster: the value of each record, setting, right and group offset.
pub type Contents = BTreeMap<String, String>;

/// See [`Event::Drill`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Observation {
    /// The mirror has said that nothing is missing, by its status or by cutting over.
    Ready {
        /// How it said so.
        step: &'static str,
        /// The source.
        source: Contents,
        /// The copy.
        copy: Contents,
    },
    /// After a failover, the group resumes from a commit that followed a write.
    Dependency {
        /// The end of the written partition at the commit.
        written_end: i64,
        /// Its end in the copy.
        copied_end: i64,
    },
    /// The producers of a failover's transactions.
    Transactions {
        /// Those with a transaction that is committed in only some partitions.
        torn: BTreeSet<i64>,
        /// Those that the status names.
        named: BTreeSet<i64>,
    },
}

/// All properties of drills. The run also fails if a step does not finish.
pub const ALL: [Check; 4] = [
    Check { name: "offsets_follow_records", run: offsets_follow_records },
    Check { name: "ready_means_equal", run: ready_means_equal },
    Check { name: "replicas_agree", run: replicas_agree::check },
    Check { name: "torn_transactions_are_named", run: torn_transactions_are_named },
];

fn check_each(history: &History, check: impl Fn(&Observation, &mut CheckResult)) -> CheckResult {
    let mut result = CheckResult::default();
    for (_, event) in history.events() {
        if let Event::Drill(observation) = event {
            check(observation, &mut result);
        }
    }
    result
}

fn ready_means_equal(history: &History) -> CheckResult {
    check_each(history, |observation, result| {
        let Observation::Ready { step, source, copy } = observation else { return };
        result.expect(source == copy, || {
            let key =
                source.keys().chain(copy.keys()).find(|key| source.get(*key) != copy.get(*key));
            let key = key.expect("they differ");
            format!(
                "after {step}, {key} is {:?} in the source and {:?} in the copy",
                source.get(key),
                copy.get(key)
            )
        });
    })
}

fn offsets_follow_records(history: &History) -> CheckResult {
    check_each(history, |observation, result| {
        let Observation::Dependency { written_end, copied_end } = observation else { return };
        result.expect(written_end <= copied_end, || {
            format!(
                "a copied commit follows offset {written_end}, but the copy ends at {copied_end}"
            )
        });
    })
}

fn torn_transactions_are_named(history: &History) -> CheckResult {
    check_each(history, |observation, result| {
        let Observation::Transactions { torn, named } = observation else { return };
        result.expect(torn.is_subset(named), || {
            format!("the producers {torn:?} were torn, and {named:?} named")
        });
    })
}
