//! Handles FindCoordinator (API key 10): returns the broker that coordinates a group or a
//! transactional ID. The first request of each kind creates its internal topic.

use broker_base::ids::PartitionId;
use broker_coordinators::coordinator::partition_for;
use engine::metadata::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use wire::find_coordinator::response::Coordinator;
use wire::{ErrorCode, FindCoordinatorRequest, FindCoordinatorResponse, Str};

use super::super::context::RequestContext;
use super::super::error_number;
use super::super::topics::auto_create;

/// The first version with several keys in one request (KIP-699).
const BATCHED_SINCE: i16 = 4;

/// Kafka's codes of coordinator key types.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

/// The node ID and address of a coordinator.
struct CoordinatorAddress {
    node_id: i32,
    host: Str,
    port: i32,
}

type FindResult = Result<CoordinatorAddress, (ErrorCode, String)>;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    if ctx.version < BATCHED_SINCE {
        let Coordinator { node_id, host, port, error_code, error_message, .. } =
            to_coordinator(request.key.clone(), find(&ctx, request.key_type, &request.key).await);
        return FindCoordinatorResponse {
            error_code,
            error_message,
            node_id,
            host,
            port,
            ..Default::default()
        };
    }
    let mut coordinators = Vec::with_capacity(request.coordinator_keys.len());
    for key in request.coordinator_keys {
        let result = find(&ctx, request.key_type, &key).await;
        coordinators.push(to_coordinator(key, result));
    }
    FindCoordinatorResponse { coordinators, error_message: None, ..Default::default() }
}

fn to_coordinator(key: Str, result: FindResult) -> Coordinator {
    let (address, error_code, error_message) = match result {
        Ok(address) => (address, 0, None),
        Err((code, message)) => {
            let no_node = CoordinatorAddress { node_id: -1, host: Str::EMPTY, port: -1 };
            (no_node, error_number(code), Some(Str::from(message)))
        }
    };
    let CoordinatorAddress { node_id, host, port } = address;
    Coordinator { key, node_id, host, port, error_code, error_message, ..Default::default() }
}

async fn find(ctx: &RequestContext, key_type: i8, key: &str) -> FindResult {
    match key_type {
        GROUP => find_leader(ctx, CONSUMER_OFFSETS, key).await,
        TRANSACTION => find_leader(ctx, TRANSACTION_STATE, key).await,
        other => {
            Err((ErrorCode::InvalidRequest, format!("unsupported coordinator key type {other}")))
        }
    }
}

/// The partition of an internal topic that stores `key`. Creates the topic if needed.
pub(in crate::api) async fn coordinator_partition(
    ctx: &RequestContext,
    topic: &str,
    key: &str,
) -> Result<PartitionId, (ErrorCode, String)> {
    if ctx.state().image.topic(topic).is_none() {
        create_topic(ctx, topic).await?;
    }
    partition_for(&ctx.state(), topic, key)
        .ok_or_else(|| (ErrorCode::CoordinatorNotAvailable, format!("{topic} is being created")))
}

async fn find_leader(ctx: &RequestContext, topic: &str, key: &str) -> FindResult {
    let id = coordinator_partition(ctx, topic, key).await?;
    let unavailable = |reason: &str| (ErrorCode::CoordinatorNotAvailable, reason.to_owned());
    let state = ctx.state();
    let leader = state.image.partition(topic, id.index).and_then(|partition| partition.leader);
    let broker = leader.and_then(|leader| Some((leader, state.image.broker(leader)?)));
    let (leader, broker) =
        broker.ok_or_else(|| unavailable(&format!("{topic}-{} has no leader", id.index)))?;
    let address = ctx.address_of(broker);
    let (host, port) =
        address.ok_or_else(|| unavailable("the coordinator has no listener with this name"))?;
    Ok(CoordinatorAddress { node_id: leader.0, host, port })
}

/// Creates the topic. Succeeds if it was created concurrently.
async fn create_topic(ctx: &RequestContext, topic: &str) -> Result<(), (ErrorCode, String)> {
    let created = auto_create::create(ctx, [topic.to_owned()]).await;
    match created.into_iter().next() {
        None => Ok(()),
        Some((name, (code, reason))) => {
            let limiter = &ctx.shard().log_limiters.internal_topic;
            if let Some(suppressed) = limiter.try_acquire(ctx.now().tick) {
                tracing::error!(
                    topic = name,
                    code = code.name(),
                    why = reason,
                    left_out = (suppressed > 0).then_some(suppressed),
                    "cannot create an internal topic"
                );
            }
            Err((ErrorCode::CoordinatorNotAvailable, reason))
        }
    }
}
