//! Samples of the security APIs, and of the APIs that only administrators and brokers may use.

use anyhow::Result;
use wire::*;

use super::Frame;
use super::samples::add;

pub(super) fn public(frames: &mut Vec<Frame>) -> Result<()> {
    use alter_client_quotas::request::{EntityData, EntryData, OpData};
    use alter_user_scram_credentials::request::ScramCredentialUpsertion;
    add(frames, |_| GetTelemetrySubscriptionsRequest::default())?;
    add(frames, |_| PushTelemetryRequest {
        client_instance_id: Uuid([7; 16]),
        subscription_id: 1,
        // One gauge named `lag`, without data points.
        metrics: b"\x0a\x0b\x12\x09\x12\x07\x0a\x03lag\x2a\x00"[..].into(),
        ..Default::default()
    })?;
    add(frames, |_| SaslHandshakeRequest {
        mechanism: "SCRAM-SHA-512".into(),
        ..Default::default()
    })?;
    add(frames, |_| SaslAuthenticateRequest {
        auth_bytes: "n,,n=inventory-service,r=0123456789abcdef".into(),
        ..Default::default()
    })?;
    add(frames, |_| CreateAclsRequest {
        creations: vec![create_acls::request::AclCreation {
            resource_type: 2,
            resource_name: "archived-orders".into(),
            resource_pattern_type: 3,
            principal: "User:inventory-service".into(),
            host: "*".into(),
            operation: 3,
            permission_type: 3,
            ..Default::default()
        }],
        ..Default::default()
    })?;
    add(frames, |_| DescribeAclsRequest {
        resource_type_filter: 2,
        resource_name_filter: Some("archived-orders".into()),
        pattern_type_filter: 3,
        principal_filter: Some("User:inventory-service".into()),
        host_filter: None,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    })?;
    add(frames, |_| DeleteAclsRequest {
        filters: vec![delete_acls::request::DeleteAclsFilter {
            resource_type_filter: 2,
            resource_name_filter: Some("archived-orders".into()),
            pattern_type_filter: 3,
            principal_filter: Some("User:inventory-service".into()),
            host_filter: None,
            operation: 1,
            permission_type: 1,
            ..Default::default()
        }],
        ..Default::default()
    })?;
    add(frames, |_| AlterClientQuotasRequest {
        entries: vec![EntryData {
            entity: vec![EntityData {
                entity_type: "user".into(),
                entity_name: Some("inventory-service".into()),
                ..Default::default()
            }],
            ops: vec![OpData {
                key: "producer_byte_rate".into(),
                value: 1e9,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    })?;
    add(frames, |_| AlterUserScramCredentialsRequest {
        upsertions: vec![ScramCredentialUpsertion {
            name: "inventory-service".into(),
            mechanism: 1,
            iterations: 4096,
            salt: vec![1; 32].into(),
            salted_password: vec![2; 32].into(),
            ..Default::default()
        }],
        ..Default::default()
    })
}

/// Privileged requests that change nothing: they are read-only, empty, or name a missing broker.
pub fn privileged() -> Result<Vec<Frame>> {
    let (mut all, broker_id) = (Vec::new(), 99);
    let frames = &mut all;
    add(frames, |_| ListTimestampsRequest {
        topics: vec![list_timestamps::request::ListTimestampsTopic {
            name: "orders".into(),
            partitions: vec![Default::default()],
            ..Default::default()
        }],
        ..Default::default()
    })?;
    add(frames, |_| DisruptionLeaseRequest { broker_id, ..Default::default() })?;
    add(frames, |_| DrainBrokerRequest { broker_id, ..Default::default() })?;
    add(frames, |_| CordonBrokerRequest { broker_id, ..Default::default() })?;
    add(frames, |_| ForgetBrokerRequest { broker_id, ..Default::default() })?;
    add(frames, |_| FetchMetadataRequest { broker_id, ..Default::default() })?;
    add(frames, |_| BrokerRegistrationRequest { broker_id, ..Default::default() })?;
    add(frames, |_| BrokerHeartbeatRequest { broker_id, ..Default::default() })?;
    add(frames, |_| AlterPartitionRequest { broker_id, ..Default::default() })?;
    add(frames, |_| AllocateProducerIdsRequest { broker_id, ..Default::default() })?;
    add(frames, |_| CommitTierRequest { broker_id, ..Default::default() })?;
    add(frames, |_| DescribeReplicaLogsRequest::default())?;
    add(frames, |_| PrepareHandoverRequest::default())?;
    add(frames, |_| ReportSyncsRequest::default())?;
    add(frames, |_| TendTierRequest::default())?;
    add(frames, |_| FetchSchemasRequest::default())?;
    add(frames, |_| SchemaRegistryRequest { is_forwarded: true, ..Default::default() })?;
    add(frames, |_| ValidateConfigRequest::default())?;
    add(frames, |_| WatchMetadataRequest::default())?;
    add(frames, |_| RestartCheckRequest::default())?;
    add(frames, |_| DescribeBrokersRequest::default())?;
    add(frames, |_| BalanceClusterRequest::default())?;
    add(frames, |_| DescribeTrafficRequest::default())?;
    add(frames, |_| AlterMirrorRequest::default())?;
    add(frames, |_| DescribeMirrorsRequest::default())?;
    add(frames, |_| DescribeOwnersRequest::default())?;
    add(frames, |_| AlterOwnersRequest::default())?;
    add(frames, |_| ListDeletedTopicsRequest::default())?;
    add(frames, |_| AlterDeletedTopicRequest {
        operation: "PurgeForSpace".into(),
        ..Default::default()
    })?;
    add(frames, |_| SyncMirrorRequest::default())?;
    add(frames, |_| QuorumMessageRequest::default())?;
    add(frames, |_| EnvelopeRequest::default())?;
    super::share_samples::add_privileged(frames)?;
    Ok(all)
}
