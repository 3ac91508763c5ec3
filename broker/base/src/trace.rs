//! Request tracing: trace IDs, a log line for slow requests, and spans for a collector (ADR 0014).
//!
//! ```text
//! trace from the header, or new ─► Tracer::begin ─► handler and its peer requests ─► Tracer::end
//!     slow ─► log line              slow, failed or sampled ─► Running::spans
//! ```
//!
//! Any other request costs only some arithmetic, with no allocation, lock or system call.

use std::cell::Cell;
use std::net::SocketAddr;
use std::time::Duration;

use config::BrokerConfig;
use tokio::sync::mpsc;
use tracing::Level;
use wire::{ApiKey, ErrorCode, Str, TraceContext};
use world::Rng;

use crate::log_limiter::LogLimiter;

/// The maximum number of spans that are queued for the collector. Further spans are dropped.
pub const SPANS_MAX: usize = 2048;
/// The length to which client IDs are truncated. They can be up to 32 KiB long.
const CLIENT_ID_MAX: usize = 255;

/// A completed request.
#[derive(Clone, Debug)]
pub struct Span {
    /// The trace and span IDs.
    pub trace: TraceContext,
    /// The parent span, if another broker sent the request.
    pub parent_id: Option<u64>,
    pub api: ApiKey,
    /// The API version.
    pub version: i16,
    /// The correlation ID, which also appears in the client's log.
    pub correlation_id: i32,
    /// The client ID from the request header.
    pub client_id: String,
    /// The client's address.
    pub peer: SocketAddr,
    /// When the request was fully received, by [`world::Clock::tick`].
    pub started_at: Duration,
    /// The duration and result.
    pub outcome: Outcome,
}

/// The duration and result of a request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Outcome {
    /// The processing time, excluding `wait_time`.
    pub duration: Duration,
    /// The time spent in intended waits, such as for records or for other members to join a group.
    pub wait_time: Duration,
    /// The most severe error code in the response.
    pub error: Option<ErrorCode>,
    /// Whether the error is the broker's fault.
    pub is_failed: bool,
}

/// Returns the client ID, truncated for logs and spans.
pub fn client_id(full_id: Option<&Str>) -> String {
    let full_id: &str = full_id.map_or("", |id| id);
    full_id[..full_id.floor_char_boundary(CLIENT_ID_MAX)].to_owned()
}

/// The request tracer of one shard.
pub struct Tracer {
    /// The state of the ID generator. It is seeded once, because real randomness needs a system
    /// call.
    id_state: Cell<u64>,
    /// The upper half of all trace IDs that start on this shard.
    trace_id_prefix: u64,
    slow_threshold: Cell<Option<Duration>>,
    sample_every: Cell<u64>,
    /// When a disk hangs, every request is slow.
    log_limiter: LogLimiter,
}

impl Tracer {
    pub fn new(rng: &dyn Rng, broker: &BrokerConfig) -> Self {
        let tracer = Self {
            id_state: Cell::new(rng.next_u64("trace")),
            trace_id_prefix: rng.next_u64("trace"),
            slow_threshold: Cell::default(),
            sample_every: Cell::default(),
            log_limiter: LogLimiter::default(),
        };
        tracer.configure(broker);
        tracer
    }

    /// Applies the settings, which may change at run time.
    pub fn configure(&self, broker: &BrokerConfig) {
        self.slow_threshold
            .set(u64::try_from(broker.slow_request_ms).ok().map(Duration::from_millis));
        self.sample_every.set(broker.trace_sample_every.unsigned_abs());
    }

    /// Returns the trace context for a new request, as a child of `parent` if there is one.
    pub fn begin(&self, parent: Option<TraceContext>) -> TraceContext {
        let span_id = self.next_id();
        match parent {
            Some(parent) => TraceContext { span_id, ..parent },
            None => TraceContext {
                trace_id: u128::from(self.trace_id_prefix) << 64 | u128::from(span_id),
                span_id,
                is_sampled: span_id.checked_rem(self.sample_every.get()) == Some(0),
            },
        }
    }

    /// Returns the next SplitMix64 value. IDs never repeat, and are uniform for collectors that
    /// sample by their last bytes.
    fn next_id(&self) -> u64 {
        self.id_state.set(self.id_state.get().wrapping_add(0x9e37_79b9_7f4a_7c15));
        let mix = |id: u64, shift: u32, factor: u64| (id ^ id >> shift).wrapping_mul(factor);
        let id = mix(self.id_state.get(), 30, 0xbf58_476d_1ce4_e5b9);
        mix(mix(id, 27, 0x94d0_49bb_1331_11eb), 31, 1)
    }

    /// Ends a request's trace. `span` is called only if the request is logged or collected.
    pub fn end(
        &self,
        trace: TraceContext,
        outcome: Outcome,
        collector: Option<&mpsc::Sender<Span>>,
        span: impl FnOnce() -> Span,
    ) {
        let is_slow =
            self.slow_threshold.get().is_some_and(|threshold| outcome.duration >= threshold);
        let collector =
            if is_slow || outcome.is_failed || trace.is_sampled { collector } else { None };
        if !is_slow && collector.is_none() && !tracing::enabled!(Level::TRACE) {
            return;
        }
        let span = span();
        let now = span.started_at + outcome.duration + outcome.wait_time;
        log(&span, is_slow.then(|| self.log_limiter.try_acquire(now)).flatten());
        if let Some(collector) = collector {
            // Drop the span if the queue is full: requests never wait for the collector.
            let _ = collector.try_send(span);
        }
    }
}

/// Logs a request. If `suppressed` is set, logs a slow request warning with the number of warnings
/// suppressed before it.
fn log(span: &Span, suppressed: Option<u64>) {
    macro_rules! line {
        ($level:expr, $message:literal) => {
            tracing::event!(
                $level,
                request = %format_args!("{:032x}", span.trace.trace_id),
                api = span.api.name(),
                version = span.version,
                took_ms = span.outcome.duration.as_micros() as f64 / 1000.0,
                error = span.outcome.error.map(ErrorCode::name),
                client_id = span.client_id,
                correlation_id = span.correlation_id,
                peer = %span.peer,
                left_out = suppressed.filter(|count| *count > 0),
                $message
            )
        };
    }
    match suppressed {
        Some(_) => line!(Level::WARN, "slow request"),
        None => line!(Level::TRACE, "request"),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn tracer(sample_every: u64) -> Tracer {
        Tracer {
            id_state: Cell::new(1),
            trace_id_prefix: 2,
            slow_threshold: Cell::new(Some(Duration::from_secs(1))),
            sample_every: Cell::new(sample_every),
            log_limiter: LogLimiter::default(),
        }
    }

    #[test]
    fn requests_get_unique_ids_and_are_sampled_at_the_configured_rate() {
        for (every, expected) in [(0, 0..=0), (1, 10_000..=10_000), (100, 70..=130)] {
            let tracer = tracer(every);
            let all: Vec<_> = (0..10_000).map(|_| tracer.begin(None)).collect();
            assert_eq!(all.iter().map(|it| it.trace_id).collect::<BTreeSet<_>>().len(), all.len());
            assert!(expected.contains(&all.iter().filter(|it| it.is_sampled).count()), "{every}");
        }
    }

    #[test]
    fn sampling_decision_is_inherited_from_the_parent() {
        let parent = TraceContext { trace_id: 7, span_id: 8, is_sampled: true };
        let child = tracer(0).begin(Some(parent));
        assert!(child.trace_id == 7 && child.span_id != 8 && child.is_sampled, "{child:?}");
    }

    #[test]
    fn slow_failed_or_sampled_spans_are_collected_without_blocking() {
        let (normal, long) = (Outcome::default(), Duration::from_secs(1));
        for (every, outcome, expected) in [
            (0, normal, 0),
            (0, Outcome { wait_time: long, error: Some(ErrorCode::InvalidTopic), ..normal }, 0),
            (0, Outcome { duration: long, ..normal }, 2),
            (0, Outcome { is_failed: true, ..normal }, 2),
            (1, normal, 2),
        ] {
            let (tracer, (collector, spans)) = (tracer(every), mpsc::channel(2));
            let trace = tracer.begin(None);
            let span = || Span {
                trace,
                parent_id: None,
                api: ApiKey::Fetch,
                version: 12,
                correlation_id: 1,
                client_id: String::new(),
                peer: ([127, 0, 0, 1], 1).into(),
                started_at: Duration::ZERO,
                outcome,
            };
            (0..3).for_each(|_| tracer.end(trace, outcome, Some(&collector), span));
            assert_eq!(spans.len(), expected, "{outcome:?}");
        }
    }

    #[test]
    fn long_client_id_is_truncated_at_a_char_boundary() {
        assert_eq!(client_id(Some(&"ü".repeat(200).into())), "ü".repeat(127));
    }
}
