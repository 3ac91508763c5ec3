//! `kubectl klamm drain`: shorthand for `kubectl klamm cluster drain`.

use clap::{Args as _, Command, FromArgMatches as _};

use crate::commands::cluster::ClusterArgs;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The drain continues after this command exits; cancel it with `kubectl klamm \
                  cluster undrain`. Scaling down drains brokers automatically."
)]
pub(super) struct DrainArgs {
    /// Broker id
    broker: u32,
    /// Move only leadership, until the broker restarts; its replicas stay in sync
    #[arg(long)]
    leadership: bool,
    /// Wait for the drain to finish
    #[arg(long)]
    wait: bool,
}

impl DrainArgs {
    /// Returns the equivalent arguments of `cluster drain`.
    pub(super) fn to_cluster_args(&self) -> ClusterArgs {
        let flags = [(self.leadership, "--leadership"), (self.wait, "--wait")];
        let flags =
            flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag.to_owned());
        let line = ["cluster".to_owned(), "drain".to_owned(), self.broker.to_string()];
        let command = super::target::adapt(ClusterArgs::augment_args(Command::new("cluster")));
        let matches = command.get_matches_from(line.into_iter().chain(flags));
        ClusterArgs::from_arg_matches(&matches).expect("the generated arguments are valid")
    }
}
