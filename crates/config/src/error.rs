//! Configuration errors, with hints on how to fix them.

use error_report::{ErrorReport, ToReport, hinted};
use strsim::levenshtein as edits;

use crate::settings::Scope;

/// The reason that a setting is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.to_report())]
pub enum ConfigError {
    /// The key is unknown.
    Unknown {
        /// The resource type, such as `topic`, `broker` or `group`.
        resource: &'static str,
        /// The key as written.
        key: String,
        /// The most similar known key.
        nearest: Option<String>,
    },
    /// The value has the wrong type or is out of range.
    Invalid {
        key: String,
        /// The value as written; `[hidden]` for a password.
        value: String,
        /// A description of the valid values.
        expected: String,
    },
    /// The value enables a feature that this version does not support.
    Refused {
        key: String,
        /// The value as written; `[hidden]` for a password.
        value: String,
        /// How to fix the error.
        hint: String,
    },
    /// The key belongs to a feature that this version does not support.
    Unsupported {
        key: String,
        /// How to fix the error.
        hint: String,
    },
    /// The key cannot be changed while brokers run. Some programs look for Kafka's wording.
    ReadOnly {
        key: String,
        /// The dynamic layer that the request tried to change.
        scope: Scope,
    },
    /// Two settings conflict.
    Conflict {
        key: String,
        /// The key's value.
        value: String,
        /// The other key and its value.
        other: String,
        /// How to fix the error.
        hint: String,
    },
    /// The node is meant to join other controllers, but has no list of voters.
    UnknownVoters {
        /// The value of `controller.quorum.bootstrap.servers`.
        servers: String,
    },
    /// Security settings are incomplete or contradict each other.
    Security(ErrorReport),
    /// A line, environment variable or argument cannot be parsed as a setting.
    Syntax {
        /// The location of the error, such as `line 3` or `--set`.
        location: String,
        /// A description of the problem.
        problem: ErrorReport,
    },
}

impl ToReport for ConfigError {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::Unknown { resource, key, nearest } => ErrorReport {
                kind: (),
                message: format!("unknown {resource} setting: {key}"),
                hint: nearest.as_ref().map(|key| format!("did you mean {key}?")),
            },
            Self::Invalid { key, value, expected } => {
                format!("invalid value for {key}: {value:?}, expected {expected}").into()
            }
            Self::Refused { key, value, hint } => {
                hinted(format!("{key} cannot be set to {value:?} in this version"), hint)
            }
            Self::Unsupported { key, hint } => hinted(format!("{key} is not supported"), hint),
            Self::ReadOnly { key, scope } => hinted(
                format!("Cannot update these configs dynamically: {key}"),
                read_only_hint(*scope),
            ),
            Self::Conflict { key, value, other, hint } => {
                hinted(format!("{key} = {value} conflicts with {other}"), hint)
            }
            Self::UnknownVoters { servers } => hinted(
                format!(
                    "controller.quorum.bootstrap.servers = {servers} names another node, and \
                     without controller.quorum.voters this node would form a separate cluster"
                ),
                "list the controllers in controller.quorum.voters as id@host:port, and set the \
                 same klamm.cluster.id on every node",
            ),
            Self::Security(error) => error.to_report(),
            Self::Syntax { location, problem } => problem.clone().context(location),
        }
    }
}

impl ConfigError {
    /// Creates the error for a key that is not in `known`.
    pub(crate) fn unknown(
        resource: &'static str,
        key: &str,
        known: impl Iterator<Item = &'static str>,
    ) -> Self {
        Self::Unknown {
            resource,
            key: key.to_owned(),
            nearest: nearest(key, known).map(str::to_owned),
        }
    }
}

fn read_only_hint(scope: Scope) -> &'static str {
    match scope {
        Scope::AllBrokers => "it is a per-broker setting, or is only read at startup",
        Scope::OneBroker => "it is only read at startup; set it in the --config file",
    }
}

/// Longer keys get no suggestion. Every known key is less than half this long.
const SUGGESTION_KEY_LEN_MAX: usize = 128;

/// Returns the known key with the smallest edit distance, if the distance is less than a third of
/// its length.
fn nearest(key: &str, known: impl Iterator<Item = &'static str>) -> Option<&'static str> {
    if key.len() > SUGGESTION_KEY_LEN_MAX {
        return None;
    }
    known
        .map(|candidate| (edits(key, candidate), candidate))
        .min()
        .filter(|(distance, candidate)| distance * 3 < candidate.len())
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::{edits, nearest};

    #[test]
    fn edit_distance_is_correct_and_symmetric() {
        for (a, b, expected) in
            [("", "", 0), ("", "abc", 3), ("kitten", "sitting", 3), ("log.dir", "log.dirs", 1)]
        {
            assert_eq!(edits(a, b), expected, "{a} {b}");
            assert_eq!(edits(b, a), expected, "{b} {a}");
        }
    }

    #[test]
    fn only_similar_keys_are_suggested() {
        let known = ["retention.ms", "segment.bytes"];
        assert_eq!(nearest("retension.ms", known.into_iter()), Some("retention.ms"));
        assert_eq!(nearest("retention_ms", known.into_iter()), Some("retention.ms"));
        assert_eq!(nearest("colour", known.into_iter()), None);
        assert_eq!(nearest(&"x".repeat(1 << 20), known.into_iter()), None);
    }
}
