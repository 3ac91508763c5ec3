//! Answers ApiKey 1, Fetch: reads what a session names, waits for more if there is too little, reads
//! again. What may be read is decided by the partition; which partitions an answer names, by
//! [`engine::session`].
//!
//! ```text
//! session.begin ─► read round ─► enough, an error, or out of time? ─► session.finish ─► answer
//!                      ▲                     │ no
//!                      └── woken by ◄── watch every partition named
//! ```
//!
//! Old records are in the bucket alone. A Fetch does not wait for those: where they are not in memory they are on their
//! way from then on, and wake it as others' news do; or the next one finds them.
//!
//! The session of a follower may name thousands of partitions, asked for again and again. Those that had
//! nothing to tell are quiet from then on, until they themselves have news ([`News`]).

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use config::ReplicaSelector;
use engine::session::{FetchPlan, FetchSessions, Outcome, PartitionKey, TopicKey, Wanted};
use engine::{LeaderEpoch, TopicId};
use storage::{Read, ReadError, ReadRequest};
use wire::fetch::response::{FetchableTopicResponse, NodeEndpoint, PartitionData};
use wire::{ErrorCode, FetchResponse, Str, Uuid};
use world::tasks::Turns;

use super::super::context::Call;
use super::super::errors::KafkaCode;
use super::super::{Body, number, reject};
use super::empty_batches::{has_only_empty_batches, without_empty_batches};
use super::fetch_request::{Terms, read_request};
use super::found::{Found, NO_NEWS};
use super::leader_hint::Leaders;
use super::reader::{Reader, far_refusal, nearest, refusal};
use crate::metadata::State;
use crate::metrics::ReadFrom;
use crate::net::Reply;
use crate::partition::{FetchWait, News, PartitionId, View};
use crate::shard::Shard;
use crate::shared::Held;

/// Answers name leaders, with their addresses, from here on (KIP-951).
const HINTS_SINCE: i16 = 16;

/// So many partitions of one Fetch are looked for in the bucket at a time: what is loaded for more would make room for
/// itself.
const LOADS_MAX: usize = 8;

/// So much is read from files before the owner does something else, though the page cache has it: a consumer that catches
/// up asks for 50 times as much.
const READ_AT_ONCE: usize = 1 << 20;

/// Reads of one Fetch that may follow ones that found only empty batches.
const EMPTY_READS_MAX: usize = 256;

/// One partition to read, sent to its owner.
#[derive(Clone)]
struct Ask {
    /// Its place in the plan.
    slot: usize,
    id: PartitionId,
    wanted: Wanted,
}

impl Ask {
    fn max_bytes(&self) -> usize {
        usize::try_from(self.wanted.max_bytes).unwrap_or(0)
    }
}

/// The partitions of one owner, and how far it has come.
struct Reading {
    asks: Vec<Ask>,
    reader: Reader,
    /// What was found in the first of them.
    found: Vec<Found>,
    /// Bytes that there is room for yet.
    budget: usize,
    /// Of those, what is kept for the bucket.
    for_tiered: usize,
    nothing_yet: bool,
}

pub(crate) async fn handle(call: Call, body: Body) -> Reply {
    let (terms, session) = match read_request(&call, &body) {
        Ok(read) => read,
        Err(reason) => return reject(&call, reason).await,
    };
    // Only a request of epoch 0 opens a session.
    let fresh_id = if session.epoch == 0 { draw_session_id(&call) } else { 0 };
    let begun = {
        let mut sessions = call.shard().sessions.borrow_mut();
        if let Some(news) = terms.reader.news() {
            look_at(&mut sessions, session.session_id, news);
        }
        sessions.begin(session, call.now())
    };
    let mut waited = Duration::ZERO;
    let (response, held) = match begun {
        Ok(plan) => fetch(&call, plan, fresh_id, &terms, &mut waited).await,
        Err(error) => (FetchResponse { error_code: error.code(), ..Default::default() }, None),
    };
    let mut reply = call.answer(&response, waited);
    if let (Reply::Send(pieces), Some(held)) = (&mut reply, held)
        && let Some(last) = pieces.last_mut()
    {
        *last = Bytes::from_owner(Last { bytes: std::mem::take(last), _held: held });
    }
    reply
}

/// The last piece of an answer: with it goes what the answer had of the memory.
struct Last {
    bytes: Bytes,
    _held: Held,
}

impl AsRef<[u8]> for Last {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

fn draw_session_id(call: &Call) -> i32 {
    let dice = call.shared().world.dice.next_u64("fetch-session");
    i32::try_from(dice >> 33).expect("31 bits")
}

/// The partitions that have news are read.
fn look_at(sessions: &mut FetchSessions, session_id: i32, news: &News) {
    for PartitionId { topic, index } in news.take() {
        sessions.mark(session_id, &(TopicKey::Id(topic), index));
    }
}

/// Adds to `waited` the time in which there was nothing to do.
async fn fetch(
    call: &Call,
    mut plan: FetchPlan,
    fresh_id: i32,
    terms: &Terms,
    waited: &mut Duration,
) -> (FetchResponse, Option<Held>) {
    let clock = Arc::clone(&call.shared().world.clock);
    let deadline = clock.tick() + terms.max_wait;
    loop {
        let (asks, mut found) = resolve(&call.state(), &plan);
        let most = asks.iter().map(Ask::max_bytes).fold(0, usize::saturating_add);
        let most = most.min(terms.max_bytes);
        let mut held = (!terms.reader.is_replica()).then(|| call.shared().answers.hold(most));
        let max_bytes = held.as_ref().map_or(terms.max_bytes, Held::bytes);
        read_round(call, &asks, &mut found, terms, max_bytes).await;
        if !terms.reader.is_replica() {
            skip_empty_segments(call, &asks, &mut found, terms, max_bytes).await;
        }
        let bytes: usize = found.iter().map(|one| one.bytes).sum();
        let is_final =
            found.iter().any(Found::is_final) || has_later_marks(call, &plan, &found, terms);
        // Where there is more and no room for it, nobody gets more by waiting.
        let is_enough = bytes >= terms.min_bytes || (bytes > 0 && found.iter().any(Found::is_cut));
        // So sessions are ended, and Java's consumers wait for the answer before they close.
        let is_about_nothing = plan.partitions.is_empty() && !plan.is_incremental();
        if is_enough || is_final || is_about_nothing || clock.tick() >= deadline {
            if let Some(held) = &mut held {
                held.keep(bytes);
            }
            let held = held.filter(|held| held.bytes() > 0);
            return (finish(call, plan, fresh_id, found, terms).await, held);
        }
        // What was read is read again then.
        drop(held);
        let wait = FetchWait::new(terms.min_bytes - bytes);
        found.iter().filter_map(|one| one.load.as_ref()).for_each(|load| load.watch(&wait));
        let held_until = found.iter().filter_map(|one| one.slowly?.err()).min();
        let look_again_at = held_until.map_or(deadline, |until| until.min(deadline));
        let news = terms.reader.news().filter(|_| plan.is_incremental());
        match news {
            Some(news) => news.wake(&wait),
            None => watch(call, &asks, &found, terms.reader.is_replica(), &wait).await,
        }
        let waits_since = clock.tick();
        {
            let _waiting = call.shard().counts().fetching.enter();
            tokio::select! {
                biased;
                () = wait.ready() => {}
                () = clock.sleep_until(look_again_at) => {}
            }
        }
        *waited += clock.tick().saturating_sub(waits_since);
        if let Some(news) = news {
            let mut sessions = call.shard().sessions.borrow_mut();
            look_at(&mut sessions, plan.session_id(), news);
            sessions.refresh(&mut plan);
        }
    }
}

/// Whether a follower does not know yet what consumers wait for that read from it.
fn has_later_marks(call: &Call, plan: &FetchPlan, found: &[Found], terms: &Terms) -> bool {
    let has_far_readers =
        || call.state().settings.broker.replica_selector == ReplicaSelector::RackAware;
    if !terms.reader.is_replica() || !has_far_readers() {
        return false;
    }
    let sessions = call.shard().sessions.borrow();
    let is_news = |one: &Found| sessions.is_news(plan, one.slot, &one.outcome());
    found.iter().any(|one| one.error == 0 && is_news(one))
}

/// Names to ids. What does not exist is answered without asking anybody.
fn resolve(state: &State, plan: &FetchPlan) -> (Vec<Ask>, Vec<Found>) {
    let mut asks = Vec::with_capacity(plan.partitions.len());
    let mut found = Vec::new();
    for (slot, ((topic, index), wanted)) in plan.partitions.iter().enumerate() {
        let (topic, unknown) = match topic {
            TopicKey::Id(id) => (state.image.topic_by_id(*id), ErrorCode::UnknownTopicId),
            TopicKey::Name(name) => (state.image.topic(name), ErrorCode::UnknownTopicOrPartition),
        };
        match topic {
            None => found.push(Found::refused(slot, unknown)),
            Some(topic) if topic.partition(*index).is_none() => {
                found.push(Found::refused(slot, ErrorCode::UnknownTopicOrPartition));
            }
            Some(topic) => {
                let id = PartitionId { topic: topic.id, index: *index };
                asks.push(Ask { slot, id, wanted: *wanted });
            }
        }
    }
    (asks, found)
}

/// Reads every partition once, each on its owner, within the request's bytes.
async fn read_round(
    call: &Call,
    asks: &[Ask],
    found: &mut Vec<Found>,
    terms: &Terms,
    max_bytes: usize,
) {
    let shards = call.shared().shards();
    let taken: usize = found.iter().map(|one| one.bytes).sum();
    let (mut budget, mut nothing_yet, mut loads) = (max_bytes.saturating_sub(taken), taken == 0, 0);
    // The owner of the partition that waited longest goes first.
    let first = asks.first().map_or(0, |ask| ask.id.shard(shards));
    for owner in (0..shards).map(|step| (first + step) % shards) {
        let mine: Vec<Ask> =
            asks.iter().filter(|ask| ask.id.shard(shards) == owner).cloned().collect();
        let Some(id) = mine.first().map(|ask| ask.id) else { continue };
        let reading = Reading {
            found: Vec::with_capacity(mine.len()),
            asks: mine,
            reader: terms.reader.clone(),
            budget,
            for_tiered: budget / 2,
            nothing_yet,
        };
        let Some(read) = read_on_owner(call, id, reading).await else { continue };
        let first_here = found.len();
        for mut one in read {
            if let Some(cold) = one.cold.take() {
                let ask = asks.iter().find(|ask| ask.slot == one.slot);
                let id = ask.expect("only what was asked for is found").id;
                one.read_cold(call.shared(), id, cold).await;
            }
            budget = budget.saturating_sub(one.bytes);
            nothing_yet &= one.bytes == 0;
            found.push(one);
        }
        // These get what the others have left them.
        for one in &mut found[first_here..] {
            let Some((tier, request)) = one.tiered.take().filter(|_| loads < LOADS_MAX) else {
                continue;
            };
            let ask = asks.iter().find(|ask| ask.slot == one.slot);
            let id = ask.expect("only what was asked for is found").id;
            let max_bytes = request.max_bytes.min(budget);
            let at_least_one = request.at_least_one || nothing_yet;
            if max_bytes == 0 && !at_least_one {
                continue;
            }
            let request = ReadRequest { max_bytes, at_least_one, ..request };
            one.read_tiered(call.shared(), id, (tier, request)).await;
            loads += usize::from(one.load.is_some());
            budget = budget.saturating_sub(one.bytes);
            nothing_yet &= one.bytes == 0;
        }
    }
}

/// Reads on in partitions that gave only empty batches. A read ends with its segment, and compaction can empty many in a row.
async fn skip_empty_segments(
    call: &Call,
    asks: &[Ask],
    found: &mut Vec<Found>,
    terms: &Terms,
    max_bytes: usize,
) {
    for _ in 0..EMPTY_READS_MAX {
        let mut again = Vec::new();
        for empty in
            found.extract_if(.., |one| has_only_empty_batches(&one.records) && one.is_cut())
        {
            let ask = asks
                .iter()
                .find(|ask| ask.slot == empty.slot)
                .expect("only what was asked for is found");
            // The first read has checked the epoch.
            let wanted =
                Wanted { fetch_offset: empty.next(), last_fetched_epoch: -1, ..ask.wanted };
            again.push(Ask { wanted, ..*ask });
        }
        if again.is_empty() {
            return;
        }
        read_round(call, &again, found, terms, max_bytes).await;
    }
}

/// Reads all partitions of one owner, and gives others their turn in between. `None` if the broker is stopping.
async fn read_on_owner(call: &Call, id: PartitionId, mut reading: Reading) -> Option<Vec<Found>> {
    let mut turns = Turns::after_each(1);
    loop {
        let work = move |shard: &Rc<Shard>| read_here(shard, reading);
        reading = call.shared().on_owner(call.shard(), id, work).await?;
        if reading.found.len() == reading.asks.len() {
            return Some(reading.found);
        }
        turns.step().await;
    }
}

/// Runs on the owner, until all is read or it is the others' turn. What needs the disk is left to the asker, and so is what
/// is in the bucket. For that half of the answer is kept, and no more: when the bucket does not give it, others are read
/// all the same.
fn read_here(shard: &Rc<Shard>, mut reading: Reading) -> Reading {
    let mut from_files = 0;
    for ask in &reading.asks[reading.found.len()..] {
        let one = read_one(shard, ask, reading.budget, reading.nothing_yet, &reading.reader);
        let taken = match (&one.cold, &one.tiered) {
            (Some(_), _) => reading.budget.min(ask.max_bytes()),
            (None, Some(_)) => reading.for_tiered.min(ask.max_bytes()),
            (None, None) => one.bytes,
        };
        if one.tiered.is_some() {
            reading.for_tiered -= taken;
        }
        if one.from == ReadFrom::PageCache {
            from_files += one.bytes;
        }
        reading.nothing_yet &= one.bytes == 0 && one.cold.is_none();
        reading.budget = reading.budget.saturating_sub(taken);
        reading.found.push(one);
        if from_files >= READ_AT_ONCE {
            break;
        }
    }
    reading
}

fn read_one(
    shard: &Rc<Shard>,
    ask: &Ask,
    budget: usize,
    at_least_one: bool,
    reader: &Reader,
) -> Found {
    let Ask { slot, id, wanted } = ask;
    let partition = match shard.partition(*id) {
        Ok(partition) => partition,
        Err(missing) => return Found::refused(*slot, missing.code()),
    };
    let mut partition = partition.borrow_mut();
    let is_far = reader.rack().is_some() && partition.serves_far_readers();
    let refusal = if is_far { far_refusal } else { refusal };
    if let Some(code) = refusal(shard, &partition, wanted.current_leader_epoch) {
        return Found::refused(*slot, code);
    }
    if let Reader::Replica { id, news, .. } = reader {
        if !partition.settings.place.replicas.contains(id) {
            // It will hear from the metadata that it is none.
            return Found::refused(*slot, ErrorCode::NotLeaderOrFollower);
        }
        // Before anything is read: what comes later is news.
        partition.followers.add(news);
    }
    // An earlier leader may have told later marks, and what consumers were told never goes back (KIP-207 says so of
    // ListOffsets). So they are told none until the followers have asked once, or enough are in sync again. What is
    // known to be committed they read all the same.
    let tells_marks = reader.is_replica() || is_far || partition.knows_watermark();
    let told = |mark: i64| if tells_marks { mark } else { -1 };
    if let Some(nearest) = nearest(shard, &partition, wanted, reader) {
        let (log, last_stable) = (partition.log.state(), partition.log.last_stable_offset());
        return Found {
            high_watermark: told(log.high_watermark()),
            log_start: log.start(),
            last_stable: told(last_stable),
            nearest: Some(nearest),
            ..Found::refused(*slot, ErrorCode::None)
        };
    }
    let max_bytes = budget.min(ask.max_bytes());
    let slowly = match reader {
        Reader::Replica { id, .. } if partition.sends_slowly_to(*id) => {
            Some(shard.shared.throttles.leader.ask(&shard.shared))
        }
        Reader::Replica { .. } | Reader::Consumer { .. } => None,
    };
    let (max_bytes, at_least_one) = match slowly {
        None => (max_bytes, at_least_one),
        Some(Ok(bytes)) => {
            (usize::try_from(bytes).map_or(max_bytes, |it| it.min(max_bytes)), at_least_one)
        }
        Some(Err(_)) => (0, false),
    };
    let outcome =
        partition.read(wanted.fetch_offset, max_bytes, at_least_one, reader.view(), shard.now());
    let end = match reader.view() {
        View::Stable => outcome.last_stable,
        View::Committed | View::All => outcome.visible,
    };
    let mut found = Found {
        high_watermark: told(outcome.high_watermark),
        last_stable: told(outcome.last_stable),
        log_start: outcome.log_start,
        visible: outcome.visible,
        readable: wanted.fetch_offset..end,
        is_first: at_least_one,
        aborted: outcome.aborted,
        slowly: slowly.map(|asked| asked.map(|_| ())),
        counted_as: partition.counted_as,
        ..Found::refused(*slot, ErrorCode::None)
    };
    if is_far && outcome.result.is_ok() && wanted.fetch_offset > outcome.high_watermark {
        // The leader may have told that it is committed; here that is not known yet.
        found.error = number(ErrorCode::OffsetNotAvailable);
        found.passes = true;
        return found;
    }
    // What a follower lacks, it may just not have yet.
    if wanted.last_fetched_epoch >= 0 && !is_far {
        let asked = LeaderEpoch(wanted.last_fetched_epoch);
        found.diverging = match partition.log.end_offset_for_epoch(asked) {
            Some((epoch, end)) if epoch < asked || end < wanted.fetch_offset => Some((epoch, end)),
            None if !reader.is_replica() && asked > partition.settings.place.leader_epoch => {
                return Found::refused(*slot, ErrorCode::OffsetOutOfRange);
            }
            Some(_) | None => None,
        };
        if found.diverging.is_some() {
            return found;
        }
    }
    if let Reader::Replica { id, epoch, .. } = reader
        && outcome.result.is_ok()
    {
        let is_in_sync = partition.is_in_sync(*id);
        // One that has no room asks for no bytes. If it joined, whoever writes would wait for it in vain.
        if is_in_sync || wanted.max_bytes > 0 {
            let may_join = is_in_sync || shard.shared.state().image.is_active(*id);
            partition.fetched_by((*id, *epoch), wanted, may_join, shard.now());
        }
        // What this very request has let move: the follower learns it one round earlier.
        found.high_watermark = partition.log.state().high_watermark();
        let has_all = wanted.fetch_offset == partition.log.state().end();
        found.is_quiet = has_all && partition.is_in_sync(*id);
    }
    match outcome.result {
        Ok(Read::Memory(pieces)) => found.take(&shard.shared, *id, Ok(pieces)),
        Ok(Read::File(file)) => match file.try_now() {
            Err(ReadError::WouldBlock) => found.cold = Some(file),
            read => {
                found.from = ReadFrom::PageCache;
                found.take(&shard.shared, *id, read);
            }
        },
        // A follower begins behind it.
        Ok(Read::Bucket) if reader.is_replica() => {
            found.error = number(ErrorCode::OffsetMovedToTieredStorage);
        }
        Ok(Read::Bucket) => {
            let (from, limit) = (wanted.fetch_offset, i64::MAX);
            let request = ReadRequest { from, limit, max_bytes, at_least_one };
            let wants = max_bytes > 0 || at_least_one;
            found.tiered = partition.settings.tier.filter(|_| wants).map(|tier| (tier, request));
            found.aborted = None;
            // Its turn comes when the bucket gives something.
            found.is_first &= found.tiered.is_none();
        }
        Err(error) => found.take(&shard.shared, *id, Err(error)),
    }
    found
}

/// Has every partition wake `wait` when it grows. A partition that has grown since it was read does at
/// once.
async fn watch(
    call: &Call,
    asks: &[Ask],
    found: &[Found],
    is_replica: bool,
    wait: &Arc<FetchWait>,
) {
    let shards = call.shared().shards();
    let mut seen = vec![-1; asks.last().map_or(0, |ask| ask.slot + 1)];
    for one in found {
        if let Some(seen) = seen.get_mut(one.slot) {
            *seen = one.visible;
        }
    }
    for owner in 0..shards {
        let mine: Vec<(PartitionId, i64)> = asks
            .iter()
            .filter(|ask| ask.id.shard(shards) == owner && seen[ask.slot] != NO_NEWS)
            .map(|ask| (ask.id, seen[ask.slot]))
            .collect();
        let Some((id, _)) = mine.first().copied() else { continue };
        let wait = Arc::clone(wait);
        let work = move |shard: &Rc<Shard>| {
            for (id, seen) in mine {
                let Ok(partition) = shard.partition(id) else {
                    wait.wake();
                    continue;
                };
                let mut partition = partition.borrow_mut();
                let log = partition.log.state();
                let (visible, waiting) = if is_replica {
                    (log.end(), &mut partition.copiers)
                } else {
                    (log.high_watermark(), &mut partition.readers)
                };
                if visible > seen {
                    wait.wake();
                } else {
                    waiting.watch(&wait);
                }
            }
        };
        let _ = call.shared().on_owner(call.shard(), id, work).await;
    }
}

async fn finish(
    call: &Call,
    plan: FetchPlan,
    fresh_id: i32,
    mut found: Vec<Found>,
    terms: &Terms,
) -> FetchResponse {
    found.sort_unstable_by_key(|one| one.slot);
    let outcomes: Vec<(usize, Outcome)> =
        found.iter().map(|one| (one.slot, one.outcome())).collect();
    let keys: Vec<PartitionKey> = plan.partitions.iter().map(|(key, _)| key.clone()).collect();
    let answer = call.shard().sessions.borrow_mut().finish(plan, &outcomes, fresh_id, call.now());
    let answer = match answer {
        Ok(answer) => answer,
        Err(error) => return FetchResponse { error_code: error.code(), ..Default::default() },
    };
    if let Some(news) = terms.reader.news() {
        let quiet = found.iter().filter(|one| one.is_quiet).map(|one| &keys[one.slot]);
        rest(call.shard(), answer.session_id, news, quiet);
    }
    let mut responses: Vec<FetchableTopicResponse> = Vec::new();
    let mut leaders = Leaders::default();
    for (mut one, include) in found.into_iter().zip(answer.include) {
        if !include {
            continue;
        }
        one.count(call.shard().counts(), terms.reader.is_replica());
        if !terms.reader.is_replica() {
            one.records = without_empty_batches(one.records);
        }
        let (topic, index) = &keys[one.slot];
        let (name, id) = match topic {
            TopicKey::Id(id) => (Str::default(), *id),
            TopicKey::Name(name) => (Str::from(&**name), Uuid::ZERO),
        };
        let committed = terms.reader.view() == View::Stable;
        let mut partition = one.describe(call.shared(), *index, committed).await;
        if call.version >= HINTS_SINCE
            && let Some(hint) = leaders.hint(call, (&name, id, *index), partition.error_code)
        {
            partition.current_leader.leader_id = hint.leader;
            partition.current_leader.leader_epoch = hint.epoch;
        }
        push(&mut responses, name, id, partition);
    }
    let node_endpoints = leaders.endpoints().map(|(node_id, host, port)| NodeEndpoint {
        node_id,
        host,
        port,
        ..Default::default()
    });
    let node_endpoints = node_endpoints.collect();
    FetchResponse { session_id: answer.session_id, responses, node_endpoints, ..Default::default() }
}

/// Those of a follower's partitions that have nothing more to tell are not looked at until they have.
fn rest<'a>(
    shard: &Shard,
    session_id: i32,
    news: &Arc<News>,
    quiet: impl Iterator<Item = &'a PartitionKey>,
) {
    if session_id == 0 {
        return;
    }
    let mut sessions = shard.sessions.borrow_mut();
    let mut all = shard.news.borrow_mut();
    if !all.contains_key(&session_id) {
        // A new one is when those that have ended are dropped.
        all.retain(|id, _| sessions.contains(*id));
        all.insert(session_id, Arc::clone(news));
    }
    quiet.for_each(|key| sessions.quiet(session_id, key));
}

fn push(
    responses: &mut Vec<FetchableTopicResponse>,
    topic: Str,
    topic_id: TopicId,
    partition: PartitionData,
) {
    match responses.last_mut() {
        Some(last) if last.topic == topic && last.topic_id == topic_id => {
            last.partitions.push(partition);
        }
        _ => responses.push(FetchableTopicResponse {
            topic,
            topic_id,
            partitions: vec![partition],
            ..Default::default()
        }),
    }
}
