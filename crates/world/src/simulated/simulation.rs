//! The simulation driver's interface: starting hosts, injecting faults and advancing time.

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

use crate::bucket::Bucket;
use crate::clock::LocalFuture;
use crate::supervisor::Policy;
use crate::sync::lock;
use crate::tasks::spawn_local;
use crate::{World, watch};

use super::bucket::{BucketFaults, ResponseHold, SimulatedBucket, Store};
use super::clock::SimulatedClock;
use super::disk::{DiskControl, Drive, SimulatedDisk};
use super::host::{HostId, Process, SimulationCore};
use super::net::SimulatedNet;
use super::network::{HostNetFaults, NetFaults, Network};
use super::random::SeededRng;
use super::rng::SimulatedRng;
use super::tasks::{Hang, PoolLatency, SimulatedTasks};
use super::trace::Trace;

/// The maximum number of hosts in a simulation.
const HOSTS_MAX: usize = 64;

#[derive(Clone, Debug)]
pub struct SimulationOptions {
    /// The seed of all randomness.
    pub seed: u64,
    /// The number of trace lines to keep as text.
    pub trace_lines_max: usize,
    /// The capacity of each host's disk.
    pub disk_bytes: u64,
    /// What the disks report as [`crate::Disk::bytes_per_request`].
    pub bytes_per_request: Option<usize>,
}

impl SimulationOptions {
    /// Returns options with `seed`, no trace text and 1 GiB disks.
    pub fn new(seed: u64) -> Self {
        Self { seed, trace_lines_max: 0, disk_bytes: 1 << 30, bytes_per_request: None }
    }
}

/// A set of simulated hosts with their network and bucket. Cheap to clone, and not `Send`.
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
    hang: watch::Sender<Hang>,
    run_count: u64,
    /// The current process and its start time, if there is one.
    process: Option<(Arc<Process>, Duration)>,
    running: Option<Rc<RefCell<ProcessTasks>>>,
}

/// The tasks of a host's process.
#[derive(Default)]
struct ProcessTasks {
    tasks: Option<LocalSet>,
    /// The virtual time until which the process is paused.
    paused_until: Duration,
    waker: Option<Waker>,
}

impl Simulation {
    /// Creates a simulation without hosts. No time passes before [`Simulation::run`].
    pub fn new(options: SimulationOptions) -> Self {
        let core = Arc::new(SimulationCore::new(options.seed, options.trace_lines_max));
        let network = Arc::new(Network::new(options.seed));
        let store = Arc::new(Store::new(options.seed));
        let hosts = RefCell::default();
        Self { inner: Rc::new(Inner { options, core, network, store, hosts }) }
    }

    /// Runs the driver `main` to completion in virtual time, and then kills all remaining
    /// processes.
    pub fn run<T>(&self, main: impl Future<Output = T>) -> T {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .expect("a runtime without an I/O driver cannot fail to build");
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

    pub fn seed(&self) -> u64 {
        self.inner.options.seed
    }

    /// Returns the driver's own random stream with the given name.
    pub fn random(&self, stream: &str) -> SeededRng {
        SeededRng::new(self.seed(), &["storm", stream])
    }

    /// Returns the virtual time since the start.
    pub fn elapsed(&self) -> Duration {
        self.inner.core.elapsed()
    }

    /// Sleeps in virtual time.
    pub async fn sleep(&self, duration: Duration) {
        tokio::time::sleep_until(self.inner.core.instant(self.elapsed() + duration)).await;
    }

    /// Runs `future` for at most `duration` of virtual time. Returns `None` on timeout.
    pub async fn timeout<T>(
        &self,
        duration: Duration,
        future: impl Future<Output = T>,
    ) -> Option<T> {
        let deadline = self.inner.core.instant(self.elapsed() + duration);
        tokio::time::timeout_at(deadline, future).await.ok()
    }

    /// Adds an event of the driver to the trace.
    pub fn record(&self, event: std::fmt::Arguments<'_>) {
        self.inner.core.record("simulation", event);
    }

    /// Returns the trace so far.
    pub fn trace(&self) -> Trace {
        self.inner.core.trace()
    }

    // Hosts.

    /// Adds a powered host with an empty disk and no process.
    pub fn add_host(&self, name: &str) -> HostId {
        let mut hosts = self.inner.hosts.borrow_mut();
        assert!(hosts.len() < HOSTS_MAX, "a simulation has at most {HOSTS_MAX} hosts");
        assert!(hosts.iter().all(|host| *host.name != *name), "a host named {name} already exists");
        let id = HostId(u8::try_from(hosts.len()).expect("the host count is below the maximum"));
        let name: Arc<str> = name.into();
        self.inner.network.add_host(Arc::clone(&name));
        hosts.push(Host {
            drive: Arc::new(Drive::new(&self.inner.options, &name)),
            name,
            skew_ms: Arc::default(),
            latency: Arc::default(),
            hang: watch::channel(Hang::default()).0,
            run_count: 0,
            process: None,
            running: None,
        });
        id
    }

    /// Returns all hosts, in the order in which they were added.
    pub fn hosts(&self) -> Vec<HostId> {
        let hosts = u8::try_from(self.inner.hosts.borrow().len())
            .expect("the host count is below the maximum");
        (0..hosts).map(HostId).collect()
    }

    fn with_host<T>(&self, host: HostId, f: impl FnOnce(&mut Host) -> T) -> T {
        f(&mut self.inner.hosts.borrow_mut()[host.index()])
    }

    /// Returns the host's name.
    pub fn name(&self, host: HostId) -> Arc<str> {
        self.with_host(host, |host| Arc::clone(&host.name))
    }

    /// Returns the world of the host's current process, creating a process if there is none.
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
            tasks: Arc::new(SimulatedTasks::new(
                Arc::clone(&process),
                Arc::clone(&state.latency),
                state.hang.subscribe(),
            )),
        };
        self.with_host(host, world)
    }

    /// Returns the bucket as seen by the host's current process.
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

    /// Starts the host's process with the future that `main` returns. All tasks that it spawns
    /// belong to the process, which ends when none is left or when it is killed.
    ///
    /// # Panics
    /// Panics if a process is already running, or outside [`Simulation::run`].
    pub fn start(&self, host: HostId, main: impl FnOnce(World) -> LocalFuture<()>) {
        assert!(!self.is_running(host), "the host already has a running process");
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

    /// Whether the host has a running process.
    pub fn is_running(&self, host: HostId) -> bool {
        self.with_host(host, |host| host.running.is_some())
    }

    /// Ends the process and drops its tasks. Returns `false` if there is no process.
    fn stop_process(&self, host: HostId, cause: &str) -> bool {
        let Some((process, _)) = self.with_host(host, |host| host.process.take()) else {
            return false;
        };
        process.record(format_args!("process {} {cause}", process.run_id));
        // Mark the process as dead first, so that the destructors of its tasks have no effect.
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

    /// Like [`Simulation::stop_process`], but also releases the process's sockets, locks and
    /// unlinked files, as the kernel does.
    fn exit_process(&self, host: HostId, cause: &str) {
        if self.stop_process(host, cause) {
            self.inner.network.process_killed(host, self.elapsed());
            self.with_host(host, |host| host.drive.process_ended());
        }
    }

    /// Kills the host's process (`kill -9`). Its writes are kept, whether synced or not. If a
    /// process kills itself, the calling task continues without effect until it next yields.
    pub fn kill(&self, host: HostId) {
        self.exit_process(host, "is killed");
    }

    /// Returns the supervised tasks that the host's process has started so far.
    pub fn supervised_tasks(&self, host: HostId) -> BTreeMap<&'static str, Policy> {
        self.process(host).0.panics.started_tasks()
    }

    /// Makes one supervised task of this name panic: now if one is running, or else when one starts.
    pub fn inject_panic(&self, host: HostId, task: &'static str) {
        let (process, _) = self.process(host);
        process.record(format_args!("task {task} is to panic"));
        process.panics.inject(task);
    }

    /// Cuts the host's power. The process dies, and unsynced writes are kept, lost or torn. The
    /// power returns when a new process starts.
    pub fn power_loss(&self, host: HostId) {
        self.inner.core.record(&self.name(host), format_args!("fault: power loss"));
        self.stop_process(host, "loses power");
        self.inner.network.power_lost(host);
        self.with_host(host, |host| host.drive.lose_power());
    }

    /// Pauses the host's process for `duration` (`SIGSTOP`). Its tasks do not run, and its sockets
    /// stay open.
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

    /// Moves the host's wall clock by `delta_ms`.
    pub fn jump_clock(&self, host: HostId, delta_ms: i64) {
        self.inner.core.record(&self.name(host), format_args!("fault: clock jumps {delta_ms} ms"));
        self.with_host(host, |host| host.skew_ms.fetch_add(delta_ms, Ordering::Relaxed));
    }

    /// Returns the fault controls of the host's disk.
    pub fn disk(&self, host: HostId) -> DiskControl {
        self.with_host(host, |host| DiskControl {
            core: Arc::clone(&self.inner.core),
            name: Arc::clone(&host.name),
            drive: Arc::clone(&host.drive),
        })
    }

    /// Sets the latency of the host's blocking work.
    pub fn set_pool_latency(&self, host: HostId, latency: PoolLatency) {
        self.inner.core.record(&self.name(host), format_args!("fault: {latency:?}"));
        self.with_host(host, |host| *lock(&host.latency) = latency);
    }

    /// Sets which of the host's work hangs.
    pub fn set_hang(&self, host: HostId, hang: Hang) {
        self.inner.core.record(&self.name(host), format_args!("fault: {hang:?}"));
        self.with_host(host, |host| host.hang.send(hang));
    }

    // Network and bucket.

    /// Sets the lasting faults of one host's network.
    pub fn set_host_net_faults(&self, host: HostId, faults: HostNetFaults) {
        self.inner.core.record(&self.name(host), format_args!("fault: {faults:?}"));
        self.inner.network.set_host_faults(host, faults);
    }

    /// Blocks all traffic from one host to another, in that direction only. Bytes in flight arrive
    /// after the link is healed.
    pub fn block_link(&self, from: HostId, to: HostId) {
        let to_name = self.name(to);
        self.inner.core.record(&self.name(from), format_args!("fault: cut to {to_name}"));
        self.inner.network.block_link(from, to);
    }

    /// Reverts [`Simulation::block_link`].
    pub fn heal(&self, from: HostId, to: HostId) {
        if self.inner.network.is_blocked(from, to) {
            let to_name = self.name(to);
            self.inner.core.record(&self.name(from), format_args!("heal to {to_name}"));
            self.inner.network.heal(from, to);
        }
    }

    /// Heals all blocked links.
    pub fn heal_all(&self) {
        for from in self.hosts() {
            for to in self.hosts() {
                self.heal(from, to);
            }
        }
    }

    /// Sets the network faults.
    pub fn set_net_faults(&self, faults: NetFaults) {
        self.record(format_args!("fault: {faults:?}"));
        self.inner.network.set_faults(faults);
    }

    pub fn set_bucket_faults(&self, faults: BucketFaults) {
        self.record(format_args!("fault: {faults:?}"));
        self.inner.store.set_faults(faults);
    }

    /// Returns how often each bucket fault was injected: `request_refused`, `answer_lost`,
    /// `late_success` and `stale_list`.
    pub fn bucket_fault_counts(&self) -> BTreeMap<&'static str, u64> {
        self.inner.store.fault_counts()
    }

    /// Waits at most `duration` for a successful request from `host` whose trace line, such as
    /// `delete KEY`, satisfies `matches`, and holds back its response. Only one caller can wait at
    /// a time.
    pub async fn hold_bucket_response(
        &self,
        host: HostId,
        matches: fn(&str) -> bool,
        duration: Duration,
    ) -> Option<ResponseHold> {
        self.timeout(duration, self.inner.store.set_breakpoint(host, matches)).await?.ok()
    }
}

/// Polls a process's tasks, except while it is paused, until they complete or the process dies.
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
        // Take the tasks out of the `RefCell` while they run, so that a process can kill itself.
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
