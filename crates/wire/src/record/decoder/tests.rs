//! Compares the decoders with their libraries' own stream readers, on valid and on damaged input.

use std::io::{Read, Write};

use proptest::prelude::*;

use super::{Codec, Decoder, check_framing};

fn read_all(mut reader: impl Read) -> Option<Vec<u8>> {
    let mut output = Vec::new();
    reader.read_to_end(&mut output).ok().map(|_| output)
}

fn decode(codec: Codec, payload: &[u8]) -> Option<Vec<u8>> {
    read_all(Decoder::new(codec, payload).ok()?)
}

/// Text that compresses well, or bytes that do not, of up to several blocks.
fn content() -> impl Strategy<Value = Vec<u8>> {
    (prop_oneof![1..300_usize, 60_000..300_000_usize], 1..=256_u64).prop_map(|(len, symbols)| {
        let states = std::iter::successors(Some(symbols), |it| {
            Some(it.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1))
        });
        states.take(len).map(|state| ((state >> 40) % symbols) as u8).collect()
    })
}

/// Damages one of the first or last bytes, which hold the framing, or any other, or none.
fn damage() -> impl Strategy<Value = (isize, u8)> {
    (
        prop_oneof![-10..20_isize, any::<isize>()],
        prop_oneof![Just(0), (0..8).prop_map(|bit| 1_u8 << bit)],
    )
}

fn apply(payload: &mut [u8], (position, mask): (isize, u8)) {
    payload[position.rem_euclid(payload.len().cast_signed()).cast_unsigned()] ^= mask;
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 500, ..ProptestConfig::default() })]

    #[test]
    fn lz4_frames_get_the_verdict_of_the_reference_decoder(content in content(), options: [bool; 4], damage in damage()) {
        use ::lz4::liblz4::BlockChecksum;
        let mut encoder = ::lz4::EncoderBuilder::new()
            .block_mode(::lz4::BlockMode::Independent)
            .block_size(if options[0] { ::lz4::BlockSize::Max4MB } else { ::lz4::BlockSize::Max64KB })
            .checksum(if options[1] { ::lz4::ContentChecksum::ChecksumEnabled } else { ::lz4::ContentChecksum::NoChecksum })
            .block_checksum(if options[2] { BlockChecksum::BlockChecksumEnabled } else { BlockChecksum::NoBlockChecksum })
            .content_size(if options[3] { content.len() as u64 } else { 0 })
            .build(Vec::new())
            .unwrap();
        encoder.write_all(&content).unwrap();
        let mut payload = encoder.finish().0;
        apply(&mut payload, damage);
        if check_framing(Codec::Lz4, &payload).is_ok() {
            let expected = read_all(::lz4::Decoder::new(&payload[..]).unwrap());
            prop_assert!(decode(Codec::Lz4, &payload) == expected);
        }
    }

    #[test]
    fn zstd_frames_get_the_verdict_of_a_new_context(content in content(), frames in 1..3_usize, has_size: bool, damage in damage()) {
        let frame = match has_size {
            true => ::zstd::bulk::compress(&content, 1).unwrap(),
            false => ::zstd::stream::encode_all(&content[..], 1).unwrap(),
        };
        let mut payload = frame.repeat(frames);
        apply(&mut payload, damage);
        let reference = ::zstd::stream::read::Decoder::with_buffer(&payload[..]).unwrap();
        let expected = read_all(std::io::BufReader::with_capacity(super::STEP_BYTES, reference));
        prop_assert!(decode(Codec::Zstd, &payload) == expected);
    }
}

#[test]
fn a_reused_zstd_context_still_rejects_references_beyond_the_window() {
    let mut state = 1_u64;
    let noise: Vec<u8> = std::iter::repeat_with(|| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        state.to_be_bytes()[0]
    })
    .take(1 << 20)
    .collect();
    let content = noise.repeat(2);
    let mut payload = ::zstd::stream::encode_all(&content[..], 3).unwrap();
    assert!(payload.len() < content.len() && decode(Codec::Zstd, &payload) == Some(content));
    // Declare a window of 128 KiB.
    payload[5] = 7 << 3;
    assert!(decode(Codec::Zstd, &payload).is_none());
}

#[test]
fn truncated_zstd_frames_are_rejected() {
    let payload = ::zstd::stream::encode_all(&b"some text, some text"[..], 3).unwrap();
    assert!((0..payload.len()).all(|len| decode(Codec::Zstd, &payload[..len]).is_none()));
}
