//! Collects a cluster's operational state: settings, voters, feature levels and maintenance.
//!
//! Some of it requires Klamm's private requests on an internal listener. If those fail, the rest is
//! still collected.

use std::collections::BTreeMap;
use std::time::Duration;

use client::admin::{
    BrokerDetails, ConfigEntry, ConfigResource, ConfigSource, DrainMode, FeatureDescription,
    OffsetSpec, Restorability,
};
use client::{Admin, Error, TopicPartition};
use futures_util::StreamExt;
use futures_util::future::{join_all, join3};

use super::deadline::Deadline;
use super::load::{add_offsets, load};
use super::{
    BrokerFacts, Facts, LeaseFacts, LevelFacts, OffsetFacts, PartitionFacts, TopicFacts, VoterFacts,
};

/// Topic settings that are collected even at their default values, because the checks need them.
const ALWAYS_COLLECTED: [&str; 6] = [
    "cleanup.policy",
    "local.retention.ms",
    "min.insync.replicas",
    "remote.storage.enable",
    "retention.bytes",
    "retention.ms",
];

/// Takes two samples, `watch` apart, and adds everything else that the Kafka API reports. `on_progress` receives the elapsed
/// time once a second. Each sample and the rest take at most three request timeouts.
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
        before = Some(load(admin, super::ALL_GROUPS).await?);
        wait(admin, watch, on_progress).await;
    }
    // Ask the controller at the same time, because without one each request takes its whole timeout.
    let (sample, voters, brokers) = Box::pin(join3(
        load(admin, super::ALL_GROUPS),
        admin.describe_voters(),
        admin.describe_brokers(),
    ))
    .await;
    let mut facts = sample?;
    if let Some(before) = before {
        facts.compare(&before);
    }
    match voters {
        Ok(voters) => facts.voters = voters.into_iter().map(voter).collect(),
        Err(error) if has_no_response(&error) && brokers.is_err() => {
            facts.controller = None;
            facts.controller_error = Some(error.to_string());
        }
        Err(error) => facts.record_unknown("the metadata quorum", &error),
    }
    match &brokers {
        Ok(brokers) => brokers.iter().for_each(|details| add_broker(&mut facts, details)),
        Err(error) if facts.controller_error.is_some() => {
            facts.record_unknown("broker states, feature levels and tiered storage", error);
        }
        Err(error) => facts.record_unknown(
            "broker states, feature levels and tiered storage (requires an internal Klamm \
             listener)",
            error,
        ),
    }
    super::startup::add(admin.cluster(), &mut facts).await;
    let deadline = Deadline::start(admin);
    add_from_brokers(admin, &deadline, &mut facts).await;
    if facts.controller_error.is_none() {
        deadline
            .add(&mut facts, "reassignments", async |it| add_reassignments(admin, it).await)
            .await;
        deadline.add(&mut facts, "mirrors", async |it| super::mirrors::add(admin, it).await).await;
        // This needs the mirrors, whose transactions no local coordinator knows.
        let transactions = async |it: &mut Facts| super::transactions::add_open(admin, it).await;
        deadline.add(&mut facts, "open transactions", transactions).await;
    }
    if brokers.is_ok() {
        deadline.add(&mut facts, "maintenance", async |it| add_maintenance(admin, it).await).await;
        deadline.add(&mut facts, "time lags", async |it| add_time_lags(admin, it).await).await;
    }
    Ok(facts)
}

fn has_no_response(error: &Error) -> bool {
    matches!(error, Error::TimedOut { .. } | Error::Disconnected { .. } | Error::Unreachable { .. })
}

/// Adds what needs no controller. What any broker can tell comes before what each one has to.
async fn add_from_brokers(admin: &Admin, deadline: &Deadline, facts: &mut Facts) {
    deadline.add(facts, "topic settings", async |it| add_topic_settings(admin, it).await).await;
    deadline.add(facts, "owners", async |it| super::owners::add(admin, it).await).await;
    deadline.add(facts, "ACLs and quotas", async |it| super::access::add(admin, it).await).await;
    deadline.add(facts, "broker settings", async |it| add_broker_settings(admin, it).await).await;
    let starts = async |facts: &mut Facts| {
        super::add_starts(admin, facts).await;
        if facts.topics.values().any(TopicFacts::is_tiered) {
            let set = |partition: &mut PartitionFacts, start| partition.local_start = Some(start);
            add_offsets(admin, OffsetSpec::EarliestLocal, facts, set).await;
        }
    };
    deadline.add(facts, "log starts", starts).await;
    deadline.add(facts, "traffic", async |it| add_throttled_topics(admin, it).await).await;
}

async fn wait(admin: &Admin, watch: Duration, on_progress: impl Fn(Duration)) {
    let clock = &admin.cluster().world().clock;
    let deadline = clock.tick() + watch;
    while clock.tick() < deadline {
        on_progress(watch.saturating_sub(deadline.saturating_sub(clock.tick())));
        clock.sleep_until(deadline.min(clock.tick() + Duration::from_secs(1))).await;
    }
}

async fn add_reassignments(admin: &Admin, facts: &mut Facts) {
    let reassignments = match admin.list_reassignments().await {
        Ok(reassignments) => reassignments,
        Err(error) => return facts.record_unknown("reassignments", &error),
    };
    for partition in reassignments.into_keys() {
        let topic = facts.topics.get_mut(&partition.topic);
        if let Some(partition_facts) =
            topic.and_then(|it| it.partitions.get_mut(&partition.partition))
        {
            partition_facts.is_moving = true;
        }
    }
}

async fn add_topic_settings(admin: &Admin, facts: &mut Facts) {
    let names: Vec<String> = facts.topics.keys().cloned().collect();
    let configs = match admin.describe_topic_configs(&names).await {
        Ok(configs) => configs,
        Err(error) => return facts.record_unknown("topic settings", &error),
    };
    for (name, settings) in configs {
        if let Some(topic) = facts.topics.get_mut(&name) {
            topic.config = non_default_settings(settings, &ALWAYS_COLLECTED);
        }
    }
}

pub(super) async fn add_broker_settings(admin: &Admin, facts: &mut Facts) {
    let serving = facts.brokers.iter().filter(|(_, broker)| broker.is_serving);
    let requests = serving.map(async |(id, _)| {
        (*id, admin.describe_configs(&ConfigResource::Broker(Some(*id)), false).await)
    });
    for (id, result) in join_all(requests).await {
        match result {
            Ok(settings) => {
                if let Some(broker) = facts.brokers.get_mut(&id) {
                    broker.settings =
                        non_default_settings(settings, &[super::http::HTTP_LISTENER_KEY]);
                }
            }
            Err(error) => facts.record_unknown(&format!("the settings of broker {id}"), &error),
        }
    }
}

async fn add_throttled_topics(admin: &Admin, facts: &mut Facts) {
    let mut paths = facts.topics.values().filter_map(|it| it.config.get("klamm.replication.path"));
    if !paths.any(|path| path == "bucket") {
        return;
    }
    let serving = facts.brokers.iter().filter(|(_, broker)| broker.is_serving);
    for id in serving.map(|(id, _)| *id).collect::<Vec<_>>() {
        match admin.describe_traffic(id).await {
            Ok(traffic) => {
                let throttled = traffic.partitions.iter().filter(|it| it.is_throttled);
                if let Some(broker) = facts.brokers.get_mut(&id) {
                    broker.throttled_topics = throttled.map(|it| it.topic.to_string()).collect();
                }
            }
            Err(error) => facts.record_unknown(&format!("the traffic of broker {id}"), &error),
        }
    }
}

/// Returns the settings that are set explicitly or listed in `always`, except sensitive ones.
fn non_default_settings(
    settings: BTreeMap<String, ConfigEntry>,
    always: &[&str],
) -> BTreeMap<String, String> {
    let settings = settings.into_values().filter(|entry| {
        let is_set = entry.source != ConfigSource::Default;
        !entry.is_sensitive && (is_set || always.contains(&entry.name.as_str()))
    });
    settings.filter_map(|entry| Some((entry.name, entry.value?))).collect()
}

fn voter(status: client::admin::VoterStatus) -> VoterFacts {
    let since_last_fetch_ms =
        status.since_last_fetch.and_then(|elapsed| i64::try_from(elapsed.as_millis()).ok());
    VoterFacts { id: status.id, lag: status.lag, since_last_fetch_ms }
}

/// Adds the brokers that are down, and the maintenance state of all brokers.
///
/// # Errors
/// Fails if no broker serves Klamm's private requests.
pub async fn add_brokers(admin: &Admin, facts: &mut Facts) -> Result<(), Error> {
    admin.describe_brokers().await?.iter().for_each(|details| add_broker(facts, details));
    Ok(())
}

fn add_broker(facts: &mut Facts, details: &BrokerDetails) {
    let broker = facts.brokers.entry(details.id).or_insert_with(|| BrokerFacts {
        address: details.address.clone(),
        rack: details.rack.clone(),
        ..BrokerFacts::default()
    });
    broker.is_up = !details.is_fenced;
    broker.degraded = details.degraded.map(|it| it.name().to_owned());
    broker.is_leaving =
        details.is_stopping || details.is_cordoned || details.drain != DrainMode::None;
    broker.is_draining = details.drain == DrainMode::All;
    broker.drain_blockers.clone_from(&details.drain_blockers);
    if details.is_controller {
        facts.controller = Some(details.id);
    }
}

async fn add_maintenance(admin: &Admin, facts: &mut Facts) {
    match admin.features().await {
        Ok(features) => {
            facts.features = features.into_iter().map(|(name, it)| (name, levels(&it))).collect();
        }
        Err(error) => facts.record_unknown("the feature levels", &error),
    }
    match admin.lease().await {
        Ok(lease) => {
            facts.lease = lease.map(|it| LeaseFacts { broker: it.broker, holder: it.holder });
        }
        Err(error) => facts.record_unknown("the disruption lease", &error),
    }
    match admin.bucket_error().await {
        Ok(error) => facts.bucket_error = error,
        Err(error) => facts.record_unknown("the bucket", &error),
    }
    match admin.bucket_report().await {
        Ok(report) => {
            facts.failing_objects = report.object_errors;
            match report.restore {
                Restorability::Fails(problems) => facts.restore_problems = problems,
                Restorability::Unknown(error) => {
                    facts.record_unknown("whether a restore would work", &error);
                }
                Restorability::Works { .. } | Restorability::NotChecked(_) => {}
            }
        }
        Err(error) => facts.record_unknown("the objects in the bucket", &error),
    }
}

fn levels(feature: &FeatureDescription) -> LevelFacts {
    let max_level =
        feature.brokers.iter().map(|(id, levels)| (*id, levels.map(|(_, max_level)| max_level)));
    LevelFacts {
        finalized: feature.finalized,
        max_common_level: feature.max_common_level(),
        max_levels: max_level.collect(),
    }
}

/// Adds the age of the first unread record for each partition in which a group lags.
pub async fn add_time_lags(admin: &Admin, facts: &mut Facts) {
    let mut requests = Vec::new();
    for name in facts.groups.keys().cloned() {
        let lagging: BTreeMap<TopicPartition, i64> = facts.groups[&name]
            .offsets
            .iter()
            .filter(|offset| facts.lag(offset) > 0 && has_leader(facts, offset))
            .map(|it| (TopicPartition::new(&it.topic, it.partition), it.committed))
            .collect();
        if !lagging.is_empty() {
            requests.push(async move { (name, Box::pin(admin.list_timestamps(&lagging)).await) });
        }
    }
    let mut responses =
        futures_util::stream::iter(requests).buffered(client::admin::REQUESTS_AT_ONCE);
    while let Some((name, result)) = responses.next().await {
        let timestamps = match result {
            Ok(timestamps) => timestamps,
            Err(error) => {
                facts.record_unknown(&format!("the time lag of group {name}"), &error);
                continue;
            }
        };
        let now_ms = admin.cluster().world().clock.wall_ms();
        let Some(group) = facts.groups.get_mut(&name) else { continue };
        for offset in &mut group.offsets {
            let timestamp = timestamps.get(&TopicPartition::new(&offset.topic, offset.partition));
            offset.time_lag_ms = timestamp.map(|timestamp| (now_ms - timestamp).max(0));
        }
    }
}

fn has_leader(facts: &Facts, offset: &OffsetFacts) -> bool {
    facts
        .partition(&offset.topic, offset.partition)
        .is_some_and(|partition| partition.leader.is_some())
}
