//! `klamm report`: creates a support bundle, a single file with diagnostics and without secrets.
//!
//! The collected [`Facts`] are rendered by `summary.rs` and by `doctor`. `kubectl/report.rs` adds
//! resources, Events and logs. `bundle.rs` passes everything through `redaction.rs` and writes
//! `klamm-report-TIME.tar.gz`.

use std::path::PathBuf;

use crate::collect::CollectArgs;
use crate::commands::doctor;
use crate::failure::Failure;
use crate::{output, session};

mod bundle;
mod redaction;
mod summary;

use bundle::BundleSummary;
pub(crate) use bundle::{Bundle, read_facts};
use diagnostics::facts::Facts;
use redaction::{Redaction, numbered_aliases};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The bundle contains metadata (topics, partitions, leaders, groups, voters), \
                  settings, metrics and the findings of `klamm doctor`, listed in its README.txt. \
                  It contains no records, and values that look like secrets are redacted. \
                  `kubectl klamm report` adds resources, Events and logs."
)]
pub(crate) struct ReportArgs {
    /// Output file [default: klamm-report-TIME.tar.gz]
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    /// Replace topic and group names with numbers, in alphabetical order
    #[arg(long)]
    redact_names: bool,
    #[command(flatten)]
    pub(crate) collect: CollectArgs,
}

/// Creates a bundle for a cluster that is known only by its bootstrap servers.
pub(crate) fn run(args: &ReportArgs) -> Result<(), Failure> {
    let (facts, pages) = args.collect.collect_all()?;
    let mut bundle = args.new_bundle(&facts);
    for (id, page) in pages {
        bundle.add_text(&format!("metrics/broker-{id}.txt"), &page)?;
    }
    bundle.record_missing("logs", &"collect them from the standard error of `klamm broker`");
    args.finish_bundle(bundle, &facts)
}

impl ReportArgs {
    /// Returns an empty bundle, set up to redact the topic and group names in `facts` if requested.
    pub(crate) fn new_bundle(&self, facts: &Facts) -> Bundle {
        let names_of = |kind: &'static str| {
            facts.resources.iter().filter(move |it| it.kind == kind).map(|it| it.name.as_str())
        };
        let topics = facts.topics.iter().filter(|(_, topic)| !topic.is_internal);
        let topics = topics.map(|(name, _)| name.as_str());
        let mut topics: Vec<&str> =
            topics.chain(names_of("Topic")).chain(names_of("Schema")).collect();
        let mut groups: Vec<&str> =
            facts.groups.keys().map(String::as_str).chain(names_of("ConsumerGroup")).collect();
        // A stray directory is named after a topic that may no longer exist.
        topics.extend(facts.brokers.values().flat_map(|it| &it.stray_logs).map(String::as_str));
        for names in [&mut topics, &mut groups] {
            names.sort_unstable();
            names.dedup();
        }
        let names = match self.redact_names {
            true => numbered_aliases(topics.into_iter(), groups.into_iter()),
            false => numbered_aliases(std::iter::empty(), std::iter::empty()),
        };
        let now_ms = session::world().clock.wall_ms();
        let path = self.path(now_ms);
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let name = name.trim_end_matches(".gz").trim_end_matches(".tar").trim_end_matches(".tgz");
        Bundle::new(name.to_owned(), Redaction::new(names), now_ms)
    }

    /// Adds the facts, writes the bundle, and prints its contents and path.
    pub(crate) fn finish_bundle(&self, mut bundle: Bundle, facts: &Facts) -> Result<(), Failure> {
        bundle.add_text("metadata.txt", &summary::metadata(facts))?;
        bundle.add_text("doctor.txt", &doctor::findings_text(facts))?;
        bundle.add_facts(facts)?;
        let path = self.path(bundle.now_ms());
        let BundleSummary { contents, bytes } = bundle.write(&*session::world().disk, &path)?;
        for (name, size) in &contents {
            output::note(format_args!("  {name}  {}", format_size(*size)));
        }
        output::note(format_args!(
            "{} files, {}; review the bundle before sharing it",
            contents.len(),
            format_size(bytes)
        ));
        output::line(path.display())
    }

    fn path(&self, now_ms: i64) -> PathBuf {
        // The time is formatted without colons, which some file systems reject, and without
        // fractional seconds.
        let time = output::time(now_ms / 1000 * 1000).replace(':', "-");
        self.to.clone().unwrap_or_else(|| PathBuf::from(format!("klamm-report-{time}.tar.gz")))
    }
}

fn format_size(bytes: usize) -> String {
    output::bytes(i64::try_from(bytes).unwrap_or(i64::MAX))
}
