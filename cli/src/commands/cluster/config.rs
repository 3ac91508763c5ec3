//! `klamm cluster config`: shows and changes the settings of brokers.

use client::admin::{ConfigResource, ConfigSource};
use serde_json::json;

use crate::failure::Failure;
use crate::options::{config_changes, warn_if_not_set};
use crate::output::{self, Format, Table};
use crate::session::Session;

#[derive(Debug, clap::Args)]
#[command(after_help = "A change takes effect without a restart. Settings that are only read at \
                        startup are refused. `klamm cluster config --broker 1 --all` shows every setting of a broker.")]
pub(super) struct ConfigArgs {
    /// Only this broker [default: the dynamic settings of all brokers]
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// With --broker, include the settings that have their default value
    #[arg(short, long, requires = "broker", conflicts_with_all = ["set", "unset"])]
    all: bool,
    /// A setting to change, for example log.retention.ms=86400000; may be repeated
    #[arg(short = 'c', long = "config", value_name = "KEY=VALUE", value_parser = crate::options::setting, conflicts_with = "output")]
    set: Vec<(String, String)>,
    /// Dynamic setting to remove; may be repeated
    #[arg(short, long, value_name = "KEY", value_delimiter = ',', conflicts_with = "output")]
    unset: Vec<String>,
    /// Validate the change without applying it
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: Format,
}

pub(super) async fn run(args: &ConfigArgs, session: &Session) -> Result<(), Failure> {
    let resource = ConfigResource::Broker(args.broker);
    let admin = session.admin()?;
    if args.dry_run || !args.set.is_empty() || !args.unset.is_empty() {
        let changes = config_changes(args.set.clone(), &args.unset)?;
        warn_if_not_set(&admin, &resource, &args.unset).await;
        admin.alter_configs(&resource, &changes, args.dry_run).await?;
        let outcome = if args.dry_run { "would be altered" } else { "altered" };
        return output::line(format_args!("{resource} {outcome}"));
    }
    let settings = admin.describe_configs(&resource, false).await?.into_values();
    let (mut table, mut rows) = (Table::new(&["NAME", "VALUE", "SOURCE"]), Vec::new());
    for setting in settings.filter(|setting| args.all || setting.source != ConfigSource::Default) {
        let source = setting.source.to_string();
        let missing = if setting.is_sensitive { "[hidden]" } else { "" };
        table.row([&*setting.name, setting.value.as_deref().unwrap_or(missing), &source]);
        rows.push(json!({
                "name": setting.name, "value": setting.value, "source": source, "readOnly": setting.is_read_only,
            }));
    }
    args.output.print(&rows, |_| table.print())
}
