//! Live records as server-sent events.
//!
//! An event has a batch of records, and its id is the cursor after them. A client that reconnects with
//! `Last-Event-ID` therefore misses and repeats nothing, on any replica. Records are fetched only as
//! fast as the client takes them.

use std::rc::Rc;
use std::time::Duration;

use client::membership::PARTITION_REFRESH_INTERVAL;
use futures_util::{StreamExt, stream};
use hyper::StatusCode;
use hyper::header::HeaderName;
use records::position::Start;
use serde_json::Value;
use tokio::sync::OwnedSemaphorePermit;

use crate::context::Context;
use crate::cursor::Cursor;
use crate::http::{self, Response};
use crate::problem::{Problem, Result};
use crate::scan::{Found, Mode, Scan};
use crate::sessions::Session;

const RECORDS_PER_EVENT: usize = 500;
/// The longest time between events, so that proxies keep the connection.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// A fetch waits for all brokers, so with several this delays a record.
const FETCH_WAIT: Duration = Duration::from_millis(500);
const BACKOFF: Duration = Duration::from_secs(1);

/// Converts a batch of records to the data of an event.
pub(crate) type Render = fn(&[Found]) -> Value;

struct Live {
    scan: Scan,
    topic: String,
    wants_all_partitions: bool,
    session: Rc<Session>,
    render: Render,
    checked_at: Duration,
    is_interrupted: bool,
    _permit: OwnedSemaphorePermit,
}

pub(crate) async fn stream(ctx: &Context, topic: &str, render: Render) -> Result<Response> {
    let (request, permit) = (&ctx.request, ctx.console.admit_stream()?);
    crate::api::check_parameters(request, &["topic"])?;
    let cursor = Cursor::of_request(ctx.admin(), topic, request, Start::End).await?;
    let mode = Mode::of_request(request, FETCH_WAIT);
    let first = format!("retry: 1000\n{}", event("position", &cursor, &Value::Null));
    let live = Live {
        scan: Scan::new(ctx.session.new_cluster(), topic, cursor, request, mode)?,
        topic: topic.to_owned(),
        wants_all_partitions: request.text("partition").trim().is_empty(),
        session: Rc::clone(&ctx.session),
        render,
        checked_at: ctx.console.world.clock.tick(),
        is_interrupted: false,
        _permit: permit,
    };
    let events = stream::unfold(Some(Box::new(live)), async |live| {
        let mut live = live?;
        Some(match Box::pin(live.next_event()).await {
            Ok(text) => (text, Some(live)),
            Err(problem) => (event("failed", &live.scan.cursor, &problem.to_json()), None),
        })
    });
    let response = http::stream("text/event-stream", stream::iter([first]).chain(events).map(Ok));
    Ok(http::with_header(response, HeaderName::from_static("x-accel-buffering"), "no"))
}

/// JSON has no line breaks, so the data cannot start another field or event.
fn event(name: &str, cursor: &Cursor, data: &Value) -> String {
    format!("event: {name}\nid: {cursor}\ndata: {data}\n\n")
}

impl Live {
    /// An error ends the stream. An outage does not.
    async fn next_event(&mut self) -> Result<String> {
        let clock = self.scan.admin.cluster().world().clock.clone();
        let (deadline, start) = (clock.tick() + KEEP_ALIVE, self.scan.cursor.clone());
        loop {
            if self.session.has_ended() {
                return Err(Problem::unauthorized("the login has expired"));
            }
            match self.read(clock.tick()).await {
                Ok(found) if !found.is_empty() => {
                    self.is_interrupted = false;
                    return Ok(event("records", &self.scan.cursor, &(self.render)(&found)));
                }
                Ok(_) if std::mem::take(&mut self.is_interrupted) || clock.tick() >= deadline => {
                    return Ok(event("position", &self.scan.cursor, &Value::Null));
                }
                Ok(_) => {}
                Err(problem) => {
                    // A failed step drops the records that it had found.
                    self.scan.cursor = start;
                    self.scan.assign();
                    if problem.status != StatusCode::SERVICE_UNAVAILABLE {
                        return Err(problem);
                    }
                    self.is_interrupted = true;
                    clock.sleep(BACKOFF).await;
                    return Ok(event("interrupted", &self.scan.cursor, &problem.to_json()));
                }
            }
        }
    }

    async fn read(&mut self, now: Duration) -> Result<Vec<Found>> {
        if self.is_interrupted || now >= self.checked_at + PARTITION_REFRESH_INTERVAL {
            let Scan { cursor, admin, .. } = &mut self.scan;
            cursor.add_new_partitions(admin, &self.topic, self.wants_all_partitions).await?;
            self.scan.assign();
            self.checked_at = now;
        }
        let found = self.scan.step(RECORDS_PER_EVENT).await;
        if found.as_ref().is_err_and(|it| it.status == StatusCode::RANGE_NOT_SATISFIABLE) {
            self.scan.cursor.check(&self.scan.admin, &self.topic).await?;
        }
        let found = found?;
        // The consumer follows a name, and would go on in a topic that was created again.
        let current = self.scan.admin.cluster().topic(&self.topic, false).await?;
        if current.id != self.scan.cursor.topic_id {
            self.scan.cursor.check(&self.scan.admin, &self.topic).await?;
        }
        Ok(found)
    }
}
