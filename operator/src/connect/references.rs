//! Expands `${secret:NAME:KEY}` and `${klamm:KEY}` in settings, and keeps those values out of messages.

use std::collections::BTreeSet;

use aws_lc_rs::hmac;
use crds::{Connect, Connector, Kind};
use error_report::{ErrorReport, hinted};
use serde::{Deserialize, Serialize};

use super::client::PUBLIC_KEYS;
use super::settings::PROVIDER;
use crate::platform::PlatformError;
use crate::security::SecurityPlatform;
use crate::security::secret::{Data, read_referenced};

const CAUSE_CHARS_MAX: usize = 400;
/// The usual names of the providers of Kafka and Strimzi that workers lack by default. Other names are
/// not refused, because connectors use the same syntax for their own templates.
const FOREIGN_PROVIDERS: [&str; 11] = [
    "secret",
    "secrets",
    "configmaps",
    "file",
    "directory",
    "dir",
    "strimzidir",
    "strimzienv",
    "strimzifile",
    "strimzisecrets",
    "configmap",
];

/// Camel's connectors use the syntax of providers for these functions.
pub const TEMPLATE_FUNCTIONS: [&str; 3] = ["date", "header", "properties"];

/// A part of a setting's value.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Part<'a> {
    Text(&'a str),
    Secret { name: &'a str, key: &'a str },
    Client(&'a str),
}

/// Splits a value. The references of other providers stay text, for the workers to resolve.
pub(super) fn parse(mut value: &str) -> Result<Vec<Part<'_>>, &'static str> {
    let mut parts = Vec::new();
    while let Some(start) = ["${secret:", "${klamm:"].iter().filter_map(|it| value.find(it)).min() {
        let (reference, rest) =
            value[start + 2..].split_once('}').ok_or("a reference lacks its closing }")?;
        parts.push(Part::Text(&value[..start]));
        parts.push(match reference.split(':').collect::<Vec<_>>()[..] {
            ["secret", name, key] if is_secret_name(name) && !key.is_empty() => {
                Part::Secret { name, key }
            }
            ["klamm", key] => Part::Client(key),
            _ => return Err("a reference must be ${secret:NAME:KEY} or ${klamm:KEY}"),
        });
        value = rest;
    }
    parts.push(Part::Text(value));
    Ok(parts)
}

/// Returns the names of the config providers that a value refers to. Connect passes a reference to an
/// unknown provider on as text, so a database would be sent it as the password.
pub fn providers(value: &str) -> impl Iterator<Item = &str> {
    references(value).map(|(provider, _)| provider)
}

/// Returns the provider of each reference, and the text that follows it.
fn references(value: &str) -> impl Iterator<Item = (&str, &str)> {
    let references = value.split("${").skip(1).filter_map(|it| it.split_once('}'));
    references.filter_map(|(reference, _)| reference.split_once(':'))
}

/// Whether the workers have this provider, and the user supplies its values.
pub(crate) fn has_provider(connect: &Connect, name: &str) -> bool {
    name == "env"
        || (lists_provider(connect, name)
            && connect.spec.config.contains_key(&format!("config.providers.{name}.class")))
}

/// Workers ignore a listed provider that has no class.
fn lists_provider(connect: &Connect, name: &str) -> bool {
    let configured = connect.spec.config.get("config.providers");
    name != PROVIDER && configured.is_some_and(|list| list.split(',').any(|it| it.trim() == name))
}

fn lacks_provider(connect: &Connect, name: &str) -> bool {
    (FOREIGN_PROVIDERS.contains(&name) || lists_provider(connect, name))
        && !has_provider(connect, name)
}

/// What the workers can put in the place of a reference. They pass any other reference to the task as text.
pub(crate) struct Resolvable<'a> {
    pub(crate) connect: &'a Connect,
    /// The directory with the values, and its files.
    pub(crate) directory: &'a str,
    pub(crate) files: &'a Data,
}

impl Resolvable<'_> {
    fn lacks_file(&self, target: &str) -> bool {
        let (directory, file) = target.rsplit_once(':').unwrap_or_default();
        directory != self.directory || !self.files.contains_key(file)
    }

    /// Whether a configuration refers to a value of a Secret that is gone.
    pub(crate) fn lacks_value(&self, config: &Data) -> bool {
        config
            .values()
            .flat_map(|value| references(value))
            .any(|(provider, target)| provider == PROVIDER && self.lacks_file(target))
    }

    /// Like [`Self::unresolved`], if no spec tells a connector's own templates from references.
    pub(super) fn possibly_unresolved<'c>(&self, config: &'c Data) -> Option<&'c str> {
        let is_unknown = |name: &str| {
            name != PROVIDER
                && !has_provider(self.connect, name)
                && !TEMPLATE_FUNCTIONS.contains(&name)
        };
        let unknown = config.iter().find(|(_, value)| providers(value).any(is_unknown));
        self.unresolved(config, None).or(unknown.map(|(setting, _)| setting.as_str()))
    }

    /// Returns a setting of a stored configuration that the workers cannot resolve.
    pub(crate) fn unresolved<'c>(
        &self,
        config: &'c Data,
        declared: Option<&Connector>,
    ) -> Option<&'c str> {
        // An unknown name is a connector's own template if the Connector still uses it.
        let is_abandoned = |provider: &str| {
            declared.is_some_and(|connector| {
                connector
                    .spec
                    .config
                    .values()
                    .flat_map(|value| providers(value))
                    .all(|used| used != provider)
            })
        };
        let is_unresolved = |(provider, target): (&str, &str)| {
            if provider == PROVIDER {
                return self.lacks_file(target);
            }
            !has_provider(self.connect, provider)
                && (FOREIGN_PROVIDERS.contains(&provider) || is_abandoned(provider))
        };
        let (setting, _) = config.iter().find(|(_, value)| references(value).any(is_unresolved))?;
        Some(setting)
    }
}

/// Under `klamm up` the name becomes a path, so it must not leave the namespace's directory.
fn is_secret_name(name: &str) -> bool {
    name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && name
            .bytes()
            .all(|it| it.is_ascii_lowercase() || it.is_ascii_digit() || b".-".contains(&it))
}

/// The sources of the values that settings refer to.
pub(crate) struct Sources<'a> {
    pub(crate) security: &'a dyn SecurityPlatform,
    pub(crate) connect: &'a Connect,
    pub(crate) client: &'a Data,
}

impl Sources<'_> {
    /// Replaces each reference to a confidential value with what `conceal` returns for that value.
    pub(crate) async fn expand(
        &self,
        settings: &Data,
        mut conceal: impl FnMut(&str) -> String,
    ) -> Result<Data, PlatformError> {
        let mut expanded = Data::new();
        for (setting, value) in settings {
            let invalid = |cause: ErrorReport| {
                PlatformError::Invalid(cause.context(format_args!("spec.config[{setting:?}]")))
            };
            if let Some(name) =
                providers(value).find(|it| *it != "secret" && lacks_provider(self.connect, it))
            {
                return Err(invalid(hinted(
                    format!("the workers have no config provider {name:?}"),
                    "write ${secret:NAME:KEY}, or give the Connect that provider and its class",
                )));
            }
            let mut text = String::new();
            for part in parse(value).map_err(|cause| invalid(cause.into()))? {
                text += &match part {
                    Part::Text(text) => text.to_owned(),
                    Part::Client(key) => match self.client.get(key) {
                        Some(value) if PUBLIC_KEYS.contains(&key) => value.clone(),
                        Some(value) => conceal(value),
                        None => {
                            let keys =
                                Vec::from_iter(self.client.keys().map(String::as_str)).join(", ");
                            return Err(invalid(hinted(
                                format!("the workers have no client setting {key:?}"),
                                format!("they have {keys}"),
                            )));
                        }
                    },
                    Part::Secret { name, key } => match self.read(name, key).await {
                        Ok(value) => conceal(&value),
                        Err(PlatformError::Invalid(cause)) => return Err(invalid(cause)),
                        Err(error) => return Err(error),
                    },
                };
            }
            expanded.insert(setting.clone(), text);
        }
        Ok(expanded)
    }

    async fn read(&self, name: &str, key: &str) -> Result<String, PlatformError> {
        let connect = crds::resource::key(Kind::Connect, &self.connect.metadata);
        let matches = |pattern: &String| {
            pattern.strip_suffix('*').map_or(name == pattern, |prefix| name.starts_with(prefix))
        };
        if !self.connect.spec.secrets.iter().any(matches) {
            return Err(PlatformError::Invalid(hinted(
                format!("{connect} does not list Secret {name}"),
                "add it to its spec.secrets",
            )));
        }
        let secret = read_referenced(self.security, &connect.namespace, name).await?;
        if secret.owner.as_ref().is_some_and(|it| it.kind != Kind::User.as_str()) {
            return Err(secret.invalid("it holds the operator's own keys"));
        }
        let missing = || secret.invalid(format!("{key} is missing, or its value is not text"));
        Ok(secret.data.get(key).ok_or_else(missing)?.trim_end_matches(['\r', '\n']).to_owned())
    }
}

/// A random key for digests, so that a published digest does not help to guess a password.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Salt(String);

impl Salt {
    pub(crate) fn random() -> Result<Self, PlatformError> {
        random_text().map(Self)
    }

    pub(crate) fn digest(&self, text: &str) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.0.as_bytes());
        hex(&hmac::sign(&key, text.as_bytes()).as_ref()[..8])
    }
}

/// Returns 128 random bits.
pub(super) fn random_text() -> Result<String, PlatformError> {
    let mut bytes = [0; 16];
    aws_lc_rs::rand::fill(&mut bytes)
        .map_err(|_| PlatformError::Failed("the random number generator failed".into()))?;
    Ok(hex(&bytes))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Confidential values, to be removed from what workers report.
#[derive(Default)]
pub(crate) struct Redactor(BTreeSet<String>);

impl Redactor {
    /// Adds a value. A message may quote only one of its lines.
    pub(crate) fn add(&mut self, value: &str) {
        self.0.extend(value.lines().map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned));
    }

    /// Returns `text` as one short line without the values.
    pub(crate) fn apply(&self, text: &str) -> String {
        // Marking first also covers values that overlap.
        let mut is_hidden = vec![false; text.len()];
        for (start, value) in self.0.iter().flat_map(|it| text.match_indices(it.as_str())) {
            is_hidden[start..start + value.len()].fill(true);
        }
        let mut line = String::new();
        for (index, character) in text.char_indices() {
            match is_hidden[index] {
                false => line.push(if character.is_control() { ' ' } else { character }),
                true if index == 0 || !is_hidden[index - 1] => line.push_str("[hidden]"),
                true => {}
            }
        }
        line.trim().chars().take(CAUSE_CHARS_MAX).collect()
    }
}

/// Returns the innermost cause in a Java stack trace or at the end of a worker's log.
pub fn failure_cause(trace: &str) -> &str {
    let has_message = |line: &&str| line.contains(": ");
    let is_exception = |line: &&str| {
        let class = line.split(": ").next().unwrap_or_default();
        !class.contains(char::is_whitespace)
            && (class.ends_with("Exception") || class.ends_with("Error"))
    };
    let exceptions =
        || trace.lines().rev().map(|it| it.trim_start_matches("Caused by: ")).filter(is_exception);
    let last_line =
        || trace.lines().rev().find(|it| !it.trim().is_empty() && !it.starts_with('\t'));
    let Some(line) = exceptions().find(has_message).or_else(|| exceptions().next()) else {
        return last_line().unwrap_or_default();
    };
    let class = line.split(": ").next().unwrap_or_default();
    &line[class.rfind('.').map_or(0, |dot| dot + 1)..]
}
