//! Portable, unoptimized fallbacks for the functions in `linux.rs`, for other Unix systems.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::BorrowedFd;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::tasks::ResourceUsage;

/// Reads at `offset`, blocking if necessary. There is no portable way to read only from the page
/// cache, and a laptop's disk is fast.
pub(super) fn read_cached(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    file.read_at(buffer, offset)
}

/// Does nothing, because preallocation is only a hint.
pub(super) fn preallocate(_file: &File, _len: u64) -> io::Result<()> {
    Ok(())
}

/// Fails, because there is no portable way to swap two paths.
pub(super) fn exchange(_from: &Path, _to: &Path) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Fails, because there is no portable way to link a descriptor.
pub(super) fn link(_descriptor: i32, _path: &Path) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Fails, because there is no portable way to sync a volume.
pub(super) fn sync_volume(_file: &File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns `false`, because network file systems cannot be detected.
pub(super) fn keeps_writes_until_reboot(_path: &Path) -> bool {
    false
}

/// Returns `false`, because there is no portable way to bypass the page cache.
pub(super) fn supports_direct_writes(_path: &Path) -> bool {
    false
}

pub(super) fn mount_id(_path: &Path) -> Option<u64> {
    None
}

pub(super) fn open_direct(_file: &File) -> Option<File> {
    None
}

/// Fails, because there is no portable way to open a descriptor's file.
pub(super) fn reopen_for_writing(_file: &File) -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(super) fn has_small_pages() -> bool {
    false
}

/// Returns `false`, because other descriptors cannot be detected.
pub(super) fn is_only_descriptor(_file: &File) -> bool {
    false
}

/// Does nothing, because dropping cached pages is only a hint.
pub(super) fn drop_cached(_file: &File, _offset: u64, _len: u64) {}

/// The next sync writes everything.
pub(super) fn start_writeback(_file: &File, _offset: u64, _len: u64) {}

/// Does nothing, because each file is synced by itself.
pub(super) fn check_writeback(_file: &File) -> io::Result<()> {
    Ok(())
}

/// Only Linux counts this for a thread.
pub(super) fn device_bytes_read() -> u64 {
    0
}

/// Returns `None`, because no portable call reports all of the values.
pub(super) fn usage() -> Option<ResourceUsage> {
    None
}

/// Returns `None`, because there is no portable list of a process's mappings.
pub(super) fn unmap_executable_pages() -> Option<()> {
    None
}

/// Fills `bytes` from the kernel's random number generator.
#[expect(clippy::disallowed_methods, reason = "opens a device, not a data file")]
pub(super) fn fill_random(bytes: &mut [u8]) -> io::Result<()> {
    File::open("/dev/urandom")?.read_exact(bytes)
}

/// Returns `false` because residency is unknown, so every read is verified.
pub(super) fn is_resident(_file: &File, _offset: u64, _len: u64) -> bool {
    false
}

pub(super) fn send_file(
    _socket: BorrowedFd<'_>,
    _file: BorrowedFd<'_>,
    _offset: u64,
    _len: usize,
) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Does nothing, because the priority applies to the whole process on these systems.
pub(super) fn lower_thread_priority() {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn portable_functions_follow_the_linux_contracts() {
        let temp = tempfile::tempfile().unwrap();
        assert!(!supports_direct_writes(Path::new(".")) && open_direct(&temp).is_none());
        assert!(
            !is_only_descriptor(&temp) && !has_small_pages() && reopen_for_writing(&temp).is_err()
        );
        assert_eq!(unmap_executable_pages(), None);
        let mut random = [0; 64];
        fill_random(&mut random).unwrap();
        assert_ne!(random, [0; 64]);
        assert!(!keeps_writes_until_reboot(Path::new("/")));
        assert_eq!(usage(), None);
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(b"abc", 0).unwrap();
        preallocate(&file, 100).unwrap();
        drop_cached(&file, 0, 3);
        assert_eq!(sync_volume(&file).unwrap_err().kind(), io::ErrorKind::Unsupported);
        let error = link(0, Path::new("/a")).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::Unsupported);
        let error = exchange(Path::new("/a"), Path::new("/b")).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::Unsupported);
        let mut read = [0; 2];
        assert_eq!(read_cached(&file, &mut read, 1).unwrap(), 2);
        assert_eq!(&read, b"bc");
        assert_eq!(file.metadata().unwrap().len(), 3);
    }

    #[test]
    fn zero_copy_is_unavailable() {
        use std::os::fd::AsFd;

        let file = tempfile::tempfile().unwrap();
        lower_thread_priority();
        assert!(!is_resident(&file, 0, 1));
        assert!(send_file(file.as_fd(), file.as_fd(), 0, 1).is_err());
    }
}
