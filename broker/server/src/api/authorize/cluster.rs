//! Authorization rules for the APIs that act on the cluster.

use wire::acl::Operation::{Alter, AlterConfigs, Describe, DescribeConfigs};
use wire::private::tier::TierOperation;
use wire::private::{BalanceOperation, LeaseOperation};

use super::{AuthorizationResult, CLUSTER_DENIED, Rule, map_to_vec, require};
use crate::api::context::RequestContext;
use crate::api::security::{
    alter_client_quotas, alter_user_scram_credentials, create_acls, delete_acls,
};

/// Implements a rule that allows every authenticated client. The handler may check ACLs itself.
macro_rules! impl_allow_all_rule {
    ($($request:ident),*) => {$(
        impl Rule for wire::$request {
            fn authorize(&mut self, _: &RequestContext) -> AuthorizationResult<Self::Response> {
                Ok(None)
            }
        }
    )*};
}

impl_allow_all_rule!(
    ApiVersionsRequest,
    SaslHandshakeRequest,
    SaslAuthenticateRequest,
    DescribeClusterRequest
);
// These handlers authorize each topic themselves, because auto-creation and paging depend on the
// result.
impl_allow_all_rule!(MetadataRequest, DescribeTopicPartitionsRequest);
// These handlers leave out what the client may not describe.
impl_allow_all_rule!(DescribeOwnersRequest, ListDeletedTopicsRequest);
// The handler authorizes groups and topics, after converting all request versions to one format.
impl_allow_all_rule!(OffsetFetchRequest);
// These handlers authorize groups and topics, which may come from a session or from the group's
// state.
impl_allow_all_rule!(
    ShareAcknowledgeRequest,
    ShareGroupDescribeRequest,
    DescribeShareGroupOffsetsRequest
);
// These handlers check that the client is a broker, because the responses have no top-level error
// code.
impl_allow_all_rule!(ReadShareGroupStateRequest, WriteShareGroupStateRequest);
// A client reports only its own metrics. Managing subscriptions needs ACLs on the cluster's
// configs.
impl_allow_all_rule!(GetTelemetrySubscriptionsRequest, PushTelemetryRequest);
// These are refused for every client.
impl_allow_all_rule!(
    CreateDelegationTokenRequest,
    RenewDelegationTokenRequest,
    ExpireDelegationTokenRequest,
    DescribeDelegationTokenRequest
);
// The registry authorizes each subject. For a forwarded change, the handler requires a broker.
impl_allow_all_rule!(SchemaRegistryRequest);

/// Implements the rule for APIs that only brokers may use.
macro_rules! impl_brokers_only_rule {
    ($($request:ident),*) => {$(
        impl Rule for wire::$request {
            fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
                require(ctx.is_broker(), || Self::Response {
                    error_code: CLUSTER_DENIED,
                    ..Default::default()
                })
            }
        }
    )*};
}

impl_brokers_only_rule!(
    QuorumMessageRequest,
    FetchMetadataRequest,
    EnvelopeRequest,
    BrokerRegistrationRequest,
    BrokerHeartbeatRequest,
    AlterPartitionRequest,
    AllocateProducerIdsRequest,
    CommitTierRequest,
    DescribeReplicaLogsRequest,
    PrepareHandoverRequest,
    ReportSyncsRequest,
    FetchSchemasRequest,
    SyncMirrorRequest
);

/// Implements the rule for APIs that need one operation on the cluster and have a top-level error
/// code. Requests that need Alter are audited.
macro_rules! impl_cluster_rule {
    ($($request:ident: |$it:pat_param| $operation:expr;)*) => {$(
        impl Rule for wire::$request {
            fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
                let $it = self;
                require(ctx.allows_on_cluster($operation), || Self::Response {
                    error_code: CLUSTER_DENIED,
                    ..Default::default()
                })
            }

            fn changes(&self) -> Vec<String> {
                let $it = self;
                if matches!($operation, Alter) { vec![format!("{self:?}")] } else { Vec::new() }
            }
        }
    )*};
}

impl_cluster_rule! {
    DescribeAclsRequest: |_| Describe;
    DescribeLogDirsRequest: |_| Describe;
    DescribeQuorumRequest: |_| Describe;
    ListPartitionReassignmentsRequest: |_| Describe;
    DescribeUserScramCredentialsRequest: |_| Describe;
    DescribeClientQuotasRequest: |_| DescribeConfigs;
    ListConfigResourcesRequest: |_| DescribeConfigs;
    AlterPartitionReassignmentsRequest: |_| Alter;
    AddRaftVoterRequest: |_| Alter;
    RemoveRaftVoterRequest: |_| Alter;
    UnregisterBrokerRequest: |_| Alter;
    UpdateFeaturesRequest: |_| Alter;
    DescribeBrokersRequest: |_| Describe;
    DescribeTrafficRequest: |_| Describe;
    RestartCheckRequest: |_| Describe;
    WatchMetadataRequest: |_| Describe;
    ValidateConfigRequest: |_| DescribeConfigs;
    DescribeMirrorsRequest: |_| Describe;
    AlterMirrorRequest: |_| Alter;
    DrainBrokerRequest: |_| Alter;
    CordonBrokerRequest: |_| Alter;
    ForgetBrokerRequest: |_| Alter;
    // An unknown operation needs Alter.
    DisruptionLeaseRequest: |it| if it.operation == LeaseOperation::Describe.code() { Describe } else { Alter };
    BalanceClusterRequest: |it| if it.operation == BalanceOperation::Describe.code() { Describe } else { Alter };
    TendTierRequest: |it| TierOperation::of(it).map_or(Alter, TierOperation::required_right);
}

impl Rule for wire::AlterOwnersRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        require(ctx.allows_on_cluster(Alter), || Self::Response {
            error_code: CLUSTER_DENIED,
            ..Default::default()
        })
    }

    fn changes(&self) -> Vec<String> {
        map_to_vec(&self.changes, |it| match &it.owner {
            Some(owner) => {
                format!("{} {}: owner {owner}, protection {}", it.kind, it.name, it.protection)
            }
            None => format!("{} {}: no owner", it.kind, it.name),
        })
    }
}

impl Rule for wire::ElectLeadersRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        use wire::elect_leaders::response::{PartitionResult, ReplicaElectionResult};
        require(ctx.allows_on_cluster(Alter), || Self::Response {
            error_code: if ctx.version >= 1 { CLUSTER_DENIED } else { 0 },
            replica_election_results: map_to_vec(
                self.topic_partitions.as_deref().unwrap_or_default(),
                |topic| ReplicaElectionResult {
                    topic: topic.topic.clone(),
                    partition_result: map_to_vec(&topic.partitions, |&partition_id| {
                        PartitionResult {
                            partition_id,
                            error_code: CLUSTER_DENIED,
                            ..Default::default()
                        }
                    }),
                    ..Default::default()
                },
            ),
            ..Default::default()
        })
    }

    fn changes(&self) -> Vec<String> {
        vec![format!("{self:?}")]
    }
}

impl Rule for wire::AlterReplicaLogDirsRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        use wire::alter_replica_log_dirs::response::{
            AlterReplicaLogDirPartitionResult as Partition, AlterReplicaLogDirTopicResult as Topic,
        };
        let results = self.dirs.iter().flat_map(|dir| &dir.topics).map(|topic| Topic {
            topic_name: topic.name.clone(),
            partitions: map_to_vec(&topic.partitions, |&partition_index| Partition {
                partition_index,
                error_code: CLUSTER_DENIED,
                ..Default::default()
            }),
            ..Default::default()
        });
        require(ctx.allows_on_cluster(Alter), || Self::Response {
            results: results.collect(),
            ..Default::default()
        })
    }
}

impl Rule for wire::CreateAclsRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        require(ctx.allows_on_cluster(Alter), || {
            create_acls::response(map_to_vec(&self.creations, denied))
        })
    }

    fn changes(&self) -> Vec<String> {
        create_acls::acls(self).iter().flatten().map(|acl| format!("{acl:?}")).collect()
    }
}

impl Rule for wire::DeleteAclsRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        require(ctx.allows_on_cluster(Alter), || {
            delete_acls::response(map_to_vec(&self.filters, denied))
        })
    }

    fn changes(&self) -> Vec<String> {
        delete_acls::filters(self).iter().flatten().map(|filter| format!("{filter:?}")).collect()
    }
}

impl Rule for wire::AlterClientQuotasRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        require(ctx.allows_on_cluster(AlterConfigs), || {
            alter_client_quotas::response(self, map_to_vec(&self.entries, denied))
        })
    }

    fn changes(&self) -> Vec<String> {
        if self.validate_only {
            return Vec::new();
        }
        alter_client_quotas::changes(self)
            .into_iter()
            .filter_map(|(entity, values)| {
                Some(format!("{:?}: {values:?}", Vec::from_iter(entity.ok()?.components())))
            })
            .collect()
    }
}

impl Rule for wire::AlterUserScramCredentialsRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        require(ctx.allows_on_cluster(Alter), || {
            alter_user_scram_credentials::response(
                self,
                [map_to_vec(&self.deletions, denied), map_to_vec(&self.upsertions, denied)]
                    .concat(),
            )
        })
    }

    fn changes(&self) -> Vec<String> {
        let deletions =
            map_to_vec(&self.deletions, |it| format!("delete credential of {}", it.name));
        [deletions, map_to_vec(&self.upsertions, |it| format!("set credential of {}", it.name))]
            .concat()
    }
}

fn denied<I, T>(_: &I) -> crate::api::security::Outcome<T> {
    Err((CLUSTER_DENIED, None))
}
