//! The reasons why a broker cannot start.

use std::io;

use broker_base::data_dir::DataDirError;
use broker_base::metadata::CommitError;
use broker_cluster::migration::OlderCluster;
use broker_cluster::quorum::OpenQuorumError;
use error_report::{ErrorReport, ToReport, hinted};
use storage::OpenError;
use world::bucket::BucketError;

/// The reason why a broker cannot start.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_report())]
pub enum StartError {
    /// The data directory cannot be used.
    DataDir(#[from] DataDirError),
    /// The metadata log cannot be opened, or a disk failed during startup.
    Metadata(ErrorReport),
    /// The logs cannot be opened.
    Logs(#[from] OpenError),
    /// The bucket cannot be used.
    Bucket(BucketError),
    /// A listener cannot be bound.
    Listen {
        /// The address to bind.
        address: String,
        /// The operating system's error.
        source: io::Error,
    },
    /// A setting is invalid on this machine.
    Config(#[from] config::ConfigError),
    /// Certificates or credentials are missing or invalid.
    Security(#[from] auth::Error),
    /// A listener's host cannot be resolved.
    NotAnAddress(String),
    /// A quorum of several nodes has no configured cluster ID, so each node would generate its own.
    ClusterId,
    /// A clone is configured with the ID of its original.
    CloneId,
    /// The data directory is a copy from which this broker must not run.
    Copy(ErrorReport),
    OlderCluster(#[from] OlderCluster),
    /// The broker epoch cannot be stored.
    BrokerEpoch(io::Error),
    /// The static settings would remove records of a protected topic.
    ShorterRetention {
        /// Names the topic.
        refusal: ErrorReport,
        /// The settings of the last start that have changed.
        previous: String,
    },
    Shard,
}

impl ToReport for StartError {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::DataDir(error) => error.to_report(),
            Self::Metadata(error) => error.to_report(),
            Self::Logs(error) => error.to_report().context("cannot open the logs"),
            Self::Bucket(error) => error.to_report().context("cannot use klamm.tier.bucket"),
            Self::Listen { source, .. } => ErrorReport {
                kind: (),
                message: source.to_string(),
                hint: listen_hint(source).map(str::to_owned),
            },
            Self::Config(error) => error.to_report(),
            Self::Security(error) => error.to_report(),
            Self::NotAnAddress(host) => hinted(
                format!("cannot listen on {host}: the host name does not resolve"),
                "bind an IP address or leave the host empty, and put the name in \
                 advertised.listeners",
            ),
            Self::ClusterId => hinted(
                "klamm.cluster.id is required when controller.quorum.voters lists other nodes",
                "set the same id (22 characters of URL-safe base64) on all nodes",
            ),
            Self::CloneId => {
                hinted("klamm.cluster.id equals klamm.clone.of", "give the clone a new cluster id")
            }
            Self::Copy(error) => error.to_report(),
            Self::OlderCluster(error) => error.to_report(),
            Self::BrokerEpoch(error) => format!("cannot persist the broker epoch: {error}").into(),
            Self::ShorterRetention { refusal, previous } => {
                let hint = refusal.hint.as_ref();
                let hint =
                    hint.map(|remedy| format!("{remedy}, and until then start with {previous}"));
                ErrorReport { hint, ..refusal.clone() }
            }
            Self::Shard => "a shard thread exited during startup".into(),
        }
    }
}

fn listen_hint(error: &io::Error) -> Option<&'static str> {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            Some("another process, possibly another klamm, is using the port; choose another port")
        }
        io::ErrorKind::PermissionDenied => {
            Some("ports below 1024 require root or CAP_NET_BIND_SERVICE")
        }
        io::ErrorKind::AddrNotAvailable => Some("this machine does not have that address"),
        _ => None,
    }
}

impl From<OpenQuorumError> for StartError {
    fn from(error: OpenQuorumError) -> Self {
        Self::Metadata(error.to_report())
    }
}

impl From<CommitError> for StartError {
    fn from(error: CommitError) -> Self {
        Self::Metadata(error.to_report())
    }
}
