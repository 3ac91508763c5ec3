//! Tests of the consumer group protocol (KIP-848).

use GroupError::*;

use super::*;

type Heartbeat = ConsumerGroupHeartbeatRequest;

/// Returns a group in which `a` owns all partitions and `b` has just joined.
fn two_member_group() -> (Coordinator, Heartbeat, Heartbeat) {
    let (mut c, mut a, mut b) = (Coordinator::new(""), member("a"), member("b"));
    assert_eq!(c.heartbeat(&mut a), Ok(vec![0, 1, 2, 3]));
    assert_eq!(c.heartbeat(&mut b), Ok(vec![]));
    (c, a, b)
}

#[test]
fn a_partition_moves_only_after_its_revocation_across_any_restart() {
    for restarts in 0..16 {
        let (mut c, a, b) = two_member_group();
        let mut members = [a, b];
        for (step, expected) in [vec![0, 1], vec![], vec![0, 1], vec![2, 3]].into_iter().enumerate()
        {
            if restarts >> step & 1 == 1 {
                c.restart();
            }
            assert_eq!(c.heartbeat(&mut members[step % 2]), Ok(expected));
        }
        c.heartbeat(&mut members[0]).unwrap();
        let written = c.log.len();
        c.restart();
        c.heartbeat(&mut members[1]).unwrap();
        assert_eq!((c.summary(), c.log.len()), ("consumer Stable 2".into(), written));
    }
}

#[test]
fn an_old_epoch_is_valid_only_for_partitions_that_the_member_kept() {
    let (mut c, mut a, _) = two_member_group();
    let mut zombie = a.clone();
    c.heartbeat(&mut a).unwrap();
    assert_eq!(c.commit("a", a.member_epoch, 3), None);
    c.heartbeat(&mut a.clone()).unwrap();
    assert_eq!(c.heartbeat(&mut partial_heartbeat(&a)), Ok(vec![0, 1]));
    c.restart();
    assert_eq!(c.commit("a", a.member_epoch, 0), None);
    assert_eq!(c.commit("a", a.member_epoch, 3), Some(StaleMemberEpoch));
    assert_eq!(c.groups.check_offset_fetch("g", "a", a.member_epoch), Err(StaleMemberEpoch));
    assert_eq!(c.heartbeat(&mut zombie), Err(FencedMemberEpoch));
    assert_eq!(c.heartbeat(&mut a), Ok(vec![0, 1]), "a retry after a lost response");
}

#[test]
fn members_time_out_and_the_group_expires_after_its_offsets() {
    let (mut c, mut a, mut b) = two_member_group();
    assert_eq!(c.commit("a", a.member_epoch, 0), None);
    for _ in 0..2 {
        c.heartbeat(&mut a.clone()).unwrap();
        c.advance_time(5);
    }
    assert_eq!(c.heartbeat(&mut a), Err(UnknownMemberId), "it never revoked");
    assert_eq!(c.heartbeat(&mut b), Ok(vec![0, 1, 2, 3]));
    assert_eq!(c.send(Request::DeleteGroup("g".into())), Reply::DeleteGroup(Err(NonEmptyGroup)));
    for (seconds, expected) in
        [(44, "consumer Stable 1"), (1, "consumer Empty 0"), (604_799, "consumer Empty 0"), (1, "")]
    {
        c.advance_time(seconds);
        let (effects, _) = c.groups.expire(c.now);
        c.store(effects);
        if expected != "consumer Stable 1" {
            assert_eq!(c.groups.member_bytes(), 0);
            c.restart();
        }
        assert_eq!(c.summary(), expected);
    }
}

#[test]
fn a_static_member_returns_without_a_rebalance() {
    let mut c = Coordinator::new("");
    let [mut old, mut new] =
        ["a", "b"].map(|id| Heartbeat { instance_id: Some("pod-0".into()), ..member(id) });
    let owned = c.heartbeat(&mut old);
    assert_eq!(c.heartbeat(&mut new), Err(UnreleasedInstanceId));
    c.heartbeat(&mut Heartbeat { member_epoch: -2, ..old.clone() }).unwrap();
    c.restart();
    assert_eq!((c.heartbeat(&mut new), new.member_epoch), (owned, old.member_epoch));
    assert_eq!(c.heartbeat(&mut old), Err(FencedInstanceId));
}

fn with_pattern(id: &str, pattern: &str) -> Heartbeat {
    Heartbeat {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some(pattern.into()),
        ..member(id)
    }
}

#[test]
fn regex_subscription_matches_whole_names_and_tracks_topic_and_acl_changes() {
    let (mut c, mut a) = (Coordinator::new(""), with_pattern("a", r"x|\Qu\E[\pN\s-.]?"));
    for (name, count, owned) in [("u", 1, 1), ("xu", 1, 1), ("u", 3, 3), ("u2", 2, 5)] {
        c.create_or_expand_topic(name, count);
        assert_eq!(c.heartbeat(&mut a).unwrap().len(), owned);
    }
    c.apply(&Record::RemoveTopic { id: topic_id("u") });
    assert_eq!(c.heartbeat(&mut a), Ok(vec![0, 1]));
    c.restart();
    c.caller.principal = Some(Principal {
        name: "User:eve".into(),
        alias: None,
        address: [127, 0, 0, 1].into(),
        allow_by_default: false,
    });
    assert_eq!(c.heartbeat(&mut with_pattern("b", ".*")), Ok(vec![]));
    c.caller.principal = None;
    assert_eq!(c.heartbeat(&mut a), Ok(vec![0, 1]));
}

#[test]
fn expensive_regex_is_matched_over_several_heartbeats() {
    let (mut c, mut a) = (Coordinator::new(""), with_pattern("a", "[0-9]+|(x{50}){50}"));
    (0..30).for_each(|index| c.create_or_expand_topic(&format!("{index:0200}"), 1));
    assert_eq!([(); 3].map(|()| c.heartbeat(&mut a).unwrap().len()), [0, 0, 30]);
}

#[test]
fn the_assignment_interval_delays_new_partitions_but_not_an_unsubscription() {
    let (mut c, mut a) =
        (Coordinator::new("group.consumer.assignment.interval.ms=1000"), member("a"));
    c.create_or_expand_topic("u", 1);
    c.heartbeat(&mut a).unwrap();
    a.subscribed_topic_names = Some(vec!["u".into()]);
    assert_eq!((c.heartbeat(&mut a), c.summary()), (Ok(vec![]), "consumer Assigning 1".into()));
    c.advance_time(1);
    assert_eq!(c.heartbeat(&mut a), Ok(vec![0]));
}

#[test]
fn a_reset_runs_once_and_fences_commits_from_before_it() {
    let (mut c, mut a, _) = two_member_group();
    let reset = |c: &mut Coordinator, mode| {
        let target = ResetTarget {
            partition: TopicPartition::new("t", 0),
            topic_id: topic_id("t"),
            offset: 1,
            leader_epoch: -1,
            metadata: "".into(),
        };
        let request = ResetRequest {
            group: "g".into(),
            token: "x".into(),
            mode,
            must_exist: true,
            expected_generation: None,
            targets: vec![target],
        };
        let Reply::Reset(result) = c.send(Request::Reset(request)) else { unreachable!() };
        result.map(|it| it.already_done)
    };
    assert_eq!(reset(&mut c, ResetMode::Fail), Err(NonEmptyGroup));
    assert_eq!(reset(&mut c, ResetMode::Fence), Ok(false));
    c.restart();
    assert_eq!(c.heartbeat(&mut a), Err(UnknownMemberId));
    c.heartbeat(&mut member("a")).unwrap();
    assert_eq!(c.commit("a", a.member_epoch, 0), Some(StaleMemberEpoch));
    assert_eq!(
        (reset(&mut c, ResetMode::Fence), c.summary()),
        (Ok(true), "consumer Stable 1".into())
    );
}

#[test]
fn invalid_heartbeats_and_exceeded_limits_change_nothing() {
    let mut c = Coordinator::new("group.consumer.max.size=32");
    for index in 0..32 {
        c.heartbeat(&mut with_pattern(&index.to_string(), &index.to_string())).unwrap();
    }
    let written = c.log.len();
    let names = (0..40).map(|it| format!("{it:030000}").into()).collect();
    for (mut request, error) in [
        (member("a"), GroupMaxSizeReached),
        (member(" "), InvalidRequest),
        (partial_heartbeat(&member("a")), UnknownMemberId),
        (member(&"a".repeat(40_000)), InvalidRequest),
        (with_pattern("a", "33rd"), InvalidRegularExpression),
        (with_pattern("0", "a)|(b"), InvalidRegularExpression),
        (with_pattern("0", "(a{999}){999}"), InvalidRegularExpression),
        (Heartbeat { subscribed_topic_names: Some(names), ..member("0") }, InvalidRequest),
        (Heartbeat { server_assignor: Some("sticky".into()), ..member("0") }, UnsupportedAssignor),
        (Heartbeat { member_epoch: -2, ..member("0") }, InvalidRequest),
        (Heartbeat { member_epoch: 99, ..member("0") }, FencedMemberEpoch),
        (Heartbeat { member_epoch: 1, group_id: "h".into(), ..member("0") }, UnknownMemberId),
    ] {
        assert_eq!(c.heartbeat(&mut request), Err(error));
    }
    c.caller.available_bytes = 0;
    assert_eq!(c.heartbeat(&mut member("0")), Err(CoordinatorNotAvailable));
    assert_eq!((c.log.len(), c.groups.list().len()), (written, 1));
}

#[test]
fn heartbeat_interval_of_a_waiting_member_tracks_the_owner_within_bounds() {
    let (mut c, _, b) = two_member_group();
    for expected in [5000, 4100, 3100, 2500, 2500] {
        let reply = c.send(Request::ConsumerHeartbeat(Box::new(b.clone()), c.caller.clone()));
        let Reply::ConsumerHeartbeat(Ok(response)) = reply else { panic!("{reply:?}") };
        assert_eq!(response.heartbeat_interval_ms, expected);
        c.advance_time(1);
    }
}

/// Returns a heartbeat that omits the rebalance timeout and the owned partitions.
fn partial_heartbeat(member: &Heartbeat) -> Heartbeat {
    Heartbeat { rebalance_timeout_ms: -1, topic_partitions: None, ..member.clone() }
}

#[test]
fn assignment_is_resent_until_the_member_acknowledges_it() {
    let (mut c, a, b) = two_member_group();
    for (member, expected) in [(a, vec![0, 1]), (b, vec![2, 3])] {
        // The first response is lost.
        c.heartbeat(&mut partial_heartbeat(&member)).unwrap();
        let mut member = partial_heartbeat(&member);
        assert_eq!(c.heartbeat(&mut member), Ok(expected));
        c.heartbeat(&mut member).unwrap();
        assert_eq!(
            c.heartbeat(&mut partial_heartbeat(&member)),
            Ok(vec![]),
            "the response has no assignment"
        );
    }
}

#[test]
fn full_memory_rejects_new_groups_then_new_offsets_but_allows_existing_ones() {
    let (mut c, mut a) = (Coordinator::new(""), member("a"));
    let usage = |used| RetainedMemory { used, limit: 100 };
    c.groups.set_retained_memory(usage(75));
    assert_eq!(c.heartbeat(&mut a), Err(CoordinatorNotAvailable));
    assert_eq!(c.commit("", -1, 0), Some(CoordinatorNotAvailable));
    assert_eq!(c.groups.retained_bytes(), 0);
    c.groups.set_retained_memory(usage(74));
    c.heartbeat(&mut a).unwrap();
    c.groups.set_retained_memory(usage(99));
    assert_eq!(c.commit("a", a.member_epoch, 0), None);
    c.groups.end_transaction(1, false);
    c.groups.mark_committed();
    let retained = c.groups.retained_bytes();
    c.restart();
    assert_eq!(c.groups.retained_bytes(), retained);

    c.groups.set_retained_memory(usage(120));
    assert_eq!(c.commit("a", a.member_epoch, 1), Some(CoordinatorNotAvailable));
    assert_eq!(c.commit("a", a.member_epoch, 0), None);
    assert_eq!(c.heartbeat(&mut member("b")), Ok(vec![]));
    c.advance_time(3600);
    assert_eq!(c.send(Request::DeleteGroup("g".into())), Reply::DeleteGroup(Ok(())));
    c.groups.end_transaction(1, false);
    assert_eq!(c.groups.retained_bytes(), 0);
}

#[test]
fn a_partition_is_described_with_its_owner_until_it_is_revoked() {
    let (mut c, mut a, _) = two_member_group();
    for owned in [vec![0, 1, 2, 3], vec![0, 1]] {
        assert_eq!(c.heartbeat(&mut a), Ok(vec![0, 1]));
        let member = c.groups.describe_consumer_group("g").unwrap().members.remove(0);
        assert_eq!(member.assignment.topic_partitions[0].partitions, owned);
    }
}

#[test]
fn log_truncation_removes_the_members_once_and_lowers_their_offsets() {
    let (mut c, mut a) = (Coordinator::new(""), member("a"));
    c.heartbeat(&mut a).unwrap();
    assert_eq!(c.commit("a", a.member_epoch, 0), None);
    let mut partition = c.image.partition("t", 0).unwrap().clone();
    partition.leader_epoch = LeaderEpoch(1);
    partition.truncations =
        vec![engine::metadata::LogTruncation { leader_epoch: LeaderEpoch(1), end_offset: 3 }];
    c.apply(&Record::Partition { topic_id: topic_id("t"), index: 0, partition });
    // The members are also removed by a coordinator that took over meanwhile.
    c.restart();
    assert_eq!(c.heartbeat(&mut a), Err(UnknownMemberId));
    let mut a = member("a");
    c.heartbeat(&mut a).unwrap();
    c.restart();
    assert_eq!(c.heartbeat(&mut a), Ok(vec![0, 1, 2, 3]));
    assert_eq!(c.groups.progress()[0].positions[0].offset, 3);
}

#[test]
fn offsets_of_open_transactions_count_against_the_memory_budget() {
    let mut c = Coordinator::new("");
    assert_eq!(c.commit("", -1, 0), None);
    c.groups.end_transaction(1, false);
    let (before, partition) = (c.groups.retained_bytes(), TopicPartition::new("t", 0));
    let offset = OffsetToCommit {
        partition,
        topic_id: topic_id("t"),
        offset: 8,
        leader_epoch: -1,
        metadata: "".into(),
    };
    let request = CommitRequest {
        group: "g".into(),
        member: member_ref("", -1),
        retention_ms: None,
        offsets: vec![offset],
    };
    let mut commit = |producer, used| {
        c.groups.set_retained_memory(RetainedMemory { used, limit: 100 });
        !c.groups.commit_in_transaction(Token(0), producer, &request, c.now).records.is_empty()
    };
    assert_eq!([commit(2, 124), commit(3, 125)], [true, false]);
    assert!(c.groups.retained_bytes() > before);
    c.groups.end_transaction(2, false);
    assert_eq!(c.groups.retained_bytes(), before);
}
