//! Downloads the records of a search, as CSV or as JSON lines.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures_util::{StreamExt, stream};
use hyper::header::CONTENT_DISPOSITION;
use records::codec::Part;
use records::position::Start;

use crate::api::record_json;
use crate::context::Context;
use crate::http::{self, Response};
use crate::pages::widgets::time;
use crate::problem::{Problem, Result};
use crate::scan::Found;

const RECORDS_PER_CHUNK: usize = 1000;
/// Spreadsheets need the byte-order mark to read UTF-8.
const CSV_HEAD: &str = "\u{feff}partition,offset,time,key,value,headers\r\n";

pub(crate) async fn export(ctx: &Context) -> Result<Response> {
    let (topic, is_csv) = (ctx.request.required("topic")?, ctx.request.text("format") == "csv");
    let line = move |found: &Found| {
        if is_csv { csv_line(found) } else { format!("{}\n", record_json(found)) }
    };
    let mut scan = Box::new(super::open(ctx, topic, Start::Beginning).await?);
    let (console, session) = (ctx.console.clone(), ctx.session.clone());
    // The first step comes before the response, so that a missing right gets a proper error.
    let is_single = ctx.request.flag("one");
    let first: String = {
        let _turn = console.scans.acquire().await;
        scan.step(if is_single { 1 } else { RECORDS_PER_CHUNK }).await?.iter().map(line).collect()
    };
    let head = if is_csv { CSV_HEAD.to_owned() + &first } else { first };
    let state = (scan, console, session, ctx.console.admit_stream()?);
    let chunks = stream::try_unfold(state, move |mut state| async move {
        let (scan, console, session, _) = &mut state;
        if scan.is_finished() || is_single {
            return Ok(None);
        } else if session.has_ended() {
            return Err(Problem::unauthorized("the login has expired"));
        }
        let turn = console.scans.acquire().await;
        let chunk: String = scan.step(RECORDS_PER_CHUNK).await?.iter().map(line).collect();
        drop(turn);
        Ok(Some((chunk, state)))
    });
    let (media_type, extension) =
        if is_csv { ("text/csv; charset=utf-8", "csv") } else { ("application/jsonl", "jsonl") };
    // The topic exists, so its name has only letters, digits and `._-`.
    let disposition = format!("attachment; filename=\"{topic}.{extension}\"");
    Ok(http::with_header(
        http::stream(media_type, stream::iter([Ok(head)]).chain(chunks)),
        CONTENT_DISPOSITION,
        &disposition,
    ))
}

fn csv_line(found: &Found) -> String {
    let record = &found.record;
    let [key, value] =
        Part::ALL.map(|part| match str::from_utf8(part.of(record).unwrap_or_default()) {
            Ok(text) => csv_field(text),
            Err(_) => {
                format!("base64:{}", BASE64_STANDARD.encode(part.of(record).unwrap_or_default()))
            }
        });
    let headers = csv_field(&record_json(found)["headers"].to_string());
    format!(
        "{},{},{},{key},{value},{headers}\r\n",
        record.partition,
        record.offset,
        time(record.timestamp)
    )
}

/// Quotes a field. One that a spreadsheet would run as a formula gets an apostrophe first.
fn csv_field(text: &str) -> String {
    let start = text.trim_start_matches(|it: char| it.is_whitespace() || it.is_control());
    let is_formula = start.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
        || text.starts_with(['\t', '\r']);
    format!("\"{}{}\"", if is_formula { "'" } else { "" }, text.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_never_starts_a_formula() {
        assert_eq!(csv_field("a,\"b\""), "\"a,\"\"b\"\"\"");
        for formula in ["=1+1", " \n+1", "-2", "@SUM(A1)", "\tx"] {
            assert_eq!(csv_field(formula), format!("\"'{formula}\""));
        }
    }
}
