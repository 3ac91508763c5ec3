//! Every way to change a cluster. A new one fails these tests until it is modelled, or listed as harmless.

use wire::ApiKey;
use wire::ownership::Actor;

pub(super) const CONSOLE_ACTIONS: [&str; 10] = [
    "topic/empty",
    "topic/delete",
    "topic/configure",
    "topic/undelete",
    "topic/purge",
    "group/delete",
    "group/reset",
    "schema/delete",
    "user/set",
    "user/delete",
];
pub(super) const COMMANDS: [&str; 8] = [
    "topic create",
    "topic delete",
    "topic trim",
    "topic alter",
    "topic undelete",
    "group delete",
    "schema delete",
    "user create",
];
/// These remove no committed record, offset, schema or password, except as any producer can.
const HARMLESS_ACTIONS: &str = "topic/create topic/grow records/produce group/redrive schema/check schema/register acl/add \
    acl/delete quota/set quota/delete transaction/abort mirror/state record/resend record/delete-key";
/// These act for the resource that the mirror or the claim names.
const APIS_WITH_THEIR_OWN_ACTOR: [ApiKey; 3] =
    [ApiKey::AlterMirror, ApiKey::SyncMirror, ApiKey::AlterOwners];
/// The traffic of applications and brokers, and changes that concern no single object. Only ACLs apply to them.
const APIS_WITHOUT_AN_ACTOR: &str = "\
    Produce Metadata OffsetCommit OffsetFetch FindCoordinator JoinGroup Heartbeat LeaveGroup \
    SyncGroup SaslHandshake ApiVersions CreateTopics InitProducerId OffsetForLeaderEpoch \
    AddPartitionsToTxn AddOffsetsToTxn EndTxn WriteTxnMarkers TxnOffsetCommit CreateAcls \
    DeleteAcls AlterReplicaLogDirs SaslAuthenticate CreatePartitions CreateDelegationToken \
    RenewDelegationToken ExpireDelegationToken ElectLeaders AlterPartitionReassignments \
    AlterClientQuotas Vote BeginQuorumEpoch EndQuorumEpoch AlterPartition UpdateFeatures \
    Envelope BrokerRegistration BrokerHeartbeat UnregisterBroker AllocateProducerIds \
    ConsumerGroupHeartbeat ControllerRegistration GetTelemetrySubscriptions PushTelemetry \
    AssignReplicasToDirs ShareGroupHeartbeat ShareFetch ShareAcknowledge AddRaftVoter \
    RemoveRaftVoter UpdateRaftVoter InitializeShareGroupState WriteShareGroupState \
    DeleteShareGroupState StreamsGroupHeartbeat StreamsGroupTopologyDescriptionUpdate \
    UnregisterController QuorumMessage RestartCheck DisruptionLease DrainBroker CordonBroker \
    ForgetBroker ValidateConfig WatchMetadata BalanceCluster CommitTier TendTier PrepareHandover \
    ReportSyncs";

#[test]
fn every_action_of_the_console_is_listed() {
    let routes = include_str!("../../../../console/src/routes.rs");
    let table = routes.split("async fn ").find(|it| it.starts_with("action(")).unwrap();
    let mut served: Vec<_> =
        table.lines().filter_map(|it| it.trim().strip_prefix('"')?.split('"').next()).collect();
    let mut listed: Vec<_> = HARMLESS_ACTIONS.split(' ').chain(CONSOLE_ACTIONS).collect();
    served.sort_unstable();
    listed.sort_unstable();
    assert_eq!(served, listed);
    assert!(
        !routes.contains("\"DELETE\"") && !routes.contains("\"PUT\""),
        "the HTTP API only reads and appends"
    );
}

#[test]
fn every_api_that_changes_something_is_listed() {
    for api in ApiKey::ALL {
        let name = format!("{api:?}");
        let only_reads = name.contains("Describe")
            || ["List", "Fetch", "Read"].iter().any(|it| name.starts_with(it));
        let has_actor = Actor::applies_to(*api) || APIS_WITH_THEIR_OWN_ACTOR.contains(api);
        assert!(
            only_reads || has_actor || APIS_WITHOUT_AN_ACTOR.split(' ').any(|it| it == name),
            "{name}"
        );
    }
}
