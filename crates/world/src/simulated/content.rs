//! A file's bytes on a disk that tears: each remembers, per 512-byte sector written since its last sync, what the
//! sector held at that sync. A power loss puts any subset of them back, and leaves any length between. What could not
//! be synced is given up: it is in memory, and never on the medium.

use std::collections::BTreeMap;
use std::io;

use super::random::SeededRng;

/// What a disk writes whole.
pub(super) const SECTOR_BYTES: usize = 512;

/// A file's bytes.
#[derive(Clone, Debug, Default)]
pub(super) struct FileContent {
    pub(super) bytes: Vec<u8>,
    /// What sectors changed since the last sync held then.
    synced_sectors: BTreeMap<usize, [u8; SECTOR_BYTES]>,
    synced_len: usize,
    /// What is really in sectors that could not be synced. The system has given up on them and takes them for
    /// synced; it shows what was written as long as it has it in memory.
    failed_sectors: BTreeMap<usize, [u8; SECTOR_BYTES]>,
    /// Up to here it has blocks, if that is beyond its end.
    pub(super) reserved: u64,
}

/// How much of what was not synced a power loss keeps.
#[derive(Clone, Copy, Debug)]
pub(super) enum Survival {
    AllLost,
    AllKept,
    /// In the order of writing, up to some point.
    Prefix(usize),
    /// Each with a coin.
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
    /// Bytes of the volume.
    pub(super) fn allocated_bytes(&self) -> u64 {
        self.reserved.max(self.bytes.len() as u64)
    }

    /// Remembers what the sectors that hold `from..to` held at the last sync.
    fn save_synced_sectors(&mut self, from: usize, to: usize) {
        for sector in from / SECTOR_BYTES..to.div_ceil(SECTOR_BYTES) {
            let start = sector * SECTOR_BYTES;
            if let Some(on_disk) = self.failed_sectors.remove(&sector) {
                self.synced_sectors.entry(sector).or_insert(on_disk);
                continue;
            }
            if start >= self.synced_len {
                // It was beyond the end: zeros, if ever it comes back.
                self.synced_sectors.entry(sector).or_insert([0; SECTOR_BYTES]);
                continue;
            }
            let bytes = &self.bytes;
            self.synced_sectors.entry(sector).or_insert_with(|| {
                let mut old = [0; SECTOR_BYTES];
                // Not remembered yet, so unchanged, so still there whole.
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

    /// What is not waiting to be synced goes from memory, from sector to sector.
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
                // File systems write back whole sectors, but a length need not end at one.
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

    /// Flips bits of a byte, on the medium as well.
    pub(super) fn corrupt(&mut self, position: usize, mask: u8) -> io::Result<()> {
        *self.bytes.get_mut(position).ok_or(io::ErrorKind::InvalidInput)? ^= mask;
        if let Some(sector) = self.synced_sectors.get_mut(&(position / SECTOR_BYTES)) {
            sector[position % SECTOR_BYTES] ^= mask;
        }
        Ok(())
    }
}
