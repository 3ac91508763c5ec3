//! Handles Metadata (API key 3): lists the brokers and the partition leaders. Creates missing
//! topics if both the request and the broker allow it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_base::metadata::State;
use engine::metadata::{Partition, Topic, check_topic_name, is_internal};
use engine::{BrokerId, Now};
use wire::acl::{CLUSTER_NAME, Operation, ResourceType};
use wire::metadata::request::MetadataRequestTopic;
use wire::metadata::response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use wire::{ErrorCode, MetadataRequest, MetadataResponse, Str, Uuid};

use super::super::context::RequestContext;
use super::super::error_number;
use super::super::topics::auto_create;

/// The first version that accepts topic IDs. The two previous versions have the field but reject
/// it.
const IDS_SINCE: i16 = 12;
/// The first version with an error code for a leader that lacks the client's listener.
const LISTENER_NOT_FOUND_SINCE: i16 = 6;

/// The topics that a request selects.
#[derive(Debug, PartialEq)]
enum RequestedTopics {
    All,
    Names(BTreeSet<Str>),
    Ids(BTreeSet<Uuid>),
    /// The request uses a topic ID or a null name, which its version does not allow.
    Invalid(Vec<MetadataRequestTopic>),
}

impl RequestedTopics {
    fn parse(topics: Option<Vec<MetadataRequestTopic>>, version: i16) -> Self {
        let Some(topics) = topics else { return Self::All };
        if topics.is_empty() && version == 0 {
            return Self::All;
        }
        let is_invalid =
            |topic: &MetadataRequestTopic| topic.name.is_none() || !topic.topic_id.is_zero();
        if version < IDS_SINCE && topics.iter().any(is_invalid) {
            return Self::Invalid(topics);
        }
        let ids: BTreeSet<Uuid> =
            topics.iter().map(|topic| topic.topic_id).filter(|id| !id.is_zero()).collect();
        if !ids.is_empty() {
            return Self::Ids(ids);
        }
        Self::Names(topics.into_iter().filter_map(|topic| topic.name).collect())
    }
}

/// The cluster as one client sees it.
struct ClientView<'s> {
    ctx: &'s RequestContext,
    state: &'s State,
    /// The brokers that the client can reach.
    brokers: BTreeSet<BrokerId>,
    version: i16,
    now: Now,
}

pub(crate) async fn handle(ctx: RequestContext, request: MetadataRequest) -> MetadataResponse {
    let requested = RequestedTopics::parse(request.topics, ctx.version);
    let failed = match &requested {
        RequestedTopics::Names(names) if request.allow_auto_topic_creation => {
            create_missing(&ctx, names).await
        }
        RequestedTopics::Invalid(topics) => return invalid_request_response(topics),
        _ => BTreeMap::new(),
    };
    let state = ctx.state();
    let brokers = live_brokers(&ctx, &state);
    if let Some(first) = brokers.first() {
        ctx.note_advertised(&first.host, first.port);
    }
    let ids = brokers.iter().map(|broker| BrokerId(broker.node_id));
    let view = ClientView {
        ctx: &ctx,
        state: &state,
        brokers: ids.collect(),
        version: ctx.version,
        now: ctx.now(),
    };
    let topics = match requested {
        RequestedTopics::All => state
            .image
            .visible_topics()
            .filter(|topic| ctx.would_allow(Operation::Describe, ResourceType::Topic, &topic.name))
            .map(|topic| describe(&view, topic))
            .collect(),
        RequestedTopics::Ids(ids) => ids.into_iter().map(|id| by_id(&view, id)).collect(),
        RequestedTopics::Names(names) => {
            names.into_iter().map(|name| by_name(&view, name, &failed)).collect()
        }
        RequestedTopics::Invalid(_) => Vec::new(),
    };
    let authorized = |mut topic: MetadataResponseTopic| {
        // Only topics that exist have authorized operations.
        if topic.error_code == 0 {
            let name = topic.name.as_deref().unwrap_or_default();
            topic.topic_authorized_operations = ctx.authorized_operations(
                request.include_topic_authorized_operations,
                ResourceType::Topic,
                name,
            );
        }
        topic
    };
    MetadataResponse {
        brokers,
        cluster_id: Some(Str::from(&*ctx.node().cluster_id)),
        controller_id: ctx.node().advertised_controller().0,
        topics: topics.into_iter().map(authorized).collect(),
        cluster_authorized_operations: ctx.authorized_operations(
            request.include_cluster_authorized_operations,
            ResourceType::Cluster,
            CLUSTER_NAME,
        ),
        ..Default::default()
    }
}

fn live_brokers(ctx: &RequestContext, state: &State) -> Vec<MetadataResponseBroker> {
    let brokers = state.image.brokers_for_clients().filter_map(|(id, broker)| {
        let (host, port) = ctx.address_of(broker)?;
        Some(MetadataResponseBroker {
            node_id: id.0,
            host,
            port,
            rack: broker.rack.as_deref().map(Str::from),
            ..Default::default()
        })
    });
    brokers.collect()
}

/// Creates the missing topics, if auto-creation is enabled. Returns an error code for each topic
/// that could not be created.
async fn create_missing(
    ctx: &RequestContext,
    names: &BTreeSet<Str>,
) -> BTreeMap<String, ErrorCode> {
    let state = ctx.state();
    let is_reserved = |name: &str| {
        state.settings.broker.deleted_topic_reserve_name
            && state
                .image
                .formerly_named(name)
                .iter()
                .any(|(it, _)| it.is_deleted() && it.visible_name() == name)
    };
    let missing: Vec<String> = names
        .iter()
        .filter(|name| state.image.topic(name).is_none() && check_topic_name(name).is_ok())
        .filter(|name| !is_reserved(name))
        .filter(|name| ctx.would_allow(Operation::Describe, ResourceType::Topic, name))
        .map(ToString::to_string)
        .collect();
    if missing.is_empty() || !state.settings.broker.auto_create_topics_enable {
        return BTreeMap::new();
    }
    let (missing, denied): (Vec<_>, Vec<_>) =
        missing.into_iter().partition(|name| ctx.may_create_topic(name));
    let denied = denied.into_iter().map(|name| (name, ErrorCode::TopicAuthorizationFailed));
    if missing.is_empty() {
        return denied.collect();
    }
    let is_audited =
        ctx.audit_changes(|| missing.iter().map(|name| format!("auto-create {name}")).collect());
    let failed = auto_create::create(ctx, missing).await;
    if is_audited {
        ctx.audit_first_error(&mut failed.values().map(|(code, _)| code.number()));
    }
    let mut errors: BTreeMap<String, ErrorCode> = denied.collect();
    for (name, (code, reason)) in failed {
        if let Some(suppressed) = ctx.shard().log_limiters.auto_create.try_acquire(ctx.now().tick) {
            tracing::warn!(
                topic = name,
                code = code.name(),
                why = reason,
                left_out = (suppressed > 0).then_some(suppressed),
                "cannot auto-create topic"
            );
        }
        errors.insert(name, creation_error_code(code));
    }
    errors
}

/// Returns the code to report for a failed auto-creation. For codes other than these two,
/// librdkafka fails all records for the topic, even if they only need to wait for an election.
fn creation_error_code(code: ErrorCode) -> ErrorCode {
    if code.is_retriable() {
        ErrorCode::LeaderNotAvailable
    } else {
        ErrorCode::UnknownTopicOrPartition
    }
}

fn by_name(
    view: &ClientView<'_>,
    name: Str,
    failed: &BTreeMap<String, ErrorCode>,
) -> MetadataResponseTopic {
    let is_allowed = view.ctx.allows(Operation::Describe, ResourceType::Topic, &name);
    if is_allowed && let Some(topic) = view.state.image.topic_or_deleted(&name) {
        return describe(view, topic);
    }
    let code = match check_topic_name(&name) {
        _ if !is_allowed => ErrorCode::TopicAuthorizationFailed,
        Err(_) => ErrorCode::InvalidTopic,
        Ok(()) => failed.get(name.as_str()).copied().unwrap_or(ErrorCode::UnknownTopicOrPartition),
    };
    if code == ErrorCode::UnknownTopicOrPartition {
        let connection = &view.ctx.context;
        let client_id = view.ctx.client_id.as_deref().unwrap_or_default();
        let host = connection.peer.ip().to_canonical();
        connection.apis.missing_topics.record(host, client_id, &name, view.ctx.now().tick);
    }
    MetadataResponseTopic {
        error_code: error_number(code),
        is_internal: is_internal(&name),
        name: Some(name),
        ..Default::default()
    }
}

fn by_id(view: &ClientView<'_>, id: Uuid) -> MetadataResponseTopic {
    match view.state.image.visible_topic_by_id(id) {
        Some(topic) if view.ctx.allows(Operation::Describe, ResourceType::Topic, &topic.name) => {
            describe(view, topic)
        }
        topic => MetadataResponseTopic {
            error_code: error_number(
                topic.map_or(ErrorCode::UnknownTopicId, |_| ErrorCode::TopicAuthorizationFailed),
            ),
            name: None,
            topic_id: id,
            ..Default::default()
        },
    }
}

fn invalid_request_response(topics: &[MetadataRequestTopic]) -> MetadataResponse {
    let topics = topics.iter().map(|topic| MetadataResponseTopic {
        error_code: error_number(ErrorCode::InvalidRequest),
        name: Some(topic.name.clone().unwrap_or_default()),
        topic_id: topic.topic_id,
        ..Default::default()
    });
    MetadataResponse { topics: topics.collect(), cluster_id: None, ..Default::default() }
}

fn describe(view: &ClientView<'_>, topic: &Arc<Topic>) -> MetadataResponseTopic {
    let partitions = (0..).zip(&topic.partitions);
    let partitions =
        partitions.map(|(index, partition)| describe_partition(view, index, partition));
    MetadataResponseTopic {
        name: Some(Str::from(&*topic.name)),
        topic_id: topic.id,
        is_internal: is_internal(&topic.name),
        partitions: partitions.collect(),
        ..Default::default()
    }
}

fn describe_partition(
    view: &ClientView<'_>,
    partition_index: i32,
    partition: &Partition,
) -> MetadataResponsePartition {
    let is_live = |id| view.state.image.broker(id).is_some_and(|broker| !broker.fenced);
    let (node, lease) = (view.ctx.node(), &view.ctx.replicas().membership.lease);
    let is_replaced = |id: &BrokerId| *id == node.id && lease.has_lost(partition, view.now);
    let elected = partition.leader.filter(|id| !is_replaced(id));
    let leader = elected.filter(|id| view.brokers.contains(id));
    let code = match elected {
        Some(_) if leader.is_some() => ErrorCode::None,
        Some(id) if is_live(id) && view.version >= LISTENER_NOT_FOUND_SINCE => {
            ErrorCode::ListenerNotFound
        }
        Some(_) | None => ErrorCode::LeaderNotAvailable,
    };
    let offline = partition.replicas.iter().filter(|id| !view.brokers.contains(id));
    MetadataResponsePartition {
        error_code: error_number(code),
        partition_index,
        leader_id: leader.map_or(-1, |leader| leader.0),
        leader_epoch: partition.leader_epoch.0,
        replica_nodes: partition.replicas.iter().map(|id| id.0).collect(),
        isr_nodes: partition.isr.iter().map(|id| id.0).collect(),
        offline_replicas: offline.map(|id| id.0).collect(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use wire::metadata::request::MetadataRequestTopic;
    use wire::{ErrorCode, Str, Uuid};

    use super::{RequestedTopics, creation_error_code};

    fn named(name: &'static str) -> MetadataRequestTopic {
        let name = Some(Str::from_static(name));
        MetadataRequestTopic { name, ..Default::default() }
    }

    #[test]
    fn retriable_creation_failure_is_reported_as_leader_not_available() {
        for code in [ErrorCode::NotController, ErrorCode::KafkaStorageError] {
            assert_eq!(creation_error_code(code), ErrorCode::LeaderNotAvailable);
        }
        let too_few_brokers = ErrorCode::InvalidReplicationFactor;
        assert_eq!(creation_error_code(too_few_brokers), ErrorCode::UnknownTopicOrPartition);
    }

    #[test]
    fn null_list_means_all_and_empty_list_means_none_except_in_version_0() {
        assert_eq!(RequestedTopics::parse(Some(Vec::new()), 0), RequestedTopics::All);
        for version in 1..=13 {
            assert_eq!(RequestedTopics::parse(None, version), RequestedTopics::All);
            assert_eq!(
                RequestedTopics::parse(Some(Vec::new()), version),
                RequestedTopics::Names([].into())
            );
        }
    }

    #[test]
    fn duplicate_topic_names_are_merged() {
        let names = [Str::from_static("a"), Str::from_static("b")];
        let requested = Some(vec![named("b"), named("a"), named("b")]);
        assert_eq!(RequestedTopics::parse(requested, 5), RequestedTopics::Names(names.into()));
    }

    #[test]
    fn topic_ids_are_rejected_before_version_12() {
        let id = Uuid([7; 16]);
        let by_id = MetadataRequestTopic { name: None, topic_id: id, ..Default::default() };
        for version in [10, 11] {
            let requested = Some(vec![by_id.clone()]);
            assert_eq!(
                RequestedTopics::parse(requested, version),
                RequestedTopics::Invalid(vec![by_id.clone()])
            );
        }
        assert_eq!(
            RequestedTopics::parse(Some(vec![by_id, named("a")]), 12),
            RequestedTopics::Ids([id].into())
        );
    }
}
