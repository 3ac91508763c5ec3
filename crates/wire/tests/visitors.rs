//! Checks that the hand-written visitors agree with the generated decoders, on valid and corrupt
//! frames.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;

use wire::fetch::request::{FetchPartition, FetchTopic, ForgottenTopic, ReplicaState};
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::visit::{Fetch, Produce, TopicRef};
use wire::{
    ApiKey, DecodeError, FetchRequest, Message, ProduceRequest, Reader, Str, TaggedFields, Uuid,
};

fn text() -> impl Strategy<Value = Str> {
    "[a-zß]{0,12}".prop_map(Str::from)
}

fn tags(flexible: bool) -> impl Strategy<Value = TaggedFields> {
    // No version of these messages defines tags in this range.
    vec((50u32..9000, vec(any::<u8>(), 0..9)), 0..if flexible { 3 } else { 1 }).prop_map(
        |entries| {
            let mut fields = TaggedFields::EMPTY;
            for (tag, bytes) in entries {
                fields.push(tag, bytes.into());
            }
            fields
        },
    )
}

fn uuid() -> impl Strategy<Value = Uuid> {
    any::<[u8; 16]>().prop_map(Uuid)
}

fn produce(version: i16) -> impl Strategy<Value = ProduceRequest> {
    let flexible = ApiKey::Produce.is_flexible(version);
    let records = prop::option::of(vec(any::<u8>(), 0..2000).prop_map(|b| Bytes::from(b).into()));
    let partition = (any::<i32>(), records, tags(flexible))
        .prop_map(|(index, records, unknown)| PartitionProduceData { index, records, unknown });
    let topic = (text(), uuid(), vec(partition, 0..4), tags(flexible)).prop_map(
        move |(name, topic_id, partition_data, unknown)| TopicProduceData {
            name: if version <= 12 { name } else { Str::EMPTY },
            topic_id: if version >= 13 { topic_id } else { Uuid::ZERO },
            partition_data,
            unknown,
        },
    );
    let scalars = (prop::option::of(text()), any::<i16>(), any::<i32>());
    (scalars, vec(topic, 0..4), tags(flexible)).prop_map(
        |((transactional_id, acks, timeout_ms), topic_data, unknown)| ProduceRequest {
            transactional_id,
            acks,
            timeout_ms,
            topic_data,
            unknown,
        },
    )
}

fn fetch_partition(version: i16) -> impl Strategy<Value = FetchPartition> {
    let flexible = ApiKey::Fetch.is_flexible(version);
    let numbers = (any::<[i32; 4]>(), any::<[i64; 3]>());
    (numbers, uuid(), tags(flexible)).prop_map(
        move |(([partition, epoch, last, max], [offset, start, high]), dir, unknown)| {
            FetchPartition {
                partition,
                current_leader_epoch: if version >= 9 { epoch } else { -1 },
                fetch_offset: offset,
                last_fetched_epoch: if version >= 12 { last } else { -1 },
                log_start_offset: if version >= 5 { start } else { -1 },
                partition_max_bytes: max,
                replica_directory_id: if version >= 17 { dir } else { Uuid::ZERO },
                high_watermark: if version >= 18 { high } else { i64::MAX },
                unknown,
            }
        },
    )
}

fn fetch(version: i16) -> impl Strategy<Value = FetchRequest> {
    let flexible = ApiKey::Fetch.is_flexible(version);
    let name = move |name| if version <= 12 { name } else { Str::EMPTY };
    let id = move |id| if version >= 13 { id } else { Uuid::ZERO };
    let topic = (text(), uuid(), vec(fetch_partition(version), 0..4), tags(flexible)).prop_map(
        move |(topic, topic_id, partitions, unknown)| FetchTopic {
            topic: name(topic),
            topic_id: id(topic_id),
            partitions,
            unknown,
        },
    );
    let forgotten = (text(), uuid(), vec(any::<i32>(), 0..4), tags(flexible)).prop_map(
        move |(topic, topic_id, partitions, unknown)| ForgottenTopic {
            topic: name(topic),
            topic_id: id(topic_id),
            partitions,
            unknown,
        },
    );
    let forgotten = vec(forgotten, 0..if version >= 7 { 3 } else { 1 });
    let scalars = (prop::option::of(text()), any::<[i32; 6]>(), any::<i64>(), any::<i8>(), text());
    (scalars, vec(topic, 0..4), forgotten, tags(flexible)).prop_map(
        move |((cluster, n, replica_epoch, isolation_level, rack), topics, forgotten, unknown)| {
            let state = ReplicaState { replica_id: n[0], replica_epoch, ..Default::default() };
            FetchRequest {
                cluster_id: cluster.filter(|_| version >= 12),
                replica_id: if version <= 14 { n[0] } else { -1 },
                replica_state: if version >= 15 { state } else { ReplicaState::default() },
                max_wait_ms: n[1],
                min_bytes: n[2],
                max_bytes: n[3],
                isolation_level,
                session_id: if version >= 7 { n[4] } else { 0 },
                session_epoch: if version >= 7 { n[5] } else { -1 },
                topics,
                forgotten_topics_data: forgotten,
                rack_id: if version >= 11 { rack } else { Str::EMPTY },
                unknown,
            }
        },
    )
}

fn topic_ref(version: i16, name: &str, id: Uuid) -> TopicRef<'_> {
    if version >= 13 { TopicRef::Id(id) } else { TopicRef::Name(name) }
}

fn assert_produce_eq(parsed: &Produce<'_>, frame: &[u8], decoded: &ProduceRequest, version: i16) {
    assert_eq!(parsed.transactional_id, decoded.transactional_id.as_deref());
    assert_eq!((parsed.acks, parsed.timeout_ms), (decoded.acks, decoded.timeout_ms));
    let mut partitions = parsed.partitions();
    for topic in &decoded.topic_data {
        for partition in &topic.partition_data {
            let actual = partitions.next().expect("the visitor yields every partition");
            assert_eq!(actual.topic, topic_ref(version, &topic.name, topic.topic_id));
            assert_eq!(actual.index, partition.index);
            let actual = actual.records.map(|range| Bytes::copy_from_slice(&frame[range]).into());
            assert_eq!(actual, partition.records);
        }
    }
    assert_eq!(partitions.next(), None);
}

fn assert_fetch_eq(parsed: &Fetch<'_>, decoded: &FetchRequest, version: i16) {
    let state = &decoded.replica_state;
    let replica_id = if version >= 15 { state.replica_id } else { decoded.replica_id };
    assert_eq!(parsed.cluster_id, decoded.cluster_id.as_deref());
    assert_eq!((parsed.replica_id, parsed.replica_epoch), (replica_id, state.replica_epoch));
    assert_eq!((parsed.max_wait_ms, parsed.min_bytes), (decoded.max_wait_ms, decoded.min_bytes));
    assert_eq!(
        (parsed.max_bytes, parsed.isolation_level),
        (decoded.max_bytes, decoded.isolation_level)
    );
    assert_eq!(
        (parsed.session_id, parsed.session_epoch),
        (decoded.session_id, decoded.session_epoch)
    );
    assert_eq!(parsed.rack_id, &*decoded.rack_id);
    let mut partitions = parsed.partitions();
    for topic in &decoded.topics {
        for p in &topic.partitions {
            let actual = partitions.next().expect("the visitor yields every partition");
            assert_eq!(actual.topic, topic_ref(version, &topic.topic, topic.topic_id));
            assert_eq!((actual.index, actual.fetch_offset), (p.partition, p.fetch_offset));
            assert_eq!(actual.current_leader_epoch, p.current_leader_epoch);
            assert_eq!(actual.last_fetched_epoch, p.last_fetched_epoch);
            assert_eq!(actual.log_start_offset, p.log_start_offset);
            assert_eq!(actual.max_bytes, p.partition_max_bytes);
            assert_eq!(actual.replica_directory_id, p.replica_directory_id);
            assert_eq!(actual.high_watermark, p.high_watermark);
        }
    }
    assert_eq!(partitions.next(), None);
    let forgotten: Vec<_> = parsed.forgotten().map(|f| (f.topic, f.index)).collect();
    let expected = decoded.forgotten_topics_data.iter().flat_map(|topic| {
        let name = topic_ref(version, &topic.topic, topic.topic_id);
        topic.partitions.iter().map(move |index| (name, *index))
    });
    assert_eq!(forgotten, expected.collect::<Vec<_>>());
}

/// Asserts that the visitor and the decoder accept the same frames and read the same values.
/// Returns whether the frame was accepted.
fn check(version: i16, is_fetch: bool, frame: &[u8], body_start: usize) -> bool {
    let mut body = Reader::new(Bytes::copy_from_slice(&frame[body_start..]));
    if is_fetch {
        match (Fetch::parse(frame, body_start, version), FetchRequest::decode(&mut body, version)) {
            (Ok(parsed), Ok(decoded)) => assert_fetch_eq(&parsed, &decoded, version),
            (Err(_), Err(_)) | (Err(DecodeError::InvalidUtf8), Ok(_)) => return false,
            (parsed, decoded) => panic!("visitor: {parsed:?}\ndecoder: {decoded:?}"),
        }
    } else {
        match (
            Produce::parse(frame, body_start, version),
            ProduceRequest::decode(&mut body, version),
        ) {
            (Ok(parsed), Ok(decoded)) => assert_produce_eq(&parsed, frame, &decoded, version),
            // Only the visitor rejects invalid UTF-8. No topic can have such a name, so no client
            // needs a response.
            (Err(_), Err(_)) | (Err(DecodeError::InvalidUtf8), Ok(_)) => return false,
            (parsed, decoded) => panic!("visitor: {parsed:?}\ndecoder: {decoded:?}"),
        }
    }
    true
}

/// Generates a version, whether the request is a Fetch or a Produce, and its body.
fn body() -> impl Strategy<Value = (i16, bool, Bytes)> {
    prop_oneof![
        (3i16..=13).prop_flat_map(|v| produce(v).prop_map(move |m| (
            v,
            false,
            m.to_bytes(v).unwrap()
        ))),
        (4i16..=18).prop_flat_map(|v| fetch(v).prop_map(move |m| (
            v,
            true,
            m.to_bytes(v).unwrap()
        ))),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn visitors_and_decoders_agree_on_valid_frames((version, is_fetch, body) in body(), position in 0usize..9) {
        let frame = [&vec![0; position], &body[..]].concat();
        prop_assert!(check(version, is_fetch, &frame, position));
    }

    #[test]
    fn visitors_and_decoders_agree_on_corrupt_frames(
        (version, is_fetch, body) in body(),
        changes in vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        truncate_at in any::<prop::sample::Index>(),
    ) {
        let mut frame = body.to_vec();
        for (position, byte) in changes {
            let position = position.index(frame.len());
            frame[position] = byte;
        }
        check(version, is_fetch, &frame, 0);
        frame.truncate(truncate_at.index(frame.len()));
        check(version, is_fetch, &frame, 0);
    }
}
