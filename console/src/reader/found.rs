//! Decodes a record with its schemas.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use client::{Admin, ConsumedRecord};
use hyper::StatusCode;
use records::codec::{Decoded, Decoder, Part};
use records::filter::{Doubt, Filter, Verdict};

use super::memory::RECORD_OVERHEAD;
use crate::problem::{Problem, Result};

/// After this long, a stream asks again for a schema that was missing or denied.
const CACHE_LIFETIME: Duration = Duration::from_secs(30);

/// A record, with its key and value decoded if they have a schema.
pub(crate) struct Found {
    pub(crate) record: ConsumedRecord,
    /// For the key and the value: the schema that it was decoded with, or why that failed.
    pub(crate) schemas: [Option<std::result::Result<String, String>>; 2],
    /// For each, whether the user may not ask for its schema. What looks like a `Long` could then have one.
    pub(crate) is_schema_denied: [bool; 2],
}

impl Found {
    pub(super) fn judge(&self, filter: &Filter) -> Verdict {
        let verdict = filter.judge(&self.record);
        let denied = Part::ALL
            .into_iter()
            .find(|it| self.is_schema_denied[*it as usize] && filter.reads(*it));
        match denied {
            Some(part) if verdict == Verdict::NoMatch => Verdict::Unsure(Doubt::Encoded(part)),
            _ => verdict,
        }
    }

    /// Copies the record out of the batch that it would otherwise keep in memory. Returns its size.
    pub(super) fn detach(&mut self) -> usize {
        let ConsumedRecord { key, value, headers, .. } = &mut self.record;
        let mut size = RECORD_OVERHEAD + size_of_val(&headers[..]);
        let header_parts =
            headers.iter_mut().flat_map(|(name, value)| std::iter::once(name).chain(value));
        for part in key.iter_mut().chain(value).chain(header_parts) {
            *part = Bytes::copy_from_slice(part);
            size += part.len();
        }
        size
    }
}

pub(crate) struct Decoding {
    admin: Admin,
    decoder: Decoder,
    parts: [bool; 2],
    /// Why the registry is not asked again: by schema id, or under `None` for all.
    refusals: BTreeMap<Option<String>, Problem>,
    /// Set by the first failure.
    expires_at: Option<Duration>,
}

impl Decoding {
    pub(crate) fn new(admin: &Admin, parts: [bool; 2]) -> Self {
        Self {
            admin: admin.clone(),
            decoder: Decoder::new(admin.clone()),
            parts,
            refusals: BTreeMap::new(),
            expires_at: None,
        }
    }

    pub(crate) async fn decode(&mut self, mut record: ConsumedRecord) -> Result<Found> {
        if self.expires_at.is_some_and(|at| at <= self.now()) {
            *self = Self::new(&self.admin, self.parts);
        }
        let mut schemas = [None, None];
        let mut is_schema_denied = [false; 2];
        for (index, part) in Part::ALL.into_iter().enumerate() {
            if !self.parts[index] || !part.seems_encoded(&record) {
                continue;
            }
            let id = part.schema_id(&record).map(|id| id.to_string());
            let decoded = match self.refusals.get(&None).or(self.refusals.get(&id)) {
                None => Box::pin(self.decoder.decode(&record, part)).await.map_err(Problem::from),
                Some(problem) => Err(problem.clone()),
            };
            schemas[index] = match decoded {
                Ok(Decoded::Unchanged) => None,
                Ok(Decoded::Json(_, json)) => {
                    *[&mut record.key, &mut record.value][index] = Some(json.into());
                    id.map(Ok)
                }
                Ok(Decoded::Failed(error)) => Some(Err(error.to_string())),
                // The cursor must not pass records because of an outage.
                Err(problem)
                    if matches!(problem.status.as_u16(), 401 | 408 | 429 | 500 | 502..) =>
                {
                    return Err(problem);
                }
                Err(problem) => {
                    is_schema_denied[index] = problem.status == StatusCode::FORBIDDEN;
                    let scope = id.filter(|_| problem.status != StatusCode::NOT_IMPLEMENTED);
                    Some(Err(self.refusals.entry(scope).or_insert(problem).message.clone()))
                }
            };
        }
        if self.expires_at.is_none() && schemas.iter().any(|it| matches!(it, Some(Err(_)))) {
            self.expires_at = Some(self.now() + CACHE_LIFETIME);
        }
        Ok(Found { record, schemas, is_schema_denied })
    }

    fn now(&self) -> Duration {
        self.admin.cluster().world().clock.tick()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eight_bytes_count_as_a_long_only_if_the_registry_could_be_asked() {
        let record = ConsumedRecord {
            topic: "orders".to_owned(),
            partition: 0,
            offset: 0,
            leader_epoch: 0,
            timestamp: 0,
            key: Some("\0\0\0\0\x01\x04ab".into()),
            value: None,
            headers: Vec::new(),
        };
        let filter = Filter::parse("key = 'ab'").unwrap();
        let judge = |is_denied| {
            Found {
                record: record.clone(),
                schemas: [None, None],
                is_schema_denied: [is_denied, false],
            }
            .judge(&filter)
        };
        assert_eq!(
            [false, true].map(judge),
            [Verdict::NoMatch, Verdict::Unsure(Doubt::Encoded(Part::Key))]
        );
    }
}
