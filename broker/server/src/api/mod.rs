//! The API table, which maps each API key to its handler. `pipeline` runs the stages before the
//! handler.
//!
//! An entry compiles only if its request has an authorization [`Rule`]. The exceptions are Produce,
//! Fetch and ShareFetch, which receive the raw frame and authorize each partition themselves.
//! Produce and Fetch parse the frame without copying.

mod authorize;
mod cluster;
mod context;
mod data;
mod failing_clients;
mod forward;
mod group;
mod maintenance;
mod mirrors;
mod offsets;
mod pipeline;
mod placement;
mod response;
mod schemas;
mod security;
mod settings;
mod share;
mod telemetry;
mod throttle;
mod topics;
mod txn;

use std::sync::Arc;

use authorize::Rule;
use broker_base::net::Reply;
use broker_cluster::node::Node;
use bytes::BytesMut;
use client::trace;
use context::RequestContext;
pub(crate) use context::{Apis, ConnectionContext};
pub(crate) use forward::framed;
pub(crate) use pipeline::start;
pub use settings::LogLevels;
use wire::frame;
use wire::{ApiKey, ErrorCode, Reader, Response, Str};
use world::clock::LocalFuture;

/// Declares the APIs that this broker serves, with one handler file per API.
///
/// Klamm's private APIs ([`ApiKey::is_private`]) and the inter-broker APIs are privileged: they are
/// never advertised, and `check_listener` decides where they are served.
macro_rules! api_table {
    (
        raw { $($raw_api:ident => $raw_module:ident::$raw_file:ident,)* }
        decoded { $($api:ident => $module:ident::$file:ident,)* }
        controller { $($controller_api:ident => $controller_module:ident::$controller_file:ident,)* }
        brokers { $($broker_api:ident => $broker_module:ident::$broker_file:ident,)* }
    ) => {
        /// The APIs that are served to clients, and so advertised.
        pub(crate) const SERVED: &[ApiKey] =
            &[$(ApiKey::$raw_api,)* $(ApiKey::$api,)* $(ApiKey::$controller_api,)*];
        /// The inter-broker APIs.
        pub(crate) const BETWEEN_BROKERS: &[ApiKey] = &[$(ApiKey::$broker_api,)*];
        /// The APIs that only the active controller serves.
        const CONTROLLER: &[ApiKey] = &[$(ApiKey::$controller_api,)*];

        fn dispatch(ctx: RequestContext, body: Body) -> LocalFuture<Reply> {
            match ctx.key {
                $(ApiKey::$raw_api => Box::pin($raw_module::$raw_file::handle(ctx, body)),)*
                $(ApiKey::$api => handle_decoded(ctx, body, $module::$file::handle),)*
                $(ApiKey::$controller_api => {
                    let node = Arc::clone(ctx.node());
                    let reply = handle_decoded(ctx, body, $controller_module::$controller_file::handle);
                    Box::pin(after_metadata_applied(node, reply))
                })*
                $(ApiKey::$broker_api => handle_decoded(ctx, body, $broker_module::$broker_file::handle),)*
                other => reject(&ctx, format!("{} is not supported", other.name())),
            }
        }
    };
}

api_table! {
    raw {
        Produce => data::produce,
        Fetch => data::fetch,
        ShareFetch => share::share_fetch,
    }
    decoded {
        ListOffsets => data::list_offsets,
        ListTimestamps => data::list_timestamps,
        OffsetForLeaderEpoch => data::offset_for_leader_epoch,
        DeleteRecords => data::delete_records,
        TendTier => data::tend_tier,
        FindCoordinator => group::find_coordinator,
        JoinGroup => group::join_group,
        SyncGroup => group::sync_group,
        Heartbeat => group::heartbeat,
        LeaveGroup => group::leave_group,
        ConsumerGroupHeartbeat => group::consumer_group_heartbeat,
        ConsumerGroupDescribe => group::consumer_group_describe,
        StreamsGroupHeartbeat => group::streams_group_heartbeat,
        StreamsGroupDescribe => group::streams_group_describe,
        DescribeGroups => group::describe_groups,
        ListGroups => group::list_groups,
        DeleteGroups => group::delete_groups,
        ResetGroupOffsets => offsets::reset_group_offsets,
        OffsetCommit => offsets::offset_commit,
        OffsetFetch => offsets::offset_fetch,
        OffsetDelete => offsets::offset_delete,
        InitProducerId => txn::init_producer_id,
        AddPartitionsToTxn => txn::add_partitions_to_txn,
        AddOffsetsToTxn => txn::add_offsets_to_txn,
        EndTxn => txn::end_txn,
        WriteTxnMarkers => txn::write_txn_markers,
        TxnOffsetCommit => txn::txn_offset_commit,
        DescribeTransactions => txn::describe_transactions,
        ListTransactions => txn::list_transactions,
        ShareGroupHeartbeat => share::share_group_heartbeat,
        ShareGroupDescribe => share::share_group_describe,
        ShareAcknowledge => share::share_acknowledge,
        DescribeShareGroupOffsets => share::describe_share_group_offsets,
        AlterShareGroupOffsets => share::alter_share_group_offsets,
        DeleteShareGroupOffsets => share::delete_share_group_offsets,
        DescribeLogDirs => topics::describe_log_dirs,
        DescribeConfigs => settings::describe_configs,
        ApiVersions => cluster::api_versions,
        Metadata => cluster::metadata,
        DescribeCluster => cluster::describe_cluster,
        DescribeAcls => security::describe_acls,
        SaslHandshake => security::sasl_handshake,
        SaslAuthenticate => security::sasl_authenticate,
        DescribeClientQuotas => security::describe_client_quotas,
        DescribeUserScramCredentials => security::describe_user_scram_credentials,
        CreateDelegationToken => security::create_delegation_token,
        RenewDelegationToken => security::renew_delegation_token,
        ExpireDelegationToken => security::expire_delegation_token,
        DescribeDelegationToken => security::describe_delegation_token,
        DescribeProducers => data::describe_producers,
        ListConfigResources => cluster::list_config_resources,
        DescribeTopicPartitions => cluster::describe_topic_partitions,
        GetTelemetrySubscriptions => telemetry::get_telemetry_subscriptions,
        PushTelemetry => telemetry::push_telemetry,
        AlterReplicaLogDirs => topics::alter_replica_log_dirs,
        ValidateConfig => maintenance::validate_config,
        WatchMetadata => maintenance::watch_metadata,
        DescribeTraffic => maintenance::describe_traffic,
        SchemaRegistry => schemas::schema_registry,
        DescribeOwners => security::describe_owners,
        ListDeletedTopics => topics::list_deleted_topics,
    }
    controller {
        CreateTopics => topics::create_topics,
        DeleteTopics => topics::delete_topics,
        CreatePartitions => topics::create_partitions,
        ElectLeaders => topics::elect_leaders,
        AlterPartitionReassignments => topics::alter_partition_reassignments,
        ListPartitionReassignments => topics::list_partition_reassignments,
        AlterConfigs => settings::alter_configs,
        IncrementalAlterConfigs => settings::incremental_alter_configs,
        CreateAcls => security::create_acls,
        DeleteAcls => security::delete_acls,
        AlterClientQuotas => security::alter_client_quotas,
        AlterUserScramCredentials => security::alter_user_scram_credentials,
        DescribeQuorum => cluster::describe_quorum,
        AddRaftVoter => cluster::add_raft_voter,
        RemoveRaftVoter => cluster::remove_raft_voter,
        UnregisterBroker => cluster::unregister_broker,
        UpdateFeatures => cluster::update_features,
        RestartCheck => maintenance::restart_check,
        DisruptionLease => maintenance::disruption_lease,
        DrainBroker => maintenance::drain_broker,
        CordonBroker => maintenance::cordon_broker,
        DescribeBrokers => maintenance::describe_brokers,
        ForgetBroker => maintenance::forget_broker,
        BalanceCluster => maintenance::balance_cluster,
        AlterMirror => mirrors::alter_mirror,
        DescribeMirrors => mirrors::describe_mirrors,
        AlterOwners => security::alter_owners,
        AlterDeletedTopic => topics::alter_deleted_topic,
    }
    brokers {
        QuorumMessage => cluster::quorum_message,
        FetchMetadata => cluster::fetch_metadata,
        Envelope => cluster::envelope,
        BrokerRegistration => cluster::broker_registration,
        BrokerHeartbeat => cluster::broker_heartbeat,
        AlterPartition => cluster::alter_partition,
        AllocateProducerIds => cluster::allocate_producer_ids,
        CommitTier => cluster::commit_tier,
        DescribeReplicaLogs => cluster::describe_replica_logs,
        PrepareHandover => cluster::prepare_handover,
        ReportSyncs => data::report_syncs,
        SyncMirror => mirrors::sync_mirror,
        FetchSchemas => schemas::fetch_schemas,
        ReadShareGroupState => share::read_share_group_state,
        WriteShareGroupState => share::write_share_group_state,
    }
}

/// A request frame and the position at which its body starts.
pub(crate) struct Body {
    pub(crate) frame: BytesMut,
    pub(crate) body_start: usize,
}

/// Returns the supported versions. They equal Kafka's stable versions, with these notes:
///
/// | API | Supported | Reason |
/// | --- | --- | --- |
/// | Produce | 3 to 13, advertised from 0 | Older librdkafka disables compression if 0 is missing (KAFKA-18659) |
/// | Others that Kafka 4 has shortened, except Fetch | From 0 | Clients that migrate from older brokers use them |
/// | InitProducerId | 0 to 5 | Version 6 is unstable in Kafka 4.4 |
fn versions(key: ApiKey) -> std::ops::RangeInclusive<i16> {
    key.versions()
}

/// Returns the versions that ApiVersions reports: [`versions`], except that Produce starts at 0.
pub(crate) fn advertised(key: ApiKey) -> std::ops::RangeInclusive<i16> {
    let versions = versions(key);
    if key == ApiKey::Produce { 0..=*versions.end() } else { versions }
}

/// Decodes and authorizes a request, runs its handler, and encodes the response.
fn handle_decoded<R, F>(
    ctx: RequestContext,
    body: Body,
    handle: fn(RequestContext, R) -> F,
) -> LocalFuture<Reply>
where
    R: Rule + 'static,
    F: Future<Output = R::Response> + 'static,
{
    let mut bytes = body.frame.freeze();
    // Trailing bytes are ignored, as in Kafka. librdkafka 2.16 sends three after a Metadata request
    // for all topics.
    let request = R::decode(&mut Reader::new(bytes.split_off(body.body_start)), ctx.version);
    match request {
        Ok(mut request) => {
            let amend = match authorize::check(&ctx, &mut request) {
                Ok(amend) => amend,
                Err(denied) => return Box::pin(std::future::ready(ctx.respond(denied))),
            };
            let is_audited = ctx.audit_changes(|| request.audit_lines(&ctx));
            let response_future = trace::within(ctx.trace, handle(ctx.clone(), request));
            Box::pin(async move {
                let mut response = response_future.await;
                if is_audited {
                    ctx.audit_first_error(&mut response.error_codes());
                }
                if let Some(amend) = amend {
                    amend(&mut response, &ctx);
                }
                ctx.respond(response)
            })
        }
        Err(error) => reject(&ctx, format!("cannot read {} v{}: {error}", R::NAME, ctx.version)),
    }
}

/// Delays the response until this broker's partitions have applied the latest metadata, so that the
/// client can immediately use its change.
async fn after_metadata_applied(node: Arc<Node>, response_future: LocalFuture<Reply>) -> Reply {
    let reply = response_future.await;
    // A broker that is loading its logs applies nothing, possibly for minutes, but still gets
    // forwarded requests.
    if node.lifecycle.is_serving() {
        node.applied.wait_for(node.state().version).await;
    }
    reply
}

/// Encodes a response for the connection.
fn encode<R: Response>(response: &R, version: i16, correlation_id: i32) -> Reply {
    match frame::response(response, version, correlation_id) {
        Ok(segments) => Reply::Send(segments.into_iter().collect()),
        // A handler set a field that this version lacks. That is a broker bug, so fail loudly.
        Err(error) => Reply::Close(format!("cannot write {} v{version}: {error}", R::NAME)),
    }
}

fn reject(ctx: &RequestContext, reason: String) -> LocalFuture<Reply> {
    Box::pin(std::future::ready(ctx.reject(reason)))
}

/// Returns the wire value of an error code.
fn error_number(code: ErrorCode) -> i16 {
    code.number()
}

/// Formats an error as a response's error message.
fn error_message(error: &impl std::fmt::Display) -> Option<Str> {
    Some(Str::from(error.to_string().as_str()))
}
