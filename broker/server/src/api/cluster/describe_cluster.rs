//! Handles DescribeCluster (API key 60): lists the brokers or, on a controller listener, the
//! controllers (KIP-919).

use broker_base::metadata::State;
use engine::BrokerId;
use wire::acl::{CLUSTER_NAME, Operation, ResourceType};
use wire::describe_cluster::response::DescribeClusterBroker;
use wire::{DescribeClusterRequest, DescribeClusterResponse, ErrorCode, Str};

use super::super::context::RequestContext;
use super::super::{error_message, error_number};

/// Kafka's codes of endpoint types.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let error_response = |code, message: &str| DescribeClusterResponse {
        error_code: error_number(code),
        error_message: error_message(&message),
        ..Default::default()
    };
    let (nodes, controller) = match request.endpoint_type {
        BROKERS => {
            (brokers(&ctx, request.include_fenced_brokers), ctx.node().advertised_controller())
        }
        CONTROLLERS if !is_controller_listener(&ctx) => {
            let message = "this is not a controller listener; hint: use --bootstrap-server \
                           (bootstrap.servers), or a listener in controller.listener.names";
            return error_response(ErrorCode::MismatchedEndpointType, message);
        }
        CONTROLLERS if !ctx.allows_on_cluster(Operation::Describe) => {
            let message = "listing controllers needs Describe on the cluster";
            return error_response(ErrorCode::ClusterAuthorizationFailed, message);
        }
        CONTROLLERS => controllers(&ctx).await,
        other => {
            let message = format!("unsupported endpoint type {other}");
            return error_response(ErrorCode::UnsupportedEndpointType, &message);
        }
    };
    DescribeClusterResponse {
        error_message: None,
        endpoint_type: request.endpoint_type,
        cluster_id: Str::from(&*ctx.node().cluster_id),
        controller_id: controller.0,
        brokers: nodes,
        cluster_authorized_operations: ctx.authorized_operations(
            request.include_cluster_authorized_operations,
            ResourceType::Cluster,
            CLUSTER_NAME,
        ),
        ..Default::default()
    }
}

fn brokers(ctx: &RequestContext, include_fenced: bool) -> Vec<DescribeClusterBroker> {
    let state = ctx.state();
    let brokers = state
        .image
        .brokers()
        .filter(|(_, broker)| include_fenced || !broker.fenced)
        .filter(|(_, broker)| !broker.is_controller_only);
    let brokers = brokers.filter_map(|(id, broker)| {
        let (host, port) = ctx.address_of(broker)?;
        Some(DescribeClusterBroker {
            broker_id: id.0,
            host,
            port,
            rack: broker.rack.as_deref().map(Str::from),
            is_fenced: broker.fenced,
            ..Default::default()
        })
    });
    brokers.collect()
}

/// Whether the listener is named as a controller listener, or is this node's address as a voter.
fn is_controller_listener(ctx: &RequestContext) -> bool {
    let (state, name) = (ctx.state(), &*ctx.context.listener);
    let config = &state.settings.broker;
    let voter = config.controller_quorum_voters.iter().find(|it| it.id == config.node_id);
    let mut listeners = config.listeners.iter().chain(config.advertised());
    config.is_controller_listener(name)
        || config.is_controller_only()
        || voter.is_some_and(|voter| listeners.any(|it| it.name == name && it.port == voter.port))
}

/// Returns the quorum voters, and the ID to report as the active controller.
async fn controllers(ctx: &RequestContext) -> (Vec<DescribeClusterBroker>, BrokerId) {
    let voters = ctx.controller().quorum.progress().await.map(|it| it.voters).unwrap_or_default();
    let state = ctx.state();
    let nodes = voters.iter().filter_map(|voter| {
        let (host, port) = controller_address(ctx, &state, voter.id)?;
        Some(DescribeClusterBroker {
            broker_id: voter.id.0,
            host: host.into(),
            port: port.into(),
            ..Default::default()
        })
    });
    let nodes: Vec<_> = nodes.collect();
    // Every node forwards requests, so any will do if the active controller is not listed.
    let preferred = [ctx.node().leadership().leader, Some(ctx.node().id)];
    let listed = || nodes.iter().map(|it| BrokerId(it.broker_id));
    let active = preferred.into_iter().flatten().find(|id| listed().any(|it| it == *id));
    let active = active.or(listed().next()).unwrap_or(BrokerId(-1));
    (nodes, active)
}

/// Returns a controller's address from its registration, the configured voters or this node's
/// listeners, in that order. The fallbacks are needed because Kafka configs often omit the
/// controller listener from `advertised.listeners`.
fn controller_address(ctx: &RequestContext, state: &State, id: BrokerId) -> Option<(String, u16)> {
    let (config, name) = (&state.settings.broker, &*ctx.context.listener);
    let registered = state.image.broker(id).map_or(&[][..], |it| &it.listeners[..]);
    if let Some(listener) = registered.iter().find(|it| it.name == name) {
        return Some((listener.host.clone(), listener.port));
    }
    if let Some(voter) = config.controller_quorum_voters.iter().find(|it| it.id == id.0) {
        return Some((voter.host.clone(), voter.port));
    }
    let bound = config.listeners.iter().find(|it| it.name == name && id == ctx.node().id)?;
    let is_wildcard = matches!(&*bound.host, "" | "0.0.0.0" | "::");
    Some((if is_wildcard { &registered.first()?.host } else { &bound.host }.clone(), bound.port))
}
