//! Tests that the private protocol has the bytes of release 0.3.0, so that a cluster can mix both.

use std::time::Duration;

use wire::acl::Operation;
use wire::private::health::{DegradedReason, Demotion, HealthReport, Stall};
use wire::private::stamps::{DiskStamp, Stamps};
use wire::private::tier::{
    DefaultRetention, LastError, Removed, TierOperation, TierPartition, TierStatus, VerifiedSegment,
};
use wire::private::{BalanceOperation, LeaseOperation};
use wire::{Message, Tag, TaggedFields, TendTierRequest, TendTierResponse, Uuid};

/// Checks that `message` is encoded as `hex`, and returns what a receiver of those bytes decodes.
#[track_caller]
fn exchange<M: Message>(message: &M, hex: &str) -> M {
    let bytes = message.to_bytes(0).expect("the message is valid");
    assert_eq!(bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>(), hex);
    M::decode_exact(bytes, 0).expect("the bytes are valid")
}

#[track_caller]
fn respond(result: impl Into<TendTierResponse>, hex: &str) -> TendTierResponse {
    exchange(&result.into(), hex)
}

#[test]
fn tier_operations_have_the_released_bytes() {
    use TierOperation::*;
    let partition = TierPartition { topic_id: Uuid([0xaa; 16]), index: 3 };
    for (operation, hex) in [
        (Verify(partition, 258), "00aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa00000003000000000000010200"),
        (CleanOrphans(partition), "01aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa00000003000000000000000000"),
        (CleanPurgedTopics, "020000000000000000000000000000000000000000000000000000000000"),
        (BucketError, "030000000000000000000000000000000000000000000000000000000000"),
        (CacheError, "040000000000000000000000000000000000000000000000000000000000"),
        (BrokerStatus, "050000000000000000000000000000000000000000000000000000000000"),
        (RestoreStatus, "060000000000000000000000000000000000000000000000000000000000"),
        (CheckRestore, "070000000000000000000000000000000000000000000000000000000000"),
        (UploadNow(partition, 258), "08aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa00000003000000000000010200"),
        (ProbeCopies(partition), "09aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa00000003000000000000000000"),
        (
            UploadFirst(partition, 258),
            "0aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa00000003000000000000010200",
        ),
        (DefaultRetention, "0b0000000000000000000000000000000000000000000000000000000000"),
    ] {
        assert_eq!(TierOperation::of(&exchange(&operation.request(), hex)), Ok(operation));
    }
}

#[test]
fn stamps_keep_their_bytes() {
    let stamp = DiskStamp { directory: Uuid([0xaa; 16]), broker_epoch: 1, process: 2, count: 3 };
    let stamps = Stamps { process: 4, own: None, seen: Some(stamp), is_behind: true };
    let mut fields = TaggedFields::EMPTY;
    stamps.add_to(&mut fields);
    let number = |number: i64| number.to_be_bytes();
    let expected =
        [&number(4)[..], &[0, 1], &[0xaa; 16], &number(1), &number(2), &number(3), &[1]].concat();
    assert_eq!(fields.get(Tag::Stamps).map(|it| it.to_vec()), Some(expected));
    assert_eq!(Stamps::of(&fields), Some(stamps));
}

#[test]
fn tier_operations_have_the_released_rights_and_routes() {
    for code in i8::MIN..=i8::MAX {
        match TierOperation::of(&TendTierRequest { operation: code, ..Default::default() }) {
            Ok(operation) => {
                let is_read = (3..=6).contains(&code);
                let right = if is_read { Operation::Describe } else { Operation::Alter };
                assert_eq!(operation.required_right(), right, "{operation:?}");
                assert_eq!(
                    operation.is_for_controller(),
                    [2, 6, 7].contains(&code),
                    "{operation:?}"
                );
            }
            Err(unknown) => {
                assert!(!(0..=11).contains(&code));
                assert_eq!(unknown.to_string(), format!("unknown operation {code}"));
            }
        }
    }
}

#[test]
fn tier_results_have_the_released_bytes() {
    let empty =
        respond(TierStatus::default(), "000000ffffffffffffffff0000000000000000000000000000");
    assert_eq!(empty, TendTierResponse::default());
    assert_eq!(TierStatus::of(&empty), TierStatus::default());
    assert_eq!((VerifiedSegment::of(&empty), DefaultRetention::of(&empty)), (None, None));

    let verified =
        VerifiedSegment { next_offset: 258, bytes: 4096, corruption: Some("crc".into()) };
    let hex = "00000000000000000001020000000000001000046372630000000000";
    assert_eq!(VerifiedSegment::of(&respond(verified.clone(), hex)), Some(verified));

    let hex = "000000ffffffffffffffff0000000000000000000000000700";
    assert_eq!(Removed::of(&respond(Removed(7), hex)), Removed(7));

    for (error, hex) in [
        (LastError(None), "000000ffffffffffffffff0000000000000000000000000000"),
        (LastError(Some("403".into())), "000000ffffffffffffffff0000000000000000043430330000000000"),
    ] {
        assert_eq!(LastError::of(&respond(error.clone(), hex)), error);
    }

    let healthy = TierStatus::new(Vec::new(), None);
    let hex = "000000ffffffffffffffff0000000000000000000000000001000400000000";
    assert_eq!(TierStatus::of(&respond(healthy.clone(), hex)), healthy);

    let failing = TierStatus {
        damage: Some("crc".into()),
        ..TierStatus::new(vec!["x".into(); 21], Some(258))
    };
    let hex = "000000ffffffffffffffff0000000000000000046372630000000003000400000015012915027802\
               78027802780278027802780278027802780278027802780278027802780278027802780278020800\
               00000000000102";
    assert_eq!(TierStatus::of(&respond(failing.clone(), hex)), failing);

    let retention = DefaultRetention { ms: -1, bytes: 7, compacts: true, deletes: true };
    let hex = "000000ffffffffffffffff0000000000000000142d312c372c636f6d706163742c64656c65746500\
               00000000";
    assert_eq!(DefaultRetention::of(&respond(retention, hex)), Some(retention));
}

#[test]
fn other_operations_have_the_released_codes() {
    use LeaseOperation::{Acquire, Describe, Release, Renew};
    assert_eq!([Acquire, Renew, Release, Describe].map(LeaseOperation::code), [0, 1, 2, 3]);
    let balance = [BalanceOperation::Describe, BalanceOperation::Start, BalanceOperation::Stop];
    assert_eq!(balance.map(BalanceOperation::code), [0, 1, 2]);
}

#[test]
fn health_fields_keep_their_bytes() {
    let stall = |current, peak| Stall {
        current: Duration::from_millis(current),
        peak: Duration::from_millis(peak),
    };
    let peers = [(3, stall(5, 300))].into();
    let report = HealthReport { wall_ms: 7, disk: stall(1, 2), shards: stall(3, 4), peers };
    let demotion = Demotion { reason: DegradedReason::DiskStalled, required_offset: 9 };
    let (mut request, mut response) = (TaggedFields::EMPTY, TaggedFields::EMPTY);
    report.add_to(&mut request);
    demotion.add_to(&mut response);
    let bytes = |fields: &TaggedFields, tag| fields.get(tag).expect("it was added").to_vec();
    assert_eq!(
        bytes(&request, Tag::Health),
        b"\0\0\0\0\0\0\0\x07\x01\x02\x03\x04\x01\x06\x05\xac\x02"
    );
    assert_eq!(bytes(&response, Tag::Demotion), b"\0\0\0\0\0\0\0\x09\x0cDiskStalled");
    assert_eq!(
        (HealthReport::of(&request), Demotion::of(&response)),
        (Some(report), Some(demotion))
    );
}

#[test]
fn tags_have_the_released_numbers() {
    for (tag, number) in [
        (Tag::NearlyFull, 10_010),
        (Tag::SessionTimeout, 10_000),
        (Tag::UserName, 10_000),
        (Tag::MarkerTopicId, 10_000),
        (Tag::MarkerFormerTopic, 10_001),
        (Tag::Mirrored, 10_000),
        (Tag::Encoding, 10_007),
        (Tag::StaticUser, 10_000),
        (Tag::PendingDeadLetters, 10_000),
        (Tag::FormerLink, 10_000),
        (Tag::ObjectRanges, 10_000),
        (Tag::Downloads, 10_001),
        (Tag::Jobs, 10_001),
        (Tag::JobTotals, 10_002),
        (Tag::Initialize, 10_003),
        (Tag::Untried, 10_004),
        (Tag::Drift, 10_000),
        (Tag::CachedBatches, 10_005),
        (Tag::Provenance, 10_006),
        (Tag::TraceContext, 10_000),
        (Tag::Health, 10_011),
        (Tag::Demotion, 10_001),
        (Tag::ClusterTime, 10_002),
        (Tag::Padding, 10_000),
        (Tag::NoController, 10_000),
    ] {
        assert_eq!(tag.number(), number, "{tag:?}");
    }
}
