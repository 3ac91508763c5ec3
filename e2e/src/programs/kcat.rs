//! Parses kcat's output: records as JSON on standard output, and status messages on standard error.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::event::{ConsumedRecord, Event};

#[derive(Deserialize)]
struct Envelope {
    partition: i32,
    offset: i64,
    ts: i64,
    #[serde(default)]
    headers: Vec<String>,
    key: Option<String>,
    payload: String,
}

/// Parses a line of either stream. Returns `None` if it is not an event.
pub fn parse(line: &str) -> Option<Event> {
    if line.starts_with('{') {
        return parse_record(line);
    }
    if let Some(rest) = line.strip_prefix("% Message delivered to partition ") {
        let (partition, rest) = rest.split_once(" (offset ")?;
        let offset = rest.split(')').next()?;
        let (partition, offset) = (partition.parse().ok()?, offset.parse().ok()?);
        return Some(Event::Acked { n: None, partition, offset });
    }
    if line.starts_with("% Delivery failed") {
        return Some(Event::Failed { n: None, error: line.to_owned() });
    }
    if let Some((_, partitions)) = line.split_once("): assigned: ") {
        return Some(Event::Assigned { partitions: parse_partitions(partitions) });
    }
    // With kcat's assignors, a revocation removes all partitions.
    line.contains("): revoked: ").then(|| Event::Assigned { partitions: Vec::new() })
}

fn parse_record(line: &str) -> Option<Event> {
    let envelope: Envelope = serde_json::from_str(line).ok()?;
    let headers: BTreeMap<String, String> = envelope
        .headers
        .as_chunks()
        .0
        .iter()
        .map(|[name, value]| (name.clone(), value.clone()))
        .collect();
    Some(Event::Record(ConsumedRecord {
        partition: envelope.partition,
        offset: envelope.offset,
        key: envelope.key,
        value: envelope.payload,
        headers,
        timestamp: envelope.ts,
    }))
}

/// Parses the partition indexes in `orders [0], orders [1]`.
fn parse_partitions(text: &str) -> Vec<i32> {
    text.split('[').skip(1).filter_map(|part| part.split(']').next()?.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignment_line_yields_partitions() {
        let line = "% Group g rebalanced (memberid rdkafka-1): assigned: t1 [0], t1 [11]";
        assert_eq!(parse(line), Some(Event::Assigned { partitions: vec![0, 11] }));
    }

    #[test]
    fn delivery_line_yields_partition_and_offset() {
        let line = "% Message delivered to partition 3 (offset 42) on broker 1";
        assert_eq!(parse(line), Some(Event::Acked { n: None, partition: 3, offset: 42 }));
    }

    #[test]
    fn headers_are_parsed_in_pairs() {
        let line = r#"{"topic":"t","partition":1,"offset":6,"tstype":"create","ts":17,"broker":1,"headers":["a","b"],"key":null,"payload":"x"}"#;
        let Some(Event::Record(read)) = parse(line) else { unreachable!("the line is a record") };
        assert_eq!(read.headers["a"], "b");
        assert_eq!(read.key, None);
    }
}
