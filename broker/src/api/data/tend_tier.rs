//! Handles TendTier (API key 10014): runs remote storage maintenance on demand, namely verification
//! and the cleanup of orphans and deleted topics. Also reports this broker's latest object storage
//! and disk cache errors, and whether a restore would work.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::tier::ManifestPointer;
use wire::{ErrorCode, Str, TendTierRequest, TendTierResponse};

use super::super::context::RequestContext;
use super::super::error_number;
use crate::controller_client::ControllerChannel;
use crate::errors::KafkaCode;
use crate::ids::PartitionId;
use crate::partition::PartitionRef;
use crate::replica_manager::ReclaimAction;
use crate::shard::Shard;
use crate::tier::{self, RemoteReadError, RestoreReport, VerifyResult};

const VERIFY: i8 = 0;
const CLEAN_ORPHANS: i8 = 1;
const CLEAN_DELETED_TOPICS: i8 = 2;
const LAST_ERROR: i8 = 3;
const CACHE_ERROR: i8 = 4;
const BROKER_STATUS: i8 = 5;
const RESTORE_STATUS: i8 = 6;
const CHECK_RESTORE: i8 = 7;
/// The maximum number of problems that a response lists.
const PROBLEMS_MAX: usize = 20;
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
    let id = PartitionId { topic: request.topic_id, index: request.partition_index };
    let result = match request.operation {
        CLEAN_DELETED_TOPICS | RESTORE_STATUS | CHECK_RESTORE
            if !ctx.node().leadership().is_active =>
        {
            forward(&ctx, request).await
        }
        VERIFY => verify(&ctx, id, request.from_offset).await,
        CLEAN_ORPHANS => clean_orphans(&ctx, id).await,
        CLEAN_DELETED_TOPICS => clean_deleted_topics(&ctx).await,
        LAST_ERROR => Ok(status_response(ctx.tiers().last_error())),
        CACHE_ERROR => Ok(status_response(ctx.tiers().disk_cache_error())),
        tier::UPLOAD_NOW | tier::UPLOAD_FIRST => upload_now(&ctx, id, request).await,
        tier::PROBE_COPIES => probe_copies(&ctx, id).await,
        tier::DEFAULT_RETENTION => {
            Ok(status_response(Some(tier::DefaultRetention::of(&ctx.state()).to_string())))
        }
        BROKER_STATUS => Ok(broker_status(&ctx).await),
        RESTORE_STATUS => Ok(restore_response(ctx.tiers().restore_report(ctx.node()))),
        CHECK_RESTORE => check_restore(&ctx).await,
        other => {
            let message = format!("unknown operation {other}");
            Err(OperationError { code: ErrorCode::InvalidRequest, message })
        }
    };
    result.unwrap_or_else(|OperationError { code, message }| TendTierResponse {
        error_code: error_number(code),
        error_message: Some(Str::from(message)),
        ..Default::default()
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

fn status_response(error: Option<String>) -> TendTierResponse {
    TendTierResponse { damage: error.map(Str::from), ..Default::default() }
}

fn problems_response(problems: Vec<String>, uploaded_until_ms: Option<i64>) -> TendTierResponse {
    TendTierResponse {
        problem_count: i32::try_from(problems.len()).unwrap_or(i32::MAX),
        problems: problems.into_iter().take(PROBLEMS_MAX).map(Str::from).collect(),
        uploaded_until_ms: uploaded_until_ms.unwrap_or(-1),
        ..Default::default()
    }
}

fn restore_response(report: Option<RestoreReport>) -> TendTierResponse {
    report.map(|it| problems_response(it.problems, it.metadata_ms)).unwrap_or_default()
}

async fn check_restore(ctx: &RequestContext) -> Result<TendTierResponse, OperationError> {
    let report = ctx.tiers().check_restore(Arc::clone(&ctx.replicas().node)).await;
    // A check that was not run must not look like a cluster with nothing to restore.
    if !ctx.node().leadership().is_active {
        return Err(ErrorCode::NotController.into());
    }
    Ok(restore_response(report))
}

async fn broker_status(ctx: &RequestContext) -> TendTierResponse {
    if !ctx.tiers().is_enabled() {
        return TendTierResponse::default();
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
    let damage = ctx.tiers().damage_summary().map(Str::from);
    TendTierResponse { damage, ..problems_response(ctx.tiers().object_errors(), until_ms) }
}

async fn verify(
    ctx: &RequestContext,
    id: PartitionId,
    from: i64,
) -> Result<TendTierResponse, OperationError> {
    let Some(pointer) = manifest_pointer(ctx, id).await? else {
        return Ok(TendTierResponse::default());
    };
    let Some(verified) = ctx.tiers().verify(id, pointer, from).await? else {
        return Ok(TendTierResponse::default());
    };
    let VerifyResult { end, bytes, damage } = verified;
    Ok(TendTierResponse {
        next_offset: end,
        bytes: i64::try_from(bytes).unwrap_or(i64::MAX),
        damage: damage.map(Str::from),
        ..Default::default()
    })
}

/// Starts to upload records, for a follower that is short of disk space.
async fn upload_now(
    ctx: &RequestContext,
    id: PartitionId,
    request: TendTierRequest,
) -> Result<TendTierResponse, OperationError> {
    let upload = move |shard: &Rc<Shard>, _: &PartitionRef| {
        shard.replicas.reclaim(id, ReclaimAction::Upload(request.from_offset));
        if request.operation == tier::UPLOAD_FIRST {
            shard.replicas.reclaim(id, ReclaimAction::DelayWrites);
        }
    };
    on_leader(ctx, id, upload).await?;
    Ok(TendTierResponse::default())
}

async fn probe_copies(
    ctx: &RequestContext,
    id: PartitionId,
) -> Result<TendTierResponse, OperationError> {
    on_leader(ctx, id, move |shard, _| shard.remote_log.tiers.suspect_partition(id)).await?;
    Ok(TendTierResponse::default())
}

async fn clean_orphans(
    ctx: &RequestContext,
    id: PartitionId,
) -> Result<TendTierResponse, OperationError> {
    let request_cleanup = |shard: &Rc<Shard>, partition: &PartitionRef| {
        let is_tiered = partition.borrow().settings().is_tiered();
        is_tiered.then(|| tier::request_orphan_cleanup(&shard.remote_log, partition))
    };
    let Some(reply_rx) = on_leader(ctx, id, request_cleanup).await? else {
        return Ok(cleanup_response(0));
    };
    match reply_rx.await {
        Ok(Ok(count)) => Ok(cleanup_response(count)),
        Ok(Err(message)) => Err(OperationError { code: ErrorCode::KafkaStorageError, message }),
        // Leadership has moved to another broker.
        Err(_) => Err(ErrorCode::NotLeaderOrFollower.into()),
    }
}

async fn clean_deleted_topics(ctx: &RequestContext) -> Result<TendTierResponse, OperationError> {
    let count = ctx.tiers().collect_now(ctx.controller()).await.map_err(RemoteReadError::Bucket)?;
    Ok(cleanup_response(count))
}

fn cleanup_response(count: usize) -> TendTierResponse {
    let removed = i32::try_from(count).unwrap_or(i32::MAX);
    TendTierResponse { removed, ..Default::default() }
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
        let may_lead = shard.replicas.membership.may_lead(shard.replicas.now());
        let is_leader = may_lead && partition.borrow().is_leader();
        if is_leader { Ok(work(shard, &partition)) } else { Err(ErrorCode::NotLeaderOrFollower) }
    };
    let result = ctx.shard().on_owner(id, run).await;
    Ok(result.unwrap_or(Err(ErrorCode::NotLeaderOrFollower))?)
}
