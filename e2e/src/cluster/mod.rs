//! A cluster of Klamm or Apache Kafka brokers, each a process that a test can kill, pause or
//! isolate.

mod clients;
pub mod partitions;
mod product;
mod queues;
pub mod segments;
mod transactions;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use wire::create_topics::request::{CreatableTopic, CreatableTopicConfig};
use wire::describe_quorum::request as quorum;
use wire::describe_quorum::response::PartitionData as Quorum;
use wire::metadata::request::MetadataRequestTopic;
use wire::metadata::response::{MetadataResponsePartition, MetadataResponseTopic};
use wire::{
    CreateTopicsRequest, DescribeQuorumRequest, ElectLeadersRequest, ErrorCode, MetadataRequest,
    Request, Str,
};

use crate::cache;
use crate::network::{BROKER_PORT, Network};
use crate::process::{Process, wait_until, wrap_command};
use crate::requests::{get, send_request};

pub use product::{Product, SECOND_CLUSTER};

/// The timeout for all replicas to be in sync.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(90);
/// The timeout for one request to one broker.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for a page of metrics, which callers do not ask for again.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(60);
/// The name of the quorum's log in DescribeQuorum.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// The configuration of a cluster.
pub struct ClusterSpec {
    /// The number of brokers, which are all controllers too.
    pub count: i32,
    /// The broker implementation.
    pub product: Product,
    /// A private network, or `None` for loopback.
    pub network: Option<Network>,
    /// Additional broker settings, in which `{id}` is replaced by the broker's ID.
    pub settings: Vec<String>,
    /// A wrapper program and its arguments for each broker. If empty, brokers run directly.
    pub prefix: Vec<OsString>,
    /// The machine of each broker, from broker 1. With `None`, data is kept in the cluster's
    /// temporary directory.
    pub machines: Option<Vec<Machine>>,
}

/// The per-broker environment.
#[derive(Clone, Debug)]
pub struct Machine {
    /// The data directory.
    pub data_dir: PathBuf,
    /// The file with the machine's boot ID, or `None` for the kernel's. Klamm only.
    pub boot_id: Option<PathBuf>,
}

/// A running cluster of brokers 1, 2, …, which are all controllers too.
pub struct Cluster {
    product: Product,
    network: Option<Network>,
    settings: Vec<String>,
    prefix: Vec<OsString>,
    nodes: Vec<Node>,
    brokers: BTreeMap<i32, Process>,
    /// Last, so that it is deleted after the brokers have ended.
    dir: TempDir,
}

/// The addresses and machine of a broker.
#[derive(Clone, Debug)]
struct Node {
    id: i32,
    address: SocketAddr,
    /// The controller's port, for products that use a separate one.
    controller_port: u16,
    http: SocketAddr,
    machine: Machine,
}

/// The leader, replicas and ISR of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionState {
    /// The leader's ID, or -1 if there is none.
    pub leader: i32,
    /// The replicas, of which the first is the preferred leader.
    pub replicas: Vec<i32>,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
}

impl Cluster {
    /// Starts `count` Klamm brokers on loopback with additional settings, in which `{id}` is
    /// replaced by the broker's ID.
    ///
    /// # Errors
    /// If the brokers do not form a cluster in time.
    pub fn start(count: i32, settings: &[&str]) -> Result<Self> {
        Self::start_product(Product::klamm()?, count, settings)
    }

    /// Like [`Cluster::start`], with either product.
    ///
    /// # Errors
    /// If the brokers do not form a cluster in time.
    pub fn start_product(product: Product, count: i32, settings: &[&str]) -> Result<Self> {
        let settings = settings.iter().map(ToString::to_string).collect();
        let (network, prefix, machines) = (None, Vec::new(), None);
        Self::launch(ClusterSpec { count, product, network, settings, prefix, machines })
    }

    /// Starts a cluster.
    ///
    /// # Errors
    /// If the brokers do not form a cluster in time.
    pub fn launch(spec: ClusterSpec) -> Result<Self> {
        let ClusterSpec { count, product, network, settings, prefix, machines } = spec;
        let dir = tempfile::Builder::new().prefix("klamm-e2e-").tempdir()?;
        let nodes = (1..=count).map(|id| {
            let data_dir = dir.path().join(format!("data-{id}"));
            let default_machine = Machine { data_dir, boot_id: None };
            let machine = machines.as_ref().map_or(default_machine, |all| all[index(id)].clone());
            Node::allocate(id, network.as_ref(), machine)
        });
        let nodes = nodes.collect::<Result<Vec<_>>>()?;
        let brokers = BTreeMap::new();
        let mut cluster = Self { dir, product, network, settings, prefix, nodes, brokers };
        for id in cluster.ids() {
            cluster.start_broker(id)?;
        }
        for id in cluster.ids() {
            cluster.wait_until_ready(id)?;
        }
        Ok(cluster)
    }

    /// Returns the broker IDs.
    pub fn ids(&self) -> Vec<i32> {
        self.nodes.iter().map(|node| node.id).collect()
    }

    /// Returns the private network, if any.
    pub fn network(&self) -> Option<&Network> {
        self.network.as_ref()
    }

    /// Returns the private network mutably, if any.
    pub fn network_mut(&mut self) -> Option<&mut Network> {
        self.network.as_mut()
    }

    /// Kills the brokers and returns the network for reuse.
    pub fn into_network(self) -> Option<Network> {
        self.network
    }

    /// Returns the comma-separated `host:port` of all brokers.
    pub fn bootstrap(&self) -> String {
        self.nodes.iter().map(|node| node.address.to_string()).collect::<Vec<_>>().join(",")
    }

    /// Returns each broker's ID and metrics address.
    pub fn http_addresses(&self) -> Vec<(i32, SocketAddr)> {
        self.nodes.iter().map(|node| (node.id, node.http)).collect()
    }

    /// Returns a broker's address for clients.
    pub fn address(&self, id: i32) -> SocketAddr {
        self.nodes[index(id)].address
    }

    /// Starts a broker's process.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn start_broker(&mut self, id: i32) -> Result<()> {
        let node = &self.nodes[index(id)];
        let expand_id = |setting: &String| setting.replace("{id}", &id.to_string());
        let settings: Vec<String> = self.settings.iter().map(expand_id).collect();
        let mut command = self.product.command(node, &self.nodes, &settings, self.dir.path())?;
        if let Some(network) = &self.network {
            command = network.in_namespace(id, &command);
        }
        command = wrap_command(&self.prefix, &command);
        command.current_dir(self.dir.path());
        let process = Process::start(format!("broker {id}"), &mut command, |_| None)?;
        self.brokers.insert(id, process);
        Ok(())
    }

    /// Waits until a broker reports that it is ready.
    ///
    /// # Errors
    /// On timeout.
    pub fn wait_until_ready(&mut self, id: i32) -> Result<()> {
        let mut broker = self.brokers.remove(&id).context("the broker was not started")?;
        let ready = broker.wait_until_ready(|| match self.product {
            Product::Klamm(_) => {
                get(self.nodes[index(id)].http, "/readyz", REQUEST_TIMEOUT).is_ok()
            }
            Product::Kafka(_) => self.describe_quorum(id).is_ok(),
        });
        let ready = ready.with_context(|| self.recent_output());
        self.brokers.insert(id, broker);
        ready
    }

    /// Starts another broker with the next ID, and waits until it is ready.
    ///
    /// # Errors
    /// On timeout.
    pub fn add_broker(&mut self) -> Result<i32> {
        let id = i32::try_from(self.nodes.len())? + 1;
        let data_dir = self.dir.path().join(format!("data-{id}"));
        let machine = Machine { data_dir, boot_id: None };
        self.nodes.push(Node::allocate(id, self.network.as_ref(), machine)?);
        self.start_broker(id)?;
        self.wait_until_ready(id)?;
        Ok(id)
    }

    /// Stops the broker that was added last, and removes it from the list.
    ///
    /// # Errors
    /// If the broker does not exit cleanly.
    pub fn remove_broker(&mut self) -> Result<i32> {
        let id = self.nodes.last().context("the cluster has no brokers")?.id;
        self.terminate(id)?;
        self.wait_for_exit(id)?;
        self.nodes.pop();
        Ok(id)
    }

    /// Deletes the data of a stopped broker.
    ///
    /// # Errors
    /// If the broker is running or its data cannot be deleted.
    pub fn replace_disk(&self, id: i32) -> Result<()> {
        ensure!(!self.brokers.contains_key(&id), "broker {id} is running");
        Ok(std::fs::remove_dir_all(self.disk(id))?)
    }

    /// Returns a broker's data directory.
    pub fn disk(&self, id: i32) -> &Path {
        &self.nodes[index(id)].machine.data_dir
    }

    /// Runs `klamm` against the cluster and returns its output.
    ///
    /// # Errors
    /// If the command fails.
    pub fn klamm(&self, arguments: &[&str]) -> Result<String> {
        cache::run(self.command("")?.args(arguments))
    }

    /// Like [`Self::klamm`], with space-separated arguments.
    ///
    /// # Errors
    /// If the command fails.
    pub fn run_klamm(&self, command_line: &str) -> Result<String> {
        cache::run(&mut self.command(command_line)?)
    }

    /// Builds a `klamm` command for the cluster from space-separated arguments.
    ///
    /// # Errors
    /// If the binary cannot be built.
    pub fn command(&self, command_line: &str) -> Result<Command> {
        let mut command = match &self.product {
            Product::Klamm(binary) => launch::isolated(binary),
            Product::Kafka(_) => launch::isolated(&crate::server::klamm_binary()?),
        };
        command.args(command_line.split_whitespace()).env("KLAMM_BOOTSTRAP", self.bootstrap());
        Ok(command)
    }

    /// Returns the concatenated metrics of all running brokers.
    ///
    /// # Errors
    /// If a broker does not respond.
    pub fn metrics(&self) -> Result<String> {
        self.brokers
            .keys()
            .map(|id| get(self.nodes[index(*id)].http, "/metrics", SCRAPE_TIMEOUT))
            .collect()
    }

    /// Returns the quorum's voters.
    ///
    /// # Errors
    /// If the quorum cannot be described.
    pub fn voters(&self) -> Result<Vec<i32>> {
        let leader = self.controller()?;
        let quorum = self.describe_quorum(leader)?;
        Ok(quorum.current_voters.iter().map(|voter| voter.replica_id).collect())
    }

    /// Returns the process IDs of the running brokers.
    pub fn pids(&self) -> Vec<u32> {
        self.brokers.values().map(Process::id).collect()
    }

    /// Whether a broker's process is running.
    ///
    /// # Errors
    /// If its status cannot be read.
    pub fn is_running(&mut self, id: i32) -> Result<bool> {
        self.brokers.get_mut(&id).map_or(Ok(false), Process::is_running)
    }

    /// Sends SIGKILL to a broker and returns the time.
    ///
    /// # Errors
    /// If the broker is not running.
    pub fn kill(&mut self, id: i32) -> Result<Instant> {
        self.brokers.remove(&id).context("the broker is not running")?.kill()
    }

    /// Sends SIGTERM to a broker and returns the time.
    ///
    /// # Errors
    /// If the broker is not running.
    pub fn terminate(&mut self, id: i32) -> Result<Instant> {
        let signalled_at = Instant::now();
        self.brokers.get_mut(&id).context("the broker is not running")?.terminate()?;
        Ok(signalled_at)
    }

    /// Pauses a broker with SIGSTOP, or resumes it with SIGCONT.
    ///
    /// # Errors
    /// If the broker is not running.
    pub fn set_paused(&mut self, id: i32, is_paused: bool) -> Result<()> {
        let signal = if is_paused { "STOP" } else { "CONT" };
        self.brokers.get_mut(&id).context("the broker is not running")?.signal(signal)
    }

    /// Waits for a terminated broker to exit.
    ///
    /// # Errors
    /// If the broker does not exit cleanly in time.
    pub fn wait_for_exit(&mut self, id: i32) -> Result<()> {
        let mut broker = self.brokers.remove(&id).context("the broker is not running")?;
        let status = broker.wait(SETTLE_TIMEOUT)?;
        ensure!(
            self.product.is_clean_exit(status),
            "broker {id} ended with {status}\n{}",
            broker.recent_output()
        );
        Ok(())
    }

    /// Returns the most recent output of all brokers.
    pub fn recent_output(&self) -> String {
        self.brokers.values().map(Process::recent_output).collect()
    }

    /// Creates a topic with three replicas and `min.insync.replicas=2`, or with one on a single broker.
    ///
    /// # Errors
    /// If the topic is not created in time.
    pub fn create_topic(&self, name: &str, partitions: i32) -> Result<()> {
        self.create_topic_with(name, partitions, &[])
    }

    /// Like [`Cluster::create_topic`], with topic settings.
    ///
    /// # Errors
    /// If the topic is not created in time.
    pub fn create_topic_with(
        &self,
        name: &str,
        partitions: i32,
        settings: &[(&str, &str)],
    ) -> Result<()> {
        let setting = |(name, value): &(&str, &str)| CreatableTopicConfig {
            name: Str::from(*name),
            value: Some(Str::from(*value)),
            ..Default::default()
        };
        let is_single = self.nodes.len() == 1;
        let topic = CreatableTopic {
            name: Str::from(name),
            num_partitions: partitions,
            replication_factor: if is_single { 1 } else { 3 },
            configs: [("min.insync.replicas", if is_single { "1" } else { "2" })]
                .iter()
                .chain(settings)
                .map(setting)
                .collect(),
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        // Retry, because a ready broker may not know yet that the others are ready.
        wait_until("the topic is created", SETTLE_TIMEOUT, || {
            let Ok(response) = self.send_to_any(&request) else { return Ok(None) };
            let codes = response.topics.iter().map(|topic| topic.error_code);
            let accepted = [ErrorCode::None, ErrorCode::TopicAlreadyExists].map(i16::from);
            Ok(codes.clone().all(|code| accepted.contains(&code)).then_some(()))
        })
    }

    /// Returns the state of a topic's partitions according to broker `id`.
    ///
    /// # Errors
    /// If the Metadata request fails.
    pub fn partition_states(&self, id: i32, topic: &str) -> Result<Vec<PartitionState>> {
        let state = |partition: MetadataResponsePartition| PartitionState {
            leader: partition.leader_id,
            replicas: partition.replica_nodes,
            isr: partition.isr_nodes,
        };
        Ok(self.describe_topic(id, topic)?.partitions.into_iter().map(state).collect())
    }

    /// Returns a topic's metadata according to broker `id`, with sorted partitions.
    fn describe_topic(&self, id: i32, topic: &str) -> Result<MetadataResponseTopic> {
        let topic = MetadataRequestTopic { name: Some(Str::from(topic)), ..Default::default() };
        let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
        let mut response = send_request(self.nodes[index(id)].address, &request, REQUEST_TIMEOUT)?;
        let mut topic = response.topics.pop().context("no topic in the response")?;
        ensure!(topic.error_code == 0, "error {}", topic.error_code);
        topic.partitions.sort_by_key(|partition| partition.partition_index);
        Ok(topic)
    }

    /// Waits until all brokers report a leader and a full ISR for every partition.
    ///
    /// # Errors
    /// On timeout.
    pub fn wait_until_in_sync(&self, topic: &str) -> Result<Vec<PartitionState>> {
        self.wait_for_partitions("all replicas are in sync", topic, |state| {
            state.leader >= 0 && state.isr.len() == state.replicas.len()
        })
    }

    /// Waits until all brokers agree on the leaders, and every partition satisfies `predicate`.
    fn wait_for_partitions(
        &self,
        description: &str,
        topic: &str,
        predicate: impl Fn(&PartitionState) -> bool,
    ) -> Result<Vec<PartitionState>> {
        let views = || self.ids().into_iter().map(|id| self.partition_states(id, topic));
        let result = wait_until(description, SETTLE_TIMEOUT, || {
            let Ok(mut views) = views().collect::<Result<Vec<_>>>() else { return Ok(None) };
            let states = views.pop().context("the cluster has no brokers")?;
            let same_leaders = views.iter().all(|other| {
                other.len() == states.len()
                    && other.iter().zip(&states).all(|(a, b)| a.leader == b.leader)
            });
            let all_match = views.iter().flatten().chain(&states).all(&predicate);
            Ok((same_leaders && all_match && !states.is_empty()).then_some(states))
        });
        result.with_context(|| {
            format!("{:#?}\n{}", views().collect::<Vec<_>>(), self.recent_output())
        })
    }

    /// Runs a preferred leader election and returns the partitions whose leader changed.
    ///
    /// # Errors
    /// If the preferred replicas do not lead in time.
    pub fn elect_preferred(&self, topic: &str) -> Result<Vec<i32>> {
        let before = self.wait_until_in_sync(topic)?;
        let is_not_preferred =
            |state: &PartitionState| state.replicas.first() != Some(&state.leader);
        let moved = (0..).zip(&before).filter(|(_, state)| is_not_preferred(state));
        let moved: Vec<i32> = moved.map(|(partition, _)| partition).collect();
        if !moved.is_empty() {
            let request = ElectLeadersRequest { topic_partitions: None, ..Default::default() };
            self.send_to_any(&request)?;
        }
        self.wait_for_partitions("preferred replicas lead", topic, |state| {
            !is_not_preferred(state)
        })?;
        Ok(moved)
    }

    /// Returns the active controller's ID.
    ///
    /// # Errors
    /// If no broker reports one in time.
    pub fn controller(&self) -> Result<i32> {
        let result = wait_until("a broker reports the active controller", SETTLE_TIMEOUT, || {
            let result = self.ids().into_iter().filter_map(|id| self.describe_quorum(id).ok());
            Ok(result.map(|quorum| quorum.leader_id).find(|leader| *leader > 0))
        });
        result.with_context(|| self.recent_output())
    }

    fn describe_quorum(&self, id: i32) -> Result<Quorum> {
        let partitions = vec![quorum::PartitionData::default()];
        let topic = quorum::TopicData {
            topic_name: Str::from(METADATA_TOPIC),
            partitions,
            ..Default::default()
        };
        let request = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
        let mut response = send_request(self.nodes[index(id)].address, &request, REQUEST_TIMEOUT)?;
        let partition = response.topics.pop().and_then(|mut topic| topic.partitions.pop());
        let partition = partition.with_context(|| format!("error {}", response.error_code))?;
        ensure!(partition.error_code == 0, "error {}", partition.error_code);
        Ok(partition)
    }

    /// Sends a request to each broker in turn until one responds.
    fn send_to_any<R: Request>(&self, request: &R) -> Result<R::Response> {
        let mut last_error = None;
        for node in &self.nodes {
            match send_request(node.address, request, SETTLE_TIMEOUT) {
                Ok(response) => return Ok(response),
                Err(error) => last_error = Some(error),
            }
        }
        Err(last_error.context("the cluster has no brokers")?)
    }
}

impl Node {
    fn allocate(id: i32, network: Option<&Network>, machine: Machine) -> Result<Self> {
        let host = network.map_or(IpAddr::V4(Ipv4Addr::LOCALHOST), |network| network.address(id));
        let [client, controller_port, http] = match network {
            Some(_) => [BROKER_PORT, 9093, 9644],
            None => [launch::free_port()?, launch::free_port()?, launch::free_port()?],
        };
        let with_port = |port| SocketAddr::new(host, port);
        Ok(Self { id, address: with_port(client), controller_port, http: with_port(http), machine })
    }
}

fn index(id: i32) -> usize {
    usize::try_from(id - 1).expect("broker IDs start at 1")
}
