//! Follows the metadata on a node to which no leader speaks, for it has no vote, or not yet, or not any
//! more; or whose disk has no room for what one says. It asks whoever leads, or anybody who may know who does, for what was decided (`FetchMetadata`).
//!
//! What it learns is what a state machine would make of the log, so both may publish; the newer counts.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use client::connection::Connection;
use engine::BrokerId;
use wire::{ErrorCode, FetchMetadataRequest, FetchMetadataResponse, Request, Str};

use super::Core;
use super::transport::{AskError, id_of, node_of};
use crate::metadata::{RecordsError, decode_records};
use crate::peer::Purpose;

/// How often it is looked at whether a leader speaks again.
const LOOK: Duration = Duration::from_millis(250);
/// A node that the settings call a voter expects a leader to speak to it.
const PATIENCE: Duration = Duration::from_secs(2);
/// How long the other side may wait for a decision before it says that there is none.
const WAIT_MS: i32 = 500;
/// The same once somebody has not answered: others are to say who leads as soon as they know.
const SEEK_MS: i32 = 100;
/// How long an answer may take in all. A machine that is gone says nothing, and who does not find out in time who leads
/// now is fenced.
const ANSWER_TIME_MIN: Duration = Duration::from_millis(800);
/// Doubled each time that none came, up to this: the whole state may be large.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
/// For so long others are asked instead of who has not answered.
const SILENCE: Duration = Duration::from_secs(2);
/// Pause after somebody did not answer.
const PAUSE: Duration = Duration::from_millis(100);
/// Bytes of decisions in one answer.
const BYTES_MAX: i32 = 1 << 20;

#[derive(Debug, thiserror::Error)]
enum ObserveError {
    #[error(transparent)]
    Ask(#[from] AskError),
    #[error("refused: {0}")]
    Refused(&'static str),
    #[error(transparent)]
    Records(#[from] RecordsError),
}

impl From<client::Error> for ObserveError {
    fn from(error: client::Error) -> Self {
        Self::Ask(error.into())
    }
}

/// Whom this node follows.
#[derive(Default)]
struct Source {
    /// Who led when it was last told.
    leader: Option<u64>,
    /// Who has not answered, and until when it is left alone.
    silent: Option<(u64, Duration)>,
    /// How many questions in a row were not answered.
    unanswered: u32,
    /// Counts the questions that led to no leader: others are asked in turn.
    turn: usize,
    connection: RefCell<Option<(u64, Connection)>>,
}

/// Follows for ever, whenever no leader speaks to this node.
pub(super) async fn observe(core: Core) {
    let clock = &core.world.clock;
    if core.voters.contains_key(&core.identity.id()) {
        clock.sleep(PATIENCE).await;
    }
    let mut source = Source::default();
    loop {
        // What a leader says waits for room on a full disk. Whoever is to make some has to know what was deleted.
        if core.hears_leader() && !core.log.patient().is_waiting() {
            source = Source::default();
            core.observed(None);
            clock.sleep(LOOK).await;
            continue;
        }
        let target = source.target(&core);
        let answered = tokio::select! {
            biased;
            answered = source.ask(&core, target) => answered,
            () = clock.sleep(source.patience()) => Err(AskError::TimedOut.into()),
        };
        match answered {
            Ok(leader) => {
                (source.leader, source.unanswered) = (leader, 0);
                // Who knows nobody, or one who is silent, may be waiting for this node to know another.
                source.turn += usize::from(source.target(&core) != leader);
                core.observed(leader.map(node_of));
            }
            Err(error) => {
                tracing::debug!(%error, "cannot fetch metadata; will retry");
                source.leader = None;
                source.silent = target.map(|id| (id, clock.tick() + SILENCE));
                source.unanswered = source.unanswered.saturating_add(1);
                source.turn += 1;
                source.connection.take();
                core.observed(None);
                clock.sleep(PAUSE).await;
            }
        }
    }
}

impl Source {
    /// How long the next answer is waited for.
    fn patience(&self) -> Duration {
        let doubled = 1u32.checked_shl(self.unanswered).unwrap_or(u32::MAX);
        ANSWER_TIME_MIN.saturating_mul(doubled).min(ANSWER_TIME_MAX)
    }

    /// Learns from `target` what was decided, and who leads.
    async fn ask(&self, core: &Core, target: Option<u64>) -> Result<Option<u64>, ObserveError> {
        let target = target.ok_or(AskError::NoAddress(core.identity.id()))?;
        let connection = self.connection(core, target).await?;
        let known = core.publisher.newest().version;
        let is_seeking = self.leader != Some(target) && self.silent(core).is_some();
        let request = FetchMetadataRequest {
            cluster_id: Str::from(&*core.identity.cluster_id),
            broker_id: core.identity.node.0,
            version: i64::try_from(known).unwrap_or(i64::MAX),
            max_wait_ms: if is_seeking { SEEK_MS } else { WAIT_MS },
            max_bytes: BYTES_MAX,
            ..Default::default()
        };
        let newest = *FetchMetadataRequest::API_KEY.versions().end();
        let answer = connection.ask_at(&request, newest, ANSWER_TIME_MAX).await?;
        if answer.error_code != 0 {
            let code = ErrorCode::from_number(answer.error_code);
            return Err(ObserveError::Refused(code.map_or("an unknown error", ErrorCode::name)));
        }
        let leader = (answer.leader_id >= 0).then(|| id_of(BrokerId(answer.leader_id)));
        take(core, answer)?;
        Ok(leader)
    }

    /// Who is left alone now.
    fn silent(&self, core: &Core) -> Option<u64> {
        let (id, until) = self.silent?;
        (core.world.clock.tick() < until).then_some(id)
    }

    /// The leader, else any other node that is known, in turn; who is silent only if there is nobody else.
    fn target(&self, core: &Core) -> Option<u64> {
        let (me, silent) = (core.identity.id(), self.silent(core));
        if let Some(leader) = self.leader.filter(|id| *id != me && Some(*id) != silent) {
            return Some(leader);
        }
        let state = core.publisher.newest();
        let registered = state.image.live_brokers().map(|(id, _)| id_of(id));
        let mut known: Vec<u64> = core.voters.keys().copied().chain(registered).collect();
        known.sort_unstable();
        known.dedup();
        known.retain(|id| *id != me);
        if known.len() > 1 {
            known.retain(|id| Some(*id) != silent);
        }
        (!known.is_empty()).then(|| known[self.turn % known.len()])
    }

    async fn connection(&self, core: &Core, target: u64) -> Result<Connection, AskError> {
        if let Some((to, connection)) = &*self.connection.borrow()
            && *to == target
            && !connection.is_closed()
        {
            return Ok(connection.clone());
        }
        let (host, port) = core.address_of(target).ok_or(AskError::NoAddress(target))?;
        let connection = core.peers.connect(&host, port, Purpose::MetadataFetch).await?;
        *self.connection.borrow_mut() = Some((target, connection.clone()));
        Ok(connection)
    }
}

/// Makes known what was decided.
fn take(core: &Core, answer: FetchMetadataResponse) -> Result<(), RecordsError> {
    let node = core.identity.node;
    let mut state = core.publisher.newest();
    if let Some(snapshot) = answer.snapshot {
        Arc::make_mut(&mut state).restore(snapshot, node)?;
    }
    for entry in answer.entries {
        if u64::try_from(entry.version).ok() != Some(state.version + 1) {
            // Somebody else has published meanwhile.
            continue;
        }
        Arc::make_mut(&mut state).apply(&decode_records(&entry.records)?, node);
        core.publisher.keep(state.version, &entry.records);
    }
    core.publisher.publish(&state);
    Ok(())
}
