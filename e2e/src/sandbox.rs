//! A sandbox of network, mount and PID namespaces for one run. Its bridges, mounts and brokers
//! disappear when the run ends, even if it is killed.

use std::path::PathBuf;
use std::process::{Command, ExitStatus};

use anyhow::{Context, Result};

use crate::cache;

/// The environment variable that is set inside the sandbox.
const INSIDE_ENV: &str = "KLAMM_E2E_ROOM";
/// The shell is PID 1, so that the program handles signals as it does outside.
const INIT_SCRIPT: &str = r#""$@"; exit $?"#;

/// Whether this process runs inside a sandbox.
pub fn is_inside() -> bool {
    std::env::var_os(INSIDE_ENV).is_some()
}

/// A sandbox that can be entered.
pub struct Sandbox {
    /// The path of this executable, resolved at startup. If a build replaces the file later, the
    /// process only sees that its executable was deleted.
    program: PathBuf,
}

impl Sandbox {
    /// Checks that a sandbox can be created. Without root privileges or one of `tools`, reports
    /// `suite` as skipped and returns `None`.
    ///
    /// # Errors
    /// With `CI=true`, where a skipped suite is a failure.
    pub fn find(suite: &str, tools: &[&str]) -> Result<Option<Self>> {
        let is_skipped = if cache::run(Command::new("id").arg("-u"))?.trim() == "0" {
            cache::is_skipped(suite, &[&["setpriv", "unshare", "ip", "mount"], tools].concat())?
        } else {
            cache::skip(suite, "root privileges are required")?
        };
        let program = std::env::current_exe()?;
        Ok((!is_skipped).then_some(Self { program }))
    }

    /// Runs this program again inside the sandbox, with the same arguments and these environment
    /// variables.
    ///
    /// # Errors
    /// If the sandbox cannot be created.
    pub fn enter(&self, variables: &[(&str, &str)]) -> Result<ExitStatus> {
        // `unshare` ignores termination signals. The parent-death signal kills it, and everything
        // inside, when this process exits.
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
