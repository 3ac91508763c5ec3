//! Groups: members that come, read, commit and go, and an observer who asks for positions.

use std::rc::Rc;
use std::time::Duration;

use client::admin::OffsetSpec;
use client::{Admin, Error, GroupConsumer, GroupOptions};
use wire::ErrorCode;
use world::World;
use world::tasks::spawn_local;

use super::{
    ClientContext, GROUPS, ORDERS, RETRY_BACKOFF, draw, draw_millis, partition, partitions, read,
    topic_partition,
};
use crate::history::{CommitId, Event};

/// The longest life of a member, milliseconds.
const MAX_MEMBER_LIFETIME_MS: u64 = 30_000;
/// Kafka's smallest by default (`group.min.session.timeout.ms`).
const SESSION_TIMEOUT: Duration = Duration::from_secs(6);

/// One member of each group after the other.
pub(super) async fn run_members(world: World, ctx: Rc<ClientContext>) {
    for group in GROUPS {
        let (world, ctx) = (world.clone(), Rc::clone(&ctx));
        spawn_local(async move {
            loop {
                run_member(&world, &ctx, group).await;
                world.clock.sleep(draw_millis(&world, "absence", 3000)).await;
            }
        });
    }
}

/// The life of a member.
async fn run_member(world: &World, ctx: &ClientContext, group: &str) {
    let cluster = ctx.cluster(world, Duration::ZERO);
    let options = GroupOptions {
        session_timeout: SESSION_TIMEOUT,
        rebalance_timeout: SESSION_TIMEOUT,
        heartbeat_interval: Duration::from_secs(1),
        // Commits are asked for below, each once, so that the history tells what became of them.
        commit_interval: None,
        start: OffsetSpec::Earliest,
        ..GroupOptions::new(group, vec![ORDERS.to_owned()])
    };
    let mut member = GroupConsumer::new(cluster.clone(), options, read::options());
    let deadline = world.clock.tick() + draw_millis(world, "life", MAX_MEMBER_LIFETIME_MS);
    let mut recorded_membership = None;
    while world.clock.tick() < deadline {
        let polled = member.poll().await;
        if let Err(error) = &polled {
            ctx.record_corruption(error);
            cluster.invalidate_cache();
            world.clock.sleep(RETRY_BACKOFF).await;
        }
        let (generation, id) = member.membership();
        if recorded_membership.as_ref() != Some(&(generation, id.clone()))
            && !member.positions().is_empty()
        {
            recorded_membership = Some((generation, id.clone()));
            let partitions =
                member.positions().into_keys().map(|p| partition(&p.topic, p.partition)).collect();
            let (group, member) = (group.to_owned(), id);
            ctx.record(Event::Assigned { group, generation, member, partitions });
        }
        ctx.record_reads(&polled.unwrap_or_default());
        if draw(world, "commit", 3) == 0 {
            commit(ctx, &mut member, group).await;
        }
    }
    // Some say goodbye, others are just gone.
    if draw(world, "goodbye", 2) == 0 {
        // What it does not commit, its successor reads again.
        let _ = member.leave().await;
    }
}

async fn commit(ctx: &ClientContext, member: &mut GroupConsumer, group: &str) {
    let mut commits: Vec<CommitId> = Vec::new();
    for (position, offset) in member.uncommitted() {
        let commit = ctx.next_commit();
        let (group, partition) = (group.to_owned(), partition(&position.topic, position.partition));
        ctx.record(Event::CommitRequested { commit, group, partition, offset });
        commits.push(commit);
    }
    let outcome = member.commit().await;
    for commit in commits {
        match &outcome {
            Ok(()) => ctx.record(Event::CommitAcked { commit }),
            Err(error) if is_rejection(error) => ctx.record(Event::CommitRejected { commit }),
            // It may have been kept, or may be kept yet.
            Err(_) => {}
        }
    }
}

/// Whether an error says that nothing was kept.
fn is_rejection(error: &Error) -> bool {
    error.code().is_some_and(|code| {
        matches!(
            code,
            ErrorCode::IllegalGeneration
                | ErrorCode::UnknownMemberId
                | ErrorCode::RebalanceInProgress
                | ErrorCode::CoordinatorLoadInProgress
        )
    })
}

/// Asks for the positions of all groups, again and again.
pub(super) async fn poll_offsets(world: World, ctx: Rc<ClientContext>) {
    let admin = Admin::new(ctx.cluster(&world, Duration::ZERO));
    loop {
        world.clock.sleep(draw_millis(&world, "glance", 2000)).await;
        for group in GROUPS {
            if fetch_offsets(&admin, &ctx, group).await.is_err() {
                admin.cluster().invalidate_cache();
            }
        }
    }
}

/// Asks for the positions of a group once, and records them.
pub(super) async fn fetch_offsets(
    admin: &Admin,
    ctx: &ClientContext,
    group: &str,
) -> Result<(), Error> {
    let requested_at = ctx.history.borrow().now();
    let offsets = admin.fetch_offsets(group).await?;
    for partition in partitions(ORDERS) {
        let offset = offsets.get(&topic_partition(&partition)).map(|committed| committed.offset);
        let group = group.to_owned();
        ctx.record(Event::OffsetFetched { group, partition, requested_at, offset });
    }
    Ok(())
}
