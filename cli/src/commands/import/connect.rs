//! Converts KafkaConnect and KafkaConnector, keeping the names under which their offsets are stored.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::source::{Field, Source};
use super::{cluster, null_if_empty};

/// Where Strimzi's images have their plugins.
const PLUGIN_PATH: &str = "/opt/kafka/plugins";
const BOOTSTRAP_SUFFIX: &str = "-kafka-bootstrap";
const DEAD_LETTER_KEY: &str = "errors.deadletterqueue.topic.name";
const GROUP_KEY: &str = "consumer.override.group.id";

/// Returns the `clusterRef` for the bootstrap servers in `field`, if they are a Strimzi cluster's.
pub(super) fn cluster_ref(field: &Field<'_>, name: Option<&str>) -> Result<Value, String> {
    let servers = field.take_all();
    let mut labels = servers
        .as_str()
        .unwrap_or_default()
        .split([':', ','])
        .next()
        .unwrap_or_default()
        .split('.');
    match (name, labels.next().and_then(|it| it.strip_suffix(BOOTSTRAP_SUFFIX))) {
        (Some(name), _) => Ok(json!({ "name": name })),
        (None, Some(name)) => Ok(json!({ "name": name, "namespace": labels.next() })),
        (None, None) => {
            Err("its bootstrap servers are not those of a Strimzi cluster; set --name".to_owned())
        }
    }
}

/// Returns the listener with the port in `servers`, if the input has its Kafka.
fn listener(servers: &Field<'_>, sources: &[Source]) -> Value {
    let address = servers.value.as_str().unwrap_or_default().split(',').next().unwrap_or_default();
    let port = address.rsplit(':').next().and_then(|it| it.parse::<u16>().ok());
    let is_named = |it: &&Source| {
        it.strimzi_kind() == Some("Kafka")
            && address.starts_with(&format!("{}{BOOTSTRAP_SUFFIX}", it.name()))
    };
    let Some(kafka) = sources.iter().find(is_named) else {
        servers.note("its Kafka is not in the input; set spec.listener if the Cluster has several");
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

pub(super) fn workers(
    source: &Source,
    connectors: &[&Source],
    sources: &[Source],
    name: Option<&str>,
) -> Result<Value, String> {
    let (spec, config) = (source.spec(), source.spec().at("config"));
    let setting = |field: &str, key: &str, default: &str| {
        [spec.take(field), config.child(key).take_all()]
            .into_iter()
            .find(|it| !it.is_null())
            .unwrap_or_else(|| json!(default))
    };
    let (mut secrets, mut topics, mut groups) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    let mut written = BTreeSet::new();
    for connector in connectors {
        let config = settings(connector, |_| true, &mut secrets);
        written.extend(config[DEAD_LETTER_KEY].as_str().map(str::to_owned));
        if !config["topics.regex"].is_null() {
            let pattern = connector.spec().at("config").child("topics.regex");
            pattern
                .note("kept; also list the topics that it matches in the Connect's spec.consumer");
        }
        topics.extend(
            config["topics"]
                .as_str()
                .into_iter()
                .flat_map(|it| it.split(','))
                .map(|it| it.trim().to_owned()),
        );
        groups.extend(sink_group(connector, &config));
    }
    let mut worker_config = settings(
        source,
        |key| operator::connect::check_setting(key).is_ok() && !key.starts_with("config.providers"),
        &mut secrets,
    );
    let image =
        [spec.take("image"), spec.take("build.output.image")].into_iter().find(|it| !it.is_null());
    if image.is_some() {
        worker_config["plugin.path"] = json!(PLUGIN_PATH);
    }
    if !spec.at("build.plugins").value.is_null() {
        spec.at("build").note("Klamm builds no images; the last one that Strimzi built is used");
    }
    // Strimzi's default for converters includes schemas, and records must keep their format.
    for converter in ["key.converter", "value.converter"] {
        if worker_config[converter].is_null() {
            worker_config[converter] = json!("org.apache.kafka.connect.json.JsonConverter");
        }
    }
    spec.take("tls");
    if !spec.at("authentication").value.is_null() {
        spec.at("authentication").note(
            "the workers get their own User; list the topics that sources write in spec.producer",
        );
    }
    let plugin = |it: &Field<'_>| {
        let artifact = it
            .at("artifacts")
            .children()
            .into_iter()
            .next()
            .filter(|it| it.at("type").value == "image")?;
        artifact.take("type");
        let image = json!({ "reference": artifact.take("reference"), "pullPolicy": artifact.take("pullPolicy") });
        Some(json!({ "name": it.take("name"), "volume": { "image": image } }))
    };
    Ok(json!({
        "clusterRef": cluster_ref(&spec.at("bootstrapServers"), name)?,
        "listener": listener(&spec.at("bootstrapServers"), sources),
        "replicas": spec.take("replicas"),
        "image": image,
        "groupId": setting("groupId", "group.id", "connect-cluster"),
        "storageTopics": {
            "configs": setting("configStorageTopic", "config.storage.topic", "connect-cluster-configs"),
            "offsets": setting("offsetStorageTopic", "offset.storage.topic", "connect-cluster-offsets"),
            "status": setting("statusStorageTopic", "status.storage.topic", "connect-cluster-status"),
        },
        "exactlyOnce": (config.child("exactly.once.source.support").take_all() == "enabled").then_some(true),
        "plugins": null_if_empty(spec.at("plugins").children().iter().filter_map(plugin).collect()),
        "secrets": null_if_empty(json!(secrets)),
        "config": worker_config,
        "producer": (!written.is_empty()).then(|| json!({ "topics": written })),
        "consumer": (!topics.is_empty()).then(|| json!({ "topics": topics, "groups": groups })),
        "template": cluster::template(&spec, &spec, "connectContainer"),
    }))
}

pub(super) fn connector(source: &Source) -> Result<Value, String> {
    let spec = source.spec();
    let mut config = settings(
        source,
        |key| !["name", "connector.class", "tasks.max"].contains(&key),
        &mut BTreeSet::new(),
    );
    if let Some(group) = sink_group(source, &config) {
        config[GROUP_KEY] = json!(group);
    }
    if spec.at("autoRestart.enabled").value != false {
        spec.take("autoRestart.enabled");
    }
    let state = spec.translate(
        "state",
        &[("running", "Running"), ("paused", "Paused"), ("stopped", "Stopped")],
    );
    let paused = (spec.take("pause") == true).then_some("Paused");
    Ok(json!({
        "connectRef": source.cluster_ref()?,
        "class": spec.take("class"),
        "tasks": spec.take("tasksMax"),
        "state": state.or(paused),
        "config": config,
    }))
}

/// The group in which a sink has its offsets.
fn sink_group(connector: &Source, config: &Value) -> Option<String> {
    let is_sink = !config["topics"].is_null() || !config["topics.regex"].is_null();
    is_sink.then(|| {
        config[GROUP_KEY]
            .as_str()
            .map_or_else(|| format!("connect-{}", connector.name()), str::to_owned)
    })
}

/// Takes the supported settings. References to Secrets through Strimzi's provider are rewritten, and
/// those Secrets added to `secrets`.
fn settings(
    source: &Source,
    is_supported: impl Fn(&str) -> bool,
    secrets: &mut BTreeSet<String>,
) -> Value {
    let config = source.spec().at("config");
    let mut settings = config.take_entries(|key, _| is_supported(key));
    for (key, value) in settings.as_object_mut().into_iter().flatten() {
        let Some(text) = value.as_str() else { continue };
        let mut parts = text.split("${secrets:");
        let mut converted = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (path, rest) = part.split_once(':').unwrap_or((part, ""));
            let (namespace, name) = path.rsplit_once('/').unwrap_or(("", path));
            if !namespace.is_empty() && source.namespace().is_some_and(|it| it != namespace) {
                config
                    .child(key)
                    .note("refers to a Secret of another namespace; copy it into this one");
            }
            secrets.insert(name.to_owned());
            converted += &format!("${{secret:{name}:{rest}");
        }
        if converted.contains(BOOTSTRAP_SUFFIX) {
            config
                .child(key)
                .note("names Strimzi's brokers; write ${klamm:bootstrap.servers} instead");
        }
        if operator::connect::providers(&converted).any(|it| !["secret", "env"].contains(&it)) {
            config.child(key).note(
                "uses a config provider that the workers lack; write ${secret:NAME:KEY} instead",
            );
        }
        *value = json!(converted);
    }
    settings
}
