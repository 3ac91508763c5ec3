//! Decodes a record with its schemas.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::codec::{Decoded, Decoder, Part};
use crate::filter::{Doubt, Filter, Verdict};
use bytes::Bytes;
use client::admin::schemas::RegistryError;
use client::{Admin, ConsumedRecord};
use error_report::ToReport;

use super::Result;
use super::memory::RECORD_OVERHEAD;
use crate::Error;

/// After this long, a stream asks again for a schema that was missing or denied.
const CACHE_LIFETIME: Duration = Duration::from_secs(30);

/// A record, with its key and value decoded if they have a schema.
pub struct Found {
    pub record: ConsumedRecord,
    /// The size of the value as it is stored.
    pub value_bytes: Option<usize>,
    /// For the key and the value: its Protobuf message, unless that is the first of its schema.
    pub messages: [Option<String>; 2],
    /// For the key and the value: the schema that it was decoded with, or why that failed.
    pub schemas: [Option<std::result::Result<String, String>>; 2],
    /// For each, whether the user may not ask for its schema. What looks like a `Long` could then have one.
    pub is_schema_denied: [bool; 2],
}

impl From<ConsumedRecord> for Found {
    fn from(record: ConsumedRecord) -> Self {
        Self {
            value_bytes: record.value.as_ref().map(Bytes::len),
            record,
            messages: [None, None],
            schemas: [None, None],
            is_schema_denied: [false; 2],
        }
    }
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
}

/// Copies a record out of the batch that it would otherwise keep in memory. Returns its size.
pub(super) fn detach(record: &mut ConsumedRecord) -> usize {
    let ConsumedRecord { key, value, headers, .. } = record;
    let mut size = RECORD_OVERHEAD + size_of_val(&headers[..]);
    let header_parts =
        headers.iter_mut().flat_map(|(name, value)| std::iter::once(name).chain(value));
    for part in key.iter_mut().chain(value).chain(header_parts) {
        *part = Bytes::copy_from_slice(part);
        size += part.len();
    }
    size
}

/// What a failed request to the registry means for a read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Failure {
    /// The cursor must not pass records because of an outage.
    Outage,
    /// The user may not read this schema.
    Denied,
    /// No schema can be read.
    NotServed,
    Other,
}

impl Failure {
    fn of(error: &Error) -> Self {
        use client::Error::{Authentication, Disconnected, Unsupported};
        match error {
            Error::Registry(RegistryError::Refused(report)) => match report.kind.status() {
                403 => Self::Denied,
                501 => Self::NotServed,
                401 | 408 | 429 | 500.. => Self::Outage,
                _ => Self::Other,
            },
            Error::Client(cause) | Error::Registry(RegistryError::Client(cause)) => {
                match (cause, cause.code()) {
                    (Disconnected { is_private: true, .. } | Unsupported { .. }, _) => {
                        Self::NotServed
                    }
                    (_, Some(code)) if code.name().ends_with("AUTHORIZATION_FAILED") => {
                        Self::Denied
                    }
                    (Authentication { .. }, _) | (_, None) => Self::Outage,
                    _ if error.is_outage() => Self::Outage,
                    _ => Self::Other,
                }
            }
            Error::Found(_) => Self::Other,
        }
    }
}

/// Decodes whatever seems to have a schema, and notes what it cannot decode.
pub struct Decoding {
    admin: Admin,
    decoder: Decoder,
    parts: [bool; 2],
    /// Why the registry is not asked again: by schema id, or under `None` for all.
    refusals: BTreeMap<Option<String>, Error>,
    /// Set by the first failure.
    expires_at: Option<Duration>,
}

impl Decoding {
    /// `parts` says whether keys and values are decoded.
    pub fn new(admin: &Admin, parts: [bool; 2]) -> Self {
        Self {
            admin: admin.clone(),
            decoder: Decoder::new(admin.clone()),
            parts,
            refusals: BTreeMap::new(),
            expires_at: None,
        }
    }

    /// Decodes a record. Fails only in an outage.
    pub async fn decode(&mut self, record: ConsumedRecord) -> Result<Found> {
        if self.expires_at.is_some_and(|at| at <= self.now()) {
            *self = Self::new(&self.admin, self.parts);
        }
        let mut found = Found::from(record);
        for (index, part) in Part::ALL.into_iter().enumerate() {
            if !self.parts[index] || !part.seems_encoded(&found.record) {
                continue;
            }
            let id = part.schema_id(&found.record).map(|id| id.to_string());
            let decoded = match self.refusals.get(&None).or(self.refusals.get(&id)) {
                None => Box::pin(self.decoder.decode(&found.record, part)).await,
                Some(error) => Err(error.clone()),
            };
            found.schemas[index] = match decoded {
                Ok(Decoded::Unchanged) => None,
                Ok(Decoded::Json { json, message }) => {
                    *[&mut found.record.key, &mut found.record.value][index] = Some(json.into());
                    found.messages[index] = message;
                    id.map(Ok)
                }
                Ok(Decoded::Failed(error)) => Some(Err(error.to_string())),
                Err(error) => {
                    let failure = Failure::of(&error);
                    if failure == Failure::Outage {
                        return Err(error);
                    }
                    found.is_schema_denied[index] = failure == Failure::Denied;
                    let scope = if failure == Failure::NotServed { None } else { id };
                    Some(Err(self.refusals.entry(scope).or_insert(error).to_report().message))
                }
            };
        }
        if self.expires_at.is_none() && found.schemas.iter().any(|it| matches!(it, Some(Err(_)))) {
            self.expires_at = Some(self.now() + CACHE_LIFETIME);
        }
        Ok(found)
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
            Found { is_schema_denied: [is_denied, false], ..Found::from(record.clone()) }
                .judge(&filter)
        };
        assert_eq!(
            [false, true].map(judge),
            [Verdict::NoMatch, Verdict::Unsure(Doubt::Encoded(Part::Key))]
        );
    }
}
