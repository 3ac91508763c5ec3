//! Reads from a cursor, and commits one for a group.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use client::admin::{CommittedOffset, OffsetSpec};
use hyper::StatusCode;
use records::codec::Part;
use records::position::find_topic;
use serde_json::{Value, json};

use crate::context::Context;
use crate::http::{self, Response};
use crate::live::{self, Render};
use crate::problem::{Problem, Result};
use crate::reader::{Cursor, Follower, Found, Gap, Order, Query, Reader};

const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 10_000;
const WAIT_MAX_MS: u64 = 30_000;

pub(crate) async fn read(ctx: &Context, topic: &str) -> Result<Response> {
    let (request, clock) = (&ctx.request, &ctx.console.world.clock);
    request.expect_only(&[&Query::PARAMETERS, &["limit", "timeout", "order", "to"]])?;
    let limit = request.number("limit")?.unwrap_or(LIMIT_DEFAULT);
    let wait_ms = request.number("timeout")?.unwrap_or(0);
    if !(1..=LIMIT_MAX).contains(&limit) || wait_ms > WAIT_MAX_MS {
        return Err(Problem::invalid(format_args!(
            "limit must be 1 to {LIMIT_MAX}, and timeout at most {WAIT_MAX_MS}"
        )));
    }
    let deadline = clock.tick() + Duration::from_millis(wait_ms);
    let query = Query::parse(request)?;
    let order = query.order;
    let may_wait = query.order == Order::Oldest && query.to.is_none();
    let mut reader = Reader::open(ctx, topic, query).await?;
    let mut step = reader.step(limit).await?;
    if may_wait && step.records.is_empty() && !reader.can_continue() && clock.tick() < deadline {
        let mut follower = Follower::new(ctx, reader).await?;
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
    if let Some(problem) = outage.filter(|_| step.records.is_empty() && !reader.can_continue()) {
        return Err(problem);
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
    ctx.request.expect_only(&[&Query::PARAMETERS, &["topic"]])?;
    live::stream(ctx, topic, Query::parse(&ctx.request)?, Box::new(Json)).await
}

struct Json;

impl Render for Json {
    /// Each record becomes text at once, which is much smaller than its tree.
    fn records(&self, records: &[Found]) -> String {
        let records: Vec<_> = records.iter().map(|it| record_json(it).to_string()).collect();
        format!("[{}]", records.join(","))
    }

    fn gaps(&self, gaps: &[Gap]) -> String {
        gaps.iter().map(Gap::to_json).collect::<Value>().to_string()
    }
}

/// Stores bytes as `NAME` if they are UTF-8, and otherwise as `NAMEBase64`.
fn insert(object: &mut Value, name: &str, data: Option<&[u8]>) {
    match data.map(|it| str::from_utf8(it).map_err(|_| it)).transpose() {
        Ok(text) => object[name] = json!(text),
        Err(bytes) => object[format!("{name}Base64")] = json!(BASE64_STANDARD.encode(bytes)),
    }
}

/// Offsets and timestamps are strings, and values are text, because JavaScript would round numbers.
pub(crate) fn record_json(Found { record, schemas, .. }: &Found) -> Value {
    let header = |(name, value): &(bytes::Bytes, Option<bytes::Bytes>)| {
        let mut header = json!({});
        insert(&mut header, "key", Some(name));
        insert(&mut header, "value", value.as_deref());
        header
    };
    let mut object = json!({
        "partition": record.partition,
        "offset": record.offset.to_string(),
        "timestamp": record.timestamp.to_string(),
        "headers": record.headers.iter().map(header).collect::<Value>(),
    });
    for part in Part::ALL {
        insert(&mut object, part.name(), part.of(record));
        match &schemas[part as usize] {
            Some(Ok(id)) => object[format!("{}SchemaId", part.name())] = json!(id),
            Some(Err(cause)) => object[format!("{}Error", part.name())] = json!(cause),
            None => {}
        }
    }
    object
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
