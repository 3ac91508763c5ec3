//! What people do to a cluster while it is harmed: each a story of its own beside the schedule, which undoes what
//! it did.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use tokio::task::JoinHandle;
use world::clock::LocalFuture;
use world::simulated::Simulation;
use world::tasks::spawn_local;

use super::{FaultCounts, FaultKind};

/// How long stories may go on once all else is over: replicas are copied, and brokers missed.
const FINISH_TIMEOUT: Duration = Duration::from_secs(90);

/// The stories that were begun.
#[derive(Default)]
pub struct MaintenanceTasks {
    /// What came about.
    fault_counts: Rc<RefCell<FaultCounts>>,
    tasks: Vec<JoinHandle<()>>,
}

impl MaintenanceTasks {
    /// Begins a story, which says in the end whether what it is about came about.
    pub(super) fn spawn(&mut self, kind: FaultKind, operation: LocalFuture<bool>) {
        let fault_counts = Rc::clone(&self.fault_counts);
        self.tasks.push(spawn_local(async move {
            if operation.await {
                *fault_counts.borrow_mut().entry(kind.name()).or_default() += 1;
            }
        }));
    }

    /// Waits until all are over, or it has taken too long: then the checks find what is left behind. Adds what
    /// came about.
    pub async fn finish(self, simulation: &Simulation, fault_counts: &mut FaultCounts) {
        let deadline = simulation.elapsed() + FINISH_TIMEOUT;
        for mut task in self.tasks {
            let remaining = deadline.saturating_sub(simulation.elapsed());
            if simulation.timeout(remaining, &mut task).await.is_none() {
                simulation.record(format_args!("a story has no end"));
                task.abort();
            }
        }
        for (kind, count) in self.fault_counts.take() {
            *fault_counts.entry(kind).or_default() += count;
        }
    }
}
