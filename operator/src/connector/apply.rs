//! Sends the requests that bring a connector in line with its spec. Each reconcile starts from what the
//! workers report, so the operator can stop between any two of them.

use std::rc::Rc;
use std::time::Duration;

use ::client::admin::protection::{Change, Object, ObjectKind};
use crds::connect::connector::{ConnectorDeletionPolicy, ConnectorReason, DesiredConnectorState};
use crds::{Cluster, Connect, Connector, ConnectorStatus};
use serde_json::{Value, json};

use super::config::{self, RESET_KEY};
use super::values::Values;
use super::{Memory, Problem, plan, status};
use crate::connect::client;
use crate::connect::references::{Redactor, Sources};
use crate::connect::rest::{Rest, RestError};
use crate::kafka::{Admin, AdminError};
use crate::platform::{ConnectPlatform, PlatformError};
use crate::security::SecurityPlatform;
use crate::security::secret::Data;

/// How often a rejected configuration is validated again. The cause may be a database that is down.
const REVALIDATE_AFTER: Duration = Duration::from_secs(5);
/// The kubelet refreshes mounts within this time, whatever the workers report.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(150);
const ERRORS_SHOWN: usize = 3;

/// One reconcile of a connector.
pub(crate) struct Executor<'a> {
    pub(crate) platform: &'a dyn ConnectPlatform,
    pub(crate) security: &'a dyn SecurityPlatform,
    pub(crate) connect: &'a Connect,
    pub(crate) connector: &'a Connector,
    pub(crate) rest: Rest<'a>,
    pub(crate) admin: Result<Rc<dyn Admin>, AdminError>,
    pub(crate) memory: &'a mut Memory,
    pub(crate) redactor: Redactor,
    pub(crate) now: Duration,
}

fn applying(message: &str) -> Problem {
    (ConnectorReason::Applying, message.to_owned())
}

fn platform_problem(error: PlatformError) -> Problem {
    match error {
        PlatformError::Invalid(message) => (ConnectorReason::InvalidSecret, message),
        error => (ConnectorReason::StepFailed, error.to_string()),
    }
}

impl<'a> Executor<'a> {
    fn name(&self) -> &'a str {
        self.connector.metadata.name.as_deref().unwrap_or_default()
    }

    fn problem(&self, error: RestError) -> Problem {
        match error {
            RestError::Unreachable(cause) => (ConnectorReason::ConnectNotReady, cause),
            RestError::Rebalancing | RestError::NotFound => applying("the workers are rebalancing"),
            RestError::Invalid(message) | RestError::Failed(message) => {
                (ConnectorReason::StepFailed, self.redactor.apply(&message))
            }
        }
    }

    /// Sends a request without a body to a path below the connector's.
    async fn request(&self, method: &str, path: &str) -> Result<Value, RestError> {
        self.rest.send(method, &format!("/connectors/{}{path}", self.name()), &Value::Null).await
    }

    /// Reads a document of the connector; null if there is none.
    async fn read(&self, path: &str) -> Result<Value, Problem> {
        match self.request("GET", path).await {
            Err(RestError::NotFound) => Ok(Value::Null),
            response => response.map_err(|error| self.problem(error)),
        }
    }

    async fn act(&self, method: &str, path: &str) -> Result<(), Problem> {
        self.request(method, path).await.map(drop).map_err(|error| self.problem(error))
    }

    async fn values(&mut self) -> Result<Values<'a>, Problem> {
        let directory =
            self.platform.worker_layout(self.connect).map_err(platform_problem)?.secrets_dir;
        Values::open(self.security, self.connect, (self.name(), directory), &mut self.redactor)
            .await
            .map_err(platform_problem)
    }

    /// Returns the reason and message of `Ready`.
    pub(crate) async fn apply(
        &mut self,
        cluster: &Cluster,
        status: &mut ConnectorStatus,
    ) -> Result<Problem, Problem> {
        let mut values = self.values().await?;
        let running: Option<Data> = serde_json::from_value(self.read("/config").await?).ok();
        let desired = self.desired_config(cluster, &mut values, running.as_ref()).await;
        let failure = status::update(status, &self.read("/status").await?, &self.redactor);
        status.last_reset = running
            .as_ref()
            .and_then(|it| it.get(RESET_KEY))
            .map(|it| it.chars().take(64).collect());
        let configured = match desired {
            Ok(desired) => self.configure(&desired, running.as_ref(), &values, status).await,
            Err(problem) => Err(problem),
        };
        // A rejected change leaves the previous configuration running, so that is still supervised.
        let is_rejected = matches!(
            configured,
            Err((ConnectorReason::InvalidConfig | ConnectorReason::InvalidSecret, _))
        );
        if running.is_some() && (configured.is_ok() || is_rejected) {
            self.supervise(failure, status).await?;
        }
        configured?;
        Ok(match self.memory.failures.cause() {
            Some(cause) => (
                ConnectorReason::TaskFailed,
                format!("{cause}; hint: the worker's log has the stack trace"),
            ),
            None => status::readiness(status, self.connector.spec.state),
        })
    }

    async fn desired_config(
        &mut self,
        cluster: &Cluster,
        values: &mut Values<'_>,
        running: Option<&Data>,
    ) -> Result<Data, Problem> {
        config::check(self.connector)
            .map_err(|message| (ConnectorReason::InvalidConfig, message))?;
        let client = client::settings(self.security, self.connect, cluster).await;
        let client = client.map_err(|(_, message)| (ConnectorReason::ConnectNotReady, message))?;
        client.get("password").iter().for_each(|it| self.redactor.add(it));
        let conceal = |value: &str| {
            self.redactor.add(value);
            values.add(value)
        };
        let sources = Sources { security: self.security, connect: self.connect, client: &client };
        let expanded =
            sources.expand(&self.connector.spec.config, conceal).await.map_err(platform_problem)?;
        Ok(config::complete(
            expanded,
            self.connector,
            self.connect,
            running.and_then(|it| it.get(RESET_KEY)),
        ))
    }

    /// Succeeds once the workers have the desired configuration.
    async fn configure(
        &mut self,
        desired: &Data,
        running: Option<&Data>,
        values: &Values<'_>,
        status: &ConnectorStatus,
    ) -> Result<(), Problem> {
        values.store(running.unwrap_or(&Data::new())).await.map_err(platform_problem)?;
        if running == Some(desired) {
            return Ok(());
        }
        let digest = values.salt.digest(&json!(desired).to_string());
        if let Some((rejected, problem, until)) = &self.memory.rejected
            && *rejected == digest
            && self.now < *until
        {
            return Err(problem.clone());
        }
        self.await_delivery(values).await?;
        let result = self.replace(desired, running, status).await;
        if let Err(problem @ (ConnectorReason::InvalidConfig | ConnectorReason::ResetFailed, _)) =
            &result
        {
            self.memory.rejected = Some((
                digest,
                problem.clone(),
                self.platform.world().clock.tick() + REVALIDATE_AFTER,
            ));
        }
        result?;
        *self.memory = Memory::default();
        Err(applying("the configuration was applied"))
    }

    async fn await_delivery(&mut self, values: &Values<'_>) -> Result<(), Problem> {
        if values.is_delivered(self.rest).await.map_err(|error| self.problem(error))? {
            self.memory.undelivered_since = None;
            return Ok(());
        }
        let waited = self.now - *self.memory.undelivered_since.get_or_insert(self.now);
        if waited >= DELIVERY_TIMEOUT {
            return Ok(());
        }
        // A refresh may run before the kubelet has seen the new Secret, so it is repeated.
        let version = format!("{}-{}", values.marker().unwrap_or_default(), waited.as_secs() / 3);
        self.platform
            .refresh_worker_mounts(self.connect, &version)
            .await
            .map_err(platform_problem)?;
        Err(applying("waiting for the workers to receive the values of Secrets"))
    }

    /// Validates the configuration, performs a requested reset, and creates or updates the connector.
    async fn replace(
        &self,
        desired: &Data,
        running: Option<&Data>,
        status: &ConnectorStatus,
    ) -> Result<(), Problem> {
        let (spec, body) = (&self.connector.spec, json!(desired));
        let rejected = |error| match error {
            RestError::Invalid(message) | RestError::Failed(message)
                if message.contains("Failed to find any class") =>
            {
                let hint = "the Connect's status.plugins lists the classes; add a plugin to its spec.plugins";
                (
                    ConnectorReason::InvalidConfig,
                    format!(
                        "spec.class: the workers have no connector {}; hint: {hint}",
                        spec.class
                    ),
                )
            }
            RestError::Invalid(message) => {
                (ConnectorReason::InvalidConfig, self.redactor.apply(&message))
            }
            error => self.problem(error),
        };
        let validation = self
            .rest
            .send("PUT", &format!("/connector-plugins/{}/config/validate", spec.class), &body)
            .await;
        // A connector's own validation may throw, which is reported as a server error.
        let validation = validation.map_err(|error| match error {
            RestError::Failed(message) => rejected(RestError::Invalid(message)),
            error => rejected(error),
        })?;
        let errors = config::validation_errors(&validation);
        if !errors.is_empty() {
            let shown: Vec<_> =
                errors.iter().take(ERRORS_SHOWN).map(|it| self.redactor.apply(it)).collect();
            return Err((ConnectorReason::InvalidConfig, shown.join("; ")));
        }
        // A sink commits over the offsets of its group.
        if running
            .is_none_or(|it| config::running_group(&json!(it)) != config::running_group(&body))
            && let Some(refusal) = self.refusal(&body, Change::Adopt).await?
        {
            return Err((
                ConnectorReason::InvalidConfig,
                format!("{refusal}; hint: give the sink its own group"),
            ));
        }
        let Some(running) = running else {
            let body = json!({ "name": self.name(), "config": body, "initial_state": plan::state_name(spec.state) });
            return self.rest.send("POST", "/connectors", &body).await.map(drop).map_err(rejected);
        };
        // The connector stays stopped until the token is stored, so repeating the deletion loses nothing.
        if running.get(RESET_KEY) != desired.get(RESET_KEY) {
            if let Some(refusal) = self.refusal(&json!(running), Change::RemoveOffsets).await? {
                return Err((ConnectorReason::ResetFailed, refusal));
            }
            self.delete_offsets(status).await?;
        }
        self.rest
            .send("PUT", &format!("/connectors/{}/config", self.name()), &body)
            .await
            .map(drop)
            .map_err(rejected)
    }

    /// Asks the brokers about a change to the group of the sink with this configuration. A worker then makes the change
    /// as an ordinary client.
    async fn refusal(&self, config: &Value, change: Change) -> Result<Option<String>, Problem> {
        let Some(group) = config::running_group(config) else { return Ok(None) };
        if group.contains("${") {
            return Ok(Some("the sink's group comes from a Secret or a provider, so its owner cannot be checked".to_owned()));
        }
        let result = async {
            self.admin.clone()?.refusal(Object::new(ObjectKind::Group, &group), change).await
        };
        result.await.map_err(|error| (ConnectorReason::StepFailed, error.to_string()))
    }

    async fn delete_offsets(&self, status: &ConnectorStatus) -> Result<(), Problem> {
        let is_stopped = matches!(status.state.as_deref(), Some("STOPPED" | "FAILED"))
            && status.tasks.is_empty();
        self.act("PUT", "/stop").await?;
        if !is_stopped {
            return Err(applying("stopping the connector to delete its offsets"));
        }
        self.request("DELETE", "/offsets").await.map(drop).map_err(|error| {
            match self.problem(error) {
                (ConnectorReason::StepFailed, message) => (ConnectorReason::ResetFailed, message),
                problem => problem,
            }
        })
    }

    /// Applies the desired state, and restarts what has failed.
    async fn supervise(
        &mut self,
        failure: Option<String>,
        status: &mut ConnectorStatus,
    ) -> Result<(), Problem> {
        let (desired, observed) =
            (self.connector.spec.state, status.state.clone().unwrap_or_default());
        let is_due = self.memory.failures.observe(failure, self.now);
        if let Some(action) =
            plan::transition(&observed, desired).filter(|_| observed != "FAILED" || is_due)
        {
            self.act("PUT", &format!("/{action}")).await?;
        }
        if is_due && (desired != DesiredConnectorState::Stopped || observed == "FAILED") {
            self.act("POST", "/restart?includeTasks=true&onlyFailed=true").await?;
            status.restarts += 1;
        }
        Ok(())
    }

    /// Removes the connector from the workers, and its values from their Secret. Returns why its offsets were kept
    /// despite its policy, if they were.
    pub(crate) async fn delete(
        &mut self,
        cluster: &Cluster,
        status: &mut ConnectorStatus,
    ) -> Result<Option<String>, Problem> {
        let values = self.values().await?;
        let running = self.read("/config").await?;
        let mut retention = None;
        if !running.is_null() {
            let deletes_offsets =
                self.connector.spec.deletion_policy == ConnectorDeletionPolicy::DeleteOffsets;
            if deletes_offsets && cluster.spec.deletion_protection {
                retention = Some("the Cluster has deletionProtection".to_owned());
            } else if deletes_offsets {
                retention = self.refusal(&running, Change::Delete).await?;
            }
            if deletes_offsets && retention.is_none() {
                status::update(status, &self.read("/status").await?, &self.redactor);
                self.delete_offsets(status).await.map_err(|(reason, message)| match reason {
                    ConnectorReason::ResetFailed => (
                        reason,
                        message
                            + "; hint: set deletionPolicy to Retain to delete the connector anyway",
                    ),
                    _ => (reason, message),
                })?;
            }
            self.act("DELETE", "").await?;
        }
        values.store(&Data::new()).await.map_err(platform_problem)?;
        Ok(retention)
    }
}
