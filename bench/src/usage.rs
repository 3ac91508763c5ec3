//! Measures the CPU and memory use of broker processes, and the CPU use of other processes, from
//! `/proc`.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use e2e::process::memory_bytes;

/// Linux reports process CPU time in hundredths of a second.
const TICKS_PER_SECOND: f64 = 100.0;

/// The pid of the parent of all kernel threads.
const KTHREADD: u32 = 2;

/// Fields of `/proc/PID/stat`.
struct Stat {
    parent: u32,
    user: f64,
    system: f64,
}

impl Stat {
    fn parse(line: &str) -> Result<Self> {
        // The command name may contain spaces, so fields are counted from its end.
        let rest = line.rsplit_once(") ").context("unexpected format of /proc/PID/stat")?.1;
        let fields: Vec<&str> = rest.split(' ').collect();
        let field =
            |number: usize| fields.get(number).copied().context("too few fields in /proc/PID/stat");
        Ok(Self {
            parent: field(1)?.parse()?,
            user: field(11)?.parse::<f64>()? / TICKS_PER_SECOND,
            system: field(12)?.parse::<f64>()? / TICKS_PER_SECOND,
        })
    }
}

/// Returns the user and system CPU seconds that a process has used.
pub(crate) fn cpu_seconds(pid: u32) -> Result<(f64, f64)> {
    let stat = Stat::parse(&std::fs::read_to_string(format!("/proc/{pid}/stat"))?)?;
    Ok((stat.user, stat.system))
}

/// Returns the total user and system CPU seconds of several processes.
pub(crate) fn total_cpu_seconds(pids: &[u32]) -> Result<(f64, f64)> {
    pids.iter().try_fold((0.0, 0.0), |(user, system), pid| {
        let (process_user, process_system) = cpu_seconds(*pid)?;
        Ok((user + process_user, system + process_system))
    })
}

/// Returns the resident memory of a process, in bytes.
pub(crate) fn resident_bytes(pid: u32) -> Result<u64> {
    memory_bytes(pid, "VmRSS")
}

/// Resets the [`peak_memory`] of these processes to their current resident memory.
pub(crate) fn reset_peak_memory(pids: &[u32]) -> Result<()> {
    pids.iter().try_for_each(|pid| {
        let file = format!("/proc/{pid}/clear_refs");
        // Writing 5 resets the peak resident set size; see proc(5).
        std::fs::write(&file, "5").with_context(|| format!("cannot write to {file}"))
    })
}

/// Returns the peak resident memory of each process, in bytes.
pub(crate) fn peak_memory(pids: &[u32]) -> Result<Vec<u64>> {
    pids.iter().map(|pid| memory_bytes(*pid, "VmHWM")).collect()
}

/// The CPU seconds used so far by every process on the machine.
struct CpuSnapshot {
    /// User processes, by pid.
    processes: BTreeMap<u32, f64>,
    /// All kernel threads. Writeback of the brokers' data is accounted only here.
    kernel: f64,
    /// Steal time: CPU that the hypervisor gave to other guests.
    stolen: f64,
}

impl CpuSnapshot {
    fn now() -> Result<Self> {
        let mut snapshot = Self { processes: BTreeMap::new(), kernel: 0.0, stolen: 0.0 };
        for entry in std::fs::read_dir("/proc")? {
            let Some(pid) = entry?.file_name().to_str().and_then(|name| name.parse().ok()) else {
                continue;
            };
            // The process may have exited since the directory was listed.
            let Ok(stat) = std::fs::read_to_string(format!("/proc/{pid}/stat")) else { continue };
            let stat = Stat::parse(&stat)?;
            if pid == KTHREADD || stat.parent == KTHREADD {
                snapshot.kernel += stat.user + stat.system;
            } else {
                snapshot.processes.insert(pid, stat.user + stat.system);
            }
        }
        let stat = std::fs::read_to_string("/proc/stat")?;
        let first = stat.lines().next().context("an empty /proc/stat")?;
        // cpu user nice system idle iowait irq softirq steal
        let stolen = first.split_whitespace().nth(8).unwrap_or("0");
        snapshot.stolen = stolen.parse::<f64>()? / TICKS_PER_SECOND;
        Ok(snapshot)
    }

    /// Returns the CPU seconds that processes other than `own_pids` used since `before`.
    fn foreign_cpu_since(&self, before: &Self, own_pids: &[u32]) -> f64 {
        let used = |(pid, now): (&u32, &f64)| now - before.processes.get(pid).unwrap_or(&0.0);
        let others = self.processes.iter().filter(|(pid, _)| !own_pids.contains(pid));
        others.map(used).sum()
    }
}

/// Measures resource usage between `start` and `stop`.
pub(crate) struct Meter {
    pids: Vec<u32>,
    server: (f64, f64),
    client: (f64, f64),
    snapshot: CpuSnapshot,
    start_time: std::time::Instant,
}

/// The resource usage of one measurement. CPU times are in seconds.
#[derive(Clone, Debug, serde::Serialize)]
pub(crate) struct Cost {
    pub(crate) seconds: f64,
    pub(crate) server_user: f64,
    pub(crate) server_system: f64,
    pub(crate) client_cpu: f64,
    /// CPU time of kernel threads, mostly writeback.
    pub(crate) kernel_cpu: f64,
    /// Time in which a virtual CPU waited for its host. It grows with the wake-ups that the workload itself causes.
    pub(crate) stolen_cpu: f64,
    /// CPU time of processes that are not part of the benchmark.
    pub(crate) foreign_cpu: f64,
    /// Total resident bytes of the broker processes.
    pub(crate) server_resident: u64,
}

impl Cost {
    pub(crate) fn server_cpu(&self) -> f64 {
        self.server_user + self.server_system
    }

    /// Returns the fraction of the machine's CPU that unrelated processes used.
    pub(crate) fn foreign_share(&self) -> f64 {
        let cores = std::thread::available_parallelism().map_or(1.0, |cores| cores.get() as f64);
        self.foreign_cpu / (self.seconds * cores)
    }
}

impl Meter {
    /// Starts measuring the combined usage of these processes.
    pub(crate) fn start(pids: &[u32]) -> Result<Self> {
        let snapshot = CpuSnapshot::now()?;
        let server = total_cpu_seconds(pids)?;
        let client = cpu_seconds(std::process::id())?;
        let pids = pids.to_vec();
        Ok(Self { pids, server, client, snapshot, start_time: std::time::Instant::now() })
    }

    pub(crate) fn stop(&self) -> Result<Cost> {
        let seconds = self.start_time.elapsed().as_secs_f64();
        let server = total_cpu_seconds(&self.pids)?;
        let client = cpu_seconds(std::process::id())?;
        let snapshot = CpuSnapshot::now()?;
        let own_pids: Vec<u32> = self.pids.iter().copied().chain([std::process::id()]).collect();
        Ok(Cost {
            seconds,
            server_user: server.0 - self.server.0,
            server_system: server.1 - self.server.1,
            client_cpu: client.0 + client.1 - self.client.0 - self.client.1,
            kernel_cpu: snapshot.kernel - self.snapshot.kernel,
            stolen_cpu: snapshot.stolen - self.snapshot.stolen,
            foreign_cpu: snapshot.foreign_cpu_since(&self.snapshot, &own_pids),
            server_resident: self
                .pids
                .iter()
                .try_fold(0, |sum, pid| anyhow::Ok(sum + resident_bytes(*pid)?))?,
        })
    }
}
