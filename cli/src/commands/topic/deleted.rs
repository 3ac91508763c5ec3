//! `klamm topic list --deleted`, `undelete` and `purge`.

use std::collections::BTreeMap;

use client::Admin;
use client::admin::protection::{DeletedTopic, DeletedTopics, Object, ObjectKind};
use serde_json::json;

use super::validated_config;
use crate::failure::Failure;
use crate::output::{self, Format, Table};
use crate::session::Session;

const NOT_KEPT: &str = "this cluster keeps no deleted topics; that needs the Cluster's deletedTopicRetention or klamm.deleted.topic.retention.ms";

pub(super) async fn list(
    admin: &Admin,
    is_selected: impl Fn(&str) -> bool,
    format: Format,
) -> Result<(), Failure> {
    let DeletedTopics { retention_ms, mut topics } = admin.deleted_topics().await?;
    topics.retain(|it| is_selected(&it.name));
    let sizes = admin.deleted_topic_sizes(&topics).await?;
    let offline = admin.offline_deleted_topics(&topics).await?;
    let mut table =
        Table::new(&["NAME", "ID", "PARTITIONS", "SIZE", "DELETED", "KEPT UNTIL", "OWNER"]);
    let mut rows = Vec::new();
    for (index, topic) in topics.iter().enumerate() {
        let bytes =
            if offline.contains(&topic) { None } else { sizes.as_ref().map(|it| it[index]) };
        let purge_at_ms = Some(topic.purge_at_ms).filter(|it| *it >= 0);
        table.row([
            topic.name.to_string(),
            topic.topic_id.to_string(),
            topic.partitions.to_string(),
            bytes.map_or("?".to_owned(), output::bytes),
            output::time(topic.deleted_at_ms),
            purge_at_ms.map_or("?".to_owned(), output::time),
            topic.owner.as_deref().unwrap_or("-").to_owned(),
        ]);
        rows.push(json!({
            "name": &*topic.name, "id": topic.topic_id.to_string(), "partitions": topic.partitions, "bytes": bytes,
            "deletedAtMs": topic.deleted_at_ms, "purgeAtMs": purge_at_ms, "owner": topic.owner.as_deref(),
        }));
    }
    if retention_ms == 0 {
        output::note(NOT_KEPT);
    }
    format.print(&rows, |_| table.print())
}

/// Returns the deleted topics that have this name, of which there is at least one. `NAME~ID` is accepted too.
fn find<'a>(
    deleted: &'a DeletedTopics,
    name: &str,
    id: Option<&str>,
) -> Result<Vec<&'a DeletedTopic>, Failure> {
    let named = deleted.topics.iter().filter(|it| *it.name == *name || *it.current_name == *name);
    let found: Vec<_> =
        named.filter(|it| id.is_none_or(|id| it.topic_id.to_string() == id)).collect();
    if found.is_empty() {
        let hint = if deleted.retention_ms == 0 {
            NOT_KEPT
        } else {
            "`klamm topic list --deleted` shows those that you could read or delete"
        };
        let with_id = id.map(|id| format!(" with id {id}")).unwrap_or_default();
        return Err(Failure::new(format!("no deleted topic {name}{with_id} is kept")).hint(hint));
    }
    Ok(found)
}

fn ambiguous(name: &str, found: &[&DeletedTopic]) -> Failure {
    let latest = found
        .iter()
        .rev()
        .take(5)
        .map(|it| format!("{} at {}", it.topic_id, output::time(it.deleted_at_ms)));
    Failure::new(format!(
        "{} deleted topics had the name {name}: {}",
        found.len(),
        Vec::from_iter(latest).join(", ")
    ))
}

#[derive(Debug, clap::Args)]
pub(super) struct UndeleteArgs {
    /// The name that the topic had
    topic: String,
    /// The topic's id, if several deleted topics had the name
    #[arg(long)]
    id: Option<String>,
    /// Bring it back under another name
    #[arg(long = "as", value_name = "NEW")]
    new_name: Option<String>,
    /// If a topic has the name, delete that one. It is kept too. Refused while groups read it
    #[arg(long)]
    swap: bool,
    /// A setting that changes before retention resumes, for example retention.ms=-1; may be repeated
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = crate::options::setting)]
    config: Vec<(String, String)>,
    /// Go on even if retention would then remove all of its records
    #[arg(long)]
    allow_expiry: bool,
    /// Show what would return and what would expire, without changing anything
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn undelete(args: &UndeleteArgs, session: &Session) -> Result<(), Failure> {
    let settings = validated_config(&args.config)?;
    let admin = session.admin()?;
    let deleted = admin.deleted_topics().await?;
    let found = find(&deleted, &args.topic, args.id.as_deref())?;
    let [topic] = found[..] else {
        return Err(ambiguous(&args.topic, &found).hint("choose one with --id"));
    };
    let name = args.new_name.clone().unwrap_or_else(|| topic.name.to_string());
    engine::metadata::check_topic_name(&name).map_err(|error| Failure::usage(error.to_string()))?;
    let successor = admin.topics(None).await?.topics.remove(&name);
    let mut hidden = String::new();
    if let Some(successor) = &successor {
        let newer = admin.preview_swap(&name).await?;
        let bound = if newer.offline_partitions > 0 { "at least " } else { "" };
        hidden = format!(
            "the newer {name} (id {}), with {bound}{} records",
            successor.id, newer.records
        );
        if !args.swap {
            return Err(Failure::new(format!("a topic {name} exists; a swap would hide {hidden}")).hint(
                    "add --as NEW to have both, or stop its clients and add --swap to delete and keep that one",
                ));
        }
        admin.check_swap(&name).await?;
    }
    let contents = preview(&admin, args, topic, &name, &settings).await?;
    if args.dry_run {
        if successor.is_some() {
            output::line(format_args!("would delete and keep {hidden}"))?;
        }
        return output::line(format_args!("{name} would be undeleted: {contents}"));
    }
    admin.undelete_topic(topic.topic_id, &name, args.swap, &settings).await?;
    if let Some(successor) = successor {
        output::line(format_args!("deleted and kept {hidden}"))?;
        output::note(format_args!(
            "restart the clients that have used it; until it is purged, `klamm topic undelete {name} --id={} --as NEW` brings it back",
            successor.id
        ));
    }
    output::line(format_args!("undeleted {name}: {contents}"))
}

/// Describes the topic's contents, and warns of what retention removes.
async fn preview(
    admin: &Admin,
    args: &UndeleteArgs,
    topic: &DeletedTopic,
    name: &str,
    settings: &BTreeMap<String, String>,
) -> Result<String, Failure> {
    let retention_ms = settings
        .get("retention.ms")
        .and_then(|it| it.trim().parse().ok())
        .unwrap_or(topic.retention_ms);
    let retention_ms = admin.retention_on_return(name, retention_ms).await?;
    let owner =
        admin.owner(&Object::new(ObjectKind::Topic, name)).await?.filter(|it| !it.is_orphaned);
    let preview = admin.preview_undelete(topic, retention_ms).await?;
    if preview.expired > 0 {
        let message = format!(
            "{} of {} records are older than retention.ms={retention_ms}, and expire once the topic is back",
            preview.expired, preview.records
        );
        if preview.expired == preview.records && !args.allow_expiry && !args.dry_run {
            let first = owner
                .map(|it| format!("give {} an unlimited retention or add --as NEW, and ", it.owner))
                .unwrap_or_default();
            return Err(Failure::new(message).hint(format!(
                "to keep them, {first}add -c retention.ms=-1; otherwise add --allow-expiry"
            )));
        }
        output::warning(message);
    }
    if preview.offline_partitions > 0 {
        if retention_ms >= 0 && !args.allow_expiry && !args.dry_run {
            return Err(Failure::new(format!(
                "{} partitions have no leader, so it is unknown how many records would expire",
                preview.offline_partitions
            ))
            .hint("start their brokers, or add -c retention.ms=-1 or --allow-expiry"));
        }
        output::warning(format_args!(
            "{} partitions have no leader, and their records are not counted",
            preview.offline_partitions
        ));
    }
    if topic.retention_bytes >= 0 && !settings.contains_key("retention.bytes") {
        output::note(format_args!(
            "retention.bytes={} applies too, and is not previewed",
            topic.retention_bytes
        ));
    }
    if let Some(former) = &topic.owner
        && owner.is_none()
        && !settings.is_empty()
    {
        output::warning(format_args!(
            "if you apply {former} again, give it these settings first, or its own apply to the records"
        ));
    }
    if let Some(it) = owner {
        output::note(format_args!("{} declares {name}, and its settings will apply", it.owner));
    }
    Ok(format!("{} partitions, {} records", topic.partitions, preview.records))
}

/// Erase deleted topics that are still kept.
#[derive(Debug, clap::Args)]
pub(super) struct PurgeArgs {
    /// The names that the topics had. A topic that has such a name now is not affected, and a terminal asks first; to empty a topic, use trim
    #[arg(required = true)]
    topics: Vec<String>,
    /// The topic's id, if several deleted topics had the name
    #[arg(long)]
    id: Option<String>,
    /// Erase every deleted topic that had one of the names
    #[arg(long, conflicts_with = "id")]
    all: bool,
    /// Print the topics without erasing anything
    #[arg(long)]
    dry_run: bool,
}

/// To purge a topic usually means to empty it. So the name of a live topic gets a question, or a warning in a script.
fn confirm_purge(name: &str, kept: &[&DeletedTopic], is_dry_run: bool) -> Result<(), Failure> {
    let to_empty = format!("to empty it, run `klamm topic trim {name} --before end`");
    let failure =
        Failure::new(format!("topic {name} exists, and purge only erases deleted topics"));
    match kept {
        [] => Err(failure.hint(to_empty)),
        [earlier] if !is_dry_run => {
            let question = format!(
                "Topic {name} exists, and stays as it is. Erase the earlier {name} that was deleted at {}? [y/N] ",
                output::time(earlier.deleted_at_ms)
            );
            match output::prompt(question)?.as_deref() {
                Some("y" | "yes") => Ok(()),
                Some(_) => Err(failure.hint(to_empty)),
                None => {
                    output::warning(format!("topic {name} exists and stays as it is; {to_empty}"));
                    Ok(())
                }
            }
        }
        _ => Ok(()),
    }
}

pub(super) async fn purge(args: &PurgeArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    let deleted = admin.deleted_topics().await?;
    let mut selected = BTreeMap::new();
    let live = admin.topics(Some(&args.topics)).await?.topics;
    for name in &args.topics {
        let found = find(&deleted, name, args.id.as_deref());
        if live.contains_key(name) && args.id.is_none() && !args.all {
            confirm_purge(name, found.as_deref().unwrap_or_default(), args.dry_run)?;
        }
        let found = found?;
        if found.len() > 1 && !args.all {
            return Err(ambiguous(name, &found).hint("choose one with --id, or add --all"));
        }
        selected.extend(found.into_iter().map(|it| (&it.current_name, it)));
    }
    for topic in selected.into_values() {
        if args.dry_run {
            output::line(format_args!("{} (id {}) would be purged", topic.name, topic.topic_id))?;
        } else {
            admin.purge_topic(topic).await?;
            output::line(format_args!("purged {} (id {})", topic.name, topic.topic_id))?;
        }
    }
    Ok(())
}
