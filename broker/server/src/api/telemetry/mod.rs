//! Client metrics (KIP-714): this broker's compiled subscriptions, and the values that clients have
//! pushed to it.

pub(super) mod get_telemetry_subscriptions;
pub(super) mod push_telemetry;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use engine::telemetry::{Assignment, ClientInfo, ClientMetrics, Subscriptions};
use wire::Uuid;
use world::sync::lock;

use super::context::RequestContext;

/// The state that all shards share.
#[derive(Default)]
pub(crate) struct Telemetry {
    subscriptions: Mutex<Arc<Subscriptions>>,
    metrics: Mutex<ClientMetrics>,
    /// The number of pushes by result.
    pushes: Mutex<BTreeMap<&'static str, u64>>,
}

impl Telemetry {
    pub(crate) fn metrics(&self) -> MutexGuard<'_, ClientMetrics> {
        lock(&self.metrics)
    }

    pub(crate) fn pushes(&self) -> MutexGuard<'_, BTreeMap<&'static str, u64>> {
        lock(&self.pushes)
    }
}

/// Returns the metrics that a request's client must push. This is computed each time, so a client
/// that does not push costs no memory.
fn client_subscription(ctx: &RequestContext, instance: Uuid) -> Assignment {
    let subscriptions = {
        let mut cached = lock(&ctx.context.apis.telemetry.subscriptions);
        let image = &ctx.state().image;
        if !cached.is_current(image.subscriptions()) {
            *cached = Arc::new(Subscriptions::from_image(image.subscriptions()));
        }
        Arc::clone(&cached)
    };
    subscriptions.assign(&ClientInfo {
        instance,
        client_id: ctx.client_id.as_deref().unwrap_or_default(),
        software: ctx.context.software(),
        address: ctx.context.peer,
    })
}
