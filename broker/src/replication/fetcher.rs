//! The loop of one fetcher: ask the leader, append what it sends, ask again.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::time::Duration;

use engine::metadata::is_internal;
use engine::session::Wanted;
use wire::fetch::request::ReplicaState;
use wire::{FetchRequest, FetchResponse};
use world::tasks::{Turns, spawn_local};

use super::session::{Session, id};
use crate::ids::PartitionId;
use crate::partition::{Copied, Counts, FetcherKey, PartitionRef, flush_all, flushed};
use crate::peer::Purpose;
use crate::replica_manager::{ReplicaManager, WRITES_AT_ONCE, checkpoints_written, truncate_logs};
use crate::tier::{RemoteLogManager, begin_behind};

/// A leader that takes so much longer than it was told to wait is gone, or cut off.
const TIMEOUT: Duration = Duration::from_secs(2);
/// So much is asked for over any link.
const PORTION_MIN: i32 = 64 << 10;
/// Pauses after a failure: doubled each time, up to the longest.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long an interrupted Fetch may take before its connection is replaced. Older leaders ignore the interruption.
const INTERRUPT_TIMEOUT: Duration = Duration::from_millis(100);

/// Copies the partitions of one fetcher.
pub(super) struct Fetcher {
    key: FetcherKey,
    replicas: Weak<ReplicaManager>,
    remote_log: Rc<RemoteLogManager>,
    followed: RefCell<BTreeMap<PartitionId, PartitionRef>>,
    /// Those of which other things may be wanted than the leader was told: thousands are idle, and cost
    /// nothing.
    touched: RefCell<BTreeSet<PartitionId>>,
    /// Those of which no records are asked for now, and will be: at a monotonic time, if it is known.
    paused: RefCell<BTreeMap<PartitionId, Option<Duration>>>,
    /// Counts changes of `followed`.
    generation: Cell<u64>,
    /// How many bytes come in time, as far as is known.
    portion: Cell<i32>,
    /// `followed` or `touched` has changed.
    changed: tokio::sync::Notify,
    stopped: Cell<bool>,
}

/// Why a connection is not used on.
enum Left {
    /// Other partitions are to be copied: the leader may keep a Fetch that names the old ones for long.
    Changed,
    Failed(client::Error),
    /// The leader's address is not known, or the broker stops.
    Nowhere,
}

fn wait(request: &FetchRequest) -> Duration {
    Duration::from_millis(u64::from(request.max_wait_ms.unsigned_abs()))
}

/// How many bytes to ask for after so many: half as many if no answer came in time, more if one was that large and came
/// early. Over a slow link, or one that many share, an answer as large as is allowed would never be there in time.
fn next_portion(asked: i32, answer: Option<(usize, Duration)>) -> i32 {
    let is_full = |bytes: usize| i32::try_from(bytes).map_or(true, |bytes| bytes >= asked / 2);
    let next = match answer {
        None => asked / 2,
        Some((bytes, took)) if took < TIMEOUT / 2 && is_full(bytes) => asked.saturating_mul(2),
        Some(_) => asked,
    };
    next.max(PORTION_MIN)
}

fn bytes_in(answer: &FetchResponse) -> usize {
    let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.filter_map(|data| data.records.as_ref()).map(wire::Records::len).sum()
}

impl Fetcher {
    pub(super) fn start(
        replicas: &Rc<ReplicaManager>,
        remote_log: &Rc<RemoteLogManager>,
        key: FetcherKey,
    ) -> Rc<Self> {
        let fetcher = Rc::new(Self {
            key,
            replicas: Rc::downgrade(replicas),
            remote_log: Rc::clone(remote_log),
            followed: RefCell::default(),
            touched: RefCell::default(),
            paused: RefCell::default(),
            generation: Cell::new(0),
            portion: Cell::new(i32::MAX),
            changed: tokio::sync::Notify::new(),
            stopped: Cell::new(false),
        });
        spawn_local(Rc::clone(&fetcher).run());
        fetcher
    }

    pub(super) fn add(&self, id: PartitionId, partition: PartitionRef) {
        self.followed.borrow_mut().insert(id, partition);
        self.ask_anew(id);
    }

    pub(super) fn remove(&self, id: PartitionId) {
        self.followed.borrow_mut().remove(&id);
        self.ask_anew(id);
    }

    /// Does not wait for the answer to a Fetch that the leader may keep for long.
    pub(super) fn ask_anew(&self, id: PartitionId) {
        self.touch(id);
        self.change();
    }

    /// The partition may have another leader epoch.
    pub(super) fn touch(&self, id: PartitionId) {
        self.touched.borrow_mut().insert(id);
        self.changed.notify_one();
    }

    pub(super) fn stop(&self) {
        self.stopped.set(true);
        self.followed.borrow_mut().clear();
        self.change();
    }

    fn change(&self) {
        self.generation.set(self.generation.get() + 1);
        self.changed.notify_one();
    }

    async fn run(self: Rc<Self>) {
        let mut pause = PAUSE_MIN;
        while !self.stopped.get() {
            if self.followed.borrow().is_empty() {
                self.changed.notified().await;
                continue;
            }
            let Some(replicas) = self.replicas.upgrade() else { return };
            match self.copy(&replicas, &mut pause).await {
                Left::Changed => {}
                Left::Failed(error) => {
                    tracing::debug!(
                        leader = self.key.leader.0,
                        %error,
                        "cannot fetch from the leader; retrying"
                    );
                    replicas.node.world.clock.sleep(pause).await;
                    pause = (pause * 2).min(PAUSE_MAX);
                }
                Left::Nowhere => replicas.node.world.clock.sleep(PAUSE_MAX).await,
            }
        }
    }

    /// Copies over one connection until it has to be left.
    async fn copy(&self, replicas: &Rc<ReplicaManager>, pause: &mut Duration) -> Left {
        let Some((host, port)) = replicas.node.address_of(self.key.leader) else {
            return Left::Nowhere;
        };
        let connection = match replicas.node.peers.connect(&host, port, Purpose::Replication).await
        {
            Ok(connection) => connection,
            Err(error) => return Left::Failed(error),
        };
        let mut session = Session::default();

        loop {
            if self.stopped.get() || self.followed.borrow().is_empty() || connection.is_expiring() {
                return Left::Changed;
            }
            self.flush_what_counts(replicas, session.is_new()).await;
            // What was added or taken until now is told by this Fetch.
            let generation = self.generation.get();
            let Some(request) = self.request(replicas, &mut session) else {
                // Each partition was refused or is throttled for a while, waits to be cut, or there is no room for it.
                self.until_wanted(replicas).await;
                continue;
            };
            let asked_at = replicas.node.now().tick;
            let answer = tokio::select! {
                biased;
                answer = connection.ask(&request, TIMEOUT + wait(&request)) => answer,
                () = self.interrupt(replicas, generation, &connection) => return Left::Changed,
            };
            let answer = match answer {
                Ok(answer) => answer,
                Err(error) => {
                    if matches!(error, client::Error::TimedOut { .. }) {
                        self.portion.set(next_portion(request.max_bytes, None));
                    }
                    return Left::Failed(error);
                }
            };
            let came = (bytes_in(&answer), replicas.node.now().tick.saturating_sub(asked_at));
            self.portion.set(next_portion(request.max_bytes, Some(came)));
            if answer.error_code == 0 {
                *pause = PAUSE_MIN;
                self.take(replicas, &session, &answer).await;
            } else {
                replicas.node.world.clock.sleep(PAUSE_MIN).await;
            }
            session.answered(&answer);
        }
    }

    /// When the set of partitions changes, ends the leader's long poll by sending another request. That keeps the
    /// connection and the session. Completes if the connection has to be replaced instead.
    async fn interrupt(
        &self,
        replicas: &ReplicaManager,
        generation: u64,
        connection: &client::connection::Connection,
    ) {
        while self.generation.get() == generation {
            self.changed.notified().await;
        }
        if !self.followed.borrow().is_empty() {
            let request = wire::ApiVersionsRequest::default();
            tokio::select! {
                biased;
                _ = connection.ask_at(&request, 0, TIMEOUT) => {}
                () = replicas.node.world.clock.sleep(INTERRUPT_TIMEOUT) => {}
            }
        }
    }

    /// Completes when something may be wanted again.
    async fn until_wanted(&self, replicas: &ReplicaManager) {
        let resumes = self.resumes_at();
        let resumed = async {
            match resumes {
                Some(at) => replicas.node.world.clock.sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = self.changed.notified() => {}
            () = resumed => {}
        }
    }

    /// When the first of those that are paused is asked for again.
    fn resumes_at(&self) -> Option<Duration> {
        self.paused.borrow().values().flatten().min().copied()
    }

    /// `None` while nothing can be asked for.
    fn request(&self, replicas: &ReplicaManager, session: &mut Session) -> Option<FetchRequest> {
        let state = replicas.node.state();
        let broker = &state.settings.broker;
        let wishes = self.wishes(replicas, session.is_new());
        if !session.would_want(&wishes) {
            return None;
        }
        // Not before the leader is told: what has left this fetcher it would go on to send, and to count at its old offset.
        self.touched.borrow_mut().clear();
        // Those that are paused are asked for again in time.
        let max_wait_ms = match self.resumes_at() {
            None => broker.replica_fetch_wait_max_ms,
            Some(at) => {
                let left = at.saturating_sub(replicas.node.now().tick).as_millis() + 1;
                broker.replica_fetch_wait_max_ms.min(i32::try_from(left).unwrap_or(i32::MAX))
            }
        };
        let told = session.tell(wishes);
        Some(FetchRequest {
            replica_state: ReplicaState {
                replica_id: replicas.node.id.0,
                replica_epoch: replicas.membership.epoch(),
                ..Default::default()
            },
            max_wait_ms,
            min_bytes: 1,
            max_bytes: broker.replica_fetch_response_max_bytes.min(self.portion.get()),
            session_id: told.session_id,
            session_epoch: told.session_epoch,
            topics: told.topics,
            forgotten_topics_data: told.forgotten,
            ..Default::default()
        })
    }

    /// Of which partitions the wish may have changed: all, if the leader knows nothing.
    fn to_look_at(&self, of_all: bool) -> BTreeSet<PartitionId> {
        if of_all {
            return self.followed.borrow().keys().copied().collect();
        }
        let (touched, paused) = (self.touched.borrow(), self.paused.borrow());
        touched.iter().chain(paused.keys()).copied().collect()
    }

    /// Completes when all is on disk that must be before it may be asked for what follows.
    async fn flush_what_counts(&self, replicas: &ReplicaManager, of_all: bool) {
        if self.key.counts == Counts::Written {
            return;
        }
        let due: Vec<PartitionRef> = {
            let followed = self.followed.borrow();
            let looked_at = self.to_look_at(of_all).into_iter();
            let known = looked_at.filter_map(|id| followed.get(&id));
            known.filter(|one| one.borrow().is_to_be_flushed()).cloned().collect()
        };
        flush_all(&replicas.logs, due.clone()).await;
        for partition in due {
            flushed(&replicas.logs, &partition).await;
        }
    }

    /// What is wanted of the partitions where that may have changed; of all, if the leader knows nothing.
    fn wishes(
        &self,
        replicas: &ReplicaManager,
        of_all: bool,
    ) -> BTreeMap<PartitionId, Option<Wanted>> {
        let (now, saves_room) = (replicas.node.now(), replicas.saves_room());
        // For 0 bytes nothing is copied. A leader sends one batch however little is asked for (KIP-74).
        let max_bytes = replicas.node.state().settings.broker.replica_fetch_max_bytes.max(1);
        let looked_at = self.to_look_at(of_all);
        let followed = self.followed.borrow();
        let mut paused = self.paused.borrow_mut();
        let before = std::mem::take(&mut *paused);
        let wish = |id: PartitionId| {
            // One that is not followed any more is to be forgotten.
            let Some(partition) = followed.get(&id) else { return (id, None) };
            let mut partition = partition.borrow_mut();
            if saves_room && !is_internal(&partition.name().topic) {
                // Now and then it is asked for without records: that the leader's log begins later by now may make room.
                let asks_at = before.get(&id).copied().flatten().filter(|at| *at > now.tick);
                let wish = if asks_at.is_none() { partition.wants_copied(now, 0) } else { None };
                paused.insert(id, asks_at.or(Some(now.after(PAUSE_MAX))));
                return (id, wish);
            }
            let slowly =
                partition.copies_slowly().then(|| replicas.throttles.follower.ask(&replicas.node));
            let max_bytes = match slowly {
                None => Ok(max_bytes),
                Some(Ok(bytes)) => {
                    Ok(i32::try_from(bytes).map_or(max_bytes, |it| it.min(max_bytes)))
                }
                // Somebody may raise the rate before.
                Some(Err(at)) => Err(at.min(now.after(PAUSE_MAX))),
            };
            let (wish, resumes_at) = match max_bytes {
                Ok(max_bytes) => {
                    (partition.wants_copied(now, max_bytes), partition.refused_until(now))
                }
                Err(at) => (None, Some(at)),
            };
            if wish.is_none() {
                paused.insert(id, resumes_at);
            }
            (id, wish)
        };
        looked_at.into_iter().map(wish).collect()
    }

    /// Appends what came, partition by partition.
    async fn take(&self, replicas: &Rc<ReplicaManager>, session: &Session, answer: &FetchResponse) {
        let now = replicas.now();
        let (mut cut, mut has_moved) = (Vec::new(), false);
        let mut turns = Turns::after_each(WRITES_AT_ONCE);
        let mut writing = Vec::new();
        for topic in &answer.responses {
            for data in &topic.partitions {
                let id = id(topic.topic_id, data.partition_index);
                let Some(partition) = self.followed.borrow().get(&id).cloned() else { continue };
                let Some(asked) = session.asked(id) else { continue };
                self.touch(id);
                let bytes = data.records.as_ref().map_or(0, wire::Records::len);
                if bytes > 0 && partition.borrow().copies_slowly() {
                    replicas.throttles.follower.spend(&replicas.node, bytes);
                }
                let copied = partition.borrow_mut().append_as_follower(asked, data, now);
                if let Some(why) = partition.borrow().failure() {
                    replicas.logs.disk_failure.tell(why);
                }
                match copied {
                    Copied::Nothing => {}
                    Copied::Records => {
                        let task = replicas.start_write(&partition);
                        turns.step().await;
                        if let Some(task) = task {
                            writing.push((task, partition));
                            continue;
                        }
                    }
                    Copied::Cut => {
                        cut.push(partition);
                        continue;
                    }
                    Copied::Behind => {
                        begin_behind(&self.remote_log, &partition);
                        continue;
                    }
                }
                has_moved |= replicas.follow_start(&partition);
            }
        }
        for (task, partition) in writing {
            task.await.expect("a write does not panic");
            has_moved |= replicas.follow_start(&partition);
        }
        replicas.trim_tails();
        if has_moved {
            // The next Fetch vouches for it: what was deleted must not come back with a restart.
            checkpoints_written(replicas).await;
        }
        truncate_logs(replicas, cut);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{PORTION_MIN, TIMEOUT, next_portion};

    #[test]
    fn a_lane_asks_for_what_comes_in_time() {
        const ASKED: i32 = 10 << 20;
        let (all, early) = (10 << 20, Duration::from_millis(100));
        assert_eq!(next_portion(ASKED, None), ASKED / 2);
        assert_eq!(next_portion(ASKED, Some((all, TIMEOUT))), ASKED);
        assert_eq!(next_portion(ASKED, Some((all, early))), ASKED * 2);
        assert_eq!(next_portion(ASKED, Some((1000, early))), ASKED, "a small one says nothing");
        assert_eq!(next_portion(PORTION_MIN, None), PORTION_MIN);
        assert_eq!(next_portion(0, Some((0, early))), PORTION_MIN);
        assert_eq!(next_portion(i32::MAX, Some((usize::MAX, early))), i32::MAX);
    }
}
