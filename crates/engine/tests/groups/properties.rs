//! Property tests: invariants that hold after any sequence of group events.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use engine::Token;
use engine::group::{
    CommitRequest, Effects, EncodedRecord, GroupConfig, GroupState, Groups, HeartbeatRequest,
    JoinRequest, LeaveRequest, LeavingMember, MemberRef, OffsetSelection, OffsetToCommit, Reply,
    Request, ResetMode, ResetRequest, ResetTarget, SyncRequest,
};
use engine::{Now, TopicId, TopicPartition};
use proptest::prelude::*;

use crate::script::subscription;

const GROUPS: [&str; 2] = ["g", "h"];
const CLIENTS: usize = 4;

#[derive(Clone, Copy, Debug)]
enum Event {
    Join { client: usize, without_member_id: bool, version: i16, sticky: bool },
    Sync { client: usize },
    Heartbeat { client: usize },
    Leave { client: usize, by_instance: bool },
    Commit { client: usize, partition: i32, offset: i64, member: bool },
    DeleteGroup { group: usize },
    Reset { group: usize, token: u8, fence: bool },
    Wait { seconds: u64 },
    Expire,
    TopicDeleted,
    Restart,
}

fn event() -> impl Strategy<Value = Event> {
    let client = 0..CLIENTS;
    let group = 0..GROUPS.len();
    prop_oneof![
        8 => (client.clone(), prop::bool::weighted(0.2), prop::sample::select(vec![3i16, 5, 9]), any::<bool>())
            .prop_map(|(client, without_member_id, version, sticky)| Event::Join { client, without_member_id, version, sticky }),
        6 => client.clone().prop_map(|client| Event::Sync { client }),
        4 => client.clone().prop_map(|client| Event::Heartbeat { client }),
        1 => (client.clone(), any::<bool>())
            .prop_map(|(client, by_instance)| Event::Leave { client, by_instance }),
        3 => (client, 0..3i32, 0..100i64, any::<bool>()).prop_map(|(client, partition, offset, member)| {
            Event::Commit { client, partition, offset, member }
        }),
        1 => group.clone().prop_map(|group| Event::DeleteGroup { group }),
        1 => (group, 0..4u8, any::<bool>())
            .prop_map(|(group, token, fence)| Event::Reset { group, token, fence }),
        6 => (0..12u64).prop_map(|seconds| Event::Wait { seconds }),
        1 => Just(Event::Expire),
        1 => Just(Event::TopicDeleted),
        1 => Just(Event::Restart),
    ]
}

#[derive(Default)]
struct Client {
    member_id: Arc<str>,
    generation: i32,
    known_members: Vec<Arc<str>>,
}

struct Model {
    config: GroupConfig,
    groups: Groups,
    log: Vec<EncodedRecord>,
    now: Now,
    clients: Vec<Client>,
    /// The client of each request that has no reply yet.
    pending: BTreeMap<Token, usize>,
    next_token: u64,
    generations: BTreeMap<Arc<str>, i32>,
    /// The protocol that was reported for each generation.
    protocols: BTreeMap<(Arc<str>, i32), Option<Arc<str>>>,
}

/// Returns a client's group and instance ID. Clients 0 to 2 are static, and 1 and 2 share an
/// instance ID. Client 3 is in the other group.
fn group_and_instance(client: usize) -> (Arc<str>, Option<Arc<str>>) {
    let group = GROUPS[usize::from(client == 3)];
    let instance = [Some("i"), Some("j"), Some("j"), None][client];
    (group.into(), instance.map(Arc::from))
}

impl Model {
    fn new() -> Self {
        let config = GroupConfig {
            offsets_retention: Duration::from_secs(30),
            max_size: 3,
            max_journal_entries: 2,
            ..GroupConfig::default()
        };
        Self {
            groups: Groups::new(config.clone()),
            config,
            log: Vec::new(),
            now: Now { wall_ms: 0, tick: Duration::ZERO },
            clients: (0..CLIENTS).map(|_| Client::default()).collect(),
            pending: BTreeMap::new(),
            next_token: 0,
            generations: BTreeMap::new(),
            protocols: BTreeMap::new(),
        }
    }

    fn run(&mut self, event: Event) {
        match event {
            Event::Join { client, without_member_id, version, sticky } => {
                let request = self.join(client, without_member_id, version, sticky);
                self.send(client, Request::Join(request));
            }
            Event::Sync { client } => {
                let (group, member) = self.member(client);
                let members = &self.clients[client].known_members;
                let assignments = members
                    .iter()
                    .map(|id| (Arc::clone(id), Bytes::copy_from_slice(id.as_bytes())));
                let assignments = assignments.collect();
                let request = SyncRequest {
                    group,
                    member,
                    protocol_type: None,
                    protocol_name: None,
                    assignments,
                };
                self.send(client, Request::Sync(request));
            }
            Event::Heartbeat { client } => {
                let (group, member) = self.member(client);
                // Ignore errors. If the member must rejoin, a later event does that.
                let _ = self.groups.heartbeat(&HeartbeatRequest { group, member }, self.now);
            }
            Event::Leave { client, by_instance } => {
                let (group, member) = self.member(client);
                let MemberRef { member_id, instance_id, .. } = member;
                let member_id = if by_instance { Arc::from("") } else { member_id };
                let members = vec![LeavingMember { member_id, instance_id }];
                self.send(client, Request::Leave(LeaveRequest { group, members }));
            }
            Event::Commit { client, partition, offset, member } => {
                let (group, as_member) = self.member(client);
                let no_member = MemberRef { generation: -1, ..MemberRef::default() };
                let offsets = vec![OffsetToCommit {
                    partition: TopicPartition::new("t", partition),
                    topic_id: TopicId::ZERO,
                    offset,
                    leader_epoch: 1,
                    metadata: Arc::from("m"),
                }];
                let member = if member { as_member } else { no_member };
                let request = CommitRequest { group, member, retention_ms: None, offsets };
                self.send(client, Request::Commit(request));
            }
            Event::DeleteGroup { group } => {
                self.send(0, Request::DeleteGroup(GROUPS[group].into()));
            }
            Event::Reset { group, token, fence } => self.reset(group, token, fence),
            Event::Wait { seconds } => self.wait(seconds),
            Event::Expire => {
                let (effects, more) = self.groups.expire(self.now);
                assert!(!more, "the expiry fits into one batch");
                self.apply_effects(effects);
            }
            Event::TopicDeleted => {
                let (effects, _) =
                    self.groups.remove_deleted_topics(&[(Arc::from("t"), TopicId::ZERO)]);
                self.apply_effects(effects);
            }
            Event::Restart => self.restart(),
        }
    }

    fn join(
        &self,
        client: usize,
        without_member_id: bool,
        version: i16,
        sticky: bool,
    ) -> JoinRequest {
        let (group, member) = self.member(client);
        let range = (Arc::from("range"), subscription(&["t"]));
        let other = (Arc::from("sticky"), subscription(&["t", "u"]));
        JoinRequest {
            group,
            member_id: if without_member_id { Arc::from("") } else { member.member_id },
            instance_id: member.instance_id,
            client_id: Arc::from("c"),
            client_host: Arc::from("/1"),
            session_timeout_ms: 10_000,
            rebalance_timeout_ms: 20_000,
            protocol_type: Arc::from("consumer"),
            protocols: if sticky { vec![other, range] } else { vec![range] },
            require_member_id: version >= 4,
            supports_skip_assignment: version >= 9,
            random_id: u128::from(self.next_token),
            available_bytes: usize::MAX,
        }
    }

    fn reset(&mut self, group: usize, token: u8, fence: bool) {
        let request = ResetRequest {
            group: GROUPS[group].into(),
            token: format!("r{token}").into(),
            mode: if fence { ResetMode::Fence } else { ResetMode::Fail },
            must_exist: token == 0,
            expected_generation: None,
            targets: vec![ResetTarget {
                partition: TopicPartition::new("t", 0),
                topic_id: TopicId::ZERO,
                offset: 7,
                leader_epoch: -1,
                metadata: Arc::from(""),
            }],
        };
        self.send(0, Request::Reset(request));
    }

    fn member(&self, client: usize) -> (Arc<str>, MemberRef) {
        let (group, instance_id) = group_and_instance(client);
        let Client { member_id, generation, .. } = &self.clients[client];
        let member =
            MemberRef { member_id: Arc::clone(member_id), instance_id, generation: *generation };
        (group, member)
    }

    fn send(&mut self, client: usize, request: Request) {
        let token = Token(self.next_token);
        self.next_token += 1;
        self.pending.insert(token, client);
        let effects = self.groups.step(token, request, self.now);
        self.apply_effects(effects);
    }

    fn wait(&mut self, seconds: u64) {
        let until = self.now.tick + Duration::from_secs(seconds);
        for round in 0.. {
            assert!(round < 10_000, "the deadline does not advance");
            let next = self.groups.next_deadline().filter(|next| *next <= until);
            let to = next.unwrap_or(until).max(self.now.tick);
            self.now.wall_ms += (to - self.now.tick).as_millis() as i64;
            self.now.tick = to;
            if next.is_none() {
                return;
            }
            let effects = self.groups.tick(self.now);
            self.apply_effects(effects);
        }
    }

    fn apply_effects(&mut self, effects: Effects) {
        if !effects.records.is_empty() {
            self.groups.mark_committed();
        }
        self.log.extend(effects.records);
        for (token, reply) in effects.replies {
            let client = self.pending.remove(&token).expect("each token is answered once");
            let Reply::Join(reply) = reply else { continue };
            if !reply.member_id.is_empty() {
                self.clients[client].member_id = Arc::clone(&reply.member_id);
            }
            if reply.error.is_none() {
                self.clients[client].generation = reply.generation;
                let members = reply.members.iter().map(|member| Arc::clone(&member.member_id));
                self.clients[client].known_members = members.collect();
                let (group, _) = group_and_instance(client);
                let protocol = self
                    .protocols
                    .entry((group, reply.generation))
                    .or_insert_with(|| reply.protocol_name.clone());
                assert_eq!(*protocol, reply.protocol_name, "a generation has a single protocol");
            }
        }
    }

    fn replayed(&self) -> Groups {
        let mut groups = Groups::new(self.config.clone());
        for record in &self.log {
            groups.apply(record).expect("the group's own records are valid");
        }
        groups
    }

    fn restart(&mut self) {
        let replayed = self.replayed();
        // Every unanswered request must be parked (held by the coordinator for a later reply), so
        // it gets its reply when the old coordinator's timers expire.
        let (mut old, mut parked) = (std::mem::replace(&mut self.groups, replayed), Vec::new());
        while let Some(tick) = old.next_deadline() {
            let replies = old.tick(Now { wall_ms: 0, tick }).replies;
            parked.extend(replies.into_iter().map(|(token, _)| token));
        }
        assert_eq!(parked.iter().copied().collect::<BTreeSet<_>>().len(), parked.len());
        for token in parked {
            self.pending.remove(&token).expect("only open tokens are parked");
        }
        assert!(self.pending.is_empty(), "every pending request is parked: {:?}", self.pending);
        // A generation that was never stored may be reused.
        self.generations.clear();
        self.protocols.clear();
        let effects = self.groups.finish_loading(self.now);
        self.apply_effects(effects);
    }

    fn check(&mut self) {
        let mut replayed = self.replayed();
        let names = |groups: &Groups| -> Vec<_> {
            groups.list().into_iter().map(|listing| listing.group).collect()
        };
        assert_eq!(names(&self.groups), names(&replayed));
        for group in GROUPS {
            let Some(live) = self.groups.describe(group) else {
                self.generations.remove(group);
                self.protocols.retain(|(name, _), _| **name != *group);
                continue;
            };
            let previous = self.generations.insert(group.into(), live.generation).unwrap_or(0);
            assert!(live.generation >= previous, "{} after {previous}", live.generation);

            let stored = replayed.describe(group).expect("the group is listed");
            assert_eq!(live.last_reset, stored.last_reset);
            match live.state {
                GroupState::Stable | GroupState::Empty => {
                    assert_eq!(live, stored);
                }
                _ => {
                    assert!(stored.generation <= live.generation);
                }
            }
            let live = self.groups.fetch_offsets(group, &OffsetSelection::All);
            assert_eq!(live, replayed.fetch_offsets(group, &OffsetSelection::All));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn each_request_gets_one_reply_and_log_replay_rebuilds_the_group(
        events in prop::collection::vec(event(), 1..120)
    ) {
        let mut model = Model::new();
        for event in events {
            model.run(event);
            model.check();
        }
        // Eventually every request times out or completes, so none stays parked.
        model.wait(3600);
        prop_assert!(model.pending.is_empty(), "still open: {:?}", model.pending);
        prop_assert_eq!(model.groups.member_bytes(), 0, "all members have expired");
        model.check();
    }
}
