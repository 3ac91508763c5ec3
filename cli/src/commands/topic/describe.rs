//! `klamm topic describe`: shows a topic's partitions, offsets and settings.

use std::collections::BTreeSet;

use client::admin::protection::ObjectKind;
use client::admin::{ConfigResource, ConfigSource, OffsetSpec};
use client::{Admin, Isolation, TopicPartition};
use serde::Serialize;

use super::select;
use crate::failure::Failure;
use crate::output::{self, Format, Table};
use crate::owner::Owner;
use crate::session::Session;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Compaction and transactions leave offsets without a record. `klamm topic count` counts the records."
)]
pub(super) struct DescribeArgs {
    /// Topic names. With several, or with --regex, the JSON output is an array
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Read the names as regular expressions that match whole names, except those of internal topics
    #[arg(short, long)]
    regex: bool,
    /// Include settings that have their default value
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    output: Format,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct TopicDetails {
    name: String,
    id: String,
    internal: bool,
    owner: Option<Owner>,
    partitions: Vec<PartitionRow>,
    config: Vec<ConfigRow>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PartitionRow {
    partition: i32,
    leader: Option<i32>,
    leader_epoch: i32,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    start: Option<i64>,
    end: Option<i64>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ConfigRow {
    name: String,
    value: Option<String>,
    source: String,
}

pub(super) async fn run(args: &DescribeArgs, session: &Session) -> Result<(), Failure> {
    let (admin, mut topics) = (session.admin()?, Vec::new());
    for name in select::names(&admin, &args.topics, args.regex).await? {
        topics.push(describe(&admin, &name, args.all).await?);
    }
    match (args.output, &topics[..]) {
        (Format::Json, [only]) if !args.regex => output::json(only),
        (Format::Json, _) => output::json(&topics),
        (Format::Text, _) => topics.iter().enumerate().try_for_each(|(index, details)| {
            if index > 0 {
                output::line("")?;
            }
            print(details)
        }),
    }
}

async fn describe(admin: &Admin, name: &str, with_defaults: bool) -> Result<TopicDetails, Failure> {
    let topic = records::position::find_topic(admin, name).await?;
    // A partition without a leader has no offsets to report.
    let with_leader = topic.partitions.iter().filter(|(_, partition)| partition.leader.is_some());
    let partitions: BTreeSet<_> =
        with_leader.map(|(index, _)| TopicPartition::new(name, *index)).collect();
    let starts =
        admin.list_offsets(OffsetSpec::Earliest, &partitions, Isolation::Uncommitted).await?;
    let ends = admin.list_offsets(OffsetSpec::Latest, &partitions, Isolation::Uncommitted).await?;
    let resource = ConfigResource::Topic(name.to_owned());
    let settings = match admin.describe_configs(&resource, false).await {
        Err(error) if error.code() == Some(wire::ErrorCode::TopicAuthorizationFailed) => {
            output::warning("settings are not shown: that needs DescribeConfigs on the topic");
            Default::default()
        }
        settings => settings?,
    };
    let partition = |(index, entry): (&i32, &client::PartitionMetadata)| {
        let key = TopicPartition::new(name, *index);
        PartitionRow {
            partition: *index,
            leader: entry.leader,
            leader_epoch: entry.leader_epoch,
            replicas: entry.replicas.clone(),
            isr: entry.isr.clone(),
            start: starts.get(&key).map(|entry| entry.offset),
            end: ends.get(&key).map(|entry| entry.offset),
        }
    };
    let shown =
        settings.into_values().filter(|s| with_defaults || s.source != ConfigSource::Default);
    Ok(TopicDetails {
        name: name.to_owned(),
        id: topic.id.to_string(),
        internal: topic.is_internal,
        owner: Owner::of(admin, ObjectKind::Topic, name).await?,
        partitions: topic.partitions.iter().map(partition).collect(),
        config: shown
            .map(|setting| ConfigRow {
                name: setting.name,
                value: setting.value,
                source: setting.source.to_string(),
            })
            .collect(),
    })
}

fn print(details: &TopicDetails) -> Result<(), Failure> {
    output::line(format_args!("topic {} (id {})", details.name, details.id))?;
    details.owner.iter().try_for_each(Owner::print)?;
    output::line("")?;
    let heading = ["PARTITION", "LEADER", "REPLICAS", "ISR", "START", "END", "OFFSETS"];
    let mut table = Table::new(&heading);
    let number = |offset: Option<i64>| offset.map_or("?".to_owned(), |offset| offset.to_string());
    for row in &details.partitions {
        let offsets = row.start.zip(row.end).map(|(start, end)| end - start);
        table.row([
            row.partition.to_string(),
            row.leader.map_or("none".to_owned(), |leader| leader.to_string()),
            join_ids(&row.replicas),
            join_ids(&row.isr),
            number(row.start),
            number(row.end),
            number(offsets),
        ]);
    }
    table.print()?;
    if !details.config.is_empty() {
        output::line("")?;
        let mut table = Table::new(&["SETTING", "VALUE", "FROM"]);
        for row in &details.config {
            let value = row.value.clone().unwrap_or_else(|| "[hidden or unset]".to_owned());
            table.row([row.name.clone(), value, row.source.clone()]);
        }
        table.print()?;
    }
    Ok(())
}

fn join_ids(ids: &[i32]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}
