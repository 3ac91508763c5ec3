//! Other mirrors from the same source. They may copy the output of this mirror's groups, so its
//! offsets wait for them too.

use std::sync::Arc;

use broker_base::ids::PartitionId;
use engine::metadata::Mirror;
use wire::ownership::Owner;

use super::Supervisor;
use crate::lock;

/// A mirror, and the time up to which it has all records.
pub(super) struct Sibling {
    pub(super) name: Arc<str>,
    pub(super) complete_as_of_ms: i64,
}

impl Supervisor {
    /// Returns the mirror that is furthest behind. Another namespace's cannot hold up this one, nor can a
    /// pause, a first copy or a stopped partition.
    pub(super) fn slowest_sibling(&self) -> Option<Sibling> {
        let current = self.current();
        let source = current.source_cluster_id.as_ref()?;
        let namespace = |mirror: &Mirror| {
            mirror.owner.as_deref().and_then(Owner::parse).map(|owner| owner.namespace)
        };
        let image = &self.node.state().image;
        let others = image.mirrors().filter(|(name, other)| {
            **name != self.name
                && other.state.is_copying()
                && other.source_cluster_id.as_ref() == Some(source)
                && namespace(other) == namespace(&current)
        });
        let siblings = others.filter_map(|(name, _)| {
            let status = Arc::clone(lock(&self.shared.statuses).get(name)?);
            let status = lock(&status);
            let mut times = Vec::new();
            for (topic, link) in image.read_only_topics(name) {
                let Some(stored_ms) = link.complete_as_of_ms else { continue };
                for index in (0..)
                    .take(topic.partitions.len())
                    .filter(|index| !link.stopped.contains_key(index))
                {
                    let lag = status.partitions.get(&PartitionId { topic: topic.id, index });
                    times.push(lag.and_then(|lag| lag.complete_as_of_ms).unwrap_or(stored_ms));
                }
            }
            Some(Sibling { name: Arc::clone(name), complete_as_of_ms: times.into_iter().min()? })
        });
        siblings.min_by_key(|sibling| sibling.complete_as_of_ms)
    }
}
