//! `klamm cost`: estimates the monthly charges for traffic between racks and for bucket requests.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::Admin;
use client::admin::ConfigResource;
use error_report::hinted;
use serde::Serialize;
use wire::DescribeTrafficResponse;

use crate::failure::Failure;
use crate::options;
use crate::output::{self, Format, Table};
use crate::session::Session;

const SECONDS_PER_MONTH: f64 = 730.0 * 3600.0;
/// The objects that a busy broker uploads per second, and their maximum size.
const OBJECTS_PER_SECOND: f64 = 4.0;
const OBJECT_BYTES: f64 = (8 << 20) as f64;
const MIN_RATE_SETTING: &str = "klamm.replication.bucket.min.bytes.per.second";
const TOPICS_SHOWN: usize = 20;
/// With five requests in flight, a producer gets about this many batches per second through the bucket.
const BATCHES_PER_SECOND_MAX: f64 = 10.0;
/// Batches up to the Java producer's default `batch.size` may be unable to grow.
const SMALL_BATCH_BYTES: f64 = 16_384.0;
/// Batches of this size come from producers that have been tuned already.
const LARGE_BATCH_BYTES: f64 = 500_000.0;

/// Estimate the monthly cost of traffic between zones and of bucket requests.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "This measures the cluster briefly and extrapolates to 730 hours, so run it under usual load. \
                        Machines, disks and storage are not included. The default prices are AWS's list prices in \
                        us-east-1, in US dollars, as of December 2026."
)]
pub(crate) struct CostArgs {
    /// How long to measure
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = options::duration)]
    watch: Duration,
    #[command(flatten)]
    prices: Prices,
    #[command(flatten)]
    output: Format,
}

#[derive(Clone, Copy, Debug, Serialize, clap::Args)]
#[serde(rename_all = "camelCase")]
struct Prices {
    /// Price of a GB between zones, for both ends together
    #[arg(long, value_name = "PRICE", default_value = "0.02", value_parser = price)]
    transfer_price: f64,
    /// Price of 1,000 PUT or LIST requests
    #[arg(long, value_name = "PRICE", default_value = "0.005", value_parser = price)]
    put_price: f64,
    /// Price of 1,000 GET requests
    #[arg(long, value_name = "PRICE", default_value = "0.0004", value_parser = price)]
    get_price: f64,
}

fn price(text: &str) -> Result<f64, &'static str> {
    text.parse()
        .ok()
        .filter(|it| (0.0..=1e9).contains(it))
        .ok_or("expected a number from 0 to 1000000000, such as 0.02")
}

impl Prices {
    fn transfer(&self, bytes_per_second: f64) -> f64 {
        bytes_per_second * SECONDS_PER_MONTH / 1e9 * self.transfer_price
    }

    fn requests(&self, puts_per_second: f64, gets_per_second: f64) -> f64 {
        (puts_per_second * self.put_price + gets_per_second * self.get_price) * SECONDS_PER_MONTH
            / 1000.0
    }
}

/// Rates per second.
#[derive(Debug, Default)]
struct Measured {
    racks: usize,
    /// The rate below which a broker replicates directly.
    min_rate: f64,
    unmeasured_brokers: BTreeSet<i32>,
    replication: f64,
    consumers: f64,
    puts: f64,
    gets: f64,
    partitions: Vec<PartitionRate>,
}

#[derive(Clone, Debug, Default)]
struct PartitionRate {
    topic: String,
    leader: i32,
    /// The followers in other racks than the leader's.
    remote_followers: BTreeSet<i32>,
    bytes: f64,
    batches: f64,
    uses_bucket: bool,
    /// Whether the leader is in the topic's leader rack, if it has one.
    is_led_in_leader_rack: Option<bool>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Estimate {
    prices: Prices,
    items: Vec<Item>,
    per_month: f64,
    /// The topics that would gain from `klamm.replication.path=bucket`, if all of them had it.
    candidates: Vec<Candidate>,
    /// The value to which the brokers' minimum rate must be lowered for those gains.
    needed_min_bytes_per_second: Option<f64>,
    /// The traffic between racks of the topics that have that setting already.
    bypassing_bytes_per_second: f64,
    /// The brokers whose traffic is missing from the estimate.
    unmeasured_brokers: BTreeSet<i32>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Item {
    name: &'static str,
    per_second: f64,
    is_measured: bool,
    per_month: f64,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Candidate {
    topic: String,
    bytes_per_second: f64,
    saving_per_month: f64,
    /// The average size of a batch.
    batch_bytes: f64,
    /// Whether the bucket would probably hold back the producers as they are.
    needs_larger_batches: bool,
}

impl Candidate {
    fn new(partitions: &[&PartitionRate], saving_per_month: f64) -> Self {
        let bytes_per_second: f64 = partitions.iter().map(|it| it.bytes).sum();
        let batches: f64 = partitions.iter().map(|it| it.batches).sum();
        let batch_bytes = (bytes_per_second / batches).round();
        let is_too_frequent = partitions.iter().any(|it| {
            it.batches > BATCHES_PER_SECOND_MAX && it.bytes / it.batches < LARGE_BATCH_BYTES
        });
        Self {
            topic: partitions[0].topic.clone(),
            bytes_per_second,
            saving_per_month,
            batch_bytes,
            needs_larger_batches: batch_bytes <= SMALL_BATCH_BYTES || is_too_frequent,
        }
    }
}

pub(crate) async fn run(args: &CostArgs, session: &Session) -> Result<(), Failure> {
    if args.watch < Duration::from_secs(1) {
        return Err(Failure::usage("--watch must be at least 1s"));
    }
    let measured = measure(&session.admin()?, args.watch).await?;
    if measured.racks < 2 {
        output::warning(hinted(
            "the brokers are not in several racks, so no traffic between zones is seen",
            "set `rack` in the Cluster, or broker.rack",
        ));
    }
    if !measured.unmeasured_brokers.is_empty() {
        output::warning(format_args!(
            "the estimate leaves out the brokers {:?}, which are down or did not respond",
            Vec::from_iter(&measured.unmeasured_brokers)
        ));
    }
    let estimate = estimate(&measured, args.prices);
    if estimate.bypassing_bytes_per_second > 0.0 {
        output::warning(hinted(
            format!(
                "topics with klamm.replication.path=bucket replicate {}/s directly",
                output::bytes(estimate.bypassing_bytes_per_second as i64)
            ),
            format!(
                "a broker that leads less than {MIN_RATE_SETTING} does so by design, `klamm \
                 doctor` reports producers with too small batches, and \
                 klamm_replication_bucket_fallback_bytes_total has the other reasons"
            ),
        ));
    }
    args.output.print(&estimate, print)
}

/// Returns the counters of the brokers that respond, each with its time. Fails only if none does.
async fn sample(
    admin: &Admin,
    brokers: impl Iterator<Item = &i32>,
) -> Result<BTreeMap<i32, (DescribeTrafficResponse, Duration)>, client::Error> {
    let clock = &admin.cluster().world().clock;
    let requests =
        brokers.map(async |id| Ok((*id, (admin.describe_traffic(*id).await?, clock.tick()))));
    let mut results: Vec<Result<_, client::Error>> = futures_util::future::join_all(requests).await;
    if results.iter().any(Result::is_ok) {
        results.retain(Result::is_ok);
    }
    results.into_iter().collect()
}

async fn measure(admin: &Admin, watch: Duration) -> Result<Measured, Failure> {
    let (metadata, clock) = (admin.topics(None).await?, &admin.cluster().world().clock);
    let first = sample(admin, metadata.brokers.keys()).await?;
    clock.sleep(watch).await;
    let second = sample(admin, first.keys()).await?;
    let broker = admin
        .describe_configs(&ConfigResource::Broker(second.keys().next().copied()), false)
        .await?;
    let replicas =
        metadata.topics.values().flat_map(|it| it.partitions.values()).flat_map(|it| &it.replicas);
    let rack_of = |id: &i32| metadata.brokers.get(id).and_then(|it| it.rack.as_deref());
    let mut measured = Measured {
        racks: metadata.brokers.keys().filter_map(rack_of).collect::<BTreeSet<_>>().len(),
        min_rate: broker
            .get(MIN_RATE_SETTING)
            .and_then(|it| it.value.as_deref()?.parse().ok())
            .unwrap_or(0.0),
        unmeasured_brokers: replicas.filter(|id| !second.contains_key(id)).copied().collect(),
        ..Measured::default()
    };
    for (leader, (after, end)) in second {
        let (before, start) = &first[&leader];
        // A counter that went back belongs to a broker that has restarted.
        let rate = |before: i64, after: i64| {
            (if after < before { after } else { after - before }) as f64
                / (end - *start).as_secs_f64()
        };
        let rate_of =
            |counter: fn(&DescribeTrafficResponse) -> i64| rate(counter(before), counter(&after));
        measured.replication += rate_of(|it| it.cross_rack_replication_bytes);
        measured.consumers += rate_of(|it| it.cross_rack_consumer_bytes);
        measured.puts += rate_of(|it| it.bucket_writes);
        measured.gets += rate_of(|it| it.bucket_reads);
        let written: BTreeMap<_, _> =
            before.partitions.iter().map(|it| ((&*it.topic, it.index), it)).collect();
        for entry in &after.partitions {
            let partition = metadata
                .topics
                .get(&*entry.topic)
                .filter(|it| !it.is_internal)
                .and_then(|it| it.partitions.get(&entry.index));
            let earlier = written.get(&(&*entry.topic, entry.index));
            let bytes = rate(earlier.map_or(0, |it| it.bytes), entry.bytes);
            let Some(partition) = partition.filter(|it| it.leader == Some(leader) && bytes > 0.0)
            else {
                continue;
            };
            let is_remote =
                |id: &i32| rack_of(id).zip(rack_of(&leader)).is_some_and(|(a, b)| a != b);
            let remote_followers = partition.replicas.iter().copied().filter(is_remote).collect();
            measured.partitions.push(PartitionRate {
                topic: entry.topic.to_string(),
                leader,
                remote_followers,
                bytes,
                batches: rate(earlier.map_or(0, |it| it.batches), entry.batches),
                ..PartitionRate::default()
            });
        }
    }
    measured.partitions.sort_by(|a, b| a.topic.cmp(&b.topic));
    for partitions in measured.partitions.chunk_by_mut(|a, b| a.topic == b.topic) {
        let settings = admin
            .describe_configs(&ConfigResource::Topic(partitions[0].topic.clone()), false)
            .await?;
        let value =
            |name: &str| settings.get(name).and_then(|it| it.value.as_deref()).unwrap_or_default();
        for partition in partitions {
            let rack = Some(value("klamm.leader.rack")).filter(|it| !it.is_empty());
            partition.uses_bucket = value("klamm.replication.path") == "bucket";
            partition.is_led_in_leader_rack = rack.map(|it| rack_of(&partition.leader) == Some(it));
        }
    }
    Ok(measured)
}

fn estimate(measured: &Measured, prices: Prices) -> Estimate {
    let remote_share = |it: &PartitionRate| match it.is_led_in_leader_rack {
        Some(true) => 0.0,
        Some(false) if measured.racks > 1 => 1.0,
        _ => measured.racks.saturating_sub(1) as f64 / measured.racks.max(1) as f64,
    };
    let producers =
        measured.partitions.iter().fold(0.0, |sum, it| sum + it.bytes * remote_share(it));
    let bytes = |name, per_second, is_measured| Item {
        name,
        per_second,
        is_measured,
        per_month: prices.transfer(per_second),
    };
    let items = vec![
        bytes("replication", measured.replication, true),
        bytes("consumers", measured.consumers, true),
        bytes("producers", producers, false),
        Item {
            name: "puts",
            per_second: measured.puts,
            is_measured: true,
            per_month: prices.requests(measured.puts, 0.0),
        },
        Item {
            name: "gets",
            per_second: measured.gets,
            is_measured: true,
            per_month: prices.requests(0.0, measured.gets),
        },
    ];
    let mut by_leader = BTreeMap::<i32, Vec<&PartitionRate>>::new();
    for partition in measured.partitions.iter().filter(|it| !it.remote_followers.is_empty()) {
        by_leader.entry(partition.leader).or_default().push(partition);
    }
    let (mut by_topic, mut lowest_rate) = (BTreeMap::<&str, (Vec<_>, f64)>::new(), f64::INFINITY);
    for partitions in by_leader.values() {
        // A broker's partitions share its objects, and so their cost.
        let followers: BTreeSet<_> =
            partitions.iter().flat_map(|it| &it.remote_followers).collect();
        let total: f64 = partitions.iter().map(|it| it.bytes).sum();
        let objects = OBJECTS_PER_SECOND.max(total / OBJECT_BYTES);
        let requests = prices.requests(objects, objects * followers.len() as f64);
        for partition in partitions.iter().filter(|it| !it.uses_bucket) {
            let saving = prices.transfer(partition.bytes * partition.remote_followers.len() as f64)
                - requests * partition.bytes / total;
            if saving > 0.0 {
                lowest_rate = lowest_rate.min(total);
            }
            let (of_topic, topic_saving) = by_topic.entry(&partition.topic).or_default();
            of_topic.push(*partition);
            // A broker replicates directly if the bucket would not save it money.
            *topic_saving += saving.max(0.0);
        }
    }
    let candidates =
        by_topic.values().map(|(partitions, saving)| Candidate::new(partitions, *saving));
    let mut candidates: Vec<_> = candidates.filter(|it| it.saving_per_month >= 1.0).collect();
    candidates.sort_by(|a, b| b.saving_per_month.total_cmp(&a.saving_per_month));
    let is_too_quiet = !candidates.is_empty() && lowest_rate < measured.min_rate;
    Estimate {
        prices,
        per_month: items.iter().map(|it| it.per_month).sum(),
        items,
        candidates,
        needed_min_bytes_per_second: is_too_quiet.then_some((lowest_rate * 0.8).floor()),
        bypassing_bytes_per_second: bypassing(measured),
        unmeasured_brokers: measured.unmeasured_brokers.clone(),
    }
}

/// Returns the replication traffic that the directly replicated topics do not explain, if it is notable.
fn bypassing(measured: &Measured) -> f64 {
    let replicated = |uses_bucket: bool| -> f64 {
        let partitions = measured.partitions.iter().filter(|it| it.uses_bucket == uses_bucket);
        partitions.map(|it| it.bytes * it.remote_followers.len() as f64).sum()
    };
    let (direct, via_bucket) = (replicated(false), replicated(true));
    let excess = (measured.replication - direct).min(via_bucket);
    if excess > via_bucket / 4.0 + direct / 10.0 { excess } else { 0.0 }
}

fn print(estimate: &Estimate) -> Result<(), Failure> {
    let bytes = |per_second: f64| format!("{}/s", output::bytes(per_second as i64));
    let mut items = Table::new(&["ITEM", "RATE", "PER MONTH", "BASIS"]);
    for Item { name, per_second, per_month, .. } in &estimate.items {
        let (label, rate, basis) = match *name {
            "replication" => ("Replication between racks", bytes(*per_second), "measured"),
            "consumers" => (
                "Consumers in other racks",
                bytes(*per_second),
                "measured, for those with client.rack",
            ),
            "producers" => (
                "Producers in other racks",
                bytes(*per_second),
                "assumed: in all racks, or in the topic's leader rack",
            ),
            "puts" => ("Bucket PUT and LIST", format!("{per_second:.1}/s"), "measured"),
            _ => ("Bucket GET", format!("{per_second:.1}/s"), "measured"),
        };
        items.row([label, &rate, &format!("{per_month:.0}"), basis]);
    }
    items.row(["Total", "", &format!("{:.0}", estimate.per_month), "an estimate"]);
    items.print()?;
    if estimate.candidates.is_empty() {
        return output::line("\nNo further topic would gain from klamm.replication.path=bucket.");
    }
    for (needs_larger_batches, heading) in [
        (false, "These topics would gain from klamm.replication.path=bucket, if they all had it:"),
        (
            true,
            "These topics need larger batches before klamm.replication.path=bucket saves anything.\n\
             Give their producers batch.size=1000000 and linger.ms=150 first:",
        ),
    ] {
        let candidates = estimate.candidates.iter();
        let group: Vec<_> =
            candidates.filter(|it| it.needs_larger_batches == needs_larger_batches).collect();
        if !group.is_empty() {
            output::line(format_args!("\n{heading}\n"))?;
            print_candidates(&group)?;
        }
    }
    if let Some(rate) = estimate.needed_min_bytes_per_second {
        output::line(format_args!("\nFor that, lower the brokers' {MIN_RATE_SETTING} to {rate}."))?;
    }
    output::line("\nThat path needs a bucket (klamm.tier.bucket).")
}

fn print_candidates(candidates: &[&Candidate]) -> Result<(), Failure> {
    let mut topics = Table::new(&["TOPIC", "WRITES", "AVERAGE BATCH", "SAVING PER MONTH"]);
    for it in candidates.iter().take(TOPICS_SHOWN) {
        topics.row([
            it.topic.clone(),
            format!("{}/s", output::bytes(it.bytes_per_second as i64)),
            output::bytes(it.batch_bytes as i64),
            format!("{:.0}", it.saving_per_month),
        ]);
    }
    topics.print()?;
    match candidates.len().saturating_sub(TOPICS_SHOWN) {
        0 => Ok(()),
        more => output::line(format_args!("and {more} more; -o json lists all")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRICES: Prices = Prices { transfer_price: 0.02, put_price: 0.005, get_price: 0.0004 };

    fn measured_at(bytes_per_second: f64) -> Measured {
        let partition = |leader: i32| PartitionRate {
            topic: "orders".to_owned(),
            leader,
            remote_followers: (1..=3).filter(|it| *it != leader).collect(),
            bytes: bytes_per_second / 3.0,
            ..PartitionRate::default()
        };
        Measured {
            racks: 3,
            min_rate: 600e3,
            replication: 2.0 * bytes_per_second,
            partitions: (1..=3).map(partition).collect(),
            ..Measured::default()
        }
    }

    fn estimate_at(bytes_per_second: f64) -> Estimate {
        estimate(&measured_at(bytes_per_second), PRICES)
    }

    #[test]
    fn a_gain_below_the_minimum_rate_names_the_rate_that_it_needs() {
        let cheap = Prices { put_price: 0.0005, get_price: 0.00004, ..PRICES };
        assert_eq!(estimate(&measured_at(900e3), cheap).needed_min_bytes_per_second, Some(240e3));
        assert_eq!(estimate_at(10e6).needed_min_bytes_per_second, None);
    }

    #[test]
    fn direct_replication_despite_the_setting_is_reported() {
        let mut measured = measured_at(10e6);
        assert_eq!(bypassing(&measured) as i64, 0);
        measured.partitions.iter_mut().for_each(|it| it.uses_bucket = true);
        assert_eq!(bypassing(&measured).round() as i64, 20_000_000);
        measured.replication = 50e3;
        assert_eq!(bypassing(&measured) as i64, 0);
    }

    #[test]
    fn ten_megabytes_per_second_match_the_guide() {
        let estimate = estimate_at(10e6);
        assert_eq!(
            estimate.items.iter().map(|it| it.per_month.round()).collect::<Vec<_>>(),
            [1051.0, 0.0, 350.0, 0.0, 0.0]
        );
        assert_eq!(estimate.candidates[0].saving_per_month.round(), 1051.0 - 183.0);
    }

    #[test]
    fn small_or_frequent_batches_must_grow_first() {
        let needs_larger = |batch_bytes: f64| {
            let mut measured = measured_at(6e6);
            measured.partitions.iter_mut().for_each(|it| it.batches = it.bytes / batch_bytes);
            estimate(&measured, PRICES).candidates[0].needs_larger_batches
        };
        assert_eq!([16e3, 50e3, 300e3].map(needs_larger), [true, true, false]);
    }

    #[test]
    fn a_quiet_topic_is_not_recommended() {
        assert!(estimate_at(1e6).candidates.is_empty());
    }
}
