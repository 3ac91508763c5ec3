//! Tests of conversion between classic and consumer groups.

use bytes::Bytes;
use wire::Message;
use wire::embedded::{self, ConsumerProtocolAssignment, ConsumerProtocolSubscription};

use super::*;

fn encode(message: &impl Message) -> Bytes {
    [&[0, 1][..], &message.to_bytes(1).expect("the message is small enough to encode")]
        .concat()
        .into()
}

fn join_request(member: &MemberRef, owned: &[i32]) -> JoinRequest {
    let owned = embedded::consumer_protocol_subscription::TopicPartition {
        topic: "t".into(),
        partitions: owned.to_vec(),
        ..Default::default()
    };
    let subscription = ConsumerProtocolSubscription {
        topics: vec!["t".into()],
        owned_partitions: vec![owned],
        ..Default::default()
    };
    JoinRequest {
        group: "g".into(),
        member_id: member.member_id.clone(),
        instance_id: None,
        client_id: "old".into(),
        client_host: "".into(),
        session_timeout_ms: 30_000,
        rebalance_timeout_ms: 30_000,
        protocol_type: "consumer".into(),
        protocols: vec![("cooperative-sticky".into(), encode(&subscription))],
        require_member_id: false,
        supports_skip_assignment: true,
        random_id: 1,
        available_bytes: usize::MAX,
    }
}

/// Joins and syncs as a cooperative classic member that owns `owned`. As the leader, the member
/// assigns `self_assigned` to itself.
fn rejoin(
    c: &mut Coordinator,
    member: &mut MemberRef,
    owned: &[i32],
    self_assigned: &[i32],
) -> Vec<i32> {
    let join = join_request(member, owned);
    let Reply::Join(joined) = c.send(Request::Join(join)) else { unreachable!() };
    assert_eq!((joined.error, joined.leader.is_empty()), (None, self_assigned.is_empty()));
    *member = member_ref(&joined.member_id, joined.generation);
    let encoded = embedded::consumer_protocol_assignment::TopicPartition {
        topic: "t".into(),
        partitions: self_assigned.to_vec(),
        ..Default::default()
    };
    let encoded = encode(&ConsumerProtocolAssignment {
        assigned_partitions: vec![encoded],
        ..Default::default()
    });
    let sync = SyncRequest {
        group: "g".into(),
        member: member.clone(),
        protocol_type: None,
        protocol_name: joined.protocol_name,
        assignments: vec![(joined.member_id, encoded)],
    };
    let Reply::Sync(Ok(synced)) = c.send(Request::Sync(sync)) else { panic!("the sync failed") };
    let assignment = ConsumerProtocolAssignment::decode_exact(synced.assignment.slice(2..), 0);
    assignment
        .expect("a valid assignment")
        .assigned_partitions
        .into_iter()
        .flat_map(|it| it.partitions)
        .collect()
}

fn must_rejoin(c: &mut Coordinator, member: &MemberRef) -> bool {
    let result =
        c.groups.heartbeat(&HeartbeatRequest { group: "g".into(), member: member.clone() }, c.now);
    result.inspect_err(|error| assert_eq!(*error, GroupError::RebalanceInProgress)).is_err()
}

const ALL: [i32; 4] = [0, 1, 2, 3];

#[test]
fn a_live_group_converts_and_converts_back_with_its_offsets() {
    let (mut c, mut old, mut new) = (Coordinator::new(""), member_ref("", -1), member("new"));
    rejoin(&mut c, &mut old, &[], &ALL);
    assert_eq!(c.heartbeat(&mut new), Ok(vec![]));
    c.restart();
    assert_eq!(c.commit(&old.member_id, old.generation, 3), None);
    for owned in [&ALL[..], &[0, 1]] {
        assert_eq!(c.heartbeat(&mut new), Ok(vec![]));
        assert!(must_rejoin(&mut c, &old));
        assert_eq!(rejoin(&mut c, &mut old, owned, &[]), [0, 1]);
    }
    assert_eq!((c.heartbeat(&mut new), c.summary()), (Ok(vec![2, 3]), "consumer Stable 2".into()));
    assert!(!must_rejoin(&mut c, &old));

    new.member_epoch = -1;
    c.heartbeat(&mut new).unwrap();
    c.restart();
    for self_assigned in [&[][..], &ALL] {
        assert!(must_rejoin(&mut c, &old));
        assert_eq!(rejoin(&mut c, &mut old, &[0, 1], self_assigned), ALL);
    }
    c.restart();
    assert_eq!(c.summary(), "classic Stable 1");
    assert_eq!(c.groups.fetch_offsets("g", &OffsetSelection::All)[0].offset, 7);
}

#[test]
fn a_cooperative_revocation_that_is_under_way_survives_the_conversion() {
    let (mut c, mut old, mut new) = (Coordinator::new(""), member_ref("", -1), member("new"));
    rejoin(&mut c, &mut old, &ALL, &[0, 1]);
    assert_eq!(c.heartbeat(&mut new), Ok(vec![]));
    rejoin(&mut c, &mut old, &[0, 1], &[]);
    assert_eq!(c.heartbeat(&mut new), Ok(vec![2, 3]));
}

#[test]
fn without_online_migration_only_an_empty_group_converts() {
    let mut c = Coordinator::new("group.consumer.migration.policy=DISABLED");
    for _ in 0..2 {
        rejoin(&mut c, &mut member_ref("", -1), &[], &ALL);
        assert_eq!(c.heartbeat(&mut member("new")), Err(GroupError::GroupIdNotFound));
        c.advance_time(60);
        assert_eq!(c.heartbeat(&mut member("new")), Ok(ALL.into()));
        let Reply::Join(response) = c.send(Request::Join(join_request(&member_ref("", -1), &[])))
        else {
            unreachable!()
        };
        assert_eq!(response.error, Some(GroupError::InconsistentGroupProtocol));
        c.advance_time(60);
        c.restart();
    }
}
