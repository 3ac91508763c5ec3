//! Administrative operations that run concurrently with the fault schedule. Each is a task that
//! reverts its own changes.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use world::clock::LocalFuture;
use world::simulated::Simulation;
use world::tasks::TaskHandle;
use world::tasks::spawn_local;

use super::{FaultCounts, FaultKind};

/// How long the operations may continue after all faults have ended, to copy replicas and to detect
/// stopped brokers.
const FINISH_TIMEOUT: Duration = Duration::from_secs(90);

/// The operations that have been started.
#[derive(Default)]
pub struct MaintenanceTasks {
    /// The number of operations of each kind that took effect.
    fault_counts: Rc<RefCell<FaultCounts>>,
    tasks: Vec<TaskHandle>,
}

impl MaintenanceTasks {
    /// Starts an operation, which resolves to whether it took effect.
    pub(super) fn spawn(&mut self, kind: FaultKind, operation: LocalFuture<bool>) {
        let fault_counts = Rc::clone(&self.fault_counts);
        self.tasks.push(spawn_local(async move {
            if operation.await {
                *fault_counts.borrow_mut().entry(kind.name()).or_default() += 1;
            }
        }));
    }

    /// Waits for all operations and adds their counts. Any that time out are aborted, and the
    /// checks then report their leftovers.
    pub async fn finish(self, simulation: &Simulation, fault_counts: &mut FaultCounts) {
        let deadline = simulation.elapsed() + FINISH_TIMEOUT;
        for mut task in self.tasks {
            let remaining = deadline.saturating_sub(simulation.elapsed());
            if simulation.timeout(remaining, &mut task).await.is_none() {
                simulation.record(format_args!("a maintenance operation did not finish"));
                task.abort();
            }
        }
        for (kind, count) in self.fault_counts.take() {
            *fault_counts.entry(kind).or_default() += count;
        }
    }
}
