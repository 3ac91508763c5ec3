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
const WAITING_MAX: usize = 32;
/// How many different texts are remembered for folding.
const RECORDERS_MAX: usize = 256;
/// How long one waits after the one before: a thousand Topics at once are to be made, not talked about. Each has a status
/// that says the same.
const BETWEEN: Duration = Duration::from_millis(50);

/// Tells what happened.
pub(super) struct Events {
    client: Client,
    reporter: Reporter,
    waiting: RefCell<VecDeque<(Rc<Resource>, Event)>>,
    wake: tokio::sync::Notify,
}

impl Events {
    pub(super) fn new(client: Client, instance: &str) -> Self {
        let reporter = Reporter {
            controller: "klamm-operator".to_owned(),
            instance: Some(instance.to_owned()),
        };
        Self { client, reporter, waiting: RefCell::default(), wake: tokio::sync::Notify::new() }
    }

    /// Tells it, soon.
    pub(super) fn tell(&self, about: &Rc<Resource>, event: Event) {
        let mut waiting = self.waiting.borrow_mut();
        if waiting.len() == WAITING_MAX {
            // A person should look at warnings.
            let goes = waiting.iter().position(|(_, event)| !event.is_warning).unwrap_or(0);
            waiting.remove(goes);
        }
        waiting.push_back((about.clone(), event));
        drop(waiting);
        self.wake.notify_one();
    }

    /// Sends what is to be told, for ever. `may_write`: whether we hold the lease.
    pub(super) async fn send(&self, clock: &dyn Clock, may_write: impl Fn() -> bool) {
        // A recorder folds Events of one reason into a series that keeps its first text, so each text has its own.
        let mut recorders = BTreeMap::new();
        loop {
            let next = self.waiting.borrow_mut().pop_front();
            let Some((about, event)) = next else {
                self.wake.notified().await;
                continue;
            };
            if !may_write() {
                continue;
            }
            let reference = about.object_ref();
            let sent = Kubernetes {
                type_: if event.is_warning { EventType::Warning } else { EventType::Normal },
                action: event.reason.clone(),
                reason: event.reason,
                // The API server refuses longer ones.
                note: Some(event.message.chars().take(1024).collect()),
                secondary: None,
            };
            if recorders.len() == RECORDERS_MAX {
                recorders.clear();
            }
            let recorder = recorders
                .entry(event.message)
                .or_insert_with(|| Recorder::new(self.client.clone(), self.reporter.clone()));
            if let Err(error) = recorder.publish(&sent, &reference).await {
                tracing::debug!(%error, resource = %event.about, "cannot publish an Event");
            }
            clock.sleep(BETWEEN).await;
        }
    }
}
