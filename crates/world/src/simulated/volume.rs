//! An in-memory file system: the state that a running process sees, and the state that a power loss
//! would leave.
//!
//! The `content` module handles file content. Each creation, removal or rename of a directory entry
//! is one atomic change, which stays pending until a directory that it touches is synced. A power
//! loss keeps any subset of the pending changes.
//!
//! This module is independent of processes, fault injection and time.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;
use std::path::{Component, Path};

use super::content::{FileContent, Survival};
use super::random::SeededRng;

/// The root directory.
const ROOT: Inode = Inode(0);

/// The maximum file length. Exceeding it indicates a bug in the code under test.
const FILE_LEN_MAX: u64 = 1 << 28;

/// Identifies a file or directory independently of its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Inode(u64);

/// Maps a parent directory and a name to a file or directory.
type DirEntries = BTreeMap<(Inode, String), Inode>;

/// A change of directory entries, which a crash keeps completely or not at all.
type EntryChange = Vec<((Inode, String), Option<Inode>)>;

#[derive(Clone, Debug)]
enum Node {
    File(FileContent),
    Dir,
}

/// A simulated file system.
#[derive(Clone, Debug)]
pub(super) struct Volume {
    nodes: BTreeMap<Inode, Node>,
    next_inode: u64,
    entries: DirEntries,
    synced_entries: DirEntries,
    unsynced_changes: Vec<EntryChange>,
    capacity: u64,
    used: u64,
}

fn not_found(path: &Path) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("{}: no such file or folder", path.display()))
}

impl Volume {
    /// Creates an empty volume of `capacity` bytes.
    pub(super) fn new(capacity: u64) -> Self {
        Self {
            nodes: BTreeMap::from([(ROOT, Node::Dir)]),
            next_inode: 1,
            entries: DirEntries::new(),
            synced_entries: DirEntries::new(),
            unsynced_changes: Vec::new(),
            capacity,
            used: 0,
        }
    }

    // Directory entries.

    /// Resolves `path` to an inode.
    pub(super) fn find(&self, path: &Path) -> Option<Inode> {
        let mut inode = ROOT;
        for component in path.components() {
            match component {
                Component::RootDir | Component::CurDir => {}
                Component::Normal(name) => {
                    inode = *self.entries.get(&(inode, name.to_str()?.to_owned()))?;
                }
                Component::ParentDir | Component::Prefix(_) => return None,
            }
        }
        Some(inode)
    }

    fn entry_key(&self, path: &Path) -> io::Result<(Inode, String)> {
        let name = path.file_name().and_then(|name| name.to_str());
        let name = name.ok_or_else(|| io::Error::from(io::ErrorKind::InvalidInput))?;
        let dir = self.find(path.parent().unwrap_or(Path::new("/")));
        match dir {
            Some(dir) if self.is_dir(dir) => Ok((dir, name.to_owned())),
            Some(_) => Err(io::ErrorKind::NotADirectory.into()),
            None => Err(not_found(path)),
        }
    }

    pub(super) fn is_dir(&self, inode: Inode) -> bool {
        matches!(self.nodes.get(&inode), Some(Node::Dir))
    }

    fn change_entries(&mut self, change: EntryChange) {
        apply(&mut self.entries, &change);
        self.unsynced_changes.push(change);
    }

    fn add(&mut self, key: (Inode, String), node: Node) -> Inode {
        let inode = Inode(self.next_inode);
        self.next_inode += 1;
        self.nodes.insert(inode, node);
        self.change_entries(vec![(key, Some(inode))]);
        inode
    }

    /// Opens a file, creating it if `create` is set. With `exclusive`, the file must not exist.
    pub(super) fn open(&mut self, path: &Path, create: bool, exclusive: bool) -> io::Result<Inode> {
        match self.find(path) {
            Some(_) if exclusive => Err(io::ErrorKind::AlreadyExists.into()),
            Some(inode) if self.is_dir(inode) => Err(io::ErrorKind::IsADirectory.into()),
            Some(inode) => Ok(inode),
            None if create => {
                let key = self.entry_key(path)?;
                Ok(self.add(key, Node::File(FileContent::default())))
            }
            None => Err(not_found(path)),
        }
    }

    pub(super) fn remove_file(&mut self, path: &Path) -> io::Result<()> {
        let inode = self.find(path).ok_or_else(|| not_found(path))?;
        if self.is_dir(inode) {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        let key = self.entry_key(path)?;
        self.used -= self.content(inode)?.allocated_bytes();
        self.change_entries(vec![(key, None)]);
        Ok(())
    }

    pub(super) fn remove_dir_all(&mut self, path: &Path) -> io::Result<()> {
        let Some(inode) = self.find(path) else { return Ok(()) };
        if !self.is_dir(inode) {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        for (name, child) in self.children(inode) {
            let child_path = path.join(name);
            if self.is_dir(child) {
                self.remove_dir_all(&child_path)?;
            } else {
                self.remove_file(&child_path)?;
            }
        }
        let key = self.entry_key(path)?;
        self.change_entries(vec![(key, None)]);
        Ok(())
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let inode = self.find(from).ok_or_else(|| not_found(from))?;
        let (old, new) = (self.entry_key(from)?, self.entry_key(to)?);
        if old == new {
            return Ok(());
        }
        if to.starts_with(from) {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        if let Some(replaced) = self.find(to) {
            match (self.is_dir(inode), self.is_dir(replaced)) {
                (false, true) => return Err(io::ErrorKind::IsADirectory.into()),
                (true, false) => return Err(io::ErrorKind::NotADirectory.into()),
                (true, true) if !self.children(replaced).is_empty() => {
                    return Err(io::ErrorKind::DirectoryNotEmpty.into());
                }
                (true, true) => {}
                (false, false) => self.used -= self.content(replaced)?.allocated_bytes(),
            }
        }
        self.change_entries(vec![(old, None), (new, Some(inode))]);
        Ok(())
    }

    /// Swaps the names of two files.
    pub(super) fn exchange(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let (first, second) = (
            self.find(from).ok_or_else(|| not_found(from))?,
            self.find(to).ok_or_else(|| not_found(to))?,
        );
        if self.is_dir(first) || self.is_dir(second) {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        let (from, to) = (self.entry_key(from)?, self.entry_key(to)?);
        self.change_entries(vec![(from, Some(second)), (to, Some(first))]);
        Ok(())
    }

    pub(super) fn create_dir_all(&mut self, path: &Path) -> io::Result<()> {
        let mut current = Path::new("/").to_path_buf();
        for component in path.components() {
            let Component::Normal(name) = component else { continue };
            current.push(name);
            match self.find(&current) {
                Some(inode) if self.is_dir(inode) => {}
                Some(_) => return Err(io::ErrorKind::NotADirectory.into()),
                None => {
                    let key = self.entry_key(&current)?;
                    self.add(key, Node::Dir);
                }
            }
        }
        Ok(())
    }

    /// Returns the entries of a directory, sorted by name.
    pub(super) fn children(&self, dir: Inode) -> Vec<(String, Inode)> {
        let from = (dir, String::new());
        let to = (Inode(dir.0 + 1), String::new());
        let range = (Bound::Included(from), Bound::Excluded(to));
        self.entries.range(range).map(|((_, name), inode)| (name.clone(), *inode)).collect()
    }

    /// Makes the pending changes that touch a directory durable.
    pub(super) fn sync_dir(&mut self, path: &Path) -> io::Result<()> {
        let dir = self.find(path).ok_or_else(|| not_found(path))?;
        let pending = std::mem::take(&mut self.unsynced_changes);
        for change in pending {
            if change.iter().any(|((parent, _), _)| *parent == dir) {
                apply(&mut self.synced_entries, &change);
            } else {
                self.unsynced_changes.push(change);
            }
        }
        Ok(())
    }

    pub(super) fn sync(&mut self) {
        for change in std::mem::take(&mut self.unsynced_changes) {
            apply(&mut self.synced_entries, &change);
        }
        for node in self.nodes.values_mut() {
            if let Node::File(content) = node {
                content.sync();
            }
        }
    }

    // File content.

    fn content(&self, inode: Inode) -> io::Result<&FileContent> {
        match self.nodes.get(&inode) {
            Some(Node::File(content)) => Ok(content),
            Some(Node::Dir) => Err(io::ErrorKind::IsADirectory.into()),
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn content_mut(&mut self, inode: Inode) -> io::Result<&mut FileContent> {
        match self.nodes.get_mut(&inode) {
            Some(Node::File(content)) => Ok(content),
            Some(Node::Dir) => Err(io::ErrorKind::IsADirectory.into()),
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    pub(super) fn len(&self, inode: Inode) -> io::Result<u64> {
        Ok(self.content(inode)?.bytes.len() as u64)
    }

    pub(super) fn read(&self, inode: Inode, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let bytes = &self.content(inode)?.bytes;
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
        let available = &bytes[start..];
        let read = available.len().min(buffer.len());
        buffer[..read].copy_from_slice(&available[..read]);
        Ok(read)
    }

    /// Writes as many bytes as fit, and fails with `StorageFull` if some did not.
    pub(super) fn write(&mut self, inode: Inode, bytes: &[u8], offset: u64) -> io::Result<()> {
        let allocated = self.content(inode)?.allocated_bytes();
        let len_max = allocated.saturating_add(self.available()).min(FILE_LEN_MAX);
        let writable = len_max.max(allocated).saturating_sub(offset);
        let write_len = bytes.len().min(usize::try_from(writable).unwrap_or(usize::MAX));
        if write_len > 0 {
            let content = self.content_mut(inode)?;
            content.write(&bytes[..write_len], usize::try_from(offset).map_err(io::Error::other)?);
            self.used += self.content(inode)?.allocated_bytes() - allocated;
        }
        if write_len < bytes.len() {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "no space left on the volume"));
        }
        Ok(())
    }

    pub(super) fn set_len(&mut self, inode: Inode, len: u64) -> io::Result<()> {
        if len > FILE_LEN_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let content = self.content_mut(inode)?;
        let allocated = content.allocated_bytes();
        content.set_len(usize::try_from(len).map_err(io::Error::other)?);
        self.used = self.used - allocated + len;
        Ok(())
    }

    /// Allocates blocks up to `len`, either all or none.
    pub(super) fn preallocate(&mut self, inode: Inode, len: u64) -> io::Result<()> {
        let additional = len.saturating_sub(self.content(inode)?.allocated_bytes());
        if additional > self.available() {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "no space left on the volume"));
        }
        self.used += additional;
        let content = self.content_mut(inode)?;
        content.reserved = content.reserved.max(len);
        Ok(())
    }

    pub(super) fn sync_data(&mut self, inode: Inode) -> io::Result<()> {
        self.content_mut(inode)?.sync();
        Ok(())
    }

    /// Applies the effect of a failed sync of one file.
    pub(super) fn fail_sync(&mut self, inode: Inode) -> io::Result<()> {
        self.content_mut(inode)?.fail_sync();
        Ok(())
    }

    /// Applies the effect of a failed sync of the whole volume.
    pub(super) fn fail_volume_sync(&mut self) {
        for node in self.nodes.values_mut() {
            if let Node::File(content) = node {
                content.fail_sync();
            }
        }
    }

    /// Evicts the clean pages of a range, so that reads return the content on disk.
    pub(super) fn drop_cached(&mut self, inode: Inode, offset: u64, len: u64) -> io::Result<()> {
        let to_usize = |offset| usize::try_from(offset).map_err(io::Error::other);
        let (from, to) = (to_usize(offset)?, to_usize(offset.saturating_add(len))?);
        self.content_mut(inode)?.drop_cached(from, to);
        Ok(())
    }

    /// Flips one bit both in memory and on disk, so that a later power loss does not repair it.
    pub(super) fn corrupt(&mut self, inode: Inode, offset: u64, bit: u8) -> io::Result<()> {
        let position = usize::try_from(offset).map_err(io::Error::other)?;
        self.content_mut(inode)?.corrupt(position, 1 << (bit % 8))
    }

    // Capacity and power loss.

    pub(super) fn set_capacity(&mut self, capacity: u64) {
        self.capacity = capacity;
    }

    pub(super) fn capacity(&self) -> u64 {
        self.capacity
    }

    pub(super) fn available(&self) -> u64 {
        self.capacity.saturating_sub(self.used)
    }

    /// Simulates a power loss, in which unsynced changes are randomly kept, lost or torn.
    pub(super) fn lose_power(&mut self, rng: &mut SeededRng) {
        let pending = std::mem::take(&mut self.unsynced_changes);
        let survival = Survival::draw(rng, pending.len());
        for (index, change) in pending.iter().enumerate() {
            if survival.survives(index, rng) {
                apply(&mut self.synced_entries, change);
            }
        }
        self.entries = self.synced_entries.clone();
        self.free_unlinked();
        for node in self.nodes.values_mut() {
            if let Node::File(content) = node {
                content.lose_power(rng);
            }
        }
        self.used = self.compute_usage();
    }

    /// Frees the unlinked files, once no process can hold them open.
    pub(super) fn free_unlinked(&mut self) {
        let pending = self.unsynced_changes.iter().flatten().filter_map(|(_, inode)| *inode);
        let mut reachable: Vec<Inode> = pending.chain([ROOT]).collect();
        let mut live = BTreeMap::new();
        while let Some(inode) = reachable.pop() {
            let Some(node) = self.nodes.remove(&inode) else { continue };
            let range = (inode, String::new())..(Inode(inode.0 + 1), String::new());
            for entries in [&self.entries, &self.synced_entries] {
                reachable.extend(entries.range(range.clone()).map(|(_, child)| *child));
            }
            live.insert(inode, node);
        }
        self.nodes = live;
        self.synced_entries.retain(|(dir, _), _| self.nodes.contains_key(dir));
        self.entries.retain(|(dir, _), _| self.nodes.contains_key(dir));
    }

    fn compute_usage(&self) -> u64 {
        let contents = self.entries.values().filter_map(|inode| self.content(*inode).ok());
        contents.map(FileContent::allocated_bytes).sum()
    }
}

fn apply(entries: &mut DirEntries, change: &EntryChange) {
    for (key, inode) in change {
        match inode {
            Some(inode) => {
                entries.insert(key.clone(), *inode);
            }
            None => {
                entries.remove(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::content::SECTOR_BYTES;
    use super::*;

    fn seeded_rng(seed: u64) -> SeededRng {
        SeededRng::new(seed, &["volume"])
    }

    /// Returns the content of a file after each of 200 differently seeded power losses.
    fn after_power_losses(volume: &Volume, path: &str) -> Vec<Option<Vec<u8>>> {
        let after = |seed| {
            let mut volume = volume.clone();
            volume.lose_power(&mut seeded_rng(seed));
            let inode = volume.find(Path::new(path))?;
            Some(volume.content(inode).unwrap().bytes.clone())
        };
        (0..200).map(after).collect()
    }

    fn synced_file(path: &str, bytes: &[u8]) -> (Volume, Inode) {
        let mut volume = Volume::new(1 << 20);
        let inode = volume.open(Path::new(path), true, true).unwrap();
        volume.write(inode, bytes, 0).unwrap();
        volume.sync_data(inode).unwrap();
        volume.sync_dir(Path::new("/")).unwrap();
        (volume, inode)
    }

    #[test]
    fn synced_data_survives_a_power_loss() {
        let (volume, _) = synced_file("/f", &[7; 3000]);
        assert!(
            after_power_losses(&volume, "/f")
                .iter()
                .all(|recovered| recovered.as_deref() == Some(&[7; 3000]))
        );
    }

    #[test]
    fn unsynced_data_is_kept_lost_or_torn_by_sector() {
        let (mut volume, inode) = synced_file("/f", &[1; 1024]);
        volume.write(inode, &[2; 2048], 512).unwrap();
        let recovered: Vec<Vec<u8>> =
            after_power_losses(&volume, "/f").into_iter().flatten().collect();
        let new: Vec<u8> = [vec![1; 512], vec![2; 2048]].concat();
        assert!(recovered.contains(&new), "the write can survive completely");
        assert!(recovered.contains(&vec![1; 1024]), "the write can be lost completely");
        let is_torn = |bytes: &&Vec<u8>| bytes.len() == 2560 && **bytes != new;
        assert!(recovered.iter().any(|bytes| is_torn(&bytes)), "the write can be torn");
        for bytes in &recovered {
            assert_eq!(bytes[..512], [1; 512], "an untouched sector is unchanged");
            for sector in bytes[512..].chunks(SECTOR_BYTES) {
                assert!(
                    sector.iter().all(|byte| *byte == sector[0]),
                    "sectors are written atomically"
                );
            }
        }
        let lost_before_kept =
            |bytes: &&Vec<u8>| bytes.len() == 2560 && bytes[512] != 2 && bytes[2559] == 2;
        assert!(
            recovered.iter().any(|bytes| lost_before_kept(&bytes)),
            "sectors can persist out of order"
        );
    }

    #[test]
    fn unsynced_truncation_can_be_reverted() {
        let (mut volume, inode) = synced_file("/f", &[1; 2000]);
        volume.set_len(inode, 100).unwrap();
        let recovered = after_power_losses(&volume, "/f");
        assert!(recovered.contains(&Some(vec![1; 100])));
        assert!(recovered.contains(&Some(vec![1; 2000])));
        volume.sync_data(inode).unwrap();
        assert!(
            after_power_losses(&volume, "/f")
                .iter()
                .all(|recovered| recovered.as_deref() == Some(&[1; 100]))
        );
    }

    #[test]
    fn new_entry_can_be_lost_until_its_directory_is_synced() {
        let mut volume = Volume::new(1 << 20);
        volume.create_dir_all(Path::new("/a/b")).unwrap();
        let inode = volume.open(Path::new("/a/b/f"), true, false).unwrap();
        volume.write(inode, b"x", 0).unwrap();
        volume.sync_data(inode).unwrap();
        volume.sync_dir(Path::new("/a/b")).unwrap();
        let count_lost = |recovered: &[Option<Vec<u8>>]| {
            recovered.iter().filter(|recovered| recovered.is_none()).count()
        };
        assert!(
            count_lost(&after_power_losses(&volume, "/a/b/f")) > 0,
            "the directory's own entry was not synced"
        );
        volume.sync_dir(Path::new("/a")).unwrap();
        volume.sync_dir(Path::new("/")).unwrap();
        assert_eq!(count_lost(&after_power_losses(&volume, "/a/b/f")), 0);
    }

    #[test]
    fn unsynced_rename_leaves_either_the_old_or_the_new_file() {
        let (mut volume, _) = synced_file("/f", b"old");
        let inode = volume.open(Path::new("/f.tmp"), true, true).unwrap();
        volume.write(inode, b"new", 0).unwrap();
        volume.sync_data(inode).unwrap();
        volume.rename(Path::new("/f.tmp"), Path::new("/f")).unwrap();
        let recovered = after_power_losses(&volume, "/f");
        assert!(
            recovered.contains(&Some(b"old".to_vec()))
                && recovered.contains(&Some(b"new".to_vec()))
        );
        assert!(recovered.iter().all(Option::is_some));
        volume.sync_dir(Path::new("/")).unwrap();
        let recovered = after_power_losses(&volume, "/f");
        assert!(recovered.iter().all(|recovered| recovered.as_deref() == Some(b"new")));
    }

    #[test]
    fn rename_can_persist_without_the_unsynced_content() {
        let (mut volume, _) = synced_file("/f", b"old");
        let inode = volume.open(Path::new("/f.tmp"), true, true).unwrap();
        volume.write(inode, b"new", 0).unwrap();
        volume.rename(Path::new("/f.tmp"), Path::new("/f")).unwrap();
        volume.sync_dir(Path::new("/")).unwrap();
        assert!(after_power_losses(&volume, "/f").contains(&Some(Vec::new())));
    }

    #[test]
    fn removed_file_can_reappear_until_its_directory_is_synced() {
        let (mut volume, inode) = synced_file("/f", b"x");
        volume.remove_file(Path::new("/f")).unwrap();
        assert_eq!(volume.len(inode).unwrap(), 1, "an open file outlives its directory entry");
        volume.free_unlinked();
        let recovered = after_power_losses(&volume, "/f");
        assert!(recovered.contains(&None) && recovered.contains(&Some(b"x".to_vec())));
        volume.sync_dir(Path::new("/")).unwrap();
        volume.free_unlinked();
        assert!(volume.len(inode).is_err());
        assert_eq!(volume.available(), volume.capacity());
    }

    #[test]
    fn full_volume_writes_a_prefix_and_fails() {
        let mut volume = Volume::new(1000);
        let inode = volume.open(Path::new("/f"), true, false).unwrap();
        volume.write(inode, &[1; 900], 0).unwrap();
        let error = volume.write(inode, &[2; 200], 850).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!((volume.len(inode).unwrap(), volume.available()), (1000, 0));
        volume.write(inode, &[3; 1000], 0).unwrap();
        volume.set_len(inode, 10).unwrap();
        assert_eq!(volume.available(), 990);
    }

    #[test]
    fn exchange_is_atomic() {
        let mut volume = Volume::new(1 << 20);
        for (path, byte) in [("/a", 1), ("/b", 2)] {
            let inode = volume.open(Path::new(path), true, false).unwrap();
            volume.write(inode, &[byte], 0).unwrap();
            volume.sync_data(inode).unwrap();
        }
        volume.sync_dir(Path::new("/")).unwrap();
        let available = volume.available();
        volume.exchange(Path::new("/a"), Path::new("/b")).unwrap();
        assert_eq!(volume.available(), available);
        let mut counts = BTreeMap::new();
        for seed in 0..20 {
            let mut volume = volume.clone();
            volume.lose_power(&mut SeededRng::new(seed, &["power"]));
            let byte =
                |path| volume.content(volume.find(Path::new(path)).unwrap()).unwrap().bytes[0];
            *counts.entry((byte("/a"), byte("/b"))).or_insert(0) += 1;
        }
        assert_eq!(counts.keys().copied().collect::<Vec<_>>(), [(1, 2), (2, 1)]);
    }

    #[test]
    fn data_of_a_failed_sync_is_lost_even_if_a_later_sync_succeeds() {
        let path = Path::new("/f");
        let after_failed_sync = || {
            let mut volume = Volume::new(1 << 20);
            let inode = volume.open(path, true, false).unwrap();
            volume.sync_dir(Path::new("/")).unwrap();
            volume.write(inode, &[1; 1000], 0).unwrap();
            volume.sync_data(inode).unwrap();
            volume.write(inode, &[2; 1000], 600).unwrap();
            volume.fail_sync(inode).unwrap();
            volume.sync_data(inode).unwrap();
            (volume, inode)
        };
        let content = |volume: &Volume, inode| volume.content(inode).unwrap().bytes.clone();
        let on_disk = [[1; 1000].as_slice(), &[0; 600]].concat();
        let (mut volume, inode) = after_failed_sync();
        assert_eq!(
            content(&volume, inode)[600..],
            [2; 1000],
            "the data is still in the page cache"
        );
        volume.drop_cached(inode, 0, 1600).unwrap();
        assert_eq!(content(&volume, inode), on_disk);
        for seed in 0..20 {
            let (mut volume, inode) = after_failed_sync();
            volume.lose_power(&mut SeededRng::new(seed, &["power"]));
            assert_eq!(content(&volume, inode), on_disk);
            let (mut volume, inode) = after_failed_sync();
            volume.write(inode, &[3; 1000], 600).unwrap();
            volume.sync_data(inode).unwrap();
            volume.lose_power(&mut SeededRng::new(seed, &["power"]));
            assert_eq!(content(&volume, inode)[600..], [3; 1000], "rewritten data is durable");
        }
    }

    #[test]
    fn preallocated_blocks_are_writable_on_a_full_volume() {
        let mut volume = Volume::new(1000);
        let inode = volume.open(Path::new("/f"), true, false).unwrap();
        volume.preallocate(inode, 600).unwrap();
        assert_eq!(volume.preallocate(inode, 1001).unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!((volume.len(inode).unwrap(), volume.available()), (0, 400));
        volume.set_capacity(0);
        volume.write(inode, &[1; 600], 0).unwrap();
        assert!(volume.write(inode, &[1; 1], 600).is_err());
        volume.set_len(inode, 10).unwrap();
        assert!(
            volume.write(inode, &[1; 1], 10).is_err(),
            "truncation frees the preallocated blocks"
        );
    }

    #[test]
    fn directory_removal_can_persist_partially() {
        let mut volume = Volume::new(1 << 20);
        volume.create_dir_all(Path::new("/a")).unwrap();
        for name in ["/a/1", "/a/2"] {
            volume.open(Path::new(name), true, true).unwrap();
        }
        volume.sync_dir(Path::new("/a")).unwrap();
        volume.sync_dir(Path::new("/")).unwrap();
        volume.remove_dir_all(Path::new("/a")).unwrap();
        assert!(volume.find(Path::new("/a")).is_none());
        let first = after_power_losses(&volume, "/a/1");
        let second = after_power_losses(&volume, "/a/2");
        assert!(
            first.iter().zip(&second).any(|(first, second)| first.is_none() && second.is_some())
        );
    }
}
