//! What stands in for `linux.rs` on other Unix systems: correct everywhere, fast nowhere.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::BorrowedFd;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::tasks::ResourceUsage;

/// Reads at `offset`. There is no way to ask only the page cache, and a laptop's disk is quick.
pub(super) fn read_cached(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    file.read_at(buffer, offset)
}

/// Reserving is a hint, which is not taken here.
#[expect(clippy::unnecessary_wraps, reason = "the twin on Linux can fail")]
pub(super) fn preallocate(_file: &File, _len: u64) -> io::Result<()> {
    Ok(())
}

/// There is no call for it.
pub(super) fn exchange(_from: &Path, _to: &Path) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// There is no call for it.
pub(super) fn link(_descriptor: i32, _path: &Path) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// There is no call for it.
pub(super) fn sync_volume(_file: &File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// It cannot be told.
pub(super) fn is_remote(_path: &Path) -> bool {
    false
}

/// Forgetting is a hint, which is not taken here.
pub(super) fn drop_cached(_file: &File, _offset: u64, _len: u64) {}

/// There is no call for all of it.
pub(super) fn usage() -> Option<ResourceUsage> {
    None
}

/// Fills `bytes` from the kernel's generator.
#[expect(clippy::disallowed_methods, reason = "a device, not a file of ours")]
pub(super) fn fill_random(bytes: &mut [u8]) -> io::Result<()> {
    File::open("/dev/urandom")?.read_exact(bytes)
}

/// Unknown, so every read is verified.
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

/// The priority belongs to the whole process here.
pub(super) fn lower_thread_priority() {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn portable_functions_follow_the_linux_contracts() {
        let mut random = [0; 64];
        fill_random(&mut random).unwrap();
        assert_ne!(random, [0; 64]);
        assert!(!is_remote(Path::new("/")));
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
