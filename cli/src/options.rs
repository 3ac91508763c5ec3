//! Options that several subcommands share.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use client::Admin;
use client::admin::{ConfigResource, ConfigSource};
use client::partitioner::Partitioner;
use error_report::ErrorReport;
use records::position::Start;
use records::time::Time;
use records::units;

use crate::failure::Failure;
use crate::output;
use crate::security::SecurityArgs;

/// How the brokers are reached.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ConnectionArgs {
    // Must come first: parsing `bootstrap` removes it from the matches.
    #[command(flatten)]
    pub(crate) bootstrap_source: BootstrapSource,

    /// Bootstrap servers, separated by commas; the default port is 9092
    #[arg(
        short,
        long,
        global = true,
        env = "KLAMM_BOOTSTRAP",
        hide_env_values = true,
        value_name = "HOST:PORT",
        value_delimiter = ',',
        value_parser = with_default_port,
        aliases = ["brokers", "bootstrap-server"],
        default_value = "127.0.0.1:9092"
    )]
    pub(crate) bootstrap: Vec<String>,

    /// How long to wait for each response of a broker, and how long to retry [default: 10s; produce retries for 2m]
    #[arg(long, global = true, value_name = "TIME", value_parser = duration)]
    pub(crate) timeout: Option<Duration>,

    #[command(flatten)]
    pub(crate) security: Box<SecurityArgs>,
}

impl ConnectionArgs {
    /// Connects to `bootstrap` in plaintext.
    pub(crate) fn plaintext(bootstrap: Vec<String>) -> Self {
        Self {
            bootstrap,
            timeout: None,
            bootstrap_source: BootstrapSource { is_flag: true, is_default: false },
            security: Box::default(),
        }
    }

    /// Adds the profile of `klamm profile use`, unless a flag or a variable selects a cluster. So its credentials
    /// only ever go to its own servers.
    pub(crate) fn or_default_profile(&self) -> Result<Self, Failure> {
        let mut connect = self.clone();
        if self.bootstrap_source.is_default && !self.security.has_profile_or_file() {
            // Read once, so that `klamm profile use` in another terminal does not redirect a running command.
            static DEFAULT: LazyLock<Result<Option<String>, Failure>> =
                LazyLock::new(crate::security::files::default_profile);
            connect.security.profile = DEFAULT.clone()?;
        }
        Ok(connect)
    }
}

/// Where `--bootstrap` came from. Only the flag overrides a profile, so that a forgotten `KLAMM_BOOTSTRAP` cannot
/// send the profile's credentials to another cluster.
#[derive(Clone, Debug)]
pub(crate) struct BootstrapSource {
    pub(crate) is_flag: bool,
    pub(crate) is_default: bool,
}

impl clap::FromArgMatches for BootstrapSource {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let source = matches.value_source("bootstrap");
        Ok(Self {
            is_flag: source == Some(ValueSource::CommandLine),
            is_default: source == Some(ValueSource::DefaultValue),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|source| *self = source)
    }
}

impl clap::Args for BootstrapSource {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

/// Adds port 9092 to an address that has no port.
pub(crate) fn with_default_port(address: &str) -> Result<String, std::convert::Infallible> {
    let address = address.trim();
    let lacks_port = address.ends_with(']') || !(address.is_empty() || address.contains(':'));
    Ok(if lacks_port { format!("{address}:9092") } else { address.to_owned() })
}

/// Whether and how long to wait for a background operation.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Wait {
    /// Wait for the operation to finish
    #[arg(long = "wait")]
    pub(crate) is_wanted: bool,
    /// Maximum time to wait
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = duration)]
    pub(crate) within: Duration,
}

/// Parses a duration such as `5s`, `200ms` or `1m`.
pub(crate) fn duration(text: &str) -> Result<Duration, records::Problem> {
    units::duration(text)
}

/// Parses a size such as `512`, `10Mi` or `5MB`.
pub(crate) fn size(text: &str) -> Result<u64, records::Problem> {
    units::size(text)
}

/// Parses a position in a partition.
pub(crate) fn position(text: &str) -> Result<Start, records::Problem> {
    note_missing_zone(text);
    records::position::parse(text)
}

/// Parses a point in time.
pub(crate) fn time(text: &str) -> Result<Time, records::Problem> {
    note_missing_zone(text);
    records::time::parse(text)
}

fn note_missing_zone(text: &str) {
    if records::time::lacks_zone(text) {
        output::warning(format_args!(
            "{text} has no time zone, and is read as UTC; add Z or an offset such as +01:00"
        ));
    }
}

/// Parses the name of a partitioner. Those of the hash functions are accepted too.
pub(crate) fn partitioner() -> impl TypedValueParser<Value = Partitioner> {
    let values = [
        PossibleValue::new("java")
            .alias("murmur2")
            .help("murmur2, as in Java, KafkaJS, kafka-python and franz-go"),
        PossibleValue::new("librdkafka")
            .aliases(["crc32", "kcat"])
            .help("CRC-32, as in kcat and Confluent's Python, Go and .NET clients"),
        PossibleValue::new("kafka-go")
            .aliases(["fnv1a", "sarama"])
            .help("FNV-1a, as in kafka-go's Hash and in Sarama"),
    ];
    PossibleValuesParser::new(values.clone()).map(move |name| {
        let index = values
            .iter()
            .position(|it| it.matches(&name, false))
            .expect("the name is a possible value");
        Partitioner::ALL[index].1
    })
}

/// Parses `KEY=VALUE`, and converts a duration or size with a unit to the number that the setting takes.
pub(crate) fn setting(text: &str) -> Result<(String, String), ErrorReport> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    if key.trim().is_empty() {
        return Err("the key is empty".into());
    }
    let value = units::parse_setting(key.trim(), value).map_err(|problem| problem.with_kind(()))?;
    Ok((key.trim().to_owned(), value))
}

/// Warns of each key of `--unset` that changes nothing, because the brokers accept any name.
pub(crate) async fn warn_if_not_set(admin: &Admin, resource: &ConfigResource, unset: &[String]) {
    if unset.is_empty() {
        return;
    }
    // The change itself does not need the right to describe settings.
    let Ok(current) = admin.describe_configs(resource, false).await else { return };
    for key in unset {
        if current
            .get(key)
            .is_none_or(|it| matches!(it.source, ConfigSource::Default | ConfigSource::Static))
        {
            output::warning(format_args!("{key} is not set, so --unset does not change it"));
        }
    }
}

/// Combines `--config` and `--unset` into one request.
pub(crate) fn config_changes(
    set: impl IntoIterator<Item = (String, String)>,
    unset: &[String],
) -> Result<BTreeMap<String, Option<String>>, Failure> {
    let mut changes: BTreeMap<_, _> =
        set.into_iter().map(|(key, value)| (key, Some(value))).collect();
    for key in unset {
        if changes.insert(key.clone(), None).is_some() {
            return Err(Failure::usage(format!("{key} is both set and unset")));
        }
    }
    if changes.is_empty() {
        return Err(
            Failure::usage("nothing to change").hint("use --config KEY=VALUE or --unset KEY")
        );
    }
    Ok(changes)
}
