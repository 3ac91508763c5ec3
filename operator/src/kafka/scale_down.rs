//! Drains surplus brokers and removes them as voters, before they are stopped and unregistered.
//! Each reconcile advances the process by one step.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::{BrokerDetails, Scaling};
use client::cluster::split_address;
use client::{Admin, Error, TopicPartition};

/// The topics that brokers create themselves.
const INTERNAL_TOPICS: [&str; 3] =
    ["__consumer_offsets", "__schema_registry", "__transaction_state"];

/// Adds each of `new_voters` as a voter, if any of `leaving` votes. Returns a progress message
/// while one of them has not joined.
///
/// # Errors
/// If a request fails.
pub(crate) async fn add_replacement_voters(
    admin: &Admin,
    leaving: &BTreeSet<i32>,
    new_voters: &BTreeSet<i32>,
) -> Result<Option<String>, Error> {
    let quorum = admin.describe_quorum().await?;
    if !leaving.iter().any(|id| quorum.voters.contains_key(id)) {
        return Ok(None);
    }
    let brokers = admin.describe_brokers().await?;
    for voter in new_voters.iter().filter(|id| !quorum.voters.contains_key(*id)) {
        let broker = brokers.iter().find(|broker| broker.id == *voter);
        let (Some(broker), Some(directory)) = (broker, quorum.observers.get(voter)) else {
            return Ok(Some(format!("replacing quorum voters: waiting for node {voter} to join")));
        };
        admin.add_voter(*voter, *directory, split_address(&broker.address)?).await?;
    }
    Ok(None)
}

/// Leaves out the running dedicated controllers, which cannot hold replicas. Clients are not told about them.
///
/// # Errors
/// If the request fails.
pub async fn without_controllers(
    admin: &Admin,
    mut nodes: Vec<BrokerDetails>,
) -> Result<Vec<BrokerDetails>, Error> {
    let advertised = admin.topics(Some(&[])).await?.brokers;
    nodes.retain(|it| {
        it.is_fenced || it.is_stopping || it.replicas > 0 || advertised.contains_key(&it.id)
    });
    Ok(nodes)
}

/// Drains the `leaving` brokers, and removes them as voters once they are empty. Returns a progress
/// message until they can be stopped.
///
/// # Errors
/// If a request fails.
pub async fn drain(admin: &Admin, leaving: &BTreeSet<i32>) -> Result<Option<String>, Error> {
    let brokers = admin.describe_brokers().await?;
    let (draining, remaining): (Vec<_>, Vec<_>) =
        brokers.iter().partition(|broker| leaving.contains(&broker.id));
    for broker in draining.iter().filter(|broker| broker.scaling != Some(Scaling::Leaving)) {
        admin.drain_for_removal(broker.id).await?;
    }
    let replicas: i32 = draining.iter().map(|broker| broker.replicas).sum();
    if replicas > 0 {
        let remaining =
            without_controllers(admin, remaining.into_iter().cloned().collect()).await?;
        let remaining: Vec<i32> = remaining.iter().map(|broker| broker.id).collect();
        // A scale-down that is blocked may be cancelled, and they would not get their replicas back.
        if !is_blocked(admin, remaining.len()).await? {
            for topic in INTERNAL_TOPICS {
                shrink_internal_topic(admin, topic, &remaining).await?;
            }
        }
        return Ok(Some(progress_message(leaving, replicas, &draining)));
    }
    for broker in draining.iter().filter(|broker| broker.is_voter) {
        admin.remove_voter(broker.id).await?;
    }
    Ok(None)
}

/// Whether a user's topic has more replicas than brokers remain.
async fn is_blocked(admin: &Admin, remaining_count: usize) -> Result<bool, Error> {
    let metadata = admin.topics(None).await?;
    let topics =
        metadata.topics.iter().filter(|(name, _)| !INTERNAL_TOPICS.contains(&name.as_str()));
    let mut partitions = topics.flat_map(|(_, topic)| topic.partitions.values());
    Ok(partitions.any(|partition| partition.replicas.len() > remaining_count))
}

fn progress_message(leaving: &BTreeSet<i32>, replicas: i32, draining: &[&BrokerDetails]) -> String {
    let ids = leaving.iter().map(i32::to_string).collect::<Vec<_>>().join(", ");
    let drain_blockers: BTreeSet<&String> =
        draining.iter().flat_map(|broker| &broker.drain_blockers).collect();
    let summary = format!("brokers {ids} are being drained: {replicas} replicas are left");
    match drain_blockers.first() {
        None => summary,
        Some(obstacle) => format!(
            "{summary}; {obstacle}; hint: if a topic has more replicas than the remaining brokers, \
             run `klamm topic set-replicas TOPIC --to COUNT`"
        ),
    }
}

/// Reduces an internal topic's replication factor if it exceeds the number of remaining brokers.
async fn shrink_internal_topic(
    admin: &Admin,
    internal: &str,
    remaining: &[i32],
) -> Result<(), Error> {
    let metadata = admin.topics(Some(&[internal.to_owned()])).await?;
    let Some(topic) = metadata.topics.get(internal) else { return Ok(()) };
    let ongoing = admin.list_reassignments().await?;
    let mut reassignments = BTreeMap::new();
    for (index, partition) in &topic.partitions {
        let name = TopicPartition::new(internal, *index);
        let is_retained = |id: &i32| remaining.contains(id) && partition.isr.contains(id);
        let retained: Vec<i32> = partition.replicas.iter().copied().filter(is_retained).collect();
        let has_too_many = partition.replicas.len() > remaining.len();
        if has_too_many && !retained.is_empty() && !ongoing.contains_key(&name) {
            reassignments.insert(name, Some(retained));
        }
    }
    if !reassignments.is_empty() {
        admin.alter_reassignments(&reassignments).await?;
    }
    Ok(())
}
