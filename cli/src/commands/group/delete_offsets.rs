//! `klamm group delete-offsets`.

use std::collections::BTreeSet;

use client::admin::GroupKind;

use crate::failure::Failure;
use crate::options::Connect;
use crate::{output, session};

/// Delete a group's committed offsets for topics that it no longer reads. Share groups are not supported.
#[derive(Debug, clap::Args)]
pub(super) struct DeleteOffsetsArgs {
    /// Group id
    group: String,
    /// Topic whose offsets are deleted; may be repeated
    #[arg(long, value_name = "TOPIC", required = true)]
    topic: Vec<String>,
    #[command(flatten)]
    connect: Connect,
}

pub(super) fn run(
    DeleteOffsetsArgs { group, topic, connect }: &DeleteOffsetsArgs,
) -> Result<(), Failure> {
    session::run(async {
        let admin = session::admin(connect)?;
        let kind = super::existing_kind(&admin, group).await?;
        if kind == GroupKind::Share {
            return Err(Failure::new(format!("{group} is a share group"))
                .hint("delete its offsets with `kafka-share-groups --delete-offsets`"));
        }
        let committed = admin.group_offsets(group, kind).await?.into_keys();
        let partitions: BTreeSet<_> = committed.filter(|it| topic.contains(&it.topic)).collect();
        if let Some(missing) =
            topic.iter().find(|name| partitions.iter().all(|it| it.topic != **name))
        {
            return Err(Failure::new(format!("group {group} has no offsets for topic {missing}")));
        }
        admin.delete_offsets(group, &partitions).await?;
        output::line(format_args!("deleted {}", output::pluralize(partitions.len(), "offset")))
    })
}
