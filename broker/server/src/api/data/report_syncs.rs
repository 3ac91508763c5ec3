//! Handles ReportSyncs (API key 10027): a follower has synced more of its logs, and says so ahead of its next Fetch.

use broker_base::ids::PartitionId;
use engine::BrokerId;
use wire::{ErrorCode, ReportSyncsRequest, ReportSyncsResponse};

use super::super::context::RequestContext;
use super::fan_out::run_on_owners;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: ReportSyncsRequest,
) -> ReportSyncsResponse {
    let follower = (BrokerId(request.broker_id), request.broker_epoch);
    let reports = request.partitions.into_iter();
    let reports = reports.map(|it| (PartitionId { topic: it.topic_id, index: it.index }, it));
    let results = run_on_owners(&ctx, reports.collect(), move |replicas, id, report| {
        replicas.partition(id).is_ok_and(|it| it.borrow_mut().on_sync_report(follower, &report))
    });
    // After an error, the follower repeats all its offsets in a Fetch at once.
    let are_recorded = results.await.iter().all(|it| *it == Some(true));
    let error = if are_recorded { ErrorCode::None } else { ErrorCode::NotLeaderOrFollower };
    ReportSyncsResponse { error_code: error.number(), ..Default::default() }
}
