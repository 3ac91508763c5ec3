//! `kubectl klamm drain`: in short what `kubectl klamm cluster drain` does.

use clap::{Args as _, Command, FromArgMatches as _};

use crate::commands::cluster::ClusterArgs;

/// Have a broker give away what it leads and holds.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "It goes on when this command has ended; `kubectl klamm cluster undrain` ends it. Who declares fewer brokers \
                  need not drain them."
)]
pub(super) struct DrainArgs {
    /// The broker's id
    broker: u32,
    /// Only what it leads, until it is restarted; it stays in sync
    #[arg(long)]
    leadership: bool,
    /// Wait until nothing is left
    #[arg(long)]
    wait: bool,
}

impl DrainArgs {
    /// The same as arguments of `cluster`.
    pub(super) fn in_full(&self) -> ClusterArgs {
        let flags = [(self.leadership, "--leadership"), (self.wait, "--wait")];
        let flags =
            flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag.to_owned());
        let line = ["cluster".to_owned(), "drain".to_owned(), self.broker.to_string()];
        let command = super::target::adapt(ClusterArgs::augment_args(Command::new("cluster")));
        let matches = command.get_matches_from(line.into_iter().chain(flags));
        ClusterArgs::from_arg_matches(&matches).expect("they are read as they were written")
    }
}
