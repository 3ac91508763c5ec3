//! Validates the records of a produced batch against their topic's policy.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::BytesMut;
use engine::log::AdmitError;
use engine::log::admit::{FAULTS_MAX, Origin, RecordFault};
use engine::metadata::Resource;
use schemas::Budget;
use schemas::framing::{KEY_HEADER, VALUE_HEADER};
use schemas::limits::DECODED_BYTES_MAX;
use schemas::registry::{Checker, Failure, Level, Rule};
use wire::record::{Batch, CompressError, Limits};
use world::tasks::{Pool, blocking};

use super::Registry;
use crate::metadata::State;

/// A batch that is larger after decompression, or takes more steps, is validated in the pool.
const INLINE_BYTES_MAX: usize = 2 << 20;
const INLINE_STEPS_MAX: usize = 250_000;
/// Charged for describing a violation.
const VIOLATION_STEPS: usize = 200;
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
const PARTS: [(&str, &[u8]); 2] = [("key", KEY_HEADER), ("value", VALUE_HEADER)];

/// A topic's validation settings.
pub(crate) struct Policy {
    topic: Arc<str>,
    /// For keys and for values.
    rules: [Option<Rule>; 2],
    pub(crate) is_enforced: bool,
}

impl Policy {
    /// Returns `None` if the topic is not validated.
    pub(crate) fn of(state: &State, topic: &Arc<str>) -> Option<Self> {
        let overrides = state.image.config(&Resource::Topic(Arc::clone(topic)));
        overrides.keys().find(|key| key.starts_with("klamm.schema."))?;
        let config = state.settings.topic_as_known(&overrides);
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

/// Names the topics whose validation was set before the registry was turned off.
pub(crate) fn warn_if_disabled(state: &State) {
    if !state.settings.broker.schema_registry_enable {
        for Policy { topic, .. } in
            state.image.topics().filter_map(|it| Policy::of(state, &it.name))
        {
            tracing::warn!(%topic, "records are not validated, because klamm.schema.registry.enable is false");
        }
    }
}

/// What happens to a batch.
pub(crate) enum Verdict {
    Append(Origin),
    Reject(AdmitError),
    /// It cannot be validated now, for this reason.
    Retry(String),
}

/// Invalid records by topic, and by whether they were rejected.
#[derive(Default)]
pub(crate) struct Violations(Mutex<BTreeMap<(Arc<str>, bool), Tally>>);

#[derive(Default)]
struct Tally {
    records: u64,
    next_warning: Duration,
}

impl Violations {
    pub(crate) fn for_each(&self, mut each: impl FnMut(&str, bool, u64)) {
        for ((topic, is_rejected), tally) in &*self.0.lock().expect("no panic while it is held") {
            each(topic, *is_rejected, tally.records);
        }
    }
}

/// The violations in one batch.
#[derive(Default)]
struct Findings {
    faults: Vec<RecordFault>,
    invalid_records: u64,
    unreadable: Option<AdmitError>,
    /// A newer state of the registry might accept a record.
    needs_sync: bool,
    /// Set once the batch is decompressed.
    origin: Option<Origin>,
}

impl Registry {
    /// Validates a batch on the calling shard. Returns `None` if that would be slow or would have to wait.
    pub(crate) fn validate_now(&self, policy: &Policy, batch: &[u8]) -> Option<Verdict> {
        let findings = self.examine(policy, batch, false).filter(|it| !it.needs_sync)?;
        Some(self.conclude(policy, findings))
    }

    pub(crate) async fn validate(
        self: &Arc<Self>,
        policy: &Arc<Policy>,
        batch: BytesMut,
    ) -> (BytesMut, Verdict) {
        let before = self.snapshot().position;
        let (mut batch, mut findings) = self.examine_in_pool(policy, batch).await;
        if findings.needs_sync {
            match self.sync().await {
                Err(reason) if policy.is_enforced => return (batch, Verdict::Retry(reason)),
                _ if self.snapshot().position == before => {}
                _ => (batch, findings) = self.examine_in_pool(policy, batch).await,
            }
        }
        (batch, self.conclude(policy, findings))
    }

    async fn examine_in_pool(
        self: &Arc<Self>,
        policy: &Arc<Policy>,
        batch: BytesMut,
    ) -> (BytesMut, Findings) {
        let (registry, policy) = (Arc::clone(self), Arc::clone(policy));
        let work = move || {
            let findings =
                registry.examine(&policy, &batch, true).expect("the pool defers nothing");
            (batch, findings)
        };
        blocking(&*self.node.world.tasks, Pool::Schemas, work).await
    }

    fn examine(&self, policy: &Policy, batch: &[u8], is_in_pool: bool) -> Option<Findings> {
        // The log refuses a damaged batch with its own error, which clients retry.
        let Ok(batch) = Batch::parse(batch) else { return Some(Findings::default()) };
        let findings = match self.examine_records(policy, &batch, is_in_pool) {
            Ok(findings) => findings?,
            Err(AdmitError::Packed(CompressError::TooLarge { .. })) if !is_in_pool => return None,
            Err(error) => {
                Findings { unreadable: Some(error), invalid_records: 1, ..Findings::default() }
            }
        };
        Some(if findings.invalid_records > 0 && batch.verify().is_err() {
            Findings::default()
        } else {
            findings
        })
    }

    fn examine_records(
        &self,
        policy: &Policy,
        batch: &Batch<'_>,
        is_in_pool: bool,
    ) -> Result<Option<Findings>, AdmitError> {
        let (output_max, mut budget, cache) = match is_in_pool {
            true => (DECODED_BYTES_MAX, Budget::for_batch(), Some(&self.validators)),
            false if batch.payload().len() > INLINE_BYTES_MAX => return Ok(None),
            false => (INLINE_BYTES_MAX, Budget::new(INLINE_STEPS_MAX), None),
        };
        let (snapshot, mut findings) = (self.snapshot(), Findings::default());
        let mut checkers = policy
            .rules
            .each_ref()
            .map(|rule| Some(Checker::new(&snapshot.state, rule.as_ref()?, cache)));
        let records = batch.records(Limits { output_max }).map_err(AdmitError::Packed)?;
        findings.origin = Some(Origin::of_decompressed(batch, records.bytes()));
        for (index, record) in (0..).zip(&records) {
            let record = record.map_err(AdmitError::Records)?;
            for ((checker, data), (part, header)) in
                checkers.iter_mut().zip([record.key, record.value]).zip(PARTS)
            {
                let (Some(checker), Some(data)) = (checker, data) else { continue };
                let header =
                    record.headers().filter(|it| it.key == header).last().and_then(|it| it.value);
                let (error, needs_sync) = match checker.check(data, header, &mut budget) {
                    Ok(()) => continue,
                    Err(Failure::Deferred) => return Ok(None),
                    Err(Failure::Invalid(error)) => (error, false),
                    Err(Failure::Unmatched(error)) => (error, true),
                };
                findings.needs_sync |= needs_sync;
                findings.invalid_records += 1;
                if findings.faults.len() < FAULTS_MAX {
                    findings.faults.push(RecordFault {
                        index,
                        message: format!("record {index} has an invalid {part}: {error}"),
                    });
                }
                if budget.spend(VIOLATION_STEPS).is_err() {
                    return Ok(is_in_pool.then_some(findings));
                }
                break;
            }
        }
        Ok(Some(findings))
    }

    fn conclude(&self, policy: &Policy, findings: Findings) -> Verdict {
        let Findings { faults, invalid_records, unreadable, origin, .. } = findings;
        let append = Verdict::Append(origin.unwrap_or(Origin::Client));
        let error = match (unreadable, faults.first()) {
            (Some(error), _) => error,
            (None, Some(first)) => {
                AdmitError::InvalidRecord { message: first.message.clone(), faults }
            }
            (None, None) => return append,
        };
        let series_max =
            usize::try_from(self.node.state().settings.broker.metrics_topics_max).unwrap_or(0);
        let mut tallies = self.violations.0.lock().expect("no panic while it is held");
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
        if policy.is_enforced { Verdict::Reject(error) } else { append }
    }
}
