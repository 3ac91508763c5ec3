//! Runs Kafka Connect workers in a StatefulSet.

use std::rc::Rc;

use crds::connect::CONNECT_LABEL;
use crds::{Connect, Key, Kind, Resource};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use kube::core::DynamicObject;
use world::World;

use super::cache::WatchedKind;
use super::diagnosis::pod;
use super::objects::{Object as _, PodExt as _, StatefulSetExt as _};
use super::{Kubernetes, subset};
use crate::cluster::render::manifest::manifest;
use crate::cluster::render::{DECLARED_IMAGE_ANNOTATION, SETTINGS_ANNOTATION};
use crate::platform::{
    ConnectPlatform, Platform, PlatformError, PlatformFuture, WorkerLayout, WorkerRevision, Workers,
};

mod render;
mod roll;

/// Changing an annotation makes the kubelet refresh a pod's mounts.
const VALUES_ANNOTATION: &str = "klamm.io/values-revision";

fn key(connect: &Connect) -> Key {
    crds::resource::key(Kind::Connect, &connect.metadata)
}

impl Kubernetes {
    fn worker_set(&self, connect: &Connect) -> Option<Rc<StatefulSet>> {
        self.cache.borrow().list(&key(connect)).pop()
    }

    fn worker_pods(&self, connect: &Connect) -> Vec<Rc<Pod>> {
        self.cache.borrow().list(&key(connect))
    }

    fn render_workers(&self, connect: &Connect, revision: &WorkerRevision) -> [DynamicObject; 4] {
        // Upgrading the operator restarts no worker.
        let live = self.worker_set(connect);
        let set =
            live.as_ref().filter(|it| it.template_annotation(DECLARED_IMAGE_ANNOTATION).is_none());
        let running = set.and_then(|it| it.template_spec()?.containers.first()?.image.as_deref());
        let mut connect = connect.clone();
        if let Some(image) = connect.spec.image.clone() {
            connect
                .spec
                .template
                .get_or_insert_default()
                .annotations
                .insert(DECLARED_IMAGE_ANNOTATION.to_owned(), image);
        }
        let inputs = render::Inputs {
            image: connect.spec.image.as_deref().or(running).unwrap_or(self.worker_image),
            revision,

            operator_namespace: &self.namespace,
            is_openshift: self.is_openshift.get(),
        };
        let template = render::pod_template(&connect, &inputs);
        // The template of a revision without files of its own has no hash, and gets no partition.
        let partition = template.hash().map(|hash| {
            let (pods, now_ms) = (self.worker_pods(&connect), self.world.clock.wall_ms());
            roll::partition(hash, connect.spec.replicas, live.as_deref(), &pods, now_ms)
        });
        render::objects(&connect, &inputs, template, partition)
    }

    async fn apply_workers(
        &self,
        connect: &Connect,
        revision: &WorkerRevision,
    ) -> Result<(), PlatformError> {
        if let Some(plugin) =
            connect.spec.plugins.iter().find(|it| it.image.is_none() && it.volume.is_none())
        {
            return Err(PlatformError::Invalid(
                format!("spec.plugins: {} needs an image or a volume on Kubernetes", plugin.name)
                    .into(),
            ));
        }
        self.cache.borrow().check_readable(&key(connect))?;
        for object in self.render_workers(connect, revision) {
            if self.cache.borrow().is_in_sync(&object) {
                continue;
            }
            let live = self.cache.borrow().live(&object);
            let version = self.writer.apply(&object, live.as_deref()).await?;
            self.cache.borrow_mut().record_apply(&object, version);
        }
        Ok(())
    }

    async fn observe_workers(&self, connect: &Connect) -> Workers {
        let name = connect.metadata.name.as_deref().unwrap_or_default();
        let mut workers =
            Workers { selector: Some(format!("{CONNECT_LABEL}={name}")), ..Workers::default() };
        let Some(set) = self.worker_set(connect) else {
            return workers;
        };
        // An earlier Connect's workers have other values, and are about to be deleted.
        if set.controller_uid().is_some_and(|owner| Some(owner) != connect.metadata.uid.as_deref())
        {
            return workers;
        }
        // Others can give their pods the label, but the values of Secrets go only to the StatefulSet's.
        let mut pods = self.worker_pods(connect);
        pods.retain(|it| it.controller_uid() == set.uid());
        workers.count = i32::try_from(pods.len()).unwrap_or(i32::MAX);
        let revisions = pods.iter().filter_map(|pod| pod.annotation(SETTINGS_ANNOTATION));
        workers.revisions = revisions.map(str::to_owned).collect();
        let serving = pods.iter().filter(|it| it.is_serving());
        workers.ready = serving
            .filter_map(|it| Some((it.ip()?.to_owned(), crate::connect::REST_PORT)))
            .collect();
        let desired = usize::try_from(set.replicas()).unwrap_or_default();
        workers.is_started = desired > 0;
        let current_revision = set.status.as_ref().and_then(|it| it.current_revision.as_deref());
        let is_applied = set.is_observed() && !self.cache.borrow().awaits_watch(&*set);
        if is_applied
            && pods.len() == desired
            && workers.ready.len() == desired
            && pods.iter().all(|pod| pod.revision() == set.update_revision())
            && current_revision == set.update_revision()
        {
            workers.settled_revision =
                set.template_annotation(SETTINGS_ANNOTATION).map(str::to_owned);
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
            let event = self.latest_event(&*set, &["FailedCreate", "SuccessfulCreate"], "").await;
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
            let object = render::owned(connect, manifest(&resource.to_json()));
            let live = self.resources().get(&resource.key()).map(|it| manifest(&it.to_json()));
            if live.as_ref().is_some_and(|live| subset::is_applied(&object, live)) {
                return Ok(());
            }
            self.writer.apply(&object, live.as_ref()).await.map(drop)
        })
    }

    fn delete_generated<'a>(&'a self, resource: &'a Resource) -> PlatformFuture<'a, ()> {
        Box::pin(async move { self.writer.delete(&manifest(&resource.to_json())).await })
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
        let Some(set) = self.worker_set(connect) else {
            return false;
        };
        let mut unscaled = connect.clone();
        unscaled.spec.replicas = set.ordinals().end;
        let [.., desired] = self.render_workers(&unscaled, revision);
        unscaled.spec.replicas > 0 && desired.rendered_hash() == set.rendered_hash()
    }

    fn orphans_workers(&self, connect: &Connect) -> bool {
        super::is_orphan_deletion(
            &connect.metadata,
            &self.cache.borrow().list_dynamic(WatchedKind::StatefulSet, &key(connect)),
        )
    }

    fn stop_workers<'a>(&'a self, connect: &'a Connect) -> PlatformFuture<'a, ()> {
        Box::pin(async move {
            self.cache.borrow().check_readable(&key(connect))?;
            let sets = self.cache.borrow().list::<StatefulSet>(&key(connect));
            for set in sets {
                if set.replicas() != 0 {
                    self.writer.scale(&*set, &(0..0)).await?;
                }
            }
            Ok(())
        })
    }

    fn workers<'a>(&'a self, connect: &'a Connect) -> PlatformFuture<'a, Workers> {
        Box::pin(async move {
            self.cache.borrow().check_readable(&key(connect))?;
            Ok(self.observe_workers(connect).await)
        })
    }

    fn refresh_worker_mounts<'a>(
        &'a self,
        connect: &'a Connect,
        version: &'a str,
    ) -> PlatformFuture<'a, ()> {
        Box::pin(async move {
            for pod in self.worker_pods(connect) {
                if pod.is_ready() && pod.annotation(VALUES_ANNOTATION) != Some(version) {
                    self.writer.annotate(&*pod, VALUES_ANNOTATION, version).await?;
                }
            }
            Ok(())
        })
    }
}
