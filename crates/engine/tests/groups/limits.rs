//! Tests of the limits on group size and member metadata.

use expect_test::expect;

use crate::script::{check, check_short};

#[test]
fn full_group_rejects_new_members() {
    check(
        "
        config delay=0 max_size=1
        join a v=3
        sync a a=x
        join b v=3
        join c
        heartbeat a
        ",
        &expect![[r#"
            > config delay=0 max_size=1
            > join a v=3
              log: g gen=0 []
              a join: a#1 gen=1 protocol=range leader=a#1 members=a#1
            > sync a a=x
              log: g gen=1 [a#1=b"x"]
              a sync: b"x"
            > join b v=3
              b join: GROUP_MAX_SIZE_REACHED 
            > join c
              c join: GROUP_MAX_SIZE_REACHED 
            > heartbeat a
              a heartbeat: ok
        "#]],
    );
}

#[test]
fn rebalance_does_not_wait_for_a_member_rejected_as_over_the_limit() {
    check(
        "
        config delay=0 max_size=2
        join a v=3
        sync a a=x
        join b
        join c v=3
        join a
        join b
        ",
        &expect![[r#"
            > config delay=0 max_size=2
            > join a v=3
              log: g gen=0 []
              a join: a#1 gen=1 protocol=range leader=a#1 members=a#1
            > sync a a=x
              log: g gen=1 [a#1=b"x"]
              a sync: b"x"
            > join b
              b join: MEMBER_ID_REQUIRED b#2
            > join c v=3
            > join a
            > join b
              a join: a#1 gen=2 protocol=range leader=a#1 members=a#1+c#3
              c join: c#3 gen=2 protocol=range leader=a#1 members=
              b join: GROUP_MAX_SIZE_REACHED 
        "#]],
    );
}

#[test]
fn pending_member_ids_are_limited() {
    check(
        "
        config pending=1
        join a
        join b
        ",
        &expect![[r#"
            > config pending=1
            > join a
              log: g gen=0 []
              a join: MEMBER_ID_REQUIRED a#1
            > join b
              b join: GROUP_MAX_SIZE_REACHED 
        "#]],
    );
}

#[test]
fn name_too_long_for_a_record_is_rejected() {
    let long = "g".repeat(33000);
    let script = "
            join a group=LONG
            join a type=LONG
            list
    ";
    check_short(
        &script.replace("LONG", &long),
        &long,
        &expect![[r#"
        > join a group=LONG
          a join: INVALID_GROUP_ID 
        > join a type=LONG
          a join: INVALID_REQUEST 
        > list
    "#]],
    );
}

#[test]
fn member_larger_than_a_batch_is_not_stored() {
    let long = "x".repeat(3000);
    let script = "
        config batch=500
        join a protocols=range:LONG
        list
    ";
    check_short(
        &script.replace("LONG", &long),
        &long,
        &expect![[r#"
        > config batch=500
        > join a protocols=range:LONG
          a join: UNKNOWN_SERVER_ERROR 
        > list
    "#]],
    );
}

#[test]
fn group_metadata_is_limited_to_a_few_batches() {
    let long = "x".repeat(1500);
    let script = "
        config batch=500
        join a v=3 protocols=range:LONG
        join b v=3 protocols=range:LONG
        join c v=3 protocols=range:LONG
    ";
    check_short(
        &script.replace("LONG", &long),
        &long,
        &expect![[r#"
        > config batch=500
        > join a v=3 protocols=range:LONG
          log: g gen=0 []
        > join b v=3 protocols=range:LONG
        > join c v=3 protocols=range:LONG
          c join: GROUP_MAX_SIZE_REACHED 
    "#]],
    );
}

/// With their IDs, these two members slightly exceed the group's size limit.
#[test]
fn existing_member_of_a_full_group_can_rejoin() {
    let long = "x".repeat(1800);
    let script = "
        config batch=500
        join a v=3 protocols=range:t,big:LONG
        join b v=3 protocols=range:t,big:LONG
        wait 6
        join b v=3 protocols=range:t,big:LONG
    ";
    check_short(
        &script.replace("LONG", &long),
        &long,
        &expect![[r#"
        > config batch=500
        > join a v=3 protocols=range:t,big:LONG
          log: g gen=0 []
        > join b v=3 protocols=range:t,big:LONG
        > wait 6
          at 6s
          a join: a#1 gen=1 protocol=range leader=a#1 members=a#1+b#2
          b join: b#2 gen=1 protocol=range leader=a#1 members=
        > join b v=3 protocols=range:t,big:LONG
          b join: b#2 gen=1 protocol=range leader=a#1 members=
    "#]],
    );
}

/// An existing member can still rejoin, because its metadata is already in memory.
#[test]
fn join_beyond_the_memory_budget_gets_a_retriable_error() {
    check(
        "
        join a v=3 room=10
        list
        join a v=3
        wait 3
        join a v=3 room=0
        ",
        &expect![[r#"
            > join a v=3 room=10
              a join: COORDINATOR_NOT_AVAILABLE 
            > list
            > join a v=3
              log: g gen=0 []
            > wait 3
              at 3s
              a join: a#2 gen=1 protocol=range leader=a#2 members=a#2
            > join a v=3 room=0
              a join: a#2 gen=1 protocol=range leader=a#2 members=a#2
        "#]],
    );
}

#[test]
fn static_member_can_rejoin_a_full_group() {
    check(
        "
        config delay=0 max_size=1
        join a v=5 instance=ia
        sync a a=x
        join a id= room=0
        ",
        &expect![[r#"
            > config delay=0 max_size=1
            > join a v=5 instance=ia
              log: g gen=0 []
              a join: a#1 gen=1 protocol=range leader=a#1 members=a#1
            > sync a a=x
              log: g gen=1 [a#1=b"x"]
              a sync: b"x"
            > join a id= room=0
              log: g gen=1 [a#2=b"x"]
              a join: a#2 gen=1 protocol=range leader=a#2 members=a#2 skip
        "#]],
    );
}
