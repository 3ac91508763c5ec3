//! Publishes Kubernetes Events, aggregating repeated ones.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use crds::Resource;
use kube::Client;
use kube::runtime::events::{Event as Kubernetes, EventType, Recorder, Reporter};
use world::Clock;

use super::Event;

/// The capacity of the queue. When it is full, the oldest Event is dropped, and warnings are
/// dropped last.
const MAX_QUEUED: usize = 32;
/// The number of distinct messages that are remembered for aggregation.
const MAX_RECORDERS: usize = 256;
/// The pause between Events, so that they do not slow down the creation of a thousand Topics. Each
/// resource's status has the same information.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(50);

/// A rate-limited queue of Events.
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

    /// Queues an Event for publishing.
    pub(super) fn enqueue(&self, resource: &Rc<Resource>, event: Event) {
        let mut queue = self.queue.borrow_mut();
        if queue.len() == MAX_QUEUED {
            // Warnings matter more, so drop a normal Event if there is one.
            let evicted = queue.iter().position(|(_, event)| !event.is_warning).unwrap_or(0);
            queue.remove(evicted);
        }
        queue.push_back((resource.clone(), event));
        drop(queue);
        self.notify.notify_one();
    }

    /// Publishes queued Events forever. Events are dropped while `is_leader` returns false.
    pub(super) async fn run(&self, clock: &dyn Clock, is_leader: impl Fn() -> bool) {
        // A recorder aggregates Events of one reason into a series that keeps the first message, so
        // each message gets its own recorder.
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
                // The API server rejects longer notes.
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
