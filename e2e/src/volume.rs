//! A small disk for one broker: a file system of its own in a file (loop device), which can be filled.
//!
//! Only inside of a room (`room.rs`), which unmounts what a killed run left.

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::cache::run;
use crate::sandbox;

/// What it needs beside root.
pub const TOOLS: &[&str] = &["mkfs.ext4", "losetup", "fallocate", "df"];
/// Only what is written takes room on the disk below.
const BYTES: u64 = 512 << 20;
const FILLER: &str = "filler";

/// The disk, unmounted when dropped.
pub struct Volume {
    mount_point: PathBuf,
}

impl Volume {
    /// Makes one at `at`, which must not be there yet.
    ///
    /// # Errors
    /// Outside of a room, or when the system refuses.
    pub fn mount(mount_point: &Path) -> Result<Self> {
        ensure!(sandbox::is_inside(), "a disk is mounted inside of a room only");
        let image = mount_point.with_extension("image");
        File::create(&image)?.set_len(BYTES)?;
        run(Command::new("mkfs.ext4").args(["-q", "-m", "0"]).arg(&image))?;
        fs::create_dir(mount_point)?;
        run(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(mount_point))?;
        Ok(Self { mount_point: mount_point.to_owned() })
    }

    /// A folder on it for a broker's data.
    pub fn data_dir(&self) -> PathBuf {
        self.mount_point.join("data")
    }

    /// Takes all the room that is left.
    ///
    /// # Errors
    /// When that cannot be done.
    pub fn fill(&self) -> Result<()> {
        let filler = self.mount_point.join(FILLER);
        let available =
            run(Command::new("df").args(["--output=avail", "-B1"]).arg(&self.mount_point))?;
        let available = available.lines().last().context("df says nothing")?.trim().to_owned();
        if available != "0" {
            // What is left meanwhile may be less than it was.
            let _ = run(Command::new("fallocate").args(["-l", &available]).arg(&filler));
        }
        let mut file = OpenOptions::new().create(true).append(true).open(&filler)?;
        for _ in 0..BYTES / 4096 {
            if let Err(error) = file.write_all(&[0; 4096]) {
                ensure!(error.kind() == std::io::ErrorKind::StorageFull, error);
                return Ok(());
            }
        }
        bail!("{} does not fill up", self.mount_point.display())
    }

    /// Gives the room back.
    ///
    /// # Errors
    /// When that cannot be done.
    pub fn free(&self) -> Result<()> {
        Ok(fs::remove_file(self.mount_point.join(FILLER))?)
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // Otherwise it goes with the room.
        let _ = Command::new("umount").arg(&self.mount_point).status();
    }
}
