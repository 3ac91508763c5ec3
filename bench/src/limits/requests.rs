//! The requests that create and delete each kind of state. They are sent only once, because clients
//! would retry a rejection.

use std::time::Duration;

use anyhow::Result;
use client::admin::schemas::RegistryErrorKind;
use client::admin::{Acl, AclFilter, ConfigResource, GroupReset, NewTopic};
use client::{Admin, Error, TopicPartition};
use serde_json::json;
use wire::alter_client_quotas::request::{EntityData, EntryData, OpData};
use wire::alter_user_scram_credentials::request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use wire::incremental_alter_configs::request::{AlterConfigsResource, AlterableConfig};
use wire::leave_group::request::MemberIdentity;
use wire::offset_commit::request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::txn_offset_commit::request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use wire::{ErrorCode, Request, Str};

use super::state::Kind;

pub(super) const TOPIC: &str = "orders";
pub(super) const PARTITIONS: i32 = 200;
/// The entries of one request that changes the metadata.
const ENTRIES: usize = 200;
/// The resets that a group's journal keeps.
const RESETS: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(60);

fn name(index: usize) -> Str {
    format!("state-{index}").into()
}

fn entries(index: usize) -> impl Iterator<Item = Str> {
    (index * ENTRIES..).take(ENTRIES).map(name)
}

async fn send<R: Request>(admin: &Admin, request: R) -> Result<R::Response> {
    Ok(admin.cluster().send_to_any(&request).await?)
}

fn first_error(codes: impl IntoIterator<Item = i16>) -> i16 {
    codes.into_iter().find(|it| *it != 0).unwrap_or(0)
}

fn code_of<T>(result: Result<T, Error>) -> Result<i16> {
    match result {
        Ok(_) => Ok(0),
        Err(error) => error.code().map(ErrorCode::number).ok_or_else(|| error.into()),
    }
}

/// Creates one unit of state, and returns the error code.
pub(super) async fn create(admin: &Admin, kind: Kind, index: usize) -> Result<i16> {
    let (client, id) = (admin.cluster(), name(index));
    let no_retry_admin = Admin::new(client::Cluster::new(
        client.world().clone(),
        client::ClusterOptions { retry_for: Duration::ZERO, ..client.options().clone() },
    ));
    if index == 0 {
        // This makes the broker create the coordinators' topics.
        for key_type in [0, 1] {
            let coordinator_keys = vec![id.clone()];
            send(
                admin,
                wire::FindCoordinatorRequest { key_type, coordinator_keys, ..Default::default() },
            )
            .await?;
        }
    }
    match kind {
        Kind::Offsets => commit(admin, id).await,
        Kind::PendingOffsets => commit_in_transaction(admin, id).await,
        Kind::Resets => {
            let offsets = (0..PARTITIONS).map(|it| (TopicPartition::new(TOPIC, it), 0)).collect();
            let group = name(index / RESETS).to_string();
            let reset = GroupReset { group, token: id.to_string(), fence: false, offsets };
            code_of(no_retry_admin.reset_group_offsets(&reset).await)
        }
        Kind::EmptyGroups => match heartbeat(admin, id.clone(), 0).await? {
            0 => heartbeat(admin, id, -1).await,
            code => Ok(code),
        },
        Kind::Members => heartbeat(admin, id, 0).await,
        Kind::ShareGroups => share_heartbeat(admin, id, 0).await,
        Kind::TransactionalIds => Ok(init_producer(admin, id).await?.error_code),
        Kind::Partitions => {
            let topic = NewTopic {
                name: id.to_string(),
                partitions: Some(20),
                replicas: Some(1),
                ..Default::default()
            };
            code_of(no_retry_admin.create_topic(&topic, false).await)
        }
        Kind::GroupSettings => alter_group_settings(admin, index, Some("earliest")).await,
        Kind::Acls => {
            let principal = format!("User:{id}");
            // A literal topic, Read, Allow.
            let acl = |topic: Str| Acl::from_parts([2, 3, 3, 3], [&topic, &principal, "*"]);
            code_of(
                no_retry_admin
                    .create_acls(&entries(index).filter_map(acl).collect::<Vec<_>>())
                    .await,
            )
        }
        Kind::Users => alter_users(admin, index, true).await,
        Kind::Quotas => alter_quotas(admin, index, false).await,
        Kind::Schemas => {
            let fields: Vec<_> =
                (0..100).map(|it| json!({"name": format!("field{it}"), "type": "long"})).collect();
            let schema =
                json!({"type": "record", "name": format!("Record{index}"), "fields": fields});
            let body = json!({"schema": schema.to_string()});
            match admin.registry("POST", &format!("/subjects/{id}/versions"), &body).await {
                Ok(_) => Ok(0),
                Err(error) if error.to_string().contains("klamm.schema.registry.max.bytes") => {
                    Ok(ErrorCode::PolicyViolation.number())
                }
                Err(error) => Err(error.into()),
            }
        }
    }
}

/// Deletes the state that [`create`] made, as an administrator would. The state need not exist.
pub(super) async fn delete(admin: &Admin, kind: Kind, index: usize) -> Result<()> {
    let id = name(index);
    let code = match kind {
        Kind::Offsets | Kind::Resets | Kind::EmptyGroups => code_of(admin.delete_group(&id).await)?,
        Kind::PendingOffsets => {
            // A new epoch aborts the open transaction.
            init_producer(admin, id).await?;
            0
        }
        Kind::Members => {
            let members = vec![MemberIdentity { member_id: "member".into(), ..Default::default() }];
            send(
                admin,
                wire::LeaveGroupRequest { group_id: id.clone(), members, ..Default::default() },
            )
            .await?;
            code_of(admin.delete_group(&id).await)?
        }
        Kind::ShareGroups => {
            share_heartbeat(admin, id.clone(), -1).await?;
            code_of(admin.delete_group(&id).await)?
        }
        Kind::TransactionalIds if index == 0 => {
            let settings = [
                "transactional.id.expiration.ms",
                "transaction.remove.expired.transaction.cleanup.interval.ms",
            ];
            let changes = settings.map(|key| (key.to_owned(), Some("1000".to_owned()))).into();
            code_of(admin.alter_configs(&ConfigResource::Broker(None), &changes, false).await)?
        }
        Kind::TransactionalIds => 0,
        Kind::Partitions => code_of(admin.delete_topic(&id).await)?,
        Kind::GroupSettings => alter_group_settings(admin, index, None).await?,
        Kind::Acls => {
            let filter = AclFilter { principal: Some(format!("User:{id}")), ..Default::default() };
            code_of(admin.delete_acls(&[filter]).await)?
        }
        Kind::Users => alter_users(admin, index, false).await?,
        Kind::Quotas => alter_quotas(admin, index, true).await?,
        Kind::Schemas => {
            for query in ["", "?permanent=true"] {
                match admin
                    .registry("DELETE", &format!("/subjects/{id}{query}"), &json!(null))
                    .await
                {
                    Err(error) if error.kind() != Some(RegistryErrorKind::SubjectNotFound) => {
                        return Err(error.into());
                    }
                    _ => {}
                }
            }
            0
        }
    };
    let missing = [
        ErrorCode::GroupIdNotFound,
        ErrorCode::UnknownTopicOrPartition,
        ErrorCode::ResourceNotFound,
    ];
    anyhow::ensure!(
        code == 0 || missing.iter().any(|it| it.number() == code),
        "error {code} for {index}"
    );
    Ok(())
}

async fn commit(admin: &Admin, group_id: Str) -> Result<i16> {
    let partition =
        |partition_index| OffsetCommitRequestPartition { partition_index, ..Default::default() };
    let topic = OffsetCommitRequestTopic {
        topic_id: admin.cluster().topic(TOPIC, false).await?.id,
        partitions: (0..PARTITIONS).map(partition).collect(),
        ..Default::default()
    };
    let response = send(
        admin,
        wire::OffsetCommitRequest { group_id, topics: vec![topic], ..Default::default() },
    )
    .await?;
    Ok(first_error(response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code)))
}

async fn init_producer(admin: &Admin, id: Str) -> Result<wire::InitProducerIdResponse> {
    let request = wire::InitProducerIdRequest {
        transactional_id: Some(id),
        transaction_timeout_ms: 900_000,
        ..Default::default()
    };
    send(admin, request).await
}

/// Leaves a transaction open with offsets for one group.
async fn commit_in_transaction(admin: &Admin, id: Str) -> Result<i16> {
    let producer = init_producer(admin, id.clone()).await?;
    if producer.error_code != 0 {
        return Ok(producer.error_code);
    }
    let partition =
        |partition_index| TxnOffsetCommitRequestPartition { partition_index, ..Default::default() };
    let partitions = (0..PARTITIONS).map(partition).collect();
    let request = wire::TxnOffsetCommitRequest {
        transactional_id: id,
        group_id: "shared".into(),
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        topics: vec![TxnOffsetCommitRequestTopic {
            name: TOPIC.into(),
            partitions,
            ..Default::default()
        }],
        ..Default::default()
    };
    let response = admin.cluster().broker(1).await?.send_with_version(&request, 5, TIMEOUT).await?;
    Ok(first_error(response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code)))
}

async fn heartbeat(admin: &Admin, group_id: Str, member_epoch: i32) -> Result<i16> {
    let request = wire::ConsumerGroupHeartbeatRequest {
        group_id,
        member_id: "member".into(),
        member_epoch,
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec![TOPIC.into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    Ok(send(admin, request).await?.error_code)
}

async fn share_heartbeat(admin: &Admin, group_id: Str, member_epoch: i32) -> Result<i16> {
    let request = wire::ShareGroupHeartbeatRequest {
        group_id,
        member_id: "member".into(),
        member_epoch,
        subscribed_topic_names: Some(vec![TOPIC.into()]),
        ..Default::default()
    };
    Ok(send(admin, request).await?.error_code)
}

async fn alter_group_settings(admin: &Admin, index: usize, value: Option<&str>) -> Result<i16> {
    const GROUP: i8 = 32;
    let config = AlterableConfig {
        name: "share.auto.offset.reset".into(),
        config_operation: i8::from(value.is_none()),
        value: value.map(Str::from),
        ..Default::default()
    };
    let resource = |resource_name| AlterConfigsResource {
        resource_type: GROUP,
        resource_name,
        configs: vec![config.clone()],
        ..Default::default()
    };
    let resources = entries(index).map(resource).collect();
    let response =
        send(admin, wire::IncrementalAlterConfigsRequest { resources, ..Default::default() })
            .await?;
    Ok(first_error(response.responses.iter().map(|it| it.error_code)))
}

async fn alter_users(admin: &Admin, index: usize, creates: bool) -> Result<i16> {
    let mut request = wire::AlterUserScramCredentialsRequest::default();
    for name in entries(index) {
        if creates {
            let bytes = bytes::Bytes::from_static(&[7; 32]);
            request.upsertions.push(ScramCredentialUpsertion {
                name,
                mechanism: 1,
                iterations: 4096,
                salt: bytes.clone(),
                salted_password: bytes,
                ..Default::default()
            });
        } else {
            request.deletions.push(ScramCredentialDeletion {
                name,
                mechanism: 1,
                ..Default::default()
            });
        }
    }
    Ok(first_error(send(admin, request).await?.results.iter().map(|it| it.error_code)))
}

async fn alter_quotas(admin: &Admin, index: usize, remove: bool) -> Result<i16> {
    let entry = |name| EntryData {
        entity: vec![EntityData {
            entity_type: "user".into(),
            entity_name: Some(name),
            ..Default::default()
        }],
        ops: vec![OpData {
            key: "producer_byte_rate".into(),
            value: 1000.0,
            remove,
            ..Default::default()
        }],
        ..Default::default()
    };
    let entries = entries(index).map(entry).collect();
    let response =
        send(admin, wire::AlterClientQuotasRequest { entries, ..Default::default() }).await?;
    Ok(first_error(response.entries.iter().map(|it| it.error_code)))
}
