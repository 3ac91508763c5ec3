//! Membership, fencing and replay of share groups.

use config::Settings;
use wire::{ShareGroupHeartbeatRequest, Uuid};

use super::assignment::team_partitions;
use super::*;
use crate::group::Request;
use crate::metadata::{Image, Partition, Record};
use crate::share::Snapshot;
use crate::{BrokerId, LeaderEpoch};

const TOPIC: TopicId = Uuid([7; 16]);
const EPOCH: LeaderEpoch = LeaderEpoch(3);

fn cluster(partitions: i32) -> Arc<dyn ClusterView> {
    let mut image = Image::from_records(&[Record::Topic { id: TOPIC, name: "jobs".into() }]);
    for index in 0..partitions {
        let partition = Partition {
            leader: Some(BrokerId(index % 2)),
            leader_epoch: EPOCH,
            partition_epoch: 0,
            replicas: vec![BrokerId(1)],
            isr: Vec::new(),
            elr: Vec::new(),
            adding: Vec::new(),
            removing: Vec::new(),
            last_known_elr: Vec::new(),
            truncations: Vec::new(),
            disks: crate::metadata::ReplicaDisks::default(),
        };
        image.apply(&Record::Partition { topic_id: TOPIC, index, partition });
    }
    let settings = [("group.share.max.size".to_owned(), "2".to_owned())];
    Arc::new((image, Settings::resolve(settings.into()).unwrap()))
}

/// A coordinator with a fully compacted log.
struct Coordinator {
    groups: Groups,
    log: Vec<EncodedRecord>,
    now: Now,
}

impl Coordinator {
    fn load(log: Vec<EncodedRecord>) -> Self {
        let (mut groups, now) =
            (Groups::new(GroupConfig::default()), Now { wall_ms: 1, tick: Duration::ZERO });
        log.iter().for_each(|record| groups.apply(record).unwrap());
        groups.set_cluster(cluster(2));
        assert!(groups.finish_loading(now).records.is_empty());
        Self { groups, log, now }
    }

    fn append(&mut self, effects: Effects) {
        for record in effects.records {
            self.log.retain(|old| old.key != record.key);
            self.log.extend(record.value.is_some().then_some(record));
        }
    }

    fn step<T>(
        &mut self,
        operation: impl FnOnce(&mut ShareStep<'_>) -> Result<T, ShareError>,
    ) -> Result<T, ErrorCode> {
        let (result, effects) = self.groups.share_step(Token(0), &"g".into(), self.now, operation);
        self.append(effects);
        result.map_err(|error| error.code)
    }

    fn heartbeat(
        &mut self,
        member: &str,
        member_epoch: i32,
    ) -> Result<(i32, Option<Vec<i32>>), ErrorCode> {
        let request = ShareGroupHeartbeatRequest {
            member_id: member.into(),
            member_epoch,
            subscribed_topic_names: (member_epoch == 0)
                .then(|| vec!["jobs".into(), "missing".into()]),
            ..Default::default()
        };
        let software = if member == "java" { "apache-kafka-java" } else { "librdkafka" };
        let response =
            self.step(|step| step.heartbeat(&request, "client", "/127.0.0.1", software))?;
        Ok((
            response.member_epoch,
            response.assignment.map(|mut it| it.topic_partitions.remove(0).partitions),
        ))
    }
}

#[test]
fn small_groups_share_all_partitions_and_no_partition_depends_on_one_member() {
    for (members, partitions) in (1..100).flat_map(|a| [1, 2, 3, 7, 24, 1500].map(|b| (a, b))) {
        let mut ranges: Vec<_> =
            (0..members).map(|rank| team_partitions(rank, members, partitions)).collect();
        let least = if members < 32 && partitions <= 256 { partitions } else { 1 };
        assert!(ranges.iter().all(|it| it.len() >= least));
        assert!(ranges.iter().map(ExactSizeIterator::len).sum::<usize>() <= 8192);
        assert!(ranges.chunk_by(PartialEq::eq).all(|team| team.len() >= members.min(2)));
        ranges.dedup();
        let mut assigned: Vec<_> = ranges.into_iter().flatten().collect();
        assigned.dedup();
        assert!(assigned.into_iter().eq(0..partitions as i32));
    }
}

#[test]
fn a_client_that_fetches_from_all_leaders_at_once_gets_no_further_leader() {
    let mut it = Coordinator::load(Vec::new());
    it.heartbeat("a", 0).unwrap();
    assert_eq!(it.heartbeat("java", 0), Ok((2, Some(vec![1]))));
    assert_eq!(it.heartbeat("a", 1), Ok((2, Some(vec![0, 1]))));
    it.groups.set_cluster(cluster(4));
    assert_eq!(it.heartbeat("java", 2), Ok((3, Some(vec![1, 3]))));
}

#[test]
fn members_join_survive_a_reload_and_expire() {
    let mut it = Coordinator::load(Vec::new());
    assert_eq!(it.heartbeat("a", 0), Ok((1, Some(vec![0, 1]))));
    assert_eq!(it.heartbeat("b", 0), Ok((2, Some(vec![0, 1]))));
    assert_eq!(it.heartbeat("c", 0), Err(ErrorCode::GroupMaxSizeReached));
    assert_eq!(it.heartbeat(&"c".repeat(40_000), 0), Err(ErrorCode::InvalidRequest));
    assert_eq!(it.heartbeat("a", 3), Err(ErrorCode::FencedMemberEpoch));
    let mut it = Coordinator::load(it.log);
    it.now.tick = Duration::from_secs(30);
    for _lost_response in 0..2 {
        assert_eq!(it.heartbeat("a", 1), Ok((2, Some(vec![0, 1]))));
    }
    assert_eq!(it.heartbeat("a", 2), Ok((2, None)));
    it.now.tick = it.groups.next_deadline().unwrap();
    assert!(!it.groups.tick(it.now).records.is_empty());
    assert_eq!(it.heartbeat("b", 2), Err(ErrorCode::UnknownMemberId));
    assert_eq!(it.heartbeat("a", 2), Ok((3, Some(vec![0, 1]))));
    it.groups.set_cluster(cluster(3));
    assert_eq!(it.heartbeat("a", 3), Ok((4, Some(vec![0, 1, 2]))));
    let starts =
        [1, 2].map(|index| it.step(|step| step.claim((TOPIC, index), EPOCH)).unwrap().1.start());
    assert_eq!(starts, [None, Some(0)], "an added partition starts at its beginning");
}

#[test]
fn delayed_writes_are_fenced_and_deletion_leaves_nothing() {
    let (mut it, key) = (Coordinator::load(Vec::new()), (TOPIC, 0));
    let store = |it: &mut Coordinator, version, start| {
        it.step(|step| step.store(key, version, Snapshot::starting_at(start)))
    };
    assert_eq!(it.step(|step| step.claim(key, EPOCH)), Err(ErrorCode::GroupIdNotFound));
    it.step(|step| step.alter_offsets(&[(key, 5)].into())).unwrap();
    assert_eq!(it.step(|step| step.claim(key, LeaderEpoch(2))), Err(ErrorCode::FencedLeaderEpoch));
    let (version, _) = it.step(|step| step.claim(key, EPOCH)).unwrap();
    for (next, start) in [(1, 6), (1, 6), (2, 7)] {
        assert_eq!(store(&mut it, version + next, start), Ok(()));
    }
    assert_eq!(store(&mut it, version + 1, 6), Err(ErrorCode::FencedStateEpoch));
    let mut it = Coordinator::load(it.log);
    assert_eq!(it.step(|step| step.claim(key, EPOCH)).unwrap().1.start(), Some(7));
    for next in [2, 3] {
        assert_eq!(store(&mut it, version + next, 8), Err(ErrorCode::FencedStateEpoch));
    }
    let (effects, _) = it.groups.remove_deleted_topics(&[("jobs".into(), TOPIC)]);
    it.append(effects);
    assert_eq!(it.log.len(), 1);
    let effects = it.groups.step(Token(0), Request::DeleteGroup("g".into()), it.now);
    it.append(effects);
    assert_eq!((it.log.len(), it.groups.member_bytes(), it.groups.list().len()), (0, 0, 0));
}

#[test]
fn a_reset_keeps_the_pending_dead_letters_that_it_skips() {
    let (mut it, key, unbounded_end) = (Coordinator::load(Vec::new()), (TOPIC, 0), i64::MAX - 1);
    it.step(|step| step.alter_offsets(&[(key, 0)].into())).unwrap();
    let (version, _) = it.step(|step| step.claim(key, EPOCH)).unwrap();
    let snapshot =
        Snapshot::from_rows([(0, 1, 0, 2), (2, 9, 5, 1), (20, unbounded_end, 0, 0)]).unwrap();
    it.step(|step| step.store(key, version.wrapping_add(1), snapshot)).unwrap();
    it.step(|step| step.alter_offsets(&[(key, 5)].into())).unwrap();
    let (_, snapshot) = it.step(|step| step.claim(key, EPOCH)).unwrap();
    assert!(snapshot.rows().eq([(2, 4, 5, 1), (5, unbounded_end, 0, 0)]));
}
