//! Chooses between the system calls of `linux.rs` and those of `portable.rs`.

use std::fs::File;
use std::io;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::LazyLock;

use crate::tasks::ResourceUsage;

/// Whether this process uses the calls that only Linux has. With `TEST_PORTABLE_IO` set, a development build on
/// Linux does not, so that tests cover the code that macOS runs.
pub fn uses_linux_calls() -> bool {
    static IS_PORTABLE: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os("TEST_PORTABLE_IO").is_some());
    cfg!(target_os = "linux") && !(cfg!(debug_assertions) && *IS_PORTABLE)
}

macro_rules! calls {
    ($(fn $name:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)+) => {$(
        pub(super) fn $name($($argument: $type),*) $(-> $result)? {
            #[cfg(target_os = "linux")]
            if uses_linux_calls() {
                return super::linux::$name($($argument),*);
            }
            super::portable::$name($($argument),*)
        }
    )+};
}

calls! {
    fn device_bytes_read() -> u64;
    fn drop_cached(file: &File, offset: u64, len: u64);
    fn exchange(from: &Path, to: &Path) -> io::Result<()>;
    fn fill_random(bytes: &mut [u8]) -> io::Result<()>;
    fn has_small_pages() -> bool;
    fn is_only_descriptor(file: &File) -> bool;
    fn is_resident(file: &File, offset: u64, len: u64) -> bool;
    fn keeps_writes_until_reboot(path: &Path) -> bool;
    fn link(descriptor: i32, path: &Path) -> io::Result<()>;
    fn lower_thread_priority();
    fn mount_id(path: &Path) -> Option<u64>;
    fn open_direct(file: &File) -> Option<File>;
    fn preallocate(file: &File, len: u64) -> io::Result<()>;
    fn read_cached(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    fn reopen_for_writing(file: &File) -> io::Result<File>;
    fn send_file(socket: BorrowedFd<'_>, file: BorrowedFd<'_>, offset: u64, len: usize) -> io::Result<usize>;
    fn start_writeback(file: &File, offset: u64, len: u64);
    fn check_writeback(file: &File) -> io::Result<()>;
    fn supports_direct_writes(path: &Path) -> bool;
    fn sync_volume(file: &File) -> io::Result<()>;
    fn unmap_executable_pages() -> Option<()>;
    fn usage() -> Option<ResourceUsage>;
}
