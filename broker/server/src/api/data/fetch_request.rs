//! Parses a Fetch request into its parameters and its fetch session update.

use std::sync::Arc;
use std::time::Duration;

use broker_transfer::log_reader::{DEBUGGING_REPLICA_ID, Reader};
use engine::BrokerId;
use engine::fetch_session::{PartitionFetch, SessionRequest, TopicKey};
use engine::replication::via_bucket::Fallback;
use engine::security::QuotaKind;
use wire::visit::TopicRef;
use wire::visit::fetch::Fetch;
use wire::{FetchResponse, Message as _};

use super::super::Body;
use super::super::context::RequestContext;

/// The first version in which consumers send their rack and can be redirected to followers
/// (KIP-392).
const RACKS_SINCE: i16 = 11;

/// The parameters of a Fetch request, without its partitions.
pub(super) struct FetchParams {
    pub(super) max_wait: Duration,
    pub(super) min_bytes: usize,
    pub(super) max_bytes: usize,
    pub(super) reader: Reader,
    /// Whether the reader is known to be in another rack.
    pub(super) is_cross_rack: bool,
    /// Whether the client claims to be a follower but is not authorized as a broker.
    pub(super) is_denied: bool,
}

/// Parses a request. An error closes the connection.
pub(super) fn read_request(
    ctx: &RequestContext,
    body: &Body,
) -> Result<(FetchParams, SessionRequest), String> {
    let request = Fetch::parse(&body.frame, body.body_start, ctx.version)
        .map_err(|error| format!("cannot read FetchRequest v{}: {error}", ctx.version))?;
    let unsigned = |value: i32| usize::try_from(value).unwrap_or(0);
    let fetch_max = ctx.state().settings.broker.fetch_max_bytes;
    // One response takes at most a second's worth of the quota, so that throttle times stay short.
    let fetch_max = ctx
        .context
        .throttle
        .rate(QuotaKind::Fetch)
        .map_or(fetch_max, |rate| fetch_max.min(rate.get() as i32));
    let is_denied = request.replica_id >= 0 && !ctx.is_broker();
    if let Some(offset) = request.offset_without_controller
        && request.replica_id >= 0
        && !is_denied
    {
        let lease = &ctx.replicas().membership.lease;
        lease.on_fetch_without_controller(BrokerId(request.replica_id), offset, ctx.now());
    }
    let session_changes = || {
        let by_session = ctx.shard().dirty_partitions.borrow();
        by_session.get(&request.session_id).map_or_else(Arc::default, Arc::clone)
    };
    let is_cross_rack = match request.replica_id {
        0.. => ctx.node().is_in_other_rack(&ctx.state(), BrokerId(request.replica_id)),
        _ => !request.rack_id.is_empty() && ctx.node().is_other_rack(&ctx.state(), request.rack_id),
    };
    // A follower names its rack only if it accepts downloads, which are listed in a tagged field.
    let accepts_downloads =
        !request.rack_id.is_empty() && ctx.version >= FetchResponse::FLEXIBLE_FROM;
    let params = FetchParams {
        is_cross_rack,
        is_denied,
        max_wait: Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)),
        min_bytes: unsigned(request.min_bytes.min(request.max_bytes)),
        max_bytes: unsigned(request.max_bytes.min(fetch_max)),
        reader: match request.replica_id {
            0.. if !is_denied => Reader::Replica {
                id: BrokerId(request.replica_id),
                epoch: request.replica_epoch,
                dirty_partitions: session_changes(),
                cross_rack: is_cross_rack.then(|| match accepts_downloads {
                    true => ctx.tiers().replication.check_staging(),
                    false => Err(Fallback::Download),
                }),
            },
            DEBUGGING_REPLICA_ID => Reader::Debugging,
            _ => Reader::Consumer {
                read_committed: request.isolation_level == 1,
                rack: (ctx.version >= RACKS_SINCE).then(|| request.rack_id.into()),
                dirty_partitions: match request.session_epoch {
                    ..0 => None,
                    0 => Some(Arc::default()),
                    1.. => Some(session_changes()),
                },
            },
        },
    };
    let mut names = TopicNameCache::default();
    let session = SessionRequest {
        session_id: request.session_id,
        epoch: request.session_epoch,
        uses_topic_ids: ctx.version >= 13,
        replica: params.reader.replica(),
        partitions: request
            .partitions()
            .map(|partition| {
                let fetch_partition = PartitionFetch {
                    fetch_offset: partition.fetch_offset,
                    max_bytes: partition.max_bytes,
                    current_leader_epoch: partition.current_leader_epoch,
                    last_fetched_epoch: partition.last_fetched_epoch,
                    log_start_offset: partition.log_start_offset,
                    unsynced_from: partition.unsynced_from,
                };
                ((names.key(partition.topic), partition.index), fetch_partition)
            })
            .collect(),
        forgotten: request
            .forgotten()
            .map(|partition| (names.key(partition.topic), partition.index))
            .collect(),
    };
    Ok((params, session))
}

/// Shares one name allocation among the partitions of a topic, which are consecutive in a request.
#[derive(Default)]
struct TopicNameCache {
    last: Option<Arc<str>>,
}

impl TopicNameCache {
    fn key(&mut self, topic: TopicRef<'_>) -> TopicKey {
        match topic {
            TopicRef::Id(id) => TopicKey::Id(id),
            TopicRef::Name(name) => match &self.last {
                Some(last) if **last == *name => TopicKey::Name(Arc::clone(last)),
                _ => {
                    let name: Arc<str> = name.into();
                    self.last = Some(Arc::clone(&name));
                    TopicKey::Name(name)
                }
            },
        }
    }
}
