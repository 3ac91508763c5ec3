//! Tests of manifest pointers: the compare-and-set checks and topic deletion. A
//! manifest pointer identifies the current list of a partition's remote segments.

use super::{CommitTier, CommitTierError as E};
use crate::ids::{BrokerId, LeaderEpoch};
use crate::metadata::invariants_test::{Cluster, registration};
use crate::metadata::{TopicRef, commit_tier, complete_remote_deletion, use_of_topic_objects};
use crate::tier::deletion::ObjectUse;
use crate::tier::{ManifestPointer, ObjectId};

/// Creates two brokers, with broker 1 as the leader.
fn cluster() -> Cluster {
    let mut cluster = Cluster::with_brokers(2);
    cluster.set_partition("1/1,2/1,2");
    cluster
}

fn commit_request(cluster: &Cluster, generation: i32, (start, end): (i64, i64)) -> CommitTier {
    let topic = cluster.image.topic("t").unwrap();
    let epoch = topic.partitions[0].leader_epoch;
    let manifest = ObjectId(generation.unsigned_abs().into());
    let pointer =
        ManifestPointer { start, end, cleaned_offset: start, generation, epoch, manifest, crc: 7 };
    CommitTier { topic_id: topic.id, index: 0, pointer }
}

fn run(cluster: &mut Cluster, request: CommitTier) -> Result<(), E> {
    cluster.run(|c| commit_tier(c.image, BrokerId(1), 1, request))
}

fn current_pointer(cluster: &Cluster) -> Option<ManifestPointer> {
    cluster.image.topic("t").unwrap().manifest_pointers.get(&0).copied()
}

#[test]
fn leader_advances_the_manifest_pointer() {
    let mut cluster = cluster();
    assert_eq!(current_pointer(&cluster), None);
    for (generation, offsets) in [(1, (0, 10)), (2, (0, 30)), (3, (20, 30)), (4, (30, 30))] {
        let request = commit_request(&cluster, generation, offsets);
        assert_eq!(run(&mut cluster, request), Ok(()));
        assert_eq!(current_pointer(&cluster), Some(request.pointer));
        let records = cluster.log.len();
        assert_eq!(run(&mut cluster, request), Ok(()), "a retry succeeds");
        assert_eq!(cluster.log.len(), records);
    }
}

#[test]
fn stale_or_invalid_commit_changes_nothing() {
    let mut cluster = cluster();
    for (generation, offsets) in [(1, (0, 10)), (2, (5, 20))] {
        let request = commit_request(&cluster, generation, offsets);
        run(&mut cluster, request).unwrap();
    }
    let valid = commit_request(&cluster, 3, (5, 30));
    let before = current_pointer(&cluster);
    let mut check = |change: &dyn Fn(&mut CommitTier), expected| {
        let mut request = valid;
        change(&mut request);
        assert_eq!(run(&mut cluster, request), Err(expected));
        assert_eq!(current_pointer(&cluster), before);
    };
    check(&|it| it.topic_id = wire::Uuid([1; 16]), E::UnknownTopicId);
    check(&|it| it.index = 1, E::UnknownPartition);
    check(&|it| it.pointer.epoch.0 += 1, E::NotController);
    check(&|it| it.pointer.epoch.0 -= 1, E::FencedLeaderEpoch { current: LeaderEpoch(5) });
    check(&|it| it.pointer.generation = 4, E::NotController);
    check(&|it| it.pointer.generation = 2, E::InvalidUpdateVersion { current: 2 });
    let committed = before.unwrap().manifest;
    check(
        &|it| it.pointer.manifest = committed,
        E::InvalidRequest("the manifest is already committed"),
    );
    let offset_error = || {
        E::InvalidRequest(
            "remote start and end offsets must not decrease, and start must not exceed end",
        )
    };
    check(&|it| it.pointer.start = 4, offset_error());
    check(&|it| it.pointer.end = 19, offset_error());
    check(&|it| it.pointer.start = 31, offset_error());
    let from_follower = cluster.run(|c| commit_tier(c.image, BrokerId(2), 2, valid));
    assert_eq!(from_follower, Err(E::InvalidRequest("only the leader can commit a manifest")));
    cluster.run(|c| c.brokers().register_broker(registration(1, 2))).unwrap();
    assert!(matches!(run(&mut cluster, valid), Err(E::UnknownBroker(_))));
    assert_eq!(current_pointer(&cluster), before);
}

/// Tombstones may have been removed from local disks since, so an older manifest must not bring
/// back the values that they deleted.
#[test]
fn cleaned_offset_never_decreases() {
    let mut cluster = cluster();
    let with_cleaned_offset = |cluster: &Cluster, generation, cleaned| {
        let request = commit_request(cluster, generation, (0, 30));
        CommitTier {
            pointer: ManifestPointer { cleaned_offset: cleaned, ..request.pointer },
            ..request
        }
    };
    let request = with_cleaned_offset(&cluster, 1, 20);
    run(&mut cluster, request).unwrap();
    let error = Err(E::InvalidRequest(
        "the compacted offset must not decrease or exceed the remote end offset",
    ));
    for cleaned in [10, 31] {
        let request = with_cleaned_offset(&cluster, 2, cleaned);
        assert_eq!(run(&mut cluster, request), error, "{cleaned}");
    }
    let request = with_cleaned_offset(&cluster, 2, 30);
    assert_eq!(run(&mut cluster, request), Ok(()));
}

#[test]
fn deleted_topic_has_a_pending_remote_deletion_until_it_completes() {
    let mut cluster = cluster();
    cluster.create("other", 1, 1);
    let request = commit_request(&cluster, 1, (0, 10));
    run(&mut cluster, request).unwrap();
    let usage =
        |cluster: &mut Cluster| cluster.run(|c| use_of_topic_objects(c.image, request.topic_id));
    assert_eq!(usage(&mut cluster), ObjectUse::Referenced);
    let names = ["t", "other"].map(|name| TopicRef::Name(name.to_owned()));
    cluster.run(|c| c.topic_deletion().delete_topics(names.to_vec(), 0));
    assert_eq!(usage(&mut cluster), ObjectUse::Referenced);
    assert!(
        cluster.image.pending_remote_deletions().eq([request.topic_id]),
        "the other topic had no remote data"
    );
    for _ in 0..2 {
        cluster.run(|c| complete_remote_deletion(c.image, request.topic_id));
        assert_eq!(cluster.image.pending_remote_deletions().count(), 0);
    }
    assert_eq!(usage(&mut cluster), ObjectUse::OfPurgedTopic);
    let never_seen = cluster.run(|c| use_of_topic_objects(c.image, wire::Uuid([77; 16])));
    assert_eq!(never_seen, ObjectUse::OfUnknownTopic);
}
