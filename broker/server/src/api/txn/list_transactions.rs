//! Handles ListTransactions (API key 66): lists the transactional IDs that this broker coordinates
//! (KIP-664, KIP-994, KIP-1152).

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_base::errors::KafkaCode;
use engine::txn::{State, Transactions};
use patterns::Re2;
use wire::list_transactions::response::TransactionState;
use wire::{ErrorCode, ListTransactionsRequest, ListTransactionsResponse, Str};
use world::tasks::{Pool, blocking};

use super::super::context::RequestContext;

/// States that Kafka's clients know, and that this coordinator never enters.
const UNUSED_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];
/// The maximum size of a transactional ID pattern, both as text and compiled.
const PATTERN_BYTES_MAX: usize = 64 << 10;

struct Filter {
    states: Vec<State>,
    /// The producer IDs to match. An empty set matches all.
    producer_ids: BTreeSet<i64>,
    started_before_ms: Option<i64>,
}

impl Filter {
    fn apply(&self, transactions: &Transactions) -> Vec<TransactionState> {
        let matching = transactions.iter().filter(|(_, it)| {
            self.states.contains(&it.state)
                && (self.producer_ids.is_empty() || self.producer_ids.contains(&it.producer.id))
                && self.started_before_ms.is_none_or(|limit| it.started_ms < limit)
        });
        let listed = matching.map(|(id, it)| TransactionState {
            transactional_id: Str::from(&**id),
            producer_id: it.producer.id,
            transaction_state: Str::from_static(it.state.name()),
            ..Default::default()
        });
        listed.collect()
    }
}

pub(crate) async fn handle(
    ctx: RequestContext,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let (error_code, transaction_states) = match list(&ctx, &request).await {
        Ok(listed) => (0, listed),
        Err(code) => (code.number(), Vec::new()),
    };
    let known = State::ALL.map(State::name);
    let mut unknown_state_filters = request.state_filters;
    unknown_state_filters.retain(|name| !known.iter().chain(&UNUSED_STATES).any(|it| name == it));
    ListTransactionsResponse {
        error_code,
        unknown_state_filters,
        transaction_states,
        ..Default::default()
    }
}

async fn list(
    ctx: &RequestContext,
    request: &ListTransactionsRequest,
) -> Result<Vec<TransactionState>, ErrorCode> {
    let pattern = request.transactional_id_pattern.as_deref().filter(|it| !it.is_empty());
    let pattern =
        pattern.map(|it| compile(it).ok_or(ErrorCode::InvalidRegularExpression)).transpose()?;
    let names = &request.state_filters;
    let is_selected = |state: &State| names.is_empty() || names.iter().any(|it| it == state.name());
    let filter = Arc::new(Filter {
        states: State::ALL.into_iter().filter(is_selected).collect(),
        producer_ids: request.producer_id_filters.iter().copied().collect(),
        started_before_ms: (request.duration_filter >= 0)
            .then(|| ctx.now().wall_ms.saturating_sub(request.duration_filter)),
    });
    let (router, mut listed) = (&ctx.shard().router, Vec::new());
    for index in 0..router.len() {
        let filter = Arc::clone(&filter);
        let result = router.shard(index).call(move |shard| {
            let coordinator = &shard.transactions.coordinator;
            // Fail rather than return a partial list, because tools treat an unlisted transaction
            // as hanging.
            if coordinator.has_unreadable_partition() {
                return Err(ErrorCode::CoordinatorNotAvailable);
            }
            coordinator
                .read_all(|transactions| filter.apply(transactions))
                .map_err(|error| error.code())
        });
        listed
            .extend(result.await.ok_or(ErrorCode::CoordinatorNotAvailable)??.into_iter().flatten());
    }
    let Some(pattern) = pattern else { return Ok(listed) };
    let matching = move || {
        listed.retain(|it| pattern.matches(&it.transactional_id));
        listed
    };
    Ok(blocking(&*ctx.node().world.tasks, Pool::Read, matching).await)
}

/// Compiles a pattern that must match a whole id.
fn compile(pattern: &str) -> Option<Re2> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return None;
    }
    Re2::new(pattern, &[PATTERN_BYTES_MAX]).ok()
}
