//! Handles BalanceCluster (API key 10011): returns the planned replica moves and leader changes
//! that would balance the cluster, and starts or stops balancing. `controller/balance.rs` executes
//! the plan.

use std::sync::Arc;

use broker_base::errors::KafkaCode;
use broker_base::metadata::State;
use broker_cluster::controller::measure_loads;
use engine::metadata::Controller;
use engine::metadata::balance::{BalanceBlocker, Plan};
use engine::{BrokerId, TopicId};
use wire::balance_cluster::response::{BrokerLoad, PlannedLeader, PlannedMove};
use wire::private::BalanceOperation;
use wire::{BalanceClusterRequest, BalanceClusterResponse, ErrorCode, Str};
use world::tasks::{Pool, blocking};

use super::super::context::RequestContext;
use super::super::{error_message, error_number};

/// The maximum number of moves in a response. The rest are planned once these are done.
const MOVES_MAX: usize = 10_000;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: BalanceClusterRequest,
) -> BalanceClusterResponse {
    let error_response = |code: ErrorCode, reason: &dyn std::fmt::Display| BalanceClusterResponse {
        error_code: error_number(code),
        error_message: error_message(&reason),
        ..Default::default()
    };
    let should_run = match BalanceOperation::from_code(request.operation) {
        Ok(BalanceOperation::Describe) => None,
        Ok(BalanceOperation::Start) => Some(true),
        Ok(BalanceOperation::Stop) => Some(false),
        Err(unknown) => return error_response(ErrorCode::InvalidRequest, &unknown),
    };
    if let Some(should_run) = should_run {
        let request = move |c: &Controller<'_>| c.balancer().request_balance(should_run);
        if let Err(error) = ctx.controller().control.decide(request).await {
            return error_response(error.code(), &error);
        }
    }
    let loads = measure_loads(ctx.controller(), &ctx.replicas().router).await;
    let state = ctx.node().state();
    let planning_state = Arc::clone(&state);
    // Planning for thousands of partitions would block the shard for too long.
    let plan = move || {
        let State { image, settings, .. } = &*planning_state;
        let balancer = Controller::new(image, settings).balancer();
        let blocker = balancer.balance_blocker().or(balancer.measurement_blocker(&loads));
        (balancer.plan_balance(&loads, MOVES_MAX), blocker)
    };
    let (plan, blocker) = blocking(&*ctx.node().world.tasks, Pool::Files, plan).await;
    to_response(&state, &plan, blocker)
}

fn to_response(
    state: &State,
    plan: &Plan,
    blocker: Option<BalanceBlocker>,
) -> BalanceClusterResponse {
    let name = |id: TopicId| state.image.topic_by_id(id).map_or("", |topic| &*topic.name);
    let moves = plan.moves.iter().flatten().map(|it| PlannedMove {
        topic: Str::from(name(it.topic_id)),
        partition: it.index,
        from: it.from.0,
        to: it.to.0,
        bytes: bytes(it.bytes),
        ..Default::default()
    });
    let leaders = plan.leaders.iter().map(|it| PlannedLeader {
        topic: Str::from(name(it.topic_id)),
        partition: it.index,
        from: it.from.0,
        to: it.replicas.first().map_or(-1, |BrokerId(id)| *id),
        ..Default::default()
    });
    let brokers = plan.usage.iter().map(|(id, (current, planned))| BrokerLoad {
        broker_id: id.0,
        replicas: count(current.replicas),
        planned_replicas: count(planned.replicas),
        bytes: bytes(current.bytes),
        planned_bytes: bytes(planned.bytes),
        preferred: count(current.preferred),
        planned_preferred: count(planned.preferred),
        bytes_per_second: bytes(current.bytes_per_second),
        planned_bytes_per_second: bytes(planned.bytes_per_second),
        ..Default::default()
    });
    BalanceClusterResponse {
        error_message: None,
        is_running: state.image.is_balance_requested() || state.settings.broker.balance_enable,
        paused_reason: blocker.map(|blocker| Str::from(blocker.to_string())),
        incomplete_reason: plan.no_room.as_ref().map_or(Str::EMPTY, |it| it.to_string().into()),
        active_reassignments: count(state.image.reassignments().count()),
        moves: moves.collect(),
        leaders: leaders.collect(),
        brokers: brokers.collect(),
        ..Default::default()
    }
}

fn count(value: usize) -> i32 {
    i32::try_from(value).unwrap_or(i32::MAX)
}

fn bytes(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}
