//! Handles DescribeBrokers (API key 10007): returns each broker's load, replication status and
//! drain progress.

use std::sync::Arc;

use broker_base::errors::KafkaCode;
use broker_cluster::controller::voters;
use bytes::Bytes;
use engine::BrokerId;
use engine::metadata::{
    Broker, BrokerLoad, Decision, Drain, DrainProgress, Resource, broker_loads,
};
use wire::describe_brokers::response::{DescribedBroker, SupportedFeature};
use wire::private::{DrainMode, Scaling};
use wire::{DescribeBrokersRequest, DescribeBrokersResponse, ErrorCode, Message, Reader, Str, Tag};

use super::super::context::{RequestContext, first_address};
use super::super::{Body, error_message, error_number};

const STORAGE_LIMIT: &str = "klamm.storage.limit.bytes";

/// The controller's information about one broker.
struct BrokerStatus {
    id: BrokerId,
    broker: Arc<Broker>,
    load: BrokerLoad,
    drain: Option<DrainProgress>,
    scaling: Option<Scaling>,
}

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DescribeBrokersRequest,
) -> DescribeBrokersResponse {
    let voters = voters(ctx.controller()).await;
    let requested = request.broker_ids;
    let space = ctx.controller().drain_space();
    let decision = ctx.controller().control.decide(move |controller| {
        let loads = broker_loads(controller.image);
        let is_requested =
            |id: BrokerId| requested.as_ref().is_none_or(|requested| requested.contains(&id.0));
        let brokers = controller.image.brokers().filter(|(id, _)| is_requested(*id));
        let statuses = brokers.map(|(id, broker)| BrokerStatus {
            id,
            broker: Arc::clone(broker),
            load: loads.get(&id).copied().unwrap_or_default(),
            drain: controller.drains().drain_progress(id, &space),
            scaling: controller.image.scaling(id),
        });
        Decision { records: Vec::new(), reply: statuses.collect::<Vec<_>>() }
    });
    let statuses = match decision.await {
        Ok(statuses) => statuses,
        Err(error) => {
            return DescribeBrokersResponse {
                error_code: error_number(error.code()),
                error_message: error_message(&error),
                ..Default::default()
            };
        }
    };
    let brokers = statuses.into_iter().map(|it| DescribedBroker {
        is_voter: voters.iter().any(|voter| voter.matches(it.id, &it.broker)),
        is_controller: it.id == ctx.node().id,
        ..describe(&ctx, it)
    });
    let brokers = brokers.collect();
    DescribeBrokersResponse { error_message: None, brokers, ..Default::default() }
}

/// Returns the response if only this broker knows it, so that the request is not forwarded: why it
/// cannot serve, or what it waits for at startup.
pub(in crate::api) fn own_state(
    ctx: &RequestContext,
    body: &Body,
) -> Option<DescribeBrokersResponse> {
    let lifecycle = &ctx.node().lifecycle;
    let asks_for_wait = || {
        let mut reader = Reader::new(Bytes::copy_from_slice(&body.frame[body.body_start..]));
        let request = DescribeBrokersRequest::decode(&mut reader, ctx.version);
        request.is_ok_and(|it| it.unknown.has(Tag::StartupWait))
    };
    let reason = match lifecycle.not_ready.get() {
        Some(reason) => reason,
        None if !asks_for_wait() => return None,
        None if lifecycle.is_serving() => return Some(DescribeBrokersResponse::default()),
        None => lifecycle.startup_wait.describe(),
    };
    Some(DescribeBrokersResponse {
        error_code: error_number(ErrorCode::BrokerNotAvailable),
        error_message: error_message(&reason),
        ..Default::default()
    })
}

fn describe(ctx: &RequestContext, status: BrokerStatus) -> DescribedBroker {
    let BrokerStatus { id, broker, load, drain, scaling } = status;
    // Administrators see every broker, even one without the client's listener.
    let address = ctx.address_of(&broker).or_else(|| first_address(&broker));
    let (host, port) = address.unwrap_or((Str::EMPTY, -1));
    let mode = match drain.as_ref().map(|progress| progress.drain) {
        None => DrainMode::None,
        Some(Drain::Leadership) => DrainMode::Leadership,
        Some(Drain::All) => DrainMode::All,
    };
    let blockers = drain.iter().flat_map(|progress| &progress.blockers);
    let blockers = blockers.map(|(blocker, (count, first))| {
        Str::from(format!("{blocker}: {count} partition(s), including {first}"))
    });
    let features = broker.features.iter().map(|feature| SupportedFeature {
        name: Str::from(&*feature.name),
        min_level: feature.min,
        max_level: feature.max,
        ..Default::default()
    });
    let degraded =
        if broker.fenced { None } else { ctx.controller().degraded_reason(id, broker.epoch) };
    DescribedBroker {
        broker_id: id.0,
        degraded_reason: degraded.map(|it| Str::from(it.name())).unwrap_or_default(),
        broker_epoch: broker.epoch,
        host,
        port,
        rack: broker.rack.as_deref().map(Str::from),
        is_fenced: broker.fenced,
        is_stopping: broker.in_controlled_shutdown,
        is_cordoned: broker.cordoned,
        drain: mode.code(),
        scaling: scaling.map(|it| Str::from(it.name())).unwrap_or_default(),
        is_drained: drain.as_ref().is_some_and(|progress| progress.is_done),
        drain_blockers: blockers.collect(),
        leaders: count(load.leaders),
        replicas: count(load.replicas),
        in_sync: count(load.in_sync),
        lagging: count(load.lagging),
        preferred: count(load.preferred),
        preferred_led: count(load.preferred_led),
        storage_limit: storage_limit(ctx, id).unwrap_or(0),
        features: features.collect(),
        ..Default::default()
    }
}

/// Returns the broker's dynamic storage limit. Its static configuration may have a different one.
fn storage_limit(ctx: &RequestContext, id: BrokerId) -> Option<i64> {
    ctx.state().image.config(&Resource::Broker(id)).get(STORAGE_LIMIT)?.parse().ok()
}

fn count(partitions: usize) -> i32 {
    i32::try_from(partitions).unwrap_or(i32::MAX)
}
