//! Reads what planning a connector needs from the workers, the Secrets and the brokers.

use std::time::Duration;

use ::client::admin::protection::{Change, Object, ObjectKind};
use crds::conditions::{self, ConditionStatus, READY};
use crds::connect::connector::{
    ConnectorDeletionPolicy, ConnectorFailure, ConnectorReason, DesiredConnectorState,
};
use error_report::{ErrorReport, hinted};
use serde_json::json;

use super::plan::{Goal, Observed, Reset, Stage};
use super::values::Values;
use super::{
    Context, Problem, applying, config, group, platform_problem, restart, status, step_failed,
};
use crate::connect::api::{ConnectorType, Report, State};
use crate::connect::references::{Sources, has_provider};
use crate::connect::rest::RestError;
use crate::connect::{client, dependents, providers};
use crate::consumer_group::committed_offsets;
use crate::kafka::AdminError;
use crate::security::secret::Data;

/// The kubelet refreshes mounts within this time, whatever the workers report.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(150);
/// How long a deletion waits for tasks to stop. Those of a lost worker are reported as running.
const STOP_TIMEOUT_MS: i64 = 20_000;

fn invalid(message: String) -> Problem {
    (ConnectorReason::InvalidConfig, message)
}

/// The connector as the workers have it.
struct Existing {
    config: Data,
    tasks: Vec<Data>,
    group: Option<String>,
}

impl Existing {
    /// Whether the tasks refer to nothing that the connector does not.
    fn has_same_references(&self) -> bool {
        let mut settings = self.tasks.iter().flatten();
        settings.all(|(key, value)| {
            providers(value).next().is_none() || self.config.get(key) == Some(value)
        })
    }
}

fn has_all(task: &Data, config: &Data) -> bool {
    config.iter().all(|(key, value)| task.get(key) == Some(value))
}

/// Whether tasks that were created from `old` would differ with `new`. A connector may pass on only some of its settings.
pub(super) fn is_affected(tasks: &[Data], old: &Data, new: &Data) -> bool {
    let is_replaced = |(key, value): (&String, &String)| {
        old.get(key) == Some(value) && new.get(key) != Some(value)
    };
    tasks
        .iter()
        .any(|task| task.iter().any(is_replaced) || (has_all(task, old) && !has_all(task, new)))
}

/// Tasks that a change of their connector must replace.
pub(super) struct OutdatedTasks {
    tasks: Vec<Data>,
    /// The connector's configuration that they were created from, and when it last had that.
    config: Data,
    seen_at: Duration,
}

impl<'a> Context<'a> {
    pub(super) async fn open_values(&mut self) -> Result<Values<'a>, Problem> {
        let directory =
            self.workers.worker_layout(self.connect).map_err(platform_problem)?.secrets_dir;
        Values::open(self.security, self.connect, (self.name(), directory), &mut self.redactor)
            .await
            .map_err(platform_problem)
    }

    pub(super) async fn observe(
        &mut self,
        report: Option<Report>,
        mut values: Values<'_>,
    ) -> Result<Observed, Problem> {
        let declared = self.expand(&mut values).await;
        // This precedes the read of the configuration, which must include what the response confirms.
        self.collect_response();
        status::copy_report(self.status, report.as_ref(), &self.redactor);
        let report = report.unwrap_or_default();
        let existing = self.read_existing(&report).await?;
        let mut has_unresolved_reference = false;
        if let Some(existing) = &existing {
            let resolvable = values.resolvable();
            // The Connect keeps the providers of running connectors, so their other references are their own templates.
            has_unresolved_reference = if report.connector.state == State::Running {
                existing
                    .tasks
                    .iter()
                    .chain([&existing.config])
                    .any(|config| resolvable.lacks_value(config))
            } else {
                resolvable.unresolved(&existing.config, Some(self.connector)).is_some()
                    || existing.tasks.iter().any(|task| resolvable.unresolved(task, None).is_some())
            };
            self.status.last_reset = config::last_reset(&existing.config);
            if self.memory.change.stage != Stage::Submitting {
                self.status.group.clone_from(&existing.group);
            }
            self.observe_progress(&report, &existing.config);
        }
        let is_restart_due = self.observe_failure(&report);
        let goal = match (&self.connector.metadata.deletion_timestamp, declared) {
            (Some(time), _) => self.removal(existing.as_ref(), time.0.as_millisecond()).await,
            (None, Ok(declared)) => {
                self.configuration(declared, existing.as_ref(), &report, &values).await
            }
            (None, Err(problem)) => Err(problem),
        };
        let exists = existing.is_some();
        let has_same_references = existing.as_ref().is_some_and(Existing::has_same_references);
        // Anyone may have changed a paused connector, so only tasks that have all its settings are resumed.
        let is_resumed = report.connector.state == State::Paused
            && self.connector.spec.state == DesiredConnectorState::Running;
        let may_be_outdated = is_resumed
            && existing.as_ref().is_some_and(|existing| {
                !existing.tasks.iter().all(|task| has_all(task, &existing.config))
            });
        let outdated_for = self
            .track_outdated_tasks(existing, goal.as_ref().ok())
            .or(may_be_outdated.then_some(Duration::ZERO));
        self.memory.are_tasks_current =
            matches!(goal, Ok(Goal::Reached)) && has_same_references && outdated_for.is_none();
        Ok(Observed {
            exists,
            unassigned_for: self.track_assignment(exists, report.connector.state),
            report,
            has_unresolved_reference,
            outdated_for,
            goal: goal.unwrap_or_else(Goal::Blocked),
            stage: self.memory.change.stage,
            rejection: self.memory.change.rejection.clone(),
            is_restart_due,
        })
    }

    fn track_assignment(&mut self, exists: bool, state: State) -> Duration {
        if !exists || !matches!(state, State::Unassigned | State::Restarting) {
            self.memory.unassigned_since = None;
            return Duration::ZERO;
        }
        self.now.tick - *self.memory.unassigned_since.get_or_insert(self.now.tick)
    }

    fn track_outdated_tasks(
        &mut self,
        existing: Option<Existing>,
        goal: Option<&Goal>,
    ) -> Option<Duration> {
        let known = self.memory.outdated_tasks.take();
        let Existing { config, tasks, .. } = existing?;
        let known = known.filter(|known| known.tasks == tasks);
        if let Some(Goal::Configured { config: desired, .. }) = goal
            && known.as_ref().is_none_or(|known| known.config == config)
        {
            if is_affected(&tasks, &config, desired) {
                self.memory.outdated_tasks =
                    Some(OutdatedTasks { tasks, config, seen_at: self.now.tick });
            }
            return None;
        }
        let known = self.memory.outdated_tasks.insert(known?);
        is_affected(&tasks, &known.config, &config).then(|| self.now.tick - known.seen_at)
    }

    async fn read_existing(&self, report: &Report) -> Result<Option<Existing>, Problem> {
        // One connector's code can block the thread that answers these requests, while all tasks go on.
        let problem = |error| match error {
            RestError::Unreachable(cause) => applying(&format!("the workers are busy: {cause}")),
            error => self.problem(error),
        };
        let Some(config) = self.rest.config(self.name()).await.map_err(problem)? else {
            return Ok(None);
        };
        let is_steady = self.memory.are_tasks_current && report.connector.state == State::Running;
        let mut tasks = Vec::new();
        if !is_steady && self.connector.metadata.deletion_timestamp.is_none() {
            tasks = self.rest.task_configs(self.name()).await.map_err(problem)?;
        }
        let group = group::in_effect(&config, self.name(), report.type_);
        Ok(Some(Existing { config, tasks, group }))
    }

    pub(super) fn set_failure(&mut self, failure: Option<ConnectorFailure>) {
        self.memory.failure.clone_from(&failure);
        self.status.failure = failure;
    }

    /// Returns whether a restart is due.
    fn observe_failure(&mut self, report: &Report) -> bool {
        let spec = &self.connector.spec;
        let mut previous = self.memory.failure.take().or(self.status.failure.take());
        let user_generation = dependents::applied_user(self.connect, self.resources);
        let before = std::mem::replace(&mut self.memory.user_generation, user_generation);
        let has_new_rights = before.is_some() && before != user_generation;
        // The count starts over only if the operator has seen the cause go away.
        let created = std::mem::take(&mut self.memory.reader.created_topics);
        previous.take_if(|failure| {
            status::denied_topics(&failure.cause).any(|topic| created.contains(topic))
        });
        let cause = status::failure(report, &self.redactor);
        let failure = restart::track(
            previous,
            cause,
            report.type_,
            &spec.auto_restart.clone().unwrap_or_default(),
            self.now,
        );
        let should_run = spec.state == DesiredConnectorState::Running;
        self.set_failure(if should_run { failure } else { None });
        self.status.failure.as_ref().is_some_and(|failure| {
            // The new rights may be for another connector, so this attempt counts as any other does.
            let may_be_allowed = has_new_rights && status::is_denial(&failure.cause);
            restart::is_due(failure, self.now)
                || (may_be_allowed && failure.next_restart_at.is_some())
        })
    }

    /// Returns `spec.config` with the names of files in the place of confidential values.
    async fn expand(&mut self, values: &mut Values<'_>) -> Result<Data, Problem> {
        let client = client::settings(self.security, self.connect, self.cluster).await;
        let client = client.map_err(|(_, message)| step_failed(message))?;
        if let Some(password) = client.get("password") {
            self.redactor.add(password);
        }
        config::check(self.connector, self.connect).map_err(invalid)?;
        let conceal = |value: &str| {
            self.redactor.add(value);
            values.add(value)
        };
        let sources = Sources { security: self.security, connect: self.connect, client: &client };
        sources.expand(&self.connector.spec.config, conceal).await.map_err(platform_problem)
    }

    async fn configuration(
        &mut self,
        mut desired: Data,
        existing: Option<&Existing>,
        report: &Report,
        values: &Values<'_>,
    ) -> Result<Goal, Problem> {
        let running = existing.map(|existing| &existing.config);
        let type_ = self.declared_type(running, report).await?;
        group::add_settings(&mut desired, self.connector, self.connect, type_, running)
            .map_err(invalid)?;
        config::add_fields(&mut desired, self.connector, running);
        let reset = config::add_tokens(&mut desired, self.connector, self.status, running);
        let group = group::in_effect(&desired, self.name(), type_);
        if let Some(group) = &group {
            group::check_unshared(group, self.connector, self.connect, self.resources)
                .map_err(invalid)?;
        }

        // Workers with a new spec may accept what the previous ones have rejected.
        let identity = json!([
            desired,
            running == Some(&desired),
            self.connect.metadata.generation,
            self.is_connect_settled()
        ]);
        let change = &mut self.memory.change;
        change.pursue(values.salt.digest(&identity.to_string()), self.now.tick);
        let tasks = existing.iter().flat_map(|existing| &existing.tasks);
        let in_use: Vec<&Data> =
            running.into_iter().chain(tasks).chain(&change.submitted).collect();
        values.store(&in_use).await.map_err(platform_problem)?;
        if running == Some(&desired) {
            if report.connector.state == State::Stopped
                && self.connector.spec.state != DesiredConnectorState::Stopped
            {
                self.await_delivery(values).await?;
            }
            return Ok(Goal::Reached);
        }
        if matches!(change.stage, Stage::New | Stage::Validated) {
            self.check_groups(group.as_deref(), existing, reset).await?;
            self.await_providers(&desired, running)?;
            // The workers reject a class that they lack, whatever its values are.
            if type_ != ConnectorType::Unknown {
                self.await_delivery(values).await?;
            }
        }
        Ok(Goal::Configured { config: desired, group, reset })
    }

    /// Some sources also have the setting `topics`, so only the class tells.
    async fn declared_type(
        &self,
        running: Option<&Data>,
        report: &Report,
    ) -> Result<ConnectorType, Problem> {
        let class = &self.connector.spec.class;
        if report.type_ != ConnectorType::Unknown
            && running.and_then(|config| config.get(config::CLASS_KEY)) == Some(class)
        {
            return Ok(report.type_);
        }
        let plugins = self.rest.plugins().await.map_err(|error| self.problem(error))?;
        Ok(plugins
            .iter()
            .find(|plugin| plugin.is_named(class))
            .map_or(ConnectorType::Unknown, |plugin| plugin.type_))
    }

    fn is_connect_settled(&self) -> bool {
        let ready = self
            .connect
            .status
            .as_ref()
            .and_then(|status| conditions::get(&status.conditions, READY));
        ready.is_some_and(|ready| {
            ready.status == ConditionStatus::True
                && ready.observed_generation == self.connect.metadata.generation
        })
    }

    /// A provider, a variable or a mount may come with the same release as the setting that refers to it.
    fn await_providers(&self, desired: &Data, running: Option<&Data>) -> Result<(), Problem> {
        let mut changed = desired
            .iter()
            .filter(|(key, value)| running.and_then(|config| config.get(*key)) != Some(value));
        if changed.any(|(_, value)| providers(value).any(|name| has_provider(self.connect, name)))
            && !self.is_connect_settled()
        {
            return Err(applying(
                "waiting for the Connect to be ready, because a new setting refers to its config providers",
            ));
        }
        Ok(())
    }

    async fn await_delivery(&mut self, values: &Values<'_>) -> Result<(), Problem> {
        let class = &self.connector.spec.class;
        if values.is_delivered(&self.rest, class).await.map_err(step_failed)? {
            self.memory.undelivered_since = None;
            return Ok(());
        }
        let marker = values.marker().unwrap_or_default();
        self.memory.undelivered_since.take_if(|(awaited, _)| *awaited != marker);
        let (_, since) =
            self.memory.undelivered_since.get_or_insert((marker.clone(), self.now.tick));
        let waited = self.now.tick - *since;
        if waited >= DELIVERY_TIMEOUT {
            return Ok(());
        }
        // A refresh may run before the kubelet has seen the new Secret, so it is repeated.
        let version = format!("{marker}-{}", waited.as_secs() / 3);
        self.workers
            .refresh_worker_mounts(self.connect, &version)
            .await
            .map_err(platform_problem)?;
        Err(applying("waiting for the workers to receive the values of Secrets"))
    }

    async fn check_groups(
        &self,
        group: Option<&str>,
        existing: Option<&Existing>,
        reset: Reset,
    ) -> Result<(), Problem> {
        let current = existing.and_then(|existing| existing.group.as_deref());
        // A sink commits over the offsets of its group.
        if group != current
            && let Some(refusal) = self.refusal(group, Change::Adopt).await?
        {
            return Err(invalid(hinted(refusal, "give the sink its own group").to_string()));
        }
        if reset != Reset::No
            && let Some(refusal) = self.refusal(group, Change::RemoveOffsets).await?
        {
            return Err((ConnectorReason::ResetFailed, refusal.to_string()));
        }
        match group {
            Some(group)
                if existing.is_none()
                    && !self.connector.spec.config.contains_key(group::GROUP_KEY) =>
            {
                self.check_former_group(group).await
            }
            _ => Ok(()),
        }
    }

    /// Offsets in Connect's own default group are those of this sink, or of another installation's with the same name.
    async fn check_former_group(&self, group: &str) -> Result<(), Problem> {
        let former = group::connect_default(self.name());
        if former == group || !self.scope().covers(&former) {
            return Ok(());
        }
        let admin = self.platform.admin(&self.cluster_key()).map_err(step_failed)?;
        if committed_offsets(&admin, &former).await.map_err(step_failed)?.is_empty()
            || !committed_offsets(&admin, group).await.map_err(step_failed)?.is_empty()
            || self.refusal(Some(&former), Change::Adopt).await?.is_some()
        {
            return Ok(());
        }
        Err(invalid(format!(
            "a sink of this name has offsets in the group {former:?}; hint: set spec.config[{:?}] to that to continue \
             from them, or to {group:?} to start anew",
            group::GROUP_KEY
        )))
    }

    /// Asks the brokers about a change to a sink's group. A worker then makes the change as an ordinary client.
    async fn refusal(
        &self,
        group: Option<&str>,
        change: Change,
    ) -> Result<Option<ErrorReport>, Problem> {
        let Some(group) = group else { return Ok(None) };
        if group.contains("${") {
            return Ok(Some("the sink's group comes from a Secret or a provider, so its owner cannot be checked".into()));
        }
        let admin = self.platform.admin(&self.cluster_key()).map_err(step_failed)?;
        let refusal = admin.latest_refusal(&Object::new(ObjectKind::Group, group), change).await;
        refusal.map_err(AdminError::from).map_err(step_failed)
    }

    async fn removal(
        &mut self,
        existing: Option<&Existing>,
        deleted_ms: i64,
    ) -> Result<Goal, Problem> {
        let is_requested =
            self.connector.spec.deletion_policy == ConnectorDeletionPolicy::DeleteOffsets;
        let retention = match existing {
            _ if !is_requested => None,
            Some(_) if self.cluster.spec.deletion_protection => {
                Some("the Cluster has deletionProtection".to_owned())
            }
            Some(existing) => {
                let refusal = self.refusal(existing.group.as_deref(), Change::Delete).await?;
                refusal.map(|it| it.message)
            }
            None => None,
        };
        let deletes_offsets = is_requested && retention.is_none();
        self.memory.change.pursue(format!("removal {deletes_offsets}"), self.now.tick);
        Ok(Goal::Removed {
            deletes_offsets,
            awaits_tasks: self.now.wall_ms < deleted_ms + STOP_TIMEOUT_MS,
            retention,
        })
    }
}
