//! Copies the source's schema registry. This cluster's stays in import mode meanwhile, so that it
//! gives out no id that the source may use.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use client::remote_registry::RemoteRegistry;
use client::{Admin, Cluster, ClusterOptions};
use engine::metadata::SCHEMA_VERSION;
use schemas::registry::import::{read, remove_unsupported, write};
use serde_json::{Value, json};
use wire::mirror::ProblemReason;
use world::tasks::{Pool, blocking};

use super::Supervisor;
use crate::mirror::source;
use crate::mirror::status::Stage;

/// The registry's error code for a change that a subject's owner or mode forbids.
const NOT_PERMITTED: i64 = 42205;

impl Supervisor {
    pub(super) async fn sync_schemas(&self) {
        let Some(url) = &self.mirror.spec.schema_registry else {
            return self.release_registry().await;
        };
        let problems = Box::pin(self.import_schemas(url)).await.unwrap_or_else(|cause| vec![cause]);
        self.report(
            Stage::Schemas,
            problems.into_iter().map(|it| (ProblemReason::SchemasNotCopied, it)).collect(),
        );
    }

    /// Returns the reasons why versions were left out.
    async fn import_schemas(&self, url: &str) -> Result<Vec<String>, String> {
        self.check_may_alter_cluster()?;
        let source = self.source_registry(url).await?;
        let contents = read(&async |target: &str| source.get(target).await).await?;
        if contents == *self.imported_schemas.borrow() {
            return Ok(Vec::new());
        }
        let level = self.node.state().image.feature(SCHEMA_VERSION).unwrap_or(0);
        let (mode, mut supported) = (contents.import_mode(), contents);
        let (skipped, supported) = blocking(&*self.node.world.tasks, Pool::Schemas, move || {
            (remove_unsupported(&mut supported, level), supported)
        })
        .await;
        let local = self.local_registry()?;
        let refusals = RefCell::new(Vec::new());
        let send = async |method: &str, target: &str, body: &Value| {
            match client::actor::within(self.mirror.actor(), local.registry(method, target, body))
                .await
            {
                // A protected subject must not hold up the others.
                Err(error) if method == "DELETE" && error.code() == Some(NOT_PERMITTED) => {
                    refusals.borrow_mut().push(error.to_string());
                    Ok(Value::Null)
                }
                result => result.map_err(|error| error.to_string()),
            }
        };
        // Without a registry, there must be nothing to release.
        send("GET", "/mode", &Value::Null).await?;
        self.set_holds_registry(true).await?;
        send("PUT", "/mode?force=true", &mode).await?;
        let changes = supported.changed_since(&self.imported_schemas.borrow());
        write(&send, &changes).await?;
        if refusals.borrow().is_empty() {
            self.imported_schemas.replace(supported);
        }
        Ok([skipped, refusals.take()].concat())
    }

    async fn source_registry(&self, url: &str) -> Result<RemoteRegistry, String> {
        let properties = source::properties(&self.node, &self.mirror.spec).await?;
        let get = |key: &str| properties.get(key).cloned();
        let user_info = get("basic.auth.user.info");
        if user_info.is_some() && get("schema.registry.url").as_deref() != Some(url) {
            return Err(
                "the credentials file does not have the mirror's schema.registry.url".to_owned()
            );
        }
        let (file, text) = (
            "schema.registry.ssl.truststore.location",
            "schema.registry.ssl.truststore.certificates",
        );
        let trust = get(file)
            .map(|it| auth::Source::File(file, it))
            .or(get(text).map(|it| auth::Source::Inline(text, it)));
        RemoteRegistry::new(self.node.world.clone(), url, user_info.as_deref(), trust)
    }

    /// A dedicated controller has no registry, so this asks a broker.
    fn local_registry(&self) -> Result<Admin, String> {
        let state = self.node.state();
        let broker = state.image.live_brokers().find_map(|(id, _)| self.node.address_of(id));
        let (host, port) = broker.ok_or("no broker is available")?;
        let options = ClusterOptions {
            bootstrap: vec![format!("{host}:{port}")],
            client_id: format!("klamm-mirror-{}", self.name),
            request_timeout: Duration::from_secs(15),
            retry_for: Duration::ZERO,
            only_bootstrap: true,
            security: self.node.security.inter_node_security(),
        };
        Ok(Admin::new(Cluster::new(self.node.world.clone(), options)))
    }

    async fn set_holds_registry(&self, holds: bool) -> Result<(), String> {
        let name = Arc::clone(&self.name);
        self.decide(move |it| it.set_holds_registry(&name, holds)).await
    }

    /// Lets the registry accept new schemas again.
    pub(super) async fn release_registry(&self) {
        const DISABLED: i64 = 501;
        if !self.current().holds_registry {
            return;
        }
        let release = async {
            match self
                .local_registry()?
                .registry("PUT", "/mode", &json!({"mode": "READWRITE"}))
                .await
            {
                Err(error) if error.code() != Some(DISABLED) => Err(error.to_string()),
                _ => self.set_holds_registry(false).await,
            }
        };
        let error = Box::pin(release)
            .await
            .err()
            .map(|it| format!("the registry is still in import mode: {it}"));
        self.report(
            Stage::Schemas,
            Vec::from_iter(error.map(|it| (ProblemReason::SchemasNotCopied, it))),
        );
    }
}
