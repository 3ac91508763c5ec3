//! The workers' settings files. Performs no I/O.

use crds::Connect;
use serde::{Deserialize, Serialize};

use super::{LOGGING_FILE, OLD_LOGGING_FILE, PROPERTIES_FILE, USER_ID, USERS_FILE, client};
use crate::platform::WorkerLayout;
use crate::security::secret::Data;
use crate::security::settings::java_properties;

/// The name of the config provider that reads the values of Secrets.
pub(crate) const PROVIDER: &str = "klamm";
const JSON_CONVERTER: &str = "org.apache.kafka.connect.json.JsonConverter";
/// The prefixes under which a worker configures its own clients and those of connectors.
const CLIENT_PREFIXES: [&str; 4] = ["", "producer.", "consumer.", "admin."];
/// The settings that `spec.config` cannot have, each with the field to use instead. A trailing dot makes a prefix.
const MANAGED: [(&str, &str); 14] = [
    ("bootstrap.servers", "spec.clusterRef"),
    ("security.protocol", "spec.listener"),
    ("sasl.", "spec.listener"),
    ("ssl.keystore.", "spec.listener"),
    ("ssl.truststore.", "spec.listener"),
    ("group.id", "spec.groupId"),
    ("config.storage.topic", "spec.storageTopics"),
    ("offset.storage.topic", "spec.storageTopics"),
    ("status.storage.topic", "spec.storageTopics"),
    ("exactly.once.source.support", "spec.exactlyOnce"),
    ("config.providers.klamm.", "spec.secrets"),
    ("listeners", ""),
    ("rest.advertised.", ""),
    ("rest.extension.classes", ""),
];

/// The values of `exactly.once.source.support`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ExactlyOnce {
    Disabled,
    Preparing,
    Enabled,
}

impl ExactlyOnce {
    pub(crate) fn of(connect: &Connect) -> Self {
        if connect.spec.exactly_once { Self::Enabled } else { Self::Disabled }
    }

    /// Returns the next value on the way to `target`. Workers with the first and the last value must
    /// not run together, so `Preparing` lasts until all workers have it, unless the change is reverted to its `origin`.
    pub(crate) fn step(self, target: Self, origin: Option<Self>, is_settled: bool) -> Self {
        match self {
            _ if self == target => self,
            Self::Preparing if is_settled || origin == Some(target) => target,
            _ => Self::Preparing,
        }
    }

    fn as_str(self) -> &'static str {
        match self {
            Self::Disabled => "disabled",
            Self::Preparing => "preparing",
            Self::Enabled => "enabled",
        }
    }
}

/// Checks that a key may be in a Connect's `spec.config`.
///
/// # Errors
/// The reason, with a hint.
pub fn check_setting(key: &str) -> Result<(), String> {
    if key.is_empty() || !key.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it)) {
        return Err(format!(
            "spec.config[{key:?}]: a name may contain only letters, digits and ._-"
        ));
    }
    let names = || CLIENT_PREFIXES.iter().filter_map(|prefix| key.strip_prefix(prefix));
    let is_match = |managed: &str| {
        names().any(|it| it == managed || (managed.ends_with('.') && it.starts_with(managed)))
    };
    match MANAGED.iter().find(|(managed, _)| is_match(managed)) {
        Some((_, "")) => Err(format!("spec.config[{key:?}]: the operator manages the REST API")),
        Some((_, field)) => {
            Err(format!("spec.config[{key:?}]: the operator sets this; hint: use {field}"))
        }
        None => Ok(()),
    }
}

/// Returns the files that every worker has. `config` is `spec.config` with its references expanded.
pub(crate) fn files(
    connect: &Connect,
    config: Data,
    client: &Data,
    layout: &WorkerLayout,
    exactly_once: ExactlyOnce,
) -> Data {
    let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    let defaults = [
        ("key.converter", JSON_CONVERTER),
        ("key.converter.schemas.enable", "false"),
        ("value.converter", JSON_CONVERTER),
        ("value.converter.schemas.enable", "false"),
        // Sinks must not pass on the records of aborted transactions.
        ("consumer.isolation.level", "read_committed"),
        // A restarted pod keeps its name and gets its tasks back. Those of a lost one move after this time.
        ("scheduled.rebalance.max.delay.ms", "60000"),
        ("offset.flush.interval.ms", "10000"),
        ("config.storage.replication.factor", "-1"),
        ("offset.storage.replication.factor", "-1"),
        ("status.storage.replication.factor", "-1"),
    ];
    let mut properties: Data = defaults.map(owned).into_iter().collect();
    // Other converters have their own default for schemas.
    for converter in
        ["key.converter", "value.converter"].iter().filter(|it| config.contains_key(**it))
    {
        properties.remove(&format!("{converter}.schemas.enable"));
    }
    properties.extend(config);
    for (key, value) in [
        ("plugin.path", &layout.plugins_dir[..]),
        ("config.providers", PROVIDER),
        ("config.providers", "env"),
    ] {
        let list = properties.entry(key.to_owned()).or_default();
        if !list.split(',').any(|it| it.trim() == value) {
            *list = if list.is_empty() { value.to_owned() } else { format!("{list},{value}") };
        }
    }
    let (id, topics) = (connect.group_id(), connect.storage_topics());
    let managed = [
        ("group.id", &id[..]),
        ("config.storage.topic", &topics.configs),
        ("offset.storage.topic", &topics.offsets),
        ("status.storage.topic", &topics.status),
        ("exactly.once.source.support", exactly_once.as_str()),
        ("listeners", &layout.listener),
        ("rest.advertised.host.name", &layout.advertised_host),
        (
            "config.providers.env.class",
            "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
        ),
        (
            "config.providers.klamm.class",
            "org.apache.kafka.common.config.provider.DirectoryConfigProvider",
        ),
        ("config.providers.klamm.param.allowed.paths", &layout.secrets_dir),
    ];
    properties.extend(managed.map(owned));
    for (key, value) in client::java_properties(client) {
        properties.extend(CLIENT_PREFIXES.map(|prefix| (format!("{prefix}{key}"), value.clone())));
    }
    Data::from([
        (PROPERTIES_FILE.to_owned(), java_properties(&properties)),
        (LOGGING_FILE.to_owned(), logging(connect)),
    ])
}

/// Returns the files that adapt a worker to its image.
pub(super) fn image_files(connect: &Connect) -> Data {
    let old_logging = format!(
        "log4j.rootLogger={}, out\n\
         log4j.appender.out=org.apache.log4j.ConsoleAppender\n\
         log4j.appender.out.layout=org.apache.log4j.PatternLayout\n\
         log4j.appender.out.layout.ConversionPattern=%d{{ISO8601}} %p %X{{connector.context}}%m (%c)%n\n\
         log4j.logger.org.apache.kafka.connect.runtime.rest.RestServer=warn\n\
         log4j.logger.org.reflections=error\n",
        log_level(connect)
    );
    let users = format!("root:x:0:0::/root:/bin/sh\nappuser:x:{USER_ID}:{USER_ID}::/tmp:/bin/sh\n");
    Data::from([(OLD_LOGGING_FILE.to_owned(), old_logging), (USERS_FILE.to_owned(), users)])
}

fn log_level(connect: &Connect) -> &str {
    let filter = connect.spec.template.as_ref().and_then(|it| it.log_level.as_deref());
    filter.and_then(|it| it.split(',').rfind(|it| !it.contains('='))).unwrap_or("info")
}

fn logging(connect: &Connect) -> String {
    let level = log_level(connect);
    // The REST server would log each of the operator's polls.
    format!(
        "rootLogger.level={level}\n\
         rootLogger.appenderRef.out.ref=out\n\
         appender.out.type=Console\n\
         appender.out.name=out\n\
         appender.out.layout.type=PatternLayout\n\
         appender.out.layout.pattern=%d{{ISO8601}} %p %X{{connector.context}}%m (%c)%n\n\
         logger.rest.name=org.apache.kafka.connect.runtime.rest.RestServer\n\
         logger.rest.level=warn\n"
    )
}
