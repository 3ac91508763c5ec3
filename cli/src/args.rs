//! The root parser, and the dispatch to subcommands.

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::commands::access;
use crate::failure::Failure;
use crate::logging::{self, LogFormat};
use crate::session::Connected;
use crate::{commands, up};

const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("BUILT_FROM_COMMIT"), ")");

/// Kafka-compatible event streaming.
#[derive(Debug, Parser)]
#[command(
    name = "klamm",
    version = VERSION,
    max_term_width = 100,
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = "Start with `klamm up`, then `klamm produce TOPIC` and `klamm consume TOPIC -e`."
)]
pub(crate) struct Args {
    /// Format of the logs on standard error; KLAMM_LOG sets the level.
    #[arg(long, global = true, value_name = "FORMAT", default_value = "text")]
    pub(crate) log_format: LogFormat,

    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a local cluster, optionally from YAML manifests
    Up(up::UpArgs),
    /// Run a single broker from a properties file
    Broker(commands::broker::BrokerArgs),
    /// Run the Kubernetes operator
    Operator(commands::operator::OperatorArgs),
    /// Inspect, drain, balance and upgrade brokers
    Cluster(commands::cluster::ClusterArgs),
    /// List, describe, create, alter, reassign and delete topics
    Topic(commands::topic::TopicArgs),
    /// List, describe, reset and delete consumer groups
    Group(commands::group::GroupArgs),
    /// List, describe and abort transactions
    #[command(subcommand)]
    Txn(commands::txn::TxnCommand),
    /// List, register, check, delete and import schemas
    #[command(subcommand)]
    Schema(commands::schema::SchemaCommand),
    /// Copy topics from another cluster with their offsets, and cut or fail over
    #[command(subcommand)]
    Mirror(commands::mirror::MirrorCommand),
    /// Show and set a connector's offsets, and restart its tasks
    Connector(commands::connector::LocalArgs),
    /// Inspect and maintain tiered storage
    Tier(commands::tier::TierArgs),
    /// List, create and delete users, and change their passwords
    User(Connected<access::user::UserArgs>),
    /// List, add and delete ACLs
    Acl(Connected<access::acl::AclArgs>),
    /// List, set and delete quotas
    Quota(Connected<access::quota::QuotaArgs>),
    /// Save, select, list and delete connection profiles
    #[command(subcommand)]
    Profile(access::profile::ProfileCommand),
    /// Produce records from lines, JSON or CSV
    Produce(Connected<commands::produce::ProduceArgs>),
    /// Consume records and print them
    Consume(Connected<commands::consume::ConsumeArgs>),
    /// Generate test load, and measure throughput and latency
    #[command(aliases = ["perf", "load"])]
    Bench(Connected<commands::bench::BenchArgs>),
    /// Send dead letters back to the topic that they came from
    Redrive(Connected<commands::redrive::RedriveArgs>),
    /// Show Clusters, Topics and all other declared resources with their conditions
    Get(Connected<commands::get::GetArgs>),
    /// Delete the resources in manifests, following their deletion policy
    Delete(commands::delete::DeleteArgs),
    /// Serve the web console and the HTTP API for records
    Console(Connected<commands::console::ConsoleArgs>),
    /// Show live activity of brokers, topics and groups
    Top(Connected<commands::top::TopArgs>),
    /// Diagnose a cluster and suggest fixes, or inspect a log on disk
    Doctor(commands::doctor::DoctorArgs),
    /// Estimate the monthly cost of traffic between zones
    Cost(Connected<commands::cost::CostArgs>),
    /// Repair a stopped broker's data directory
    #[command(subcommand)]
    Repair(commands::repair::RepairCommand),
    /// Convert another operator's resources to Klamm's
    #[command(subcommand)]
    Import(commands::import::ImportCommand),
    /// Create a support bundle
    Report(commands::report::ReportArgs),
    /// Print a completion script for a shell
    Completions(commands::completions::CompletionsArgs),
}

/// Parses the command line, or exits with its error.
pub(crate) fn parse() -> Args {
    let mut matches = Args::command().get_matches();
    crate::suggestions::repeat_flags(&matches, Args::command);
    Args::from_arg_matches_mut(&mut matches)
        .unwrap_or_else(|error| error.format(&mut Args::command()).exit())
}

/// Starts logging and runs the subcommand.
pub(crate) fn run(args: Args) -> Result<(), Failure> {
    let default_level = match &args.command {
        Command::Broker(_) | Command::Operator(_) => "info",
        // The live view shows events itself.
        Command::Up(_) | Command::Console(_) => "warn",
        _ => "error",
    };
    logging::start(args.log_format, default_level)?;
    match args.command {
        Command::Up(args) => up::run(&args),
        Command::Broker(args) => commands::broker::run(&args),
        Command::Operator(args) => commands::operator::run(&args),
        Command::Console(args) => args.run(commands::console::run),
        Command::Cluster(args) => commands::cluster::run(&args),
        Command::Topic(args) => commands::topic::run(&args),
        Command::Group(args) => commands::group::run(&args),
        Command::Schema(command) => commands::schema::run(&command),
        Command::Mirror(command) => commands::mirror::run(&command),
        Command::Txn(command) => commands::txn::run(&command),
        Command::Connector(args) => commands::connector::run_local(&args),
        Command::Tier(args) => commands::tier::run(&args),
        Command::User(args) => args.run(access::user::run),
        Command::Acl(args) => args.run(access::acl::run),
        Command::Quota(args) => args.run(access::quota::run),
        Command::Profile(command) => access::profile::run(&command),
        Command::Produce(args) => args.run(commands::produce::run),
        Command::Consume(args) => args.run(commands::consume::run),
        Command::Bench(args) => args.run(commands::bench::run),
        Command::Redrive(args) => args.run(commands::redrive::run),
        Command::Get(args) => args.run(commands::get::run),
        Command::Delete(args) => commands::delete::run(&args),
        Command::Top(args) => args.run(commands::top::run),
        Command::Doctor(args) => commands::doctor::run(&args),
        Command::Cost(args) => args.run(commands::cost::run),
        Command::Repair(command) => commands::repair::run(&command),
        Command::Import(command) => commands::import::run(&command),
        Command::Report(args) => commands::report::run(&args),
        Command::Completions(args) => commands::completions::run(&args, Args::command()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn build_variables_do_not_use_the_settings_prefix() {
        // `cargo run` passes a build script's environment variables to the program.
        let build = include_str!("../build.rs");
        assert!(build.contains("rustc-env=") && !build.contains("rustc-env=KLAMM_"));
    }

    #[test]
    fn the_command_line_is_consistent() {
        Args::command().debug_assert();
    }

    #[test]
    fn help_matches_the_reference_page() {
        let mut command = Args::command().term_width(100);
        command.build();
        let mut text = String::from(
            "# Command line\n\nGenerated from the built-in help. Update it with `KLAMM_UPDATE=1 \
             cargo test -p klamm`.\n\nExit codes: 0 for success, 1 for failure, 2 for invalid \
             usage. Results go to standard output, and everything else to standard error. \
             `KLAMM_LOG` sets the log level, such as `debug`, or levels per module, such as \
             `broker=debug,info`.\n",
        );
        document(&mut command, &mut text);
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/cli.md");
        if std::env::var_os("KLAMM_UPDATE").is_some() {
            #[expect(
                clippy::disallowed_methods,
                reason = "the test regenerates a checked-in file"
            )]
            std::fs::write(path, &text).expect("the repository is writable");
        }
        let actual = std::fs::read_to_string(path).unwrap_or_default();
        assert!(actual == text, "stale; hint: KLAMM_UPDATE=1 cargo test -p klamm");
    }

    fn document(command: &mut clap::Command, text: &mut String) {
        let name = command.get_bin_name().unwrap_or("klamm").to_owned();
        let help = command.clone().term_width(100).render_help().to_string();
        // The security flags are the same everywhere, so they are listed once.
        let heading = format!("{}:", crate::security::HEADING);
        let reference = format!("{heading} as for `klamm profile save`");
        let is_repeated =
            |section: &str| section.starts_with(&heading) && name != "klamm profile save";
        let sections = help.split("\n\n").map(|it| if is_repeated(it) { &reference } else { it });
        let help = sections.collect::<Vec<_>>().join("\n\n");
        let lines: Vec<&str> = help.lines().map(str::trim_end).collect();
        text.push_str(&format!("\n## {name}\n\n```text\n{}\n```\n", lines.join("\n").trim_end()));
        for sub in command
            .get_subcommands_mut()
            .filter(|sub| sub.get_name() != "help" && !sub.is_hide_set())
        {
            document(sub, text);
        }
    }

    fn usage_error(line: &str) -> String {
        let error = Args::try_parse_from(line.split(' ')).unwrap_err();
        assert_eq!(error.exit_code(), 2);
        error.to_string()
    }

    #[test]
    fn kcat_style_offset_flag_suggests_from() {
        let message = usage_error("klamm consume orders -o beginning");
        assert!(message.contains("--from beginning"), "{message}");
        assert!(!usage_error("klamm get -o yaml").contains("--from"));
    }

    #[test]
    fn bootstrap_servers_are_a_list() {
        let line = ["klamm", "get", "--brokers", "a:1, localhost,[::1]"];
        let matches = Args::command().get_matches_from(line);
        let servers = matches.subcommand().unwrap().1.get_many::<String>("bootstrap").unwrap();
        assert_eq!(servers.collect::<Vec<_>>(), ["a:1", "localhost:9092", "[::1]:9092"]);
    }

    #[test]
    fn doctor_top_and_report_arguments_parse() {
        for line in [
            "doctor",
            "doctor -b a:1 --watch 0s -o json",
            "doctor --report klamm-report.tar.gz",
            "doctor log .klamm/demo/orders-0 --problems",
            "top",
            "top groups --once --every 500ms",
            "report --to r.tar.gz --redact-names --watch 1m",
        ] {
            let args = std::iter::once("klamm").chain(line.split(' '));
            assert!(Args::try_parse_from(args).is_ok(), "{line}");
        }
        assert!(usage_error("klamm top partitions").contains("brokers, topics, groups"));
    }

    #[test]
    fn connection_flags_work_before_or_after_a_subcommand() {
        for line in ["-b a:1 acquire 2", "acquire 2 -b a:1", "acquire 2 --timeout 3s"] {
            let args = ["klamm", "cluster", "lease"].into_iter().chain(line.split(' '));
            assert!(Args::try_parse_from(args).is_ok(), "{line}");
        }
    }
}
