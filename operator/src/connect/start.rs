//! Keeps new workers from running stored connectors that are outdated, or that refer to values which they lack.
//!
//! Workers start those connectors before their REST port opens, so a Connector's reconcile would come too late.

use crds::connect::ConnectReason;
use crds::{Connect, Connector, Key, Kind};

use super::references::{Redactor, Resolvable, Salt, has_provider};
use super::settings::PROVIDER;
use super::stored::{self, StoredConnectors};
use super::{
    PROPERTIES_FILE, Problem, platform_problem, providers, settings_secret_name, values_secret_name,
};
use crate::kafka::AdminError;
use crate::platform::{Event, Platform, Resources, WorkerLayout, Workers};
use crate::security::SecurityPlatform;
use crate::security::secret::{Data, OwnedSecret};

pub(crate) struct StartGuard<'a> {
    pub(crate) platform: &'a dyn Platform,
    pub(crate) security: &'a dyn SecurityPlatform,
    pub(crate) resources: &'a Resources,
    pub(crate) connect: &'a Connect,
}

fn not_ready(error: &AdminError) -> Problem {
    (ConnectReason::ClusterNotReady, error.to_string())
}

impl StartGuard<'_> {
    fn key(&self) -> Key {
        crds::resource::key(Kind::Connect, &self.connect.metadata)
    }

    fn admin(&self) -> Result<client::Admin, Problem> {
        let cluster =
            crds::resource::cluster_key(&self.connect.spec.cluster_ref, &self.connect.metadata);
        self.security.admin_client(&cluster).map_err(|error| not_ready(&error))
    }

    fn failed(&self, cause: impl std::fmt::Display) -> Problem {
        (
            ConnectReason::StepFailed,
            format!("topic {}: {cause}", self.connect.storage_topics().configs),
        )
    }

    async fn stored(&self) -> Result<StoredConnectors, Problem> {
        stored::read(&self.admin()?, &self.connect.storage_topics().configs)
            .await
            .map_err(|cause| self.failed(cause))
    }

    fn declared<'a>(&'a self, key: &'a Key, name: &str) -> Option<&'a Connector> {
        self.resources.connectors(key).find(|declared| declared.connector_name() == name)
    }

    /// Precedes the first worker. Each Connector resumes its connector once that has the declared configuration.
    pub(crate) async fn prepare(&self, layout: &WorkerLayout) -> Result<(), Problem> {
        let admin = self.admin()?;
        let id = self.connect.group_id();
        let group = admin.describe_group(&id).await.map_err(|error| not_ready(&error.into()))?;
        if group.is_some_and(|group| !group.members.is_empty()) {
            let hint = "stop the previous workers; killed ones leave after their session timeout";
            return Err((
                ConnectReason::GroupInUse,
                format!("group {id} has other members; hint: {hint}"),
            ));
        }
        self.pause_stored(layout, true).await
    }

    /// Keeps workers that return from running a connector whose Connector has changed in their absence.
    pub(crate) async fn hold(&self, name: &str) -> Result<(), Problem> {
        let stored = self.stored().await?;
        if stored
            .0
            .get(name)
            .is_none_or(|connector| connector.is_idle || connector.config.is_none())
        {
            return Ok(());
        }
        stored::pause(&self.admin()?, &self.connect.storage_topics().configs, name)
            .await
            .map_err(|error| self.failed(error))
    }

    /// Creates the Secret for values. If running workers have lost it, their next tasks would lack those values.
    pub(crate) async fn ensure_values(
        &self,
        layout: &WorkerLayout,
        workers: &Workers,
    ) -> Result<(), Problem> {
        let secret =
            OwnedSecret::for_connect(self.security, self.connect, values_secret_name(self.connect))
                .await;
        let mut secret = secret.map_err(platform_problem)?;
        if secret.stored.is_some() {
            return Ok(());
        }
        if workers.is_started {
            self.pause_stored(layout, false).await?;
        }
        secret
            .save(&Salt::random().map_err(platform_problem)?, Data::new())
            .await
            .map(drop)
            .map_err(platform_problem)
    }

    async fn pause_stored(
        &self,
        layout: &WorkerLayout,
        pauses_all_declared: bool,
    ) -> Result<(), Problem> {
        let admin = self.admin()?;
        let key = self.key();
        let secret = values_secret_name(self.connect);
        self.security.forget_secret(&key.namespace, &secret);
        let values = self
            .security
            .read_secret(&key.namespace, &secret)
            .await
            .map_err(platform_problem)?
            .unwrap_or_default();
        let resolvable = Resolvable {
            connect: self.connect,
            directory: &layout.secrets_dir,
            files: &values.data,
        };
        for (name, connector) in self.stored().await?.0 {
            if connector.is_idle || connector.config.is_none() {
                continue;
            }
            if !pauses_all_declared || self.declared(&key, &name).is_none() {
                let Some(setting) =
                    connector.configs().find_map(|config| resolvable.possibly_unresolved(config))
                else {
                    continue;
                };
                let message =
                    format!("paused {name:?} until a Connector supplies the value of {setting:?}");
                self.platform.emit(Event {
                    regarding: key.clone(),
                    is_warning: true,
                    reason: ConnectReason::ConnectorPaused.as_str().to_owned(),
                    message: Redactor::default().apply(&message),
                });
            }
            stored::pause(&admin, &self.connect.storage_topics().configs, &name)
                .await
                .map_err(|error| self.failed(error))?;
        }
        Ok(())
    }

    /// Holds back settings that lack a config provider while a connector needs it.
    pub(crate) async fn check_removed_providers(&self) -> Result<(), Problem> {
        let secret = OwnedSecret::for_connect(
            self.security,
            self.connect,
            settings_secret_name(self.connect),
        )
        .await;
        let secret = secret.map_err(platform_problem)?.stored;
        let settings = secret.as_ref().and_then(|secret| secret.data.get(PROPERTIES_FILE));
        let listed = settings.and_then(|settings| {
            settings.lines().find_map(|line| line.strip_prefix("config.providers="))
        });
        let previous = listed.into_iter().flat_map(|names| names.split(',')).map(str::trim);
        let previous = previous.filter(|name| {
            settings.is_some_and(|settings| {
                settings.contains(&format!("config.providers.{name}.class="))
            })
        });
        let removed: Vec<&str> = previous
            .filter(|name| *name != PROVIDER && !has_provider(self.connect, name))
            .collect();
        if removed.is_empty() {
            return Ok(());
        }
        let used_in = |config: &Data| {
            config
                .values()
                .flat_map(|value| providers(value))
                .find(|name| removed.contains(name))
                .map(str::to_owned)
        };
        let key = self.key();
        let mut moving = Vec::new();
        for (name, connector) in self.stored().await?.0 {
            let may_run = !connector.is_idle && connector.config.is_some();
            let mut needed = if may_run { connector.configs().find_map(used_in) } else { None };
            if let Some(declared) = self.declared(&key, &name) {
                moving.extend(needed.map(|_| name.clone()));
                needed = used_in(&declared.spec.config);
            }
            if let Some(provider) = needed {
                let message = format!(
                    "spec.config[\"config.providers\"]: connector {name:?} still refers to {provider:?}; hint: keep \
                     the provider until no connector does"
                );
                return Err((ConnectReason::InvalidSpec, Redactor::default().apply(&message)));
            }
        }
        // The new configuration of these may need the new workers.
        for name in moving {
            stored::pause(&self.admin()?, &self.connect.storage_topics().configs, &name)
                .await
                .map_err(|error| self.failed(error))?;
        }
        Ok(())
    }
}
