//! The controller's input state, and the result of handling a request. That result is a
//! [`Decision`]: the metadata records to append and the reply, like Kafka's `ControllerResult`.
//!
//! The operations are methods of [`Controller`], each defined next to its request type, in modules
//! such as `topics`, `configs`, `brokers`, `heartbeat`, `partitions` and `maintenance`.

use config::Settings;
use wire::ownership::Actor;

use super::image::Image;
use super::record::Record;

/// Turns requests into metadata records. It only reads the state.
#[derive(Clone, Copy, Debug)]
pub struct Controller<'a> {
    /// The state after all records decided so far.
    pub image: &'a Image,
    /// The settings of the broker that runs the controller.
    pub settings: &'a Settings,
    /// For whom the request was sent.
    pub actor: &'a Actor,
}

impl<'a> Controller<'a> {
    /// Creates a controller for the requests of brokers and ordinary clients.
    pub fn new(image: &'a Image, settings: &'a Settings) -> Self {
        Self { image, settings, actor: &Actor::Client }
    }

    /// Returns a controller for a request that was sent for `actor`.
    #[must_use]
    pub fn acting_for(self, actor: &'a Actor) -> Self {
        Self { actor, ..self }
    }
}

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
