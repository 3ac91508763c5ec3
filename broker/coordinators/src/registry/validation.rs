//! Broker-side schema validation: checks the records of a produced batch against their topic's
//! settings.
//!
//! Validation work is measured in steps, which approximate CPU time. A batch is validated in one or
//! more turns ([`Turn`]), each limited in steps, so that an expensive batch cannot block a shard.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_base::metadata::State;
use bytes::BytesMut;
use engine::log::AdmitError;
use engine::log::admit::{InvalidRecordDetail, MAX_RECORD_ERRORS, Origin};
use engine::metadata::Resource;
use schemas::Budget;
use schemas::framing::{KEY_HEADER, VALUE_HEADER};
use schemas::limits::{DECODED_BYTES_MAX, RECORD_STEPS_MAX};
use schemas::registry::{Checker, Failure, Level, Rule};
use wire::record::{Batch, CompressError, Limits};
use world::tasks::{Pool, blocking};

use super::Registry;

/// The maximum decompressed size of a batch that is validated on the shard's thread. Larger batches
/// are validated in the schema thread pool.
const INLINE_BYTES_MAX: usize = 2 << 20;
/// The step limit of a whole batch. A batch that exceeds it is rejected as too large.
const BATCH_STEPS_MAX: usize = 40 * RECORD_STEPS_MAX;
/// A step takes about as long as decompressing this many bytes.
const BYTES_PER_STEP: usize = 16;
/// The steps that are charged for building the error message of an invalid record.
const VIOLATION_STEPS: usize = 200;
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
const PARTS: [(&str, &[u8]); 2] = [("key", KEY_HEADER), ("value", VALUE_HEADER)];

/// A topic's validation settings.
pub(crate) struct Policy {
    topic: Arc<str>,
    /// The rule for keys, and the rule for values.
    pub(super) rules: [Option<Rule>; 2],
    pub(crate) is_enforced: bool,
}

impl Policy {
    /// Returns `None` if the topic is not validated.
    pub(crate) fn for_topic(state: &State, topic: &Arc<str>) -> Option<Self> {
        let overrides = state.image.config(&Resource::Topic(Arc::clone(topic)));
        overrides.keys().find(|key| key.starts_with("klamm.schema."))?;
        let config = state.settings.topic_lenient(&overrides);
        let rule = |part: &str, level: &str, subject: String| {
            let level = match level {
                "id" => Level::Id,
                "full" => Level::Full,
                "json" => Level::Json,
                _ => return None,
            };
            Some(Rule {
                level,
                subject: if subject.is_empty() { format!("{topic}-{part}") } else { subject },
            })
        };
        let rules = [
            rule("key", &config.schema_key_validation, config.schema_key_subject),
            rule("value", &config.schema_value_validation, config.schema_value_subject),
        ];
        let is_enforced = config.schema_validation_mode == "enforce";
        rules.iter().any(Option::is_some).then(|| Self {
            topic: Arc::clone(topic),
            rules,
            is_enforced,
        })
    }
}

/// If the registry is disabled, logs a warning for each topic that still has validation settings.
pub fn warn_if_disabled(state: &State) {
    if !state.settings.broker.schema_registry_enable {
        for Policy { topic, .. } in
            state.image.visible_topics().filter_map(|it| Policy::for_topic(state, &it.name))
        {
            tracing::warn!(%topic, "records are not validated, because klamm.schema.registry.enable is false");
        }
    }
}

/// What happens to a batch.
pub(crate) enum ValidationOutcome {
    Append(Origin),
    Reject(AdmitError),
    /// The batch cannot be validated now, for this reason.
    Retry(String),
}

/// Counts invalid records by topic, and by whether they were rejected.
#[derive(Default)]
pub struct Violations(Mutex<BTreeMap<(Arc<str>, bool), Tally>>);

#[derive(Default)]
struct Tally {
    records: u64,
    next_warning: Duration,
}

impl Violations {
    pub fn for_each(&self, mut visit: impl FnMut(&str, bool, u64)) {
        for ((topic, is_rejected), tally) in &*self.0.lock().expect("the lock is not poisoned") {
            visit(topic, *is_rejected, tally.records);
        }
    }
}

/// One time slice of a batch's validation (ADR 0028). A batch starts on the shard's thread, then
/// gets one quick turn in the thread pool, then slow turns in the pool until it is done.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    OnShard,
    Quick,
    Slow,
}

impl Turn {
    /// The steps after which the turn ends.
    fn steps(self) -> usize {
        match self {
            Self::OnShard => 250_000,
            Self::Quick => 5_000_000,
            Self::Slow => RECORD_STEPS_MAX,
        }
    }

    /// Returns the step budget for the next key or value. Only a slow turn grants the full budget,
    /// so only a slow turn can reject a record as too complex.
    fn budget(self, used: usize) -> Budget {
        match self {
            Self::Slow => Budget::for_record(),
            _ => Budget::new(self.steps().saturating_sub(used)),
        }
    }
}

/// The violations that one turn found in a batch.
#[derive(Default)]
struct Findings {
    faults: Vec<InvalidRecordDetail>,
    invalid_records: u64,
    unreadable: Option<AdmitError>,
    /// Whether a rejected record might be valid according to a newer state of the registry.
    needs_sync: bool,
    /// Set once the batch is decompressed.
    origin: Option<Origin>,
    bytes: Option<usize>,
    steps: usize,
    /// The index of the first record that the turn did not finish.
    resume_at: Option<i32>,
}

impl Registry {
    /// Validates a batch on the calling shard. The outcome is `None` if that would be slow or would
    /// have to wait. Also returns the work that was done, in decompressed bytes.
    pub(crate) fn validate_now(
        &self,
        policy: &Policy,
        batch: &[u8],
    ) -> (Option<ValidationOutcome>, usize) {
        let findings = self.examine(policy, batch, Turn::OnShard, 0);
        let work = findings.bytes.unwrap_or(INLINE_BYTES_MAX) + findings.steps * BYTES_PER_STEP;
        let is_final = findings.resume_at.is_none() && !findings.needs_sync;
        (is_final.then(|| self.conclude(policy, findings)), work)
    }

    pub(crate) async fn validate(
        self: &Arc<Self>,
        policy: &Arc<Policy>,
        batch: BytesMut,
    ) -> (BytesMut, ValidationOutcome) {
        let before = self.snapshot().position;
        let (mut batch, mut findings) = self.examine_in_pool(policy, batch).await;
        if findings.needs_sync {
            match self.sync().await {
                Err(reason) if policy.is_enforced => {
                    return (batch, ValidationOutcome::Retry(reason.to_string()));
                }
                _ if self.snapshot().position == before => {}
                _ => (batch, findings) = self.examine_in_pool(policy, batch).await,
            }
        }
        (batch, self.conclude(policy, findings))
    }

    async fn examine_in_pool(
        self: &Arc<Self>,
        policy: &Arc<Policy>,
        mut batch: BytesMut,
    ) -> (BytesMut, Findings) {
        let (mut turn, mut first, mut steps) = (Turn::Quick, 0, 0);
        loop {
            let permit = match turn {
                Turn::Slow => Arc::clone(&self.slow_batches).acquire_owned().await.ok(),
                _ => None,
            };
            let (registry, policy) = (Arc::clone(self), Arc::clone(policy));
            let work = move || {
                let _permit = permit;
                let findings = registry.examine(&policy, &batch, turn, first);
                (batch, findings)
            };
            let mut findings;
            (batch, findings) = blocking(&*self.node.world.tasks, Pool::Schemas, work).await;
            steps += findings.steps;
            // One invalid record decides the outcome.
            if findings.invalid_records > 0 {
                return (batch, findings);
            }
            let Some(next) = findings.resume_at else {
                return (batch, findings);
            };
            if steps > BATCH_STEPS_MAX {
                findings.unreadable = Some(AdmitError::TooSlowToValidate);
                return (batch, findings);
            }
            (turn, first) = (Turn::Slow, next);
        }
    }

    /// Validates records for one turn, starting with the record at index `first`.
    fn examine(&self, policy: &Policy, batch: &[u8], turn: Turn, first: i32) -> Findings {
        // Let a corrupt batch pass: the log rejects it with an error that clients retry.
        let Ok(batch) = Batch::parse(batch) else { return Findings::default() };
        let deferred = || Findings { resume_at: Some(first), ..Findings::default() };
        if turn == Turn::OnShard && batch.payload().len() > INLINE_BYTES_MAX {
            return deferred();
        }
        let findings = match self.examine_records(policy, &batch, turn, first) {
            Ok(findings) => findings,
            Err(AdmitError::Compression(CompressError::TooLarge { .. }))
                if turn == Turn::OnShard =>
            {
                return deferred();
            }
            Err(error) => {
                Findings { unreadable: Some(error), invalid_records: 1, ..Findings::default() }
            }
        };
        if findings.invalid_records > 0 && batch.verify().is_err() {
            Findings::default()
        } else {
            findings
        }
    }

    fn examine_records(
        &self,
        policy: &Policy,
        batch: &Batch<'_>,
        turn: Turn,
        first: i32,
    ) -> Result<Findings, AdmitError> {
        let (output_max, cache) = match turn {
            Turn::OnShard => (INLINE_BYTES_MAX, None),
            _ => (DECODED_BYTES_MAX, Some(&self.validators)),
        };
        let (snapshot, mut findings) = (self.snapshot(), Findings::default());
        let mut checkers = policy
            .rules
            .each_ref()
            .map(|rule| Some(Checker::new(&snapshot.state, rule.as_ref()?, cache)));
        let records = batch.records(Limits { output_max }).map_err(AdmitError::Compression)?;
        findings.origin = Some(Origin::check_decompressed(batch, records.bytes()));
        findings.bytes = Some(records.bytes().len());
        let steps_max = turn.steps();
        for (index, record) in (0..).zip(&records).skip(first as usize) {
            let record = record.map_err(AdmitError::Records)?;
            if findings.steps >= steps_max {
                return Ok(Findings { resume_at: Some(index), ..findings });
            }
            for ((checker, data), (part, header)) in
                checkers.iter_mut().zip([record.key, record.value]).zip(PARTS)
            {
                let (Some(checker), Some(data)) = (checker, data) else { continue };
                let header =
                    record.headers().filter(|it| it.key == header).last().and_then(|it| it.value);
                let mut budget = turn.budget(findings.steps);
                let result = checker.check(data, header, &mut budget);
                findings.steps += budget.used();
                let is_final = turn == Turn::Slow || !budget.is_exhausted();
                let (error, needs_sync) = match result {
                    Ok(()) => continue,
                    Err(Failure::Invalid(error)) if is_final => (error, false),
                    Err(Failure::Unmatched(error)) if is_final => (error, true),
                    Err(_) => return Ok(Findings { resume_at: Some(index), ..findings }),
                };
                findings.needs_sync |= needs_sync;
                findings.invalid_records += 1;
                findings.steps += VIOLATION_STEPS;
                if findings.faults.len() < MAX_RECORD_ERRORS {
                    findings.faults.push(InvalidRecordDetail {
                        index,
                        message: format!("invalid {part}: {error}"),
                    });
                }
                break;
            }
        }
        Ok(findings)
    }

    /// Converts the findings to an outcome, and counts and logs any violations.
    fn conclude(&self, policy: &Policy, findings: Findings) -> ValidationOutcome {
        let Findings { faults, invalid_records, unreadable, origin, .. } = findings;
        let append = ValidationOutcome::Append(origin.unwrap_or(Origin::Client));
        let error = match (unreadable, faults.first()) {
            (Some(error), _) => error,
            (None, Some(first)) => {
                let message = format!("record {} has an {}", first.index, first.message);
                AdmitError::InvalidRecord { message, record_errors: faults }
            }
            (None, None) => return append,
        };
        let series_max =
            usize::try_from(self.node.state().settings.broker.metrics_topics_max).unwrap_or(0);
        let mut tallies = self.violations.0.lock().expect("the lock is not poisoned");
        let mut key = (Arc::clone(&policy.topic), policy.is_enforced);
        if tallies.len() >= series_max && !tallies.contains_key(&key) {
            key.0 = "(others)".into();
        }
        let (tally, now) = (tallies.entry(key).or_default(), self.node.now().tick);
        tally.records += invalid_records;
        if now >= tally.next_warning {
            tally.next_warning = now + WARNING_INTERVAL;
            tracing::warn!(topic = %policy.topic, rejected = policy.is_enforced, reason = error.to_string(), "schema validation failed");
        }
        if policy.is_enforced { ValidationOutcome::Reject(error) } else { append }
    }
}
