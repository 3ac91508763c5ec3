//! Checks for clients whose protocol versions are too old to detect log truncation.

use std::collections::BTreeSet;

use super::{Finding, Urgency, abbreviate};
use crate::facts::Facts;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let clients = facts.brokers.values().flat_map(|broker| &broker.old_clients);
    let old_clients: BTreeSet<String> =
        clients.map(|(id, request)| format!("{id:?} ({request})")).collect();
    if old_clients.is_empty() {
        return Vec::new();
    }
    vec![Finding::new(
        Urgency::Sometime,
        "old-clients",
        format!(
            "clients use protocol versions older than Kafka 2.1: {}. They do not support zstd, \
             and cannot detect log truncation after a leader change",
            abbreviate(&Vec::from_iter(old_clients))
        ),
        "upgrade the client library, or remove the setting that pins its version: `Version` in \
         Sarama, `api_version` in kafka-python, `api.version.request=false` in librdkafka",
    )]
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::healthy;
    use super::*;

    #[test]
    fn client_of_several_brokers_is_listed_once() {
        let mut facts = healthy();
        for broker in facts.brokers.values_mut() {
            broker.old_clients = vec![("billing".to_owned(), "Fetch v4".to_owned())];
        }
        let findings = find(&facts);
        assert!(findings[0].problem.contains("2.1: \"billing\" (Fetch v4). "), "{findings:#?}");
    }
}
