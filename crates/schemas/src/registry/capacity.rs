//! The registry's size limit, and the shares that keep one client from using all of it.
//!
//! A share covers what one ACL does. Otherwise a client would multiply it by inventing names.

use super::subject::{is_context, topic_of_subject};
use super::{Action, ApiError, Call, Result};

impl Call<'_> {
    /// Checks that a subject or context may grow.
    pub(super) fn check_capacity(&self, name: &str) -> Result<()> {
        let (bytes, bytes_max) = (self.state.bytes(), self.context.bytes_max);
        let problem = if bytes >= bytes_max {
            "The registry is full".to_owned()
        } else if is_context(name) {
            return Ok(());
        } else if bytes >= bytes_max / 2 && self.bytes_of_topic(name) >= bytes_max / 16 {
            format!(
                "The registry is half full, and subject '{name}' has used its share, which covers \
                 its topic's subjects in all contexts"
            )
        } else if bytes >= bytes_max / 4 * 3 && self.bytes_of_client() >= bytes_max / 4 {
            "The registry is nearly full, and this user's subjects have used their share".to_owned()
        } else {
            return Ok(());
        };
        Err(ApiError::not_permitted(problem)
            .hint("delete schemas permanently, or raise klamm.schema.registry.max.bytes"))
    }

    fn bytes_of_topic(&self, subject: &str) -> usize {
        let topic = topic_of_subject(subject);
        self.state.bytes_of(|it| topic_of_subject(it) == topic)
    }

    /// The size of the subjects that the client may add to. One with rights on all topics or on
    /// the registry has no share.
    fn bytes_of_client(&self) -> usize {
        let allows = self.context.allows;
        let may_grow =
            |it: &str| allows(Action::Write, Some(it)) || allows(Action::Configure, Some(it));
        if may_grow("*") || allows(Action::Configure, None) {
            return 0;
        }
        self.state.bytes_of(may_grow)
    }
}
