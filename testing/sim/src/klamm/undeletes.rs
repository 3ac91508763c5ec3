//! Deletes the topics of the transaction workload while it runs, and brings them back. Its properties must hold as if
//! the topics had only been unavailable.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use client::{Admin, Error};
use world::World;
use world::simulated::Simulation;

use super::{ClientContext, ORDERS, RETRY_BACKOFF, VIEWS, draw, draw_millis, transactions};
use crate::history::Event;
use crate::txn_history::all_workers_commit;

pub(super) const RETENTION: (&str, &str) = ("klamm.deleted.topic.retention.ms", "86400000");
/// The suffix of a topic that has returned under another name.
const ASIDE: &str = "-aside";
/// A topic that only has the name of an output is recognized by its partition count.
const SUCCESSOR_PARTITIONS: u8 = 3;

/// Starts the clients.
pub(super) fn start(simulation: &Simulation, ctx: &Rc<ClientContext>) {
    transactions::start(simulation, ctx);
    simulation.start(simulation.add_host("deleter"), |world| Box::pin(run(world, Rc::clone(ctx))));
}

async fn run(world: World, ctx: Rc<ClientContext>) {
    // From here on, a worker can tell a hidden offset from one that it has never committed.
    while !all_workers_commit(ctx.history.borrow().events().map(|(_, event)| event)) {
        world.clock.sleep(5 * RETRY_BACKOFF).await;
    }
    ctx.may_hide_offsets.set(true);
    let admin = Admin::new(ctx.cluster(&world, Duration::from_secs(2)));
    loop {
        let is_healed = ctx.history.borrow().events().any(|(_, event)| *event == Event::Healed);
        if !is_healed {
            // A request that fails may still take effect, so the topics are restored in any case.
            let _ = disturb(&world, &ctx, &admin).await;
        }
        restore(&world, &admin).await;
        world.clock.sleep(draw_millis(&world, "pace", 12_000)).await;
    }
}

async fn disturb(world: &World, ctx: &ClientContext, admin: &Admin) -> Result<(), Error> {
    let name = if draw(world, "topic", 2) == 0 { ORDERS } else { VIEWS };
    let pause = || {
        world.clock.sleep(draw_millis(
            world,
            "hidden",
            if draw(world, "brief", 2) == 0 { 100 } else { 4000 },
        ))
    };
    let Some(topic) = admin.topics(None).await?.topics.remove(name) else { return Ok(()) };
    admin.delete_topic_by_id(topic.id).await?;
    // The successor gets transaction markers, but takes no records. One of `orders` would take the workers' offsets.
    if name == VIEWS && draw(world, "successor", 3) > 0 {
        let mut successor = ctx.topic(name, SUCCESSOR_PARTITIONS.into());
        successor.configs.insert("max.message.bytes".to_owned(), "100".to_owned());
        admin.create_topic(&successor, false).await?;
    }
    pause().await;
    if draw(world, "aside", 3) == 0 {
        admin.undelete_topic(topic.id, &format!("{name}{ASIDE}"), false, &BTreeMap::new()).await?;
        pause().await;
    }
    Ok(())
}

/// Gives the outputs their names back, and purges their successors.
async fn restore(world: &World, admin: &Admin) {
    while !try_restore(admin).await.unwrap_or(false) {
        world.clock.sleep(RETRY_BACKOFF).await;
    }
}

/// Returns whether nothing was left to do.
async fn try_restore(admin: &Admin) -> Result<bool, Error> {
    let live = admin.topics(None).await?.topics;
    for name in live.keys().filter(|it| it.ends_with(ASIDE)) {
        admin.delete_topic(name).await?;
    }
    let deleted = admin.deleted_topics().await?.topics;
    for topic in &deleted {
        if topic.partitions == i32::from(SUCCESSOR_PARTITIONS) {
            admin.purge_topic(topic).await?;
        } else {
            admin
                .undelete_topic(
                    topic.topic_id,
                    topic.name.trim_end_matches(ASIDE),
                    true,
                    &BTreeMap::new(),
                )
                .await?;
        }
    }
    let is_back = |name: &str| {
        live.get(name).is_some_and(|it| it.partitions.len() != usize::from(SUCCESSOR_PARTITIONS))
    };
    Ok(deleted.is_empty() && is_back(ORDERS) && is_back(VIEWS))
}

/// Restores the outputs, and reads them.
pub(super) async fn audit(world: World, ctx: Rc<ClientContext>) {
    world.clock.sleep(Duration::from_secs(1)).await;
    restore(&world, &Admin::new(ctx.cluster(&world, Duration::from_secs(2)))).await;
    transactions::audit(world, ctx).await;
}
