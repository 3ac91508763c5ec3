//! A shard's thread: it serves connections at once, loads its logs when the metadata is known, and closes them
//! at shutdown.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use storage::Checkpoint;
use tokio::sync::oneshot;
use world::tasks::{ShardHandle, ShardMain, spawn_local};

use super::inbox::Inbox;
use super::{Shard, ShardBuilder};
use crate::controller::ActiveController;
use crate::controller_client::ControllerChannel;
use crate::log_manager::strays;
use crate::metadata::State;
use crate::net::{ConnectionQuotas, until_true};
use crate::{mirror, replication, share, tier};

/// The running shards, each with its thread handle and a receiver for its final checkpoints.
pub(crate) type RunningShards = Vec<(ShardHandle, oneshot::Receiver<Vec<Checkpoint>>)>;

/// A shard that serves connections but has not opened its logs yet.
pub(crate) struct PendingShard {
    state_tx: oneshot::Sender<Arc<State>>,
    loaded: oneshot::Receiver<()>,
}

/// Starts all shards of a broker.
pub(crate) fn start_shards(
    builder: &ShardBuilder,
    inboxes: Vec<Inbox>,
    connections: &Arc<ConnectionQuotas>,
) -> (RunningShards, Vec<PendingShard>) {
    let node = &builder.logs.node;
    let (mut mains, mut checkpoints, mut pending) = (Vec::new(), Vec::new(), Vec::new());
    for (index, inbox) in inboxes.into_iter().enumerate() {
        let (state_tx, state_rx) = oneshot::channel();
        let (loaded_tx, loaded) = oneshot::channel();
        let (checkpoints_tx, checkpoints_rx) = oneshot::channel();
        let (builder, connections) = (builder.clone(), Arc::clone(connections));
        let main: ShardMain = Box::new(move || {
            let loading = (state_rx, loaded_tx);
            let essential = builder.logs.node.lifecycle.essential.clone();
            let shard = run_shard(index, builder, connections, inbox, loading, checkpoints_tx);
            Box::pin(essential.run(Box::pin(shard)))
        });
        mains.push(main);
        checkpoints.push(checkpoints_rx);
        pending.push(PendingShard { state_tx, loaded });
    }
    let tasks = &node.world.tasks;
    let handles = if node.state().settings.broker.shards_share_thread {
        tasks.start_shard_group("shard", mains)
    } else {
        let start = |(index, main)| tasks.start_shard(format!("shard-{index}"), main);
        mains.into_iter().enumerate().map(start).collect()
    };
    (handles.into_iter().zip(checkpoints).collect(), pending)
}

/// Has every shard load its logs. Returns `None` if a shard has exited.
pub(crate) async fn load_shards(state: &Arc<State>, pending: Vec<PendingShard>) -> Option<()> {
    let mut loading = Vec::new();
    for PendingShard { state_tx, loaded } in pending {
        state_tx.send(Arc::clone(state)).ok()?;
        loading.push(loaded);
    }
    for loaded in loading {
        loaded.await.ok()?;
    }
    Some(())
}

/// Runs a shard until the broker is stopped or killed.
async fn run_shard(
    index: usize,
    builder: ShardBuilder,
    connections: Arc<ConnectionQuotas>,
    inbox: Inbox,
    loading: (oneshot::Receiver<Arc<State>>, oneshot::Sender<()>),
    checkpoints_tx: oneshot::Sender<Vec<Checkpoint>>,
) {
    let mut killed = builder.logs.node.lifecycle.killed();
    tokio::select! {
        biased;
        () = until_true(&mut killed) => {}
        () = shard_main(index, builder, connections, inbox, loading, checkpoints_tx) => {}
    }
}

async fn shard_main(
    index: usize,
    builder: ShardBuilder,
    connections: Arc<ConnectionQuotas>,
    mut inbox: Inbox,
    (state_rx, loaded): (oneshot::Receiver<Arc<State>>, oneshot::Sender<()>),
    checkpoints_tx: oneshot::Sender<Vec<Checkpoint>>,
) {
    let controller = Arc::clone(&builder.controller);
    let shard = builder.build(index);
    spawn_local(release_frame_buffers(Rc::clone(&shard)));
    let loading = Rc::clone(&shard);
    spawn_local(async move {
        // The sender is dropped if startup fails.
        if let Ok(state) = state_rx.await {
            load_shard(&loading, &controller, state).await;
            let _ = loaded.send(());
        }
    });
    let mut stopping = shard.replicas.node.lifecycle.stopping();
    loop {
        tokio::select! {
            biased;
            job = inbox.recv() => match job {
                Some(job) => job.run(&shard),
                None => break,
            },
            () = until_true(&mut stopping) => break,
        }
    }
    drain(&shard, &connections, &mut inbox).await;
    shard.mirrors.close();
    shard.share.close();
    shard.groups.close();
    shard.transactions.coordinator.close();
    shard.replication.close();
    let _ = checkpoints_tx.send(shard.replicas.close().await);
}

/// Opens the shard's logs and starts its background tasks.
async fn load_shard(shard: &Rc<Shard>, controller: &Arc<ActiveController>, state: Arc<State>) {
    let replicas = &shard.replicas;
    replicas.load(&state).await;
    let essential = &replicas.node.lifecycle.essential;
    essential.spawn(Rc::clone(replicas).run_writer());
    essential.spawn(Rc::clone(replicas).run_periodic_flush());
    essential.spawn(Rc::clone(replicas).run_journal_syncs());
    essential.spawn(Rc::clone(replicas).run_writeback());
    essential.spawn(Rc::clone(replicas).run_housekeeping());
    essential.spawn(Rc::clone(replicas).checkpoint_by_bytes());
    essential.spawn(Rc::clone(replicas).expire_read_caches());
    essential.spawn(Rc::clone(replicas).run_log_cleaner());
    spawn_local(Rc::clone(replicas).verify_logs());
    essential.spawn(replication::run_isr_updates(
        Rc::clone(replicas),
        ControllerChannel::new(controller),
    ));
    spawn_local(replication::replace_corrupt_replicas(
        Rc::clone(replicas),
        ControllerChannel::new(controller),
    ));
    essential.spawn(tier::run_remote_tasks(Rc::clone(&shard.remote_log)));
    spawn_local(tier::scrub(Rc::clone(&shard.remote_log)));
    spawn_local(share::load_unattended(Rc::clone(&shard.share)));
    essential.spawn(Rc::clone(replicas).apply_metadata(state));
    shard.mirrors.start();
    if replicas.index == replicas.router.len() - 1 {
        // On the control thread, TLS handshakes with the sources would delay heartbeats.
        spawn_local(mirror::supervise(Arc::clone(controller), Arc::clone(&shard.mirrors.shared)));
    }
    if replicas.index == 0 {
        spawn_local(tier::pace(Arc::clone(&shard.remote_log.tiers), Arc::clone(&replicas.logs)));
        if shard.remote_log.tiers.is_enabled() {
            spawn_local(tier::request_repairs(Rc::clone(&shard.remote_log)));
            spawn_local(crate::staging::run(
                Rc::clone(replicas),
                Arc::clone(&shard.remote_log.tiers),
            ));
        }
        essential.spawn(tier::reclaim_space(
            Rc::clone(replicas),
            Arc::clone(&shard.remote_log.tiers),
            Rc::clone(&shard.channel),
        ));
        spawn_local(strays::run_cleanup(Arc::clone(&replicas.logs)));
    }
}

async fn release_frame_buffers(shard: Rc<Shard>) {
    const INTERVAL: Duration = Duration::from_secs(2);
    loop {
        shard.replicas.node.world.clock.sleep(INTERVAL).await;
        shard.frame_buffers.borrow_mut().clear();
    }
}

/// Waits for running requests to complete, up to the shutdown timeout.
async fn drain(shard: &Rc<Shard>, connections: &ConnectionQuotas, inbox: &mut Inbox) {
    const POLL_INTERVAL: Duration = Duration::from_millis(10);
    const FOLLOWER_WAIT: Duration = Duration::from_millis(500);
    let clock = &shard.replicas.node.world.clock;
    let timeout_ms = shard.replicas.node.state().settings.broker.shutdown_timeout_ms;
    let deadline = clock.tick() + Duration::from_millis(timeout_ms.unsigned_abs());
    let mut give_up_at = clock.tick() + FOLLOWER_WAIT;
    while connections.open() > 0 && clock.tick() < deadline {
        if clock.tick() >= give_up_at {
            give_up_at = clock.tick() + FOLLOWER_WAIT;
            for partition in shard.replicas.open_partitions() {
                partition.borrow_mut().give_up_on_followers();
            }
        }
        if let Some(job) = clock.timeout(POLL_INTERVAL, inbox.recv()).await.flatten() {
            job.run(shard);
        }
    }
}
