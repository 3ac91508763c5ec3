//! Reads from a cursor, and commits one for a group.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use client::admin::{CommittedOffset, OffsetSpec};
use hyper::StatusCode;
use records::codec::Part;
use records::position::Start;
use serde_json::{Value, json};

use crate::context::Context;
use crate::cursor::{Cursor, isolation_of};
use crate::http::{self, Request, Response};
use crate::problem::{Problem, Result};
use crate::scan::{Found, Mode, Scan};

const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 10_000;
const WAIT_MAX_MS: u64 = 30_000;
const FETCH_WAIT: Duration = Duration::from_millis(250);

/// Refuses unknown parameters, because a misspelled filter would return every record.
pub(crate) fn check_parameters(request: &Request, extra: &[&str]) -> Result<()> {
    const COMMON: [&str; 7] =
        ["cursor", "group", "from", "partition", "where", "decode", "uncommitted"];
    match request.fields().find(|(name, _)| !COMMON.contains(name) && !extra.contains(name)) {
        Some((name, _)) => Err(Problem::invalid(format_args!(
            "unknown parameter `{name:.100}`; hint: /openapi.json lists the parameters"
        ))),
        None => Ok(()),
    }
}

pub(crate) async fn read(ctx: &Context, topic: &str) -> Result<Response> {
    let (request, clock) = (&ctx.request, &ctx.console.world.clock);
    check_parameters(request, &["limit", "timeout"])?;
    let limit = request.number("limit")?.unwrap_or(LIMIT_DEFAULT);
    let wait_ms = request.number("timeout")?.unwrap_or(0);
    if !(1..=LIMIT_MAX).contains(&limit) || wait_ms > WAIT_MAX_MS {
        return Err(Problem::invalid(format_args!(
            "limit must be 1 to {LIMIT_MAX}, and timeout at most {WAIT_MAX_MS}"
        )));
    }
    let deadline = clock.tick() + Duration::from_millis(wait_ms);
    let cursor = Cursor::of_request(ctx.admin(), topic, request, Start::Beginning).await?;
    let end = cursor.bound(ctx.admin(), topic, OffsetSpec::Latest, isolation_of(request)).await?;
    let mode = Mode::of_request(request, Mode::BROWSE.wait);
    let mut scan =
        Scan::new(ctx.admin().cluster().clone(), topic, cursor, request, mode)?.until(end);
    let mut found = {
        let _turn = ctx.console.scans.acquire().await;
        scan.step(limit).await?
    };
    let mut is_at_end = scan.is_finished();
    if found.is_empty() && is_at_end && clock.tick() < deadline {
        let _permit = ctx.console.admit_stream()?;
        scan = Scan::new(
            ctx.session.new_cluster(),
            topic,
            scan.cursor,
            request,
            Mode { wait: FETCH_WAIT, ..mode },
        )?;
        while found.is_empty() && clock.tick() < deadline {
            found = scan.step(limit).await?;
        }
        scan.cursor.check(ctx.admin(), topic).await?;
        is_at_end = found.is_empty();
    }
    let body = json!({ "records": live_records(&found), "cursor": scan.cursor.to_string(), "atEnd": is_at_end });
    Ok(http::json(StatusCode::OK, &body))
}

pub(crate) fn live_records(found: &[Found]) -> Value {
    found.iter().map(record_json).collect()
}

/// Stores bytes as `NAME` if they are UTF-8, and otherwise as `NAMEBase64`.
fn insert(object: &mut Value, name: &str, data: Option<&[u8]>) {
    match data.map(|it| str::from_utf8(it).map_err(|_| it)).transpose() {
        Ok(text) => object[name] = json!(text),
        Err(bytes) => object[format!("{name}Base64")] = json!(BASE64_STANDARD.encode(bytes)),
    }
}

/// Offsets and timestamps are strings, and values are text, because JavaScript would round numbers.
pub(crate) fn record_json(Found { record, schemas }: &Found) -> Value {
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
    cursor.check(ctx.admin(), topic).await?;
    let end = cursor
        .bound(ctx.admin(), topic, OffsetSpec::Latest, client::Isolation::Uncommitted)
        .await?;
    if let Some((partition, _)) = cursor
        .offsets
        .iter()
        .find(|(it, offset)| end.offsets.get(it).is_some_and(|end| *offset > end))
    {
        return Err(Problem::invalid(format_args!(
            "the cursor is past the end of partition {partition}"
        )));
    }
    let committed =
        |(it, offset)| (it, CommittedOffset { offset, leader_epoch: -1, metadata: String::new() });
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
