//! Commits a manifest pointer through the active controller. A manifest lists a partition's remote
//! segments, and the pointer in the cluster metadata names the current manifest. Uploaded objects
//! take effect only after this commit.

use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_cluster::controller_client::ControllerChannel;
use broker_replicas::replica_manager::ReplicaManager;
use engine::tier::ManifestPointer;
use error_report::ErrorReport;
use wire::{CommitTierRequest, ErrorCode, Uuid};

/// The timeout of one request to the controller.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to retry for a definite response. Longer than a controller election.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(20);
/// The delay between attempts.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// The reason why a pointer commit failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ManifestCommitError {
    /// The controller rejected the commit, for example because the leader or the pointer has
    /// changed.
    #[error("the controller rejected the manifest commit: {}", reason.clone().with_detail(code.name()))]
    Rejected { code: ErrorCode, reason: ErrorReport },
    /// The commit may still take effect. The metadata is authoritative.
    #[error("no response from the controller; the manifest may or may not be committed")]
    OutcomeUnknown,
}

/// Commits the pointer, and waits until this broker's partitions have applied it.
pub(super) async fn commit(
    replicas: &ReplicaManager,
    channel: &ControllerChannel,
    id: PartitionId,
    tier: &ManifestPointer,
) -> Result<(), ManifestCommitError> {
    let clock = &replicas.node.world.clock;
    let deadline = clock.tick() + COMMIT_TIMEOUT;
    loop {
        match channel.send(request(replicas, id, tier), REQUEST_TIMEOUT).await {
            Ok(response) => match ErrorCode::from_number(response.error_code) {
                Some(ErrorCode::None) => break,
                // A new controller is being elected, or already was.
                Some(ErrorCode::NotController | ErrorCode::KafkaStorageError) => {}
                code => {
                    let code = code.unwrap_or(ErrorCode::UnknownServerError);
                    let reason =
                        ErrorReport::from_wire(&response.error_message.unwrap_or_default());
                    return Err(ManifestCommitError::Rejected { code, reason });
                }
            },
            Err(error) => tracing::debug!(%error, "manifest commit failed; retrying"),
        }
        if clock.tick() >= deadline {
            return Err(ManifestCommitError::OutcomeUnknown);
        }
        clock.sleep(RETRY_BACKOFF).await;
    }
    let mut states = replicas.node.states();
    let applied = async {
        loop {
            let version = {
                let state = states.borrow_and_update();
                let topic = state.image.topic_by_id(id.topic);
                let applied = topic.map(|topic| topic.manifest_pointers.get(&id.index));
                let is_committed =
                    applied.is_none_or(|it| it.is_some_and(|it| it.generation >= tier.generation));
                is_committed.then_some(state.version)
            };
            if let Some(version) = version {
                return replicas.node.applied.wait_for(version).await;
            }
            if states.changed().await.is_err() {
                return;
            }
        }
    };
    clock.timeout_at(deadline, applied).await;
    Ok(())
}

fn request(
    replicas: &ReplicaManager,
    id: PartitionId,
    tier: &ManifestPointer,
) -> CommitTierRequest {
    CommitTierRequest {
        broker_id: replicas.node.id.0,
        broker_epoch: replicas.membership.epoch(),
        topic_id: id.topic,
        partition_index: id.index,
        leader_epoch: tier.epoch.0,
        generation: tier.generation,
        start_offset: tier.start,
        end_offset: tier.end,
        cleaned_offset: tier.cleaned_offset,
        manifest_id: Uuid(tier.manifest.0.to_be_bytes()),
        manifest_crc: i64::from(tier.crc),
        ..Default::default()
    }
}
