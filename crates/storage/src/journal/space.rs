//! Creates and grows the journal's file, and reuses its chunks.
//!
//! Chunks are filled with zeros before their first use. A sync of entries then changes no metadata of the file
//! system, and works on a full disk.

use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use world::{File, OpenMode};

use super::format::{BLOCK, CHUNKS_MAX, HEADERS_BYTES, Header, Lsn, in_memory};
use super::writer::Writer;
use super::{Journal, lock};
use crate::error::is_full;

/// The number of chunks that are kept free, and that are added at most at once.
const SPARE_CHUNKS: u64 = 4;
/// The page cache keeps the unit in which zeros were written, and some file systems write back whole units.
const FILL_BYTES: usize = 32 << 10;
/// Appends are buffered only while the volume has room for all buffers, and this much more.
const HEADROOM_BYTES: u64 = 8 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalLimits {
    /// The size up to which its file grows.
    pub file_bytes: u64,
    /// The memory for bytes that are not in their segments yet.
    pub buffer_bytes: usize,
    /// While the journal has fewer runs, appends go to their segments at once.
    pub buffer_min_runs: usize,
}

impl JournalLimits {
    fn chunk_bytes(self) -> u64 {
        (self.file_bytes / CHUNKS_MAX / BLOCK).max(1) * BLOCK
    }
}

impl Journal {
    /// Whether it has a file that was created with limits like these.
    pub fn suits(&self, limits: JournalLimits) -> bool {
        lock(&self.writer)
            .as_ref()
            .is_some_and(|writer| writer.header.chunk_bytes == limits.chunk_bytes())
    }

    /// Creates an empty journal, unless there is one. It takes no appends before [`Self::enable`]. Performs blocking I/O.
    ///
    /// # Errors
    /// Fails if the file cannot be written, and then leaves none.
    pub fn create(&self, limits: JournalLimits, salt: u64) -> io::Result<()> {
        if self.exists() {
            return Ok(());
        }
        let chunk_bytes = limits.chunk_bytes();
        // On a nearly full disk, leave the free space to the logs.
        if self.disk.space(&self.root)?.available < 4 * SPARE_CHUNKS * chunk_bytes {
            return Err(io::ErrorKind::StorageFull.into());
        }
        // Flushes that are still running refer to the runs of an earlier file.
        let start = self.stats().end.next_multiple_of(chunk_bytes);
        let mut header = Header {
            salt,
            version: 0,
            generation: 0,
            start,
            synced: start,
            chunk_bytes,
            chunks: Vec::new(),
        };
        let temp_path = self.path().with_added_extension("tmp");
        let file = self.disk.open(&temp_path, OpenMode::Create)?;
        let result = (0..SPARE_CHUNKS)
            .try_for_each(|_| add_chunk(&*file, &mut header))
            .and_then(|()| write_header(&*file, &mut header))
            .and_then(|()| Writer::new(Arc::clone(&file), header.clone()).mark_end())
            .and_then(|()| self.check_sync(file.sync_data()));
        if let Err(error) = result {
            // The first error is the one to report.
            let _ = self.disk.remove_file(&temp_path);
            return Err(error);
        }
        self.disk.rename(&temp_path, &self.path())?;
        self.check_sync(self.disk.sync_dir(&self.root))?;
        self.install(Some(Writer::new(file, header)));
        Ok(())
    }

    /// Frees the chunks that no run needs, and adds some if fewer than `free_bytes` are free. Only one call may run at
    /// a time. Performs blocking I/O.
    ///
    /// # Errors
    /// Fails if the file cannot be written. Unless the disk is full, that is fatal.
    pub fn make_room(&self, limits: JournalLimits, free_bytes: u64) -> io::Result<()> {
        let _only_change = lock(&self.header_lock);
        if self.stats().runs == 0 {
            // Nothing else would sync the last entries, and damage to them would count until the next append.
            self.sync()?;
        }
        let current = self.with_writer(|writer| {
            let mut header = writer.header.clone();
            header.synced = writer.synced;
            header.advance_start(writer.needed_from());
            Ok((Arc::clone(&writer.file), header))
        });
        let Some((file, mut header)) = current? else { return Ok(()) };
        let stats = self.stats();
        let wanted_limit = stats.end + free_bytes.max(SPARE_CHUNKS * header.chunk_bytes);
        let size_max = limits.file_bytes.min(CHUNKS_MAX * header.chunk_bytes);
        // On a nearly full disk, leave the free space to the logs.
        let available = self.disk.space(&self.root)?.available;
        let size_max =
            size_max.min(header.size() + (available / 16).min(SPARE_CHUNKS * header.chunk_bytes));
        while header.limit() < wanted_limit && header.size() + header.chunk_bytes <= size_max {
            match add_chunk(&*file, &mut header) {
                Err(error) if is_full(&error) => break,
                result => result?,
            }
        }
        if header.size() > stats.file_bytes {
            // A header lists only chunks that exist.
            self.sync_until(|_| Lsn::MAX)?;
        } else if header.synced == stats.recorded_synced && header.limit() == stats.limit {
            return Ok(());
        }
        write_header(&*file, &mut header)?;
        self.sync_until(|_| Lsn::MAX)?;
        self.with_writer(|writer| {
            assert!(header.start <= writer.needed_from(), "no run's chunk is reused");
            assert!(header.synced <= writer.synced, "the header claims only completed syncs");
            assert!(header.limit() >= writer.header.limit(), "the room to end every run remains");
            writer.header = header;
            Ok(())
        })?;
        Ok(())
    }

    /// Lets appends be buffered as far as the volume has room for them. Call it regularly. Performs blocking I/O.
    pub fn limit_buffers(&self, limits: JournalLimits) {
        let available = self.disk.space(&self.root).map_or(0, |space| space.available);
        let room = available.saturating_sub(HEADROOM_BYTES + self.stats().runs * BLOCK) / 2;
        let bytes = limits.buffer_bytes.min(usize::try_from(room).unwrap_or(usize::MAX));
        self.buffer_bytes_max.store(bytes, Ordering::Relaxed);
        self.buffer_min_runs.store(limits.buffer_min_runs, Ordering::Relaxed);
    }

    /// Stops taking appends, and writes back every segment that depends on the journal. Performs blocking I/O.
    ///
    /// # Errors
    /// Fails if a segment cannot be written. The journal then keeps its bytes.
    pub fn drain(&self) -> io::Result<()> {
        self.disable();
        self.write_back_before(Lsn::MAX, usize::MAX)?;
        self.sync()
    }

    /// Deletes the file of a drained journal. Performs blocking I/O.
    ///
    /// # Errors
    /// Fails if it cannot be deleted.
    pub fn remove(&self) -> io::Result<()> {
        let _only_change = lock(&self.header_lock);
        let _no_sync = lock(&self.sync_lock);
        assert!(!self.is_enabled() && self.stats().runs == 0, "the journal is drained");
        if self.exists() {
            self.install(None);
            self.disk.remove_file(&self.path())?;
            self.disk.sync_dir(&self.root)?;
        }
        Ok(())
    }
}

fn add_chunk(file: &dyn File, header: &mut Header) -> io::Result<()> {
    let start = HEADERS_BYTES as u64 + header.size();
    let zeros = vec![0; FILL_BYTES];
    for filled in (0..header.chunk_bytes).step_by(FILL_BYTES) {
        let len = FILL_BYTES.min(in_memory(header.chunk_bytes - filled));
        file.write_all_at(&[IoSlice::new(&zeros[..len])], start + filled)?;
    }
    header.chunks.push(u8::try_from(header.chunks.len()).expect("the number of chunks is limited"));
    Ok(())
}

pub(super) fn write_header(file: &dyn File, header: &mut Header) -> io::Result<()> {
    header.version += 1;
    file.write_all_at(&[IoSlice::new(&header.encode())], 0)
}
