//! `kubectl klamm`: this binary, run by kubectl as the plugin `kubectl-klamm`.
//!
//! | File | Purpose |
//! | --- | --- |
//! | `runner.rs` | runs kubectl, which handles contexts, credentials and proxies |
//! | `status.rs` | shows a Cluster and its resources |
//! | `forward/` | forwards a local port to each broker, for local clients |
//! | `patch.rs` | patches the Cluster's spec to upgrade, hibernate or resume it |
//! | `restart.rs`, `fence.rs` | request a rolling restart; keep a broker stopped |
//! | `drain.rs` | moves load off a broker |
//! | `remove.rs`, `replace.rs` | remove a broker; replace its volume |
//! | `recover.rs`, `snapshots.rs` | recover a quorum that has lost its majority, or a cluster on restored volumes |
//! | `connector.rs` | reaches a Connector's workers |
//! | `target.rs` | makes commands shared with `klamm` connect to the selected Cluster |
//! | `wait.rs` | waits for an operation to finish |
//! | `diagnostics.rs` | collects facts from Kubernetes for `doctor` |
//! | `report.rs` | creates a support bundle, with Events and logs |
//!
//! The other commands, such as `produce` and `topic`, are the `klamm` commands. They run
//! behind port forwards that last as long as the command.

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::commands::{
    access, cluster, consume, doctor, group, produce, redrive, schema, tier, top, topic, txn,
};
use crate::failure::Failure;
use crate::logging::{self, LogFormat};
use crate::options::Wait;
use crate::session::Connected;
use crate::suggestions;

mod connector;
mod console;
mod diagnostics;
mod drain;
mod fence;
mod forward;
mod patch;
mod recover;
mod remove;
mod replace;
mod report;
mod restart;
mod runner;
mod snapshots;
mod status;
mod target;
mod wait;

use runner::{Kubectl, Selection};

/// The executable name under which kubectl finds the plugin.
pub(crate) const PLUGIN_NAME: &str = "kubectl-klamm";

/// Manage Klamm clusters, topics and groups on Kubernetes.
#[derive(Debug, Parser)]
#[command(
    name = "kubectl klamm",
    bin_name = "kubectl klamm",
    version,
    mut_subcommands = target::adapt,
    max_term_width = 100,
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = "To install the plugin, create a link named kubectl-klamm to the klamm binary in \
                  a directory on your PATH."
)]
pub(crate) struct Args {
    #[command(flatten)]
    selection: Selection,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show a Cluster with its brokers, topics and groups
    Status,
    /// Show live activity of brokers, topics and groups
    Top(Connected<top::TopArgs>),
    /// Diagnose a Cluster and suggest fixes
    Doctor(doctor::ExamineArgs),
    /// Estimate the monthly cost of traffic between zones
    Cost(Connected<crate::commands::cost::CostArgs>),
    /// Create a support bundle
    Report(report::KubernetesReportArgs),
    /// Forward a local port to each broker until Ctrl-C
    Forward,
    /// Produce records, one per input line
    Produce(Connected<produce::ProduceArgs>),
    /// Consume records and print them
    Consume(Connected<consume::ConsumeArgs>),
    /// Open the web console
    Console(console::ConsoleArgs),
    /// Send dead letters back to the topic that they came from
    Redrive(Connected<redrive::RedriveArgs>),
    /// List, describe, create, alter, reassign and delete topics
    Topic(topic::TopicArgs),
    /// List, describe, reset and delete consumer groups
    Group(group::GroupArgs),
    /// List, describe and abort transactions
    #[command(subcommand)]
    Txn(txn::TxnCommand),
    /// Check, inspect, verify and promote mirrors
    #[command(subcommand)]
    Mirror(crate::commands::mirror::MirrorCommand),
    /// List, register, check, delete and import schemas
    #[command(subcommand)]
    Schema(schema::SchemaCommand),
    /// Show and set a connector's offsets, and restart its tasks
    #[command(subcommand)]
    Connector(crate::commands::connector::ConnectorCommand),
    /// Inspect and maintain tiered storage
    Tier(tier::TierArgs),
    /// List, create and delete users, and change their passwords
    User(Connected<access::user::UserArgs>),
    /// List, add and delete ACLs
    Acl(Connected<access::acl::AclArgs>),
    /// List, set and delete quotas
    Quota(Connected<access::quota::QuotaArgs>),
    /// Restart brokers safely, one at a time
    Restart(restart::RestartArgs),
    /// Move leadership and replicas off a broker
    Drain(drain::DrainArgs),
    /// Replace a broker's volume with an empty one and copy its data from other replicas
    Replace(replace::ReplaceArgs),
    /// Remove the first or last broker of a pool
    Remove(remove::RemoveArgs),
    /// Stop a broker for maintenance, keeping its pod and volume
    Fence(fence::FenceArgs),
    /// Resume the fenced broker
    Unfence(Wait),
    /// Rebuild the metadata quorum after lost disks or a restore of snapshots
    Recover(recover::RecoverArgs),
    /// Upgrade the brokers to another image
    Upgrade(patch::UpgradeArgs),
    /// Stop all brokers and keep their volumes
    Hibernate,
    /// Start the brokers of a hibernated Cluster
    Resume,
    /// Inspect, drain and balance brokers, and finalize upgrades
    Cluster(cluster::ClusterArgs),
}

impl Command {
    fn needs_brokers(&self) -> bool {
        use Command::{Doctor, Fence, Hibernate, Remove, Report, Resume, Status, Unfence, Upgrade};
        match self {
            Fence(fence::FenceArgs { wait, .. }) | Unfence(wait) => wait.is_wanted,
            Doctor(_) | Hibernate | Remove(_) | Report(_) | Resume | Status | Upgrade(_) => false,
            _ => true,
        }
    }

    /// Whether the command only makes a request, which the operator carries out.
    fn needs_operator(&self) -> bool {
        use Command::{Fence, Hibernate, Recover, Remove, Restart, Resume, Unfence, Upgrade};
        matches!(
            self,
            Fence(_)
                | Hibernate
                | Recover(_)
                | Remove(_)
                | Restart(_)
                | Resume
                | Unfence(_)
                | Upgrade(_)
        )
    }
}

/// Parses the command line and runs the subcommand.
pub(crate) fn run() -> Result<(), Failure> {
    let matches = Args::command().get_matches();
    let args = Args::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let commands = Args::command().get_subcommands().map(|it| it.get_name().to_owned()).collect();
    suggestions::use_plugin(suggestions::Invocation { commands, flags: args.selection.flags() });
    if matches!(&args.command, Command::Cluster(args) if args.is_local()) {
        return Err(Failure::usage(
            "cluster kill, stop and start act on a local `klamm up`, not on Kubernetes",
        )
        .hint("use `kubectl klamm restart`, `fence` or `unfence`"));
    }
    target::reject_security_flags(&matches)?;
    logging::start(LogFormat::Text, "error")?;
    if let Command::Connector(command) = &args.command {
        return connector::run(&Kubectl::new(&args.selection)?, command);
    }
    let (kubectl, cluster) = Kubectl::select(&args.selection)?;
    if cluster["spec"]["hibernated"] == true
        && cluster["status"]["readyReplicas"].as_i64().unwrap_or(0) == 0
        && args.command.needs_brokers()
    {
        let message = format!("Cluster {} is hibernated", runner::name_of(&cluster));
        return Err(Failure::new(message).hint("start its brokers with `kubectl klamm resume`"));
    }
    if args.command.needs_operator() && cluster["spec"]["paused"] == true {
        crate::output::warning(
            "the Cluster is paused, so this takes effect only after you set `paused: false`",
        );
    }
    if matches!(args.command, Command::Doctor(_) | Command::Report(_)) {
        target::check_bootstrap(&matches, &cluster)?;
    }
    let forwarded = |command: &dyn Fn() -> Result<(), Failure>| {
        let others = target::check_bootstrap(&matches, &cluster)?;
        forward::with_brokers(&kubectl, &cluster, others, command)
    };
    match args.command {
        Command::Connector(_) => unreachable!("it needs no Cluster, and has run above"),
        Command::Status => status::show(&kubectl, &cluster),
        Command::Cost(args) => forwarded(&|| args.run(crate::commands::cost::run)),
        Command::Top(args) => forwarded(&|| args.run(top::run)),
        Command::Doctor(args) => diagnostics::run_doctor(&kubectl, &cluster, &args),
        Command::Report(args) => report::run(&kubectl, &cluster, &args),
        Command::Forward => forward::run_until_stopped(&kubectl, &cluster),
        Command::Console(args) => console::run(&kubectl, &cluster, &args),
        Command::Produce(args) => forwarded(&|| args.run(produce::run)),
        // Its programs may connect to localhost:9092, which must lead to this Cluster for as long as they run.
        Command::Consume(args) if args.args.runs_programs() => {
            let others = target::check_bootstrap(&matches, &cluster)?;
            forward::with_brokers_for_programs(&kubectl, &cluster, others, || {
                args.run(consume::run)
            })
        }
        Command::Consume(args) => forwarded(&|| args.run(consume::run)),
        Command::Redrive(args) => forwarded(&|| args.run(redrive::run)),
        Command::Restart(args) => restart::run(&kubectl, &cluster, &args),
        Command::Drain(args) => forwarded(&|| cluster::run(&args.to_cluster_args())),
        Command::Replace(args) => replace::run(&kubectl, &cluster, &args),
        Command::Remove(args) => remove::run(&kubectl, &cluster, &args),
        Command::Fence(args) => fence::fence(&kubectl, &cluster, &args),
        Command::Unfence(wait) => fence::unfence(&kubectl, &cluster, &wait),
        Command::Upgrade(args) => patch::upgrade(&kubectl, &cluster, &args),
        Command::Recover(args) => recover::run(&kubectl, &cluster, &args),
        Command::Hibernate => patch::hibernate(&kubectl, &cluster, true),
        Command::Resume => patch::hibernate(&kubectl, &cluster, false),
        Command::Cluster(args) => forwarded(&|| cluster::run(&args)),
        Command::Topic(args) => forwarded(&|| topic::run(&args)),
        Command::Group(args) => forwarded(&|| group::run(&args)),
        Command::User(args) => forwarded(&|| args.run(access::user::run)),
        Command::Acl(args) => forwarded(&|| args.run(access::acl::run)),
        Command::Quota(args) => forwarded(&|| args.run(access::quota::run)),
        Command::Schema(command) => forwarded(&|| schema::run(&command)),
        Command::Mirror(command) => forwarded(&|| crate::commands::mirror::run(&command)),
        Command::Txn(command) => forwarded(&|| txn::run(&command)),
        Command::Tier(args) => forwarded(&|| tier::run(&args)),
    }
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory as _, Parser as _};

    use super::{Args, Command};

    #[test]
    fn the_command_line_is_consistent() {
        Args::command().debug_assert();
    }

    #[test]
    fn diagnostic_commands_take_the_same_arguments_as_in_klamm() {
        for line in ["top topics", "doctor -o json", "report --operator-namespace x --to y"] {
            let words = std::iter::once("kubectl-klamm").chain(line.split(' '));
            assert!(Args::try_parse_from(words).is_ok(), "{line}");
        }
    }

    #[test]
    fn connection_security_flags_are_refused() {
        for flag in ["--profile=prod", "--command-config=a", "--sasl-user=a", "--tls"] {
            let error = super::target::reject_security_flags(&Args::command().get_matches_from([
                "kubectl-klamm",
                "acl",
                "list",
                flag,
            ]))
            .unwrap_err();
            assert!(error.to_string().contains("port forward"), "{error}");
        }
    }

    #[test]
    fn drain_is_shorthand_for_cluster_drain() {
        let parse = |line: &str| Args::try_parse_from(line.split(' ')).expect(line).command;
        let short = parse("kubectl-klamm drain 7 --leadership --wait");
        let long = parse("kubectl-klamm cluster drain 7 --leadership --wait");
        let (Command::Drain(short), Command::Cluster(long)) = (short, long) else {
            panic!("unexpected subcommands");
        };
        assert_eq!(format!("{:?}", short.to_cluster_args()), format!("{long:?}"));
    }

    #[test]
    fn no_subcommand_takes_its_brokers_from_the_environment() {
        let mut commands = vec![Args::command()];
        let mut checked = 0;
        while let Some(command) = commands.pop() {
            for arg in command.get_arguments().filter(|arg| arg.get_id() == "bootstrap") {
                assert_eq!(arg.get_env(), None, "{}", command.get_name());
                checked += 1;
            }
            commands.extend(command.get_subcommands().cloned());
        }
        assert!(checked > 20);
    }
}
