//! A cluster of three separate `klamm broker` processes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use launch::Process;
use serde_json::Value;

use crate::process::{Shell, binary, eventually, klamm};

/// Three `klamm broker` processes, each with its own port and data directory.
pub(crate) struct BrokerProcesses {
    pub(crate) processes: BTreeMap<u16, Process<()>>,
    addresses: [SocketAddr; 3],
    pub(crate) dir: tempfile::TempDir,
}

fn free_address() -> SocketAddr {
    launch::free_address().expect("a port is free")
}

impl BrokerProcesses {
    pub(crate) fn start() -> Self {
        let dir = tempfile::tempdir().expect("cannot create a temporary directory");
        let addresses = std::array::from_fn(|_| free_address());
        let mut cluster = Self { processes: BTreeMap::new(), addresses, dir };
        (1..=3).for_each(|id| cluster.start_broker(id));
        cluster.wait_until_serving();
        cluster
    }

    pub(crate) fn wait_until_serving(&self) {
        eventually("three brokers are up", || {
            let status = self.run("cluster status -o json").out;
            let status: Value = serde_json::from_str(&status).unwrap_or_default();
            status["brokersUp"] == 3
        });
    }

    /// Kills a broker, as in a crash.
    pub(crate) fn kill(&mut self, id: u16) {
        let mut process = self.processes.remove(&id).expect("the broker is running");
        process.kill().expect("cannot kill the broker");
    }

    /// Returns a broker's data directory.
    pub(crate) fn data_dir(&self, id: u16) -> PathBuf {
        self.dir.path().join(format!("data-{id}"))
    }

    /// Deletes the data directory of a stopped broker.
    pub(crate) fn wipe(&self, id: u16) {
        std::fs::remove_dir_all(self.data_dir(id)).expect("the data directory exists");
    }

    pub(crate) fn start_broker(&mut self, id: u16) {
        let address = self.addresses[usize::from(id - 1)];
        let broker = launch::Broker::at(binary(), &self.data_dir(id), address, free_address())
            .in_cluster(id, self.addresses)
            .with(["offsets.topic.num.partitions=3"])
            .log_level("warn");
        let process = Process::start_logged(format!("broker {id}"), &mut broker.command());
        self.processes.insert(id, process.expect("klamm starts"));
    }
}

impl Shell for BrokerProcesses {
    fn command(&self, line: &str) -> Command {
        let bootstrap = self.addresses.map(|address| address.to_string()).join(",");
        let mut command = klamm(self.dir.path());
        command.args(line.split(' ')).env("KLAMM_BOOTSTRAP", bootstrap);
        command
    }
}
