//! What is wrong with a key or a value, and what to do about it.

use strsim::levenshtein as edits;

use crate::settings::Scope;

/// Why a setting is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// No table has this key.
    #[error("unknown {resource} setting: {key}{}", hint(nearest.as_deref()))]
    Unknown {
        /// `topic`, `broker` or `group`.
        resource: &'static str,
        /// The key as written.
        key: String,
        /// The known key that looks most like it.
        nearest: Option<String>,
    },
    /// The value has the wrong type or is out of range.
    #[error("invalid value for {key}: {value:?}, expected {expected}")]
    Invalid {
        /// The key.
        key: String,
        /// The value as written; `[hidden]` for a password.
        value: String,
        /// What the key takes, in words.
        expected: String,
    },
    /// The feature behind the key does not exist in this version.
    #[error("{key} cannot be set to {value:?} in this version; hint: {hint}")]
    Refused {
        /// The key.
        key: String,
        /// The value as written; `[hidden]` for a password.
        value: String,
        /// What to do.
        hint: String,
    },
    /// The key belongs to a feature that does not exist in this version.
    #[error("{key} is not supported; hint: {hint}")]
    Unsupported {
        /// The key.
        key: String,
        /// What to do.
        hint: String,
    },
    /// The key cannot be changed while brokers run. Some programs look for Kafka's wording.
    #[error("Cannot update these configs dynamically: {key}; hint: {}", read_only_hint(*scope))]
    ReadOnly {
        /// The key.
        key: String,
        /// Whose settings were to be changed.
        scope: Scope,
    },
    /// Two settings do not go together.
    #[error("{key} = {value} conflicts with {other}; hint: {hint}")]
    Conflict {
        /// The key.
        key: String,
        /// Its value.
        value: String,
        /// The other key and its value.
        other: String,
        /// What to do.
        hint: String,
    },
    /// The node is meant to join other controllers, but has no list of voters.
    #[error(
        "controller.quorum.bootstrap.servers = {servers} names another node, and without \
         controller.quorum.voters this node would form a separate cluster; hint: list the \
         controllers in controller.quorum.voters as id@host:port, and set the same \
         klamm.cluster.id on every node"
    )]
    UnknownVoters {
        /// The value of `controller.quorum.bootstrap.servers`.
        servers: String,
    },
    /// Security settings are incomplete or contradict each other.
    #[error("{0}")]
    Security(String),
    /// A line, a variable or an argument that is no setting at all.
    #[error("{location}: {problem}")]
    Syntax {
        /// `line 3`, `--set`, …
        location: String,
        /// What was expected and what was found.
        problem: String,
    },
}

impl ConfigError {
    /// The error for a key that is not among `known`.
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

fn hint(nearest: Option<&str>) -> String {
    nearest.map(|key| format!("; hint: did you mean {key}?")).unwrap_or_default()
}

/// The longest key that is worth comparing: none of ours is half as long.
const SUGGESTION_KEY_LEN_MAX: usize = 128;

/// The known key that takes the fewest edits, unless that would be a third of it or more.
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
