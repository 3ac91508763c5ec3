//! Does a client go without what keeps its records safe?

use std::collections::BTreeSet;

use super::{Finding, Urgency, some};
use crate::facts::Facts;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let all = facts.brokers.values().flat_map(|broker| &broker.old_clients);
    let old: BTreeSet<String> = all.map(|(id, request)| format!("{id:?} ({request})")).collect();
    if old.is_empty() {
        return Vec::new();
    }
    vec![Finding::new(
        Urgency::Sometime,
        "old-clients",
        format!(
            "clients use protocol versions older than Kafka 2.1: {}. They do not support zstd, \
             and cannot detect log truncation after a leader change",
            some(&Vec::from_iter(old))
        ),
        "upgrade the client library, or remove the setting that pins its version: `Version` in \
         Sarama, `api_version` in kafka-python, `api.version.request=false` in librdkafka",
    )]
}

#[cfg(test)]
mod tests {
    use super::super::healthy::healthy;
    use super::*;

    #[test]
    fn a_client_is_named_once_however_many_brokers_it_asks() {
        let mut facts = healthy();
        for broker in facts.brokers.values_mut() {
            broker.old_clients = vec![("billing".to_owned(), "Fetch v4".to_owned())];
        }
        let told = find(&facts);
        assert!(told[0].problem.contains("2.1: \"billing\" (Fetch v4). "), "{told:#?}");
    }
}
