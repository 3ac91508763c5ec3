//! Reads a topic from a cursor in bounded steps, and decodes and filters its records.

use std::collections::VecDeque;
use std::time::Duration;

use client::admin::OffsetSpec;
use client::{Admin, Cluster, ConsumedRecord, Consumer, ConsumerOptions, Isolation};
use records::codec::{Decoded, Decoder, Part};
use records::filter::Filter;

use crate::cursor::{Cursor, isolation_of};
use crate::http::Request;
use crate::problem::{Problem, Result};

/// How long one step reads, if it finds too few records.
const STEP_TIME: Duration = Duration::from_secs(1);
/// A step ends once its records have this size.
const FOUND_BYTES_MAX: usize = 4 << 20;
const FETCH_BYTES: i32 = 2 << 20;
/// How many records are examined before other requests get a turn.
const RECORDS_PER_TURN: u64 = 2000;

/// A record that matches, with its key and value decoded if they have a schema.
pub(crate) struct Found {
    pub(crate) record: ConsumedRecord,
    /// For the key and the value: the schema that it was decoded with, or why that failed.
    pub(crate) schemas: [Option<std::result::Result<String, String>>; 2],
}

pub(crate) struct Scan {
    topic: String,
    /// The position after the records that have been examined.
    pub(crate) cursor: Cursor,
    /// The position to stop at.
    pub(crate) end: Option<Cursor>,
    pub(crate) filter: Option<Filter>,
    pub(crate) examined: u64,
    pub(crate) admin: Admin,
    consumer: Consumer,
    /// Records that were fetched and not examined yet.
    pending: VecDeque<ConsumedRecord>,
    /// The decoder or, once the registry has refused, its reason. `None` if nothing is decoded.
    decoder: Option<std::result::Result<Decoder, String>>,
}

/// How a scan reads.
#[derive(Clone, Copy)]
pub(crate) struct Mode {
    pub(crate) decodes: bool,
    /// Whether records that retention has deleted are skipped. Otherwise they are an error.
    pub(crate) skips_deleted: bool,
    /// How long a fetch may wait for new records.
    pub(crate) wait: Duration,
    /// Overrides the request's isolation level.
    pub(crate) isolation: Option<Isolation>,
}

impl Mode {
    pub(crate) const BROWSE: Self = Self {
        decodes: true,
        skips_deleted: true,
        wait: Duration::from_millis(50),
        isolation: None,
    };

    /// For the HTTP API and live streams. A filter could not match the fields of an encoded record.
    pub(crate) fn of_request(request: &Request, wait: Duration) -> Self {
        let has_filter = !request.text("where").trim().is_empty();
        let decodes = request.flag("decode") || (has_filter && request.text("decode").is_empty());
        Self { decodes, skips_deleted: false, wait, isolation: None }
    }
}

fn size(record: &ConsumedRecord) -> usize {
    let headers = record
        .headers
        .iter()
        .map(|(name, value)| 64 + name.len() + value.as_ref().map_or(0, bytes::Bytes::len));
    Part::ALL.into_iter().filter_map(|it| it.of(record)).map(<[u8]>::len).chain(headers).sum()
}

impl Scan {
    /// Takes the filter and the isolation level from `request`.
    pub(crate) fn new(
        cluster: Cluster,
        topic: &str,
        cursor: Cursor,
        request: &Request,
        mode: Mode,
    ) -> Result<Self> {
        let options = ConsumerOptions {
            isolation: mode.isolation.unwrap_or_else(|| isolation_of(request)),
            max_wait: mode.wait,
            max_bytes: FETCH_BYTES,
            on_out_of_range: mode.skips_deleted.then_some(OffsetSpec::Earliest),
            ..ConsumerOptions::default()
        };
        let (mut consumer, admin) = (Consumer::new(cluster.clone(), options), Admin::new(cluster));
        consumer.assign(cursor.positions(topic));
        Ok(Self {
            topic: topic.to_owned(),
            cursor,
            end: None,
            filter: request.parse_with("where", Filter::parse)?,
            examined: 0,
            decoder: mode.decodes.then(|| Ok(Decoder::new(admin.clone()))),
            admin,
            consumer,
            pending: VecDeque::new(),
        })
    }

    /// Stops at `end`. Partitions that it lacks are not read.
    pub(crate) fn until(mut self, end: Cursor) -> Self {
        self.end = Some(end);
        self.assign();
        self
    }

    /// Makes the consumer continue at the cursor, in the partitions that have something left.
    pub(crate) fn assign(&mut self) {
        let mut positions = self.cursor.positions(&self.topic);
        positions.retain(|it, offset| self.is_wanted(it.partition, *offset));
        self.consumer.assign(positions);
        self.pending.clear();
    }

    fn is_wanted(&self, partition: i32, offset: i64) -> bool {
        self.end
            .as_ref()
            .is_none_or(|it| it.offsets.get(&partition).is_some_and(|end| offset < *end))
    }

    /// The offsets between the cursor and the end.
    pub(crate) fn remaining(&self) -> i64 {
        let ends = self.end.iter().flat_map(|it| &it.offsets);
        let gaps = ends.filter_map(|(partition, end)| {
            Some((end - self.cursor.offsets.get(partition)?).max(0))
        });
        gaps.fold(0, i64::saturating_add)
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.end.is_some() && self.remaining() == 0
    }

    /// Returns up to `limit` records. Without an end, it returns after the first fetch.
    pub(crate) async fn step(&mut self, limit: usize) -> Result<Vec<Found>> {
        let clock = self.admin.cluster().world().clock.clone();
        let (deadline, mut found, mut bytes) = (clock.tick() + STEP_TIME, Vec::new(), 0);
        while !self.is_finished() {
            if self.pending.is_empty() {
                self.pending = self.consumer.poll().await?.into();
            }
            while let Some(record) = self.pending.pop_front() {
                if !self.is_wanted(record.partition, record.offset) {
                    continue;
                }
                let next = (record.partition, record.offset + 1);
                let candidate = self.decode(record).await?;
                self.cursor.offsets.insert(next.0, next.1);
                self.examined += 1;
                if self.filter.as_ref().is_none_or(|it| it.matches(&candidate.record)) {
                    bytes += size(&candidate.record);
                    found.push(detach(candidate));
                }
                if self.examined.is_multiple_of(RECORDS_PER_TURN) {
                    tokio::task::yield_now().await;
                }
                if found.len() >= limit
                    || bytes >= FOUND_BYTES_MAX
                    || (self.examined.is_multiple_of(16)
                        && self.end.is_some()
                        && clock.tick() >= deadline)
                {
                    return Ok(found);
                }
            }
            self.skip_to_consumer();
            if self.end.is_none() || clock.tick() >= deadline {
                break;
            }
        }
        Ok(found)
    }

    /// Moves the cursor past markers, aborted records and gaps, and drops the finished partitions.
    fn skip_to_consumer(&mut self) {
        let positions = self.consumer.positions();
        let has_finished =
            positions.iter().any(|(it, offset)| !self.is_wanted(it.partition, *offset));
        for (it, offset) in positions {
            let end = self.end.as_ref().and_then(|end| end.offsets.get(&it.partition));
            self.cursor.offsets.insert(it.partition, end.map_or(offset, |end| offset.min(*end)));
        }
        if has_finished {
            self.assign();
        }
        self.pending = VecDeque::new();
    }

    async fn decode(&mut self, mut record: ConsumedRecord) -> Result<Found> {
        let mut schemas = [None, None];
        for part in Part::ALL {
            let Some(decoder) = self.decoder.as_mut().filter(|_| part.is_framed(&record)) else {
                continue;
            };
            let decoded = match decoder {
                Ok(decoder) => Box::pin(decoder.decode(&record, part)).await.map_err(Problem::from),
                Err(cause) => Err(Problem::invalid(cause)),
            };
            schemas[part as usize] = match decoded {
                Ok(Decoded::Unchanged) => None,
                Ok(Decoded::Json(id, json)) => {
                    *(if part == Part::Key { &mut record.key } else { &mut record.value }) =
                        Some(json.into());
                    Some(Ok(id.to_string()))
                }
                Ok(Decoded::Failed(error)) => Some(Err(error.to_string())),
                // A filter would silently miss records during an outage.
                Err(problem) if matches!(problem.status.as_u16(), 401 | 500 | 503) => {
                    return Err(problem);
                }
                Err(problem) => {
                    *decoder = Err(problem.message.clone());
                    Some(Err(problem.message))
                }
            };
        }
        Ok(Found { record, schemas })
    }
}

/// Copies a record out of the response that it would otherwise keep in memory.
fn detach(mut found: Found) -> Found {
    let ConsumedRecord { key, value, headers, .. } = &mut found.record;
    let header_parts =
        headers.iter_mut().flat_map(|(name, value)| std::iter::once(name).chain(value));
    key.iter_mut()
        .chain(value)
        .chain(header_parts)
        .for_each(|it| *it = bytes::Bytes::copy_from_slice(it));
    found
}
