//! The order-processing scenario, run with one client against one server.
//!
//! Three groups consume the topic `order-placed`, and the inventory group has three members. The
//! scenario restarts that group, kills one of its members, resets its offsets and adds a fourth
//! group. Each check uses the output of the client processes. A failed check does not stop the
//! scenario.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};

use crate::broker_killer::BrokerKiller;
use crate::checks::{self, CheckResult, Position};
use crate::event::{ConsumedRecord, Event};
use crate::library::{Library, Program, Timeouts};
use crate::order::Order;
use crate::process::{Process, TimedEvent, wait_until};
use crate::report::{Check, Report};
use crate::s3::S3Server;
use crate::server::{Server, ServerOptions, Topic};

const ORDERS: Topic = Topic { name: "order-placed", partitions: 12 };
const PAGE_VIEWS: Topic = Topic { name: "page-viewed", partitions: 12 };
const INVENTORY: &str = "inventory-service";
const NOTIFICATION: &str = "notification-service";
const ANALYTICS: &str = "analytics-service";
/// The topics that must exist.
pub const TOPICS: &[Topic] = &[ORDERS, PAGE_VIEWS];
/// The groups that must be declared.
pub const GROUPS: &[&str] = &[INVENTORY, NOTIFICATION, ANALYTICS];
/// The group that starts after all orders were sent.
const RETURNS: &str = "returns-service";

/// The number of orders sent in the steady state, while the inventory group is stopped, and after
/// one of its members was killed.
const ORDER_COUNTS: [u64; 3] = [600, 180, 180];
const PAGE_VIEW_COUNT: u64 = 10_000;
/// For members that are not killed: long enough that no session expires on a busy machine.
const LONG_SESSION: Timeouts = Timeouts { session_ms: 30_000, heartbeat_ms: 500 };
/// For the member that is killed: the shortest session that Kafka allows by default.
const SHORT_SESSION: Timeouts = Timeouts { session_ms: 6000, heartbeat_ms: 500 };
/// How much a busy machine may delay the victim's heartbeats beyond their interval.
const HEARTBEAT_SLACK: Duration = Duration::from_millis(300);
/// How long all brokers stay up between kills, in addition to the client's failover delay.
const KILL_INTERVAL: Duration = Duration::from_secs(2);
/// The timeout for steps that only machine load can delay.
const TIMEOUT: Duration = Duration::from_secs(90);
/// How long to wait for duplicates after the last expected record.
const DUPLICATE_WAIT: Duration = Duration::from_millis(500);

/// The server that the scenario runs against. Its operations fail if they are rejected or time out.
pub trait ScenarioServer {
    /// Returns the bootstrap servers.
    fn address(&self) -> String;
    /// Returns the brokers' most recent output.
    fn recent_output(&self) -> String;
    /// Returns the output of `klamm group describe GROUP -o json`.
    fn describe_group(&self, group: &str) -> Result<String>;
    /// Resets `group` to the beginning of `topic` with the server's own tool, and returns the
    /// tool's name.
    fn rewind(&self, topic: &str, group: &str) -> Result<&'static str>;
    /// Resets `group` by editing its YAML resource. Returns `None` if the server has no resources.
    fn rewind_by_yaml(&self, group: &str) -> Result<Option<String>>;
    /// Waits until `records` records of a topic are only in the bucket, if the server has one.
    fn wait_until_tiered(&self, topic: &str, records: u64) -> Result<()>;
}

/// Builds the library's program, runs the scenario on a new server and returns the failures.
///
/// With several brokers, they are killed in turn during the run. With a `store`, replays read
/// mostly from the bucket.
///
/// # Errors
/// If the scenario cannot be run, or its report cannot be written.
pub fn run(library: Library, brokers: u16, store: Option<&S3Server>) -> Result<Vec<String>> {
    let program = library.build()?;
    let server = Server::launch(&ServerOptions { topics: TOPICS, groups: GROUPS, brokers, store })?;
    let kill_interval = KILL_INTERVAL + library.failover_delay(LONG_SESSION.session_ms);
    let killer = if brokers > 1 {
        Some(BrokerKiller::start(server.cli()?, brokers, kill_interval))
    } else {
        None
    };
    run_on(&server, program, brokers, killer)
}

/// Runs the scenario on an existing server that has [`TOPICS`] and [`GROUPS`].
///
/// # Errors
/// As [`run`].
pub fn run_on(
    server: &dyn ScenarioServer,
    program: Program,
    brokers: u16,
    killer: Option<BrokerKiller>,
) -> Result<Vec<String>> {
    let library = program.library();
    let mut scenario = OrderScenario {
        program,
        server,
        kills_brokers: killer.is_some(),
        killer,
        report: Report::new(library, brokers),
        first_timestamp_ms: Order::yesterday_ms(),
        sent: Vec::new(),
        acked: BTreeMap::new(),
    };
    let mut result = scenario.run();
    if let Some(killer) = scenario.killer.take() {
        match killer.stop() {
            Ok(kills) => {
                println!("{kills} brokers were killed during the run");
                if kills < usize::from(brokers) {
                    result = result.and(Err(anyhow!("not every broker was killed: {kills} kills")));
                }
            }
            Err(error) if result.is_ok() => result = Err(error),
            Err(error) => result = result.context(format!("a broker did not recover ({error:#})")),
        }
    }
    let abort_reason = result.err().map(|error| format!("{error:#}"));
    if abort_reason.is_some() {
        println!("{}", scenario.server.recent_output());
    }
    let mut failures = scenario.report.finish(abort_reason.as_deref())?;
    failures.extend(abort_reason);
    Ok(failures)
}

struct OrderScenario<'a> {
    program: Program,
    server: &'a dyn ScenarioServer,
    kills_brokers: bool,
    /// Kills the brokers, if there are several.
    killer: Option<BrokerKiller>,
    report: Report,
    /// The timestamp of the first order, in Unix milliseconds.
    first_timestamp_ms: i64,
    /// All orders sent so far.
    sent: Vec<Order>,
    /// The acknowledged position of each order, if the client reports it.
    acked: BTreeMap<u64, Position>,
}

impl OrderScenario<'_> {
    fn run(&mut self) -> Result<()> {
        let mut inventory = self.join(&ORDERS, INVENTORY, &[LONG_SESSION; 3])?;
        let mut notification = self.join(&ORDERS, NOTIFICATION, &[LONG_SESSION])?;
        let analytics = self.join(&ORDERS, ANALYTICS, &[LONG_SESSION])?;
        for group in [&inventory, &notification, &analytics] {
            self.wait_for_rebalance(group)?;
        }
        self.check_steady_state(&[&inventory, &notification, &analytics])?;
        let before = self.leave(&mut inventory)?;
        let survivors = self.check_resume(&before)?;
        self.check_failover(survivors)?;
        // The other two groups must have received every order too.
        let other_groups = self.check_all_orders(&[&notification, &analytics]);
        self.record(Check::EveryOrder, &other_groups)?;
        self.leave(&mut notification)?;
        drop(analytics);
        self.server.wait_until_tiered(ORDERS.name, ORDER_COUNTS[0] / 2)?;
        self.check_replay()?;
        self.check_keyless_spread()
    }

    /// Runs the checks with three groups whose members all stay alive.
    fn check_steady_state(&mut self, groups: &[&Vec<Process>]) -> Result<()> {
        self.place_orders(ORDER_COUNTS[0])?;
        let result = self.check_all_orders(groups);
        // This check is recorded once, later in the scenario, unless it has already failed.
        if result.is_err() {
            self.record(Check::EveryOrder, &result)?;
            bail!("the groups did not receive all orders");
        }
        let members = records(groups[0]);
        let result = checks::one_reader_per_partition(&members, ORDERS.partitions);
        let result = with_diagnostics(result, groups[0]);
        match self.duplicates_reason() {
            Some(reason) => self.report.record_unsupported(Check::OneReader, reason)?,
            None => self.report.record(Check::OneReader, &result)?,
        }
        let mut ordered: CheckResult = Ok(String::new());
        for group in groups {
            let read = match self.duplicates_reason() {
                Some(_) => vec![checks::first_reads(&records_by_time(group))],
                None => records(group),
            };
            ordered = ordered.and_then(|_| checks::in_order_per_key(&read));
        }
        self.record(Check::KeyOrder, &ordered)?;
        let limitation = self.program.library().cannot_set_timestamps();
        let result = checks::headers_and_timestamps_match(
            &self.sent,
            &members.concat(),
            limitation.is_none(),
        );
        match limitation {
            Some(reason) => {
                self.report.record_partial(Check::HeadersAndTimestamps, &result, reason)
            }
            None => self.report.record(Check::HeadersAndTimestamps, &result),
        }
    }

    /// Checks that the restarted group resumes. Returns its three members, of which the second is
    /// to be killed.
    fn check_resume(&mut self, before: &StoppedGroup) -> Result<Vec<Process>> {
        let newest = self.place_orders(ORDER_COUNTS[1])?;
        let mut inventory = self.join(&ORDERS, INVENTORY, &[LONG_SESSION])?;
        self.wait_for_rebalance(&inventory)?;
        let arrived = wait_for_orders(&inventory, &newest);
        let after = records(&inventory).concat();
        let result = arrived.and_then(|()| match self.duplicates_reason() {
            Some(_) => checks::resumes_without_skipping(&before.read, &before.committed, &after),
            None => checks::resumes_exactly(&before.read, &after),
        });
        let result = with_diagnostics(result, &inventory);
        self.record(Check::Resume, &result)?;
        inventory.extend(self.join(&ORDERS, INVENTORY, &[SHORT_SESSION, LONG_SESSION])?);
        self.wait_for_rebalance(&inventory)?;
        Ok(inventory)
    }

    /// Checks a member failure. Broker kills are paused, because a new coordinator restarts every
    /// member's session.
    fn check_failover(&mut self, inventory: Vec<Process>) -> Result<()> {
        let killer = self.killer.take();
        let result = match &killer {
            Some(killer) => killer.while_paused(|| self.kill_member(inventory)),
            None => self.kill_member(inventory),
        };
        self.killer = killer;
        result
    }

    fn kill_member(&mut self, mut inventory: Vec<Process>) -> Result<()> {
        wait_until_stable(&inventory)?;
        let mut victim = inventory.swap_remove(1);
        let victim_partitions: BTreeSet<i32> = assignment(&victim).into_iter().collect();
        ensure!(!victim_partitions.is_empty(), "the victim has no partitions");
        let killed = victim.kill()?;
        let session = Duration::from_millis(SHORT_SESSION.session_ms);
        let heartbeat = Duration::from_millis(SHORT_SESSION.heartbeat_ms);
        let description = "the survivors own all partitions";
        let moved = wait_until(description, session * 3, || {
            Ok(reassignment_times(&inventory, &victim_partitions, killed))
        })?;
        // The session runs from the last heartbeat, which was at most one interval before the kill.
        let (first, last) = (moved.0 - killed, moved.1 - killed);
        let is_timed = crate::cache::checks_time_limits();
        let slack = if is_timed { HEARTBEAT_SLACK } else { session / 2 };
        let result = if first + heartbeat + slack < session {
            Err(format!(
                "a partition was reassigned after {first:.2?}, with a session timeout of {session:?}"
            ))
        } else if is_timed && last > session + heartbeat + Duration::from_secs(1) {
            Err(format!(
                "partitions were reassigned after {last:.2?}, with a session timeout of {session:?}"
            ))
        } else {
            Ok(format!("{} partitions after {last:.2?}", victim_partitions.len()))
        };
        wait_until_stable(&inventory)?;
        // The survivors must read new orders. They may also reread the victim's last ones.
        let newest = self.place_orders(ORDER_COUNTS[2])?;
        let result = wait_for_orders(&inventory, &newest).and(result);
        let result = with_diagnostics(result, &inventory);
        self.report.record(Check::Failover, &result)?;
        self.leave(&mut inventory).map(drop)
    }

    /// Checks that groups with reset offsets, and a new group, read all orders.
    fn check_replay(&mut self) -> Result<()> {
        self.wait_until_empty(INVENTORY)?;
        self.wait_until_empty(NOTIFICATION)?;
        let (address, library) = (self.server.address(), self.program.library());
        let method = if library.cannot_rewind().is_some() {
            self.server.rewind(ORDERS.name, INVENTORY)?
        } else {
            // Pause kills, because kafkajs leaves retries of this request to the caller.
            self.without_kills(|| {
                let mut rewind = self.program.rewind(&address, ORDERS.name, INVENTORY)?;
                let status = rewind.wait(TIMEOUT)?;
                ensure!(
                    status.success(),
                    "the rewind ended with {status}\n{}",
                    rewind.recent_output()
                );
                Ok("by the client itself")
            })?
        };
        let yaml = self.server.rewind_by_yaml(NOTIFICATION)?;
        let mut groups = vec![(Check::Rewind, INVENTORY, method.to_owned())];
        match yaml {
            Some(moved) => groups.push((Check::RewindByYaml, NOTIFICATION, moved)),
            None => self
                .report
                .record_unsupported(Check::RewindByYaml, "Apache Kafka has no resources")?,
        }
        groups.push((Check::LateGroup, RETURNS, String::new()));
        let mut readers = Vec::new();
        for (check, group, reset_method) in groups {
            readers.push((check, reset_method, self.join(&ORDERS, group, &[LONG_SESSION])?));
        }
        for (check, reset_method, mut members) in readers {
            let result =
                self.check_all_orders(&[&members]).map(|summary| match reset_method.as_str() {
                    "" => summary,
                    reset_method => format!("{summary}, {reset_method}"),
                });
            self.record(check, &result)?;
            self.leave(&mut members)?;
        }
        Ok(())
    }

    /// Checks that keyless records reach every partition.
    fn check_keyless_spread(&mut self) -> Result<()> {
        let views: Vec<Order> = (0..PAGE_VIEW_COUNT).map(Order::page_view).collect();
        let acked = self.send(&PAGE_VIEWS, &views)?;
        let mut readers = self.join(&PAGE_VIEWS, "page-counter", &[LONG_SESSION])?;
        let result = self.check_consumed(&readers, &views, &acked).and_then(|_| {
            let read = records(&readers).concat();
            checks::no_partition_is_empty(&read, PAGE_VIEWS.partitions)
        });
        self.record(Check::KeylessSpread, &with_diagnostics(result, &readers))?;
        self.leave(&mut readers).map(drop)
    }

    /// Starts one group member per entry of `member_timeouts`.
    fn join(
        &self,
        topic: &Topic,
        group: &str,
        member_timeouts: &[Timeouts],
    ) -> Result<Vec<Process>> {
        let address = self.server.address();
        let start =
            |timeouts: &Timeouts| self.program.consume(&address, topic.name, group, *timeouts);
        let start_all = || member_timeouts.iter().map(start).collect::<Result<Vec<_>>>();
        if self.duplicates_reason().is_none() {
            return start_all();
        }
        // Pause kills until every member has an assignment, because kafkajs exits if a broker is
        // down when it starts.
        self.without_kills(|| {
            let members = start_all()?;
            let all_assigned = || members.iter().all(|member| !assignment(member).is_empty());
            let joined =
                wait_until("all members have joined", TIMEOUT, || Ok(all_assigned().then_some(())));
            joined.with_context(|| diagnostics(&members))?;
            Ok(members)
        })
    }

    /// Returns the reason if this client may resend or reread records. That is allowed only if
    /// brokers are killed.
    fn duplicates_reason(&self) -> Option<&'static str> {
        self.program.library().duplicates_reason().filter(|_| self.kills_brokers)
    }

    /// Records a result, as partial if the client may produce duplicates.
    fn record(&mut self, check: Check, result: &CheckResult) -> Result<()> {
        match self.duplicates_reason() {
            Some(reason) => self.report.record_partial(check, result, reason),
            None => self.report.record(check, result),
        }
    }

    /// Waits until a group is stable. Kills are paused, because some clients rejoin after every
    /// broker failure.
    fn wait_for_rebalance(&self, members: &[Process]) -> Result<()> {
        self.without_kills(|| wait_until_stable(members))
    }

    /// Makes the members leave their group, with kills paused. Most clients do not retry the
    /// request if they do not know their coordinator. They would remain members until their session
    /// expires, and each new coordinator restarts it.
    fn leave(&self, members: &mut Vec<Process>) -> Result<StoppedGroup> {
        self.without_kills(|| {
            wait_until_stable(members)?;
            if self.killer.is_some() {
                thread::sleep(self.program.library().coordinator_discovery_time());
            }
            stop(members)
        })
    }

    /// Waits with kills paused until a group has no members, as a reset requires. A member whose
    /// LeaveGroup request was never sent stays until its session expires.
    fn wait_until_empty(&self, group: &str) -> Result<()> {
        let Some(killer) = &self.killer else { return Ok(()) };
        killer.while_paused(|| {
            wait_until(&format!("{group} has no members"), TIMEOUT, || {
                let described: serde_json::Value =
                    serde_json::from_str(&self.server.describe_group(group)?)?;
                Ok((described["state"] == "Empty").then_some(()))
            })
        })
    }

    /// Runs `f` while all brokers are up.
    fn without_kills<R>(&self, f: impl FnOnce() -> R) -> R {
        match &self.killer {
            Some(killer) => killer.while_paused(f),
            None => f(),
        }
    }

    /// Sends more orders and returns their numbers.
    fn place_orders(&mut self, orders: u64) -> Result<BTreeSet<u64>> {
        let from = self.sent.len() as u64;
        let placed: Vec<Order> = (from..from + orders)
            .map(|n| Order::placed(n, ORDER_COUNTS[0], self.first_timestamp_ms))
            .collect();
        let acked = self.send(&ORDERS, &placed)?;
        self.acked.extend(acked);
        let numbers = placed.iter().map(|order| order.n).collect();
        self.sent.extend(placed);
        Ok(numbers)
    }

    /// Sends half of the orders before a broker is killed and half after, and waits for all
    /// acknowledgements.
    fn send(&self, topic: &Topic, orders: &[Order]) -> Result<BTreeMap<u64, Position>> {
        let first = orders.first().context("nothing to send")?;
        let mut producer = self.program.produce(&self.server.address(), topic.name, first)?;
        let (first, rest) = orders.split_at(orders.len() / 2);
        for order in first {
            self.program.feed(&mut producer, order)?;
        }
        if let Some(killer) = &self.killer {
            killer.wait_for_next_kill()?;
        }
        for order in rest {
            self.program.feed(&mut producer, order)?;
        }
        producer.close_input();
        let status = producer.wait(TIMEOUT).with_context(|| producer.recent_output())?;
        ensure!(status.success(), "the producer ended with {status}\n{}", producer.recent_output());
        let mut positions = BTreeMap::new();
        let count = producer.with_events(|events| {
            let acks = events.iter().filter_map(|timed| match &timed.event {
                Event::Acked { n, partition, offset } => Some((*n, (*partition, *offset))),
                _ => None,
            });
            acks.map(|(n, position)| n.map(|n| positions.insert(n, position))).count()
        });
        ensure!(count == orders.len(), "{count} of {} were acknowledged", orders.len());
        Ok(positions)
    }

    /// Checks that each group reads all orders sent so far.
    fn check_all_orders(&self, groups: &[&Vec<Process>]) -> CheckResult {
        let mut summary = String::new();
        for group in groups {
            summary = with_diagnostics(self.check_consumed(group, &self.sent, &self.acked), group)?;
        }
        Ok(summary)
    }

    /// Checks that a group reads all of `sent`, exactly once unless the client may produce
    /// duplicates.
    fn check_consumed(
        &self,
        group: &[Process],
        sent: &[Order],
        acked: &BTreeMap<u64, Position>,
    ) -> CheckResult {
        wait_for_count(group, sent.len())?;
        if self.duplicates_reason().is_some() {
            // A resent record is acknowledged at its last position, which is read after its first.
            let check = || checks::at_least_once(sent, acked, &records(group).concat());
            let result =
                wait_until("every order is read at its acknowledged position", TIMEOUT, || {
                    Ok(check().ok())
                });
            return result.or_else(|_| check());
        }
        // Wait for late duplicates.
        thread::sleep(DUPLICATE_WAIT);
        checks::exactly_once(sent, acked, &records(group).concat())
    }
}

/// The history of a group whose members have stopped.
struct StoppedGroup {
    read: Vec<ConsumedRecord>,
    /// The committed offset of each partition, if the client reports it.
    committed: BTreeMap<i32, i64>,
}

/// Returns the last acknowledged commit of each partition.
fn committed_offsets(members: &[Process]) -> BTreeMap<i32, i64> {
    let commit = |timed: &TimedEvent| match timed.event {
        Event::Committed { partition, offset } => Some((timed.at, (partition, offset))),
        _ => None,
    };
    let of_member = |member: &Process| {
        member.with_events(|events| events.iter().filter_map(commit).collect::<Vec<_>>())
    };
    let mut all: Vec<_> = members.iter().flat_map(of_member).collect();
    all.sort_by_key(|(at, _)| *at);
    all.into_iter().map(|(_, commit)| commit).collect()
}

/// Returns the records that each member has read. A record that was reread after its member
/// reported a lost assignment counts once, because uncommitted records have no stronger guarantee.
fn records(members: &[Process]) -> Vec<Vec<ConsumedRecord>> {
    let mut latest: BTreeMap<Position, Instant> = BTreeMap::new();
    for member in members {
        member.with_events(|events| {
            for timed in events {
                if let Event::Record(read) = &timed.event {
                    let at = latest.entry((read.partition, read.offset)).or_insert(timed.at);
                    *at = (*at).max(timed.at);
                }
            }
        });
    }
    let of_member = |member: &Process| {
        member.with_events(|events| {
            let (mut records, mut next_loss) = (Vec::new(), BTreeMap::new());
            for timed in events.iter().rev() {
                match &timed.event {
                    Event::Lost { partitions } => {
                        next_loss.extend(partitions.iter().map(|partition| (*partition, timed.at)));
                    }
                    Event::Record(read) => {
                        let (loss, latest) = (
                            next_loss.get(&read.partition),
                            latest.get(&(read.partition, read.offset)),
                        );
                        if loss.is_none() || latest < loss {
                            records.push(read.clone());
                        }
                    }
                    _ => {}
                }
            }
            records.reverse();
            records
        })
    };
    members.iter().map(of_member).collect()
}

/// Returns the records of all members, in the order in which they were read.
fn records_by_time(members: &[Process]) -> Vec<ConsumedRecord> {
    let of_member = |member: &Process| {
        member.with_events(|events| {
            let records = events.iter().filter_map(|timed| match &timed.event {
                Event::Record(read) => Some((timed.at, read.clone())),
                _ => None,
            });
            records.collect::<Vec<_>>()
        })
    };
    let mut all: Vec<(Instant, ConsumedRecord)> = members.iter().flat_map(of_member).collect();
    all.sort_by_key(|(at, _)| *at);
    all.into_iter().map(|(_, read)| read).collect()
}

/// Returns a member's current assignment.
fn assignment(member: &Process) -> Vec<i32> {
    member.with_events(|events| {
        let latest = events.iter().rev().find_map(|timed| match &timed.event {
            Event::Assigned { partitions } => Some(partitions.clone()),
            _ => None,
        });
        latest.unwrap_or_default()
    })
}

/// Adds the members' diagnostics to a failure.
fn with_diagnostics<T>(result: Result<T, String>, members: &[Process]) -> Result<T, String> {
    result.map_err(|error| format!("{error}\n{}", diagnostics(members)))
}

/// Formats each member's assignments, with times relative to the group's first assignment, and its
/// recent output.
fn diagnostics(members: &[Process]) -> String {
    let assigned = |event: &Event| match event {
        Event::Assigned { partitions } => Some(partitions.clone()),
        _ => None,
    };
    let first_assigned_at = members.iter().filter_map(|member| {
        member.with_events(|events| {
            events.iter().find(|it| assigned(&it.event).is_some()).map(|it| it.at)
        })
    });
    let first_assigned_at = first_assigned_at.min();
    let mut text = String::new();
    for (index, member) in members.iter().enumerate() {
        text += &format!("member {index}:");
        member.with_events(|events| {
            for timed in events {
                if let Some(partitions) = assigned(&timed.event) {
                    text += &format!(
                        " {:.1?} {partitions:?}",
                        timed.at - first_assigned_at.unwrap_or(timed.at)
                    );
                }
            }
        });
        text += &format!("\n{}", member.recent_output());
    }
    text
}

/// Waits until every partition has exactly one owner and every member has a partition. Members that
/// report heartbeats must also have had new ones.
fn wait_until_stable(members: &[Process]) -> Result<()> {
    let since = Instant::now();
    let all_partitions: Vec<i32> = (0..ORDERS.partitions).collect();
    let result = wait_until("the group is stable", TIMEOUT, || {
        let has_heartbeats = members.iter().all(|member| has_heartbeat_since(member, since));
        let assignments: Vec<Vec<i32>> = members.iter().map(assignment).collect();
        let mut all = assignments.concat();
        all.sort_unstable();
        Ok((has_heartbeats
            && all == all_partitions
            && assignments.iter().all(|partitions| !partitions.is_empty()))
        .then_some(()))
    });
    result.with_context(|| diagnostics(members))
}

/// Whether a member got two heartbeat responses after `since`, or does not report heartbeats. One
/// is not enough, because it may be a `NOT_COORDINATOR` error.
fn has_heartbeat_since(member: &Process, since: Instant) -> bool {
    member.with_events(|events| {
        let mut heartbeats = events.iter().rev().filter(|timed| timed.event == Event::Heartbeat);
        match (heartbeats.next(), heartbeats.next()) {
            (None, _) => true,
            (Some(_), before) => before.is_some_and(|before| before.at > since),
        }
    })
}

/// Returns when the first and the last of `victim_partitions` were reassigned after `since`, once
/// all are.
fn reassignment_times(
    members: &[Process],
    victim_partitions: &BTreeSet<i32>,
    since: Instant,
) -> Option<(Instant, Instant)> {
    let mut assigned_at: BTreeMap<i32, Instant> = BTreeMap::new();
    for member in members {
        member.with_events(|events| {
            for timed in events.iter().filter(|timed| timed.at >= since) {
                let Event::Assigned { partitions } = &timed.event else { continue };
                for partition in partitions.iter().filter(|it| victim_partitions.contains(it)) {
                    let first = assigned_at.entry(*partition).or_insert(timed.at);
                    *first = (*first).min(timed.at);
                }
            }
        });
    }
    let is_complete = assigned_at.len() == victim_partitions.len();
    let (first, last) = (assigned_at.values().min()?, assigned_at.values().max()?);
    is_complete.then_some((*first, *last))
}

/// Waits until the members have together read `expected` distinct orders.
fn wait_for_count(members: &[Process], expected: usize) -> Result<(), String> {
    let read_count = || checks::first_reads(&records(members).concat()).len();
    let read =
        wait_until("all orders are read", TIMEOUT, || Ok((read_count() >= expected).then_some(())));
    read.map_err(|_| format!("{} of {expected} were read in {TIMEOUT:?}", read_count()))
}

/// Waits until the members have read at least the `expected` orders.
fn wait_for_orders(members: &[Process], expected: &BTreeSet<u64>) -> Result<(), String> {
    let missing = || {
        let seen: BTreeSet<u64> = records(members)
            .iter()
            .flatten()
            .filter_map(|record| Order::parse_number(&record.value))
            .collect();
        expected.difference(&seen).count()
    };
    let read =
        wait_until("the new orders are read", TIMEOUT, || Ok((missing() == 0).then_some(())));
    read.map_err(|_| format!("{} of {} were not read", missing(), expected.len()))
}

/// Stops all members and returns their history.
fn stop(members: &mut Vec<Process>) -> Result<StoppedGroup> {
    for member in members.iter_mut() {
        member.terminate()?;
    }
    for member in members.iter_mut() {
        member.stop()?;
    }
    let stopped =
        StoppedGroup { read: records(members).concat(), committed: committed_offsets(members) };
    members.clear();
    Ok(stopped)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn records_reread_after_a_lost_assignment_count_once() -> Result<()> {
        let record = |offset: i64| {
            format!(
                r#"{{"event":"record","partition":1,"offset":{offset},"key":null,"value":"","timestamp":0}}"#
            )
        };
        let lost = r#"{"event":"lost","partitions":[1]}"#.to_owned();
        let offsets = |lines: &[String]| -> Result<Vec<i64>> {
            let mut command = Command::new("printf");
            let mut member =
                Process::start("member", command.arg("%s\n").args(lines), Event::parse)?;
            member.wait(TIMEOUT)?;
            Ok(records(&[member]).concat().iter().map(|read| read.offset).collect())
        };
        let read = [record(0), record(1), lost, record(1), record(2)];
        assert_eq!(offsets(&read)?, [0, 1, 2]);
        let duplicated = [record(0), record(1), record(1)];
        assert_eq!(offsets(&duplicated)?, [0, 1, 1], "without a lost assignment, duplicates count");
        Ok(())
    }
}
