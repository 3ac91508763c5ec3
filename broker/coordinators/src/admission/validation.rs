//! The admission stages that check a batch's records: schemas first, then decompression.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use broker_base::ids::PartitionId;
use broker_base::log_config::log_config;
use broker_cluster::node::Node;
use broker_replicas::partition::AppendRejection;
use bytes::BytesMut;
use engine::TopicId;
use engine::log::LogConfig;
use engine::log::admit::{Origin, needs_codec};
use engine::metadata::Resource;
use storage::AppendError;
use tokio::sync::Mutex;

use super::decompression::{Decompressor, TurnBudget};
use crate::registry::{Policy, Registry, ValidationOutcome};

/// Limits the validation work of one connection, on all shards together.
#[derive(Default)]
pub struct ConnectionWork {
    budget: TurnBudget,
    /// Lets only one of the connection's queues decompress at a time.
    turn: Mutex<()>,
}

/// What a topic requires of its batches.
struct Rules {
    log: Arc<LogConfig>,
    schemas: Option<(Arc<Registry>, Arc<Policy>)>,
}

/// The next validation step of a batch, or `Valid` if none remains.
#[derive(Clone, Copy)]
pub(super) enum Progress {
    Unchecked,
    /// The schema check could not finish on the shard, so the schema registry must run it.
    NeedsSchemas,
    /// The batch needs no further schema check, but is too large to decompress on the shard.
    NeedsPool(Origin),
    Valid(Origin),
}

/// Checks the batches for one shard's partitions.
pub(super) struct Validator {
    node: Arc<Node>,
    /// `None` while the schema registry is off.
    registry: Option<Arc<Registry>>,
    decompressor: Arc<Decompressor>,
    /// The cached rules of each topic, and the metadata version that they were read from.
    rules: RefCell<(u64, BTreeMap<TopicId, Rc<Rules>>)>,
}

impl Validator {
    pub(super) fn new(
        node: Arc<Node>,
        registry: Option<Arc<Registry>>,
        decompressor: Arc<Decompressor>,
    ) -> Self {
        Self { node, registry, decompressor, rules: RefCell::default() }
    }

    /// Whether the topic's records are checked against schemas.
    pub(super) fn checks_schemas(&self, id: PartitionId) -> bool {
        self.rules(id).schemas.is_some()
    }

    /// Checks as much as is possible without waiting.
    pub(super) fn check_now(
        &self,
        id: PartitionId,
        batch: &mut BytesMut,
        connection: &ConnectionWork,
    ) -> Result<Progress, AppendRejection> {
        let rules = self.rules(id);
        if rules.schemas.is_none() && !needs_codec(batch, &rules.log) {
            Ok(Progress::Valid(Origin::Client))
        } else if connection.budget.is_spent() {
            Ok(Progress::Unchecked)
        } else {
            self.check_on_shard(&rules, batch, &connection.budget)
        }
    }

    /// Completes the checks. The returned origin tells the log which checks it still has to run.
    pub(super) async fn check(
        &self,
        id: PartitionId,
        batch: &mut BytesMut,
        connection: &ConnectionWork,
        mut progress: Progress,
    ) -> Result<Origin, AppendRejection> {
        let rules = self.rules(id);
        loop {
            progress = match progress {
                Progress::Valid(origin) => return Ok(origin),
                Progress::Unchecked => {
                    let _turn = connection.turn.lock().await;
                    connection.budget.yield_if_spent().await;
                    self.check_on_shard(&rules, batch, &connection.budget)?
                }
                // The registry schedules this work itself, and may have to wait for another broker.
                Progress::NeedsSchemas => match &rules.schemas {
                    None => Progress::Unchecked,
                    Some((registry, policy)) => {
                        let verdict;
                        (*batch, verdict) = registry.validate(policy, std::mem::take(batch)).await;
                        let origin = into_result(verdict)?;
                        if needs_codec(batch, &rules.log) {
                            Progress::NeedsPool(origin)
                        } else {
                            Progress::Valid(origin)
                        }
                    }
                },
                Progress::NeedsPool(origin) => {
                    let _turn = connection.turn.lock().await;
                    let verdict;
                    (*batch, verdict) =
                        self.decompressor.check(std::mem::take(batch), origin, &rules.log).await;
                    Progress::Valid(into_result(verdict)?)
                }
            };
        }
    }

    fn check_on_shard(
        &self,
        rules: &Rules,
        batch: &mut BytesMut,
        budget: &TurnBudget,
    ) -> Result<Progress, AppendRejection> {
        let mut origin = Origin::Client;
        if let Some((registry, policy)) = &rules.schemas {
            let (verdict, work) = registry.validate_now(policy, batch);
            budget.charge(work);
            let Some(verdict) = verdict else { return Ok(Progress::NeedsSchemas) };
            origin = into_result(verdict)?;
        }
        match self.decompressor.check_now(batch, origin, &rules.log, budget) {
            Some(verdict) => into_result(verdict).map(Progress::Valid),
            None => Ok(Progress::NeedsPool(origin)),
        }
    }

    fn rules(&self, id: PartitionId) -> Rc<Rules> {
        let (state, mut cache) = (self.node.state(), self.rules.borrow_mut());
        if cache.0 != state.version {
            *cache = (state.version, BTreeMap::new());
        }
        let read = || {
            // A topic that was just deleted gets the default rules. The log then rejects the batch.
            let name = state.image.topic_by_id(id.topic).map(|it| &it.name);
            let overrides = name.map(|it| state.image.config(&Resource::Topic(Arc::clone(it))));
            let config = state.settings.topic_lenient(&overrides.unwrap_or_default());
            let schemas = self.registry.as_ref().and_then(|registry| {
                Some((Arc::clone(registry), Arc::new(Policy::for_topic(&state, name?)?)))
            });
            Rc::new(Rules {
                log: Arc::new(log_config(&config, &state.settings.broker, id)),
                schemas,
            })
        };
        Rc::clone(cache.1.entry(id.topic).or_insert_with(read))
    }
}

fn into_result(verdict: ValidationOutcome) -> Result<Origin, AppendRejection> {
    match verdict {
        ValidationOutcome::Append(origin) => Ok(origin),
        ValidationOutcome::Reject(error) => Err(AppendError::Rejected(error).into()),
        ValidationOutcome::Retry(reason) => {
            Err(AppendRejection::Unvalidated(format!("schema registry: {reason}")))
        }
    }
}
