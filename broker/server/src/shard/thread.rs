//! A shard's thread: it serves connections at once, loads its logs when the metadata is known, and closes them
//! at shutdown.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::metadata::State;
use broker_base::net::{ConnectionQuotas, until_true};
use storage::Checkpoint;
use tokio::sync::oneshot;
use world::tasks::{ShardHandle, ShardMain};

use super::inbox::Inbox;
use super::{Shard, ShardBuilder, tasks};

/// How often a shard frees the request buffers that it keeps for reuse.
const BUFFER_RELEASE_INTERVAL: Duration = Duration::from_secs(2);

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
            let supervisor = builder.logs.node.supervisor.clone();
            let shard = run_shard(index, builder, connections, inbox, loading, checkpoints_tx);
            Box::pin(supervisor.run_essential("shard", Box::pin(shard)))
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
    let supervisor = &shard.replicas.node.supervisor;
    supervisor.spawn_periodic(
        "frame-buffers",
        BUFFER_RELEASE_INTERVAL,
        Rc::clone(&shard),
        async |shard| {
            shard.frame_buffers.borrow_mut().clear();
        },
    );
    let loading = Rc::clone(&shard);
    supervisor.spawn_essential("load-logs", async move {
        // The sender is dropped if startup fails.
        if let Ok(state) = state_rx.await {
            loading.replicas.load(&state).await;
            tasks::spawn(&loading, &controller, state);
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
