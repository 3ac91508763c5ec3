//! Handles AlterMirror (API key 10018): creates, changes, repairs, promotes or deletes a mirror.

use broker_base::errors::KafkaCode;
use engine::metadata::{AlterMirror, MirrorError, RepairTarget};
use wire::mirror::{MirrorOperation, MirrorSpec, MirrorState};
use wire::{AlterMirrorRequest, AlterMirrorResponse};

use super::super::context::RequestContext;
use super::super::error_message;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: AlterMirrorRequest,
) -> AlterMirrorResponse {
    let change = match parse(&ctx, &request) {
        Ok(change) => change,
        Err(cause) => return error_response(&MirrorError::Invalid(cause)),
    };
    if matches!(change.operation, MirrorOperation::Repair | MirrorOperation::PreviewRepair) {
        return repair(&ctx, &request, change).await;
    }
    match ctx.controller().control.decide(move |it| it.mirrors().alter_mirror(&change)).await {
        Ok(Ok(())) => AlterMirrorResponse::default(),
        Ok(Err(error)) => error_response(&error),
        Err(error) => error_response(&error),
    }
}

async fn repair(
    ctx: &RequestContext,
    request: &AlterMirrorRequest,
    change: AlterMirror,
) -> AlterMirrorResponse {
    let target = RepairTarget {
        space: broker_cluster::controller::measure_space(ctx.controller(), &ctx.replicas().router)
            .await,
        bounds: ctx.shard().mirrors.shared.log_bounds(&change.name),
        mirror: change.name,
        topic: request.topic.as_deref().map(str::to_owned),
        partition: Some(request.partition).filter(|index| *index != -1),
        is_preview: change.operation == MirrorOperation::PreviewRepair,
        now_ms: change.now_ms,
    };
    match ctx.controller().control.decide(move |it| it.mirror_repair().repair_mirror(&target)).await
    {
        Ok(Ok(report)) => AlterMirrorResponse {
            repairs: report.repaired.into_iter().map(Into::into).collect(),
            refused_repairs: report.refused.into_iter().map(Into::into).collect(),
            ..Default::default()
        },
        Ok(Err(error)) => error_response(&error),
        Err(error) => error_response(&error),
    }
}

fn error_response(error: &(impl KafkaCode + std::fmt::Display)) -> AlterMirrorResponse {
    let (error_code, error_message) = (error.code().number(), error_message(error));
    AlterMirrorResponse { error_code, error_message, ..Default::default() }
}

fn parse(ctx: &RequestContext, request: &AlterMirrorRequest) -> Result<AlterMirror, String> {
    const OWNER_BYTES_MAX: usize = 512;
    if request.owner.as_ref().is_some_and(|it| it.len() > OWNER_BYTES_MAX) {
        return Err(format!("the owner is longer than {OWNER_BYTES_MAX} bytes"));
    }
    let settings = request.settings.iter().map(|it| (&*it.key, &*it.value));
    let state = request.state.as_deref().map(|it| MirrorState::parse(it).ok_or("unknown state"));
    Ok(AlterMirror {
        name: (*request.name).into(),
        operation: MirrorOperation::from_code(request.operation).or(Err("unknown operation"))?,
        spec: MirrorSpec::from_settings(settings)
            .map_err(|key| format!("unknown or invalid mirror setting {key:?}"))?,
        state: state.transpose()?,
        owner: request.owner.as_deref().map(Into::into),
        author: ctx.author(),
        now_ms: ctx.now().wall_ms,
        random_bits: ctx.node().world.rng.next_u64("producer-id-jump"),
    })
}
