//! `klamm doctor`: diagnoses a cluster and suggests fixes, or inspects a partition directory.
//!
//! [`Facts`] are collected from a live cluster or read from a support bundle. The checks in
//! `findings/` turn them into findings, which are printed as text or JSON.

use std::path::PathBuf;

use clap::Subcommand;
use diagnostics::facts::Facts;
use diagnostics::findings::{Finding, Urgency, findings};
use serde_json::json;

use crate::collect::CollectArgs;
use crate::commands::report;
use crate::failure::Failure;
use crate::output::{self, Format, pluralize};

mod log;

/// Diagnose a cluster and suggest fixes.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Findings are sorted by urgency. Exits with 1 if there are any or no broker can \
                  be reached, and otherwise with 0. Checks that could not be run are listed. \
                  Stalled groups and disk growth are detected only during --watch. Corrupt \
                  records are reported once a broker has read them; `klamm doctor log` scans a \
                  whole partition."
)]
pub(crate) struct DoctorArgs {
    #[command(subcommand)]
    command: Option<DoctorCommand>,
    /// Diagnose a support bundle from `klamm report` instead of a live cluster
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    #[command(flatten)]
    examine: ExamineArgs,
}

#[derive(Debug, Subcommand)]
enum DoctorCommand {
    /// Verify and print the batches and producers in a Klamm or Kafka partition directory
    Log(log::LogArgs),
}

/// The cluster to diagnose, and the output options.
#[derive(Debug, clap::Args)]
pub(crate) struct ExamineArgs {
    #[command(flatten)]
    pub(crate) output: Format,
    /// Leave out the findings with these names, as shown by `-o json`
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub(crate) ignore: Vec<String>,
    #[command(flatten)]
    pub(crate) collect: CollectArgs,
}

/// Collects the facts and prints the findings.
pub(crate) fn run(args: &DoctorArgs) -> Result<(), Failure> {
    if let Some(DoctorCommand::Log(args)) = &args.command {
        return log::run(args);
    }
    let facts = match &args.report {
        Some(path) => report::read_facts(path)?,
        None => args.examine.collect.collect_all()?.0,
    };
    print_findings(&facts, args.examine.output, &args.examine.ignore)
}

/// Prints the findings. Fails if there are any, or if no broker could be reached.
pub(crate) fn print_findings(
    facts: &Facts,
    format: Format,
    ignore: &[String],
) -> Result<(), Failure> {
    let mut problems = findings(facts);
    problems.retain(|finding| !ignore.iter().any(|name| name == finding.name));
    for finding in &mut problems {
        finding.remedy = crate::suggestions::adapt(&finding.remedy);
    }
    // Scripts rely on a healthy cluster exiting with 0.
    let (notes, problems): (Vec<_>, Vec<_>) = problems.into_iter().partition(Finding::is_note);
    match format {
        Format::Json => {
            output::json(
                &json!({ "findings": problems, "notes": notes, "unknown": facts.unknown }),
            )?;
        }
        Format::Text => {
            output::line(format_findings(facts, &problems).trim_end())?;
            for note in &notes {
                output::note(format_args!("{}; {}", note.problem, note.remedy));
            }
            for id in facts.brokers.keys().filter(|id| facts.is_restarting(**id)) {
                output::note(format_args!(
                    "broker {id} holds the disruption lease; its downtime and lagging replicas \
                     are not reported until the lease ends"
                ));
            }
            facts.unknown.iter().for_each(|it| output::note(format_args!("could not check {it}")));
        }
    }
    if problems.is_empty() {
        let has_brokers = !facts.brokers.is_empty();
        return if has_brokers {
            Ok(())
        } else {
            Err(Failure::new("the state of the cluster could not be determined"))
        };
    }
    let urgent = problems.iter().filter(|finding| finding.urgency == Urgency::Now).count();
    let problems = pluralize(problems.len(), "finding");
    Err(Failure::new(format!("{problems}, {urgent} urgent")))
}

/// Returns the findings as text, as stored in a support bundle.
pub(crate) fn findings_text(facts: &Facts) -> String {
    format_findings(facts, &findings(facts))
}

fn format_findings(facts: &Facts, problems: &[Finding]) -> String {
    if problems.is_empty() {
        return match facts.unknown.len() {
            _ if facts.brokers.is_empty() => "no broker could be reached\n".to_owned(),
            0 => "no problems found\n".to_owned(),
            count => format!(
                "incomplete: {} could not be run; the others passed\n",
                pluralize(count, "check")
            ),
        };
    }
    let line =
        |it: &Finding| format!("{:<8}  {}\n          {}\n", it.urgency, it.problem, it.remedy);
    problems.iter().map(line).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreachable_cluster_is_not_reported_as_healthy() {
        assert!(print_findings(&Facts::default(), Format::Text, &[]).is_err());
        assert_eq!(findings_text(&Facts::default()), "no broker could be reached\n");
    }

    #[test]
    fn only_a_complete_check_reports_no_problems() {
        let mut facts = Facts { brokers: [(1, Default::default())].into(), ..Facts::default() };
        assert_eq!(findings_text(&facts), "no problems found\n");
        facts.record_unknown("consumer groups", &"timed out");
        assert!(findings_text(&facts).starts_with("incomplete: 1 check "));
    }

    #[test]
    fn an_open_listener_does_not_change_the_exit_code() {
        let mut facts = Facts::default();
        facts.brokers.entry(1).or_default().unauthenticated_listeners.extend(["CLIENT".to_owned()]);
        assert!(findings_text(&facts).contains("without authentication"));
        assert!(print_findings(&facts, Format::Text, &[]).is_ok());
    }
}
