//! Converts a Kafka and its KafkaNodePools to the spec of a Cluster.

use crds::admission::STATEFUL_SET_NAME_MAX;
use crds::rules::{BUCKET_SETTINGS, MANAGED_SETTINGS};
use serde_json::{Value, json};

use super::source::{Field, Source};
use super::{listener, null_if_empty};

const EPHEMERAL_SIZE: &str = "10Gi";

pub(super) fn convert(source: &Source, pools: &[&Source], name: &str) -> Result<Value, String> {
    let kafka = source.spec().at("kafka");
    let listeners: Vec<Value> =
        kafka.at("listeners").children().iter().filter_map(listener::convert).collect();
    if listeners.is_empty() {
        // Otherwise the Cluster would get the default listener, which has no authentication.
        return Err("none of its listeners can be converted".to_owned());
    }
    let rack = kafka.translate(
        "rack.topologyKey",
        &["topology.kubernetes.io/zone", "topology.kubernetes.io/region"].map(|it| (it, it)),
    );
    let days = |ca: &str| {
        let days = source.spec().at(ca).take("validityDays");
        null_if_empty(json!({ "certificateValidityDays": days }))
    };
    let security = json!({ "clusterCA": days("clusterCa"), "clientCA": days("clientsCa") });
    let mut spec = json!({
        "listeners": listeners,
        "config": kafka.at("config").take_entries(is_supported_setting),
        "authorization": authorization(&kafka.at("authorization")),
        "rack": rack.map(|key| json!({ "topologyKey": key })),
        "security": null_if_empty(security),
    });
    if pools.is_empty() {
        if kafka.at("storage").value.is_null() {
            return Err(
                "it has no storage, and the input has none of its KafkaNodePools".to_owned()
            );
        }
        spec["replicas"] = kafka.take("replicas");
        spec["storage"] = storage(&kafka);
        spec["template"] = template(&kafka, &kafka, "kafkaContainer");
        return Ok(spec);
    }
    let volumes: Vec<Value> = pools.iter().map(|pool| storage(&pool.spec())).collect();
    spec["storage"] = json!({ "size": volumes[0]["size"] });
    // These apply to the whole Cluster, and the default keeps the data.
    for key in ["ephemeral", "onDelete", "labels", "annotations"] {
        if volumes.iter().all(|it| it[key] == volumes[0][key]) {
            spec["storage"][key] = volumes[0][key].clone();
        } else {
            kafka.at("storage").at(key).note("the pools differ, so the default is used");
        }
    }
    let mut converted = Vec::new();
    for (index, (pool, volume)) in pools.iter().zip(&volumes).enumerate() {
        pool.cluster_ref()?;
        let roles = pool.spec().take("roles");
        let has =
            |role: &str| roles.as_array().is_some_and(|roles| roles.iter().any(|it| it == role));
        let roles = match (has("broker"), has("controller")) {
            (true, true) => "Combined",
            (true, false) => "Broker",
            (false, _) => "Controller",
        };
        converted.push(json!({
            "name": pool_name(pool, index, name),
            "replicas": pool.spec().take("replicas"),
            "firstId": index * 100,
            "roles": roles,
            "storage": { "size": volume["size"], "storageClassName": volume["storageClassName"] },
            "template": template(&pool.spec(), &kafka, "kafkaContainer"),
        }));
    }
    if converted.iter().all(|it| it["roles"] == "Broker") {
        converted[0]["roles"] = json!("Combined");
        pools[0].spec().at("roles").note("also a controller, because Klamm has no ZooKeeper");
    }
    for listener in kafka.at("listeners").children() {
        if pools.len() > 1 && listener.at("configuration.brokers").value.is_array() {
            listener
                .at("configuration.brokers.broker")
                .note("check the ids: pools now start at 0, 100, 200");
        }
    }
    spec["nodePools"] = json!(converted);
    Ok(spec)
}

/// Returns the pool's name if it is valid in pod names, and otherwise a shortened name that ends in
/// the pool's index.
fn pool_name(pool: &Source, index: usize, cluster: &str) -> String {
    let (original, max_len) =
        (pool.name(), STATEFUL_SET_NAME_MAX.saturating_sub(cluster.len() + 1));
    if original.len() <= max_len
        && original.starts_with(|it: char| it.is_ascii_lowercase())
        && !original.contains('.')
    {
        return original.to_owned();
    }
    let suffix = format!("-{index}");
    let stem = original.trim_start_matches(|it: char| !it.is_ascii_lowercase()).replace('.', "-");
    let stem: String = stem.chars().take(max_len.saturating_sub(suffix.len())).collect();
    let name = if stem.is_empty() { format!("pool{suffix}") } else { stem + &suffix };
    pool.note_name(format!("not usable in pod names, and changed to {name}"));
    name
}

fn is_supported_setting(key: &str, value: &str) -> bool {
    !MANAGED_SETTINGS.contains(&key)
        && !BUCKET_SETTINGS.contains(&key)
        && config::rows::broker::find(key).is_ok_and(|row| row.check(value).is_ok())
}

fn authorization(field: &Field<'_>) -> Value {
    if field.value.is_null() {
        return Value::Null;
    }
    if field.take("type") != "simple" {
        field.at("type").note("replaced by ACLs, which deny whatever no User allows");
    }
    let names = field.at("superUsers").children();
    let names = names.iter().map(|it| format!("User:{}", crds::scalar::to_text(it.take_all())));
    json!({ "superUsers": null_if_empty(names.collect()) })
}

/// Klamm has one volume per broker. The other volumes of a JBOD are listed as omitted.
fn storage(node: &Field<'_>) -> Value {
    let mut volume = node.at("storage");
    if volume.take("type") == "jbod"
        && let Some(first) = volume.at("volumes").children().into_iter().next()
    {
        volume = first;
    }
    volume.take("id");
    volume.take("kraftMetadata");
    if volume.take("type") == "ephemeral" {
        let limit = volume.take("sizeLimit");
        if limit.is_null() {
            volume.at("sizeLimit").note(format!("required, and set to {EPHEMERAL_SIZE}"));
        }
        return json!({ "ephemeral": true, "size": limit.as_str().unwrap_or(EPHEMERAL_SIZE) });
    }
    let claim = node.at("template.persistentVolumeClaim.metadata");
    json!({
        "size": volume.take("size"),
        "storageClassName": volume.take("class"),
        "onDelete": (volume.take("deleteClaim") == true).then_some("Delete"),
        "labels": claim.take("labels"),
        "annotations": claim.take("annotations"),
    })
}

/// A pool inherits `resources` and each part of `template` that it does not set.
pub(super) fn template<'a>(pool: &Field<'a>, kafka: &Field<'a>, container: &str) -> Value {
    let inherited =
        |path: &str| if pool.at(path).value.is_null() { kafka.at(path) } else { pool.at(path) };
    let (pod, container, resources) = (
        inherited("template.pod"),
        inherited(&format!("template.{container}")),
        inherited("resources"),
    );
    let resources =
        json!({ "requests": resources.take("requests"), "limits": resources.take("limits") });
    let mut template = json!({
        "resources": null_if_empty(resources),
        "labels": pod.take("metadata.labels"),
        "annotations": pod.take("metadata.annotations"),
        "env": container.take("env"),
        "volumeMounts": container.take("volumeMounts"),
        "containerSecurityContext": container.take("securityContext"),
    });
    for key in [
        "tolerations",
        "priorityClassName",
        "imagePullSecrets",
        "securityContext",
        "volumes",
        "terminationGracePeriodSeconds",
        "affinity",
        "topologySpreadConstraints",
    ] {
        if pod.at(key).value.to_string().contains("strimzi.io/") {
            pod.at(key).note("not carried over, because it selects Strimzi's labels");
        } else {
            template[key] = pod.take(key);
        }
    }
    let node_affinity = pod.at("affinity.nodeAffinity").value;
    if template["affinity"].is_null() && !node_affinity.is_null() {
        pod.at("affinity")
            .note("only nodeAffinity was carried over, because the rest selects Strimzi's labels");
        template["affinity"] = json!({ "nodeAffinity": node_affinity });
    }
    if template["terminationGracePeriodSeconds"].as_i64().is_some_and(|seconds| seconds < 30) {
        pod.at("terminationGracePeriodSeconds").note("raised to 30, which is the minimum");
        template["terminationGracePeriodSeconds"] = json!(30);
    }
    for key in ["securityContext", "containerSecurityContext"] {
        if template[key]["runAsUser"] == 0 {
            template[key]["runAsNonRoot"] = json!(false);
        }
    }
    null_if_empty(template)
}
