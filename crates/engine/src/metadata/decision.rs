//! The result of handling a request: the metadata records to append and the reply, like Kafka's
//! `ControllerResult`.

use super::record::Record;

/// The result of a request. Its records are appended atomically before the reply is sent. If there
/// are none, nothing changes and the reply can be sent immediately.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision<R> {
    /// The records to append.
    pub records: Vec<Record>,
    /// The reply to the request.
    pub reply: R,
}

impl<R> Decision<R> {
    /// Creates a decision without records.
    pub(super) fn reply_only(reply: R) -> Self {
        Self { records: Vec::new(), reply }
    }

    /// Transforms the reply, keeping the records.
    pub(super) fn map<T>(self, map_reply: impl FnOnce(R) -> T) -> Decision<T> {
        Decision { records: self.records, reply: map_reply(self.reply) }
    }

    /// Drops the records if `validate_only` is set, keeping the reply.
    pub(super) fn unless_validate_only(mut self, validate_only: bool) -> Self {
        if validate_only {
            self.records.clear();
        }
        self
    }
}
