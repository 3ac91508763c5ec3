//! Parsing of config resources, and the errors that the config handlers share.

use broker_base::errors::KafkaCode;
use broker_base::metadata::CommitError;
use engine::BrokerId;
use engine::metadata::{AlterConfigsError, Resource};
use wire::ErrorCode;

/// An error code and its message.
pub(super) type Rejection = (ErrorCode, String);

/// Parses a resource to alter. Any broker ID is accepted, because the controller handles the
/// request.
pub(super) fn parse(code: i8, name: &str) -> Result<Resource, Rejection> {
    if code == Resource::BROKER_LOGGER {
        let reason = "loggers need an IncrementalAlterConfigs request without other resources";
        return Err((ErrorCode::InvalidRequest, reason.to_owned()));
    }
    Resource::parse(code, name).map_err(|error| (ErrorCode::InvalidRequest, error.to_string()))
}

/// Parses a resource to describe. A broker knows only its own settings and the cluster-wide
/// defaults, so other broker IDs are rejected.
pub(super) fn parse_describable(
    code: i8,
    name: &str,
    node: BrokerId,
) -> Result<Resource, Rejection> {
    match parse(code, name)? {
        Resource::Broker(id) if id != node => {
            let reason = format!("a request for broker {id} was sent to broker {node}");
            Err((ErrorCode::InvalidRequest, reason))
        }
        resource => Ok(resource),
    }
}

/// Converts the error of one resource.
pub(super) fn rejection(error: &AlterConfigsError) -> Rejection {
    (error.code(), error.to_string())
}

/// Converts a commit error, which applies to all resources of the request.
pub(super) fn commit_rejection(error: &CommitError) -> Rejection {
    (error.code(), error.to_string())
}

/// The setting for the minimum ISR size.
pub(super) const MIN_ISR: &str = "min.insync.replicas";

#[cfg(test)]
mod tests {
    use engine::BrokerId;
    use engine::metadata::Resource;

    use super::{parse, parse_describable};

    #[test]
    fn any_broker_can_be_altered_but_only_the_local_one_described() {
        let node = BrokerId(3);
        let broker = Resource::BROKER;
        assert_eq!(parse_describable(broker, "3", node), Ok(Resource::Broker(node)));
        assert_eq!(parse_describable(broker, "", node), Ok(Resource::AllBrokers));
        for name in ["4", "-1", "three"] {
            assert!(parse_describable(broker, name, node).is_err(), "{name}");
        }
        assert_eq!(parse(broker, "4"), Ok(Resource::Broker(BrokerId(4))));
        assert!(parse(broker, "-1").is_err());
    }

    #[test]
    fn unsupported_types_and_empty_names_are_rejected() {
        for (code, name) in [
            (0, "x"),
            (1, "x"),
            (Resource::BROKER_LOGGER, "0"),
            (Resource::CLIENT_METRICS, ""),
            (Resource::TOPIC, ""),
            (Resource::GROUP, ""),
            (99, "x"),
        ] {
            assert!(parse(code, name).is_err(), "{code} {name:?}");
        }
    }
}
