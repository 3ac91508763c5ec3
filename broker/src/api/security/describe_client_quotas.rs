//! Answers ApiKey 48, DescribeClientQuotas. No quota can be set, so no filter matches one.

use wire::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};

use super::super::context::RequestContext;

pub(crate) async fn handle(
    _: RequestContext,
    _: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    DescribeClientQuotasResponse {
        entries: Some(Vec::new()),
        error_message: None,
        ..Default::default()
    }
}
