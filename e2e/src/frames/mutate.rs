//! Mutates valid frames. The result depends only on the seed and the frame's number.

use std::ops::Range;

use wire::ApiKey;
use wire::frame::LENGTH_BYTES;
use wire::record::batch::crc;
use wire::visit::produce::Produce;

use super::Frame;

/// SplitMix64, which is small and gives the same sequence on every machine.
#[derive(Clone, Debug)]
struct Rng(u64);

impl Rng {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a number below `bound`, or 0 if `bound` is 0.
    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.next() % (bound.max(1) as u64)).expect("the result is below a usize")
    }

    fn choose<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    fn byte(&mut self) -> u8 {
        self.next().to_le_bytes()[0]
    }
}

/// Lengths and counts that the broker must not trust.
const INVALID_COUNTS: [[u8; 4]; 5] = [
    [0x7f, 0xff, 0xff, 0xff],
    [0xff, 0xff, 0xff, 0xff],
    [0x80, 0x00, 0x00, 0x00],
    [0x00, 0xff, 0xff, 0xff],
    [0x00, 0x00, 0xff, 0xff],
];
/// Such counts as varints: 2^31 (a compact array of 2^31-1 elements), 2^31-1, 2^32-1, and two
/// unterminated ones.
const INVALID_VARINTS: [&[u8]; 5] = [
    &[0x80, 0x80, 0x80, 0x80, 0x08],
    &[0xff, 0xff, 0xff, 0xff, 0x07],
    &[0xff, 0xff, 0xff, 0xff, 0x0f],
    &[0xff, 0xff, 0xff, 0xff, 0xff],
    &[0xff; 10],
];
/// Boundary values of a byte.
const BOUNDARY_BYTES: [u8; 8] = [0, 1, 2, 0x7f, 0x80, 0x81, 0xfe, 0xff];
/// The most bytes inserted or removed at once.
const CHUNK_MAX: usize = 8;

/// One frame in this many belongs to the sweep over all possible positions of a count.
const SWEEP_EVERY: u64 = 8;

/// A kind of mutation. `MUTATION_WEIGHTS` has the percentage of each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    /// No change, which keeps the broker's client state alive.
    Unchanged,
    BitFlip,
    BoundaryByte,
    Count,
    Varint,
    Insert,
    Remove,
    Repeat,
    Truncate,
    Splice,
    /// A change inside a record batch, with a recomputed checksum.
    Batch,
    Header,
    LengthPrefix,
}

const MUTATION_WEIGHTS: &[(usize, Mutation)] = &[
    (6, Mutation::Unchanged),
    (36, Mutation::BitFlip),
    (16, Mutation::BoundaryByte),
    (7, Mutation::Count),
    (5, Mutation::Varint),
    (4, Mutation::Insert),
    (4, Mutation::Remove),
    (3, Mutation::Repeat),
    (4, Mutation::Truncate),
    (4, Mutation::Splice),
    (6, Mutation::Batch),
    (3, Mutation::Header),
    (2, Mutation::LengthPrefix),
];

/// Generates mutated frames from valid ones.
pub struct Mutator {
    seed: u64,
    /// The valid frames, in non-empty groups by API.
    bases: Vec<Vec<Frame>>,
    /// Every body position of every base frame, as API index, frame index and offset.
    positions: Vec<(usize, usize, usize)>,
}

/// A mutated frame, ready to send.
#[derive(Clone, Debug)]
pub struct MutatedFrame {
    /// The frame, including its length prefix.
    pub bytes: Vec<u8>,
    /// Whether the length prefix is correct.
    pub has_valid_length: bool,
}

impl Mutator {
    /// Creates a mutator that picks each API of `frames` equally often.
    pub fn new(seed: u64, frames: &[Frame]) -> Self {
        let frames_of =
            |key: &ApiKey| frames.iter().filter(|frame| frame.key == *key).cloned().collect();
        let bases: Vec<Vec<Frame>> = ApiKey::ALL
            .iter()
            .map(frames_of)
            .filter(|api_frames: &Vec<Frame>| !api_frames.is_empty())
            .collect();
        let mut positions = Vec::new();
        for (api, api_frames) in bases.iter().enumerate() {
            for (number, frame) in api_frames.iter().enumerate() {
                positions.extend(
                    (frame.body_offset..frame.bytes.len()).map(|offset| (api, number, offset)),
                );
            }
        }
        Self { seed, bases, positions }
    }

    /// Returns the number of positions at which a count could be.
    pub fn positions(&self) -> usize {
        self.positions.len()
    }

    /// Returns frame `number` of `count`. Every eighth frame puts a count of 2^31-1 at a different
    /// position, so that a large enough run covers all positions.
    pub fn frame(&self, number: u64, count: u64) -> MutatedFrame {
        let mut rng = Rng(self.seed ^ number.wrapping_mul(0xd134_2543_de82_ef95));
        if number.is_multiple_of(SWEEP_EVERY) {
            let sweeps = u128::from((count / SWEEP_EVERY).max(1));
            let sweep = u128::from(number / SWEEP_EVERY);
            // With fewer sweep frames than positions, spread them evenly. Otherwise cycle through
            // the positions.
            let position = (sweep * self.positions.len() as u128
                / sweeps.min(self.positions.len() as u128))
                % self.positions.len() as u128;
            let (api, base, offset) =
                self.positions[usize::try_from(position).expect("the position is below a length")];
            return huge_count(&self.bases[api][base], offset);
        }
        let api_frames = &self.bases[rng.below(self.bases.len())];
        let base = &api_frames[rng.below(api_frames.len())];
        let total: usize = MUTATION_WEIGHTS.iter().map(|(weight, _)| weight).sum();
        let mut drawn = rng.below(total);
        let mutation = MUTATION_WEIGHTS.iter().find(|(weight, _)| {
            let hit = drawn < *weight;
            drawn = drawn.saturating_sub(*weight);
            hit
        });
        let (_, mutation) = mutation.expect("the draw is below the total weight");
        self.mutate(base, *mutation, &mut rng)
    }

    fn mutate(&self, base: &Frame, mutation: Mutation, rng: &mut Rng) -> MutatedFrame {
        let mut bytes = base.bytes.clone();
        let body = base.body_offset..bytes.len();
        match mutation {
            Mutation::Unchanged => {}
            Mutation::Batch => mutate_batch(base, &mut bytes, rng),
            Mutation::Header => flip_bit(&mut bytes, LENGTH_BYTES..base.body_offset, rng),
            Mutation::Splice => {
                let api_frames = &self.bases[rng.below(self.bases.len())];
                let other = &api_frames[rng.below(api_frames.len())];
                bytes.truncate(random_offset(&body, rng));
                bytes.extend(
                    &other.bytes[random_offset(&(other.body_offset..other.bytes.len()), rng)..],
                );
            }
            Mutation::LengthPrefix => {
                let length = bytes.len() - LENGTH_BYTES;
                let actual = i32::try_from(length).expect("frames are small");
                let wrong_length = match rng.below(4) {
                    0 => actual - 1 - i32::try_from(rng.below(length)).expect("small"),
                    1 => actual + 1 + i32::try_from(rng.below(64)).expect("small"),
                    2 => i32::from_be_bytes(rng.choose(&INVALID_COUNTS)),
                    _ => 0,
                };
                bytes[..LENGTH_BYTES].copy_from_slice(&wrong_length.to_be_bytes());
                return MutatedFrame { bytes, has_valid_length: false };
            }
            other => mutate_body(&mut bytes, &body, other, rng),
        }
        fix_length(bytes)
    }
}

/// Applies a mutation within `body`, which extends to the end of `bytes`.
fn mutate_body(bytes: &mut Vec<u8>, body: &Range<usize>, mutation: Mutation, rng: &mut Rng) {
    let offset = random_offset(body, rng);
    let rest = bytes.len() - offset;
    match mutation {
        Mutation::BitFlip => flip_bit(bytes, body.clone(), rng),
        Mutation::BoundaryByte if rest > 0 => bytes[offset] = rng.choose(&BOUNDARY_BYTES),
        Mutation::Count => overwrite(bytes, offset, &rng.choose(&INVALID_COUNTS)),
        Mutation::Varint => {
            let end = offset + rng.below(2).min(rest);
            bytes.splice(offset..end, rng.choose(&INVALID_VARINTS).iter().copied());
        }
        Mutation::Insert => {
            let chunk: Vec<u8> = (0..=rng.below(CHUNK_MAX)).map(|_| rng.byte()).collect();
            bytes.splice(offset..offset, chunk);
        }
        Mutation::Remove => {
            drop(bytes.drain(offset..offset + (1 + rng.below(CHUNK_MAX)).min(rest)));
        }
        Mutation::Repeat => {
            let chunk = bytes[offset..offset + rng.below(4 * CHUNK_MAX).min(rest)].to_vec();
            bytes.splice(offset..offset, chunk);
        }
        Mutation::Truncate => bytes.truncate(offset),
        _ => {}
    }
}

/// Flips a random bit in `range`.
fn flip_bit(bytes: &mut [u8], range: Range<usize>, rng: &mut Rng) {
    if range.is_empty() {
        return;
    }
    let offset = range.start + rng.below(range.len());
    bytes[offset] ^= 1 << rng.below(8);
}

fn random_offset(range: &Range<usize>, rng: &mut Rng) -> usize {
    range.start + rng.below(range.len())
}

fn overwrite(bytes: &mut Vec<u8>, offset: usize, chunk: &[u8]) {
    let end = (offset + chunk.len()).min(bytes.len());
    bytes.splice(offset..end, chunk.iter().copied());
}

fn huge_count(base: &Frame, offset: usize) -> MutatedFrame {
    let mut bytes = base.bytes.clone();
    if base.key.is_flexible(base.version) {
        bytes.splice(offset..=offset, INVALID_VARINTS[0].iter().copied());
    } else {
        overwrite(&mut bytes, offset, &INVALID_COUNTS[0]);
    }
    fix_length(bytes)
}

/// Flips a bit in a record batch and recomputes its checksum. In frames of other APIs, flips a bit
/// in the body.
fn mutate_batch(base: &Frame, bytes: &mut [u8], rng: &mut Rng) {
    const CRC: Range<usize> = 17..21;
    if base.key != ApiKey::Produce {
        return flip_bit(bytes, base.body_offset..base.bytes.len(), rng);
    }
    let content = &base.bytes[LENGTH_BYTES..];
    let produce = Produce::parse(content, base.body_offset - LENGTH_BYTES, base.version);
    let produce = produce.expect("the base frame is valid");
    let ranges: Vec<Range<usize>> =
        produce.partitions().filter_map(|partition| partition.records).collect();
    let Some(range) = ranges.get(rng.below(ranges.len())).filter(|range| range.len() > CRC.end)
    else {
        return;
    };
    let batch = &mut bytes[LENGTH_BYTES + range.start..LENGTH_BYTES + range.end];
    flip_bit(batch, CRC.end..batch.len(), rng);
    if batch.len() >= wire::record::HEADER_LEN {
        let crc = crc(batch);
        batch[CRC].copy_from_slice(&crc.to_be_bytes());
    }
}

/// Corrects the length prefix.
fn fix_length(mut bytes: Vec<u8>) -> MutatedFrame {
    let length = u32::try_from(bytes.len() - LENGTH_BYTES).expect("frames are small");
    bytes[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
    MutatedFrame { bytes, has_valid_length: true }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frames::captured::CapturedFrames;

    fn mutator(seed: u64) -> Mutator {
        Mutator::new(seed, &CapturedFrames::load().unwrap().frames)
    }

    #[test]
    fn frames_depend_only_on_the_seed() {
        let all = |seed| -> Vec<Vec<u8>> {
            let mutator = mutator(seed);
            (0..500).map(|number| mutator.frame(number, 500).bytes).collect()
        };
        assert_eq!(all(1), all(1));
        let differing = all(1).iter().zip(all(2)).filter(|(a, b)| **a != *b).count();
        assert!(differing > 300, "{differing}");
    }

    #[test]
    fn huge_count_is_tried_at_every_position() {
        let mutator = mutator(1);
        let count = SWEEP_EVERY * mutator.positions() as u64;
        let mut seen: Vec<Vec<u8>> =
            (0..count).step_by(8).map(|number| mutator.frame(number, count).bytes).collect();
        seen.sort();
        let expected: usize = mutator
            .bases
            .iter()
            .flatten()
            .map(|base| {
                let frames = (base.body_offset..base.bytes.len())
                    .map(|offset| huge_count(base, offset).bytes);
                frames.filter(|frame| seen.binary_search(frame).is_ok()).count()
            })
            .sum();
        assert_eq!(expected, mutator.positions());
    }

    #[test]
    fn most_frames_have_a_valid_length_prefix() {
        let mutator = mutator(3);
        let frames: Vec<MutatedFrame> =
            (0..5000).map(|number| mutator.frame(number, 5000)).collect();
        let valid = frames.iter().filter(|frame| {
            let length = u32::from_be_bytes(*frame.bytes.first_chunk().unwrap());
            length as usize + LENGTH_BYTES == frame.bytes.len()
        });
        let valid = valid.count();
        assert!((4700..5000).contains(&valid), "{valid}");
    }
}
