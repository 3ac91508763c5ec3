//! One run: a system under test and its clients, a schedule of faults, then quiet, then the checks.
//!
//! ```text
//! build ── clients write and read ──────────────────────────── settle ── collect ── checks
//!           └─ fault ─ heal ─ fault ─ heal ─ … ─ heal all ─┘   (no faults)
//! ```

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use world::clock::LocalFuture;
use world::simulated::{HostId, Simulation, SimulationOptions, Trace};

use crate::checks;
use crate::faults::{Fault, FaultCounts, FaultKind, Schedule, tiers};
use crate::history::{Event, History};
use crate::panics::PanicRecorder;

/// How long clients go on after the last fault, for the system to recover and serve.
const MAX_SETTLE_TIME: Duration = Duration::from_secs(20);
/// How long of that at least once it serves: groups miss their dead in less.
const MIN_SERVING_TIME: Duration = Duration::from_secs(8);

/// The property that no task panics, which a history does not show.
const NO_PANIC: &str = "no_panic";

/// How long reading everything at the end may take.
const COLLECT_TIMEOUT: Duration = Duration::from_secs(240);
/// How long a scripted run may take.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(1200);

/// A history that clients share.
pub type SharedHistory = Rc<RefCell<History>>;

/// What is put into the storm.
pub trait System {
    /// The properties that its workload is judged by.
    fn checks(&self) -> &'static [checks::Check] {
        &checks::ALL
    }

    /// Whether the run continues for minutes after the clients, to test the bucket's garbage collection.
    fn tests_bucket_gc(&self) -> bool {
        true
    }

    /// The names of the faults that [`Self::script`] injects.
    fn scripted_faults(&self) -> &'static [&'static str] {
        &[]
    }

    /// A run with its own clients and faults, which replaces the schedule once the hosts have started.
    fn script(
        &self,
        _simulation: &Simulation,
        _history: &SharedHistory,
    ) -> Option<LocalFuture<FaultCounts>> {
        None
    }

    /// Adds the hosts of the system itself, which faults strike. Nothing runs yet.
    fn build(&self, simulation: &Simulation) -> Vec<HostId>;

    /// Starts the process of one of these hosts, at first or again.
    fn start(&self, simulation: &Simulation, host: HostId);

    /// Asks the process of one of these hosts to stop, cleanly; nothing if there is none.
    fn stop(&self, simulation: &Simulation, host: HostId);

    /// The disk of one of these hosts fails now and then from now on, or not any more: until then its process
    /// may refuse to start, and end by itself.
    fn set_disk_failing(&self, host: HostId, is_failing: bool);

    /// Has a bit of what the host's process has stored rot, which one `draw` says; false if there is nothing.
    fn flip_bit(&self, simulation: &Simulation, host: HostId, seed: u64) -> bool;

    /// Whether the system says that it loses nothing with the disk of one of these hosts.
    fn can_lose_disk(&self, simulation: &Simulation, host: HostId) -> LocalFuture<bool>;

    /// Whether the system says that one of these hosts has all that belongs on its disk.
    fn is_in_sync(&self, simulation: &Simulation, host: HostId) -> LocalFuture<bool>;

    /// Has done to one of these hosts what people do to a cluster, and has it undone: `fault` is of such a kind.
    /// Tells whether it came about.
    fn maintenance(
        &self,
        simulation: &Simulation,
        host: HostId,
        fault: &Fault,
    ) -> LocalFuture<bool>;

    /// Whether the system uses the bucket, which may fail.
    fn has_bucket(&self, _simulation: &Simulation) -> bool {
        false
    }

    /// Adds the clients' hosts and starts them. They work until they are stopped.
    fn start_clients(&self, simulation: &Simulation, history: &SharedHistory);

    /// Ends their processes.
    fn stop_clients(&self, _simulation: &Simulation) {}

    /// Topics that may have lost what was acknowledged shortly before a power loss, after so many.
    fn lossy_topics(&self, power_losses: usize) -> Vec<String>;

    /// Stops the clients, and records an [`Event::Final`] for each partition.
    fn collect(&self, simulation: &Simulation, history: &SharedHistory) -> LocalFuture<()>;
}

/// What came of one run.
#[derive(Debug)]
pub struct Outcome {
    /// All that was observable.
    pub trace: Trace,
    /// Virtual time that passed.
    pub elapsed: Duration,
    /// Records that were acknowledged.
    pub acked: u64,
    /// How often each kind of fault struck, and each of [`tiers::MISHAPS`] came about.
    pub faults: BTreeMap<&'static str, u64>,
    /// How often each property was evaluated.
    pub evaluated: BTreeMap<&'static str, u64>,
    /// Which property is broken, and how.
    pub violations: Vec<(&'static str, String)>,
    /// Whether a script chose the faults.
    pub is_scripted: bool,
}

impl Outcome {
    /// Whether the run had enough in it to say anything: 10 seconds, 200 acknowledged records, 3
    /// faults with a recovery among them.
    pub fn is_significant(&self) -> bool {
        if self.is_scripted {
            return !self.faults.is_empty();
        }
        let count_of = |predicate: fn(FaultKind) -> bool| -> u64 {
            let kinds = FaultKind::ALL.into_iter().filter(|kind| predicate(*kind));
            kinds.filter_map(|kind| self.faults.get(kind.name())).sum()
        };
        let (faults, restarts) = (count_of(|_| true), count_of(FaultKind::is_restart));
        self.elapsed >= Duration::from_secs(10) && self.acked >= 200 && faults >= 3 && restarts >= 1
    }
}

/// Runs `system` through the storm of `seed`, keeping `trace_lines_max` lines of its trace.
pub fn run(
    system: &impl System,
    seed: u64,
    max_trace_lines: usize,
    panics: &PanicRecorder,
) -> Outcome {
    // What another run on this thread left.
    panics.take_for_this_thread();
    let options =
        SimulationOptions { trace_lines_max: max_trace_lines, ..SimulationOptions::new(seed) };
    let simulation = Simulation::new(options);
    let history = SharedHistory::default();
    let (elapsed, faults, collected) = simulation.run(simulate(system, &simulation, &history));

    let mut outcome = Outcome {
        trace: simulation.trace(),
        elapsed,
        acked: history.borrow().acked(),
        faults,
        evaluated: BTreeMap::new(),
        violations: Vec::new(),
        is_scripted: !system.scripted_faults().is_empty(),
    };
    for check in system.checks() {
        let result = (check.run)(&history.borrow());
        outcome.evaluated.insert(check.name, result.evaluated);
        outcome
            .violations
            .extend(result.violations.into_iter().map(|message| (check.name, message)));
    }
    outcome.evaluated.insert(NO_PANIC, 1);
    outcome
        .violations
        .extend(panics.take_for_this_thread().into_iter().map(|message| (NO_PANIC, message)));
    if !collected {
        let message =
            format!("the logs could not be read within {COLLECT_TIMEOUT:?} after the healing");
        outcome.violations.push(("recovers", message));
    }
    outcome
}

/// The run itself; how long it took, what struck, and whether all could be read at the end.
async fn simulate(
    system: &impl System,
    simulation: &Simulation,
    history: &SharedHistory,
) -> (Duration, FaultCounts, bool) {
    let hosts = system.build(simulation);
    let schedule = Schedule::generate(&mut simulation.random("faults"), hosts.len());
    for host in &hosts {
        system.start(simulation, *host);
    }
    if let Some(script) = system.script(simulation, history) {
        let fault_counts = simulation.timeout(SCRIPT_TIMEOUT, script).await;
        return (
            simulation.elapsed(),
            fault_counts.clone().unwrap_or_default(),
            fault_counts.is_some(),
        );
    }
    system.start_clients(simulation, history);
    let mut power_losses = 0;
    let on_power_loss = |at| {
        power_losses += 1;
        history.borrow_mut().record(Event::PowerLost { at });
    };
    let (mut fault_counts, maintenance) =
        schedule.run(simulation, system, &hosts, on_power_loss).await;
    for topic in system.lossy_topics(power_losses) {
        history.borrow_mut().record(Event::Lossy { topic });
    }
    simulation.record(format_args!("healed"));
    history.borrow_mut().record(Event::Healed);
    settle(simulation, history).await;
    maintenance.finish(simulation, &mut fault_counts).await;
    if system.has_bucket(simulation) {
        if system.tests_bucket_gc() {
            tiers::inject_gc_faults(simulation, system, &hosts, &mut fault_counts).await;
        }
        fault_counts.extend(simulation.bucket_fault_counts());
    }
    let collected = simulation.timeout(COLLECT_TIMEOUT, system.collect(simulation, history)).await;
    (simulation.elapsed(), fault_counts, collected.is_some())
}

/// Lets clients go on, until all that they write to is served again and for a while after that.
async fn settle(simulation: &Simulation, history: &SharedHistory) {
    const STEP: Duration = Duration::from_millis(500);
    let healed = history.borrow().now();
    let deadline = simulation.elapsed() + MAX_SETTLE_TIME - MIN_SERVING_TIME;
    while simulation.elapsed() < deadline && !history.borrow().is_served_since(healed) {
        simulation.sleep(STEP).await;
    }
    simulation.sleep(MIN_SERVING_TIME).await;
}
