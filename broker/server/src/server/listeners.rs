//! Binds the listeners and determines their advertised addresses.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use config::{BrokerConfig, ConfigError, Listener};
use world::World;

use super::StartError;

/// The bound listeners, with their names.
pub(super) type BoundListeners = Vec<(String, Box<dyn world::Listener>)>;

/// Binds all listeners of a broker.
pub(crate) fn bind(world: &World, broker: &BrokerConfig) -> Result<BoundListeners, StartError> {
    broker
        .listeners
        .iter()
        .map(|listener| {
            let address = SocketAddr::new(bind_address(world, &listener.host)?, listener.port);
            let bound = world
                .net
                .listen(address, broker.socket_listen_backlog_size)
                .map_err(|source| StartError::Listen { address: address.to_string(), source })?;
            Ok((listener.name.clone(), bound))
        })
        .collect()
}

/// The address to bind for `host`. Like Java, it prefers IPv4.
fn bind_address(world: &World, host: &str) -> Result<IpAddr, StartError> {
    match host {
        "" => Ok(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
        "localhost" => Ok(IpAddr::V4(Ipv4Addr::LOCALHOST)),
        host => {
            let addresses = world.net.resolve(host).unwrap_or_default().into_iter();
            addresses
                .min_by_key(IpAddr::is_ipv6)
                .ok_or_else(|| StartError::NotAnAddress(host.to_owned()))
        }
    }
}

/// Refuses to form a single-node cluster when `controller.quorum.bootstrap.servers` names another machine.
pub(crate) fn check_controller_is_local(
    world: &World,
    broker: &BrokerConfig,
) -> Result<(), StartError> {
    let Some(controller) = broker.standalone_controller()? else { return Ok(()) };
    let is_bound_to_controller = |listener: &Listener| {
        match (bind_address(world, &listener.host), bind_address(world, &controller.host)) {
            // Only an address of this machine can be bound.
            (Ok(bound), Ok(target)) if bound.is_unspecified() => {
                world.net.listen(SocketAddr::new(target, 0), 1).is_ok()
            }
            (Ok(bound), Ok(target)) => bound == target,
            _ => false,
        }
    };
    let mut listeners = broker.listeners.iter().filter(|listener| listener.name == controller.name);
    if broker.advertised().contains(&controller) || listeners.any(is_bound_to_controller) {
        return Ok(());
    }
    let servers = broker.controller_quorum_bootstrap_servers.clone();
    Err(ConfigError::UnknownVoters { servers }.into())
}

/// Binds the listener for probes and metrics, if one is configured.
pub(crate) fn bind_http(
    world: &World,
    broker: &BrokerConfig,
) -> Result<Option<Box<dyn world::Listener>>, StartError> {
    bind_optional(world, broker, "klamm.http.listener", &broker.http_listener)
}

/// Binds the `host:port` of the setting `key`, unless it is empty.
pub(super) fn bind_optional(
    world: &World,
    broker: &BrokerConfig,
    key: &str,
    address: &str,
) -> Result<Option<Box<dyn world::Listener>>, StartError> {
    let address = address.trim();
    if address.is_empty() {
        return Ok(None);
    }
    let listener: Listener =
        format!("HTTP://{address}").parse().map_err(|_| ConfigError::Invalid {
            key: key.to_owned(),
            value: address.to_owned(),
            expected: "host:port".to_owned(),
        })?;
    let parsed = SocketAddr::new(bind_address(world, &listener.host)?, listener.port);
    let listen = world.net.listen(parsed, broker.socket_listen_backlog_size);
    let listen_error = |source| StartError::Listen { address: address.to_owned(), source };
    listen.map(Some).map_err(listen_error)
}

/// Returns the listeners to advertise: the configured ones, or the bound ones with their actual
/// ports. The inter-broker listener comes first.
pub(crate) fn advertised(
    world: &World,
    broker: &BrokerConfig,
    bound: &BoundListeners,
) -> Vec<Listener> {
    let mut listeners =
        broker.advertised_listeners.clone().unwrap_or_else(|| local_addresses(bound));
    for listener in &mut listeners {
        if listener.host.is_empty() {
            listener.host = world.net.host_name();
        }
        if listener.port == 0
            && let Some((_, socket)) = bound.iter().find(|(name, _)| *name == listener.name)
        {
            listener.port = socket.local().port();
        }
    }
    let internal = &broker.inter_broker_listener().name;
    listeners.sort_by_key(|listener| listener.name != *internal);
    listeners
}

/// Returns the addresses at which clients on this machine reach the bound listeners.
fn local_addresses(bound: &BoundListeners) -> Vec<Listener> {
    bound
        .iter()
        .map(|(name, listener)| {
            let address = listener.local();
            let host = if address.ip().is_unspecified() {
                tracing::warn!(
                    "advertising 127.0.0.1 to clients; hint: set advertised.listeners to accept \
                     clients on other hosts"
                );
                "127.0.0.1".to_owned()
            } else {
                address.ip().to_string()
            };
            Listener { name: name.clone(), host, port: address.port() }
        })
        .collect()
}
