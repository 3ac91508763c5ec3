//! Checks for broker disks that are nearly full or will fill up soon, and reports the space that
//! brokers have freed by themselves.

mod writes;

use super::{Finding, Urgency};
use crate::facts::{BrokerFacts, Facts, TopicFacts};
use crate::text;

/// The setting that limits a broker's storage.
const STORAGE_LIMIT_KEY: &str = "klamm.storage.limit.bytes";
/// The setting without which brokers do not delete uploaded segments early.
const VERIFY_KEY: &str = "klamm.tier.verify.interval.ms";
/// A broker is nearly full when less than a tenth of its capacity is free.
const MIN_FREE_DIVISOR: i64 = 10;
/// A volume is nearly full when both less than this and less than 5 % is free, even if other
/// programs filled it.
const MIN_FREE_VOLUME_BYTES: i64 = 1 << 30;
/// A disk is reported only if it will be full within this many hours.
const WARNING_HOURS: f64 = 72.0;
/// A disk that will be full within this many hours is urgent.
const URGENT_HOURS: f64 = 6.0;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let check =
        |(id, broker): (&i32, _)| [check_broker(facts, *id, broker), reclaimed(*id, broker)];
    facts.brokers.iter().flat_map(check).flatten().chain(writes::find(facts)).collect()
}

fn reclaimed(id: i32, broker: &BrokerFacts) -> Option<Finding> {
    let bytes = |kind: &str| broker.reclaimed_bytes.get(kind).copied().unwrap_or(0);
    let (segments, cache) = (bytes("uploaded_segments"), bytes("cache"));
    if segments == 0 && cache == 0 {
        return None;
    }
    let delayed = broker.delayed_batches.filter(|count| *count > 0);
    let problem = format!(
        "broker {id} has freed disk space since it started: {} of uploaded segments and {} of \
         cache, which consumers now read from the bucket{}",
        text::bytes(segments),
        text::bytes(cache),
        delayed.map_or(String::new(), |count| format!("; writes that waited for space: {count}"))
    );
    let remedy = format!("no records were lost; to keep more of them on disk, {}", expand(id));
    Some(Finding::new(Urgency::Sometime, "disk-reclaimed", problem, remedy))
}

fn expand(id: i32) -> String {
    format!("give broker {id} more space (`storage.size` in the Cluster, or {STORAGE_LIMIT_KEY})")
}

fn verifies_uploads(broker: &BrokerFacts) -> bool {
    broker.settings.get(VERIFY_KEY).is_none_or(|ms| !matches!(ms.trim(), "0" | "-1"))
}

fn is_uploaded(topic: &TopicFacts) -> bool {
    let is_disabled = topic.config.get("remote.log.copy.disable").is_some_and(|it| it == "true");
    topic.is_tiered() && !topic.is_internal && !is_disabled
}

/// Lists the ways to make room, with the only one that deletes records last.
fn remedy(facts: &Facts, id: i32, broker: &BrokerFacts) -> String {
    let mut steps = Vec::new();
    let strays = broker.stray_bytes.filter(|bytes| *bytes > 0).map(|bytes| {
        format!(
            "check whether its {} of stray logs are still needed (docs/runbooks/storage-full.md)",
            text::bytes(bytes)
        )
    });
    steps.extend(strays.as_deref());
    if !facts.restore_problems.is_empty() && facts.bucket_error.is_none() {
        steps.push("let it lead the partitions of which it keeps the last copy of a damaged segment (`klamm tier status`)");
    }
    if facts.topics.values().any(is_uploaded) {
        steps.push(match (&facts.bucket_error, verifies_uploads(broker)) {
            (Some(_), _) => "fix the uploads to the bucket (`klamm tier status`)",
            (None, true) => "check that uploads keep up (`klamm tier status`)",
            (None, false) => {
                "lower local retention (`klamm topic alter TOPIC -c local.retention.ms=MILLISECONDS`)"
            }
        });
    }
    let has_untiered = facts.topics.values().any(|it| !it.is_internal && !it.is_tiered());
    if has_untiered && broker.settings.contains_key("klamm.tier.bucket") {
        steps.push("tier large topics (`klamm topic alter TOPIC -c remote.storage.enable=true`)");
    }
    let expand = expand(id);
    steps.push(&expand);
    format!(
        "{}, or add brokers and run `klamm cluster balance --apply`. As a last resort, lowering a \
         topic's retention.ms deletes its oldest records for good, also from a bucket",
        steps.join(", ")
    )
}

fn check_broker(facts: &Facts, id: i32, broker: &BrokerFacts) -> Option<Finding> {
    let storage = broker.storage?;
    let used = storage.log_bytes + broker.stray_bytes.unwrap_or(0);
    let reclaimable = broker.reclaimable_bytes.unwrap_or(0).min(storage.log_bytes);
    let limit = broker.settings.get(STORAGE_LIMIT_KEY).and_then(|limit| limit.parse::<i64>().ok());
    let below_limit = limit.filter(|limit| *limit > 0).map(|limit| limit - used);
    let unused = below_limit.into_iter().chain(storage.usable_bytes).min()?;
    let free_bytes = unused.saturating_add(reclaimable).max(0);
    let capacity = used.saturating_add(unused.max(0));
    let is_volume_full = storage.total_bytes.is_some_and(|total| {
        let usable = storage.usable_bytes.unwrap_or(total).saturating_add(reclaimable);
        usable < total / 20 && usable < MIN_FREE_VOLUME_BYTES
    });
    let remedy = remedy(facts, id, broker);
    let free = text::bytes(free_bytes);
    if free_bytes < capacity / MIN_FREE_DIVISOR || is_volume_full {
        let problem = format!("broker {id} is nearly full: {free} left before it rejects writes");
        return Some(Finding::new(Urgency::Now, "disk-full", problem, remedy));
    }
    let (rate, steady_state_bytes) = growth(facts, id, broker);
    let hours = free_bytes as f64 / rate / 3600.0;
    // At a steady rate, a log grows only until retention starts deleting its oldest records.
    if steady_state_bytes <= capacity as f64 || hours > WARNING_HOURS {
        return None;
    }
    let urgency = if hours < URGENT_HOURS { Urgency::Now } else { Urgency::Soon };
    let problem = format!(
        "broker {id} will be full in {hours:.0} hours at the current rate: {free} left, growing \
         by {} per hour",
        text::bytes((rate * 3600.0) as i64)
    );
    Some(Finding::new(urgency, "disk-filling", problem, remedy))
}

/// Returns the growth of a broker's logs in bytes per second, and their size once retention
/// balances that growth. Topics whose space the broker frees by itself do not count.
fn growth(facts: &Facts, id: i32, broker: &BrokerFacts) -> (f64, f64) {
    let frees_uploads = facts.bucket_error.is_none() && verifies_uploads(broker);
    let (mut rate, mut steady_state_bytes) = (0.0, 0.0);
    for topic in facts.topics.values().filter(|it| !(frees_uploads && is_uploaded(it))) {
        for partition in topic.partitions.values().filter(|it| it.replicas.contains(&id)) {
            let start = partition.local_start.or(partition.start);
            let records = start.zip(partition.end).map_or(0, |(start, end)| end - start);
            let size = partition.log_bytes() as f64;
            let per_record = if records > 0 { size / records as f64 } else { 0.0 };
            let bytes_per_second = facts.per_second(partition.produced).unwrap_or(0.0) * per_record;
            rate += bytes_per_second;
            steady_state_bytes += steady_state_size(topic, bytes_per_second, size);
        }
    }
    (rate, steady_state_bytes)
}

/// Returns the size that a replica reaches under the topic's retention, given its growth rate and
/// current `size`.
fn steady_state_size(topic: &TopicFacts, bytes_per_second: f64, size: f64) -> f64 {
    let policy = topic.config.get("cleanup.policy").map_or("delete", String::as_str);
    if !policy.contains("delete") || bytes_per_second <= 0.0 {
        // The size of a compacted log depends on the number of keys, which is unknown.
        return size;
    }
    let retention = |key: &str| {
        let local = topic.numeric_config(&format!("local.{key}"));
        let local = local.filter(|limit| topic.is_tiered() && *limit >= 0);
        local.or_else(|| topic.numeric_config(key)).filter(|limit| *limit >= 0)
    };
    let by_time =
        retention("retention.ms").map_or(f64::INFINITY, |ms| bytes_per_second * ms as f64 / 1000.0);
    by_time.min(retention("retention.bytes").map_or(f64::INFINITY, |bytes| bytes as f64))
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::healthy;
    use super::*;
    use crate::facts::StorageFacts;

    const GIB: i64 = 1 << 30;

    fn findings_after(change: impl Fn(&mut Facts)) -> Vec<(Urgency, &'static str, String)> {
        let mut facts = healthy();
        change(&mut facts);
        find(&facts).into_iter().map(|it| (it.urgency, it.name, it.problem)).collect()
    }

    fn set_storage(facts: &mut Facts, log: i64, total: i64, usable: i64) {
        let (total_bytes, usable_bytes) = (Some(total * GIB), Some(usable * GIB));
        let storage = StorageFacts { log_bytes: log * GIB, total_bytes, usable_bytes };
        facts.brokers.get_mut(&2).unwrap().storage = Some(storage);
    }

    #[test]
    fn nearly_full_broker_is_reported_for_volume_or_storage_limit() {
        for (log, total, usable, limit, is_full) in [
            (90, 100, 10, 0, false),
            (95, 100, 5, 0, true),
            (10, 100, 90, 11, true),
            (10, 100, 90, 20, false),
            // Other programs have filled the volume.
            (0, 100, 0, 0, true),
            (0, 1000, 20, 0, false),
        ] {
            let findings = findings_after(|facts| {
                set_storage(facts, log, total, usable);
                let settings = &mut facts.brokers.get_mut(&2).unwrap().settings;
                settings.insert(STORAGE_LIMIT_KEY.to_owned(), (limit * GIB).to_string());
            });
            let names: Vec<_> = findings.iter().map(|it| it.1).collect();
            let expected = if is_full { vec!["disk-full"] } else { Vec::new() };
            assert_eq!(names, expected, "{log} {total} {usable} {limit}: {findings:?}");
        }
    }

    #[test]
    fn filling_disk_reports_the_time_until_full() {
        // Each of six partitions receives ten 100 KiB records per second.
        let grow_fast = |facts: &mut Facts| {
            set_storage(facts, 10, 1000, 900);
            for partition in facts.topics.get_mut("orders").unwrap().partitions.values_mut() {
                (partition.bytes, partition.produced) = (3 * 1000 * 102_400, Some(100));
            }
        };
        let findings = findings_after(grow_fast);
        let broker_2 = findings.iter().find(|it| it.2.starts_with("broker 2")).unwrap();
        assert_eq!((broker_2.0, broker_2.1), (Urgency::Soon, "disk-filling"));
        assert!(broker_2.2.contains("will be full in 44 hours"), "{findings:#?}");
        let short_retention = findings_after(|facts| {
            grow_fast(facts);
            let config = &mut facts.topics.get_mut("orders").unwrap().config;
            config.insert("retention.ms".to_owned(), "3600000".to_owned());
        });
        assert_eq!(short_retention, [], "retention balances the growth");
        let tier = |facts: &mut Facts| {
            grow_fast(facts);
            let orders = facts.topics.get_mut("orders").unwrap();
            for partition in orders.partitions.values_mut() {
                // Only a tenth of the records are local, so the record size must be computed from
                // the local range.
                (partition.bytes, partition.local_start) = (partition.bytes / 10, Some(900));
            }
            orders.config.insert("remote.storage.enable".to_owned(), "true".to_owned());
        };
        assert_eq!(findings_after(tier), [], "the broker deletes uploaded segments");
        let in_outage = findings_after(|facts| {
            tier(facts);
            facts.bucket_error = Some("unavailable".to_owned());
        });
        assert_eq!(in_outage, findings, "the disk fills at the same rate");
    }

    #[test]
    fn uploaded_copies_do_not_fill_a_disk_but_strays_do() {
        let copies = findings_after(|facts| {
            set_storage(facts, 95, 100, 5);
            let broker = facts.brokers.get_mut(&2).unwrap();
            broker.reclaimable_bytes = Some(60 * GIB);
            broker.reclaimed_bytes.insert("uploaded_segments".to_owned(), 3 * GIB);
        });
        assert!(matches!(copies[..], [(Urgency::Sometime, "disk-reclaimed", _)]), "{copies:?}");
        let strays = findings_after(|facts| {
            set_storage(facts, 1, 100, 80);
            let broker = facts.brokers.get_mut(&2).unwrap();
            broker.settings.insert(STORAGE_LIMIT_KEY.to_owned(), (20 * GIB).to_string());
            broker.stray_bytes = Some(19 * GIB);
        });
        assert!(matches!(strays[..], [(Urgency::Now, "disk-full", _)]), "{strays:?}");
    }

    #[test]
    fn remedy_that_deletes_records_comes_last() {
        let mut facts = healthy();
        set_storage(&mut facts, 95, 100, 5);
        let orders = facts.topics.get_mut("orders").unwrap();
        orders.config.insert("remote.storage.enable".to_owned(), "true".to_owned());
        facts.bucket_error = Some("unavailable".to_owned());
        facts.brokers.get_mut(&2).unwrap().stray_bytes = Some(GIB);
        assert!(find(&facts)[0].remedy.contains("of stray logs"));
        facts.brokers.get_mut(&2).unwrap().stray_bytes = None;
        let remedy = find(&facts).remove(0).remedy;
        let (harmless, _) = remedy.split_once("As a last resort").unwrap();
        assert!(harmless.starts_with("fix the uploads") && !harmless.contains("retention"));
    }
}
