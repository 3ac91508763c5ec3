//! Waits for this node's metadata to include every change that the controller has confirmed.

use std::time::Duration;

use wire::FetchMetadataRequest;

use super::ControllerChannel;
use crate::node::Node;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Waits until this node has the controller's latest metadata. Call it before an irreversible
/// action that depends on a config. Returns `false` if the caller has to retry.
pub async fn catch_up_with_controller(node: &Node, channel: &ControllerChannel) -> bool {
    if node.leadership().is_active {
        return true;
    }
    // Request the highest possible version, so that the response has no records.
    let request = FetchMetadataRequest {
        cluster_id: (*node.cluster_id).into(),
        broker_id: node.id.0,
        version: i64::MAX,
        ..Default::default()
    };
    let caught_up = async {
        let response =
            channel.forward(&request, TIMEOUT).await.ok().filter(|it| it.error_code == 0)?;
        let (version, mut states) =
            (u64::try_from(response.committed_version).ok()?, node.states());
        while states.borrow_and_update().version < version {
            states.changed().await.ok()?;
        }
        Some(())
    };
    node.world.clock.timeout(TIMEOUT, caught_up).await.flatten().is_some()
}
