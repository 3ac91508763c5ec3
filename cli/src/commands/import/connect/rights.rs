//! Derives the rights of the workers' User from their KafkaUser and their connectors.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::super::source::Source;
use super::super::{null_if_empty, user};
use super::GROUP_KEY;

/// The settings in which common sources name what they write, and what they also read back.
const TOPIC_KEYS: [&str; 3] = ["topic", "topics", "kafka.topic"];
const PREFIX_KEYS: [&str; 2] = ["topic.prefix", "database.server.name"];
const HISTORY_KEYS: [&str; 3] = [
    "schema.history.internal.kafka.topic",
    "database.history.kafka.topic",
    "offsets.storage.topic",
];

/// Settings that show that a connector creates topics, or uses others for its own purposes.
const OWN_CLIENT_KEYS: [&str; 6] = [
    "topic.creation.",
    "signal.kafka.topic",
    "notification.sink.",
    "iceberg.tables",
    "reporter.result.topic",
    "confluent.topic.replication",
];

/// Returns the group in which a sink has its offsets. Some sources have the setting `topics` too.
pub(super) fn sink_group(connector: &Source, config: &Value) -> Option<String> {
    let class = connector.spec().at("class").value.as_str().unwrap_or_default();
    let name = class.rsplit('.').next().unwrap_or_default();
    let is_source = !name.contains("Sink")
        && (name.contains("Source")
            || name.starts_with("Mirror")
            || class.starts_with("io.debezium."));
    let has_topics = !config["topics"].is_null() || !config["topics.regex"].is_null();
    (has_topics && !is_source).then(|| match &config[GROUP_KEY] {
        Value::Null => format!("connect-{}", connector.name()),
        group => crds::scalar::to_text(group.clone()),
    })
}

fn is_name(text: &str) -> bool {
    (1..249).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// Returns the items of a setting that are plain names.
fn names(value: &Value) -> impl Iterator<Item = String> {
    value
        .as_str()
        .unwrap_or_default()
        .split(',')
        .map(str::trim)
        .filter(|item| is_name(item))
        .map(str::to_owned)
}

#[derive(Default)]
pub(super) struct Rights {
    /// The converted KafkaUser of the workers, if the input has it.
    user: Value,
    read: BTreeSet<String>,
    written: BTreeSet<String>,
    groups: BTreeSet<String>,
}

impl Rights {
    pub(super) fn of_user(workers: &Source, sources: &[Source]) -> Self {
        let login = workers.spec().at("authentication");
        let name = login.value["username"]
            .as_str()
            .or(login.value["certificateAndKey"]["secretName"].as_str());
        let mut users = sources.iter().filter(|source| {
            source.strimzi_kind() == Some("KafkaUser")
                && Some(source.name()) == name
                && super::is_near_brokers(source, workers)
        });
        let user = match (users.next(), users.next()) {
            (Some(only), None) => user::convert(only).unwrap_or_default(),
            _ => Value::Null,
        };
        if !user["acls"].is_null() {
            login.take_all();
        } else if !login.value.is_null() {
            login.note("the workers get their own User; check that spec.producer has the topics that sources write");
        }
        Self { user, ..Self::default() }
    }

    pub(super) fn add(&mut self, connector: &Source, config: &Value) {
        if !self.user["acls"].is_null() {
            return;
        }
        let settings = connector.spec().at("config");
        let needs_more =
            |key: &&String| OWN_CLIENT_KEYS.iter().any(|prefix| key.starts_with(prefix));
        if let Some(key) = config.as_object().and_then(|entries| entries.keys().find(needs_more)) {
            settings.child(key).note("kept; if the Cluster has ACLs, add the topics, groups and operations for this to the Connect's spec.acls");
        }
        let Some(group) = sink_group(connector, config) else {
            let mut written = Vec::from_iter(TOPIC_KEYS.iter().flat_map(|key| names(&config[key])));
            written.extend(
                PREFIX_KEYS.iter().flat_map(|key| names(&config[key])).map(|prefix| prefix + "*"),
            );
            let may_reroute =
                !config["transforms"].is_null() || !config["source.cluster.alias"].is_null();
            if written.is_empty() || may_reroute {
                connector.spec().at("class").note("if the Cluster has ACLs, list the topics that this source writes in the Connect's spec.producer");
            }
            if !config["heartbeat.interval.ms"].is_null() {
                let heartbeats = config["topic.heartbeat.prefix"]
                    .as_str()
                    .filter(|prefix| is_name(prefix))
                    .unwrap_or("__debezium-heartbeat");
                written.extend(
                    names(&config["topic.prefix"]).map(|prefix| format!("{heartbeats}.{prefix}")),
                );
            }
            self.written.extend(written);
            for topic in HISTORY_KEYS.iter().flat_map(|key| names(&config[key])) {
                self.written.insert(topic.clone());
                self.read.insert(topic);
                self.groups
                    .extend(names(&config["topic.prefix"]).map(|prefix| prefix + "-schemahistory"));
            }
            return;
        };
        self.groups.extend(names(&json!(group)));
        self.read.extend(names(&config["topics"]));
        self.written.extend(names(&config["errors.deadletterqueue.topic.name"]));
        for key in ["topics", "topics.regex"] {
            if config[key].as_str().is_some_and(|text| key == "topics.regex" || text.contains("${"))
            {
                settings.child(key).note(
                    "kept; also list the topics that it matches in the Connect's spec.consumer",
                );
            }
        }
    }

    pub(super) fn apply(mut self, spec: &mut Value) {
        /// The limit of each list. The rest become rules.
        const NAMES_MAX: usize = 256;
        let mut acls = self.user["acls"].as_array().cloned().unwrap_or_default();
        let mut listed = |names: BTreeSet<String>, operation: &str| {
            for name in names.iter().skip(NAMES_MAX) {
                let stem = name.trim_end_matches('*');
                acls.push(json!({ "resource": "Topic", "name": stem, "prefix": stem != name, "operations": [operation] }));
            }
            Vec::from_iter(names.into_iter().take(NAMES_MAX))
        };
        if !self.written.is_empty() {
            spec["producer"] = json!({ "topics": listed(self.written, "Write") });
        }
        if !self.read.is_empty() {
            // The operator also adds the group of each sink.
            let groups = Vec::from_iter(self.groups.iter().take(NAMES_MAX));
            spec["consumer"] = json!({ "topics": listed(self.read, "Read"), "groups": groups });
        }
        spec["acls"] = null_if_empty(json!(acls));
        spec["quotas"] = self.user["quotas"].take();
    }
}
