//! Answers ApiKey 10, FindCoordinator: which broker coordinates a group or a transactional id. The first request
//! of each kind creates its internal topic.

use engine::metadata::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use wire::find_coordinator::response::Coordinator;
use wire::{ErrorCode, FindCoordinatorRequest, FindCoordinatorResponse, Str};

use super::super::context::RequestContext;
use super::super::number;
use super::super::topics::auto_create;
use crate::coordinator::partition_for;
use crate::ids::PartitionId;

/// Many keys in one request, from here on (KIP-699).
const BATCHED_SINCE: i16 = 4;

/// Kafka's codes of what is coordinated.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

/// Where a coordinator is.
struct Place {
    node_id: i32,
    host: Str,
    port: i32,
}

type Found = Result<Place, (ErrorCode, String)>;

pub(crate) async fn handle(
    call: RequestContext,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    if call.version < BATCHED_SINCE {
        let Coordinator { node_id, host, port, error_code, error_message, .. } =
            answer(request.key.clone(), find(&call, request.key_type, &request.key).await);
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
        let found = find(&call, request.key_type, &key).await;
        coordinators.push(answer(key, found));
    }
    FindCoordinatorResponse { coordinators, error_message: None, ..Default::default() }
}

fn answer(key: Str, found: Found) -> Coordinator {
    let (place, error_code, error_message) = match found {
        Ok(place) => (place, 0, None),
        Err((code, message)) => {
            let nowhere = Place { node_id: -1, host: Str::EMPTY, port: -1 };
            (nowhere, number(code), Some(Str::from(message)))
        }
    };
    let Place { node_id, host, port } = place;
    Coordinator { key, node_id, host, port, error_code, error_message, ..Default::default() }
}

async fn find(call: &RequestContext, key_type: i8, key: &str) -> Found {
    match key_type {
        GROUP => find_leader(call, CONSUMER_OFFSETS, key).await,
        TRANSACTION if call.state().image.has_transactions() => {
            find_leader(call, TRANSACTION_STATE, key).await
        }
        // Not retriable, so that a producer fails at once.
        TRANSACTION => Err((
            ErrorCode::UnsupportedVersion,
            "transactions require transaction.version 1 or later; hint: upgrade all brokers, then \
             run `klamm cluster finalize`"
                .to_owned(),
        )),
        other => {
            Err((ErrorCode::InvalidRequest, format!("unsupported coordinator key type {other}")))
        }
    }
}

/// The partition of an internal topic that stores `key`. Creates the topic if needed.
pub(in crate::api) async fn coordinator_partition(
    call: &RequestContext,
    topic: &str,
    key: &str,
) -> Result<PartitionId, (ErrorCode, String)> {
    if call.state().image.topic(topic).is_none() {
        create_topic(call, topic).await?;
    }
    partition_for(&call.state(), topic, key)
        .ok_or_else(|| (ErrorCode::CoordinatorNotAvailable, format!("{topic} is being created")))
}

async fn find_leader(call: &RequestContext, topic: &str, key: &str) -> Found {
    let id = coordinator_partition(call, topic, key).await?;
    let unavailable = |why: &str| (ErrorCode::CoordinatorNotAvailable, why.to_owned());
    let state = call.state();
    let leader = state.image.partition(topic, id.index).and_then(|partition| partition.leader);
    let broker = leader.and_then(|leader| Some((leader, state.image.broker(leader)?)));
    let (leader, broker) =
        broker.ok_or_else(|| unavailable(&format!("{topic}-{} has no leader", id.index)))?;
    let address = call.address_of(broker);
    let (host, port) =
        address.ok_or_else(|| unavailable("the coordinator has no listener with this name"))?;
    Ok(Place { node_id: leader.0, host, port })
}

/// Creates the topic; somebody else may have done so meanwhile.
async fn create_topic(call: &RequestContext, topic: &str) -> Result<(), (ErrorCode, String)> {
    let created = auto_create::create(call, [topic.to_owned()]).await;
    match created.into_iter().next() {
        None => Ok(()),
        Some((name, (code, why))) => {
            tracing::error!(
                topic = name,
                code = code.name(),
                why,
                "cannot create an internal topic"
            );
            Err((ErrorCode::CoordinatorNotAvailable, why))
        }
    }
}
