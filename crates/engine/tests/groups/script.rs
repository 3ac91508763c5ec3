//! Runs a script of requests against [`Groups`] and prints the replies and log records.
//!
//! Each line has a verb, a client or group, and `key=value` arguments:
//!
//! ```text
//! config max_size=2                      must come first; durations are in seconds
//! join a instance=i v=4 session=10 rebalance=60 type=consumer protocols=range:t+u,sticky:t room=0
//! sync a a=x b=y                         the leader's assignment: client=bytes
//! heartbeat a · leave a b · leave instance=i · commit a t-0=5 meta=m · commit - t-0=5
//! delete-offsets t-0 · delete-group · reset tok t-0=5 mode=fence · fetch t-0 · fetch
//! describe · list · progress · wait 3 · expire · topics-deleted t · restart
//! stall · go-on                          records written in between stay uncommitted
//! ```
//!
//! A client remembers its member id and generation, as a real one does; `id=`, `gen=` and
//! `instance=` override them. Member ids are printed as `client#n`. The group is `g` unless
//! `group=` is given. `room=` sets the bytes of memory available to a join.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use engine::Token;
use engine::group::{
    CommitRequest, DeleteOffsetsRequest, Effects, EncodedRecord, GroupConfig, GroupError, Groups,
    HeartbeatRequest, JoinRequest, LeaveRequest, LeavingMember, MemberRef, OffsetSelection,
    OffsetToCommit, Reply, Request, ResetMode, ResetRequest, ResetTarget, SyncRequest,
};
use engine::{Now, TopicId, TopicPartition};
use expect_test::Expect;
use wire::consumer_offsets::{GroupMetadataValue, OffsetCommitValue};
use wire::{DecodeError, Message, Reader};

/// Runs `script` and compares its output with `expect`.
pub(crate) fn check(script: &str, expect: &Expect) {
    expect.assert_eq(&run_script(script));
}

/// Like [`check`], but replaces the string `long` with `LONG` in the output.
pub(crate) fn check_short(script: &str, long: &str, expect: &Expect) {
    expect.assert_eq(&run_script(script).replace(long, "LONG"));
}

fn run_script(script: &str) -> String {
    let mut run = Runner::new();
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        run.line(line);
    }
    run.out
}

#[derive(Default)]
struct Client {
    member_id: Arc<str>,
    generation: i32,
    instance: Option<Arc<str>>,
}

struct Runner {
    config: GroupConfig,
    groups: Groups,
    log: Vec<EncodedRecord>,
    is_stalled: bool,
    /// The number of batches that are written but not committed.
    uncommitted_batches: usize,
    now: Now,
    clients: BTreeMap<String, Client>,
    /// The client and the verb of each request that has no reply yet.
    tokens: BTreeMap<Token, (String, &'static str)>,
    next_token: u64,
    names: Vec<(Arc<str>, String)>,
    id_counter: u128,
    out: String,
}

struct Args<'a>(Vec<&'a str>);

impl<'a> Args<'a> {
    fn get(&self, key: &str) -> Option<&'a str> {
        self.0.iter().find_map(|word| word.strip_prefix(key)?.strip_prefix('='))
    }

    fn number(&self, key: &str, default: i32) -> i32 {
        self.get(key).map_or(default, |value| value.parse().expect("a number"))
    }

    fn pairs(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.0.iter().filter_map(|word| word.split_once('='))
    }

    /// Parses the arguments of the form `topic-partition=offset`.
    fn offsets(&self) -> Vec<(TopicPartition, i64)> {
        let pairs = self.pairs().filter_map(|(key, value)| Some((partition(key)?, value)));
        pairs.map(|(key, value)| (key, value.parse().expect("an offset"))).collect()
    }

    fn partitions(&self) -> Vec<TopicPartition> {
        self.0.iter().filter_map(|word| partition(word)).collect()
    }
}

fn partition(text: &str) -> Option<TopicPartition> {
    let (topic, index) = text.rsplit_once('-')?;
    Some(TopicPartition::new(topic, index.parse().ok()?))
}

/// Encodes a consumer's subscription in version 0.
pub(crate) fn subscription(topics: &[&str]) -> Bytes {
    let mut bytes = vec![0, 0];
    bytes.extend((topics.len() as i32).to_be_bytes());
    for topic in topics {
        bytes.extend((topic.len() as i16).to_be_bytes());
        bytes.extend(topic.as_bytes());
    }
    bytes.extend((-1i32).to_be_bytes());
    bytes.into()
}

fn protocols(args: &Args<'_>, protocol_type: &str) -> Vec<(Arc<str>, Bytes)> {
    let list = args.get("protocols").unwrap_or("range:t");
    let items = list.split(',').filter(|item| !item.is_empty()).map(|item| {
        let (name, topics) = item.split_once(':').unwrap_or((item, ""));
        let metadata = if protocol_type == "consumer" {
            subscription(&topics.split('+').filter(|t| !t.is_empty()).collect::<Vec<_>>())
        } else {
            Bytes::copy_from_slice(topics.as_bytes())
        };
        (Arc::from(name), metadata)
    });
    items.collect()
}

impl Runner {
    fn new() -> Self {
        let config = GroupConfig::default();
        Self {
            groups: Groups::new(config.clone()),
            config,
            log: Vec::new(),
            is_stalled: false,
            uncommitted_batches: 0,
            now: Now { wall_ms: 0, tick: Duration::ZERO },
            clients: BTreeMap::new(),
            tokens: BTreeMap::new(),
            next_token: 0,
            names: Vec::new(),
            id_counter: 0,
            out: String::new(),
        }
    }

    fn line(&mut self, line: &str) {
        let mut args: Vec<_> = line.split_whitespace().collect();
        let verb = args.remove(0);
        let args = Args(args);
        writeln!(self.out, "> {line}").expect("writing to a String cannot fail");
        let group: Arc<str> = args.get("group").unwrap_or("g").into();
        match verb {
            "config" => self.configure(&args),
            "wait" => self.wait(args.0[0].parse().expect("seconds")),
            "join" => self.join(&args, group),
            "sync" => self.sync(&args, group),
            "heartbeat" => {
                let member = self.member(&args);
                let result = self.groups.heartbeat(&HeartbeatRequest { group, member }, self.now);
                self.print_line(&format!("{} heartbeat: {}", args.0[0], error(result.err())));
            }
            "leave" => self.leave(&args, group),
            "commit" => self.commit(&args, group),
            "delete-offsets" => {
                let partitions = args.partitions();
                let request = DeleteOffsetsRequest { group, partitions };
                self.send("-", "delete-offsets", Request::DeleteOffsets(request));
            }
            "delete-group" => self.send("-", "delete-group", Request::DeleteGroup(group)),
            "reset" => self.reset(&args, group),
            "fetch" => self.fetch(&args, &group),
            "describe" => self.describe(&group),
            "list" => {
                for item in self.groups.list() {
                    let line = format!("{} {:?} {}", item.group, &*item.protocol_type, item.state);
                    self.print_line(&line);
                }
            }
            "progress" => {
                for item in self.groups.progress() {
                    let mut line =
                        format!("{} {} members={}", item.group, item.state, item.members);
                    for position in item.positions {
                        line += &format!(" {}={}", position.partition, position.offset);
                    }
                    self.print_line(&line);
                }
            }
            "expire" => self.run_until_done(Groups::expire),
            "topics-deleted" => {
                let id = args.get("topic").map_or(TopicId::ZERO, topic_id);
                let names = args.0.iter().filter(|word| !word.contains('='));
                let topics: Vec<(Arc<str>, TopicId)> =
                    names.map(|name| (Arc::from(*name), id)).collect();
                self.run_until_done(|groups, _| groups.remove_deleted_topics(&topics));
            }
            "restart" => self.restart(),
            "stall" => self.is_stalled = true,
            "go-on" => {
                self.is_stalled = false;
                self.commit_batches();
            }
            other => panic!("unknown verb {other}"),
        }
    }

    fn configure(&mut self, args: &Args<'_>) {
        for (key, value) in args.pairs() {
            let number: u64 = value.parse().expect("a number");
            match key {
                "max_size" => self.config.max_size = number as usize,
                "pending" => self.config.max_pending_members = number as usize,
                "delay" => self.config.initial_rebalance_delay = Duration::from_secs(number),
                "retention" => self.config.offsets_retention = Duration::from_secs(number),
                "batch" => self.config.max_batch_bytes = number as usize,
                "metadata" => self.config.offset_metadata_max_bytes = number as usize,
                "resets" => self.config.max_journal_entries = number as usize,
                other => panic!("unknown setting {other}"),
            }
        }
        self.groups = Groups::new(self.config.clone());
    }

    fn print_line(&mut self, text: &str) {
        let mut text = text.to_owned();
        for (id, name) in &self.names {
            text = text.replace(&**id, name);
        }
        writeln!(self.out, "  {text}").expect("writing to a String cannot fail");
    }

    fn send(&mut self, client: &str, verb: &'static str, request: Request) {
        let token = Token(self.next_token);
        self.next_token += 1;
        self.tokens.insert(token, (client.to_owned(), verb));
        let effects = self.groups.step(token, request, self.now);
        self.apply_effects(effects);
    }

    fn wait(&mut self, seconds: u64) {
        let deadline = self.now.tick + Duration::from_secs(seconds);
        loop {
            let next = self.groups.next_deadline().filter(|next| *next <= deadline);
            let tick = next.unwrap_or(deadline).max(self.now.tick);
            self.now.wall_ms += (tick - self.now.tick).as_millis() as i64;
            self.now.tick = tick;
            if next.is_none() {
                return;
            }
            let effects = self.groups.tick(self.now);
            if effects != Effects::default() {
                let line = format!("at {}s", tick.as_secs_f32());
                self.print_line(&line);
            }
            self.apply_effects(effects);
        }
    }

    fn client(&mut self, args: &Args<'_>) -> &mut Client {
        let label = args.0.first().copied().unwrap_or("-");
        let client = self.clients.entry(label.to_owned()).or_insert_with(|| Client {
            member_id: Arc::from(""),
            generation: -1,
            instance: None,
        });
        if let Some(instance) = args.get("instance") {
            client.instance = Some(instance).filter(|i| !i.is_empty()).map(Arc::from);
        }
        client
    }

    fn resolve_id(&self, text: &str) -> Arc<str> {
        let entry = self.names.iter().find(|(_, name)| name == text);
        entry.map_or_else(|| Arc::from(text), |(id, _)| Arc::clone(id))
    }

    fn member(&mut self, args: &Args<'_>) -> MemberRef {
        let id = args.get("id").map(|id| self.resolve_id(id));
        let client = self.client(args);
        MemberRef {
            member_id: id.unwrap_or_else(|| Arc::clone(&client.member_id)),
            instance_id: client.instance.clone(),
            generation: args.number("gen", client.generation),
        }
    }

    fn join(&mut self, args: &Args<'_>, group: Arc<str>) {
        let label = args.0[0];
        let member = self.member(args);
        self.id_counter += 1;
        let hex = format!("{:032x}", self.id_counter);
        let stem = member.instance_id.as_deref().unwrap_or(label);
        let uuid = [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-");
        let name = format!("{label}#{}", self.id_counter);
        self.names.push((Arc::from(format!("{stem}-{uuid}")), name));
        let version = args.number("v", 9);
        let protocol_type = args.get("type").unwrap_or("consumer");
        let request = JoinRequest {
            group,
            member_id: member.member_id,
            instance_id: member.instance_id,
            client_id: label.into(),
            client_host: "/127.0.0.1".into(),
            session_timeout_ms: args.number("session", 10) * 1000,
            rebalance_timeout_ms: args.number("rebalance", 60) * 1000,
            protocol_type: protocol_type.into(),
            protocols: protocols(args, protocol_type),
            require_member_id: version >= 4,
            supports_skip_assignment: version >= 9,
            random_id: self.id_counter,
            available_bytes: args
                .get("room")
                .map_or(usize::MAX, |it| it.parse().expect("a number")),
        };
        self.send(label, "join", Request::Join(request));
    }

    fn sync(&mut self, args: &Args<'_>, group: Arc<str>) {
        let member = self.member(args);
        let assigned = args.pairs().filter_map(|(key, value)| {
            let id = Arc::clone(&self.clients.get(key)?.member_id);
            Some((id, Bytes::copy_from_slice(value.as_bytes())))
        });
        let assignments = assigned.collect();
        let request = SyncRequest {
            group,
            member,
            protocol_type: args.get("type").map(Arc::from),
            protocol_name: args.get("protocol").map(Arc::from),
            assignments,
        };
        self.send(args.0[0], "sync", Request::Sync(request));
    }

    fn leave(&mut self, args: &Args<'_>, group: Arc<str>) {
        let mut members = Vec::new();
        for word in &args.0 {
            match word.split_once('=') {
                Some(("instance", instance)) => members.push(LeavingMember {
                    member_id: Arc::from(""),
                    instance_id: Some(instance.into()),
                }),
                Some(("id", id)) => {
                    members
                        .push(LeavingMember { member_id: self.resolve_id(id), instance_id: None });
                }
                Some(_) => {}
                None => {
                    let client = self.client(&Args(vec![word]));
                    members.push(LeavingMember {
                        member_id: Arc::clone(&client.member_id),
                        instance_id: client.instance.clone(),
                    });
                }
            }
        }
        self.send(args.0[0], "leave", Request::Leave(LeaveRequest { group, members }));
    }

    fn commit(&mut self, args: &Args<'_>, group: Arc<str>) {
        let member = self.member(args);
        let metadata: Arc<str> = args.get("meta").unwrap_or("").into();
        let offsets = args.offsets().into_iter().map(|(partition, offset)| OffsetToCommit {
            partition,
            topic_id: args.get("topic").map_or(TopicId::ZERO, topic_id),
            offset,
            leader_epoch: args.number("epoch", -1),
            metadata: Arc::clone(&metadata),
        });
        let retention_ms = args.get("keep").map(|s| s.parse::<i64>().expect("seconds") * 1000);
        let request = CommitRequest { group, member, retention_ms, offsets: offsets.collect() };
        self.send(args.0[0], "commit", Request::Commit(request));
    }

    fn reset(&mut self, args: &Args<'_>, group: Arc<str>) {
        let targets = args.offsets().into_iter().map(|(partition, offset)| ResetTarget {
            partition,
            topic_id: TopicId::ZERO,
            offset,
            leader_epoch: -1,
            metadata: Arc::from(""),
        });
        let request = ResetRequest {
            group,
            token: args.0[0].into(),
            mode: if args.get("mode") == Some("fence") {
                ResetMode::Fence
            } else {
                ResetMode::Fail
            },
            must_exist: args.get("exists") == Some("must"),
            expected_generation: args.get("gen").map(|g| g.parse().expect("a generation")),
            targets: targets.collect(),
        };
        self.send("-", "reset", Request::Reset(request));
    }

    fn fetch(&mut self, args: &Args<'_>, group: &str) {
        let partitions = args.partitions();
        let id = args.get("topic").map_or(TopicId::ZERO, topic_id);
        let selection = if partitions.is_empty() {
            OffsetSelection::All
        } else {
            OffsetSelection::Partitions(
                partitions.into_iter().map(|partition| (partition, id)).collect(),
            )
        };
        for offset in self.groups.fetch_offsets(group, &selection) {
            let line = format!(
                "{} = {} epoch={} meta={:?}",
                offset.partition, offset.offset, offset.leader_epoch, &*offset.metadata
            );
            self.print_line(&line);
        }
        if !self.groups.is_stable(group, &selection) {
            self.print_line("not stable");
        }
    }

    fn describe(&mut self, group: &str) {
        let Some(description) = self.groups.describe(group) else { return self.print_line("none") };
        let line = format!(
            "{} gen={} type={:?} protocol={:?}",
            description.state,
            description.generation,
            &*description.protocol_type,
            &*description.protocol_name
        );
        self.print_line(&line);
        for member in description.members {
            let line = format!(
                "{} instance={:?} metadata={}B assignment={:?}",
                member.member_id,
                member.instance_id.as_deref().unwrap_or(""),
                member.metadata.len(),
                member.assignment
            );
            self.print_line(&line);
        }
        if let Some(reset) = description.last_reset {
            let overwritten: Vec<_> =
                reset.result.overwritten.iter().map(ToString::to_string).collect();
            let line = format!("reset {} overwritten={overwritten:?}", reset.token);
            self.print_line(&line);
        }
    }

    fn run_until_done(&mut self, step: impl Fn(&mut Groups, Now) -> (Effects, bool)) {
        loop {
            let (effects, more) = step(&mut self.groups, self.now);
            self.apply_effects(effects);
            if !more {
                return;
            }
            self.print_line("and more");
        }
    }

    fn restart(&mut self) {
        self.groups = Groups::new(self.config.clone());
        let mut open: Vec<_> = std::mem::take(&mut self.tokens).into_values().collect();
        open.sort();
        for (client, verb) in open {
            self.print_line(&format!("{client} {verb}: NOT_COORDINATOR"));
        }
        for record in &self.log {
            self.groups.apply(record).expect("the logged records are valid");
        }
        self.uncommitted_batches = 0;
        let effects = self.groups.finish_loading(self.now);
        self.apply_effects(effects);
    }

    fn commit_batches(&mut self) {
        for _ in 0..std::mem::take(&mut self.uncommitted_batches) {
            self.groups.mark_committed();
        }
    }

    fn apply_effects(&mut self, effects: Effects) {
        self.uncommitted_batches += usize::from(!effects.records.is_empty());
        if !self.is_stalled {
            self.commit_batches();
        }
        for record in effects.records {
            let line = format!("log: {}", print_record(&record));
            self.print_line(&line);
            self.log.push(record);
        }
        for (token, reply) in effects.replies {
            let (client, verb) = self.tokens.remove(&token).expect("a request gets one reply");
            if let Reply::Join(reply) = &reply
                && let Some(client) = self.clients.get_mut(&client)
            {
                if reply.error.is_none() {
                    client.generation = reply.generation;
                }
                if matches!(reply.error, None | Some(GroupError::MemberIdRequired)) {
                    client.member_id = Arc::clone(&reply.member_id);
                }
            }
            let line = format!("{client} {verb}: {}", print_reply(&reply));
            self.print_line(&line);
        }
    }
}

fn topic_id(text: &str) -> TopicId {
    wire::Uuid(u128::from(text.parse::<u64>().expect("a number")).to_be_bytes())
}

fn error(error: Option<GroupError>) -> String {
    error.map_or("ok".to_owned(), |error| error.to_string())
}

fn per_partition(partitions: &[(TopicPartition, Option<GroupError>)]) -> String {
    let items = partitions.iter().map(|(partition, e)| format!("{partition} {}", error(*e)));
    items.collect::<Vec<_>>().join(", ")
}

fn print_reply(reply: &Reply) -> String {
    match reply {
        Reply::Join(join) => {
            let Some(code) = join.error else {
                let members: Vec<_> = join.members.iter().map(|m| m.member_id.as_ref()).collect();
                let skip = if join.skip_assignment { " skip" } else { "" };
                return format!(
                    "{} gen={} protocol={} leader={} members={}{skip}",
                    join.member_id,
                    join.generation,
                    join.protocol_name.as_deref().unwrap_or("none"),
                    join.leader,
                    members.join("+"),
                );
            };
            format!("{code} {}", join.member_id)
        }
        Reply::Sync(Ok(sync)) => format!("{:?}", sync.assignment),
        Reply::Sync(Err(code)) => code.to_string(),
        Reply::DeleteGroup(result) => error(result.err()),
        Reply::Leave(leave) => {
            let items = leave.members.iter().map(|(member, e)| {
                let name = member.instance_id.as_ref().filter(|_| member.member_id.is_empty());
                format!("{} {}", name.unwrap_or(&member.member_id), error(*e))
            });
            let group_error = leave.error.map(|e| e.to_string());
            group_error.unwrap_or_else(|| items.collect::<Vec<_>>().join(", "))
        }
        Reply::Commit(result) => per_partition(&result.partitions),
        Reply::DeleteOffsets(Ok(result)) => per_partition(&result.partitions),
        Reply::DeleteOffsets(Err(code)) | Reply::Reset(Err(code)) => code.to_string(),
        Reply::ConsumerHeartbeat(_)
        | Reply::StreamsHeartbeat(_)
        | Reply::Share
        | Reply::Import(_) => {
            unreachable!("scripts use the classic protocol")
        }
        Reply::Reset(Ok(reset)) => {
            let moves = reset.moves.iter().map(|m| format!("{} {}>{}", m.partition, m.from, m.to));
            let already = if reset.already_done { " already" } else { "" };
            let moves = moves.collect::<Vec<_>>().join(", ");
            format!("gen={}{already} {moves}", reset.generation)
        }
    }
}

/// Formats a record. It is decoded with the wire schemas, independently of the engine's code.
fn print_record(record: &EncodedRecord) -> String {
    read_record(record).expect("a record of a known kind")
}

fn read_record(record: &EncodedRecord) -> Result<String, DecodeError> {
    let mut key = Reader::new(record.key.clone());
    let kind = key.i16()?;
    let name = key.str(false)?;
    let mut value = record.value.clone().map(Reader::new);
    let version = value.as_mut().map(Reader::i16).transpose()?.unwrap_or(-1);
    let tombstone = || "gone".to_owned();
    match kind {
        1 => {
            let (topic, partition) = (key.str(false)?, key.i32()?);
            let value = value.map(|mut r| OffsetCommitValue::decode_exact(r.take_rest(), version));
            let id = record.topic_id;
            let topic_suffix = format!(" topic={}", u128::from_be_bytes(id.0));
            let topic_suffix = if id.is_zero() { "" } else { topic_suffix.as_str() };
            let value = value
                .transpose()?
                .map(|value| format!("{} v{version}{topic_suffix}", value.offset));
            Ok(format!("{name} {topic}-{partition} = {}", value.unwrap_or_else(tombstone)))
        }
        2 => {
            let value = value.map(|mut r| GroupMetadataValue::decode_exact(r.take_rest(), version));
            let value = value.transpose()?.map(|value| {
                let members = value.members.iter();
                let members = members.map(|m| format!("{}={:?}", m.member_id, m.assignment));
                format!("gen={} [{}]", value.generation, members.collect::<Vec<_>>().join(" "))
            });
            Ok(format!("{name} {}", value.unwrap_or_else(tombstone)))
        }
        10_000 => {
            let token = key.str(false)?;
            Ok(format!("{name} reset {token}{}", value.map_or(" gone", |_| "")))
        }
        other => panic!("unknown key version {other}"),
    }
}
