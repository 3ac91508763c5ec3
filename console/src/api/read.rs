//! Reads from a cursor, and commits one for a group.

use std::time::Duration;

use client::admin::{CommittedOffset, OffsetSpec};
use hyper::StatusCode;
use records::position::find_topic;
use records::reader::{Cursor, Found, Gap, Order};
use records::record_json::{self, Spelling};
use serde_json::Value;

use crate::context::Context;
use crate::http::{self, Response};
use crate::live::{self, Render};
use crate::problem::{Problem, Result};
use crate::reading;

const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 10_000;
const WAIT_MAX_MS: u64 = 30_000;

pub(crate) async fn read(ctx: &Context, topic: &str) -> Result<Response> {
    let (request, clock) = (&ctx.request, &ctx.console.world.clock);
    request.expect_only(&[&reading::PARAMETERS, &["limit", "timeout", "order", "to"]])?;
    let limit = request.number("limit")?.unwrap_or(LIMIT_DEFAULT);
    let wait_ms = request.number("timeout")?.unwrap_or(0);
    if !(1..=LIMIT_MAX).contains(&limit) || wait_ms > WAIT_MAX_MS {
        return Err(Problem::invalid(format_args!(
            "limit must be 1 to {LIMIT_MAX}, and timeout at most {WAIT_MAX_MS}"
        )));
    }
    let deadline = clock.tick() + Duration::from_millis(wait_ms);
    let query = reading::query(request)?;
    let order = query.order;
    let may_wait = query.order == Order::Oldest && query.to.is_none();
    let mut reader = reading::open(ctx, topic, query).await?;
    let mut step = reader.step(limit).await?;
    if may_wait && step.records.is_empty() && !reader.can_continue() && clock.tick() < deadline {
        let (mut follower, _stream) = reading::follow(ctx, reader).await?;
        while step.records.is_empty()
            && !step.gaps.iter().any(|it| it.reason.is_passed())
            && clock.tick() < deadline
        {
            step = Box::pin(follower.next(limit)).await?;
        }
        reader = follower.reader;
    }
    let outage = reader.outage();
    let is_at_end = !reader.can_continue() && outage.is_none();
    if let Some(problem) = outage
        && step.records.is_empty()
        && !reader.can_continue()
    {
        return Err(problem.into());
    }
    let gaps = if step.gaps.is_empty() {
        String::new()
    } else {
        format!(r#""gaps":{},"#, Json.gaps(&step.gaps))
    };
    let cursor = match order {
        Order::Oldest => reader.cursor().to_string(),
        Order::Newest => format!("{}.{}", reader.cursor(), reader.end()),
    };
    let body = format!(
        r#"{{"atEnd":{is_at_end},"cursor":"{cursor}",{gaps}"records":{}}}"#,
        Json.records(&step.records)
    );
    Ok(http::bytes(StatusCode::OK, "application/json", body))
}

pub(crate) async fn follow(ctx: &Context, topic: &str) -> Result<Response> {
    ctx.request.expect_only(&[&reading::PARAMETERS, &["topic"]])?;
    live::stream(ctx, topic, reading::query(&ctx.request)?, Box::new(Json)).await
}

struct Json;

impl Render for Json {
    fn records(&self, records: &[Found]) -> String {
        let records: Vec<_> = records.iter().map(record_json).collect();
        format!("[{}]", records.join(","))
    }

    fn gaps(&self, gaps: &[Gap]) -> String {
        gaps.iter().map(Gap::to_json).collect::<Value>().to_string()
    }
}

pub(crate) fn record_json(found: &Found) -> String {
    let mut json = Vec::new();
    record_json::write(found, Spelling::Http, &mut json);
    String::from_utf8(json).expect("JSON is UTF-8")
}

pub(crate) async fn commit(ctx: &Context, topic: &str) -> Result<Response> {
    if !ctx.request.media_type().ends_with("json") {
        return Err(Problem::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "the Content-Type must be application/json",
        ));
    }
    let field = |name| {
        String::from_utf8(
            records::json::string(records::json::member(&ctx.request.body, name)?)?.into(),
        )
        .ok()
    };
    let (Some(group), Some(cursor)) = (field("group").filter(|it| !it.is_empty()), field("cursor"))
    else {
        return Err(Problem::invalid(
            "the body must be an object with the strings `group` and `cursor`",
        ));
    };
    let cursor = Cursor::parse(&cursor)
        .map_err(|cause| Problem::invalid(format_args!("cursor: {cause}")))?;
    cursor.check(topic, &find_topic(ctx.admin(), topic).await?)?;
    let partitions = cursor.positions(topic).into_keys().collect();
    let offline = ctx.admin().offline_partitions(&partitions).await?;
    let ends = ctx
        .admin()
        .offsets_or_end(
            OffsetSpec::Latest,
            &(&partitions - &offline),
            client::Isolation::Uncommitted,
        )
        .await?;
    if let Some((partition, _)) =
        ends.iter().find(|(it, end)| cursor.offsets[&it.partition] > **end)
    {
        return Err(Problem::invalid(format_args!(
            "the cursor is past the end of partition {partition}"
        )));
    }
    let committed = |(it, offset): (client::TopicPartition, i64)| {
        let leader_epoch = cursor.epochs.get(&it.partition).copied().unwrap_or(-1);
        (it, CommittedOffset { offset, leader_epoch, metadata: String::new() })
    };
    match ctx
        .admin()
        .commit_offsets(&group, &cursor.positions(topic).into_iter().map(committed).collect())
        .await
    {
        Err(error) if error.code() == Some(wire::ErrorCode::UnknownMemberId) => {
            Err(Problem::new(StatusCode::CONFLICT, "the group has members, which alone may commit"))
        }
        result => Ok(result.map(|()| http::bytes(StatusCode::NO_CONTENT, "application/json", ""))?),
    }
}
