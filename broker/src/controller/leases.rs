//! The disruption lease on the active controller: asked for, renewed, given back, and ended when its time
//! has run out. The rules are those of [`engine::metadata::LeaseClock`] and the decisions beside it; here
//! is the clock.

use std::sync::Arc;
use std::time::Duration;

use engine::BrokerId;
use engine::metadata::{AcquireLeaseError, Controller, Decision, Lease, LeaseClock, NotHeld};
use wire::{DisruptionLeaseRequest, DisruptionLeaseResponse, ErrorCode, Str};

use super::{ActiveController, Ask, stopping_brokers, voters};
use crate::errors::KafkaCode;
use crate::metadata::CommitError;

/// What a request is for, as its number says.
pub(crate) const ACQUIRE: i8 = 0;
pub(crate) const RENEW: i8 = 1;
pub(crate) const RELEASE: i8 = 2;
const TELL: i8 = 3;

/// Why a request was refused, as its number says.
const HELD: i8 = 1;
const UNSAFE: i8 = 2;
const NOT_HELD: i8 = 3;

/// Pause after the end of a lease could not be decided.
const PAUSE: Duration = Duration::from_millis(100);

/// What a decision about the lease sees of the time.
struct At<'a> {
    active: &'a ActiveController,
    clock: std::sync::MutexGuard<'a, LeaseClock>,
}

impl<'a> At<'a> {
    fn now(active: &'a ActiveController) -> Self {
        Self { active, clock: active.lease_clock.lock().expect("no panic while it is held") }
    }

    fn term(&self) -> u64 {
        self.active.node.leadership().term
    }

    fn is_over(&mut self, controller: &Controller<'_>) -> bool {
        let (term, now) = (self.term(), self.active.node.now());
        self.clock.is_over(controller.image, term, now)
    }

    fn begin(&mut self, ttl_ms: i64) {
        let (term, now) = (self.term(), self.active.node.now());
        self.clock.begin(ttl_ms, term, now);
    }
}

impl Ask for DisruptionLeaseRequest {
    async fn answer(self, active: &Arc<ActiveController>) -> DisruptionLeaseResponse {
        let (broker, holder) = (BrokerId(self.broker_id), Arc::from(&*self.holder));
        if self.operation == ACQUIRE && *self.holder == *stopping_brokers::holder(broker) {
            stopping_brokers::note(active, broker);
        }
        let lease = Lease { broker, holder, ttl_ms: self.ttl_ms };
        let refused = match self.operation {
            ACQUIRE => acquire(active, lease).await,
            RENEW => renew(active, lease).await,
            RELEASE => release(active, lease).await,
            TELL => confirm(active).await,
            other => Some((ErrorCode::InvalidRequest, 0, format!("unknown operation {other}"))),
        };
        let (code, refusal, why) = match refused {
            None => (ErrorCode::None, 0, None),
            Some((code, refusal, why)) => (code, refusal, Some(Str::from(why))),
        };
        let answer = DisruptionLeaseResponse {
            error_code: code.number(),
            error_message: why,
            refusal,
            everybody_stops: stopping_brokers::everybody_stops(active),
            ..Default::default()
        };
        tell(active, answer)
    }
}

/// Adds who has the lease, and for how long.
fn tell(active: &ActiveController, answer: DisruptionLeaseResponse) -> DisruptionLeaseResponse {
    let (state, now, term) =
        (active.node.state(), active.node.now(), active.node.leadership().term);
    let ends_at = At::now(active).clock.ends_at(&state.image, term, now);
    match (state.image.lease(), ends_at) {
        (Some(lease), Some(ends_at)) => DisruptionLeaseResponse {
            broker_id: lease.broker.0,
            holder: Str::from(&*lease.holder),
            ttl_ms: lease.ttl_ms,
            remaining_ms: i64::try_from(ends_at.saturating_sub(now.tick).as_millis())
                .unwrap_or(i64::MAX),
            ..answer
        },
        _ => answer,
    }
}

type Refused = Option<(ErrorCode, i8, String)>;

async fn acquire(active: &Arc<ActiveController>, lease: Lease) -> Refused {
    let voters = voters(active).await;
    let at = Arc::clone(active);
    let decided = active.control.decide(move |controller| {
        let mut at = At::now(&at);
        let (is_over, ttl_ms) = (at.is_over(controller), lease.ttl_ms);
        let decision = controller.acquire_lease(lease, is_over, &voters);
        if decision.reply.is_ok() {
            at.begin(ttl_ms);
        }
        decision
    });
    match decided.await {
        Ok(Ok(())) => None,
        Ok(Err(error)) => {
            let refusal = match error {
                AcquireLeaseError::Held(_) => HELD,
                AcquireLeaseError::Unsafe { .. } => UNSAFE,
                AcquireLeaseError::UnknownBroker(_) | AcquireLeaseError::Request(_) => 0,
            };
            Some((error.code(), refusal, error.to_string()))
        }
        Err(error) => Some((error.code(), 0, error.to_string())),
    }
}

async fn renew(active: &Arc<ActiveController>, asked: Lease) -> Refused {
    let at = Arc::clone(active);
    let decided = active.control.decide(move |controller| {
        let mut at = At::now(&at);
        let is_over = at.is_over(controller);
        let decision = controller.renew_lease(asked.broker, &asked.holder, is_over);
        if let (Ok(()), Some(lease)) = (&decision.reply, controller.image.lease()) {
            at.begin(lease.ttl_ms);
        }
        decision
    });
    kept(decided.await)
}

async fn release(active: &Arc<ActiveController>, asked: Lease) -> Refused {
    let release = move |c: &Controller<'_>| c.release_lease(asked.broker, &asked.holder);
    kept(active.control.decide(release).await)
}

/// Makes sure that what this node knows of the lease is what holds.
async fn confirm(active: &Arc<ActiveController>) -> Refused {
    let nothing = |_: &Controller<'_>| Decision { records: Vec::new(), reply: () };
    let error = active.control.decide(nothing).await.err()?;
    Some((error.code(), 0, error.to_string()))
}

fn kept(decided: Result<Result<(), NotHeld>, CommitError>) -> Refused {
    match decided {
        Ok(Ok(())) => None,
        Ok(Err(error)) => Some((ErrorCode::InvalidRequest, NOT_HELD, error.to_string())),
        Err(error) => Some((error.code(), 0, error.to_string())),
    }
}

/// Ends the lease when its time has run out, for ever. Only the active controller counts.
pub(crate) async fn watch_lease(active: Arc<ActiveController>) {
    let clock = Arc::clone(&active.node.world.clock);
    let (mut leaderships, mut states) = (active.node.leaderships(), active.node.states());
    loop {
        let term = leaderships.borrow_and_update().active_term();
        let state = Arc::clone(&states.borrow_and_update());
        let ends_at = term
            .and_then(|term| At::now(&active).clock.ends_at(&state.image, term, active.node.now()));
        tokio::select! {
            biased;
            changed = leaderships.changed() => if changed.is_err() { return },
            changed = states.changed() => if changed.is_err() { return },
            () = clock.sleep_until(ends_at.unwrap_or(Duration::MAX)), if ends_at.is_some() => {
                end(&active).await;
            }
        }
    }
}

async fn end(active: &Arc<ActiveController>) {
    let at = Arc::clone(active);
    let decided = active.control.decide(move |controller| {
        // It may have been renewed meanwhile.
        let is_over = At::now(&at).is_over(controller);
        let nothing = Decision { records: Vec::new(), reply: () };
        if is_over { controller.end_lease() } else { nothing }
    });
    if let Err(error) = decided.await {
        tracing::debug!(%error, "cannot release the expired disruption lease; will retry");
        active.node.world.clock.sleep(PAUSE).await;
    }
}
