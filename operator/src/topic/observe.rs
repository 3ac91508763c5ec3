//! Reads all that the planner of a Topic needs to know.

use std::collections::BTreeSet;
use std::rc::Rc;

use crds::Topic;
use crds::resource::cluster_key;

use super::Observed;
use crate::cluster::ClusterSeen;
use crate::kafka::{Admin, AdminError, TopicFacts};
use crate::platform::Resources;
use crate::tenancy::limits::Budget;

/// Looks at the topic and its settings. `admin` is the way to its Cluster, if there is one.
///
/// # Errors
/// When the brokers stop answering half-way; what was seen is not enough to plan with.
pub async fn observe(
    topic: &Topic,
    cluster: ClusterSeen,
    all: &Resources,
    admin: Option<Rc<dyn Admin>>,
) -> Result<Observed, AdminError> {
    let mut seen = Observed::of_cluster(cluster);
    let cluster = all.cluster(&cluster_key(&topic.spec.cluster_ref, &topic.metadata));
    seen.has_registry = cluster.is_some_and(|it| {
        let setting = it.spec.config.get("klamm.schema.registry.enable");
        it.spec.schema_registry.is_some()
            || setting.is_some_and(|it| it.eq_ignore_ascii_case("true"))
    });
    if let Some(admin) = admin {
        let name = topic.topic_name();
        seen.topic = admin.describe_topics(BTreeSet::from([name.clone()])).await?.remove(&name);
        if seen.topic.is_some() {
            seen.config = admin.topic_config(name.clone()).await?;
        }
        if seen.topic.as_ref().is_some_and(|facts| has_other_replicas(topic, facts)) {
            seen.moving = admin.moving_partitions(name).await?;
        }
        if let Some(budget) = Budget::of(topic, all)
            && super::plan::may_grow(topic, &seen)
        {
            let existing = admin.topic_sizes(&|name| budget.counts(name)).await?;
            seen.over_limit = budget.check(topic, &existing).err();
        }
    }
    Ok(seen)
}

/// Whether some partition has another number of replicas than is declared.
pub(super) fn has_other_replicas(topic: &Topic, facts: &TopicFacts) -> bool {
    let is_other = |wanted| (facts.replicas, facts.replicas_max) != (wanted, wanted);
    topic.spec.replicas.is_some_and(is_other)
}
