//! Mutants of the protocol, each with one rule broken. Each must violate a specific property, in a
//! scenario that passes without it.

use crate::properties::{
    ACKED_SURVIVES, CONTINUES, CONVERGES, ENOUGH_REPLICAS, FLUSHED_SURVIVES, LOGS_MATCH,
    NEVER_UNCLEAN, NO_COMMITTED_TRUNCATION, ONE_LEADER, PREFIXES_AGREE, STABLE_END,
    WATERMARK_MONOTONIC,
};

/// A deliberately broken rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// A machine that lost power claims that its log is complete, because the boot id is ignored.
    IgnoresBootId,
    /// An ISR change is accepted regardless of its broker epochs (KIP-841, KIP-903).
    IgnoresBrokerEpochs,
    /// An ISR change is accepted with a stale partition epoch (KIP-497).
    IgnoresPartitionEpochs,
    /// A leader acknowledges records as soon as it has written them.
    AcksBeforeReplication,
    /// The high watermark advances although the ISR is smaller than `min.insync.replicas`.
    CommitsBelowMinIsr,
    /// Replicas stay in the ELR after the ISR has recovered and the high watermark advances
    /// (KIP-966).
    KeepsStaleElr,
    /// A replica stays in the ELR after its machine lost power.
    KeepsElrAfterPowerLoss,
    /// The high watermark does not wait for replicas that an in-flight proposal adds (KIP-497).
    IgnoresProposedIsr,
    /// A follower joins the ISR before it has all committed records.
    JoinsEarly,
    /// A follower joins the ISR before it has flushed the fetched records.
    JoinsUnflushed,
    /// A follower truncates to its own high watermark instead of the point of divergence (KIP-101).
    TruncatesToHighWatermark,
    /// A leader does not check a follower's last fetched epoch for divergence (KIP-320).
    IgnoresDivergence,
    /// A follower fetches with the latest epoch that it knows, which may have no records.
    FetchesWithEmptyEpoch,
    /// If no replica with all committed records can lead, any replica is elected.
    ElectsUncleanly,
    /// A new leader reuses its predecessor's epoch (KIP-101).
    ReusesLeaderEpoch,
    /// A restarted leader keeps leading in the same leader epoch.
    KeepsLeadingAfterRestart,
    /// A process takes its role from metadata that refer to its predecessor.
    TrustsStaleMetadata,
    /// A proposal without a response is treated as rejected.
    TreatsTimeoutAsRejection,
    /// A proposal that was applied and changed the leader is treated as rejected.
    TreatsLeaderChangeAsRejection,
    /// A live leader that is replaced leaves the ISR before it learns of the change.
    DropsOldLeaderFromIsr,
    /// A leader exposes its high watermark before that has reached its own epoch (KIP-207).
    ExposesWatermarkEarly,
    /// No replica ever rejoins the ISR.
    NeverExpandsIsr,
    /// A machine loses power before the previous one has recovered, which exceeds the guarantee.
    OverlappingPowerLosses,
    /// A replica starts to lead while a write from its time as a follower is still running.
    IgnoresRunningWrite,
    /// A leader acknowledges nothing while there is no controller.
    AcksOnlyWithController,
    /// A follower confirms records as synced that it has only written.
    ConfirmsUnsynced,
    /// A follower confirms records of a new epoch before its truncation is synced.
    LeavesTruncationUnsynced,
    /// The last ISR member leads again by itself after a power loss.
    LastMemberLeadsAlone,
    /// A replica checkpoints a high watermark above its own synced offset.
    CheckpointsUnsyncedWatermark,
    /// A recovery needs only the log of one former ISR member.
    RecoversFromOneLog,
    /// A recovery counts a disk that was replaced as its second log.
    TrustsNewDisk,
    /// A reassignment to two replicas completes before both have synced.
    ShrinksBeforeSync,
}

impl Mutant {
    /// Every mutant, with the property that it violates and the scenario in which it does.
    pub const ALL: [(Mutant, &str, &str); 33] = [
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
        (Mutant::AcksOnlyWithController, CONTINUES, "a silence, no controller"),
        (Mutant::OverlappingPowerLosses, ACKED_SURVIVES, "two power losses"),
        (Mutant::ConfirmsUnsynced, ACKED_SURVIVES, "fsync, an outage"),
        (Mutant::LeavesTruncationUnsynced, ACKED_SURVIVES, "fsync, a truncation, an outage"),
        (Mutant::LastMemberLeadsAlone, ACKED_SURVIVES, "fsync, an outage"),
        (Mutant::CheckpointsUnsyncedWatermark, CONVERGES, "fsync, an outage, a lost machine"),
        (Mutant::CheckpointsUnsyncedWatermark, NEVER_UNCLEAN, "fsync, an outage, a lost disk"),
        (Mutant::RecoversFromOneLog, ACKED_SURVIVES, "fsync, an outage"),
        (Mutant::TrustsNewDisk, ACKED_SURVIVES, "fsync, an outage, a lost disk"),
        (Mutant::ShrinksBeforeSync, ACKED_SURVIVES, "fsync, an outage, a move"),
    ];
}
