//! Tests of groups after a coordinator restart.

use expect_test::expect;

use crate::script::check;

#[test]
fn running_consumers_continue_without_a_rebalance() {
    check(
        "
        config delay=1
        join a v=3
        join b v=5 instance=ib
        wait 2
        sync a a=x b=y
        sync b
        commit a t-0=5
        restart
        heartbeat a
        heartbeat b
        commit a t-0=6
        fetch
        describe
        sync b
        ",
        &expect![[r#"
            > config delay=1
            > join a v=3
              log: g gen=0 []
            > join b v=5 instance=ib
            > wait 2
              at 2s
              a join: a#1 gen=1 protocol=range leader=a#1 members=a#1+b#2
              b join: b#2 gen=1 protocol=range leader=a#1 members=
            > sync a a=x b=y
              log: g gen=1 [a#1=b"x" b#2=b"y"]
              a sync: b"x"
            > sync b
              b sync: b"y"
            > commit a t-0=5
              log: g t-0 = 5 v3
              a commit: t-0 ok
            > restart
            > heartbeat a
              a heartbeat: ok
            > heartbeat b
              b heartbeat: ok
            > commit a t-0=6
              log: g t-0 = 6 v3
              a commit: t-0 ok
            > fetch
              t-0 = 6 epoch=-1 meta=""
            > describe
              Stable gen=1 type="consumer" protocol="range"
              a#1 instance="" metadata=13B assignment=b"x"
              b#2 instance="ib" metadata=13B assignment=b"y"
            > sync b
              b sync: b"y"
        "#]],
    );
}

#[test]
fn session_timers_restart() {
    check(
        "
        config delay=0
        join a v=3
        sync a a=x
        wait 9
        restart
        wait 9
        heartbeat a
        wait 11
        describe
        ",
        &expect![[r#"
            > config delay=0
            > join a v=3
              log: g gen=0 []
              a join: a#1 gen=1 protocol=range leader=a#1 members=a#1
            > sync a a=x
              log: g gen=1 [a#1=b"x"]
              a sync: b"x"
            > wait 9
            > restart
            > wait 9
            > heartbeat a
              a heartbeat: ok
            > wait 11
              at 28s
              log: g gen=2 []
            > describe
              Empty gen=2 type="consumer" protocol=""
        "#]],
    );
}

#[test]
fn pending_requests_get_not_coordinator() {
    check(
        "
        config delay=1
        join a v=3
        join b v=3
        wait 2
        sync b
        join c
        restart
        describe
        heartbeat a
        ",
        &expect![[r#"
            > config delay=1
            > join a v=3
              log: g gen=0 []
            > join b v=3
            > wait 2
              at 2s
              a join: a#1 gen=1 protocol=range leader=a#1 members=a#1+b#2
              b join: b#2 gen=1 protocol=range leader=a#1 members=
            > sync b
            > join c
              c join: MEMBER_ID_REQUIRED c#3
            > restart
              b sync: NOT_COORDINATOR
            > describe
              Empty gen=0 type="" protocol=""
            > heartbeat a
              a heartbeat: UNKNOWN_MEMBER_ID
        "#]],
    );
}

#[test]
fn group_in_a_rebalance_reverts_to_its_stored_state() {
    check(
        "
        config delay=0
        join a v=3
        sync a a=x
        join b v=3
        restart
        heartbeat a
        describe
        ",
        &expect![[r#"
            > config delay=0
            > join a v=3
              log: g gen=0 []
              a join: a#1 gen=1 protocol=range leader=a#1 members=a#1
            > sync a a=x
              log: g gen=1 [a#1=b"x"]
              a sync: b"x"
            > join b v=3
            > restart
              b join: NOT_COORDINATOR
            > heartbeat a
              a heartbeat: ok
            > describe
              Stable gen=1 type="consumer" protocol="range"
              a#1 instance="" metadata=13B assignment=b"x"
        "#]],
    );
}

#[test]
fn static_member_rejoins_after_a_restart_without_a_rebalance() {
    check(
        "
        config delay=0
        join a v=5 instance=ia
        sync a a=x
        restart
        join a id=
        sync a
        ",
        &expect![[r#"
            > config delay=0
            > join a v=5 instance=ia
              log: g gen=0 []
              a join: a#1 gen=1 protocol=range leader=a#1 members=a#1
            > sync a a=x
              log: g gen=1 [a#1=b"x"]
              a sync: b"x"
            > restart
            > join a id=
              log: g gen=1 [a#2=b"x"]
              a join: a#2 gen=1 protocol=range leader=a#2 members=a#2 skip
            > sync a
              a sync: b"x"
        "#]],
    );
}

#[test]
fn an_empty_group_keeps_its_generation() {
    check(
        "
        config delay=0
        join a v=3
        sync a a=x
        leave a
        restart
        describe
        join b v=3
        ",
        &expect![[r#"
            > config delay=0
            > join a v=3
              log: g gen=0 []
              a join: a#1 gen=1 protocol=range leader=a#1 members=a#1
            > sync a a=x
              log: g gen=1 [a#1=b"x"]
              a sync: b"x"
            > leave a
              log: g gen=2 []
              a leave: a#1 ok
            > restart
            > describe
              Empty gen=2 type="consumer" protocol=""
            > join b v=3
              b join: b#2 gen=3 protocol=range leader=b#2 members=b#2
        "#]],
    );
}

/// The log stores only the selected protocol of each member.
#[test]
fn member_with_another_protocol_waits_until_all_members_have_rejoined() {
    check(
        "
        config delay=0
        join a v=3 protocols=range:t,sticky:t
        sync a a=x
        restart
        join b v=3 protocols=sticky:t
        heartbeat a
        join a protocols=range:t,sticky:t
        join b v=3 protocols=sticky:t
        join a protocols=range:t,sticky:t
        ",
        &expect![[r#"
            > config delay=0
            > join a v=3 protocols=range:t,sticky:t
              log: g gen=0 []
              a join: a#1 gen=1 protocol=range leader=a#1 members=a#1
            > sync a a=x
              log: g gen=1 [a#1=b"x"]
              a sync: b"x"
            > restart
            > join b v=3 protocols=sticky:t
              b join: COORDINATOR_NOT_AVAILABLE 
            > heartbeat a
              a heartbeat: REBALANCE_IN_PROGRESS
            > join a protocols=range:t,sticky:t
              a join: a#1 gen=2 protocol=range leader=a#1 members=a#1
            > join b v=3 protocols=sticky:t
            > join a protocols=range:t,sticky:t
              a join: a#1 gen=3 protocol=sticky leader=a#1 members=a#1+b#4
              b join: b#4 gen=3 protocol=sticky leader=a#1 members=
        "#]],
    );
}

#[test]
fn incompatible_protocol_is_rejected_once_all_members_have_rejoined() {
    check(
        "
        config delay=0
        join a v=3
        sync a a=x
        restart
        join b v=3 type=connect protocols=sticky:t
        join b v=3 protocols=sticky:t
        join a
        join b v=3 protocols=sticky:t
        ",
        &expect![[r#"
            > config delay=0
            > join a v=3
              log: g gen=0 []
              a join: a#1 gen=1 protocol=range leader=a#1 members=a#1
            > sync a a=x
              log: g gen=1 [a#1=b"x"]
              a sync: b"x"
            > restart
            > join b v=3 type=connect protocols=sticky:t
              b join: INCONSISTENT_GROUP_PROTOCOL 
            > join b v=3 protocols=sticky:t
              b join: COORDINATOR_NOT_AVAILABLE 
            > join a
              a join: a#1 gen=2 protocol=range leader=a#1 members=a#1
            > join b v=3 protocols=sticky:t
              b join: INCONSISTENT_GROUP_PROTOCOL 
        "#]],
    );
}

/// The member rejoined with another protocol, so its new ID is not stored until the sync.
#[test]
fn static_member_with_an_unstored_id_is_unknown_rather_than_fenced() {
    check(
        "
        config delay=0
        join a v=5 instance=ia protocols=range:t,sticky:t
        sync a a=x
        join a id= protocols=sticky:t
        restart
        heartbeat a
        join a id= protocols=sticky:t
        heartbeat a
        ",
        &expect![[r#"
            > config delay=0
            > join a v=5 instance=ia protocols=range:t,sticky:t
              log: g gen=0 []
              a join: a#1 gen=1 protocol=range leader=a#1 members=a#1
            > sync a a=x
              log: g gen=1 [a#1=b"x"]
              a sync: b"x"
            > join a id= protocols=sticky:t
              a join: a#2 gen=2 protocol=sticky leader=a#2 members=a#2
            > restart
            > heartbeat a
              a heartbeat: UNKNOWN_MEMBER_ID
            > join a id= protocols=sticky:t
              a join: a#3 gen=2 protocol=sticky leader=a#3 members=a#3
            > heartbeat a
              a heartbeat: ok
        "#]],
    );
}

#[test]
fn old_static_member_is_fenced_after_the_new_one_heartbeats() {
    check(
        "
        config delay=0
        join a v=5 instance=i
        sync a a=x
        join b v=5 instance=i
        restart
        heartbeat b
        heartbeat a
        ",
        &expect![[r#"
            > config delay=0
            > join a v=5 instance=i
              log: g gen=0 []
              a join: a#1 gen=1 protocol=range leader=a#1 members=a#1
            > sync a a=x
              log: g gen=1 [a#1=b"x"]
              a sync: b"x"
            > join b v=5 instance=i
              log: g gen=1 [b#2=b"x"]
              b join: b#2 gen=1 protocol=range leader=a#1 members=
            > restart
            > heartbeat b
              b heartbeat: ok
            > heartbeat a
              a heartbeat: FENCED_INSTANCE_ID
        "#]],
    );
}

/// Here the client's first request after the restart is a JoinGroup.
#[test]
fn static_member_with_an_unstored_id_can_rejoin() {
    check(
        "
        config delay=0
        join a v=5 instance=ia protocols=range:t,sticky:t
        sync a a=x
        join a id= protocols=sticky:t
        restart
        join a protocols=sticky:t
        join a id= protocols=sticky:t
        ",
        &expect![[r#"
            > config delay=0
            > join a v=5 instance=ia protocols=range:t,sticky:t
              log: g gen=0 []
              a join: a#1 gen=1 protocol=range leader=a#1 members=a#1
            > sync a a=x
              log: g gen=1 [a#1=b"x"]
              a sync: b"x"
            > join a id= protocols=sticky:t
              a join: a#2 gen=2 protocol=sticky leader=a#2 members=a#2
            > restart
            > join a protocols=sticky:t
              a join: UNKNOWN_MEMBER_ID a#2
            > join a id= protocols=sticky:t
              a join: a#4 gen=2 protocol=sticky leader=a#4 members=a#4
        "#]],
    );
}
