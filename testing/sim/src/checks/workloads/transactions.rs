//! The properties of the transaction workload.

use std::collections::{BTreeMap, BTreeSet};

use crate::checks::{Check, CheckResult};
use crate::history::{Event, History};
use crate::txn_history::{BATCH, COMPACTED, Txn, TxnEvent, all_workers_commit};

/// All properties of transactions.
pub const ALL: [Check; 5] = [
    Check { name: "atomicity", run: atomicity },
    Check { name: "every_transaction_ends", run: every_transaction_ends },
    Check { name: "fencing", run: fencing },
    Check { name: "no_aborted_read", run: no_aborted_read },
    Check { name: "offsets_with_output", run: offsets_with_output },
];

fn events(history: &History) -> impl Iterator<Item = &TxnEvent> {
    history.events().filter_map(|(_, event)| match event {
        Event::Transaction(event) => Some(event),
        _ => None,
    })
}

/// Returns the committed transactions: those whose commit was requested, and then either was
/// acknowledged or is visible in an output partition at the end.
fn committed(history: &History) -> BTreeSet<Txn> {
    let (mut requested, mut done) = (BTreeSet::new(), BTreeSet::new());
    for event in events(history) {
        match event {
            TxnEvent::Committing(txn) => requested.extend([*txn]),
            TxnEvent::Committed(txn) => done.extend([*txn]),
            TxnEvent::Final(_, records) => done.extend(records),
            _ => {}
        }
    }
    &requested & &done
}

/// Every output partition has each record of every committed transaction exactly once, and the
/// consumer that followed the partition skipped none. The compacted partition has the last
/// committed value of each key.
fn atomicity(history: &History) -> CheckResult {
    let (mut result, committed) = (CheckResult::default(), committed(history));
    for event in events(history) {
        let TxnEvent::Final(output, records) = event else { continue };
        if *output == COMPACTED {
            let actual: BTreeMap<_, _> = records.iter().map(|txn| (txn.key(), txn)).collect();
            let expected: BTreeMap<_, _> = committed.iter().map(|txn| (txn.key(), txn)).collect();
            for (key, txn) in expected {
                let actual = actual.get(&key);
                result
                    .expect(actual == Some(&txn), || format!("the key of {txn:?} has {actual:?}"));
            }
            continue;
        }
        for txn in &committed {
            let count = records.iter().filter(|it| *it == txn).count();
            result.expect(count == BATCH, || {
                format!("output {output} has {count} records of {txn:?}")
            });
        }
        let consumed = events(history).filter_map(|event| match event {
            TxnEvent::Read(from, txn) if from == output => Some(txn),
            _ => None,
        });
        let difference = consumed.zip(records).find(|(read, stored)| read != stored);
        result.expect(difference.is_none(), || {
            format!("output {output} was read differently: {difference:?}")
        });
    }
    result
}

/// `read_committed` returns only records of committed transactions, and never before the commit was
/// requested.
fn no_aborted_read(history: &History) -> CheckResult {
    let (mut result, committed) = (CheckResult::default(), committed(history));
    let mut requested = BTreeSet::new();
    for event in events(history) {
        let (output, records) = match event {
            TxnEvent::Read(output, txn) => (output, std::slice::from_ref(txn)),
            TxnEvent::Final(output, records) => (output, &records[..]),
            TxnEvent::Committing(txn) => {
                requested.insert(txn);
                continue;
            }
            _ => continue,
        };
        for txn in records {
            let is_committed = requested.contains(txn) && committed.contains(txn);
            result.expect(is_committed, || format!("{txn:?} was read from output {output}"));
        }
    }
    result
}

/// The inputs below a worker's committed offset were each processed exactly once, and no other
/// input was processed.
fn offsets_with_output(history: &History) -> CheckResult {
    let (mut result, committed) = (CheckResult::default(), committed(history));
    for event in events(history) {
        let TxnEvent::FinalOffset(worker, offset) = event else { continue };
        let worker_txns = committed.iter().filter(|txn| txn.worker == *worker);
        let inputs: Vec<i64> = worker_txns.map(|txn| txn.input.into()).collect();
        result.expect(inputs.iter().copied().eq(0..*offset), || {
            format!("worker {worker} is at offset {offset}, but processed {inputs:?}")
        });
    }
    result
}

/// A producer that was replaced by a newer instance can neither write nor commit.
fn fencing(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    for event in events(history) {
        if let TxnEvent::Zombie(txn, is_accepted) = event {
            result
                .expect(!is_accepted, || format!("the replaced producer of {txn:?} was accepted"));
        }
    }
    result
}

/// After the faults, workers commit again, and no transaction stays open in a partition or a coordinator.
fn every_transaction_ends(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    for event in events(history) {
        let TxnEvent::LeftOpen(open) = event else { continue };
        result.expect(open.is_empty(), || open.join("; "));
        let healed =
            history.events().map(|(_, event)| event).skip_while(|it| **it != Event::Healed);
        result.expect(all_workers_commit(healed), || "a worker never committed again".to_owned());
    }
    result
}
