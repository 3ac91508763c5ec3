//! `klamm doctor`: names what is wrong with a cluster, and what mends it; or looks into what is on disk.
//!
//! ```text
//! LookArgs (a live cluster) ───────┐
//! report::facts_of (a report) ─────┴─▶ Facts ─▶ findings/ ─▶ a person, or JSON
//! ```

use std::path::PathBuf;

use clap::Subcommand;
use diagnostics::facts::Facts;
use diagnostics::findings::{Finding, Urgency, findings};
use serde_json::json;

use crate::commands::report;
use crate::failure::Failure;
use crate::look::LookArgs;
use crate::output::{self, Format, FormatParser, counted};

mod log;

/// Say what is wrong with a cluster, and what mends it.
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

/// What is looked at, and how the findings are written.
#[derive(Debug, clap::Args)]
pub(crate) struct ExamineArgs {
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text", value_parser = FormatParser)]
    pub(crate) output: Format,
    /// Leave out the findings with these names, as shown by `-o json`
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub(crate) ignore: Vec<String>,
    #[command(flatten)]
    pub(crate) look: LookArgs,
}

/// Looks, and says what is wrong.
pub(crate) fn run(args: &DoctorArgs) -> Result<(), Failure> {
    if let Some(DoctorCommand::Log(args)) = &args.command {
        return log::run(args);
    }
    let facts = match &args.report {
        Some(path) => report::facts_of(path)?,
        None => args.examine.look.everything()?.0,
    };
    tell(&facts, args.examine.output, &args.examine.ignore)
}

/// Says what is wrong, and fails if anything is.
pub(crate) fn tell(facts: &Facts, format: Format, ignore: &[String]) -> Result<(), Failure> {
    let mut found = findings(facts);
    found.retain(|finding| !ignore.iter().any(|name| name == finding.name));
    // An open listener may be intended, and scripts rely on a healthy cluster exiting with 0.
    let (notes, found): (Vec<_>, Vec<_>) =
        found.into_iter().partition(|it| it.name == "listener-unauthenticated");
    match format {
        Format::Json => {
            output::json(&json!({ "findings": found, "notes": notes, "unknown": facts.unknown }))?;
        }
        Format::Text => {
            output::line(told(facts, &found).trim_end())?;
            for note in &notes {
                output::note(format_args!("{}; {}", note.problem, note.remedy));
            }
            facts.unknown.iter().for_each(|it| output::note(format_args!("could not check {it}")));
        }
    }
    if found.is_empty() {
        let is_known = !facts.brokers.is_empty();
        return if is_known {
            Ok(())
        } else {
            Err(Failure::new("the state of the cluster could not be determined"))
        };
    }
    let urgent = found.iter().filter(|finding| finding.urgency == Urgency::Now).count();
    let found = counted(found.len(), "finding");
    Err(Failure::new(format!("{found}, {urgent} urgent")))
}

/// What is wrong, for people; also kept in a report.
pub(crate) fn in_words(facts: &Facts) -> String {
    told(facts, &findings(facts))
}

fn told(facts: &Facts, found: &[Finding]) -> String {
    if found.is_empty() {
        return match facts.unknown.len() {
            _ if facts.brokers.is_empty() => "no broker could be reached\n".to_owned(),
            0 => "no problems found\n".to_owned(),
            count => format!(
                "incomplete: {} could not be run; the others passed\n",
                counted(count, "check")
            ),
        };
    }
    let line =
        |it: &Finding| format!("{:<8}  {}\n          {}\n", it.urgency, it.problem, it.remedy);
    found.iter().map(line).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_of_which_nothing_is_known_is_not_called_healthy() {
        assert!(tell(&Facts::default(), Format::Text, &[]).is_err());
        assert_eq!(in_words(&Facts::default()), "no broker could be reached\n");
    }

    #[test]
    fn only_a_complete_check_reports_no_problems() {
        let mut facts = Facts { brokers: [(1, Default::default())].into(), ..Facts::default() };
        assert_eq!(in_words(&facts), "no problems found\n");
        facts.lack("consumer groups", &"timed out");
        assert!(in_words(&facts).starts_with("incomplete: 1 check "));
    }

    #[test]
    fn an_open_listener_does_not_change_the_exit_code() {
        let mut facts = Facts::default();
        facts.brokers.entry(1).or_default().unauthenticated_listeners.extend(["CLIENT".to_owned()]);
        assert!(in_words(&facts).contains("without authentication"));
        assert!(tell(&facts, Format::Text, &[]).is_ok());
    }
}
