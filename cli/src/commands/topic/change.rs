//! `klamm topic create`, `alter`, `add-partitions`, `trim` and `delete`.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::protection::{Change, Object, ObjectKind, Protection};
use client::admin::{ConfigResource, ConfigSource, NewTopic, OffsetSpec};
use client::{Isolation, TopicPartition};

use super::internal::Confirmation;
use super::select::{self, Patterns};
use super::validated_config;
use crate::failure::Failure;
use crate::output;
use crate::owner::Owner;
use crate::session::Session;
use records::position;

#[derive(Debug, clap::Args)]
pub(super) struct CreateArgs {
    /// Topic names
    #[arg(required = true)]
    topics: Vec<String>,
    /// Number of partitions [default: the brokers' num.partitions]
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Replication factor [default: the brokers' default.replication.factor]
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(i16).range(1..))]
    replicas: Option<i16>,
    /// A setting, for example retention.ms=7d or max.message.bytes=5Mi; may be repeated
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = crate::options::setting)]
    config: Vec<(String, String)>,
    /// Copy the partition count, replication factor and settings of this topic, unless other flags set them
    #[arg(long, value_name = "TOPIC")]
    like: Option<String>,
    /// Succeed if a topic already exists, without changing it
    #[arg(long)]
    if_not_exists: bool,
    /// Validate the change without applying it
    #[arg(long)]
    dry_run: bool,
}

/// Takes what `new` leaves open from the topic `model`.
async fn fill_in(admin: &client::Admin, model: &str, new: &mut NewTopic) -> Result<(), Failure> {
    let partitions = position::find_topic(admin, model).await?.partitions;
    // A partition that is being moved has more replicas than the others.
    let replicas = partitions.values().map(|it| it.replicas.len()).min();
    new.partitions = new.partitions.or(partitions.len().try_into().ok());
    new.replicas = new.replicas.or(replicas.and_then(|it| it.try_into().ok()));
    let settings = admin.describe_configs(&ConfigResource::Topic(model.to_owned()), false).await?;
    for (name, setting) in settings.into_iter().filter(|(_, it)| it.source == ConfigSource::Topic) {
        if let Some(value) = setting.value {
            new.configs.entry(name).or_insert(value);
        }
    }
    Ok(())
}

pub(super) async fn create(args: &CreateArgs, session: &Session) -> Result<(), Failure> {
    let configs = validated_config(&args.config)?;
    let admin = session.admin()?;
    let mut new = NewTopic {
        name: String::new(),
        partitions: args.partitions,
        replicas: args.replicas,
        configs,
    };
    if let Some(model) = &args.like {
        fill_in(&admin, model, &mut new).await?;
    }
    for name in &args.topics {
        new.name.clone_from(name);
        match admin.create_topic(&new, args.dry_run).await {
            Ok(_) if args.dry_run => output::line(format_args!("{name} would be created"))?,
            Ok(created) => output::line(format_args!(
                "created {name}: {} partitions, {} replicas",
                created.partitions, created.replicas
            ))?,
            Err(error)
                if args.if_not_exists
                    && error.code() == Some(wire::ErrorCode::TopicAlreadyExists) =>
            {
                output::line(format_args!("{name} already exists"))?;
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

#[derive(Debug, clap::Args)]
pub(super) struct AlterArgs {
    /// Topic name
    topic: String,
    /// Setting to change, for example retention.ms=7d; may be repeated
    #[arg(short = 'c', long = "config", value_name = "KEY=VALUE", value_parser = crate::options::setting)]
    set: Vec<(String, String)>,
    /// Setting to reset to its default; may be repeated
    #[arg(short, long, value_name = "KEY", value_delimiter = ',')]
    unset: Vec<String>,
    #[command(flatten)]
    confirmation: Confirmation,
    /// Validate the change without applying it
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn alter(args: &AlterArgs, session: &Session) -> Result<(), Failure> {
    let changes = crate::options::config_changes(validated_config(&args.set)?, &args.unset)?;
    if !args.dry_run && changes.contains_key("cleanup.policy") {
        args.confirmation.check(&args.topic, "changing its cleanup policy")?;
    }
    let resource = ConfigResource::Topic(args.topic.clone());
    let admin = session.admin()?;
    crate::options::warn_if_not_set(&admin, &resource, &args.unset).await;
    admin.alter_configs(&resource, &changes, args.dry_run).await?;
    Owner::warn_of_revert(&admin, ObjectKind::Topic, &args.topic).await;
    let outcome = if args.dry_run { "would be altered" } else { "altered" };
    output::line(format_args!("{} {outcome}", args.topic))
}

#[derive(Debug, clap::Args)]
pub(super) struct AddPartitionsArgs {
    /// Topic name
    topic: String,
    /// New total number of partitions
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..))]
    to: i32,
    /// Validate the change without applying it
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn add_partitions(
    args: &AddPartitionsArgs,
    session: &Session,
) -> Result<(), Failure> {
    let admin = session.admin()?;
    admin.create_partitions(&args.topic, args.to, args.dry_run).await?;
    let outcome = if args.dry_run { "would have" } else { "has" };
    output::line(format_args!("{} {outcome} {} partitions", args.topic, args.to))
}

/// Delete a topic's oldest records.
#[derive(Debug, clap::Args)]
pub(super) struct TrimArgs {
    /// Topic name
    topic: String,
    /// Delete records before this position: end (to empty the topic), an offset, -N (to keep the last N of each partition), or a time such as 2026-11-21 or -7d
    #[arg(long, value_name = "WHERE", value_parser = crate::options::position, allow_hyphen_values = true)]
    before: position::Start,
    /// Only these partitions, separated by commas
    #[arg(short, long, value_name = "PARTITIONS", value_delimiter = ',')]
    partition: Vec<i32>,
    /// Print where each partition would start, without deleting anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub(super) async fn trim(args: &TrimArgs, session: &Session) -> Result<(), Failure> {
    if !args.dry_run {
        args.confirmation.check(&args.topic, "trimming it")?;
    }
    let admin = session.admin()?;
    let partitions = position::partitions(&admin, &args.topic, &args.partition).await?;
    let before = position::resolve_target(&admin, args.before, &partitions).await?;
    let ends = admin.list_offsets(OffsetSpec::Latest, &partitions, Isolation::Uncommitted).await?;
    for (partition, offset) in &before {
        let end = ends.get(partition).map_or(0, |end| end.offset);
        if *offset > end {
            return Err(Failure::new(format!(
                "offset {offset} is past the end of {partition}, which is {end}"
            ))
            .hint("`klamm topic describe` shows the valid offset range"));
        }
    }
    if args.dry_run {
        check_permitted(&admin, &args.topic, Change::Trim).await?;
        let starts =
            admin.list_offsets(OffsetSpec::Earliest, &partitions, Isolation::Uncommitted).await?;
        for (partition, offset) in before {
            let start = starts.get(&partition).map_or(0, |it| it.offset);
            output::line(format_args!(
                "{partition} would start at offset {}, not {start}",
                offset.max(start)
            ))?;
        }
        return Ok(());
    }
    let starts: BTreeMap<TopicPartition, i64> = match admin.delete_records(&before).await {
        Err(error)
            if matches!(
                error.code(),
                Some(wire::ErrorCode::InvalidTopic | wire::ErrorCode::PolicyViolation)
            ) =>
        {
            check_permitted(&admin, &args.topic, Change::Trim).await?;
            let settings = admin.encoding_settings(&args.topic).await.unwrap_or_default();
            let policy = settings.get("cleanup.policy").and_then(|it| it.value.as_deref());
            if policy == Some("compact") && !engine::metadata::is_internal(&args.topic) {
                return Err(Failure::new(format!("cannot trim {}: its cleanup.policy is compact", args.topic)).hint(format!(
                        "run `klamm topic alter {0} -c cleanup.policy=compact,delete -c retention.ms=-1`, trim it, and run `klamm topic alter {0} -c cleanup.policy=compact`",
                        args.topic
                    )));
            }
            return Err(Failure::new(format!("cannot trim {}: POLICY_VIOLATION", args.topic)).hint(
                    "a mirrored or internal topic can only be trimmed to the offset after a damaged segment; see \
                     `klamm tier verify`",
                ));
        }
        starts => starts?,
    };
    for (partition, start) in starts {
        output::line(format_args!("{partition} now starts at offset {start}"))?;
    }
    Ok(())
}

async fn check_permitted(
    admin: &client::Admin,
    topic: &str,
    change: Change,
) -> Result<(), Failure> {
    let refusal = admin.refusal(&Object::new(ObjectKind::Topic, topic), change).await?;
    refusal.map_or(Ok(()), |it| Err(Failure::new(it)))
}

/// Checks all topics before the first is deleted. On a terminal, asks about each protected one.
async fn check_owners(
    admin: &client::Admin,
    topics: &BTreeSet<String>,
    may_ask: bool,
) -> Result<(), Failure> {
    for name in topics {
        check_permitted(admin, name, Change::Delete).await?;
        let Some(it) = admin.owner(&Object::new(ObjectKind::Topic, name)).await? else { continue };
        if it.is_orphaned {
            output::warning(format_args!("{name} is protected by {it}"));
        } else {
            output::warning(format_args!(
                "{name} is declared by {it}, and will be created again, empty unless that has undelete: true"
            ));
        }
        if may_ask
            && (it.protection != Protection::None || it.used_by.is_some())
            && output::prompt("Type the topic's name to delete it: ")?
                .is_some_and(|answer| answer != *name)
        {
            return Err(Failure::new("nothing was deleted"));
        }
    }
    Ok(())
}

/// Fails if a share group has pending dead letters of these topics. A topic must be deletable while
/// coordinators are down, as on a full disk, so groups that cannot be read in time are skipped.
async fn check_dead_letters(
    admin: &client::Admin,
    topics: &BTreeSet<String>,
) -> Result<(), Failure> {
    const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);
    let search = async {
        let groups = admin.list_groups().await.unwrap_or_default();
        for group in groups.iter().filter(|it| it.protocol_type == "share") {
            let offsets = admin.share_offsets(&group.id).await.unwrap_or_default();
            let affected = offsets.iter().filter(|(it, _)| topics.contains(&it.topic));
            if let unfinished @ 1.. = affected.clone().filter_map(|(_, it)| it.lag).sum::<i64>() {
                let jobs = output::pluralize(unfinished as usize, "unfinished job");
                output::warning(format_args!(
                    "this deletes {jobs} of queue {}",
                    output::printable(&group.id)
                ));
            }
            if let pending @ 1.. = affected.map(|(_, it)| it.pending_dead_letters).sum::<u64>() {
                let group = output::printable(&group.id);
                return Err(Failure::new(format!(
                    "this would discard {pending} dead letter(s) of group {group} that are not written yet"
                ))
                .hint("fix the group's dead-letter topic first, or add --discard-dead-letters"));
            }
        }
        Ok(())
    };
    match admin.cluster().world().clock.timeout(TIMEOUT, search).await {
        Some(result) => result,
        None => {
            output::note("cannot check for pending dead letters: a coordinator does not respond");
            Ok(())
        }
    }
}

#[derive(Debug, clap::Args)]
pub(super) struct DeleteArgs {
    /// Topic names
    #[arg(required = true)]
    topics: Vec<String>,
    /// Read the names as regular expressions that match whole names, except those of internal topics. On a terminal, asks first
    #[arg(short, long)]
    regex: bool,
    /// Print the names without deleting anything
    #[arg(long)]
    dry_run: bool,
    /// Succeed if a topic does not exist
    #[arg(long)]
    if_exists: bool,
    /// Delete a topic even if a share group has dead letters of it that are not written yet
    #[arg(long)]
    discard_dead_letters: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub(super) async fn delete(args: &DeleteArgs, session: &Session) -> Result<(), Failure> {
    let patterns = args.regex.then(|| Patterns::parse_for_deletion(&args.topics)).transpose()?;
    let mut names: BTreeSet<String> = args.topics.iter().cloned().collect();
    if !args.regex && !args.dry_run {
        names.iter().try_for_each(|name| args.confirmation.check(name, "deleting it"))?;
    }
    let admin = session.admin()?;
    if let Some(patterns) = patterns {
        let matching = patterns.topics(&admin).await?;
        if matching.is_empty() && !args.if_exists {
            return Err(select::no_match(&args.topics));
        }
        if !matching.is_empty() && !args.dry_run {
            args.confirmation.check_matches("topics", &matching)?;
        }
        names = matching.into_iter().collect();
    }
    if !args.discard_dead_letters {
        check_dead_letters(&admin, &names).await?;
    }
    check_owners(&admin, &names, !args.dry_run && !args.confirmation.yes).await?;
    let kept_ms = admin.deleted_topics().await?.retention_ms;
    for name in &names {
        let result = match args.dry_run {
            true => admin.cluster().topic(name, false).await.map(drop),
            false => admin.delete_topic(name).await,
        };
        match result {
            Ok(()) if args.dry_run => output::line(format_args!("{name} would be deleted"))?,
            Ok(()) => {
                output::line(format_args!("deleted {name}"))?;
                if kept_ms > 0 && !engine::metadata::is_internal(name) {
                    let period = diagnostics::text::age(kept_ms);
                    output::note(format_args!(
                        "it is kept for {period} unless a disk runs short: `klamm topic undelete` brings it back, and `klamm topic purge` erases it"
                    ));
                }
            }
            Err(error)
                if args.if_exists
                    && error.code() == Some(wire::ErrorCode::UnknownTopicOrPartition) =>
            {
                output::line(format_args!("topic {name} does not exist"))?;
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
