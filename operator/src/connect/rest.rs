//! A client for the REST API of Kafka Connect. No list in that API is paged.

use std::time::Duration;

use client::http::Request;
use crds::connect::connector::DesiredConnectorState;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use world::World;

use super::api::{Offsets, Plugin, Report, State, TaskConfig, without_nulls};
use super::login;
use crate::security::secret::Data;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// A change of state may wait for a rebalance.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);
/// For requests that run a connector's own code. The workers give up after 90 seconds, and then say where it hung.
const PLUGIN_TIMEOUT: Duration = Duration::from_secs(100);
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// Why a request failed. A message may contain confidential values.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestError {
    /// No worker responded.
    #[error("{0}")]
    Unreachable(String),
    /// Status 401.
    #[error("the workers refuse the password of their REST port")]
    Unauthorized,
    /// Status 409. The workers also respond so if they have not seen a new connector yet.
    #[error("the workers are rebalancing")]
    Rebalancing,
    /// Status 404.
    #[error("the workers have no such connector or task")]
    NotFound,
    /// Status 400.
    #[error("{0}")]
    Invalid(String),
    /// Any other status, or a response that is not understood.
    #[error("{0}")]
    Failed(String),
}

/// What a restart includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartScope {
    /// The connector's instance and all tasks.
    All,
    /// Those of them that have failed.
    Failed,
    /// The instance, if it has failed.
    FailedInstance,
    /// The instance, while its tasks go on.
    Instance,
    /// One task.
    Task(u32),
}

/// The ready workers of one Connect. Any of them forwards a request to the one that must handle it.
#[derive(Clone)]
pub struct Rest {
    /// The clock and the network.
    pub world: World,
    /// The host and port of each worker.
    pub workers: Vec<(String, u16)>,
    /// They are tried in turn. Workers without a login ignore them, and pass them on to those that have one.
    pub passwords: Vec<String>,
}

pub(super) fn path_segment(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

fn path(connector: &str, suffix: &str) -> String {
    format!("/connectors/{}{suffix}", path_segment(connector))
}

fn if_found<T>(result: Result<T, RestError>) -> Result<Option<T>, RestError> {
    match result {
        Err(RestError::NotFound) => Ok(None),
        result => result.map(Some),
    }
}

impl Rest {
    /// Returns a client for each worker alone.
    pub(crate) fn each_worker(&self) -> impl Iterator<Item = Self> {
        self.workers.iter().map(|worker| Self { workers: vec![worker.clone()], ..self.clone() })
    }

    /// Whether a worker has joined its group.
    pub async fn is_healthy(&self) -> bool {
        self.get::<Value>("/health", CONNECT_TIMEOUT).await.is_ok()
    }

    pub(crate) async fn plugins(&self) -> Result<Vec<Plugin>, RestError> {
        self.get("/connector-plugins", READ_TIMEOUT).await
    }

    pub(crate) async fn connectors(&self) -> Result<Vec<String>, RestError> {
        self.get("/connectors", READ_TIMEOUT).await
    }

    /// Returns a connector's state, if it has ever been assigned to a worker.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn report(&self, connector: &str) -> Result<Option<Report>, RestError> {
        if_found(self.get(&path(connector, "/status"), READ_TIMEOUT).await)
    }

    pub(crate) async fn config(&self, connector: &str) -> Result<Option<Data>, RestError> {
        if_found(self.get(&path(connector, "/config"), READ_TIMEOUT).await.map(without_nulls))
    }

    /// The tasks of a paused or failed connector keep the configuration that they were created with.
    pub(crate) async fn task_configs(&self, connector: &str) -> Result<Vec<Data>, RestError> {
        let tasks: Vec<TaskConfig> = self.get(&path(connector, "/tasks"), READ_TIMEOUT).await?;
        Ok(tasks.into_iter().map(|task| without_nulls(task.config)).collect())
    }

    pub(crate) async fn validate(&self, class: &str, config: &Data) -> Result<Value, RestError> {
        let path = format!("/connector-plugins/{}/config/validate", path_segment(class));
        self.send("PUT", &path, json!(config), PLUGIN_TIMEOUT).await
    }

    /// Whether the worker takes `tasks` for a number of tasks. The class gets no other setting, so it connects to nothing.
    pub(crate) async fn accepts_tasks(&self, class: &str, tasks: &str) -> Result<bool, RestError> {
        let path = format!("/connector-plugins/{}/config/validate", path_segment(class));
        let body = json!({ "connector.class": class, "tasks.max": tasks });
        let response: Value = self.send("PUT", &path, body, READ_TIMEOUT).await?;
        let mut values =
            response["configs"].as_array().into_iter().flatten().map(|it| &it["value"]);
        Ok(values.any(|value| value["name"] == "tasks.max" && value["errors"] == json!([])))
    }

    pub(crate) async fn create(
        &self,
        connector: &str,
        config: &Data,
        state: DesiredConnectorState,
    ) -> Result<(), RestError> {
        let body = json!({ "name": connector, "config": config, "initial_state": State::from(state).as_str() });
        self.send("POST", "/connectors", body, PLUGIN_TIMEOUT).await.map(drop)
    }

    pub(crate) async fn update(&self, connector: &str, config: &Data) -> Result<(), RestError> {
        self.send("PUT", &path(connector, "/config"), json!(config), PLUGIN_TIMEOUT).await.map(drop)
    }

    pub(crate) async fn remove(&self, connector: &str) -> Result<(), RestError> {
        self.change("DELETE", &path(connector, "")).await
    }

    pub(crate) async fn set_state(
        &self,
        connector: &str,
        state: DesiredConnectorState,
    ) -> Result<(), RestError> {
        let action = match state {
            DesiredConnectorState::Running => "/resume",
            DesiredConnectorState::Paused => "/pause",
            DesiredConnectorState::Stopped => "/stop",
        };
        self.change("PUT", &path(connector, action)).await
    }

    /// Requests a restart.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn restart(&self, connector: &str, scope: RestartScope) -> Result<(), RestError> {
        let action = match scope {
            RestartScope::All => "/restart?includeTasks=true",
            RestartScope::Failed => "/restart?includeTasks=true&onlyFailed=true",
            RestartScope::FailedInstance => "/restart?onlyFailed=true",
            RestartScope::Instance => "/restart",
            RestartScope::Task(id) => &format!("/tasks/{id}/restart"),
        };
        self.change("POST", &path(connector, action)).await
    }

    /// Returns a connector's committed offsets.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn offsets(&self, connector: &str) -> Result<Offsets, RestError> {
        self.get(&path(connector, "/offsets"), PLUGIN_TIMEOUT).await
    }

    /// Changes the listed offsets of a stopped connector, and returns the workers' comment.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn set_offsets(
        &self,
        connector: &str,
        offsets: &Offsets,
    ) -> Result<String, RestError> {
        let response = self
            .send("PATCH", &path(connector, "/offsets"), json!(offsets), PLUGIN_TIMEOUT)
            .await?;
        Ok(response["message"].as_str().unwrap_or_default().to_owned())
    }

    pub(crate) async fn delete_offsets(&self, connector: &str) -> Result<(), RestError> {
        self.send("DELETE", &path(connector, "/offsets"), Value::Null, PLUGIN_TIMEOUT)
            .await
            .map(drop)
    }

    async fn change(&self, method: &str, path: &str) -> Result<(), RestError> {
        self.send(method, path, Value::Null, CHANGE_TIMEOUT).await.map(drop)
    }

    async fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        timeout: Duration,
    ) -> Result<T, RestError> {
        let body = self.send("GET", path, Value::Null, timeout).await?;
        serde_json::from_value(body).map_err(|error| {
            RestError::Failed(format!("the response to GET {path} is not understood: {error}"))
        })
    }

    async fn send(
        &self,
        method: &str,
        path: &str,
        body: Value,
        timeout: Duration,
    ) -> Result<Value, RestError> {
        let mut result = self.send_with(self.passwords.first(), method, path, &body, timeout).await;
        for password in self.passwords.iter().skip(1) {
            if result == Err(RestError::Unauthorized) {
                result = self.send_with(Some(password), method, path, &body, timeout).await;
            }
        }
        result
    }

    /// Tries each worker until one has accepted the request. A read also moves on if that worker does not respond.
    async fn send_with(
        &self,
        password: Option<&String>,
        method: &str,
        path: &str,
        body: &Value,
        timeout: Duration,
    ) -> Result<Value, RestError> {
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header("host", "localhost")
            .header("content-type", "application/json");
        if let Some(password) = password {
            request = request.header("authorization", login::header(password));
        }
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = request.body(body).map_err(|error| RestError::Invalid(error.to_string()))?;
        let mut failure = RestError::Unreachable("no worker is ready".to_owned());
        for (host, port) in &self.workers {
            let unreachable =
                |cause| RestError::Unreachable(format!("worker {host}:{port}: {cause}"));
            let stream =
                match self.within(CONNECT_TIMEOUT, self.world.net.connect(host, *port)).await {
                    Ok(stream) => stream,
                    Err(cause) => {
                        failure = unreachable(cause);
                        continue;
                    }
                };
            failure = match self
                .within(timeout, Box::pin(client::http::send(stream, request.clone())))
                .await
            {
                Ok(response) => match decode(response.status().as_u16(), response.body()) {
                    Err(error @ (RestError::Unauthorized | RestError::Unreachable(_))) => error,
                    result => return result,
                },
                Err(cause) if method == "GET" => unreachable(cause),
                Err(cause) => return Err(unreachable(cause)),
            };
        }
        Err(failure)
    }

    async fn within<T>(
        &self,
        timeout: Duration,
        step: impl Future<Output = std::io::Result<T>>,
    ) -> Result<T, String> {
        match self.world.clock.timeout(timeout, step).await {
            Some(result) => result.map_err(|error| error.to_string()),
            None => Err(format!("no response within {} s", timeout.as_secs())),
        }
    }
}

fn decode(status: u16, body: &str) -> Result<Value, RestError> {
    let body: Value = serde_json::from_str(body).unwrap_or_default();
    let message =
        || body["message"].as_str().map_or_else(|| format!("HTTP status {status}"), str::to_owned);
    match status {
        200..300 => Ok(body),
        400 => Err(RestError::Invalid(message())),
        401 => Err(RestError::Unauthorized),
        // While a worker starts, its server answers every path with an HTML page.
        404 if body.is_null() => Err(RestError::Unreachable("a worker is starting".to_owned())),
        404 => Err(RestError::NotFound),
        409 => Err(RestError::Rebalancing),
        // A worker that forwards a request turns the leader's 409 into a 500.
        500 if message().contains("rebalance is expected") => Err(RestError::Rebalancing),
        _ => Err(RestError::Failed(message())),
    }
}
