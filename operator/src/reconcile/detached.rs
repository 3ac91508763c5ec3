//! Runs a resource's reconcile as its own task, for the kinds that call servers which run users' code.
//!
//! A pass starts the task, and a later pass collects its result. A resource has at most one.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use client::admin::protection::Actor;
use crds::{Key, Resource};
use tokio::sync::Semaphore;

use super::kinds::{self, BrokerView, ResourceState};
use super::queue::Schedule;
use super::{ReconcileResult, Requeue};
use crate::background::Background;
use crate::now::Now;
use crate::owners::{self, Standing};
use crate::platform::Platform;

/// How often the scheduler looks for a task's result.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// What a task hands back.
pub(super) struct Finished {
    result: ReconcileResult,
    state: ResourceState,
    /// The version of the resource when the task was started.
    resource: Rc<Resource>,
}

/// Limits the concurrent reconciles among the dependents of each parent.
#[derive(Default)]
pub(super) struct Detached {
    permits: RefCell<BTreeMap<Key, Weak<Semaphore>>>,
}

impl Detached {
    pub(super) fn reconcile(
        &self,
        platform: &Rc<dyn Platform>,
        resource: &Rc<Resource>,
        schedule: &mut Schedule,
    ) -> ReconcileResult {
        if let Some(finished) = Background::take_result(&mut schedule.task) {
            schedule.state = finished.state;
            let before = finished.resource.meta();
            if before.uid != resource.meta().uid {
                schedule.state = ResourceState::default();
            } else if before.generation == resource.meta().generation
                && before.deletion_timestamp == resource.meta().deletion_timestamp
            {
                return finished.result;
            }
        }
        if schedule.task.is_none() {
            let permits = self.permits(platform.as_ref(), resource);
            let state = std::mem::take(&mut schedule.state);
            schedule.task = Some(Background::start(run(
                Rc::clone(platform),
                Rc::clone(resource),
                state,
                permits,
            )));
        }
        ReconcileResult { requeue: Requeue::Soon, ..ReconcileResult::RETRY }
    }

    fn permits(&self, platform: &dyn Platform, resource: &Resource) -> Rc<Semaphore> {
        let new = Rc::new(Semaphore::new(platform.limits().max_concurrent_reconciles));
        // A parent may be what unblocks its dependents.
        if kinds::is_parent(&resource.key()) {
            return new;
        }
        let mut permits = self.permits.borrow_mut();
        permits.retain(|_, semaphore| semaphore.strong_count() > 0);
        let shared = permits.entry(resource.parent_key()).or_insert_with(|| Rc::downgrade(&new));
        shared.upgrade().expect("unused semaphores were removed")
    }
}

async fn run(
    platform: Rc<dyn Platform>,
    resource: Rc<Resource>,
    mut state: ResourceState,
    permits: Rc<Semaphore>,
) -> Finished {
    let _permit = permits.acquire().await.expect("the semaphore is never closed");
    let key = resource.key();
    // The pass's snapshot may be older than the status that the previous task wrote.
    let resources = platform.resources();
    let (Some(current), Some(connect)) = (resources.get(&key), platform.connect()) else {
        return Finished { result: ReconcileResult::RETRY, state, resource };
    };
    let now = Now::from_clock(&*connect.world().clock);
    let view = BrokerView { parent: None, standing: Standing::Unknown };
    platform.reconcile_started(&key);
    let work = kinds::reconcile(platform.as_ref(), current, &resources, view, &mut state, now);
    let result = client::actor::within(Actor::Resource(owners::owner(&key)), Box::pin(work)).await;
    platform.reconcile_finished(&key, result.requeue);
    Finished { result, state, resource }
}
