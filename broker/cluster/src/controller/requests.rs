//! The active controller's handlers for broker requests. They translate between wire messages and
//! the engine's controller operations.

use std::sync::Arc;
use std::time::Duration;

use broker_base::errors::KafkaCode;
use bytes::Bytes;
use engine::broker_sessions::Event;
use engine::metadata::{
    AlterPartition, Controller, Heartbeat, Predecessor, RegisterBrokerError, Registration,
    SupportedFeature,
};
use engine::{BrokerId, LeaderEpoch};
use wire::alter_partition::response::{PartitionData, TopicData};
use wire::private::health::{Demotion, HealthReport};
use wire::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, AlterPartitionRequest,
    AlterPartitionResponse, BrokerHeartbeatRequest, BrokerHeartbeatResponse,
    BrokerRegistrationRequest, BrokerRegistrationResponse, CreateTopicsRequest,
    CreateTopicsResponse, ErrorCode, Tag, TaggedFields, Uuid,
};
use world::tasks::spawn_local;

use super::sessions::record_event;
use super::{ActiveController, ControllerRequest, fenced, health, pending_isr_removals};

impl ControllerRequest for BrokerRegistrationRequest {
    async fn handle(self, active: &Arc<ActiveController>) -> BrokerRegistrationResponse {
        let error_response = |code: ErrorCode| BrokerRegistrationResponse {
            error_code: code.number(),
            broker_epoch: -1,
            ..Default::default()
        };
        if *self.cluster_id != *active.node.cluster_id {
            return error_response(ErrorCode::InconsistentClusterId);
        }
        let id = BrokerId(self.broker_id);
        let listeners = self.listeners.iter().map(|listener| config::Listener {
            name: listener.name.to_string(),
            host: listener.host.to_string(),
            port: listener.port,
        });
        let settings = &active.node.state().settings;
        let mut names = self.listeners.iter().map(|listener| &*listener.name);
        let is_controller_only = names.all(|name| settings.broker.is_controller_listener(name));
        let features = self.features.iter().map(|feature| SupportedFeature {
            name: (*feature.name).into(),
            min: feature.min_supported_version,
            max: feature.max_supported_version,
        });
        let registration = Registration {
            id,
            process_id: self.incarnation_id,
            directory: self.log_dirs.first().copied().unwrap_or(Uuid::ZERO),
            listeners: listeners.collect(),
            rack: self.rack.as_deref().map(Into::into),
            features: features.collect(),
            previous_epoch: self.previous_broker_epoch,
            is_older_copy: self.unknown.has(Tag::OlderCopy),
            predecessor: Predecessor::Gone,
            is_controller_only,
        };
        let cluster_id = Arc::clone(&active.node.cluster_id);
        let shared = Arc::clone(active);
        let outcome = active.control.decide(move |controller| {
            let registered = controller.image.broker(registration.id);
            let predecessor = shared.heartbeats.predecessor(id, registered.map(|it| &**it));
            let registration = Registration { predecessor, ..registration };
            controller.brokers().register_and_bootstrap(&cluster_id, registration)
        });
        match outcome.await {
            Ok(Ok(broker_epoch)) => {
                record_event(active, Event::Contact { id, epoch: broker_epoch });
                let mut response =
                    BrokerRegistrationResponse { broker_epoch, ..Default::default() };
                add_cluster_time(active, &mut response.unknown);
                response
            }
            Ok(Err(error)) => {
                tracing::debug!(%error, "broker registration rejected");
                error_response(match error {
                    RegisterBrokerError::Duplicate { .. } => ErrorCode::DuplicateBrokerRegistration,
                    RegisterBrokerError::Feature { .. } => ErrorCode::UnsupportedVersion,
                    RegisterBrokerError::NoListeners { .. }
                    | RegisterBrokerError::HasReplicas { .. } => ErrorCode::InvalidRegistration,
                })
            }
            Err(error) => error_response(error.code()),
        }
    }
}

impl ControllerRequest for BrokerHeartbeatRequest {
    async fn handle(self, active: &Arc<ActiveController>) -> BrokerHeartbeatResponse {
        let (id, epoch) = (BrokerId(self.broker_id), self.broker_epoch);
        let applied_version = u64::try_from(self.current_metadata_offset).unwrap_or(0);
        let is_caught_up = fenced::has_applied_fencing(active, id, applied_version);
        let heartbeat = Heartbeat {
            id,
            epoch,
            want_fence: self.want_fence,
            want_shut_down: self.want_shut_down,
            is_caught_up,
        };
        let error_response = |code: ErrorCode| BrokerHeartbeatResponse {
            error_code: code.number(),
            is_fenced: true,
            ..Default::default()
        };
        let state = active.node.state();
        let is_registered = state.image.broker(id).is_some_and(|broker| broker.epoch == epoch);
        let pending = is_registered.then(|| InFlightHeartbeat::begin(active, id, epoch));
        if is_registered {
            active.heartbeats.on_heartbeat(id, epoch);
            active.set_nearly_full(id, self.unknown.has(Tag::NearlyFull));
            if let Some(report) = HealthReport::of(&self.unknown) {
                health::on_report(active, id, epoch, report);
            }
            let removal =
                pending_isr_removals::remove_from_isr(Arc::clone(active), id, applied_version);
            // A stopping broker's response must reflect the removals. Other brokers do not wait,
            // because they continue to lead meanwhile.
            if self.want_shut_down {
                removal.await;
            } else {
                // Ends after one attempt.
                spawn_local(removal);
            }
        }
        // Bypass the queue if possible, so that a slow unrelated commit cannot make the broker's
        // leader lease expire.
        let unchanged = active.control.try_read(move |it| it.brokers().heartbeat(heartbeat));
        let outcome = match unchanged.await {
            Some(reply) => Ok(reply),
            None => {
                let shared = Arc::clone(active);
                let outcome = active.control.decide(move |controller| {
                    let decision = controller.brokers().heartbeat(heartbeat);
                    if decision.reply.as_ref().is_ok_and(|reply| !reply.is_fenced) {
                        fenced::clear(&shared, id);
                    }
                    decision
                });
                outcome.await
            }
        };
        if pending.is_none() && matches!(outcome, Ok(Ok(_))) {
            record_event(active, Event::Contact { id, epoch });
        }
        drop(pending);
        match outcome {
            Ok(Ok(reply)) => {
                pending_isr_removals::refresh(active);
                BrokerHeartbeatResponse {
                    is_caught_up,
                    is_fenced: reply.is_fenced,
                    should_shut_down: reply.should_shut_down,
                    unknown: heartbeat_fields(active, id, epoch),
                    ..Default::default()
                }
            }
            Ok(Err(_)) => error_response(ErrorCode::StaleBrokerEpoch),
            Err(error) => error_response(error.code()),
        }
    }
}

/// Returns the tagged fields that tell the controller whether the broker's disk is nearly full.
pub(crate) fn nearly_full_field(is_nearly_full: bool) -> TaggedFields {
    let mut fields = TaggedFields::EMPTY;
    if is_nearly_full {
        fields.add(Tag::NearlyFull, Bytes::new());
    }
    fields
}

/// Returns the tagged fields of a heartbeat's response, in the order of their numbers.
fn heartbeat_fields(active: &ActiveController, id: BrokerId, epoch: i64) -> TaggedFields {
    let timeout_ms = active.node.state().settings.broker.broker_session_timeout_ms;
    let mut fields = TaggedFields::EMPTY;
    fields.add(Tag::SessionTimeout, Bytes::copy_from_slice(&timeout_ms.to_be_bytes()));
    if let Some(reason) = active.degraded_reason(id, epoch) {
        let required_offset = pending_isr_removals::required_offset(active, id);
        Demotion { reason, required_offset }.add_to(&mut fields);
    }
    add_cluster_time(active, &mut fields);
    fields
}

fn add_cluster_time(active: &ActiveController, fields: &mut TaggedFields) {
    if let Some(wall_ms) = health::cluster_wall_ms(active) {
        fields.add(Tag::ClusterTime, Bytes::copy_from_slice(&wall_ms.to_be_bytes()));
    }
}

/// Returns the session timeout that a heartbeat response grants.
pub(crate) fn granted_session_timeout(response: &BrokerHeartbeatResponse) -> Option<Duration> {
    let field = response.unknown.get(Tag::SessionTimeout)?;
    let timeout_ms = u32::from_be_bytes(field[..].try_into().ok()?);
    Some(Duration::from_millis(u64::from(timeout_ms)))
}

/// A guard that counts a broker as alive while its heartbeat awaits a response. The session timer
/// resumes on drop, whatever the response is, and also if the connection closes first.
struct InFlightHeartbeat<'a> {
    active: &'a ActiveController,
    id: BrokerId,
    epoch: i64,
}

impl<'a> InFlightHeartbeat<'a> {
    fn begin(active: &'a ActiveController, id: BrokerId, epoch: i64) -> Self {
        record_event(active, Event::HeartbeatReceived { id, epoch });
        Self { active, id, epoch }
    }
}

impl Drop for InFlightHeartbeat<'_> {
    fn drop(&mut self) {
        record_event(self.active, Event::HeartbeatCompleted { id: self.id, epoch: self.epoch });
    }
}

impl ControllerRequest for AlterPartitionRequest {
    async fn handle(self, active: &Arc<ActiveController>) -> AlterPartitionResponse {
        let (leader, epoch) = (BrokerId(self.broker_id), self.broker_epoch);
        let pending = self.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| AlterPartition {
                topic_id: topic.topic_id,
                index: partition.partition_index,
                leader_epoch: LeaderEpoch(partition.leader_epoch),
                partition_epoch: partition.partition_epoch,
                isr: partition
                    .new_isr_with_epochs
                    .iter()
                    .map(|broker| (BrokerId(broker.broker_id), broker.broker_epoch))
                    .collect(),
                skips_syncs: partition.unknown.has(Tag::SkipsSyncs),
            })
        });
        let pending: Vec<AlterPartition> = pending.collect();
        let error_response = |code: ErrorCode| AlterPartitionResponse {
            error_code: code.number(),
            ..Default::default()
        };
        // A successor may be unable to catch up from a damaged log.
        let reports_damage = pending.iter().any(|it| it.isr.is_empty());
        let alter =
            move |it: &Controller<'_>| it.replication().alter_partitions(leader, epoch, pending);
        let outcome = match reports_damage {
            true => active.control.decide_at_once(alter).await,
            false => active.control.decide(alter).await,
        };
        let results = match outcome {
            Ok(Ok(results)) => results,
            Ok(Err(_)) => return error_response(ErrorCode::StaleBrokerEpoch),
            Err(error) => return error_response(error.code()),
        };
        let mut topics: Vec<TopicData> = Vec::new();
        for ((topic_id, partition_index), result) in results {
            let data = match result {
                Ok(partition) => PartitionData {
                    partition_index,
                    leader_id: partition.leader.map_or(-1, |leader| leader.0),
                    leader_epoch: partition.leader_epoch.0,
                    isr: partition.isr.iter().map(|id| id.0).collect(),
                    partition_epoch: partition.partition_epoch,
                    ..Default::default()
                },
                Err(error) => PartitionData {
                    partition_index,
                    error_code: error.code().number(),
                    ..Default::default()
                },
            };
            match topics.last_mut() {
                Some(topic) if topic.topic_id == topic_id => topic.partitions.push(data),
                _ => topics.push(TopicData {
                    topic_id,
                    partitions: vec![data],
                    ..Default::default()
                }),
            }
        }
        AlterPartitionResponse { topics, ..Default::default() }
    }
}

impl ControllerRequest for AllocateProducerIdsRequest {
    async fn handle(self, active: &Arc<ActiveController>) -> AllocateProducerIdsResponse {
        let outcome =
            active.control.decide(|controller| controller.brokers().allocate_producer_ids()).await;
        match outcome {
            Ok(block) => AllocateProducerIdsResponse {
                producer_id_start: block.first,
                producer_id_len: i32::try_from(block.len).expect("a block is small"),
                ..Default::default()
            },
            Err(error) => AllocateProducerIdsResponse {
                error_code: error.code().number(),
                ..Default::default()
            },
        }
    }
}

impl ControllerRequest for CreateTopicsRequest {
    async fn handle(self, active: &Arc<ActiveController>) -> CreateTopicsResponse {
        super::create_topics::create(active, self).await
    }
}
