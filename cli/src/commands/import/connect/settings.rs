//! Converts the settings of workers and connectors, with their references to config providers.

use std::collections::{BTreeMap, BTreeSet};

use operator::connect::TEMPLATE_FUNCTIONS;
use serde_json::{Value, json};

use super::super::source::{Field, Source};
use super::{BOOTSTRAP_SUFFIX, host_labels};

const KAFKA_PROVIDERS: &str = "org.apache.kafka.common.config.provider";
const SECRET_PROVIDER: &str = "KubernetesSecretConfigProvider";
/// These need a token for the API server, which the workers do not get.
const KUBERNETES_PROVIDERS: [&str; 2] = [SECRET_PROVIDER, "KubernetesConfigMapConfigProvider"];
/// The providers that Strimzi adds by itself.
const BUILT_IN: [(&str, &str); 4] = [
    ("strimzienv", "EnvVarConfigProvider"),
    ("strimzifile", "FileConfigProvider"),
    ("strimzidir", "DirectoryConfigProvider"),
    ("strimzisecrets", SECRET_PROVIDER),
];
/// Where Strimzi puts the credentials for its own brokers.
const STRIMZI_PATHS: [&str; 4] = [
    "/opt/kafka/connect-certs",
    "/opt/kafka/connect-password",
    "/tmp/kafka/",
    "/tmp/strimzi-connect.properties",
];

fn simple_name(class: &str) -> &str {
    class.rsplit('.').next().unwrap_or_default()
}

/// Converts the settings that belong to one KafkaConnect.
pub(super) struct Translator<'a> {
    workers: Option<&'a Source>,
    target_namespace: Option<&'a str>,
    /// The class of each provider that is declared or used.
    providers: BTreeMap<String, String>,
    /// For each name of a Secret, the namespace that keeps it: the workers', or else that of the first reference.
    origins: BTreeMap<String, String>,
    /// The Secrets that the converted settings refer to.
    pub(super) secrets: BTreeSet<String>,
}

impl<'a> Translator<'a> {
    pub(super) fn new(workers: Option<&'a Source>, target_namespace: Option<&'a str>) -> Self {
        let mut providers = BTreeMap::from([("secrets".to_owned(), SECRET_PROVIDER.to_owned())]);
        if let Some(config) = workers.map(|workers| workers.spec().at("config")) {
            for name in crds::scalar::to_connect_text(config.child("config.providers").take_all())
                .split(',')
                .map(str::trim)
            {
                if let Value::String(class) =
                    config.child(&format!("config.providers.{name}.class")).take_all()
                {
                    providers.insert(name.to_owned(), class.trim().to_owned());
                }
            }
        }
        Self {
            workers,
            target_namespace,
            providers,
            origins: BTreeMap::new(),
            secrets: BTreeSet::new(),
        }
    }

    /// Adds the providers that are kept, under their names: the stored connectors refer to those.
    pub(super) fn add_providers(&self, config: &mut Value) {
        let mut names = Vec::new();
        for (name, class) in &self.providers {
            if KUBERNETES_PROVIDERS.contains(&simple_name(class)) {
                continue;
            }
            names.push(name.as_str());
            // Kafka's has replaced Strimzi's.
            let class =
                class.replace("io.strimzi.kafka.EnvVar", &format!("{KAFKA_PROVIDERS}.EnvVar"));
            config[format!("config.providers.{name}.class")] = json!(class);
            let prefix = format!("config.providers.{name}.param.");
            let parameters = self.workers.map(|workers| {
                workers.spec().at("config").take_entries(|key, _| key.starts_with(&prefix))
            });
            for (key, value) in parameters.iter().filter_map(Value::as_object).flatten() {
                config[key] = value.clone();
            }
        }
        if !names.is_empty() {
            config["config.providers"] = json!(names.join(","));
        }
    }

    /// Takes the supported settings.
    pub(super) fn settings(
        &mut self,
        source: &Source,
        is_supported: impl Fn(&str) -> bool,
    ) -> Value {
        let config = source.spec().at("config");
        let mut settings = config.take_entries(|key, _| is_supported(key));
        let namespace = self
            .target_namespace
            .or(source.namespace())
            .or(self.workers.and_then(Source::namespace));
        for (key, value) in settings.as_object_mut().into_iter().flatten() {
            let field = config.child(key);
            match value {
                Value::Null => field.note("has no value, and was left out"),
                Value::Bool(_) | Value::Number(_) => {}
                _ => {
                    let text = self.references(
                        &crds::scalar::to_connect_text(value.take()),
                        &field,
                        namespace,
                    );
                    *value = json!(self.addresses(text, &field));
                }
            }
        }
        settings
    }

    fn references(&mut self, text: &str, field: &Field<'_>, namespace: Option<&str>) -> String {
        let mut parts = text.split("${");
        let mut converted = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            converted += "${";
            let rewritten = part.split_once('}').and_then(|(reference, rest)| {
                Some(format!("{}}}{rest}", self.reference(reference, field, namespace)?))
            });
            converted += rewritten.as_deref().unwrap_or(part);
        }
        converted
    }

    /// Returns the new text between the braces, if it changes.
    fn reference(
        &mut self,
        reference: &str,
        field: &Field<'_>,
        namespace: Option<&str>,
    ) -> Option<String> {
        let (provider, target) = reference.split_once(':')?;
        if let Some((name, class)) = BUILT_IN.iter().find(|(name, _)| *name == provider) {
            self.providers.insert((*name).to_owned(), format!("{KAFKA_PROVIDERS}.{class}"));
        }
        match self.providers.get(provider).map(|class| simple_name(class)) {
            Some(SECRET_PROVIDER) => {
                let (path, key) = target.split_once(':').unwrap_or((target, ""));
                let (own_namespace, name) = path.rsplit_once('/').unwrap_or(("", path));
                let origin = if own_namespace.is_empty() { self.workers.and_then(Source::namespace).unwrap_or_default() } else { own_namespace };
                let first_origin = self.origins.entry(name.to_owned()).or_insert_with(|| self.workers.and_then(Source::namespace).unwrap_or(origin).to_owned());
                if first_origin != origin && !first_origin.is_empty() && !origin.is_empty() {
                    let name = format!("{origin}-{name}");
                    field.note(format!("its Secret is in another namespace; copy it into the Connect's as {name}"));
                    self.secrets.insert(name.clone());
                    return Some(format!("secret:{name}:{key}"));
                }
                if key.is_empty() || key.contains(['*', '?']) {
                    field.note("must name one key of the Secret");
                } else if !own_namespace.is_empty() && namespace != Some(own_namespace) {
                    field.note("its Secret must be in the Connect's namespace; copy it if it is not");
                }
                self.secrets.insert(name.to_owned());
                return Some(format!("secret:{name}:{key}"));
            }
            Some(class) if !KUBERNETES_PROVIDERS.contains(&class) => {}
            Some(_) => {
                field.note("the workers have no config provider for ConfigMaps; write the value, or ${env:NAME}");
                // The operator refuses this name. Any other would reach the connector as text.
                return Some(format!("configmaps:{target}"));
            }
            None if provider == "env" || TEMPLATE_FUNCTIONS.contains(&provider) => {}
            None => field.note("uses a config provider that the workers lack; write ${secret:NAME:KEY} or ${env:NAME} instead"),
        }
        None
    }

    /// A connector's own clients, such as that of Debezium's schema history, must move with the workers.
    fn addresses(&self, text: String, field: &Field<'_>) -> String {
        let own = self
            .workers
            .map_or(&Value::Null, |workers| workers.spec().at("bootstrapServers").value);
        let namespace = self.workers.and_then(Source::namespace);
        let service =
            |servers| (host_labels(servers).next(), host_labels(servers).nth(1).or(namespace));
        let is_same_host = service(own) == service(field.value) && !text.is_empty();
        let is_broker =
            field.value == own || (text.contains(BOOTSTRAP_SUFFIX) && !text.contains('/'));
        if is_same_host && is_broker {
            field.note("replaced with ${klamm:bootstrap.servers}; if the listener has TLS or a login, give this client those settings too");
            return "${klamm:bootstrap.servers}".to_owned();
        }
        if text.contains(BOOTSTRAP_SUFFIX) {
            field.note("names Strimzi's brokers; if Klamm replaces those, write ${klamm:bootstrap.servers}");
        } else if STRIMZI_PATHS.iter().any(|path| text.contains(path)) {
            field.note("names a file that Strimzi provides; use ${klamm:ca.crt} or ${klamm:password}, or mount it");
        }
        text
    }
}
