//! The disk as the logs see it. Before a segment file loses its name, its runs end durably. So a replay cannot undo a
//! compaction or a deletion, or write into a topic that was created again.

use std::io;
use std::path::Path;
use std::sync::Arc;

use world::disk::{DirEntry, LockGuard, Space};
use world::{Disk, File, OpenMode};

use super::Journal;
use super::file::JournaledFile;
use crate::segment::name;

pub(super) struct JournaledDisk(pub Arc<Journal>);

fn is_segment(path: &Path) -> bool {
    path.extension() == Some(name::LOG.as_ref())
}

/// Whether a file or directory with this name is only waiting to be removed.
fn is_deleted(path: &Path) -> bool {
    path.extension() == Some(name::DELETED.as_ref())
        || path.to_string_lossy().ends_with(name::DELETED_DIR)
}

/// Whether a replay could write to this path, or below it.
fn may_be_replayed(path: &Path) -> bool {
    is_segment(path) || path.file_name().and_then(|it| name::parse_dir(it.to_str()?)).is_some()
}

impl JournaledDisk {
    fn remove_with(&self, path: &Path, remove: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        if !may_be_replayed(path) {
            return remove();
        }
        self.0.discard(path)?;
        remove()?;
        self.0.segments.forget(path);
        Ok(())
    }
}

impl Disk for JournaledDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if !is_segment(path) {
            return self.0.disk.open(path, mode);
        }
        // In this order, a file that is being deleted is either complete or not found.
        let state = self.0.segments.get_or_create(path);
        let file = self.0.disk.open(path, mode)?;
        Ok(Arc::new(JournaledFile { file, state, journal: Arc::clone(&self.0) }))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.remove_with(path, || self.0.disk.remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.remove_with(path, || self.0.disk.remove_dir_all(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if !is_deleted(to) {
            // A power loss may undo the rename, so the replaced file has to be complete too.
            for state in [from, to].into_iter().flat_map(|path| self.0.segments.under(path)) {
                self.0.write_back(&state)?;
            }
        }
        self.remove_with(from, || self.remove_with(to, || self.0.disk.rename(from, to)))
    }

    fn exchange(&self, from: &Path, to: &Path) -> io::Result<()> {
        assert!(!may_be_replayed(from) && !may_be_replayed(to), "segments are not exchanged");
        self.0.disk.exchange(from, to)
    }

    fn link(&self, file: &dyn File, path: &Path) -> io::Result<()> {
        self.0.disk.link(file, path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.0.disk.create_dir_all(path)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let states = self.0.segments.under(path);
        let in_dir = states.iter().filter(|state| state.path.parent() == Some(path));
        let buffered: Vec<_> =
            in_dir.filter_map(|state| state.path.file_name().zip(state.buffer().end())).collect();
        let mut entries = self.0.disk.read_dir(path)?;
        for (name, end) in buffered {
            if let Some(entry) = entries.iter_mut().find(|entry| *name == *entry.name) {
                entry.len = entry.len.max(end);
            }
        }
        Ok(entries)
    }

    fn exists(&self, path: &Path) -> bool {
        self.0.disk.exists(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.0.disk.sync_dir(path)
    }

    fn sync_volume(&self, path: &Path) -> io::Result<()> {
        match self.0.disk.sync_volume(path) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => Err(error),
            result => self.0.check_sync(result),
        }
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.0.disk.space(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn LockGuard>> {
        self.0.disk.lock(path)
    }

    fn is_locked(&self, path: &Path) -> bool {
        self.0.disk.is_locked(path)
    }

    fn boot_id(&self, path: &Path) -> Option<String> {
        self.0.disk.boot_id(path)
    }

    fn file_id(&self, path: &Path) -> Option<u64> {
        self.0.disk.file_id(path)
    }

    fn device_bytes_read(&self) -> u64 {
        self.0.disk.device_bytes_read()
    }

    fn supports_direct_writes(&self, path: &Path) -> bool {
        self.0.disk.supports_direct_writes(path)
    }
}
