//! Copies the source's schema registry. This cluster's stays in import mode meanwhile, so that it
//! gives out no id that the source may use.
//!
//! A registry tells nobody about changes. So a pass reads all subjects, a few at a time, and between
//! those the source is asked for the schema with the next id.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::admin::schemas::RegistryErrorKind;
use client::remote_registry::RemoteRegistry;
use client::{Admin, Cluster, ClusterOptions};
use engine::mirror::{Area, Pass};
use error_report::{ErrorReport, ToReport};
use futures_util::future::join_all;
use schemas::registry::import::{
    Contents, end_of_import, follow_deletions, list, read_subject, write,
};
use serde_json::{Value, json};
use wire::mirror::{Problem, ProblemReason};

use super::{CUT_OVER_INTERVAL, Supervisor, TOPICS_INTERVAL};
use crate::source;

/// How many subjects are read at once.
const CONCURRENCY: usize = 4;
/// The pause after those, if they are known and no cut-over waits, and between requests for the next id.
const STEP_INTERVAL: Duration = Duration::from_millis(500);
/// How many new ids are looked up between two steps of a pass.
const NEW_IDS_MAX: usize = 100;
/// The pause between two passes.
const PASS_INTERVAL: Duration = Duration::from_secs(10);
/// The item with the settings of the registry and its contexts. No subject has this name.
const REGISTRY_SETTINGS: &str = "";

#[derive(Default)]
struct Subject {
    /// What the source had at the last read.
    read: Arc<Contents>,
    /// What this registry has got without an error.
    written: Arc<Contents>,
    read_error: Option<ErrorReport>,
    write_errors: Vec<ErrorReport>,
}

/// The two registries, and the progress of each subject.
struct SchemaCopy<'a> {
    supervisor: &'a Supervisor,
    source: RemoteRegistry,
    local: Admin,
    subjects: &'a mut BTreeMap<String, Subject>,
    /// Whether the source tells its last id in this pass. Only Klamm does.
    has_last_id: bool,
}

fn not_copied(cause: impl ToReport) -> Problem {
    Problem::new(ProblemReason::SchemasNotCopied, cause)
}

impl SchemaCopy<'_> {
    /// Returns when either registry fails as a whole.
    async fn run(&mut self) -> Result<(), ErrorReport> {
        let clock = &self.supervisor.node.world.clock;
        loop {
            let pass = Box::pin(self.pass()).await?;
            self.supervisor.report_pass(Area::Schemas, Ok(pass));
            let pause =
                if self.supervisor.is_cutting_over() { CUT_OVER_INTERVAL } else { PASS_INTERVAL };
            let next_pass = clock.tick() + pause;
            while clock.tick() < next_pass {
                Box::pin(self.wait_for_new_schemas()).await;
            }
        }
    }

    async fn pass(&mut self) -> Result<Pass, ErrorReport> {
        let started_at = self.supervisor.node.now().tick;
        self.has_last_id = true;
        self.supervisor.hold_registry(&self.local, self.max_id()).await?;
        let listed = list(&async |target: &str| self.source.get(target).await).await;
        let (mut names, settings) = listed.map_err(|error| error.to_report())?;
        names.sort();
        self.subjects
            .retain(|name, _| name == REGISTRY_SETTINGS || names.binary_search(name).is_ok());
        self.subjects.entry(REGISTRY_SETTINGS.to_owned()).or_default().read = Arc::new(settings);
        self.write(REGISTRY_SETTINGS).await;
        let (known, new): (Vec<_>, Vec<_>) =
            names.into_iter().partition(|name| self.subjects.contains_key(name));
        self.copy(&new).await;
        for names in known.chunks(CONCURRENCY) {
            self.copy(names).await;
            if !self.supervisor.is_cutting_over() {
                self.wait_for_new_schemas().await;
            }
        }
        self.write_again().await;
        self.supervisor.hold_registry(&self.local, self.max_id()).await?;
        let items = self.subjects.iter().map(|(name, subject)| {
            (
                name.clone(),
                subject.read_error.iter().chain(&subject.write_errors).map(not_copied).collect(),
            )
        });
        Ok(Pass { started_at, gaps: Vec::new(), items: items.collect() })
    }

    fn max_id(&self) -> Option<i64> {
        self.subjects.values().filter_map(|subject| subject.read.max_id()).max()
    }

    /// Pauses, and copies the subjects of new schemas. The next pass finds what this misses, and reports errors.
    async fn wait_for_new_schemas(&mut self) {
        self.supervisor.node.world.clock.sleep(STEP_INTERVAL).await;
        let next_id = self.max_id().unwrap_or(0).saturating_add(1);
        // Klamm's ids jump after a promotion.
        let mut last_id = None;
        if self.has_last_id
            && let Ok(mode) = self.source.get("/mode?lastId=true").await
        {
            last_id = mode["lastId"].as_i64();
        }
        self.has_last_id = last_id.is_some();
        for id in (next_id..=last_id.unwrap_or(next_id)).rev().take(NEW_IDS_MAX) {
            let Ok(Value::Array(versions)) =
                self.source.get(&format!("/schemas/ids/{id}/versions")).await
            else {
                return;
            };
            let names = versions.iter().filter_map(|version| version["subject"].as_str());
            self.copy(&names.map(str::to_owned).collect::<Vec<_>>()).await;
        }
    }

    async fn copy(&mut self, names: &[String]) {
        for names in names.chunks(CONCURRENCY) {
            let reads = names.iter().map(async |name| {
                let earlier = self
                    .subjects
                    .get(name)
                    .map_or_else(Arc::default, |subject| Arc::clone(&subject.read));
                read_subject(&async |target: &str| self.source.get(target).await, name, &earlier)
                    .await
            });
            for (name, result) in names.iter().zip(join_all(reads).await) {
                let subject = self.subjects.entry(name.clone()).or_default();
                subject.read_error = result.as_ref().err().map(ToReport::to_report);
                if let Ok(contents) = result {
                    subject.read = Arc::new(contents);
                    Box::pin(self.write(name)).await;
                }
            }
        }
    }

    async fn write(&mut self, name: &str) {
        let Self { supervisor, local, subjects, .. } = self;
        let subject = subjects.get_mut(name).expect("it has been read");
        let send = async |method: &str, target: &str, body: &Value| {
            let response = client::actor::within(
                supervisor.mirror.actor(),
                local.registry(method, target, body),
            );
            response.await.map_err(|error| error.to_report())
        };
        let mut changes = subject.read.changed_since(&subject.written);
        if !subject.write_errors.is_empty() {
            // To resolve a conflict, someone may have deleted the whole subject here.
            changes.versions.clone_from(&subject.read.versions);
        }
        subject.write_errors = write(&send, &changes).await.errors;
        if subject.write_errors.is_empty() && subject.read.versions != subject.written.versions {
            subject.write_errors =
                follow_deletions(&send, name, &subject.read, &subject.written).await;
        }
        if subject.write_errors.is_empty() {
            subject.written = Arc::clone(&subject.read);
        }
    }

    /// A version that references another subject fails until that is copied.
    async fn write_again(&mut self) {
        let mut errors_before = usize::MAX;
        loop {
            let errors: usize =
                self.subjects.values().map(|subject| subject.write_errors.len()).sum();
            if errors == 0 || errors >= std::mem::replace(&mut errors_before, errors) {
                return;
            }
            let failed =
                self.subjects.iter().filter(|(_, subject)| !subject.write_errors.is_empty());
            for name in failed.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
                Box::pin(self.write(&name)).await;
            }
        }
    }
}

impl Supervisor {
    pub(super) async fn follow_schemas(&self) {
        let Some(url) = &self.mirror.spec.schema_registry else {
            return self.repeat(TOPICS_INTERVAL, async || self.release_registry().await).await;
        };
        let mut subjects = BTreeMap::new();
        loop {
            let copy = async {
                // Records with the source's ids arrive even if its registry cannot be reached.
                let local = self.local_registry()?;
                self.hold_registry(&local, None).await?;
                let properties = source::properties(&self.node, &self.mirror.spec).await?;
                let source =
                    RemoteRegistry::from_properties(self.node.world.clone(), url, &properties)?;
                SchemaCopy {
                    supervisor: self,
                    source,
                    local,
                    subjects: &mut subjects,
                    has_last_id: true,
                }
                .run()
                .await
            };
            if let Err(cause) = Box::pin(copy).await {
                self.report_pass(Area::Schemas, Err(not_copied(cause)));
            }
            self.node.world.clock.sleep(TOPICS_INTERVAL / 2).await;
        }
    }

    /// Puts this cluster's registry into import mode, and reserves the ids up to `max_id`.
    async fn hold_registry(&self, local: &Admin, max_id: Option<i64>) -> Result<(), String> {
        self.check_may_alter_cluster()?;
        // Without a registry, there must be nothing to release.
        local.registry("GET", "/mode", &Value::Null).await.map_err(|error| error.to_string())?;
        self.set_holds_registry(true).await?;
        let mode = json!({"mode": "IMPORT", "reservedMaxId": max_id});
        local
            .registry("PUT", "/mode?force=true", &mode)
            .await
            .map(drop)
            .map_err(|error| error.to_string())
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
            waits_for_broker: false,
            security: self.node.security.inter_node_security(),
        };
        Ok(Admin::new(Cluster::new(self.node.world.clone(), options)))
    }

    async fn set_holds_registry(&self, holds: bool) -> Result<(), String> {
        let name = Arc::clone(&self.name);
        self.decide(move |it| it.mirrors().set_holds_registry(&name, holds)).await
    }

    /// Lets the registry accept new schemas again.
    pub(super) async fn release_registry(&self) {
        if !self.current().holds_registry {
            return;
        }
        let mode =
            end_of_import(&"READWRITE".into(), self.node.world.rng.next_u64("schema-id-jump"));
        let release = async {
            match self.local_registry()?.registry("PUT", "/mode", &mode).await {
                Err(error) if error.kind() != Some(RegistryErrorKind::Disabled) => {
                    Err(error.to_string())
                }
                _ => self.set_holds_registry(false).await,
            }
        };
        let error = Box::pin(release)
            .await
            .err()
            .map(|it| format!("the registry is still in import mode: {it}"));
        self.report(|status| status.registry = error.map(not_copied));
    }
}
