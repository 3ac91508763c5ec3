//! Trace context propagation between brokers. The three parts of a W3C `traceparent` are sent in a
//! tagged field of the request header (KIP-482, ADR 0014). Receivers that do not know the tag
//! ignore it.

use bytes::{Buf, BufMut};

use crate::{Tag, TaggedFields};

/// The sampled bit of the trace flags.
const SAMPLED: u8 = 1;

/// The context of one broker's span of a client request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceContext {
    /// The trace ID, shared by all work that the request causes on any broker. Also serves as the
    /// request ID.
    pub trace_id: u128,
    pub span_id: u64,
    /// Whether all spans of the trace are exported, regardless of their outcome.
    pub is_sampled: bool,
}

impl TraceContext {
    /// Reads the context from a header's tagged fields. A truncated context is treated as absent
    /// and does not fail the request.
    pub(crate) fn read(fields: &TaggedFields) -> Option<Self> {
        let mut bytes = &fields.get(Tag::TraceContext)?[..];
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
        fields.add(Tag::TraceContext, bytes.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_context_is_absent_and_trailing_bytes_are_ignored() {
        for length in 0..40 {
            let mut fields = TaggedFields::EMPTY;
            fields.add(Tag::TraceContext, vec![1; length].into());
            assert_eq!(TraceContext::read(&fields).is_some(), length >= 25, "{length}");
        }
    }
}
