//! Implements [`Admin`] for [`client::Admin`], with Kafka requests.
//!
//! The methods make no decisions. Each one translates a request and its errors.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use client::TopicPartition;
use client::admin::schemas::escape;
use client::admin::{
    ConfigEntry, ConfigProblem, ConfigResource, ConfigSource, FeatureDescription, GroupKind,
    ShareOffset, UpgradeType, placement,
};
use crds::consumer_group::{GroupState, GroupType};

use super::{
    Admin, AdminError, AdminFuture, Change, ChangedTopics, Claim, ClusterDescription,
    GroupDescription, GroupReset, LEASE_HOLDER, NewTopic, Object, OffsetAt, Ownership, Partition,
    QuorumStatus, RejectionKind, ResetResult, RestartCheckResult, Setting, TopicDescription,
    TopicSize,
};

/// How long the operator's disruption lease lasts after its last renewal. An operator that takes
/// over continues with the same lease.
const LEASE_TTL: Duration = Duration::from_secs(180);

/// The feature whose level determines which metadata formats brokers may write.
const METADATA_VERSION: &str = "klamm.metadata.version";

async fn send_creation(
    admin: &client::Admin,
    topic: NewTopic,
    validate_only: bool,
) -> Result<(), AdminError> {
    let topic = client::admin::NewTopic {
        name: topic.name,
        partitions: topic.partitions,
        // The CRD schema allows at most 15. A value that overflows could not be satisfied either.
        replicas: topic.replicas.map(|it| i16::try_from(it).unwrap_or(i16::MAX)),
        configs: topic.config,
    };
    admin.create_topic(&topic, validate_only).await.map(drop).map_err(admin_error)
}

impl Admin for client::Admin {
    fn describe_cluster(&self) -> AdminFuture<'_, ClusterDescription> {
        Box::pin(async move {
            let description = match client::Admin::describe_cluster(self).await {
                Ok(description) => description,
                Err(error) => {
                    return Err(quorum_lost_error(self)
                        .await
                        .unwrap_or_else(|| admin_error(error)));
                }
            };
            let brokers = description.brokers.into_iter().map(|it| it.id).collect();
            Ok(ClusterDescription { cluster_id: description.cluster_id, brokers })
        })
    }

    fn quorum_status(&self) -> AdminFuture<'_, QuorumStatus> {
        Box::pin(async move {
            if let Some(error) = quorum_lost_error(self).await {
                return Err(error);
            }
            // Read the quorum first, so that a broker that is added between the two requests
            // appears as a voter.
            let quorum = self.describe_quorum().await.map_err(admin_error)?;
            let brokers = self.describe_brokers().await.map_err(admin_error)?;
            let lease = self.lease().await.map_err(admin_error)?;
            Ok(QuorumStatus { brokers, voters: quorum.voters.into_keys().collect(), lease })
        })
    }

    fn acquire_lease(&self, broker: i32) -> AdminFuture<'_, ()> {
        Box::pin(async move {
            let result = self.acquire_lease(broker, LEASE_HOLDER, LEASE_TTL).await;
            result.map(drop).map_err(|error| {
                if has_error_code(&error, "POLICY_VIOLATION") {
                    AdminError::rejected(RejectionKind::DisruptionDenied, error.to_string())
                } else {
                    admin_error(error)
                }
            })
        })
    }

    fn release_lease(&self, broker: i32) -> AdminFuture<'_, ()> {
        Box::pin(async move {
            let is_held = |it: &client::admin::LeaseDescription| {
                it.broker == broker && it.holder == LEASE_HOLDER
            };
            if !self.lease().await.map_err(admin_error)?.is_some_and(|it| is_held(&it)) {
                return Ok(());
            }
            self.release_lease(broker, LEASE_HOLDER).await.map_err(admin_error)
        })
    }

    fn restart_check(&self, broker: i32) -> AdminFuture<'_, RestartCheckResult> {
        Box::pin(
            async move { client::Admin::restart_check(self, &[broker]).await.map_err(admin_error) },
        )
    }

    fn drain(
        &self,
        leaving: BTreeSet<i32>,
        new_voters: BTreeSet<i32>,
    ) -> AdminFuture<'_, Option<String>> {
        Box::pin(async move {
            let progress =
                super::scale_down::add_replacement_voters(self, &leaving, &new_voters).await;
            let progress = progress.map_err(admin_error)?;
            if progress.is_some() {
                return Ok(progress);
            }
            super::scale_down::drain(self, &leaving).await.map_err(admin_error)
        })
    }

    fn add_voters(&self, brokers: BTreeSet<i32>) -> AdminFuture<'_, ()> {
        Box::pin(
            async move { super::voters::add_voters(self, &brokers).await.map_err(admin_error) },
        )
    }

    fn cancel_drain(&self, broker: i32) -> AdminFuture<'_, ()> {
        Box::pin(async move {
            self.drain_broker(broker, client::admin::DrainMode::None).await.map_err(admin_error)
        })
    }

    fn unregister(&self, broker: i32, epoch: i64) -> AdminFuture<'_, ()> {
        Box::pin(async move {
            match self.unregister_broker(broker, Some(epoch)).await {
                Err(error) if has_error_code(&error, "BROKER_ID_NOT_REGISTERED") => Ok(()),
                other => other.map_err(admin_error),
            }
        })
    }

    fn most_replicated_topic(&self) -> AdminFuture<'_, Option<(String, i32)>> {
        Box::pin(async move {
            // A replica that is being reassigned appears twice. Reassignments can start and finish
            // concurrently, so list them both before and after reading the metadata.
            let mut reassignments = self.list_reassignments().await.map_err(admin_error)?;
            let metadata = self.topics(None).await.map_err(admin_error)?;
            reassignments.extend(self.list_reassignments().await.map_err(admin_error)?);
            let user_topics = metadata
                .topics
                .into_iter()
                .filter(|(name, _)| !crds::topic::INTERNAL_TOPICS.contains(&name.as_str()));
            let factors = user_topics.map(|(name, topic)| {
                let counts = topic.partitions.iter().map(|(index, partition)| {
                    let reassignment = reassignments.get(&TopicPartition::new(&*name, *index));
                    reassignment.map_or(partition.replicas.len(), |it| {
                        it.replicas.len() - it.removing.len()
                    })
                });
                let max_replicas = counts.max();
                (saturating_i32(max_replicas.unwrap_or(0)), name)
            });
            Ok(factors.max().map(|(replicas, name)| (name, replicas)))
        })
    }

    fn bucket_report(&self) -> AdminFuture<'_, client::admin::BucketReport> {
        Box::pin(async move { client::Admin::bucket_report(self).await.map_err(admin_error) })
    }

    fn bucket_health(&self) -> AdminFuture<'_, Result<String, String>> {
        Box::pin(async move {
            Ok(match self.bucket_error().await.map_err(admin_error)? {
                Some(error) => Err(error),
                None => {
                    Ok(self.bucket_cache_error().await.map_err(admin_error)?.unwrap_or_default())
                }
            })
        })
    }

    fn imbalance(&self) -> AdminFuture<'_, usize> {
        Box::pin(async move {
            let plan = self.balance_plan().await.map_err(admin_error)?;
            Ok(if plan.is_running { 0 } else { plan.remaining() })
        })
    }

    fn balance(&self) -> AdminFuture<'_, ()> {
        Box::pin(
            async move { client::Admin::balance(self, true).await.map(drop).map_err(admin_error) },
        )
    }

    fn pending_feature_level(&self) -> AdminFuture<'_, Option<i16>> {
        Box::pin(async move {
            let features = self.features().await.map_err(admin_error)?;
            // An upgrade is identified by its metadata level, even if only another feature is behind.
            let is_pending =
                features.values().any(|feature| pending_feature_level(feature).is_some());
            let metadata = features.get(METADATA_VERSION).filter(|_| is_pending);
            Ok(metadata.map(|it| pending_feature_level(it).unwrap_or(it.finalized)))
        })
    }

    fn finalize(&self, level: i16) -> AdminFuture<'_, ()> {
        Box::pin(async move {
            for (name, feature) in self.features().await.map_err(admin_error)? {
                let target = if name == METADATA_VERSION {
                    Some(level)
                } else {
                    pending_feature_level(&feature)
                };
                if let Some(target) = target {
                    self.update_feature(&name, target, UpgradeType::Upgrade, false)
                        .await
                        .map_err(admin_error)?;
                }
            }
            Ok(())
        })
    }

    fn dynamic_config(&self) -> AdminFuture<'_, BTreeMap<String, String>> {
        Box::pin(async move {
            let response = self.describe_configs(&ConfigResource::Broker(None), false).await;
            let is_dynamic =
                |(_, it): &(String, ConfigEntry)| it.source == ConfigSource::AllBrokers;
            let response = response.map_err(admin_error)?.into_iter().filter(is_dynamic);
            Ok(response.map(|(key, it)| (key, it.value.unwrap_or_default())).collect())
        })
    }

    fn alter_dynamic_config(
        &self,
        changes: BTreeMap<String, Option<String>>,
    ) -> AdminFuture<'_, ()> {
        Box::pin(async move {
            let resource = ConfigResource::Broker(None);
            self.alter_configs(&resource, &changes, false).await.map_err(admin_error)
        })
    }

    fn set_storage_limit(&self, broker: i32, bytes: i64) -> AdminFuture<'_, ()> {
        Box::pin(async move {
            let resource = ConfigResource::Broker(Some(broker));
            let change = ("klamm.storage.limit.bytes".to_owned(), Some(bytes.to_string()));
            self.alter_configs(&resource, &[change].into(), false).await.map_err(admin_error)
        })
    }

    fn validate_broker_config(&self, settings: BTreeMap<String, String>) -> AdminFuture<'_, ()> {
        Box::pin(async move {
            let settings: Vec<(String, String)> = settings.into_iter().collect();
            let problems = self.validate_config(false, &settings).await.map_err(admin_error)?;
            let format_problem = |it: &ConfigProblem| match &it.hint {
                Some(hint) => format!("{}; hint: {hint}", it.message),
                None => it.message.clone(),
            };
            match problems.first() {
                None => Ok(()),
                Some(problem) => {
                    Err(AdminError::rejected(RejectionKind::InvalidConfig, format_problem(problem)))
                }
            }
        })
    }

    fn changed_topics(&self, since: i64) -> AdminFuture<'_, ChangedTopics> {
        Box::pin(
            async move { client::Admin::changed_topics(self, since).await.map_err(admin_error) },
        )
    }

    fn describe_topics(
        &self,
        names: BTreeSet<String>,
    ) -> AdminFuture<'_, BTreeMap<String, TopicDescription>> {
        Box::pin(async move {
            let names: Vec<String> = names.into_iter().collect();
            let response = self.topics(Some(&names)).await.map_err(admin_error)?;
            let describe = |topic: client::TopicMetadata| {
                let counts =
                    || topic.partitions.values().map(|it| saturating_i32(it.replicas.len()));
                TopicDescription {
                    id: topic.id.to_string(),
                    partitions: saturating_i32(topic.partitions.len()),
                    replicas: counts().min().unwrap_or(0),
                    max_replicas: counts().max().unwrap_or(0),
                }
            };
            Ok(response.topics.into_iter().map(|(name, topic)| (name, describe(topic))).collect())
        })
    }

    fn topic_sizes<'a>(
        &'a self,
        filter: &'a dyn Fn(&str) -> bool,
    ) -> AdminFuture<'a, BTreeMap<String, TopicSize>> {
        Box::pin(async move {
            let mut topics = self.topics(None).await.map_err(admin_error)?.topics;
            topics.retain(|name, _| filter(name));
            let names: Vec<String> = topics.keys().cloned().collect();
            let configs = self.describe_topic_configs(&names).await.map_err(admin_error)?;
            // A topic without settings is unknown to the broker that responded, and counts as not created yet.
            let sizes = topics.into_iter().filter_map(|(name, topic)| {
                let bytes = configs.get(&name)?.get("retention.bytes");
                let bytes = bytes.and_then(|it| it.value.as_ref()?.parse().ok());
                let retention_bytes = bytes.filter(|bytes| *bytes >= 0);
                Some((
                    name,
                    TopicSize {
                        partitions: saturating_i32(topic.partitions.len()),
                        retention_bytes,
                    },
                ))
            });
            Ok(sizes.collect())
        })
    }

    fn topic_config(&self, topic: String) -> AdminFuture<'_, BTreeMap<String, Setting>> {
        Box::pin(async move {
            let resource = ConfigResource::Topic(topic);
            let response = self.describe_configs(&resource, false).await.map_err(admin_error)?;
            let setting = |entry: ConfigEntry| Setting {
                is_override: entry.source == ConfigSource::Topic,
                is_mirrored: entry.is_mirrored,
                value: entry.value.unwrap_or_default(),
            };
            Ok(response.into_iter().map(|(key, entry)| (key, setting(entry))).collect())
        })
    }

    fn create_topic(&self, topic: NewTopic) -> AdminFuture<'_, ()> {
        Box::pin(send_creation(self, topic, false))
    }

    fn validate_topic(&self, topic: NewTopic) -> AdminFuture<'_, ()> {
        Box::pin(send_creation(self, topic, true))
    }

    fn create_partitions(&self, topic: String, total: i32) -> AdminFuture<'_, ()> {
        Box::pin(async move {
            client::Admin::create_partitions(self, &topic, total, false).await.map_err(admin_error)
        })
    }

    fn reassigning_partitions(&self, topic: String) -> AdminFuture<'_, i32> {
        Box::pin(async move {
            let reassignments = self.list_reassignments().await.map_err(admin_error)?;
            Ok(saturating_i32(reassignments.keys().filter(|it| it.topic == topic).count()))
        })
    }

    fn set_replicas(&self, topic: String, to: i32) -> AdminFuture<'_, ()> {
        Box::pin(async move {
            let names = [topic.clone()];
            let mut response = self.topics(Some(&names)).await.map_err(admin_error)?;
            let Some(metadata) = response.topics.remove(&topic) else {
                let message = format!("topic {topic} does not exist");
                return Err(AdminError::rejected(RejectionKind::UnknownTopic, message));
            };
            let brokers = self.describe_brokers().await.map_err(admin_error)?;
            let brokers =
                super::scale_down::without_controllers(self, brokers).await.map_err(admin_error)?;
            let reassignments = self.list_reassignments().await.map_err(admin_error)?;
            let to = usize::try_from(to).unwrap_or(0);
            let assignments =
                placement::plan_replication_factor(&topic, &metadata, &reassignments, &brokers, to);
            let assignments = assignments.map_err(|error| {
                AdminError::rejected(RejectionKind::InvalidReplicas, error.to_string())
            })?;
            if assignments.is_empty() {
                return Ok(());
            }
            let reassignments =
                assignments.into_iter().map(|(partition, to)| (partition, Some(to))).collect();
            let results = self.alter_reassignments(&reassignments).await.map_err(admin_error)?;
            results.into_values().try_for_each(|result| result.map_err(admin_error))
        })
    }

    fn alter_topic_config(
        &self,
        topic: String,
        changes: BTreeMap<String, Option<String>>,
    ) -> AdminFuture<'_, ()> {
        Box::pin(async move {
            let resource = ConfigResource::Topic(topic);
            self.alter_configs(&resource, &changes, false).await.map_err(admin_error)
        })
    }

    fn delete_topic(&self, topic_id: String) -> AdminFuture<'_, ()> {
        Box::pin(async move {
            let Ok(id) = topic_id.parse() else {
                let message = format!("{topic_id:?} is not a topic id");
                return Err(AdminError::rejected(RejectionKind::UnknownTopic, message));
            };
            ignore_error(
                self.delete_topic_by_id(id).await.map_err(admin_error),
                RejectionKind::UnknownTopic,
            )
        })
    }

    fn owners(&self) -> AdminFuture<'_, Option<BTreeMap<Object, Ownership>>> {
        Box::pin(async move { self.latest_owners().await.map_err(admin_error) })
    }

    fn alter_owners(&self, claims: Vec<Claim>) -> AdminFuture<'_, Vec<Option<String>>> {
        Box::pin(async move { self.alter_owners(&claims).await.map_err(admin_error) })
    }

    fn refusal(&self, object: Object, change: Change) -> AdminFuture<'_, Option<String>> {
        Box::pin(async move { self.latest_refusal(&object, change).await.map_err(admin_error) })
    }

    fn has_subject(&self, subject: String) -> AdminFuture<'_, bool> {
        const SUBJECT_NOT_FOUND: i64 = 40401;
        Box::pin(async move {
            let target = format!("/subjects/{}/versions?deleted=true", escape(&subject));
            match self.registry("GET", &target, &serde_json::Value::Null).await {
                Ok(_) => Ok(true),
                Err(error) if error.code() == Some(SUBJECT_NOT_FOUND) => Ok(false),
                Err(error) => Err(AdminError::Unreachable(error.to_string())),
            }
        })
    }

    fn kept_topics(&self) -> AdminFuture<'_, Vec<(String, TopicSize)>> {
        Box::pin(async move {
            let topics = self.deleted_topics().await.map_err(admin_error)?.topics;
            let sizes = topics.iter().map(|it| {
                let retention_bytes = (it.retention_bytes >= 0).then_some(it.retention_bytes);
                (it.name.to_string(), TopicSize { partitions: it.partitions, retention_bytes })
            });
            Ok(sizes.collect())
        })
    }

    fn was_undeleted(&self, topic_id: String) -> AdminFuture<'_, bool> {
        Box::pin(async move {
            let Ok(id) = topic_id.parse() else { return Ok(false) };
            self.was_undeleted(id).await.map_err(admin_error)
        })
    }

    fn describe_group(&self, group: String) -> AdminFuture<'_, Option<GroupDescription>> {
        Box::pin(async move {
            let response =
                client::Admin::describe_group(self, &group).await.map_err(admin_error)?;
            Ok(response.map(|response| GroupDescription {
                kind: match response.kind {
                    GroupKind::Classic => GroupType::Classic,
                    GroupKind::Consumer => GroupType::Consumer,
                    GroupKind::Share => GroupType::Share,
                    GroupKind::Streams => GroupType::Streams,
                },
                state: group_state(&response.state),
                members: saturating_i32(response.members.len()),
                protocol_type: response.protocol_type,
                coordinator: Some(response.coordinator),
            }))
        })
    }

    fn committed_offsets(&self, group: String) -> AdminFuture<'_, BTreeMap<Partition, i64>> {
        Box::pin(async move {
            let response = self.fetch_offsets(&group).await.map_err(admin_error)?;
            Ok(response
                .into_iter()
                .map(|(tp, it)| (from_client_partition(tp), it.offset))
                .collect())
        })
    }

    fn share_group_offsets(
        &self,
        group: String,
    ) -> AdminFuture<'_, BTreeMap<Partition, ShareOffset>> {
        Box::pin(async move {
            let response = self.share_jobs(&group).await.map_err(admin_error)?;
            Ok(response.into_iter().map(|(tp, it)| (from_client_partition(tp), it)).collect())
        })
    }

    fn create_share_group(
        &self,
        group: String,
        starts: BTreeMap<Partition, i64>,
    ) -> AdminFuture<'_, ()> {
        Box::pin(async move {
            let starts = starts.into_iter().map(|(it, start)| (to_client_partition(it), start));
            let created = self.initialize_share_offsets(&group, &starts.collect()).await;
            ignore_error(created.map_err(admin_error), RejectionKind::GroupNotEmpty)
        })
    }

    fn group_config(&self, group: String) -> AdminFuture<'_, BTreeMap<String, String>> {
        Box::pin(async move { self.group_overrides(&group).await.map_err(admin_error) })
    }

    fn alter_group_config(
        &self,
        group: String,
        changes: BTreeMap<String, Option<String>>,
    ) -> AdminFuture<'_, ()> {
        Box::pin(async move {
            self.alter_configs(&ConfigResource::Group(group), &changes, false)
                .await
                .map_err(admin_error)
        })
    }

    fn offsets(
        &self,
        at: OffsetAt,
        partitions: BTreeSet<Partition>,
    ) -> AdminFuture<'_, BTreeMap<Partition, i64>> {
        Box::pin(async move {
            let isolation = if at == OffsetAt::LastStable {
                client::Isolation::Committed
            } else {
                client::Isolation::Uncommitted
            };
            let at = match at {
                OffsetAt::Start => client::admin::OffsetSpec::Earliest,
                OffsetAt::End | OffsetAt::LastStable => client::admin::OffsetSpec::Latest,
                OffsetAt::Time(ms) => client::admin::OffsetSpec::Time(ms),
            };
            let partitions = partitions.into_iter().map(to_client_partition).collect();
            let response =
                self.offsets_or_end(at, &partitions, isolation).await.map_err(admin_error)?;
            Ok(response
                .into_iter()
                .map(|(at, offset)| (from_client_partition(at), offset))
                .collect())
        })
    }

    fn timestamps(
        &self,
        partitions: BTreeMap<Partition, i64>,
    ) -> AdminFuture<'_, BTreeMap<Partition, i64>> {
        Box::pin(async move {
            let partitions = partitions
                .into_iter()
                .map(|(tp, offset)| (to_client_partition(tp), offset))
                .collect();
            let response = self.list_timestamps(&partitions).await.map_err(admin_error)?;
            Ok(response
                .into_iter()
                .map(|(tp, timestamp)| (from_client_partition(tp), timestamp))
                .collect())
        })
    }

    fn marker_only_partitions(
        &self,
        unread: BTreeMap<Partition, Range<i64>>,
    ) -> AdminFuture<'_, BTreeSet<Partition>> {
        Box::pin(async move {
            let unread = unread.into_iter().map(|(tp, range)| (to_client_partition(tp), range));
            let response =
                client::Admin::partitions_with_only_markers(self, unread.collect()).await;
            Ok(response.into_iter().map(from_client_partition).collect())
        })
    }

    fn reset_group_offsets(&self, reset: GroupReset) -> AdminFuture<'_, ResetResult> {
        Box::pin(async move {
            let reset = client::admin::GroupReset {
                group: reset.group,
                token: reset.token,
                fence: reset.fence,
                offsets: reset
                    .offsets
                    .into_iter()
                    .map(|(tp, to)| (to_client_partition(tp), to))
                    .collect(),
            };
            client::Admin::reset_group_offsets(self, &reset)
                .await
                .map(reset_result)
                .map_err(admin_error)
        })
    }

    fn find_group_reset(
        &self,
        group: String,
        token: String,
    ) -> AdminFuture<'_, Option<ResetResult>> {
        Box::pin(async move {
            let response = client::Admin::find_group_reset(self, &group, &token).await;
            response.map(|it| it.map(reset_result)).map_err(admin_error)
        })
    }

    fn delete_group(&self, group: String) -> AdminFuture<'_, ()> {
        Box::pin(async move {
            let deleted = client::Admin::delete_group(self, &group).await.map_err(admin_error);
            ignore_error(deleted, RejectionKind::GroupNotFound)
        })
    }
}

/// Returns the brokers' newest supported level, if it is the same for all of them and not
/// finalized.
fn pending_feature_level(feature: &FeatureDescription) -> Option<i16> {
    let newest = feature.max_common_level()?;
    let is_same = feature.brokers.values().all(|it| it.is_some_and(|(_, max)| max == newest));
    (is_same && newest > feature.finalized).then_some(newest)
}

/// Returns a `QuorumLost` error if a running broker reports one. A broker in that state responds
/// only to this request.
async fn quorum_lost_error(admin: &client::Admin) -> Option<AdminError> {
    let error = admin.describe_brokers().await.err()?;
    has_error_code(&error, "BROKER_NOT_AVAILABLE")
        .then(|| AdminError::rejected(RejectionKind::QuorumLost, error.to_string()))
}

/// Whether the brokers responded with this Kafka error code.
fn has_error_code(error: &client::Error, code: &str) -> bool {
    error.code().is_some_and(|it| it.name() == code)
}

fn from_client_partition(tp: TopicPartition) -> Partition {
    Partition { topic: tp.topic, index: tp.partition }
}

fn to_client_partition(tp: Partition) -> TopicPartition {
    TopicPartition { topic: tp.topic, partition: tp.index }
}

fn reset_result(result: client::admin::ResetOutcome) -> ResetResult {
    ResetResult {
        is_duplicate: result.already_done,
        is_overwritten: !result.overwritten.is_empty(),
        previous: result
            .previous
            .into_iter()
            .map(|(tp, from)| (from_client_partition(tp), from))
            .collect(),
    }
}

fn saturating_i32(partitions: usize) -> i32 {
    i32::try_from(partitions).unwrap_or(i32::MAX)
}

fn ignore_error(result: Result<(), AdminError>, kind: RejectionKind) -> Result<(), AdminError> {
    match result {
        Err(error) if error.is(kind) => Ok(()),
        other => other,
    }
}

/// Parses a group state. An unknown state comes from a newer protocol, and is treated as one with
/// members.
fn group_state(name: &str) -> GroupState {
    match name {
        "Empty" => GroupState::Empty,
        "PreparingRebalance" => GroupState::PreparingRebalance,
        "CompletingRebalance" => GroupState::CompletingRebalance,
        "Assigning" => GroupState::Assigning,
        "Reconciling" => GroupState::Reconciling,
        "NotReady" => GroupState::NotReady,
        "Dead" => GroupState::Dead,
        _ => GroupState::Stable,
    }
}

/// Converts a client error to an [`AdminError`].
#[expect(clippy::needless_pass_by_value, reason = "the signature must fit map_err")]
fn admin_error(error: client::Error) -> AdminError {
    let Some(code) = error.code() else { return AdminError::Unreachable(error.to_string()) };
    let kind = match code.name() {
        "TOPIC_ALREADY_EXISTS" => RejectionKind::TopicExists,
        "UNKNOWN_TOPIC_OR_PARTITION" | "UNKNOWN_TOPIC_ID" => RejectionKind::UnknownTopic,
        "INVALID_TOPIC_EXCEPTION" => RejectionKind::InvalidTopic,
        "INVALID_PARTITIONS" => RejectionKind::InvalidPartitions,
        "INVALID_REPLICATION_FACTOR" => RejectionKind::InvalidReplicas,
        "INVALID_CONFIG" => RejectionKind::InvalidConfig,
        "NON_EMPTY_GROUP" => RejectionKind::GroupNotEmpty,
        "GROUP_ID_NOT_FOUND" => RejectionKind::GroupNotFound,
        name if name.ends_with("_AUTHORIZATION_FAILED") => RejectionKind::Forbidden,
        _ if code.is_retriable() => return AdminError::Unreachable(error.to_string()),
        _ => RejectionKind::Other(code.number()),
    };
    AdminError::rejected(kind, error.to_string())
}
