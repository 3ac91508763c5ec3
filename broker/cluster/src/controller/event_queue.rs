//! The controller's event queue. It processes events in order, proposes their metadata records to
//! the quorum, and replies once the records are committed and published. To decide an event is to
//! compute its [`Decision`]: the records to append and the reply, like Kafka's `ControllerResult`.
//!
//! Only the active controller processes events; other nodes reply with an error that names it.
//! Events that queue up are processed together and share one Raft proposal. Read events do not wait
//! for a proposal in flight.

use std::sync::{Arc, Mutex};

use broker_base::memory::MetadataBudget;
use broker_base::metadata::{CommitError, State, encode_records};
use engine::metadata::{
    Controller, Decision, Handover, PartitionChangeCounts, Record, Resource, correct_mirror_links,
    migration_records,
};
use tokio::sync::{mpsc, oneshot};
use world::watch;

use super::pending_handovers::PendingHandovers;
use crate::quorum::Quorum;

/// The maximum number of requests in one proposal.
const BATCH_MAX: usize = 256;

type Completion = Box<dyn FnOnce(Result<(), CommitError>) + Send>;
/// An event that may write records. If it is given an error, it passes that to its caller and
/// decides nothing.
type WriteEvent = Box<
    dyn FnOnce(Result<&Controller<'_>, CommitError>) -> Option<(Vec<Record>, Completion)> + Send,
>;

/// A read-only event. It is given the published state and, while a proposal is in flight, also the
/// proposed state, since either may be the committed one. It replies to its caller.
type ReadEvent = Box<dyn FnOnce(&[&State]) + Send>;

/// A handle for submitting events to the controller. Cheap to clone.
#[derive(Clone)]
pub struct EventQueueRef {
    writes: mpsc::UnboundedSender<WriteEvent>,
    reads: mpsc::UnboundedSender<ReadEvent>,
    pub(super) handovers: Arc<PendingHandovers>,
    changes: Arc<Mutex<PartitionChangeCounts>>,
}

impl EventQueueRef {
    /// Runs `decide` on the latest state, and returns its reply once its records are committed. The
    /// event is enqueued without waiting, so that the requests of one connection are decided in
    /// order (ADR 0006). Planned leader changes follow later, when the successors have caught up.
    pub async fn decide<R: Send + 'static>(
        &self,
        decide: impl FnOnce(&Controller<'_>) -> Decision<R> + Send + 'static,
    ) -> Result<R, CommitError> {
        self.decide_with_handovers(decide).await.map(|(reply, _)| reply)
    }

    /// Like [`Self::decide`], and also returns the leader changes that are now pending.
    pub(super) async fn decide_with_handovers<R: Send + 'static>(
        &self,
        decide: impl FnOnce(&Controller<'_>) -> Decision<R> + Send + 'static,
    ) -> Result<(R, Vec<Handover>), CommitError> {
        self.submit(move |controller| {
            let mut decision = decide(controller);
            let handovers = controller.replication().defer_handovers(&mut decision.records);
            (decision, handovers)
        })
        .await
    }

    /// Like [`Self::decide`], for leader changes that must not wait for the successors.
    pub(super) async fn decide_at_once<R: Send + 'static>(
        &self,
        decide: impl FnOnce(&Controller<'_>) -> Decision<R> + Send + 'static,
    ) -> Result<R, CommitError> {
        self.submit(move |it| (decide(it), Vec::new())).await.map(|(reply, _)| reply)
    }

    async fn submit<R: Send + 'static>(
        &self,
        decide: impl FnOnce(&Controller<'_>) -> (Decision<R>, Vec<Handover>) + Send + 'static,
    ) -> Result<(R, Vec<Handover>), CommitError> {
        let (reply_tx, reply_rx) = oneshot::channel();
        let pending = Arc::clone(&self.handovers);
        let write: WriteEvent = Box::new(move |controller| {
            let controller = match controller {
                Ok(controller) => controller,
                Err(error) => {
                    // The caller may have stopped waiting.
                    let _ = reply_tx.send(Err(error));
                    return None;
                }
            };
            let (Decision { mut records, reply }, handovers) = decide(controller);
            correct_mirror_links(controller.image, &mut records);
            let complete: Completion = Box::new(move |committed| {
                if committed.is_ok() {
                    pending.add(&handovers);
                }
                // The caller may have stopped waiting. The decision stands regardless.
                let _ = reply_tx.send(committed.map(|()| (reply, handovers)));
            });
            Some((records, complete))
        });
        self.writes.send(write).map_err(|_| CommitError::Stopping)?;
        reply_rx.await.map_err(|_| CommitError::Stopping)?
    }

    /// Runs `decide` as a read-only event, without waiting for the disk. Returns its reply only if
    /// it produces no records, and the reply is the same whether or not the proposal in flight
    /// commits. Otherwise returns `None`.
    pub async fn try_read<R: PartialEq + Send + 'static>(
        &self,
        decide: impl Fn(&Controller<'_>) -> Decision<R> + Send + 'static,
    ) -> Option<R> {
        let (reply_tx, reply_rx) = oneshot::channel();
        let read: ReadEvent = Box::new(move |states| {
            let mut replies = states.iter().map(|state| {
                let Decision { records, reply } = decide(&state.controller());
                records.is_empty().then_some(reply)
            });
            let first = replies.next().flatten();
            let reply = first.filter(|first| replies.all(|other| other.as_ref() == Some(first)));
            // The caller may have stopped waiting.
            let _ = reply_tx.send(reply);
        });
        self.reads.send(read).ok()?;
        reply_rx.await.ok().flatten()
    }

    /// Returns the partition changes that this node has decided since it started.
    pub fn changes(&self) -> PartitionChangeCounts {
        *self.changes.lock().expect("the lock is not poisoned")
    }
}

/// The receiving side of the event queue, which decides and proposes.
pub(crate) struct EventQueue {
    quorum: Quorum,
    states: watch::Receiver<Arc<State>>,
    writes: mpsc::UnboundedReceiver<WriteEvent>,
    reads: mpsc::UnboundedReceiver<ReadEvent>,
    /// The base version of a failed proposal that may still be committed.
    in_doubt: Option<u64>,
    budget: MetadataBudget,
    changes: Arc<Mutex<PartitionChangeCounts>>,
}

/// Logs dynamic settings that are accepted but have no effect.
fn warn_of_ignored_settings(records: &[Record]) {
    for record in records {
        let Record::Config { resource, key, value: Some(value) } = record else { continue };
        let definition = match resource {
            Resource::Topic(_) => config::rows::topic::find(key),
            Resource::Broker(_) | Resource::AllBrokers => config::rows::broker::find(key),
            Resource::Group(_) => config::rows::group::find(key),
            Resource::ClientMetrics(_) | Resource::GroupAuthors(_) => continue,
        };
        // Do not warn about default values, because many tools send them with each new topic.
        for warning in config::ignored::warnings(
            definition.ok().filter(|definition| definition.default != Some(value)),
        ) {
            tracing::warn!(resource = resource.name(), "{warning}");
        }
    }
}

impl EventQueue {
    /// Creates a queue that decides on the states that the quorum publishes.
    #[expect(clippy::disallowed_methods, reason = "bounded by the requests in flight (ADR 0006)")]
    pub(crate) fn new(
        quorum: Quorum,
        states: watch::Receiver<Arc<State>>,
        budget: MetadataBudget,
    ) -> (Self, EventQueueRef) {
        let (write_tx, writes) = mpsc::unbounded_channel();
        let (read_tx, reads) = mpsc::unbounded_channel();
        let changes: Arc<Mutex<PartitionChangeCounts>> = Arc::default();
        let control_ref = EventQueueRef {
            writes: write_tx,
            reads: read_tx,
            handovers: Arc::default(),
            changes: Arc::clone(&changes),
        };
        (Self { quorum, states, writes, reads, in_doubt: None, budget, changes }, control_ref)
    }

    /// Processes events until the last [`EventQueueRef`] is dropped.
    pub(crate) async fn run(mut self) {
        let mut writes = Vec::with_capacity(BATCH_MAX);
        loop {
            tokio::select! {
                biased;
                // Reads are few and fast. At a lower priority, writes could starve them.
                Some(read) = self.reads.recv() => {
                    let state = Arc::clone(&self.states.borrow());
                    if self.quorum.is_active_controller() && self.in_doubt != Some(state.version) {
                        read(&[&state]);
                    }
                    continue;
                }
                count = self.writes.recv_many(&mut writes, BATCH_MAX) => if count == 0 { return },
            }
            match self.quorum.confirm_leadership().await {
                Ok(()) => self.decide(writes.drain(..)).await,
                Err(error) => writes.drain(..).for_each(|write| {
                    write(Err(error.clone()));
                }),
            }
        }
    }

    async fn decide(&mut self, writes: impl Iterator<Item = WriteEvent>) {
        let base = Arc::clone(&self.states.borrow());
        let mut next = State::clone(&base);
        let base_version = next.version;
        let mut encoded = Vec::new();
        let mut completions = Vec::new();
        // Only this task writes the counters, so it can work on a copy.
        let mut changes = *self.changes.lock().expect("the lock is not poisoned");
        // Every decision assumes the levels of this build.
        let migration = migration_records(&next.image);
        if !migration.is_empty() {
            tracing::info!("raising the feature levels that an older version has left");
            encode_records(&migration, &mut encoded);
            next.apply(&migration, self.quorum.node());
        }
        for write in writes {
            // Yield, because this thread also sends the quorum's heartbeats.
            tokio::task::yield_now().await;
            let decision = write(Ok(&next.controller()));
            let Some((records, complete)) = decision else { continue };
            let limit = self.budget.limit(&next.settings.broker);
            if !next.image.admits(&records, limit) {
                complete(Err(CommitError::MemoryLimit { limit }));
                continue;
            }
            warn_of_ignored_settings(&records);
            encode_records(&records, &mut encoded);
            changes.count(&records, &next.image);
            next.apply(&records, self.quorum.node());
            completions.push(complete);
        }
        // While an earlier proposal may still commit, even a reply without records needs a proposal
        // to settle it. Otherwise a broker that is about to be fenced could get an unfenced response.
        let is_certain = self.in_doubt != Some(base_version);
        let committed = match encoded.is_empty() && is_certain {
            true => Ok(()),
            false => {
                let mut proposed =
                    std::pin::pin!(self.quorum.propose(base_version, encoded.into()));
                loop {
                    tokio::select! {
                        biased;
                        committed = &mut proposed => break committed,
                        Some(read) = self.reads.recv() => if is_certain && self.quorum.is_active_controller() {
                            read(&[&base, &next]);
                        }
                    }
                }
            }
        };
        self.in_doubt = committed.is_err().then_some(base_version);
        if committed.is_ok() {
            *self.changes.lock().expect("the lock is not poisoned") = changes;
        }
        for complete in completions {
            complete(committed.clone());
        }
    }
}
