//! Reconciles one Connect: its Topics and User, its Secrets, its workers, and its status.

use std::collections::BTreeSet;
use std::time::Duration;

use crds::conditions::{READY, RECONCILING, STALLED};
use crds::connect::ConnectReason;
use crds::{Cluster, Connect, ConnectStatus, Key, Kind, Resource};
use error_report::hinted;

use super::Requeue;
use super::kinds::ResourceState;
use super::status::{Reconciled, set_ready};
use crate::connect::references::{Redactor, Sources};
use crate::connect::rest::Rest;
use crate::connect::revisions::{self, Published};
use crate::connect::start::StartGuard;
use crate::connect::{Problem, client, dependents, login, platform_problem, settings, survey};
use crate::kafka::AdminError;
use crate::now::Now;
use crate::platform::{ConnectPlatform, Platform, PlatformError, Resources, Workers};
use crate::security::SecurityPlatform;
use crate::security::secret::Data;
use crate::tenancy::{self, DenialReason};

/// How often the lists are read from workers that have not changed.
const LIST_INTERVAL: Duration = Duration::from_secs(5);
/// How long a deletion waits for workers to stop. Those on a lost node never do.
const STOP_TIMEOUT: Duration = Duration::from_secs(90);

struct Context<'a> {
    platform: &'a dyn ConnectPlatform,
    security: &'a dyn SecurityPlatform,
    resources: &'a Resources,
    connect: &'a Connect,
    key: Key,
    redactor: Redactor,
}

/// Returns why workers that have not started must not join their group. If no broker can be contacted,
/// there is no refusal: the workers do not start until their topics are ready.
async fn group_refusal(platform: &dyn Platform, connect: &Connect) -> Option<Problem> {
    use ::client::admin::protection::{Change, Object, ObjectKind};
    if connect.status.as_ref().is_some_and(|it| it.replicas > 0) {
        return None;
    }
    let group = connect.spec.group_id.as_ref()?;
    let admin = platform
        .admin(&crds::resource::cluster_key(&connect.spec.cluster_ref, &connect.metadata))
        .ok()?;
    match admin
        .latest_refusal(&Object::new(ObjectKind::Group, group), Change::Adopt)
        .await
        .map_err(AdminError::from)
    {
        Ok(refusal) => refusal
            .map(|it| (ConnectReason::Conflict, hinted(it, "use another groupId").to_string())),
        Err(error) => Some((
            ConnectReason::ClusterNotReady,
            format!("cannot check who owns the group: {error}"),
        )),
    }
}

pub(super) async fn reconcile(
    platform: &dyn Platform,
    connect: &Connect,
    resources: &Resources,
    state: &mut ResourceState,
    now: Now,
) -> Reconciled {
    let Some((connect_platform, security)) = platform.connect().zip(platform.security()) else {
        return Reconciled::without_status(Requeue::Retry);
    };
    let key = crds::resource::key(Kind::Connect, &connect.metadata);
    let mut ctx = Context {
        platform: connect_platform,
        security,
        resources,
        connect,
        key: key.clone(),
        redactor: Redactor::default(),
    };
    if connect.metadata.deletion_timestamp.is_some() {
        return match ctx.delete(platform, now).await {
            Ok(requeue) => Reconciled::without_status(requeue),
            Err(error) => {
                tracing::warn!(resource = %key, %error, "cannot delete the workers");
                Reconciled::without_status(Requeue::Retry)
            }
        };
    }
    let old = connect.status.clone().unwrap_or_default();
    let mut status =
        ConnectStatus { observed_generation: connect.metadata.generation, ..old.clone() };
    let applied = match group_refusal(platform, connect).await {
        Some(problem) => Err(problem),
        None => ctx.apply(platform, &mut status).await,
    };
    let applied = match applied {
        // Stopping depends on nothing else in the spec.
        Err(problem) if connect.spec.replicas == 0 => ctx.stop(problem).await,
        applied => applied,
    };
    let workers = ctx.platform.workers(connect).await.unwrap_or_default();
    status.replicas = workers.count;
    status.ready_replicas = i32::try_from(workers.ready.len()).unwrap_or(i32::MAX);
    status.selector.clone_from(&workers.selector);
    let (reason, message) = match applied {
        Ok(applied) => ctx.readiness(applied, &workers),
        Err(problem) => problem,
    };
    let is_listed = state.listed_at.is_some_and(|at| now.tick < at + LIST_INTERVAL);
    if !workers.ready.is_empty()
        && (!is_listed || status != old)
        && let Ok(passwords) = login::read(security, connect).await
    {
        let rest = Rest {
            world: connect_platform.world().clone(),
            workers: workers.ready.clone(),
            passwords,
        };
        survey::update_lists(&rest, connect, resources, &mut status).await;
        survey::update_secured(&rest, connect, &mut status, now).await;
        state.listed_at = Some(now.tick);
    }
    if workers.count == 0 {
        crds::conditions::clear(&mut status.conditions, crds::conditions::SECURED);
    }
    let (active, requeue) = match reason {
        ConnectReason::Running | ConnectReason::Stopped => (READY, Requeue::Settled),
        ConnectReason::Starting | ConnectReason::ClusterNotReady => (RECONCILING, Requeue::Soon),
        ConnectReason::GroupInUse => (RECONCILING, Requeue::Settled),
        ConnectReason::StepFailed => (RECONCILING, Requeue::Retry),
        ConnectReason::Forbidden => (STALLED, Requeue::Retry),
        _ => (STALLED, Requeue::Settled),
    };
    set_ready(
        &mut status.conditions,
        (reason.as_str(), message),
        active,
        connect.metadata.generation,
        now,
    );
    let updated = Connect { status: Some(status), ..connect.clone() };
    Reconciled::new(Resource::Connect(Box::new(updated)), requeue)
}

/// What the workers were told to run.
struct Applied {
    published: Published,
    /// A problem of a Topic or the User that does not stop running workers.
    problem: Option<Problem>,
}

impl Context<'_> {
    async fn apply(
        &mut self,
        platform: &dyn Platform,
        status: &mut ConnectStatus,
    ) -> Result<Applied, Problem> {
        let (connect, resource) = (self.connect, Resource::Connect(Box::new(self.connect.clone())));
        if !crds::admission::is_cluster_name(&self.key.name) {
            let limit = crds::admission::CLUSTER_NAME_MAX;
            return Err((
                ConnectReason::InvalidSpec,
                format!(
                    "metadata.name must start with a letter, and have no dot and at most {limit} characters"
                ),
            ));
        }
        let cluster = self.resources.cluster(&resource.cluster_key());
        let cluster = cluster.ok_or_else(|| {
            (ConnectReason::ClusterNotFound, crate::cluster::not_found(&resource.cluster_key()))
        })?;
        if let Err(denial) = tenancy::admit(&resource, self.resources) {
            status.group_id = None;
            self.remove_dependents(&[]).await.map_err(platform_problem)?;
            let reason = match denial.reason {
                DenialReason::NamespaceNotAllowed => ConnectReason::NamespaceNotAllowed,
                DenialReason::GrantExceeded => ConnectReason::GrantExceeded,
                DenialReason::Conflict => ConnectReason::Conflict,
            };
            return self.stop((reason, denial.message)).await;
        }
        status.group_id = Some(connect.group_id());
        let invalid = |message| (ConnectReason::InvalidSpec, message);
        connect
            .spec
            .config
            .keys()
            .try_for_each(|key| settings::check_setting(key))
            .map_err(invalid)?;
        let topics = connect.storage_topics();
        if BTreeSet::from([&topics.configs, &topics.offsets, &topics.status]).len() < 3 {
            return Err(invalid("spec.storageTopics: the three topics must differ".to_owned()));
        }
        let problem = self.apply_dependents(cluster).await?;
        let workers = self.platform.workers(connect).await.map_err(platform_problem)?;
        let problem = match problem {
            Some(problem @ (ConnectReason::Conflict | ConnectReason::NamespaceNotAllowed, _)) => {
                return self.stop(problem).await;
            }
            // A worker would create a missing topic itself, or fail.
            Some(problem) if workers.count == 0 => return Err(problem),
            problem => problem.filter(|(reason, _)| *reason != ConnectReason::Starting),
        };
        let client = client::settings(self.security, connect, cluster).await?;
        let guard =
            StartGuard { platform, security: self.security, resources: self.resources, connect };
        let layout = self.platform.worker_layout(connect).map_err(platform_problem)?;
        guard.ensure_values(&layout, &workers).await?;
        guard.check_removed_providers().await?;
        let published = self.write_secrets(&client, &workers).await.map_err(platform_problem)?;
        if !workers.is_started && connect.spec.replicas > 0 {
            guard.prepare(&layout).await?;
        }
        self.platform.run_workers(connect, &published.revision).await.map_err(platform_problem)?;
        if workers.settled_revision.as_ref() == Some(&published.revision.id) {
            self.remove_dependents(&self.desired_dependents(cluster)?)
                .await
                .map_err(platform_problem)?;
        }
        Ok(Applied { published, problem })
    }

    fn desired_dependents(&self, cluster: &Cluster) -> Result<Vec<Resource>, Problem> {
        let mut desired = dependents::topics(self.connect, self.resources);
        let groups = dependents::sink_groups(self.connect, cluster, self.resources);
        desired.extend(dependents::user(
            self.connect,
            &client::listener(self.connect, cluster)?,
            &groups,
        ));
        Ok(desired)
    }

    async fn stop(&self, problem: Problem) -> Result<Applied, Problem> {
        self.platform.stop_workers(self.connect).await.map_err(platform_problem)?;
        Err(problem)
    }

    /// Returns the most serious problem of the Topics and the User.
    async fn apply_dependents(&self, cluster: &Cluster) -> Result<Option<Problem>, Problem> {
        let desired = self.desired_dependents(cluster)?;
        // After a change to a listener without a login, the User stays until the last worker has been replaced.
        let mut kept = desired.clone();
        if desired.iter().all(|resource| resource.kind() != Kind::User) {
            kept.extend(
                self.resources
                    .get(&dependents::user_key(self.connect))
                    .map(|user| Resource::clone(user)),
            );
        }
        self.remove_dependents(&kept).await.map_err(platform_problem)?;
        for resource in desired.iter().filter(|it| dependents::is_generated_for(it, &self.key)) {
            match self.resources.get(&resource.key()) {
                Some(old) if !dependents::is_generated_for(old, &self.key) => {
                    return Err((
                        ConnectReason::InvalidSpec,
                        format!(
                            "{} already exists; hint: give the Connect another name",
                            old.key()
                        ),
                    ));
                }
                Some(old)
                    if old.meta().deletion_timestamp.is_some()
                        || !resource.validate_update(old).is_empty() =>
                {
                    return Err((ConnectReason::Starting, format!("replacing {}", old.key())));
                }
                _ => self
                    .platform
                    .apply_generated(self.connect, resource.clone())
                    .await
                    .map_err(platform_problem)?,
            }
        }
        let problems = desired.iter().filter_map(|it| dependents::problem(it, self.resources));
        Ok(problems.min_by_key(|(reason, _)| {
            (*reason != ConnectReason::Conflict, *reason == ConnectReason::Starting)
        }))
    }

    /// Deletes the generated resources that are not desired, or whose immutable fields must change.
    async fn remove_dependents(&self, desired: &[Resource]) -> Result<(), PlatformError> {
        let names = [
            (Kind::User, ""),
            (Kind::Topic, "-configs"),
            (Kind::Topic, "-offsets"),
            (Kind::Topic, "-status"),
        ];
        for (kind, suffix) in names {
            let key = Key {
                kind,
                name: self.connect.object_name() + suffix,
                namespace: self.key.namespace.clone(),
            };
            let Some(old) = self.resources.get(&key) else { continue };
            let is_desired =
                desired.iter().any(|it| it.key() == key && it.validate_update(old).is_empty());
            if !is_desired
                && old.meta().deletion_timestamp.is_none()
                && dependents::is_generated_for(old, &self.key)
            {
                self.platform.delete_generated(old).await?;
            }
        }
        Ok(())
    }

    async fn write_secrets(
        &mut self,
        client: &Data,
        workers: &Workers,
    ) -> Result<Published, PlatformError> {
        let (connect, redactor) = (self.connect, &mut self.redactor);
        ["password", "tls.key"]
            .iter()
            .filter_map(|it| client.get(*it))
            .for_each(|it| redactor.add(it));
        let reveal = |value: &str| {
            redactor.add(value);
            value.to_owned()
        };
        let config = Sources { security: self.security, connect, client }
            .expand(&connect.spec.config, reveal)
            .await?;
        revisions::publish(self.platform, self.security, connect, config, client, workers).await
    }

    fn readiness(&self, applied: Applied, workers: &Workers) -> Problem {
        let Published { revision, is_final } = applied.published;
        let is_settled = is_final && workers.settled_revision == Some(revision.id);
        match (applied.problem, &workers.failure) {
            (Some(problem), _) => problem,
            (None, Some(failure)) => (ConnectReason::WorkerFailed, self.redactor.apply(failure)),
            (None, None) if !is_settled => (
                ConnectReason::Starting,
                workers
                    .delay
                    .as_deref()
                    .unwrap_or("waiting for the workers to start with the current spec")
                    .to_owned(),
            ),
            (None, None) if self.connect.spec.replicas == 0 => {
                (ConnectReason::Stopped, String::new())
            }
            (None, None) => (ConnectReason::Running, String::new()),
        }
    }

    /// Connectors that are deleted together with the Connect go first, because they need its workers.
    async fn delete(&self, platform: &dyn Platform, now: Now) -> Result<Requeue, PlatformError> {
        if self.platform.orphans_workers(self.connect) {
            platform.remove_finalizer(&self.key).await?;
            return Ok(Requeue::Settled);
        }
        let deleted_ms = self
            .connect
            .metadata
            .deletion_timestamp
            .as_ref()
            .map_or(0, |time| time.0.as_millisecond());
        let waited = Duration::from_millis(u64::try_from(now.wall_ms - deleted_ms).unwrap_or(0));
        let may_follow = waited < platform.sibling_delay();
        if self
            .resources
            .connectors(&self.key)
            .any(|it| may_follow || it.metadata.deletion_timestamp.is_some())
            && !self.platform.workers(self.connect).await?.ready.is_empty()
        {
            return Ok(Requeue::Soon);
        }
        self.platform.stop_workers(self.connect).await?;
        // The workers need their User to commit their last offsets.
        let has_user = self.resources.get(&dependents::user_key(self.connect)).is_some();
        if has_user && waited < STOP_TIMEOUT && self.platform.workers(self.connect).await?.count > 0
        {
            return Ok(Requeue::Soon);
        }
        self.remove_dependents(&[]).await?;
        platform.remove_finalizer(&self.key).await?;
        Ok(Requeue::Settled)
    }
}
