//! Disks that can hang. Each is a file system on a loop device whose image lies on a second file
//! system. Freezing the inner one blocks every write. Freezing the outer one makes a device that
//! completes no writes, while the page cache still takes them.

use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};
use tempfile::TempDir;

use crate::cluster::Machine;
use crate::volume::Volume;

/// The environment variable with the word that marks the images of one run.
const MARK_ENV: &str = "KLAMM_E2E_DISKS";
const BYTES: u64 = 4 << 30;
/// Waits for the end of its input, and then thaws the marked file systems that still exist. Mounting
/// a frozen file system again gives access to it. The outer ones come first.
const THAW_SCRIPT: &str = r#"read -r _
for layer in outer inner; do
  losetup --list --noheadings --output NAME,BACK-FILE | grep "$1-$layer" | while read -r device _; do
    unshare --mount sh -c 'mount "$0" /mnt && fsfreeze --unfreeze /mnt' "$device"
  done
done 2>/dev/null"#;

/// The disks of a cluster.
pub(super) struct Disks {
    disks: Vec<Disk>,
    _dir: TempDir,
}

/// The fields are in the order of unmounting.
struct Disk {
    inner: Volume,
    outer: Volume,
}

impl Disks {
    pub(super) fn mount(count: i32) -> Result<Self> {
        let mark = std::env::var(MARK_ENV).context("no guard thaws the disks")?;
        let dir = tempfile::Builder::new().prefix("klamm-e2e-").tempdir()?;
        let mount = |id: i32| {
            let outer = dir.path().join(format!("{mark}-outer-{id}"));
            let inner = outer.join(format!("{mark}-inner"));
            let outer = Volume::mount_sized(&outer, 2 * BYTES)?;
            Ok(Disk { inner: Volume::mount_sized(&inner, BYTES)?, outer })
        };
        Ok(Self { disks: (1..=count).map(mount).collect::<Result<_>>()?, _dir: dir })
    }

    pub(super) fn machines(&self) -> Vec<Machine> {
        let machine = |disk: &Disk| Machine { data_dir: disk.inner.data_dir(), boot_id: None };
        self.disks.iter().map(machine).collect()
    }

    pub(super) fn freeze_file_system(&self, id: i32) -> Result<()> {
        self.disks[usize::try_from(id - 1)?].inner.freeze()
    }

    pub(super) fn hang_device(&self, id: i32) -> Result<()> {
        self.disks[usize::try_from(id - 1)?].outer.freeze()
    }

    pub(super) fn thaw(&self) {
        for disk in &self.disks {
            disk.outer.thaw();
            disk.inner.thaw();
        }
    }
}

/// A process outside the sandbox that thaws the disks when this one exits, even if it is killed.
/// Otherwise, the brokers of an interrupted run could never exit.
pub struct ThawGuard {
    mark: String,
    process: Child,
}

impl ThawGuard {
    /// Starts the guard.
    ///
    /// # Errors
    /// If there is no shell.
    pub fn start() -> Result<Self> {
        let mark = format!("hanging-disk-{}", std::process::id());
        let mut command = Command::new("sh");
        // In a process group of its own, it does not get the terminal's interrupt.
        command.args(["-c", THAW_SCRIPT, "sh", &mark]).stdin(Stdio::piped()).process_group(0);
        Ok(Self { process: command.spawn()?, mark })
    }

    /// Returns the environment variable that the sandbox needs.
    pub fn variable(&self) -> (&'static str, &str) {
        (MARK_ENV, &self.mark)
    }
}

impl Drop for ThawGuard {
    fn drop(&mut self) {
        // This closes the guard's input first.
        let _ = self.process.wait();
    }
}
