//! Partitioners: the key hashing of common clients, and sticky partitioning for records without a key.

use crc_fast::{CrcAlgorithm, checksum};

/// How a key selects its partition. Producers that disagree write one key to several partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Partitioner {
    /// MurmurHash2, as in Java, KafkaJS, kafka-python and franz-go.
    #[default]
    Java,
    /// CRC-32, as in kcat and Confluent's clients for Python, Go, .NET and JavaScript.
    Librdkafka,
    /// FNV-1a, as in kafka-go's `Hash` balancer and in Sarama.
    KafkaGo,
}

impl Partitioner {
    /// The partitioners, with their names.
    pub const ALL: [(&str, Self); 3] =
        [("java", Self::Java), ("librdkafka", Self::Librdkafka), ("kafka-go", Self::KafkaGo)];

    /// Its name in flags and parameters.
    pub fn name(self) -> &'static str {
        Self::ALL[self as usize].0
    }

    /// Returns the partition of a key, or `None` if the key is treated like no key.
    ///
    /// # Panics
    /// If `partitions` is 0.
    pub fn partition(self, key: &[u8], partitions: u32) -> Option<u32> {
        match self {
            Self::Java => Some(partition_for_key(key, partitions)),
            Self::Librdkafka if key.is_empty() => None,
            Self::Librdkafka => Some(checksum(CrcAlgorithm::Crc32IsoHdlc, key) as u32 % partitions),
            Self::KafkaGo => Some(fnv1a(key).cast_signed().unsigned_abs() % partitions),
        }
    }
}

fn fnv1a(key: &[u8]) -> u32 {
    const OFFSET_BASIS: u32 = 0x811c_9dc5;
    const PRIME: u32 = 0x0100_0193;
    key.iter().fold(OFFSET_BASIS, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(PRIME))
}

/// Hashes a key with MurmurHash2 and Kafka's seed.
pub fn murmur2(key: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;
    // Kafka hashes the length as a 32-bit number; keys are far below 4 GiB.
    let mut hash = SEED ^ key.len() as u32;
    let (words, rest) = key.as_chunks();
    for word in words {
        let word = u32::from_le_bytes(*word);
        let mut k = word.wrapping_mul(M);
        k ^= k >> 24;
        hash = hash.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    for (index, byte) in rest.iter().enumerate() {
        hash ^= u32::from(*byte) << (8 * index);
    }
    if !rest.is_empty() {
        hash = hash.wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    hash ^ (hash >> 15)
}

/// Returns the partition for a key, matching Kafka's default partitioner.
///
/// # Panics
/// If `partitions` is 0.
pub fn partition_for_key(key: &[u8], partitions: u32) -> u32 {
    assert!(partitions > 0, "a topic has partitions");
    (murmur2(key) & 0x7fff_ffff) % partitions
}

/// The partitioner for records without a key (KIP-794). It uses one partition until enough bytes
/// were sent, then picks a random one, so that batches fill up and load stays even.
#[derive(Clone, Copy, Debug, Default)]
pub struct StickyPartitioner {
    current: Option<u32>,
    bytes: usize,
}

impl StickyPartitioner {
    /// The bytes sent to a partition before switching. Equals Kafka's default `batch.size`.
    pub const SWITCH_BYTES: usize = 16 * 1024;

    /// Returns the partition for a record of size `bytes`. `random` supplies a random number.
    ///
    /// # Panics
    /// If `partitions` is 0.
    pub fn next(&mut self, bytes: usize, partitions: u32, random: impl FnOnce() -> u64) -> u32 {
        assert!(partitions > 0, "a topic has partitions");
        let current = match self.current {
            Some(current) if self.bytes < Self::SWITCH_BYTES && current < partitions => current,
            _ => {
                self.bytes = 0;
                u32::try_from(random() % u64::from(partitions))
                    .expect("the remainder is below a u32")
            }
        };
        self.current = Some(current);
        self.bytes += bytes;
        current
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_hash_as_in_kafka() {
        // From Kafka's own tests of its hash function.
        for (key, hash) in [
            ("21", -973_932_308_i32),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            ("abc", 479_470_107),
        ] {
            assert_eq!(murmur2(key.as_bytes()) as i32, hash, "{key}");
        }
    }

    #[test]
    fn other_clients_use_the_standard_hashes() {
        // The check values of CRC-32 and FNV-1a. The latter is negative as a signed number.
        assert_eq!(Partitioner::Librdkafka.partition(b"123456789", u32::MAX), Some(0xcbf4_3926));
        assert_eq!(
            Partitioner::KafkaGo.partition(b"a", u32::MAX),
            Some(0xe40c_292c_u32.wrapping_neg())
        );
        assert_eq!(Partitioner::Librdkafka.partition(b"", 6), None);
    }

    #[test]
    fn keyless_records_switch_partition_after_a_full_batch() {
        let mut sticky = StickyPartitioner::default();
        let mut switches = 0;
        let mut used = std::collections::BTreeSet::new();
        for _ in 0..100 {
            used.insert(sticky.next(1024, 3, || {
                switches += 1;
                switches
            }));
        }
        assert_eq!(switches, 7);
        assert_eq!(used.len(), 3);
    }
}
