//! The real file system, accessed with positional I/O. Errors keep the kernel's error kind, and
//! name the path where it is known.

use std::fs::{self, OpenOptions};
use std::io::{self, IoSlice, Read, Write};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use super::reclaimer::{DEFERRED_BYTES_MIN, DeferredClose, Reclaimer};
use crate::disk::{DirEntry, Disk, File, LockGuard, OpenMode, Pace, Space, TooManyFiles};

use super::platform;

/// The maximum number of buffers per `pwritev` call.
const IOV_MAX: usize = 1024;
/// How often, and how far apart, a lock is tried while other processes ask whether it is held.
const LOCK_ATTEMPTS: u32 = 1000;
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// The machine's file system.
pub struct RealDisk {
    boot_id_path: PathBuf,
    reclaimer: Arc<Reclaimer>,
}

impl RealDisk {
    /// Creates a disk that reads the kernel's boot ID from `boot_id_path`.
    pub fn new(boot_id_path: PathBuf) -> Self {
        Self { boot_id_path, reclaimer: Arc::default() }
    }

    /// Opens a large file that is about to be deleted, so that the reclaimer frees its space.
    #[expect(clippy::disallowed_methods, reason = "this is the real Disk implementation")]
    fn hold_if_large(&self, path: &Path) -> Option<DeferredClose> {
        fs::symlink_metadata(path)
            .ok()
            .filter(|it| it.is_file() && it.len() >= DEFERRED_BYTES_MIN)?;
        Some(DeferredClose::new(fs::File::open(path).ok()?, &self.reclaimer))
    }
}

/// Returns a function that adds `path` to an error and keeps its kind.
fn with_path(path: &Path) -> impl FnOnce(io::Error) -> io::Error {
    move |error| {
        let message = format!("{}: {error}", path.display());
        match Errno::from_io_error(&error) {
            Some(Errno::MFILE | Errno::NFILE) => {
                io::Error::new(error.kind(), TooManyFiles(message))
            }
            _ => io::Error::new(error.kind(), message),
        }
    }
}

impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut options = OpenOptions::new();
        options.read(true);
        match mode {
            OpenMode::Read => {}
            OpenMode::Write => {
                options.write(true);
            }
            OpenMode::Create => {
                options.write(true).create(true).truncate(false);
            }
            OpenMode::CreateNew => {
                options.write(true).create_new(true);
            }
        }
        let file =
            DeferredClose::new(options.open(path).map_err(with_path(path))?, &self.reclaimer);
        Ok(Arc::new(RealFile { direct: OnceLock::new(), file }))
    }

    /// Reads to the end: pipes and the files in `/proc` and cgroups report a length of 0.
    #[expect(clippy::disallowed_methods, reason = "this is the real Disk implementation")]
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        fs::read(path).map_err(with_path(path))
    }

    #[expect(clippy::disallowed_methods, reason = "this is the real Disk implementation")]
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let _held = self.hold_if_large(path);
        fs::remove_file(path).map_err(with_path(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        if fs::symlink_metadata(path).is_ok_and(|it| it.is_dir()) {
            // The removal of the directory reports any error.
            let entries = self.read_dir(path).unwrap_or_default();
            for entry in entries.iter().filter(|entry| entry.len >= DEFERRED_BYTES_MIN) {
                let _ = self.remove_file(&path.join(&entry.name));
            }
        }
        match fs::remove_dir_all(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other.map_err(with_path(path)),
        }
    }

    #[expect(clippy::disallowed_methods, reason = "this is the real Disk implementation")]
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let _replaced = self.hold_if_large(to);
        fs::rename(from, to).map_err(with_path(from))
    }

    fn exchange(&self, from: &Path, to: &Path) -> io::Result<()> {
        platform::exchange(from, to).map_err(with_path(from))
    }

    fn link(&self, file: &dyn File, path: &Path) -> io::Result<()> {
        let descriptor = file.descriptor().ok_or(io::ErrorKind::Unsupported)?;
        platform::link(descriptor.as_raw_fd(), path).map_err(with_path(path))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path).map_err(with_path(path))
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(path).map_err(with_path(path))? {
            let entry = entry.map_err(with_path(path))?;
            let metadata = match entry.metadata() {
                Ok(metadata) => metadata,
                // The entry was removed during the listing.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Err(with_path(&entry.path())(error)),
            };
            let is_dir = metadata.is_dir();
            entries.push(DirEntry {
                name: entry.file_name().to_string_lossy().into_owned(),
                is_dir,
                len: if is_dir { 0 } else { metadata.len() },
            });
        }
        entries.sort();
        Ok(entries)
    }

    fn exists(&self, path: &Path) -> bool {
        path.exists()
    }

    #[expect(clippy::disallowed_methods, reason = "this is the real Disk implementation")]
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        fs::File::open(path).and_then(|dir| dir.sync_all()).map_err(with_path(path))
    }

    #[expect(clippy::disallowed_methods, reason = "this is the real Disk implementation")]
    fn sync_volume(&self, path: &Path) -> io::Result<()> {
        fs::File::open(path).and_then(|dir| platform::sync_volume(&dir)).map_err(with_path(path))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let volume = rustix::fs::statvfs(path).map_err(|errno| with_path(path)(errno.into()))?;
        let reserved = volume.f_bfree.saturating_sub(volume.f_bavail);
        Ok(Space {
            total: volume.f_blocks.saturating_sub(reserved).saturating_mul(volume.f_frsize),
            available: volume.f_bavail.saturating_mul(volume.f_frsize),
        })
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn LockGuard>> {
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
            .map_err(with_path(path))?;
        if let Err(errno) = lock_exclusively(&file) {
            let error = io::Error::from(errno);
            if error.kind() != io::ErrorKind::WouldBlock {
                return Err(with_path(path)(error));
            }
            let mut owner = String::new();
            let owner = match (&mut file).take(20).read_to_string(&mut owner) {
                Ok(_) if !owner.trim().is_empty() => format!("process {}", owner.trim()),
                Ok(_) | Err(_) => "another process".to_owned(),
            };
            let message = format!("{}: locked by {owner}", path.display());
            return Err(io::Error::new(io::ErrorKind::WouldBlock, message));
        }
        // The process ID only improves the error of the next process that tries to lock. The lock
        // works without it, for example on a full disk.
        let _ = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
        Ok(Box::new(RealLock { _file: file }))
    }

    #[expect(clippy::disallowed_methods, reason = "this is the real Disk implementation")]
    fn is_locked(&self, path: &Path) -> bool {
        fs::File::open(path).is_ok_and(|file| {
            flock(&file, FlockOperation::NonBlockingLockShared) == Err(Errno::WOULDBLOCK)
        })
    }

    fn supports_direct_writes(&self, path: &Path) -> bool {
        platform::supports_direct_writes(path)
    }

    fn device_bytes_read(&self) -> u64 {
        platform::device_bytes_read()
    }

    fn pace_deletions(&self, pace: Arc<dyn Pace>) {
        self.reclaimer.set_pace(pace);
    }

    fn boot_id(&self, path: &Path) -> Option<String> {
        if !platform::keeps_writes_until_reboot(path) {
            return None;
        }
        let text = fs::read_to_string(&self.boot_id_path).ok()?;
        let text = text.trim();
        let mount = platform::mount_id(path).unwrap_or(0);
        let directory = self.file_id(path)?;
        (!text.is_empty()).then(|| format!("{text}-{mount:x}-{directory:x}"))
    }

    fn file_id(&self, path: &Path) -> Option<u64> {
        let metadata = fs::metadata(path).ok()?;
        // A file system may reuse the inode of a directory that was just deleted.
        let created = metadata.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        let created_ns = created.map_or(0, |since_epoch| since_epoch.subsec_nanos());
        Some(metadata.ino() ^ (u64::from(created_ns) << 32))
    }
}

/// Takes the exclusive lock of `file`, unless it has an owner. The only way to ask whether it has one
/// is to take a shared lock for a moment, so this waits for shared locks to end.
fn lock_exclusively(file: &fs::File) -> Result<(), Errno> {
    for _ in 0..LOCK_ATTEMPTS {
        match flock(file, FlockOperation::NonBlockingLockExclusive) {
            Err(Errno::WOULDBLOCK) => {}
            result => return result,
        }
        // A shared lock fails only if another process holds the exclusive one.
        flock(file, FlockOperation::NonBlockingLockShared)?;
        flock(file, FlockOperation::Unlock)?;
        std::thread::sleep(LOCK_RETRY_INTERVAL);
    }
    Err(Errno::WOULDBLOCK)
}

/// A held file lock. Closing the file releases it, including when the process dies.
struct RealLock {
    _file: fs::File,
}

impl LockGuard for RealLock {}

struct RealFile {
    /// A second descriptor that bypasses the page cache, opened on first use. It is dropped first,
    /// so that `file` can be the last one.
    direct: OnceLock<Option<fs::File>>,
    file: DeferredClose,
}

impl File for RealFile {
    fn write_all_at(&self, buffers: &[IoSlice<'_>], mut offset: u64) -> io::Result<()> {
        // The first buffer that is not completely written, and how many of its bytes are.
        let mut next = 0;
        let mut consumed = 0;
        while next < buffers.len() {
            if buffers[next].len() == consumed {
                next += 1;
                consumed = 0;
                continue;
            }
            let written = if consumed > 0 {
                // Write the rest of a partially written buffer. This is rare, so a separate call is
                // acceptable.
                rustix::io::retry_on_intr(|| {
                    rustix::io::pwrite(&*self.file, &buffers[next][consumed..], offset)
                })
            } else {
                let slices = &buffers[next..buffers.len().min(next + IOV_MAX)];
                rustix::io::retry_on_intr(|| rustix::io::pwritev(&*self.file, slices, offset))
            }?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            offset += written as u64;
            consumed += written;
            while next < buffers.len() && consumed >= buffers[next].len() {
                consumed -= buffers[next].len();
                next += 1;
            }
        }
        Ok(())
    }

    fn write_direct(&self, blocks: &[u8], offset: u64) -> io::Result<()> {
        let direct = self.direct.get_or_init(|| platform::open_direct(&self.file));
        match direct.as_ref().map(|direct| direct.write_all_at(blocks, offset)) {
            // The device needs a larger alignment, or the disk filled up within a block.
            Some(Err(error)) if error.kind() == io::ErrorKind::InvalidInput => {}
            Some(result) => return result,
            None => {}
        }
        self.write_all_at(&[IoSlice::new(blocks)], offset)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        loop {
            match self.file.read_at(buffer, offset) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                other => return other,
            }
        }
    }

    fn read_at_nowait(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        platform::read_cached(&self.file, buffer, offset)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn modified_ms(&self) -> io::Result<i64> {
        let modified = self.file.metadata()?.modified()?;
        let since_epoch = modified.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Ok(i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn preallocate(&self, len: u64) -> io::Result<()> {
        if len == 0 {
            return Ok(());
        }
        platform::preallocate(&self.file, len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn start_writeback(&self, offset: u64, len: u64) {
        platform::start_writeback(&self.file, offset, len);
    }

    fn check_writeback(&self) -> io::Result<()> {
        platform::check_writeback(&self.file)
    }

    fn drop_cached(&self, offset: u64, len: u64) {
        platform::drop_cached(&self.file, offset, len);
    }

    fn is_resident(&self, offset: u64, len: u64) -> bool {
        platform::is_resident(&self.file, offset, len)
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        Some(self.file.as_fd())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::is_full;

    fn disk(dir: &Path) -> RealDisk {
        RealDisk::new(dir.join("boot_id"))
    }

    #[test]
    fn vectored_write_handles_any_number_of_buffers() {
        let dir = tempfile::tempdir().unwrap();
        let file = disk(dir.path()).open(&dir.path().join("f"), OpenMode::CreateNew).unwrap();
        let parts: Vec<Vec<u8>> =
            (0..3000_u32).map(|n| n.to_le_bytes()[..(n % 5) as usize].to_vec()).collect();
        let slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
        file.write_all_at(&slices, 7).unwrap();
        file.sync_data().unwrap();
        let expected: Vec<u8> = [vec![0; 7], parts.concat()].concat();
        assert_eq!(file.len().unwrap(), expected.len() as u64);
        let mut actual = vec![1; expected.len()];
        file.read_exact_at(&mut actual, 0).unwrap();
        assert_eq!(actual, expected);
        assert_eq!(file.read_at_nowait(&mut actual[..10], expected.len() as u64).unwrap(), 0);
    }

    #[test]
    fn direct_write_replaces_cached_bytes_and_falls_back_if_it_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let file = disk(dir.path()).open(&dir.path().join("f"), OpenMode::CreateNew).unwrap();
        file.write_all_at(&[IoSlice::new(&[1; 5000])], 0).unwrap();
        let buffer = vec![2; 3 * 4096];
        let aligned = buffer.as_ptr().align_offset(4096);
        file.write_direct(&buffer[aligned..][..4096], 4096).unwrap();
        file.write_direct(&buffer[..7], 8192).unwrap();
        let content = disk(dir.path()).read(&dir.path().join("f")).unwrap();
        assert_eq!(content, [vec![1; 4096], vec![2; 4096 + 7]].concat());
    }

    #[test]
    fn preallocation_does_not_change_the_length() {
        let dir = tempfile::tempdir().unwrap();
        let file = disk(dir.path()).open(&dir.path().join("f"), OpenMode::Create).unwrap();
        file.preallocate(1 << 20).unwrap();
        file.drop_cached(0, 1 << 20);
        assert!(file.is_empty().unwrap());
    }

    #[test]
    fn replace_keeps_blocks_for_the_next_version() {
        let dir = tempfile::tempdir().unwrap();
        let (disk, path) = (disk(dir.path()), dir.path().join("f"));
        for text in ["one", "two and more", "3"] {
            disk.replace(&path, text.as_bytes()).unwrap();
            assert_eq!(disk.read(&path).unwrap(), text.as_bytes());
        }
        assert!(!disk.read(&dir.path().join("f.tmp")).unwrap().is_empty());
        assert!(disk.exchange(&path, &dir.path().join("none")).is_err());
    }

    #[test]
    fn held_lock_names_its_owner_and_is_released_on_drop() {
        let dir = tempfile::tempdir().unwrap();
        let disk = disk(dir.path());
        let path = dir.path().join(".lock");
        let guard = disk.lock(&path).unwrap();
        let error = disk.lock(&path).map(|_| ()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
        assert!(error.to_string().contains(&std::process::id().to_string()), "{error}");
        assert!(disk.is_locked(&path));
        drop(guard);
        assert!(!disk.is_locked(&path));
        disk.lock(&path).unwrap();
    }

    #[test]
    fn asking_whether_a_lock_is_held_does_not_take_it() {
        let dir = tempfile::tempdir().unwrap();
        let disk = disk(dir.path());
        let path = dir.path().join(".lock");
        assert!(!disk.is_locked(&path) && !disk.exists(&path));
        // Another process is in the middle of asking.
        let asking = fs::File::create(&path).unwrap();
        flock(&asking, FlockOperation::NonBlockingLockShared).unwrap();
        assert!(!disk.is_locked(&path));
        std::thread::scope(|scope| {
            scope.spawn(move || {
                std::thread::sleep(Duration::from_millis(50));
                drop(asking);
            });
            disk.lock(&path).unwrap();
        });
    }

    #[test]
    fn write_atomic_replaces_the_whole_file() {
        let dir = tempfile::tempdir().unwrap();
        let disk = disk(dir.path());
        let path = dir.path().join("checkpoint");
        disk.write_atomic(&path, b"a longer text").unwrap();
        disk.write_atomic(&path, b"short").unwrap();
        assert_eq!(disk.read(&path).unwrap(), b"short");
        let names = disk.read_dir(dir.path()).unwrap();
        assert_eq!(names, [DirEntry { name: "checkpoint".to_owned(), is_dir: false, len: 5 }]);
    }

    #[test]
    fn error_names_the_path_and_keeps_its_kind() {
        let dir = tempfile::tempdir().unwrap();
        let disk = disk(dir.path());
        let path = dir.path().join("missing");
        let error = disk.open(&path, OpenMode::Read).map(|_| ()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
        assert!(error.to_string().contains("missing"), "{error}");
        disk.remove_dir_all(&path).unwrap();
        assert!(disk.space(dir.path()).unwrap().total > 0);
        assert_eq!(disk.boot_id(dir.path()), None);
        disk.write_atomic(&dir.path().join("boot_id"), b"7d\n").unwrap();
        let id = disk.boot_id(dir.path());
        assert_eq!(id.as_ref().map(|id| &id[..3]), platform::uses_linux_calls().then_some("7d-"));
        disk.create_dir_all(&path).unwrap();
        assert_eq!(disk.boot_id(dir.path()), id);
        assert!(id.is_none() || disk.boot_id(&path) != id, "a copy has another ID");
    }

    #[test]
    fn too_many_open_files_is_retryable_like_a_full_disk() {
        let error_for = |errno: Errno| with_path(Path::new("/data/0.index"))(errno.into());
        for errno in [Errno::MFILE, Errno::NFILE, Errno::NOSPC, Errno::DQUOT] {
            let error = error_for(errno);
            assert!(is_full(&error), "{error}");
            assert!(error.to_string().starts_with("/data/0.index: "), "{error}");
        }
        assert!(!is_full(&error_for(Errno::IO)));
        // A sync that ran out of space is fatal. One that could not get a descriptor never started.
        assert!(is_full(&io::Error::other(error_for(Errno::MFILE))));
        assert!(!is_full(&io::Error::other(error_for(Errno::NOSPC))));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn open_file_can_be_hard_linked() {
        let dir = tempfile::tempdir().unwrap();
        let disk = disk(dir.path());
        let [original, link_path] = ["one", "two"].map(|name| dir.path().join(name));
        let file = disk.open(&original, OpenMode::CreateNew).unwrap();
        file.write_all_at(&[IoSlice::new(b"same")], 0).unwrap();
        disk.remove_file(&original).unwrap_or_default();
        assert!(disk.link(&*file, &link_path).is_err(), "an unlinked file cannot be linked again");
        let file = disk.open(&original, OpenMode::CreateNew).unwrap();
        file.write_all_at(&[IoSlice::new(b"same")], 0).unwrap();
        disk.link(&*file, &link_path).unwrap();
        assert_eq!(disk.read(&link_path).unwrap(), b"same");
        assert_eq!(disk.link(&*file, &link_path).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn file_that_reports_zero_length_is_read_to_its_end() {
        let read = disk(Path::new(".")).read(Path::new("/proc/sys/kernel/ostype"));
        assert_eq!(read.unwrap(), b"Linux\n");
    }
}
