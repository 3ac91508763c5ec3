//! Tests of the coordinator runtime, with a counter as its state machine and a log in memory.

use std::convert::Infallible;

use broker_base::metadata::State;
use broker_replicas::partition::{AppendRejection, AppendResult, PartitionUnavailable};
use config::{BrokerConfig, Properties, Settings};
use engine::log::LogConfig;
use engine::replication::held_back::Paths;
use futures_util::future::LocalBoxFuture;
use tokio::sync::oneshot::error::TryRecvError;
use wire::record::{Batch, NewRecord, Record};
use world::Clock;
use world::simulated::{Simulation, SimulationOptions};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

enum Request {
    /// Writes a record, and starts an action with the new count.
    Increment,
    /// Writes nothing.
    Get,
    /// Gets no reply until the timer expires.
    WaitFor(Duration),
}

/// A state machine that counts the records in its log.
#[derive(Default)]
struct Counter {
    count: i64,
    waiting: Option<(Token, Duration)>,
    deleted_topics: usize,
}

impl Counter {
    fn effects(&self, reply_to: Option<Token>, writes: bool) -> Effects<Self> {
        Effects {
            records: Vec::from_iter(writes.then_some(())),
            replies: Vec::from_iter(reply_to.map(|token| (token, self.count))),
            actions: Vec::from_iter(writes.then_some(self.count)),
            producer: None,
        }
    }
}

impl CoordinatorShard for Counter {
    type Request = Request;
    type Reply = i64;
    type Record = ();
    type Action = i64;
    type ReplayError = Infallible;

    const TOPIC: &str = "counters";
    const NOUN: &str = "counter";

    fn empty(_: &BrokerConfig, _: &LogConfig) -> Self {
        Self::default()
    }

    fn encode((): (), timestamp: i64) -> NewRecord {
        NewRecord::new("key", "value", timestamp)
    }

    fn replay(&mut self, _: &Record<'_>, _: Option<i64>) -> Result<(), Infallible> {
        self.count += 1;
        Ok(())
    }

    fn on_loaded(&mut self, _: Now) -> Effects<Self> {
        self.effects(None, false)
    }

    fn on_request(&mut self, token: Token, request: Request, now: Now) -> Effects<Self> {
        match request {
            Request::Increment => {
                self.count += 1;
                self.effects(Some(token), true)
            }
            Request::Get => self.effects(Some(token), false),
            Request::WaitFor(delay) => {
                self.waiting = Some((token, now.after(delay)));
                self.effects(None, false)
            }
        }
    }

    fn on_committed(&mut self) {}

    fn deadline(&self) -> Option<Duration> {
        Some(self.waiting?.1)
    }

    fn on_tick(&mut self, _: Now) -> Effects<Self> {
        assert!(self.count >= 0, "the count is damaged");
        let token = self.waiting.take().map(|(token, _)| token);
        self.effects(token, false)
    }

    fn on_resumed(&mut self, pause: Duration, _: Now) {
        self.waiting = self.waiting.map(|(token, at)| (token, at + pause));
    }

    fn on_topics_deleted(&mut self, topics: &[(Arc<str>, TopicId)]) -> (Effects<Self>, bool) {
        self.deleted_topics += topics.len();
        (self.effects(None, false), false)
    }

    fn expiry_interval(_: &BrokerConfig) -> Duration {
        3600 * SECOND
    }

    fn remove_expired(&mut self, _: Now) -> (Effects<Self>, bool) {
        (self.effects(None, false), false)
    }

    fn memory_bytes(&self) -> usize {
        10 * self.count as usize
    }
}

/// A log whose appends complete when the test says so.
struct MemoryLog {
    clock: Arc<dyn Clock>,
    metadata: Arc<State>,
    end: Cell<Offset>,
    high_watermark: Cell<Offset>,
    appends: RefCell<VecDeque<(Offset, oneshot::Sender<AppendOutcome>)>>,
    commit_wait: RefCell<Option<Arc<FetchWait>>>,
    is_writable: Cell<bool>,
    is_readable: Cell<bool>,
}

impl MemoryLog {
    fn commit_next(&self) {
        let (records, sender) = self.appends.borrow_mut().pop_front().expect("a pending append");
        let base_offset = self.end.replace(self.end.get() + records);
        self.high_watermark.set(self.end.get());
        let _ = sender.send(Ok(AppendResult {
            base_offset,
            append_time_ms: -1,
            log_start: 0,
            paths: Paths::default(),
        }));
    }

    fn fail_appends(&self) {
        for (_, sender) in self.appends.take() {
            let _ = sender.send(Err(AppendRejection::Unavailable(PartitionUnavailable::NotLeader)));
        }
    }
}

impl CoordinatorLog<Counter> for Rc<MemoryLog> {
    fn clock(&self) -> &dyn Clock {
        &*self.clock
    }

    fn metadata(&self) -> Arc<State> {
        Arc::clone(&self.metadata)
    }

    fn may_expire(&self) -> bool {
        true
    }

    fn check_writable(&self) -> CoordinatorResult<()> {
        self.is_writable.get().then_some(()).ok_or(Unavailable::TooFewReplicas)
    }

    fn append(&self, batch: BytesMut) -> oneshot::Receiver<AppendOutcome> {
        let (sender, receiver) = oneshot::channel();
        let records = Batch::parse(&batch).unwrap().header().record_count;
        self.appends.borrow_mut().push_back((records.into(), sender));
        receiver
    }

    fn empty_state(&self) -> Option<Counter> {
        (self.end.get() == 0).then(Counter::default)
    }

    fn replay(&self) -> LocalBoxFuture<'_, Result<(Counter, Offset), String>> {
        let loaded = (Counter { count: self.end.get(), ..Counter::default() }, self.end.get());
        Box::pin(std::future::ready(
            self.is_readable.get().then_some(loaded).ok_or("corrupt".into()),
        ))
    }

    fn watch_commit(&self, end: Offset, wait: &Arc<FetchWait>) -> bool {
        self.commit_wait.replace(Some(Arc::clone(wait)));
        self.high_watermark.get() < end
    }
}

struct Fixture {
    runtime: Rc<CoordinatorRuntime<Counter>>,
    log: Rc<MemoryLog>,
    memory: MemoryBudget,
    actions: Rc<RefCell<Vec<(Term, i64)>>>,
}

impl Fixture {
    fn send(&self, request: Request) -> oneshot::Receiver<CoordinatorResult<i64>> {
        self.runtime.submit(request).unwrap()
    }

    fn count(&self) -> CoordinatorResult<i64> {
        self.runtime.read(|counter| counter.count)
    }

    async fn sleep(&self, time: Duration) {
        self.log.clock.sleep(time).await;
    }

    async fn run_tasks(&self) {
        self.sleep(Duration::from_millis(1)).await;
    }
}

/// Runs a test on a log that already has `end` records, none of them committed.
fn with_runtime(end: Offset, test: impl AsyncFnOnce(&Fixture)) {
    let simulation = Simulation::new(SimulationOptions::new(1));
    simulation.run(async {
        let world = simulation.world(simulation.add_host("broker"));
        let log = Rc::new(MemoryLog {
            clock: Arc::clone(&world.clock),
            metadata: Arc::new(State::new(&Settings::resolve(Properties::new()).unwrap())),
            end: Cell::new(end),
            high_watermark: Cell::new(0),
            appends: RefCell::default(),
            commit_wait: RefCell::default(),
            is_writable: Cell::new(true),
            is_readable: Cell::new(true),
        });
        let (memory, actions) = (MemoryBudget::new(1000), Rc::new(RefCell::new(Vec::new())));
        let started = Rc::clone(&actions);
        let on_action: ActionHandler<Counter> =
            Rc::new(move |term, count| started.borrow_mut().push((term, count)));
        let id = PartitionId { topic: TopicId::ZERO, index: 0 };
        let runtime = CoordinatorRuntime::start(
            Box::new(Rc::clone(&log)),
            &memory,
            &MemoryBudget::new(0),
            &on_action,
            id,
            &TaskSupervisor::new(&world),
        );
        test(&Fixture { runtime, log, memory, actions }).await;
    });
}

#[test]
fn replies_and_actions_wait_for_all_earlier_writes() {
    with_runtime(0, async |it| {
        assert_eq!(it.send(Request::Get).try_recv(), Ok(Ok(0)));
        let [mut first, mut read, mut second] =
            [Request::Increment, Request::Get, Request::Increment].map(|request| it.send(request));
        it.run_tasks().await;
        assert_eq!(
            (first.try_recv(), read.try_recv()),
            (Err(TryRecvError::Empty), Err(TryRecvError::Empty))
        );
        assert!(it.actions.borrow().is_empty());
        it.log.commit_next();
        it.run_tasks().await;
        assert_eq!((first.try_recv(), read.try_recv()), (Ok(Ok(1)), Ok(Ok(1))));
        assert_eq!((second.try_recv(), it.actions.borrow().len()), (Err(TryRecvError::Empty), 1));
    });
}

#[test]
fn failed_write_fails_all_requests_and_reloads_the_state() {
    with_runtime(0, async |it| {
        let committed = it.send(Request::Increment);
        it.log.commit_next();
        assert_eq!(committed.await, Ok(Ok(1)));
        let pending = [Request::Increment, Request::Get, Request::WaitFor(60 * SECOND)]
            .map(|request| it.send(request));
        assert_eq!(it.memory.used(), 20);
        it.log.fail_appends();
        for reply in pending {
            assert_eq!(reply.await, Ok(Err(Unavailable::NotCoordinator)));
        }
        assert_eq!(it.count(), Err(Unavailable::Loading));
        it.sleep(2 * RETRY_BACKOFF).await;
        assert_eq!((it.count(), it.memory.used()), (Ok(1), 10));
        let actions = it.actions.borrow();
        assert!(matches!(&actions[..], [(term, 1)] if !term.is_current()));
    });
}

#[test]
fn replayed_state_is_not_served_until_it_is_committed() {
    with_runtime(3, async |it| {
        it.sleep(60 * SECOND).await;
        assert_eq!(it.count(), Err(Unavailable::Loading));
        it.log.high_watermark.set(3);
        it.log.commit_wait.take().unwrap().wake();
        it.run_tasks().await;
        assert_eq!(it.count(), Ok(3));
    });
}

#[test]
fn unreadable_log_redirects_clients_and_is_retried() {
    with_runtime(3, async |it| {
        it.log.is_readable.set(false);
        it.log.high_watermark.set(3);
        assert!(it.runtime.is_first_load());
        it.run_tasks().await;
        assert_eq!(it.count(), Err(Unavailable::NotCoordinator));
        assert!(it.runtime.is_unreadable() && !it.runtime.is_first_load());
        it.log.is_readable.set(true);
        it.sleep(2 * RETRY_BACKOFF).await;
        assert_eq!(it.count(), Ok(3));
    });
}

#[test]
fn unwritable_log_rejects_requests_serves_reads_and_pauses_timers() {
    with_runtime(0, async |it| {
        let mut waiting = it.send(Request::WaitFor(10 * SECOND));
        it.log.is_writable.set(false);
        assert_eq!(it.runtime.submit(Request::Increment).err(), Some(Unavailable::TooFewReplicas));
        it.runtime.topics_deleted(&[("orders".into(), TopicId::ZERO)]);
        it.sleep(60 * SECOND).await;
        assert_eq!(it.runtime.read(|it| (it.count, it.deleted_topics)), Ok((0, 0)));
        it.log.is_writable.set(true);
        it.sleep(8 * SECOND).await;
        assert_eq!(it.runtime.read(|it| it.deleted_topics), Ok(1));
        assert_eq!(waiting.try_recv(), Err(TryRecvError::Empty));
        it.sleep(4 * SECOND).await;
        assert_eq!(waiting.try_recv(), Ok(Ok(0)));
    });
}

#[test]
fn closing_fails_pending_requests_and_frees_the_memory() {
    with_runtime(0, async |it| {
        let pending = it.send(Request::Increment);
        it.runtime.close();
        assert_eq!(pending.await, Ok(Err(Unavailable::NotCoordinator)));
        it.log.commit_next();
        it.sleep(2 * RETRY_BACKOFF).await;
        assert!(it.count().is_err() && it.actions.borrow().is_empty());
        assert_eq!(it.memory.used(), 0);
    });
}

#[test]
fn a_panic_in_a_step_reloads_the_state_after_the_earlier_writes() {
    with_runtime(0, async |fixture| {
        let mut earlier = fixture.send(Request::Increment);
        let failed = fixture.runtime.step(|counter, _, _| {
            counter.count = 100;
            panic!("the step is half done")
        });
        assert_eq!(failed.err(), Some(Unavailable::NotCoordinator));
        fixture.sleep(10 * SECOND).await;
        assert_eq!(fixture.count(), Err(Unavailable::NotCoordinator));
        fixture.log.commit_next();
        fixture.sleep(3 * SECOND).await;
        assert_eq!(earlier.try_recv(), Ok(Ok(1)));
        assert_eq!(fixture.count(), Ok(1));
    });
}

#[test]
fn timers_run_again_after_one_has_panicked() {
    with_runtime(0, async |fixture| {
        let mut first = fixture.send(Request::WaitFor(SECOND));
        fixture.runtime.read(|counter| counter.count = -1).unwrap();
        fixture.sleep(3 * SECOND).await;
        assert_eq!(first.try_recv(), Ok(Err(Unavailable::NotCoordinator)));
        let mut second = fixture.send(Request::WaitFor(SECOND));
        fixture.sleep(2 * SECOND).await;
        assert_eq!(second.try_recv(), Ok(Ok(0)));
    });
}
