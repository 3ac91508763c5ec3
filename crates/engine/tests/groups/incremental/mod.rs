//! Helpers for tests of consumer groups (KIP-848) and streams groups (KIP-1071), with a coordinator
//! that can restart from a compacted log.

mod consumer;
mod conversion;
mod streams;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use config::Settings;
use engine::Token;
use engine::group::*;
use engine::metadata::{Image, Partition, Record};
use engine::{LeaderEpoch, Now, TopicPartition};
use wire::consumer_group_heartbeat::request::TopicPartitions;
use wire::{ConsumerGroupHeartbeatRequest, Uuid};

struct Coordinator {
    groups: Groups,
    image: Image,
    settings: Settings,
    log: Vec<EncodedRecord>,
    now: Now,
    caller: Caller,
}

fn topic_id(name: &str) -> Uuid {
    Uuid(
        name.bytes()
            .fold(1u128, |hash, byte| hash.wrapping_mul(131) ^ u128::from(byte))
            .to_be_bytes(),
    )
}

impl Coordinator {
    /// Creates a coordinator with the topic `t` of four partitions. Assignment has no delay unless
    /// `overrides` sets one.
    fn new(overrides: &str) -> Self {
        let delays = [
            "consumer.assignment.interval",
            "streams.assignment.interval",
            "streams.initial.rebalance.delay",
        ];
        let mut settings: config::Properties =
            delays.map(|it| (format!("group.{it}.ms"), "0".to_owned())).into();
        settings.extend(config::properties::parse(overrides).expect("valid syntax"));
        let mut this = Self {
            groups: Groups::new(GroupConfig::default()),
            image: Image::default(),
            settings: Settings::resolve(settings).expect("valid settings"),
            log: Vec::new(),
            now: Now { wall_ms: 0, tick: Duration::ZERO },
            caller: Caller { available_bytes: usize::MAX, ..Caller::default() },
        };
        this.create_or_expand_topic("t", 4);
        this.restart();
        this
    }

    fn apply(&mut self, record: &Record) {
        self.image.apply(record);
        self.publish();
    }

    /// Passes the current metadata and settings to the groups.
    fn publish(&mut self) {
        self.groups.set_cluster(Arc::new((self.image.clone(), self.settings.clone())));
    }

    /// Creates or grows a topic.
    fn create_or_expand_topic(&mut self, name: &str, count: i32) {
        self.apply(&Record::Topic { id: topic_id(name), name: name.into() });
        for index in 0..count {
            let [replicas, isr, elr, adding, removing] = Default::default();
            let partition = Partition {
                leader: None,
                leader_epoch: LeaderEpoch(0),
                partition_epoch: 0,
                replicas,
                isr,
                elr,
                adding,
                removing,
                last_known_elr: Vec::new(),
                truncations: Vec::new(),
                disks: engine::metadata::ReplicaDisks::default(),
            };
            self.apply(&Record::Partition { topic_id: topic_id(name), index, partition });
        }
    }

    /// Loads the full log and the compacted one, which must give the same groups.
    fn restart(&mut self) {
        let mut keys = BTreeSet::new();
        let latest =
            self.log.iter().rev().filter(|it| keys.insert(it.key.clone()) && it.value.is_some());
        let mut compacted: Vec<_> = latest.cloned().collect();
        compacted.reverse();
        let [full, compacted] = [self.log.clone(), compacted].map(|log| {
            self.groups = Groups::new(GroupConfig {
                initial_rebalance_delay: Duration::ZERO,
                ..GroupConfig::default()
            });
            log.iter().for_each(|it| self.groups.apply(it).expect("a valid record"));
            self.publish();
            assert_eq!(self.groups.finish_loading(self.now), Effects::default());
            let groups = &self.groups;
            (
                groups.list(),
                groups.member_bytes(),
                groups.describe_consumer_group("g"),
                groups.describe_streams_group("g"),
            )
        });
        assert_eq!(full, compacted);
    }

    /// Appends and commits the records of `effects`, and returns the last reply.
    fn store(&mut self, mut effects: Effects) -> Option<Reply> {
        if !effects.records.is_empty() {
            self.groups.mark_committed();
        }
        self.log.append(&mut effects.records);
        effects.replies.pop().map(|(_, reply)| reply)
    }

    fn send(&mut self, request: Request) -> Reply {
        let effects = self.groups.step(Token(0), request, self.now);
        self.store(effects).expect("the request does not wait")
    }

    fn advance_time(&mut self, seconds: u32) {
        self.now.tick += Duration::from_secs(seconds.into());
        self.now.wall_ms += 1000 * i64::from(seconds);
        let effects = self.groups.tick(self.now);
        self.store(effects);
    }

    fn summary(&self) -> String {
        let groups = self.groups.progress();
        groups.iter().map(|it| format!("{} {} {}", it.kind.name(), it.state, it.members)).collect()
    }

    /// Sends a full heartbeat and returns the assigned partitions. Updates `member` so that its
    /// next heartbeat acknowledges them.
    fn heartbeat(
        &mut self,
        member: &mut ConsumerGroupHeartbeatRequest,
    ) -> Result<Vec<i32>, GroupError> {
        let request = Request::ConsumerHeartbeat(Box::new(member.clone()), self.caller.clone());
        let Reply::ConsumerHeartbeat(result) = self.send(request) else { unreachable!() };
        let response = result.map_err(|it| it.error)?;
        let topics = response.assignment.unwrap_or_default().topic_partitions;
        let owned = topics.iter().map(|it| TopicPartitions {
            topic_id: it.topic_id,
            partitions: it.partitions.clone(),
            ..Default::default()
        });
        (member.member_epoch, member.topic_partitions) =
            (response.member_epoch, Some(owned.collect()));
        Ok(topics.into_iter().flat_map(|it| it.partitions).collect())
    }

    fn commit(&mut self, member: &str, epoch: i32, partition: i32) -> Option<GroupError> {
        let offset = OffsetToCommit {
            partition: TopicPartition::new("t", partition),
            topic_id: topic_id("t"),
            offset: 7,
            leader_epoch: -1,
            metadata: "".into(),
        };
        let request = CommitRequest {
            group: "g".into(),
            member: member_ref(member, epoch),
            retention_ms: None,
            offsets: vec![offset],
        };
        let effects = self.groups.commit_in_transaction(Token(0), 1, &request, self.now);
        let transactional = self.store(effects);
        let plain = self.send(Request::Commit(request));
        assert_eq!(transactional.as_ref(), Some(&plain));
        let Reply::Commit(reply) = plain else { unreachable!() };
        reply.partitions[0].1
    }
}

fn member_ref(id: &str, generation: i32) -> MemberRef {
    MemberRef { member_id: id.into(), instance_id: None, generation }
}

/// Returns the heartbeat of a member that joins group `g` and subscribes to topic `t`.
fn member(id: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: id.into(),
        rebalance_timeout_ms: 10_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}
