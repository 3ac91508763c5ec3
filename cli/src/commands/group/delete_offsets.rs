//! `klamm group delete-offsets`.

use std::collections::BTreeSet;

use client::admin::GroupKind;

use crate::failure::Failure;
use crate::output;
use crate::session::Session;

/// Delete a group's committed offsets for topics that it no longer reads. A queue must have no workers.
#[derive(Debug, clap::Args)]
pub(super) struct DeleteOffsetsArgs {
    /// Group id
    group: String,
    /// Topic whose offsets are deleted; may be repeated
    #[arg(long, value_name = "TOPIC", required = true)]
    topic: Vec<String>,
}

pub(super) async fn run(
    DeleteOffsetsArgs { group, topic }: &DeleteOffsetsArgs,
    session: &Session,
) -> Result<(), Failure> {
    let admin = session.admin()?;
    let kind = super::existing_kind(&admin, group).await?;
    let mut committed = admin.group_offsets(group, kind).await?;
    committed.retain(|it, _| topic.contains(&it.topic));
    if committed.values().any(|it| it.pending_dead_letters > 0) {
        return Err(Failure::new("this would discard dead letters that are not written yet")
            .hint("fix the group's dead-letter topic first"));
    }
    let partitions: BTreeSet<_> = committed.into_keys().collect();
    if let Some(missing) = topic.iter().find(|name| partitions.iter().all(|it| it.topic != **name))
    {
        return Err(Failure::new(format!("group {group} has no offsets for topic {missing}")));
    }
    if kind == GroupKind::Share {
        for name in BTreeSet::from_iter(topic) {
            admin.delete_share_offsets(group, name).await?;
        }
        super::undeclare::run(&admin, group, |it| topic.contains(it)).await?;
    } else {
        admin.delete_offsets(group, &partitions).await?;
    }
    output::line(format_args!("deleted {}", output::pluralize(partitions.len(), "offset")))
}
