//! The tagged fields (KIP-482) that Klamm adds to Kafka's messages. Other brokers and clients
//! ignore them.
//!
//! They travel among a struct's unknown fields, so the generated messages stay exactly Kafka's, and
//! each reader decides whether a malformed field fails the request.

use bytes::Bytes;

use crate::{DecodeError, Reader, TaggedFields, Writer};

/// Declares each field with its number and the structs that carry it.
macro_rules! tags {
    ($($(#[$doc:meta])* $name:ident = $number:literal in $($carrier:path),+;)+) => {
        /// A private tagged field. The numbers are far above Kafka's, which start at 0, and are
        /// unique within each struct.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Tag { $($(#[$doc])* $name,)+ }

        impl Tag {
            /// Returns the number on the wire.
            pub const fn number(self) -> u32 {
                match self { $(Self::$name => $number,)+ }
            }
        }

        #[test]
        fn no_struct_carries_two_fields_with_one_number() {
            use crate::*;
            let mut taken = std::collections::BTreeSet::new();
            $($(assert!(taken.insert((std::any::type_name::<$carrier>(), $number)), stringify!($name));)+)+
        }
    };
}

tags! {
    /// A [`TraceContext`](crate::TraceContext) (ADR 0014).
    TraceContext = 10_000 in header::RequestHeader;
    /// The current user name in UTF-8, when the name field holds the legacy form.
    UserName = 10_000 in embedded::DefaultPrincipalData;
    /// A warning in UTF-8 that a static user has the same name.
    StaticUser = 10_000 in
        describe_user_scram_credentials::response::DescribeUserScramCredentialsResult;

    /// Empty. The broker's new directory ID is that of an older copy of its disk (ADR 0053).
    OlderCopy = 10_000 in BrokerRegistrationRequest;
    /// Empty. The broker's disk is nearly full, so it asks for no new partitions.
    NearlyFull = 10_010 in BrokerHeartbeatRequest;
    /// The controller's `broker.session.timeout.ms`, in 32 bits.
    SessionTimeout = 10_000 in BrokerHeartbeatResponse;
    /// A [`HealthReport`](super::health::HealthReport).
    Health = 10_011 in BrokerHeartbeatRequest;
    /// A [`Demotion`](super::health::Demotion).
    Demotion = 10_001 in BrokerHeartbeatResponse;
    /// The wall-clock time on which a majority of the nodes agrees or last agreed, in 64 bits.
    ClusterTime = 10_002 in BrokerHeartbeatResponse, BrokerRegistrationResponse;
    /// Any bytes, which the response repeats. They show whether a link carries large packets.
    Padding = 10_000 in FetchMetadataRequest, FetchMetadataResponse;
    /// [`Stamps`](super::stamps::Stamps) of the sender's and the recipient's disks.
    Stamps = 10_001 in
        FetchMetadataRequest, FetchMetadataResponse, QuorumMessageRequest, QuorumMessageResponse;
    /// Empty. A broker that is starting responds with what it waits for.
    StartupWait = 10_000 in DescribeBrokersRequest;
    /// The follower has no contact with a controller. The content is its metadata offset, in 64 bits.
    NoController = 10_000 in FetchRequest;
    /// The offset from which a follower has not synced its records, in 64 bits. Without it, all are synced (ADR 0059).
    UnsyncedFrom = 10_000 in fetch::request::FetchPartition;
    /// Empty. The leader commits without a sync, or asks to (ADR 0059).
    SkipsSyncs = 10_000 in alter_partition::request::PartitionData;

    /// Ranges of objects in the bucket, which a follower gets instead of records (ADR 0038).
    ObjectRanges = 10_000 in fetch::response::PartitionData;
    /// The request with which the follower downloads each of those ranges.
    Downloads = 10_001 in fetch::response::PartitionData;

    /// A group's [`Drift`](crate::mirror::Drift).
    Drift = 10_000 in sync_mirror::response::ImportResult;

    /// The ID of the topic that gets the marker.
    MarkerTopicId = 10_000 in write_txn_markers::request::WritableTxnMarkerTopic;
    /// Empty. The marker is for a topic that had this name earlier.
    MarkerFormerTopic = 10_001 in write_txn_markers::request::WritableTxnMarkerTopic;

    /// Empty. A mirror has copied this topic override.
    Mirrored = 10_000 in describe_configs::response::DescribeConfigsResourceResult;
    /// Empty in a request. The response then has the metadata record of the topic's link to a
    /// mirror, if there is one.
    FormerLink = 10_000 in
        describe_configs::request::DescribeConfigsResource,
        describe_configs::response::DescribeConfigsResult;
    /// Asks for a topic's [`Provenance`](crate::queue::Provenance), and carries it.
    Provenance = 10_006 in
        describe_configs::request::DescribeConfigsResource,
        describe_configs::response::DescribeConfigsResult;
    /// Empty. A client that has only Describe on the topic then gets the settings that say how its
    /// records are encoded.
    Encoding = 10_007 in describe_configs::request::DescribeConfigsResource;

    /// The number of pending dead letters, in 64 bits. It is omitted for 0.
    PendingDeadLetters = 10_000 in
        describe_share_group_offsets::response::DescribeShareGroupOffsetsResponseGroup,
        describe_share_group_offsets::response::DescribeShareGroupOffsetsResponsePartition;
    /// Asks for [`JobCounts`](crate::queue::JobCounts), and carries them for each partition of the
    /// response (ADR 0046). A coordinator's request has its stored state of each partition.
    Jobs = 10_001 in
        describe_share_group_offsets::request::DescribeShareGroupOffsetsRequestGroup,
        describe_share_group_offsets::response::DescribeShareGroupOffsetsResponsePartition,
        ReadShareGroupStateRequest,
        read_share_group_state::request::PartitionData,
        read_share_group_state::response::PartitionResult;
    /// A partition's [`JobTotals`](crate::queue::JobTotals).
    JobTotals = 10_002 in
        read_share_group_state::response::PartitionResult,
        write_share_group_state::request::PartitionData;
    /// Limits the request to partitions without a start offset. The group may have members. In each
    /// partition, it carries the log's end.
    Initialize = 10_003 in
        AlterShareGroupOffsetsRequest,
        alter_share_group_offsets::request::AlterShareGroupOffsetsRequestPartition;
    /// Empty. The member closes its session, and could not try its remaining records.
    Untried = 10_004 in ShareAcknowledgeRequest;
    /// The member's [`CachedBatch`](crate::queue::CachedBatch)es.
    CachedBatches = 10_005 in ShareFetchRequest;
}

impl TaggedFields {
    /// Returns one field, whose content `write` provides.
    pub fn with(tag: Tag, write: impl FnOnce(&mut Writer)) -> Self {
        let mut content = Writer::new();
        write(&mut content);
        let mut fields = Self::EMPTY;
        fields.add(tag, content.into_bytes());
        fields
    }

    /// Returns one empty field.
    pub fn flag(tag: Tag) -> Self {
        Self::with(tag, |_| {})
    }

    /// Appends a field.
    pub fn add(&mut self, tag: Tag, content: Bytes) {
        self.push(tag.number(), content);
    }

    /// Returns a field's content, if it is present.
    pub fn get(&self, tag: Tag) -> Option<&Bytes> {
        self.as_slice().iter().find(|field| field.tag == tag.number()).map(|field| &field.bytes)
    }

    /// Whether a field is present.
    pub fn has(&self, tag: Tag) -> bool {
        self.get(tag).is_some()
    }

    /// Decodes a field if it is present. Later versions may append to its content.
    pub fn read<T>(
        &self,
        tag: Tag,
        read: impl FnOnce(&mut Reader) -> Result<T, DecodeError>,
    ) -> Result<Option<T>, DecodeError> {
        self.get(tag).map(|content| read(&mut Reader::new(content.clone()))).transpose()
    }
}
