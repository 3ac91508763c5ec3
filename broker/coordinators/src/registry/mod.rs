//! The schema registry on this broker (ADR 0024). `crates/schemas` evaluates each REST request and
//! returns a [`Decision`]: the response, and the records to append before sending it.
//!
//! Every broker follows the single partition of `__schema_registry` and serves reads from memory. Changes are
//! forwarded to the partition's leader.

mod access;
mod error;
mod follower;
mod log;
mod validation;
mod writer;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_base::security::Session;
use broker_cluster::controller_client::ControllerChannel;
use broker_cluster::node::Node;
use engine::metadata::recovery_count;
use schemas::registry::{
    Action, ApiError, Context, Decision, Request, Response, State, ValidatorCache,
};
use tokio::sync::{Semaphore, mpsc, oneshot};
use wire::ownership::{Actor, Change, Object, ObjectKind};
use world::tasks::{Pool, blocking};

use self::access::Access;
use self::error::ReadOnly;
pub use self::error::Unavailable;
pub use self::log::{Log, Position};
pub use self::validation::warn_if_disabled;
pub(crate) use self::validation::{Policy, ValidationOutcome, Violations};

/// The capacity of the follower task's queue and of the writer task's queue. Senders wait while a
/// queue is full.
const QUEUE_MAX: usize = 64;
/// How long a request is retried while the log is unavailable.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a read waits for the latest state.
const SYNC_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The maximum number of REST requests that are evaluated at once. The other threads of the schema
/// pool stay free for record validation.
const CONCURRENT_REQUESTS_MAX: usize = 2;
/// The maximum number of slow batches that are validated at once. The other threads of the schema
/// pool stay free for quick batches and REST requests.
const SLOW_BATCHES_MAX: usize = 2;

/// The result of an operation on the registry's log.
type Available<T> = Result<T, Unavailable>;
type SyncRequest = oneshot::Sender<Available<()>>;

/// The registry as of a position in its log.
#[derive(Clone, Default)]
pub struct Snapshot {
    pub state: State,
    /// `None` until the log has been read.
    position: Option<Position>,
}

/// This broker's schema registry, shared by all shards.
pub struct Registry {
    pub node: Arc<Node>,
    /// The number of responses with a 2xx, 4xx and 5xx status.
    pub responses: [AtomicU64; 3],
    pub violations: Violations,
    snapshot: Mutex<Arc<Snapshot>>,
    validators: ValidatorCache,
    decisions: Arc<Semaphore>,
    slow_batches: Arc<Semaphore>,
    syncs: mpsc::Sender<SyncRequest>,
    writes: mpsc::Sender<writer::Write>,
}

/// The tasks of a [`Registry`], which run on one shard.
pub struct RegistryTasks {
    registry: Arc<Registry>,
    syncs: mpsc::Receiver<SyncRequest>,
    writes: mpsc::Receiver<writer::Write>,
}

impl RegistryTasks {
    pub fn spawn(self, log: Log, controller: ControllerChannel) {
        let Self { registry, syncs, writes } = self;
        let supervisor = registry.node.supervisor.clone();
        let log = Rc::new(log);
        supervisor.spawn_restarting(
            "registry-follower",
            (Arc::clone(&registry), Rc::clone(&log), controller, syncs),
            async |(registry, log, controller, syncs)| {
                follower::run(registry, log, controller, syncs).await;
            },
        );
        supervisor.spawn_restarting(
            "registry-writer",
            (registry, log, writes),
            async |(registry, log, writes)| writer::run(registry, log, writes).await,
        );
    }
}

impl Registry {
    /// Returns `None` if this node runs no registry.
    pub fn new(node: &Arc<Node>) -> Option<(Arc<Self>, RegistryTasks)> {
        let broker = &node.state().settings.broker;
        if !broker.schema_registry_enable || broker.is_controller_only() {
            return None;
        }
        let (syncs, writes) = (mpsc::channel(QUEUE_MAX), mpsc::channel(QUEUE_MAX));
        let registry = Arc::new(Self {
            node: Arc::clone(node),
            responses: Default::default(),
            violations: Violations::default(),
            snapshot: Mutex::default(),
            validators: ValidatorCache::default(),
            decisions: Arc::new(Semaphore::new(CONCURRENT_REQUESTS_MAX)),
            slow_batches: Arc::new(Semaphore::new(SLOW_BATCHES_MAX)),
            syncs: syncs.0,
            writes: writes.0,
        });
        Some((Arc::clone(&registry), RegistryTasks { registry, syncs: syncs.1, writes: writes.1 }))
    }

    pub fn snapshot(&self) -> Arc<Snapshot> {
        Arc::clone(&self.snapshot.lock().expect("the lock is not poisoned"))
    }

    /// Handles a client's request.
    pub async fn serve(&self, session: &Session, actor: &Actor, request: Request) -> Response {
        let (request, clock) = (Arc::new(request), &self.node.world.clock);
        let deadline = clock.tick() + REQUEST_TIMEOUT;
        let response = loop {
            match self.attempt(session, actor, &request).await {
                Ok(response) => break response,
                Err(reason) if clock.tick() >= deadline => {
                    break ApiError::unavailable(reason).into();
                }
                Err(_) => clock.sleep(RETRY_PAUSE).await,
            }
        };
        self.responses[usize::from(response.status >= 400) + usize::from(response.status >= 500)]
            .fetch_add(1, Ordering::Relaxed);
        response
    }

    /// Handles a change that another broker has authorized.
    pub async fn serve_forwarded(&self, session: &Session, request: Request) -> Response {
        // Return a retriable error, because the forwarding broker may have newer metadata.
        if let Err(reason) = self.check_writable() {
            return ApiError::unavailable(reason).into();
        }
        // Audit the change here too. If clients share the inter-broker listener, the sender may not
        // be a broker that has already logged it.
        access::audit_change(&self.node, session, "forwarded ", &request);
        self.write(Arc::new(request), None)
            .await
            .unwrap_or_else(|reason| ApiError::unavailable(reason).into())
    }

    async fn attempt(
        &self,
        session: &Session,
        actor: &Actor,
        request: &Arc<Request>,
    ) -> Available<Response> {
        if !self.node.lifecycle.is_serving() {
            return Err(Unavailable::Starting);
        }
        let access = Access::for_session(&self.node, session);
        if request.is_immutable() {
            let (_, Decision { response, .. }) = self.decide(access.clone(), actor, request).await;
            if response.status == 200 {
                return Ok(response);
            }
        }
        let synced = self.sync().await;
        let (position, decision) = self.decide(access, actor, request).await;
        if let Some((action, subject)) = &decision.denied {
            access::audit_denial(&self.node, session, *action, subject.as_deref());
            return Ok(decision.response);
        }
        if decision.records.is_empty() {
            // If the log is unavailable, still serve successful lookups from the snapshot. Other
            // responses, such as "not found", require an up-to-date snapshot.
            let is_known = position.is_some()
                && decision.response.status == 200
                && matches!(&*request.method, "GET" | "POST");
            return if is_known {
                Ok(decision.response)
            } else {
                synced.map(|()| decision.response)
            };
        }
        synced?;
        if let Err(reason) = self.check_writable() {
            return Ok(ApiError::not_permitted(reason).into());
        }
        access::audit_change(&self.node, session, "", request);
        match self.write(Arc::clone(request), Some((position, decision))).await {
            // Do not retry a DELETE: deleting the latest version twice would delete two versions.
            Err(reason) if request.method == "DELETE" => Ok(ApiError::unavailable(reason).into()),
            result => result,
        }
    }

    fn check_writable(&self) -> Result<(), ReadOnly> {
        if self.node.state().image.is_read_only_copy() { Err(ReadOnly) } else { Ok(()) }
    }

    /// Runs a request against the current snapshot, and returns that snapshot's position.
    async fn decide(
        &self,
        access: Option<Access>,
        actor: &Actor,
        request: &Arc<Request>,
    ) -> (Option<Position>, Decision) {
        let permit = Arc::clone(&self.decisions).acquire_owned().await;
        let (snapshot, cluster, request) =
            (self.snapshot(), self.node.state(), Arc::clone(request));
        let cluster_id = Arc::clone(&self.node.cluster_id);
        let actor = actor.clone();
        let work = move || {
            let _permit = permit;
            let changes = RefCell::new(Vec::new());
            let context = Context {
                allows: &|action, subject| {
                    if let Some(subject) = subject
                        && action != Action::Read
                    {
                        let change =
                            if action == Action::Delete { Change::Delete } else { Change::Adopt };
                        changes
                            .borrow_mut()
                            .push((Object::new(ObjectKind::Subject, subject), change));
                    }
                    access.as_ref().is_none_or(|it| it.allows(action, subject))
                },
                guards: &|| access.as_ref().map(|it| it.guards(&cluster)).unwrap_or_default(),
                bytes_max: usize::try_from(cluster.settings.broker.schema_registry_max_bytes)
                    .unwrap_or(usize::MAX),
                cluster_id: &cluster_id,
                restores: recovery_count(&cluster.image),
            };
            let mut decision = schemas::registry::decide(&snapshot.state, &context, &request);
            let check = |(subject, change)| cluster.image.check_change(&actor, &subject, change);
            if !decision.records.is_empty()
                && let Err(refusal) = changes.take().into_iter().try_for_each(check)
            {
                decision.response = ApiError::not_permitted(refusal).into();
                decision.records.clear();
            }
            (snapshot.position, decision)
        };
        blocking(&*self.node.world.tasks, Pool::Schemas, work).await
    }

    /// Waits until the snapshot has every change that was acknowledged before this call.
    async fn sync(&self) -> Available<()> {
        self.submit(&self.syncs, |reply| reply, SYNC_TIMEOUT).await
    }

    async fn write(
        &self,
        request: Arc<Request>,
        decided: Option<(Option<Position>, Decision)>,
    ) -> Available<Response> {
        self.submit(
            &self.writes,
            |reply| writer::Write { request, decided, reply },
            REQUEST_TIMEOUT,
        )
        .await
    }

    async fn submit<M, T>(
        &self,
        queue: &mpsc::Sender<M>,
        message: impl FnOnce(oneshot::Sender<Available<T>>) -> M,
        timeout: Duration,
    ) -> Available<T> {
        let (sender, receiver) = oneshot::channel();
        let exchange = async {
            // If the task has ended, the reply channel closes too.
            let _ = queue.send(message(sender)).await;
            receiver.await.map_err(|_| Unavailable::Stopping)?
        };
        self.node.world.clock.timeout(timeout, exchange).await.unwrap_or(Err(Unavailable::TimedOut))
    }
}
