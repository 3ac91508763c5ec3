//! A host's simulated disk: the process's view of it, and the controls for fault injection.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use crate::disk::{BLOCK_BYTES, DirEntry, Disk, File, LockGuard, OpenMode, Space};
use crate::sync::lock;

use super::clock::true_wall_ms;
use super::host::{Process, SimulationCore};
use super::random::{SeededRng, digest};
use super::volume::{Inode, Volume};

/// One in this many calls of [`File::read_at_nowait`] misses the page cache.
const CACHE_MISS_ONE_IN: u64 = 8;

/// A host's disk state, which outlives its processes.
pub(super) struct Drive {
    state: Mutex<DriveState>,
    bytes_per_request: Option<usize>,
}

struct DriveState {
    volume: Volume,
    rng: SeededRng,
    faults: Faults,
    /// The process run that holds each file lock.
    locks: BTreeMap<Inode, u64>,
    /// The modification time of each file, without clock skew.
    modified_ms: BTreeMap<Inode, i64>,
    /// Bytes that were corrupted on the medium. Only an evicted page shows that, so they are not resident.
    evicted: BTreeSet<(Inode, u64)>,
    /// Files with a failed write to the medium that has not been reported yet.
    failed_writebacks: BTreeSet<Inode>,
    boot_count: u64,
}

/// The number of upcoming operations of each kind that fail.
#[derive(Clone, Copy, Debug, Default)]
struct Faults {
    writes: u32,
    reads: u32,
    syncs: u32,
    /// Syncs that fail because the disk is full.
    full_syncs: u32,
}

impl Drive {
    pub(super) fn new(options: &super::SimulationOptions, host: &str) -> Self {
        Self {
            bytes_per_request: options.bytes_per_request,
            state: Mutex::new(DriveState {
                volume: Volume::new(options.disk_bytes),
                rng: SeededRng::new(options.seed, &[host, "drive"]),
                faults: Faults::default(),
                locks: BTreeMap::new(),
                modified_ms: BTreeMap::new(),
                evicted: BTreeSet::new(),
                failed_writebacks: BTreeSet::new(),
                boot_count: 1,
            }),
        }
    }

    /// Releases the locks of a process that has ended, and frees its unlinked files.
    pub(super) fn process_ended(&self) {
        let mut state = lock(&self.state);
        state.locks.clear();
        state.volume.free_unlinked();
    }

    pub(super) fn lose_power(&self) {
        let mut state = lock(&self.state);
        let DriveState { volume, rng, locks, boot_count, faults, .. } = &mut *state;
        volume.lose_power(rng);
        locks.clear();
        *faults = Faults::default();
        *boot_count += 1;
    }
}

fn disk_error(operation: &str) -> io::Error {
    io::Error::other(format!("{operation} failed: simulated disk error"))
}

fn consume_fault(remaining: &mut u32) -> bool {
    let fails = *remaining > 0;
    *remaining = remaining.saturating_sub(1);
    fails
}

pub(super) struct SimulatedDisk {
    pub(super) process: Arc<Process>,
    pub(super) drive: Arc<Drive>,
}

impl SimulatedDisk {
    /// Runs `operation` and records its outcome in the trace. Fails if the process is dead.
    fn traced<T>(
        &self,
        description: std::fmt::Arguments<'_>,
        operation: impl FnOnce(&mut DriveState) -> io::Result<T>,
    ) -> io::Result<T> {
        run_traced(&self.process, &self.drive, description, operation)
    }
}

fn run_traced<T>(
    process: &Process,
    drive: &Drive,
    description: std::fmt::Arguments<'_>,
    operation: impl FnOnce(&mut DriveState) -> io::Result<T>,
) -> io::Result<T> {
    if !process.is_alive() {
        return Err(io::Error::other("the process is dead"));
    }
    let result = operation(&mut lock(&drive.state));
    match &result {
        Ok(_) => process.record(format_args!("disk {description}")),
        Err(error) => process.record(format_args!("disk {description}: {error}")),
    }
    result
}

impl Disk for SimulatedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let inode = self.traced(format_args!("open {} {mode:?}", path.display()), |state| {
            let create = matches!(mode, OpenMode::Create | OpenMode::CreateNew);
            state.volume.open(path, create, mode == OpenMode::CreateNew)
        })?;
        Ok(Arc::new(SimulatedFile {
            process: Arc::clone(&self.process),
            drive: Arc::clone(&self.drive),
            inode,
            path: path.to_owned(),
            writable: mode != OpenMode::Read,
        }))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.traced(format_args!("remove {}", path.display()), |state| {
            state.volume.remove_file(path)
        })
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.traced(format_args!("remove all {}", path.display()), |state| {
            state.volume.remove_dir_all(path)
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.traced(format_args!("rename {} {}", from.display(), to.display()), |state| {
            state.volume.rename(from, to)
        })
    }

    fn exchange(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.traced(format_args!("exchange {} {}", from.display(), to.display()), |state| {
            state.volume.exchange(from, to)
        })
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.traced(format_args!("make {}", path.display()), |state| {
            state.volume.create_dir_all(path)
        })
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.traced(format_args!("list {}", path.display()), |DriveState { volume, .. }| {
            let dir = volume.find(path).ok_or(io::ErrorKind::NotFound)?;
            if !volume.is_dir(dir) {
                return Err(io::ErrorKind::NotADirectory.into());
            }
            let entry = |(name, inode)| {
                let is_dir = volume.is_dir(inode);
                let len = if is_dir { 0 } else { volume.len(inode)? };
                Ok(DirEntry { name, is_dir, len })
            };
            volume.children(dir).into_iter().map(entry).collect()
        })
    }

    fn exists(&self, path: &Path) -> bool {
        self.process.is_alive() && lock(&self.drive.state).volume.find(path).is_some()
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.traced(format_args!("sync names {}", path.display()), |state| {
            if consume_fault(&mut state.faults.syncs) {
                return Err(disk_error("sync"));
            }
            state.volume.sync_dir(path)
        })
    }

    fn sync_volume(&self, path: &Path) -> io::Result<()> {
        self.traced(format_args!("sync volume {}", path.display()), |state| {
            if consume_fault(&mut state.faults.syncs) {
                state.volume.fail_volume_sync();
                return Err(disk_error("sync"));
            }
            state.volume.sync();
            Ok(())
        })
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.traced(format_args!("space {}", path.display()), |DriveState { volume, .. }| {
            Ok(Space { total: volume.capacity(), available: volume.available() })
        })
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn LockGuard>> {
        let run_id = self.process.run_id;
        let inode = self.traced(format_args!("lock {}", path.display()), |state| {
            let inode = state.volume.open(path, true, false)?;
            if let Some(owner) = state.locks.get(&inode) {
                let message = format!("{}: locked by process {owner}", path.display());
                return Err(io::Error::new(io::ErrorKind::WouldBlock, message));
            }
            state.locks.insert(inode, run_id);
            Ok(inode)
        })?;
        Ok(Box::new(SimulatedLock { drive: Arc::clone(&self.drive), inode, run_id }))
    }

    fn is_locked(&self, path: &Path) -> bool {
        let is_held = self.traced(format_args!("is_locked {}", path.display()), |state| {
            let inode = state.volume.open(path, false, false)?;
            Ok(state.locks.contains_key(&inode))
        });
        matches!(is_held, Ok(true))
    }

    fn bytes_per_request(&self) -> Option<usize> {
        self.drive.bytes_per_request
    }

    fn supports_direct_writes(&self, _path: &Path) -> bool {
        true
    }

    fn boot_id(&self, _path: &Path) -> Option<String> {
        Some(format!("{}-boot-{}", self.process.name, lock(&self.drive.state).boot_count))
    }
}

struct SimulatedLock {
    drive: Arc<Drive>,
    inode: Inode,
    run_id: u64,
}

impl LockGuard for SimulatedLock {}

impl Drop for SimulatedLock {
    fn drop(&mut self) {
        let mut state = lock(&self.drive.state);
        // A dead process's guard must not release its successor's lock.
        if state.locks.get(&self.inode) == Some(&self.run_id) {
            state.locks.remove(&self.inode);
        }
    }
}

struct SimulatedFile {
    process: Arc<Process>,
    drive: Arc<Drive>,
    inode: Inode,
    path: PathBuf,
    writable: bool,
}

impl SimulatedFile {
    fn traced<T>(
        &self,
        description: std::fmt::Arguments<'_>,
        operation: impl FnOnce(&mut DriveState) -> io::Result<T>,
    ) -> io::Result<T> {
        let description = format_args!("{description} {}", self.path.display());
        run_traced(&self.process, &self.drive, description, operation)
    }

    fn check_writable(&self) -> io::Result<()> {
        if self.writable { Ok(()) } else { Err(io::ErrorKind::PermissionDenied.into()) }
    }
}

impl File for SimulatedFile {
    fn write_all_at(&self, buffers: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.check_writable()?;
        let bytes: Vec<u8> = buffers.iter().flat_map(|buffer| buffer.iter().copied()).collect();
        let description = format_args!("write @{offset} +{} {:016x}", bytes.len(), digest(&bytes));
        let now_ms = true_wall_ms(&self.process.core);
        self.traced(description, |state| {
            state.modified_ms.insert(self.inode, now_ms);
            if consume_fault(&mut state.faults.writes) {
                let written = state.rng.index(bytes.len() + 1);
                state.volume.write(self.inode, &bytes[..written], offset)?;
                return Err(disk_error("write"));
            }
            state.volume.write(self.inode, &bytes, offset)
        })
    }

    fn write_direct(&self, blocks: &[u8], offset: u64) -> io::Result<()> {
        let parts = [blocks.as_ptr().addr() as u64, blocks.len() as u64, offset];
        assert!(
            parts.iter().all(|it| it % BLOCK_BYTES as u64 == 0),
            "a direct write is not aligned"
        );
        self.write_all_at(&[IoSlice::new(blocks)], offset)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.traced(format_args!("read @{offset} +{}", buffer.len()), |state| {
            if consume_fault(&mut state.faults.reads) {
                return Err(disk_error("read"));
            }
            state.volume.read(self.inode, buffer, offset)
        })
    }

    fn read_at_nowait(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.traced(format_args!("peek @{offset} +{}", buffer.len()), |state| {
            if state.rng.chance(1, CACHE_MISS_ONE_IN) {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            if consume_fault(&mut state.faults.reads) {
                return Err(disk_error("read"));
            }
            state.volume.read(self.inode, buffer, offset)
        })
    }

    fn len(&self) -> io::Result<u64> {
        self.traced(format_args!("len"), |state| state.volume.len(self.inode))
    }

    fn modified_ms(&self) -> io::Result<i64> {
        let now_ms = true_wall_ms(&self.process.core);
        self.traced(format_args!("modified"), |state| {
            Ok(*state.modified_ms.entry(self.inode).or_insert(now_ms))
        })
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.check_writable()?;
        self.traced(format_args!("set len {len}"), |state| state.volume.set_len(self.inode, len))
    }

    fn preallocate(&self, len: u64) -> io::Result<()> {
        self.check_writable()?;
        self.traced(format_args!("reserve {len}"), |state| {
            state.volume.preallocate(self.inode, len)
        })
    }

    fn check_writeback(&self) -> io::Result<()> {
        let has_failed = lock(&self.drive.state).failed_writebacks.remove(&self.inode);
        if has_failed { Err(disk_error("write")) } else { Ok(()) }
    }

    fn sync_data(&self) -> io::Result<()> {
        self.check_writeback()?;
        self.traced(format_args!("sync"), |state| {
            if consume_fault(&mut state.faults.syncs) {
                state.volume.fail_sync(self.inode)?;
                return Err(disk_error("sync"));
            }
            if consume_fault(&mut state.faults.full_syncs) {
                state.volume.fail_sync(self.inode)?;
                return Err(io::ErrorKind::StorageFull.into());
            }
            state.volume.sync_data(self.inode)
        })
    }

    fn is_resident(&self, offset: u64, len: u64) -> bool {
        let state = lock(&self.drive.state);
        state.volume.len(self.inode).is_ok_and(|end| offset + len <= end)
            && state
                .evicted
                .range((self.inode, offset)..(self.inode, offset + len))
                .next()
                .is_none()
    }

    fn drop_cached(&self, offset: u64, len: u64) {
        // This is only a hint, so errors are ignored.
        let _ = self.traced(format_args!("forget {offset} +{len}"), |state| {
            state.volume.drop_cached(self.inode, offset, len)
        });
    }
}

/// Injects faults into a host's disk, and inspects its files.
#[derive(Clone)]
pub struct DiskControl {
    pub(super) core: Arc<SimulationCore>,
    pub(super) name: Arc<str>,
    pub(super) drive: Arc<Drive>,
}

/// A copy of a disk at one moment.
#[derive(Clone)]
pub struct DiskSnapshot(Volume);

impl DiskControl {
    fn inject(&self, description: std::fmt::Arguments<'_>, change: impl FnOnce(&mut DriveState)) {
        self.core.record(&self.name, format_args!("fault: {description}"));
        change(&mut lock(&self.drive.state));
    }

    /// Sets the capacity of the volume. A value below the current usage makes it full.
    pub fn set_capacity(&self, bytes: u64) {
        self.inject(format_args!("capacity {bytes}"), |state| state.volume.set_capacity(bytes));
    }

    /// Fails the next `count` writes, each after writing a random prefix.
    pub fn fail_writes(&self, count: u32) {
        self.inject(format_args!("fail {count} writes"), |state| state.faults.writes = count);
    }

    /// Fails the next `count` reads.
    pub fn fail_reads(&self, count: u32) {
        self.inject(format_args!("fail {count} reads"), |state| state.faults.reads = count);
    }

    /// Fails the next `count` syncs of files or directories.
    pub fn fail_syncs(&self, count: u32) {
        self.inject(format_args!("fail {count} syncs"), |state| state.faults.syncs = count);
    }

    /// Fails the background write of a file's unsynced data. Only the file reports that, not a sync of the volume.
    ///
    /// # Panics
    /// If the file does not exist.
    pub fn fail_writeback(&self, path: &Path) {
        self.inject(format_args!("fail the writeback of {}", path.display()), |state| {
            let inode = state.volume.open(path, false, false).expect("the file exists");
            state.volume.fail_sync(inode).expect("it is a file");
            state.failed_writebacks.insert(inode);
        });
    }

    /// Fails the next `count` file syncs with a disk-full error. This happens on volumes that
    /// allocate late, such as network, quota-limited or thinly provisioned ones.
    pub fn fail_syncs_with_disk_full(&self, count: u32) {
        self.inject(format_args!("fill {count} syncs"), |state| state.faults.full_syncs = count);
    }

    /// Replaces the disk with an empty one of the same size. The host must have no running process.
    pub fn replace(&self) {
        self.inject(format_args!("another disk"), |state| {
            assert!(state.locks.is_empty(), "cannot replace a disk that a process has locked");
            state.volume = Volume::new(state.volume.capacity());
            state.modified_ms.clear();
            state.evicted.clear();
        });
    }

    /// Takes a crash-consistent snapshot: what a power loss could leave now. The host is not affected.
    pub fn snapshot(&self) -> DiskSnapshot {
        self.core.record(&self.name, format_args!("snapshot"));
        let mut state = lock(&self.drive.state);
        let mut volume = state.volume.clone();
        volume.lose_power(&mut state.rng);
        DiskSnapshot(volume)
    }

    /// Replaces the disk with a snapshot of any disk. The host must have no running process.
    pub fn restore(&self, snapshot: &DiskSnapshot) {
        self.replace();
        self.inject(format_args!("restored from a snapshot"), |state| {
            state.volume = snapshot.0.clone();
            state.boot_count += 1;
        });
    }

    /// Permanently flips bit `bit` of the byte at `offset` in a file.
    ///
    /// # Errors
    /// Fails if the file or the byte does not exist.
    pub fn corrupt(&self, path: &Path, offset: u64, bit: u8) -> io::Result<()> {
        self.core.record(&self.name, format_args!("fault: rot {} @{offset}.{bit}", path.display()));
        let mut state = lock(&self.drive.state);
        let inode = state.volume.find(path).ok_or(io::ErrorKind::NotFound)?;
        state.evicted.insert((inode, offset));
        state.volume.corrupt(inode, offset, bit)
    }

    /// Loads all evicted pages into the page cache, as readahead may do.
    pub fn reload_evicted(&self) {
        lock(&self.drive.state).evicted.clear();
    }

    /// Returns the content of a file.
    ///
    /// # Errors
    /// Fails if the file does not exist.
    pub fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let state = lock(&self.drive.state);
        let inode = state.volume.find(path).ok_or(io::ErrorKind::NotFound)?;
        let mut bytes = vec![0; usize::try_from(state.volume.len(inode)?).unwrap_or(usize::MAX)];
        state.volume.read(inode, &mut bytes, 0)?;
        Ok(bytes)
    }

    /// Returns all files with their lengths, sorted by path.
    pub fn files(&self) -> Vec<(PathBuf, u64)> {
        let state = lock(&self.drive.state);
        let mut files = Vec::new();
        let mut dirs = vec![PathBuf::from("/")];
        while let Some(path) = dirs.pop() {
            let dir = state.volume.find(&path).expect("the directory was listed under this lock");
            for (name, inode) in state.volume.children(dir) {
                let path = path.join(name);
                match state.volume.len(inode) {
                    Ok(len) => files.push((path, len)),
                    Err(_) => dirs.push(path),
                }
            }
        }
        files.sort();
        files
    }
}
