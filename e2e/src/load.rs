//! A real client that produces continuously with idempotence and `acks=all` during faults, and the
//! final check of all its acknowledgements.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};

use crate::checks::{self, Position};
use crate::event::{ConsumedRecord, Event};
use crate::library::{Program, Timeouts};
use crate::order::Order;
use crate::process::{Process, wait_until};

/// The maximum number of unacknowledged orders.
const WINDOW: usize = 3000;
/// The number of orders per burst. `PAUSE` follows each burst.
const BURST: usize = 50;
const PAUSE: Duration = Duration::from_millis(10);
/// The timeout for the last acknowledgements, and for reading everything back.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The extra wait after the last expected record, in case a duplicate follows.
const DUPLICATE_WAIT: Duration = Duration::from_millis(500);
/// The timeouts of the consumer that reads everything back.
const READER_TIMEOUTS: Timeouts = Timeouts { session_ms: 10_000, heartbeat_ms: 500 };

/// Creates the `n`th order.
type OrderFactory = Box<dyn Fn(u64) -> Order + Send>;

/// A running producer.
pub struct Load {
    program: Program,
    producer: Process,
    bootstrap: String,
    topic: String,
    make_order: OrderFactory,
    sent: Vec<Order>,
}

impl Load {
    /// Starts a producer without sending anything yet.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn start(
        program: Program,
        bootstrap: &str,
        topic: &str,
        make_order: impl Fn(u64) -> Order + Send + 'static,
    ) -> Result<Self> {
        let producer = program.produce(bootstrap, topic, &make_order(0))?;
        let (bootstrap, topic) = (bootstrap.to_owned(), topic.to_owned());
        Ok(Self {
            program,
            producer,
            bootstrap,
            topic,
            make_order: Box::new(make_order),
            sent: Vec::new(),
        })
    }

    /// Returns the number of orders passed to the producer.
    pub fn sent(&self) -> usize {
        self.sent.len()
    }

    /// Returns the producer's process, whose events are acknowledgements.
    pub fn producer(&self) -> &Process {
        &self.producer
    }

    /// Sends one burst, unless too many orders are unacknowledged.
    ///
    /// # Errors
    /// If the producer has exited.
    pub fn send_burst(&mut self) -> Result<()> {
        let acked = self.producer.with_events(<[_]>::len);
        if self.sent.len() - acked <= WINDOW {
            for _ in 0..BURST {
                let order = (self.make_order)(self.sent.len() as u64);
                self.program.feed(&mut self.producer, &order)?;
                self.sent.push(order);
            }
        }
        thread::sleep(PAUSE);
        Ok(())
    }

    /// Sends bursts for `duration`.
    ///
    /// # Errors
    /// As [`Load::send_burst`].
    pub fn send_for(&mut self, duration: Duration) -> Result<()> {
        let deadline = Instant::now() + duration;
        while Instant::now() < deadline {
            self.send_burst()?;
        }
        Ok(())
    }

    /// Keeps sending on a background thread.
    pub fn in_background(mut self) -> BackgroundLoad {
        let stop_flag = Arc::new(AtomicBool::new(false));
        let thread_stop_flag = Arc::clone(&stop_flag);
        let thread = thread::spawn(move || {
            while !thread_stop_flag.load(Ordering::Relaxed) {
                self.send_burst()?;
            }
            Ok(self)
        });
        BackgroundLoad { stop_flag, thread }
    }

    /// Stops the producer and reads everything back. Every order must be acknowledged once and
    /// stored once, at its acknowledged position and in send order. Returns a summary.
    ///
    /// # Errors
    /// If a check fails.
    pub fn finish(mut self) -> Result<String> {
        self.producer.close_input();
        let status = self.producer.wait(TIMEOUT)?;
        ensure!(
            status.success(),
            "the producer ended with {status}\n{}",
            self.producer.recent_output()
        );
        let acked = self.acked()?;
        ensure!(
            acked.len() == self.sent.len(),
            "{} of {} orders were acknowledged",
            acked.len(),
            self.sent.len()
        );
        let read = self.read_all()?;
        checks::exactly_once(&self.sent, &acked, &read)
            .and_then(|summary| checks::partitions_are_contiguous(&read).map(|_| summary))
            .map_err(|error| anyhow!(error))
    }

    /// Returns the acknowledged position of each order. Fails if any delivery failed.
    fn acked(&self) -> Result<BTreeMap<u64, Position>> {
        self.producer.with_events(|events| {
            let mut acked = BTreeMap::new();
            for timed in events {
                let Event::Acked { n, partition, offset } = &timed.event else {
                    bail!("{:?}", timed.event)
                };
                let n = n.context("this client does not report order numbers")?;
                let previous = acked.insert(n, (*partition, *offset));
                ensure!(previous.is_none(), "order {n} was acknowledged twice");
            }
            Ok(acked)
        })
    }

    fn read_all(&self) -> Result<Vec<ConsumedRecord>> {
        let mut reader =
            self.program.consume(&self.bootstrap, &self.topic, "inspection", READER_TIMEOUTS)?;
        let records = |reader: &Process| {
            reader.with_events(|events| {
                let records = events.iter().filter_map(|timed| match &timed.event {
                    Event::Record(read) => Some(read.clone()),
                    _ => None,
                });
                records.collect::<Vec<_>>()
            })
        };
        let is_complete = |reader: &Process| {
            // The events are records and a few assignments, so their total is a cheap first check.
            reader.with_events(<[_]>::len) >= self.sent.len()
                && records(reader).len() >= self.sent.len()
        };
        let result =
            wait_until("all orders are read", TIMEOUT, || Ok(is_complete(&reader).then_some(())));
        result.with_context(|| {
            format!("{} of {} orders were read", records(&reader).len(), self.sent.len())
        })?;
        thread::sleep(DUPLICATE_WAIT);
        let read = records(&reader);
        reader.stop()?;
        Ok(read)
    }
}

/// A [`Load`] that runs on a background thread.
pub struct BackgroundLoad {
    stop_flag: Arc<AtomicBool>,
    thread: JoinHandle<Result<Load>>,
}

impl BackgroundLoad {
    /// Stops sending and returns the load.
    ///
    /// # Errors
    /// If the producer exited unexpectedly.
    pub fn stop(self) -> Result<Load> {
        self.stop_flag.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| anyhow!("the load's thread panicked"))?
    }
}
