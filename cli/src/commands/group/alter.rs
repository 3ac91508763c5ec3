//! `klamm group alter`.

use client::admin::ConfigResource;
use client::admin::protection::ObjectKind;

use crate::failure::Failure;
use crate::options::{config_changes, warn_if_not_set};
use crate::output;
use crate::owner::Owner;
use crate::session::Session;

#[derive(Debug, clap::Args)]
pub(super) struct AlterArgs {
    /// Group id; the group need not exist yet
    group: String,
    /// A setting, for example consumer.session.timeout.ms=60000; may be repeated
    #[arg(short = 'c', long = "config", value_name = "KEY=VALUE", value_parser = crate::options::setting)]
    set: Vec<(String, String)>,
    /// Setting to reset to its default; may be repeated
    #[arg(short, long, value_name = "KEY", value_delimiter = ',')]
    unset: Vec<String>,
    /// Validate the change without applying it
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(args: &AlterArgs, session: &Session) -> Result<(), Failure> {
    let changes = config_changes(args.set.clone(), &args.unset)?;
    let resource = ConfigResource::Group(args.group.clone());
    let admin = session.admin()?;
    if let Err(mistake) = diagnostics::names::check_name("group", &args.group)
        && !args.set.is_empty()
        && admin.describe_group(&args.group).await?.is_none()
    {
        return Err(mistake.into());
    }
    warn_if_not_set(&admin, &resource, &args.unset).await;
    admin.alter_configs(&resource, &changes, args.dry_run).await?;
    Owner::warn_of_revert(&admin, ObjectKind::Group, &args.group).await;
    let outcome = if args.dry_run { "would be altered" } else { "altered" };
    output::line(format_args!("{} {outcome}", output::printable(&args.group)))
}
