//! For whom a task's requests are sent. Like the trace context, it belongs to the task and not to the connection (ADR 0043).

use wire::ownership::Actor;
use wire::{ApiKey, Str};

tokio::task_local! {
    static CURRENT: Actor;
}

/// Runs `future` so that its requests are sent for `actor`. Tasks that it spawns do not inherit that.
pub fn within<F: Future>(actor: Actor, future: F) -> impl Future<Output = F::Output> {
    CURRENT.scope(actor, future)
}

/// Returns the client ID with the current actor, if a request of this API needs one.
pub(crate) fn client_id(api: ApiKey, client_id: &str) -> Option<Str> {
    if !Actor::applies_to(api) {
        return None;
    }
    CURRENT.try_with(|actor| actor.add_to(client_id).into()).ok()
}
