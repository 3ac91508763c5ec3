//! A machine's file system: the in-memory one, or a real one on a loop device whose image is in the in-memory one.
//! A real one supports `O_DIRECT`, and after a power loss has to recover from any subset of its unflushed blocks.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::MutexGuard;

use anyhow::Result;

use super::disk::{Disk, Unsynced};
use super::mount::MountedDisk;
use crate::cache::run;

/// Only the blocks that were ever written take memory.
const IMAGE_BYTES: u64 = 2 << 30;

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
}

/// A mounted file system, unmounted when dropped.
pub(super) struct MachineVolume {
    disk: MountedDisk,
    /// The disk as it was before its first use.
    empty: Disk,
    image: Option<PathBuf>,
    mount_point: PathBuf,
}

impl MachineVolume {
    /// Mounts an empty one at `mount_point`, which must not exist yet.
    pub(super) fn create(kind: FileSystem, mount_point: &Path) -> Result<Self> {
        fs::create_dir(mount_point)?;
        let mount_point = mount_point.to_owned();
        let Some(mkfs) = kind.mkfs() else {
            let disk = MountedDisk::mount(&mount_point)?;
            return Ok(Self { disk, empty: Disk::new(), image: None, mount_point });
        };
        let device_dir = mount_point.with_extension("device");
        fs::create_dir(&device_dir)?;
        let disk = MountedDisk::mount(&device_dir)?;
        let image = device_dir.join("image");
        File::create(&image)?.set_len(IMAGE_BYTES)?;
        let options: &[&str] = match kind {
            FileSystem::Xfs => &["-b", "size=4096"],
            _ => &["-b", "4096", "-E", "assume_storage_prezeroed=1"],
        };
        run(Command::new(mkfs).arg("-q").args(options).arg(&image))?;
        File::open(&image)?.sync_all()?;
        File::open(&device_dir)?.sync_all()?;
        let empty = disk.halt().clone();
        let volume = Self { disk, empty, image: Some(image), mount_point };
        volume.mount_image()?;
        Ok(volume)
    }

    /// Returns the disk, which completes no request until the guard is dropped.
    pub(super) fn halt(&self) -> MutexGuard<'_, Disk> {
        self.disk.halt()
    }

    /// Simulates a power loss. No process may have a file open.
    pub(super) fn lose_power(&self, unsynced: &mut Unsynced) -> Result<()> {
        let remains = self.halt().after_power_loss(unsynced);
        self.remount(remains)
    }

    /// Replaces the disk with an empty one. No process may have a file open.
    pub(super) fn erase(&self) -> Result<()> {
        self.remount(self.empty.clone())
    }

    /// Continues from `content`, without what the unmount writes. No process may have a file open.
    pub(super) fn remount(&self, content: Disk) -> Result<()> {
        self.unmount_image()?;
        self.halt().replace(content);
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
