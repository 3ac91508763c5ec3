//! Tests of JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

use wire::join_group::request::JoinGroupRequestProtocol;
use wire::leave_group::request::MemberIdentity;
use wire::sync_group::request::SyncGroupRequestAssignment;
use wire::{
    FindCoordinatorRequest, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse,
    LeaveGroupRequest, Str, SyncGroupRequest, SyncGroupResponse,
};

use crate::harness::{TestClient, text, versions, with_broker};

/// The identity of a group member.
pub(crate) struct Member {
    pub(crate) group: String,
    pub(crate) id: Str,
    pub(crate) generation: i32,
}

/// Returns a JoinGroup request like a consumer's.
pub(crate) fn join(group: &str, member_id: &Str, version: i16) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol {
        name: text("range"),
        metadata: "subscription".into(),
        ..Default::default()
    };
    JoinGroupRequest {
        group_id: text(group),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: if version >= 1 { 10_000 } else { -1 },
        member_id: member_id.clone(),
        protocol_type: text("consumer"),
        protocols: vec![protocol],
        ..Default::default()
    }
}

/// Returns the SyncGroup request of a leader that assigns everything to itself.
pub(crate) fn sync(member: &Member, version: i16) -> SyncGroupRequest {
    let assignment = SyncGroupRequestAssignment {
        member_id: member.id.clone(),
        assignment: "everything".into(),
        ..Default::default()
    };
    SyncGroupRequest {
        group_id: text(&member.group),
        generation_id: member.generation,
        member_id: member.id.clone(),
        protocol_type: (version >= 5).then(|| text("consumer")),
        protocol_name: (version >= 5).then(|| text("range")),
        assignments: vec![assignment],
        ..Default::default()
    }
}

/// Joins as the only member, with the extra round trip for a member ID if the version requires it.
pub(crate) async fn join_alone(
    peer: &mut TestClient,
    group: &str,
    version: i16,
) -> (Member, JoinGroupResponse) {
    peer.wait_for_coordinator(group).await;
    let mut joined = peer.call(join(group, &Str::EMPTY, version), version).await;
    if version >= 4 {
        assert_eq!(joined.error_code, 79, "MEMBER_ID_REQUIRED, v{version}");
        assert!(joined.member_id.starts_with("tester-"), "{joined:?}");
        let member_id = joined.member_id.clone();
        joined = peer.call(join(group, &member_id, version), version).await;
    }
    assert_eq!(joined.error_code, 0, "v{version}");
    let generation = joined.generation_id;
    let member = Member { group: group.to_owned(), id: joined.member_id.clone(), generation };
    (member, joined)
}

/// Joins and syncs as the only member.
pub(crate) async fn become_stable(peer: &mut TestClient, group: &str) -> Member {
    let (member, _) = join_alone(peer, group, 9).await;
    assert_eq!(peer.call(sync(&member, 5), 5).await.error_code, 0);
    member
}

#[test]
fn every_version_of_join_and_sync_makes_the_only_member_the_leader() {
    with_broker(async |peer| {
        for version in versions::<JoinGroupRequest>() {
            let group = format!("joined-by-v{version}");
            let (member, joined) = join_alone(peer, &group, version).await;
            assert_eq!((joined.generation_id, &joined.leader), (1, &member.id), "v{version}");
            assert_eq!(joined.protocol_type.is_some(), version >= 7, "v{version}");
            assert_eq!(joined.protocol_name.as_deref(), Some("range"));
            assert!(!joined.skip_assignment);
            let [listed] = &joined.members[..] else { panic!("one member: {joined:?}") };
            assert_eq!((&listed.member_id, &*listed.metadata), (&member.id, &b"subscription"[..]));
            let version = version.min(*versions::<SyncGroupRequest>().end());
            let synced = peer.call(sync(&member, version), version).await;
            assert_eq!((synced.error_code, &*synced.assignment), (0, &b"everything"[..]));
            assert_eq!(synced.protocol_name.is_some(), version >= 5, "v{version}");
        }
    });
}

#[test]
fn every_version_of_join_rejects_invalid_requests() {
    with_broker(async |peer| {
        become_stable(peer, "orders").await;
        for version in versions::<JoinGroupRequest>() {
            let valid = join("orders", &Str::EMPTY, version);
            let unknown_member = join("orders", &text("stranger"), version);
            for (request, expected) in [
                (JoinGroupRequest { session_timeout_ms: 1, ..valid.clone() }, 26),
                (JoinGroupRequest { protocol_type: text("connect"), ..valid }, 23),
                (unknown_member, 25),
            ] {
                let rejected = peer.call(request, version).await;
                assert_eq!(rejected.error_code, expected, "v{version}");
                assert_eq!((rejected.generation_id, &*rejected.leader), (-1, ""));
                assert_eq!(rejected.protocol_name.is_none(), version >= 7);
            }
        }
    });
}

#[test]
fn sync_and_heartbeat_reject_unknown_members_and_wrong_generations() {
    with_broker(async |peer| {
        let member = become_stable(peer, "orders").await;
        let ids =
            [(member.id.clone(), 1, 0), (member.id.clone(), 9, 22), (text("stranger"), 1, 25)];
        for version in versions::<SyncGroupRequest>() {
            for (id, generation, expected) in ids.clone() {
                let member = Member { group: "orders".to_owned(), id, generation };
                let synced = peer.call(sync(&member, version), version).await;
                assert_eq!(synced.error_code, expected, "v{version}");
                assert_eq!(synced.assignment.is_empty(), expected != 0);
            }
        }
        for version in versions::<HeartbeatRequest>() {
            for (member_id, generation_id, expected) in ids.clone() {
                let request = HeartbeatRequest {
                    group_id: text("orders"),
                    generation_id,
                    member_id,
                    ..Default::default()
                };
                assert_eq!(peer.call(request, version).await.error_code, expected, "v{version}");
            }
        }
    });
}

#[test]
fn the_first_request_to_an_unused_coordinator_is_served() {
    with_broker(async |peer| {
        let find =
            FindCoordinatorRequest { coordinator_keys: vec![text("a")], ..Default::default() };
        peer.call_latest(find).await;
        // Group "a" has loaded the second of three partitions. These requests open the others.
        let heartbeat = |group| HeartbeatRequest { group_id: text(group), ..Default::default() };
        let join = peer.call_latest(join("b", &text(""), 9)).await;
        assert_eq!(join.error_code, 79);
        assert_eq!(peer.call_latest(heartbeat("c")).await.error_code, 25);
    });
}

#[test]
fn sync_requires_the_protocol_name_from_version_5() {
    with_broker(async |peer| {
        let member = become_stable(peer, "orders").await;
        let request = SyncGroupRequest { protocol_name: None, ..sync(&member, 5) };
        let SyncGroupResponse { error_code, .. } = peer.call(request, 5).await;
        assert_eq!(error_code, 23);
    });
}

#[test]
fn every_version_of_leave_removes_a_member() {
    with_broker(async |peer| {
        for version in versions::<LeaveGroupRequest>() {
            let member = become_stable(peer, "orders").await;
            let leave = |id: &Str| {
                let group_id = text("orders");
                if version < 3 {
                    return LeaveGroupRequest {
                        group_id,
                        member_id: id.clone(),
                        ..Default::default()
                    };
                }
                let identity =
                    |id: &Str| MemberIdentity { member_id: id.clone(), ..Default::default() };
                let members = vec![identity(id), identity(&text("stranger"))];
                LeaveGroupRequest { group_id, members, ..Default::default() }
            };
            let response = peer.call(leave(&member.id), version).await;
            assert_eq!(response.error_code, 0, "v{version}");
            let codes: Vec<i16> =
                response.members.iter().map(|identity| identity.error_code).collect();
            assert_eq!(codes, if version < 3 { &[][..] } else { &[0, 25] });
            let again = peer.call(leave(&member.id), version).await;
            assert_eq!(again.error_code, if version < 3 { 25 } else { 0 }, "v{version}");
        }
    });
}
