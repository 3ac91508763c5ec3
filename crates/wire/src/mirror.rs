//! The definition and the states of a mirror, as Klamm's private APIs carry them.

use std::collections::BTreeSet;

use error_report::{ErrorReport, ToReport};

use crate::named_enum::{named_enum, numbered_enum};
use crate::{DecodeError, Reader, Writer};

named_enum! {
    /// The state of a mirror. Its topics are read-only until they are promoted.
    MirrorState {
        /// Records, settings and offsets are copied.
        Mirroring,
        /// Nothing is copied.
        Paused,
        /// Copying continues until the source is idle and nothing is missing.
        CuttingOver,
        /// The topics were promoted with all of the source's records.
        CutOver,
        /// Copying has ended, and the leaders report where.
        FailingOver,
        /// The topics were promoted without the source.
        FailedOver,
        /// The mirror was deleted before a promotion, and its topics remain.
        Detached,
    }
}

impl MirrorState {
    /// Whether leaders append records from the source.
    pub fn is_copying(self) -> bool {
        matches!(self, Self::Mirroring | Self::CuttingOver)
    }

    /// Whether the topics accept producers.
    pub fn is_promoted(self) -> bool {
        matches!(self, Self::CutOver | Self::FailedOver)
    }
}

named_enum! {
    /// Why a partition is no longer copied. Its records are kept.
    StopReason {
        /// The source's log ends below the copy.
        SourceTruncated,
        /// The source has other records at offsets that were copied.
        Diverged,
        /// The source's topic has another ID.
        SourceRecreated,
        /// The source deleted records before they were copied.
        OvertakenByRetention,
        /// The source's compaction may have removed tombstones or markers before they were copied.
        OvertakenByCompaction,
        /// The source has records in a format from before Kafka 0.11.
        UnsupportedFormat,
    }
}

impl StopReason {
    /// Describes the cause.
    pub fn meaning(self) -> &'static str {
        match self {
            Self::SourceTruncated => "the source lacks records that this cluster has",
            Self::Diverged => "the source has other records at the same offsets",
            Self::SourceRecreated => "the source's topic was deleted and created again",
            Self::OvertakenByRetention => "the source deleted records before they were copied",
            Self::OvertakenByCompaction => {
                "the copy was behind for longer than delete.retention.ms or for an unknown time, and may lack tombstones"
            }
            Self::UnsupportedFormat => "the source has records in format v0 or v1",
        }
    }
}

named_enum! {
    /// The kind of a problem in a mirror's status.
    ProblemReason {
        /// The source cannot be reached, or refuses a request.
        SourceUnavailable,
        /// The address leads to another cluster than before, or to this one.
        WrongSource,
        /// A matching topic is not mirrored.
        TopicNotMirrored,
        /// A mirrored topic no longer exists in the source.
        SourceTopicDeleted,
        /// A topic's settings were not copied.
        SettingsNotCopied,
        /// A partition is no longer copied.
        PartitionStopped,
        /// A leader is retrying an error.
        PartitionFailing,
        /// Group offsets were not copied.
        GroupsNotCopied,
        /// A group has run on this cluster, so its offsets are left alone.
        GroupRunsHere,
        /// ACLs were not copied.
        AclsNotCopied,
        /// Schemas were not copied.
        SchemasNotCopied,
        /// A cut-over waits for the source's clients to stop.
        SourceInUse,
        /// A cut-over waits for the remaining records.
        CatchingUp,
        /// The source has records beyond the promotion.
        LateWrites,
        /// A pattern matches nothing that the source lists.
        NothingMatches,
        /// The source's user may not see everything that a pattern matches.
        PartlyVisible,
        /// This cluster keeps fewer of a topic's records than the source.
        ShorterRetention,
        /// A topic or group uses this cluster's settings instead of the source's.
        LocalSettings,
        /// Only one of the clusters has an ACL, and the mirror leaves it so.
        LocalAcls,
        /// A group that reads promoted topics still has members in the source.
        ConsumersOnSource,
        /// A group has yet to read records that this cluster has deleted.
        UnreadRecords,
        /// A queue would get jobs here that it has finished in the source.
        JobsRepeat,
        /// A group's offsets on this cluster differ from the source's, and do not follow.
        GroupMoves,
        /// A group of the source reads mirrored topics, and the mirror does not copy its offsets.
        GroupNotMirrored,
        /// This cluster's shorter retention has removed records that the source has.
        RecordsLeftBehind,
        /// A cut-over waits until a hazard has ended or is accepted.
        NotAccepted,
        /// A setting that guards or bounds the source's topic is weaker on this cluster.
        WeakerSettings,
        /// A setting that was chosen on this cluster would change what a topic accepts, or what a group does.
        ConflictingSettings,
    }
}

impl ProblemReason {
    /// What would move a group, repeat work or leave records behind. A cut-over must accept each by name.
    pub const HAZARDS: [Self; 5] = [
        Self::GroupMoves,
        Self::GroupNotMirrored,
        Self::JobsRepeat,
        Self::RecordsLeftBehind,
        Self::UnreadRecords,
    ];

    /// Whether it is one of the [hazards](Self::HAZARDS).
    pub fn is_hazard(self) -> bool {
        Self::HAZARDS.contains(&self)
    }

    /// Returns the hazard with this name.
    pub fn parse_hazard(name: &str) -> Option<Self> {
        Self::parse(name).filter(|it| it.is_hazard())
    }

    /// Whether the problem is no fault of the mirror.
    pub fn is_notice(self) -> bool {
        self.is_hazard()
            || matches!(
                self,
                Self::SourceTopicDeleted
                    | Self::GroupRunsHere
                    | Self::NothingMatches
                    | Self::PartlyVisible
                    | Self::ShorterRetention
                    | Self::WeakerSettings
                    | Self::ConflictingSettings
                    | Self::LocalSettings
                    | Self::LocalAcls
                    | Self::ConsumersOnSource
            )
    }

    /// Whether the problem is a normal step of a cut-over.
    pub fn is_wait(self) -> bool {
        matches!(self, Self::SourceInUse | Self::CatchingUp | Self::NotAccepted)
    }
}

/// An entry in a mirror's status.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    /// Its kind.
    pub reason: ProblemReason,
    /// What it concerns, and the cause.
    pub message: ErrorReport,
}

impl Problem {
    pub fn new(reason: ProblemReason, message: impl ToReport) -> Self {
        Self { reason, message: message.to_report() }
    }
}

/// How far a group's own offsets are from the source's, summed over its partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Drift {
    /// The offsets that it would read again.
    pub behind: i64,
    /// The offsets that it would skip.
    pub ahead: i64,
}

impl Drift {
    /// Adds a partition.
    pub fn add(&mut self, here: i64, in_source: i64) {
        self.behind = self.behind.saturating_add(in_source.saturating_sub(here).max(0));
        self.ahead = self.ahead.saturating_add(here.saturating_sub(in_source).max(0));
    }

    /// Encodes it for [`Tag::Drift`](crate::Tag::Drift).
    pub fn write(&self, w: &mut Writer) {
        w.i64(self.behind);
        w.i64(self.ahead);
    }

    /// Decodes it.
    pub fn read(r: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self { behind: r.i64()?, ahead: r.i64()? })
    }
}

/// The settings of a topic or group in a mirror's source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SourceSettings {
    /// A topic's effective settings, or a group's overrides.
    Read(std::collections::BTreeMap<String, String>),
    /// The source does not describe them.
    Unsupported,
    /// The source's user lacks DescribeConfigs.
    Denied,
    /// The request failed with this error.
    Failed(ErrorReport),
}

numbered_enum! {
    /// The operation of an AlterMirror request.
    MirrorOperation {
        /// Creates a mirror that does not exist.
        Create = 0,
        /// Creates a mirror or replaces its definition.
        Apply = 1,
        /// Changes the state.
        SetState = 2,
        /// Deletes the mirror and keeps its topics.
        Delete = 3,
        /// Checks the stopped partitions again.
        Retry = 4,
        /// Lets stopped partitions continue, at the cost of records.
        Repair = 5,
        /// Describes what [`Self::Repair`] would do.
        PreviewRepair = 6,
        /// Cuts over chosen topics and groups. Without any, withdraws that request.
        CutOverPart = 7,
    }
}

/// What a mirror copies, and from where. It holds no secret.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorSpec {
    /// The source's bootstrap servers, as `host:port`.
    pub bootstrap: Vec<String>,
    /// The name of the brokers' properties file with the source's TLS and SASL settings.
    pub credentials: Option<String>,
    /// Regular expressions for the topics to copy.
    pub topics: Vec<String>,
    /// Regular expressions for the topics to leave out.
    pub exclude_topics: Vec<String>,
    /// Regular expressions for the groups whose offsets are copied.
    pub groups: Vec<String>,
    /// If not empty, the only topics and groups that the mirror may touch: names, and prefixes that
    /// end in `*`.
    pub scope: Vec<String>,
    /// Whether ACLs are copied.
    pub acls: bool,
    /// The URL of the source's schema registry, if schemas are copied.
    pub schema_registry: Option<String>,
    /// The bytes per second that each broker may read from the source.
    pub rate_limit: Option<u64>,
    /// The replication factor of new topics.
    pub replication_factor: Option<i16>,
    /// Whether records that the source deletes are deleted here too.
    pub follow_log_start: bool,
    /// Whether topics that already have records continue from the source.
    pub adopt_existing: bool,
    /// The [hazards](ProblemReason::HAZARDS) that do not hold up a cut-over.
    pub accepted: BTreeSet<ProblemReason>,
}

impl MirrorSpec {
    /// Returns the definition as settings. Defaults are left out.
    pub fn to_settings(&self) -> Vec<(&'static str, String)> {
        let flag = |is_set: bool| Vec::from_iter(is_set.then(|| "true".to_owned()));
        let lists = [
            ("bootstrap", self.bootstrap.clone()),
            ("credentials", Vec::from_iter(self.credentials.clone())),
            ("topics", self.topics.clone()),
            ("exclude.topics", self.exclude_topics.clone()),
            ("groups", self.groups.clone()),
            ("scope", self.scope.clone()),
            ("acls", flag(self.acls)),
            ("schema.registry", Vec::from_iter(self.schema_registry.clone())),
            ("rate.limit", Vec::from_iter(self.rate_limit.map(|it| it.to_string()))),
            (
                "replication.factor",
                Vec::from_iter(self.replication_factor.map(|it| it.to_string())),
            ),
            ("follow.log.start", flag(self.follow_log_start)),
            ("adopt.existing", flag(self.adopt_existing)),
            ("accept", self.accepted.iter().map(|it| it.name().to_owned()).collect()),
        ];
        let pairs = |(key, values): (_, Vec<String>)| values.into_iter().map(move |it| (key, it));
        lists.into_iter().flat_map(pairs).collect()
    }

    /// Reads the result of [`Self::to_settings`].
    ///
    /// # Errors
    /// The first key that is unknown or has an invalid value.
    pub fn from_settings<'a>(
        settings: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, &'a str> {
        let mut spec = Self::default();
        for (key, value) in settings {
            match key {
                "bootstrap" => spec.bootstrap.push(value.to_owned()),
                "credentials" => spec.credentials = Some(value.to_owned()),
                "topics" => spec.topics.push(value.to_owned()),
                "exclude.topics" => spec.exclude_topics.push(value.to_owned()),
                "groups" => spec.groups.push(value.to_owned()),
                "scope" => spec.scope.push(value.to_owned()),
                "acls" => spec.acls = value.parse().map_err(|_| key)?,
                "schema.registry" => spec.schema_registry = Some(value.to_owned()),
                "rate.limit" => spec.rate_limit = Some(value.parse().map_err(|_| key)?),
                "replication.factor" => {
                    spec.replication_factor = Some(value.parse().map_err(|_| key)?);
                }
                "follow.log.start" => spec.follow_log_start = value.parse().map_err(|_| key)?,
                "adopt.existing" => spec.adopt_existing = value.parse().map_err(|_| key)?,
                "accept" => {
                    _ = spec.accepted.insert(ProblemReason::parse_hazard(value).ok_or(key)?);
                }
                _ => return Err(key),
            }
        }
        Ok(spec)
    }

    /// Whether [`Self::scope`] covers a topic or group.
    pub fn is_in_scope(&self, name: &str) -> bool {
        let covers =
            |it: &String| it.strip_suffix('*').map_or(it == name, |it| name.starts_with(it));
        self.scope.is_empty() || self.scope.iter().any(covers)
    }
}
