//! Classic group clients: members that join, consume, commit and leave, and an observer that
//! fetches the committed offsets.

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

/// The maximum lifetime of a member, in milliseconds.
const MAX_MEMBER_LIFETIME_MS: u64 = 30_000;
/// Kafka's default minimum (`group.min.session.timeout.ms`).
const SESSION_TIMEOUT: Duration = Duration::from_secs(6);

/// Runs a succession of members in each group.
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

/// Runs one member for a random lifetime.
async fn run_member(world: &World, ctx: &ClientContext, group: &str) {
    let cluster = ctx.cluster(world, Duration::ZERO);
    let options = GroupOptions {
        session_timeout: SESSION_TIMEOUT,
        rebalance_timeout: SESSION_TIMEOUT,
        heartbeat_interval: Duration::from_secs(1),
        // Commits are sent explicitly and only once, so that the history records the outcome of
        // each.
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
    // Half of the members leave gracefully; the others just disappear.
    if draw(world, "goodbye", 2) == 0 {
        // The next member rereads any uncommitted records.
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
            // The outcome is unknown: the commit may have taken effect, or may still do so.
            Err(_) => {}
        }
    }
}

/// Whether an error guarantees that the commit had no effect.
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

/// Fetches the committed offsets of all groups repeatedly.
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

/// Fetches a group's committed offsets once, and records them.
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
