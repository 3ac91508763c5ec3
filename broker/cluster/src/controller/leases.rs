//! Handles acquisition, renewal, release and expiry of the disruption lease, the cluster-wide lock
//! for stopping a broker. The rules are in [`engine::metadata::LeaseClock`] and
//! [`engine::metadata::DisruptionControl`]; this module supplies the time.

use std::sync::Arc;
use std::time::Duration;

use broker_base::errors::KafkaCode;
use broker_base::metadata::CommitError;
use engine::BrokerId;
use engine::metadata::{AcquireLeaseError, Controller, Decision, Lease, LeaseClock, NotHeld};
use wire::private::LeaseOperation;
use wire::{DisruptionLeaseRequest, DisruptionLeaseResponse, ErrorCode, Str};

use super::{ActiveController, ControllerRequest, stopping_brokers, voters};

/// The codes for the reason of a rejection.
const HELD: i8 = 1;
const UNSAFE: i8 = 2;
const NOT_HELD: i8 = 3;

/// The delay after a failed attempt to expire the lease.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// The locked lease clock, with access to the current time and term.
struct LeaseContext<'a> {
    active: &'a ActiveController,
    clock: std::sync::MutexGuard<'a, LeaseClock>,
}

impl<'a> LeaseContext<'a> {
    fn lock(active: &'a ActiveController) -> Self {
        Self { active, clock: active.lease_clock.lock().expect("the lock is not poisoned") }
    }

    fn term(&self) -> u64 {
        self.active.node.leadership().term
    }

    fn is_expired(&mut self, controller: &Controller<'_>) -> bool {
        let (term, now) = (self.term(), self.active.node.now());
        self.clock.is_expired(controller.image, term, now)
    }

    fn restart(&mut self, ttl_ms: i64) {
        let (term, now) = (self.term(), self.active.node.now());
        self.clock.restart(ttl_ms, term, now);
    }
}

impl ControllerRequest for DisruptionLeaseRequest {
    async fn handle(self, active: &Arc<ActiveController>) -> DisruptionLeaseResponse {
        let (broker, holder) = (BrokerId(self.broker_id), Arc::from(&*self.holder));
        let operation = LeaseOperation::from_code(self.operation);
        if operation == Ok(LeaseOperation::Acquire)
            && *self.holder == *stopping_brokers::lease_holder(broker)
        {
            stopping_brokers::record_request(active, broker);
        }
        let lease = Lease { broker, holder, ttl_ms: self.ttl_ms };
        let rejection = match operation {
            Ok(LeaseOperation::Acquire) => acquire(active, lease).await,
            Ok(LeaseOperation::Renew) => renew(active, lease).await,
            Ok(LeaseOperation::Release) => release(active, lease).await,
            Ok(LeaseOperation::Describe) => confirm_leadership(active).await,
            Err(unknown) => Some((ErrorCode::InvalidRequest, 0, unknown.to_string())),
        };
        let (code, rejection_kind, message) = match rejection {
            None => (ErrorCode::None, 0, None),
            Some((code, rejection_kind, message)) => {
                (code, rejection_kind, Some(Str::from(message)))
            }
        };
        let response = DisruptionLeaseResponse {
            error_code: code.number(),
            error_message: message,
            rejection: rejection_kind,
            all_brokers_stopping: stopping_brokers::all_are_stopping(active),
            ..Default::default()
        };
        add_lease_details(active, response)
    }
}

/// Adds the lease's holder and remaining time to a response.
fn add_lease_details(
    active: &ActiveController,
    response: DisruptionLeaseResponse,
) -> DisruptionLeaseResponse {
    let (state, now, term) =
        (active.node.state(), active.node.now(), active.node.leadership().term);
    let expires_at = LeaseContext::lock(active).clock.expires_at(&state.image, term, now);
    match (state.image.lease(), expires_at) {
        (Some(lease), Some(expires_at)) => DisruptionLeaseResponse {
            broker_id: lease.broker.0,
            holder: Str::from(&*lease.holder),
            ttl_ms: lease.ttl_ms,
            remaining_ms: i64::try_from(expires_at.saturating_sub(now.tick).as_millis())
                .unwrap_or(i64::MAX),
            ..response
        },
        _ => response,
    }
}

type Rejection = Option<(ErrorCode, i8, String)>;

async fn acquire(active: &Arc<ActiveController>, lease: Lease) -> Rejection {
    let voters = voters(active).await;
    let ctx = Arc::clone(active);
    let outcome = active.control.decide(move |controller| {
        let mut ctx = LeaseContext::lock(&ctx);
        let (is_expired, ttl_ms) = (ctx.is_expired(controller), lease.ttl_ms);
        let decision = controller.disruptions().acquire_lease(lease, is_expired, &voters);
        if decision.reply.is_ok() {
            ctx.restart(ttl_ms);
        }
        decision
    });
    match outcome.await {
        Ok(Ok(())) => None,
        Ok(Err(error)) => {
            let rejection_kind = match error {
                AcquireLeaseError::Held(_) => HELD,
                AcquireLeaseError::Unsafe { .. } => UNSAFE,
                AcquireLeaseError::UnknownBroker(_) | AcquireLeaseError::InvalidRequest(_) => 0,
            };
            Some((error.code(), rejection_kind, error.to_string()))
        }
        Err(error) => Some((error.code(), 0, error.to_string())),
    }
}

async fn renew(active: &Arc<ActiveController>, requested: Lease) -> Rejection {
    let ctx = Arc::clone(active);
    let outcome = active.control.decide(move |controller| {
        let mut ctx = LeaseContext::lock(&ctx);
        let is_expired = ctx.is_expired(controller);
        let decision =
            controller.disruptions().renew_lease(requested.broker, &requested.holder, is_expired);
        if let (Ok(()), Some(lease)) = (&decision.reply, controller.image.lease()) {
            ctx.restart(lease.ttl_ms);
        }
        decision
    });
    to_rejection(outcome.await)
}

async fn release(active: &Arc<ActiveController>, requested: Lease) -> Rejection {
    let release = move |c: &Controller<'_>| {
        c.disruptions().release_lease(requested.broker, &requested.holder)
    };
    to_rejection(active.control.decide(release).await)
}

/// Runs a no-op controller event, to confirm that this node's copy of the lease is current.
async fn confirm_leadership(active: &Arc<ActiveController>) -> Rejection {
    let no_op = |_: &Controller<'_>| Decision { records: Vec::new(), reply: () };
    let error = active.control.decide(no_op).await.err()?;
    Some((error.code(), 0, error.to_string()))
}

fn to_rejection(outcome: Result<Result<(), NotHeld>, CommitError>) -> Rejection {
    match outcome {
        Ok(Ok(())) => None,
        Ok(Err(error)) => Some((ErrorCode::InvalidRequest, NOT_HELD, error.to_string())),
        Err(error) => Some((error.code(), 0, error.to_string())),
    }
}

/// Releases the lease whenever it expires. Runs forever, but acts only on the active controller.
pub(crate) async fn run_lease_expiry(active: &Arc<ActiveController>) {
    let clock = Arc::clone(&active.node.world.clock);
    let (mut leaderships, mut states) = (active.node.leaderships(), active.node.states());
    loop {
        let term = leaderships.borrow_and_update().active_term();
        let state = Arc::clone(&states.borrow_and_update());
        let expires_at = term.and_then(|term| {
            LeaseContext::lock(active).clock.expires_at(&state.image, term, active.node.now())
        });
        tokio::select! {
            biased;
            changed = leaderships.changed() => if changed.is_err() { return },
            changed = states.changed() => if changed.is_err() { return },
            () = clock.sleep_until(expires_at.unwrap_or(Duration::MAX)), if expires_at.is_some() => {
                expire(active).await;
            }
        }
    }
}

async fn expire(active: &Arc<ActiveController>) {
    let ctx = Arc::clone(active);
    let outcome = active.control.decide(move |controller| {
        // The lease may have been renewed in the meantime.
        let is_expired = LeaseContext::lock(&ctx).is_expired(controller);
        let no_op = Decision { records: Vec::new(), reply: () };
        if is_expired { controller.disruptions().clear_lease() } else { no_op }
    });
    if let Err(error) = outcome.await {
        tracing::debug!(%error, "cannot release the expired disruption lease; will retry");
        active.node.world.clock.sleep(RETRY_BACKOFF).await;
    }
}
