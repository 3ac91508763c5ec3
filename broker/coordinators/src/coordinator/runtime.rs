//! Runs the state machine of one partition of an internal topic: loads it, appends its records, sends replies
//! once they are committed, and runs its timers.
//!
//! While the log cannot accept writes, requests that may change the state are rejected and timers are paused.
//! Reads are still served, unless the broker has lost its leader lease.
//!
//! A step is one call of the state machine, for a request or a timer. It changes the in-memory
//! state before its records are committed. If a write fails, all pending requests get
//! `NOT_COORDINATOR` and the state is reloaded from the log. It is also reloaded after a panic,
//! which may have left it half changed.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::memory::{MemoryBudget, Reservation};
use broker_replicas::partition::{AppendOutcome, FetchWait};
use bytes::BytesMut;
use engine::Token;
use engine::capacity::ReleaseSpare;
use engine::{Now, Offset, TopicId};
use futures_util::FutureExt;
use tokio::sync::{Notify, oneshot};
use wire::record::{BatchBuilder, Codec};
use world::TaskSupervisor;

use super::Unavailable;
use super::log::CoordinatorLog;
use super::state_machine::{CoordinatorShard, Effects};

/// The delay before retrying a log that could not be read or written.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
const MEMORY_WARNING_INTERVAL: Duration = Duration::from_secs(600);
/// How often an idle coordinator rereads its expiry interval.
const SETTINGS_INTERVAL: Duration = Duration::from_secs(30);

type CoordinatorResult<T> = Result<T, Unavailable>;

/// Starts an action, such as writing transaction markers, once its records are committed.
pub(super) type ActionHandler<S> = Rc<dyn Fn(Term, <S as CoordinatorShard>::Action)>;

/// The period from loading a partition's state until unloading it. An action must stop when its
/// term is no longer current, because the next load starts the action again.
#[derive(Clone)]
pub struct Term {
    pub partition: PartitionId,
    alive: Weak<()>,
}

impl Term {
    pub fn is_current(&self) -> bool {
        self.alive.strong_count() > 0
    }
}

/// The coordinator of one partition that this broker leads.
pub struct CoordinatorRuntime<S: CoordinatorShard> {
    id: PartitionId,
    log: Box<dyn CoordinatorLog<S>>,
    memory: MemoryBudget,
    retained_memory: MemoryBudget,
    on_action: ActionHandler<S>,
    /// The loaded state, or `None` while loading.
    active: RefCell<Option<Active<S>>>,
    load_state: Cell<LoadState>,
    /// The time at which the timers were paused because the log rejects writes.
    paused_since: Cell<Option<Duration>>,
    /// Deleted topics that the state machine has not processed yet.
    deleted_topics: RefCell<Vec<(Arc<str>, TopicId)>>,
    closed: Cell<bool>,
    /// Whether the state must not be used until it is reloaded.
    has_panicked: Cell<bool>,
    /// Wakes the timer task to recompute its deadline.
    wakeup: Notify,
    /// Wakes the task that sends the pending replies.
    replies_due: Notify,
}

/// The result of the last attempt to load the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LoadState {
    /// No attempt has completed yet.
    NotLoaded,
    Loaded,
    /// The last attempt failed.
    Failed,
}

/// The loaded state machine and its pending requests.
struct Active<S: CoordinatorShard> {
    state: S,
    /// The state's share of the memory budget.
    memory: Reservation,
    /// The state's share of the budget for [`CoordinatorShard::retained_bytes`].
    retained: Reservation,
    /// The earliest time at which to warn again that a memory budget is almost full.
    memory_warning_at: Duration,
    /// Keeps the [`Term`] current.
    alive: Rc<()>,
    next_token: u64,
    /// Requests that the state machine has not answered yet.
    waiters: BTreeMap<Token, oneshot::Sender<CoordinatorResult<S::Reply>>>,
    /// Replies in step order, each waiting for the append that it depends on.
    pending_replies: VecDeque<PendingReply>,
}

struct PendingReply {
    committed: Option<oneshot::Receiver<AppendOutcome>>,
    send: Box<dyn FnOnce(CoordinatorResult<()>)>,
}

impl<S: CoordinatorShard> CoordinatorRuntime<S> {
    pub(super) fn start(
        log: Box<dyn CoordinatorLog<S>>,
        memory: &MemoryBudget,
        retained_memory: &MemoryBudget,
        on_action: &ActionHandler<S>,
        id: PartitionId,
        supervisor: &TaskSupervisor,
    ) -> Rc<Self> {
        let runtime = Rc::new(Self {
            id,
            log,
            memory: memory.clone(),
            retained_memory: retained_memory.clone(),
            on_action: Rc::clone(on_action),
            active: RefCell::new(None),
            load_state: Cell::new(LoadState::NotLoaded),
            paused_since: Cell::new(None),
            deleted_topics: RefCell::default(),
            closed: Cell::new(false),
            has_panicked: Cell::new(false),
            wakeup: Notify::new(),
            replies_due: Notify::new(),
        });
        // Activate an empty log synchronously. A partition is opened by its first request, which
        // must not be rejected as loading.
        if let Some(state) = runtime.log.empty_state() {
            runtime.load_state.set(LoadState::Loaded);
            runtime.activate(state);
        }
        // Both catch the panics of the state machine, or one group could end every broker that has it.
        supervisor.spawn_essential("coordinator", Rc::clone(&runtime).run());
        supervisor.spawn_essential("coordinator-replies", Rc::clone(&runtime).send_replies());
        runtime
    }

    /// Whether the first attempt to load the log has not completed yet.
    pub(super) fn is_first_load(&self) -> bool {
        self.load_state.get() == LoadState::NotLoaded
    }

    /// Returns the error for requests that arrive while the state is not loaded.
    fn unavailable(&self) -> Unavailable {
        match self.load_state.get() {
            LoadState::NotLoaded | LoadState::Loaded => Unavailable::Loading,
            LoadState::Failed => Unavailable::NotCoordinator,
        }
    }

    /// Runs `work` on the loaded state.
    fn with_active<R>(
        &self,
        work: impl FnOnce(&mut Active<S>) -> CoordinatorResult<R>,
    ) -> CoordinatorResult<R> {
        let mut active = self.active.borrow_mut();
        let active = active.as_mut().ok_or_else(|| self.unavailable())?;
        self.catch_panic(|| work(active))?
    }

    /// Calls the state machine, unless it has panicked since it was loaded.
    fn catch_panic<R>(&self, call: impl FnOnce() -> R) -> CoordinatorResult<R> {
        if self.has_panicked.get() {
            return Err(Unavailable::NotCoordinator);
        }
        let Ok(result) = catch_unwind(AssertUnwindSafe(call)) else {
            self.on_panic();
            return Err(Unavailable::NotCoordinator);
        };
        Ok(result)
    }

    fn on_panic(&self) {
        let partition = format!("{}-{}", S::TOPIC, self.id.index);
        tracing::error!(%partition, "the {} coordinator has panicked, and reloads its log", S::NOUN);
        self.has_panicked.set(true);
        self.load_state.set(LoadState::Failed);
        self.wakeup.notify_one();
    }

    /// Checks that the log accepts writes, and pauses the timers if it does not.
    fn check_writable_or_pause(&self) -> CoordinatorResult<()> {
        self.log.check_writable().inspect_err(|_| self.pause_timers(self.log.now()))
    }

    /// Pauses timers because a request was rejected for an unwritable log.
    pub(super) fn pause_timers(&self, now: Now) {
        if self.paused_since.get().is_none() {
            self.paused_since.set(Some(now.tick));
            // Wake the timer task, which checks when the log accepts writes again.
            self.wakeup.notify_one();
        }
    }

    /// Extends all timers by the length of the pause. Must precede the next step.
    fn resume_timers(&self, state: &mut S, now: Now) {
        if let Some(since) = self.paused_since.take() {
            state.on_resumed(now.tick.saturating_sub(since), now);
        }
    }

    /// Submits a request, and returns the receiver for its reply.
    pub fn submit(
        &self,
        request: S::Request,
    ) -> CoordinatorResult<oneshot::Receiver<CoordinatorResult<S::Reply>>> {
        self.step(|state, token, now| state.on_request(token, request, now))
    }

    /// Runs a step that may write records. The step is given a [`Token`] that identifies this
    /// request. The returned receiver gets the reply to that token.
    pub fn step(
        &self,
        step: impl FnOnce(&mut S, Token, Now) -> Effects<S>,
    ) -> CoordinatorResult<oneshot::Receiver<CoordinatorResult<S::Reply>>> {
        self.with_active(|active| {
            self.check_writable_or_pause()?;
            let now = self.log.now();
            active.state.on_metadata(&self.log.metadata());
            self.resume_timers(&mut active.state, now);
            let token = Token(active.next_token);
            active.next_token += 1;
            let (reply_tx, reply_rx) = oneshot::channel();
            active.waiters.insert(token, reply_tx);
            self.warn_if_memory_is_low(active, now);
            active
                .state
                .on_retained_memory(self.retained_memory.used(), self.retained_memory.total());
            let effects = step(&mut active.state, token, now);
            self.execute(active, effects);
            Ok(reply_rx)
        })
    }

    /// Applies a transaction marker to the state and appends it. Completes once it is committed.
    pub(crate) fn append_marker(
        &self,
        marker: BytesMut,
        apply: impl FnOnce(&mut S),
    ) -> CoordinatorResult<oneshot::Receiver<CoordinatorResult<()>>> {
        self.with_active(|active| {
            self.check_writable_or_pause()?;
            apply(&mut active.state);
            let committed = self.log.append(marker);
            let (sender, receiver) = oneshot::channel();
            let send = Box::new(move |result| {
                let _ = sender.send(result);
            });
            self.queue_reply(active, Some(committed), send);
            Ok(receiver)
        })
    }

    /// Runs an operation that writes no records and so needs no commit, such as a read or a heartbeat.
    pub fn read<R>(&self, operation: impl FnOnce(&mut S) -> R) -> CoordinatorResult<R> {
        self.with_active(|active| {
            let previous_deadline = active.state.deadline();
            active.state.on_metadata(&self.log.metadata());
            let result = operation(&mut active.state);
            if active.state.deadline() != previous_deadline {
                self.wakeup.notify_one();
            }
            Ok(result)
        })
    }

    /// Completes at once if `is_stable` holds, and otherwise when all pending writes are committed.
    pub fn wait_until_stable(
        &self,
        is_stable: impl FnOnce(&S) -> bool,
    ) -> CoordinatorResult<oneshot::Receiver<CoordinatorResult<()>>> {
        self.with_active(|active| {
            let (reply_tx, reply_rx) = oneshot::channel();
            let send: Box<dyn FnOnce(CoordinatorResult<()>)> =
                Box::new(move |committed: CoordinatorResult<()>| {
                    // The caller may have stopped waiting.
                    let _ = reply_tx.send(committed);
                });
            if is_stable(&active.state) {
                send(Ok(()));
            } else {
                self.queue_reply(active, None, send);
            }
            Ok(reply_rx)
        })
    }

    /// Queues deleted topics until the log accepts writes.
    pub(super) fn topics_deleted(&self, topics: &[(Arc<str>, TopicId)]) {
        self.deleted_topics.borrow_mut().extend_from_slice(topics);
        if let Some(active) = &mut *self.active.borrow_mut() {
            // The offsets of a deleted or undeleted topic become due for a move.
            let _ = self.catch_panic(|| active.state.on_metadata(&self.log.metadata()));
        }
        self.wakeup.notify_one();
    }

    pub(super) fn close(&self) {
        self.closed.set(true);
        self.unload();
        self.wakeup.notify_one();
        self.replies_due.notify_one();
    }

    fn warn_if_memory_is_low(&self, active: &mut Active<S>, now: Now) {
        let budgets = [&self.memory, &self.retained_memory];
        let low = budgets.into_iter().find(|it| it.total() > 0 && it.used() >= it.total() / 4 * 3);
        if let Some(budget) = low
            && now.tick >= active.memory_warning_at
        {
            active.memory_warning_at = now.after(MEMORY_WARNING_INTERVAL);
            tracing::warn!(
                used = budget.used(),
                limit = budget.total(),
                "the {} coordinator's memory is almost full, and new state is refused; hint: run `klamm doctor`",
                S::NOUN
            );
        }
    }

    /// Appends the records as one batch, and queues the replies until it is committed.
    fn execute(&self, active: &mut Active<S>, effects: Effects<S>) {
        active.memory.resize(active.state.memory_bytes());
        active.retained.resize(active.state.retained_bytes());
        let Effects { records, replies, mut actions, producer } = effects;
        actions.extend(active.state.take_actions());
        let committed = (!records.is_empty()).then(|| {
            let mut batch = BatchBuilder::new(Codec::None);
            if let Some(producer) = producer {
                batch = batch.producer(producer.id, producer.epoch, -1);
                batch.transactional = true;
            }
            let timestamp = self.log.now().wall_ms;
            for record in records {
                batch.push(&S::encode(record, timestamp));
            }
            self.log.append(batch.finish())
        });
        if committed.is_some() || !replies.is_empty() || !actions.is_empty() {
            let term = Term { partition: self.id, alive: Rc::downgrade(&active.alive) };
            let on_action = Rc::clone(&self.on_action);
            let replies: Vec<_> = replies
                .into_iter()
                .filter_map(|(token, reply)| Some((active.waiters.remove(&token)?, reply)))
                .collect();
            let send = Box::new(move |committed: CoordinatorResult<()>| {
                for (reply_tx, reply) in replies {
                    // The caller may have stopped waiting.
                    let _ = reply_tx.send(committed.map(|()| reply));
                }
                if committed.is_ok() {
                    for action in actions {
                        on_action(term.clone(), action);
                    }
                }
            });
            self.queue_reply(active, committed, send);
        }
        self.wakeup.notify_one();
    }

    /// Queues a reply behind the pending appends, or sends it immediately if there are none.
    fn queue_reply(
        &self,
        active: &mut Active<S>,
        committed: Option<oneshot::Receiver<AppendOutcome>>,
        send: Box<dyn FnOnce(CoordinatorResult<()>)>,
    ) {
        if committed.is_none() && active.pending_replies.is_empty() {
            send(Ok(()));
            return;
        }
        active.pending_replies.push_back(PendingReply { committed, send });
        self.replies_due.notify_one();
    }

    /// Sends the queued replies in order, each once its append is committed.
    async fn send_replies(self: Rc<Self>) {
        while !self.closed.get() {
            let next = self
                .active
                .borrow_mut()
                .as_mut()
                .and_then(|active| Some(active.pending_replies.front_mut()?.committed.take()));
            let Some(committed) = next else {
                self.replies_due.notified().await;
                continue;
            };
            let has_records = committed.is_some();
            let outcome = match committed {
                None => Ok(()),
                Some(reply_rx) => match reply_rx.await {
                    Ok(Ok(_)) => Ok(()),
                    Ok(Err(error)) => Err(error.to_string()),
                    Err(_) => Err("the partition is no longer on this broker".to_owned()),
                },
            };
            match outcome {
                Ok(()) => {
                    let pending = self.active.borrow_mut().as_mut().and_then(|active| {
                        if has_records {
                            let _ = self.catch_panic(|| active.state.on_committed());
                        }
                        active.pending_replies.release_spare();
                        active.pending_replies.pop_front()
                    });
                    if let Some(pending) = pending
                        && catch_unwind(AssertUnwindSafe(|| (pending.send)(Ok(())))).is_err()
                    {
                        self.on_panic();
                    }
                }
                Err(error) => {
                    let partition = format!("{}-{}", S::TOPIC, self.id.index);
                    tracing::error!(%partition, error, "cannot write {} state", S::NOUN);
                    self.unload();
                    self.wakeup.notify_one();
                }
            }
        }
    }

    /// Drops the state and fails all pending requests.
    fn unload(&self) {
        let Some(active) = self.active.borrow_mut().take() else { return };
        for pending in active.pending_replies {
            (pending.send)(Err(Unavailable::NotCoordinator));
        }
        for reply_tx in active.waiters.into_values() {
            let _ = reply_tx.send(Err(Unavailable::NotCoordinator));
        }
    }

    /// Loads the state and runs its timers. Starts over after a failure.
    async fn run(self: Rc<Self>) {
        while !self.closed.get() {
            if AssertUnwindSafe(self.serve()).catch_unwind().await.is_err() {
                self.on_panic();
            }
            if self.has_panicked.get() {
                // The next replay must see the appends that are under way.
                while self.has_pending_replies() {
                    self.log.clock().sleep(RETRY_BACKOFF).await;
                }
                self.unload();
                self.has_panicked.set(false);
            }
            self.log.clock().sleep(RETRY_BACKOFF).await;
        }
    }

    fn has_pending_replies(&self) -> bool {
        self.active.borrow().as_ref().is_some_and(|active| !active.pending_replies.is_empty())
    }

    /// Returns when the state cannot be loaded, or can no longer be used.
    async fn serve(self: &Rc<Self>) {
        let is_active = self.active.borrow().is_some();
        let loaded = if is_active { Ok(()) } else { self.load().await };
        match loaded {
            Ok(()) if self.closed.get() => {}
            Ok(()) => self.run_timers().await,
            Err(error) => {
                let partition = format!("{}-{}", S::TOPIC, self.id.index);
                tracing::error!(%partition, error, "cannot load {}s", S::NOUN);
            }
        }
    }

    /// Replays the log and starts serving.
    async fn load(self: &Rc<Self>) -> Result<(), String> {
        let loaded = self.log.replay().await;
        self.load_state.set(if loaded.is_ok() { LoadState::Loaded } else { LoadState::Failed });
        let (state, end) = loaded?;
        self.wait_until_committed(end).await;
        self.activate(state);
        Ok(())
    }

    fn activate(self: &Rc<Self>, mut state: S) {
        state.on_metadata(&self.log.metadata());
        let effects = state.on_loaded(self.log.now());
        let mut active = Active {
            state,
            memory: self.memory.reserve(0),
            retained: self.retained_memory.reserve(0),
            memory_warning_at: Duration::ZERO,
            alive: Rc::new(()),
            next_token: 0,
            waiters: BTreeMap::new(),
            pending_replies: VecDeque::new(),
        };
        self.execute(&mut active, effects);
        if !self.closed.get() {
            *self.active.borrow_mut() = Some(active);
            self.replies_due.notify_one();
        }
    }

    /// Whether the last attempt to read the log failed.
    pub(super) fn is_unreadable(&self) -> bool {
        self.load_state.get() == LoadState::Failed
    }

    /// Waits for the high watermark, because replayed records may be lost until they are committed.
    async fn wait_until_committed(&self, end: Offset) {
        while !self.closed.get() {
            let wait = FetchWait::new(1);
            if !self.log.watch_commit(end, &wait) {
                return;
            }
            tokio::select! {
                biased;
                () = self.wakeup.notified() => {}
                () = wait.ready() => {}
            }
        }
    }

    /// Runs timers, expiry and topic deletions until the state is dropped.
    async fn run_timers(self: &Rc<Self>) {
        let clock = self.log.clock();
        let expiry_interval = || S::expiry_interval(&self.log.metadata().settings.broker);
        let mut expire_at = self.log.now().after(expiry_interval());
        while !self.has_panicked.get() {
            let deadline = match &*self.active.borrow() {
                Some(active) => active.state.deadline(),
                None => return,
            };
            // The interval may have been lowered.
            expire_at = expire_at.min(self.log.now().after(expiry_interval()));
            let wake_at = deadline.map_or(expire_at, |deadline| deadline.min(expire_at));
            clock
                .timeout_at(
                    wake_at.min(self.log.now().after(SETTINGS_INTERVAL)),
                    self.wakeup.notified(),
                )
                .await;
            let now = self.log.now();
            let is_due = now.tick >= wake_at || !self.deleted_topics.borrow().is_empty();
            if !is_due && self.paused_since.get().is_none() {
                continue;
            }
            if self.check_writable_or_pause().is_err() {
                clock.sleep(RETRY_BACKOFF).await;
                self.wakeup.notify_one();
                continue;
            }
            let mut active = self.active.borrow_mut();
            if self.has_panicked.get() {
                return;
            }
            let Some(active) = active.as_mut() else { return };
            active.state.on_metadata(&self.log.metadata());
            self.resume_timers(&mut active.state, now);
            let deleted_topics = self.deleted_topics.take();
            let mut more = !deleted_topics.is_empty();
            while more {
                let (effects, has_more) = active.state.on_topics_deleted(&deleted_topics);
                self.execute(active, effects);
                more = has_more;
            }
            if active.state.deadline().is_some_and(|deadline| deadline <= now.tick) {
                let effects = active.state.on_tick(now);
                self.execute(active, effects);
            }
            if expire_at <= now.tick && !self.log.may_expire() {
                expire_at = now.after(expiry_interval());
            } else if expire_at <= now.tick {
                let (effects, more) = active.state.remove_expired(now);
                self.execute(active, effects);
                expire_at = if more { now.tick } else { now.after(expiry_interval()) };
            }
        }
    }
}

#[cfg(test)]
#[path = "runtime_test.rs"]
mod tests;
