//! Broker-side schema validation: checks the keys or values of a batch against the registry.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::State;
use super::state::RegisteredSchema;
use super::subject::{context_of, without_default_context};
use crate::framing::{self, Payload, SchemaId};
use crate::{Budget, Error, Format, Validator};

const CACHE_BYTES_MAX: usize = 32 << 20;
/// The steps charged to the [`Budget`] for looking up a schema.
const LOOKUP_STEPS: usize = 20;
/// The steps charged for compiling a schema, in addition to one step per byte of the validator.
const COMPILE_STEPS: usize = 100_000;
/// How many earlier versions are tried for plain JSON that the current one rejects.
const EARLIER_VERSIONS_MAX: usize = 32;

/// How much of a key or value is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// The schema ID must be registered under the subject.
    Id,
    /// As `Id`, and the payload must also match that schema.
    Full,
    /// The data must be JSON without a schema ID prefix, and match the subject's declared version,
    /// or else its latest.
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

impl Rule {
    /// Whether the rule names this subject.
    pub(super) fn covers(&self, subject: &str) -> bool {
        let pattern = without_default_context(&self.subject);
        pattern.strip_suffix('*').map_or(subject == pattern, |prefix| {
            subject.starts_with(prefix) && context_of(subject) == context_of(prefix)
        })
    }
}

/// The reason that a key or value was not accepted.
#[derive(Debug)]
pub enum Failure {
    /// The data is invalid whatever the registry contains.
    Invalid(Error),
    /// The data does not match this copy of the registry, which may be out of date.
    Unmatched(Error),
    /// The check may be slow, and must be repeated by a [`Checker`] that has a cache.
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
    /// For plain JSON, whether `validator` can read the data of an earlier schema, by its ID.
    readable: BTreeMap<i32, bool>,
}

impl<'a> Checker<'a> {
    /// Creates a checker. Without a cache, it neither compiles schemas nor parses JSON.
    pub fn new(state: &'a State, rule: &'a Rule, cache: Option<&'a ValidatorCache>) -> Self {
        Self { state, rule, cache, accepted: None, validator: None, readable: BTreeMap::new() }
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
            self.rule.covers(name)
        };
        let matched = state
            .find(subject, id)
            .find(|(id, _)| state.versions_with_id(subject, *id, false).any(&mut is_allowed));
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
                let current = self
                    .state
                    .versions_from_declared(subject)
                    .next()
                    .and_then(|(_, it)| self.state.definition(subject, it.id).ok());
                let current = current.filter(|it| it.schema_type == Format::Json);
                let current = current.ok_or_else(|| {
                    Failure::Unmatched(Error::new(format_args!(
                        "subject '{subject}' has no JSON Schema"
                    )))
                })?;
                self.validator.insert(self.compiled(current, budget)?)
            }
        };
        let Err(error) = validator.validate(Payload::plain(data), budget) else { return Ok(()) };
        let current = Arc::clone(validator);
        if current.may_lack_only_defaults(data, budget)
            && self.matches_earlier_version(&current, data, budget)
        {
            return Ok(());
        }
        Err(Failure::Unmatched(error))
    }

    /// Whether the data matches an earlier version whose data `current` can read. Requiring a
    /// property that has a default is a compatible change, so it must not stop older producers.
    fn matches_earlier_version(
        &mut self,
        current: &Validator,
        data: &[u8],
        budget: &mut Budget,
    ) -> bool {
        let subject = without_default_context(&self.rule.subject);
        let earlier = self.state.versions_from_declared(subject).skip(1);
        for (_, version) in earlier.take(EARLIER_VERSIONS_MAX) {
            if !budget.is_exhausted()
                && let Ok(definition) = self.state.definition(subject, version.id)
                && let Ok(earlier) = self.compiled(definition, budget)
                && earlier.validate(Payload::plain(data), budget).is_ok()
                && *self
                    .readable
                    .entry(version.id)
                    .or_insert_with(|| current.can_read_json(&earlier, budget))
            {
                return true;
            }
        }
        false
    }

    fn compiled(
        &self,
        definition: &RegisteredSchema,
        budget: &mut Budget,
    ) -> Result<Arc<Validator>, Failure> {
        let existing = lock(&definition.validator).upgrade();
        let Some(cache) = self.cache else {
            return match existing {
                Some(existing) if definition.schema_type != Format::Json => Ok(existing),
                _ => Err(Failure::Deferred),
            };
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
