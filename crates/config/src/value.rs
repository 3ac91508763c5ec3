//! Typed setting values and their parsing.

use std::collections::BTreeSet;
use std::fmt;

use crate::error::ConfigError;
use crate::setting::Setting;

/// A type that a field of a settings struct can have.
pub trait FromText: Sized {
    /// Parses a value that has passed [`Setting::check`]; a `text` of `None` means null. Returns
    /// `None` if the type cannot represent the value.
    fn from_text(text: Option<&str>) -> Option<Self>;
}

/// Kafka's `cleanup.policy`. Both flags are false for an empty list, which Kafka 4.x allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Keep the latest record of every key.
    pub compact: bool,
    /// Delete segments by age and size.
    pub delete: bool,
}

/// Kafka's `compression.type` of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// Keep the producer's codec.
    Producer,
    /// No compression.
    Uncompressed,
    Gzip,
    Snappy,
    Lz4,
    /// Zstandard.
    Zstd,
}

/// Kafka's `message.timestamp.type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampType {
    /// Set by the producer.
    CreateTime,
    /// Set by the leader.
    LogAppendTime,
}

/// The condition for acknowledging a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// The in-sync replicas have written the records, and all but the slowest have synced them.
    Fsync,
    /// The in-sync replicas have the records in memory, and flush them within the flush interval.
    Replicated,
}

/// Kafka's `replica.selector.class`, which selects the replica that consumers read from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaSelector {
    Leader,
    /// An in-sync replica in the consumer's rack, if there is one.
    RackAware,
}

impl ReplicaSelector {
    /// The class names in Kafka.
    pub const CLASSES: [&'static str; 2] = [
        "org.apache.kafka.common.replica.LeaderSelector",
        "org.apache.kafka.common.replica.RackAwareReplicaSelector",
    ];
}

/// Whether a new cluster is restored from another cluster's bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restore {
    /// The cluster starts empty.
    Disabled,
    /// The cluster restores the data and takes over the bucket.
    Full,
    /// The cluster serves the data, and the other cluster keeps ownership of the bucket.
    ReadOnly,
}

impl Restore {
    /// The setting's values, in variant order.
    pub const NAMES: [&'static str; 3] = ["false", "true", "read-only"];
}

/// The replicas whose replication is throttled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ThrottledReplicas {
    /// All replicas of the topic.
    All,
    /// The listed partition and broker pairs.
    List(BTreeSet<(i32, i32)>),
}

impl ThrottledReplicas {
    /// Whether the replica of `partition` on `broker` is throttled.
    pub fn contains(&self, partition: i32, broker: i32) -> bool {
        match self {
            Self::All => true,
            Self::List(replicas) => replicas.contains(&(partition, broker)),
        }
    }
}

/// A listener, such as `PLAINTEXT://host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// The listener's name, in upper case.
    pub name: String,
    /// The host name or address, without brackets; empty binds all interfaces.
    pub host: String,
    /// The port; 0 picks a free port.
    pub port: u16,
}

impl fmt::Display for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "{}://[{}]:{}", self.name, self.host, self.port)
        } else {
            write!(f, "{}://{}:{}", self.name, self.host, self.port)
        }
    }
}

/// A voter of the metadata quorum: `id@host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumVoter {
    /// The voter's node ID.
    pub id: i32,
    /// The host name or address, without brackets.
    pub host: String,
    /// The port of one of the voter's listeners.
    pub port: u16,
}

/// The remote storage location: `s3://BUCKET/PREFIX` or `file:///FOLDER`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BucketUrl {
    /// A bucket of an S3-compatible store.
    S3 {
        name: String,
        /// The key prefix, without leading or trailing slashes; may be empty.
        prefix: String,
    },
    /// A directory shared by all brokers.
    Dir(String),
}

impl fmt::Display for BucketUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::S3 { name, prefix } if prefix.is_empty() => write!(f, "s3://{name}"),
            Self::S3 { name, prefix } => write!(f, "s3://{name}/{prefix}"),
            Self::Dir(dir) => write!(f, "file://{dir}"),
        }
    }
}

/// Splits a comma-separated list, trimming spaces and skipping empty elements.
pub fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|element| !element.is_empty())
}

/// Validates and parses the value of one setting.
pub(crate) fn parse_field<T: FromText>(
    row: &Setting,
    text: Option<&str>,
) -> Result<T, ConfigError> {
    if let Some(text) = text {
        row.check(text)?;
    }
    let text = text.map(str::trim);
    T::from_text(text).ok_or_else(|| row.invalid(text.unwrap_or("null")))
}

macro_rules! numbers {
    ($($type:ty),+) => { $(
        impl FromText for $type {
            fn from_text(text: Option<&str>) -> Option<Self> {
                text?.parse().ok()
            }
        }
    )+ };
}

numbers!(i16, i32, i64, f64);

impl FromText for bool {
    fn from_text(text: Option<&str>) -> Option<Self> {
        let text = text?;
        match () {
            () if text.eq_ignore_ascii_case("true") => Some(true),
            () if text.eq_ignore_ascii_case("false") => Some(false),
            () => None,
        }
    }
}

impl FromText for String {
    fn from_text(text: Option<&str>) -> Option<Self> {
        text.map(str::to_owned)
    }
}

impl FromText for Option<String> {
    fn from_text(text: Option<&str>) -> Option<Self> {
        Some(text.filter(|text| !text.is_empty()).map(str::to_owned))
    }
}

impl FromText for Option<bool> {
    fn from_text(text: Option<&str>) -> Option<Self> {
        match text {
            Some(text) => bool::from_text(Some(text)).map(Some),
            None => Some(None),
        }
    }
}

impl FromText for Option<BucketUrl> {
    fn from_text(text: Option<&str>) -> Option<Self> {
        match text {
            Some(text) => text.parse().ok().map(Some),
            None => Some(None),
        }
    }
}

impl FromText for Option<i64> {
    fn from_text(text: Option<&str>) -> Option<Self> {
        match text {
            Some(text) => text.parse().ok().map(Some),
            None => Some(None),
        }
    }
}

impl FromText for ReplicaSelector {
    fn from_text(text: Option<&str>) -> Option<Self> {
        let [leader, rack_aware] = Self::CLASSES;
        match text {
            None => Some(Self::Leader),
            Some(text) if text == leader => Some(Self::Leader),
            Some(text) if text == rack_aware => Some(Self::RackAware),
            Some(_) => None,
        }
    }
}

impl FromText for Restore {
    fn from_text(text: Option<&str>) -> Option<Self> {
        let all = [Self::Disabled, Self::Full, Self::ReadOnly];
        let index = Self::NAMES.iter().position(|name| Some(*name) == text)?;
        Some(all[index])
    }
}

impl FromText for ThrottledReplicas {
    fn from_text(text: Option<&str>) -> Option<Self> {
        let text = text?;
        if text == "*" {
            return Some(Self::All);
        }
        let number = |text: &str| text.parse::<i32>().ok().filter(|number| *number >= 0);
        let replica = |text: &str| {
            let (partition, broker) = text.split_once(':')?;
            Some((number(partition)?, number(broker)?))
        };
        list(text).map(replica).collect::<Option<_>>().map(Self::List)
    }
}

impl FromText for CleanupPolicy {
    fn from_text(text: Option<&str>) -> Option<Self> {
        let mut policy = Self::default();
        for element in list(text?) {
            match element {
                "compact" => policy.compact = true,
                "delete" => policy.delete = true,
                _ => return None,
            }
        }
        Some(policy)
    }
}

impl FromText for Compression {
    fn from_text(text: Option<&str>) -> Option<Self> {
        match text? {
            "producer" => Some(Self::Producer),
            "uncompressed" => Some(Self::Uncompressed),
            "gzip" => Some(Self::Gzip),
            "snappy" => Some(Self::Snappy),
            "lz4" => Some(Self::Lz4),
            "zstd" => Some(Self::Zstd),
            _ => None,
        }
    }
}

impl FromText for TimestampType {
    fn from_text(text: Option<&str>) -> Option<Self> {
        match text? {
            "CreateTime" => Some(Self::CreateTime),
            "LogAppendTime" => Some(Self::LogAppendTime),
            _ => None,
        }
    }
}

impl FromText for Option<Durability> {
    fn from_text(text: Option<&str>) -> Option<Self> {
        match text? {
            "auto" => Some(None),
            "fsync" => Some(Some(Durability::Fsync)),
            "replicated" => Some(Some(Durability::Replicated)),
            _ => None,
        }
    }
}

impl FromText for Vec<QuorumVoter> {
    fn from_text(text: Option<&str>) -> Option<Self> {
        let mut voters = Self::new();
        for entry in list(text?) {
            let (id, address) = entry.split_once('@')?;
            let (host, port) = address.rsplit_once(':')?;
            let host = host.strip_prefix('[').map_or(Some(host), |host| host.strip_suffix(']'))?;
            let id = id.parse().ok().filter(|id| *id >= 0)?;
            let port = port.parse().ok().filter(|port| *port > 0)?;
            if host.is_empty() || voters.iter().any(|voter: &QuorumVoter| voter.id == id) {
                return None;
            }
            voters.push(QuorumVoter { id, host: host.to_owned(), port });
        }
        Some(voters)
    }
}

impl std::str::FromStr for Listener {
    type Err = String;

    /// Parses `NAME://host:port`, with brackets around an IPv6 address.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, address) =
            text.split_once("://").ok_or_else(|| format!("{text:?} is not NAME://host:port"))?;
        let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
        if name.is_empty() || !name.chars().all(is_name) {
            return Err(format!("{name:?} is not a valid listener name"));
        }
        let (host, port) =
            address.rsplit_once(':').ok_or_else(|| format!("{text:?} has no port"))?;
        let port = port.parse().map_err(|_| format!("{port:?} is not a port"))?;
        let host = match host.strip_prefix('[') {
            Some(inner) => {
                inner.strip_suffix(']').ok_or_else(|| format!("{host:?} has no closing bracket"))?
            }
            None if host.contains(':') => {
                return Err(format!("{host:?} needs brackets: [{host}]"));
            }
            None => host,
        };
        Ok(Self { name: name.to_ascii_uppercase(), host: host.to_owned(), port })
    }
}

impl std::str::FromStr for BucketUrl {
    type Err = String;

    /// Parses `s3://BUCKET/PREFIX` or `file:///FOLDER`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Some(dir) = text.strip_prefix("file://") {
            return match dir.starts_with('/') {
                true => Ok(Self::Dir(dir.to_owned())),
                false => Err(format!("{dir:?} is not an absolute path: file:///FOLDER")),
            };
        }
        let path = text.strip_prefix("s3://").ok_or("the URL must start with s3:// or file://")?;
        let (name, prefix) = path.split_once('/').unwrap_or((path, ""));
        // Some tools accept credentials in the URL. Here they would be exposed wherever the URL is
        // shown.
        if name.contains(['@', ':']) {
            return Err("the bucket URL must not contain credentials".to_owned());
        }
        let is_valid = |part: &str| !part.is_empty() && !part.contains(char::is_whitespace);
        let prefix = prefix.trim_matches('/');
        if !is_valid(name) || !(prefix.is_empty() || prefix.split('/').all(is_valid)) {
            return Err(format!("{path:?} is not BUCKET/PREFIX"));
        }
        Ok(Self::S3 { name: name.to_owned(), prefix: prefix.to_owned() })
    }
}

impl FromText for Vec<Listener> {
    fn from_text(text: Option<&str>) -> Option<Self> {
        list(text?).map(|entry| entry.parse().ok()).collect()
    }
}

impl FromText for Option<Vec<Listener>> {
    fn from_text(text: Option<&str>) -> Option<Self> {
        match text {
            Some(text) if list(text).next().is_some() => FromText::from_text(Some(text)).map(Some),
            _ => Some(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::BucketUrl;

    #[test]
    fn url_with_credentials_is_rejected_and_redacted() {
        for credentials in ["AKEY:hunter2", "AKEY:hun/ter2", "hunter2"] {
            let error = format!("s3://{credentials}@orders/x").parse::<BucketUrl>().unwrap_err();
            assert!(!error.contains("ter2"), "{error}");
            let address = format!("s3://{credentials}@orders/x");
            let settings = [("klamm.tier.bucket".to_owned(), address)].into();
            let error = crate::Settings::resolve(settings).unwrap_err().to_string();
            assert!(error.contains("@orders/x") && !error.contains("ter2"), "{error}");
        }
        assert!("s3://orders/x@2".parse::<BucketUrl>().is_ok());
    }
}
