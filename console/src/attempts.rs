//! Limits failed logins. An address's attempts for one name run one by one, so that parallel requests
//! neither get more guesses nor count as failures.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use tokio::sync::Notify;
use world::World;

use crate::problem::{Problem, Result};
use crate::sessions::digest;

/// The failed logins that one address may have per minute.
const FAILURES_PER_NAME: usize = 10;
const FAILURES_PER_ADDRESS: usize = 100;
const FAILURE_WINDOW: Duration = Duration::from_secs(60);
const RUNNING_PER_ADDRESS: usize = 16;

/// An address, and the digest of a user's name.
type Caller = (IpAddr, String);

struct Failure {
    caller: Caller,
    /// The digest of the credentials.
    secret: String,
    at: Duration,
}

#[derive(Default)]
pub(crate) struct Attempts {
    running: RefCell<BTreeSet<Caller>>,
    failures: RefCell<Vec<Failure>>,
    ended: Notify,
}

/// Once it has passed its check, it counts as failed unless it is forgiven.
pub(crate) struct Attempt<'a> {
    attempts: &'a Attempts,
    world: &'a World,
    caller: Caller,
    secret: String,
    queued_at: Duration,
    has_failed: bool,
    is_concluded: bool,
}

impl Attempts {
    pub(crate) async fn wait_for_turn<'a>(
        &'a self,
        world: &'a World,
        peer: IpAddr,
        user: &str,
        secret: &str,
    ) -> Attempt<'a> {
        let caller = (peer, digest(user));
        let queued_at = world.clock.tick();
        let try_start = || {
            let mut running = self.running.borrow_mut();
            running.iter().filter(|(it, _)| *it == peer).count() < RUNNING_PER_ADDRESS
                && running.insert(caller.clone())
        };
        while !try_start() {
            self.ended.notified().await;
        }
        Attempt {
            attempts: self,
            world,
            caller,
            secret: digest(secret),
            queued_at,
            has_failed: false,
            is_concluded: false,
        }
    }
}

impl Attempt<'_> {
    pub(crate) fn check(&mut self) -> Result<()> {
        let now = self.world.clock.tick();
        let mut failures = self.attempts.failures.borrow_mut();
        failures.retain(|it| now < it.at + FAILURE_WINDOW);
        let for_name = || failures.iter().filter(|it| it.caller == self.caller);
        let for_address = failures.iter().filter(|it| it.caller.0 == self.caller.0);
        if for_name().any(|it| it.secret == self.secret && it.at > self.queued_at) {
            return Err(Problem::unauthorized("the brokers have just refused these credentials"));
        } else if for_name().count() >= FAILURES_PER_NAME
            || for_address.count() >= FAILURES_PER_ADDRESS
        {
            return Err(
                Problem::too_many("too many logins have failed").hint("try again in a minute")
            );
        }
        self.has_failed = true;
        Ok(())
    }

    pub(crate) fn forgive(&mut self) {
        self.has_failed = false;
    }

    /// Notes that the brokers have answered. A cancelled attempt proves nothing about its credentials.
    pub(crate) fn conclude(&mut self) {
        self.is_concluded = true;
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        self.attempts.running.borrow_mut().remove(&self.caller);
        if self.has_failed {
            let secret = if self.is_concluded { self.secret.clone() } else { String::new() };
            self.attempts.failures.borrow_mut().push(Failure {
                caller: self.caller.clone(),
                secret,
                at: self.world.clock.tick(),
            });
        }
        self.attempts.ended.notify_waiters();
    }
}
