//! The state of one transactional id, and its transitions.

use super::{ProducerEpoch, Reply, TxnError};
use crate::TopicPartition;

/// The maximum size of an encoded partition list, so that every record fits into the smallest
/// allowed segment.
const PARTITION_BYTES_MAX: usize = 512 << 10;

/// The phase of a transaction. The values are those of Kafka's transaction log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// No transaction has started since InitProducerId.
    Empty = 0,
    /// A transaction is open.
    Ongoing = 1,
    /// The commit is decided, and its markers are being written.
    PrepareCommit = 2,
    /// The abort is decided, and its markers are being written.
    PrepareAbort = 3,
    /// The last transaction was committed.
    CompleteCommit = 4,
    /// The last transaction was aborted.
    CompleteAbort = 5,
}

impl State {
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// The name in ListTransactions and DescribeTransactions.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    pub(super) fn is_prepared(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }
}

/// Everything that is stored about a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The current producer id and epoch.
    pub producer: ProducerEpoch,
    /// The phase.
    pub state: State,
    /// How long a transaction may stay open.
    pub timeout_ms: i32,
    /// When the last transaction started, or -1.
    pub started_ms: i64,
    /// The partitions that need a marker, sorted.
    pub partitions: Vec<TopicPartition>,
    pub(super) updated_ms: i64,
    /// The previous id and epoch, which the current producer may still be using because it missed a
    /// response or its transaction timed out. Never those of a producer that a newer instance has
    /// fenced.
    pub(super) previous: Option<ProducerEpoch>,
    /// The producer id to switch to once the markers are written, if the epochs of the current id
    /// are exhausted.
    pub(super) next_producer_id: Option<i64>,
    /// Whether ending the last transaction raised the epoch.
    pub(super) is_bumped: bool,
}

/// Returns the first epoch of a new producer id.
fn replacement(spare: Option<i64>) -> Reply {
    Ok(ProducerEpoch { id: spare.ok_or(TxnError::NeedsProducerId)?, epoch: 0 })
}

impl Transaction {
    pub(super) fn new(producer: ProducerEpoch, timeout_ms: i32) -> Self {
        Self {
            producer,
            state: State::Empty,
            timeout_ms,
            started_ms: -1,
            partitions: Vec::new(),
            updated_ms: -1,
            previous: None,
            next_producer_id: None,
            is_bumped: false,
        }
    }

    pub(super) fn init(
        &mut self,
        timeout_ms: i32,
        expected: Option<ProducerEpoch>,
        spare: Option<i64>,
        is_retired: bool,
    ) -> Reply {
        let is_retry = expected.is_some() && expected == self.previous;
        if expected.is_some_and(|it| it != self.successor()) && !is_retry {
            return Err(TxnError::Fenced);
        }
        match self.state {
            State::PrepareCommit | State::PrepareAbort => Err(TxnError::Concurrent),
            State::Ongoing => {
                self.fence(expected);
                Err(TxnError::Concurrent)
            }
            State::Empty if is_retry => Ok(self.producer),
            State::Empty | State::CompleteCommit | State::CompleteAbort => {
                let producer = if is_retired { replacement(spare) } else { self.bumped(spare) }?;
                *self = Self { previous: expected, ..Self::new(producer, timeout_ms) };
                Ok(self.producer)
            }
        }
    }

    pub(super) fn add(
        &mut self,
        producer: ProducerEpoch,
        partitions: &[TopicPartition],
        may_grow: bool,
        now_ms: i64,
    ) -> Reply {
        self.check_writer(producer)?;
        let mut merged = [&self.partitions[..], partitions].concat();
        merged.sort();
        merged.dedup();
        merged.shrink_to_fit();
        if merged.len() > self.partitions.len() && !may_grow {
            return Err(TxnError::OutOfMemory);
        }
        let topics = merged.chunk_by(|a, b| a.topic == b.topic);
        let bytes: usize = topics.map(|chunk| chunk[0].topic.len() + 8 + 4 * chunk.len()).sum();
        if bytes > PARTITION_BYTES_MAX {
            return Err(TxnError::TooManyPartitions);
        }
        if self.state != State::Ongoing {
            self.state = State::Ongoing;
            self.started_ms = now_ms;
            self.previous = None;
        }
        self.partitions = merged;
        Ok(producer)
    }

    pub(super) fn verify(&self, producer: ProducerEpoch, partition: &TopicPartition) -> Reply {
        self.check_writer(producer)?;
        self.partitions.binary_search(partition).map(|_| producer).map_err(|_| TxnError::NotAdded)
    }

    pub(super) fn end(
        &mut self,
        producer: ProducerEpoch,
        commit: bool,
        bump: bool,
        spare: Option<i64>,
    ) -> Reply {
        if bump && self.previous == Some(producer) {
            return self.repeat_end(commit, spare);
        }
        self.check_owner(producer)?;
        match (self.state, commit) {
            (State::Ongoing, _) => {}
            (State::PrepareCommit | State::PrepareAbort, _) if bump => {
                return Err(TxnError::Concurrent);
            }
            // Allow an abort without an open transaction. The client cannot know whether a failed
            // Produce started one, and the new epoch fences that Produce.
            (_, false) if bump => {}
            (State::PrepareCommit | State::CompleteCommit, true)
            | (State::PrepareAbort | State::CompleteAbort, false)
                if !bump =>
            {
                return Ok(producer);
            }
            _ => return Err(TxnError::InvalidState),
        }
        if bump {
            let next = self.bumped(spare)?;
            self.next_producer_id = (next.id != producer.id).then_some(next.id);
            self.previous = Some(producer);
            self.producer.epoch += 1;
        }
        self.is_bumped = bump;
        self.state = if commit { State::PrepareCommit } else { State::PrepareAbort };
        Ok(self.successor())
    }

    /// Handles an EndTxn for a transaction that has already ended with a new epoch.
    fn repeat_end(&mut self, commit: bool, spare: Option<i64>) -> Reply {
        match (self.state, commit) {
            (State::PrepareCommit | State::CompleteCommit, true) => Ok(self.successor()),
            (State::PrepareCommit | State::CompleteCommit, false) => Err(TxnError::InvalidState),
            (State::PrepareAbort, false) => Err(TxnError::Concurrent),
            (State::CompleteAbort, false) => {
                // A timeout may have used the last epoch.
                if self.producer.epoch == i16::MAX {
                    self.producer = self.bumped(spare)?;
                }
                Ok(self.producer)
            }
            (State::PrepareAbort | State::CompleteAbort, true)
            | (State::Empty | State::Ongoing, _) => Err(TxnError::Fenced),
        }
    }

    /// Aborts the open transaction and bumps the epoch. Only the producer `owner`, if given, may
    /// recover afterwards.
    pub(super) fn fence(&mut self, owner: Option<ProducerEpoch>) {
        self.previous = owner;
        self.producer.epoch = self.producer.epoch.saturating_add(1);
        self.is_bumped = true;
        self.state = State::PrepareAbort;
    }

    pub(super) fn complete(&mut self) -> Reply {
        self.state = match self.state {
            State::PrepareCommit => State::CompleteCommit,
            State::PrepareAbort => State::CompleteAbort,
            _ => return Err(TxnError::InvalidState),
        };
        self.producer = self.successor();
        self.next_producer_id = None;
        self.partitions = Vec::new();
        Ok(self.producer)
    }

    /// The id and epoch of the next transaction.
    fn successor(&self) -> ProducerEpoch {
        self.next_producer_id.map_or(self.producer, |id| ProducerEpoch { id, epoch: 0 })
    }

    fn bumped(&self, spare: Option<i64>) -> Reply {
        if self.producer.epoch < i16::MAX - 1 {
            return Ok(ProducerEpoch { epoch: self.producer.epoch + 1, ..self.producer });
        }
        replacement(spare)
    }

    fn check_owner(&self, producer: ProducerEpoch) -> Result<(), TxnError> {
        if producer == self.successor() && producer.epoch < i16::MAX {
            Ok(())
        } else if producer.id == self.producer.id || self.previous == Some(producer) {
            Err(TxnError::Fenced)
        } else {
            Err(TxnError::UnknownProducer)
        }
    }

    fn check_writer(&self, producer: ProducerEpoch) -> Result<(), TxnError> {
        self.check_owner(producer)?;
        if self.state.is_prepared() { Err(TxnError::Concurrent) } else { Ok(()) }
    }
}
