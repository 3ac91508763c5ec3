//! Checks that malformed input cannot make a decoder panic, hang or allocate out of proportion to
//! the input.

use bytes::Bytes;
use proptest::prelude::*;

use wire_oracle::messages;
use wire_oracle::random::{self, Style};

/// Whether `bytes` decode. If they do, also re-encodes them, so that a panic in either step fails
/// the test.
fn decodes(entry: &wire_oracle::Entry, version: i16, bytes: Bytes) -> bool {
    entry.round_trip(bytes, version).is_ok()
}

#[test]
fn oversized_counts_never_panic() {
    let counts: [&[u8]; 5] = [
        &[0x7f, 0xff, 0xff, 0xff],
        &[0xff, 0xff, 0xff, 0xfe],
        &[0xff, 0xff, 0xff, 0xff, 0x0f],
        &[0xff, 0xff, 0xff, 0xff, 0x07],
        &[0x00, 0x0f, 0x42, 0x40],
    ];
    for entry in &messages() {
        for version in entry.versions() {
            let valid = random::value(entry, version, Style::Maximum, 1);
            // Insert the count at every position in the first bytes of the message.
            for position in 0..valid.len().min(64) {
                for count in counts {
                    let bytes = [&valid[..position], count, &valid[position..]].concat();
                    decodes(entry, version, bytes.into());
                    decodes(entry, version, [&valid[..position], count].concat().into());
                }
            }
        }
    }
}

#[test]
fn truncated_message_or_trailing_bytes_are_an_error() {
    for entry in &messages() {
        for version in entry.versions() {
            let valid = random::value(entry, version, Style::Minimum, 1);
            for len in 0..valid.len() {
                let truncated = Bytes::copy_from_slice(&valid[..len]);
                assert!(!decodes(entry, version, truncated), "{} v{version}", entry.name());
            }
            let longer = [&valid[..], &[0]].concat();
            assert!(!decodes(entry, version, longer.into()), "{} v{version}", entry.name());
        }
    }
}

#[test]
fn unsupported_version_is_an_error() {
    for entry in &messages() {
        for version in [-1, entry.versions().start() - 1, entry.versions().end() + 1] {
            assert!(!decodes(entry, version, Bytes::new()), "{} v{version}", entry.name());
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn random_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let bytes = Bytes::from(bytes);
        for entry in &messages() {
            for version in entry.versions() {
                decodes(entry, version, bytes.clone());
            }
        }
    }

    #[test]
    fn corrupt_messages_never_panic(
        seed in any::<u64>(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..5),
    ) {
        for entry in &messages() {
            for version in entry.versions() {
                let mut bytes = random::value(entry, version, Style::Random, seed);
                for (position, byte) in &changes {
                    if !bytes.is_empty() {
                        let position = position.index(bytes.len());
                        bytes[position] = *byte;
                    }
                }
                decodes(entry, version, bytes.into());
            }
        }
    }
}
