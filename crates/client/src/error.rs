//! Client errors, with hints on how to resolve them.

use std::ops::RangeInclusive;
use std::time::Duration;

use error_report::{ErrorReport, ToReport, hinted};
use wire::{ApiKey, DecodeError, EncodeError, ErrorCode};

/// The reason that a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.to_report())]
pub enum Error {
    /// A bootstrap address is not `host:port`.
    BadAddress(String),
    /// The client could not connect.
    Unreachable {
        /// The broker's `host:port`.
        address: String,
        /// Whether the address is from the cluster's metadata, and not a bootstrap server.
        is_advertised: bool,
        /// The network error.
        reason: ErrorReport,
    },
    /// TLS or SASL authentication of either side failed.
    Authentication {
        /// The broker's `host:port`.
        address: String,
        /// The cause.
        reason: ErrorReport,
    },
    /// The connection closed before the response arrived.
    Disconnected {
        /// The broker's `host:port`.
        address: String,
        /// Whether the request used a private Klamm API, which only internal listeners serve.
        is_private: bool,
        /// The network error.
        reason: ErrorReport,
    },
    /// No response arrived within the timeout.
    TimedOut {
        /// The broker's `host:port`.
        address: String,
        /// The request's API.
        api: ApiKey,
        /// The timeout that elapsed.
        after: Duration,
    },
    /// The response cannot be decoded.
    MalformedResponse {
        /// The broker's `host:port`.
        address: String,
        /// The request's API.
        api: ApiKey,
        /// The decoding error.
        source: DecodeError,
    },
    /// The request cannot be encoded in the version that the broker supports.
    EncodeRequest {
        /// The request's API.
        api: ApiKey,
        /// The encoding error.
        source: EncodeError,
    },
    /// The broker supports no version of the API that the client supports.
    Unsupported {
        /// The broker's `host:port`.
        address: String,
        /// The request's API.
        api: ApiKey,
        /// The versions that the client supports.
        client_versions: RangeInclusive<i16>,
        /// The versions that the broker supports, if any.
        broker_versions: Option<RangeInclusive<i16>>,
    },
    /// The broker returned an error code.
    Refused {
        /// The subject of the request, such as a topic, partition or group.
        context: String,
        code: ErrorCode,
        /// The broker's error message, if any.
        message: Option<ErrorReport>,
    },
    /// A record batch is corrupt.
    CorruptBatch {
        /// The partition, as `topic-partition`.
        partition: String,
        /// The consumer's position.
        offset: i64,
        /// A description of the corruption.
        reason: String,
    },
    /// The producer did not deliver a record within its `delivery_timeout`, or was dropped first.
    NotDelivered {
        /// The partition, as `topic-partition`.
        partition: String,
        /// How long delivery was attempted.
        after: Duration,
        /// The most recent error.
        last_error: ErrorReport,
    },
}

impl ToReport for Error {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::BadAddress(address) => format!("{address:?} is not host:port").into(),
            Self::Unreachable { address, reason, .. } => {
                reason.clone().context(format_args!("cannot connect to {address}"))
            }
            Self::Authentication { address, reason } => {
                reason.clone().context(format_args!("cannot authenticate with {address}"))
            }
            Self::Disconnected { address, reason, .. } => {
                reason.clone().context(format_args!("{address} closed the connection"))
            }
            Self::TimedOut { address, api, after } => {
                format!("{address} did not respond to {api} within {} ms", after.as_millis()).into()
            }
            Self::MalformedResponse { address, api, source } => {
                format!("{address} sent a malformed {api} response: {source}").into()
            }
            Self::EncodeRequest { api, source } => {
                format!("cannot encode the {api} request: {source}").into()
            }
            Self::Unsupported { address, api, client_versions, broker_versions } => format!(
                "{address} does not support {api}{}",
                format_versions(client_versions, broker_versions.as_ref())
            )
            .into(),
            Self::Refused { context, code, message } => {
                let report = message.clone().unwrap_or_else(|| code.text().into());
                report.with_detail(code.name()).context(context)
            }
            Self::CorruptBatch { partition, offset, reason } => {
                format!("{partition}: a batch at offset {offset} cannot be read: {reason}").into()
            }
            Self::NotDelivered { partition, after, last_error } => last_error.clone().context(
                format_args!("{partition}: not delivered within {} ms", after.as_millis()),
            ),
        }
    }
}

fn format_versions(
    client_versions: &RangeInclusive<i16>,
    broker_versions: Option<&RangeInclusive<i16>>,
) -> String {
    match broker_versions {
        Some(broker_versions) => format!(
            " in a compatible version: the client supports {} to {}, the broker {} to {}",
            client_versions.start(),
            client_versions.end(),
            broker_versions.start(),
            broker_versions.end()
        ),
        None => String::new(),
    }
}

impl Error {
    /// Converts a non-zero error code from a response into an error.
    pub fn check(
        number: i16,
        context: impl FnOnce() -> String,
        message: Option<&wire::Str>,
    ) -> Result<(), Self> {
        if number == 0 {
            return Ok(());
        }
        let message = message.map(|text| text.trim()).filter(|text| !text.is_empty());
        let message = message.map(ErrorReport::from_wire);
        let (code, message) = match ErrorCode::from_number(number) {
            Some(code) => (code, message),
            None => (
                ErrorCode::UnknownServerError,
                Some(message.unwrap_or_else(|| format!("unknown error code {number}").into())),
            ),
        };
        Err(Self::Refused { context: context(), code, message })
    }

    /// Creates an error for `code` without a broker message.
    pub fn refused(context: impl Into<String>, code: ErrorCode) -> Self {
        Self::Refused { context: context.into(), code, message: None }
    }

    /// Returns the Kafka error code, if there is one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused { code, .. } => Some(*code),
            Self::BadAddress(_)
            | Self::Authentication { .. }
            | Self::Unreachable { .. }
            | Self::Disconnected { .. }
            | Self::TimedOut { .. }
            | Self::MalformedResponse { .. }
            | Self::EncodeRequest { .. }
            | Self::Unsupported { .. }
            | Self::CorruptBatch { .. }
            | Self::NotDelivered { .. } => None,
        }
    }

    /// Whether the same request may succeed later.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Unreachable { .. } | Self::Disconnected { .. } | Self::TimedOut { .. } => true,
            Self::Refused { code, .. } => code.is_retriable(),
            Self::BadAddress(_)
            | Self::Authentication { .. }
            | Self::MalformedResponse { .. }
            | Self::EncodeRequest { .. }
            | Self::Unsupported { .. }
            | Self::CorruptBatch { .. }
            | Self::NotDelivered { .. } => false,
        }
    }

    /// Describes the last error of a delivery. A wrong advertised address keeps its hint, because waiting does not help.
    pub(crate) fn as_cause_of_timeout(&self) -> ErrorReport {
        match (self, self.hint()) {
            (Self::Unreachable { is_advertised: true, .. }, Some(hint)) => hinted(self, hint),
            _ => self.to_report(),
        }
    }

    /// Returns advice for a user of the command line, for an error whose report has no hint.
    pub fn hint(&self) -> Option<&'static str> {
        match self {
            Self::BadAddress(_) => {
                Some("use an address such as 127.0.0.1:9092, and separate several with commas")
            }
            Self::Authentication { .. } => Some(
                "check the credentials, the CA certificate and the listener's security protocol",
            ),
            Self::Unreachable { is_advertised: true, .. } => Some(
                "a broker advertises this address; check that it runs, and that its advertised.listeners \
                 (`klamm up --advertise`) can be reached from here, or set -b to another listener",
            ),
            Self::Unreachable { .. } => Some(
                "check that a broker is running there; start one with `klamm up`, or set the \
                     address with -b",
            ),
            Self::Disconnected { is_private: true, .. } => Some(
                "this request needs an internal listener of a Klamm broker that has started; point \
                 -b at the inter.broker.listener.name listener, or use `kubectl klamm` on \
                 Kubernetes; `klamm doctor` shows what a starting broker waits for",
            ),
            Self::Disconnected { .. } => Some(
                "check that this is a Kafka listener and whether it needs TLS or SASL, and see the server's log",
            ),
            Self::NotDelivered { last_error, .. } if last_error.hint.is_some() => None,
            Self::NotDelivered { .. } => Some("run `klamm doctor` to find the cause"),
            Self::TimedOut { .. } => {
                Some("the broker may be overloaded or still starting; see its log")
            }
            Self::MalformedResponse { .. } => Some("check that this is a plaintext Kafka listener"),
            Self::Unsupported { .. } => Some("the broker is too old, or lacks this feature"),
            Self::CorruptBatch { .. } => Some(
                "the data was corrupted in transit or on disk; inspect the partition with \
                     `klamm doctor log`",
            ),
            Self::EncodeRequest { .. } => Some("the broker is too old for one of the options"),
            Self::Refused { code, .. } => hint_for(*code),
        }
    }
}

fn hint_for(code: ErrorCode) -> Option<&'static str> {
    match code {
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => {
            Some("list topics with `klamm topic list`, or create one with `klamm topic create`")
        }
        ErrorCode::TopicAlreadyExists => Some(
            "change the existing topic with `klamm topic alter` or `klamm topic \
                 add-partitions`",
        ),
        ErrorCode::InvalidTopic => {
            Some("a topic name must have 1 to 249 letters, digits, dots, underscores or hyphens")
        }
        ErrorCode::SecurityDisabled => Some(
            "turn on ACLs with `authorization: {}` in the Cluster, or start the broker with \
             `--set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer --set super.users=User:NAME`, \
             where a client without a login is ANONYMOUS",
        ),
        ErrorCode::InvalidPartitions => Some("the number of partitions can only be increased"),
        ErrorCode::InvalidReplicationFactor => {
            Some("the replication factor cannot exceed the number of brokers")
        }
        ErrorCode::OffsetOutOfRange => Some("`klamm topic describe` shows the valid offset range"),
        ErrorCode::NonEmptyGroup => {
            Some("stop the group's members first, or pass --fence to a reset")
        }
        ErrorCode::GroupIdNotFound => Some("list the groups with `klamm group list`"),
        ErrorCode::MessageTooLarge => {
            Some("raise the topic's max.message.bytes, or send smaller records")
        }
        ErrorCode::NotEnoughReplicas | ErrorCode::NotEnoughReplicasAfterAppend => {
            Some("wait for brokers to come back, or lower min.insync.replicas")
        }
        ErrorCode::KafkaStorageError
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::NotCoordinator => Some(
            "run `klamm doctor` to check for full disks, exhausted memory and offline partitions",
        ),
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed => {
            Some("the broker's audit log names the missing permission; see `klamm acl`")
        }
        ErrorCode::UnsupportedCompressionType => Some("choose another codec with -z"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_error_code_is_included_in_the_message() {
        let error = Error::check(9999, || "topic x".to_owned(), None).unwrap_err();
        assert!(error.to_string().contains("9999"), "{error}");
        assert_eq!(Error::check(0, || unreachable!(), None), Ok(()));
    }

    #[test]
    fn broker_error_shows_its_message_and_code() {
        let message = wire::Str::from("no such key");
        let error = Error::check(40, || "topic x".to_owned(), Some(&message)).unwrap_err();
        assert_eq!(error.to_string(), "topic x: no such key (INVALID_CONFIG)");
    }
}
