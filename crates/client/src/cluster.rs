//! Whom to ask: keeps connections, knows leaders and coordinators, asks again within bounds.
//!
//! What it caches may be wrong at any time: a refusal that says so ([`Error::is_retriable`]) makes it
//! forget, and [`Cluster::retry`] asks again.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use wire::metadata::request::MetadataRequestTopic;
use wire::{ErrorCode, FindCoordinatorRequest, MetadataRequest, MetadataResponse, Request, Str};
use world::World;

use crate::connection::{Connection, Observer};
use crate::error::Error;
use crate::metadata::{Broker, ClusterMetadata, PartitionMetadata, TopicMetadata};

/// The first wait between two tries; it doubles up to [`BACKOFF_MAX`].
const BACKOFF_MIN: Duration = Duration::from_millis(25);
/// The longest wait between two tries.
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// Coordinators remembered; beyond it all are forgotten.
const COORDINATORS_MAX: usize = 10_000;

/// A failure is reported once it has been retried for this long. Shorter ones are routine, such as a change of leader.
const REPORT_AFTER: Duration = Duration::from_secs(1);
/// A timeout that fires this late suggests that this process was suspended.
const SUSPENDED_AFTER: Duration = Duration::from_secs(1);

/// Receives errors that are being retried.
type RetryListener = Box<dyn Fn(&Error)>;

/// How a cluster is reached.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// `host:port` of brokers to begin with.
    pub bootstrap: Vec<String>,
    /// What we say we are.
    pub client_id: String,
    /// How long one request may take.
    pub request_timeout: Duration,
    /// How long a request is tried again.
    pub retry_for: Duration,
    /// Whether every broker is reached at the first bootstrap address, whatever address it tells its
    /// clients: for a single broker that advertises a name which does not lead here.
    pub only_bootstrap: bool,
    /// TLS and SASL.
    pub security: auth::ClientSecurity,
}

impl Default for ClusterOptions {
    fn default() -> Self {
        Self {
            bootstrap: vec!["127.0.0.1:9092".to_owned()],
            client_id: "klamm".to_owned(),
            request_timeout: Duration::from_secs(30),
            retry_for: Duration::from_secs(30),
            only_bootstrap: false,
            security: auth::ClientSecurity::default(),
        }
    }
}

/// A cluster of brokers, as a client sees it. Cheap to clone.
#[derive(Clone)]
pub struct Cluster {
    inner: Rc<Inner>,
}

struct Inner {
    world: World,
    options: ClusterOptions,
    /// By `host:port`.
    connections: RefCell<BTreeMap<String, Connection>>,
    metadata: RefCell<ClusterMetadata>,
    /// By key type and key.
    coordinators: RefCell<BTreeMap<(i8, String), i32>>,
    /// Whether anybody ever answered: before that, silence is final.
    has_connected: Cell<bool>,
    observer: OnceCell<Observer>,
    retry_listener: OnceCell<RetryListener>,
}

impl Cluster {
    /// A cluster to be reached at `options.bootstrap`; nothing is asked yet.
    pub fn new(world: World, options: ClusterOptions) -> Self {
        let inner = Inner {
            world,
            options,
            connections: RefCell::default(),
            metadata: RefCell::default(),
            coordinators: RefCell::default(),
            has_connected: Cell::new(false),
            observer: OnceCell::new(),
            retry_listener: OnceCell::new(),
        };
        Self { inner: Rc::new(inner) }
    }

    /// The same, where `observer` is told how long each request took.
    #[must_use]
    pub fn with_observer(self, observer: Observer) -> Self {
        let _ = self.inner.observer.set(observer);
        self
    }

    /// Calls `listener` before each retry of a request that has been failing for a second or more.
    #[must_use]
    pub fn on_retry(self, listener: impl Fn(&Error) + 'static) -> Self {
        let _ = self.inner.retry_listener.set(Box::new(listener));
        self
    }

    /// The world in which it lives.
    pub fn world(&self) -> &World {
        &self.inner.world
    }

    /// How it is reached.
    pub fn options(&self) -> &ClusterOptions {
        &self.inner.options
    }

    /// Asks any broker.
    ///
    /// # Errors
    /// When no broker can be reached, or the connection breaks.
    pub async fn send_to_any<R: Request>(&self, body: &R) -> Result<R::Response, Error> {
        self.any_connection().await?.send(body, self.inner.options.request_timeout).await
    }

    /// Asks the broker `id`, which somebody has named.
    ///
    /// # Errors
    /// [`ErrorCode::BrokerNotAvailable`] if there is none; or it cannot be reached, or the connection breaks.
    pub async fn send_to_explicit_broker<R: Request>(
        &self,
        id: i32,
        body: &R,
    ) -> Result<R::Response, Error> {
        match self.send_to_broker(id, body).await {
            Err(Error::Refused { code: ErrorCode::LeaderNotAvailable, context, .. }) => {
                Err(Error::refused(context, ErrorCode::BrokerNotAvailable))
            }
            result => result,
        }
    }

    /// Asks the broker `id`, which is remembered as a leader.
    ///
    /// # Errors
    /// As for [`Cluster::broker`], or when the connection breaks.
    pub async fn send_to_broker<R: Request>(
        &self,
        id: i32,
        body: &R,
    ) -> Result<R::Response, Error> {
        self.broker(id).await?.send(body, self.inner.options.request_timeout).await
    }

    /// Asks the coordinator of `group`.
    ///
    /// # Errors
    /// When it cannot be found or reached, or the connection breaks.
    pub async fn send_to_coordinator<R: Request>(
        &self,
        group: &str,
        body: &R,
        timeout: Duration,
    ) -> Result<R::Response, Error> {
        self.broker(self.coordinator(group).await?).await?.send(body, timeout).await
    }

    /// Tries until it succeeds, fails for good, or `retry_for` is over; waits longer each time.
    ///
    /// # Errors
    /// What the last try said.
    pub async fn retry<T>(
        &self,
        attempt: impl AsyncFnMut() -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.retry_within(self.inner.options.retry_for, attempt).await
    }

    /// As [`Cluster::retry`], for requests that wait at the broker: `retry_for` starts at the first failure.
    pub(crate) async fn retry_long_poll<T>(
        &self,
        mut attempt: impl AsyncFnMut() -> Result<T, Error>,
    ) -> Result<T, Error> {
        match attempt().await {
            Err(error) if error.is_retriable() => self.invalidate_cache(),
            result => return result,
        }
        self.retry(attempt).await
    }

    /// As [`Cluster::retry`], for another time.
    ///
    /// # Errors
    /// What the last try said.
    pub async fn retry_within<T>(
        &self,
        retry_for: Duration,
        mut attempt: impl AsyncFnMut() -> Result<T, Error>,
    ) -> Result<T, Error> {
        let clock = &self.inner.world.clock;
        let start = clock.tick();
        let mut deadline = start.saturating_add(retry_for);
        let mut was_suspended = false;
        let mut backoff = BACKOFF_MIN;
        loop {
            let attempt_start = clock.tick();
            let error = match attempt().await {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            if let Error::TimedOut { after, .. } = &error
                && clock.tick().saturating_sub(attempt_start).saturating_sub(*after)
                    > SUSPENDED_AFTER
                && !std::mem::replace(&mut was_suspended, true)
            {
                deadline = clock.tick().saturating_add(retry_for);
            }
            let is_bootstrap_failure =
                matches!(error, Error::Unreachable { .. }) && !self.inner.has_connected.get();
            if !error.is_retriable() || is_bootstrap_failure || clock.tick() >= deadline {
                return Err(error);
            }
            if let Some(listener) = self.inner.retry_listener.get()
                && clock.tick() >= start + REPORT_AFTER
            {
                listener(&error);
            }
            tracing::debug!(%error, "retrying in {backoff:?}");
            self.invalidate_cache();
            // Between half and all of it, so that clients that failed together come back apart.
            let jitter = self.inner.world.rng.next_u64("client-backoff") % 512 + 512;
            clock.sleep(backoff.mul_f64(jitter as f64 / 1024.0)).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    /// Forgets leaders and coordinators: the next question asks for them anew.
    pub fn invalidate_cache(&self) {
        self.inner.metadata.borrow_mut().topics.clear();
        self.inner.coordinators.borrow_mut().clear();
    }

    /// A connection to any broker: one that is open, else the bootstrap addresses and the brokers that
    /// are known, in this order.
    ///
    /// # Errors
    /// What the last address said.
    pub async fn any_connection(&self) -> Result<Connection, Error> {
        let open = self.inner.connections.borrow().values().find(|c| !c.is_closed()).cloned();
        if let Some(open) = open {
            return Ok(open);
        }
        let mut addresses = self.inner.options.bootstrap.clone();
        if !self.inner.options.only_bootstrap {
            let cached = self.inner.metadata.borrow();
            addresses.extend(cached.brokers.values().map(address));
        }
        let mut last_error = Error::BadAddress(String::new());
        for address in addresses {
            match self.connect(&address).await {
                Ok(connection) => return Ok(connection),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    /// A connection to the broker `id`.
    ///
    /// # Errors
    /// [`ErrorCode::LeaderNotAvailable`] if there is none: what was remembered of it is of the past. Or it cannot be
    /// reached.
    pub async fn broker(&self, id: i32) -> Result<Connection, Error> {
        if self.inner.options.only_bootstrap {
            return self.any_connection().await;
        }
        let cached = self.inner.metadata.borrow().brokers.get(&id).map(address);
        let address = match cached {
            Some(address) => address,
            None => {
                let metadata = self.metadata(Some(&[])).await?;
                metadata.brokers.get(&id).map(address).ok_or_else(|| {
                    // It has gone, and somebody else leads what was remembered of it.
                    Error::refused(format!("broker {id}"), ErrorCode::LeaderNotAvailable)
                })?
            }
        };
        self.connect(&address).await
    }

    async fn connect(&self, address: &str) -> Result<Connection, Error> {
        let open = self.inner.connections.borrow().get(address).cloned();
        if let Some(open) = open.filter(|connection| !connection.is_closed()) {
            return Ok(open);
        }
        let (host, port) = split_address(address)?;
        let ClusterOptions { client_id, security, .. } = &self.inner.options;
        let opened =
            Connection::open_with(&self.inner.world, host, port, client_id, security).await;
        let mut connections = self.inner.connections.borrow_mut();
        connections.retain(|_, connection| !connection.is_closed());
        let opened = opened?;
        if let Some(observer) = self.inner.observer.get() {
            opened.set_observer(Rc::clone(observer));
        }
        self.inner.has_connected.set(true);
        // Two may have connected at the same time; the first stays, so that one broker has one.
        Ok(connections.entry(address.to_owned()).or_insert(opened).clone())
    }

    /// Asks for metadata of `topics` (`None` for all; empty for the brokers only), and remembers it.
    /// Topics that do not exist are left out.
    ///
    /// # Errors
    /// When nobody answers.
    pub async fn metadata(&self, topics: Option<&[String]>) -> Result<ClusterMetadata, Error> {
        let response = self.fetch_metadata(topics, false).await?;
        let (metadata, _) = self.update_cache(&response)?;
        Ok(metadata)
    }

    async fn fetch_metadata(
        &self,
        topics: Option<&[String]>,
        may_create: bool,
    ) -> Result<MetadataResponse, Error> {
        let request_topic = |name: &String| MetadataRequestTopic {
            name: Some(Str::from(name)),
            ..Default::default()
        };
        let body = MetadataRequest {
            topics: topics.map(|topics| topics.iter().map(request_topic).collect()),
            allow_auto_topic_creation: may_create,
            ..Default::default()
        };
        self.send_to_any(&body).await
    }

    /// Keeps an answer; gives it back with the codes of the topics that it refused.
    fn update_cache(
        &self,
        response: &MetadataResponse,
    ) -> Result<(ClusterMetadata, BTreeMap<String, i16>), Error> {
        Error::check(response.error_code, || "the cluster".to_owned(), None)?;
        let mut topic_errors = BTreeMap::new();
        let mut metadata = ClusterMetadata {
            cluster_id: response.cluster_id.as_ref().map(ToString::to_string),
            controller: Some(response.controller_id).filter(|id| *id >= 0),
            ..Default::default()
        };
        for broker in &response.brokers {
            let port = u16::try_from(broker.port)
                .map_err(|_| Error::BadAddress(format!("{}:{}", broker.host, broker.port)))?;
            let (id, host) = (broker.node_id, broker.host.to_string());
            let rack = broker.rack.as_ref().map(ToString::to_string);
            metadata.brokers.insert(id, Broker { id, host, port, rack });
        }
        for topic in &response.topics {
            let Some(name) = topic.name.as_ref().map(ToString::to_string) else { continue };
            if topic.error_code != 0 {
                topic_errors.insert(name, topic.error_code);
                continue;
            }
            let partitions =
                topic.partitions.iter().map(|p| (p.partition_index, partition_metadata(p)));
            let topic_metadata = TopicMetadata {
                id: topic.topic_id,
                is_internal: topic.is_internal,
                partitions: partitions.collect(),
            };
            metadata.topics.insert(name, topic_metadata);
        }
        let mut cached = self.inner.metadata.borrow_mut();
        cached.cluster_id.clone_from(&metadata.cluster_id);
        cached.controller = metadata.controller;
        cached.brokers.clone_from(&metadata.brokers);
        for (name, topic) in &metadata.topics {
            cached.topics.insert(name.clone(), topic.clone());
        }
        Ok((metadata, topic_errors))
    }

    /// One topic, from memory if it is there.
    ///
    /// # Errors
    /// [`ErrorCode::UnknownTopicOrPartition`] if there is none. With `may_create`, the brokers may
    /// create it, and say [`ErrorCode::LeaderNotAvailable`] until that is done: ask again.
    pub async fn topic(&self, name: &str, may_create: bool) -> Result<TopicMetadata, Error> {
        if let Some(cached) = self.inner.metadata.borrow().topics.get(name) {
            return Ok(cached.clone());
        }
        let response = self.fetch_metadata(Some(&[name.to_owned()]), may_create).await?;
        let (mut metadata, topic_errors) = self.update_cache(&response)?;
        if let Some(topic) = metadata.topics.remove(name) {
            return Ok(topic);
        }
        let code = topic_errors.get(name).copied();
        let code = code.unwrap_or(ErrorCode::UnknownTopicOrPartition.number());
        Error::check(code, || format!("topic {name}"), None)?;
        Err(Error::refused(format!("topic {name}"), ErrorCode::UnknownTopicOrPartition))
    }

    /// These topics, from memory as far as they are there; the others are asked for in one request. Those that do not
    /// exist are left out.
    ///
    /// # Errors
    /// When nobody answers, or one of them is refused.
    pub async fn topics(
        &self,
        names: BTreeSet<&str>,
    ) -> Result<BTreeMap<String, TopicMetadata>, Error> {
        let from_cache = |name: &str| {
            let cached = self.inner.metadata.borrow();
            cached.topics.get(name).map(|topic| (name.to_owned(), topic.clone()))
        };
        let mut topics: BTreeMap<String, TopicMetadata> =
            names.iter().filter_map(|name| from_cache(name)).collect();
        let missing = names.into_iter().filter(|name| !topics.contains_key(*name));
        let missing: Vec<String> = missing.map(str::to_owned).collect();
        if missing.is_empty() {
            return Ok(topics);
        }
        let response = self.fetch_metadata(Some(&missing), false).await?;
        let (fetched, topic_errors) = self.update_cache(&response)?;
        let unknown = ErrorCode::UnknownTopicOrPartition.number();
        if let Some((name, code)) = topic_errors.iter().find(|(_, code)| **code != unknown) {
            Error::check(*code, || format!("topic {name}"), None)?;
        }
        topics.extend(fetched.topics);
        Ok(topics)
    }

    /// The coordinator of `group`, from memory if it is there.
    ///
    /// # Errors
    /// When it cannot be told at present.
    pub async fn coordinator(&self, group: &str) -> Result<i32, Error> {
        self.find_coordinator(0, "group", group).await
    }

    /// The coordinator of a transactional id, from the cache if possible.
    ///
    /// # Errors
    /// If there is none, or transactions are disabled.
    pub async fn transaction_coordinator(&self, id: &str) -> Result<i32, Error> {
        self.find_coordinator(1, "transactional id", id).await
    }

    async fn find_coordinator(&self, key_type: i8, kind: &str, name: &str) -> Result<i32, Error> {
        let cache_key = (key_type, name.to_owned());
        if let Some(cached) = self.inner.coordinators.borrow().get(&cache_key) {
            return Ok(*cached);
        }
        let connection = self.any_connection().await?;
        let version = connection.version::<FindCoordinatorRequest>(i16::MAX)?;
        let key = Str::from(name);
        let body = if version >= 4 {
            FindCoordinatorRequest { key_type, coordinator_keys: vec![key], ..Default::default() }
        } else {
            FindCoordinatorRequest { key_type, key, ..Default::default() }
        };
        let response = connection
            .send_with_version(&body, version, self.inner.options.request_timeout)
            .await?;
        let context = || format!("the coordinator of {kind} {name}");
        let (code, message, id) = match response.coordinators.first() {
            Some(coordinator) => {
                (coordinator.error_code, coordinator.error_message.as_ref(), coordinator.node_id)
            }
            None => (response.error_code, response.error_message.as_ref(), response.node_id),
        };
        Error::check(code, context, message)?;
        let mut coordinators = self.inner.coordinators.borrow_mut();
        if coordinators.len() >= COORDINATORS_MAX {
            coordinators.clear();
        }
        coordinators.insert(cache_key, id);
        Ok(id)
    }
}

fn partition_metadata(
    partition: &wire::metadata::response::MetadataResponsePartition,
) -> PartitionMetadata {
    PartitionMetadata {
        leader: Some(partition.leader_id).filter(|leader| *leader >= 0),
        leader_epoch: partition.leader_epoch,
        replicas: partition.replica_nodes.clone(),
        isr: partition.isr_nodes.clone(),
        offline: partition.offline_replicas.clone(),
    }
}

fn address(broker: &Broker) -> String {
    if broker.host.contains(':') {
        format!("[{}]:{}", broker.host, broker.port)
    } else {
        format!("{}:{}", broker.host, broker.port)
    }
}

/// `host:port`, where an IPv6 host may stand in brackets.
///
/// # Errors
/// [`Error::BadAddress`] if it is something else.
pub fn split_address(address: &str) -> Result<(&str, u16), Error> {
    let invalid = || Error::BadAddress(address.to_owned());
    let (host, port) = address.rsplit_once(':').ok_or_else(invalid)?;
    let host = match host.strip_prefix('[') {
        Some(inner) => inner.strip_suffix(']').ok_or_else(invalid)?,
        None => host,
    };
    let port = port.parse().map_err(|_| invalid())?;
    if host.is_empty() || port == 0 { Err(invalid()) } else { Ok((host, port)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_is_split_into_host_and_port() {
        assert_eq!(split_address("localhost:9092"), Ok(("localhost", 9092)));
        assert_eq!(split_address("[::1]:9092"), Ok(("::1", 9092)));
        for invalid in
            ["localhost", ":9092", "localhost:", "localhost:0", "localhost:99999", "[::1:1"]
        {
            assert!(split_address(invalid).is_err(), "{invalid}");
        }
    }
}
