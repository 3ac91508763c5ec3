//! `klamm mirror verify`: compares the topics and records of both clusters as a client, and prints the
//! brokers' verdict on the rest.

mod findings;
mod records;

use std::collections::{BTreeMap, BTreeSet};

use client::admin::mirrors::{DescribedMirror, MirrorSpec, MirrorState};
use client::mirror_source::MirrorSource;
use engine::mirror::Selection;
use serde::Serialize;

use super::{SourceArgs, Target, definition_of, describe, inventory, source_failure, state_of};
use crate::failure::Failure;
use crate::output::{self, Format, Table, pluralize, printable};
use crate::session::Session;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Every offset that both clusters have is compared, with its record or transaction marker, and in a \
                        compacted topic the last value of each key. While the mirror runs, the brokers compare settings, groups, \
                        ACLs and schemas, and this command prints what they report. Anything that cannot be read counts as a difference."
)]
pub(crate) struct VerifyArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// Only this topic and its settings; can be repeated
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,
    /// What not to compare, separated by commas. With `retention`, this cluster may have deleted old records
    #[arg(long, value_name = "KINDS", value_delimiter = ',')]
    skip: Vec<Kind>,
    #[command(flatten)]
    output: Format,
    #[command(flatten)]
    target: Target,
}

/// What is compared besides records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Kind {
    Settings,
    Groups,
    Acls,
    Schemas,
    Retention,
}

/// The result for one topic. One without a name has the differences of everything else.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Outcome {
    topic: String,
    /// Records that are the same on both sides, including aborted ones.
    records: i64,
    commits: i64,
    aborts: i64,
    /// Records that compaction has removed from one side.
    compacted: i64,
    /// Offsets of the source before this cluster's start or beyond the copy's end.
    only_in_source: i64,
    /// The first difference of each partition, and those of the topic itself.
    differences: Vec<String>,
}

impl Outcome {
    fn add(&mut self, other: Self) {
        self.records += other.records;
        self.commits += other.commits;
        self.aborts += other.aborts;
        self.compacted += other.compacted;
        self.only_in_source += other.only_in_source;
        self.differences.extend(other.differences);
    }
}

/// A mirror and its two clusters.
struct Verification<'a> {
    args: &'a VerifyArgs,
    local: MirrorSource,
    source: MirrorSource,
    spec: MirrorSpec,
    state: MirrorState,
    selection: Selection,
}

impl Verification<'_> {
    fn compares(&self, kind: Kind) -> bool {
        let is_copied = match kind {
            Kind::Retention => return !self.args.skip.contains(&kind),
            Kind::Settings => true,
            _ if !self.args.topic.is_empty() => false,
            Kind::Groups => !self.spec.groups.is_empty(),
            Kind::Acls => self.spec.acls,
            Kind::Schemas => self.spec.schema_registry.is_some(),
        };
        is_copied && !self.state.is_promoted() && !self.args.skip.contains(&kind)
    }

    /// Returns the mirror's status and the source's topics, both limited to the chosen topics.
    async fn read_topics(&self) -> Result<(DescribedMirror, inventory::Topics), Failure> {
        let mut mirror = describe(&self.local.admin(), &self.args.target.name, true).await?;
        let mirrored: BTreeSet<String> =
            mirror.topics.iter().map(|topic| topic.name.to_string()).collect();
        let mut topics = inventory::topics(&self.source, &self.selection, &mirrored)
            .await
            .map_err(source_failure)?;
        let found = topics.listing.metadata.cluster_id.as_deref().unwrap_or("");
        if mirror.source_cluster_id.as_deref().is_some_and(|expected| expected != found) {
            return Err(Failure::new(format!(
                "cluster {found} is not the one that mirror {} has copied from",
                mirror.name
            )));
        }
        let chosen = &self.args.topic;
        if let Some(unknown) = chosen.iter().find(|name| {
            !mirrored.contains(*name) && !topics.listing.names().contains(&name.as_str())
        }) {
            return Err(Failure::new(format!("the mirror has no topic {unknown}")));
        }
        let is_chosen = |name: &str| chosen.is_empty() || chosen.iter().any(|other| other == name);
        mirror.topics.retain(|topic| is_chosen(&topic.name));
        topics.listing.retain(is_chosen);
        // A topic that has moved may have been deleted here since.
        topics
            .listing
            .retain(|name| mirrored.contains(name) || !mirror.moved_topics.contains(&name.into()));
        Ok((mirror, topics))
    }
}

pub(super) async fn run(args: &VerifyArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    let mirror = describe(&admin, &args.target.name, false).await?;
    let spec = definition_of(&mirror)?;
    let verification = Verification {
        args,
        local: MirrorSource::new(admin.cluster().clone()),
        source: MirrorSource::new(args.source.admin(&spec.bootstrap, session)?.cluster().clone()),
        selection: Selection::new(&spec).map_err(Failure::new)?,
        state: state_of(&mirror)?,
        spec,
    };
    let findings = Box::pin(verification.settled_findings()).await?;
    let mut outcomes: BTreeMap<String, Outcome> = Box::pin(verification.compare_records()).await?;
    let has_other_differences = !findings.differences.is_empty();
    for difference in findings.differences {
        outcomes
            .entry(difference.topic.unwrap_or_default())
            .or_default()
            .differences
            .push(difference.text);
    }
    findings.warnings.iter().for_each(|warning| output::warning(printable(warning)));
    if verification.state.is_promoted() {
        output::note("only topics and records are compared after a promotion");
    }
    let mut outcomes: Vec<_> =
        outcomes.into_iter().map(|(topic, outcome)| Outcome { topic, ..outcome }).collect();
    outcomes.sort_by_key(|outcome| outcome.topic.is_empty());
    print(&outcomes, args.output).map_err(|failure| {
        if has_other_differences && args.skip.is_empty() {
            failure
                .hint("to compare only topics and records, add --skip settings,groups,acls,schemas")
        } else {
            failure
        }
    })
}

fn print(outcomes: &[Outcome], format: Format) -> Result<(), Failure> {
    let differences: Vec<_> = outcomes.iter().flat_map(|it| &it.differences).collect();
    if format == Format::Json {
        output::json(&outcomes)?;
    } else {
        let mut table = Table::new(&[
            "TOPIC",
            "RECORDS",
            "COMMITS",
            "ABORTS",
            "COMPACTED",
            "ONLY IN SOURCE",
            "RESULT",
        ]);
        for it in outcomes.iter().filter(|it| !it.topic.is_empty()) {
            let numbers = [it.records, it.commits, it.aborts, it.compacted, it.only_in_source]
                .map(|it| it.to_string());
            let result = match (it.differences.is_empty(), it.only_in_source) {
                (false, _) => "DIFFERENT",
                (true, 0) => "same",
                (true, _) => "same where both have records",
            };
            table.row([it.topic.clone()].into_iter().chain(numbers).chain([result.to_owned()]));
        }
        table.print()?;
        differences.iter().try_for_each(|it| output::line(printable(it)))?;
    }
    match differences.len() {
        0 if outcomes.is_empty() => Err(Failure::new("the mirror has no topics")),
        0 => Ok(()),
        count => Err(Failure::new(format!("the clusters differ in {}", pluralize(count, "place")))),
    }
}
