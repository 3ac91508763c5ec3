//! Authorization rules for the APIs for groups and their offsets.

use wire::ErrorCode;
use wire::acl::CLUSTER_NAME;
use wire::acl::Operation::{ClusterAction, Delete, Describe, Read};
use wire::acl::ResourceType::{Cluster, Group, Topic, TransactionalId};

use super::{
    AuthorizationResult, GROUP_DENIED, Rule, TOPIC_DENIED, amend, denied_code, map_to_vec,
    remove_denied, require,
};
use crate::api::context::RequestContext;

/// Implements the rule for the classic group membership APIs, which need Read on the group.
macro_rules! impl_group_member_rule {
    ($($request:ident),*) => {$(
        impl Rule for wire::$request {
            fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
                require(ctx.allows(Read, Group, &self.group_id), || Self::Response {
                    error_code: GROUP_DENIED,
                    ..Default::default()
                })
            }
        }
    )*};
}

impl_group_member_rule!(JoinGroupRequest, SyncGroupRequest, HeartbeatRequest, LeaveGroupRequest);

impl Rule for wire::FindCoordinatorRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        use wire::find_coordinator::response::Coordinator;
        let kind = match self.key_type {
            0 => Group,
            1 => TransactionalId,
            _ => Cluster,
        };
        let allows = |key: &str| match kind {
            Cluster => ctx.allows(ClusterAction, kind, CLUSTER_NAME),
            _ => ctx.allows(Describe, kind, key),
        };
        let error_code = denied_code(kind);
        if ctx.version < 4 {
            return require(allows(&self.key), || Self::Response {
                error_code,
                node_id: -1,
                port: -1,
                ..Default::default()
            });
        }
        let denied = remove_denied(&mut self.coordinator_keys, |key| {
            (!allows(key)).then(|| Coordinator {
                key: key.clone(),
                error_code,
                node_id: -1,
                port: -1,
                ..Default::default()
            })
        });
        amend(|response: &mut Self::Response, _| response.coordinators.extend(denied))
    }
}

impl Rule for wire::DescribeGroupsRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        use wire::describe_groups::response::DescribedGroup;
        let denied = remove_denied(&mut self.groups, |id| {
            (!ctx.allows(Describe, Group, id)).then(|| DescribedGroup {
                group_id: id.clone(),
                error_code: GROUP_DENIED,
                ..Default::default()
            })
        });
        amend(|response: &mut Self::Response, _| response.groups.extend(denied))
    }
}

impl Rule for wire::ListGroupsRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        if ctx.would_allow_on_cluster(Describe) {
            return Ok(None);
        }
        amend(|response: &mut Self::Response, ctx| {
            response.groups.retain(|it| ctx.would_allow(Describe, Group, &it.group_id));
        })
    }
}

impl Rule for wire::DeleteGroupsRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        use wire::delete_groups::response::DeletableGroupResult;
        let denied = remove_denied(&mut self.groups_names, |id| {
            (!ctx.allows(Delete, Group, id)).then(|| DeletableGroupResult {
                group_id: id.clone(),
                error_code: GROUP_DENIED,
                ..Default::default()
            })
        });
        amend(|response: &mut Self::Response, _| response.results.extend(denied))
    }

    fn changes(&self) -> Vec<String> {
        map_to_vec(&self.groups_names, ToString::to_string)
    }
}

impl Rule for wire::ResetGroupOffsetsRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        let denied = |error_code| Self::Response { error_code, ..Default::default() };
        require(ctx.allows(Read, Group, &self.group_id), || denied(GROUP_DENIED))?;
        // A reset is atomic, so one denied topic fails the whole request.
        require(self.topics.iter().all(|it| ctx.allows(Read, Topic, &it.name)), || {
            denied(TOPIC_DENIED)
        })
    }

    fn changes(&self) -> Vec<String> {
        map_to_vec(&self.topics, |topic| format!("group {}, topic {}", self.group_id, topic.name))
    }
}

impl Rule for wire::OffsetCommitRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        use wire::offset_commit::response::{
            OffsetCommitResponsePartition, OffsetCommitResponseTopic,
        };
        let (may_commit, state) = (ctx.allows(Read, Group, &self.group_id), ctx.state());
        let denied = remove_denied(&mut self.topics, |topic| {
            let name = match ctx.version {
                ..10 => Some(&*topic.name),
                _ => state.image.visible_topic_by_id(topic.topic_id).map(|it| &*it.name),
            };
            let error_code = match name {
                _ if !may_commit => GROUP_DENIED,
                None => ErrorCode::UnknownTopicId.number(),
                Some(name) if ctx.allows(Read, Topic, name) => return None,
                Some(_) => TOPIC_DENIED,
            };
            let partitions = map_to_vec(&topic.partitions, |it| OffsetCommitResponsePartition {
                partition_index: it.partition_index,
                error_code,
                ..Default::default()
            });
            Some(OffsetCommitResponseTopic {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions,
                ..Default::default()
            })
        });
        if self.topics.is_empty() {
            return Err(Self::Response { topics: denied, ..Default::default() });
        }
        amend(|response: &mut Self::Response, _| response.topics.extend(denied))
    }
}

impl Rule for wire::OffsetDeleteRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        use wire::offset_delete::response::{
            OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
        };
        require(ctx.allows(Delete, Group, &self.group_id), || Self::Response {
            error_code: GROUP_DENIED,
            ..Default::default()
        })?;
        let denied = remove_denied(&mut self.topics, |topic| {
            (!ctx.allows(Read, Topic, &topic.name)).then(|| OffsetDeleteResponseTopic {
                name: topic.name.clone(),
                partitions: map_to_vec(&topic.partitions, |it| OffsetDeleteResponsePartition {
                    partition_index: it.partition_index,
                    error_code: TOPIC_DENIED,
                    ..Default::default()
                }),
                ..Default::default()
            })
        });
        amend(|response: &mut Self::Response, _| {
            if response.error_code == 0 {
                response.topics.extend(denied);
            }
        })
    }

    fn changes(&self) -> Vec<String> {
        map_to_vec(&self.topics, |topic| format!("group {}, topic {}", self.group_id, topic.name))
    }
}
