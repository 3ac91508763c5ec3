//! Mounts the in-memory disk as a FUSE file system.

use std::ffi::OsStr;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use fuser::{
    BackgroundSession, Config, Errno, FallocateFlags, FileAttr, FileHandle, FileType, Filesystem,
    FopenFlags, Generation, INodeNo, LockOwner, Mode, OpenFlags, Owner, RenameFlags, ReplyAttr,
    ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyStatfs,
    ReplyWrite, Request, SecurityContext, SetAttr, WriteFlags,
};

use super::disk::{Content, DirEntries, Disk, FileData, ROOT};

/// Disables kernel caching, because a power loss invalidates everything cached.
const TTL: Duration = Duration::ZERO;
const GENERATION: Generation = Generation(0);
const HANDLE: FileHandle = FileHandle(0);
const BLOCK: u32 = 4096;
/// The number of blocks that `statfs` reports.
const BLOCKS: u64 = 1 << 20;

/// A mounted disk, unmounted when dropped.
pub(super) struct MountedDisk {
    disk: Arc<Mutex<Disk>>,
    _session: BackgroundSession,
}

impl MountedDisk {
    /// Mounts an empty disk at `dir`.
    ///
    /// # Errors
    /// If mounting fails.
    pub(super) fn mount(dir: &Path) -> Result<Self> {
        let disk = Arc::new(Mutex::new(Disk::new()));
        let filesystem = FuseDisk(Arc::clone(&disk));
        let session = fuser::spawn_mount(filesystem, dir, &Config::default());
        Ok(Self { disk, _session: session.context("mounting the simulated disk")? })
    }

    /// Returns the disk, which completes no request until the guard is dropped.
    pub(super) fn halt(&self) -> MutexGuard<'_, Disk> {
        lock(&self.disk)
    }
}

struct FuseDisk(Arc<Mutex<Disk>>);

fn lock(disk: &Mutex<Disk>) -> MutexGuard<'_, Disk> {
    disk.lock().unwrap_or_else(PoisonError::into_inner)
}

fn attributes(disk: &Disk, id: u64) -> Option<FileAttr> {
    let node = disk.node(id)?;
    let (kind, perm, size) = match &node.content {
        Content::File(bytes) => (FileType::RegularFile, 0o644, bytes.len() as u64),
        Content::Dir(_) => (FileType::Directory, 0o755, 0),
    };
    let modified = node.modified;
    Some(FileAttr {
        ino: INodeNo(id),
        size,
        blocks: size.div_ceil(512),
        atime: modified,
        mtime: modified,
        ctime: modified,
        crtime: modified,
        kind,
        perm,
        nlink: 1,
        uid: 0,
        gid: 0,
        rdev: 0,
        blksize: BLOCK,
        flags: 0,
    })
}

fn index(offset: u64) -> usize {
    usize::try_from(offset).unwrap_or(usize::MAX)
}

impl FuseDisk {
    fn disk(&self) -> MutexGuard<'_, Disk> {
        lock(&self.0)
    }

    fn create_inode(&self, parent: INodeNo, name: &OsStr, content: Content) -> Option<FileAttr> {
        let mut disk = self.disk();
        let id = disk.create(parent.0, name, content)?;
        attributes(&disk, id)
    }

    fn remove(&self, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let removed = self.disk().dir_mut(parent.0).and_then(|names| names.current.remove(name));
        match removed {
            Some(_) => reply.ok(),
            None => reply.error(Errno::ENOENT),
        }
    }

    fn sync(&self, id: INodeNo, reply: ReplyEmpty) {
        self.disk().sync(id.0);
        reply.ok();
    }
}

impl Filesystem for FuseDisk {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let disk = self.disk();
        let attr = disk.find(parent.0, name).and_then(|id| attributes(&disk, id));
        match attr {
            Some(attr) => reply.entry(&TTL, &attr, GENERATION),
            None => reply.error(Errno::ENOENT),
        }
    }

    fn getattr(&self, _: &Request, id: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        match attributes(&self.disk(), id.0) {
            Some(attr) => reply.attr(&TTL, &attr),
            None => reply.error(Errno::ENOENT),
        }
    }

    fn setattr(
        &self,
        _: &Request,
        id: INodeNo,
        changes: SetAttr,
        _: Option<FileHandle>,
        _: bool,
        reply: ReplyAttr,
    ) {
        let mut disk = self.disk();
        if let (Some(size), Some(bytes)) = (changes.size, disk.file_mut(id.0)) {
            bytes.resize(index(size));
        }
        match attributes(&disk, id.0) {
            Some(attr) => reply.attr(&TTL, &attr),
            None => reply.error(Errno::ENOENT),
        }
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        _: Mode,
        _: Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        match self.create_inode(parent, name, Content::Dir(DirEntries::default())) {
            Some(attr) => reply.entry(&TTL, &attr, GENERATION),
            None => reply.error(Errno::ENOENT),
        }
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        _: Mode,
        _: Mode,
        _: OpenFlags,
        _: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        match self.create_inode(parent, name, Content::File(FileData::default())) {
            Some(attr) => reply.created(&TTL, &attr, GENERATION, HANDLE, FopenFlags::empty()),
            None => reply.error(Errno::ENOENT),
        }
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.remove(parent, name, reply);
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let mut disk = self.disk();
        let id = disk.find(parent.0, name);
        let is_empty =
            id.and_then(|id| disk.dir_mut(id)).is_none_or(|names| names.current.is_empty());
        drop(disk);
        if is_empty {
            self.remove(parent, name, reply);
        } else {
            reply.error(Errno::ENOTEMPTY);
        }
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        // Like NFS, this file system cannot swap two files.
        if !flags.is_empty() {
            return reply.error(Errno::EINVAL);
        }
        let mut disk = self.disk();
        let Some(id) = disk.dir_mut(parent.0).and_then(|names| names.current.remove(name)) else {
            return reply.error(Errno::ENOENT);
        };
        match disk.dir_mut(new_parent.0) {
            Some(names) => {
                names.current.insert(new_name.to_owned(), id);
                reply.ok();
            }
            None => reply.error(Errno::ENOENT),
        }
    }

    fn open(&self, _: &Request, _: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        reply.opened(HANDLE, FopenFlags::empty());
    }

    fn read(
        &self,
        _: &Request,
        id: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        match self.disk().node(id.0).map(|node| &node.content) {
            Some(Content::File(bytes)) => {
                reply.data(&bytes.read(index(offset), index(u64::from(size))));
            }
            _ => reply.error(Errno::ENOENT),
        }
    }

    fn write(
        &self,
        _: &Request,
        id: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        match self.disk().file_mut(id.0) {
            Some(bytes) => {
                bytes.write(index(offset), data);
                reply.written(u32::try_from(data.len()).expect("a write is small"));
            }
            None => reply.error(Errno::ENOENT),
        }
    }

    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        reply.ok();
    }

    fn fsync(&self, _: &Request, id: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.sync(id, reply);
    }

    fn fsyncdir(&self, _: &Request, id: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.sync(id, reply);
    }

    fn fallocate(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        _: u64,
        _: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        // A loop device uses the other modes to write zeros, and can do without them.
        if !FallocateFlags::FALLOC_FL_KEEP_SIZE.contains(mode) {
            return reply.error(Errno::EOPNOTSUPP);
        }
        // Nothing needs to be reserved in memory.
        reply.ok();
    }

    fn readdir(
        &self,
        _: &Request,
        id: INodeNo,
        _: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        let disk = self.disk();
        let Some(Content::Dir(names)) = disk.node(id.0).map(|node| &node.content) else {
            return reply.error(Errno::ENOENT);
        };
        for (next_offset, (name, id)) in (1..).zip(&names.current).skip(index(offset)) {
            let is_dir = matches!(disk.node(*id).map(|node| &node.content), Some(Content::Dir(_)));
            let kind = if is_dir { FileType::Directory } else { FileType::RegularFile };
            if reply.add(INodeNo(*id), next_offset, kind, name) {
                break;
            }
        }
        reply.ok();
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        reply.statfs(BLOCKS, BLOCKS, BLOCKS, BLOCKS, BLOCKS, BLOCK, 255, BLOCK);
    }
}

/// The disk's root must have FUSE's root inode number.
const _: () = assert!(ROOT == INodeNo::ROOT.0);
