//! Keeps a restore from deleting records only because the new brokers lack the old ones' static settings.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use broker_base::metadata::State;
use broker_base::peer::Purpose;
use broker_cluster::node::Node;
use broker_cluster::peer_connections::{ConnectionKey, PeerConnections};
use engine::metadata::{Resource, is_internal};
use wire::private::tier::{DefaultRetention, TierOperation};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the defaults of the first broker that answers. Those of a dedicated controller apply to no log.
pub(super) async fn default_retention_of_brokers(
    node: &Arc<Node>,
    state: &State,
) -> Option<DefaultRetention> {
    if !state.settings.broker.is_controller_only() {
        return Some(default_retention(state));
    }
    let connections = PeerConnections::new(node);
    let request = TierOperation::DefaultRetention.request();
    let partitions = state.image.topics().flat_map(|topic| topic.partitions.iter());
    for leader in partitions.filter_map(|partition| partition.leader).collect::<BTreeSet<_>>() {
        let response = connections
            .send(ConnectionKey::new(leader, Purpose::Controller), &request, REQUEST_TIMEOUT)
            .await;
        if let Some(retention) = response.ok().and_then(|it| DefaultRetention::of(&it)) {
            return Some(retention);
        }
    }
    None
}

/// Returns this node's defaults.
pub fn default_retention(state: &State) -> DefaultRetention {
    let topic = state.settings.topic_lenient(&config::Properties::new());
    DefaultRetention {
        ms: topic.retention_ms,
        bytes: topic.retention_bytes,
        compacts: topic.cleanup_policy.compact,
        deletes: topic.cleanup_policy.delete,
    }
}

/// Fails if a topic would keep less under the settings in `restored` than it did under the `former` defaults.
pub(super) fn check_kept_by(former: DefaultRetention, restored: &State) -> Result<(), String> {
    let next = default_retention(restored);
    let is_lower = |next: i64, previous: i64| next >= 0 && (previous < 0 || next < previous);
    let removes_more = (next.compacts && !former.compacts) || (next.deletes && !former.deletes);
    let settings = [
        ("retention.ms", is_lower(next.ms, former.ms), former.ms.to_string()),
        ("retention.bytes", is_lower(next.bytes, former.bytes), former.bytes.to_string()),
        ("cleanup.policy", removes_more, former.policy().to_owned()),
    ];
    for (key, _, previous) in settings.into_iter().filter(|(_, is_stricter, _)| *is_stricter) {
        let names =
            restored.image.topics().map(|topic| &topic.name).filter(|name| !is_internal(name));
        let mut affected = names.filter(|name| {
            !restored.image.config(&Resource::Topic((*name).clone())).contains_key(key)
        });
        if let Some(name) = affected.next() {
            return Err(format!(
                "the default {key} of these brokers would remove records of {name} that the old ones kept; hint: \
                 set log.{key}={previous} on all nodes; you can change it after the restore"
            ));
        }
    }
    Ok(())
}
