//! A machine's file system: the in-memory one, or a real one on a loop device whose image is in the in-memory one.
//! A real one supports `O_DIRECT`, and after a power loss has to recover from any subset of its unflushed blocks.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::disk::Unsynced;
use super::mount::MountedDisk;
use crate::cache::run;

/// The kind of file system that the brokers use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum FileSystem {
    /// One that can lose whatever POSIX allows.
    Model,
    /// Linux's ext4.
    Ext4,
    /// Linux's XFS.
    Xfs,
}

impl FileSystem {
    /// Returns the program that creates it, if it is a real one.
    pub fn mkfs(self) -> Option<&'static str> {
        match self {
            Self::Model => None,
            Self::Ext4 => Some("mkfs.ext4"),
            Self::Xfs => Some("mkfs.xfs"),
        }
    }

    /// The images are in memory, and XFS needs 300 MB.
    fn image_bytes(self) -> u64 {
        if self == Self::Xfs { 320 << 20 } else { 160 << 20 }
    }
}

/// A mounted file system, unmounted when dropped.
pub(super) struct MachineVolume {
    disk: MountedDisk,
    image: Option<PathBuf>,
    mount_point: PathBuf,
}

impl MachineVolume {
    /// Mounts an empty one at `mount_point`, which must not exist yet.
    pub(super) fn create(kind: FileSystem, mount_point: &Path) -> Result<Self> {
        fs::create_dir(mount_point)?;
        let mount_point = mount_point.to_owned();
        let Some(mkfs) = kind.mkfs() else {
            return Ok(Self { disk: MountedDisk::mount(&mount_point)?, image: None, mount_point });
        };
        let device_dir = mount_point.with_extension("device");
        fs::create_dir(&device_dir)?;
        let disk = MountedDisk::mount(&device_dir)?;
        let image = device_dir.join("image");
        File::create(&image)?.set_len(kind.image_bytes())?;
        let block_size = if kind == FileSystem::Xfs { "size=4096" } else { "4096" };
        run(Command::new(mkfs).args(["-q", "-b", block_size]).arg(&image))?;
        File::open(&image)?.sync_all()?;
        File::open(&device_dir)?.sync_all()?;
        let volume = Self { disk, image: Some(image), mount_point };
        volume.mount_image()?;
        Ok(volume)
    }

    /// Simulates a power loss. No process may have a file open.
    pub(super) fn lose_power(&self, unsynced: &mut Unsynced) -> Result<()> {
        self.disk.lose_power(unsynced, || self.unmount_image())?;
        self.mount_image()
    }

    fn mount_image(&self) -> Result<()> {
        if let Some(image) = &self.image {
            run(Command::new("mount").args(["-o", "loop"]).arg(image).arg(&self.mount_point))?;
        }
        Ok(())
    }

    fn unmount_image(&self) -> Result<()> {
        if self.image.is_some() {
            run(Command::new("umount").arg(&self.mount_point))?;
        }
        Ok(())
    }
}

impl Drop for MachineVolume {
    fn drop(&mut self) {
        // If this fails, the mount disappears with the sandbox.
        let _ = self.unmount_image();
    }
}
