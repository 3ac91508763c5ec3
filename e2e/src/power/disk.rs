//! An in-memory disk that tracks what was synced. A power loss may discard everything else: file
//! contents by page, and entries by directory.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::time::SystemTime;

use world::simulated::SeededRng;

/// The inode number of the root directory.
pub(super) const ROOT: u64 = 1;
const PAGE: usize = 4096;

/// What a power loss does to unsynced pages.
pub(super) enum Unsynced {
    Lost,
    /// Each file keeps none, about half, or all of them.
    Random(SeededRng),
}

/// An in-memory file system.
#[derive(Clone)]
pub(super) struct Disk {
    nodes: BTreeMap<u64, Inode>,
    next_id: u64,
}

/// A file or directory, independent of its names.
#[derive(Clone)]
pub(super) struct Inode {
    /// The modification time.
    pub(super) modified: SystemTime,
    /// The file's data or the directory's entries.
    pub(super) content: Content,
}

/// The content of an inode, in its current and its synced version.
#[derive(Clone)]
pub(super) enum Content {
    /// A regular file.
    File(FileData),
    /// A directory, which maps names to inodes.
    Dir(DirEntries),
}

#[derive(Clone, Default)]
pub(super) struct FileData {
    current: Vec<u8>,
    synced: Vec<u8>,
    /// The pages that may differ from the synced version.
    dirty: BTreeSet<usize>,
}

#[derive(Clone, Default)]
pub(super) struct DirEntries {
    pub(super) current: BTreeMap<OsString, u64>,
    synced: BTreeMap<OsString, u64>,
}

impl Disk {
    pub(super) fn new() -> Self {
        let mut disk = Self { nodes: BTreeMap::new(), next_id: ROOT };
        disk.allocate(Content::Dir(DirEntries::default()));
        disk
    }

    pub(super) fn node(&self, id: u64) -> Option<&Inode> {
        self.nodes.get(&id)
    }

    /// Returns a file's data for modification, and updates its modification time.
    pub(super) fn file_mut(&mut self, id: u64) -> Option<&mut FileData> {
        let node = self.nodes.get_mut(&id)?;
        match &mut node.content {
            Content::File(data) => {
                node.modified = SystemTime::now();
                Some(data)
            }
            Content::Dir(_) => None,
        }
    }

    /// Returns a directory's entries for modification.
    pub(super) fn dir_mut(&mut self, id: u64) -> Option<&mut DirEntries> {
        match &mut self.nodes.get_mut(&id)?.content {
            Content::Dir(entries) => Some(entries),
            Content::File(_) => None,
        }
    }

    /// Looks up `name` in a directory.
    pub(super) fn find(&self, dir: u64, name: &OsStr) -> Option<u64> {
        match &self.nodes.get(&dir)?.content {
            Content::Dir(entries) => entries.current.get(name).copied(),
            Content::File(_) => None,
        }
    }

    /// Creates an inode and links it into a directory.
    pub(super) fn create(&mut self, dir: u64, name: &OsStr, content: Content) -> Option<u64> {
        self.dir_mut(dir)?;
        let id = self.allocate(content);
        self.dir_mut(dir)?.current.insert(name.to_owned(), id);
        Some(id)
    }

    fn allocate(&mut self, content: Content) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        self.nodes.insert(id, Inode { modified: SystemTime::now(), content });
        id
    }

    /// Makes the current content of a file or directory durable.
    pub(super) fn sync(&mut self, id: u64) {
        match self.nodes.get_mut(&id).map(|node| &mut node.content) {
            Some(Content::File(data)) => data.sync(),
            Some(Content::Dir(entries)) => entries.synced.clone_from(&entries.current),
            None => {}
        }
    }

    /// Discards all, some or none of the unsynced data.
    pub(super) fn lose_power(&mut self, unsynced: &mut Unsynced) {
        for node in self.nodes.values_mut() {
            match &mut node.content {
                Content::File(data) => data.lose_power(unsynced),
                Content::Dir(entries) => entries.current.clone_from(&entries.synced),
            }
        }
        let mut reachable = BTreeSet::from([ROOT]);
        let mut pending = vec![ROOT];
        while let Some(id) = pending.pop() {
            if let Some(Content::Dir(entries)) = self.nodes.get(&id).map(|node| &node.content) {
                pending.extend(entries.current.values().filter(|id| reachable.insert(**id)));
            }
        }
        self.nodes.retain(|id, _| reachable.contains(id));
    }
}

impl FileData {
    pub(super) fn len(&self) -> usize {
        self.current.len()
    }

    /// Returns up to `len` bytes at `offset`.
    pub(super) fn read(&self, offset: usize, len: usize) -> &[u8] {
        let end = offset.saturating_add(len).min(self.current.len());
        &self.current[offset.min(end)..end]
    }

    pub(super) fn write(&mut self, offset: usize, data: &[u8]) {
        let end = offset + data.len();
        if self.current.len() < end {
            self.resize(end);
        }
        self.current[offset..end].copy_from_slice(data);
        self.dirty.extend(offset / PAGE..end.div_ceil(PAGE));
    }

    pub(super) fn resize(&mut self, len: usize) {
        let (first, last) = (self.current.len().min(len), self.current.len().max(len));
        self.current.resize(len, 0);
        self.dirty.extend(first / PAGE..last.div_ceil(PAGE));
    }

    fn sync(&mut self) {
        self.synced.resize(self.current.len(), 0);
        for page in std::mem::take(&mut self.dirty) {
            let (from, to) = (page * PAGE, ((page + 1) * PAGE).min(self.current.len()));
            if from < to {
                self.synced[from..to].copy_from_slice(&self.current[from..to]);
            }
        }
    }

    fn lose_power(&mut self, unsynced: &mut Unsynced) {
        let dirty = std::mem::take(&mut self.dirty);
        let Unsynced::Random(rng) = unsynced else { return self.current.clone_from(&self.synced) };
        let keep_halves = rng.in_range(0..3);
        let mut surviving = self.synced.clone();
        for page in dirty {
            let (from, to) = (page * PAGE, ((page + 1) * PAGE).min(self.current.len()));
            if from < to && rng.chance(keep_halves, 2) {
                surviving.resize(surviving.len().max(to), 0);
                surviving[from..to].copy_from_slice(&self.current[from..to]);
            }
        }
        self.current.clone_from(&surviving);
        self.synced = surviving;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(disk: &mut Disk, name: &str) -> u64 {
        disk.create(ROOT, OsStr::new(name), Content::File(FileData::default())).unwrap()
    }

    fn lose_power(disk: &mut Disk, seed: u64) {
        disk.lose_power(&mut Unsynced::Random(SeededRng::new(seed, &["test"])));
    }

    #[test]
    fn synced_data_survives() {
        for seed in 0..50 {
            let mut disk = Disk::new();
            let id = file(&mut disk, "log");
            disk.file_mut(id).unwrap().write(0, &[1; 10_000]);
            disk.sync(id);
            disk.sync(ROOT);
            disk.file_mut(id).unwrap().write(10_000, &[2; 10_000]);
            lose_power(&mut disk, seed);
            assert_eq!(disk.find(ROOT, OsStr::new("log")), Some(id));
            let data = disk.file_mut(id).unwrap();
            assert_eq!(data.read(0, 10_000), [1; 10_000]);
            assert!(data.read(10_000, 10_000).iter().all(|byte| [0, 2].contains(byte)));
        }
    }

    #[test]
    fn unsynced_data_may_be_partly_lost() {
        let mut surviving = BTreeSet::new();
        for seed in 0..50 {
            let mut disk = Disk::new();
            let id = file(&mut disk, "log");
            disk.sync(ROOT);
            disk.file_mut(id).unwrap().write(0, &[1; 3 * PAGE]);
            lose_power(&mut disk, seed);
            let data = disk.file_mut(id).unwrap();
            surviving
                .insert(data.read(0, 3 * PAGE).iter().filter(|byte| **byte == 1).count() / PAGE);
        }
        assert_eq!(surviving, BTreeSet::from([0, 1, 2, 3]));
    }

    #[test]
    fn entry_is_durable_only_after_its_directory_is_synced() {
        let mut disk = Disk::new();
        let old = file(&mut disk, "old");
        disk.sync(old);
        disk.sync(ROOT);
        let new = file(&mut disk, "new");
        disk.sync(new);
        disk.dir_mut(ROOT).unwrap().current.remove(OsStr::new("old"));
        lose_power(&mut disk, 1);
        assert_eq!(disk.find(ROOT, OsStr::new("old")), Some(old));
        assert_eq!(disk.find(ROOT, OsStr::new("new")), None);
        assert!(disk.node(new).is_none());
    }

    #[test]
    fn unsynced_truncation_is_undone() {
        let mut disk = Disk::new();
        let id = file(&mut disk, "log");
        disk.sync(ROOT);
        disk.file_mut(id).unwrap().write(0, &[1; 100]);
        disk.sync(id);
        disk.file_mut(id).unwrap().resize(10);
        assert_eq!(disk.file_mut(id).unwrap().len(), 10);
        lose_power(&mut disk, 1);
        assert_eq!(disk.file_mut(id).unwrap().len(), 100);
    }
}
