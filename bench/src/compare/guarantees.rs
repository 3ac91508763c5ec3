//! What each system has done with a record when it acknowledges it, and the topic settings that select this.

use std::fmt;

/// Whether an acknowledgement waits for a sync. The names are those of `klamm.durability`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Durability {
    Fsync,
    Replicated,
}

impl Durability {
    pub(crate) fn klamm_setting(self) -> &'static str {
        match self {
            Self::Fsync => "klamm.durability=fsync",
            Self::Replicated => "klamm.durability=replicated",
        }
    }

    /// With this setting, Kafka's leaders and followers sync a partition as part of each append.
    pub(crate) fn kafka_setting(self) -> Option<&'static str> {
        (self == Self::Fsync).then_some("flush.messages=1")
    }
}

/// The durability of both sides of a comparison.
#[derive(Clone, Copy)]
pub(super) struct Guarantees {
    pub(super) klamm: Durability,
    pub(super) kafka: Durability,
}

impl Guarantees {
    pub(super) const NO_SYNCS: Self =
        Self { klamm: Durability::Replicated, kafka: Durability::Replicated };
}

impl fmt::Display for Guarantees {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let when = |durability| match durability {
            Durability::Fsync => "after a sync",
            Durability::Replicated => "without a sync",
        };
        write!(
            f,
            "Klamm acknowledges {} (`{}`), and Kafka {} (`{}`).",
            when(self.klamm),
            self.klamm.klamm_setting(),
            when(self.kafka),
            self.kafka.kafka_setting().unwrap_or("flush.messages unset"),
        )
    }
}
