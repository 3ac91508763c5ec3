//! An in-memory disk that tracks what was synced. A power loss may discard everything else: file
//! contents by page, and entries by directory.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::ops::Range;
use std::sync::Arc;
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

/// An in-memory file system. Its clones share their unchanged pages.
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
    current: Pages,
    synced: Pages,
    /// The pages that may differ from the synced version.
    dirty: BTreeSet<usize>,
}

/// One version of a file. A missing page is all zeros, and so are the bytes beyond the length.
#[derive(Clone, Default)]
struct Pages {
    pages: Vec<Option<Arc<[u8; PAGE]>>>,
    len: usize,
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

    /// Takes the content of `other`. Inode numbers are not reused, because the kernel may remember them.
    pub(super) fn replace(&mut self, other: Self) {
        self.nodes = other.nodes;
        self.next_id = self.next_id.max(other.next_id);
    }

    /// Returns what a power loss would leave.
    pub(super) fn after_power_loss(&self, unsynced: &mut Unsynced) -> Self {
        let mut disk = self.clone();
        disk.lose_power(unsynced);
        disk
    }

    /// Discards all, some or none of the unsynced data.
    fn lose_power(&mut self, unsynced: &mut Unsynced) {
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

impl Pages {
    fn resize(&mut self, len: usize) {
        self.pages.resize(len.div_ceil(PAGE), None);
        if len < self.len
            && let Some(Some(last)) = self.pages.get_mut(len / PAGE)
        {
            Arc::make_mut(last)[len % PAGE..].fill(0);
        }
        self.len = len;
    }

    /// Takes over a page of `other`, if that has it, and grows to include it.
    fn copy_page(&mut self, other: &Self, page: usize) {
        if let Some(content) = other.pages.get(page) {
            self.resize(self.len.max(other.len.min((page + 1) * PAGE)));
            self.pages[page].clone_from(content);
        }
    }
}

/// Splits a range of bytes into page numbers and the ranges within those pages.
fn split_into_pages(bytes: Range<usize>) -> impl Iterator<Item = (usize, Range<usize>)> {
    (bytes.start / PAGE..bytes.end.div_ceil(PAGE)).map(move |page| {
        let start = page * PAGE;
        (page, bytes.start.saturating_sub(start)..PAGE.min(bytes.end - start))
    })
}

impl FileData {
    pub(super) fn len(&self) -> usize {
        self.current.len
    }

    /// Returns up to `len` bytes at `offset`.
    pub(super) fn read(&self, offset: usize, len: usize) -> Vec<u8> {
        let end = offset.saturating_add(len).min(self.len());
        let mut bytes = Vec::new();
        for (page, range) in split_into_pages(offset.min(end)..end) {
            bytes.extend(&self.current.pages[page].as_deref().unwrap_or(&[0; PAGE])[range]);
        }
        bytes
    }

    pub(super) fn write(&mut self, offset: usize, mut data: &[u8]) {
        let end = offset + data.len();
        if self.len() < end {
            self.resize(end);
        }
        for (page, range) in split_into_pages(offset..end) {
            let (part, rest) = data.split_at(range.len());
            let content = self.current.pages[page].get_or_insert_with(|| Arc::new([0; PAGE]));
            Arc::make_mut(content)[range].copy_from_slice(part);
            self.dirty.insert(page);
            data = rest;
        }
    }

    pub(super) fn resize(&mut self, len: usize) {
        self.dirty.extend(self.len().min(len) / PAGE..self.len().max(len).div_ceil(PAGE));
        self.current.resize(len);
    }

    fn sync(&mut self) {
        self.synced.resize(self.current.len);
        for page in std::mem::take(&mut self.dirty) {
            self.synced.copy_page(&self.current, page);
        }
    }

    fn lose_power(&mut self, unsynced: &mut Unsynced) {
        let dirty = std::mem::take(&mut self.dirty);
        if let Unsynced::Random(rng) = unsynced {
            let keep_halves = rng.in_range(0..3);
            for page in dirty {
                if rng.chance(keep_halves, 2) {
                    self.synced.copy_page(&self.current, page);
                }
            }
        }
        self.current.clone_from(&self.synced);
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
    fn holes_and_truncated_bytes_read_as_zeros() {
        let mut data = FileData::default();
        data.write(PAGE - 2, &[1, 2, 3, 4]);
        let before = data.clone();
        data.resize(PAGE + 1);
        data.write(3 * PAGE, &[5]);
        assert_eq!(data.read(PAGE - 3, 5), [0, 1, 2, 3, 0]);
        assert_eq!(data.read(3 * PAGE - 1, 10), [0, 5]);
        assert_eq!(before.read(PAGE, 10), [3, 4]);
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
