//! Tests of the record codec: round trips, truncated input and corrupt input.

use proptest::prelude::*;

use super::Record;
use crate::DecodeError;
use crate::ids::{BrokerId, LeaderEpoch};
use crate::metadata::{
    Broker, ClusterIncarnation, Drain, Lease, Partition, Resource, SupportedFeature,
};
use crate::tier::{ManifestPointer, ObjectId};

fn broker_ids() -> impl Strategy<Value = Vec<BrokerId>> {
    prop::collection::vec((0..=i32::MAX).prop_map(BrokerId), 0..5)
}

fn resource() -> impl Strategy<Value = Resource> {
    prop_oneof![
        ".*".prop_map(|name| Resource::Topic(name.into())),
        (0..=i32::MAX).prop_map(|id| Resource::Broker(BrokerId(id))),
        Just(Resource::AllBrokers),
        ".*".prop_map(|name| Resource::Group(name.into())),
        ".*".prop_map(|name| Resource::ClientMetrics(name.into())),
        ".*".prop_map(|name| Resource::GroupAuthors(name.into())),
    ]
}

fn partition() -> impl Strategy<Value = Partition> {
    let leader = prop::option::of((0..=i32::MAX).prop_map(BrokerId));
    let lists = prop::array::uniform7(broker_ids());
    let truncation = any::<(i32, i64)>().prop_map(|(epoch, end_offset)| {
        crate::metadata::LogTruncation { leader_epoch: LeaderEpoch(epoch), end_offset }
    });
    (leader, any::<i32>(), any::<i32>(), lists, prop::collection::vec(truncation, 0..3)).prop_map(
        |(leader, leader_epoch, partition_epoch, lists, truncations)| {
            let [replicas, isr, elr, adding, removing, last_known_elr, distrusted] = lists;
            let awaits_sync = partition_epoch % 3 == 0;
            let skips_syncs = leader_epoch % 3 == 0;
            let leader_epoch = LeaderEpoch(leader_epoch);
            Partition {
                leader,
                leader_epoch,
                partition_epoch,
                replicas,
                isr,
                elr,
                adding,
                removing,
                last_known_elr,
                truncations,
                disks: crate::metadata::ReplicaDisks { distrusted, awaits_sync, skips_syncs },
            }
        },
    )
}

fn broker() -> impl Strategy<Value = Broker> {
    let listener = ("[A-Z]{1,5}", "[a-z.]{0,9}", any::<u16>())
        .prop_map(|(name, host, port)| config::Listener { name, host, port });
    let listeners = prop::collection::vec(listener, 0..3);
    let ids = any::<[[u8; 16]; 2]>();
    let feature = (".*", any::<i16>(), any::<i16>())
        .prop_map(|(name, min, max)| SupportedFeature { name: name.into(), min, max });
    let rack_and_features = (prop::option::of(".*"), prop::collection::vec(feature, 0..3));
    (any::<i64>(), ids, listeners, rack_and_features, any::<[bool; 4]>()).prop_map(
        |(epoch, [process_id, directory], listeners, (rack, features), flags)| Broker {
            epoch,
            process_id: wire::Uuid(process_id),
            directory: wire::Uuid(directory),
            listeners,
            rack: rack.map(Into::into),
            features,
            fenced: flags[0],
            in_controlled_shutdown: flags[1],
            cordoned: flags[2],
            is_controller_only: flags[3],
        },
    )
}

fn degradation() -> impl Strategy<Value = crate::metadata::Degradation> {
    (prop::sample::select(wire::private::health::DegradedReason::ALL), any::<u8>())
        .prop_map(|(reason, relapses)| crate::metadata::Degradation { reason, relapses })
}

fn lease() -> impl Strategy<Value = Lease> {
    (0..=i32::MAX, ".*", any::<i64>()).prop_map(|(broker, holder, ttl_ms)| Lease {
        broker: BrokerId(broker),
        holder: holder.into(),
        ttl_ms,
    })
}

fn manifest_pointer() -> impl Strategy<Value = ManifestPointer> {
    (any::<[i64; 3]>(), any::<[i32; 2]>(), any::<u128>(), any::<u32>()).prop_map(
        |([start, end, cleaned], [generation, epoch], manifest, crc)| ManifestPointer {
            start,
            end,
            cleaned_offset: cleaned,
            generation,
            epoch: LeaderEpoch(epoch),
            manifest: ObjectId(manifest),
            crc,
        },
    )
}

fn record() -> impl Strategy<Value = Record> {
    let id = || any::<[u8; 16]>().prop_map(wire::Uuid);
    let broker_id = || (0..=i32::MAX).prop_map(BrokerId);
    prop_oneof![
        ".*".prop_map(|id: String| Record::Cluster { cluster_id: id.into() }),
        (".*", any::<i16>()).prop_map(|(name, level)| Record::Feature { name: name.into(), level }),
        (broker_id(), broker()).prop_map(|(id, broker)| Record::RegisterBroker { id, broker }),
        (broker_id(), any::<i64>(), any::<[bool; 3]>()).prop_map(|(id, epoch, flags)| {
            Record::ChangeBroker {
                id,
                epoch,
                fenced: flags[0],
                in_controlled_shutdown: flags[1],
                cordoned: flags[2],
            }
        }),
        (broker_id(), any::<i64>()).prop_map(|(id, epoch)| Record::UnregisterBroker { id, epoch }),
        any::<i64>().prop_map(|last| Record::BrokerEpochs { last }),
        (broker_id(), prop::sample::select(vec![None, Some(Drain::Leadership), Some(Drain::All)]))
            .prop_map(|(id, drain)| Record::Drain { id, drain }),
        (broker_id(), prop::option::of(prop::sample::select(wire::private::Scaling::ALL)))
            .prop_map(|(id, scaling)| Record::Scaling { id, scaling }),
        (".*", ".*").prop_map(|(name, memory)| {
            use wire::ownership::{Object, ObjectKind, Ownership};
            let ownership = Ownership::parse("Topic shop/orders", "Tools", None).unwrap();
            let ownership = Some(ownership.with_memory(&memory).into());
            Record::Owner { object: Object::new(ObjectKind::Topic, &name), ownership }
        }),
        (broker_id(), prop::option::of(degradation()))
            .prop_map(|(id, degradation)| Record::Degraded { id, degradation }),
        prop::option::of(lease()).prop_map(|lease| Record::Lease { lease }),
        any::<bool>().prop_map(|is_requested| Record::Balance { is_requested }),
        (id(), ".*").prop_map(|(id, name)| Record::Topic { id, name: name.into() }),
        (id(), any::<i32>(), partition()).prop_map(|(topic_id, index, partition)| {
            Record::Partition { topic_id, index, partition }
        }),
        id().prop_map(|id| Record::RemoveTopic { id }),
        (id(), prop::option::of(".*")).prop_map(|(topic_id, owner)| Record::ClaimTopic {
            topic_id,
            owner: owner.map(Into::into)
        }),
        (resource(), ".*", prop::option::of(".*")).prop_map(|(resource, key, value)| {
            Record::Config { resource, key: key.into(), value: value.map(Into::into) }
        }),
        any::<i64>().prop_map(|next| Record::ProducerIds { next }),
        (id(), any::<i32>(), manifest_pointer()).prop_map(|(topic_id, index, pointer)| {
            Record::ManifestPointer { topic_id, index, pointer }
        }),
        (id(), any::<bool>()).prop_map(|(topic_id, is_pending)| Record::PendingRemoteDeletion {
            topic_id,
            is_pending
        }),
        prop::option::of((any::<u64>(), id())).prop_map(|incarnation| {
            Record::ClusterIncarnation {
                incarnation: incarnation.map(|(number, id)| ClusterIncarnation { number, id }),
            }
        }),
    ]
}

fn encode(record: &Record) -> Vec<u8> {
    let mut bytes = Vec::new();
    record.encode(&mut bytes);
    bytes
}

proptest! {
    #[test]
    fn record_round_trips(record in record()) {
        prop_assert_eq!(Record::decode(&encode(&record)), Ok(record));
    }

    #[test]
    fn truncated_record_and_trailing_bytes_are_rejected(record in record()) {
        let mut bytes = encode(&record);
        for len in 0..bytes.len() {
            prop_assert!(Record::decode(&bytes[..len]).is_err());
        }
        bytes.push(0);
        prop_assert_eq!(Record::decode(&bytes), Err(DecodeError::TrailingBytes(1)));
    }

    #[test]
    fn corrupt_bytes_never_panic(
        record in record(),
        position: prop::sample::Index,
        byte: u8,
        noise in prop::collection::vec(any::<u8>(), 0..64),
    ) {
        let mut bytes = encode(&record);
        let position = position.index(bytes.len());
        bytes[position] = byte;
        if let Ok(decoded) = Record::decode(&bytes) {
            let rewritten = encode(&decoded);
            // A record of an older version is written back in the latest one.
            let is_same_version = rewritten[1] == bytes[1];
            if is_same_version {
                prop_assert_eq!(rewritten, bytes);
            }
        }
        let _ = Record::decode(&noise);
    }
}

#[test]
fn oversized_length_is_rejected_before_allocating() {
    let oversized = [[1, 0], [0x7f, 0xff], [0xff, 0xff]].concat();
    assert_eq!(Record::decode(&oversized), Err(DecodeError::Truncated { field: "cluster_id" }));
}

#[test]
fn unknown_kind_or_version_is_reported() {
    for (bytes, kind, version) in [([99, 0], 99, 0), ([1, 1], 1, 1), ([0, 0], 0, 0)] {
        let error = Record::decode(&bytes).unwrap_err();
        assert_eq!(error, DecodeError::UnknownRecord { kind, version });
    }
}
