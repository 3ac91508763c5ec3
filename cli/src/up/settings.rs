//! Builds the broker settings for `klamm up`: development defaults with the lowest precedence, and
//! the settings that form the cluster with the highest.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use config::{ConfigError, Settings};
use crds::Cluster;

use super::UpArgs;
use crate::status_file::BROKERS_DIR;

/// Defaults for one or two brokers. In development, a group's first consumer should not wait for
/// others.
const UNREPLICATED_DEFAULTS: &str = "group.initial.rebalance.delay.ms=0";
/// Defaults for larger clusters, with which a topic survives the loss of one broker.
const REPLICATED_DEFAULTS: &str =
    "group.initial.rebalance.delay.ms=0\ndefault.replication.factor=3\nmin.insync.replicas=2";
/// The number of brokers from which topics are replicated by default, as on Kubernetes.
const MIN_BROKERS_FOR_REPLICATION: i32 = 3;
/// A secured Cluster has one block of this many ports per listener: the first client listener, the internal one, then the rest.
const PORT_BLOCK: i32 = 5;

const DEFAULT_REGISTRY: &str = "127.0.0.1:8081";
const DEFAULT_CLIENT_PORT: u16 = 9092;

/// The desired configuration of a Cluster's brokers on this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DesiredBrokers {
    /// The number of brokers.
    pub(super) count: i32,
    /// The storage limit of each broker, in bytes.
    pub(super) storage_bytes: i64,
    /// The broker settings, by their Kafka names.
    pub(super) config: BTreeMap<String, String>,
    /// The id of the cluster to restore from a bucket, if any.
    pub(super) restored_cluster_id: Option<String>,
    /// Whether the Cluster starts from another one's volumes.
    pub(super) is_clone: bool,
    /// The names of the client listeners if the Cluster uses security; otherwise empty.
    pub(super) secured_listeners: Vec<String>,
    /// Whether the brokers are spread over three made-up racks.
    pub(super) has_racks: bool,
}

impl DesiredBrokers {
    /// Returns the configuration for `count` brokers of `cluster`.
    pub(super) fn from_cluster(cluster: &Cluster, count: i32) -> Self {
        let spec = &cluster.spec;
        // The planner starts no brokers if their storage size is invalid.
        let storage_bytes = {
            let pools = spec.node_pools.iter().map(|it| spec.storage_of(Some(&it.name)).0);
            pools
                .filter_map(|it| it.bytes().ok())
                .max()
                .or(spec.storage.size.bytes().ok())
                .unwrap_or_default()
        };
        let mut config = spec.broker_config();
        config.extend(spec.bucket_settings());
        if spec.schema_registry.is_some() {
            config.insert("klamm.schema.registry.enable".to_owned(), "true".to_owned());
        }
        let restored_cluster_id = spec.bucket_source().map(|it| it.cluster_id.clone());
        Self {
            count,
            storage_bytes,
            config,
            restored_cluster_id,
            is_clone: spec.clone_of().is_some(),
            secured_listeners: Vec::new(),
            has_racks: spec.rack.is_some(),
        }
    }
}

/// The addresses and setting overrides from the command line.
#[derive(Clone, Debug)]
pub(super) struct CommandLine {
    listen: (String, u16),
    http: Option<(String, u16)>,
    registry: (String, u16),
    pub(super) has_registry_port: bool,
    /// Whether nobody has asked for the registry, so that its port may be taken.
    pub(super) is_registry_optional: bool,
    advertise: Option<(String, u16)>,
    set: Vec<String>,
}

impl CommandLine {
    /// Parses the first broker's addresses. The other brokers use the following ports.
    ///
    /// # Errors
    /// Returns the flag and the error for an invalid address.
    pub(super) fn parse(args: &UpArgs) -> Result<Self, (&'static str, client::Error)> {
        let split = |flag, address: &str| split_address(address).map_err(|error| (flag, error));
        let mut listen = split("--listen", &args.listen)?;
        if listen.0 == "localhost" {
            // Brokers bind to IP addresses, not to host names.
            listen.0 = "127.0.0.1".to_owned();
        }
        let http = (args.http != "off").then(|| split("--http", &args.http)).transpose()?;
        let advertise = args.advertise.as_deref();
        let advertise = advertise.map(|address| split("--advertise", address)).transpose()?;
        let is_registry_optional = args.file.is_empty() && args.schema_registry.is_none();
        // Another client port suggests a second cluster, and the first may need the usual port.
        let is_second = is_registry_optional && listen.1 != DEFAULT_CLIENT_PORT;
        let default_registry = if is_second { "127.0.0.1:0" } else { DEFAULT_REGISTRY };
        let has_registry_port = args.schema_registry.as_deref() != Some("off");
        let registry = match &args.schema_registry {
            Some(address) if has_registry_port => address,
            _ => default_registry,
        };
        let registry = split("--schema-registry", registry)?;
        let set = args.set.iter().map(|it| match crate::options::setting(it) {
            Ok((key, value)) => format!("{key}={value}"),
            // The broker's own error names the setting.
            Err(_) => it.clone(),
        });
        Ok(Self {
            listen,
            http,
            registry,
            has_registry_port,
            is_registry_optional,
            advertise,
            set: set.collect(),
        })
    }

    /// Whether the client port is fixed. Multiple brokers need that, because they use consecutive
    /// ports.
    pub(super) fn has_fixed_port(&self) -> bool {
        self.listen.1 != 0
    }

    /// The hosts that clients may connect to.
    pub(super) fn hosts(&self) -> impl Iterator<Item = String> {
        let hosts = self
            .advertise
            .iter()
            .chain([&self.listen])
            .map(|(host, _)| host.trim_matches(['[', ']']));
        hosts.filter(|host| !["", "0.0.0.0", "::"].contains(host)).map(str::to_owned)
    }

    /// Where clients reach the first broker's schema registry.
    pub(super) fn registry_address(&self) -> String {
        let (host, port) = &self.registry;
        let is_wildcard = ["", "0.0.0.0", "::"].contains(&host.trim_matches(['[', ']']));
        match &self.advertise {
            Some((advertised, _)) if is_wildcard => format!("{advertised}:{port}"),
            None if is_wildcard => format!("127.0.0.1:{port}"),
            _ => format!("{host}:{port}"),
        }
    }

    fn internal_address(&self, id: i32) -> String {
        format!("127.0.0.1:{}", broker_port(self.listen.1, id + PORT_BLOCK))
    }

    fn listeners(&self, id: i32, secured: &[String], (host, port): &(String, u16)) -> String {
        if secured.is_empty() {
            return format!("PLAINTEXT://{host}:{}", broker_port(*port, id));
        }
        let mut listeners = vec![format!("INTERNAL://{}", self.internal_address(id))];
        for (name, block) in secured.iter().zip([0].into_iter().chain(2..)) {
            listeners.push(format!(
                "{}://{host}:{}",
                name.to_uppercase(),
                broker_port(*port, id + block * PORT_BLOCK)
            ));
        }
        listeners.join(",")
    }

    fn overrides(&self, id: i32, secured: &[String]) -> Vec<String> {
        let address = |(host, port): &(String, u16)| format!("{host}:{}", broker_port(*port, id));
        let http = self.http.as_ref().map(address).unwrap_or_default();
        let registry = if self.has_registry_port { address(&self.registry) } else { String::new() };
        let mut settings = vec![
            format!("listeners={}", self.listeners(id, secured, &self.listen)),
            format!("klamm.http.listener={http}"),
            format!("klamm.schema.registry.listener={registry}"),
        ];
        if let Some(advertise) = &self.advertise {
            settings
                .push(format!("advertised.listeners={}", self.listeners(id, secured, advertise)));
        }
        if !secured.is_empty() {
            settings.push("inter.broker.listener.name=INTERNAL".to_owned());
        }
        settings.extend(self.set.iter().cloned());
        settings
    }

    /// Returns the value of `controller.quorum.voters`.
    fn voters(&self, desired: &DesiredBrokers) -> String {
        let (host, port) = &self.listen;
        let host = match host.as_str() {
            "0.0.0.0" | "" => "127.0.0.1",
            "[::]" => "[::1]",
            host => host,
        };
        let voters = (1..=desired.count).map(|id| match desired.secured_listeners.is_empty() {
            true => format!("{id}@{host}:{}", broker_port(*port, id)),
            false => format!("{id}@{}", self.internal_address(id)),
        });
        voters.collect::<Vec<_>>().join(",")
    }
}

/// Splits `HOST:PORT`. An IPv6 host keeps its brackets, and port 0 lets the system choose a port.
fn split_address(address: &str) -> Result<(String, u16), client::Error> {
    if let Some(host) = address.strip_suffix(":0") {
        return Ok((host.to_owned(), 0));
    }
    let (host, port) = client::cluster::split_address(address)?;
    Ok((if host.contains(':') { format!("[{host}]") } else { host.to_owned() }, port))
}

/// Returns the port of broker `id`, given the first broker's `port`.
fn broker_port(port: u16, id: i32) -> u16 {
    let offset = u16::try_from(id - 1).unwrap_or(0);
    if port == 0 { 0 } else { port.saturating_add(offset) }
}

/// Returns the data directory of broker `id`.
pub(super) fn broker_dir(dir: &Path, id: i32) -> PathBuf {
    if id == 1 { dir.to_owned() } else { dir.join(BROKERS_DIR).join(id.to_string()) }
}

/// Returns the settings of broker `id` in `dir`. Precedence, from lowest to highest: development
/// defaults, the environment, the Cluster, the command line.
pub(super) fn broker_settings(
    dir: &Path,
    id: i32,
    cluster_id: Option<&str>,
    desired: &DesiredBrokers,
    environment: impl IntoIterator<Item = (String, String)>,
    command_line: &CommandLine,
) -> Result<Settings, ConfigError> {
    let mut set: Vec<String> =
        desired.config.iter().map(|(key, value)| format!("{key}={value}")).collect();
    set.push(format!("klamm.storage.limit.bytes={}", desired.storage_bytes));
    set.extend(desired.has_racks.then(|| format!("broker.rack=zone-{}", (id - 1) % 3 + 1)));
    set.push(format!("log.dirs={}", broker_dir(dir, id).display()));
    set.extend(command_line.overrides(id, &desired.secured_listeners));
    if desired.count > 1 {
        set.push(format!("node.id={id}"));
        set.push(format!("controller.quorum.voters={}", command_line.voters(desired)));
    }
    set.extend(cluster_id.map(|cluster_id| format!("klamm.cluster.id={cluster_id}")));
    let defaults = if desired.count >= MIN_BROKERS_FOR_REPLICATION {
        REPLICATED_DEFAULTS
    } else {
        UNREPLICATED_DEFAULTS
    };
    Settings::resolve(config::sources::merge(defaults, environment, &set)?)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::Path;

    use config::Settings;

    use super::{CommandLine, DesiredBrokers, broker_settings};

    const DELAY: &str = "group.initial.rebalance.delay.ms";

    fn command_line(listen: &str, port: u16, set: &[String]) -> CommandLine {
        let (listen, http) = ((listen.to_owned(), port), Some(("127.0.0.1".to_owned(), 9644)));
        CommandLine {
            listen,
            http,
            registry: ("127.0.0.1".to_owned(), 0),
            has_registry_port: true,
            is_registry_optional: false,
            advertise: None,
            set: set.to_vec(),
        }
    }

    #[test]
    fn ipv6_host_keeps_its_brackets() {
        let (host, port) = super::split_address("[::]:9092").unwrap();
        let line = command_line(&host, port, &[]);
        assert_eq!(line.overrides(2, &[])[0], "listeners=PLAINTEXT://[::]:9093");
        assert_eq!(line.voters(&desired(1, BTreeMap::new())), "1@[::1]:9092");
    }

    fn desired(count: i32, config: BTreeMap<String, String>) -> DesiredBrokers {
        DesiredBrokers {
            has_racks: false,
            count,
            storage_bytes: 1 << 30,
            config,
            restored_cluster_id: None,
            is_clone: false,
            secured_listeners: Vec::new(),
        }
    }

    fn delay(environment: &[&str], cluster: &[&str], set: &[&str]) -> i32 {
        let pairs = |values: &[&str], name: &str| -> Vec<(String, String)> {
            values.iter().map(|value| (name.to_owned(), (*value).to_owned())).collect()
        };
        let config: BTreeMap<String, String> = pairs(cluster, DELAY).into_iter().collect();
        let environment = pairs(environment, "KLAMM_GROUP_INITIAL_REBALANCE_DELAY_MS");
        let set: Vec<String> = set.iter().map(|value| format!("{DELAY}={value}")).collect();
        let command_line = command_line("127.0.0.1", 9092, &set);
        let desired = desired(1, config);
        let settings =
            broker_settings(Path::new("data"), 1, None, &desired, environment, &command_line)
                .unwrap();
        settings.broker.group_initial_rebalance_delay_ms
    }

    #[test]
    fn rack_in_the_cluster_spreads_the_brokers_over_three_racks() {
        let desired = DesiredBrokers { has_racks: true, ..desired(4, BTreeMap::new()) };
        let rack = |id| {
            let settings = broker_settings(
                Path::new("d"),
                id,
                None,
                &desired,
                [],
                &command_line("127.0.0.1", 9092, &[]),
            );
            settings.unwrap().broker.broker_rack.clone().unwrap()
        };
        assert_eq!([1, 2, 3, 4].map(rack), ["zone-1", "zone-2", "zone-3", "zone-1"]);
    }

    #[test]
    fn initial_rebalance_delay_is_zero_unless_overridden() {
        assert_eq!(delay(&[], &[], &[]), 0);
        assert_eq!(delay(&["100"], &[], &[]), 100);
        assert_eq!(delay(&["100"], &["200"], &[]), 200);
        assert_eq!(delay(&["100"], &["200"], &["300"]), 300);
    }

    #[test]
    fn default_replication_factor_does_not_exceed_the_broker_count() {
        let command_line = command_line("127.0.0.1", 9092, &[]);
        for (count, replicas) in [(1, 1), (2, 1), (3, 3), (5, 3)] {
            let desired = desired(count, BTreeMap::new());
            let cluster_id = Some("c3Rvcm0tb2YtYnJva2Vycw");
            let settings =
                broker_settings(Path::new("data"), 1, cluster_id, &desired, [], &command_line)
                    .unwrap();
            assert_eq!(
                settings.broker.default_replication_factor, replicas,
                "with {count} brokers"
            );
        }
    }

    #[test]
    fn additional_brokers_listen_on_consecutive_ports() {
        let command_line = command_line("0.0.0.0", 9092, &[]);
        let settings_of = |id| -> Settings {
            let desired = desired(3, BTreeMap::new());
            let cluster_id = Some("c3Rvcm0tb2YtYnJva2Vycw");
            broker_settings(Path::new("data"), id, cluster_id, &desired, [], &command_line).unwrap()
        };
        let third = settings_of(3).broker;
        assert_eq!((third.node_id, third.listeners[0].port), (3, 9094));
        assert_eq!(third.http_listener, "127.0.0.1:9646");
        assert_eq!(third.log_dir, "data/brokers/3");
        assert_eq!(settings_of(1).broker.log_dir, "data");
        let voters = third.controller_quorum_voters;
        let ports: Vec<(i32, u16)> = voters.iter().map(|voter| (voter.id, voter.port)).collect();
        assert_eq!(ports, [(1, 9092), (2, 9093), (3, 9094)]);
        assert!(voters.iter().all(|voter| voter.host == "127.0.0.1"));
    }
}
