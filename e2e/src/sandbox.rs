//! A room of its own for a run: namespaces for network, mounts and processes. Whatever a run makes there
//! ends with it, also when it is killed: bridges, mounts, brokers.

use std::path::PathBuf;
use std::process::{Command, ExitStatus};

use anyhow::{Context, Result};

use crate::cache;

/// Set inside.
const INSIDE_ENV: &str = "KLAMM_E2E_ROOM";
/// The shell is the first process, so that the program takes signals as it does elsewhere.
const INIT_SCRIPT: &str = r#""$@"; exit $?"#;

/// Whether this is a run inside.
pub fn is_inside() -> bool {
    std::env::var_os(INSIDE_ENV).is_some()
}

/// A room that can be entered.
pub struct Sandbox {
    /// This program's file, as it was named at the start: a build may replace it meanwhile, and then the
    /// process itself knows only that its file was deleted.
    program: PathBuf,
}

impl Sandbox {
    /// Finds out whether there can be one; `None` if `what` must do without, because this is not root or
    /// `tools` are missing, and says so.
    ///
    /// # Errors
    /// With `CI=true`, instead of `None`: a check that did not run proves nothing.
    pub fn find(suite: &str, tools: &[&str]) -> Result<Option<Self>> {
        let is_skipped = if cache::run(Command::new("id").arg("-u"))?.trim() == "0" {
            cache::is_skipped(suite, &[&["setpriv", "unshare", "ip", "mount"], tools].concat())?
        } else {
            cache::skip(suite, "this is not root")?
        };
        let program = std::env::current_exe()?;
        Ok((!is_skipped).then_some(Self { program }))
    }

    /// Runs this program again inside, with the same arguments and these variables.
    ///
    /// # Errors
    /// When there can be no such room.
    pub fn enter(&self, variables: &[(&str, &str)]) -> Result<ExitStatus> {
        // `unshare` ignores what asks it to end. So it goes with whoever began it, and all inside with it.
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "unshare"]);
        command.args(["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
        command.args(["sh", "-c", INIT_SCRIPT, "sh"]).arg(&self.program);
        command
            .args(std::env::args_os().skip(1))
            .envs(variables.iter().copied())
            .env(INSIDE_ENV, "1");
        command.status().context("running unshare")
    }
}
