//! The faults of the mirror workload. None of them loses a committed record of the source.

use std::time::Duration;

use client::admin::mirrors::MirrorState;

use super::{Run, Side};
use crate::checks::mirror::Ending;
use crate::runner::System;

/// The names of the faults and endings in reports.
pub(in crate::klamm) const NAMES: [&str; 12] = [
    "source_restart",
    "copy_restart",
    "copy_power_loss",
    "copy_power_loss_all",
    "copy_disk_loss",
    "copy_freeze",
    "clusters_partitioned",
    "mirror_paused",
    "cutover",
    "failover",
    "source_loss",
    PARTITION_STOPPED,
];
/// Counts the runs in which a loss in the source had an effect.
pub(super) const PARTITION_STOPPED: &str = "partition_stopped";

pub(super) fn name_of(ending: Ending) -> &'static str {
    NAMES[8 + ending as usize]
}

impl Run {
    /// Injects a fault, waits until both clusters have recovered, and returns its name.
    pub(super) async fn inject(&self) -> &'static str {
        let (kind, simulation) = (self.draw("fault", 8) as usize, &self.simulation);
        simulation.record(format_args!("fault: {}", NAMES[kind]));
        let host = self.copy.hosts[self.draw("host", 3) as usize];
        match kind {
            0 => self.restart_one(&self.source).await,
            1 => self.restart_one(&self.copy).await,
            2 => simulation.power_loss(host),
            3 => self.copy.hosts.iter().for_each(|it| simulation.power_loss(*it)),
            4 => {
                simulation.kill(host);
                simulation.disk(host).replace();
            }
            5 => simulation.pause(host, Duration::from_millis(self.draw("outage", 4000))),
            6 => self.separate_clusters(),
            _ => self.set_state(MirrorState::Paused).await,
        }
        self.sleep_up_to("outage", 5000).await;
        simulation.heal_all();
        self.start_stopped(&self.copy);
        if kind == 7 {
            self.set_state(MirrorState::Mirroring).await;
        }
        self.wait_until_in_sync(&self.copy).await;
        if kind == 4 {
            // The broker must vote again before the next one fails.
            simulation.sleep(Duration::from_secs(5)).await;
        }
        NAMES[kind]
    }

    pub(super) async fn restart_one(&self, side: &Side) {
        self.simulation.kill(side.hosts[self.draw("host", side.hosts.len() as u64) as usize]);
        self.sleep_up_to("outage", 3000).await;
        self.start_stopped(side);
        self.wait_until_in_sync(side).await;
    }

    pub(super) fn start_stopped(&self, side: &Side) {
        let stopped = side.hosts.iter().filter(|it| !self.simulation.is_running(**it));
        stopped.for_each(|it| side.klamm.start(&self.simulation, *it));
    }

    pub(super) fn separate_clusters(&self) {
        for source in &self.source.hosts {
            for copy in &self.copy.hosts {
                self.simulation.block_link(*source, *copy);
                self.simulation.block_link(*copy, *source);
            }
        }
    }
}
