//! Tests of a leader's high watermark and ISR proposals.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{FollowerFetch, IsrProposal, LeaderStart, LeaderState};
use crate::commit_rule::{CommitRule, Stored};
use crate::metadata::Partition;
use crate::{BrokerId, LeaderEpoch, Now, Offset};

const MAX_LAG: Duration = Duration::from_secs(10);

fn ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().map(|id| BrokerId(*id)).collect()
}

fn partition_state(partition_epoch: i32, isr: &[i32], elr: &[i32]) -> Partition {
    Partition {
        leader: Some(BrokerId(1)),
        leader_epoch: LeaderEpoch(4),
        partition_epoch,
        replicas: ids(&[1, 2, 3]),
        isr: ids(isr),
        elr: ids(elr),
        adding: Vec::new(),
        removing: Vec::new(),
        last_known_elr: Vec::new(),
        truncations: Vec::new(),
        disks: crate::metadata::ReplicaDisks::default(),
    }
}

fn time_at(ms: u64) -> Now {
    Now { wall_ms: 0, tick: Duration::from_millis(ms) }
}

fn synced_log(end: Offset) -> Stored {
    Stored { written: end, synced: end }
}

/// Creates the state of broker 1 as a new leader whose log ends at `epoch_start`.
fn start_leading(
    partition: &Partition,
    epoch_start: Offset,
    high_watermark: Offset,
    previous: Option<&LeaderState>,
) -> LeaderState {
    LeaderState::new(LeaderStart {
        leader_id: BrokerId(1),
        partition,
        epoch_start,
        high_watermark,
        previous,
    })
}

/// Broker 1 as the leader of replicas 1, 2 and 3 in epoch 4, which starts at offset 100. Its log
/// ends at `end`.
struct Leader {
    state: LeaderState,
    end: Offset,
    ms: u64,
    /// The brokers that may not join the ISR.
    stopping: Vec<BrokerId>,
    /// The log start offset that the followers report.
    follower_log_start: Offset,
    rule: CommitRule,
    /// The offset beyond which each broker has synced nothing, if there is one.
    synced: BTreeMap<BrokerId, Offset>,
}

impl Leader {
    fn new(isr: &[i32], elr: &[i32]) -> Self {
        let partition = partition_state(7, isr, elr);
        let state = start_leading(&partition, 100, 90, None);
        Self {
            state,
            end: 100,
            ms: 0,
            stopping: Vec::new(),
            follower_log_start: 0,
            rule: CommitRule::Written,
            synced: BTreeMap::new(),
        }
    }

    /// Creates a leader of an `fsync` partition whose ISR has written up to 120, and synced up to 100.
    fn with_unsynced_records(isr: &[i32]) -> Self {
        let synced = ids(&[1, 2, 3]).into_iter().map(|id| (id, 100)).collect();
        let mut leader =
            Self { rule: CommitRule::SyncedByAllButOne, synced, ..Self::new(isr, &[]) };
        leader.append(120);
        for follower in &isr[1..] {
            leader.fetch(*follower, 120);
        }
        leader
    }

    fn stored(&self, id: BrokerId, written: Offset) -> Stored {
        Stored { written, synced: self.synced.get(&id).map_or(written, |it| written.min(*it)) }
    }

    fn sync(&mut self, id: i32, offset: Offset) -> &mut Self {
        self.synced.insert(BrokerId(id), offset);
        self.state.on_sync_report(BrokerId(id), i64::from(id), offset);
        self
    }

    fn fetch(&mut self, follower: i32, offset: Offset) -> &mut Self {
        self.fetch_as(follower, i64::from(follower), offset)
    }

    fn fetch_as(&mut self, follower: i32, broker_epoch: i64, offset: Offset) -> &mut Self {
        let (follower, now) = (BrokerId(follower), time_at(self.ms));
        let may_join = !self.stopping.contains(&follower);
        let (start, end) = (self.follower_log_start, self.end);
        let fetch = FollowerFetch {
            follower,
            broker_epoch,
            offset,
            synced: self.stored(follower, offset).synced,
            log_start: start,
            leader_end: end,
            may_join,
            now,
        };
        self.state.on_fetch(fetch);
        self
    }

    fn append(&mut self, end: Offset) -> &mut Self {
        self.end = end;
        self
    }

    fn advance_time(&mut self, ms: u64) -> &mut Self {
        self.ms += ms;
        self
    }

    fn apply_metadata(&mut self, partition_epoch: i32, isr: &[i32], elr: &[i32]) -> &mut Self {
        self.state.on_partition_change(&partition_state(partition_epoch, isr, elr));
        self
    }

    fn watermark(&mut self) -> Offset {
        self.state.high_watermark(self.stored(BrokerId(1), self.end), self.rule, 2)
    }

    fn proposal(&mut self) -> Option<IsrProposal> {
        let may_join = |id| !self.stopping.contains(&id);
        let log = self.stored(BrokerId(1), self.end);
        self.state.propose_isr(log, self.rule, time_at(self.ms), MAX_LAG, &may_join)
    }

    /// Returns the next proposal, formatted as `id:epoch …`.
    fn proposed_isr(&mut self) -> Option<String> {
        let proposal = self.proposal()?;
        let isr = proposal.isr.iter().map(|(id, epoch)| format!("{id}:{epoch}"));
        Some(isr.collect::<Vec<_>>().join(" "))
    }
}

#[test]
fn high_watermark_is_the_lowest_offset_in_the_isr() {
    let mut leader = Leader::new(&[1, 2, 3], &[]);
    leader.append(120).fetch(2, 115);
    assert_eq!(leader.watermark(), 90, "broker 3 has not fetched yet");
    leader.fetch(3, 110);
    assert_eq!(leader.watermark(), 110);
    leader.fetch(3, 120).fetch(2, 120);
    assert_eq!(leader.watermark(), 120);
    leader.fetch(2, 105);
    assert_eq!(leader.watermark(), 120, "the high watermark never decreases");
}

#[test]
fn ineligible_follower_is_not_proposed_or_waited_for() {
    let mut leader = Leader::new(&[1, 2], &[]);
    leader.stopping = ids(&[3]);
    leader.append(120).fetch(2, 120).fetch(3, 120);
    assert_eq!(leader.proposed_isr(), None);
    leader.append(130).fetch(2, 130);
    assert_eq!(leader.watermark(), 130);
    leader.stopping.clear();
    assert_eq!(leader.proposed_isr(), None, "broker 3 has fallen behind");
    leader.fetch(3, 130).append(140).fetch(2, 140);
    assert_eq!(leader.watermark(), 130, "broker 3 is about to join");
    assert_eq!(leader.proposed_isr().as_deref(), Some("1:-1 2:2 3:3"));
}

#[test]
fn high_watermark_waits_until_the_isr_reaches_the_epoch_start() {
    let mut leader = Leader::new(&[1, 2], &[]);
    leader.fetch(2, 95);
    assert_eq!((leader.watermark(), leader.state.is_high_watermark_known()), (90, false));
    leader.fetch(2, 100);
    assert_eq!((leader.watermark(), leader.state.is_high_watermark_known()), (100, true));
}

/// Below the minimum ISR nothing new is committed, but committed records stay readable.
#[test]
fn leader_that_continues_in_the_next_epoch_knows_its_high_watermark() {
    let mut leader = Leader::new(&[1, 2], &[]);
    let next = |leader: &Leader, epochs: i32| {
        let mut partition = partition_state(8, &[1], &[2]);
        partition.leader_epoch.0 += epochs;
        start_leading(&partition, 130, 120, Some(&leader.state))
    };
    assert!(
        !next(&leader, 1).is_high_watermark_known(),
        "the high watermark was not known in the previous epoch"
    );
    leader.append(120).fetch(2, 120);
    assert_eq!(leader.watermark(), 120);
    let mut continued = next(&leader, 1);
    assert_eq!(
        (
            continued.high_watermark(synced_log(130), CommitRule::Written, 2),
            continued.is_high_watermark_known()
        ),
        (120, true)
    );
    assert!(!next(&leader, 2).is_high_watermark_known(), "another broker may have led in between");
}

#[test]
fn nothing_is_committed_below_the_minimum_isr() {
    let mut sole_member = Leader::new(&[1], &[]);
    sole_member.append(120);
    assert_eq!(sole_member.watermark(), 90);
    assert_eq!(sole_member.state.high_watermark(synced_log(120), CommitRule::Written, 1), 120);
    // The leader has a minimum ISR of 1, but the controller has not cleared the ELR yet.
    let mut sole_member = Leader::new(&[1], &[2]);
    assert_eq!(
        sole_member.state.high_watermark(synced_log(120), CommitRule::Written, 1),
        90,
        "the ELR member may be elected"
    );
    sole_member.apply_metadata(8, &[1], &[]);
    assert_eq!(sole_member.state.high_watermark(synced_log(120), CommitRule::Written, 1), 120);
}

#[test]
fn min_isr_is_capped_at_the_replica_count_without_adding_replicas() {
    let mut partition = partition_state(7, &[1], &[]);
    assert_eq!(
        start_leading(&partition, 0, 0, None).high_watermark(
            synced_log(5),
            CommitRule::Written,
            partition.effective_min_isr(2)
        ),
        0
    );
    partition.adding = ids(&[2, 3]);
    assert_eq!(
        start_leading(&partition, 0, 0, None).high_watermark(
            synced_log(5),
            CommitRule::Written,
            partition.effective_min_isr(2)
        ),
        5
    );
}

#[test]
fn follower_with_all_committed_records_joins_the_isr() {
    let mut leader = Leader::new(&[1, 2], &[]);
    leader.append(120).fetch(2, 120).watermark();
    leader.fetch(3, 110);
    assert_eq!(leader.proposed_isr(), None, "120 is committed");
    leader.fetch(3, 120);
    assert_eq!(leader.proposed_isr().as_deref(), Some("1:-1 2:2 3:3"));
    assert_eq!(leader.proposed_isr(), None, "only one proposal is in flight");
    // A proposed replica holds back the high watermark, whether or not the proposal is accepted.
    leader.append(130).fetch(2, 130);
    assert_eq!(leader.watermark(), 120);
    leader.fetch(3, 125);
    assert_eq!(leader.watermark(), 125);
    leader.state.on_proposal_response(true);
    assert_eq!(leader.proposed_isr(), None, "the leader waits for the metadata");
    leader.apply_metadata(8, &[1, 2, 3], &[]);
    assert_eq!(leader.watermark(), 125);
    assert_eq!(leader.proposed_isr(), None);
}

#[test]
fn high_watermark_waits_for_a_joining_follower() {
    let mut leader = Leader::new(&[1, 2], &[]);
    leader.fetch(2, 100).fetch(3, 100).append(110).fetch(2, 110);
    assert_eq!(leader.watermark(), 100, "otherwise the follower would never catch up under load");
    leader.fetch(3, 110);
    assert_eq!(leader.watermark(), 110);
    // The high watermark stops waiting for a joining follower that has stopped fetching.
    leader.state.on_proposal_response(false);
    leader.append(120).fetch(2, 120).fetch(3, 110).advance_time(600);
    assert_eq!(leader.watermark(), 110);
    leader.proposal();
    leader.apply_metadata(8, &[1, 2], &[]);
    assert_eq!(leader.watermark(), 120);
}

#[test]
fn lagging_follower_is_removed_from_the_isr() {
    let mut leader = Leader::new(&[1, 2, 3], &[]);
    leader.append(120).fetch(2, 120).fetch(3, 110);
    assert_eq!(leader.proposed_isr(), None);
    leader.advance_time(9_000).append(200).fetch(2, 200).fetch(3, 120);
    assert_eq!(leader.proposed_isr(), None);
    // At 9 s, the follower had all the records that existed at 0 s.
    leader.advance_time(900).fetch(3, 150);
    assert_eq!(leader.proposed_isr(), None);
    leader.advance_time(200).fetch(3, 160);
    assert_eq!(leader.proposed_isr().as_deref(), Some("1:-1 2:2"));
    leader.watermark();
    assert_eq!(leader.watermark(), 160, "broker 3 counts until its removal is in the metadata");
    leader.apply_metadata(8, &[1, 2], &[]);
    assert_eq!(leader.watermark(), 200);
}

#[test]
fn caught_up_followers_of_an_idle_log_stay_in_the_isr() {
    let mut leader = Leader::new(&[1, 2, 3], &[]);
    leader.fetch(2, 100).fetch(3, 100);
    leader.advance_time(60_000);
    assert_eq!(leader.proposed_isr(), None);
}

#[test]
fn idle_caught_up_follower_gets_the_full_lag_time_after_an_append() {
    let mut leader = Leader::new(&[1, 2, 3], &[]);
    leader.fetch(2, 100).fetch(3, 100);
    for _ in 0..100 {
        leader.advance_time(1000);
        assert_eq!(leader.proposed_isr(), None);
    }
    leader.append(110).advance_time(50);
    assert_eq!(leader.proposed_isr(), None, "the followers have had no time to fetch");
    // Reaching the log end of its previous, much older Fetch does not make the follower caught up
    // now.
    leader.fetch(2, 105).advance_time(9_900);
    assert_eq!(leader.proposed_isr(), None);
    leader.fetch(2, 110).advance_time(200);
    assert_eq!(leader.proposed_isr().as_deref(), Some("1:-1 2:2"));
}

#[test]
fn absent_follower_is_removed_and_proposals_need_all_broker_epochs() {
    let mut leader = Leader::new(&[1, 2, 3], &[]);
    assert_eq!(leader.proposed_isr(), None);
    leader.advance_time(5_000).append(110).fetch(2, 110);
    leader.advance_time(5_100).fetch(2, 110);
    assert_eq!(leader.proposed_isr().as_deref(), Some("1:-1 2:2"));
    let mut leader = Leader::new(&[1, 2], &[3]);
    leader.fetch(3, 100);
    assert_eq!(leader.proposed_isr(), None, "the epoch of broker 2 is not known yet");
    leader.fetch(2, 100);
    assert_eq!(leader.proposed_isr().as_deref(), Some("1:-1 2:2 3:3"));
}

#[test]
fn rejected_proposal_stops_counting_but_an_unresolved_one_does_not() {
    for is_rejected in [true, false] {
        let mut leader = Leader::new(&[1, 2], &[]);
        leader.fetch(2, 100).fetch(3, 100);
        assert_eq!(leader.proposed_isr().as_deref(), Some("1:-1 2:2 3:3"));
        if is_rejected {
            leader.state.on_proposal_response(false);
        } else {
            leader.state.on_proposal_outcome_unknown();
        }
        leader.append(110).fetch(2, 110);
        assert_eq!(leader.watermark(), if is_rejected { 110 } else { 100 });
        assert_eq!(leader.proposed_isr(), None, "the leader backs off first");
        leader.advance_time(300);
        let retry = leader.proposed_isr();
        // Broker 3 has fallen behind. Only an unresolved proposal is repeated, until the partition
        // epoch changes.
        assert_eq!(retry.as_deref(), if is_rejected { None } else { Some("1:-1 2:2 3:3") });
        leader.state.on_proposal_response(false);
        assert_eq!(leader.watermark(), if is_rejected { 110 } else { 100 });
        leader.apply_metadata(8, &[1, 2], &[]);
        assert_eq!(leader.watermark(), 110);
    }
}

#[test]
fn late_responses_and_stale_metadata_are_ignored() {
    let mut leader = Leader::new(&[1, 2], &[]);
    leader.fetch(2, 100).fetch(3, 100);
    let first = leader.proposal().unwrap();
    assert_eq!((first.leader_epoch, first.partition_epoch), (LeaderEpoch(4), 7));
    leader.apply_metadata(8, &[1, 2, 3], &[]);
    leader.state.on_proposal_outcome_unknown();
    leader.state.on_proposal_response(false);
    assert_eq!(leader.proposed_isr(), None);
    leader.apply_metadata(7, &[1, 2], &[]);
    leader.append(110).fetch(2, 110);
    assert_eq!(leader.watermark(), 100, "stale metadata is ignored");
}

#[test]
fn follower_progress_is_reset_after_isr_removal_or_restart() {
    let mut leader = Leader::new(&[1, 2, 3], &[]);
    leader.fetch(2, 100).fetch(3, 100);
    leader.apply_metadata(8, &[1, 2], &[]);
    assert_eq!(leader.proposed_isr(), None, "a removed follower's progress is reset");
    leader.fetch_as(3, 30, 40);
    leader.fetch_as(3, 3, 100);
    assert_eq!(leader.proposed_isr(), None, "a fetch from an older broker epoch is ignored");
    leader.fetch_as(3, 30, 100);
    assert_eq!(leader.proposed_isr().as_deref(), Some("1:-1 2:2 3:30"));
    leader.fetch(9, 100);
    assert_eq!(leader.state.followers.len(), 2, "broker 9 is not a replica");
}

#[test]
fn read_replica_candidates_are_in_sync_and_have_fetched() {
    let mut leader = Leader::new(&[1, 2], &[]);
    assert_eq!(leader.state.in_sync_followers().count(), 0);
    leader.append(120).fetch(2, 110).fetch(3, 120);
    let followers = |leader: &Leader| -> Vec<_> {
        leader.state.in_sync_followers().map(|it| (it.id.0, it.start, it.end)).collect()
    };
    assert_eq!(followers(&leader), [(2, 0, 110)]);
    leader.apply_metadata(8, &[1, 3], &[]);
    assert_eq!(followers(&leader), [(3, 0, 120)]);
}

#[test]
fn lag_is_that_of_the_slowest_follower() {
    let mut leader = Leader::new(&[1, 2, 3], &[]);
    assert_eq!(leader.state.lag(100), 0, "no follower has fetched yet");
    leader.append(120).fetch(2, 110).fetch(3, 120);
    assert_eq!(leader.state.lag(120), 10);
}

#[test]
fn deletion_completes_when_all_possible_leaders_advance_their_log_start() {
    let mut leader = Leader::new(&[1, 2], &[]);
    assert!(!leader.state.all_start_at_or_after(5), "the follower has not reported its log start");
    leader.fetch(2, 100);
    assert!(!leader.state.all_start_at_or_after(5));
    leader.follower_log_start = 5;
    leader.fetch(2, 100);
    assert!(leader.state.all_start_at_or_after(5) && !leader.state.all_start_at_or_after(6));
    // Another follower is about to join.
    leader.follower_log_start = 0;
    leader.fetch(3, 100);
    assert!(!leader.state.all_start_at_or_after(5));
    leader.follower_log_start = 5;
    leader.fetch(3, 100);
    assert!(leader.state.all_start_at_or_after(5));
    // An offline ELR member may return and become leader.
    let sole_member = Leader::new(&[1], &[2]);
    assert!(!sole_member.state.all_start_at_or_after(0));
}

#[test]
fn handover_waits_for_the_successor_alone_and_holds_later_acknowledgements() {
    let mut leader = Leader::new(&[1, 2, 3], &[]);
    leader.end = 120;
    assert!(!leader.fetch(2, 110).state.prepare_handover(BrokerId(2), 120, time_at(0)));
    leader.end = 150;
    assert!(leader.fetch(2, 120).state.prepare_handover(BrokerId(2), 150, time_at(1)));
    assert_eq!(leader.state.leader_ack_limit(150), 120);
    assert!(
        !leader.fetch(3, 120).state.prepare_handover(BrokerId(3), 150, time_at(2)),
        "another successor starts over"
    );
}

#[test]
fn handover_ends_if_it_is_abandoned_or_the_successor_leaves_the_isr() {
    let mut state = Leader::new(&[1, 2, 3], &[]).state;
    state.prepare_handover(BrokerId(2), 120, time_at(0));
    assert!(!state.expire_handover(time_at(29_999)));
    assert!(state.expire_handover(time_at(30_000)));
    assert_eq!(state.leader_ack_limit(120), 120);
    state.prepare_handover(BrokerId(2), 120, time_at(30_000));
    state.on_partition_change(&partition_state(8, &[1, 3], &[]));
    assert!(!state.prepare_handover(BrokerId(2), 120, time_at(30_001)));
    assert_eq!(state.leader_ack_limit(120), 120);
}

#[test]
fn stuck_successor_leaves_the_isr_before_a_stopping_leader_gives_up() {
    for (other_offset, wait_ms, expected) in [(120, 3000, &[1, 3][..]), (110, 8000, &[1])] {
        let mut leader = Leader::new(&[1, 2, 3], &[]);
        leader.append(120).fetch(2, 110).fetch(3, other_offset);
        leader.state.prepare_handover(BrokerId(2), 120, time_at(0));
        assert_eq!(leader.advance_time(wait_ms - 1).proposal(), None);
        let isr = leader.advance_time(1).proposal().unwrap().isr;
        assert_eq!(isr.iter().map(|(id, _)| id.0).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn fsync_skips_the_slowest_disk_whichever_it_is() {
    for [first, second] in [[1, 2], [2, 3], [3, 1]] {
        let mut leader = Leader::with_unsynced_records(&[1, 2, 3]);
        assert_eq!(leader.sync(first, 120).watermark(), 100);
        assert_eq!(leader.sync(second, 110).watermark(), 110);
    }
}

#[test]
fn fsync_waits_for_the_slowest_replica_to_write() {
    let mut leader = Leader::with_unsynced_records(&[1, 2, 3]);
    leader.append(130).fetch(2, 130).sync(1, 130).sync(2, 130);
    assert_eq!(leader.watermark(), 120);
}

#[test]
fn fsync_waits_for_every_disk_of_an_incomplete_isr() {
    let mut leader = Leader::with_unsynced_records(&[1, 2]);
    assert_eq!(leader.sync(1, 120).watermark(), 100);
    assert_eq!(leader.sync(2, 120).watermark(), 120);
}

#[test]
fn a_report_that_overtakes_its_fetch_counts_once_that_arrives() {
    let mut leader = Leader::with_unsynced_records(&[1, 2]);
    leader.append(130).sync(1, 130).state.on_sync_report(BrokerId(2), 2, 130);
    assert_eq!(leader.watermark(), 120);
    assert_eq!(leader.fetch(2, 130).watermark(), 130);
}

#[test]
fn a_report_of_an_earlier_process_is_ignored() {
    let mut leader = Leader::with_unsynced_records(&[1, 2]);
    leader.sync(1, 120).state.on_sync_report(BrokerId(2), 1, 120);
    assert_eq!(leader.watermark(), 100);
}

#[test]
fn a_follower_that_fetches_but_never_syncs_leaves_the_isr() {
    let mut leader = Leader::with_unsynced_records(&[1, 2, 3]);
    assert_eq!(leader.proposed_isr(), None);
    leader.advance_time(10_001).sync(2, 120).fetch(2, 120).fetch(3, 120);
    assert_eq!(leader.proposed_isr().as_deref(), Some("1:-1 2:2"));
}

#[test]
fn a_follower_joins_only_once_it_has_synced_the_committed_records() {
    let mut leader = Leader::with_unsynced_records(&[1, 2]);
    assert_eq!(leader.sync(1, 120).sync(2, 120).watermark(), 120);
    assert_eq!(leader.fetch(3, 120).proposed_isr(), None);
    assert_eq!(leader.sync(3, 120).proposed_isr().as_deref(), Some("1:-1 2:2 3:3"));
}

#[test]
fn skipping_syncs_ends_once_every_disk_has_the_committed_records() {
    let mut leader = Leader::with_unsynced_records(&[1, 2, 3]);
    assert_eq!(leader.sync(1, 120).sync(2, 110).watermark(), 110);
    let mut partition = partition_state(8, &[1, 2, 3], &[]);
    partition.disks.skips_syncs = true;
    leader.state.on_partition_change(&partition);
    assert_eq!(leader.sync(2, 120).watermark(), 110, "the slowest disk is not skipped yet");
    assert_eq!(leader.proposed_isr(), None);
    assert_eq!(leader.sync(3, 110).proposed_isr().as_deref(), Some("1:-1 2:2 3:3"));
}

#[test]
fn no_sync_is_skipped_while_the_end_of_skipping_may_still_be_accepted() {
    let mut leader = Leader::with_unsynced_records(&[1, 2, 3]);
    let mut partition = partition_state(8, &[1, 2, 3], &[]);
    partition.disks.skips_syncs = true;
    leader.state.on_partition_change(&partition);
    assert_eq!(leader.watermark(), 100);
    assert_eq!(leader.proposed_isr().as_deref(), Some("1:-1 2:2 3:3"));
    leader.rule = CommitRule::Written;
    assert_eq!(leader.watermark(), 100);
    leader.state.on_proposal_response(false);
    assert_eq!(leader.watermark(), 120);
}

#[test]
fn an_awaited_sync_is_confirmed_once_the_slowest_disk_has_the_committed_records() {
    let mut leader = Leader::with_unsynced_records(&[1, 2, 3]);
    assert_eq!(leader.sync(1, 120).sync(2, 110).watermark(), 110);
    let mut partition = partition_state(8, &[1, 2, 3], &[]);
    partition.disks.awaits_sync = true;
    leader.state.on_partition_change(&partition);
    assert_eq!(leader.sync(2, 120).watermark(), 110, "the slowest disk is no longer skipped");
    assert_eq!(leader.proposed_isr(), None);
    assert_eq!(leader.sync(3, 110).proposed_isr().as_deref(), Some("1:-1 2:2 3:3"));
}
