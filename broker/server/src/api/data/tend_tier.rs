//! Handles TendTier (API key 10014): runs remote storage maintenance on demand, namely verification
//! and the cleanup of orphans and deleted topics. Also reports this broker's latest object storage
//! and disk cache errors, and whether a restore would work.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::errors::KafkaCode;
use broker_base::ids::PartitionId;
use broker_cluster::controller_client::ControllerChannel;
use broker_replicas::partition::PartitionRef;
use broker_replicas::replica_manager::ReclaimAction;
use broker_tier::{RemoteReadError, RestoreReport, VerifyResult};
use engine::tier::ManifestPointer;
use wire::private::tier::{LastError, Removed, TierOperation, TierStatus, VerifiedSegment};
use wire::{ErrorCode, Str, TendTierRequest, TendTierResponse};

use super::super::context::RequestContext;
use super::super::error_number;
use crate::shard::Shard;

const FORWARD_TIMEOUT: Duration = Duration::from_secs(600);

/// The reason why an operation failed.
struct OperationError {
    code: ErrorCode,
    message: String,
}

impl From<ErrorCode> for OperationError {
    fn from(code: ErrorCode) -> Self {
        Self { code, message: code.text().to_owned() }
    }
}

impl From<RemoteReadError> for OperationError {
    fn from(error: RemoteReadError) -> Self {
        Self { code: error.code(), message: error.to_string() }
    }
}

pub(crate) async fn handle(ctx: RequestContext, request: TendTierRequest) -> TendTierResponse {
    let result = match TierOperation::of(&request) {
        Ok(operation) if operation.is_for_controller() && !ctx.node().leadership().is_active => {
            forward(&ctx, request).await
        }
        Ok(operation) => run(&ctx, operation).await,
        Err(unknown) => {
            Err(OperationError { code: ErrorCode::InvalidRequest, message: unknown.to_string() })
        }
    };
    result.unwrap_or_else(|OperationError { code, message }| TendTierResponse {
        error_code: error_number(code),
        error_message: Some(Str::from(message)),
        ..Default::default()
    })
}

async fn run(
    ctx: &RequestContext,
    operation: TierOperation,
) -> Result<TendTierResponse, OperationError> {
    let done = TendTierResponse::default;
    Ok(match operation {
        TierOperation::CleanOrphans(_) | TierOperation::CleanPurgedTopics
            if ctx.state().image.only_reads_bucket() =>
        {
            let message = "this cluster only reads the bucket, and deletes nothing from it";
            return Err(OperationError {
                code: ErrorCode::PolicyViolation,
                message: message.into(),
            });
        }
        TierOperation::Verify(partition, from) => {
            verify(ctx, partition.into(), from).await?.map_or_else(done, Into::into)
        }
        TierOperation::CleanOrphans(partition) => {
            clean_orphans(ctx, partition.into()).await?.into()
        }
        TierOperation::CleanPurgedTopics => clean_purged_topics(ctx).await?.into(),
        TierOperation::BucketError => LastError(ctx.tiers().last_error()).into(),
        TierOperation::CacheError => LastError(ctx.tiers().reader.disk_cache_error()).into(),
        TierOperation::BrokerStatus => broker_status(ctx).await.into(),
        TierOperation::RestoreStatus => {
            restore_status(ctx.tiers().backup.restore_report(ctx.node())).into()
        }
        TierOperation::CheckRestore => check_restore(ctx).await?.into(),
        TierOperation::UploadNow(partition, end) | TierOperation::UploadFirst(partition, end) => {
            let delays_writes = matches!(operation, TierOperation::UploadFirst(..));
            upload_now(ctx, partition.into(), end, delays_writes).await?;
            done()
        }
        TierOperation::ProbeCopies(partition) => {
            probe_copies(ctx, partition.into()).await?;
            done()
        }
        TierOperation::DefaultRetention => broker_tier::default_retention(&ctx.state()).into(),
    })
}

/// Passes a request on to the active controller, which clients cannot reach if it is not a broker.
async fn forward(
    ctx: &RequestContext,
    request: TendTierRequest,
) -> Result<TendTierResponse, OperationError> {
    if request.is_forwarded {
        return Err(ErrorCode::NotController.into());
    }
    // The operation may take minutes, so it gets a connection of its own.
    let channel = ControllerChannel::new(ctx.controller());
    let response =
        channel.forward(&TendTierRequest { is_forwarded: true, ..request }, FORWARD_TIMEOUT).await;
    response.map_err(|error| OperationError {
        code: ErrorCode::NotController,
        message: error.to_string(),
    })
}

fn restore_status(report: Option<RestoreReport>) -> TierStatus {
    report.map(|it| TierStatus::new(it.problems, it.metadata_ms)).unwrap_or_default()
}

async fn check_restore(ctx: &RequestContext) -> Result<TierStatus, OperationError> {
    let report = ctx.tiers().backup.check_restore(Arc::clone(ctx.controller())).await;
    // A check that was not run must not look like a cluster with nothing to restore.
    if !ctx.node().leadership().is_active {
        return Err(ErrorCode::NotController.into());
    }
    Ok(restore_status(report))
}

async fn broker_status(ctx: &RequestContext) -> TierStatus {
    if !ctx.tiers().is_enabled() {
        return TierStatus::default();
    }
    let router = &ctx.replicas().router;
    let mut until_ms = Some(i64::MAX);
    for index in 0..router.len() {
        let of_shard = router.shard(index).call(|replicas| {
            let now = replicas.now();
            let partitions = replicas.open_partitions().into_iter();
            partitions
                .filter_map(|it| it.borrow().uploads().uploaded_until_ms())
                .fold(now.wall_ms, i64::min)
        });
        // A shard that has stopped makes the time unknown.
        until_ms = until_ms.min(of_shard.await);
    }
    let damage = ctx.tiers().damage.summary();
    TierStatus { damage, ..TierStatus::new(ctx.tiers().requests.object_errors(), until_ms) }
}

async fn verify(
    ctx: &RequestContext,
    id: PartitionId,
    from: i64,
) -> Result<Option<VerifiedSegment>, OperationError> {
    let Some(pointer) = manifest_pointer(ctx, id).await? else {
        return Ok(None);
    };
    let Some(verified) = ctx.tiers().auditor.verify(id, pointer, from).await? else {
        return Ok(None);
    };
    let VerifyResult { end, bytes, damage } = verified;
    Ok(Some(VerifiedSegment {
        next_offset: end,
        bytes: i64::try_from(bytes).unwrap_or(i64::MAX),
        corruption: damage,
    }))
}

/// Starts to upload records, for a follower that is short of disk space.
async fn upload_now(
    ctx: &RequestContext,
    id: PartitionId,
    end: i64,
    delays_writes: bool,
) -> Result<(), OperationError> {
    let upload = move |shard: &Rc<Shard>, _: &PartitionRef| {
        shard.replicas.reclaim(id, ReclaimAction::Upload(end));
        if delays_writes {
            shard.replicas.reclaim(id, ReclaimAction::DelayWrites);
        }
    };
    on_leader(ctx, id, upload).await
}

async fn probe_copies(ctx: &RequestContext, id: PartitionId) -> Result<(), OperationError> {
    on_leader(ctx, id, move |shard, _| shard.remote_log.tiers.damage.suspect_partition(id)).await
}

async fn clean_orphans(ctx: &RequestContext, id: PartitionId) -> Result<Removed, OperationError> {
    let request_cleanup = |shard: &Rc<Shard>, partition: &PartitionRef| {
        let is_tiered = partition.borrow().settings().is_tiered();
        is_tiered.then(|| broker_tier::request_orphan_cleanup(&shard.remote_log, partition))
    };
    let Some(reply_rx) = on_leader(ctx, id, request_cleanup).await? else {
        return Ok(removed(0));
    };
    match reply_rx.await {
        Ok(Ok(count)) => Ok(removed(count)),
        Ok(Err(message)) => Err(OperationError { code: ErrorCode::KafkaStorageError, message }),
        // Leadership has moved to another broker.
        Err(_) => Err(ErrorCode::NotLeaderOrFollower.into()),
    }
}

async fn clean_purged_topics(ctx: &RequestContext) -> Result<Removed, OperationError> {
    let count = ctx
        .tiers()
        .collector
        .collect_now(ctx.controller())
        .await
        .map_err(RemoteReadError::Bucket)?;
    Ok(removed(count))
}

fn removed(count: usize) -> Removed {
    Removed(i32::try_from(count).unwrap_or(i32::MAX))
}

/// Returns the pointer to the manifest (the list of remote segments) of a partition that this
/// broker leads.
async fn manifest_pointer(
    ctx: &RequestContext,
    id: PartitionId,
) -> Result<Option<ManifestPointer>, OperationError> {
    on_leader(ctx, id, |_, partition| partition.borrow().settings().tier).await
}

/// Runs `work` on the partition's shard, if this broker is its leader.
async fn on_leader<T: Send + 'static>(
    ctx: &RequestContext,
    id: PartitionId,
    work: impl FnOnce(&Rc<Shard>, &PartitionRef) -> T + Send + 'static,
) -> Result<T, OperationError> {
    let run = move |shard: &Rc<Shard>| {
        let partition = shard.replicas.partition(id).map_err(|error| error.code())?;
        let may_lead = shard.replicas.membership.lease.is_valid(shard.replicas.now());
        let is_leader = may_lead && partition.borrow().is_leader();
        if is_leader { Ok(work(shard, &partition)) } else { Err(ErrorCode::NotLeaderOrFollower) }
    };
    let result = ctx.shard().on_owner(id, run).await;
    Ok(result.unwrap_or(Err(ErrorCode::NotLeaderOrFollower))?)
}
