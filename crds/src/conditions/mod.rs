//! Standard status conditions, as understood by `kubectl wait` and GitOps tools (kstatus).
//!
//! `Ready` reports whether the resource matches its spec. `Reconciling` is present and true while
//! work is in progress, and `Stalled` is present and true when manual intervention is needed.
//! Reasons come from a fixed set for each kind, never from a format string.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

mod table;

pub use table::*;

/// The `status.observedGeneration` that the API server gives a new resource. Helm and Flux would take a
/// resource without one for ready.
pub const NOT_OBSERVED: i64 = -1;

/// The status of a condition.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub enum ConditionStatus {
    /// The condition is true.
    True,
    /// The condition is false.
    False,
    /// The condition cannot currently be determined.
    Unknown,
}

impl From<bool> for ConditionStatus {
    fn from(is_true: bool) -> Self {
        if is_true { Self::True } else { Self::False }
    }
}

/// One aspect of the resource's current state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Condition {
    /// Type of the condition, for example `Ready`.
    #[serde(rename = "type")]
    #[schemars(length(min = 1, max = 64))]
    pub type_: String,
    /// Status of the condition: `True`, `False`, or `Unknown` if it cannot be determined.
    pub status: ConditionStatus,
    /// Machine-readable reason for the status.
    #[schemars(length(min = 1, max = 64))]
    pub reason: String,
    /// Human-readable details, with a hint if action is needed.
    #[serde(default)]
    #[schemars(length(max = 4096))]
    pub message: String,
    /// The `metadata.generation` that this condition reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// When the status last changed, RFC 3339.
    #[schemars(length(max = 40), extend("format" = "date-time"))]
    pub last_transition_time: String,
}

/// Declares the condition reasons of one kind, as an enum with a description of each.
macro_rules! reasons {
    ($(#[$doc:meta])* $name:ident { $($reason:ident: $meaning:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name {
            $(#[doc = $meaning] $reason,)*
        }

        impl $name {
            /// All reasons, for the reference.
            pub const ALL: &[Self] = &[$(Self::$reason,)*];

            /// Returns the value of the condition's `reason` field.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$reason => stringify!($reason),)*
                }
            }

            /// Returns the reason's description.
            pub fn meaning(self) -> &'static str {
                match self {
                    $(Self::$reason => $meaning,)*
                }
            }
        }
    };
}
pub(crate) use reasons;

/// Inserts or replaces a condition, keeping the list sorted by type. If the status did not change,
/// the existing `lastTransitionTime` is kept.
pub fn set(conditions: &mut Vec<Condition>, mut condition: Condition) {
    match conditions.binary_search_by(|c| c.type_.cmp(&condition.type_)) {
        Ok(index) => {
            if conditions[index].status == condition.status {
                condition.last_transition_time.clone_from(&conditions[index].last_transition_time);
            }
            conditions[index] = condition;
        }
        Err(index) => conditions.insert(index, condition),
    }
}

/// Removes the condition of type `type_`.
pub fn clear(conditions: &mut Vec<Condition>, type_: &str) {
    conditions.retain(|c| c.type_ != type_);
}

/// Returns the condition of type `type_`, if present.
pub fn get<'a>(conditions: &'a [Condition], type_: &str) -> Option<&'a Condition> {
    conditions.iter().find(|c| c.type_ == type_)
}

/// Sets `Ready`. Of `Reconciling` and `Stalled`, it sets the `active` one with the same reason, and clears the other.
pub fn set_ready(conditions: &mut Vec<Condition>, mut ready: Condition, active: &str) {
    ready.message = ready.message.chars().take(1024).collect();
    set(conditions, ready.clone());
    for type_ in [RECONCILING, STALLED] {
        if type_ == active {
            set(
                conditions,
                Condition { type_: type_.to_owned(), status: true.into(), ..ready.clone() },
            );
        } else {
            clear(conditions, type_);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ready(status: ConditionStatus, reason: &str, time: &str) -> Condition {
        Condition {
            type_: READY.to_owned(),
            status,
            reason: reason.to_owned(),
            message: String::new(),
            observed_generation: Some(1),
            last_transition_time: time.to_owned(),
        }
    }

    #[test]
    fn unchanged_status_keeps_the_transition_time() {
        let mut conditions = Vec::new();
        set(&mut conditions, ready(ConditionStatus::False, "Creating", "t1"));
        set(&mut conditions, ready(ConditionStatus::False, "Conflict", "t2"));
        assert_eq!(conditions, [ready(ConditionStatus::False, "Conflict", "t1")]);
        set(&mut conditions, ready(ConditionStatus::True, "InSync", "t3"));
        assert_eq!(get(&conditions, READY).map(|c| c.last_transition_time.as_str()), Some("t3"));
        clear(&mut conditions, READY);
        assert!(conditions.is_empty());
    }
}
