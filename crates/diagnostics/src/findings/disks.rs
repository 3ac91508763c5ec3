//! Is there room on the disks, and for how long?

use super::{Finding, Urgency};
use crate::facts::{BrokerFacts, Facts, TopicFacts};
use crate::text;

/// The setting that bounds what a broker stores.
const LIMIT: &str = "klamm.storage.limit.bytes";
/// Below a tenth of what it may store, a broker is nearly full.
const TENTH: i64 = 10;
/// With less left than this, and than a twentieth of it, a volume is nearly full whoever has filled it.
const LITTLE_BYTES: i64 = 1 << 30;
/// What fills up later than in three days has time until somebody looks again.
const HOURS_MAX: f64 = 72.0;
/// What fills up within this time cannot wait.
const HOURS_URGENT: f64 = 6.0;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    facts.brokers.iter().filter_map(|(id, broker)| of_broker(facts, *id, broker)).collect()
}

fn of_broker(facts: &Facts, id: i32, broker: &BrokerFacts) -> Option<Finding> {
    let storage = broker.storage?;
    let limit = broker.settings.get(LIMIT).and_then(|limit| limit.parse::<i64>().ok());
    let below_limit = limit.filter(|limit| *limit > 0).map(|limit| limit - storage.log_bytes);
    let room = below_limit.into_iter().chain(storage.usable_bytes).min()?.max(0);
    let may_store = storage.log_bytes + room;
    let is_volume_full = storage.total_bytes.is_some_and(|total| {
        let usable = storage.usable_bytes.unwrap_or(total);
        usable < total / 20 && usable < LITTLE_BYTES
    });
    let remedy = format!(
        "lower retention (`klamm topic alter TOPIC -c retention.ms=MILLISECONDS`), give broker \
         {id} more space (`storage.size` in the Cluster, or {LIMIT}), or add brokers and run \
         `klamm cluster balance --apply`"
    );
    let left = text::bytes(room);
    if room < may_store / TENTH || is_volume_full {
        let problem = format!("broker {id} is nearly full: {left} left before it rejects writes");
        return Some(Finding::new(Urgency::Now, "disk-full", problem, remedy));
    }
    let (rate, at_rest) = growth(facts, id);
    let hours = room as f64 / rate / 3600.0;
    // At a steady rate a log grows only until its oldest records are due to go.
    if at_rest <= may_store as f64 || hours > HOURS_MAX {
        return None;
    }
    let urgency = if hours < HOURS_URGENT { Urgency::Now } else { Urgency::Soon };
    let problem = format!(
        "broker {id} will be full in {hours:.0} hours at the current rate: {left} left, growing \
         by {} per hour",
        text::bytes((rate * 3600.0) as i64)
    );
    Some(Finding::new(urgency, "disk-filling", problem, remedy))
}

/// By how many bytes in a second the logs of a broker grow, and how large they are once as much is deleted as comes.
fn growth(facts: &Facts, id: i32) -> (f64, f64) {
    let (mut rate, mut at_rest) = (0.0, 0.0);
    for topic in facts.topics.values() {
        for found in topic.partitions.values().filter(|it| it.replicas.contains(&id)) {
            let start = found.local_start.or(found.start);
            let records = start.zip(found.end).map_or(0, |(start, end)| end - start);
            let now = found.log_bytes() as f64;
            let per_record = if records > 0 { now / records as f64 } else { 0.0 };
            let grows = facts.per_second(found.came).unwrap_or(0.0) * per_record;
            rate += grows;
            at_rest += largest(topic, grows, now);
        }
    }
    (rate, at_rest)
}

/// How large a replica gets that has `now` bytes and grows by so many in a second.
fn largest(topic: &TopicFacts, grows: f64, now: f64) -> f64 {
    let policy = topic.config.get("cleanup.policy").map_or("delete", String::as_str);
    if !policy.contains("delete") || grows <= 0.0 {
        // One record of each key is left: how many keys there are nobody knows.
        return now;
    }
    let kept = |key: &str| {
        let local = topic.number(&format!("local.{key}"));
        let local = local.filter(|most| topic.is_tiered() && *most >= 0);
        local.or_else(|| topic.number(key)).filter(|most| *most >= 0)
    };
    let by_time = kept("retention.ms").map_or(f64::INFINITY, |ms| grows * ms as f64 / 1000.0);
    by_time.min(kept("retention.bytes").map_or(f64::INFINITY, |bytes| bytes as f64))
}

#[cfg(test)]
mod tests {
    use super::super::healthy::healthy;
    use super::*;
    use crate::facts::StorageFacts;

    const GIB: i64 = 1 << 30;

    fn found(spoil: impl Fn(&mut Facts)) -> Vec<(Urgency, &'static str, String)> {
        let mut facts = healthy();
        spoil(&mut facts);
        find(&facts).into_iter().map(|it| (it.urgency, it.name, it.problem)).collect()
    }

    fn stores(facts: &mut Facts, log: i64, total: i64, usable: i64) {
        let (total_bytes, usable_bytes) = (Some(total * GIB), Some(usable * GIB));
        let storage = StorageFacts { log_bytes: log * GIB, total_bytes, usable_bytes };
        facts.brokers.get_mut(&2).unwrap().storage = Some(storage);
    }

    #[test]
    fn a_broker_without_room_is_named_whatever_bounds_it() {
        for (log, total, usable, limit, is_full) in [
            (90, 100, 10, 0, false),
            (95, 100, 5, 0, true),
            (10, 100, 90, 11, true),
            (10, 100, 90, 20, false),
            // Others have filled the volume.
            (0, 100, 0, 0, true),
            (0, 1000, 20, 0, false),
        ] {
            let found = found(|facts| {
                stores(facts, log, total, usable);
                let settings = &mut facts.brokers.get_mut(&2).unwrap().settings;
                settings.insert(LIMIT.to_owned(), (limit * GIB).to_string());
            });
            let names: Vec<_> = found.iter().map(|it| it.1).collect();
            let expected = if is_full { vec!["disk-full"] } else { Vec::new() };
            assert_eq!(names, expected, "{log} {total} {usable} {limit}: {found:?}");
        }
    }

    #[test]
    fn a_log_that_outgrows_its_disk_says_when() {
        // Ten records of 100 KiB in a second for each of six partitions.
        let fast = |facts: &mut Facts| {
            stores(facts, 10, 1000, 900);
            for found in facts.topics.get_mut("orders").unwrap().partitions.values_mut() {
                (found.bytes, found.came) = (3 * 1000 * 102_400, Some(100));
            }
        };
        let told = found(fast);
        let of_second = told.iter().find(|it| it.2.starts_with("broker 2")).unwrap();
        assert_eq!((of_second.0, of_second.1), (Urgency::Soon, "disk-filling"));
        assert!(of_second.2.contains("will be full in 44 hours"), "{told:#?}");
        let kept_for_an_hour = found(|facts| {
            fast(facts);
            let config = &mut facts.topics.get_mut("orders").unwrap().config;
            config.insert("retention.ms".to_owned(), "3600000".to_owned());
        });
        assert_eq!(kept_for_an_hour, [], "as much goes as comes");
        let in_a_bucket = found(|facts| {
            fast(facts);
            let orders = facts.topics.get_mut("orders").unwrap();
            for found in orders.partitions.values_mut() {
                // A tenth of the records is on the disk: each is ten times as large as it would seem.
                (found.bytes, found.local_start) = (found.bytes / 10, Some(900));
            }
            orders.config.insert("remote.storage.enable".to_owned(), "true".to_owned());
        });
        assert_eq!(in_a_bucket, told, "the disk fills as fast");
    }
}
