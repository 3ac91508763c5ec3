//! Handles ListConfigResources (API key 74, KIP-1142). Version 0 lists only client metrics
//! subscriptions.

use engine::metadata::Resource;
use wire::list_config_resources::response::ConfigResource;
use wire::{ErrorCode, ListConfigResourcesRequest, ListConfigResourcesResponse, Str};

use super::super::context::RequestContext;
use super::super::error_number;

const TOPIC: i8 = Resource::TOPIC;
const BROKER: i8 = Resource::BROKER;
const BROKER_LOGGER: i8 = Resource::BROKER_LOGGER;
const CLIENT_METRICS: i8 = Resource::CLIENT_METRICS;
const GROUP: i8 = Resource::GROUP;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let requested = if ctx.version == 0 { vec![CLIENT_METRICS] } else { request.resource_types };
    let mut types = vec![TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP];
    if !requested.iter().all(|it| types.contains(it)) {
        let error_code = error_number(ErrorCode::UnsupportedVersion);
        return ListConfigResourcesResponse { error_code, ..Default::default() };
    }
    types.retain(|it| requested.is_empty() || requested.contains(it));
    let state = ctx.state();
    let topics = state.image.visible_topics().map(|topic| (TOPIC, Str::from(&*topic.name)));
    let brokers = state
        .image
        .live_brokers()
        .flat_map(|(id, _)| [BROKER, BROKER_LOGGER].map(|kind| (kind, Str::from(id.to_string()))));
    let configured = state.image.configured_resources().filter_map(|resource| match resource {
        Resource::Group(name) => Some((GROUP, Str::from(&**name))),
        Resource::ClientMetrics(name) => Some((CLIENT_METRICS, Str::from(&**name))),
        _ => None,
    });
    let resources =
        topics.chain(brokers).chain(configured).filter(|(kind, _)| types.contains(kind)).map(
            |(resource_type, resource_name)| ConfigResource {
                resource_name,
                resource_type,
                ..Default::default()
            },
        );
    ListConfigResourcesResponse { config_resources: resources.collect(), ..Default::default() }
}
