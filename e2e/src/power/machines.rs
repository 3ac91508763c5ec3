//! The simulated machines, each with a disk that can lose power and a boot ID file.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process};
use world::simulated::SeededRng;

use super::Plan;
use super::disk::Unsynced;
use super::file_system::MachineVolume;
use crate::cluster::{Cluster, Machine};

/// The longest time between the failures of two disks in one power cut.
const STAGGER_MAX: Duration = Duration::from_millis(200);

/// The machines of brokers 1, 2, ….
pub(super) struct Machines {
    hosts: Vec<Host>,
    rng: SeededRng,
    unsynced: Unsynced,
}

struct Host {
    volume: MachineVolume,
    machine: Machine,
    boot_id: PathBuf,
}

impl Host {
    fn write_boot_id(&self, rng: &mut SeededRng) -> Result<()> {
        Ok(fs::write(&self.boot_id, format!("{:032x}\n", rng.next_u64()))?)
    }
}

impl Machines {
    pub(super) fn set_up(plan: &Plan, dir: &Path) -> Result<Self> {
        let mut rng = SeededRng::new(plan.seed, &["power"]);
        let mut hosts = Vec::new();
        for id in 1..=plan.brokers {
            let disk = dir.join(format!("disk-{id}"));
            let boot_id = dir.join(format!("boot-{id}"));
            let host = Host {
                volume: MachineVolume::create(plan.file_system, &disk)?,
                machine: Machine { data_dir: disk.join("data"), boot_id: Some(boot_id.clone()) },
                boot_id,
            };
            host.write_boot_id(&mut rng)?;
            hosts.push(host);
        }
        Ok(Self { hosts, rng, unsynced: Unsynced::Random(SeededRng::new(plan.seed, &["pages"])) })
    }

    pub(super) fn for_cluster(&self) -> Vec<Machine> {
        self.hosts.iter().map(|host| host.machine.clone()).collect()
    }

    /// Cuts the power of all machines under their running brokers, and boots them again. Broker `lost` gets an empty
    /// disk.
    ///
    /// In two of three cuts, the disks stop one after the other. Whatever the brokers acknowledge meanwhile is then
    /// missing from the first disks.
    pub(super) fn cut_all(&mut self, cluster: &mut Cluster, lost: Option<i32>) -> Result<()> {
        let is_staggered = self.rng.chance(2, 3);
        let mut running: Vec<&Host> = self.hosts.iter().collect();
        let mut halted = Vec::new();
        while !running.is_empty() {
            if is_staggered && !halted.is_empty() {
                std::thread::sleep(self.rng.duration(&(Duration::ZERO..STAGGER_MAX)));
            }
            let host = running.swap_remove(self.rng.index(running.len()));
            halted.push((host, host.volume.halt()));
        }
        // A broker must not see another sync succeed, and it cannot exit while it waits for its disk.
        for pid in cluster.pids() {
            let pid = Pid::from_raw(pid.try_into()?).context("a broker has no process ID")?;
            kill_process(pid, Signal::KILL)?;
        }
        let remains: Vec<_> = halted
            .into_iter()
            .map(|(host, disk)| (host, disk.after_power_loss(&mut self.unsynced)))
            .collect();
        for id in cluster.ids() {
            cluster.kill(id)?;
        }
        for (host, disk) in remains {
            host.volume.remount(disk)?;
            host.write_boot_id(&mut self.rng)?;
        }
        lost.map_or(Ok(()), |id| self.hosts[usize::try_from(id - 1)?].volume.erase())
    }

    /// Cuts the power of the machine whose turn it is, and boots it again. Its broker must have exited.
    pub(super) fn cut_one(&mut self, round: u64) -> Result<()> {
        let host = &self.hosts[usize::try_from(round)? % self.hosts.len()];
        host.volume.lose_power(&mut self.unsynced)?;
        host.write_boot_id(&mut self.rng)
    }

    /// Cuts the power of the first two machines, which keep their boot IDs. Their brokers must have exited.
    pub(super) fn cut_two_unnoticed(&self) -> Result<()> {
        // A torn journal would reveal the loss, and a whole one would undo it.
        self.hosts.iter().take(2).try_for_each(|host| host.volume.lose_power(&mut Unsynced::Lost))
    }
}
