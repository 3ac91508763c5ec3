//! The reasons why a broker cannot start.

use std::io;

use broker_base::data_dir::DataDirError;
use broker_base::metadata::CommitError;
use broker_cluster::migration::OlderCluster;
use broker_cluster::quorum::OpenQuorumError;
use storage::OpenError;
use world::bucket::BucketError;

/// The reason why a broker cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The metadata log cannot be opened, or a disk failed during startup.
    #[error("{0}")]
    Metadata(String),
    /// The logs cannot be opened.
    #[error("cannot open the logs: {0}")]
    Logs(#[from] OpenError),
    /// The bucket cannot be used.
    #[error("cannot use klamm.tier.bucket: {0}")]
    Bucket(BucketError),
    /// A listener cannot be bound.
    #[error("{source}{}", listen_hint(source))]
    Listen {
        /// The address to bind.
        address: String,
        /// The operating system's error.
        source: io::Error,
    },
    /// A setting is invalid on this machine.
    #[error(transparent)]
    Config(#[from] config::ConfigError),
    /// Certificates or credentials are missing or invalid.
    #[error(transparent)]
    Security(#[from] auth::Error),
    /// A listener's host cannot be resolved.
    #[error(
        "cannot listen on {0}: the host name does not resolve; hint: bind an IP address or leave \
         the host empty, and put the name in advertised.listeners"
    )]
    NotAnAddress(String),
    /// A quorum of several nodes has no configured cluster ID, so each node would generate its own.
    #[error(
        "klamm.cluster.id is required when controller.quorum.voters lists other nodes; hint: set \
         the same id (22 characters of URL-safe base64) on all nodes"
    )]
    ClusterId,
    /// A clone is configured with the ID of its original.
    #[error("klamm.cluster.id equals klamm.clone.of; hint: give the clone a new cluster id")]
    CloneId,
    /// The data directory is a copy from which this broker must not run.
    #[error("{0}")]
    Copy(String),
    #[error(transparent)]
    OlderCluster(#[from] OlderCluster),
    /// The broker epoch cannot be stored.
    #[error("cannot persist the broker epoch: {0}")]
    BrokerEpoch(io::Error),
    /// The static settings would remove records of a protected topic.
    #[error("{refusal}, and until then start with {previous}")]
    ShorterRetention {
        /// Names the topic.
        refusal: String,
        /// The settings of the last start that have changed.
        previous: String,
    },
    #[error("a shard thread exited during startup")]
    Shard,
}

fn listen_hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            "; hint: another process, possibly another klamm, is using the port; choose another \
             port"
        }
        io::ErrorKind::PermissionDenied => {
            "; hint: ports below 1024 require root or CAP_NET_BIND_SERVICE"
        }
        io::ErrorKind::AddrNotAvailable => "; hint: this machine does not have that address",
        _ => "",
    }
}

impl From<OpenQuorumError> for StartError {
    fn from(error: OpenQuorumError) -> Self {
        Self::Metadata(error.to_string())
    }
}

impl From<CommitError> for StartError {
    fn from(error: CommitError) -> Self {
        Self::Metadata(error.to_string())
    }
}
