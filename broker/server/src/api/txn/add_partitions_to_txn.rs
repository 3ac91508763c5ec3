//! Handles AddPartitionsToTxn (API key 24). Clients use versions 0 to 3, and partition leaders the
//! later ones.

use broker_coordinators::transactions::add_partitions;
use futures_util::{StreamExt, stream};
use wire::add_partitions_to_txn::request::AddPartitionsToTxnTransaction;
use wire::add_partitions_to_txn::response::AddPartitionsToTxnResult;
use wire::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, ErrorCode};

use super::super::context::RequestContext;
use super::{CONCURRENCY, error_code_for_version};

pub(in crate::api) const BROKERS_SINCE: i16 = 4;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    let mut response = AddPartitionsToTxnResponse::default();
    if ctx.version < BROKERS_SINCE {
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: request.v3_and_below_transactional_id,
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: request.v3_and_below_producer_epoch,
            topics: request.v3_and_below_topics,
            ..Default::default()
        };
        response.results_by_topic_v3_and_below = add(&ctx, &transaction).await.topic_results;
    } else if ctx.is_broker() {
        let results = stream::iter(&request.transactions).map(|it| add(&ctx, it));
        response.results_by_transaction = results.buffered(CONCURRENCY).collect().await;
    } else {
        response.error_code = ErrorCode::ClusterAuthorizationFailed.number();
    }
    response
}

async fn add(
    ctx: &RequestContext,
    transaction: &AddPartitionsToTxnTransaction,
) -> AddPartitionsToTxnResult {
    let mut result = add_partitions(&ctx.shard().transactions, transaction).await;
    for partition in result.topic_results.iter_mut().flat_map(|it| &mut it.results_by_partition) {
        partition.partition_error_code =
            error_code_for_version(ctx, partition.partition_error_code);
    }
    result
}
