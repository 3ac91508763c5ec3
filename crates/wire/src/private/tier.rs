//! The operations of TendTier, which maintains and inspects tiered storage, and their results.
//!
//! All operations share the fields of one request and one response. Only this file knows which
//! field means what for which operation.

use std::fmt;

use super::UnknownOperation;
use crate::acl;
use crate::{Str, TendTierRequest, TendTierResponse, Uuid};

/// The maximum number of problems that a response lists.
const PROBLEMS_MAX: usize = 20;

/// The partition that an operation is for. The request goes to its leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TierPartition {
    pub topic_id: Uuid,
    pub index: i32,
}

/// What a TendTier request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TierOperation {
    /// Checks the first remote segment that ends after this offset against the manifest. Returns a
    /// [`VerifiedSegment`], unless there is none.
    Verify(TierPartition, i64),
    /// Deletes the objects that the manifest does not reference. Returns [`Removed`].
    CleanOrphans(TierPartition),
    /// Deletes the objects of topics that no longer exist. Returns [`Removed`].
    CleanPurgedTopics,
    /// Returns the broker's [`LastError`] in accessing the bucket.
    BucketError,
    /// Returns the [`LastError`] for which the broker's disk cache is disabled.
    CacheError,
    /// Returns a [`TierStatus`] with the broker's failing objects and upload lag.
    BrokerStatus,
    /// Returns the [`TierStatus`] of the latest check of a restore.
    RestoreStatus,
    /// Runs that check, and returns its [`TierStatus`].
    CheckRestore,
    /// Starts to upload the records below this offset, for a follower that is short of disk space.
    UploadNow(TierPartition, i64),
    /// Checks the remote segments that the leader also has on disk, and could upload again.
    ProbeCopies(TierPartition),
    /// Like [`Self::UploadNow`], and also delays the partition's writes for a moment.
    UploadFirst(TierPartition, i64),
    /// Returns the node's [`DefaultRetention`].
    DefaultRetention,
}

impl TierOperation {
    /// Returns the operation that a request asks for.
    ///
    /// # Errors
    /// If this build does not know it.
    pub fn of(request: &TendTierRequest) -> Result<Self, UnknownOperation> {
        let partition =
            TierPartition { topic_id: request.topic_id, index: request.partition_index };
        Ok(match request.operation {
            0 => Self::Verify(partition, request.from_offset),
            1 => Self::CleanOrphans(partition),
            2 => Self::CleanPurgedTopics,
            3 => Self::BucketError,
            4 => Self::CacheError,
            5 => Self::BrokerStatus,
            6 => Self::RestoreStatus,
            7 => Self::CheckRestore,
            8 => Self::UploadNow(partition, request.from_offset),
            9 => Self::ProbeCopies(partition),
            10 => Self::UploadFirst(partition, request.from_offset),
            11 => Self::DefaultRetention,
            other => return Err(UnknownOperation(other)),
        })
    }

    pub fn request(self) -> TendTierRequest {
        let none = TierPartition::default();
        let (operation, partition, from_offset) = match self {
            Self::Verify(partition, offset) => (0, partition, offset),
            Self::CleanOrphans(partition) => (1, partition, 0),
            Self::CleanPurgedTopics => (2, none, 0),
            Self::BucketError => (3, none, 0),
            Self::CacheError => (4, none, 0),
            Self::BrokerStatus => (5, none, 0),
            Self::RestoreStatus => (6, none, 0),
            Self::CheckRestore => (7, none, 0),
            Self::UploadNow(partition, offset) => (8, partition, offset),
            Self::ProbeCopies(partition) => (9, partition, 0),
            Self::UploadFirst(partition, offset) => (10, partition, offset),
            Self::DefaultRetention => (11, none, 0),
        };
        let TierPartition { topic_id, index: partition_index } = partition;
        TendTierRequest { operation, topic_id, partition_index, from_offset, ..Default::default() }
    }

    /// Returns the right on the cluster that the operation needs.
    pub fn required_right(self) -> acl::Operation {
        match self {
            Self::BucketError | Self::CacheError | Self::BrokerStatus | Self::RestoreStatus => {
                acl::Operation::Describe
            }
            Self::Verify(..)
            | Self::CleanOrphans(_)
            | Self::CleanPurgedTopics
            | Self::CheckRestore
            | Self::UploadNow(..)
            | Self::ProbeCopies(_)
            | Self::UploadFirst(..)
            | Self::DefaultRetention => acl::Operation::Alter,
        }
    }

    /// Whether only the active controller can run the operation. Other nodes pass it on.
    pub fn is_for_controller(self) -> bool {
        matches!(self, Self::CleanPurgedTopics | Self::RestoreStatus | Self::CheckRestore)
    }
}

/// The result of verifying one remote segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedSegment {
    /// The offset at which to continue verifying.
    pub next_offset: i64,
    /// The size of the segment's object in bytes.
    pub bytes: i64,
    /// A description of the corruption, if any.
    pub corruption: Option<String>,
}

impl VerifiedSegment {
    /// Reads the result. There is none after the last segment.
    pub fn of(response: &TendTierResponse) -> Option<Self> {
        (response.next_offset >= 0).then(|| Self {
            next_offset: response.next_offset,
            bytes: response.bytes,
            corruption: response.damage.as_ref().map(ToString::to_string),
        })
    }
}

impl From<VerifiedSegment> for TendTierResponse {
    fn from(VerifiedSegment { next_offset, bytes, corruption }: VerifiedSegment) -> Self {
        Self { next_offset, bytes, damage: corruption.map(Str::from), ..Self::default() }
    }
}

/// The number of objects that a cleanup has deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Removed(pub i32);

impl Removed {
    /// Reads the result.
    pub fn of(response: &TendTierResponse) -> Self {
        Self(response.removed)
    }
}

impl From<Removed> for TendTierResponse {
    fn from(Removed(removed): Removed) -> Self {
        Self { removed, ..Self::default() }
    }
}

/// The error that a broker has at present, if any.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastError(pub Option<String>);

impl LastError {
    /// Reads the result.
    pub fn of(response: &TendTierResponse) -> Self {
        Self(response.damage.as_ref().map(ToString::to_string))
    }
}

impl From<LastError> for TendTierResponse {
    fn from(LastError(error): LastError) -> Self {
        Self { damage: error.map(Str::from), ..Self::default() }
    }
}

/// What a node has found out about the bucket. The default says that it has no bucket, or no result.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TierStatus {
    /// The number of problems, if there is a result.
    pub problem_count: Option<usize>,
    /// The first of them.
    pub problems: Vec<String>,
    /// The time up to which the broker's records are in the bucket, or for a restore the metadata.
    pub uploaded_until_ms: Option<i64>,
    /// A summary of the damaged segments that the broker knows of.
    pub damage: Option<String>,
}

impl TierStatus {
    /// Creates a result that counts all `problems`, and lists the first.
    pub fn new(mut problems: Vec<String>, uploaded_until_ms: Option<i64>) -> Self {
        let problem_count = Some(problems.len());
        problems.truncate(PROBLEMS_MAX);
        Self { problem_count, problems, uploaded_until_ms, damage: None }
    }

    /// Reads the result.
    pub fn of(response: &TendTierResponse) -> Self {
        Self {
            problem_count: usize::try_from(response.problem_count).ok(),
            problems: response.problems.iter().map(ToString::to_string).collect(),
            uploaded_until_ms: Some(response.uploaded_until_ms).filter(|ms| *ms >= 0),
            damage: response.damage.as_ref().map(ToString::to_string),
        }
    }
}

impl From<TierStatus> for TendTierResponse {
    fn from(status: TierStatus) -> Self {
        let saturated = |count| i32::try_from(count).unwrap_or(i32::MAX);
        Self {
            problem_count: status.problem_count.map_or(-1, saturated),
            problems: status.problems.into_iter().map(Str::from).collect(),
            uploaded_until_ms: status.uploaded_until_ms.unwrap_or(-1),
            damage: status.damage.map(Str::from),
            ..Self::default()
        }
    }
}

/// The retention of a topic without settings of its own. A negative limit is none.
///
/// Its text, `MS,BYTES,POLICY`, is also stored with the metadata snapshots in the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DefaultRetention {
    /// `retention.ms`.
    pub ms: i64,
    /// `retention.bytes`.
    pub bytes: i64,
    /// Whether `cleanup.policy` has `compact`.
    pub compacts: bool,
    /// Whether `cleanup.policy` has `delete`.
    pub deletes: bool,
}

impl DefaultRetention {
    /// Reads the result, unless the node has refused the operation.
    pub fn of(response: &TendTierResponse) -> Option<Self> {
        Self::parse(response.damage.as_ref()?)
    }

    /// Parses the text.
    pub fn parse(text: &str) -> Option<Self> {
        let (ms, rest) = text.split_once(',')?;
        let (bytes, policy) = rest.split_once(',')?;
        Some(Self {
            ms: ms.parse().ok()?,
            bytes: bytes.parse().ok()?,
            compacts: policy.contains("compact"),
            deletes: policy.contains("delete"),
        })
    }

    /// Returns the value of `cleanup.policy`.
    pub fn policy(self) -> &'static str {
        match (self.compacts, self.deletes) {
            (true, true) => "compact,delete",
            (true, false) => "compact",
            (false, true) => "delete",
            (false, false) => "",
        }
    }
}

impl fmt::Display for DefaultRetention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{},{},{}", self.ms, self.bytes, self.policy())
    }
}

impl From<DefaultRetention> for TendTierResponse {
    fn from(retention: DefaultRetention) -> Self {
        Self { damage: Some(Str::from(retention.to_string())), ..Self::default() }
    }
}
