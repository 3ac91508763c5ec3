//! Keeps a restore from deleting records only because the new brokers lack the old ones' static settings.

use std::fmt;

use engine::metadata::{Resource, is_internal};

use crate::metadata::State;

/// The retention of a topic without settings of its own. A negative limit is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DefaultRetention {
    ms: i64,
    bytes: i64,
    compacts: bool,
    deletes: bool,
}

impl DefaultRetention {
    pub(super) fn of(state: &State) -> Self {
        let topic = state.settings.topic_lenient(&config::Properties::new());
        Self {
            ms: topic.retention_ms,
            bytes: topic.retention_bytes,
            compacts: topic.cleanup_policy.compact,
            deletes: topic.cleanup_policy.delete,
        }
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let (ms, rest) = text.split_once(',')?;
        let (bytes, policy) = rest.split_once(',')?;
        Some(Self {
            ms: ms.parse().ok()?,
            bytes: bytes.parse().ok()?,
            compacts: policy.contains("compact"),
            deletes: policy.contains("delete"),
        })
    }

    fn policy(self) -> &'static str {
        match (self.compacts, self.deletes) {
            (true, true) => "compact,delete",
            (true, false) => "compact",
            (false, true) => "delete",
            (false, false) => "",
        }
    }

    /// Fails if a topic would keep less under the settings in `restored` than it did under these defaults.
    pub(super) fn check_kept_by(self, restored: &State) -> Result<(), String> {
        let next = Self::of(restored);
        let is_lower = |next: i64, previous: i64| next >= 0 && (previous < 0 || next < previous);
        let removes_more = (next.compacts && !self.compacts) || (next.deletes && !self.deletes);
        let settings = [
            ("retention.ms", is_lower(next.ms, self.ms), self.ms.to_string()),
            ("retention.bytes", is_lower(next.bytes, self.bytes), self.bytes.to_string()),
            ("cleanup.policy", removes_more, self.policy().to_owned()),
        ];
        for (key, _, previous) in settings.into_iter().filter(|(_, is_stricter, _)| *is_stricter) {
            let names =
                restored.image.topics().map(|topic| &topic.name).filter(|name| !is_internal(name));
            let mut affected = names.filter(|name| {
                !restored.image.config(&Resource::Topic((*name).clone())).contains_key(key)
            });
            if let Some(name) = affected.next() {
                return Err(format!(
                    "the default {key} of these brokers would remove records of {name} that the old ones kept; hint: \
                     set log.{key}={previous} on all nodes; you can change it after the restore"
                ));
            }
        }
        Ok(())
    }
}

impl fmt::Display for DefaultRetention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{},{},{}", self.ms, self.bytes, self.policy())
    }
}
