//! Keeps a copy of each transaction index, and compares the two on every read.
//!
//! Kafka's index formats have no checksum. The offset and time indexes can be checked against the
//! log, but a wrong transaction index entry would expose aborted records.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use world::{Disk, File, OpenMode};

use super::name;

fn copy_path(path: &Path) -> Option<PathBuf> {
    (path.extension()? == name::TXN_INDEX).then(|| path.with_extension(name::TXN_INDEX_COPY))
}

/// Opens an index file, along with its copy if it has one.
pub(crate) fn open(disk: &dyn Disk, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
    let index = disk.open(path, mode)?;
    let Some(copy) = copy_path(path) else { return Ok(index) };
    let marker = path.with_file_name(name::HAS_ABORTS);
    if mode == OpenMode::Create && !disk.exists(&marker) {
        disk.open(&marker, mode)?;
    }
    Ok(Arc::new(FileWithCopy([index, disk.open(&copy, mode)?])))
}

/// Removes an index file, along with its copy if it has one.
pub(crate) fn remove(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    if let Some(copy) = copy_path(path).filter(|copy| disk.exists(copy)) {
        disk.remove_file(&copy)?;
    }
    disk.remove_file(path)
}

struct FileWithCopy([Arc<dyn File>; 2]);

impl File for FileWithCopy {
    fn write_all_at(&self, buffers: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.0.iter().try_for_each(|file| file.write_all_at(buffers, offset))
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let len = self.0[0].read_at(buffer, offset)?;
        let mut copy = vec![0; len];
        self.0[1].read_exact_at(&mut copy, offset)?;
        let problem = "the transaction index differs from its copy; a restart rebuilds both";
        (buffer[..len] == copy)
            .then_some(len)
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, problem))
    }

    fn read_at_nowait(&self, _buffer: &mut [u8], _offset: u64) -> io::Result<usize> {
        Err(io::ErrorKind::WouldBlock.into())
    }

    fn len(&self) -> io::Result<u64> {
        self.0[0].len()
    }

    fn modified_ms(&self) -> io::Result<i64> {
        self.0[0].modified_ms()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.iter().try_for_each(|file| file.set_len(len))
    }

    fn preallocate(&self, len: u64) -> io::Result<()> {
        self.0.iter().try_for_each(|file| file.preallocate(len))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.iter().try_for_each(|file| file.sync_data())
    }

    fn drop_cached(&self, offset: u64, len: u64) {
        self.0.iter().for_each(|file| file.drop_cached(offset, len));
    }

    fn is_resident(&self, offset: u64, len: u64) -> bool {
        self.0.iter().all(|file| file.is_resident(offset, len))
    }
}
