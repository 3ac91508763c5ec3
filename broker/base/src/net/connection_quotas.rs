//! Counts open connections, in total and per address, enforces their limits, and counts rejections by reason.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use config::BrokerConfig;

use crate::metrics::Counter;

/// The counts of open and rejected connections.
#[derive(Default)]
pub struct ConnectionQuotas {
    open: AtomicUsize,
    /// The connections' share of the open-file limit, if there is one.
    files_max: Option<usize>,
    by_address: Mutex<BTreeMap<IpAddr, usize>>,
    rejections: [Counter; RejectReason::ALL.len()],
}

/// The reason why the broker rejected or closed a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectReason {
    /// The broker has `max.connections` connections, or as many as the open-file limit allows.
    MaxConnections,
    /// The client's address has `max.connections.per.ip` connections.
    MaxConnectionsPerIp,
    /// The client does not use the Kafka protocol, or sent an oversized frame.
    BadFrame,
    /// A request did not arrive in time.
    SlowFrame,
    /// A request could not be parsed or is not supported.
    BadRequest,
    /// The broker is not serving yet.
    Starting,
    /// The client's address exceeds `connection_creation_rate`.
    Rate,
    /// The client's credentials are invalid or were revoked.
    Authentication,
    /// The client did not complete TLS and SASL in time.
    LoginTimeout,
    /// The broker is degraded, and a shard is blocked.
    Degraded,
}

impl RejectReason {
    pub const ALL: [Self; 10] = [
        Self::MaxConnections,
        Self::MaxConnectionsPerIp,
        Self::BadFrame,
        Self::SlowFrame,
        Self::BadRequest,
        Self::Starting,
        Self::Rate,
        Self::Authentication,
        Self::LoginTimeout,
        Self::Degraded,
    ];

    /// Returns the metric label value.
    pub fn name(self) -> &'static str {
        match self {
            Self::MaxConnections => "max_connections",
            Self::MaxConnectionsPerIp => "max_connections_per_ip",
            Self::BadFrame => "bad_frame",
            Self::SlowFrame => "slow_frame",
            Self::BadRequest => "bad_request",
            Self::Starting => "starting",
            Self::Rate => "connection_rate",
            Self::Authentication => "authentication",
            Self::LoginTimeout => "login_timeout",
            Self::Degraded => "degraded",
        }
    }
}

impl ConnectionQuotas {
    /// Connections get a quarter of the process's open-file limit. Storage needs the rest: a compaction or truncation
    /// that cannot open a file halfway through fails the disk.
    pub fn new(open_files_max: Option<u64>) -> Self {
        let files_max = open_files_max.and_then(|it| usize::try_from(it / 4).ok());
        Self { files_max, ..Self::default() }
    }

    /// Counts a new connection on `listener`, unless a limit is reached. If clients have their own
    /// listeners, the other listeners are unlimited, so that clients cannot lock a broker out of
    /// its cluster.
    pub fn try_acquire(
        &self,
        address: IpAddr,
        listener: &str,
        broker: &BrokerConfig,
    ) -> Result<(), RejectReason> {
        let is_limited = broker.limits_connections(listener);
        let limit = |value: i32| usize::try_from(value).unwrap_or(0);
        if is_limited
            && self.open()
                >= limit(broker.max_connections).min(self.files_max.unwrap_or(usize::MAX))
        {
            return Err(RejectReason::MaxConnections);
        }
        let mut by_address = self.by_address.lock().expect("the lock is not poisoned");
        let count = by_address.entry(address).or_default();
        if is_limited && *count >= limit(broker.max_connections_from(address)) {
            return Err(RejectReason::MaxConnectionsPerIp);
        }
        *count += 1;
        self.open.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Counts a closed connection.
    pub fn release(&self, address: IpAddr) {
        self.open.fetch_sub(1, Ordering::Relaxed);
        let mut by_address = self.by_address.lock().expect("the lock is not poisoned");
        if let Some(count) = by_address.get_mut(&address) {
            *count -= 1;
            if *count == 0 {
                by_address.remove(&address);
            }
        }
    }

    pub fn open(&self) -> usize {
        self.open.load(Ordering::Relaxed)
    }

    /// Counts a connection that the broker rejected or closed.
    pub fn record_rejection(&self, reason: RejectReason) {
        self.rejections[reason as usize].inc();
    }

    /// Returns the number of rejections for this reason.
    pub fn rejections(&self, reason: RejectReason) -> u64 {
        self.rejections[reason as usize].get()
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use config::{Properties, Settings};

    use super::*;

    /// Connects through each listener in turn, with a limit of one connection. Returns which
    /// attempts were admitted.
    fn admitted_by(settings: &[(&str, &str)], listeners: [&str; 3]) -> [bool; 3] {
        let limits = [("max.connections", "1"), ("max.connections.per.ip", "1")];
        let settings = settings.iter().chain(&limits);
        let settings = settings.map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let settings = Settings::resolve(settings.collect::<Properties>()).unwrap();
        let connections = ConnectionQuotas::default();
        let address = IpAddr::V4(Ipv4Addr::LOCALHOST);
        listeners
            .map(|listener| connections.try_acquire(address, listener, &settings.broker).is_ok())
    }

    #[test]
    fn per_ip_override_replaces_the_default_limit() {
        let overrides = "unresolved:9, [::1]:0, 127.0.0.1:2";
        let settings =
            [("max.connections.per.ip", "1"), ("max.connections.per.ip.overrides", overrides)];
        let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let settings = Settings::resolve(settings.into()).unwrap();
        let connections = ConnectionQuotas::default();
        for (address, expected) in [("::ffff:127.0.0.1", 2), ("127.0.0.2", 1), ("::1", 0)] {
            let acquire =
                || connections.try_acquire(address.parse().unwrap(), "PLAINTEXT", &settings.broker);
            assert_eq!((0..5).filter(|_| acquire().is_ok()).count(), expected, "{address}");
        }
    }

    #[test]
    fn connections_leave_file_descriptors_for_storage() {
        let settings = Settings::resolve(Properties::new()).unwrap();
        let (connections, address) =
            (ConnectionQuotas::new(Some(256)), IpAddr::V4(Ipv4Addr::LOCALHOST));
        let admitted = (0..256)
            .filter(|_| connections.try_acquire(address, "PLAINTEXT", &settings.broker).is_ok());
        assert_eq!(admitted.count(), 64);
    }

    #[test]
    fn clients_cannot_exhaust_the_inter_broker_listener() {
        let separate = [
            ("listeners", "CLIENTS://:9092,BROKERS://:9093"),
            ("listener.security.protocol.map", "CLIENTS:PLAINTEXT,BROKERS:PLAINTEXT"),
            ("inter.broker.listener.name", "BROKERS"),
        ];
        assert_eq!(admitted_by(&separate, ["CLIENTS", "CLIENTS", "BROKERS"]), [true, false, true]);
        assert_eq!(
            admitted_by(&[], ["PLAINTEXT"; 3]),
            [true, false, false],
            "a shared listener cannot tell brokers from clients"
        );
    }
}
