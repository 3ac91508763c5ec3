//! The queue workload, which tests share groups (KIP-932). Workers are share consumers, and jobs
//! are the records that they consume. Workers accept, release, reject and renew jobs, and sometimes
//! stall or disconnect. The seed selects the queue's waits, and whether it is paused and trimmed.

use std::rc::Rc;
use std::time::Duration;

use bytes::Buf;
use client::admin::{ConfigResource, JobCounts, OffsetSpec};
use client::share::{Ack, ShareConsumer, ShareOptions};
use client::{
    Admin, ConsumedRecord, Consumer, ConsumerOptions, Error, Isolation, Producer, ProducerOptions,
    ProducerRecord, TopicPartition,
};
use engine::metadata::CONSUMER_OFFSETS;
use wire::ErrorCode;
use world::World;
use world::simulated::Simulation;

use super::{ClientContext, ORDERS, RETRY_BACKOFF, draw, draw_millis, moves, partition};
use crate::checks::queues::{DELIVERY_LIMIT, Job, JobEvent, QueueEnd};
use crate::history::Event;

/// Broker settings of this workload.
pub(super) const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "1"),
    ("log.cleaner.backoff.ms", "8000"),
    ("group.share.min.record.lock.duration.ms", "2000"),
    ("group.share.record.lock.duration.ms", "2000"),
    ("group.share.partition.max.record.locks", "100"),
    ("group.share.min.heartbeat.interval.ms", "2000"),
    ("group.share.heartbeat.interval.ms", "2000"),
    ("group.share.min.session.timeout.ms", "6000"),
    ("group.share.session.timeout.ms", "6000"),
];
const GROUP: &str = "workers";
const DEAD_LETTERS: &str = "dlq.workers";
const PARTITIONS: i32 = 2;
const PAUSED: &str = "klamm.share.paused";
const BACKOFF_MAX_MS: i64 = 5000;
/// The audit gives up after this many polls in a row that change nothing. They outlast any wait.
const IDLE_POLLS_MAX: u32 = 40;

/// The features that a seed uses.
#[derive(Clone, Copy)]
pub(super) struct Variant {
    backoff_ms: i64,
    delay_ms: i64,
    pub(super) has_append_time: bool,
    discards: bool,
    is_disturbed: bool,
}

impl Variant {
    pub(super) fn of(seed: u64) -> Self {
        Self {
            backoff_ms: if seed.is_multiple_of(7) { 0 } else { 3000 },
            delay_ms: if seed.is_multiple_of(3) { 0 } else { 2500 },
            has_append_time: seed % 3 == 1,
            discards: seed % 11 >= 9,
            is_disturbed: seed % 5 >= 3,
        }
    }

    fn backoff_after(self, count: i16) -> i64 {
        BACKOFF_MAX_MS.min(self.backoff_ms << (count - 1))
    }
}

/// Starts the clients.
pub(super) fn start(simulation: &Simulation, ctx: &Rc<ClientContext>) {
    let host = |name| simulation.add_host(name);
    simulation.start(host("admin"), |world| Box::pin(administer(world, Rc::clone(ctx))));
    simulation.start(host("producer"), |world| Box::pin(produce(world, Rc::clone(ctx))));
    if Variant::of(ctx.seed).is_disturbed {
        simulation.start(host("disturber"), |world| Box::pin(disturb(world, Rc::clone(ctx))));
    }
    for name in ["worker-1", "worker-2", "worker-3"] {
        simulation.start(host(name), |world| Box::pin(run_workers(world, Rc::clone(ctx))));
    }
}

/// Configures the group before its topic exists, then keeps reassigning all partitions.
async fn administer(world: World, ctx: Rc<ClientContext>) {
    let admin = Admin::new(ctx.cluster(&world, Duration::ZERO));
    while set_up(&admin, &ctx).await.is_err() {
        world.clock.sleep(RETRY_BACKOFF).await;
    }
    if ctx.brokers > 1 {
        let all = [(ORDERS, 0), (ORDERS, 1), (DEAD_LETTERS, 0), (CONSUMER_OFFSETS, 0)];
        moves::reassign_randomly_among(
            world,
            ctx,
            all.map(|(topic, index)| partition(topic, index)).into(),
        )
        .await;
    }
}

/// Pauses and resumes the queue, and deletes unfinished jobs. Each request may fail.
async fn disturb(world: World, ctx: Rc<ClientContext>) {
    let admin = Admin::new(ctx.cluster(&world, Duration::ZERO));
    loop {
        world.clock.sleep(draw_millis(&world, "pace", 8000)).await;
        let changes = [(PAUSED.to_owned(), Some((draw(&world, "pause", 4) == 0).to_string()))];
        let _ =
            admin.alter_configs(&ConfigResource::Group(GROUP.into()), &changes.into(), false).await;
        if let Ok(offsets) = admin.share_jobs(GROUP).await
            && let Some((partition, offset)) = offsets.into_iter().find(|(it, _)| it.partition == 0)
        {
            let end = offset.start + draw(&world, "trim", 20) as i64;
            let first_kept = Job { partition: partition.partition, offset: end, number: 0 };
            ctx.record(Event::Job(first_kept, JobEvent::Trimming));
            let _ = admin.delete_records(&[(partition, end)].into()).await;
        }
    }
}

async fn set_up(admin: &Admin, ctx: &ClientContext) -> Result<(), Error> {
    let variant = Variant::of(ctx.seed);
    let settings = [
        (PAUSED, "false"),
        ("klamm.share.retry.backoff.ms", &variant.backoff_ms.to_string()),
        ("klamm.share.retry.backoff.max.ms", &BACKOFF_MAX_MS.to_string()),
        ("klamm.share.delivery.delay.ms", &variant.delay_ms.to_string()),
        ("share.auto.offset.reset", "earliest"),
        ("share.delivery.count.limit", &DELIVERY_LIMIT.to_string()),
        ("errors.deadletterqueue.topic.name", if variant.discards { "" } else { DEAD_LETTERS }),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ];
    let changes = settings.map(|(key, value)| (key.to_owned(), Some(value.to_owned())));
    admin.alter_configs(&ConfigResource::Group(GROUP.into()), &changes.into(), false).await?;
    let mut dead_letters = ctx.topic(DEAD_LETTERS, 1);
    dead_letters.configs.insert("errors.deadletterqueue.group.enable".into(), "true".into());
    let mut jobs = ctx.topic(ORDERS, PARTITIONS);
    if variant.has_append_time {
        jobs.configs.insert("message.timestamp.type".into(), "LogAppendTime".into());
    }
    for topic in [jobs, dead_letters] {
        match admin.create_topic(&topic, false).await {
            Err(error) if error.code() != Some(ErrorCode::TopicAlreadyExists) => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

async fn produce(world: World, ctx: Rc<ClientContext>) {
    let options =
        ProducerOptions { delivery_timeout: Duration::from_secs(4), ..Default::default() };
    let producer = Producer::new(ctx.cluster(&world, Duration::ZERO), options);
    for partition in (0..PARTITIONS).cycle() {
        world.clock.sleep(draw_millis(&world, "pace", 2400)).await;
        let due_ms = world.clock.wall_ms() + Variant::of(ctx.seed).delay_ms;
        let mut sent = Vec::new();
        for number in (0..=draw(&world, "jobs", 40)).map(|_| ctx.next_producer()) {
            let value = Some(number.to_be_bytes().to_vec().into());
            let record = ProducerRecord {
                topic: ORDERS.into(),
                partition: Some(partition),
                value,
                ..Default::default()
            };
            let Ok(delivery) = producer.send(record).await else { break };
            sent.push((number, delivery));
        }
        for (number, delivery) in sent {
            if let Some(offset) = delivery.wait().await.ok().and_then(|it| it.offset) {
                let job = Job { partition, offset, number };
                ctx.record(Event::Job(job, JobEvent::Produced));
                ctx.record(Event::Job(job, JobEvent::Delayed(due_ms)));
            }
        }
    }
}

fn job(record: &ConsumedRecord) -> Job {
    // The dead letter of a deleted job has no value.
    let number = record.value.clone().map_or(u32::MAX, |mut it| it.get_u32());
    Job { partition: record.partition, offset: record.offset, number }
}

struct Worker<'a> {
    world: &'a World,
    ctx: &'a ClientContext,
    member: ShareConsumer,
    /// Events to record once the queued acknowledgements are confirmed.
    unconfirmed: Vec<Event>,
}

impl<'a> Worker<'a> {
    fn new(world: &'a World, ctx: &'a ClientContext) -> Self {
        let options = ShareOptions {
            max_wait: Duration::from_secs(2),
            ..ShareOptions::new(GROUP, vec![ORDERS.into()])
        };
        let member = ShareConsumer::new(ctx.cluster(world, Duration::ZERO), options);
        Self { world, ctx, member, unconfirmed: Vec::new() }
    }

    /// Polls once, and sends the acknowledgements either immediately or with the next poll. With
    /// `is_reliable`, the worker accepts every job without delay.
    async fn step(&mut self, is_reliable: bool) {
        let (world, polled_at) = (self.world, self.ctx.history.borrow().now());
        let polled = self.member.poll().await;
        let at_ms = world.clock.wall_ms();
        self.confirm(polled.as_ref().is_ok_and(|it| it.ack_error.is_none()));
        let Ok(polled) = polled else { return world.clock.sleep(5 * RETRY_BACKOFF).await };
        let draw_below =
            |stream, bound| if is_reliable { u64::MAX } else { draw(world, stream, bound) };
        for delivery in &polled.deliveries {
            let jobs = self.member.records(delivery).expect("the batches are intact");
            for (record, count) in &jobs {
                self.ctx.record(Event::Job(
                    job(record),
                    JobEvent::Delivered { polled_at, count: *count, at_ms },
                ));
            }
            if !is_reliable {
                world
                    .clock
                    .sleep(draw_millis(
                        world,
                        "work",
                        if draw_below("stall", 8) == 0 { 3000 } else { 600 },
                    ))
                    .await;
            }
            for (job, count) in jobs.iter().map(|(record, count)| (job(record), *count)) {
                let ack = match draw_below("outcome", 40) {
                    // Cases 0 and 1 never complete the job, so its acquisition lock expires.
                    0 => continue,
                    1 => Ack::Renew,
                    2 | 3 => {
                        let due_ms =
                            world.clock.wall_ms() + Variant::of(self.ctx.seed).backoff_after(count);
                        self.unconfirmed.push(Event::Job(job, JobEvent::Released(due_ms)));
                        Ack::Release
                    }
                    4 => {
                        self.unconfirmed.push(Event::Job(job, JobEvent::Rejected));
                        Ack::Reject
                    }
                    _ => {
                        self.ctx.record(Event::Job(job, JobEvent::Accepting));
                        self.unconfirmed.push(Event::Job(job, JobEvent::Accepted));
                        Ack::Accept
                    }
                };
                self.member.acknowledge(delivery, job.offset..=job.offset, ack);
            }
        }
        if draw_below("piggyback", 2) != 0 {
            let result = self.member.commit().await;
            self.confirm(result.is_ok());
        }
    }

    /// Records the unconfirmed events if the broker confirmed the acknowledgements, and discards
    /// them otherwise.
    fn confirm(&mut self, is_confirmed: bool) {
        self.unconfirmed
            .drain(..)
            .filter(|_| is_confirmed)
            .for_each(|event| self.ctx.record(event));
    }
}

async fn run_workers(world: World, ctx: Rc<ClientContext>) {
    loop {
        let mut worker = Worker::new(&world, &ctx);
        worker.member.options.strict_max_records = draw(&world, "mode", 2) == 0;
        worker.member.options.max_records = 5 + draw(&world, "max-records", 30) as i32;
        while draw(&world, "lifetime", 25) != 0 {
            worker.step(false).await;
        }
        match draw(&world, "crash", 4) {
            0 => _ = worker.member.close().await,
            1 => _ = worker.member.give_back().await,
            _ => {}
        }
    }
}

/// Consumes all remaining jobs, then reads the dead-letter topic.
pub(super) async fn audit(world: World, ctx: Rc<ClientContext>) {
    let admin = Admin::new(ctx.cluster(&world, Duration::from_secs(60)));
    // Faults may have delayed the setup until the end.
    while set_up(&admin, &ctx).await.is_err() {
        world.clock.sleep(RETRY_BACKOFF).await;
    }
    let mut worker = Worker::new(&world, &ctx);
    let mut previous = Vec::new();
    let mut idle_polls = 0;
    loop {
        worker.step(true).await;
        let Ok(before) = log_ends(&admin).await else { continue };
        let Ok(offsets) = admin.share_jobs(GROUP).await else { continue };
        let jobs: Vec<_> = offsets.values().filter_map(|it| it.jobs).collect();
        if jobs.iter().any(|it| it.paused > 0) {
            // The last request to pause can arrive late.
            let _ = set_up(&admin, &ctx).await;
        }
        idle_polls = if jobs == previous { idle_polls + 1 } else { 0 };
        let is_over = offsets.values().all(|it| it.lag == Some(0)) || idle_polls >= IDLE_POLLS_MAX;
        if jobs.len() == PARTITIONS as usize
            && is_over
            // An unacknowledged write can still become visible.
            && log_ends(&admin).await.is_ok_and(|after| after == before)
            && record_end(&admin, &ctx, &jobs, &before).await.is_ok()
        {
            return;
        }
        previous = jobs;
    }
}

async fn log_ends(admin: &Admin) -> Result<Vec<i64>, Error> {
    let all = (0..PARTITIONS).map(|index| TopicPartition::new(ORDERS, index)).collect();
    Ok(admin
        .offsets_or_end(OffsetSpec::Latest, &all, Isolation::Uncommitted)
        .await?
        .into_values()
        .collect())
}

async fn record_end(
    admin: &Admin,
    ctx: &ClientContext,
    jobs: &[JobCounts],
    ends: &[i64],
) -> Result<(), Error> {
    read_dead_letters(admin, ctx).await?;
    for (partition, (jobs, end)) in (0..).zip(jobs.iter().zip(ends)) {
        ctx.record(Event::QueueEnd(Box::new(QueueEnd {
            partition,
            log_end: *end,
            discards: Variant::of(ctx.seed).discards,
            jobs: *jobs,
        })));
    }
    Ok(())
}

async fn read_dead_letters(admin: &Admin, ctx: &ClientContext) -> Result<(), Error> {
    let source = TopicPartition::new(DEAD_LETTERS, 0);
    let ends = admin
        .offsets_or_end(OffsetSpec::Latest, &[source.clone()].into(), Isolation::Committed)
        .await?;
    let mut consumer = Consumer::new(admin.cluster().clone(), ConsumerOptions::default());
    consumer.seek(source.clone(), 0);
    while consumer.positions().get(&source) < ends.get(&source) {
        for letter in consumer.poll().await? {
            let header = |name: &str| {
                let (_, value) = letter.headers.iter().find(|(key, _)| key == name)?;
                str::from_utf8(value.as_ref()?).ok()?.parse::<i32>().ok()
            };
            let [partition, offset] = ["__dlq.errors.partition", "__dlq.errors.offset"]
                .map(|it| header(it).expect("a dead letter has its source headers"));
            ctx.record(Event::Job(
                Job { partition, offset: offset.into(), ..job(&letter) },
                JobEvent::DeadLetter,
            ));
        }
    }
    Ok(())
}
