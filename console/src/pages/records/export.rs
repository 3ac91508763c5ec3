//! Downloads the records of a search, as CSV or as JSON lines.
//!
//! A download that would be incomplete is refused or broken off. With `partial`, it has a line for each gap instead.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use hyper::StatusCode;
use hyper::header::CONTENT_DISPOSITION;
use maud::{Html, html};
use records::codec::Part;
use records::csv;
use records::reader::{Found, Gap, Query, Reader, Reason};
use records::record_json::Spelling;
use serde_json::json;
use tokio::sync::OwnedSemaphorePermit;

use super::search;
use crate::api::record_json;
use crate::context::Context;
use crate::http::{self, Response, local};
use crate::pages::widgets::{hidden, select, utc};
use crate::problem::{Problem, Result};
use crate::reading;
use crate::sessions::Session;

const RECORDS_PER_CHUNK: usize = 10_000;
/// How long transactions that are open at the start get to end.
const TRANSACTION_WAIT: Duration = Duration::from_secs(15);
const TRANSACTION_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Spreadsheets need the byte-order mark to read UTF-8.
const CSV_HEAD: &str = "\u{feff}partition,offset,time,key,value,headers\r\n";

pub(super) fn button(ctx: &Context) -> Html {
    html! {
        button type="button" data-opens="export" { "Export" }
        dialog id="export" aria-label="Export" {
            form.stack action=(local("/ui/export")) {
                h2 { "Export all records of this search" }
                (hidden(&search::fields(ctx)))
                (select("Format", "format", &["csv", "json"], ""))
                label.check { input type="checkbox" name="partial"; "If records have to be left out, name them in the file instead of failing" }
                div.actions { button type="button" data-closes { "Close" } button.primary { "Download" } }
            }
        }
    }
}

struct Export {
    reader: Reader,
    is_csv: bool,
    may_be_partial: bool,
    /// Gaps that are only of transactions that began after the request.
    later: Vec<Gap>,
    failure: Option<Problem>,
    session: Rc<Session>,
    _stream: OwnedSemaphorePermit,
}

impl Export {
    /// Returns the file's last line. Over HTTP/1.0, a broken connection looks like the end.
    fn fail(&mut self, problem: Problem) -> Bytes {
        let line = format!(
            "THIS EXPORT IS INCOMPLETE: {}\n",
            problem.message.replace(['\r', '\n', ',', ';', '\t'], " ")
        );
        self.failure = Some(problem);
        line.into()
    }

    async fn chunk(&mut self, limit: usize) -> Result<Bytes> {
        if self.session.has_ended() {
            return Err(Problem::unauthorized("the login has expired"));
        }
        let mut step = self.reader.step(limit).await?;
        step.gaps.retain(|gap| !self.later.contains(gap));
        if let Some(gap) = step.gaps.first()
            && !self.may_be_partial
        {
            let hint = "choose to have what is left out named in the file (`partial=true`)";
            return Err(Problem::new(
                StatusCode::CONFLICT,
                format_args!("the export would be incomplete: {gap}"),
            )
            .hint(hint));
        }
        step.gaps.retain(|gap| gap.reason.is_passed() || !self.reader.can_continue());
        let records = step
            .records
            .iter()
            .map(|it| if self.is_csv { csv_line(it) } else { format!("{}\n", record_json(it)) });
        let gaps = step.gaps.iter().map(|gap| match self.is_csv {
            true => {
                format!("{},,,,{},\r\n", gap.partition, csv::field(&format!("Left out: {gap}")))
            }
            false => format!("{}\n", json!({ "gap": gap.to_json() })),
        });
        Ok(records.chain(gaps).collect::<String>().into())
    }
}

/// A busy topic always has an open transaction, so only those from before the request are gaps.
async fn open(ctx: &Context, topic: &str, query: Query) -> Result<(Reader, Vec<Gap>)> {
    let first = reading::open(ctx, topic, query.clone()).await?;
    if first.obstacles().all(|gap| gap.reason != Reason::OpenTransaction) {
        return Ok((first, Vec::new()));
    }
    let is_later = |gap: &&Gap| {
        let earlier = first
            .obstacles()
            .find(|it| it.partition == gap.partition)
            .and_then(|it| it.offsets.as_ref());
        gap.offsets.as_ref().is_some_and(|hidden| earlier.is_none_or(|it| it.end <= hidden.start))
    };
    let clock = &ctx.console.world.clock;
    let deadline = clock.tick() + TRANSACTION_WAIT;
    loop {
        clock.sleep(TRANSACTION_POLL_INTERVAL).await;
        let reader = reading::open(ctx, topic, query.clone()).await?;
        let later: Vec<_> = reader.obstacles().filter(is_later).cloned().collect();
        if later.len() == reader.obstacles().count()
            || ctx.request.flag("partial")?
            || clock.tick() >= deadline
        {
            return Ok((reader, later));
        }
    }
}

pub(crate) async fn export(ctx: &Context) -> Result<Response> {
    let (request, topic) = (&ctx.request, ctx.request.required("topic")?);
    let is_csv = request.choice("format", &[("csv", true), ("json", false), ("jsonl", false)])?
        == Some(true);
    request.expect_only(&[
        &reading::PARAMETERS,
        &search::SELECTION,
        &search::RANGE,
        &["format", "partial", "one", "end"],
    ])?;
    let is_single = request.flag("one")?;
    let (reader, later) = open(ctx, topic, search::query(ctx)?).await?;
    let mut export = Box::new(Export {
        reader,
        is_csv,
        may_be_partial: request.flag("partial")?,
        later,
        failure: None,
        session: Rc::clone(&ctx.session),
        _stream: ctx.console.admit_stream()?,
    });
    // The first step comes before the response, so that a missing right gets a proper error.
    let head = [
        Bytes::from(if is_csv { CSV_HEAD } else { "" }),
        export.chunk(if is_single { 1 } else { RECORDS_PER_CHUNK }).await?,
    ];
    let chunks = stream::try_unfold(export, move |mut export| async move {
        if let Some(problem) = export.failure {
            // The server sends the last line before it breaks the connection.
            tokio::task::yield_now().await;
            return Err(problem);
        } else if is_single || !export.reader.can_continue() {
            return Ok(None);
        }
        let chunk =
            export.chunk(RECORDS_PER_CHUNK).await.unwrap_or_else(|problem| export.fail(problem));
        Ok(Some((chunk, export)))
    });
    let (media_type, extension) =
        if is_csv { ("text/csv; charset=utf-8", "csv") } else { ("application/jsonl", "jsonl") };
    // The topic exists, so its name has only letters, digits and `._-`.
    let disposition = format!("attachment; filename=\"{topic}.{extension}\"");
    Ok(http::with_header(
        http::stream(media_type, stream::iter(head.map(Ok)).chain(chunks)),
        CONTENT_DISPOSITION,
        &disposition,
    ))
}

fn csv_line(found: &Found) -> String {
    let record = &found.record;
    // As in PostgreSQL's CSV, null is an empty field without quotes.
    let [key, value] = Part::ALL.map(|part| part.of(record).map(csv::data).unwrap_or_default());
    let headers = csv::field(&records::record_json::headers(record, Spelling::Http));
    format!(
        "{},{},{},{key},{value},{headers}\r\n",
        record.partition,
        record.offset,
        csv_time(record.timestamp)
    )
}

/// A record without a valid timestamp has its number.
fn csv_time(ms: i64) -> String {
    let time = utc(ms);
    if time.contains(':') { time + "Z" } else { time }
}
