//! Reads both clusters at the end of the mirror workload.

use std::collections::BTreeMap;
use std::time::Duration;

use client::admin::OffsetSpec;
use client::{Admin, Consumer, ConsumerOptions, Error, Isolation, TopicPartition};

use super::clients::RecordSets;
use super::{GROUP, Run, Side, partitions};
use crate::checks::mirror::{Comparison, Ending, Log};
use crate::history::Event;
use crate::klamm::{ORDERS, RETRY_BACKOFF, VIEWS, parse_value, partition, replicas};

/// How long a healthy mirror may take to copy its first records.
const FIRST_COPY: Duration = Duration::from_secs(20);

impl Run {
    /// Checks the first copied records. Wrong leader epochs can stall replication, and would make the
    /// rest of the run take very long. Returns whether to go on.
    pub(super) async fn audit_first_copy(&self) -> bool {
        let mut is_sound = true;
        for name in partitions() {
            let epochs = self.simulation.timeout(FIRST_COPY, self.first_epochs(&name)).await;
            is_sound &= epochs.is_some_and(|(record, leader)| record <= leader);
            let partition = partition(&name.topic, name.partition);
            self.copy.clients.ctx.record(Event::FirstMirrored { partition, epochs });
        }
        is_sound
    }

    /// Waits for a record that was written after the source's restart. Returns its leader epoch in the
    /// copy, and that of the copy's leader.
    async fn first_epochs(&self, name: &TopicPartition) -> (i32, i32) {
        let names = [name.clone()].into();
        let list = async |admin: &Admin| {
            admin.offsets_or_end(OffsetSpec::Latest, &names, Isolation::Uncommitted).await
        };
        let starts = self.retry(&self.source, list).await;
        let read = async |admin: &Admin| loop {
            let options = ConsumerOptions {
                isolation: Isolation::Uncommitted,
                on_out_of_range: None,
                ..ConsumerOptions::default()
            };
            let mut consumer = Consumer::new(admin.cluster().clone(), options);
            consumer.assign(starts.clone());
            if let Some(record) = consumer.poll().await?.first() {
                let topic = admin.cluster().topic(&name.topic, false).await?;
                return Ok((record.leader_epoch, topic.partitions[&name.partition].leader_epoch));
            }
            self.simulation.sleep(RETRY_BACKOFF).await;
        };
        self.retry(&self.copy, read).await
    }

    /// Records both sides of each partition. Returns whether any has stopped.
    pub(super) async fn audit(&self, mut required: RecordSets) -> bool {
        let mirror = self.wait_for(|_| true).await;
        let fetch_offsets = async |admin: &Admin| admin.fetch_offsets(GROUP).await;
        let source_offsets = self.retry(&self.source, fetch_offsets).await;
        let copy_offsets = self.retry(&self.copy, fetch_offsets).await;
        for name in partitions() {
            let topic = mirror.topics.iter().find(|it| *it.name == *name.topic);
            let status = &topic.expect("the topic is mirrored").partitions[name.partition as usize];
            let (source, copy) =
                (self.read(&self.source, &name).await, self.read(&self.copy, &name).await);
            let comparison = Comparison {
                partition: partition(&name.topic, name.partition),
                is_compacted: name.topic == VIEWS,
                ending: self.ending,
                copied_end: if self.ending == Ending::SourceLoss {
                    copy.end
                } else {
                    status.end_offset
                },
                source,
                copy,
                is_stopped: status.stop_reason.is_some(),
                required: required.remove(&name).unwrap_or_default(),
                source_offset: source_offsets.get(&name).map(|it| it.offset),
                copy_offset: copy_offsets.get(&name).map(|it| it.offset),
            };
            self.copy.clients.ctx.record(Event::Mirrored(Box::new(comparison)));
        }
        let (ctx, hosts) = (&self.copy.clients.ctx, &self.copy.hosts);
        replicas::compare(&self.world, ctx, &self.simulation, hosts, |topic| topic == ORDERS).await;
        mirror.stopped_partitions > 0
    }

    /// Reads a partition. After a promotion, this also waits for its transactions to end.
    pub(super) async fn read(&self, side: &Side, name: &TopicPartition) -> Log {
        let read = async |admin: &Admin| -> Result<Log, Error> {
            let names = [name.clone()].into();
            let bound = async |spec| {
                Ok::<_, Error>(
                    admin.offsets_or_end(spec, &names, Isolation::Uncommitted).await?[name],
                )
            };
            let mut log = Log {
                start: bound(OffsetSpec::Earliest).await?,
                end: bound(OffsetSpec::Latest).await?,
                ..Log::default()
            };
            // In this order, compaction between the reads cannot make a record look aborted.
            for (isolation, records) in [
                (Isolation::Committed, &mut log.committed),
                (Isolation::Uncommitted, &mut log.records),
            ] {
                if isolation == Isolation::Committed && self.ending == Ending::SourceLoss {
                    continue;
                }
                let options = ConsumerOptions {
                    isolation,
                    partition_max_bytes: 8000,
                    ..ConsumerOptions::default()
                };
                let mut consumer = Consumer::new(admin.cluster().clone(), options);
                consumer.assign(BTreeMap::from([(name.clone(), log.start)]));
                while consumer.positions()[name] < log.end {
                    for record in consumer.poll().await? {
                        let id = parse_value(record.value.unwrap_or_default())
                            .expect("a record is intact");
                        records.insert(record.offset, id);
                        log.record_epoch = log.record_epoch.max(record.leader_epoch);
                    }
                }
            }
            let topic = admin.cluster().topic(&name.topic, false).await?;
            Ok(Log { leader_epoch: topic.partitions[&name.partition].leader_epoch, ..log })
        };
        self.retry(side, read).await
    }
}
