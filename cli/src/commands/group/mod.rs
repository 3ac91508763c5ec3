//! `klamm group`: commands for inspecting and managing groups.

use clap::Subcommand;
use client::Admin;
use client::admin::GroupKind;

use crate::failure::Failure;
use crate::session::Connected;

mod alter;
mod create_queue;
mod delete_offsets;
mod describe;
mod jobs;
mod list;
mod reset;
mod undeclare;

pub(crate) use list::{gather, table};

/// List, describe, configure, reset and delete groups of any type.
#[derive(Debug, clap::Args)]
pub(crate) struct GroupArgs {
    #[command(subcommand)]
    command: GroupCommand,
}

#[derive(Debug, Subcommand)]
enum GroupCommand {
    /// List groups with their state and lag
    #[command(visible_alias = "ls")]
    List(Connected<list::ListArgs>),
    /// Show a group's members, committed offsets and lag, and why it gets no records
    Describe(Connected<describe::DescribeArgs>),
    /// Create a queue (a share group) that holds its topics' jobs from now on
    CreateQueue(Connected<create_queue::CreateQueueArgs>),
    /// Change a group's settings
    Alter(Connected<alter::AlterArgs>),
    /// Reset a group's committed offsets
    Reset(Connected<reset::ResetArgs>),
    /// Delete groups and their committed offsets
    #[command(visible_alias = "rm")]
    Delete(Connected<list::DeleteArgs>),
    /// Delete a group's committed offsets for some topics
    DeleteOffsets(Connected<delete_offsets::DeleteOffsetsArgs>),
}

pub(crate) fn run(args: &GroupArgs) -> Result<(), Failure> {
    match &args.command {
        GroupCommand::List(args) => args.run(list::run),
        GroupCommand::Describe(args) => args.run(describe::run),
        GroupCommand::CreateQueue(args) => args.run(create_queue::run),
        GroupCommand::Alter(args) => args.run(alter::run),
        GroupCommand::Reset(args) => args.run(reset::run),
        GroupCommand::Delete(args) => args.run(list::delete),
        GroupCommand::DeleteOffsets(args) => args.run(delete_offsets::run),
    }
}

async fn existing_kind(admin: &Admin, group: &str) -> Result<GroupKind, Failure> {
    admin.describe_group(group).await?.map(|it| it.kind).ok_or_else(|| {
        Failure::new(format!("group {group} does not exist"))
            .hint("list the groups with `klamm group list`")
    })
}
