//! The bytes of each kind and version of record. Clusters have stored them, so they never change.

use std::collections::BTreeSet;
use std::sync::Arc;

use config::{Listener, Properties};
use wire::Uuid;
use wire::acl::Acl;
use wire::mirror::{MirrorSpec, MirrorState, StopReason};
use wire::ownership::{Object, ObjectKind, Ownership};
use wire::private::Scaling;
use wire::private::health::DegradedReason;

use crate::DecodeError;
use crate::ids::{BrokerId, LeaderEpoch};
use crate::metadata::*;
use crate::mirror::SourceEpoch;
use crate::security::{Credential, Entity, EntityName, QuotaKind, Rate, SecurityRecord};
use crate::tier::{ManifestPointer, ObjectId};

const ID: Uuid = Uuid([7; 16]);
const BROKER: BrokerId = BrokerId(4);

/// Returns the bytes of a layout, which consists of these items:
///
/// | Item | Bytes |
/// | --- | --- |
/// | `5` | One byte |
/// | `5:4` | A number of four bytes |
/// | `5*16` | The same byte 16 times |
/// | `'text'` | A length of four bytes, and the text |
fn bytes(layout: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (index, part) in layout.split('\'').enumerate() {
        let is_quoted = index % 2 == 1;
        if is_quoted {
            bytes.extend(u32::try_from(part.len()).unwrap().to_be_bytes());
            bytes.extend(part.as_bytes());
            continue;
        }
        for item in part.split_whitespace() {
            if let Some((byte, count)) = item.split_once('*') {
                bytes.extend(vec![byte.parse::<u8>().unwrap(); count.parse().unwrap()]);
            } else {
                let (number, width) = item.split_once(':').unwrap_or((item, "1"));
                let number = number.parse::<i64>().unwrap().to_be_bytes();
                bytes.extend(&number[8 - width.parse::<usize>().unwrap()..]);
            }
        }
    }
    bytes
}

/// Checks that the record is read from the layout, which must be complete.
#[track_caller]
fn check_read(record: &Record, layout: &str) {
    let bytes = bytes(layout);
    assert_eq!(Record::decode(&bytes).as_ref(), Ok(record));
    for len in 0..bytes.len() {
        assert!(Record::decode(&bytes[..len]).is_err(), "truncated to {len} bytes");
    }
}

/// Checks that the record is read from the layout, and written as it.
#[track_caller]
fn check(record: &Record, layout: &str) {
    check_read(record, layout);
    let mut written = Vec::new();
    record.encode(&mut written);
    assert_eq!(written, bytes(layout));
}

fn acl(topic: &str) -> Arc<Acl> {
    Acl::from_parts([2, 4, 5, 3], [topic, "User:u", "*"]).unwrap().into()
}

fn acls(topic: &str) -> BTreeSet<Arc<Acl>> {
    BTreeSet::from([acl(topic)])
}

fn settings(key: &str) -> Properties {
    Properties::from([(key.to_owned(), "v".to_owned())])
}

fn ownership() -> Ownership {
    Ownership::parse("Topic n/t", "Tools", Some("Connect n/c")).unwrap()
}

#[test]
fn cluster_records() {
    check(&Record::Cluster { cluster_id: "id".into() }, "1 0 'id'");
    check(&Record::Feature { name: "f".into(), level: 12 }, "2 0 'f' 12:2");
    check(&Record::ProducerIds { next: 1000 }, "10 0 1000:8");
    check(&Record::BrokerEpochs { last: 9 }, "12 0 9:8");
    let lease = Lease { broker: BROKER, holder: "h".into(), ttl_ms: 60 };
    check(&Record::Lease { lease: Some(lease) }, "14 0 1 4:4 'h' 60:8");
    check(&Record::Lease { lease: None }, "14 0 0");
    check(&Record::Balance { is_requested: true }, "15 0 1");
}

#[test]
fn registrations() {
    let mut broker = Broker {
        epoch: 9,
        process_id: Uuid([1; 16]),
        directory: Uuid([2; 16]),
        listeners: vec![Listener { name: "L".into(), host: "h".into(), port: 9092 }],
        rack: Some("r".into()),
        features: Vec::new(),
        fenced: true,
        in_controlled_shutdown: false,
        cordoned: false,
        is_controller_only: false,
    };
    let record = |broker: &Broker| Record::RegisterBroker { id: BROKER, broker: broker.clone() };
    let start = "4:4 9:8 1*16 2*16 1:4 'L' 'h' 9092:2 1 'r'";
    check_read(&record(&broker), &format!("3 0 {start} 1 0 0"));

    broker.features.push(SupportedFeature { name: "f".into(), min: 1, max: 12 });
    broker.cordoned = true;
    check_read(&record(&broker), &format!("3 1 {start} 1 0 1 1:4 'f' 1:2 12:2"));
    check(&record(&broker), &format!("3 2 {start} 1 0 1 1:4 'f' 1:2 12:2 0"));

    broker.is_controller_only = true;
    check(&record(&broker), &format!("3 2 {start} 1 0 1 1:4 'f' 1:2 12:2 1"));
}

#[test]
fn broker_records() {
    let id = BROKER;
    let change = |[fenced, in_controlled_shutdown, cordoned]: [bool; 3]| Record::ChangeBroker {
        id,
        epoch: 9,
        fenced,
        in_controlled_shutdown,
        cordoned,
    };
    check(&change([true, false, false]), "4 0 4:4 9:8 1 0 0");
    check(&change([false, true, false]), "4 0 4:4 9:8 0 1 0");
    check(&Record::UnregisterBroker { id, epoch: 9 }, "11 0 4:4 9:8");
    check(&Record::Drain { id, drain: None }, "13 0 4:4 0");
    check(&Record::Drain { id, drain: Some(Drain::Leadership) }, "13 0 4:4 1");
    check(&Record::Drain { id, drain: Some(Drain::All) }, "13 0 4:4 2");
    let degradation = Some(Degradation { reason: DegradedReason::DiskStalled, relapses: 3 });
    check(&Record::Degraded { id, degradation }, "28 0 4:4 1 'DiskStalled' 3");
    check(&Record::Scaling { id, scaling: Some(Scaling::Leaving) }, "29 0 4:4 1 'Leaving'");
}

#[test]
fn partitions() {
    let mut partition = Partition {
        leader: None,
        leader_epoch: LeaderEpoch(1),
        partition_epoch: 2,
        replicas: vec![BrokerId(1), BrokerId(2)],
        isr: vec![BrokerId(2)],
        elr: vec![BrokerId(3)],
        adding: vec![BrokerId(4)],
        removing: vec![BrokerId(5)],
        last_known_elr: Vec::new(),
        truncations: Vec::new(),
        disks: ReplicaDisks::default(),
    };
    let record =
        |it: &Partition| Record::Partition { topic_id: ID, index: 3, partition: it.clone() };
    let lists = "2:4 1:4 2:4  1:4 2:4  1:4 3:4  1:4 4:4  1:4 5:4";
    check_read(&record(&partition), &format!("6 0 7*16 3:4 -1:4 1:4 2:4 {lists}"));
    check(&record(&partition), &format!("6 1 7*16 3:4 -1:4 1:4 2:4 {lists} 0:4 0"));

    partition.leader = Some(BROKER);
    partition.last_known_elr.push(BrokerId(6));
    partition.truncations.push(LogTruncation { leader_epoch: LeaderEpoch(8), end_offset: 90 });
    check(&record(&partition), &format!("6 1 7*16 3:4 4:4 1:4 2:4 {lists} 1:4 6:4 1 8:4 90:8"));

    partition.disks.distrusted.push(BrokerId(7));
    partition.disks.awaits_sync = true;
    let fields = format!("3:4 4:4 1:4 2:4 {lists} 1:4 6:4 1 8:4 90:8 1:4 7:4 1 0");
    check(&record(&partition), &format!("6 2 7*16 {fields}"));
}

#[test]
fn topic_records() {
    check(&Record::Topic { id: ID, name: "t".into() }, "5 0 7*16 't'");
    check(&Record::RemoveTopic { id: ID }, "7 0 7*16");
    check(&Record::ClaimTopic { topic_id: ID, owner: Some("o".into()) }, "8 0 7*16 1 'o'");

    let rename = |returned_at_ms, deletion| {
        let former_names = vec![FormerName { name: "f".into(), until_ms: 5 }];
        let history = NameHistory { log_name: "l".into(), former_names, returned_at_ms, deletion };
        Record::RenameTopic { id: ID, name: "t".into(), history: Some(history.into()) }
    };
    let deletion = Deletion {
        deleted_at_ms: 10,
        retention_ms: 11,
        purge_at_ms: Some(12),
        ownership: Some(Ownership { is_orphaned: true, ..ownership() }.into()),
        acls: vec![acl("a")],
    };
    let start = "25 0 7*16 't' 1 'l' 1:4 'f' 5:8";
    check(&rename(None, None), &format!("{start} 0"));
    check(
        &rename(None, Some(deletion)),
        &format!(
            "{start} 1 10:8 11:8 1 12:8
             1 'Topic n/t' 'Tools' 1 'Connect n/c' 1
             1:4 2 4 5 3 'a' 'User:u' '*'"
        ),
    );
    check(&rename(Some(6), None), &format!("{start} 2 6:8"));
}

#[test]
fn settings_of_each_resource() {
    for (resource, layout) in [
        (Resource::Topic("n".into()), "0 'n'"),
        (Resource::Broker(BROKER), "1 4:4"),
        (Resource::AllBrokers, "2"),
        (Resource::Group("n".into()), "3 'n'"),
        (Resource::ClientMetrics("n".into()), "4 'n'"),
        (Resource::GroupAuthors("n".into()), "5 'n'"),
    ] {
        let record = Record::Config { resource, key: "k".into(), value: Some("v".into()) };
        check(&record, &format!("9 0 {layout} 'k' 1 'v'"));
    }
}

#[test]
fn owners() {
    let record = |ownership: Option<Ownership>| Record::Owner {
        object: Object::new(ObjectKind::Group, "g"),
        ownership: ownership.map(Arc::new),
    };
    let fields = "'Group' 'g' 1 'Topic n/t' 'Tools' 1 'Connect n/c' 0";
    check(&record(None), "26 0 'Group' 'g' 0");
    check(&record(Some(ownership())), &format!("26 0 {fields}"));
    check(&record(Some(ownership().with_memory("m"))), &format!("26 1 {fields} 'm'"));
}

#[test]
fn tiered_storage_records() {
    let pointer = ManifestPointer {
        start: 1,
        end: 3,
        cleaned_offset: 2,
        generation: 9,
        epoch: LeaderEpoch(4),
        manifest: ObjectId(u128::from_be_bytes([5; 16])),
        crc: 6,
    };
    check(
        &Record::ManifestPointer { topic_id: ID, index: 8, pointer },
        "16 0 7*16 8:4 1:8 3:8 2:8 9:4 4:4 5*16 6:4",
    );
    check(&Record::PendingRemoteDeletion { topic_id: ID, is_pending: true }, "17 0 7*16 1");
    let incarnation = Some(ClusterIncarnation { number: 2, id: ID });
    check(&Record::ClusterIncarnation { incarnation }, "18 0 1 2:8 7*16");
}

#[test]
fn security_records() {
    check(
        &Record::Security(SecurityRecord::Acl(acl("a"), true)),
        "19 0 2 4 5 3 'a' 'User:u' '*' 1",
    );
    let credential = Credential {
        salt: b"salt".into(),
        iterations: 4096,
        stored_key: b"stored".into(),
        server_key: b"server".into(),
    };
    check(
        &Record::Security(SecurityRecord::Credential(("u".into(), 2), Some(credential.into()))),
        "20 0 'u' 2 1 4096:4 'salt' 'stored' 'server'",
    );
    for (kind, number) in [
        (QuotaKind::Produce, 0),
        (QuotaKind::Fetch, 1),
        (QuotaKind::Request, 2),
        (QuotaKind::Connection, 3),
    ] {
        let entity =
            Entity([EntityName::Named("u".into()), EntityName::Default, EntityName::Absent]);
        check(
            &Record::Security(SecurityRecord::Quota(entity, kind, Rate::new(2.0))),
            &format!("21 0 2 'u' 1 0 {number} 1 64 0*7"),
        );
    }
}

#[test]
fn mirrors() {
    let author =
        Author { principal: "p".into(), alias: Some("q".into()), address: [127, 0, 0, 1].into() };
    let mut mirror = Mirror {
        spec: MirrorSpec { bootstrap: vec!["a:1".into(), "b:2".into()], ..MirrorSpec::default() },
        state: MirrorState::Paused,
        state_since_ms: 5,
        owner: Some("o".into()),
        author: Some(author),
        source_cluster_id: Some("s".into()),
        copied_acls: acls("a"),
        holds_registry: true,
        history: MirrorHistory::default(),
    };
    let record = |it: &Mirror| Record::Mirror { name: "m".into(), mirror: Some(it.clone().into()) };
    let start = "'m' 1
        2:4 'bootstrap' 'a:1' 'bootstrap' 'b:2'
        'Paused' 5:8 1 'o'
        1 'p' 1 'q' '127.0.0.1'
        1 's'
        1:4 2 4 5 3 'a' 'User:u' '*'
        1";
    check_read(&record(&mirror), &format!("22 0 {start}"));

    let part = MirrorPart { topics: vec!["pt".into()], groups: vec!["pg".into()], is_done: true };
    mirror.history = MirrorHistory {
        local_acls: acls("b"),
        group_settings: [("g".into(), settings("k"))].into(),
        part: Some(part),
        moved_groups: ["mg".into()].into(),
        promoted_ids: [ID].into(),
        moved_topics: [("mt".into(), 6)].into(),
        released_groups: ["rg".into()].into(),
        revoked_in_source: acls("c"),
    };
    let history = "
        1:4 2 4 5 3 'b' 'User:u' '*'
        1:4 'g' 1:4 'k' 'v'
        1 1:4 'pt' 1:4 'pg' 1
        1:4 'mg'
        1:4 7*16
        1:4 'mt' 6:8
        1:4 'rg'
        1:4 2 4 5 3 'c' 'User:u' '*'";
    check(&record(&mirror), &format!("22 1 {start} {history}"));

    let removal = Record::Mirror { name: "m".into(), mirror: None };
    check_read(&removal, "22 0 'm' 0");
    check(&removal, "22 1 'm' 0");
}

#[test]
fn mirror_links() {
    let mut link = MirrorLink {
        mirror: "m".into(),
        source_id: Uuid([8; 16]),
        since_ms: 5,
        complete_as_of_ms: None,
        settings: settings("k"),
        stopped: [(2, StopReason::Diverged)].into(),
        promotion: Some(Promotion { ends: vec![10], aborted: vec![(11, 12, 13)] }),
        history: LinkHistory::default(),
    };
    let record =
        |it: &MirrorLink| Record::MirrorLink { topic_id: ID, link: Some(it.clone().into()) };
    let start = "7*16 1 'm' 8*16 5:8";
    let end = "1:4 'k' 'v'  1:4 2:4 'Diverged'  1 1:4 10:8 1:4 11:4 12:8 13:8";
    check_read(&record(&link), &format!("23 0 {start} -1:8 {end}"));

    let common_end =
        CommonEnd { offset: 26, local_epoch: Some(SourceEpoch { epoch: 27, start: 28 }) };
    let retention = TombstoneRetention { current_ms: 38, lowest_ms: 39, is_compacted: true };
    link.complete_as_of_ms = Some(6);
    link.history = LinkHistory {
        generation: 20,
        source_epochs: [(21, SourceEpoch { epoch: 22, start: 23 })].into(),
        adoption: Some(Adoption {
            shared_until_ms: Some(24),
            common_ends: [(25, common_end)].into(),
        }),
        diverged_at: [(29, 30)].into(),
        rewinds: [(31, LogTruncation { leader_epoch: LeaderEpoch(32), end_offset: 33 })].into(),
        restarted_at_ms: [(34, 35)].into(),
        ignored_settings: settings("ignored"),
        promoted_at_ms: Some(36),
        local_settings: settings("local"),
        recent_producers: [37].into(),
        had_own_retention: true,
        ignores_source_start: false,
        tombstone_retention: Some(retention),
        pending_recounts: [40].into(),
        ignored_starts: [(41, 42)].into(),
    };
    let history = "20:4
        1:4 21:4 22:4 23:8
        1 1 24:8 1:4 25:4 26:8 1 27:4 28:8
        1:4 29:4 30:8
        1:4 31:4 32:4 33:8
        1:4 34:4 35:8
        1:4 'ignored' 'v'
        1 36:8
        1:4 'local' 'v'
        1:4 37:8
        1 0
        1 38:8 39:8 1
        1:4 40:4
        1:4 41:4 42:8";
    check(&record(&link), &format!("23 1 {start} 6:8 {end} {history}"));

    let removal = Record::MirrorLink { topic_id: ID, link: None };
    check_read(&removal, "23 0 7*16 0");
    check(&removal, "23 1 7*16 0");
}

#[test]
fn other_mirror_records() {
    check(&Record::ProducerIdJump(ProducerIdJump { from: 1, to: 2 }), "24 0 1:8 2:8");
    let former = FormerMirror {
        copied_acls: acls("a"),
        local_acls: acls("b"),
        group_settings: [("g".into(), settings("k"))].into(),
        local_group_settings: [("h".into(), settings("l"))].into(),
    };
    check(
        &Record::FormerMirror { source: "s".into(), former: Some(former.into()) },
        "27 0 's' 1
         1:4 2 4 5 3 'a' 'User:u' '*'
         1:4 2 4 5 3 'b' 'User:u' '*'
         1:4 'g' 1:4 'k' 'v'
         1:4 'h' 1:4 'l' 'v'",
    );
}

#[test]
fn invalid_values_are_rejected_with_their_field() {
    for (layout, field) in [
        ("1 0 1:4 255", "cluster_id"),
        ("6 0 7*16 0:4 -2:4", "leader"),
        ("6 0 7*16 0:4 1:4 0:4 0:4 1:4 -1:4", "replicas"),
        ("9 0 6", "resource"),
        ("11 0 -1:4 9:8", "id"),
        ("13 0 4:4 3", "drain"),
        ("15 0 2", "is_requested"),
        ("19 0 2 2 5 3 'a' 'User:u' '*' 1", "acl"),
        ("21 0 0 0 0 4 0", "quota"),
        ("21 0 0 0 0 0 1 255*8", "rate"),
        ("22 0 'm' 1 1:4 'unknown' 'v'", "spec"),
        ("25 0 7*16 't' 1 'l' 0:4 3", "history"),
        ("26 0 'Group' 'g' 1 'nobody'", "owner"),
        ("26 1 'Group' 'g' 0 'm'", "ownership"),
        ("29 0 4:4 1 'Growing'", "scaling"),
    ] {
        assert_eq!(Record::decode(&bytes(layout)), Err(DecodeError::Invalid { field }), "{layout}");
    }
}
