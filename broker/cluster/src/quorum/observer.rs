//! Follows the metadata with `FetchMetadata` on a node that no leader replicates to: a non-voter,
//! or a voter whose disk is full or hangs. It fetches from the leader, or from any node that
//! may know the leader.
//!
//! The observer computes the same states as the state machine, so both may publish, and the newer
//! state wins.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use broker_base::metadata::{RecordsError, decode_records};
use broker_base::peer::Purpose;
use client::connection::Connection;
use engine::BrokerId;
use wire::{ErrorCode, FetchMetadataRequest, FetchMetadataResponse, Request, Str};

use super::Core;
use super::transport::{PeerError, broker_id_of, raft_id};

/// How often to check whether the node still has contact with a leader.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a configured voter waits for contact from a leader before it starts observing.
const VOTER_START_DELAY: Duration = Duration::from_secs(2);
/// How long the peer may hold a fetch while there are no new records.
const MAX_WAIT_MS: i32 = 500;
/// The maximum fetch wait after a peer has failed to respond. It is short, so that the other peers
/// report a new leader quickly.
const DISCOVERY_WAIT_MS: i32 = 100;
/// The initial timeout of a fetch. A dead host sends no error, and a broker that does not find the
/// new leader in time is fenced.
const FETCH_TIMEOUT_MIN: Duration = Duration::from_millis(800);
/// The timeout doubles after each failure up to this limit, because a full snapshot may be large.
const FETCH_TIMEOUT_MAX: Duration = Duration::from_secs(5);
/// How long a peer that failed to respond is skipped.
const SKIP_DURATION: Duration = Duration::from_secs(2);
/// The delay after a failed fetch.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// The maximum size of the records in one response.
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

/// Chooses the peer to fetch from, and holds the connection to it.
#[derive(Default)]
struct MetadataFetcher {
    /// The leader according to the last response.
    leader: Option<u64>,
    /// The peer that failed to respond, and until when it is skipped.
    skipped: Option<(u64, Duration)>,
    /// The number of consecutive failed fetches.
    failures: u32,
    /// Incremented by each fetch that finds no usable leader, to rotate through the peers.
    round_robin: usize,
    connection: RefCell<Option<(u64, Connection)>>,
}

/// Fetches metadata whenever this node has no contact with a leader. Never returns.
pub(super) async fn observe(core: Core) {
    let clock = &core.world.clock;
    if core.voters.contains_key(&core.identity.id()) {
        clock.sleep(VOTER_START_DELAY).await;
    }
    let mut fetcher = MetadataFetcher::default();
    loop {
        // On a full or hung disk, replicated entries wait. The broker must still learn of deletions
        // that free space, and of the leaderships that it loses.
        if core.has_leader_contact() && !core.log.writer().is_stalled() {
            fetcher = MetadataFetcher::default();
            core.set_observed_leader(None);
            clock.sleep(POLL_INTERVAL).await;
            continue;
        }
        let target = fetcher.target(&core);
        let result = clock
            .timeout(fetcher.timeout(), fetcher.fetch(&core, target))
            .await
            .unwrap_or(Err(PeerError::TimedOut.into()));
        match result {
            Ok(leader) => {
                (fetcher.leader, fetcher.failures) = (leader, 0);
                // Try another peer if this one knows no leader or only a skipped one, because a
                // different peer may already know the new leader.
                fetcher.round_robin += usize::from(fetcher.target(&core) != leader);
                core.set_observed_leader(leader.map(broker_id_of));
            }
            Err(error) => {
                tracing::debug!(%error, "cannot fetch metadata; will retry");
                fetcher.leader = None;
                fetcher.skipped = target.map(|id| (id, clock.tick() + SKIP_DURATION));
                fetcher.failures = fetcher.failures.saturating_add(1);
                fetcher.round_robin += 1;
                fetcher.connection.take();
                core.set_observed_leader(None);
                clock.sleep(RETRY_BACKOFF).await;
            }
        }
    }
}

impl MetadataFetcher {
    /// Returns the timeout for the next fetch.
    fn timeout(&self) -> Duration {
        let factor = 1u32.checked_shl(self.failures).unwrap_or(u32::MAX);
        FETCH_TIMEOUT_MIN.saturating_mul(factor).min(FETCH_TIMEOUT_MAX)
    }

    /// Fetches and applies new records from `target`. Returns the leader that it reports.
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

    /// Returns the peer that is currently skipped.
    fn skipped(&self, core: &Core) -> Option<u64> {
        let (id, until) = self.skipped?;
        (core.world.clock.tick() < until).then_some(id)
    }

    /// Returns the leader, or else the next known node in rotation. A skipped peer is used only if
    /// there is no other.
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

/// Applies the fetched snapshot and records, and publishes the new state.
fn apply_response(core: &Core, response: FetchMetadataResponse) -> Result<(), RecordsError> {
    let node = core.identity.node;
    let mut state = core.publisher.latest();
    if let Some(snapshot) = response.snapshot {
        Arc::make_mut(&mut state).restore(snapshot, node)?;
    }
    for entry in response.entries {
        if u64::try_from(entry.version).ok() != Some(state.version + 1) {
            // The state machine has published a newer state in the meantime.
            continue;
        }
        Arc::make_mut(&mut state).apply(&decode_records(&entry.records)?, node);
        core.publisher.retain_records(state.version, &entry.records);
    }
    core.publisher.publish(&state);
    Ok(())
}
