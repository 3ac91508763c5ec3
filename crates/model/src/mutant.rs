//! The protocol with one rule broken. Each is caught by the property that is named, in a scenario that holds
//! without it.

use crate::properties::{
    ACKED_SURVIVES, CONVERGES, ENOUGH_REPLICAS, FLUSHED_SURVIVES, LOGS_MATCH,
    NO_COMMITTED_TRUNCATION, ONE_LEADER, PREFIXES_AGREE, STABLE_END, WATERMARK_MONOTONIC,
};

/// A broken rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// A machine that lost power says that its log is whole: the boot id is ignored.
    IgnoresBootId,
    /// An ISR change is taken whatever registrations it names (KIP-841, KIP-903).
    IgnoresBrokerEpochs,
    /// An ISR change is taken on another state than it was made for (KIP-497).
    IgnoresPartitionEpochs,
    /// A leader acknowledges what it has written.
    AcksBeforeReplication,
    /// The watermark moves although fewer than `min.insync.replicas` are in sync.
    CommitsBelowMinIsr,
    /// Whoever was eligible stays so when enough are in sync again, and the watermark moves on (KIP-966).
    KeepsStaleElr,
    /// Whoever was eligible stays so after its machine lost power.
    KeepsElrAfterPowerLoss,
    /// The watermark does not wait for those whom a proposal under way would add (KIP-497).
    IgnoresProposedIsr,
    /// A follower joins before it has what is committed.
    JoinsEarly,
    /// A follower joins before what it has copied is on its disk.
    JoinsUnflushed,
    /// A follower cuts its log to its own watermark, not to where the leader's diverges (KIP-101).
    TruncatesToHighWatermark,
    /// A leader does not compare the epochs of its log with its follower's (KIP-320).
    IgnoresDivergence,
    /// A Fetch names the newest epoch that the follower knows, which may have no records.
    FetchesWithEmptyEpoch,
    /// If nobody who has all that is committed can lead, anybody does.
    ElectsUncleanly,
    /// A new leader leads in the epoch of the one before (KIP-101).
    ReusesLeaderEpoch,
    /// A leader that starts anew leads on in the same leader epoch.
    KeepsLeadingAfterRestart,
    /// A process takes its role from metadata that speak of the one before.
    TrustsStaleMetadata,
    /// A proposal that was not answered is taken for refused.
    TreatsTimeoutAsRejection,
    /// A leader whose proposal was taken, and made somebody else the leader, takes it for refused.
    TreatsLeaderChangeAsRejection,
    /// Who led, lives and is replaced leaves the in-sync replicas before it knows.
    DropsOldLeaderFromIsr,
    /// A leader tells its watermark before it has one of its own epoch (KIP-207).
    ExposesWatermarkEarly,
    /// Nobody joins the in-sync replicas again.
    NeverExpandsIsr,
    /// A machine loses power before the one that did last is back: more than is promised.
    OverlappingPowerLosses,
    /// A replica starts to lead while a write from its time as a follower is still running.
    IgnoresRunningWrite,
}

impl Mutant {
    /// All of them, each with the property that catches it and the scenario in which it does.
    pub const ALL: [(Mutant, &str, &str); 24] = [
        (Mutant::IgnoresBootId, ACKED_SURVIVES, "two power losses"),
        (Mutant::IgnoresBrokerEpochs, ACKED_SURVIVES, "a lost disk, a late proposal"),
        (Mutant::IgnoresPartitionEpochs, ACKED_SURVIVES, "a lag, a late proposal"),
        (Mutant::AcksBeforeReplication, ENOUGH_REPLICAS, "two records, a kill"),
        (Mutant::CommitsBelowMinIsr, ENOUGH_REPLICAS, "two kills"),
        (Mutant::KeepsStaleElr, ACKED_SURVIVES, "two kills"),
        (Mutant::KeepsElrAfterPowerLoss, ACKED_SURVIVES, "two power losses"),
        (Mutant::IgnoresProposedIsr, ACKED_SURVIVES, "a kill, a late proposal"),
        (Mutant::JoinsEarly, ACKED_SURVIVES, "two records, a kill"),
        (Mutant::JoinsUnflushed, FLUSHED_SURVIVES, "an outage"),
        (Mutant::TruncatesToHighWatermark, ACKED_SURVIVES, "two records, a kill"),
        (Mutant::IgnoresDivergence, PREFIXES_AGREE, "two records, a kill"),
        (Mutant::FetchesWithEmptyEpoch, CONVERGES, "a silence, an election"),
        (Mutant::ElectsUncleanly, ACKED_SURVIVES, "two kills"),
        (Mutant::ReusesLeaderEpoch, LOGS_MATCH, "two records, a kill"),
        (Mutant::KeepsLeadingAfterRestart, ONE_LEADER, "two records, a kill"),
        (Mutant::TrustsStaleMetadata, NO_COMMITTED_TRUNCATION, "two power losses"),
        (Mutant::TreatsTimeoutAsRejection, ACKED_SURVIVES, "a kill, a late proposal"),
        (Mutant::TreatsLeaderChangeAsRejection, ACKED_SURVIVES, "a move"),
        (Mutant::DropsOldLeaderFromIsr, WATERMARK_MONOTONIC, "a stop, an election"),
        (Mutant::ExposesWatermarkEarly, WATERMARK_MONOTONIC, "two records, a kill"),
        (Mutant::NeverExpandsIsr, CONVERGES, "a lag, a late proposal"),
        (Mutant::IgnoresRunningWrite, STABLE_END, "two kills, a slow job"),
        (Mutant::OverlappingPowerLosses, ACKED_SURVIVES, "two power losses"),
    ];
}
