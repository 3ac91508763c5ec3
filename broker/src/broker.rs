//! The assembly: the only file that knows all rooms.
//!
//! Start: take the data directory, bind the listeners, join the quorum, start the shards, accept: until
//! the state is known, other voters are answered and nobody else. Then the shards open their logs, and the
//! broker registers. Stop: accept nothing more, answer what runs, leave the quorum, close the logs cleanly.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::{Restore, Settings};
use engine::BrokerId;
use storage::{LogDir, OpenError};
use tokio::sync::mpsc;
use wire::Uuid;
use world::bucket::BucketError;
use world::clock::LocalFuture;
use world::tasks::spawn_local;
use world::{Bucket, World, watch};

use crate::accept::{accept_on, advertised, bind, bind_http, check_controller_is_local};
use crate::controller::{
    Introduction, Link, carry_on_balance, carry_on_moves, give_lease_back, join, return_leaders,
    settle_as_controller, stay, wait_until_safe, watch_lease, watch_sessions,
};
use crate::data_dir::{DataDir, DataDirError};
use crate::metadata::{CommitError, Control, Publisher, State};
use crate::metrics::follow_groups;
use crate::quorum::{Identity, Leadership, OpenQuorumError, Quorum};
use crate::shard::{Shard, Started, Waiting, load_shards, start_shards};
use crate::shared::{Hindrance, Parts, Shared};
use crate::tier::Tiers;
use crate::trace::{SPANS_MAX, Span};
use crate::{admin_http, proof, replication, tier};

/// How often it is looked whether a start has come further: it is rare, and a log of groups takes milliseconds to read.
const STARTING_STEP: Duration = Duration::from_millis(1);
/// How long a data directory is waited for that another process has: for about as long as a pod may take to end whose
/// place this one takes.
const DATA_DIR_WAIT: Duration = Duration::from_secs(60);
/// How often checkpoint files are brought up to date.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);
/// How long a graceful stop waits until the controller has given the broker's leaderships away, and nobody waits for it.
const HAND_OVER_MAX: Duration = Duration::from_secs(10);
/// How long an election may take; then there is no majority, and nobody whom anything could be handed to.
const ELECTION_MAX: Duration = Duration::from_secs(3);

/// Why a broker does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The metadata log.
    #[error("{0}")]
    Metadata(String),
    /// The logs.
    #[error("cannot open the logs: {0}")]
    Logs(#[from] OpenError),
    /// The way to the bucket.
    #[error("cannot use klamm.tier.bucket: {0}")]
    Bucket(BucketError),
    /// A listener cannot be bound.
    #[error("{source}{}", listen_hint(source))]
    Listen {
        /// Where.
        address: String,
        /// The system's answer.
        source: io::Error,
    },
    /// A setting is invalid on this machine.
    #[error(transparent)]
    Config(#[from] config::ConfigError),
    /// A listener's host cannot be resolved.
    #[error(
        "cannot listen on {0}: the host name does not resolve; hint: bind an IP address or leave \
         the host empty, and put the name in advertised.listeners"
    )]
    NotAnAddress(String),
    /// Each would make its own.
    #[error(
        "klamm.cluster.id is required when controller.quorum.voters lists other nodes; hint: set \
         the same id (22 characters of URL-safe base64) on all nodes"
    )]
    ClusterId,
    /// The epoch of the registration cannot be kept.
    #[error("cannot persist the broker epoch: {0}")]
    Proof(io::Error),
    /// A shard ended while starting.
    #[error("a shard thread exited during startup")]
    Shard,
}

fn listen_hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            "; hint: another process, possibly another klamm, is using the port; choose another \
             port"
        }
        io::ErrorKind::PermissionDenied => {
            "; hint: ports below 1024 require root or CAP_NET_BIND_SERVICE"
        }
        io::ErrorKind::AddrNotAvailable => "; hint: this machine does not have that address",
        _ => "",
    }
}

impl From<OpenQuorumError> for StartError {
    fn from(error: OpenQuorumError) -> Self {
        Self::Metadata(error.to_string())
    }
}

impl From<CommitError> for StartError {
    fn from(error: CommitError) -> Self {
        Self::Metadata(error.to_string())
    }
}

/// A broker that is to be started.
pub struct Broker;

/// A broker that may lead. Dropping it ends its tasks without closing its logs: as a crash would.
pub struct Running {
    shared: Arc<Shared>,
    data_dir: DataDir,
    addresses: Vec<(String, SocketAddr)>,
    http_address: Option<SocketAddr>,
    shards: Started,
}

impl Broker {
    /// Starts a broker that serves. Must be called within a `LocalSet`, whose thread becomes the control thread. Old
    /// segments of tiered topics go to `bucket`: the same one for all brokers of a cluster, and for no other's.
    ///
    /// # Errors
    /// When its directory, its settings or its ports cannot be used, also if only another process has them; nothing is
    /// left running then.
    pub fn start(
        world: World,
        settings: Settings,
        bucket: Option<Arc<dyn Bucket>>,
    ) -> LocalFuture<Result<Running, StartError>> {
        Box::pin(async move {
            let running = Self::boxed(world, settings, bucket, Duration::ZERO).await?;
            tokio::select! {
                biased;
                why = running.failed() => Err(StartError::Metadata(why)),
                () = running.served() => Ok(running),
            }
        })
    }

    /// As [`Broker::start`], for who may want it to stop before it serves: from now on it may lead, and others are to hear
    /// of its end ([`Running::stop`]). Another process that has its data directory is waited for, up to a minute.
    ///
    /// # Errors
    /// The same.
    pub fn enter(
        world: World,
        settings: Settings,
        bucket: Option<Arc<dyn Bucket>>,
    ) -> LocalFuture<Result<Running, StartError>> {
        Self::boxed(world, settings, bucket, DATA_DIR_WAIT)
    }

    fn boxed(
        world: World,
        settings: Settings,
        bucket: Option<Arc<dyn Bucket>>,
        patience: Duration,
    ) -> LocalFuture<Result<Running, StartError>> {
        // The body of an async fn is compiled anew in each program that calls it, and this is the whole broker.
        Box::pin(Self::begin(world, settings, bucket, patience))
    }

    /// Stands in for a broker that is kept stopped, for ever: its probes are answered, and nothing else is done. Its
    /// data directory is not looked at, so that others may.
    ///
    /// # Errors
    /// When the address of the probes cannot be used.
    pub fn stay_fenced(world: World, settings: Settings) -> LocalFuture<Result<(), StartError>> {
        Box::pin(async move {
            if let Some(http) = bind_http(&world, &settings.broker)? {
                admin_http::serve_fenced(http).await;
            }
            std::future::pending().await
        })
    }

    async fn begin(
        world: World,
        settings: Settings,
        bucket: Option<Arc<dyn Bucket>>,
        patience: Duration,
    ) -> Result<Running, StartError> {
        let broker = settings.broker.clone();
        let node = BrokerId(broker.node_id);
        let path = Path::new(&broker.log_dir);
        check_controller_is_local(&world, &broker)?;
        let votes_elsewhere = |voter: &config::QuorumVoter| voter.id != broker.node_id;
        if broker.controller_quorum_voters.iter().any(votes_elsewhere)
            && broker.cluster_id.is_none()
            && broker.tier_restore == Restore::Nothing
        {
            return Err(StartError::ClusterId);
        }
        let mut cluster_id = broker.cluster_id.clone();
        if broker.tier_restore != Restore::Nothing && cluster_id.is_none() {
            let former = tier::former_cluster_id(&world, path, bucket.as_deref()).await;
            cluster_id = former.map_err(StartError::Bucket)?;
        }
        let data_dir = DataDir::take(&world, path, node, cluster_id.as_deref(), patience).await?;
        let log_dir = LogDir::open(Arc::clone(&world.disk), &data_dir.path)?;
        let proof = proof::read(&*world.disk, &data_dir.path, log_dir.was_clean());
        let incarnation = proof.incarnation.unwrap_or_else(|| incarnation(&world));
        proof::begin(&*world.disk, &data_dir.path, proof.epoch, incarnation)
            .map_err(StartError::Proof)?;
        let listeners = bind(&world, &broker)?;
        let http = bind_http(&world, &broker)?;
        let shard_count = match usize::try_from(broker.num_shards) {
            Ok(0) | Err(_) => world.tasks.cores().div_ceil(2),
            Ok(count) => count,
        };
        let cluster_id: Arc<str> = data_dir.cluster_id.as_str().into();
        let (publisher, states, recent) = Publisher::new(State::new(&settings));
        let identity =
            Identity { cluster_id: Arc::clone(&cluster_id), node, directory: data_dir.directory };
        let hindrance = Hindrance::default();
        let (quorum, quorum_ref) = Quorum::open(
            world.clone(),
            identity,
            &data_dir.metadata(),
            publisher,
            hindrance.clone(),
        )
        .await?;
        let (control, control_ref) = Control::new(quorum.clone(), states.clone());
        let (tiers, carrier) = Tiers::new(&world, &data_dir.path, log_dir.clone(), bucket, &broker);
        let shared = Shared::new(Parts {
            world,
            incarnation,
            cluster_id,
            log_dir,
            tiers,
            control: control_ref,
            quorum: quorum_ref,
            leaderships: quorum.leaderships(),
            hindrance,
            states,
            recent,
            shard_count,
        });
        spawn_local(control.run());
        spawn_local(watch_sessions(Arc::clone(&shared)));
        spawn_local(watch_lease(Arc::clone(&shared)));
        spawn_local(settle_as_controller(Arc::clone(&shared)));
        spawn_local(carry_on_moves(Arc::clone(&shared)));
        spawn_local(carry_on_balance(Arc::clone(&shared)));
        spawn_local(return_leaders(Arc::clone(&shared)));
        if let Some(carrier) = carrier {
            spawn_local(carrier.run());
            spawn_local(tier::begin_life(Arc::clone(&shared)));
            spawn_local(tier::collect(Arc::clone(&shared)));
            spawn_local(Arc::clone(&shared.tiers).yield_room());
            spawn_local(tier::keep_state(Arc::clone(&shared)));
            if broker.tier_restore == Restore::Whole {
                spawn_local(tier::restore(Arc::clone(&shared)));
            } else {
                // Also where the settings do not say so any more: a read-only copy stays one.
                spawn_local(tier::mirror(Arc::clone(&shared)));
            }
        }
        let http_address = http.as_ref().map(|http| http.local());
        if let Some(http) = http {
            spawn_local(admin_http::serve(http, Arc::clone(&shared)));
            spawn_local(follow_groups(Arc::clone(&shared)));
        }
        let (shards, waiting) = start_shards(&shared);
        let addresses = listeners.iter().map(|(name, one)| (name.clone(), one.local())).collect();
        let who = Introduction {
            directory: data_dir.directory,
            listeners: advertised(&shared.world, &broker, &listeners),
            rack: broker.broker_rack.clone(),
            previous_epoch: proof.epoch,
        };
        for (name, listener) in listeners {
            spawn_local(accept_on(Arc::clone(&shared), name.into(), listener));
        }
        tokio::select! {
            biased;
            why = failed(&shared) => return Err(StartError::Metadata(why)),
            entered = come_up(&shared, who, &data_dir.path, waiting) => entered?,
        }
        spawn_local(serve(Arc::clone(&shared)));
        Ok(Running { shared, data_dir, addresses, http_address, shards })
    }
}

/// Tells this process from others of the same broker.
fn incarnation(world: &World) -> Uuid {
    let mut bytes = [0; 16];
    world.dice.fill("incarnation", &mut bytes);
    Uuid(bytes)
}

/// Registers the broker, opens the logs that it then has, and waits until it is let in.
async fn come_up(
    shared: &Arc<Shared>,
    who: Introduction,
    data_dir: &Path,
    waiting: Vec<Waiting>,
) -> Result<(), StartError> {
    let link = Link::new(shared);
    let epoch = join(shared, &link, &who).await;
    // The state in which it is registered holds all topics that it can have logs of.
    let state = registered(shared, epoch).await;
    load_shards(shared, &state, waiting).await?;
    replication::give_up_at_start(shared, &link).await;
    proof::keep(&*shared.world.disk, data_dir, epoch).map_err(StartError::Proof)?;
    shared.log_dir.trust();
    spawn_local(checkpoint_now_and_then(Arc::clone(shared)));
    shared.membership.serve();
    spawn_local(stay(Arc::clone(shared), link, who, data_dir.to_owned()));
    admitted(shared).await;
    Ok(())
}

/// Completes with the reason when the disk has failed, under the logs or under the metadata.
fn failed(shared: &Arc<Shared>) -> impl Future<Output = String> + use<> {
    let (leaderships, failure) = (shared.leaderships(), shared.disk_failure.clone());
    let shared = Arc::downgrade(shared);
    async move {
        tokio::select! {
            biased;
            why = quorum_failed(leaderships) => why,
            why = failure.wait() => {
                if let Some(shared) = shared.upgrade() {
                    shared.distrust_disk();
                }
                format!("this broker's disk has failed: {why}")
            }
        }
    }
}

async fn quorum_failed(mut leaderships: watch::Receiver<Leadership>) -> String {
    loop {
        if let Some(why) = &leaderships.borrow_and_update().failure {
            return format!("this broker stopped participating in the metadata quorum: {why}");
        }
        if leaderships.changed().await.is_err() {
            // It is being stopped.
            return std::future::pending().await;
        }
    }
}

impl Running {
    /// The requests that are slow, fail or are sampled from now on; those for which there is no room are dropped. Only the
    /// first who asks gets any.
    pub fn spans(&self) -> mpsc::Receiver<Span> {
        let (collector, spans) = mpsc::channel(SPANS_MAX);
        self.shared.collector.get_or_init(|| collector);
        spans
    }

    /// Completes when clients are served, or the broker's disk has failed.
    pub fn served(&self) -> LocalFuture<()> {
        let shared = Arc::clone(&self.shared);
        Box::pin(async move {
            while !shared.is_serving() {
                shared.world.clock.sleep(STARTING_STEP).await;
            }
        })
    }

    /// Listener names and the addresses that were bound.
    pub fn addresses(&self) -> &[(String, SocketAddr)] {
        &self.addresses
    }

    /// Where `/metrics` and the probes are served, if anywhere.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http_address
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> &str {
        &self.shared.cluster_id
    }

    /// The node id of the active controller, as far as this broker knows.
    pub fn controller_id(&self) -> Option<i32> {
        self.shared.leadership().leader.map(|leader| leader.0)
    }

    /// The data directory.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir.path
    }

    /// Bytes that all logs take.
    pub fn storage_bytes(&self) -> u64 {
        self.shared.storage.used()
    }

    /// Completes with the reason when the broker cannot go on, and must end: its disk has failed.
    pub fn failed(&self) -> impl Future<Output = String> + use<> {
        failed(&self.shared)
    }

    /// Waits until the cluster can miss this broker, and takes the disruption lease for its restart; at
    /// most for `klamm.stop.wait.ms`, and not at all if it is alone.
    pub fn wait_until_safe(&self) -> LocalFuture<()> {
        let shared = Arc::clone(&self.shared);
        Box::pin(async move { wait_until_safe(&shared).await })
    }

    /// Stops cleanly: what runs is answered, logs are closed so that they open without a scan.
    ///
    /// # Errors
    /// When not all could be closed, or the marker of a clean stop not be written: the next start looks at all
    /// that is on the disk, and takes longer.
    pub fn stop(self) -> LocalFuture<io::Result<()>> {
        Box::pin(self.end())
    }

    async fn end(self) -> io::Result<()> {
        self.hand_over().await;
        self.shared.quorum.hand_over().await;
        self.shared.begin_stop();
        let (mut checkpoints, mut broken) = (Vec::new(), None);
        for (ended, closed) in self.shards {
            if let Ok(closed) = closed.await {
                checkpoints.extend(closed);
            }
            if let Err(error) = ended.await {
                broken = Some(format!("a shard thread failed: {error}"));
            }
        }
        self.shared.quorum.stop().await;
        // What a failed disk holds is unknown: the next process must not take it for what this one wrote.
        self.shared.distrust_disk();
        match broken.or_else(|| self.shared.disk_failure.why().map(str::to_owned)) {
            Some(why) => Err(io::Error::other(why)),
            None => self.shared.log_dir.close(&checkpoints),
        }
    }

    /// Ends it at once, as a crash does: nothing more is answered, written or closed. The tasks that it has
    /// started on this thread end with their `LocalSet`, which is to be dropped next.
    pub async fn kill(self) {
        self.shared.kill();
        for (ended, _) in self.shards {
            // How it ended is no matter.
            let _ = ended.await;
        }
    }

    /// Has the controller give away what this broker leads, if there is anybody to take it.
    async fn hand_over(&self) {
        let shared = &self.shared;
        if shared.state().image.live_brokers().count() < 2 {
            return;
        }
        let mut standing = shared.membership.standing();
        shared.membership.leave();
        let clock = &shared.world.clock;
        let deadline = clock.tick() + HAND_OVER_MAX;
        let mut alone = pin!(is_left_alone(shared));
        while !standing.borrow_and_update().may_stop {
            tokio::select! {
                biased;
                changed = standing.changed() => if changed.is_err() { return },
                () = &mut alone => return,
                () = clock.sleep_until(deadline) => {
                    tracing::warn!(
                        "controlled shutdown timed out; stopping anyway (the controller is not \
                         responding, or other brokers still depend on this one)"
                    );
                    return;
                }
            }
        }
    }
}

/// Completes when there has been no active controller for longer than an election takes.
async fn is_left_alone(shared: &Shared) {
    let mut leaderships = shared.leaderships();
    loop {
        let is_led = leaderships.borrow_and_update().leader.is_some();
        tokio::select! {
            biased;
            changed = leaderships.changed() => if changed.is_err() { return },
            () = shared.world.clock.sleep(ELECTION_MAX), if !is_led => return,
        }
    }
}

/// The first state in which this broker is registered with `epoch`.
async fn registered(shared: &Arc<Shared>, epoch: i64) -> Arc<State> {
    let mut states = shared.states();
    loop {
        let state = Arc::clone(&states.borrow_and_update());
        if state.image.broker(shared.node).is_some_and(|broker| broker.epoch >= epoch) {
            return state;
        }
        if states.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

/// Waits until the controller lets this broker lead.
async fn admitted(shared: &Shared) {
    let mut standing = shared.membership.standing();
    while !standing.borrow_and_update().is_unfenced {
        if standing.changed().await.is_err() {
            return;
        }
    }
}

/// Serves clients once the groups of what this broker leads by now are read.
async fn serve(shared: Arc<Shared>) {
    shared.followed.reached(shared.state().version).await;
    for index in 0..shared.shards() {
        let is_loaded = |shard: &Rc<Shard>| shard.coordinator.is_loaded();
        while shared.shard(index).call(is_loaded).await == Some(false)
            && shared.disk_failure.why().is_none()
        {
            shared.world.clock.sleep(STARTING_STEP).await;
        }
    }
    shared.set_ready();
    give_lease_back(shared).await;
}

async fn checkpoint_now_and_then(shared: Arc<Shared>) {
    loop {
        shared.world.clock.sleep(CHECKPOINT_INTERVAL).await;
        shared.log_dir.breathe();
        if let Err(error) = shared.write_checkpoints().await
            && !shared.is_stopping()
        {
            tracing::warn!(%error, "cannot write checkpoints: a restart will take longer");
        }
    }
}
