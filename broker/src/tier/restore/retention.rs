//! Keeps a restore from deleting records only because the new brokers lack the old ones' static settings.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use engine::metadata::{Resource, is_internal};
use wire::TendTierRequest;

use crate::metadata::State;
use crate::node::Node;
use crate::peer::Purpose;
use crate::peer_connections::{ConnectionKey, PeerConnections};

/// The TendTier operation that returns a node's [`DefaultRetention`], as text.
pub(crate) const DEFAULT_RETENTION: i8 = 11;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The retention of a topic without settings of its own. A negative limit is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DefaultRetention {
    ms: i64,
    bytes: i64,
    compacts: bool,
    deletes: bool,
}

impl DefaultRetention {
    /// Returns the defaults of the first broker that answers. Those of a dedicated controller apply to no log.
    pub(super) async fn of_brokers(node: &Arc<Node>, state: &State) -> Option<Self> {
        if !state.settings.broker.is_controller_only() {
            return Some(Self::of(state));
        }
        let connections = PeerConnections::new(node);
        let request = TendTierRequest { operation: DEFAULT_RETENTION, ..Default::default() };
        let partitions = state.image.topics().flat_map(|topic| topic.partitions.iter());
        for leader in partitions.filter_map(|partition| partition.leader).collect::<BTreeSet<_>>() {
            let response = connections
                .send(ConnectionKey::new(leader, Purpose::Controller), &request, REQUEST_TIMEOUT)
                .await;
            if let Some(retention) = response.ok().and_then(|it| Self::parse(&it.damage?)) {
                return Some(retention);
            }
        }
        None
    }

    pub(crate) fn of(state: &State) -> Self {
        let topic = state.settings.topic_lenient(&config::Properties::new());
        Self {
            ms: topic.retention_ms,
            bytes: topic.retention_bytes,
            compacts: topic.cleanup_policy.compact,
            deletes: topic.cleanup_policy.delete,
        }
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let (ms, rest) = text.split_once(',')?;
        let (bytes, policy) = rest.split_once(',')?;
        Some(Self {
            ms: ms.parse().ok()?,
            bytes: bytes.parse().ok()?,
            compacts: policy.contains("compact"),
            deletes: policy.contains("delete"),
        })
    }

    fn policy(self) -> &'static str {
        match (self.compacts, self.deletes) {
            (true, true) => "compact,delete",
            (true, false) => "compact",
            (false, true) => "delete",
            (false, false) => "",
        }
    }

    /// Fails if a topic would keep less under the settings in `restored` than it did under these defaults.
    pub(super) fn check_kept_by(self, restored: &State) -> Result<(), String> {
        let next = Self::of(restored);
        let is_lower = |next: i64, previous: i64| next >= 0 && (previous < 0 || next < previous);
        let removes_more = (next.compacts && !self.compacts) || (next.deletes && !self.deletes);
        let settings = [
            ("retention.ms", is_lower(next.ms, self.ms), self.ms.to_string()),
            ("retention.bytes", is_lower(next.bytes, self.bytes), self.bytes.to_string()),
            ("cleanup.policy", removes_more, self.policy().to_owned()),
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
}

impl fmt::Display for DefaultRetention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{},{},{}", self.ms, self.bytes, self.policy())
    }
}
