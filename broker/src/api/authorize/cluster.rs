//! Rules of the APIs that act on the cluster.

use wire::acl::Operation::{Alter, AlterConfigs, Describe, DescribeConfigs};

use super::{AuthorizationResult, CLUSTER_DENIED, Rule, each, require};
use crate::api::context::RequestContext;
use crate::api::security::{
    alter_client_quotas, alter_user_scram_credentials, create_acls, delete_acls,
};

/// APIs that every authenticated client may use.
macro_rules! open {
    ($($request:ident),*) => {$(
        impl Rule for wire::$request {
            fn authorize(&mut self, _: &RequestContext) -> AuthorizationResult<Self::Response> {
                Ok(None)
            }
        }
    )*};
}

open!(ApiVersionsRequest, SaslHandshakeRequest, SaslAuthenticateRequest, DescribeClusterRequest);
// Their handlers check each topic, because auto-creation and paging depend on the result.
open!(MetadataRequest, DescribeTopicPartitionsRequest);
// Its handler checks groups and topics, after it has converted the layouts of all versions into one.
open!(OffsetFetchRequest);
// Their handlers check groups and topics, which may come from a session or from the group's state.
open!(ShareAcknowledgeRequest, ShareGroupDescribeRequest, DescribeShareGroupOffsetsRequest);
// Their handlers require a broker. The responses have no top-level error code.
open!(ReadShareGroupStateRequest, WriteShareGroupStateRequest);
// A client reports only its own metrics. Subscriptions need rights on the cluster's settings.
open!(GetTelemetrySubscriptionsRequest, PushTelemetryRequest);
// The registry authorizes each subject. For a forwarded change, the handler requires a broker.
open!(SchemaRegistryRequest);

/// APIs that only brokers may use.
macro_rules! brokers {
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

brokers!(
    QuorumMessageRequest,
    FetchMetadataRequest,
    EnvelopeRequest,
    BrokerRegistrationRequest,
    BrokerHeartbeatRequest,
    AlterPartitionRequest,
    AllocateProducerIdsRequest,
    CommitTierRequest,
    DescribeReplicaLogsRequest,
    FetchSchemasRequest
);

/// APIs that need one operation on the cluster and have a top-level error code. Requests that need Alter are audited.
macro_rules! cluster {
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

cluster! {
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
    RestartCheckRequest: |_| Describe;
    WatchMetadataRequest: |_| Describe;
    ValidateConfigRequest: |_| DescribeConfigs;
    DrainBrokerRequest: |_| Alter;
    CordonBrokerRequest: |_| Alter;
    ForgetBrokerRequest: |_| Alter;
    // The listed operations only read.
    DisruptionLeaseRequest: |it| if it.operation == 3 { Describe } else { Alter };
    BalanceClusterRequest: |it| if it.operation == 0 { Describe } else { Alter };
    TendTierRequest: |it| if matches!(it.operation, 3 | 4) { Describe } else { Alter };
}

impl Rule for wire::ElectLeadersRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        use wire::elect_leaders::response::{PartitionResult, ReplicaElectionResult};
        require(ctx.allows_on_cluster(Alter), || Self::Response {
            error_code: if ctx.version >= 1 { CLUSTER_DENIED } else { 0 },
            replica_election_results: each(
                self.topic_partitions.as_deref().unwrap_or_default(),
                |topic| ReplicaElectionResult {
                    topic: topic.topic.clone(),
                    partition_result: each(&topic.partitions, |&partition_id| PartitionResult {
                        partition_id,
                        error_code: CLUSTER_DENIED,
                        ..Default::default()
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
            partitions: each(&topic.partitions, |&partition_index| Partition {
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
            create_acls::response(each(&self.creations, denied))
        })
    }

    fn changes(&self) -> Vec<String> {
        create_acls::acls(self).iter().flatten().map(|acl| format!("{acl:?}")).collect()
    }
}

impl Rule for wire::DeleteAclsRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        require(ctx.allows_on_cluster(Alter), || delete_acls::response(each(&self.filters, denied)))
    }

    fn changes(&self) -> Vec<String> {
        delete_acls::filters(self).iter().flatten().map(|filter| format!("{filter:?}")).collect()
    }
}

impl Rule for wire::AlterClientQuotasRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        require(ctx.allows_on_cluster(AlterConfigs), || {
            alter_client_quotas::response(self, each(&self.entries, denied))
        })
    }

    fn changes(&self) -> Vec<String> {
        let changes =
            alter_client_quotas::changes(self).into_iter().filter(|_| !self.validate_only);
        changes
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
                [each(&self.deletions, denied), each(&self.upsertions, denied)].concat(),
            )
        })
    }

    fn changes(&self) -> Vec<String> {
        let deletions = each(&self.deletions, |it| format!("delete credential of {}", it.name));
        [deletions, each(&self.upsertions, |it| format!("set credential of {}", it.name))].concat()
    }
}

fn denied<I, T>(_: &I) -> crate::api::security::Outcome<T> {
    Err((CLUSTER_DENIED, None))
}
