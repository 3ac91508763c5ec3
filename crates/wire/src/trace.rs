//! On whose behalf a broker asks another one: the three parts of W3C's `traceparent`, in a tagged field of the request's
//! header (KIP-482, ADR 0014). Whoever does not know the tag passes over it.

use bytes::{Buf, BufMut};

use crate::TaggedFields;

/// Far from Kafka's own, which count from 0.
const TAG: u32 = 10_000;
/// Among the flags.
const SAMPLED: u8 = 1;

/// One broker's part in a client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceContext {
    /// The same for all that the client's request brings about, on any broker: its request id.
    pub trace_id: u128,
    /// Of this part alone.
    pub span_id: u64,
    /// Whether all parts go to a collector, however they end.
    pub is_sampled: bool,
}

impl TraceContext {
    /// The one among a header's tagged fields. One that is cut short is none, and no reason to refuse its request.
    pub(crate) fn read(fields: &TaggedFields) -> Option<Self> {
        let mut bytes = &*fields.as_slice().iter().find(|field| field.tag == TAG)?.bytes;
        Some(Self {
            trace_id: bytes.try_get_u128().ok()?,
            span_id: bytes.try_get_u64().ok()?,
            is_sampled: bytes.try_get_u8().ok()? & SAMPLED != 0,
        })
    }

    pub(crate) fn write(self, fields: &mut TaggedFields) {
        let mut bytes = Vec::new();
        bytes.put_u128(self.trace_id);
        bytes.put_u64(self.span_id);
        bytes.put_u8(if self.is_sampled { SAMPLED } else { 0 });
        fields.push(TAG, bytes.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_context_is_absent_and_trailing_bytes_are_ignored() {
        for length in 0..40 {
            let mut fields = TaggedFields::EMPTY;
            fields.push(TAG, vec![1; length].into());
            assert_eq!(TraceContext::read(&fields).is_some(), length >= 25, "{length}");
        }
    }
}
