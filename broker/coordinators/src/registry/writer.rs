//! Applies schema registry changes one at a time, or forwards them to the leader of the registry's
//! partition.
//!
//! A change is appended only if the log still ends at the position that the change was evaluated
//! against, so no schema ID is assigned twice.

use std::sync::Arc;

use broker_cluster::peer_connections::PeerConnections;
use schemas::registry::{Decision, Request, Response};
use tokio::sync::{mpsc, oneshot};
use wire::SchemaRegistryRequest;
use wire::ownership::Actor;

use super::log::{self, Log, Position};
use super::{Available, Registry, Unavailable};

/// An authorized request that changes the registry.
pub(super) struct Write {
    pub(super) request: Arc<Request>,
    /// The snapshot position at which this broker evaluated the request, and the result. `None` for
    /// a request that another broker forwarded.
    pub(super) decided: Option<(Option<Position>, Decision)>,
    pub(super) reply: oneshot::Sender<Available<Response>>,
}

pub(super) async fn run(registry: &Arc<Registry>, log: &Log, writes: &mut mpsc::Receiver<Write>) {
    let connections = PeerConnections::new(&registry.node);
    while let Some(Write { request, decided, reply }) = writes.recv().await {
        if reply.is_closed() {
            continue;
        }
        let result = match log::leader(&registry.node) {
            Ok((leader, _)) if leader == registry.node.id => {
                commit(registry, log, &request, decided).await
            }
            Ok((leader, _)) if decided.is_some() => {
                let forwarded = SchemaRegistryRequest {
                    method: request.method.as_str().into(),
                    target: request.target.as_str().into(),
                    body: request.body.clone().into(),
                    is_forwarded: true,
                    ..Default::default()
                };
                log::send_to_leader(&connections, leader, &forwarded).await.and_then(|response| {
                    let (status, body) = (
                        response.status.unsigned_abs(),
                        String::from_utf8_lossy(&response.body).into_owned(),
                    );
                    if (200..500).contains(&status) {
                        Ok(Response { status, body })
                    } else {
                        Err(Unavailable::LeaderFailed { leader, response: body })
                    }
                })
            }
            Ok(_) => Err(Unavailable::LeaderChanging),
            Err(reason) => Err(reason),
        };
        // Refresh the snapshot, so that this broker's record validation sees the change at once. If
        // this fails, the follower task's next poll refreshes it.
        let _ = registry.sync().await;
        let _ = reply.send(result);
    }
}

async fn commit(
    registry: &Registry,
    log: &Log,
    request: &Arc<Request>,
    decided: Option<(Option<Position>, Decision)>,
) -> Available<Response> {
    registry.sync().await?;
    let (position, Decision { response, records, .. }) = match decided {
        Some(decided) if decided.0 == registry.snapshot().position => decided,
        _ => registry.decide(None, &Actor::Client, request).await,
    };
    if !records.is_empty() {
        log.append(position.ok_or(Unavailable::Deleted)?, records).await?;
    }
    Ok(response)
}
