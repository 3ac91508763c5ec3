//! Asks for all that operating a cluster takes besides. Some of it only a Klamm tells, and only on an internal
//! listener: where nobody answers that, the rest is known all the same.

use std::collections::BTreeMap;
use std::time::Duration;

use client::admin::{
    BrokerStanding, ConfigEntry, ConfigResource, ConfigSource, DrainMode, FeatureFacts, OffsetAt,
};
use client::{Admin, Error, TopicPartition};

use super::load::{add_offsets, load};
use super::{
    BrokerFacts, Facts, LeaseFacts, LevelFacts, OffsetFacts, PartitionFacts, TopicFacts, VoterFacts,
};

/// Topic settings that are known also where they hold their defaults, since findings look at them.
const LOOKED_AT: [&str; 6] = [
    "cleanup.policy",
    "local.retention.ms",
    "min.insync.replicas",
    "remote.storage.enable",
    "retention.bytes",
    "retention.ms",
];

/// Takes two samples, `watch` apart, and adds everything else that the Kafka API reports. `on_progress` receives the elapsed
/// time once a second.
///
/// # Errors
/// No broker returns the cluster metadata.
pub async fn gather(
    admin: &Admin,
    watch: Duration,
    on_progress: impl Fn(Duration),
) -> Result<Facts, Error> {
    let mut before = None;
    if !watch.is_zero() {
        before = Some(load(admin, usize::MAX).await?);
        wait(admin, watch, on_progress).await;
    }
    let mut facts = load(admin, usize::MAX).await?;
    if let Some(before) = before {
        facts.compare(&before);
    }
    add_offsets(admin, OffsetAt::Earliest, &mut facts, |found, start| found.start = Some(start))
        .await;
    add_moves(admin, &mut facts).await;
    super::transactions::add_open(admin, &mut facts).await;
    add_topic_settings(admin, &mut facts).await;
    if facts.topics.values().any(TopicFacts::is_tiered) {
        let put = |found: &mut PartitionFacts, start| found.local_start = Some(start);
        add_offsets(admin, OffsetAt::EarliestLocal, &mut facts, put).await;
    }
    add_broker_settings(admin, &mut facts).await;
    match admin.describe_voters().await {
        Ok(voters) => facts.voters = voters.into_iter().map(voter).collect(),
        Err(error) => facts.lack("the metadata quorum", &error),
    }
    match add_brokers(admin, &mut facts).await {
        Ok(()) => {
            add_upkeep(admin, &mut facts).await;
            add_delays(admin, &mut facts).await;
        }
        Err(error) => facts.lack(
            "broker states, feature levels and tiered storage (requires an internal Klamm \
             listener)",
            &error,
        ),
    }
    Ok(facts)
}

async fn wait(admin: &Admin, watch: Duration, on_progress: impl Fn(Duration)) {
    let clock = &admin.cluster().world().clock;
    let until = clock.tick() + watch;
    while clock.tick() < until {
        on_progress(watch.saturating_sub(until.saturating_sub(clock.tick())));
        clock.sleep_until(until.min(clock.tick() + Duration::from_secs(1))).await;
    }
}

async fn add_moves(admin: &Admin, facts: &mut Facts) {
    let moves = match admin.list_moves().await {
        Ok(moves) => moves,
        Err(error) => return facts.lack("reassignments", &error),
    };
    for partition in moves.into_keys() {
        let topic = facts.topics.get_mut(&partition.topic);
        if let Some(found) = topic.and_then(|it| it.partitions.get_mut(&partition.partition)) {
            found.is_moving = true;
        }
    }
}

async fn add_topic_settings(admin: &Admin, facts: &mut Facts) {
    let names: Vec<String> = facts.topics.keys().cloned().collect();
    let found = match admin.describe_topic_configs(&names).await {
        Ok(found) => found,
        Err(error) => return facts.lack("topic settings", &error),
    };
    for (name, settings) in found {
        if let Some(topic) = facts.topics.get_mut(&name) {
            topic.config = told(settings, &LOOKED_AT);
        }
    }
}

async fn add_broker_settings(admin: &Admin, facts: &mut Facts) {
    let serving = facts.brokers.iter().filter(|(_, broker)| broker.is_serving);
    for id in serving.map(|(id, _)| *id).collect::<Vec<_>>() {
        match admin.describe_configs(&ConfigResource::Broker(Some(id)), false).await {
            Ok(settings) => {
                if let Some(broker) = facts.brokers.get_mut(&id) {
                    broker.settings = told(settings, &[super::http::LISTENER]);
                }
            }
            Err(error) => facts.lack(&format!("the settings of broker {id}"), &error),
        }
    }
}

/// Those that somebody has set, and some others.
fn told(settings: BTreeMap<String, ConfigEntry>, always: &[&str]) -> BTreeMap<String, String> {
    let settings = settings.into_values().filter(|entry| {
        let is_set = entry.source != ConfigSource::Default;
        !entry.is_sensitive && (is_set || always.contains(&entry.name.as_str()))
    });
    settings.filter_map(|entry| Some((entry.name, entry.value?))).collect()
}

fn voter(of: client::admin::VoterFacts) -> VoterFacts {
    let silent_ms = of.silent.and_then(|silent| i64::try_from(silent.as_millis()).ok());
    VoterFacts { id: of.id, lacks: of.lacks, silent_ms }
}

/// Adds those that are down, and how the others are.
///
/// # Errors
/// When nobody answers Klamm's own requests.
pub async fn add_brokers(admin: &Admin, facts: &mut Facts) -> Result<(), Error> {
    admin.describe_brokers().await?.iter().for_each(|found| note(facts, found));
    Ok(())
}

fn note(facts: &mut Facts, found: &BrokerStanding) {
    let broker = facts.brokers.entry(found.id).or_insert_with(|| BrokerFacts {
        address: found.address.clone(),
        rack: found.rack.clone(),
        ..BrokerFacts::default()
    });
    broker.is_up = !found.is_fenced;
    broker.is_leaving = found.is_stopping || found.is_cordoned || found.drain != DrainMode::Nothing;
    broker.is_draining = found.drain == DrainMode::All;
    if found.is_controller {
        facts.controller = Some(found.id);
    }
}

async fn add_upkeep(admin: &Admin, facts: &mut Facts) {
    match admin.features().await {
        Ok(features) => {
            facts.features = features.into_iter().map(|(name, it)| (name, levels(&it))).collect();
        }
        Err(error) => facts.lack("the feature levels", &error),
    }
    match admin.lease().await {
        Ok(lease) => {
            facts.lease = lease.map(|it| LeaseFacts { broker: it.broker, holder: it.holder });
        }
        Err(error) => facts.lack("the disruption lease", &error),
    }
    match admin.bucket_error().await {
        Ok(why) => facts.bucket_error = why,
        Err(error) => facts.lack("the bucket", &error),
    }
}

fn levels(of: &FeatureFacts) -> LevelFacts {
    let newest = of.brokers.iter().map(|(id, levels)| (*id, levels.map(|(_, newest)| newest)));
    LevelFacts {
        finalized: of.finalized,
        newest_of_all: of.newest_of_all(),
        newest: newest.collect(),
    }
}

/// Adds how old the first record is that each group has not read, where it lags.
pub async fn add_delays(admin: &Admin, facts: &mut Facts) {
    for name in facts.groups.keys().cloned().collect::<Vec<_>>() {
        let lagging: BTreeMap<TopicPartition, i64> = facts.groups[&name]
            .offsets
            .iter()
            .filter(|offset| facts.lag(offset) > 0 && is_led(facts, offset))
            .map(|it| (TopicPartition::new(&it.topic, it.partition), it.committed))
            .collect();
        if lagging.is_empty() {
            continue;
        }
        let written = match admin.list_timestamps(&lagging).await {
            Ok(written) => written,
            Err(error) => {
                facts.lack(&format!("the time lag of group {name}"), &error);
                continue;
            }
        };
        let now_ms = admin.cluster().world().clock.wall_ms();
        let Some(group) = facts.groups.get_mut(&name) else { continue };
        for offset in &mut group.offsets {
            let at = written.get(&TopicPartition::new(&offset.topic, offset.partition));
            offset.behind_ms = at.map(|at| (now_ms - at).max(0));
        }
    }
}

fn is_led(facts: &Facts, of: &OffsetFacts) -> bool {
    facts.partition(&of.topic, of.partition).is_some_and(|found| found.leader.is_some())
}
