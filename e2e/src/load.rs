//! A real client that sends without a pause, with idempotence and acks=all, while the brokers are harmed;
//! and the question afterwards whether all that it was told is true.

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

/// How many orders may wait for their acknowledgement.
const WINDOW: usize = 3000;
/// How many orders are sent at once, and the pause after them.
const BURST: usize = 50;
const PAUSE: Duration = Duration::from_millis(10);
/// What the last acknowledgements, and reading all of it, may take.
const TIMEOUT: Duration = Duration::from_secs(120);
/// A duplicate may come last.
const DUPLICATE_WAIT: Duration = Duration::from_millis(500);
/// Of who reads all of it at the end.
const READER_TIMEOUTS: Timeouts = Timeouts { session_ms: 10_000, heartbeat_ms: 500 };

/// The `n`th of all orders.
type OrderFactory = Box<dyn Fn(u64) -> Order + Send>;

/// A producer under way.
pub struct Load {
    program: Program,
    producer: Process,
    bootstrap: String,
    topic: String,
    make_order: OrderFactory,
    sent: Vec<Order>,
}

impl Load {
    /// Starts a producer, which has sent nothing yet.
    ///
    /// # Errors
    /// When it cannot be started.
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

    /// How many orders it was given.
    pub fn sent(&self) -> usize {
        self.sent.len()
    }

    /// The producer: what it says is acknowledgements.
    pub fn producer(&self) -> &Process {
        &self.producer
    }

    /// Sends a few more, unless too many wait.
    ///
    /// # Errors
    /// When the producer has ended.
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

    /// Sends for so long.
    ///
    /// # Errors
    /// As [`Load::go_on`].
    pub fn send_for(&mut self, duration: Duration) -> Result<()> {
        let deadline = Instant::now() + duration;
        while Instant::now() < deadline {
            self.send_burst()?;
        }
        Ok(())
    }

    /// Goes on by itself while something else is done.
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

    /// Ends it, reads all of it, and judges: every order was acknowledged once, and stands once where it was
    /// acknowledged, in the order of sending. Gives what was counted.
    ///
    /// # Errors
    /// When something of that is not so.
    pub fn finish(mut self) -> Result<String> {
        self.producer.close_input();
        let status = self.producer.wait(TIMEOUT)?;
        ensure!(
            status.success(),
            "the producer ended with {status}\n{}",
            self.producer.recent_output()
        );
        let acked = self.acked()?;
        ensure!(acked.len() == self.sent.len(), "{} of {}", acked.len(), self.sent.len());
        let read = self.read_all()?;
        checks::exactly_once(&self.sent, &acked, &read)
            .and_then(|summary| checks::partitions_are_contiguous(&read).map(|_| summary))
            .map_err(|error| anyhow!(error))
    }

    /// Where each order was acknowledged. None may have failed.
    fn acked(&self) -> Result<BTreeMap<u64, Position>> {
        self.producer.with_events(|events| {
            let mut acked = BTreeMap::new();
            for timed in events {
                let Event::Acked { n, partition, offset } = &timed.event else {
                    bail!("{:?}", timed.event)
                };
                let n = n.context("this client does not say which order")?;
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
            // Owns and records; the records are what counts, and there are few others.
            reader.with_events(<[_]>::len) >= self.sent.len()
                && records(reader).len() >= self.sent.len()
        };
        let result =
            wait_until("all orders are read", TIMEOUT, || Ok(is_complete(&reader).then_some(())));
        result.with_context(|| format!("{} of {}", records(&reader).len(), self.sent.len()))?;
        thread::sleep(DUPLICATE_WAIT);
        let read = records(&reader);
        reader.stop()?;
        Ok(read)
    }
}

/// A [`Load`] that goes on by itself.
pub struct BackgroundLoad {
    stop_flag: Arc<AtomicBool>,
    thread: JoinHandle<Result<Load>>,
}

impl BackgroundLoad {
    /// Stops it from sending more.
    ///
    /// # Errors
    /// When the producer has ended by itself.
    pub fn stop(self) -> Result<Load> {
        self.stop_flag.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| anyhow!("the load's thread panicked"))?
    }
}
