//! Round-trip tests of every message and version, including Klamm's private ones. Bytes from an
//! independent encoder must decode and re-encode identically.

use bytes::Bytes;

use wire_oracle::messages;
use wire_oracle::random::{self, Style};

#[test]
fn every_message_round_trips() {
    for entry in &messages() {
        for version in entry.versions() {
            for n in 0..24 {
                let bytes = Bytes::from(random::value(entry, version, Style::for_index(n), n));
                let reencoded = entry.round_trip(bytes.clone(), version);
                assert_eq!(reencoded, Ok(Ok(bytes)), "{} v{version} value {n}", entry.name());
            }
        }
    }
}
