//! Checks the keys or values of a batch against the registry.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::State;
use super::state::Definition;
use super::subject::without_default_context;
use crate::framing::{self, Payload, SchemaId};
use crate::{Budget, Error, Format, Validator};

const CACHE_BYTES_MAX: usize = 32 << 20;
/// Charged for each schema that is looked up.
const LOOKUP_STEPS: usize = 20;
/// Charged for each schema that is compiled, in addition to a step for each byte of the result.
const COMPILE_STEPS: usize = 100_000;

/// How much of a key or value is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// Its schema id belongs to the subject.
    Id,
    /// Its payload also matches that schema.
    Full,
    /// It is JSON without a prefix, and matches the subject's latest version.
    Json,
}

/// What a topic requires of its keys or values.
#[derive(Clone, Debug)]
pub struct Rule {
    /// How much is checked.
    pub level: Level,
    /// A subject, or a prefix followed by `*`.
    pub subject: String,
}

/// The reason that a key or value was not accepted.
#[derive(Debug)]
pub enum Failure {
    /// No change to the registry could make it valid.
    Invalid(Error),
    /// It is invalid unless the state is out of date.
    Unmatched(Error),
    /// The check needs a [`Checker`] with a cache, which may be slow.
    Deferred,
}

/// Keeps the most recently compiled validators alive.
#[derive(Default)]
pub struct ValidatorCache(Mutex<Cached>);

#[derive(Default)]
struct Cached {
    validators: VecDeque<Arc<Validator>>,
    bytes: usize,
}

impl ValidatorCache {
    fn insert(&self, validator: &Arc<Validator>) {
        let mut cached = lock(&self.0);
        cached.bytes += validator.memory_bytes();
        while cached.bytes > CACHE_BYTES_MAX
            && let Some(oldest) = cached.validators.pop_front()
        {
            cached.bytes -= oldest.memory_bytes();
        }
        cached.validators.push_back(Arc::clone(validator));
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Applies one rule to consecutive records, which usually have the same schema.
pub struct Checker<'a> {
    state: &'a State,
    rule: &'a Rule,
    cache: Option<&'a ValidatorCache>,
    accepted: Option<SchemaId>,
    validator: Option<Arc<Validator>>,
}

impl<'a> Checker<'a> {
    /// Creates a checker. Without a cache, it neither compiles schemas nor parses JSON.
    pub fn new(state: &'a State, rule: &'a Rule, cache: Option<&'a ValidatorCache>) -> Self {
        Self { state, rule, cache, accepted: None, validator: None }
    }

    /// Checks a key or value. `header` is the value of its schema ID header.
    ///
    /// # Errors
    /// If the data violates the rule, or cannot be checked without a cache.
    #[inline]
    pub fn check(
        &mut self,
        data: &[u8],
        header: Option<&[u8]>,
        budget: &mut Budget,
    ) -> Result<(), Failure> {
        if self.rule.level == Level::Json {
            return self.check_json(data, budget);
        }
        let (id, payload) = framing::split(data, header).map_err(Failure::Invalid)?;
        if self.accepted != Some(id) {
            self.select(id, budget)?;
        }
        self.validator
            .as_ref()
            .map_or(Ok(()), |it| it.validate(payload, budget).map_err(Failure::Invalid))
    }

    fn select(&mut self, id: SchemaId, budget: &mut Budget) -> Result<(), Failure> {
        let (state, subject) = (self.state, without_default_context(&self.rule.subject));
        let mut steps = LOOKUP_STEPS;
        let mut is_allowed = |(name, _): (&str, i32)| {
            steps += 1;
            subject.strip_suffix('*').map_or(name == subject, |prefix| name.starts_with(prefix))
        };
        let matched = state
            .find(subject, id)
            .find(|(id, _)| state.uses_of(subject, *id, false).any(&mut is_allowed));
        budget.add_overhead(steps);
        let (_, definition) = matched.ok_or_else(|| {
            Failure::Unmatched(Error::new(format_args!(
                "schema id {id} is not registered under subject '{subject}'"
            )))
        })?;
        if self.rule.level == Level::Full {
            self.validator = Some(self.compiled(definition, budget)?);
        }
        self.accepted = Some(id);
        Ok(())
    }

    fn check_json(&mut self, data: &[u8], budget: &mut Budget) -> Result<(), Failure> {
        let validator = match &self.validator {
            Some(validator) => validator,
            None => {
                let subject = without_default_context(&self.rule.subject);
                let latest = self
                    .state
                    .versions_of(subject, false)
                    .next_back()
                    .and_then(|(_, it)| self.state.definition(subject, it.id).ok());
                let latest = latest.filter(|it| it.schema_type == Format::Json);
                let latest = latest.ok_or_else(|| {
                    Failure::Unmatched(Error::new(format_args!(
                        "subject '{subject}' has no JSON Schema"
                    )))
                })?;
                self.validator.insert(self.compiled(latest, budget)?)
            }
        };
        validator.validate(Payload::plain(data), budget).map_err(Failure::Unmatched)
    }

    fn compiled(
        &self,
        definition: &Definition,
        budget: &mut Budget,
    ) -> Result<Arc<Validator>, Failure> {
        let existing = lock(&definition.validator).upgrade();
        let Some(cache) = self.cache else {
            return existing
                .filter(|_| definition.schema_type != Format::Json)
                .ok_or(Failure::Deferred);
        };
        if let Some(existing) = existing {
            return Ok(existing);
        }
        budget.add_overhead(COMPILE_STEPS);
        let validator = Arc::new(
            self.state.parse_stored(definition).map_err(Failure::Invalid)?.into_validator(),
        );
        cache.insert(&validator);
        *lock(&definition.validator) = Arc::downgrade(&validator);
        budget.add_overhead(validator.memory_bytes());
        Ok(validator)
    }
}
