//! `klamm completions`: generates a shell completion script.

use std::io::{self, Write};

use clap_complete::Shell;

use crate::failure::Failure;

#[derive(Debug, clap::Args)]
pub(crate) struct CompletionsArgs {
    /// Target shell; in bash, run: source <(klamm completions bash)
    shell: Shell,
}

/// Prints the script.
pub(crate) fn run(args: &CompletionsArgs, mut command: clap::Command) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command, "klamm", &mut script);
    Ok(io::stdout().lock().write_all(&script)?)
}
