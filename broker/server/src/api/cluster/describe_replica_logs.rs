//! Handles DescribeReplicaLogs (API key 10017): the offsets and epochs of local logs, which the
//! controller compares in an unclean recovery.

use broker_cluster::controller::LocalLogs;
use wire::{DescribeReplicaLogsRequest, DescribeReplicaLogsResponse};

use super::super::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DescribeReplicaLogsRequest,
) -> DescribeReplicaLogsResponse {
    ctx.replicas().router.describe_logs(&request).await
}
