//! Decodes a record with its schemas.

use bytes::Bytes;
use client::{Admin, ConsumedRecord};
use records::codec::{Decoded, Decoder, Part};

use super::memory::RECORD_OVERHEAD;
use crate::problem::{Problem, Result};

/// A record, with its key and value decoded if they have a schema.
pub(crate) struct Found {
    pub(crate) record: ConsumedRecord,
    /// For the key and the value: the schema that it was decoded with, or why that failed.
    pub(crate) schemas: [Option<std::result::Result<String, String>>; 2],
}

impl Found {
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
    decoder: Decoder,
    parts: [bool; 2],
    /// For each part, why the registry is not asked again.
    refusals: [Option<String>; 2],
}

impl Decoding {
    pub(crate) fn new(admin: &Admin, parts: [bool; 2]) -> Self {
        Self { decoder: Decoder::new(admin.clone()), parts, refusals: [None, None] }
    }

    pub(crate) async fn decode(&mut self, mut record: ConsumedRecord) -> Result<Found> {
        let mut schemas = [None, None];
        for (index, part) in Part::ALL.into_iter().enumerate() {
            if !self.parts[index] || !part.seems_encoded(&record) {
                continue;
            }
            let decoded = match &self.refusals[index] {
                None => Box::pin(self.decoder.decode(&record, part)).await.map_err(Problem::from),
                Some(cause) => Err(Problem::invalid(cause)),
            };
            schemas[index] = match decoded {
                Ok(Decoded::Unchanged) => None,
                Ok(Decoded::Json(id, json)) => {
                    *[&mut record.key, &mut record.value][index] = Some(json.into());
                    Some(Ok(id.to_string()))
                }
                Ok(Decoded::Failed(error)) => Some(Err(error.to_string())),
                // The cursor must not pass records because of an outage.
                Err(problem) if matches!(problem.status.as_u16(), 401 | 500 | 503) => {
                    return Err(problem);
                }
                Err(problem) => Some(Err(self.refusals[index].insert(problem.message).clone())),
            };
        }
        Ok(Found { record, schemas })
    }
}
