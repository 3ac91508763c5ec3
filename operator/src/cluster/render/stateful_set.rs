//! Renders the StatefulSets, with their volume claim templates. Performs no I/O.
//!
//! A StatefulSet only creates pods (`docs/internals/operator.md`). It never restarts them
//! (`OnDelete`), starts them in parallel, and always retains their volumes.

use std::collections::BTreeMap;

use crds::cluster::NodePool;
use k8s_openapi::api::apps::v1::{
    StatefulSet, StatefulSetOrdinals, StatefulSetPersistentVolumeClaimRetentionPolicy,
    StatefulSetSpec, StatefulSetUpdateStrategy,
};
use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, PersistentVolumeClaimSpec, VolumeResourceRequirements,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::core::{DynamicObject, ObjectMeta};
use serde_json::json;

use super::manifest::{Labels, label_selector, manifest};
use super::{
    CLUSTER_ID_LABEL, DECLARED_IMAGE_ANNOTATION, HIBERNATED_ANNOTATION, Node, POOL_ANNOTATION,
    POOL_LABEL, PULL_SECRETS_ANNOTATION, RenderContext, broker_pod, overrides,
};

pub(super) fn render(ctx: &RenderContext<'_>) -> Vec<DynamicObject> {
    let mut sets: BTreeMap<String, Vec<&Node>> = BTreeMap::new();
    for node in &ctx.nodes {
        sets.entry(node.stateful_set(ctx.cluster_name())).or_default().push(node);
    }
    sets.into_iter().map(|(name, nodes)| stateful_set(ctx, &name, &nodes)).collect()
}

fn stateful_set(ctx: &RenderContext<'_>, name: &str, nodes: &[&Node]) -> DynamicObject {
    let (cluster, first) = (&ctx.cluster.spec, nodes[0]);
    let count = i32::try_from(nodes.len()).expect("ordinals are 32-bit numbers");
    let pool = cluster.node_pools.iter().find(|it| Some(&it.name) == first.pool.as_ref());
    let template = pool.and_then(|it| it.template.as_ref()).or(cluster.template.as_ref());
    let pool_label = first.pool.clone().map(|pool| (POOL_LABEL.to_owned(), pool));
    let (mut selector, mut labels) = (ctx.selector(), ctx.labels());
    selector.extend(pool_label.clone());
    labels.extend(pool_label);
    let claim = (!cluster.storage.ephemeral).then(|| claim_template(ctx, first, labels.clone()));
    let spec = StatefulSetSpec {
        service_name: Some(ctx.name("brokers")),
        replicas: Some(if cluster.hibernated { 0 } else { count }),
        ordinals: Some(StatefulSetOrdinals { start: Some(first.ordinal) }),
        pod_management_policy: Some("Parallel".to_owned()),
        update_strategy: Some(StatefulSetUpdateStrategy {
            type_: Some("OnDelete".to_owned()),
            rolling_update: None,
        }),
        persistent_volume_claim_retention_policy: Some(
            StatefulSetPersistentVolumeClaimRetentionPolicy {
                when_deleted: Some("Retain".to_owned()),
                when_scaled: Some("Retain".to_owned()),
            },
        ),
        selector: label_selector(selector),
        volume_claim_templates: Some(Vec::from_iter(claim)),
        ..Default::default()
    };
    let metadata =
        ObjectMeta { annotations: Some(annotations(ctx, pool, count)), ..ctx.metadata(name) };
    let mut set = manifest(&StatefulSet { metadata, spec: Some(spec), status: None });
    if !cluster.storage.ephemeral
        && let Some(existing) = ctx.inputs.claim_templates.get(name)
    {
        set.data["spec"]["volumeClaimTemplates"] = existing.clone();
    }
    broker_pod::render(ctx, template.cloned().unwrap_or_default(), first, labels).into_workload(set)
}

/// Returns what later reconciles need to know about how a StatefulSet was declared.
fn annotations(ctx: &RenderContext<'_>, pool: Option<&NodePool>, count: i32) -> Labels {
    let pull_secrets = &ctx.inputs.pull_secrets;
    let entries = [
        (PULL_SECRETS_ANNOTATION, (!pull_secrets.is_empty()).then(|| pull_secrets.join(","))),
        (DECLARED_IMAGE_ANNOTATION, ctx.cluster.spec.image.clone()),
        (POOL_ANNOTATION, pool.map(|pool| json!(pool).to_string())),
        (HIBERNATED_ANNOTATION, ctx.cluster.spec.hibernated.then(|| count.to_string())),
    ];
    entries.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
}

fn claim_template(
    ctx: &RenderContext<'_>,
    node: &Node,
    mut labels: Labels,
) -> PersistentVolumeClaim {
    let (size, class) = ctx.cluster.spec.storage_of(node.pool.as_deref());
    let declared = overrides::claim_metadata(&ctx.cluster.spec);
    labels.insert(CLUSTER_ID_LABEL.to_owned(), ctx.inputs.cluster_id.clone());
    labels.extend(declared.labels.clone().unwrap_or_default());
    let requests = [("storage".to_owned(), Quantity(size.0.clone()))].into();
    PersistentVolumeClaim {
        metadata: ObjectMeta { name: Some("data".to_owned()), labels: Some(labels), ..declared },
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
            resources: Some(VolumeResourceRequirements { requests: Some(requests), limits: None }),
            storage_class_name: class.cloned(),
            ..Default::default()
        }),
        status: None,
    }
}
