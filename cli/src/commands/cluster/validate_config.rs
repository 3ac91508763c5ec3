//! `klamm cluster validate-config`: has the cluster validate topic or broker settings.

use std::path::PathBuf;

use clap::ValueEnum;
use client::admin::ConfigProblem;
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{self, Format, Table};
use crate::session::Session;
use crate::user_file;

/// Validate settings against the cluster without applying them.
#[derive(Debug, clap::Args)]
#[command(after_help = "Exits with 1 if any setting is invalid.")]
pub(super) struct ValidateConfigArgs {
    /// Kind of settings to validate
    #[arg(value_name = "OF")]
    of: ConfigKind,
    /// A setting, for example retention.ms=3600000; may be repeated
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = crate::options::setting)]
    config: Vec<(String, String)>,
    /// Properties file with settings; --config overrides it
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,
    #[command(flatten)]
    output: Format,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ConfigKind {
    /// Topic settings
    Topic,
    /// Broker settings
    Broker,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    key: String,
    problem: String,
    hint: Option<String>,
}

impl From<ConfigProblem> for Row {
    fn from(problem: ConfigProblem) -> Self {
        Self { key: problem.key, problem: problem.message, hint: problem.hint }
    }
}

pub(super) async fn run(args: &ValidateConfigArgs, session: &Session) -> Result<(), Failure> {
    let settings = settings(args)?;
    let find = match args.of {
        ConfigKind::Topic => config::rows::topic::find,
        ConfigKind::Broker => config::rows::broker::find,
    };
    config::ignored::warnings(settings.iter().filter_map(|(key, _)| find(key).ok()))
        .iter()
        .for_each(output::warning);

    let is_topic = args.of == ConfigKind::Topic;
    let problems = session.admin()?.validate_config(is_topic, &settings).await?;
    let problems: Vec<Row> = problems.into_iter().map(Row::from).collect();
    match args.output {
        Format::Json => output::json(&problems)?,
        Format::Text if problems.is_empty() => output::line("the settings are valid")?,
        Format::Text => {
            let mut table = Table::new(&["KEY", "PROBLEM", "HINT"]);
            for Row { key, problem, hint } in &problems {
                table.row([key.clone(), problem.clone(), hint.clone().unwrap_or_default()]);
            }
            table.print()?;
        }
    }
    match problems.len() {
        0 => Ok(()),
        count => Err(Failure::new(format!("{count} of {} settings are invalid", settings.len()))),
    }
}

fn settings(args: &ValidateConfigArgs) -> Result<Vec<(String, String)>, Failure> {
    let mut settings = config::Properties::new();
    if let Some(path) = &args.file {
        let text = user_file::properties(path).map_err(Failure::new)?;
        settings = config::properties::parse(&text)
            .map_err(|error| Failure::new(error).context(path.display()))?;
    }
    settings.extend(args.config.iter().cloned());
    if settings.is_empty() {
        return Err(
            Failure::usage("no settings to validate").hint("use --config KEY=VALUE or --file")
        );
    }
    Ok(settings.into_iter().collect())
}
