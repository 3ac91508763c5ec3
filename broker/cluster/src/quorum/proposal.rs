//! openraft's type configuration: voters, proposals and their outcomes.

use std::fmt;

use bytes::Bytes;
use openraft::impls::leader_id_std;
use openraft::vote::RaftLeaderId;
use wire::Uuid;

use super::runtime::WorldRuntime;

openraft::declare_raft_types!(
    /// Runs openraft on tokio's current thread, with a seeded random number generator per task.
    pub(crate) Types:
        D = Proposal,
        R = Outcome,
        Node = Voter,
        LeaderId = leader_id_std::LeaderId<Self::Term, Self::NodeId>,
        AsyncRuntime = Runtime,
);

/// The async runtime for openraft. It uses the real or simulated clock and tasks of the `world`
/// crate, and random numbers from the task's seed.
pub(crate) type Runtime = openraft_rt::deterministic_rng::DeterministicRng<WorldRuntime>;

pub(crate) type Entry = openraft::type_config::alias::EntryOf<Types>;
pub(crate) type LogId = openraft::type_config::alias::LogIdOf<Types>;
pub(crate) type Membership = openraft::Membership<u64, Voter>;
pub(crate) type StoredMembership = openraft::type_config::alias::StoredMembershipOf<Types>;
pub(crate) type Vote = openraft::type_config::alias::VoteOf<Types>;

/// A voter's address and directory ID.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Voter {
    /// The `host:port` at the time it became a voter. `controller.quorum.voters` overrides it at
    /// each start.
    pub address: String,
    /// The ID of the voter's data directory.
    pub directory: Uuid,
}

/// A metadata change, and the state version that it is based on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Proposal {
    /// The version of the state that the controller saw.
    pub(crate) base_version: u64,
    /// The encoded metadata records.
    pub records: Bytes,
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes decided on version {}", self.records.len(), self.base_version)
    }
}

/// The result of applying a committed entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The records were applied.
    Applied,
    /// The entry was a no-op, because it was based on a different state version.
    Stale,
}

/// Returns the ID of the entry with this term and index.
pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(leader_id_std::LeaderId::new(term, 0).to_committed(), index)
}
