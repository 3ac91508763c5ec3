//! One producer connection. Batches are numbered across all connections, and each sends those of its partitions.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use client::connection::Connection;
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::{ProduceRequest, Records};

use crate::payload::{Stamp, Template};
use crate::{Error, Ledger, Plan, Run};

/// The last version that names a topic.
const VERSION_MAX: i16 = 12;
/// How late the timer wakes up by itself. That much does not count as latency.
const TIMER_SLACK: Duration = Duration::from_millis(2);

pub(crate) struct Lane<'a> {
    pub(crate) run: &'a Run,
    pub(crate) ledger: &'a Ledger,
    pub(crate) connection: &'a Connection,
    pub(crate) partitions: BTreeSet<i32>,
    pub(crate) timeout: Duration,
}

impl Lane<'_> {
    pub(crate) async fn produce(self) -> Result<(), Error> {
        let Run { plan, world, .. } = self.run;
        let mut template = Template::new(plan.batch_records as usize, plan.record_bytes);
        let mut in_flight = FuturesOrdered::new();
        let mut woke_at = Duration::ZERO;
        for first in (0..plan.batches_max).step_by(plan.request_batches as usize) {
            let numbers = first..plan.batches_max.min(first + plan.request_batches);
            // A request is sent when its last record is due. The wait of the earlier ones counts as latency.
            let due = due_time(plan, numbers.end * plan.batch_records - 1);
            let own: Vec<_> = numbers
                .map(|it| (it, self.partition_of(it)))
                .filter(|(_, it)| self.partitions.contains(it))
                .collect();
            if own.is_empty() {
                continue;
            }
            if let Some(due) = due.filter(|it| *it > self.run.elapsed()) {
                let mut sleep =
                    world.clock.sleep_until(self.run.started_at.get() + due.min(plan.duration_max));
                loop {
                    tokio::select! {
                        biased;
                        Some(result) = in_flight.next() => result?,
                        () = &mut sleep => break,
                    }
                }
                woke_at = self.run.elapsed();
            }
            while in_flight.len() >= plan.in_flight {
                in_flight.next().await.transpose()?;
            }
            let now = self.run.elapsed();
            if now >= plan.duration_max || self.run.is_stopping.get() {
                break;
            }
            let slack =
                due.map_or(Duration::ZERO, |due| woke_at.saturating_sub(due).min(TIMER_SLACK));
            let batches = own.into_iter().map(|(number, index)| {
                let sequence = number * plan.batch_records;
                let due_ns =
                    due_time(plan, sequence).map_or(now, |it| it + slack).as_nanos() as u64;
                let interval_ns = due_time(plan, 1).unwrap_or_default().as_nanos() as u64;
                let batch = template.stamp(
                    Stamp { producer: self.run.id, sequence, due_ns },
                    interval_ns,
                    world.clock.wall_ms(),
                );
                PartitionProduceData {
                    index,
                    records: Some(Records::from(Bytes::copy_from_slice(batch))),
                    ..Default::default()
                }
            });
            in_flight.push_back(self.send(batches.collect()));
            // This queues the request, and takes any responses that have arrived.
            while let std::task::Poll::Ready(Some(result)) = futures_util::poll!(in_flight.next()) {
                result?;
            }
        }
        while in_flight.next().await.transpose()?.is_some() {}
        Ok(())
    }

    fn partition_of(&self, batch: u64) -> i32 {
        (batch / self.run.plan.sticky_batches % self.run.partitions) as i32
    }

    async fn send(&self, partition_data: Vec<PartitionProduceData>) -> Result<(), Error> {
        let Run { plan, acknowledged, acknowledged_at, .. } = self.run;
        let records = partition_data.len() as u64 * plan.batch_records;
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: self.timeout.as_millis().try_into().unwrap_or(i32::MAX),
            topic_data: vec![TopicProduceData {
                name: plan.topic.as_str().into(),
                partition_data,
                ..Default::default()
            }],
            ..Default::default()
        };
        let version = self.connection.version::<ProduceRequest>(VERSION_MAX)?;
        let response = self.connection.send_with_version(&request, version, self.timeout).await?;
        if let Some(result) = response
            .responses
            .iter()
            .flat_map(|it| &it.partition_responses)
            .find(|it| it.error_code != 0)
        {
            let partition = || format!("{}-{}", plan.topic, result.index);
            client::Error::check(result.error_code, partition, result.error_message.as_ref())?;
        }
        self.ledger.acknowledged.set(self.ledger.acknowledged.get() + records);
        acknowledged.set(acknowledged.get() + records);
        acknowledged_at.set(self.run.elapsed());
        Ok(())
    }
}

/// When a record is due, counted from the start. Without a rate, that is whenever it can be sent.
fn due_time(plan: &Plan, sequence: u64) -> Option<Duration> {
    let nanoseconds = u128::from(sequence) * 1_000_000_000 / u128::from(plan.rate?);
    Some(Duration::from_nanos(nanoseconds as u64))
}
