//! What happened, for people: Events of the API server, folded by it and by us.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use crds::Resource;
use kube::Client;
use kube::runtime::events::{Event as Kubernetes, EventType, Recorder, Reporter};
use world::Clock;

use super::Event;

/// Events that wait to be sent; those that are too many are dropped, the oldest first, and warnings last.
const MAX_QUEUED: usize = 32;
/// How many different texts are remembered for folding.
const MAX_RECORDERS: usize = 256;
/// How long one waits after the one before: a thousand Topics at once are to be made, not talked about. Each has a status
/// that says the same.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(50);

/// Tells what happened.
pub(super) struct Events {
    client: Client,
    reporter: Reporter,
    queue: RefCell<VecDeque<(Rc<Resource>, Event)>>,
    notify: tokio::sync::Notify,
}

impl Events {
    pub(super) fn new(client: Client, instance: &str) -> Self {
        let reporter = Reporter {
            controller: "klamm-operator".to_owned(),
            instance: Some(instance.to_owned()),
        };
        Self { client, reporter, queue: RefCell::default(), notify: tokio::sync::Notify::new() }
    }

    /// Tells it, soon.
    pub(super) fn enqueue(&self, resource: &Rc<Resource>, event: Event) {
        let mut queue = self.queue.borrow_mut();
        if queue.len() == MAX_QUEUED {
            // A person should look at warnings.
            let evicted = queue.iter().position(|(_, event)| !event.is_warning).unwrap_or(0);
            queue.remove(evicted);
        }
        queue.push_back((resource.clone(), event));
        drop(queue);
        self.notify.notify_one();
    }

    /// Sends what is to be told, for ever. `may_write`: whether we hold the lease.
    pub(super) async fn run(&self, clock: &dyn Clock, is_leader: impl Fn() -> bool) {
        // A recorder folds Events of one reason into a series that keeps its first text, so each text has its own.
        let mut recorders = BTreeMap::new();
        loop {
            let next = self.queue.borrow_mut().pop_front();
            let Some((resource, event)) = next else {
                self.notify.notified().await;
                continue;
            };
            if !is_leader() {
                continue;
            }
            let reference = resource.object_ref();
            let kube_event = Kubernetes {
                type_: if event.is_warning { EventType::Warning } else { EventType::Normal },
                action: event.reason.clone(),
                reason: event.reason,
                // The API server refuses longer ones.
                note: Some(event.message.chars().take(1024).collect()),
                secondary: None,
            };
            if recorders.len() == MAX_RECORDERS {
                recorders.clear();
            }
            let recorder = recorders
                .entry(event.message)
                .or_insert_with(|| Recorder::new(self.client.clone(), self.reporter.clone()));
            if let Err(error) = recorder.publish(&kube_event, &reference).await {
                tracing::debug!(%error, resource = %event.regarding, "cannot publish an Event");
            }
            clock.sleep(PUBLISH_INTERVAL).await;
        }
    }
}
