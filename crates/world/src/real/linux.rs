//! Linux-specific system calls. `portable.rs` has the same functions for other systems.

use std::fs::{File, read_dir, read_to_string};
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::path::Path;
use std::time::Duration;

use rustix::fs::{Advice, AtFlags, CWD, FallocateFlags, Mode, OFlags, RenameFlags};
use rustix::io::{Errno, ReadWriteFlags};

use crate::tasks::ResourceUsage;

const FD_DIR: &str = "/proc/self/fd";

/// Reads from the page cache at `offset`. Fails with `WouldBlock` if the data is not cached.
pub(super) fn read_cached(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut buffers = [IoSliceMut::new(buffer)];
    loop {
        match rustix::io::preadv2(file, &mut buffers, offset, ReadWriteFlags::NOWAIT) {
            Ok(read) => return Ok(read),
            Err(Errno::INTR) => {}
            // This includes file systems without `RWF_NOWAIT` and kernels without `preadv2`. The
            // caller falls back to the read pool.
            Err(Errno::AGAIN | Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Allocates blocks for the first `len` bytes without changing the length.
pub(super) fn preallocate(file: &File, len: u64) -> io::Result<()> {
    match rustix::io::retry_on_intr(|| {
        rustix::fs::fallocate(file, FallocateFlags::KEEP_SIZE, 0, len)
    }) {
        Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Atomically swaps two paths. Fails with `Unsupported` if the file system cannot.
pub(super) fn exchange(from: &Path, to: &Path) -> io::Result<()> {
    match rustix::fs::renameat_with(CWD, from, CWD, to, RenameFlags::EXCHANGE) {
        Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => {
            Err(io::ErrorKind::Unsupported.into())
        }
        result => Ok(result?),
    }
}

/// Creates a hard link to an open file.
pub(super) fn link(descriptor: i32, path: &Path) -> io::Result<()> {
    let from = format!("{FD_DIR}/{descriptor}");
    Ok(rustix::fs::linkat(CWD, from, CWD, path, AtFlags::SYMLINK_FOLLOW)?)
}

/// Makes all writes to the file system that holds `file` durable.
pub(super) fn sync_volume(file: &File) -> io::Result<()> {
    // On these file systems, the call can succeed without reaching the server's disk.
    let fs_type = u32::try_from(rustix::fs::fstatfs(file)?.f_type);
    if fs_type.is_ok_and(|it| it == FUSE_FS_TYPE || NETWORK_FS_TYPES.contains(&it)) {
        return Err(io::ErrorKind::Unsupported.into());
    }
    Ok(rustix::fs::syncfs(file)?)
}

/// The `statfs` magic number of FUSE.
const FUSE_FS_TYPE: u32 = 0x6573_5546;

/// The `statfs` magic numbers of network file systems.
const NETWORK_FS_TYPES: [u32; 9] = [
    0x6969,      // NFS
    0x517B,      // SMB
    0xFE53_4D42, // SMB 2 and 3
    0xFF53_4D42, // CIFS
    0x00C3_6400, // Ceph
    0x5346_414F, // AFS
    0x0BD0_0BD0, // Lustre
    0x0102_1997, // 9P
    0x4750_4653, // GPFS
];

/// Whether unsynced writes under `path` are lost only with this machine, which does not hold for a
/// network file system. Remote FUSE mounts are not detected.
pub(super) fn keeps_writes_until_reboot(path: &Path) -> bool {
    let fs_type =
        rustix::fs::statfs(path).ok().and_then(|volume| u32::try_from(volume.f_type).ok());
    fs_type.is_some_and(|fs_type| !NETWORK_FS_TYPES.contains(&fs_type))
}

/// Returns a number that changes when the ext4 or XFS file system of `path` is mounted again, which
/// discards its page cache. It is the inode of the file system's directory in sysfs. The kernel's
/// mount ID would also change with each restart of a container.
pub(super) fn mount_id(path: &Path) -> Option<u64> {
    let device = rustix::fs::stat(path).ok()?.st_dev;
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let block_device = std::fs::read_link(format!("/sys/dev/block/{major}:{minor}")).ok()?;
    let name = block_device.file_name()?;
    let entry = |file_system: &str| rustix::fs::stat(Path::new(file_system).join(name)).ok();
    entry("/sys/fs/ext4").or_else(|| entry("/sys/fs/xfs")).map(|entry| entry.st_ino)
}

/// The `statfs` magic numbers of ext4 and XFS, which keep direct writes coherent with the page cache.
const DIRECT_FS_TYPES: [u32; 2] = [0xEF53, 0x5846_5342];

fn is_direct_fs(volume: rustix::io::Result<rustix::fs::StatFs>) -> bool {
    volume.is_ok_and(|it| u32::try_from(it.f_type).is_ok_and(|it| DIRECT_FS_TYPES.contains(&it)))
}

/// Whether [`open_direct`] can work for files under `path`.
pub(super) fn supports_direct_writes(path: &Path) -> bool {
    is_direct_fs(rustix::fs::statfs(path)) && Path::new(FD_DIR).exists()
}

/// Opens a file again, for writes that bypass the page cache.
pub(super) fn open_direct(file: &File) -> Option<File> {
    let path = format!("{FD_DIR}/{}", file.as_raw_fd());
    let flags = OFlags::WRONLY | OFlags::DIRECT | OFlags::CLOEXEC;
    is_direct_fs(rustix::fs::fstatfs(file))
        .then(|| rustix::fs::open(path, flags, Mode::empty()).ok().map(File::from))?
}

/// Opens a file again for writing, even if it was deleted.
pub(super) fn reopen_for_writing(file: &File) -> io::Result<File> {
    File::options().write(true).open(format!("{FD_DIR}/{}", file.as_raw_fd()))
}

/// Whether memory pages have 4 KiB.
pub(super) fn has_small_pages() -> bool {
    page_bytes() == 4096
}

fn page_bytes() -> u64 {
    #[expect(unsafe_code, reason = "the standard library does not expose the page size")]
    // SAFETY: `sysconf` has no preconditions.
    let bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    bytes.unsigned_abs()
}

/// Whether no other descriptor, in any process, has this file open. Returns `false` if that is unknown.
pub(super) fn is_only_descriptor(file: &File) -> bool {
    // The kernel grants a write lease only to a file's only descriptor. Opening the file while the
    // lease is held sends a signal, so choose SIGURG, which is ignored.
    const F_SETSIG: libc::c_int = 10;
    let control = |command: libc::c_int, argument: libc::c_int| {
        #[expect(unsafe_code, reason = "no dependency wraps leases")]
        // SAFETY: the descriptor is open, and these commands take an integer.
        let result = unsafe { libc::fcntl(file.as_raw_fd(), command, argument) };
        result == 0
    };
    control(F_SETSIG, libc::SIGURG)
        && control(libc::F_SETLEASE, libc::F_WRLCK)
        && control(libc::F_SETLEASE, libc::F_UNLCK)
}

/// Advises the kernel to drop a range from the page cache.
pub(super) fn drop_cached(file: &File, offset: u64, len: u64) {
    if let Some(len) = NonZeroU64::new(len) {
        // This is only a hint, so errors are ignored.
        let _ = rustix::fs::fadvise(file, offset, Some(len), Advice::DontNeed);
    }
}

/// Starts writing a range. Waiting for it would consume the error that the next sync must report.
pub(super) fn start_writeback(file: &File, offset: u64, len: u64) {
    // A length of 0 would mean the rest of the file.
    if let (Ok(offset), Ok(len @ 1..)) = (i64::try_from(offset), i64::try_from(len)) {
        #[expect(unsafe_code, reason = "no dependency wraps this system call")]
        // SAFETY: the descriptor is open, and the call takes only integers.
        unsafe {
            libc::sync_file_range(file.as_raw_fd(), offset, len, libc::SYNC_FILE_RANGE_WRITE);
        }
    }
}

/// Reports a failed write to any part of the file. A wait does that whatever its range, so this waits for one byte.
pub(super) fn check_writeback(file: &File) -> io::Result<()> {
    #[expect(unsafe_code, reason = "no dependency wraps this system call")]
    // SAFETY: the descriptor is open, and the call takes only integers.
    let result =
        unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 1, libc::SYNC_FILE_RANGE_WAIT_BEFORE) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Returns how many bytes the calling thread has read from block devices.
pub(super) fn device_bytes_read() -> u64 {
    const SECTOR_BYTES: u64 = 512;
    #[expect(unsafe_code, reason = "no dependency wraps this system call")]
    // SAFETY: the structure has only integers, for which zero is valid, and it outlives the call.
    let usage = unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        libc::getrusage(libc::RUSAGE_THREAD, &raw mut usage);
        usage
    };
    usage.ru_inblock.unsigned_abs() * SECTOR_BYTES
}

/// Returns the resource usage of this process, or `None` without `/proc`.
pub(super) fn usage() -> Option<ResourceUsage> {
    /// The unit of CPU time in `/proc` (`USER_HZ`), which is independent of the kernel's own tick
    /// rate.
    const TICK_MS: u64 = 10;
    let number_after = |file: &str, name: &str| -> Option<u64> {
        let text = read_to_string(file).ok()?;
        let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
        rest.split_whitespace().next()?.parse().ok()
    };
    let stat = read_to_string("/proc/self/stat").ok()?;
    // The command name is in parentheses and may contain any character. `utime` and `stime` are the
    // 12th and 13th fields after it.
    let (_, fields) = stat.rsplit_once(')')?;
    let ticks = fields.split_whitespace().skip(11).take(2).map(str::parse::<u64>);
    let ticks = ticks.sum::<Result<u64, _>>().ok()?;
    Some(ResourceUsage {
        resident_bytes: number_after("/proc/self/status", "VmRSS:")? << 10,
        cpu: Duration::from_millis(ticks * TICK_MS),
        open_files: open_files().ok()?,
        // The limit may be `unlimited`.
        open_files_max: number_after("/proc/self/limits", "Max open files").unwrap_or(u64::MAX),
    })
}

/// Returns the number of open descriptors. Since Linux 6.2, it is the size of `/proc/self/fd`.
/// Listing ten thousand entries would take longer than the rest of a metrics scrape.
fn open_files() -> io::Result<u64> {
    Ok(match rustix::fs::stat(FD_DIR)?.st_size {
        // Exclude the descriptor of the listing itself.
        0 => (read_dir(FD_DIR)?.count() as u64).saturating_sub(1),
        count => count.unsigned_abs(),
    })
}

/// Unmaps the pages of the executable's code and constants. They stay in the page cache.
pub(super) fn unmap_executable_pages() -> Option<()> {
    let (maps, executable) =
        (read_to_string("/proc/self/maps").ok()?, std::env::current_exe().ok()?);
    for line in maps.lines().filter(|line| executable.to_str().is_some_and(|it| line.ends_with(it)))
    {
        let mut fields = line.split(' ');
        let (range, permissions, offset) = (fields.next()?, fields.next()?, fields.next()?);
        // A later read-only mapping holds relocated addresses, which differ from the file.
        if permissions == "r-xp" || (permissions == "r--p" && offset == "00000000") {
            let (start, end) = range.split_once('-')?;
            let (start, end) =
                (usize::from_str_radix(start, 16).ok()?, usize::from_str_radix(end, 16).ok()?);
            #[expect(
                unsafe_code,
                reason = "no safe wrapper exists for advice that can discard data"
            )]
            // SAFETY: these mappings are never written, so the next access finds the same bytes in the file.
            unsafe {
                libc::madvise(start as *mut libc::c_void, end - start, libc::MADV_DONTNEED);
            }
        }
    }
    Some(())
}

/// Returns whether the process now gets huge pages only where it asks for them.
pub(super) fn use_huge_pages_on_request() -> bool {
    /// `PR_THP_DISABLE_EXCEPT_ADVISED`, since Linux 6.18.
    const EXCEPT_ADVISED: libc::c_ulong = 1 << 1;
    let (disable, unused): (libc::c_ulong, libc::c_ulong) = (1, 0);
    #[expect(unsafe_code, reason = "no dependency wraps this flag")]
    // SAFETY: the call takes only integers.
    let result =
        unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, disable, EXCEPT_ADVISED, unused, unused) };
    let mode = || read_to_string("/sys/kernel/mm/transparent_hugepage/enabled");
    result == 0 || mode().is_ok_and(|mode| mode.contains("[madvise]"))
}

/// Fills `bytes` from the kernel's random number generator.
pub(super) fn fill_random(mut bytes: &mut [u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        let filled = rustix::io::retry_on_intr(|| {
            rustix::rand::getrandom(&mut *bytes, rustix::rand::GetRandomFlags::empty())
        })?;
        bytes = &mut bytes[filled..];
    }
    Ok(())
}

/// Whether every page of a range is cached. Needs `cachestat` (Linux 6.5), and returns `false`
/// without it.
pub(super) fn is_resident(file: &File, offset: u64, len: u64) -> bool {
    // The kernel can skip pages of a large folio if the call is rescheduled.
    (0..4).any(|_| counts_all_pages(file, offset, len))
}

fn counts_all_pages(file: &File, offset: u64, len: u64) -> bool {
    /// The system call number, which is the same on x86-64 and AArch64.
    const SYS_CACHESTAT: libc::c_long = 451;
    let range = [offset, len];
    // Pages that are cached, dirty, under writeback, evicted and recently evicted.
    let mut counts = [0_u64; 5];
    #[expect(unsafe_code, reason = "no dependency wraps this system call")]
    // SAFETY: the arrays have the layouts of `cachestat_range` and `cachestat`, and outlive the call.
    let result = unsafe {
        libc::syscall(SYS_CACHESTAT, file.as_raw_fd(), range.as_ptr(), counts.as_mut_ptr(), 0)
    };
    let page = page_bytes();
    result == 0 && counts[0] == (offset + len).div_ceil(page) - offset / page
}

pub(super) fn send_file(
    socket: BorrowedFd<'_>,
    file: BorrowedFd<'_>,
    mut offset: u64,
    len: usize,
) -> io::Result<usize> {
    Ok(rustix::io::retry_on_intr(|| rustix::fs::sendfile(socket, file, Some(&mut offset), len))?)
}

/// Gives the calling thread about a third of the CPU weight of the others. A truncation may wait for its work, so it
/// must not starve.
pub(super) fn lower_thread_priority() {
    let _ = rustix::process::nice(5);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "opens a device, not a data file")]
    fn usage_reports_memory_open_files_and_cpu_time() {
        let before = usage().unwrap();
        assert!((1u64 << 16..1 << 40).contains(&before.resident_bytes), "{before:?}");
        assert!((1..=before.open_files_max).contains(&before.open_files), "{before:?}");
        // Other tests open and close a few files concurrently.
        let files: Vec<File> = (0..500).map(|_| File::open("/dev/null").unwrap()).collect();
        let deviation =
            usage().unwrap().open_files.abs_diff(before.open_files + files.len() as u64);
        assert!(deviation < 250, "{before:?}, {:?}", usage());
        // Reading the usage consumes CPU time itself.
        assert!((0..100_000).any(|_| usage().unwrap().cpu > before.cpu), "{before:?}");
    }
}
