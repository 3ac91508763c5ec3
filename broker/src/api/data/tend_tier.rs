//! Answers ApiKey 10014, TendTier: what brokers do now and then by themselves with the objects of a partition, done
//! at once for a person who asks; and whether the bucket does what this broker asks of it, and its cache on disk.

use std::rc::Rc;

use engine::tier::Tier;
use wire::{ErrorCode, Str, TendTierRequest, TendTierResponse};

use super::super::context::RequestContext;
use super::super::number;
use crate::errors::KafkaCode;
use crate::ids::PartitionId;
use crate::partition::PartitionRef;
use crate::shard::Shard;
use crate::tier::{self, Unread, Verified};

const VERIFY: i8 = 0;
const SWEEP: i8 = 1;
const SWEEP_DELETED: i8 = 2;
const TROUBLE: i8 = 3;
const CACHE_TROUBLE: i8 = 4;

/// Why it was not done.
struct Refused {
    code: ErrorCode,
    why: String,
}

impl From<ErrorCode> for Refused {
    fn from(code: ErrorCode) -> Self {
        Self { code, why: code.text().to_owned() }
    }
}

impl From<Unread> for Refused {
    fn from(unread: Unread) -> Self {
        Self { code: unread.code(), why: unread.to_string() }
    }
}

pub(crate) async fn handle(call: RequestContext, request: TendTierRequest) -> TendTierResponse {
    let id = PartitionId { topic: request.topic_id, index: request.partition_index };
    let done = match request.operation {
        VERIFY => verify(&call, id, request.from_offset).await,
        SWEEP => sweep(&call, id).await,
        SWEEP_DELETED => sweep_deleted(&call).await,
        TROUBLE => Ok(told(call.tiers().trouble())),
        CACHE_TROUBLE => Ok(told(call.tiers().cache_trouble())),
        other => {
            let why = format!("unknown operation {other}");
            Err(Refused { code: ErrorCode::InvalidRequest, why })
        }
    };
    done.unwrap_or_else(|Refused { code, why }| TendTierResponse {
        error_code: number(code),
        error_message: Some(Str::from(why)),
        ..Default::default()
    })
}

fn told(trouble: Option<String>) -> TendTierResponse {
    TendTierResponse { damage: trouble.map(Str::from), ..Default::default() }
}

async fn verify(
    call: &RequestContext,
    id: PartitionId,
    from: i64,
) -> Result<TendTierResponse, Refused> {
    let Some(tier) = tier_of(call, id).await? else { return Ok(TendTierResponse::default()) };
    let Some(verified) = call.tiers().verify(id, tier, from).await? else {
        return Ok(TendTierResponse::default());
    };
    let Verified { end, bytes, damage } = verified;
    // What is wrong may be that it was replaced or let go of meanwhile: then it is to be asked for again.
    let is_old = damage.is_some() && tier_of(call, id).await? != Some(tier);
    Ok(TendTierResponse {
        next_offset: if is_old { from } else { end },
        bytes: i64::try_from(bytes).unwrap_or(i64::MAX),
        damage: damage.filter(|_| !is_old).map(Str::from),
        ..Default::default()
    })
}

async fn sweep(call: &RequestContext, id: PartitionId) -> Result<TendTierResponse, Refused> {
    let ask = |shard: &Rc<Shard>, partition: &PartitionRef| {
        let is_tiered = partition.borrow().is_tiered();
        is_tiered.then(|| tier::sweep_soon(&shard.remote_log, partition))
    };
    let Some(told) = led(call, id, ask).await? else { return Ok(removed(0)) };
    match told.await {
        Ok(Ok(count)) => Ok(removed(count)),
        Ok(Err(why)) => Err(Refused { code: ErrorCode::KafkaStorageError, why }),
        // Somebody else leads by now.
        Err(_) => Err(ErrorCode::NotLeaderOrFollower.into()),
    }
}

async fn sweep_deleted(call: &RequestContext) -> Result<TendTierResponse, Refused> {
    if !call.node().leadership().is_me {
        return Err(ErrorCode::NotController.into());
    }
    let count = call.tiers().collect_now(call.controller()).await.map_err(Unread::Bucket)?;
    Ok(removed(count))
}

fn removed(count: usize) -> TendTierResponse {
    let removed = i32::try_from(count).unwrap_or(i32::MAX);
    TendTierResponse { removed, ..Default::default() }
}

/// What is in the bucket of a partition that this broker leads.
async fn tier_of(call: &RequestContext, id: PartitionId) -> Result<Option<Tier>, Refused> {
    led(call, id, |_, partition| partition.borrow().tier()).await
}

/// Runs `work` where the partition is, if this broker leads it.
async fn led<T: Send + 'static>(
    call: &RequestContext,
    id: PartitionId,
    work: impl FnOnce(&Rc<Shard>, &PartitionRef) -> T + Send + 'static,
) -> Result<T, Refused> {
    let look = move |shard: &Rc<Shard>| {
        let partition = shard.replicas.partition(id).map_err(|missing| missing.code())?;
        let may_lead = shard.replicas.membership.may_lead(shard.replicas.now());
        let leads = may_lead && partition.borrow().is_leader();
        if leads { Ok(work(shard, &partition)) } else { Err(ErrorCode::NotLeaderOrFollower) }
    };
    let found = call.shard().on_owner(id, look).await;
    Ok(found.unwrap_or(Err(ErrorCode::NotLeaderOrFollower))?)
}
