//! `klamm cluster`: commands for inspecting and operating brokers.

use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;

use crate::failure::Failure;
use crate::session::{self, Connected, Session};
use crate::up::control::{self, Action};
use crate::{output, status_file};

mod balance;
mod change;
mod config;
mod features;
mod lease;
mod log_level;
mod recover;
mod show;
mod validate_config;

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
#[command(
    after_help = "To restart a broker, run `klamm cluster restart-check ID` and send it SIGTERM. \
                  It acquires the disruption lease, transfers leadership, and releases the lease \
                  once it is back in sync.\nTo add a broker, start it and run `klamm cluster \
                  balance --apply`.\nTo remove a broker, run `klamm cluster drain ID --wait`, \
                  stop it, and run `klamm cluster unregister ID`."
)]
pub(crate) struct ClusterArgs {
    #[command(subcommand)]
    command: ClusterCommand,
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    /// Show a summary of the cluster's health
    #[command(alias = "info")]
    Status(Connected<show::StatusArgs>),
    /// List brokers with their state and partition counts
    Brokers(Connected<show::BrokersArgs>),
    /// Check whether brokers can be restarted safely now
    RestartCheck(Connected<show::RestartCheckArgs>),
    /// Show, acquire, renew or release the disruption lease
    Lease(Connected<lease::LeaseArgs>),
    /// Move leadership and replicas off a broker
    Drain(Connected<change::DrainArgs>),
    /// Cancel a drain and restore the broker's preferred leadership
    Undrain(Connected<change::BrokerArgs>),
    /// Stop placing new replicas on a broker
    Cordon(Connected<change::BrokerArgs>),
    /// Allow new replicas on a broker again
    Uncordon(Connected<change::BrokerArgs>),
    /// Show or apply a plan that evens out load across brokers
    Balance(Connected<balance::BalanceArgs>),
    /// Remove a stopped, empty broker from the cluster
    Unregister(Connected<change::UnregisterArgs>),
    /// Show finalized and supported feature levels
    Features(Connected<features::FeaturesArgs>),
    /// Finalize a feature level to complete an upgrade
    Finalize(Connected<features::FinalizeArgs>),
    /// Show or change broker settings
    Config(Connected<config::ConfigArgs>),
    /// Show or change the log levels of running brokers
    LogLevel(Connected<log_level::LogLevelArgs>),
    /// Validate settings without applying them
    ValidateConfig(Connected<validate_config::ValidateConfigArgs>),
    /// Rebuild the metadata quorum from one stopped broker after most voters have lost their disks
    Recover(recover::RecoverArgs),
    /// Kill a broker of `klamm up` to simulate a crash
    Kill(LocalArgs),
    /// Stop a broker of `klamm up` gracefully
    Stop(LocalArgs),
    /// Start a broker of `klamm up` that was killed or stopped
    Start(LocalArgs),
}

/// A broker of the `klamm up` on this machine.
#[derive(Debug, clap::Args)]
struct LocalArgs {
    /// Broker id
    broker: i32,
    /// Data directory of `klamm up` [default: the one in .klamm that is in use]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

impl ClusterArgs {
    /// Whether the subcommand acts on the `klamm up` of this machine instead of the bootstrap servers.
    pub(crate) fn is_local(&self) -> bool {
        matches!(
            self.command,
            ClusterCommand::Kill(_) | ClusterCommand::Stop(_) | ClusterCommand::Start(_)
        )
    }
}

pub(crate) fn run(args: &ClusterArgs) -> Result<(), Failure> {
    match &args.command {
        ClusterCommand::Status(args) => args.run(show::status),
        ClusterCommand::Brokers(args) => args.run(show::brokers),
        ClusterCommand::RestartCheck(args) => args.run(show::restart_check),
        ClusterCommand::Lease(args) => args.run(lease::run),
        ClusterCommand::Drain(args) => args.run(change::drain),
        ClusterCommand::Undrain(args) => args.run(change::undrain),
        ClusterCommand::Cordon(args) => args.run(change::cordon),
        ClusterCommand::Uncordon(args) => args.run(change::uncordon),
        ClusterCommand::Balance(args) => args.run(balance::run),
        ClusterCommand::Unregister(args) => args.run(change::unregister),
        ClusterCommand::Features(args) => args.run(features::features),
        ClusterCommand::Finalize(args) => args.run(features::finalize),
        ClusterCommand::Config(args) => args.run(config::run),
        ClusterCommand::LogLevel(args) => args.run(log_level::run),
        ClusterCommand::ValidateConfig(args) => args.run(validate_config::run),
        ClusterCommand::Recover(args) => recover::run(args),
        ClusterCommand::Kill(args) => control_local_broker(args, Action::Kill, "killed"),
        ClusterCommand::Stop(args) => control_local_broker(args, Action::Stop, "stopped"),
        ClusterCommand::Start(args) => control_local_broker(args, Action::Start, "started"),
    }
}

/// A client for private requests. A client listener closes the connection on those, which looks like a restarting broker
/// and would be retried until the timeout. A broker that keeps answering public requests in between is not restarting.
async fn internal_admin(session: &Session) -> Result<client::Admin, Failure> {
    let options = client::ClusterOptions {
        retry_for: Duration::ZERO,
        request_timeout: PROBE_TIMEOUT,
        ..session.options()?
    };
    let probe = client::Admin::new(session::client(options));
    let rejection = async || {
        probe.topics(Some(&[])).await.ok()?;
        let error = probe.describe_brokers().await.err()?;
        matches!(error, client::Error::Disconnected { is_private: true, .. }).then_some(error)
    };
    if rejection().await.is_some()
        && let Some(error) = rejection().await
    {
        return Err(error.into());
    }
    session.admin()
}

fn control_local_broker(args: &LocalArgs, action: Action, verb: &str) -> Result<(), Failure> {
    let dir = match &args.data_dir {
        Some(dir) => dir.clone(),
        None => status_file::single_running_dir(&*session::world().disk)?,
    };
    session::run(async {
        control::send(&dir, action, args.broker).await?;
        output::line(format_args!("{verb} broker {}", args.broker))
    })
}
