//! Brokers that are too many give away what they hold and lose their votes; only then they are stopped and forgotten. A step
//! at each look.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::{BrokerStanding, DrainMode};
use client::cluster::split_address;
use client::{Admin, Error, TopicPartition};

/// The topics that brokers create themselves.
const INTERNAL: [&str; 3] = ["__consumer_offsets", "__schema_registry", "__transaction_state"];

/// Gives each of `heirs` a vote, if any of `leaving` has one to lose. Says so while one of them is not there, for people.
///
/// # Errors
/// When nobody answers.
pub(super) async fn hand_votes_over(
    admin: &Admin,
    leaving: &BTreeSet<i32>,
    heirs: &BTreeSet<i32>,
) -> Result<Option<String>, Error> {
    let quorum = admin.describe_quorum().await?;
    if !leaving.iter().any(|id| quorum.voters.contains_key(id)) {
        return Ok(None);
    }
    let brokers = admin.describe_brokers().await?;
    for heir in heirs.iter().filter(|id| !quorum.voters.contains_key(*id)) {
        let broker = brokers.iter().find(|broker| broker.id == *heir);
        let (Some(broker), Some(directory)) = (broker, quorum.observers.get(heir)) else {
            return Ok(Some(format!("replacing quorum voters: waiting for node {heir} to join")));
        };
        admin.add_voter(*heir, *directory, split_address(&broker.address)?).await?;
    }
    Ok(None)
}

/// Has the brokers `leaving` give away what they hold, and takes their votes once they have. Says what is left before they
/// may be stopped, for people.
///
/// # Errors
/// When nobody answers.
pub async fn empty(admin: &Admin, leaving: &BTreeSet<i32>) -> Result<Option<String>, Error> {
    let brokers = admin.describe_brokers().await?;
    let (going, staying): (Vec<_>, Vec<_>) =
        brokers.iter().partition(|broker| leaving.contains(&broker.id));
    for broker in going.iter().filter(|broker| broker.drain != DrainMode::All) {
        admin.drain_broker(broker.id, DrainMode::All).await?;
    }
    let held: i32 = going.iter().map(|broker| broker.replicas).sum();
    if held > 0 {
        let staying: Vec<i32> = staying.iter().map(|broker| broker.id).collect();
        for topic in INTERNAL {
            narrow_internal(admin, topic, &staying).await?;
        }
        return Ok(Some(text(leaving, held, &going)));
    }
    for broker in going.iter().filter(|broker| broker.is_voter) {
        admin.remove_voter(broker.id).await?;
    }
    Ok(None)
}

fn text(leaving: &BTreeSet<i32>, held: i32, going: &[&BrokerStanding]) -> String {
    let ids = leaving.iter().map(i32::to_string).collect::<Vec<_>>().join(", ");
    let obstacles: BTreeSet<&String> = going.iter().flat_map(|broker| &broker.obstacles).collect();
    let said = format!("brokers {ids} are being drained: {held} replicas are left");
    match obstacles.first() {
        None => said,
        Some(obstacle) => format!(
            "{said}; {obstacle}; hint: if a topic has more replicas than the remaining brokers, \
             run `klamm topic set-replicas TOPIC --to COUNT`"
        ),
    }
}

/// Has the internal topic no more replicas than brokers will be left.
async fn narrow_internal(admin: &Admin, internal: &str, staying: &[i32]) -> Result<(), Error> {
    let metadata = admin.topics(Some(&[internal.to_owned()])).await?;
    let Some(topic) = metadata.topics.get(internal) else { return Ok(()) };
    let moving = admin.list_moves().await?;
    let mut moves = BTreeMap::new();
    for (index, partition) in &topic.partitions {
        let name = TopicPartition::new(internal, *index);
        let stays = |id: &i32| staying.contains(id) && partition.isr.contains(id);
        let kept: Vec<i32> = partition.replicas.iter().copied().filter(stays).collect();
        let is_too_wide = partition.replicas.len() > staying.len();
        if is_too_wide && !kept.is_empty() && !moving.contains_key(&name) {
            moves.insert(name, Some(kept));
        }
    }
    if !moves.is_empty() {
        admin.move_replicas(&moves).await?;
    }
    Ok(())
}
