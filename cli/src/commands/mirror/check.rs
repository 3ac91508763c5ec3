//! `klamm mirror check`: reads both clusters, changes nothing, and reports what would not carry over.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::mirrors::MirrorSpec;
use client::admin::{AclFilter, ConfigResource, NewTopic, OffsetSpec};
use client::mirror_source::{
    DescribedSettings, MirrorSource, SettingsKind, TopicListing, explain, is_denied,
};
use client::{Admin, Isolation};
use config::Properties;
use engine::metadata::DEAD_LETTER_TOPIC;
use engine::mirror::{
    COPIED_SETTINGS, Selection, check_spec, copied_settings, is_same_value, unread_settings,
};
use error_report::{ErrorReport, ToReport};
use futures_util::{StreamExt, stream};
use serde::Serialize;
use wire::mirror::{Problem, SourceSettings};

use super::define::Definition;
use super::{SourceArgs, batches, inventory, source_failure};
use crate::failure::Failure;
use crate::output::{self, Format, Table, pluralize};
use crate::session::Session;

/// A compacted topic that keeps tombstones for less than this leaves little time for an outage.
const SHORT_TOMBSTONE_RETENTION_MS: i64 = 3_600_000;

/// How many partitions are read at once.
const CONCURRENCY: usize = 32;

#[derive(Debug, clap::Args)]
pub(crate) struct CheckArgs {
    #[command(flatten)]
    definition: Definition,
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    output: Format,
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
    fn add(&mut self, level: Level, subject: impl Into<String>, cause: impl ToReport) {
        let ErrorReport { mut message, hint, .. } = cause.to_report();
        if let Some(hint) = hint {
            message = format!("{message}; {hint}");
        }
        self.findings.push(Finding { level, subject: subject.into(), message });
    }

    fn error(&mut self, subject: &str, cause: impl ToReport) {
        self.add(Level::Error, subject, cause);
    }

    fn warning(&mut self, subject: &str, cause: impl ToReport) {
        self.add(Level::Warning, subject, cause);
    }

    fn add_problems(&mut self, subject: &str, problems: Vec<Problem>) {
        for Problem { reason, message } in problems {
            self.add(
                if reason.is_notice() { Level::Warning } else { Level::Error },
                subject,
                message,
            );
        }
    }
}

struct Check {
    spec: MirrorSpec,
    selection: Selection,
    source: MirrorSource,
    local: Admin,
    listing: TopicListing,
    report: Report,
}

pub(super) async fn run(args: &CheckArgs, session: &Session) -> Result<(), Failure> {
    let spec = args.definition.spec();
    let local = session.admin()?;
    check_spec("check", &spec).map_err(Failure::usage)?;
    let selection = Selection::new(&spec).map_err(Failure::usage)?;
    let source = MirrorSource::new(args.source.admin(&spec.bootstrap, session)?.cluster().clone());
    let topics =
        inventory::topics(&source, &selection, &BTreeSet::new()).await.map_err(source_failure)?;
    let mut report = Report {
        topics: topics.listing.metadata.topics.keys().cloned().collect(),
        ..Report::default()
    };
    report.add_problems("topics", topics.notices);
    let mut check = Check { spec, selection, source, local, listing: topics.listing, report };
    check.clusters().await?;
    check.schemas(&args.source).await?;
    check.topics().await?;
    check.records().await;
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
        let topics = pluralize(report.topics.len(), "topic");
        let groups = pluralize(report.groups.len(), "group");
        let partitions = pluralize(report.partitions, "partition");
        let offsets = report.offsets;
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

impl Check {
    async fn clusters(&mut self) -> Result<(), Failure> {
        if self.listing.metadata.cluster_id == Some(self.local.describe_cluster().await?.cluster_id)
        {
            self.report.error("source", "it has this cluster's own id");
        }
        if !self.local.is_klamm().await? {
            self.report.error("this cluster", "it is not Klamm, so it cannot have mirrors");
        }
        if self.listing.metadata.topics.is_empty() {
            self.report.error("source", "no topic matches, or the user may not describe any");
        }
        Ok(())
    }

    async fn schemas(&mut self, source: &SourceArgs) -> Result<(), Failure> {
        let Some(url) = &self.spec.schema_registry else {
            let names = ["_schemas", "__schema_registry"].map(str::to_owned).into();
            if !self
                .source
                .list_topics(&names, false)
                .await
                .map_err(source_failure)?
                .metadata
                .topics
                .is_empty()
            {
                self.report.warning(
                    "schemas",
                    "the source has a schema registry; add --schema-registry to copy it",
                );
            }
            return Ok(());
        };
        match self.local.registry("GET", "/subjects?deleted=true", &serde_json::Value::Null).await {
            Err(error) => self.report.error("schemas", error),
            Ok(subjects) if subjects[0].is_string() => {
                self.report.warning(
                    "schemas",
                    "this cluster has schemas, whose ids may collide with the source's",
                );
            }
            Ok(_) => {}
        }
        // The brokers may reach a registry that this command cannot.
        match async {
            source.registry(url)?.get("/subjects").await.map_err(|error| error.to_report())
        }
        .await
        {
            Ok(subjects) if subjects.is_array() => {}
            Ok(_) => self.report.error("schemas", "the URL is not that of a schema registry"),
            Err(cause) => self.report.warning("schemas", cause.context("not checked")),
        }
        Ok(())
    }

    async fn topics(&mut self) -> Result<(), Failure> {
        for (name, error) in &self.listing.errors {
            self.report.error(&format!("topic {name}"), explain(error));
        }
        let none = BTreeSet::new();
        let described =
            self.source.read_settings(SettingsKind::Topic, &self.report.topics, &none).await;
        let local = MirrorSource::new(self.local.cluster().clone());
        let existing = local.list_topics(&described.keys().cloned().collect(), false).await?;
        let ends = self
            .local
            .offsets_or_end(OffsetSpec::Latest, &existing.partitions(), Isolation::Uncommitted)
            .await?;
        let used: BTreeSet<_> =
            ends.iter().filter(|(_, end)| **end > 0).map(|(name, _)| &name.topic).collect();
        let names: Vec<String> = existing.metadata.topics.keys().cloned().collect();
        let local_settings = local.read_settings(SettingsKind::Topic, &names, &none).await;
        for (name, described) in described {
            let subject = format!("topic {name}");
            let partitions = self.listing.metadata.topics[&name].partitions.len();
            let configs = self.settings(&subject, &described, local_settings.get(&name));
            match (existing.metadata.topics.get(&name), configs) {
                (Some(_), _) if used.contains(&name) && !self.spec.adopt_existing => {
                    self.report.error(&subject, "it has records on this cluster");
                }
                (Some(local), _) if local.partitions.len() > partitions => {
                    self.report.error(&subject, "it has more partitions on this cluster");
                }
                (Some(_), _) => self
                    .report
                    .warning(&subject, "it exists on this cluster, and would become read-only"),
                (None, Some(configs)) => {
                    let partitions = Some(i32::try_from(partitions).unwrap_or(i32::MAX));
                    let topic = NewTopic { name, partitions, configs, ..NewTopic::default() };
                    if let Err(error) = self.local.create_topic(&topic, true).await {
                        self.report.error(&subject, error);
                    }
                }
                (None, None) => {}
            }
        }
        Ok(())
    }

    /// Returns the settings that would be copied, if they can be read.
    fn settings(
        &mut self,
        subject: &str,
        source: &DescribedSettings,
        local: Option<&DescribedSettings>,
    ) -> Option<Properties> {
        let is_chosen = |key: &str| local.is_some_and(|local| local.own_keys.contains(key));
        let SourceSettings::Read(settings) = &source.settings else {
            let problem = unread_settings(&source.settings, local.is_some(), is_chosen);
            self.report.add_problems(subject, Vec::from_iter(problem));
            return None;
        };
        let copied = copied_settings(settings);
        let is_copied = |key: &str| {
            COPIED_SETTINGS.contains(&key) || key == "message.timestamp.difference.max.ms"
        };
        let left: Vec<&str> =
            source.own_keys.iter().map(String::as_str).filter(|key| !is_copied(key)).collect();
        if !left.is_empty() {
            self.report.warning(subject, format!("not copied: {}", left.join(", ")));
        }
        if let Some(DescribedSettings { settings: SourceSettings::Read(here), .. }) = local {
            for (key, here) in here.iter().filter(|(key, _)| is_chosen(key)) {
                if let Some(there) =
                    copied.get(key).filter(|there| !is_same_value(key, here, there))
                {
                    self.report.warning(
                        subject,
                        format!("{key} is set to {here} here, and is {there} in the source"),
                    );
                }
            }
        }
        if local.is_none()
            && settings.get("remote.storage.enable").is_some_and(|value| value == "true")
        {
            self.report.warning(
                subject,
                "it is tiered, but its copy would keep the whole history on disk; create it first with remote.storage.enable=true",
            );
        }
        if copied.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
            && let Some(retention) = copied.get("delete.retention.ms")
            && retention.parse().is_ok_and(|ms: i64| ms < SHORT_TOMBSTONE_RETENTION_MS)
        {
            self.report.warning(subject, format!("the copy stops if it falls more than {retention} ms behind (delete.retention.ms)"));
        }
        Some(copied)
    }

    /// Reads the oldest batch of each partition.
    async fn records(&mut self) {
        let ranges = inventory::ranges(&self.source, &self.listing.partitions()).await;
        self.report.partitions = ranges.len();
        self.report.offsets = ranges.values().flatten().map(|range| range.end - range.start).sum();
        let reads = stream::iter(ranges).map(async |(name, range)| {
            let first = async { batches::fetch(self.source.cluster(), &name, range?, 64).await };
            let cause = match first.await {
                // The magic byte has the same position in every format.
                Ok(bytes) if bytes.get(16).is_some_and(|magic| *magic < 2) => {
                    "it has records in format v0 or v1".into()
                }
                Ok(_) => return None,
                // Retention has just removed that batch.
                Err(error) if error.code() == Some(wire::ErrorCode::OffsetOutOfRange) => {
                    return None;
                }
                Err(error) if is_denied(&error) => {
                    "it cannot be read; allow Read in the source".into()
                }
                Err(error) => explain(&error).context("it cannot be read"),
            };
            Some((name.topic, cause))
        });
        let causes: BTreeSet<_> = reads.buffered(CONCURRENCY).collect().await;
        for (topic, cause) in causes.into_iter().flatten() {
            self.report.error(&format!("topic {topic}"), cause);
        }
    }

    async fn groups(&mut self) {
        let groups = inventory::groups(&self.source, &self.selection).await;
        self.report.add_problems("groups", groups.gaps);
        for (id, offsets) in groups.offsets {
            let subject = format!("group {id}");
            let is_selected = self.selection.has_group(&id);
            let topics: BTreeSet<_> = match offsets {
                Ok(offsets) => offsets.into_keys().map(|name| name.topic).collect(),
                Err(error) => {
                    self.report.add(
                        if is_selected { Level::Error } else { Level::Warning },
                        subject,
                        explain(&error),
                    );
                    continue;
                }
            };
            let (mirrored, others): (Vec<_>, Vec<_>) = topics
                .into_iter()
                .partition(|name| self.listing.metadata.topics.contains_key(name));
            if mirrored.is_empty() {
                continue;
            }
            if !is_selected {
                self.report
                    .warning(&subject, "it reads these topics, but --groups does not match it");
                continue;
            }
            if !others.is_empty() {
                self.report.warning(
                    &subject,
                    format!("it also reads {}, which is not copied", others.join(", ")),
                );
            }
            if groups.listed[&id].is_share {
                self.report.warning(&subject, "drain it first, or the records after its oldest unfinished one are delivered again");
            }
            self.report.groups.push(id);
        }
        let configured = groups
            .listed
            .iter()
            .filter(|(id, group)| group.has_settings && self.selection.has_group(id));
        let ids: Vec<String> = configured.map(|(id, _)| id.clone()).collect();
        for (id, described) in
            self.source.read_settings(SettingsKind::Group, &ids, &BTreeSet::new()).await
        {
            self.group_settings(&id, groups.listed[&id].is_share, described.settings).await;
        }
    }

    async fn group_settings(&mut self, id: &str, is_share: bool, settings: SourceSettings) {
        let subject = format!("group {id}");
        let settings = match settings {
            SourceSettings::Read(settings) if !settings.is_empty() => settings,
            SourceSettings::Read(_) | SourceSettings::Unsupported => return,
            SourceSettings::Failed(cause) => return self.report.error(&subject, cause),
            SourceSettings::Denied => {
                let level = if is_share { Level::Error } else { Level::Warning };
                return self.report.add(
                    level,
                    subject,
                    "its settings cannot be read; allow DescribeConfigs on it in the source",
                );
            }
        };
        if let Some(topic) = settings
            .get(DEAD_LETTER_TOPIC)
            .filter(|topic| !topic.is_empty() && !self.listing.metadata.topics.contains_key(*topic))
        {
            self.report.warning(&subject, format!("its dead-letter topic {topic} is not copied; add it to --topics, or create it here"));
        }
        let mut changes = BTreeMap::new();
        for (key, value) in settings {
            match config::rows::group::find(&key) {
                Ok(_) => drop(changes.insert(key, Some(value))),
                Err(_) => self.report.warning(&subject, format!("not copied: {key}")),
            }
        }
        if let Err(error) =
            self.local.alter_configs(&ConfigResource::Group(id.to_owned()), &changes, true).await
        {
            self.report.error(&subject, error);
        }
    }

    /// Reports what a mirror never copies. The source's user may lack the rights to see it.
    async fn access(&mut self) {
        let source = self.source.admin();
        match source.describe_acls(&AclFilter::default()).await {
            Ok(acls) => {
                let topics: Vec<&str> =
                    self.listing.metadata.topics.keys().map(String::as_str).collect();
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
                self.report.add(Level::Error, "ACLs", error);
            }
            Err(_) => {}
        }
        let local = self.local.describe_credentials(None).await.unwrap_or_default();
        match source.describe_credentials(None).await {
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
                error
                    .to_report()
                    .context("passwords are not copied, and the users cannot be listed"),
            ),
        }
        if source.describe_quotas(&BTreeMap::new()).await.is_ok_and(|it| !it.is_empty()) {
            self.report.add(
                Level::Warning,
                "quotas",
                "the source has client quotas, which are not copied",
            );
        }
    }
}
