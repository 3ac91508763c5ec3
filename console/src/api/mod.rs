//! The HTTP API for records. It keeps no state between requests. `assets/openapi.json` describes it.

mod produce;
mod read;

use hyper::StatusCode;

pub(crate) use self::produce::produce;
pub(crate) use self::read::{check_parameters, commit, live_records, read, record_json};
use crate::context::Context;
use crate::http::{self, Response};
use crate::problem::Result;

pub(crate) async fn list_topics(ctx: &Context) -> Result<Response> {
    let topics = ctx.admin().topics(None).await?.topics.into_iter();
    Ok(http::json(
        StatusCode::OK,
        &topics.filter(|(_, it)| !it.is_internal).map(|(name, _)| name).collect(),
    ))
}
