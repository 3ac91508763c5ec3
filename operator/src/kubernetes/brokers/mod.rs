//! Compares a Cluster's objects with those that it renders. `apply.rs` changes them.

use crds::Cluster;
use kube::core::DynamicObject;

use super::cache::cluster_key;
use super::objects::{Object as _, StatefulSetExt as _};
use super::{Kubernetes, diagnosis, node_addresses, rejected, volumes};
use crate::cluster::render;
use crate::platform::{BrokerFailure, RunningBrokers};

pub(super) mod addresses;
mod apply;
mod inputs;
mod ordinals;
mod running;

pub(super) use inputs::{cluster_id, has_no_workload};
pub(super) use ordinals::effective_cluster;

impl Kubernetes {
    /// Returns the Cluster's rendered objects, and those of them that differ from the live state.
    fn desired_objects(&self, cluster: &Cluster) -> (render::Rendered, Vec<DynamicObject>) {
        let inputs = self.render_inputs(cluster);
        let cache = self.cache.borrow();
        let rendered = render::render(&effective_cluster(cluster, &cache), &inputs);
        // The comparison of objects leaves out the claim templates.
        let outdated = volumes::classes::outdated_sets(cluster, &cache);
        let differs = |object: &&DynamicObject| {
            !cache.is_in_sync(object)
                || outdated.iter().any(|it| it.log_name() == object.log_name())
        };
        let out_of_sync = rendered.objects.iter().filter(differs).cloned().collect();
        (rendered, out_of_sync)
    }

    /// Returns the part of the spec that can be applied now, and the reason why the rest cannot.
    /// Fails if nothing can be applied.
    pub(super) fn feasible_cluster(
        &self,
        cluster: &Cluster,
    ) -> Result<(Cluster, Option<BrokerFailure>), String> {
        if let Some(message) = name_error(cluster) {
            return Err(message);
        }
        let cache = self.cache.borrow();
        if let Some(message) = volumes::orphaned_volumes_error(cluster, &cache) {
            return Err(message);
        }
        if let Some(message) = volumes::copies::in_use_error(cluster, &cache) {
            return Err(message);
        }
        let (feasible, wait_reason) = ordinals::without_conflicting_pools(cluster, &cache)?;
        let (mut feasible, gap) = ordinals::without_gaps(&feasible, &cache);
        if cluster.spec.hibernated
            && let Some(message) = volumes::hibernation_error(cluster, &cache)
        {
            feasible.spec.hibernated = false;
            return Ok((feasible, Some(BrokerFailure::VolumeUnavailable(message))));
        }
        Ok((
            feasible,
            gap.map(BrokerFailure::InvalidSpec).or(wait_reason.map(BrokerFailure::Draining)),
        ))
    }

    pub(super) fn observe_brokers(&self, cluster: &Cluster) -> Option<RunningBrokers> {
        // Unsynced brokers get no step but `run_brokers`, which fails with the same error.
        if let Err(error) = self.cache.borrow().check_readable(&cluster_key(cluster)) {
            let failure = Some(BrokerFailure::Starting(error.to_string()));
            return Some(RunningBrokers { failure, ..RunningBrokers::default() });
        }
        let (cluster, spec_failure) = match self.feasible_cluster(cluster) {
            Ok(feasible) => feasible,
            Err(message) => {
                let failure = Some(BrokerFailure::InvalidSpec(message));
                return Some(RunningBrokers {
                    is_synced: true,
                    failure,
                    ..RunningBrokers::default()
                });
            }
        };
        let cluster = &cluster;
        let (rendered, out_of_sync) = self.desired_objects(cluster);
        let cache = self.cache.borrow();
        let obsolete = apply::obsolete_objects(cluster, &rendered, &cache);
        let unmarked = volumes::claims_without_formed_label(cluster, &cache);
        let effective = effective_cluster(cluster, &cache);
        let blocked = if rendered.is_complete {
            None
        } else {
            pending_addresses(&rendered).map(|it| it + "; changes to the brokers wait for it")
        };
        let wait_reason = self.render_inputs(cluster).blocked.or(blocked);
        let rejected = out_of_sync
            .iter()
            .filter(|it| !rejected::is_console(it))
            .find_map(|it| self.rejected.failure(it));
        let image = cluster.spec.image.clone().or_else(|| inputs::image(cluster, &cache));
        let image = image.as_ref().unwrap_or(&self.image);
        let now_ms = self.world.clock.wall_ms();
        let running = running::running_brokers(&effective, &cluster.spec, image, &cache, now_ms);
        if running.is_none() && wait_reason.is_none() {
            return None;
        }
        let mut running = running.unwrap_or_default();
        running.newer_image = (*image != self.image).then(|| self.image.clone());
        running.console =
            diagnosis::console::state(cluster, &out_of_sync, &self.rejected, &cache, now_ms);
        running.pending_expansion = self.pending_expansion(&effective, &cache);
        running.storage_difference = volumes::classes::difference(cluster, &cache);
        running.bucket = inputs::files(cluster, &cache).and_then(|it| render::deployed_bucket(&it));
        running.pending_listener =
            pending_addresses(&rendered).or_else(|| addresses::unaccepted_route(cluster, &cache));
        running.failure = running
            .failure
            .or(rejected)
            .or(wait_reason.map(BrokerFailure::Starting))
            .or(spec_failure);
        running.is_synced =
            !out_of_sync.iter().any(|it| self.rejected.is_due(it, self.world.clock.tick()))
                && volumes::unlabeled_claims(cluster, &cache).is_empty()
                && cache.stateful_sets(cluster).iter().all(|set| set.is_observed())
                && volumes::unwatched_claims(cluster, &cache).is_empty()
                && volumes::copies::claims_to_adopt(cluster, &cache).is_empty()
                && volumes::classes::abandoned_claims(cluster, &cache).is_empty()
                && obsolete.is_empty()
                && unmarked.is_empty()
                && node_addresses::unresolved(cluster, &cache).is_empty()
                && self.claims_to_expand(cluster).is_empty();
        Some(running)
    }
}

/// Returns a message about external addresses that are not assigned yet, if any.
fn pending_addresses(rendered: &render::Rendered) -> Option<String> {
    let names = rendered.pending_listeners.join(", ");
    (!names.is_empty())
        .then(|| format!("waiting for Kubernetes to assign an address to listener {names}"))
}

/// Returns an error message if the Cluster's name cannot be used for its objects.
fn name_error(cluster: &Cluster) -> Option<String> {
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let is_label = name.len() <= render::MAX_NAME_LEN && !name.contains('.');
    (!is_label).then(|| {
        format!(
            "the name {name} cannot be used for pods: it must have at most {} letters, digits and \
             hyphens, and no dot; hint: create a Cluster with another name",
            render::MAX_NAME_LEN
        )
    })
}
