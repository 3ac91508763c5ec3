//! Carries out what [`Groups`] decides: appends its records, releases its replies when they are
//! committed, lets its time pass.
//!
//! What could not be written is not begun, so nothing has to be undone: while too few replicas of the log are in sync,
//! whatever may change a group is refused and the groups' time stands still, but heartbeats and committed offsets are
//! answered. Time stands still as well while this broker may not lead, which refuses everybody.
//!
//! Memory runs ahead of the log between a step and its commit. If a write fails all the same, everything that was
//! not released is answered `NOT_COORDINATOR`, and the groups are loaded again from the log.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use engine::group::{Effects, Groups, OffsetsWanted, Reply, Request, Token};
use engine::log::admit::Origin;
use engine::metadata::CONSUMER_OFFSETS;
use engine::{Now, Offset, TopicId};
use tokio::sync::{Notify, oneshot};
use wire::record::{BatchBuilder, Codec};
use world::tasks::spawn_local;

use super::{Unavailable, load};
use crate::ids::PartitionId;
use crate::memory::{Allowance, Held};
use crate::partition::{Acks, AppendOutcome, FetchWait, Refused};
use crate::replica_manager::ReplicaManager;
use crate::tier::Tiers;

/// Pause before a log that could not be read or written is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

type Told<T> = Result<T, Unavailable>;

/// The groups of one partition of `__consumer_offsets`.
pub(crate) struct Host {
    id: PartitionId,
    replicas: Weak<ReplicaManager>,
    tiers: Arc<Tiers>,
    memory: Allowance,
    /// `None` while loading.
    active: RefCell<Option<Active>>,
    log: Cell<Log>,
    /// Since when somebody was refused because nothing can be written: time stands still.
    refused_since: Cell<Option<Duration>>,
    /// Topics that were deleted, and whose offsets are yet to go.
    deleted: RefCell<Vec<(Arc<str>, TopicId)>>,
    closed: Cell<bool>,
    /// A reply may be due, or time may have to pass earlier than was thought.
    stirred: Notify,
    releases_due: Notify,
}

/// What became of reading the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Log {
    /// Nobody has tried yet.
    Unread,
    Read,
    /// The last attempt has failed.
    Unreadable,
}

struct Active {
    groups: Groups,
    /// What members have of the memory.
    held: Held,
    next_token: u64,
    /// Requests whose replies the groups owe.
    open: BTreeMap<Token, oneshot::Sender<Told<Reply>>>,
    /// Replies in the order of the steps, each behind the append that it rests on.
    releases: VecDeque<Release>,
}

struct Release {
    committed: Option<oneshot::Receiver<AppendOutcome>>,
    send: Box<dyn FnOnce(Told<()>)>,
}

impl Host {
    pub(super) fn start(
        replicas: &Rc<ReplicaManager>,
        tiers: &Arc<Tiers>,
        memory: &Allowance,
        id: PartitionId,
    ) -> Rc<Self> {
        let host = Rc::new(Self {
            id,
            replicas: Rc::downgrade(replicas),
            tiers: Arc::clone(tiers),
            memory: memory.clone(),
            active: RefCell::new(None),
            log: Cell::new(Log::Unread),
            refused_since: Cell::new(None),
            deleted: RefCell::default(),
            closed: Cell::new(false),
            stirred: Notify::new(),
            releases_due: Notify::new(),
        });
        // Partitions are opened by their first request, which must not be refused for that.
        if let Some(groups) = load::empty(replicas, id) {
            host.log.set(Log::Read);
            host.activate(replicas, groups);
        }
        spawn_local(Rc::clone(&host).live());
        spawn_local(Rc::clone(&host).release());
        host
    }

    /// Whether it is about to read its log for the first time.
    pub(super) fn is_beginning(&self) -> bool {
        self.log.get() == Log::Unread
    }

    /// Why it cannot be asked while it is not active.
    fn unavailable(&self) -> Unavailable {
        match self.log.get() {
            Log::Unread | Log::Read => Unavailable::Loading,
            Log::Unreadable => Unavailable::NotCoordinator,
        }
    }

    /// Whether the log would take records now.
    fn check_log(&self, replicas: &Rc<ReplicaManager>) -> Told<()> {
        let taken = replicas.takes_batches(self.id, Origin::Coordinator, Acks::All);
        if taken.is_err() {
            self.stand_still(replicas.now());
        }
        taken.map_err(|refused| match refused {
            Refused::NotEnoughReplicas { .. } => Unavailable::TooFewReplicas,
            Refused::Append(_)
            | Refused::Missing(_)
            | Refused::StorageLimit { .. }
            | Refused::Copy => Unavailable::NotCoordinator,
        })
    }

    /// Somebody is refused because nothing can be written: from the first one on time does not count.
    pub(super) fn stand_still(&self, now: Now) {
        if self.refused_since.get().is_none() {
            self.refused_since.set(Some(now.tick));
            // Whoever lets time pass has to see when that ends.
            self.stirred.notify_one();
        }
    }

    /// The log takes records: before anything else happens, all that is due is put off by the time that did not count.
    fn go_on(&self, groups: &mut Groups, now: Now) {
        if let Some(since) = self.refused_since.take() {
            groups.put_off(now.tick.saturating_sub(since), now);
        }
    }

    /// Takes a request; the answer comes through the channel.
    pub(crate) fn ask(&self, request: Request) -> Told<oneshot::Receiver<Told<Reply>>> {
        let replicas = self.replicas.upgrade().ok_or(Unavailable::NotCoordinator)?;
        let mut active = self.active.borrow_mut();
        let active = active.as_mut().ok_or_else(|| self.unavailable())?;
        self.check_log(&replicas)?;
        let now = replicas.now();
        self.go_on(&mut active.groups, now);
        let token = Token(active.next_token);
        active.next_token += 1;
        let (tell, told) = oneshot::channel();
        active.open.insert(token, tell);
        let effects = active.groups.step(token, request, now);
        self.carry_out(&replicas, active, effects);
        Ok(told)
    }

    /// What is answered at once, because nothing of it is written.
    pub(crate) fn look<R>(&self, look: impl FnOnce(&mut Groups) -> R) -> Told<R> {
        let mut active = self.active.borrow_mut();
        let active = active.as_mut().ok_or_else(|| self.unavailable())?;
        let before = active.groups.next_deadline();
        let seen = look(&mut active.groups);
        if active.groups.next_deadline() != before {
            self.stirred.notify_one();
        }
        Ok(seen)
    }

    /// Tells through the channel when none of these offsets is on its way any more.
    pub(crate) fn settle(
        &self,
        group: &str,
        wanted: &OffsetsWanted,
    ) -> Told<oneshot::Receiver<Told<()>>> {
        let mut active = self.active.borrow_mut();
        let active = active.as_mut().ok_or_else(|| self.unavailable())?;
        let (tell, told) = oneshot::channel();
        let send: Box<dyn FnOnce(Told<()>)> = Box::new(move |committed: Told<()>| {
            // The asker may have gone.
            let _ = tell.send(committed);
        });
        if active.groups.is_stable(group, wanted) {
            send(Ok(()));
        } else {
            self.queue(active, None, send);
        }
        Ok(told)
    }

    /// Has offsets of these topics go, as soon as that can be written.
    pub(super) fn topics_deleted(&self, topics: &[(Arc<str>, TopicId)]) {
        self.deleted.borrow_mut().extend_from_slice(topics);
        self.stirred.notify_one();
    }

    pub(super) fn close(&self) {
        self.closed.set(true);
        self.abandon();
        self.stirred.notify_one();
        self.releases_due.notify_one();
    }

    /// Appends the records as one batch, and queues the replies behind it.
    fn carry_out(&self, replicas: &Rc<ReplicaManager>, active: &mut Active, effects: Effects) {
        active.held.keep(active.groups.member_bytes());
        let Effects { records, replies } = effects;
        let committed = (!records.is_empty()).then(|| {
            let mut batch = BatchBuilder::new(Codec::None);
            let timestamp = replicas.now().wall_ms;
            for record in records {
                batch.push(&record.into_record(timestamp));
            }
            let (tell, told) = oneshot::channel();
            replicas.append(self.id, batch.finish(), Origin::Coordinator, Acks::All, tell);
            told
        });
        if committed.is_some() || !replies.is_empty() {
            let replies: Vec<_> = replies
                .into_iter()
                .filter_map(|(token, reply)| Some((active.open.remove(&token)?, reply)))
                .collect();
            let send = Box::new(move |committed: Told<()>| {
                for (tell, reply) in replies {
                    // The asker may have gone.
                    let _ = tell.send(committed.map(|()| reply));
                }
            });
            self.queue(active, committed, send);
        }
        self.stirred.notify_one();
    }

    /// At once if nothing has to be waited for.
    fn queue(
        &self,
        active: &mut Active,
        committed: Option<oneshot::Receiver<AppendOutcome>>,
        send: Box<dyn FnOnce(Told<()>)>,
    ) {
        if committed.is_none() && active.releases.is_empty() {
            send(Ok(()));
            return;
        }
        active.releases.push_back(Release { committed, send });
        self.releases_due.notify_one();
    }

    /// Sends replies in order, each when what it rests on is committed.
    async fn release(self: Rc<Self>) {
        while !self.closed.get() {
            let next = self
                .active
                .borrow_mut()
                .as_mut()
                .and_then(|active| Some(active.releases.front_mut()?.committed.take()));
            let Some(committed) = next else {
                self.releases_due.notified().await;
                continue;
            };
            let has_records = committed.is_some();
            let outcome = match committed {
                None => Ok(()),
                Some(told) => match told.await {
                    Ok(Ok(_)) => Ok(()),
                    Ok(Err(error)) => Err(error.to_string()),
                    Err(_) => Err("the partition is no longer on this broker".to_owned()),
                },
            };
            match outcome {
                Ok(()) => {
                    let release = self.active.borrow_mut().as_mut().and_then(|active| {
                        if has_records {
                            active.groups.committed();
                        }
                        active.releases.pop_front()
                    });
                    if let Some(release) = release {
                        (release.send)(Ok(()));
                    }
                }
                Err(error) => {
                    let partition = format!("{CONSUMER_OFFSETS}-{}", self.id.index);
                    tracing::error!(%partition, error, "cannot write group state");
                    self.abandon();
                    self.stirred.notify_one();
                }
            }
        }
    }

    /// Memory is ahead of the log, or the broker stops: everybody who waits is sent away.
    fn abandon(&self) {
        let Some(active) = self.active.borrow_mut().take() else { return };
        for release in active.releases {
            (release.send)(Err(Unavailable::NotCoordinator));
        }
        for tell in active.open.into_values() {
            let _ = tell.send(Err(Unavailable::NotCoordinator));
        }
    }

    /// Loads, then lets time pass; again after a failure.
    async fn live(self: Rc<Self>) {
        while !self.closed.get() {
            let Some(replicas) = self.replicas.upgrade() else { return };
            let is_active = self.active.borrow().is_some();
            let loaded = if is_active { Ok(()) } else { self.load(&replicas).await };
            match loaded {
                Ok(()) if self.closed.get() => return,
                Ok(()) => self.pass_time(&replicas).await,
                Err(error) => {
                    let partition = format!("{CONSUMER_OFFSETS}-{}", self.id.index);
                    tracing::error!(%partition, error, "cannot load groups");
                }
            }
            replicas.node.world.clock.sleep(RETRY_PAUSE).await;
        }
    }

    /// Replays the log and starts serving its groups.
    async fn load(self: &Rc<Self>, replicas: &Rc<ReplicaManager>) -> Result<(), String> {
        let loaded = load::groups(replicas, &self.tiers, self.id).await;
        self.log.set(if loaded.is_ok() { Log::Read } else { Log::Unreadable });
        let (groups, end) = loaded?;
        self.until_committed(replicas, end).await;
        self.activate(replicas, groups);
        Ok(())
    }

    fn activate(self: &Rc<Self>, replicas: &Rc<ReplicaManager>, mut groups: Groups) {
        let effects = groups.loaded(replicas.now());
        let mut active = Active {
            groups,
            held: self.memory.hold(0),
            next_token: 0,
            open: BTreeMap::new(),
            releases: VecDeque::new(),
        };
        self.carry_out(replicas, &mut active, effects);
        if !self.closed.get() {
            *self.active.borrow_mut() = Some(active);
            self.releases_due.notify_one();
        }
    }

    /// Whether the last attempt to read the log failed.
    pub(super) fn is_unreadable(&self) -> bool {
        self.log.get() == Log::Unreadable
    }

    /// What was read from the log may be lost until it is committed, and so is told to nobody before.
    async fn until_committed(&self, replicas: &Rc<ReplicaManager>, end: Offset) {
        while !self.closed.get() {
            let wait = FetchWait::new(1);
            {
                // A partition that is gone is another's, who closes this.
                let Ok(partition) = replicas.partition(self.id) else { return };
                let mut partition = partition.borrow_mut();
                if partition.log.state().high_watermark() >= end {
                    return;
                }
                partition.readers.watch(&wait);
            }
            tokio::select! {
                biased;
                () = self.stirred.notified() => {}
                () = wait.ready() => {}
            }
        }
    }

    /// Ticks, expires and forgets until the groups are abandoned; not while the log takes nothing.
    async fn pass_time(self: &Rc<Self>, replicas: &Rc<ReplicaManager>) {
        let clock = &replicas.node.world.clock;
        let mut expire_at = replicas.now().after(expiry_interval(replicas));
        loop {
            let deadline = match &*self.active.borrow() {
                Some(active) => active.groups.next_deadline(),
                None => return,
            };
            let wake_at = deadline.map_or(expire_at, |deadline| deadline.min(expire_at));
            tokio::select! {
                biased;
                () = self.stirred.notified() => {}
                () = clock.sleep_until(wake_at) => {}
            }
            let now = replicas.now();
            let is_due = now.tick >= wake_at || !self.deleted.borrow().is_empty();
            if !is_due && self.refused_since.get().is_none() {
                continue;
            }
            if self.check_log(replicas).is_err() {
                clock.sleep(RETRY_PAUSE).await;
                self.stirred.notify_one();
                continue;
            }
            let mut active = self.active.borrow_mut();
            let Some(active) = active.as_mut() else { return };
            self.go_on(&mut active.groups, now);
            let deleted = self.deleted.take();
            let mut more = !deleted.is_empty();
            while more {
                let (effects, rest) = active.groups.topics_deleted(&deleted);
                self.carry_out(replicas, active, effects);
                more = rest;
            }
            if active.groups.next_deadline().is_some_and(|deadline| deadline <= now.tick) {
                let effects = active.groups.tick(now);
                self.carry_out(replicas, active, effects);
            }
            if expire_at <= now.tick {
                let (effects, more) = active.groups.expire(now);
                self.carry_out(replicas, active, effects);
                expire_at = if more { now.tick } else { now.after(expiry_interval(replicas)) };
            }
        }
    }
}

fn expiry_interval(replicas: &ReplicaManager) -> Duration {
    let state = replicas.node.state();
    Duration::from_millis(
        state.settings.broker.offsets_retention_check_interval_ms.unsigned_abs().max(1),
    )
}
