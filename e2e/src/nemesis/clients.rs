//! The clients of a nemesis run, whose events feed the checker: continuous producers, a producer of
//! oversized records, a reader and a committing group.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::checker::{CheckReport, Checker, ClientId, Violation};
use crate::history::{HistoryClient, HistoryEvent, ProducerOptions, now_us};
use crate::process::{Process, wait_until};

const GROUP: &str = "auditors";
const PRODUCERS: u8 = 2;
/// The number of the producer whose records are too large.
const OVERSIZED_PRODUCER: u8 = PRODUCERS + 1;
const MEMBERS: usize = 2;
/// The timeout for clients to finish after all faults are healed.
const TIMEOUT: Duration = Duration::from_secs(90);
/// The interval at which client output is processed.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The client processes and their checker.
pub(crate) struct Clients {
    history_client: HistoryClient,
    checker: Checker,
    processes: Vec<(ClientId, Process<HistoryEvent>)>,
    /// The end offset of each partition, once the final reader has reported it.
    end_offsets: BTreeMap<i32, i64>,
    /// The time of each partition's latest acknowledgement, in microseconds like `longest_pause`.
    acked_at: BTreeMap<i32, i64>,
    longest_pause: i64,
    /// The offset of each partition's latest acknowledgement.
    acked_offsets: BTreeMap<i32, i64>,
    /// The last offset that the reader got from each partition.
    read_offsets: BTreeMap<i32, i64>,
    /// The latency of each acknowledged record, in microseconds.
    latencies_us: Vec<u32>,
}

impl Clients {
    /// Records per second and producer, for runs that check many records.
    pub(crate) const RATE: u32 = 1500;

    /// Starts the clients. Each producer sends `rate` records per second, with `acks=all` or else
    /// `acks=1`.
    pub(crate) fn start(history_client: HistoryClient, rate: u32, acks_all: bool) -> Result<Self> {
        let mut processes = Vec::new();
        for producer in 1..=PRODUCERS {
            let options = ProducerOptions { producer, rate, acks_all };
            processes.push((ClientId::Producer(producer), history_client.start_producer(options)?));
        }
        processes.push((
            ClientId::OversizedProducer(OVERSIZED_PRODUCER),
            history_client.start_oversized_producer(OVERSIZED_PRODUCER)?,
        ));
        processes.push((ClientId::Reader(0), history_client.start_reader()?));
        for member in 0..MEMBERS {
            processes.push((ClientId::Member(member), history_client.start_member(GROUP, member)?));
        }
        let (mut checker, end_offsets) = (Checker::default(), BTreeMap::new());
        processes.iter().for_each(|(client, _)| checker.register(*client));
        let (acked_at, longest_pause, latencies_us) = (BTreeMap::new(), 0, Vec::new());
        Ok(Self {
            history_client,
            checker,
            processes,
            end_offsets,
            acked_at,
            longest_pause,
            acked_offsets: BTreeMap::new(),
            read_offsets: BTreeMap::new(),
            latencies_us,
        })
    }

    /// Sleeps briefly, and then passes new client events to the checker.
    pub(crate) fn poll(&mut self) {
        std::thread::sleep(POLL_INTERVAL);
        for (client, process) in &self.processes {
            for timed in process.take_events() {
                if let HistoryEvent::End { partition, offset } = timed.event {
                    self.end_offsets.insert(partition, offset);
                }
                if let HistoryEvent::Acked { partition, at, latency_us, offset, .. } = timed.event {
                    self.acked_offsets.insert(partition, offset);
                    self.latencies_us.push(latency_us);
                    let before = self.acked_at.insert(partition, at).unwrap_or(at);
                    self.longest_pause = self.longest_pause.max(at - before);
                }
                if let HistoryEvent::Read { partition, records, .. } = &timed.event
                    && let (ClientId::Reader(_), Some((offset, _))) = (client, records.last())
                {
                    self.read_offsets.insert(*partition, *offset);
                }
                if let HistoryEvent::Failed { partition, number, error } = &timed.event {
                    println!(
                        "a client failed to deliver record {number} of partition {partition}: {error}"
                    );
                }
                self.checker.observe(*client, &timed.event);
            }
        }
    }

    /// Suspends or resumes the group's members, and so their commits.
    pub(crate) fn set_members_paused(&mut self, is_paused: bool) -> Result<()> {
        for (client, process) in &mut self.processes {
            if matches!(client, ClientId::Member(_)) {
                process.signal(if is_paused { "STOP" } else { "CONT" })?;
            }
        }
        Ok(())
    }

    /// Returns the number of acknowledged records so far.
    pub(crate) fn acked(&self) -> u64 {
        self.checker.acked()
    }

    /// Returns the longest gap in a partition's acknowledgements.
    pub(crate) fn longest_pause(&self) -> Duration {
        Duration::from_micros(self.longest_pause.unsigned_abs())
    }

    /// Returns the 99th percentile of the produce latency.
    pub(crate) fn p99(&mut self) -> Duration {
        self.latencies_us.sort_unstable();
        let index = self.latencies_us.len() * 99 / 100;
        Duration::from_micros(self.latencies_us.get(index).copied().unwrap_or(0).into())
    }

    /// Waits until all partitions acknowledge records again.
    pub(crate) fn wait_for_acks(&mut self, timeout: Duration) -> Result<()> {
        let since = now_us();
        wait_until("all partitions acknowledge records", timeout, || {
            self.poll();
            let resumed = self.acked_at.values().filter(|at| **at > since).count();
            Ok((resumed >= usize::try_from(self.history_client.partitions())?).then_some(()))
        })
    }

    /// Waits until the reader has all records that were acknowledged so far, or a violation explains why it will not.
    pub(crate) fn wait_for_reads(&mut self, timeout: Duration) -> Result<()> {
        let acked = self.acked_offsets.clone();
        wait_until("the acknowledged records of all partitions are read", timeout, || {
            self.poll();
            let is_read = |(partition, offset)| self.read_offsets.get(partition) >= Some(offset);
            Ok((acked.iter().all(is_read) || self.has_violations()).then_some(()))
        })
    }

    /// Whether a violation has been found.
    pub(crate) fn has_violations(&self) -> bool {
        self.checker.has_violations()
    }

    /// Records a violation that only the harness can observe.
    pub(crate) fn report_violation(&mut self, violation: Violation, detail: impl fmt::Display) {
        self.checker.report_violation(violation, detail);
    }

    /// Stops the clients, reads everything back and checks the history. `broker_output` is called
    /// only to explain a failure.
    pub(crate) fn finish(mut self, broker_output: impl FnOnce() -> String) -> CheckReport {
        if let Err(error) = self.drain() {
            let client_output: String =
                self.processes.iter().map(|(_, process)| process.recent_output()).collect();
            self.report_violation(
                Violation::Stuck,
                format!("{error:#}\n{client_output}{}", broker_output()),
            );
        }
        self.checker.finish()
    }

    fn drain(&mut self) -> Result<()> {
        self.stop_matching(|client| {
            matches!(client, ClientId::Producer(_) | ClientId::OversizedProducer(_))
        })?;
        self.processes.push((ClientId::FinalReader, self.history_client.start_final_reader()?));
        self.wait_for_exit(|client| client == ClientId::FinalReader)?;
        let known = self.end_offsets.len();
        ensure!(
            known == usize::try_from(self.history_client.partitions())?,
            "only {known} end offsets are known"
        );
        wait_until("the group has read everything", TIMEOUT, || {
            self.poll();
            let reached = self.checker.group_positions();
            let all = self.end_offsets.iter().all(|(partition, end)| {
                *end == 0 || reached.get(partition).is_some_and(|reached| reached >= end)
            });
            Ok(all.then_some(()))
        })?;
        self.stop_matching(|client| matches!(client, ClientId::Reader(_)))
    }

    /// Closes the input of the matching clients, and waits for them to exit.
    fn stop_matching(&mut self, filter: impl Fn(ClientId) -> bool) -> Result<()> {
        for (client, process) in &mut self.processes {
            if filter(*client) {
                process.close_input();
            }
        }
        self.wait_for_exit(filter)
    }

    fn wait_for_exit(&mut self, filter: impl Fn(ClientId) -> bool) -> Result<()> {
        wait_until("clients have finished", TIMEOUT, || {
            self.poll();
            let mut matching = self.processes.iter_mut().filter(|(client, _)| filter(*client));
            let all_exited = matching.try_fold(true, |all, (_, process)| {
                process.is_running().map(|is_running| all && !is_running)
            })?;
            Ok(all_exited.then_some(()))
        })?;
        for (client, process) in &mut self.processes {
            if filter(*client) {
                let status = process.wait(TIMEOUT)?;
                let name = process.name();
                ensure!(
                    status.success(),
                    "{name} ended with {status}\n{}",
                    process.recent_output()
                );
            }
        }
        self.poll();
        Ok(())
    }
}
