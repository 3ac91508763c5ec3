//! A small disk for one broker: a file system on a loop device, which a test can fill or freeze.
//!
//! It works only inside a sandbox (`sandbox.rs`), which cleans up the mounts of a killed run.

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::cache::run;
use crate::sandbox;

/// The tools needed, in addition to root privileges.
pub const TOOLS: &[&str] = &["mkfs.ext4", "losetup", "fallocate", "df"];
/// The default size of the image, which is a sparse file.
const BYTES: u64 = 512 << 20;
const FILLER: &str = "filler";

/// A mounted disk, unmounted when dropped.
pub struct Volume {
    mount_point: PathBuf,
}

impl Volume {
    /// Creates and mounts a disk at `mount_point`, which must not exist yet.
    ///
    /// # Errors
    /// Outside a sandbox, or if a system command fails.
    pub fn mount(mount_point: &Path) -> Result<Self> {
        Self::mount_sized(mount_point, BYTES)
    }

    /// Like [`Self::mount`], with a size in bytes.
    ///
    /// # Errors
    /// Outside a sandbox, or if a system command fails.
    pub fn mount_sized(mount_point: &Path, bytes: u64) -> Result<Self> {
        ensure!(sandbox::is_inside(), "a disk can be mounted only inside a sandbox");
        let image = mount_point.with_extension("image");
        File::create(&image)?.set_len(bytes)?;
        run(Command::new("mkfs.ext4").args(["-q", "-m", "0"]).arg(&image))?;
        fs::create_dir(mount_point)?;
        run(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(mount_point))?;
        Ok(Self { mount_point: mount_point.to_owned() })
    }

    /// Returns the directory for a broker's data.
    pub fn data_dir(&self) -> PathBuf {
        self.mount_point.join("data")
    }

    /// Blocks every write until [`Self::thaw`].
    ///
    /// # Errors
    /// If it is frozen already.
    pub fn freeze(&self) -> Result<()> {
        run(Command::new("fsfreeze").arg("--freeze").arg(&self.mount_point)).map(drop)
    }

    /// Lets writes continue, if the disk is frozen.
    pub fn thaw(&self) {
        // This fails if it is not frozen.
        let _ = run(Command::new("fsfreeze").arg("--unfreeze").arg(&self.mount_point));
    }

    /// Uses up all free space.
    ///
    /// # Errors
    /// If the disk cannot be filled.
    pub fn fill(&self) -> Result<()> {
        let filler = self.mount_point.join(FILLER);
        let available =
            run(Command::new("df").args(["--output=avail", "-B1"]).arg(&self.mount_point))?;
        let available = available.lines().last().context("df printed nothing")?.trim().to_owned();
        if available != "0" {
            // This may fail if the free space has shrunk since `df` ran.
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

    /// Frees the space that [`Self::fill`] used.
    ///
    /// # Errors
    /// If the filler file cannot be removed.
    pub fn free(&self) -> Result<()> {
        Ok(fs::remove_file(self.mount_point.join(FILLER))?)
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // If this fails, the mount disappears with the sandbox.
        let _ = Command::new("umount").arg(&self.mount_point).status();
    }
}
