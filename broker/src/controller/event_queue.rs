//! The controller's event queue. Decides requests in order, proposes their records to the quorum, and replies
//! once the records are committed and published.
//!
//! Only the active controller decides; elsewhere the answer is who that is. Requests that have gathered
//! meanwhile are decided together and share one proposal. What changes nothing need not wait for that.

use std::sync::{Arc, Mutex};

use engine::metadata::{
    Controller, Decision, Image, METADATA_VERSION, PartitionChanges, Record, Resource,
};
use tokio::sync::{mpsc, oneshot};
use world::watch;

use crate::memory::MetadataBudget;
use crate::metadata::{CommitError, State, encode_records};
use crate::quorum::Quorum;

/// Requests that share one proposal.
const BATCH_MAX: usize = 256;

type Answer = Box<dyn FnOnce(Result<(), CommitError>) + Send>;
/// What is decided on, and what is counted of it.
type Desk<'a> = (&'a Controller<'a>, &'a mut PartitionChanges);
/// What is to be decided; asked with an error, it passes that on and decides nothing.
type Ask = Box<dyn FnOnce(Result<Desk<'_>, CommitError>) -> Option<(Vec<Record>, Answer)> + Send>;

/// Looks at all states that may hold now, and tells who asked.
type Look = Box<dyn FnOnce(&[&State]) + Send>;

/// Asks the controller. Cheap to clone.
#[derive(Clone)]
pub(crate) struct EventQueueRef {
    asks: mpsc::UnboundedSender<Ask>,
    looks: mpsc::UnboundedSender<Look>,
    changes: Arc<Mutex<PartitionChanges>>,
}

impl EventQueueRef {
    /// Has `decide` look at the newest state; the reply comes back once its records are committed. Asked
    /// without waiting, so that requests of one connection are decided in their order (ADR 0006).
    pub(crate) async fn decide<R: Send + 'static>(
        &self,
        decide: impl FnOnce(&Controller<'_>) -> Decision<R> + Send + 'static,
    ) -> Result<R, CommitError> {
        self.decide_and_count(move |controller, _| decide(controller)).await
    }

    /// The same where the records do not show all that is to be counted.
    pub(crate) async fn decide_and_count<R: Send + 'static>(
        &self,
        decide: impl FnOnce(&Controller<'_>, &mut PartitionChanges) -> Decision<R> + Send + 'static,
    ) -> Result<R, CommitError> {
        let (tell, told) = oneshot::channel();
        let ask: Ask = Box::new(move |desk| {
            let (controller, changes) = match desk {
                Ok(desk) => desk,
                Err(error) => {
                    // The asker may have gone.
                    let _ = tell.send(Err(error));
                    return None;
                }
            };
            let Decision { records, reply } = decide(controller, changes);
            let answer: Answer = Box::new(move |committed| {
                // The asker may have gone; the decision stands.
                let _ = tell.send(committed.map(|()| reply));
            });
            Some((records, answer))
        });
        self.asks.send(ask).map_err(|_| CommitError::Stopping)?;
        told.await.map_err(|_| CommitError::Stopping)?
    }

    /// What the reply would be, if nothing had to be changed for it and whatever is being committed made no difference. It
    /// is told at once, however long disks take.
    pub(crate) async fn look<R: PartialEq + Send + 'static>(
        &self,
        decide: impl Fn(&Controller<'_>) -> Decision<R> + Send + 'static,
    ) -> Option<R> {
        let (tell, told) = oneshot::channel();
        let look: Look = Box::new(move |states| {
            let mut replies = states.iter().map(|state| {
                let Decision { records, reply } = decide(&state.controller());
                records.is_empty().then_some(reply)
            });
            let first = replies.next().flatten();
            let reply = first.filter(|first| replies.all(|other| other.as_ref() == Some(first)));
            // The asker may have gone.
            let _ = tell.send(reply);
        });
        self.looks.send(look).ok()?;
        told.await.ok().flatten()
    }

    /// What was decided here about partitions since the start.
    pub(crate) fn changes(&self) -> PartitionChanges {
        *self.changes.lock().expect("no panic while it is held")
    }
}

/// The controller, until it runs.
pub(crate) struct EventQueue {
    quorum: Quorum,
    states: watch::Receiver<Arc<State>>,
    asks: mpsc::UnboundedReceiver<Ask>,
    looks: mpsc::UnboundedReceiver<Look>,
    /// The version on which something was decided that may be committed yet.
    in_doubt: Option<u64>,
    budget: MetadataBudget,
    changes: Arc<Mutex<PartitionChanges>>,
}

/// What some brokers could not read is not decided: the engine refuses what needs a higher level.
fn assert_readable(records: &[Record], before: &Image) {
    let mut level = before.metadata_version();
    for record in records {
        assert!(record.level() <= level, "level {level} is finalized: {record:?}");
        if let Record::Feature { name, level: finalized } = record
            && **name == *METADATA_VERSION
        {
            level = level.max(*finalized);
        }
    }
}

/// Logs dynamic settings that are accepted but have no effect.
fn warn_of_ignored_settings(records: &[Record]) {
    for record in records {
        let Record::Config { resource, key, value: Some(value) } = record else { continue };
        let row = match resource {
            Resource::Topic(_) => config::rows::topic::find(key),
            Resource::Broker(_) | Resource::AllBrokers => config::rows::broker::find(key),
            Resource::Group(_) => config::rows::group::find(key),
            Resource::ClientMetrics(_) | Resource::GroupAuthors(_) => continue,
        };
        // Many tools send every default with each new topic.
        for warning in config::ignored::warnings(row.ok().filter(|row| row.default != Some(value)))
        {
            tracing::warn!(resource = resource.name(), "{warning}");
        }
    }
}

impl EventQueue {
    /// A controller that reads the quorum's states.
    #[expect(clippy::disallowed_methods, reason = "its bound is what may arrive (ADR 0006)")]
    pub(crate) fn new(
        quorum: Quorum,
        states: watch::Receiver<Arc<State>>,
        budget: MetadataBudget,
    ) -> (Self, EventQueueRef) {
        let (ask, asks) = mpsc::unbounded_channel();
        let (look, looks) = mpsc::unbounded_channel();
        let changes: Arc<Mutex<PartitionChanges>> = Arc::default();
        let control_ref = EventQueueRef { asks: ask, looks: look, changes: Arc::clone(&changes) };
        (Self { quorum, states, asks, looks, in_doubt: None, budget, changes }, control_ref)
    }

    /// Decides until the last [`EventQueueRef`] is gone.
    pub(crate) async fn run(mut self) {
        let mut asks = Vec::with_capacity(BATCH_MAX);
        loop {
            tokio::select! {
                biased;
                // Few, and soon done. Behind the others they would wait as long as there are others.
                Some(look) = self.looks.recv() => {
                    let state = Arc::clone(&self.states.borrow());
                    if self.quorum.leads() && self.in_doubt != Some(state.version) {
                        look(&[&state]);
                    }
                    continue;
                }
                count = self.asks.recv_many(&mut asks, BATCH_MAX) => if count == 0 { return },
            }
            match self.quorum.confirm_leadership().await {
                Ok(()) => self.decide(asks.drain(..)).await,
                Err(error) => asks.drain(..).for_each(|ask| {
                    ask(Err(error.clone()));
                }),
            }
        }
    }

    async fn decide(&mut self, asks: impl Iterator<Item = Ask>) {
        let before = Arc::clone(&self.states.borrow());
        let mut next = State::clone(&before);
        let decided_on = next.version;
        let mut all = Vec::new();
        let mut answers = Vec::new();
        // Nobody else writes it.
        let mut changes = *self.changes.lock().expect("no panic while it is held");
        for ask in asks {
            // The quorum's heartbeats are sent by this thread as well.
            tokio::task::yield_now().await;
            let decided = ask(Ok((&next.controller(), &mut changes)));
            let Some((records, answer)) = decided else { continue };
            let limit = self.budget.limit(&next.settings.broker);
            if !next.image.admits(&records, limit) {
                answer(Err(CommitError::MemoryLimit { limit }));
                continue;
            }
            assert_readable(&records, &next.image);
            warn_of_ignored_settings(&records);
            encode_records(&records, &mut all);
            changes.count(&records, &next.image);
            next.apply(&records, self.quorum.node());
            answers.push(answer);
        }
        // Where something may be decided yet, an answer that needs no change is true only once that is settled: a
        // broker that is about to be fenced would be told that it is not.
        let is_certain = self.in_doubt != Some(decided_on);
        let committed = match all.is_empty() && is_certain {
            true => Ok(()),
            false => {
                let mut proposed = std::pin::pin!(self.quorum.propose(decided_on, all.into()));
                loop {
                    tokio::select! {
                        biased;
                        committed = &mut proposed => break committed,
                        Some(look) = self.looks.recv() => if is_certain && self.quorum.leads() {
                            look(&[&before, &next]);
                        }
                    }
                }
            }
        };
        self.in_doubt = committed.is_err().then_some(decided_on);
        if committed.is_ok() {
            *self.changes.lock().expect("no panic while it is held") = changes;
        }
        for answer in answers {
            answer(committed.clone());
        }
    }
}
