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
use super::transport::{PeerError, broker_id_of, raft_id};
use crate::metadata::{RecordsError, decode_records};
use crate::peer::Purpose;

/// How often it is looked at whether a leader speaks again.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A node that the settings call a voter expects a leader to speak to it.
const VOTER_START_DELAY: Duration = Duration::from_secs(2);
/// How long the other side may wait for a decision before it says that there is none.
const MAX_WAIT_MS: i32 = 500;
/// The same once somebody has not answered: others are to say who leads as soon as they know.
const DISCOVERY_WAIT_MS: i32 = 100;
/// How long an answer may take in all. A machine that is gone says nothing, and who does not find out in time who leads
/// now is fenced.
const FETCH_TIMEOUT_MIN: Duration = Duration::from_millis(800);
/// Doubled each time that none came, up to this: the whole state may be large.
const FETCH_TIMEOUT_MAX: Duration = Duration::from_secs(5);
/// For so long others are asked instead of who has not answered.
const SKIP_DURATION: Duration = Duration::from_secs(2);
/// Pause after somebody did not answer.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// Bytes of decisions in one answer.
const BYTES_MAX: i32 = 1 << 20;

#[derive(Debug, thiserror::Error)]
enum ObserveError {
    #[error(transparent)]
    Request(#[from] PeerError),
    #[error("refused: {0}")]
    Rejected(&'static str),
    #[error(transparent)]
    Records(#[from] RecordsError),
}

impl From<client::Error> for ObserveError {
    fn from(error: client::Error) -> Self {
        Self::Request(error.into())
    }
}

/// Whom this node follows.
#[derive(Default)]
struct MetadataFetcher {
    /// Who led when it was last told.
    leader: Option<u64>,
    /// Who has not answered, and until when it is left alone.
    skipped: Option<(u64, Duration)>,
    /// How many questions in a row were not answered.
    failures: u32,
    /// Counts the questions that led to no leader: others are asked in turn.
    round_robin: usize,
    connection: RefCell<Option<(u64, Connection)>>,
}

/// Follows for ever, whenever no leader speaks to this node.
pub(super) async fn observe(core: Core) {
    let clock = &core.world.clock;
    if core.voters.contains_key(&core.identity.id()) {
        clock.sleep(VOTER_START_DELAY).await;
    }
    let mut fetcher = MetadataFetcher::default();
    loop {
        // What a leader says waits for room on a full disk. Whoever is to make some has to know what was deleted.
        if core.has_leader_contact() && !core.log.writer().is_waiting() {
            fetcher = MetadataFetcher::default();
            core.observed_leader(None);
            clock.sleep(POLL_INTERVAL).await;
            continue;
        }
        let target = fetcher.target(&core);
        let result = tokio::select! {
            biased;
            result = fetcher.fetch(&core, target) => result,
            () = clock.sleep(fetcher.timeout()) => Err(PeerError::TimedOut.into()),
        };
        match result {
            Ok(leader) => {
                (fetcher.leader, fetcher.failures) = (leader, 0);
                // Who knows nobody, or one who is silent, may be waiting for this node to know another.
                fetcher.round_robin += usize::from(fetcher.target(&core) != leader);
                core.observed_leader(leader.map(broker_id_of));
            }
            Err(error) => {
                tracing::debug!(%error, "cannot fetch metadata; will retry");
                fetcher.leader = None;
                fetcher.skipped = target.map(|id| (id, clock.tick() + SKIP_DURATION));
                fetcher.failures = fetcher.failures.saturating_add(1);
                fetcher.round_robin += 1;
                fetcher.connection.take();
                core.observed_leader(None);
                clock.sleep(RETRY_BACKOFF).await;
            }
        }
    }
}

impl MetadataFetcher {
    /// How long the next answer is waited for.
    fn timeout(&self) -> Duration {
        let factor = 1u32.checked_shl(self.failures).unwrap_or(u32::MAX);
        FETCH_TIMEOUT_MIN.saturating_mul(factor).min(FETCH_TIMEOUT_MAX)
    }

    /// Learns from `target` what was decided, and who leads.
    async fn fetch(&self, core: &Core, target: Option<u64>) -> Result<Option<u64>, ObserveError> {
        let target = target.ok_or(PeerError::NoAddress(core.identity.id()))?;
        let connection = self.connection(core, target).await?;
        let version = core.publisher.latest().version;
        let is_discovering = self.leader != Some(target) && self.skipped(core).is_some();
        let request = FetchMetadataRequest {
            cluster_id: Str::from(&*core.identity.cluster_id),
            broker_id: core.identity.node.0,
            version: i64::try_from(version).unwrap_or(i64::MAX),
            max_wait_ms: if is_discovering { DISCOVERY_WAIT_MS } else { MAX_WAIT_MS },
            max_bytes: BYTES_MAX,
            ..Default::default()
        };
        let api_version = *FetchMetadataRequest::API_KEY.versions().end();
        let response =
            connection.send_with_version(&request, api_version, FETCH_TIMEOUT_MAX).await?;
        if response.error_code != 0 {
            let code = ErrorCode::from_number(response.error_code);
            return Err(ObserveError::Rejected(code.map_or("an unknown error", ErrorCode::name)));
        }
        let leader = (response.leader_id >= 0).then(|| raft_id(BrokerId(response.leader_id)));
        apply_response(core, response)?;
        Ok(leader)
    }

    /// Who is left alone now.
    fn skipped(&self, core: &Core) -> Option<u64> {
        let (id, until) = self.skipped?;
        (core.world.clock.tick() < until).then_some(id)
    }

    /// The leader, else any other node that is known, in turn; who is silent only if there is nobody else.
    fn target(&self, core: &Core) -> Option<u64> {
        let (local_id, skipped) = (core.identity.id(), self.skipped(core));
        if let Some(leader) = self.leader.filter(|id| *id != local_id && Some(*id) != skipped) {
            return Some(leader);
        }
        let state = core.publisher.latest();
        let registered = state.image.live_brokers().map(|(id, _)| raft_id(id));
        let mut candidates: Vec<u64> = core.voters.keys().copied().chain(registered).collect();
        candidates.sort_unstable();
        candidates.dedup();
        candidates.retain(|id| *id != local_id);
        if candidates.len() > 1 {
            candidates.retain(|id| Some(*id) != skipped);
        }
        (!candidates.is_empty()).then(|| candidates[self.round_robin % candidates.len()])
    }

    async fn connection(&self, core: &Core, target: u64) -> Result<Connection, PeerError> {
        if let Some((peer, connection)) = &*self.connection.borrow()
            && *peer == target
            && !connection.is_closed()
        {
            return Ok(connection.clone());
        }
        let (host, port) = core.address_of(target).ok_or(PeerError::NoAddress(target))?;
        let connection = core.peers.connect(&host, port, Purpose::MetadataFetch).await?;
        *self.connection.borrow_mut() = Some((target, connection.clone()));
        Ok(connection)
    }
}

/// Makes known what was decided.
fn apply_response(core: &Core, response: FetchMetadataResponse) -> Result<(), RecordsError> {
    let node = core.identity.node;
    let mut state = core.publisher.latest();
    if let Some(snapshot) = response.snapshot {
        Arc::make_mut(&mut state).restore(snapshot, node)?;
    }
    for entry in response.entries {
        if u64::try_from(entry.version).ok() != Some(state.version + 1) {
            // Somebody else has published meanwhile.
            continue;
        }
        Arc::make_mut(&mut state).apply(&decode_records(&entry.records)?, node);
        core.publisher.retain_records(state.version, &entry.records);
    }
    core.publisher.publish(&state);
    Ok(())
}
