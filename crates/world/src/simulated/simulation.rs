//! The universe from the storm's side: start hosts, break them, let time pass.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::task::LocalSet;

use crate::World;
use crate::bucket::Bucket;
use crate::clock::LocalFuture;
use crate::tasks::spawn_local;

use super::bucket::{BucketFaults, ResponseHold, SimulatedBucket, Store};
use super::clock::SimulatedClock;
use super::disk::{DiskControl, Drive, SimulatedDisk};
use super::host::{HostId, Process, SimulationCore, locked};
use super::net::SimulatedNet;
use super::network::{NetFaults, Network};
use super::random::SeededRng;
use super::rng::SimulatedRng;
use super::tasks::{PoolLatency, SimulatedTasks};
use super::trace::Trace;

/// The most hosts of one simulation.
const HOSTS_MAX: usize = 64;

/// What a simulation is made from.
#[derive(Clone, Debug)]
pub struct SimulationOptions {
    /// All chance comes from it.
    pub seed: u64,
    /// How many lines of the trace are kept as text.
    pub trace_lines_max: usize,
    /// Bytes on each host's disk.
    pub disk_bytes: u64,
}

impl SimulationOptions {
    /// A simulation from `seed`, without text, with 1 GiB disks.
    pub fn new(seed: u64) -> Self {
        Self { seed, trace_lines_max: 0, disk_bytes: 1 << 30 }
    }
}

/// A small universe. Cheap to clone; it stays on its thread.
#[derive(Clone)]
pub struct Simulation {
    inner: Rc<Inner>,
}

struct Inner {
    options: SimulationOptions,
    core: Arc<SimulationCore>,
    network: Arc<Network>,
    store: Arc<Store>,
    hosts: RefCell<Vec<Host>>,
}

struct Host {
    name: Arc<str>,
    drive: Arc<Drive>,
    skew_ms: Arc<AtomicI64>,
    latency: Arc<Mutex<PoolLatency>>,
    run_count: u64,
    /// The running process, if there is one.
    process: Option<(Arc<Process>, Duration)>,
    running: Option<Rc<RefCell<ProcessTasks>>>,
}

/// The tasks of a host's process.
#[derive(Default)]
struct ProcessTasks {
    tasks: Option<LocalSet>,
    /// Virtual time until which the process does nothing.
    paused_until: Duration,
    waker: Option<Waker>,
}

impl Simulation {
    /// A universe without hosts, in which no time passes before [`Simulation::run`].
    pub fn new(options: SimulationOptions) -> Self {
        let core = Arc::new(SimulationCore::new(options.seed, options.trace_lines_max));
        let network = Arc::new(Network::new(options.seed));
        let store = Arc::new(Store::new(options.seed));
        let hosts = RefCell::default();
        Self { inner: Rc::new(Inner { options, core, network, store, hosts }) }
    }

    /// Runs `main`, the storm itself, on a runtime whose time is virtual, to its end. Then all that
    /// still runs is killed.
    pub fn run<T>(&self, main: impl Future<Output = T>) -> T {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .expect("a runtime without reactor needs nothing from the kernel");
        let outcome = LocalSet::new().block_on(&runtime, async {
            self.inner.core.begin();
            let outcome = main.await;
            for host in self.hosts() {
                self.kill(host);
            }
            outcome
        });
        self.inner.core.end();
        outcome
    }

    /// The seed that all of it comes from.
    pub fn seed(&self) -> u64 {
        self.inner.options.seed
    }

    /// Numbers for the storm's own use, in a stream called `concern`.
    pub fn random(&self, stream: &str) -> SeededRng {
        SeededRng::new(self.seed(), &["storm", stream])
    }

    /// Virtual time since the start.
    pub fn elapsed(&self) -> Duration {
        self.inner.core.elapsed()
    }

    /// Lets virtual time pass.
    pub async fn sleep(&self, duration: Duration) {
        tokio::time::sleep_until(self.inner.core.instant(self.elapsed() + duration)).await;
    }

    /// Runs `future` for at most `time`.
    pub async fn timeout<T>(
        &self,
        duration: Duration,
        future: impl Future<Output = T>,
    ) -> Option<T> {
        let deadline = self.inner.core.instant(self.elapsed() + duration);
        tokio::time::timeout_at(deadline, future).await.ok()
    }

    /// Adds a line of the storm's own to the trace.
    pub fn record(&self, event: std::fmt::Arguments<'_>) {
        self.inner.core.record("storm", event);
    }

    /// What happened so far.
    pub fn trace(&self) -> Trace {
        self.inner.core.trace()
    }

    // Hosts.

    /// A machine called `name`, with power and an empty disk, and no process.
    pub fn add_host(&self, name: &str) -> HostId {
        let mut hosts = self.inner.hosts.borrow_mut();
        assert!(hosts.len() < HOSTS_MAX, "a simulation has at most {HOSTS_MAX} hosts");
        assert!(hosts.iter().all(|host| *host.name != *name), "a host is called {name} already");
        let id = HostId(u8::try_from(hosts.len()).expect("it is below the maximum"));
        let name: Arc<str> = name.into();
        self.inner.network.add_host(Arc::clone(&name));
        hosts.push(Host {
            drive: Arc::new(Drive::new(self.seed(), &name, self.inner.options.disk_bytes)),
            name,
            skew_ms: Arc::default(),
            latency: Arc::default(),
            run_count: 0,
            process: None,
            running: None,
        });
        id
    }

    /// All hosts, in the order in which they were added.
    pub fn hosts(&self) -> Vec<HostId> {
        let hosts = u8::try_from(self.inner.hosts.borrow().len()).expect("below the maximum");
        (0..hosts).map(HostId).collect()
    }

    fn with_host<T>(&self, host: HostId, f: impl FnOnce(&mut Host) -> T) -> T {
        f(&mut self.inner.hosts.borrow_mut()[host.index()])
    }

    /// The host's name.
    pub fn name(&self, host: HostId) -> Arc<str> {
        self.with_host(host, |host| Arc::clone(&host.name))
    }

    /// The world of the host's running process; begins one if there is none.
    pub fn world(&self, host: HostId) -> World {
        let (process, started_at) = self.process(host);
        let world = |state: &mut Host| World {
            clock: Arc::new(SimulatedClock {
                process: Arc::clone(&process),
                started_at,
                skew_ms: Arc::clone(&state.skew_ms),
            }),
            disk: Arc::new(SimulatedDisk {
                process: Arc::clone(&process),
                drive: Arc::clone(&state.drive),
            }),
            net: Arc::new(SimulatedNet {
                process: Arc::clone(&process),
                network: Arc::clone(&self.inner.network),
            }),
            rng: Arc::new(SimulatedRng::new(Arc::clone(&process))),
            tasks: Arc::new(SimulatedTasks::new(Arc::clone(&process), Arc::clone(&state.latency))),
        };
        self.with_host(host, world)
    }

    /// The bucket, as the host's running process reaches it.
    pub fn bucket(&self, host: HostId) -> Arc<dyn Bucket> {
        let (process, _) = self.process(host);
        Arc::new(SimulatedBucket { process, store: Arc::clone(&self.inner.store) })
    }

    fn process(&self, host: HostId) -> (Arc<Process>, Duration) {
        let now = self.elapsed();
        self.with_host(host, |state| {
            let start_process = || {
                state.run_count += 1;
                let (core, name) = (Arc::clone(&self.inner.core), Arc::clone(&state.name));
                self.inner.network.power_restored(host, now);
                let process = Process::new(core, host, name, state.run_count);
                process.record(format_args!("process {} begins", state.run_count));
                (Arc::new(process), now)
            };
            state.process.get_or_insert_with(start_process).clone()
        })
    }

    /// Starts the host's process with the future that `main` makes; all tasks that it starts belong to
    /// it. The process ends when none is left, or when it is killed.
    ///
    /// # Panics
    /// When one is running already, or outside [`Simulation::run`].
    pub fn start(&self, host: HostId, main: impl FnOnce(World) -> LocalFuture<()>) {
        assert!(!self.is_running(host), "a host has one process");
        let world = self.world(host);
        let running = Rc::<RefCell<ProcessTasks>>::default();
        self.with_host(host, |host| host.running = Some(Rc::clone(&running)));
        let tasks = LocalSet::new();
        tasks.spawn_local(main(world));
        running.borrow_mut().tasks = Some(tasks);
        let simulation = self.clone();
        let process = self.process(host).0;
        spawn_local(async move {
            ProcessRunner { process: Arc::clone(&process), running, pause: None }.await;
            if process.is_alive() {
                simulation.exit_process(host, "ends");
            }
        });
    }

    /// Whether the host has a process.
    pub fn is_running(&self, host: HostId) -> bool {
        self.with_host(host, |host| host.running.is_some())
    }

    /// Ends the process and drops its tasks; false if there is none.
    fn stop_process(&self, host: HostId, cause: &str) -> bool {
        let Some((process, _)) = self.with_host(host, |host| host.process.take()) else {
            return false;
        };
        process.record(format_args!("process {} {cause}", process.run_id));
        // From here on nothing that the tasks do while they are dropped has any effect.
        process.mark_dead();
        if let Some(running) = self.with_host(host, |host| host.running.take()) {
            let ProcessTasks { tasks, waker, .. } = running.take();
            drop(tasks);
            if let Some(waker) = waker {
                waker.wake();
            }
        }
        true
    }

    /// As [`Simulation::end`], and the kernel tidies up after it.
    fn exit_process(&self, host: HostId, cause: &str) {
        if self.stop_process(host, cause) {
            self.inner.network.process_killed(host, self.elapsed());
            self.with_host(host, |host| host.drive.process_ended());
        }
    }

    /// Kills the host's process (`kill -9`): what it wrote stays, synced or not. A process may kill
    /// itself; then the calling task goes on until it next waits, without any effect.
    pub fn kill(&self, host: HostId) {
        self.exit_process(host, "is killed");
    }

    /// Takes the host's power away: the process dies, and what was not synced is kept, lost or torn.
    /// The power is back when a process is started again.
    pub fn power_loss(&self, host: HostId) {
        self.inner.core.record(&self.name(host), format_args!("fault: power loss"));
        self.stop_process(host, "loses power");
        self.inner.network.power_lost(host);
        self.with_host(host, |host| host.drive.lose_power());
    }

    /// Stops the host's process for a while (`SIGSTOP`): its tasks do nothing, its sockets stay open.
    pub fn pause(&self, host: HostId, duration: Duration) {
        self.inner.core.record(&self.name(host), format_args!("fault: pause {duration:?}"));
        let deadline = self.elapsed() + duration;
        self.with_host(host, |host| {
            if let Some(running) = &host.running {
                let mut running = running.borrow_mut();
                running.paused_until = running.paused_until.max(deadline);
            }
        });
    }

    /// Moves the host's wall clock.
    pub fn jump_clock(&self, host: HostId, delta_ms: i64) {
        self.inner.core.record(&self.name(host), format_args!("fault: clock jumps {delta_ms} ms"));
        self.with_host(host, |host| host.skew_ms.fetch_add(delta_ms, Ordering::Relaxed));
    }

    /// Breaks the host's disk.
    pub fn disk(&self, host: HostId) -> DiskControl {
        self.with_host(host, |host| DiskControl {
            core: Arc::clone(&self.inner.core),
            name: Arc::clone(&host.name),
            drive: Arc::clone(&host.drive),
        })
    }

    /// Changes how long the host's blocking work takes.
    pub fn set_pool_latency(&self, host: HostId, latency: PoolLatency) {
        self.inner.core.record(&self.name(host), format_args!("fault: {latency:?}"));
        self.with_host(host, |host| *locked(&host.latency) = latency);
    }

    // Network and bucket.

    /// Lets nothing get from one host to another. What is on its way arrives after the healing.
    pub fn block_link(&self, from: HostId, to: HostId) {
        let to_name = self.name(to);
        self.inner.core.record(&self.name(from), format_args!("fault: cut to {to_name}"));
        self.inner.network.block_link(from, to);
    }

    /// Undoes [`Simulation::cut`].
    pub fn heal(&self, from: HostId, to: HostId) {
        if self.inner.network.is_blocked(from, to) {
            let to_name = self.name(to);
            self.inner.core.record(&self.name(from), format_args!("heal to {to_name}"));
            self.inner.network.heal(from, to);
        }
    }

    /// Undoes all cuts.
    pub fn heal_all(&self) {
        for from in self.hosts() {
            for to in self.hosts() {
                self.heal(from, to);
            }
        }
    }

    /// Changes how the network misbehaves.
    pub fn set_net_faults(&self, faults: NetFaults) {
        self.record(format_args!("fault: {faults:?}"));
        self.inner.network.set_faults(faults);
    }

    /// Changes how the bucket misbehaves.
    pub fn set_bucket_faults(&self, faults: BucketFaults) {
        self.record(format_args!("fault: {faults:?}"));
        self.inner.store.set_faults(faults);
    }

    /// How often it has, by what went wrong: `request_refused`, `answer_lost`, `late_success`, `stale_list`.
    pub fn bucket_fault_counts(&self) -> BTreeMap<&'static str, u64> {
        self.inner.store.fault_counts()
    }

    /// Waits at most `time` until the bucket has done for a host what `is_it` knows by its line in the trace, such as
    /// `delete KEY`. One can wait at a time.
    pub async fn hold_bucket_response(
        &self,
        host: HostId,
        matches: fn(&str) -> bool,
        duration: Duration,
    ) -> Option<ResponseHold> {
        self.timeout(duration, self.inner.store.set_breakpoint(host, matches)).await?.ok()
    }
}

/// Polls a process's tasks, except while it is paused, until they are done or it is dead.
struct ProcessRunner {
    process: Arc<Process>,
    running: Rc<RefCell<ProcessTasks>>,
    pause: Option<Pin<Box<tokio::time::Sleep>>>,
}

impl Future for ProcessRunner {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.get_mut();
        let paused_until = {
            let mut running = this.running.borrow_mut();
            running.waker = Some(cx.waker().clone());
            running.paused_until
        };
        if this.process.is_alive() && paused_until > this.process.core.elapsed() {
            let deadline = this.process.core.instant(paused_until);
            let mut pause = Box::pin(tokio::time::sleep_until(deadline));
            if pause.as_mut().poll(cx).is_pending() {
                this.pause = Some(pause);
                return Poll::Pending;
            }
        }
        // Not borrowed while they run, so that a process can end itself.
        let Some(mut tasks) = this.running.borrow_mut().tasks.take() else {
            return Poll::Ready(());
        };
        let result = Pin::new(&mut tasks).poll(cx);
        if result.is_pending() && this.process.is_alive() {
            this.running.borrow_mut().tasks = Some(tasks);
            return Poll::Pending;
        }
        Poll::Ready(())
    }
}
