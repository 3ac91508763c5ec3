//! `klamm mirror check`: reads both clusters, changes nothing, and reports what would not carry over.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::mirrors::MirrorSpec;
use client::admin::{AclFilter, ConfigEntry, ConfigSource, NewTopic, OffsetSpec};
use client::{Admin, ClusterMetadata, Isolation, TopicPartition};
use engine::mirror::{COPIED_SETTINGS, Selection, check_spec};
use serde::Serialize;
use wire::fetch::request::{FetchPartition, FetchTopic};
use wire::{ErrorCode, FetchRequest};

use super::define::Definition;
use super::{SourceArgs, source_failure};
use crate::failure::Failure;
use crate::options::Connect;
use crate::output::{self, Format, FormatParser, Table, pluralize};
use crate::session;

/// A compacted topic that keeps tombstones for less than this leaves little time for an outage.
const SHORT_TOMBSTONE_RETENTION_MS: i64 = 3_600_000;

#[derive(Debug, clap::Args)]
pub(crate) struct CheckArgs {
    #[command(flatten)]
    definition: Definition,
    #[command(flatten)]
    source: SourceArgs,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text", value_parser = FormatParser)]
    output: Format,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
enum Level {
    /// The mirror would not copy this, or could not cut over.
    Error,
    /// This needs a step of its own.
    Warning,
}

#[derive(Serialize)]
struct Finding {
    level: Level,
    subject: String,
    message: String,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    topics: Vec<String>,
    partitions: usize,
    offsets: i64,
    groups: Vec<String>,
    findings: Vec<Finding>,
}

impl Report {
    fn add(&mut self, level: Level, subject: impl Into<String>, message: impl Into<String>) {
        self.findings.push(Finding { level, subject: subject.into(), message: message.into() });
    }
}

struct Check {
    spec: MirrorSpec,
    selection: Selection,
    source: Admin,
    local: Admin,
    metadata: ClusterMetadata,
    report: Report,
}

pub(super) async fn run(args: &CheckArgs) -> Result<(), Failure> {
    let (spec, local) = (args.definition.spec(), session::admin(&args.connect)?);
    check_spec("check", &spec).map_err(Failure::usage)?;
    let (selection, source) = (
        Selection::new(&spec).map_err(Failure::usage)?,
        args.source.admin(&spec.bootstrap, &args.connect)?,
    );
    let mut metadata = source.topics(None).await.map_err(source_failure)?;
    metadata.topics.retain(|name, _| selection.has_topic(name));
    let report = Report { topics: metadata.topics.keys().cloned().collect(), ..Report::default() };
    let mut check = Check { spec, selection, source, local, metadata, report };
    check.clusters().await?;
    check.topics().await?;
    check.records().await.map_err(source_failure)?;
    check.groups().await;
    check.access().await;
    let mut report = check.report;
    report.findings.sort_by_key(|it| it.level);
    print(&report, args.output)
}

fn print(report: &Report, format: Format) -> Result<(), Failure> {
    if format == Format::Json {
        output::json(report)?;
    } else {
        let (topics, groups) =
            (pluralize(report.topics.len(), "topic"), pluralize(report.groups.len(), "group"));
        let (partitions, offsets) = (pluralize(report.partitions, "partition"), report.offsets);
        output::line(format_args!(
            "{topics} with {partitions} and {offsets} offsets, and {groups}"
        ))?;
        let mut table = Table::new(&["LEVEL", "SUBJECT", "FINDING"]);
        report
            .findings
            .iter()
            .for_each(|it| table.row([&format!("{:?}", it.level), &it.subject, &it.message]));
        if !table.is_empty() {
            table.print()?;
        }
    }
    match report.findings.iter().filter(|it| it.level == Level::Error).count() {
        0 => Ok(()),
        count => Err(Failure::new(format!("found {}", pluralize(count, "error")))),
    }
}

fn partitions_of(metadata: &ClusterMetadata) -> BTreeSet<TopicPartition> {
    let topics = metadata.topics.iter();
    topics
        .flat_map(|(name, it)| {
            it.partitions.keys().map(move |index| TopicPartition::new(name, *index))
        })
        .collect()
}

impl Check {
    async fn clusters(&mut self) -> Result<(), Failure> {
        if self.metadata.cluster_id == Some(self.local.describe_cluster().await?.cluster_id) {
            self.report.add(Level::Error, "source", "it has this cluster's own id");
        }
        if !self.local.supports_mirrors().await? {
            self.report.add(
                Level::Error,
                "this cluster",
                "it cannot have mirrors; upgrade Klamm and run `klamm cluster finalize`",
            );
        }
        if self.metadata.topics.is_empty() {
            self.report.add(
                Level::Error,
                "source",
                "no topic matches, or the user may not describe any",
            );
        }
        if self.spec.schema_registry.is_none() {
            if self
                .source
                .cluster()
                .topics(["_schemas", "__schema_registry"].into())
                .await
                .is_ok_and(|it| !it.is_empty())
            {
                self.report.add(
                    Level::Warning,
                    "schemas",
                    "the source has a schema registry; add --schema-registry to copy it",
                );
            }
        } else if let Err(error) =
            self.local.registry("GET", "/mode", &serde_json::Value::Null).await
        {
            self.report.add(Level::Error, "schemas", error.to_string());
        } else if self
            .local
            .registry("GET", "/subjects?deleted=true", &serde_json::Value::Null)
            .await?[0]
            .is_string()
        {
            self.report.add(
                Level::Warning,
                "schemas",
                "this cluster has schemas, whose ids may collide with the source's",
            );
        }
        Ok(())
    }

    async fn topics(&mut self) -> Result<(), Failure> {
        let settings = self
            .source
            .describe_topic_configs(&self.report.topics)
            .await
            .map_err(source_failure)?;
        let mut existing = self.local.topics(None).await?;
        existing.topics.retain(|name, _| self.metadata.topics.contains_key(name));
        let ends = self
            .local
            .offsets_or_end(OffsetSpec::Latest, &partitions_of(&existing), Isolation::Uncommitted)
            .await?;
        let used: BTreeSet<_> =
            ends.iter().filter(|(_, end)| **end > 0).map(|(it, _)| &it.topic).collect();
        for (name, topic) in self.metadata.topics.clone() {
            let subject = format!("topic {name}");
            let Some(settings) = settings.get(&name) else {
                self.report.add(
                    Level::Error,
                    subject,
                    "its settings cannot be read; allow DescribeConfigs in the source",
                );
                continue;
            };
            self.settings(&subject, settings);
            let value = |key: &str| Some((key.to_owned(), settings.get(key)?.value.clone()?));
            match existing.topics.get(&name) {
                Some(_) if used.contains(&name) && !self.spec.adopt_existing => {
                    self.report.add(Level::Error, subject, "it has records on this cluster");
                }
                Some(local) if local.partitions.len() > topic.partitions.len() => {
                    self.report.add(
                        Level::Error,
                        subject,
                        "it has more partitions on this cluster",
                    );
                }
                Some(_) => self.report.add(
                    Level::Warning,
                    subject,
                    "it exists on this cluster, and would become read-only",
                ),
                None => {
                    if value("remote.storage.enable").is_some_and(|(_, it)| it == "true") {
                        self.report.add(
                            Level::Warning,
                            subject.clone(),
                            "it is tiered, but its copy would keep the whole history on disk; create it first with \
                             remote.storage.enable=true",
                        );
                    }
                    let partitions = i32::try_from(topic.partitions.len()).ok();
                    let configs = COPIED_SETTINGS.into_iter().filter_map(value).collect();
                    let topic = NewTopic { name, partitions, configs, ..NewTopic::default() };
                    if let Err(error) = self.local.create_topic(&topic, true).await {
                        self.report.add(Level::Error, subject, error.to_string());
                    }
                }
            }
        }
        Ok(())
    }

    fn settings(&mut self, subject: &str, settings: &BTreeMap<String, ConfigEntry>) {
        let overrides = settings.values().filter(|it| it.source == ConfigSource::Topic);
        let left: Vec<_> = overrides
            .map(|it| it.name.as_str())
            .filter(|it| !COPIED_SETTINGS.contains(it))
            .collect();
        if !left.is_empty() {
            self.report.add(Level::Warning, subject, format!("not copied: {}", left.join(", ")));
        }
        let value =
            |key: &str| settings.get(key).and_then(|it| it.value.as_deref()).unwrap_or_default();
        if value("cleanup.policy").contains("compact")
            && value("delete.retention.ms")
                .parse()
                .is_ok_and(|it: i64| it < SHORT_TOMBSTONE_RETENTION_MS)
        {
            let retention = value("delete.retention.ms");
            self.report.add(Level::Warning, subject, format!("the copy stops if it falls more than {retention} ms behind (delete.retention.ms)"));
        }
    }

    /// Reads the oldest batch of each topic's first partition.
    async fn records(&mut self) -> Result<(), client::Error> {
        let partitions = partitions_of(&self.metadata);
        let starts = self
            .source
            .offsets_or_end(OffsetSpec::Earliest, &partitions, Isolation::Uncommitted)
            .await?;
        let ends = self
            .source
            .offsets_or_end(OffsetSpec::Latest, &partitions, Isolation::Uncommitted)
            .await?;
        self.report.partitions = partitions.len();
        self.report.offsets = ends.values().sum::<i64>() - starts.values().sum::<i64>();
        for (TopicPartition { topic, .. }, start) in
            starts.into_iter().filter(|(it, _)| it.partition == 0)
        {
            let Some(leader) =
                self.metadata.topics[&topic].partitions.get(&0).and_then(|it| it.leader)
            else {
                continue;
            };
            let partitions = vec![FetchPartition {
                fetch_offset: start,
                partition_max_bytes: 64,
                ..Default::default()
            }];
            let topics =
                vec![FetchTopic { topic: (&topic).into(), partitions, ..Default::default() }];
            let (cluster, request) = (
                self.source.cluster(),
                FetchRequest { max_bytes: 64, topics, ..Default::default() },
            );
            let connection = cluster.broker(leader).await?;
            let version = connection.version::<FetchRequest>(12)?;
            let response = connection
                .send_with_version(&request, version, cluster.options().request_timeout)
                .await?;
            for data in response.responses.iter().flat_map(|it| &it.partitions) {
                let magic =
                    data.records.as_ref().and_then(|it| it.chunks().next()?.get(16).copied());
                if data.error_code == ErrorCode::TopicAuthorizationFailed.number() {
                    self.report.add(
                        Level::Error,
                        format!("topic {topic}"),
                        "it cannot be read; allow Read in the source",
                    );
                } else if magic.is_some_and(|it| it < 2) {
                    self.report.add(
                        Level::Error,
                        format!("topic {topic}"),
                        "it has records in format v0 or v1",
                    );
                }
            }
        }
        Ok(())
    }

    async fn groups(&mut self) {
        let listed = match self.source.list_groups().await {
            Ok(listed) => listed,
            Err(error) => return self.report.add(Level::Error, "groups", error.to_string()),
        };
        for group in listed {
            let subject = format!("group {}", group.id);
            let partitions = match group.protocol_type == "share" {
                true => self
                    .source
                    .share_offsets(&group.id)
                    .await
                    .map(|it| it.into_keys().collect::<Vec<_>>()),
                false => {
                    self.source.fetch_offsets(&group.id).await.map(|it| it.into_keys().collect())
                }
            };
            let is_selected = self.selection.has_group(&group.id);
            let topics: BTreeSet<_> = match partitions {
                Ok(partitions) => partitions.into_iter().map(|it| it.topic).collect(),
                Err(error) if is_selected => {
                    return self.report.add(Level::Error, subject, error.to_string());
                }
                Err(_) => continue,
            };
            let (mirrored, others): (Vec<_>, Vec<_>) =
                topics.into_iter().partition(|it| self.metadata.topics.contains_key(it));
            if mirrored.is_empty() {
                continue;
            }
            if !is_selected {
                self.report.add(
                    Level::Warning,
                    subject,
                    "it reads these topics, but --groups does not match it",
                );
                continue;
            }
            if !others.is_empty() {
                self.report.add(
                    Level::Warning,
                    &subject,
                    format!("it also reads {}, which is not copied", others.join(", ")),
                );
            }
            if group.protocol_type == "share" {
                self.report.add(
                    Level::Warning,
                    subject,
                    "only its start offsets are copied, so later records are delivered again",
                );
            }
            self.report.groups.push(group.id);
        }
    }

    /// Reports what a mirror never copies. The source's user may lack the rights to see it.
    async fn access(&mut self) {
        match self.source.describe_acls(&AclFilter::default()).await {
            Ok(acls) => {
                let topics: Vec<&str> = self.metadata.topics.keys().map(String::as_str).collect();
                let groups: Vec<&str> = self.report.groups.iter().map(String::as_str).collect();
                let copied = self.selection.acls(&acls, &topics, &groups);
                let count = acls.iter().filter(|it| !copied.contains(it)).count();
                if self.spec.acls && count > 0 {
                    let message = format!(
                        "{count} not copied as they are; wildcards and prefixes become one ACL per mirrored topic or \
                         group, and the ACLs of other resources are left out"
                    );
                    self.report.add(Level::Warning, "ACLs", message);
                } else if !self.spec.acls && !copied.is_empty() {
                    self.report.add(Level::Warning, "ACLs", "not copied; add --acls to copy them");
                }
            }
            Err(error) if self.spec.acls => {
                self.report.add(Level::Error, "ACLs", error.to_string());
            }
            Err(_) => {}
        }
        let local = self.local.describe_credentials(None).await.unwrap_or_default();
        match self.source.describe_credentials(None).await {
            Ok(users) => {
                let missing = users
                    .into_iter()
                    .map(|it| it.user)
                    .filter(|user| local.iter().all(|it| it.user != *user));
                for user in missing.collect::<BTreeSet<_>>() {
                    self.report.add(
                        Level::Warning,
                        format!("user {user}"),
                        "a password cannot be copied; create the user on this cluster",
                    );
                }
            }
            Err(error) => self.report.add(
                Level::Warning,
                "users",
                format!("passwords are not copied, and the users cannot be listed: {error}"),
            ),
        }
        if self.source.describe_quotas(&BTreeMap::new()).await.is_ok_and(|it| !it.is_empty()) {
            self.report.add(
                Level::Warning,
                "quotas",
                "the source has client quotas, which are not copied",
            );
        }
    }
}
