//! `klamm group list` and `delete`.

use client::Admin;
use diagnostics::facts::group::{self, Uncommitted};
use serde::Serialize;
use wire::ErrorCode;

use super::describe::{LAG_HELP, LAG_WARNING, lag_rows, lag_text, require_known};
use crate::commands::topic::internal::Confirmation;
use crate::commands::topic::select::Patterns;
use crate::failure::Failure;
use crate::output::{self, Format, Table};
use crate::session::Session;

#[derive(Debug, clap::Args)]
#[command(after_help = LAG_HELP)]
pub(super) struct ListArgs {
    /// Only the groups that read this topic, and their lag in it
    #[arg(long)]
    topic: Option<String>,
    #[command(flatten)]
    output: Format,
}

/// A row of `klamm group list`.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct GroupRow {
    pub(crate) name: String,
    #[serde(rename = "type")]
    pub(crate) kind: &'static str,
    pub(crate) state: String,
    pub(crate) protocol: String,
    pub(crate) members: usize,
    /// `None` if one of its partitions is offline.
    pub(crate) lag: Option<i64>,
    /// The records in partitions without a commit, which may add to the lag.
    pub(crate) uncommitted: i64,
    /// The sum of both.
    pub(crate) lag_max: Option<i64>,
    pub(crate) coordinator: i32,
    /// The topics that it has offsets in or is assigned.
    pub(crate) topics: Vec<String>,
}

/// Returns a row for each group, as described by its coordinator. With a topic, it counts only that one's lag.
pub(crate) async fn gather(admin: &Admin, topic: Option<&str>) -> Result<Vec<GroupRow>, Failure> {
    let is_counted = |name: &str| topic.is_none_or(|it| it == name);
    let mut rows = Vec::new();
    let mut offline = std::collections::BTreeSet::new();
    for group in admin.list_groups().await? {
        let description = match admin.describe_group(&group.id).await {
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                output::note(format!("skipped {}", output::printable(&error.to_string())));
                continue;
            }
            description => description?,
        };
        // The group may have been deleted since it was listed.
        let Some(description) = description else { continue };
        let committed = admin.group_offsets(&group.id, description.kind).await?;
        let facts = Box::pin(group::load(admin, &group.id, &description, &committed)).await?;
        // A negative lag in one partition must not offset the lag in another.
        let lag: Option<i64> = lag_rows(admin, committed, &mut offline)
            .await?
            .iter()
            .filter(|row| is_counted(&row.topic))
            .map(|row| Some(row.lag?.max(0)))
            .sum();
        let uncommitted: i64 = facts
            .uncommitted(&facts.groups[&group.id])
            .iter()
            .filter(|it| is_counted(&it.partition.topic))
            .map(Uncommitted::lag_max)
            .sum();
        rows.push(GroupRow {
            name: group.id,
            kind: description.kind.name(),
            state: description.state,
            protocol: description.protocol_type,
            members: description.members.len(),
            lag,
            uncommitted,
            lag_max: lag.map(|it| it + uncommitted),
            coordinator: group.coordinator,
            topics: facts.topics.into_keys().collect(),
        });
    }
    Ok(rows)
}

/// Formats the groups as a table.
pub(crate) fn table(rows: &[GroupRow]) -> Table {
    let mut table = Table::new(&["NAME", "STATE", "MEMBERS", "LAG", "TYPE"]);
    for row in rows {
        let (members, lag) = (row.members.to_string(), lag_text(row.lag, row.uncommitted));
        table.row([
            diagnostics::names::visible(&row.name),
            row.state.clone(),
            members,
            lag,
            row.kind.to_owned(),
        ]);
    }
    table
}

pub(super) async fn run(args: &ListArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    let mut rows = gather(&admin, args.topic.as_deref()).await?;
    if let Some(topic) = &args.topic {
        records::position::find_topic(&admin, topic).await?;
        rows.retain(|row| row.topics.contains(topic));
    }
    args.output.print(&rows, |rows| table(rows).print())?;
    if args.output == Format::Json && rows.iter().any(|row| row.uncommitted > 0) {
        output::warning(LAG_WARNING);
    }
    require_known(rows.iter().map(|row| row.lag))
}

#[derive(Debug, clap::Args)]
pub(super) struct DeleteArgs {
    /// Group ids
    #[arg(required = true)]
    groups: Vec<String>,
    /// Read the ids as regular expressions that match whole ids, and skip groups with members. On a terminal, asks first
    #[arg(short, long)]
    regex: bool,
    /// Print the ids without deleting anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    /// Delete a share group even if it has dead letters that are not written yet
    #[arg(long)]
    discard_dead_letters: bool,
}

/// Returns the number of dead letters that a group has not written yet. That is 0 if the brokers
/// have no share groups, or reject the request because of the group's type, as Kafka does.
async fn pending_dead_letters(admin: &Admin, group: &str) -> Result<u64, client::Error> {
    let not_applicable =
        [ErrorCode::UnsupportedVersion, ErrorCode::GroupIdNotFound, ErrorCode::InvalidGroupId];
    match admin.pending_dead_letters(group).await {
        Err(client::Error::Unsupported { .. }) => Ok(0),
        Err(error) if error.code().is_some_and(|it| not_applicable.contains(&it)) => Ok(0),
        result => result,
    }
}

/// Returns the groups without members that match a pattern.
async fn matching_groups(admin: &Admin, patterns: &[String]) -> Result<Vec<String>, Failure> {
    let parsed = Patterns::parse_for_deletion(patterns)?;
    let mut groups = Vec::new();
    for group in admin.list_groups().await?.into_iter().filter(|it| parsed.matches(&it.id)) {
        match admin.describe_group(&group.id).await? {
            Some(it) if it.members.is_empty() => groups.push(group.id),
            Some(_) => output::warning(format_args!("skipping {}, which has members", group.id)),
            None => {}
        }
    }
    if groups.is_empty() {
        return Err(Failure::new(format!(
            "no group without members matches {}",
            patterns.join(" or ")
        ))
        .hint("a pattern must match the whole id, such as 'test-.*'"));
    }
    Ok(groups)
}

pub(super) async fn delete(args: &DeleteArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    let mut groups = args.groups.clone();
    if args.regex {
        groups = matching_groups(&admin, &args.groups).await?;
        if !args.dry_run {
            let names: Vec<_> = groups.iter().map(|it| output::printable(it)).collect();
            args.confirmation.check_matches("groups", &names)?;
        }
    }
    for group in &groups {
        let pending = match args.discard_dead_letters {
            true => 0,
            false => pending_dead_letters(&admin, group).await?,
        };
        if pending > 0 {
            return Err(Failure::new(format!(
                "group {} has {pending} dead letter(s) that are not written yet",
                output::printable(group)
            ))
            .hint("fix its dead-letter topic first, or add --discard-dead-letters"));
        }
        if args.dry_run {
            let outcome = match admin.describe_group(group).await? {
                None => "does not exist",
                Some(it) if it.members.is_empty() => "would be deleted",
                Some(_) => "has members, and would not be deleted",
            };
            output::line(format_args!("{} {outcome}", output::printable(group)))?;
            continue;
        }
        admin.delete_group(group).await?;
        super::undeclare::run(&admin, group, |_| true).await?;
        output::line(format_args!("deleted {}", output::printable(group)))?;
    }
    Ok(())
}
