//! Table tests of partition changes. Each case has a state as
//! `leader/replicas/isr/elr/adding/removing`, the fenced and stopping brokers, a change and the
//! expected result. `-` is no leader, `+N` is the leader epoch increment, and `same` means no
//! change.

use super::PartitionChangeBuilder;
use crate::ids::BrokerId;
use crate::metadata::invariants_test::{Cluster, format_partition, parse_partition};

/// Applies a change in a cluster of brokers 1 to 4, and compares the new state and the leader epoch
/// increment.
fn check(
    before: &str,
    (fenced, stopping): (&[i32], &[i32]),
    change: impl FnOnce(PartitionChangeBuilder<'_>) -> PartitionChangeBuilder<'_>,
    expected: &str,
) {
    let mut cluster = Cluster::with_brokers(4);
    for id in fenced {
        cluster.run(|c| c.brokers().fence_broker(BrokerId(*id), i64::from(*id), true)).unwrap();
    }
    for id in stopping {
        cluster.begin_shutdown(*id);
    }
    let before = parse_partition(before);
    let after = change(PartitionChangeBuilder::new(&cluster.image, &before, 2)).build();
    let text = after.map_or("same".to_owned(), |after| {
        assert_eq!(after.partition_epoch, before.partition_epoch + 1);
        format!("{} +{}", format_partition(&after), after.leader_epoch.0 - before.leader_epoch.0)
    });
    assert_eq!(text, expected);
}

fn remove_from_isr(
    id: i32,
) -> impl FnOnce(PartitionChangeBuilder<'_>) -> PartitionChangeBuilder<'_> {
    move |change| change.remove_from_isr(BrokerId(id))
}

fn mark_incomplete(
    id: i32,
    is_log_empty: bool,
) -> impl FnOnce(PartitionChangeBuilder<'_>) -> PartitionChangeBuilder<'_> {
    move |change| change.mark_log_incomplete(BrokerId(id), is_log_empty)
}

fn transfer_from(id: i32) -> impl FnOnce(PartitionChangeBuilder<'_>) -> PartitionChangeBuilder<'_> {
    move |change| change.transfer_leadership(BrokerId(id))
}

fn set_isr(ids: &[i32]) -> impl FnOnce(PartitionChangeBuilder<'_>) -> PartitionChangeBuilder<'_> {
    move |change| change.set_isr(ids.iter().map(|id| BrokerId(*id)).collect(), false)
}

fn recover(id: i32) -> impl FnOnce(PartitionChangeBuilder<'_>) -> PartitionChangeBuilder<'_> {
    move |change| change.elect_recovered(BrokerId(id), Some(0))
}

fn no_change(change: PartitionChangeBuilder<'_>) -> PartitionChangeBuilder<'_> {
    change
}

#[test]
fn leader_that_leaves_is_replaced_by_the_next_isr_member() {
    check("1/1,2,3/1,2,3", (&[1], &[]), remove_from_isr(1), "2/1,2,3/2,3 +1");
    check("1/1,2,3/1,2,3", (&[1, 2], &[]), remove_from_isr(1), "3/1,2,3/2,3 +1");
    check("1/1,2,3/1,3", (&[1], &[]), remove_from_isr(1), "3/1,2,3/3/1 +1");
    check("1/1,2,3/1,2,3", (&[2], &[]), remove_from_isr(2), "1/1,2,3/1,3 +1");
    check("1/1,2,3/1,2,3", (&[4], &[]), remove_from_isr(4), "same");
    check("1/1,2,3/1,2,3", (&[1], &[2]), remove_from_isr(1), "3/1,2,3/2,3 +1");
    check("1/1,2/1,2", (&[1], &[2]), remove_from_isr(1), "2/1,2/2/1 +1");
}

#[test]
fn replica_that_leaves_the_isr_below_the_minimum_joins_the_elr() {
    check("1/1,2,3/1,2", (&[2], &[]), remove_from_isr(2), "1/1,2,3/1/2 +1");
    check("1/1,2,3/1/2", (&[1, 2], &[]), remove_from_isr(1), "-/1,2,3/1/2 +1");
    check("1/1,2,3/1/2", (&[1], &[]), remove_from_isr(1), "2/1,2,3/2/1 +1");
    check("1/1/1", (&[1], &[]), remove_from_isr(1), "-/1/1 +1");
}

#[test]
fn isr_or_elr_member_is_elected_when_it_returns() {
    check("-/1,2,3/1/2", (&[1, 3], &[]), no_change, "2/1,2,3/2/1 +1");
    check("-/1,2,3/1/2", (&[2, 3], &[]), no_change, "1/1,2,3/1/2 +1");
    check("-/1,2,3/1/2", (&[1, 2], &[]), no_change, "same");
    check("-/1,2,3/", (&[], &[]), no_change, "same");
}

#[test]
fn elr_is_cleared_when_the_isr_reaches_the_minimum() {
    check("1/1,2,3/1/2", (&[], &[]), set_isr(&[1, 3]), "1/1,2,3/1,3 +0");
    check("1/1,2,3/1,2,3", (&[], &[]), set_isr(&[1]), "1/1,2,3/1/2,3 +0");
    check("1/1,2,3/1,2", (&[], &[]), set_isr(&[1, 2, 3]), "1/1,2,3/1,2,3 +0");
    check("1/1/1", (&[], &[]), set_isr(&[1]), "same");
}

#[test]
fn adding_replicas_do_not_raise_the_effective_min_isr() {
    check("1/1,2,3/1,2//2,3", (&[1], &[]), remove_from_isr(1), "2/1,2,3/2//2,3 +1");
    check("1/1,2,3/1,2//3", (&[1], &[]), remove_from_isr(1), "2/1,2,3/2/1/3 +1");
}

#[test]
fn replica_with_incomplete_log_is_removed_from_isr_and_elr() {
    check("1/1,2,3/1/2", (&[2], &[]), mark_incomplete(2, false), "1/1,2,3/1 +0");
    check("-/1,2,3/1/2,3", (&[1, 2, 3], &[]), mark_incomplete(1, false), "-/1,2,3/2/3 +0");
    check("-/1,2,3/1/2,3", (&[1, 2], &[]), mark_incomplete(1, false), "3/1,2,3/3/2 +1");
    // The last member stays, but its disk is distrusted.
    check("-/1,2,3/1", (&[1], &[]), mark_incomplete(1, false), "-/1,2,3/1 +0");
    check("-/1/1", (&[1], &[]), mark_incomplete(1, true), "-/1/1 +0");
    // It leaves if it is empty, and other replicas exist.
    check("-/1,2,3/1", (&[1], &[]), mark_incomplete(1, true), "-/1,2,3/ +0");
    check("1/1,2,3/1", (&[1], &[]), mark_incomplete(1, true), "-/1,2,3/ +1");
}

#[test]
fn a_recovery_elects_its_choice_unless_an_eligible_replica_is_live() {
    check("-/1,2,3/1", (&[1], &[]), recover(2), "2/1,2,3/2 +1");
    check("-/1,2,3/1/3", (&[1], &[]), recover(2), "3/1,2,3/3/1 +1");
    check("-/1,2,3/", (&[1, 2], &[]), recover(3), "3/1,2,3/3 +1");
}

#[test]
fn stopping_broker_transfers_leadership_to_an_active_isr_member() {
    check("1/1,2,3/1,2,3", (&[], &[1]), transfer_from(1), "2/1,2,3/1,2,3 +1");
    check("1/1,2,3/1,2,3", (&[], &[2]), transfer_from(2), "same");
    check("1/1,2/1,2", (&[], &[1]), transfer_from(1), "2/1,2/1,2 +1");
    check("1/1,2,3/1", (&[], &[1]), transfer_from(1), "same");
    check("1/1,2/1,2", (&[], &[1, 2]), transfer_from(1), "same");
    check("1/1,2/1,2", (&[], &[1, 2]), transfer_from(2), "same");
}

#[test]
fn reassignment_completes_when_new_replicas_are_in_sync_and_enough_remain() {
    check("1/4,2,1/1,2//4/1", (&[], &[]), no_change, "same");
    check("1/4,2,1/1,2//4/1", (&[], &[]), set_isr(&[1, 2, 4]), "4/4,2,1/1,2,4//4/1 +1");
    check("4/4,2,1/1,2,4//4/1", (&[], &[]), set_isr(&[1, 2, 4]), "same");
    check("4/4,2,1/1,2,4//4/1", (&[], &[]), set_isr(&[2, 4]), "4/4,2/2,4 +1");
    check("4/4,2,1/1,2,4//4/1", (&[1], &[]), remove_from_isr(1), "4/4,2/2,4 +1");
    check("1/4,2,1/1,2//4/1", (&[], &[]), set_isr(&[1, 4]), "1/4,2,1/1,4//4/1 +0");
    check("2/4,2,1/1,2//4/1", (&[], &[]), set_isr(&[1, 2, 4]), "2/4,2,1/1,2,4//4/1 +0");
    check("2/4,2,1/1,2//4/1", (&[], &[]), set_isr(&[2, 4]), "2/4,2/2,4 +1");
    // A stopping broker does not count toward the remaining ISR.
    check("1/4,2,1/1,2//4/1", (&[], &[2]), set_isr(&[1, 2, 4]), "1/4,2,1/1,2,4//4/1 +0");
    // Replica 4 belongs to a canceled reassignment, so it is both adding and removing.
    check("4/2,1,4/1,2,4//4/4", (&[], &[]), no_change, "2/2,1,4/1,2,4//4/4 +1");
    check("1/1,2,3/1/2//3", (&[2, 3], &[]), no_change, "1/1,2/1/2 +1");
    // A replica that leaves the ISR in this change joins the ELR, so it is not removed yet.
    check("1/2,3,1/1,3///1", (&[1], &[]), remove_from_isr(1), "3/2,3,1/3/1//1 +1");
    check("1/2,3,1/1,3///1", (&[1], &[]), mark_incomplete(1, true), "3/2,3/3 +1");
}
