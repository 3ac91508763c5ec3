//! `klamm group create-queue`: creates a share group, and fixes its start in some topics.

use std::collections::BTreeSet;

use client::admin::{ConfigResource, GroupKind};
use client::{Admin, Isolation};
use records::position::{self, Start};

use super::jobs;
use crate::failure::Failure;
use crate::options::config_changes;
use crate::output;
use crate::session::Session;

const OFFSET_RESET: &str = "share.auto.offset.reset";

#[derive(Debug, clap::Args)]
#[command(
    after_help = "If the queue exists, this adds the topics and applies the settings. It never \
                        moves a start offset."
)]
pub(super) struct CreateQueueArgs {
    /// Group id
    group: String,
    /// Topic with the jobs; may be repeated
    #[arg(short, long, required = true)]
    topic: Vec<String>,
    /// Start position: beginning, end, an offset, -N or @TIME [default: the group's
    /// share.auto.offset.reset, or end]
    #[arg(short = 's', long, value_name = "WHERE", value_parser = crate::options::position, allow_hyphen_values = true)]
    from: Option<Start>,
    /// A group setting, for example klamm.share.retry.backoff.ms=5000; may be repeated
    #[arg(short = 'c', long = "config", value_name = "KEY=VALUE", value_parser = crate::options::setting)]
    set: Vec<(String, String)>,
}

pub(super) async fn run(args: &CreateQueueArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    let name = output::printable(&args.group);
    let kind = admin.describe_group(&args.group).await?.map(|it| it.kind);
    match kind {
        None => diagnostics::names::check_name("group", &args.group)?,
        Some(GroupKind::Share) => {}
        Some(kind) => {
            return Err(Failure::new(format!(
                "group {name} exists and has the type {}",
                kind.name()
            ))
            .hint("choose another group id"));
        }
    }
    let mut partitions = BTreeSet::new();
    for topic in &args.topic {
        partitions.extend(position::partitions(&admin, topic, &[]).await?);
    }
    let from = start(&admin, args).await?;
    if !args.set.is_empty() {
        let changes = config_changes(args.set.clone(), &[])?;
        admin.alter_configs(&ConfigResource::Group(args.group.clone()), &changes, false).await?;
    }
    let started = admin.share_offsets(&args.group).await?;
    partitions.retain(|it| !started.contains_key(it));
    if !partitions.is_empty() {
        let offsets = position::resolve(&admin, from, &partitions, Isolation::Committed).await?;
        admin.initialize_share_offsets(&args.group, &offsets).await?;
    }
    let started = admin.share_jobs(&args.group).await?;
    if let Some(partition) = partitions.iter().find(|it| !started.contains_key(it)) {
        return Err(Failure::new(format!(
            "{partition} is mirrored, so its start comes from the source"
        ))
        .hint("mirror the group, or set a start with `klamm group reset`"));
    }
    if let Err(error) = declare(&admin, args).await {
        output::warning(format_args!("the queue will not follow a re-created topic: {error}"));
    }
    jobs::warnings(&started).iter().for_each(output::warning);
    let verb = if kind.is_none() { "created" } else { "updated" };
    let count = output::pluralize(partitions.len(), "partition");
    output::line(format_args!("{verb} queue {name}: set the start of {count}"))
}

async fn declare(admin: &Admin, args: &CreateQueueArgs) -> Result<(), client::Error> {
    let mut topics = admin.queue_topics(&args.group).await?;
    topics.extend(args.topic.iter().cloned());
    admin.set_queue_topics(&args.group, topics).await
}

async fn start(admin: &Admin, args: &CreateQueueArgs) -> Result<Start, Failure> {
    if let Some(from) = args.from {
        return Ok(from);
    }
    let reset = match args.set.iter().rfind(|(key, _)| key == OFFSET_RESET) {
        Some((_, value)) => Some(value.clone()),
        None => match admin.group_overrides(&args.group).await {
            Ok(mut settings) => settings.remove(OFFSET_RESET),
            Err(error) => {
                return Err(Failure::new(error)
                    .context(format_args!("cannot read {OFFSET_RESET}"))
                    .hint("use --from"));
            }
        },
    };
    match reset.as_deref() {
        None | Some("latest") => Ok(Start::End),
        Some("earliest") => Ok(Start::Beginning),
        Some(_) => Err(Failure::usage(format!(
            "--from is required unless {OFFSET_RESET} is earliest or latest"
        ))),
    }
}
