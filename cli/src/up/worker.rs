//! One Kafka Connect worker, as a child process of `klamm up`.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::Duration;

use error_report::{ErrorReport, hinted};
use world::World;

const STOP_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct Worker {
    child: Child,
}

/// Returns the Kafka installation that `KAFKA_HOME` names, or whose scripts are on the `PATH`.
pub(super) fn find_kafka(world: &World) -> Result<PathBuf, ErrorReport> {
    let has_connect = |home: &PathBuf| {
        let jars = world.disk.read_dir(&home.join("libs")).unwrap_or_default();
        jars.iter().any(|it| it.name.starts_with("connect-runtime"))
    };
    let hint = "install Java 17 or later and Apache Kafka 3.9 or later, and start `klamm up` with KAFKA_HOME set to Kafka's directory";
    if on_path(world, "java").is_none() {
        return Err(hinted("java is not on the PATH", hint));
    }
    if let Some(home) =
        std::env::var_os("KAFKA_HOME").filter(|it| !it.is_empty()).map(PathBuf::from)
    {
        return match has_connect(&home) {
            true => Ok(home),
            false => Err(hinted(
                format!("KAFKA_HOME: {} has no connect-runtime jar", home.join("libs").display()),
                hint,
            )),
        };
    }
    let script = ["connect-distributed.sh", "connect-distributed"]
        .into_iter()
        .find_map(|it| on_path(world, it));
    let prefix = script.and_then(|it| Some(it.canonicalize().ok()?.parent()?.parent()?.to_owned()));
    // Homebrew keeps the distribution in `libexec`.
    let mut homes = prefix.into_iter().flat_map(|it| [it.join("libexec"), it]);
    homes.find(has_connect).ok_or_else(|| hinted("Kafka Connect is not installed", hint))
}

fn on_path(world: &World, program: &str) -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH")?)
        .map(|it| it.join(program))
        .find(|it| world.disk.exists(it))
}

impl Worker {
    /// Starts `java` with these arguments. Its output replaces the file `log`.
    pub(super) fn start(arguments: &[String], log: &Path) -> io::Result<Self> {
        let log = std::fs::File::create(log)?;
        let child = crate::child::ending_with_this_process("java")
            .arg("-Xmx1g")
            .args(arguments)
            .stdout(log.try_clone()?)
            .stderr(log)
            // Ctrl-C reaches only `klamm up`, which stops the worker before the brokers.
            .process_group(0)
            .spawn()?;
        Ok(Self { child })
    }

    pub(super) fn has_exited(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    /// Returns the signal that ended the worker, if one did.
    pub(super) fn fatal_signal(&mut self) -> Option<i32> {
        std::os::unix::process::ExitStatusExt::signal(&self.child.try_wait().ok()??)
    }

    /// Lets the worker commit its offsets, and kills it if that takes too long.
    pub(super) async fn stop(mut self, world: &World) {
        drop(self.child.stdin.take());
        let deadline = world.clock.tick() + STOP_TIMEOUT;
        while !self.has_exited() {
            if world.clock.tick() >= deadline && self.child.kill().is_err() {
                return;
            }
            world.clock.sleep(POLL_INTERVAL).await;
        }
    }
}

/// Checks that an installation can require a login on the REST port.
pub(super) fn check_login_extension(world: &World, home: &Path) -> Result<(), ErrorReport> {
    let libs = home.join("libs");
    let jars =
        world.disk.read_dir(&libs).map_err(|error| format!("{}: {error}", libs.display()))?;
    if jars.iter().any(|jar| jar.name.starts_with("connect-basic-auth-extension")) {
        return Ok(());
    }
    Err(hinted(
        format!("{} lacks Kafka's connect-basic-auth-extension jar", libs.display()),
        "add it, or set spec.restAuthentication to None",
    ))
}
