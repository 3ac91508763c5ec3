//! Tests every message and version that `kafka-protocol` supports, in both directions.

#![allow(clippy::print_stdout, reason = "the test prints statistics")]

use bytes::Bytes;

use wire_oracle::messages;
use wire_oracle::random::{self, Style};

/// Number of generated values per message and version.
const SAMPLES: u64 = 24;

/// Messages that `kafka-protocol` 0.18 cannot handle: it rejects every voter entry.
const UNSUPPORTED: [&str; 1] = ["LeaderChangeMessage"];

#[test]
fn messages_round_trip_between_wire_and_kafka_protocol() {
    let (mut pairs, mut values, mut failures) = (0, 0, Vec::new());
    for entry in &messages() {
        let Some(reference) = &entry.codecs.reference_codec else { continue };
        let is_comparable = |version: &i16| {
            reference.versions.contains(version) && !UNSUPPORTED.contains(&entry.name())
        };
        for version in entry.versions().filter(is_comparable) {
            pairs += 1;
            for n in 0..SAMPLES {
                values += 1;
                let bytes = Bytes::from(random::value(entry, version, Style::for_index(n), n));
                let encoded = entry.round_trip(bytes.clone(), version).unwrap().unwrap();
                let result = match (reference.round_trip)(encoded, version) {
                    Ok(written) if written == bytes => match entry.round_trip(written, version) {
                        Ok(Ok(reencoded)) if reencoded == bytes => continue,
                        other => format!(
                            "wire cannot round-trip the output of kafka-protocol: {other:?}"
                        ),
                    },
                    Ok(written) => format!("kafka-protocol\n{written:02x?}\nKlamm\n{bytes:02x?}"),
                    Err(error) => format!("{error:#}"),
                };
                failures.push(format!("{} v{version} value {n}: {result}", entry.name()));
            }
        }
    }
    println!("kafka-protocol: {pairs} message×versions, {values} values");
    let shown = failures.iter().take(20).map(|f| f.chars().take(3000).collect::<String>());
    assert!(
        failures.is_empty(),
        "{} failures:\n{}",
        failures.len(),
        shown.collect::<Vec<_>>().join("\n\n")
    );
}
