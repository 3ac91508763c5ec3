//! The trace context of outgoing requests. It belongs to the task and not to the connection, which
//! many tasks share (ADR 0014).

use wire::TraceContext;

tokio::task_local! {
    static CURRENT: TraceContext;
}

/// Runs `future` so that its requests carry `trace`. Tasks that it spawns do not inherit the
/// context.
pub fn within<F: Future>(trace: TraceContext, future: F) -> impl Future<Output = F::Output> {
    CURRENT.scope(trace, future)
}

/// Returns the trace context set by an enclosing [`within`], if any.
pub fn current() -> Option<TraceContext> {
    CURRENT.try_get().ok()
}
