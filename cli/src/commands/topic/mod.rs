//! `klamm topic`: commands for inspecting and managing topics.

use std::collections::BTreeMap;

use clap::Subcommand;

use super::{consume, produce};
use crate::failure::Failure;
use crate::output;
use crate::session::Connected;

mod change;
mod contents;
mod deleted;
mod describe;
pub(crate) mod internal;
mod list;
mod replicas;
pub(crate) mod select;

pub(crate) use list::{gather, table};

#[derive(Debug, clap::Args)]
pub(crate) struct TopicArgs {
    #[command(subcommand)]
    command: TopicCommand,
}

#[derive(Debug, Subcommand)]
enum TopicCommand {
    /// List topics with their size
    #[command(visible_alias = "ls")]
    List(Connected<list::ListArgs>),
    /// Show a topic's partitions, offsets and settings
    Describe(Connected<describe::DescribeArgs>),
    /// Count a topic's records, by reading them
    Count(Connected<contents::CountArgs>),
    /// Show the partition that a key goes to
    Locate(Connected<contents::LocateArgs>),
    /// Create topics
    Create(Connected<change::CreateArgs>),
    /// Change a topic's settings
    Alter(Connected<change::AlterArgs>),
    /// Add partitions to a topic
    AddPartitions(Connected<change::AddPartitionsArgs>),
    /// Change a topic's replication factor
    SetReplicas(Connected<replicas::SetReplicasArgs>),
    /// Move replicas to other brokers
    Reassign(Connected<replicas::ReassignArgs>),
    /// Elect preferred leaders, or force an unclean election
    ElectLeaders(Connected<replicas::ElectLeadersArgs>),
    /// Delete a topic's oldest records, or all of them
    Trim(Connected<change::TrimArgs>),
    /// Delete topics and their records
    #[command(visible_alias = "rm")]
    Delete(Connected<change::DeleteArgs>),
    /// Bring back a deleted topic that is still kept
    Undelete(Connected<deleted::UndeleteArgs>),
    /// Erase deleted topics that are still kept. To empty a topic, use trim
    Purge(Connected<deleted::PurgeArgs>),
    /// Same as `klamm produce`
    #[command(hide = true)]
    Produce(Connected<produce::ProduceArgs>),
    /// Same as `klamm consume`
    #[command(hide = true)]
    Consume(Connected<consume::ConsumeArgs>),
}

pub(crate) fn run(args: &TopicArgs) -> Result<(), Failure> {
    match &args.command {
        TopicCommand::List(args) => args.run(list::run),
        TopicCommand::Describe(args) => args.run(describe::run),
        TopicCommand::Count(args) => args.run(contents::count),
        TopicCommand::Locate(args) => args.run(contents::locate),
        TopicCommand::Create(args) => args.run(change::create),
        TopicCommand::Alter(args) => args.run(change::alter),
        TopicCommand::AddPartitions(args) => args.run(change::add_partitions),
        TopicCommand::SetReplicas(args) => args.run(replicas::set_replicas),
        TopicCommand::Reassign(args) => args.run(replicas::reassign),
        TopicCommand::ElectLeaders(args) => args.run(replicas::elect_leaders),
        TopicCommand::Trim(args) => args.run(change::trim),
        TopicCommand::Delete(args) => args.run(change::delete),
        TopicCommand::Undelete(args) => args.run(deleted::undelete),
        TopicCommand::Purge(args) => args.run(deleted::purge),
        TopicCommand::Produce(args) => args.run(produce::run),
        TopicCommand::Consume(args) => args.run(consume::run),
    }
}

/// Validates topic settings from the command line before they are sent to the brokers.
pub(super) fn validated_config(
    pairs: &[(String, String)],
) -> Result<BTreeMap<String, String>, Failure> {
    let config: BTreeMap<_, _> = pairs.iter().cloned().collect();
    config::validate_topic_config(&config).map_err(Failure::usage)?;
    let rows = config.keys().filter_map(|key| config::rows::topic::find(key).ok());
    config::ignored::warnings(rows).iter().for_each(output::warning);
    Ok(config)
}
