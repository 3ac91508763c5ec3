//! The file system interface: files by path, positional reads and writes, and explicit syncs.
//!
//! Calls are synchronous and vectored: a shard makes one call for everything that a partition
//! received in an event loop iteration, without boxing a future. Calls that may block for long (sync, uncached
//! read, open, unlink) belong inside [`crate::tasks::blocking`].
//!
//! This module defines the crash model. File content is durable after [`File::sync_data`]. A
//! created, renamed or removed *directory entry* is durable after [`Disk::sync_dir`] on its
//! directory. The simulated disk may lose or tear anything that was not synced.

use std::any::Any;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The alignment of [`File::write_direct`].
pub const BLOCK_BYTES: usize = 4096;

/// The mode in which a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Read only; the file must exist.
    Read,
    /// Read and write; the file must exist.
    Write,
    /// Read and write; the file is created if it does not exist.
    Create,
    /// Read and write; the file is created and must not exist.
    CreateNew,
}

/// A directory entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    /// The name within the directory.
    pub name: String,
    /// Whether the entry is a directory.
    pub is_dir: bool,
    /// The file's length in bytes; 0 for a directory.
    pub len: u64,
}

/// The size and free space of a volume, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// The size of the volume, excluding the blocks that the file system reserves.
    pub total: u64,
    /// The number of bytes that can still be written.
    pub available: u64,
}

/// A file system.
pub trait Disk: Send + Sync {
    /// Opens the file at `path`.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory and its contents. Succeeds if it does not exist.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Renames a file or directory, atomically replacing a file at `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Atomically swaps the names of two files. Fails with `ErrorKind::Unsupported` on macOS, NFS and
    /// most FUSE mounts.
    fn exchange(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Creates a hard link to an open file at `path`, which must not exist. Some file systems,
    /// including the simulated one, do not support this.
    fn link(&self, file: &dyn File, path: &Path) -> io::Result<()> {
        let _ = (file, path);
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Creates a directory and its parents. Succeeds if it exists.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Returns the entries of a directory, sorted by name.
    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>>;
    /// Whether a file or directory exists at `path`.
    fn exists(&self, path: &Path) -> bool;
    /// Makes the entries of a directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Makes all file contents and directory entries on the volume that holds `path` durable. Fails
    /// with `ErrorKind::Unsupported` if the platform or the file system has no such call.
    fn sync_volume(&self, path: &Path) -> io::Result<()>;
    /// Returns the size and free space of the volume that holds `path`.
    fn space(&self, path: &Path) -> io::Result<Space>;
    /// Takes an exclusive lock on the file at `path`, until the guard is dropped or the process
    /// exits. Fails with `ErrorKind::WouldBlock` if the lock is already held.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn LockGuard>>;
    /// Whether the [lock](Self::lock) on the file at `path` is held. Asking writes nothing, and never
    /// makes another process fail to take the lock.
    fn is_locked(&self, path: &Path) -> bool;
    /// Returns an ID for the time within which unsynced writes to the directory `path` stay
    /// readable. It is the same after a process crash. It differs after a power loss, after the
    /// volume was mounted again, and for a copy of the directory.
    ///
    /// Returns `None` if it is unknown, and for a network volume, which can lose writes while this
    /// machine stays up.
    fn boot_id(&self, path: &Path) -> Option<String>;

    /// Returns an ID that a copy of the file or directory does not have, unless the whole volume was
    /// copied. Some file systems change it at each mount.
    fn file_id(&self, _path: &Path) -> Option<u64> {
        None
    }

    /// Whether [`File::write_direct`] bypasses the page cache on the volume that holds `path`.
    fn supports_direct_writes(&self, _path: &Path) -> bool {
        false
    }

    /// Returns how many bytes cost the device as much as one request, if that is known.
    fn bytes_per_request(&self) -> Option<usize> {
        None
    }

    /// Returns how many bytes the calling thread has made the kernel read from a device, including
    /// readahead. It is always 0 where that is unknown.
    fn device_bytes_read(&self) -> u64 {
        0
    }

    /// Frees the space of large deleted files at this pace from now on.
    fn pace_deletions(&self, _pace: Arc<dyn Pace>) {}

    /// Reads a whole small file.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let file = self.open(path, OpenMode::Read)?;
        let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    }

    /// Durably creates a directory and its parents, by syncing the parent of each new directory.
    fn create_dir_all_synced(&self, path: &Path) -> io::Result<()> {
        let current_dir = Path::new(".");
        let parent_of = |path: &Path| match path.parent() {
            Some(parent) if parent.as_os_str().is_empty() => Some(current_dir.to_owned()),
            parent => parent.map(Path::to_owned),
        };
        let missing = path.ancestors().take_while(|path| !self.exists(path));
        let missing: Vec<&Path> = missing.filter(|path| !path.as_os_str().is_empty()).collect();
        self.create_dir_all(path)?;
        if missing.is_empty()
            && let Some(parent_of) = parent_of(path)
        {
            // A killed process may have created the directory without syncing its parent. If an
            // administrator created it, this process may lack permission to open the parent.
            return match self.sync_dir(&parent_of) {
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
                other => other,
            };
        }
        missing
            .into_iter()
            .filter_map(parent_of)
            .try_for_each(|parent_of| self.sync_dir(&parent_of))
    }

    /// Replaces a small file so that a crash leaves either the old or the new content. Writes and
    /// syncs a temporary file, renames it, and syncs the directory.
    fn write_atomic(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let temp_path = temp_path_for(path);
        let file = self.open(&temp_path, OpenMode::Create)?;
        let result = file
            .set_len(0)
            .and_then(|()| file.write_all_at(&[IoSlice::new(bytes)], 0))
            .and_then(|()| file.sync_data());
        if let Err(error) = result {
            // Free the space, because the disk may be full.
            let _ = self.remove_file(&temp_path);
            return Err(error);
        }
        self.rename(&temp_path, path)?;
        self.sync_dir(path.parent().unwrap_or(Path::new("/")))
    }

    /// Like [`Disk::write_atomic`], but also works on a full disk. The previous version is kept as
    /// the temporary file, and the next call reuses its blocks.
    fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let temp_path = temp_path_for(path);
        let (file, len) = (self.open(&temp_path, OpenMode::Create)?, bytes.len() as u64);
        file.write_all_at(&[IoSlice::new(bytes)], 0)?;
        if file.len()? > len {
            file.set_len(len)?;
        }
        // Reserve space for a longer next version. This fails on a full disk, where the existing
        // blocks may still suffice.
        let reserved_len = (len + SPARE_BYTES).next_multiple_of(SPARE_BYTES);
        let _ = file.preallocate(reserved_len);
        file.sync_data()?;
        if self.exists(path) {
            match self.exchange(&temp_path, path) {
                Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                    self.rename(&temp_path, path)?;
                    // Take back the blocks that the rename freed. These file systems do not
                    // preallocate, so that needs a write.
                    let zeros = vec![0; bytes.len()];
                    let spare = self.open(&temp_path, OpenMode::Create);
                    let _ = spare.and_then(|spare| spare.write_all_at(&[IoSlice::new(&zeros)], 0));
                }
                result => result?,
            }
        } else {
            self.rename(&temp_path, path)?;
            let spare = self.open(&temp_path, OpenMode::Create);
            let _ = spare.and_then(|spare| spare.preallocate(reserved_len));
        }
        self.sync_dir(path.parent().unwrap_or(Path::new("/")))
    }
}

/// Slows down blocking work that would delay more important requests.
pub trait Pace: Send + Sync {
    /// Blocks until `bytes` more may be processed.
    fn wait(&self, bytes: u64);
    /// Returns the current limit in bytes per second, if there is one.
    fn limit(&self) -> Option<u64>;
}

/// The headroom by which a file can grow in [`Disk::replace`] on a full disk.
const SPARE_BYTES: u64 = 16 << 10;

/// The process or system has reached its limit of open files. `io::ErrorKind` has no stable variant
/// for this.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct TooManyFiles(pub String);

/// Whether the error means that a volume or quota is full, or that too many files are open. These
/// conditions are transient, so the operation can be retried.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
        || has_too_many_files(error)
}

/// Whether the error is or wraps [`TooManyFiles`]. Callers wrap sync errors to mark them as fatal,
/// but a sync whose file could not be opened never started.
fn has_too_many_files(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| {
        inner.is::<TooManyFiles>()
            || inner.downcast_ref::<io::Error>().is_some_and(has_too_many_files)
    })
}

fn temp_path_for(path: &Path) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".tmp");
    path.with_file_name(name)
}

/// Holds a lock from [`Disk::lock`] until it is dropped.
pub trait LockGuard: Send + Sync {}

/// An open file. It can be shared, but its owner must ensure that writes do not race.
pub trait File: Any + Send + Sync {
    /// Writes all of `buffers` consecutively at `offset`, in as few system calls as possible. After
    /// an error, a prefix may have been written.
    fn write_all_at(&self, buffers: &[IoSlice<'_>], offset: u64) -> io::Result<()>;
    /// Like [`File::write_all_at`], but bypasses the page cache where that is possible, and then
    /// waits for the disk. The data still needs [`File::sync_data`]. The address and length of
    /// `blocks`, and `offset`, must be multiples of [`BLOCK_BYTES`].
    fn write_direct(&self, blocks: &[u8], offset: u64) -> io::Result<()> {
        self.write_all_at(&[IoSlice::new(blocks)], offset)
    }
    /// Reads up to `buffer.len()` bytes at `offset`. Returns 0 at the end of the file.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Like [`File::read_at`], but reads only from the page cache (`RWF_NOWAIT`). Fails with
    /// `ErrorKind::WouldBlock` if the read needs the disk.
    fn read_at_nowait(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Returns the length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Returns the modification time in milliseconds since the Unix epoch.
    fn modified_ms(&self) -> io::Result<i64>;
    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Allocates blocks for the first `len` bytes without changing the length. This is a hint.
    fn preallocate(&self, len: u64) -> io::Result<()>;
    /// Makes the content and the length durable. An error is fatal: the caller must treat the whole
    /// log directory as failed, and never retry.
    fn sync_data(&self) -> io::Result<()>;
    /// Starts writing a range to the disk, so that the next sync has less to do. This is a hint. It
    /// makes nothing durable, and leaves errors for that sync to report.
    fn start_writeback(&self, _offset: u64, _len: u64) {}
    /// Fails as [`Self::sync_data`] would if a write to the disk has failed, but writes nothing.
    /// [`Disk::sync_volume`] misses such an error once another process has been told of it.
    fn check_writeback(&self) -> io::Result<()> {
        Ok(())
    }
    /// Advises the kernel to drop a range from the page cache (`POSIX_FADV_DONTNEED`).
    fn drop_cached(&self, offset: u64, len: u64);
    /// Whether the whole range is in the page cache; `false` if that is unknown.
    fn is_resident(&self, offset: u64, len: u64) -> bool;
    /// Returns the file descriptor for `sendfile`, if there is one.
    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    /// Reads exactly `buffer.len()` bytes, or fails with `UnexpectedEof`.
    fn read_exact_at(&self, mut buffer: &mut [u8], mut offset: u64) -> io::Result<()> {
        while !buffer.is_empty() {
            match self.read_at(buffer, offset)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                read => {
                    buffer = &mut buffer[read..];
                    offset += read as u64;
                }
            }
        }
        Ok(())
    }
}
