//! Transactions that block `read_committed` consumers.

use super::{Finding, Urgency, suggested_command};
use crate::facts::Facts;
use crate::facts::transactions::TransactionFacts;
use crate::shell::quote;
use crate::text::age;

/// An open transaction is reported after this long.
const LONG_TRANSACTION_MS: i64 = 10 * 60_000;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    facts
        .transactions
        .iter()
        .filter_map(|transaction| finding(transaction, facts.collected_at_ms))
        .collect()
}

fn finding(transaction: &TransactionFacts, now_ms: i64) -> Option<Finding> {
    let TransactionFacts { topic, partition, producer_id, first_offset, .. } = transaction;
    let blocked = format!(
        "producer {producer_id} blocks read_committed consumers of {topic}-{partition} at offset \
         {first_offset}"
    );
    let Some(id) = &transaction.transactional_id else {
        let options =
            format!("--topic={} --partition {partition} --producer-id {producer_id}", quote(topic));
        return Some(Finding::new(
            Urgency::Now,
            "hanging-transaction",
            format!("{blocked}, and no coordinator knows its transaction"),
            format!("abort it with `klamm txn abort {options}`"),
        ));
    };
    let age_ms = now_ms.saturating_sub(transaction.started_ms?);
    (age_ms >= LONG_TRANSACTION_MS).then(|| {
        Finding::new(
            Urgency::Soon,
            "long-transaction",
            format!("{blocked}: the transaction of {id:?} has been open for {}", age(age_ms)),
            format!(
                "restart the application, or discard its writes with {}",
                suggested_command("txn abort", id, "")
            ),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_reported_if_it_is_old_or_has_no_coordinator() {
        let mut transaction =
            TransactionFacts { topic: "orders".to_owned(), producer_id: 7, ..Default::default() };
        let remedy = finding(&transaction, 0).unwrap().remedy;
        assert!(remedy.contains("--topic=orders --partition 0 --producer-id 7"), "{remedy}");
        (transaction.transactional_id, transaction.started_ms) = (Some("a; b".to_owned()), Some(0));
        assert!(finding(&transaction, LONG_TRANSACTION_MS - 1).is_none());
        assert!(
            finding(&transaction, LONG_TRANSACTION_MS)
                .unwrap()
                .remedy
                .contains("`klamm txn abort 'a; b'`")
        );
    }
}
