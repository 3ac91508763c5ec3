//! On whose behalf requests are made. It goes with the work and not with the connection, which many share (ADR 0014).

use wire::TraceContext;

tokio::task_local! {
    static CURRENT: TraceContext;
}

/// Has each request that `work` itself makes say that it is part of this trace; not those of tasks that it starts.
pub fn within<F: Future>(trace: TraceContext, future: F) -> impl Future<Output = F::Output> {
    CURRENT.scope(trace, future)
}

/// What the caller is [`within`], if anything.
pub fn current() -> Option<TraceContext> {
    CURRENT.try_get().ok()
}
