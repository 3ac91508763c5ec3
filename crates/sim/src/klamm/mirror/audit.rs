//! Reads both clusters at the end of the mirror workload.

use std::collections::BTreeMap;

use client::admin::OffsetSpec;
use client::{Admin, Consumer, ConsumerOptions, Error, Isolation, TopicPartition};

use super::clients::RecordSets;
use super::{GROUP, Run, Side, partitions};
use crate::checks::mirror::{Comparison, Ending, Log};
use crate::history::Event;
use crate::klamm::{ORDERS, VIEWS, parse_value, partition, replicas};

impl Run {
    pub(super) async fn audit(&self, mut required: RecordSets) {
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
    }

    /// Reads a partition. After a promotion, this also waits for its transactions to end.
    async fn read(&self, side: &Side, name: &TopicPartition) -> Log {
        let read = async |admin: &Admin| -> Result<Log, Error> {
            let ends = admin
                .offsets_or_end(OffsetSpec::Latest, &[name.clone()].into(), Isolation::Uncommitted)
                .await?;
            let mut log = Log { end: ends.get(name).copied().unwrap_or(0), ..Log::default() };
            for (isolation, records) in [
                (Isolation::Uncommitted, &mut log.records),
                (Isolation::Committed, &mut log.committed),
            ] {
                if isolation == Isolation::Committed && self.ending == Ending::SourceLoss {
                    break;
                }
                let options = ConsumerOptions {
                    isolation,
                    partition_max_bytes: 8000,
                    ..ConsumerOptions::default()
                };
                let mut consumer = Consumer::new(admin.cluster().clone(), options);
                consumer.assign(BTreeMap::from([(name.clone(), 0)]));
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
