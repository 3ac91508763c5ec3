//! Transactions that each write a small payment and a large invoice, to two topics. The payment is synced through the
//! journal and the invoice in its segment, so a power loss can separate them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use client::{
    ClusterOptions, Consumer, ConsumerOptions, TopicPartition, TransactionOptions,
    TransactionalProducer,
};
use wire::record::NewRecord;
use world::World;
use world::real::RealOptions;

use super::RECOVERY_TIMEOUT;
use crate::history::now_ms;
use crate::nemesis::checker::Violation;

pub(super) const PAYMENTS: &str = "payments";
pub(super) const INVOICES: &str = "invoices";
pub(super) const PARTITIONS: i32 = 3;
const PAYMENT_BYTES: usize = 50;
const INVOICE_BYTES: usize = 300_000;
/// One in this many transactions is aborted.
const ABORT_EVERY: usize = 5;
const PAUSE: Duration = Duration::from_millis(50);
/// The key of the records that close all partitions. Any other key is the number of a transaction.
const LAST_KEY: &str = "last";

/// What the producer knows about the end of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Decision {
    Committed,
    Aborted,
    /// The commit was sent, and not acknowledged.
    Unknown,
}

/// A transaction, and how often a `read_committed` consumer got each of its records.
#[derive(Clone, Copy, Debug)]
struct Transaction {
    decision: Decision,
    payments: u32,
    invoices: u32,
}

impl Transaction {
    fn violation(self) -> Option<Violation> {
        match (self.decision, self.payments, self.invoices) {
            (Decision::Committed | Decision::Unknown, 1, 1)
            | (Decision::Aborted | Decision::Unknown, 0, 0) => None,
            (Decision::Aborted, _, _) => Some(Violation::Aborted),
            (Decision::Committed, 0, 0) => Some(Violation::Lost),
            (_, 0, _) | (_, _, 0) => Some(Violation::Torn),
            _ => Some(Violation::Duplicated),
        }
    }
}

/// A transactional producer on a thread of its own.
pub(super) struct Transactions {
    shared: Arc<Shared>,
    thread: JoinHandle<Result<Vec<Transaction>>>,
}

#[derive(Default)]
struct Shared {
    is_stopping: AtomicBool,
    committed: AtomicU64,
}

impl Transactions {
    pub(super) fn start(bootstrap: &str) -> Self {
        let options = ClusterOptions {
            bootstrap: bootstrap.split(',').map(str::to_owned).collect(),
            retry_for: RECOVERY_TIMEOUT,
            waits_for_broker: true,
            ..Default::default()
        };
        let shared = Arc::new(Shared::default());
        let thread = std::thread::spawn({
            let shared = Arc::clone(&shared);
            move || {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
                tokio::task::LocalSet::new().block_on(&runtime, async {
                    let client = client::Cluster::new(World::real(RealOptions::default()), options);
                    let decisions = Box::pin(produce(client.clone(), &shared)).await?;
                    read_back(client, &decisions).await
                })
            }
        });
        Self { shared, thread }
    }

    /// Returns the number of acknowledged commits so far.
    pub(super) fn committed(&self) -> u64 {
        self.shared.committed.load(Ordering::Relaxed)
    }

    /// Stops the producer, reads both topics, and returns the violations.
    pub(super) fn finish(self) -> Vec<(Violation, String)> {
        self.shared.is_stopping.store(true, Ordering::Relaxed);
        let transactions = match self.thread.join().expect("the producer does not panic") {
            Ok(transactions) => transactions,
            Err(error) => return vec![(Violation::Stuck, format!("transactions: {error:#}"))],
        };
        let check = |(number, it): (usize, &Transaction)| {
            Some((it.violation()?, format!("transaction {number}: {it:?}")))
        };
        transactions.iter().enumerate().filter_map(check).collect()
    }
}

fn all_partitions() -> impl Iterator<Item = TopicPartition> {
    let of_topic = |topic| (0..PARTITIONS).map(move |index| TopicPartition::new(topic, index));
    [PAYMENTS, INVOICES].into_iter().flat_map(of_topic)
}

async fn produce(client: client::Cluster, shared: &Shared) -> Result<Vec<Decision>> {
    let options = TransactionOptions { id: "payer".to_owned(), timeout_ms: 60_000, is_v2: true };
    let mut producer = TransactionalProducer::init(client, options).await?;
    let mut decisions = Vec::new();
    while !shared.is_stopping.load(Ordering::Relaxed) {
        let number = decisions.len();
        let mut decision = Decision::Aborted;
        let attempt = async {
            // Over time, each partition of one topic is paired with each of the other.
            let index = i32::try_from(number)?;
            let payment = TopicPartition::new(PAYMENTS, index % PARTITIONS);
            let invoice = TopicPartition::new(INVOICES, index / PARTITIONS % PARTITIONS);
            for (partition, bytes) in [(payment, PAYMENT_BYTES), (invoice, INVOICE_BYTES)] {
                let record = NewRecord::new(number.to_string(), vec![1; bytes], now_ms());
                producer.send(&partition, &[record]).await?;
            }
            // With this, a commit shows that both kinds of coordinator serve.
            producer.send_offset("billing", &TopicPartition::new(PAYMENTS, 0), 0).await?;
            if number % ABORT_EVERY == ABORT_EVERY - 1 {
                producer.abort().await?;
            } else {
                decision = Decision::Unknown;
                producer.commit().await?;
                decision = Decision::Committed;
                shared.committed.fetch_add(1, Ordering::Relaxed);
            }
            anyhow::Ok(())
        };
        if let Err(error) = attempt.await {
            println!("transaction {number} failed: {error:#}");
            producer.recover().await?;
        }
        decisions.push(decision);
        tokio::time::sleep(PAUSE).await;
    }
    for partition in all_partitions() {
        producer.send(&partition, &[NewRecord::new(LAST_KEY, "", now_ms())]).await?;
    }
    producer.commit().await?;
    Ok(decisions)
}

/// Reads each partition up to its last record, which a hanging transaction would hide.
async fn read_back(client: client::Cluster, decisions: &[Decision]) -> Result<Vec<Transaction>> {
    let unread = |&decision| Transaction { decision, payments: 0, invoices: 0 };
    let mut transactions: Vec<_> = decisions.iter().map(unread).collect();
    let mut consumer = Consumer::new(client, ConsumerOptions::default());
    consumer.assign(all_partitions().map(|it| (it, 0)).collect::<BTreeMap<_, _>>());
    let mut progress_at = Instant::now();
    while !consumer.positions().is_empty() {
        ensure!(
            progress_at.elapsed() < RECOVERY_TIMEOUT,
            "a read_committed consumer stops at {:?}",
            consumer.positions()
        );
        for record in consumer.poll().await? {
            progress_at = Instant::now();
            let key = str::from_utf8(record.key.as_deref().unwrap_or_default())?;
            if key == LAST_KEY {
                consumer.unassign(&TopicPartition::new(&record.topic, record.partition));
                continue;
            }
            let transaction = transactions.get_mut(key.parse::<usize>()?);
            let transaction = transaction.with_context(|| format!("{key} was never sent"))?;
            match record.topic.as_str() {
                PAYMENTS => transaction.payments += 1,
                _ => transaction.invoices += 1,
            }
        }
    }
    Ok(transactions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_whole_or_absent_as_its_producer_was_told() {
        use Decision::{Aborted, Committed, Unknown};
        for (decision, payments, invoices, expected) in [
            (Committed, 1, 1, None),
            (Committed, 1, 0, Some(Violation::Torn)),
            (Committed, 0, 1, Some(Violation::Torn)),
            (Committed, 0, 0, Some(Violation::Lost)),
            (Committed, 2, 1, Some(Violation::Duplicated)),
            (Unknown, 1, 1, None),
            (Unknown, 0, 0, None),
            (Unknown, 1, 0, Some(Violation::Torn)),
            (Aborted, 0, 0, None),
            (Aborted, 1, 0, Some(Violation::Aborted)),
            (Aborted, 1, 1, Some(Violation::Aborted)),
        ] {
            let transaction = Transaction { decision, payments, invoices };
            assert_eq!(transaction.violation(), expected, "{transaction:?}");
        }
    }
}
