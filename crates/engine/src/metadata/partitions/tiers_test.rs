//! Pointers to the bucket: what is compared before they change, and what becomes of them.

use super::{CommitTier, CommitTierError as E};
use crate::ids::{BrokerId, LeaderEpoch};
use crate::metadata::invariants_test::{Cluster, registration};
use crate::metadata::{FeatureUpdate, METADATA_VERSION, TopicRef, UpdateType};
use crate::tier::{ObjectId, Tier};

/// Two brokers; 1 leads.
fn cluster() -> Cluster {
    let mut cluster = Cluster::of(2);
    cluster.place("1/1,2/1,2");
    cluster
}

fn asked(cluster: &Cluster, generation: i32, (start, end): (i64, i64)) -> CommitTier {
    let topic = cluster.image.topic("t").unwrap();
    let epoch = topic.partitions[0].leader_epoch;
    let manifest = ObjectId(generation.unsigned_abs().into());
    let tier = Tier { start, end, cleaned: start, generation, epoch, manifest, crc: 7 };
    CommitTier { topic_id: topic.id, index: 0, tier }
}

fn run(cluster: &mut Cluster, asked: CommitTier) -> Result<(), E> {
    cluster.run(|c| c.commit_tier(BrokerId(1), 1, asked))
}

fn tier(cluster: &Cluster) -> Option<Tier> {
    cluster.image.topic("t").unwrap().tiers.get(&0).copied()
}

#[test]
fn a_leader_moves_the_pointer_on() {
    let mut cluster = cluster();
    assert_eq!(tier(&cluster), None);
    for (generation, span) in [(1, (0, 10)), (2, (0, 30)), (3, (20, 30)), (4, (30, 30))] {
        let asked = asked(&cluster, generation, span);
        assert_eq!(run(&mut cluster, asked), Ok(()));
        assert_eq!(tier(&cluster), Some(asked.tier));
        let records = cluster.log.len();
        assert_eq!(run(&mut cluster, asked), Ok(()), "the answer may have been lost");
        assert_eq!(cluster.log.len(), records);
    }
}

#[test]
fn who_knows_something_else_changes_nothing() {
    let mut cluster = cluster();
    for (generation, span) in [(1, (0, 10)), (2, (5, 20))] {
        let asked = asked(&cluster, generation, span);
        run(&mut cluster, asked).unwrap();
    }
    let good = asked(&cluster, 3, (5, 30));
    let before = tier(&cluster);
    let mut check = |change: &dyn Fn(&mut CommitTier), expected| {
        let mut asked = good;
        change(&mut asked);
        assert_eq!(run(&mut cluster, asked), Err(expected));
        assert_eq!(tier(&cluster), before);
    };
    check(&|it| it.topic_id = wire::Uuid([1; 16]), E::UnknownTopicId);
    check(&|it| it.index = 1, E::UnknownPartition);
    check(&|it| it.tier.epoch.0 += 1, E::NotController);
    check(&|it| it.tier.epoch.0 -= 1, E::FencedLeaderEpoch { current: LeaderEpoch(5) });
    check(&|it| it.tier.generation = 4, E::NotController);
    check(&|it| it.tier.generation = 2, E::InvalidUpdateVersion { current: 2 });
    let known = before.unwrap().manifest;
    check(&|it| it.tier.manifest = known, E::Request("the manifest is already committed"));
    let back = || {
        E::Request("remote start and end offsets must not decrease, and start must not exceed end")
    };
    check(&|it| it.tier.start = 4, back());
    check(&|it| it.tier.end = 19, back());
    check(&|it| it.tier.start = 31, back());
    let by_another = cluster.run(|c| c.commit_tier(BrokerId(2), 2, good));
    assert_eq!(by_another, Err(E::Request("only the leader can commit a manifest")));
    cluster.run(|c| c.register_broker(registration(1, 2))).unwrap();
    assert!(matches!(run(&mut cluster, good), Err(E::UnknownBroker(_))));
    assert_eq!(tier(&cluster), before);
}

/// Tombstones have gone from disks since: what they cover must not come back from an older manifest.
#[test]
fn what_was_cleaned_stays_so_whoever_leads() {
    let mut cluster = cluster();
    let clean = |cluster: &Cluster, generation, cleaned| {
        let asked = asked(cluster, generation, (0, 30));
        CommitTier { tier: Tier { cleaned, ..asked.tier }, ..asked }
    };
    let asked = clean(&cluster, 1, 20);
    run(&mut cluster, asked).unwrap();
    let refused =
        Err(E::Request("the compacted offset must not decrease or exceed the remote end offset"));
    for cleaned in [10, 31] {
        let asked = clean(&cluster, 2, cleaned);
        assert_eq!(run(&mut cluster, asked), refused, "{cleaned}");
    }
    let asked = clean(&cluster, 2, 30);
    assert_eq!(run(&mut cluster, asked), Ok(()));
}

#[test]
fn a_deleted_topic_leaves_a_remnant_until_its_objects_are_gone() {
    let mut cluster = cluster();
    cluster.create("other", 1, 1);
    let asked = asked(&cluster, 1, (0, 10));
    run(&mut cluster, asked).unwrap();
    let is_stranger = |cluster: &mut Cluster| cluster.run(|c| c.is_stranger(asked.topic_id));
    assert!(!is_stranger(&mut cluster));
    let names = ["t", "other"].map(|name| TopicRef::Name(name.to_owned()));
    cluster.run(|c| c.delete_topics(names.to_vec()));
    assert!(!is_stranger(&mut cluster));
    assert!(cluster.image.remnants().eq([asked.topic_id]), "the other one had nothing there");
    for _ in 0..2 {
        cluster.run(|c| c.forget_remnant(asked.topic_id));
        assert_eq!(cluster.image.remnants().count(), 0);
    }
    assert!(is_stranger(&mut cluster));
}

#[test]
fn nobody_lowers_the_level_below_what_is_in_the_bucket() {
    let mut cluster = cluster();
    let level = |cluster: &mut Cluster, level, update| {
        let update = FeatureUpdate { name: METADATA_VERSION.to_owned(), level, update };
        let done = cluster.run(|c| c.update_features(&[update], false));
        done.map_err(|error| error.to_string())
    };
    let asked = asked(&cluster, 1, (0, 10));
    assert_eq!(level(&mut cluster, 2, UpdateType::SafeDowngrade), Ok(()));
    let refused = run(&mut cluster, asked);
    assert!(matches!(refused, Err(E::LevelTooLow(_))), "{refused:?}");
    assert_eq!(level(&mut cluster, 3, UpdateType::Upgrade), Ok(()));
    run(&mut cluster, asked).unwrap();
    for update in [UpdateType::SafeDowngrade, UpdateType::UnsafeDowngrade] {
        let refused = level(&mut cluster, 2, update).unwrap_err();
        assert!(
            refused.contains("topic t has segments that exist only in remote storage; hint: "),
            "{refused}"
        );
    }
    cluster.run(|c| c.delete_topics(vec![TopicRef::Name("t".to_owned())]));
    let refused = level(&mut cluster, 2, UpdateType::SafeDowngrade).unwrap_err();
    assert!(refused.contains("objects of the deleted topic"), "{refused}");
    assert_eq!(level(&mut cluster, 2, UpdateType::UnsafeDowngrade), Ok(()));
    assert_eq!(cluster.image.remnants().count(), 0);
}
