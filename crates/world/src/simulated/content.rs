//! The content of a simulated file, with torn writes.
//!
//! For each 512-byte sector written since the last sync, the file remembers the synced content. A
//! power loss restores any subset of those sectors, and leaves any length between the synced and
//! the current one. The data of a failed sync stays in the page cache but never reaches the disk.

use std::collections::BTreeMap;
use std::io;

use super::random::SeededRng;

/// The unit that the disk writes atomically.
pub(super) const SECTOR_BYTES: usize = 512;

#[derive(Clone, Debug, Default)]
pub(super) struct FileContent {
    pub(super) bytes: Vec<u8>,
    /// The content at the last sync of each sector that has changed since.
    synced_sectors: BTreeMap<usize, [u8; SECTOR_BYTES]>,
    synced_len: usize,
    /// The content on disk of each sector whose sync failed. As on Linux, such a sector counts as
    /// clean, and reads return the written data for as long as it stays cached.
    failed_sectors: BTreeMap<usize, [u8; SECTOR_BYTES]>,
    /// The preallocated length, which may exceed the file's length.
    pub(super) reserved: u64,
}

/// The unsynced changes that survive a power loss.
#[derive(Clone, Copy, Debug)]
pub(super) enum Survival {
    AllLost,
    AllKept,
    /// The given number of leading changes.
    Prefix(usize),
    /// Each change with a probability of one half.
    RandomSubset,
}

impl Survival {
    pub(super) fn draw(rng: &mut SeededRng, len: usize) -> Self {
        match rng.index(4) {
            0 => Self::AllLost,
            1 => Self::AllKept,
            2 => Self::Prefix(rng.index(len + 1)),
            _ => Self::RandomSubset,
        }
    }

    pub(super) fn survives(self, index: usize, rng: &mut SeededRng) -> bool {
        match self {
            Self::AllLost => false,
            Self::AllKept => true,
            Self::Prefix(end) => index < end,
            Self::RandomSubset => rng.chance(1, 2),
        }
    }
}

impl FileContent {
    /// Returns the number of bytes that the file occupies on the volume.
    pub(super) fn allocated_bytes(&self) -> u64 {
        self.reserved.max(self.bytes.len() as u64)
    }

    /// Saves the synced content of the sectors that cover `from..to`, before they change.
    fn save_synced_sectors(&mut self, from: usize, to: usize) {
        for sector in from / SECTOR_BYTES..to.div_ceil(SECTOR_BYTES) {
            let start = sector * SECTOR_BYTES;
            if let Some(on_disk) = self.failed_sectors.remove(&sector) {
                self.synced_sectors.entry(sector).or_insert(on_disk);
                continue;
            }
            if start >= self.synced_len {
                // The sector was beyond the synced length, so it reverts to zeros.
                self.synced_sectors.entry(sector).or_insert([0; SECTOR_BYTES]);
                continue;
            }
            let bytes = &self.bytes;
            self.synced_sectors.entry(sector).or_insert_with(|| {
                let mut old = [0; SECTOR_BYTES];
                // The sector has no saved copy, so it is unchanged since the last sync.
                let end = bytes.len().min(start + SECTOR_BYTES);
                old[..end - start].copy_from_slice(&bytes[start..end]);
                old
            });
        }
    }

    pub(super) fn write(&mut self, bytes: &[u8], offset: usize) {
        let end = offset + bytes.len();
        self.save_synced_sectors(offset.min(self.bytes.len()), end);
        if self.bytes.len() < end {
            self.bytes.resize(end, 0);
        }
        self.bytes[offset..end].copy_from_slice(bytes);
    }

    pub(super) fn sync(&mut self) {
        self.synced_sectors.clear();
        self.synced_len = self.bytes.len();
    }

    pub(super) fn fail_sync(&mut self) {
        for (sector, on_disk) in std::mem::take(&mut self.synced_sectors) {
            self.failed_sectors.entry(sector).or_insert(on_disk);
        }
        self.synced_len = self.bytes.len();
    }

    /// Evicts the clean sectors that cover `from..=to` from the page cache, which reveals the
    /// effect of failed syncs.
    pub(super) fn drop_cached(&mut self, from: usize, to: usize) {
        let sectors = from / SECTOR_BYTES..=to / SECTOR_BYTES;
        let mut failed_sectors = std::mem::take(&mut self.failed_sectors);
        for (sector, on_disk) in failed_sectors.extract_if(sectors, |_, _| true) {
            let start = (sector * SECTOR_BYTES).min(self.bytes.len());
            let end = (start + SECTOR_BYTES).min(self.bytes.len());
            self.bytes[start..end].copy_from_slice(&on_disk[..end - start]);
        }
        self.failed_sectors = failed_sectors;
    }

    pub(super) fn set_len(&mut self, len: usize) {
        self.save_synced_sectors(len.min(self.bytes.len()), len.max(self.bytes.len()));
        self.bytes.resize(len, 0);
        self.reserved = 0;
    }

    pub(super) fn lose_power(&mut self, rng: &mut SeededRng) {
        self.drop_cached(0, usize::MAX);
        let survival = Survival::draw(rng, self.synced_sectors.len());
        let (min_len, max_len) =
            (self.synced_len.min(self.bytes.len()), self.synced_len.max(self.bytes.len()));
        let len = match survival {
            Survival::AllLost => self.synced_len,
            Survival::AllKept => self.bytes.len(),
            Survival::Prefix(_) | Survival::RandomSubset => match rng.index(3) {
                0 => self.synced_len,
                1 => self.bytes.len(),
                // File systems write back whole sectors, but the length need not be a multiple of
                // the sector size.
                _ => min_len + rng.index(max_len - min_len + 1),
            },
        };
        self.bytes.resize(max_len, 0);
        for (index, (sector, old)) in
            std::mem::take(&mut self.synced_sectors).into_iter().enumerate()
        {
            if !survival.survives(index, rng) {
                let start = (sector * SECTOR_BYTES).min(max_len);
                let end = (start + SECTOR_BYTES).min(max_len);
                self.bytes[start..end].copy_from_slice(&old[..end - start]);
            }
        }
        self.bytes.truncate(len);
        self.reserved = 0;
        self.synced_len = len;
    }

    /// Flips the bits in `mask` of one byte, both in memory and on disk.
    pub(super) fn corrupt(&mut self, position: usize, mask: u8) -> io::Result<()> {
        *self.bytes.get_mut(position).ok_or(io::ErrorKind::InvalidInput)? ^= mask;
        if let Some(sector) = self.synced_sectors.get_mut(&(position / SECTOR_BYTES)) {
            sector[position % SECTOR_BYTES] ^= mask;
        }
        Ok(())
    }
}
