//! Converts KafkaConnect and KafkaConnector, keeping the names under which their offsets are stored.

use serde_json::{Value, json};

use self::settings::Translator;
use super::null_if_empty;
use super::source::{Field, Source};

mod pod;
mod rights;
mod settings;

/// Where Strimzi's images have their plugins.
const PLUGIN_PATH: &str = "/opt/kafka/plugins";
const BOOTSTRAP_SUFFIX: &str = "-kafka-bootstrap";
const GROUP_KEY: &str = "consumer.override.group.id";
const JSON_CONVERTER: &str = "org.apache.kafka.connect.json.JsonConverter";
/// The defaults under Strimzi that differ from Klamm's, and that decide what connectors write.
const WORKER_DEFAULTS: [(&str, &str); 4] = [
    ("key.converter", JSON_CONVERTER),
    ("value.converter", JSON_CONVERTER),
    ("consumer.isolation.level", "read_uncommitted"),
    ("offset.flush.interval.ms", "60000"),
];
/// Strimzi ignores the worker settings that start like this, so they must not take effect now.
const IGNORED_BY_STRIMZI: [&str; 5] = [
    "plugin.path",
    "rest.",
    "security.",
    "consumer.interceptor.classes",
    "producer.interceptor.classes",
];
const DEFAULT_REPLICAS: i32 = 3;

/// Returns the labels of the first host in a list of servers.
fn host_labels(servers: &Value) -> impl Iterator<Item = &str> {
    let first = servers.as_str().unwrap_or_default().split(',').next().unwrap_or_default();
    let address = first.trim().rsplit("://").next().unwrap_or_default();
    address.split(':').next().unwrap_or_default().split('.')
}

/// Returns the `clusterRef` for the bootstrap servers in `field`, if they are a Strimzi cluster's.
pub(super) fn cluster_ref(field: &Field<'_>, name: Option<&str>) -> Result<Value, String> {
    let servers = field.take_all();
    let mut labels = host_labels(&servers);
    let service = labels.next().unwrap_or_default();
    match (name, service.strip_suffix(BOOTSTRAP_SUFFIX).or(service.strip_suffix("-kafka-brokers")))
    {
        (name, Some(kafka)) => {
            // In an external name, the second label is no namespace.
            let namespace = match (labels.next(), labels.next()) {
                (namespace, None | Some("svc")) => namespace,
                _ => None,
            };
            Ok(json!({ "name": name.unwrap_or(kafka), "namespace": namespace }))
        }
        (Some(name), None) => Ok(json!({ "name": name })),
        (None, None) => {
            Err("its bootstrap servers are not those of a Strimzi cluster; set --name".to_owned())
        }
    }
}

/// Whether `other` may be in the namespace of the brokers that `workers` connect to.
fn is_near_brokers(other: &Source, workers: &Source) -> bool {
    let namespace =
        host_labels(workers.spec().at("bootstrapServers").value).nth(1).or(workers.namespace());
    namespace.zip(other.namespace()).is_none_or(|(own, other)| own == other)
}

/// Returns the listener that the workers connect to, if the input has its Kafka.
fn listener(workers: &Source, sources: &[Source]) -> Value {
    let servers = workers.spec().at("bootstrapServers");
    let address = servers.value.as_str().unwrap_or_default().split(',').next().unwrap_or_default();
    let port = address.rsplit(':').next().and_then(|it| it.parse::<u16>().ok());
    let is_named = |it: &&Source| {
        it.strimzi_kind() == Some("Kafka")
            && is_near_brokers(it, workers)
            && address.starts_with(&format!("{}{BOOTSTRAP_SUFFIX}", it.name()))
    };
    let Some(kafka) = sources.iter().find(is_named) else {
        servers.note("its Kafka is not in the input; set spec.listener if the Cluster has several, and its allowedNamespaces if it is in another namespace");
        return Value::Null;
    };
    let listeners = kafka.spec().at("kafka.listeners").children();
    let found = listeners.iter().find(|it| *it.at("port").value == json!(port));
    let Some(mut converted) = found.and_then(super::listener::convert) else {
        servers.note("no converted listener has this port; set spec.listener");
        return Value::Null;
    };
    converted["name"].take()
}

/// Returns the `allowedNamespaces` that the workers of `kafka` in other namespaces need.
pub(super) fn allowed_namespaces(kafka: &Source, sources: &[Source]) -> Value {
    let mut names = std::collections::BTreeSet::new();
    for workers in sources.iter().filter(|source| source.strimzi_kind() == Some("KafkaConnect")) {
        let servers = workers.spec().at("bootstrapServers");
        if let Some(namespace) = workers.namespace()
            && let Ok(cluster) = cluster_ref(&servers, None)
            && cluster["name"] == kafka.name()
            && cluster["namespace"].as_str().is_some_and(|target| {
                target != namespace && kafka.namespace().is_none_or(|own| own == target)
            })
        {
            servers.note("the Cluster now accepts this namespace's resources; limit them in its spec.authorization.namespaces");
            names.insert(namespace);
        }
    }
    json!((!names.is_empty()).then(|| json!({ "from": "Names", "names": names })))
}

/// The options of the command.
#[derive(Clone, Copy)]
pub(super) struct Options<'a> {
    pub(super) name: Option<&'a str>,
    pub(super) namespace: Option<&'a str>,
}

pub(super) fn workers(
    source: &Source,
    sources: &[Source],
    options: Options<'_>,
) -> Result<Value, String> {
    let spec = source.spec();
    let config = spec.at("config");
    let setting = |field: &str, key: &str, default: &str| {
        let values = [spec.take(field), config.child(key).take_all()];
        values
            .into_iter()
            .find(|value| !value.is_null())
            .map_or(default.to_owned(), crds::scalar::to_text)
    };
    let mut translator = Translator::new(Some(source), options.namespace);
    let mut rights = rights::Rights::of_user(source, sources);
    for connector in sources.iter().filter(|other| other.is_part_of("KafkaConnector", source)) {
        rights.add(connector, &connector_settings(connector, &mut translator));
    }
    let mut worker_config = translator.settings(source, |key| {
        operator::connect::check_setting(key).is_ok()
            && !key.starts_with("config.providers")
            && !IGNORED_BY_STRIMZI.iter().any(|prefix| key.starts_with(prefix))
            // Other protocols than the default leave the REST port open.
            && key != "connect.protocol"
    });
    translator.add_providers(&mut worker_config);
    let image = pod::image(&spec);
    if !image.is_null() {
        worker_config["plugin.path"] = json!(PLUGIN_PATH);
    }
    for (key, value) in WORKER_DEFAULTS {
        if worker_config[key].is_null() {
            worker_config[key] = json!(value);
        }
    }
    spec.take("tls");
    let has_resources = source.annotation("strimzi.io/use-connector-resources");
    if crds::scalar::to_text(has_resources.take_all()) != "true" {
        has_resources.note("not set; Connectors always take effect, and other clients of the REST port need its password and a NetworkPolicy");
    }
    let exactly_once = config.child("exactly.once.source.support").take_all();
    let replicas = spec.take("replicas");
    let mut converted = json!({
        "clusterRef": cluster_ref(&spec.at("bootstrapServers"), options.name)?,
        "listener": listener(source, sources),
        "replicas": if replicas.is_null() { json!(DEFAULT_REPLICAS) } else { replicas },
        "image": image,
        "groupId": setting("groupId", "group.id", "connect-cluster"),
        "storageTopics": {
            "configs": setting("configStorageTopic", "config.storage.topic", "connect-cluster-configs"),
            "offsets": setting("offsetStorageTopic", "offset.storage.topic", "connect-cluster-offsets"),
            "status": setting("statusStorageTopic", "status.storage.topic", "connect-cluster-status"),
        },
        "exactlyOnce": exactly_once.as_str().is_some_and(|value| value.trim().eq_ignore_ascii_case("enabled")).then_some(true),
        "plugins": pod::plugins(&spec),
        "secrets": null_if_empty(json!(translator.secrets)),
        "config": worker_config,
        "template": pod::template(source),
    });
    rights.apply(&mut converted);
    Ok(converted)
}

pub(super) fn connector(
    source: &Source,
    sources: &[Source],
    options: Options<'_>,
) -> Result<Value, String> {
    let spec = source.spec();
    let is_parent = |other: &&Source| {
        other.strimzi_kind() == Some("KafkaConnect") && source.is_part_of("KafkaConnector", other)
    };
    let workers = sources.iter().find(is_parent);
    if workers.is_none() {
        source.note_name(
            "its KafkaConnect is not in the input; add its topics and Secrets to the Connect"
                .to_owned(),
        );
    }
    let mut translator = Translator::new(workers, options.namespace);
    // The names of Secrets depend on the earlier connectors, as in the Connect.
    for earlier in sources.iter().take_while(|other| !std::ptr::eq(*other, source)) {
        if workers.is_some_and(|workers| earlier.is_part_of("KafkaConnector", workers)) {
            translator.settings(earlier, |key| {
                earlier.spec().at("config").value[key]
                    .as_str()
                    .is_some_and(|text| text.contains("${"))
            });
        }
    }
    let mut config = connector_settings(source, &mut translator);
    // The workers may not have the sink any more, but its group has the offsets. With two names, only they know the group.
    let has_one_name =
        spec.at("config.name").value.as_str().is_none_or(|name| name == source.name());
    if let Some(group) = rights::sink_group(source, &config)
        && has_one_name
    {
        config[GROUP_KEY] = json!(group);
    }
    // The fields take precedence over these settings.
    let field = |name: &str, key: &str| {
        let setting = spec.at("config").child(key);
        match spec.take(name) {
            Value::Null => setting.take_all(),
            value
                if crds::scalar::to_text(value.clone())
                    == crds::scalar::to_text(setting.value.clone()) =>
            {
                setting.take_all()
            }
            value => value,
        }
    };
    let tasks = field("tasksMax", "tasks.max");
    let restart = spec.take("autoRestart");
    let is_off = restart.is_null() || restart["enabled"] == false;
    let state = spec.translate(
        "state",
        &[("running", "Running"), ("paused", "Paused"), ("stopped", "Stopped")],
    );
    let paused = (spec.take("pause") == true).then_some("Paused");
    Ok(json!({
        "connectRef": source.cluster_ref()?,
        "class": field("class", "connector.class"),
        "tasks": tasks.as_str().and_then(|text| text.trim().parse::<i32>().ok()).map_or(tasks.clone(), Value::from),
        "state": state.or(paused),
        "autoRestart": null_if_empty(json!({ "enabled": is_off.then_some(false), "maxRestarts": restart["maxRestarts"] })),
        "config": config,
    }))
}

fn connector_settings(connector: &Source, translator: &mut Translator<'_>) -> Value {
    let name = connector.spec().at("config.name");
    if name.value == connector.name() {
        name.take_all();
    } else if !name.value.is_null() {
        name.note("Strimzi uses the resource's name instead; if the connector was created through REST, set spec.connectorName");
    }
    translator.settings(connector, |key| !["name", "connector.class", "tasks.max"].contains(&key))
}
