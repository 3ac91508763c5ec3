//! Reads the state that planning a Topic needs.

use std::collections::BTreeSet;

use client::Admin;
use client::admin::ConfigResource;
use crds::Topic;
use crds::resource::cluster_key;

use super::Observed;
use super::kept;
use crate::cluster::ClusterState;
use crate::kafka::{AdminError, TopicDescription, saturating_i32, topics};
use crate::platform::Resources;
use crate::tenancy::limits::Budget;

/// Reads the topic and its configuration. `admin` is the client for its Cluster, if that is
/// reachable.
///
/// # Errors
/// If a request fails. A partial observation is not enough to plan with.
pub async fn observe(
    topic: &Topic,
    cluster: ClusterState,
    resources: &Resources,
    admin: Option<Admin>,
) -> Result<Observed, AdminError> {
    let mut observed = Observed::from_cluster(cluster);
    let cluster = resources.cluster(&cluster_key(&topic.spec.cluster_ref, &topic.metadata));
    observed.has_registry = cluster.is_some_and(|it| {
        let setting = it.spec.config.get("klamm.schema.registry.enable");
        it.spec.schema_registry.is_some()
            || setting.is_some_and(|it| it.eq_ignore_ascii_case("true"))
    });
    if let Some(admin) = admin {
        let name = topic.topic_name();
        observed.topic =
            topics::describe(&admin, BTreeSet::from([name.clone()])).await?.remove(&name);
        if observed.topic.is_some() {
            observed.config =
                admin.describe_configs(&ConfigResource::Topic(name.clone()), false).await?;
        }
        if observed.topic.as_ref().is_some_and(|description| replicas_differ(topic, description)) {
            let moving = admin.list_reassignments().await?;
            observed.reassigning =
                saturating_i32(moving.keys().filter(|it| it.topic == name).count());
        }
        observed.kept = kept::observe(topic, observed.topic.as_ref(), &admin).await?;
        let upcoming = super::plan::upcoming_creation(topic, &observed);
        if let Some(budget) = Budget::for_topic(topic, resources)
            && (upcoming.is_some() || super::plan::may_grow(topic, &observed))
        {
            let existing = topics::sizes(&admin, |name| budget.counts(name)).await?;
            let returning = kept::returning_size(topic, &observed);
            observed.over_limit = budget.check(topic, &existing, returning).err();
            if observed.topic.is_none() && returning.is_none() && observed.over_limit.is_none() {
                observed.over_limit =
                    budget.check_kept(&topics::deleted_sizes(&admin).await?).err();
            }
        }
        if let Some(new_topic) = upcoming
            && let Err(error) = admin.create_topic(&new_topic, true).await
        {
            observed.refusal = Some(super::apply::to_rejection(&error.into()));
        }
    }
    Ok(observed)
}

/// Whether any partition's replica count differs from the spec.
pub(super) fn replicas_differ(topic: &Topic, description: &TopicDescription) -> bool {
    let differs = |desired| (description.replicas, description.max_replicas) != (desired, desired);
    topic.spec.replicas.is_some_and(differs)
}
