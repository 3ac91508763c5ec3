//! Writes transactions, for tests of tools, alerts and stored data.

use anyhow::Result;
use client::{ClusterOptions, TopicPartition, TransactionOptions, TransactionalProducer};
use wire::record::NewRecord;
use world::World;
use world::real::RealOptions;

use super::Cluster;

impl Cluster {
    /// Writes a ten-minute-old record to partition 0 without ending the transaction. Returns its offset.
    ///
    /// # Errors
    /// If the brokers reject it.
    pub fn open_transaction(&self, id: &str, topic: &str) -> Result<i64> {
        self.transaction(id, topic, "value", None)
    }

    /// Like [`Self::open_transaction`] with this value. If `commits` is set, it then commits or
    /// aborts the transaction.
    ///
    /// # Errors
    /// If the brokers reject it.
    pub fn transaction(
        &self,
        id: &str,
        topic: &str,
        value: &'static str,
        commits: Option<bool>,
    ) -> Result<i64> {
        let record = NewRecord::new("key", value, crate::history::now_ms() - 600_000);
        self.with_producer(id, async |producer| {
            let offset = producer.send(&TopicPartition::new(topic, 0), &[record]).await?;
            match commits {
                Some(true) => producer.commit().await?,
                Some(false) => producer.abort().await?,
                None => {}
            }
            Ok(offset)
        })
    }

    /// Starts a producer with this transactional id, which aborts its open transaction, and runs `work` with it.
    ///
    /// # Errors
    /// If the brokers reject a request.
    pub fn with_producer<T>(
        &self,
        id: &str,
        work: impl AsyncFnOnce(&mut TransactionalProducer) -> Result<T, client::Error>,
    ) -> Result<T> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        tokio::task::LocalSet::new().block_on(&runtime, async {
            let bootstrap = vec![self.address(1).to_string()];
            let world = World::real(RealOptions::default());
            let cluster =
                client::Cluster::new(world, ClusterOptions { bootstrap, ..Default::default() });
            let options =
                TransactionOptions { id: id.to_owned(), timeout_ms: 900_000, is_v2: true };
            Ok(work(&mut TransactionalProducer::init(cluster, options).await?).await?)
        })
    }
}
