//! Runs Kafka Connect workers in a StatefulSet.

use std::rc::Rc;

use crds::connect::{CONNECT_LABEL, DEFAULT_IMAGE};
use crds::{Connect, Kind, Resource};
use serde_json::Value;
use world::World;

use super::cache::{WatchedKind, is_ready};
use super::diagnosis::pod;
use super::{Kubernetes, pods, subset};
use crate::cluster::render::{DECLARED_IMAGE_ANNOTATION, SETTINGS_ANNOTATION};
use crate::platform::{
    ConnectPlatform, Platform, PlatformError, PlatformFuture, WorkerLayout, WorkerRevision, Workers,
};

mod render;
mod roll;

/// Changing an annotation makes the kubelet refresh a pod's mounts.
const VALUES_ANNOTATION: &str = "klamm.io/values-revision";

impl Kubernetes {
    fn worker_objects(&self, kind: WatchedKind, connect: &Connect) -> Vec<Rc<Value>> {
        self.cache
            .borrow()
            .cluster_objects(kind, &crds::resource::key(Kind::Connect, &connect.metadata))
    }

    fn render_workers(&self, connect: &Connect, revision: &WorkerRevision) -> Vec<Value> {
        // Upgrading the operator restarts no worker.
        let live = self.worker_objects(WatchedKind::StatefulSet, connect).pop();
        let set = live.clone().filter(|it| {
            it["spec"]["template"]["metadata"]["annotations"][DECLARED_IMAGE_ANNOTATION].is_null()
        });
        let running = set
            .as_ref()
            .and_then(|it| it["spec"]["template"]["spec"]["containers"][0]["image"].as_str());
        let mut connect = connect.clone();
        if let Some(image) = connect.spec.image.clone() {
            connect
                .spec
                .template
                .get_or_insert_default()
                .annotations
                .insert(DECLARED_IMAGE_ANNOTATION.to_owned(), image);
        }
        let mut inputs = render::Inputs {
            image: connect.spec.image.as_deref().or(running).unwrap_or(DEFAULT_IMAGE),
            revision,
            partition: None,
            operator_namespace: &self.namespace,
            is_openshift: self.is_openshift.get(),
        };
        if !revision.files.is_empty() {
            let template = render::pod_template(&connect, &inputs);
            let pods = self.worker_objects(WatchedKind::Pod, &connect);
            inputs.partition = Some(roll::partition(
                &template,
                connect.spec.replicas,
                live.as_deref(),
                &pods,
                self.world.clock.wall_ms(),
            ));
        }
        render::objects(&connect, &inputs)
    }

    async fn apply_workers(
        &self,
        connect: &Connect,
        revision: &WorkerRevision,
    ) -> Result<(), PlatformError> {
        if let Some(plugin) =
            connect.spec.plugins.iter().find(|it| it.image.is_none() && it.volume.is_none())
        {
            return Err(PlatformError::Invalid(format!(
                "spec.plugins: {} needs an image or a volume on Kubernetes",
                plugin.name
            )));
        }
        for object in self.render_workers(connect, revision) {
            if self.cache.borrow().is_in_sync(&object) {
                continue;
            }
            let live = self.cache.borrow().object(&object);
            let version = self.writer.apply(&object, live.as_deref()).await?;
            self.cache.borrow_mut().record_apply(&object, version);
        }
        Ok(())
    }

    async fn observe_workers(&self, connect: &Connect) -> Workers {
        let name = connect.metadata.name.as_deref().unwrap_or_default();
        let mut workers =
            Workers { selector: Some(format!("{CONNECT_LABEL}={name}")), ..Workers::default() };
        let Some(set) = self.worker_objects(WatchedKind::StatefulSet, connect).pop() else {
            return workers;
        };
        // An earlier Connect's workers have other values, and are about to be deleted.
        if super::write::controller_uid(&set)
            .is_some_and(|owner| Some(owner) != connect.metadata.uid.as_deref())
        {
            return workers;
        }
        // Others can give their pods the label, but the values of Secrets go only to the StatefulSet's.
        let mut pods = self.worker_objects(WatchedKind::Pod, connect);
        pods.retain(|it| super::write::controller_uid(it) == set["metadata"]["uid"].as_str());
        workers.count = i32::try_from(pods.len()).unwrap_or(i32::MAX);
        let revisions = pods
            .iter()
            .filter_map(|pod| pod["metadata"]["annotations"][SETTINGS_ANNOTATION].as_str());
        workers.revisions = revisions.map(str::to_owned).collect();
        let serving =
            pods.iter().filter(|it| is_ready(it) && it["metadata"]["deletionTimestamp"].is_null());
        workers.ready = serving
            .filter_map(|it| {
                Some((it["status"]["podIP"].as_str()?.to_owned(), crate::connect::REST_PORT))
            })
            .collect();
        let desired = set["spec"]["replicas"]
            .as_u64()
            .and_then(|it| usize::try_from(it).ok())
            .unwrap_or_default();
        workers.is_started = desired > 0;
        let is_updated = |pod: &Rc<Value>| {
            pod["metadata"]["labels"]["controller-revision-hash"] == set["status"]["updateRevision"]
        };
        let is_applied = pods::is_observed(&set) && !self.cache.borrow().awaits_watch(&set);
        if is_applied
            && pods.len() == desired
            && workers.ready.len() == desired
            && pods.iter().all(is_updated)
            && set["status"]["currentRevision"] == set["status"]["updateRevision"]
        {
            workers.settled_revision = set["spec"]["template"]["metadata"]["annotations"]
                [SETTINGS_ANNOTATION]
                .as_str()
                .map(str::to_owned);
        }
        let now_ms = self.world.clock.wall_ms();
        let (waiting, others): (Vec<_>, Vec<_>) =
            pods.iter().partition(|it| pod::may_await_node(it, now_ms));
        workers.delay = waiting.iter().find_map(|it| pod::failure(it, &pod::WORKER, now_ms));
        workers.failure = others.iter().find_map(|it| pod::failure(it, &pod::WORKER, now_ms));
        if roll::is_held(&set) {
            let message = "the worker that failed with this spec was removed, and the others keep the previous one; hint: \
                           correct the spec, or scale up again";
            workers.failure.get_or_insert_with(|| message.to_owned());
        }
        if workers.failure.is_none() && is_applied && pods.len() < desired {
            let event = self.latest_event(&set, &["FailedCreate", "SuccessfulCreate"], "").await;
            workers.failure =
                event.filter(|(reason, _)| reason == "FailedCreate").map(|(_, message)| message);
        }
        workers
    }
}

impl ConnectPlatform for Kubernetes {
    fn world(&self) -> &World {
        &self.world
    }

    fn apply_generated<'a>(
        &'a self,
        connect: &'a Connect,
        resource: Resource,
    ) -> PlatformFuture<'a, ()> {
        Box::pin(async move {
            let object = render::owned(connect, resource.to_json());
            let live = self.resources().get(&resource.key()).map(|it| it.to_json());
            if live.as_ref().is_some_and(|live| subset::is_subset(&object, live)) {
                return Ok(());
            }
            self.writer.apply(&object, live.as_ref()).await.map(drop)
        })
    }

    fn delete_generated<'a>(&'a self, resource: &'a Resource) -> PlatformFuture<'a, ()> {
        Box::pin(async move { self.writer.delete(&resource.to_json()).await })
    }

    fn worker_layout(&self, connect: &Connect) -> Result<WorkerLayout, PlatformError> {
        Ok(render::layout(connect))
    }

    fn run_workers<'a>(
        &'a self,
        connect: &'a Connect,
        revision: &'a WorkerRevision,
    ) -> PlatformFuture<'a, ()> {
        Box::pin(self.apply_workers(connect, revision))
    }

    fn keeps_workers(&self, connect: &Connect, revision: &WorkerRevision) -> bool {
        let Some(set) = self.worker_objects(WatchedKind::StatefulSet, connect).pop() else {
            return false;
        };
        let mut unscaled = connect.clone();
        unscaled.spec.replicas = pods::ordinals(&set).end;
        unscaled.spec.replicas > 0
            && self
                .render_workers(&unscaled, revision)
                .iter()
                .any(|object| roll::has_same_hash(object, &set))
    }

    fn orphans_workers(&self, connect: &Connect) -> bool {
        super::is_orphan_deletion(
            &connect.metadata,
            &self.worker_objects(WatchedKind::StatefulSet, connect),
        )
    }

    fn stop_workers<'a>(&'a self, connect: &'a Connect) -> PlatformFuture<'a, ()> {
        Box::pin(async move {
            for set in self.worker_objects(WatchedKind::StatefulSet, connect) {
                if set["spec"]["replicas"] != 0 {
                    self.writer.scale(&set, &(0..0)).await?;
                }
            }
            Ok(())
        })
    }

    fn workers<'a>(&'a self, connect: &'a Connect) -> PlatformFuture<'a, Workers> {
        Box::pin(async move { Ok(self.observe_workers(connect).await) })
    }

    fn refresh_worker_mounts<'a>(
        &'a self,
        connect: &'a Connect,
        version: &'a str,
    ) -> PlatformFuture<'a, ()> {
        Box::pin(async move {
            for pod in self.worker_objects(WatchedKind::Pod, connect) {
                if is_ready(&pod) && pod["metadata"]["annotations"][VALUES_ANNOTATION] != version {
                    self.writer.annotate(&pod, VALUES_ANNOTATION, version).await?;
                }
            }
            Ok(())
        })
    }
}
