//! The process behind a volume: it serves the image of the loop device as a FUSE file, from memory.
//!
//! A process that waits for its own FUSE file cannot be killed, so this one never touches the file system. It follows
//! the [`Request`]s on its input, and cleans up when that ends, which it also does when the benchmark is killed.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, ensure};
use e2e::cache::run;
use fuser::{
    Config, Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, INodeNo, KernelConfig,
    LockOwner, OpenFlags, ReplyAttr, ReplyData, ReplyOpen, ReplyWrite, WriteFlags,
};
use rustix::fs::{MemfdFlags, memfd_create};
use world::sync::lock;

use super::limits::{self, Limits};
use super::{FileSystem, Request, Spec, Status, Usage};

/// Only the blocks that were ever written take memory.
const IMAGE_BYTES: u64 = 8 << 30;
/// More than a loop device has in flight.
const QUEUE_DEPTH: u16 = 1024;

/// Mounts a volume, and serves it until the input has ended and nothing uses it.
pub(crate) fn serve(spec: &Spec) -> Result<()> {
    let image = File::from(memfd_create("volume", MemfdFlags::CLOEXEC)?);
    image.set_len(IMAGE_BYTES)?;
    let device = Arc::new(Device { image, created_at: Instant::now(), state: Mutex::default() });
    let (queue, in_flight) = mpsc::channel();
    std::thread::spawn({
        let device = Arc::clone(&device);
        move || device.complete(&in_flight)
    });

    let dir = tempfile::Builder::new().prefix("klamm-volume-").tempdir()?;
    let image_path = dir.path().join("image");
    let mount_point = dir.path().join("volume");
    File::create(&image_path)?;
    fs::create_dir(&mount_point)?;
    let file = ImageFile { device: Arc::clone(&device), queue };
    let session = fuser::spawn_mount(file, &image_path, &Config::default())
        .context("cannot mount the image; a cloud volume needs root and /dev/fuse")?;
    mount(spec.file_system, &image_path, &mount_point)?;
    let time_slice = spec.time_slice_ms.map(Duration::from_millis);
    lock(&device.state).limits =
        Some(Limits::new(Duration::from_millis(spec.latency_ms), time_slice));

    let result = device.follow_requests(&mount_point);
    lock(&device.state).limits = None;
    // After an interrupt, brokers may still be stopping. The loop device goes with its last user, and the session with it.
    run(Command::new("umount").arg("--lazy").arg(&mount_point).arg(&image_path))?;
    // This also removes the copies of both mounts from other namespaces.
    dir.close()?;
    session.join()?;
    result
}

/// Creates a file system on the image, and mounts it through a loop device that detaches itself at the unmount.
fn mount(file_system: FileSystem, image: &Path, mount_point: &Path) -> Result<()> {
    // With direct I/O, the device has many requests in flight, and passes each one on as Linux has merged it.
    let device =
        run(Command::new("losetup").args(["--find", "--show", "--direct-io=on"]).arg(image))?;
    let device = device.trim();
    let (mkfs, options): (_, &[&str]) = match file_system {
        // Otherwise ext4 would zero its inode tables during the measurement.
        FileSystem::Ext4 => ("mkfs.ext4", &["-E", "nodiscard,assume_storage_prezeroed=1"]),
        FileSystem::Xfs => ("mkfs.xfs", &["-K"]),
    };
    let format_and_mount = || {
        let direct = run(Command::new("losetup").args(["--noheadings", "--output=DIO", device]))?;
        ensure!(direct.trim() == "1", "this kernel has no direct I/O from a loop device to FUSE");
        run(Command::new(mkfs).arg("-q").args(options).arg(device))?;
        run(Command::new("mount").args(["-o", "nodiscard", device]).arg(mount_point))
    };
    let mounted = format_and_mount();
    run(Command::new("losetup").args(["--detach", device]))?;
    mounted.map(drop)
}

struct Device {
    image: File,
    created_at: Instant,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// There are none while the file system is created or unmounted.
    limits: Option<Limits>,
    usage: Usage,
}

struct InFlight {
    completes_at: Instant,
    reply: Reply,
}

enum Reply {
    Read { reply: ReplyData, offset: u64, bytes: u32 },
    Write { reply: ReplyWrite, bytes: u32 },
}

impl Device {
    fn follow_requests(&self, mount_point: &Path) -> Result<()> {
        for line in std::io::stdin().lines() {
            let mut state = lock(&self.state);
            match serde_json::from_str(&line?)? {
                Request::Status => {}
                Request::Stall(duration) => {
                    let limits = state.limits.as_mut().expect("a mounted volume has limits");
                    limits.stall_until(self.created_at.elapsed() + duration);
                }
            }
            let status = Status { mount_point: mount_point.to_owned(), usage: state.usage };
            drop(state);
            // `println` would panic if the benchmark has been killed.
            let line = serde_json::to_string(&status)? + "\n";
            std::io::Write::write_all(&mut std::io::stdout(), line.as_bytes())?;
        }
        Ok(())
    }

    /// Counts a request, and returns when it completes.
    fn admit(&self, bytes: u32, is_write: bool) -> Instant {
        let now = self.created_at.elapsed();
        let State { limits, usage } = &mut *lock(&self.state);
        let Some(limits) = limits else { return self.created_at };
        let counts = if is_write { &mut usage.writes } else { &mut usage.reads };
        counts.requests += u64::from(limits::requests(bytes));
        counts.bytes += u64::from(bytes);
        self.created_at + limits.admit(now, bytes)
    }

    fn complete(&self, in_flight: &mpsc::Receiver<InFlight>) {
        let mut buffer = Vec::new();
        for InFlight { completes_at, reply } in in_flight {
            let wait = || std::thread::sleep(completes_at.duration_since(Instant::now()));
            match reply {
                Reply::Write { reply, bytes } => {
                    wait();
                    reply.written(bytes);
                }
                Reply::Read { reply, offset, bytes } => {
                    buffer.resize(bytes as usize, 0);
                    let result = self.image.read_at(&mut buffer, offset);
                    wait();
                    match result {
                        Ok(length) => reply.data(&buffer[..length]),
                        Err(_) => reply.error(Errno::EIO),
                    }
                }
            }
        }
    }
}

/// A file system whose root is the image. It implements no `fsync`, so a flush is free, as without a write cache.
struct ImageFile {
    device: Arc<Device>,
    queue: mpsc::Sender<InFlight>,
}

impl ImageFile {
    fn enqueue(&self, completes_at: Instant, reply: Reply) {
        self.queue.send(InFlight { completes_at, reply }).expect("the receiver outlives the queue");
    }
}

impl Filesystem for ImageFile {
    fn init(&mut self, _: &fuser::Request, config: &mut KernelConfig) -> std::io::Result<()> {
        config.set_max_background(QUEUE_DEPTH).expect("the depth is not zero");
        Ok(())
    }

    fn getattr(&self, _: &fuser::Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let attributes = FileAttr {
            ino,
            size: IMAGE_BYTES,
            blocks: IMAGE_BYTES / 512,
            atime: SystemTime::UNIX_EPOCH,
            mtime: SystemTime::UNIX_EPOCH,
            ctime: SystemTime::UNIX_EPOCH,
            crtime: SystemTime::UNIX_EPOCH,
            kind: FileType::RegularFile,
            perm: 0o600,
            nlink: 1,
            uid: 0,
            gid: 0,
            rdev: 0,
            blksize: 4096,
            flags: 0,
        };
        reply.attr(&Duration::from_hours(24), &attributes);
    }

    fn open(&self, _: &fuser::Request, _: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        let flags = FopenFlags::FOPEN_DIRECT_IO | FopenFlags::FOPEN_PARALLEL_DIRECT_WRITES;
        reply.opened(FileHandle(0), flags);
    }

    fn read(
        &self,
        _: &fuser::Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        bytes: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        self.enqueue(self.device.admit(bytes, false), Reply::Read { reply, offset, bytes });
    }

    fn write(
        &self,
        _: &fuser::Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let bytes = u32::try_from(data.len()).expect("a write is small");
        // The copy is part of the latency.
        let completes_at = self.device.admit(bytes, true);
        match self.device.image.write_all_at(data, offset) {
            Ok(()) => self.enqueue(completes_at, Reply::Write { reply, bytes }),
            Err(_) => reply.error(Errno::EIO),
        }
    }
}
